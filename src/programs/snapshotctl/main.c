/* SPDX-License-Identifier: Apache-2.0 */
/* snapshotctl: parses the command line, calls the handler of the command, and reports its error. */
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/basic/bundle.h"
#include "base/basic/cleanup.h"
#include "base/basic/interrupt.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "programs/snapshotctl/container-choice.h"
#include "programs/snapshotctl/exit-status.h"
#include "programs/snapshotctl/help.h"
#include "programs/snapshotctl/invocation.h"
#include "programs/snapshotctl/progress-line.h"
#include "programs/snapshotctl/queued-stream.h"
#include "programs/snapshotctl/report.h"

/* If the caller has closed standard input, output or error, the next file that is opened gets its
 * number. Error messages would then be written into a snapshot, for example. */
static void ensure_standard_descriptors(void)
{
    int fd;

    do {
        fd = open("/dev/null", O_RDWR);
    } while (fd >= 0 && fd <= 2);
    if (fd > 2)
        (void)close(fd);
}

/* Errors of the command line are also reported as JSON, although the parser has failed. */
static bool json_wanted(int argc, char **argv)
{
    /* Arguments after "--" belong to the workload. */
    for (int i = 1; i < argc && strcmp(argv[i], "--") != 0; i++) {
        if (strcmp(argv[i], "--json") == 0)
            return true;
    }
    return false;
}

static bool is_attached(const struct invocation *invocation)
{
    return invocation->command->passes_status && !option_flag(invocation, "detach") &&
           !container_is_chosen(invocation);
}

/* Reports the error of a handler, if any, and returns the exit status of the program. */
static int command_exit_status(const struct invocation *invocation, int result,
                               const struct error *error)
{
    int status;

    if (result >= 0)
        return result;
    error_report(error, invocation->command->name, invocation->json);
    status = exit_status_of(error, result);
    /* The status describes this machine, but the command has worked elsewhere. */
    if (invocation->command->remote && status != STATUS_USAGE)
        return STATUS_FAILED;
    /* An attached command exits with the status of the workload, which can be any number. Own
     * failures need statuses that a shell user knows: 125, 126 and 127, as with env(1) and
     * docker(1). */
    if (!is_attached(invocation) || status == STATUS_USAGE)
        return status;
    if (error_is(error, "command-not-found"))
        return STATUS_NOT_FOUND;
    if (error_is(error, "command-not-executable"))
        return STATUS_NOT_EXECUTABLE;
    return STATUS_ATTACHED_FAILED;
}

static int check_directory_name(const char *path, struct error *error)
{
    CLEANUP(free_ptr) char *text = text_to_utf8(path);

    return text_equal(text, path)
               ? 0
               : error_set(error, "text-not-utf8", 0, "Can't use the directory %s", path);
}

/* `run --auto` starts its program in any case. */
static bool needs_root(const struct invocation *invocation)
{
    return invocation->command->needs_root &&
           !(invocation->command->handler == command_run && is_attached(invocation) &&
             option_flag(invocation, "auto"));
}

static int call_handler(const struct invocation *invocation, struct error *error)
{
    int r;

    if (needs_root(invocation) && geteuid() != 0)
        return error_set(error, "not-root", EPERM, "'%s' needs root", invocation->command->name);
    r = check_directory_name(invocation->root, error);
    if (r == 0)
        r = check_directory_name(invocation->store, error);
    if (r == 0)
        r = invocation->command->handler(invocation, error);
    return r == 0 ? json_build_check(error) : r;
}

static int run_command(struct invocation *invocation)
{
    struct error error = ERROR_INIT;
    FILE *queued = queued_stream_open(STDERR_FILENO);
    struct progress_line *line = progress_line_new(
        progress_mode_parse(option_text(invocation, "progress"), stderr), queued ? queued : stderr);
    int result;

    invocation->reporter = progress_line_reporter(line);
    invocation->notes = progress_line_notes(line);
    result = call_handler(invocation, &error);
    /* The progress line ends first, because the error goes to the same stream. */
    progress_line_free(line);
    if (queued)
        (void)fclose(queued);
    interrupt_finish();
    result = command_exit_status(invocation, result, &error);
    error_done(&error);
    return result;
}

static int report_missing_command(void)
{
    help_overview(stderr);
    return STATUS_USAGE;
}

static int dispatch_command(struct invocation *invocation)
{
    if (invocation->version_wanted) {
        (void)puts("snapshotctl " STASIS_VERSION);
        return STATUS_OK;
    }
    if (invocation->help_wanted) {
        if (invocation->command)
            help_command(stdout, invocation->command);
        else
            help_overview(stdout);
        return STATUS_OK;
    }
    return invocation->command ? run_command(invocation) : report_missing_command();
}

/* If the results could not be written, for example to a full disk, the command has failed. */
static int finish_output(int status)
{
    struct error error = ERROR_INIT;
    bool failed = ferror(stdout) != 0;

    if (fflush(stdout) == EOF)
        failed = true;
    /* EPIPE: the reader, such as head(1), needs no more output. That is no failure. */
    if (!failed || errno == EPIPE || status != STATUS_OK)
        return status;
    (void)error_set(&error, "system", errno, "Can't write to standard output");
    error_report(&error, NULL, false);
    error_done(&error);
    return STATUS_FAILED;
}

int main(int argc, char **argv)
{
    struct invocation invocation = INVOCATION_INIT;
    struct error error = ERROR_INIT;
    int status;

    bundle_adopt();
    ensure_standard_descriptors();
    if (invocation_parse(argc, (const char *const *)argv, &invocation, &error) < 0) {
        error_report(&error, invocation.command ? invocation.command->name : NULL,
                     json_wanted(argc, argv));
        error_done(&error);
        return STATUS_USAGE;
    }
    /* Workloads, hooks and other children are not to learn where the keys are. */
    (void)unsetenv(KEYS_VARIABLE);
    (void)unsetenv(TENANT_VARIABLE);
    status = dispatch_command(&invocation);
    invocation_done(&invocation);
    return finish_output(status);
}
