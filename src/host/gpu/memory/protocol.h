/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The protocol between libstasis-gpumem.so, inside a workload, and its clients: processes that save
 * or restore the workload.
 *
 * The library has both ends of a socket pair. Its service thread reads one. The other is for
 * clients, which take a duplicate with pidfd_getfd(2). That needs the right to trace the process,
 * so no other process can send requests. There is also no name or path that another process could
 * occupy or guess, or that a second copy of the workload would find in use. CRIU saves and restores
 * such a socket pair. The number of the descriptor is in struct gpumem_control, which the client
 * finds by its mark in the library's data.
 *
 *     capture   any number of ADMIT, then CLOSE, HAND_OVER, CONFIRM, (the process is saved);
 *               the process ends, or TAKE_BACK, OPEN
 *     restore   (the process is restored as it was saved), TAKE_BACK, OPEN
 *     abort     OPEN, after TAKE_BACK if the memory is away
 *
 * Each request comes with a socket for its reply. So several clients don't receive each other's
 * replies, and no client finds the reply for one that has died. The library keeps the vault until
 * a request confirms that others have it.
 */
#pragma once

#include <stdint.h>

#define GPUMEM_LIBRARY "libstasis-gpumem.so"

/* A process whose memory others may open by CUDA IPC listens at the abstract unix name
 * "stasis-ipc-" with 16 random hexadecimal digits. In a copy of the workload, the name also has
 * a suffix that begins with '.'. */
#define GPUMEM_IPC_PREFIX "stasis-ipc-"

enum { GPUMEM_PROTOCOL_VERSION = 2, GPUMEM_MARK_SIZE = 31 };

/* The time limit for sending (SO_SNDTIMEO, in seconds) of the client's end, which CRIU restores. A
 * program may close descriptors that it does not know, and get the same number for a file of its
 * own. This value shows that the socket is the library's. */
#define GPUMEM_SOCKET_MARK 1937006964

/* The mark is in two halves here, so that only the control block contains all of it. */
#define GPUMEM_MARK_BEGIN "stasis device "
#define GPUMEM_MARK_END "memory control 1"

struct gpumem_control {
    char mark[GPUMEM_MARK_SIZE];
    /* 1: the process has imported memory, of another process or its own that was away. The driver's
     * checkpoint of such a process succeeds, and its restore fails. */
    uint8_t imported;
    uint32_t version;
    int32_t socket; /* descriptor of the client's end in the process; -1: there is no service */
    int32_t thread; /* thread of the service, in the process's own pid namespace */
    int32_t process;
};

enum gpumem_step {
    GPUMEM_INSPECT = 1,
    /* Closes the gate: no thread is inside the driver, and none can enter it. -EBUSY: another
     * client has closed it. */
    GPUMEM_CLOSE,
    /* Hands over all device memory: the reply has the descriptor of a vault
     * (host/gpu/memory/vault.h). The gate has to be closed, and submitted work done. */
    GPUMEM_HAND_OVER,
    /* Confirms that the client has a duplicate of the vault. The library then closes its own
     * descriptor, which CRIU can't save. */
    GPUMEM_CONFIRM,
    /* Maps the memory again at its old addresses. The request has a vault with the same memory, or
     * with other memory of the same content. Without one the library uses the vault that it has
     * kept. */
    GPUMEM_TAKE_BACK,
    /* Opens the gate. */
    GPUMEM_OPEN,
    /* Like CLOSE, but the next `calls` calls may pass. The gate stays closed even if a call has not
     * ended after a moment, which -ETIMEDOUT says. Older libraries answer -EPROTO. */
    GPUMEM_ADMIT,
};

enum gpumem_state {
    GPUMEM_RUNNING,
    GPUMEM_CLOSED,
    GPUMEM_AWAY, /* the memory has been handed over */
};

/* Shared memory objects with which a process can't be saved. Bits in `unmovable` of the reply. */
enum gpumem_unmovable {
    GPUMEM_UNMOVABLE_MULTICAST = 1, /* NVLink multicast */
    GPUMEM_UNMOVABLE_HOST = 2,      /* host memory of the virtual memory management */
    GPUMEM_UNMOVABLE_FABRIC = 4,    /* handles for other machines */
    GPUMEM_UNMOVABLE_IPC = 8,       /* legacy CUDA IPC of memory that the driver manages */
    GPUMEM_UNMOVABLE_OTHER = 16,    /* imported, and of an unknown kind */
};

struct gpumem_request {
    uint32_t version;
    uint32_t step; /* enum gpumem_step */
    union {
        uint32_t timeout_msec; /* for GPUMEM_CLOSE */
        uint32_t calls;        /* for GPUMEM_ADMIT */
    };
    uint32_t client; /* id; the same for all processes that work for one capture */
};

struct gpumem_reply {
    uint32_t version;
    uint32_t state;   /* enum gpumem_state, after the step */
    int32_t result;   /* 0 or a negative errno */
    int32_t driver;   /* the driver's result, if that was the reason */
    uint64_t objects; /* number of objects */
    uint64_t bytes;
    uint64_t foreign;   /* objects that other processes have, too */
    uint32_t client;    /* id of the client that has closed the gate */
    uint32_t unmovable; /* enum gpumem_unmovable; 0 in replies of older libraries */
    char what[64];      /* what has failed: the name of a driver function, or a short text */
};
