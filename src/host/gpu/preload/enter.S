/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The way of the program's calls into the driver (gate.h). The program gets the address of a stub
 * instead of that of a function. All stubs lead to one piece of code, which does not know the
 * signatures of functions. It counts the call in, calls the function with unchanged registers and a
 * copy of the arguments on the stack, and counts the call out. So debuggers, unwinders and shadow
 * stacks find an ordinary frame, and no code is generated at run time.
 */

/* Arguments on the stack that are copied, eight bytes each. No function of the driver has more
 * (cuda.h: at most nine, cuTensorMapEncodeIm2col). */
#define STACK_ARGUMENTS 10

    .text

/* Offsets in struct gate_thread: calls 0, frame 8. */
    .p2align 4
    .type gate_enter, @function
gate_enter: /* r11: number of the stub */
    .cfi_startproc
    pushq %rbp
    .cfi_adjust_cfa_offset 8
    .cfi_rel_offset %rbp, 0
    movq %rsp, %rbp
    .cfi_def_cfa_register %rbp
    pushq %rbx
    .cfi_rel_offset %rbx, -8
    subq $8, %rsp

    movq gate_thread@gottpoff(%rip), %rbx
    movq %fs:(%rbx), %rbx
    testq %rbx, %rbx
    jz 2f /* the first call of this thread */
    cmpl $0, (%rbx)
    jne 2f /* a call from a callback, or a frame that was left by longjmp(3) */
    movq %rbp, 8(%rbx)
    movq %rbx, -16(%rbp) /* marks the frame: overwritten soon after longjmp(3) has left it */
    movl $1, %r10d
    xchgl %r10d, (%rbx) /* visible to other threads before this one checks the gate */
    cmpl $0, gate_closed(%rip)
    je 3f
    movl $0, (%rbx)
2:  subq $192, %rsp
    movq %rdi, (%rsp)
    movq %rsi, 8(%rsp)
    movq %rdx, 16(%rsp)
    movq %rcx, 24(%rsp)
    movq %r8, 32(%rsp)
    movq %r9, 40(%rsp)
    movq %rax, 48(%rsp)
    movq %r11, 56(%rsp)
    movups %xmm0, 64(%rsp)
    movups %xmm1, 80(%rsp)
    movups %xmm2, 96(%rsp)
    movups %xmm3, 112(%rsp)
    movups %xmm4, 128(%rsp)
    movups %xmm5, 144(%rsp)
    movups %xmm6, 160(%rsp)
    movups %xmm7, 176(%rsp)
    movq %rbp, %rdi
    call gate_enter_slowly
    movq %rax, %rbx
    movq (%rsp), %rdi
    movq 8(%rsp), %rsi
    movq 16(%rsp), %rdx
    movq 24(%rsp), %rcx
    movq 32(%rsp), %r8
    movq 40(%rsp), %r9
    movq 48(%rsp), %rax
    movq 56(%rsp), %r11
    movups 64(%rsp), %xmm0
    movups 80(%rsp), %xmm1
    movups 96(%rsp), %xmm2
    movups 112(%rsp), %xmm3
    movups 128(%rsp), %xmm4
    movups 144(%rsp), %xmm5
    movups 160(%rsp), %xmm6
    movups 176(%rsp), %xmm7
    addq $192, %rsp

3:  leaq gate_functions(%rip), %r10
    movq (%r10, %r11, 8), %r11
    .set argument, STACK_ARGUMENTS
    .rept STACK_ARGUMENTS
    pushq (8 + 8 * argument)(%rbp)
    .set argument, argument - 1
    .endr
    call *%r11
    .globl gate_return
    .hidden gate_return
gate_return: /* this address is on the stack as long as the call lasts */
    subl $1, (%rbx)
    movq -8(%rbp), %rbx
    leave
    .cfi_def_cfa %rsp, 8
    ret
    .cfi_endproc
    .size gate_enter, . - gate_enter

/* GATE_STUBS stubs of 16 bytes each; GATE_STUBS and gate_stubs: see gate.h. */
    .p2align 4
    .globl gate_stubs
    .hidden gate_stubs
    .type gate_stubs, @function
gate_stubs:
    .set stub, 0
    .rept 2048
    .p2align 4
    endbr64
    movl $stub, %r11d
    jmp gate_enter
    .set stub, stub + 1
    .endr
    .size gate_stubs, . - gate_stubs

/* Calls a function, and keeps the first two arguments for a later jump. */
.macro call_keeping_arguments function
    pushq %rdi
    .cfi_adjust_cfa_offset 8
    pushq %rsi
    .cfi_adjust_cfa_offset 8
    subq $8, %rsp
    .cfi_adjust_cfa_offset 8
    call \function
    addq $8, %rsp
    .cfi_adjust_cfa_offset -8
    popq %rsi
    .cfi_adjust_cfa_offset -8
    popq %rdi
    .cfi_adjust_cfa_offset -8
.endm

/* dlsym(3), which replaces the C library's. For names that are not the driver's it jumps to the C
 * library's function and leaves no trace on the stack, because that function looks at its caller
 * (RTLD_NEXT). */
    .p2align 4
    .globl dlsym
    .type dlsym, @function
dlsym:
    .cfi_startproc
    endbr64
    movq (%rsp), %rdx /* the return address */
    call_keeping_arguments symbols_answer
    testq %rax, %rax
    jz 1f
    ret
1:  jmp *symbols_real_dlsym(%rip)
    .cfi_endproc
    .size dlsym, . - dlsym

/* dlopen(3), in the same way: the C library searches the directories that its caller names. */
    .p2align 4
    .globl dlopen
    .type dlopen, @function
dlopen:
    .cfi_startproc
    endbr64
    call_keeping_arguments symbols_choose_dlopen
    jmp *%rax
    .cfi_endproc
    .size dlopen, . - dlopen

    .section .note.GNU-stack, "", @progbits
