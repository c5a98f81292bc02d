/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A stand-in for cuBLAS and cuBLASLt: the functions whose results their callers need. All others
 * are stubs that succeed (build.py). Each has only the first parameters, which it uses.
 */
#include <stddef.h>
#include <string.h>

/* PyTorch only passes the handles on. */
static char object;

#define CREATE(name)         \
    int name(void **handle); \
    int name(void **handle)  \
    {                        \
        *handle = &object;   \
        return 0;            \
    }
CREATE(cublasCreate_v2)
CREATE(cublasLtCreate)
CREATE(cublasLtMatmulDescCreate)
CREATE(cublasLtMatmulPreferenceCreate)
CREATE(cublasLtMatrixLayoutCreate)

size_t cublasLtGetVersion(void);
int cublasLtMatmulAlgoGetHeuristic(void *handle, void *operation, void *a, void *b, void *c,
                                   void *d, void *preference, int room, void *results, int *count);

size_t cublasLtGetVersion(void)
{
    return 130101;
}

int cublasLtMatmulAlgoGetHeuristic(void *handle, void *operation, void *a, void *b, void *c,
                                   void *d, void *preference, int room, void *results, int *count)
{
    enum { RESULT_BYTES = 96 }; /* cublasLtMatmulHeuristicResult_t */

    memset(results, 0, RESULT_BYTES);
    *count = 1;
    return 0;
}
