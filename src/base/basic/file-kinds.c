/* SPDX-License-Identifier: Apache-2.0 */
#include "base/basic/file-kinds.h"

#include <string.h>

#include "base/basic/pattern.h"

#define ROTATED_LOG "*.log.[0-9]*"

static const char *const logs[] = {"*.log", ROTATED_LOG, "nohup.out", "slurm-[0-9]*.out", NULL};

static const char *const outputs[] = {
    "log",    "LOG",      "logfile",  "out",     "output",  "err",         "stdout",
    "stderr", "*.out",    "*.err",    "*.txt",   "*.csv",   "*.jsonl",     "*_log",
    "*.LOG",  "*.stdout", "*.stderr", "*_log.*", "*_log-*", "screenlog.*", NULL};

static const char *const machine_files[] = {
    "/etc/hosts", "/etc/hostname", "*/resolv.conf", "*/machine-id", "/etc/passwd", "/etc/group",
    "*/gconv-modules.cache", "*/os-release", "/etc/lsb-release", "/etc/debian_version", "/run/utmp",
    "/run/systemd/*", "/run/udev/*", "/run/nvidia*", "/run/stasis/*", "/var/lib/sss/*",
    "/var/lib/libuuid", "/var/lib/libuuid/clock.txt", "*.dist-info/RECORD", "/var/log/*", "*.pid",
    /* Only a start that fills a compile cache reads these, and their updates keep compiled code
     * valid. */
    "/usr/include", "/usr/include/*", "/usr/lib/gcc", "/usr/lib/gcc/*", "/usr/libexec/gcc",
    "/usr/libexec/gcc/*", NULL};

/* Some are created by means of CRIU. */
static const char *const files_of_stasis[] = {".stasis-*",         "stasis-earlier.*",
                                              "link_remap.[0-9]*", "*.cr.[0-9a-f]*.ghost",
                                              "*.cr_link",         NULL};

/* `name` begins with a slash. */
static bool has_path_part(const char *path, const char *name)
{
    for (const char *at = path; (at = strstr(at, name));) {
        at += strlen(name);
        if (!*at || *at == '/')
            return true;
    }
    return false;
}

bool file_is_log(const char *path)
{
    return pattern_matches_any(basename(path), logs);
}

bool file_is_rotated_log(const char *path)
{
    return fnmatch(ROTATED_LOG, basename(path), 0) == 0;
}

bool file_may_be_log(const char *path)
{
    const char *name = basename(path), *log = strstr(name, ".log");
    const size_t digits = strspn(name, "0123456789");

    /* LevelDB and RocksDB call their data "000005.log". Eight digits are a date. */
    return (log && (digits < (size_t)(log - name) || digits < 6 || digits == 8)) ||
           pattern_matches_any(name, outputs) || file_is_in_log_folder(path);
}

bool file_is_in_log_folder(const char *path)
{
    return strstr(path, "/log/") || strstr(path, "/logs/");
}

bool file_is_of_machine(const char *path)
{
    return pattern_matches_any(path, machine_files);
}

bool file_is_of_stasis(const char *path)
{
    return pattern_matches_any(basename(path), files_of_stasis);
}

bool file_is_bytecode(const char *path)
{
    return has_path_part(path, "/__pycache__");
}

bool file_is_in_python_packages(const char *path)
{
    return has_path_part(path, "/site-packages") || has_path_part(path, "/dist-packages");
}

bool file_is_in_user_cache(const char *path)
{
    return has_path_part(path, "/.cache");
}

bool file_is_in_hub_model(const char *path)
{
    return strstr(path, "/models--") != NULL;
}
