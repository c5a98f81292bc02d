/* SPDX-License-Identifier: Apache-2.0 */
#include "base/basic/file-kinds.h"

#include <string.h>

#include "base/basic/pattern.h"

static const char *const outputs[] = {
    "log",    "LOG",      "logfile",  "out",     "output",  "err",         "stdout",
    "stderr", "*.out",    "*.err",    "*.txt",   "*.csv",   "*.jsonl",     "*_log",
    "*.LOG",  "*.stdout", "*.stderr", "*_log.*", "*_log-*", "screenlog.*", NULL};

bool file_may_be_log(const char *path)
{
    const char *name = basename(path), *log = strstr(name, ".log");
    const size_t digits = strspn(name, "0123456789");

    /* LevelDB and RocksDB call their data "000005.log". Eight digits are a date. */
    return (log && (digits < (size_t)(log - name) || digits < 6 || digits == 8)) ||
           pattern_matches_any(name, outputs) || strstr(path, "/log/") || strstr(path, "/logs/");
}
