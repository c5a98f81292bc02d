/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A stand-in for NCCL: communicators that connect nothing. Their collectives are stubs that succeed
 * (build.py). Each function has only the first parameters, which it uses.
 */
#include <stdlib.h>
#include <string.h>

enum { SUCCESS, SYSTEM_ERROR = 2 }; /* ncclResult_t */

struct unique_id {
    char bytes[128];
};

struct communicator {
    int count, rank;
};

int ncclGetVersion(int *version);
const char *ncclGetErrorString(void);
const char *ncclGetLastError(void);
int ncclGetUniqueId(struct unique_id *id);
int ncclCommInitRank(struct communicator **communicator, int count, struct unique_id id, int rank);
int ncclCommInitRankConfig(struct communicator **communicator, int count, struct unique_id id,
                           int rank);
int ncclCommDestroy(struct communicator *communicator);
int ncclCommCount(const struct communicator *communicator, int *count);
int ncclCommUserRank(const struct communicator *communicator, int *rank);
int ncclCommGetAsyncError(const struct communicator *communicator, int *error);

int ncclGetVersion(int *version)
{
    *version = NCCL_VERSION; /* the one that PyTorch asks for */
    return SUCCESS;
}

const char *ncclGetErrorString(void)
{
    return "error of the stand-in";
}

const char *ncclGetLastError(void)
{
    return "";
}

int ncclGetUniqueId(struct unique_id *id)
{
    memset(id, 1, sizeof *id);
    return SUCCESS;
}

int ncclCommInitRank(struct communicator **communicator, int count, struct unique_id id, int rank)
{
    *communicator = malloc(sizeof **communicator);
    if (!*communicator)
        return SYSTEM_ERROR;
    **communicator = (struct communicator){.count = count, .rank = rank};
    return SUCCESS;
}

int ncclCommInitRankConfig(struct communicator **communicator, int count, struct unique_id id,
                           int rank)
{
    return ncclCommInitRank(communicator, count, id, rank);
}

int ncclCommDestroy(struct communicator *communicator)
{
    free(communicator);
    return SUCCESS;
}

int ncclCommCount(const struct communicator *communicator, int *count)
{
    *count = communicator->count;
    return SUCCESS;
}

int ncclCommUserRank(const struct communicator *communicator, int *rank)
{
    *rank = communicator->rank;
    return SUCCESS;
}

int ncclCommGetAsyncError(const struct communicator *communicator, int *error)
{
    *error = SUCCESS;
    return SUCCESS;
}
