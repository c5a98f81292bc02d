/* SPDX-License-Identifier: Apache-2.0 */
/* restore-with-progress STORE SNAPSHOT PID FILE: restores into a container with a locked progress
 * file, as the agent does. */
#include <fcntl.h>
#include <stdio.h>
#include <sys/file.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "data/store/store.h"
#include "operations/restore/container/restore.h"

int main(int argc, char **argv)
{
    CLEANUP(free_store) struct store *store = NULL;
    struct container_restore_result result = {0};
    CLEANUP(error_done) struct error error = ERROR_INIT;
    CLEANUP(close_fd) int progress = argc == 5 ? open(argv[4], O_RDWR | O_CLOEXEC) : -1;
    struct container_restore_request request = {.progress_file = &progress};

    if (progress < 0 || flock(progress, LOCK_EX) < 0 || text_to_int(argv[3], &request.target) < 0 ||
        store_open(argv[1], NULL, &store, NULL) < 0)
        return 2;
    request.options = (struct restore_options){
        .store = store, .state = argv[1], .reference = argv[2], .timeout_seconds = 120};
    if (container_restore_run(&request, &result, &error) < 0) {
        (void)fprintf(stderr, "%s\n", error.message);
        return 1;
    }
    (void)printf("%d\n", (int)result.pid);
    container_restore_result_done(&result);
    return 0;
}
