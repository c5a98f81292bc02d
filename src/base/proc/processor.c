/* SPDX-License-Identifier: Apache-2.0 */
#include "base/proc/processor.h"

#include <stdbool.h>
#include <stdlib.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"

#define FEATURES_LINE "flags"

/* What glibc, OpenSSL, OpenBLAS and oneDNN look for, as far as all supported kernels show it. A
 * name that only newer kernels know would make the same processor look different. Tile registers
 * (AMX) are not here, because only programs that have asked for them can use them
 * (host/criu/inside/memory/amx.h). */
static const char listed_features[] =
    " abm adx aes avx avx2 avx512_bf16 avx512_bitalg avx512_vbmi2 avx512_vnni avx512_vpopcntdq "
    "avx512bw avx512cd avx512dq avx512f avx512ifma avx512vbmi avx512vl bmi1 bmi2 f16c fma gfni "
    "movbe pclmulqdq popcnt sha_ni sse4_1 sse4_2 ssse3 vaes vpclmulqdq xsave xsavec ";

static bool is_listed(const char *name)
{
    CLEANUP(free_ptr) char *word = text_format(" %s ", name);

    return strstr(listed_features, word) != NULL;
}

/* Returns a copy of the first line "KEY : VALUE" of the features, without its key. */
static char *find_features_line(const char *information)
{
    for (const char *line = information; line; line = strchr(line, '\n')) {
        line += *line == '\n';
        if (text_starts_with(line, FEATURES_LINE)) {
            line += strlen(FEATURES_LINE);
            line += strspn(line, "\t :");
            return strndup(line, strcspn(line, "\n"));
        }
    }
    return NULL;
}

enum { LIST_MAXIMUM = 8 << 10 };

static int append_word(struct buffer *list, const char *separator, const char *word)
{
    return buffer_printf(list, "%s%s", list->length ? separator : "", word);
}

char *processor_parse_features(const char *information)
{
    CLEANUP(free_ptr) char *line = find_features_line(information);
    struct buffer features = BUFFER_INIT(LIST_MAXIMUM);
    char *rest = NULL;

    for (char *name = line ? strtok_r(line, " ", &rest) : NULL; name;
         name = strtok_r(NULL, " ", &rest)) {
        if (is_listed(name) && append_word(&features, " ", name) < 0)
            break;
    }
    return features.data ? features.data : text_copy("");
}

char *processor_find_missing(const char *needed, const char *present)
{
    CLEANUP(free_ptr) char *names = text_copy(needed);
    CLEANUP(free_ptr) char *padded = text_format(" %s ", present);
    struct buffer missing = BUFFER_INIT(LIST_MAXIMUM);
    char *rest = NULL;

    for (char *name = strtok_r(names, " ", &rest); name; name = strtok_r(NULL, " ", &rest)) {
        CLEANUP(free_ptr) char *word = text_format(" %s ", name);

        if (!strstr(padded, word) && append_word(&missing, ", ", name) < 0)
            break;
    }
    return missing.data;
}
