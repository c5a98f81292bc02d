/* SPDX-License-Identifier: Apache-2.0 */
#include "host/reads/trace-programs.h"

#include <assert.h>
#include <sys/syscall.h>

/* A helper takes its arguments in R1 to R5, changes these, and returns its result in R0. */
enum { R0, R1, R2, R3, R4, CONTEXT = 6, EVENT, PATH, SECOND_PATH, FRAME };

/* Offsets of variables from FRAME. */
enum { TASK = -8, WORD = -16, NUMBER = -24, REGISTERS = -152 };

/* Offsets in the struct pt_regs of x86-64. */
enum { NUMBER_REGISTER = 120, REGISTER_BYTES = 128 };

static const int argument_registers[TRACE_ARGUMENTS] = {112, 104, 96, 56, 72};

#define MEMBER(name) ((int)offsetof(struct trace_event, name))
#define ARGUMENT(position) (MEMBER(arguments) + 8 * ((position)-1))
#define PARAMETER(position) (8 * ((position)-1)) /* of the tracepoint, from CONTEXT */

/* Returns the index of the instruction. */
static size_t add_instruction(struct trace_program *program, int code, int to, int from, int offset,
                              int32_t value)
{
    assert(program->count < TRACE_INSTRUCTIONS_MAXIMUM);
    program->code[program->count] = (struct bpf_insn){.code = (uint8_t)code,
                                                      .dst_reg = (uint8_t)to & 15,
                                                      .src_reg = (uint8_t)from & 15,
                                                      .off = (int16_t)offset,
                                                      .imm = value};
    return program->count++;
}

/* These use the variable `program`. A jump goes forward, to the LAND() that gets its result. */
#define SET(to, value) add_instruction(program, BPF_ALU64 | BPF_MOV, to, 0, 0, value)
#define COPY(to, from) add_instruction(program, BPF_ALU64 | BPF_MOV | BPF_X, to, from, 0, 0)
#define ADD(to, value) add_instruction(program, BPF_ALU64, to, 0, 0, value)
#define ADDRESS(to, base, offset) (COPY(to, base), ADD(to, offset))
#define LOAD(size, to, base, offset) \
    add_instruction(program, BPF_LDX | BPF_MEM | (size), to, base, offset, 0)
#define STORE(size, base, offset, from) \
    add_instruction(program, BPF_STX | BPF_MEM | (size), base, from, offset, 0)
#define STORE_VALUE(size, base, offset, value) \
    add_instruction(program, BPF_ST | BPF_MEM | (size), base, 0, offset, value)
#define CALL(helper) add_instruction(program, BPF_JMP | BPF_CALL, 0, 0, 0, helper)
#define JUMP_IF(test, operand, value) \
    add_instruction(program, BPF_JMP | (test), operand, 0, 0, value)
#define LAND(jump) (program->code[jump].off = (int16_t)(program->count - (jump)-1))

/* `kind`: 0 for a number, or BPF_PSEUDO_MAP_FD or BPF_PSEUDO_MAP_VALUE for a descriptor. */
static void set_wide_value(struct trace_program *program, int to, int kind, uint64_t value)
{
    add_instruction(program, BPF_DW, to, kind, 0, (int32_t)(uint32_t)value);
    add_instruction(program, 0, 0, 0, 0, (int32_t)(uint32_t)(value >> 32));
}

static void select_map(struct trace_program *program, const struct trace_plan *plan,
                       enum trace_map map)
{
    set_wide_value(program, R1, BPF_PSEUDO_MAP_FD, (uint64_t)plan->maps[map]);
}

static void end_program(struct trace_program *program)
{
    SET(R0, 0);
    add_instruction(program, BPF_JMP | BPF_EXIT, 0, 0, 0, 0);
}

static void end_unless(struct trace_program *program, int test, int operand, int32_t value)
{
    const size_t goes_on = JUMP_IF(test, operand, value);

    end_program(program);
    LAND(goes_on);
}

static void note_loss_after_failure(struct trace_program *program, const struct trace_plan *plan)
{
    const size_t succeeded = JUMP_IF(BPF_JEQ, R0, 0);

    set_wide_value(program, R1, BPF_PSEUDO_MAP_VALUE, (uint64_t)plan->maps[TRACE_MAP_LOST]);
    STORE_VALUE(BPF_W, R1, 0, 1);
    LAND(succeeded);
}

/* Calls a helper with the map of tasks and the current task. */
static void call_for_task(struct trace_program *program, const struct trace_plan *plan, int helper)
{
    CALL(BPF_FUNC_get_current_task);
    STORE(BPF_DW, FRAME, TASK, R0);
    select_map(program, plan, TRACE_MAP_TASKS);
    ADDRESS(R2, FRAME, TASK);
    CALL(helper);
}

/* Ends the program for a task that is not traced. Otherwise it sets EVENT, with task and time. */
static void begin_event(struct trace_program *program, const struct trace_plan *plan,
                        enum trace_point point)
{
    size_t is_descendant;

    call_for_task(program, plan, BPF_FUNC_map_lookup_elem);
    is_descendant = JUMP_IF(BPF_JNE, R0, 0);
    set_wide_value(program, R1, 0, plan->namespace_device);
    set_wide_value(program, R2, 0, plan->namespace_inode);
    ADDRESS(R3, FRAME, WORD);
    SET(R4, sizeof(struct bpf_pidns_info));
    CALL(BPF_FUNC_get_ns_current_pid_tgid); /* 0 in another namespace */
    LOAD(BPF_W, R0, FRAME, WORD + (int)offsetof(struct bpf_pidns_info, tgid));
    end_unless(program, BPF_JEQ, R0, plan->pid);
    LAND(is_descendant);

    STORE_VALUE(BPF_W, FRAME, WORD, (int32_t)point);
    select_map(program, plan, TRACE_MAP_SCRATCH);
    ADDRESS(R2, FRAME, WORD);
    CALL(BPF_FUNC_map_lookup_elem);
    end_unless(program, BPF_JNE, R0, 0);
    COPY(EVENT, R0);
    LOAD(BPF_DW, R0, FRAME, TASK);
    STORE(BPF_DW, EVENT, MEMBER(task), R0);
    CALL(BPF_FUNC_ktime_get_ns);
    STORE(BPF_DW, EVENT, MEMBER(time_nsec), R0);
    STORE_VALUE(BPF_W, EVENT, MEMBER(is_second), 0);
}

/* R0 has the length of the path, with its zero byte. */
static void send_event(struct trace_program *program, const struct trace_plan *plan)
{
    select_map(program, plan, TRACE_MAP_RING);
    COPY(R2, EVENT);
    ADDRESS(R3, R0, MEMBER(path));
    SET(R4, 0);
    CALL(BPF_FUNC_ringbuf_output);
    note_loss_after_failure(program, plan);
}

/* `helper` reads the string that PATH points to. An empty one stands for an open file. */
static void send_event_with_path(struct trace_program *program, const struct trace_plan *plan,
                                 int helper)
{
    size_t is_read;

    ADDRESS(R1, EVENT, MEMBER(path));
    SET(R2, PATH_MAX);
    COPY(R3, PATH);
    CALL(helper);
    end_unless(program, BPF_JGT, R0, 1); /* its length is 0 or 1, depending on the kernel */
    is_read = JUMP_IF(BPF_JLE, R0, PATH_MAX);
    SET(R0, 0);
    LAND(is_read);
    send_event(program, plan);
}

/* Copies memory of the kernel, from an offset behind a parameter, into a variable. */
static void read_behind_parameter(struct trace_program *program, int variable, int bytes,
                                  int position, int offset)
{
    ADDRESS(R1, FRAME, variable);
    SET(R2, bytes);
    LOAD(BPF_DW, R3, CONTEXT, PARAMETER(position));
    ADD(R3, offset);
    CALL(BPF_FUNC_probe_read_kernel);
}

/* task_newtask(task, clone_flags) runs in the parent, before the new task does. */
static void assemble_fork(struct trace_program *program, const struct trace_plan *plan)
{
    begin_event(program, plan, TRACE_POINT_FORK);
    STORE_VALUE(BPF_W, EVENT, MEMBER(number), TRACE_NEW_TASK);
    for (int position = 1; position <= 2; position++) {
        LOAD(BPF_DW, R0, CONTEXT, PARAMETER(position));
        STORE(BPF_DW, EVENT, ARGUMENT(position), R0);
    }
    select_map(program, plan, TRACE_MAP_TASKS);
    ADDRESS(R2, EVENT, ARGUMENT(1));
    COPY(R3, R2); /* the value does not matter */
    SET(R4, BPF_ANY);
    CALL(BPF_FUNC_map_update_elem);
    note_loss_after_failure(program, plan);
    SET(R0, 0);
    send_event(program, plan);
}

/* sched_process_exec(task, old_pid, bprm) */
static void assemble_execution(struct trace_program *program, const struct trace_plan *plan)
{
    begin_event(program, plan, TRACE_POINT_EXECUTION);
    STORE_VALUE(BPF_W, EVENT, MEMBER(number), TRACE_EXECUTED);
    for (size_t i = 0; i < 2; i++) {
        read_behind_parameter(program, WORD, 8, 3, plan->execution_paths[i]);
        LOAD(BPF_DW, PATH, FRAME, WORD);
        send_event_with_path(program, plan, BPF_FUNC_probe_read_kernel_str);
    }
}

/* This part runs for each system call of the machine. */
static void end_unless_traced(struct trace_program *program)
{
    const size_t first = program->count + 1;

    LOAD(BPF_DW, R0, FRAME, NUMBER);
    for (size_t i = 0; i < traced_call_count; i++)
        JUMP_IF(BPF_JEQ, R0, (int32_t)traced_calls[i].number);
    end_program(program);
    for (size_t i = 0; i < traced_call_count; i++)
        LAND(first + i);
}

/* Sets PATH and SECOND_PATH, or ends the program if the call has nothing to report. */
static void select_paths(struct trace_program *program, const struct traced_call *call)
{
    size_t is_another;

    LOAD(BPF_DW, R0, FRAME, NUMBER);
    is_another = JUMP_IF(BPF_JNE, R0, (int32_t)call->number);
    if (call->path)
        LOAD(BPF_DW, PATH, EVENT, ARGUMENT(call->path));
    if (call->new_path)
        LOAD(BPF_DW, SECOND_PATH, EVENT, ARGUMENT(call->new_path));
    if (!call->path || call->number == SYS_execve) {
        LOAD(BPF_DW, R0, EVENT, MEMBER(result));
        end_unless(program, call->path ? BPF_JSLT : BPF_JSGE, R0, 0);
    }
    if (call->number == SYS_openat2) {
        ADDRESS(R1, EVENT, ARGUMENT(call->flags));
        SET(R2, 8);
        LOAD(BPF_DW, R3, EVENT, ARGUMENT(call->flags));
        CALL(BPF_FUNC_probe_read_user);
    }
    LAND(is_another);
}

/* sys_exit(registers, result). The call has just read its paths, so they are in memory. */
static void assemble_call(struct trace_program *program, const struct trace_plan *plan)
{
    read_behind_parameter(program, NUMBER, 8, 1, NUMBER_REGISTER);
    end_unless_traced(program);
    begin_event(program, plan, TRACE_POINT_CALL);
    LOAD(BPF_DW, R0, FRAME, NUMBER);
    STORE(BPF_W, EVENT, MEMBER(number), R0);
    LOAD(BPF_DW, R0, CONTEXT, PARAMETER(2));
    STORE(BPF_DW, EVENT, MEMBER(result), R0);
    read_behind_parameter(program, REGISTERS, REGISTER_BYTES, 1, 0);
    for (int i = 0; i < TRACE_ARGUMENTS; i++) {
        LOAD(BPF_DW, R0, FRAME, REGISTERS + argument_registers[i]);
        STORE(BPF_DW, EVENT, ARGUMENT(i + 1), R0);
    }
    SET(PATH, 0);
    SET(SECOND_PATH, 0);
    for (size_t i = 0; i < traced_call_count; i++)
        select_paths(program, &traced_calls[i]);
    send_event_with_path(program, plan, BPF_FUNC_probe_read_user_str);
    end_unless(program, BPF_JNE, SECOND_PATH, 0);
    STORE_VALUE(BPF_W, EVENT, MEMBER(is_second), 1);
    COPY(PATH, SECOND_PATH);
    send_event_with_path(program, plan, BPF_FUNC_probe_read_user_str);
}

void trace_program_assemble(struct trace_program *ret_program, enum trace_point point,
                            const struct trace_plan *plan)
{
    static const char *const tracepoints[] = {[TRACE_POINT_EXIT] = "sched_process_exit",
                                              [TRACE_POINT_FORK] = "task_newtask",
                                              [TRACE_POINT_EXECUTION] = "sched_process_exec",
                                              [TRACE_POINT_CALL] = "sys_exit"};
    struct trace_program *program = ret_program;

    *program = (struct trace_program){.tracepoint = tracepoints[point]};
    COPY(CONTEXT, R1);
    if (point == TRACE_POINT_EXIT)
        call_for_task(program, plan, BPF_FUNC_map_delete_elem);
    else if (point == TRACE_POINT_FORK)
        assemble_fork(program, plan);
    else if (point == TRACE_POINT_EXECUTION)
        assemble_execution(program, plan);
    else
        assemble_call(program, plan);
    end_program(program);
}
