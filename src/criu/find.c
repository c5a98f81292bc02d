/* SPDX-License-Identifier: Apache-2.0 */
#include "criu/find.h"

#include <errno.h>
#include <fcntl.h>
#include <jansson.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/select.h>
#include <sys/utsname.h>
#include <unistd.h>

#include "basic/cleanup.h"
#include "basic/file.h"
#include "basic/installation.h"
#include "basic/interrupt.h"
#include "basic/text.h"
#include "criu/launch.h"
#include "criu/trial.h"

/* In the run directory, which is empty after a restart, because a trial is only valid for the
 * running kernel. */
#define TRIALS_FILE "criu-trials"

enum { TRIALS_MAXIMUM = 1 << 16 };

/* Identifies a trial by everything that can change its result: the program and the kernel. */
static char *trial_key(const char *path)
{
    CLEANUP(free_ptr) char *identity = criu_identify(path);
    struct utsname kernel;

    return identity && uname(&kernel) == 0 ? text_format("%s %s %s", path, identity, kernel.release)
                                           : NULL;
}

static char *trials_path(void)
{
    return text_format("%s/" TRIALS_FILE, installation_run_directory());
}

/* The remembered trials: an object with the version of CRIU for each key; 0: it has failed. */
static json_t *read_trials(void)
{
    CLEANUP(free_ptr) char *path = trials_path();
    CLEANUP(free_ptr) char *data = NULL;
    size_t length = 0;
    json_t *trials = NULL;

    if (file_read(AT_FDCWD, path, TRIALS_MAXIMUM, &data, &length) == 0)
        trials = json_loadb(data, length, JSON_REJECT_DUPLICATES, NULL);
    if (!json_is_object(trials)) {
        json_decref(trials);
        trials = json_object();
    }
    return trials;
}

static void remember_trial(const char *key, unsigned version)
{
    json_t *trials = read_trials();
    CLEANUP(free_ptr) char *path = trials_path();
    CLEANUP(free_ptr) char *data = NULL;

    if (json_object_size(trials) > 32)
        (void)json_object_clear(trials);
    (void)json_object_set_new(trials, key, json_integer(version));
    data = json_dumps(trials, JSON_INDENT(1));
    if (data && directory_create_all(installation_run_directory(), 0700) == 0)
        (void)file_write_atomic(AT_FDCWD, path, data, strlen(data));
    json_decref(trials);
}

/* During its trial CRIU also probes the kernel and caches the result
 * (criu/inside/core/kernel-cache.h). In a container it can't do either. */
static char *kernel_cache_path(const char *criu)
{
    CLEANUP(free_ptr) char *boot = NULL;
    CLEANUP(free_ptr) char *identity = criu_identify(criu);

    if (!identity || file_read(AT_FDCWD, "/proc/sys/kernel/random/boot_id", 64, &boot, NULL) < 0)
        return NULL;
    return text_format("%s/boot-%.8s-%s/criu.kdat", installation_run_directory(), boot, identity);
}

static bool has_kernel_cache(const char *criu)
{
    CLEANUP(free_ptr) char *path = kernel_cache_path(criu);

    return !path || access(path, F_OK) == 0;
}

static int open_kernel_cache(const char *criu)
{
    CLEANUP(free_ptr) char *path = kernel_cache_path(criu);
    int fd = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;

    /* 0 means none here, so that a struct criu_installation of zeros owns no descriptor. */
    return fd > 0 ? fd : 0;
}

/* The version of a CRIU that has passed its trial; 0: it has failed. -ENOENT: it needs a trial,
 * which also fills the kernel cache. */
static int find_trial(const char *path, const char *key)
{
    json_t *trials = read_trials();
    const json_t *trial = json_object_get(trials, key);
    int version = trial ? (int)json_integer_value(trial) : -ENOENT;

    json_decref(trials);
    return version > 0 && !has_kernel_cache(path) ? -ENOENT : version;
}

/* Whether a trial has failed for a reason that lies neither in CRIU nor in the kernel. */
static bool may_pass_later(const struct error *error)
{
    static const char *const codes[] = {
        "interrupted", "system",         "disk-full", "out-of-memory",
        "criu-start",  "freeze-timeout", NULL};

    return error_is_one_of(error, codes);
}

/* Without `again`, a CRIU that has failed before counts as missing (-ENOENT). */
static int try_candidate(const char *path, bool again, unsigned *ret_version, struct error *error)
{
    CLEANUP(free_ptr) char *key = trial_key(path);
    unsigned version = 0;
    int remembered, r;

    if (!key || access(path, X_OK) < 0)
        return error_set(error, "criu-missing", errno, "%s", path);
    remembered = find_trial(path, key);
    if (remembered == 0 && !again)
        return -ENOENT;
    if (remembered > 0) {
        *ret_version = (unsigned)remembered;
        return 0;
    }
    r = criu_trial(path, &version, error);
    if (r == 0 || !may_pass_later(error))
        remember_trial(key, version);
    if (r < 0)
        return error_wrap(error, r, "%s", path);
    *ret_version = version;
    return 0;
}

/* Finds the first executable `criu` in PATH, and in folders that the PATH of some users lacks. */
static char *find_in_path(void)
{
    const char *path = getenv("PATH");
    CLEANUP(free_ptr)
    char *all = text_format("%s:/usr/sbin:/sbin:/usr/local/sbin", path ? path : "");
    char *rest = NULL;

    for (char *folder = strtok_r(all, ":", &rest); folder; folder = strtok_r(NULL, ":", &rest)) {
        CLEANUP(free_ptr) char *candidate = text_format("%s/criu", folder);

        if (access(candidate, X_OK) == 0)
            return STEAL_PTR(candidate);
    }
    return NULL;
}

/* Tests the CRIU at `path`, which it takes over. Appends the reason of a failure to `reasons`. */
static int try_installation(char *path, bool private_copy, bool again,
                            struct criu_installation *ret_installation, struct buffer *reasons)
{
    struct error why = ERROR_INIT;
    unsigned version = 0;
    int r;

    if (!path)
        return -ENOENT;
    r = try_candidate(path, again, &version, &why);
    if (r == 0) {
        *ret_installation = (struct criu_installation){.path = path,
                                                       .version = version,
                                                       .private_copy = private_copy,
                                                       .kernel_cache = open_kernel_cache(path)};
        return 0;
    }
    if (r != -ENOENT)
        (void)buffer_printf(reasons, "%s%s", reasons->length ? "; " : "", why.message);
    error_done(&why);
    free(path);
    return r;
}

/* Prefers the CRIU in PATH to the private copy, unless it is too old. */
static int try_usual_installations(bool again, struct criu_installation *ret_installation,
                                   struct buffer *reasons)
{
    struct criu_installation private_copy;
    int r = try_installation(find_in_path(), false, again, ret_installation, reasons);

    if (r == 0 && ret_installation->version >= CRIU_ADVISED_VERSION)
        return 0;
    if (try_installation(text_copy(STASIS_CRIU_PREFIX "/criu"), true, again, &private_copy,
                         reasons) < 0)
        return r;
    if (r == 0)
        criu_installation_done(ret_installation);
    *ret_installation = private_copy;
    return 0;
}

int criu_find(struct criu_installation *ret_installation, struct error *error)
{
    const char *chosen = getenv("STASIS_CRIU");
    struct buffer reasons = BUFFER_INIT(16384);
    struct rlimit files;
    int interrupted, r = -ENOENT;

    if (geteuid() != 0)
        return error_set(error, "not-root", EPERM, "Only root can test CRIU");
    /* The code that Stasis adds to CRIU uses high descriptors. */
    if (getrlimit(RLIMIT_NOFILE, &files) == 0 && files.rlim_max < FD_SETSIZE)
        return error_set(error, "descriptor-too-high", EMFILE,
                         "CRIU needs a hard limit of at least %d open files", FD_SETSIZE);
    /* Those that have failed before are tried again when there is nothing else to try. */
    for (int again = 0; again < 2 && r < 0 && reasons.length == 0; again++)
        r = chosen && *chosen
                ? try_installation(text_copy(chosen), true, again, ret_installation, &reasons)
                : try_usual_installations(again, ret_installation, &reasons);
    /* An interrupted trial does not show that CRIU is unusable. */
    interrupted = r < 0 ? interrupt_check(error) : 0;
    if (interrupted < 0)
        r = interrupted;
    else if (r < 0 && reasons.length)
        r = error_set(error, "criu-unusable", ENOTSUP, "No usable CRIU: %s", reasons.data);
    else if (r < 0)
        r = error_set(error, "criu-missing", ENOENT, "CRIU was not found%s%s",
                      chosen && *chosen ? " at $STASIS_CRIU, " : "", chosen ? chosen : "");
    buffer_done(&reasons);
    return r;
}

void criu_installation_done(struct criu_installation *installation)
{
    free(installation->path);
    if (installation->kernel_cache > 0)
        (void)close(installation->kernel_cache);
    *installation = (struct criu_installation){0};
}
