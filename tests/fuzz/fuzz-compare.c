/* SPDX-License-Identifier: Apache-2.0 */
/* Any bytes as a snapshot's list of read files, as its models, and as the index of ldconfig. They
 * are compared with a small tree, beyond which no path leads. */
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "fuzz.h"
#include "host/compare/library-cache.h"
#include "host/compare/machine-names.h"
#include "host/compare/models.h"
#include "host/compare/read-list.h"

static int make_tree(void)
{
    const int root = fuzz_directory(NULL);

    must(mkdirat(root, "folder", 0700) == 0 && mkfifoat(root, "pipe", 0600) == 0);
    must(symlinkat("folder/a.bin", root, "link") == 0 && symlinkat("loop", root, "loop") == 0);
    fuzz_put(root, "folder/a.bin", "weights", strlen("weights"));
    fuzz_put(root, "folder/config.json", "{}", strlen("{}"));
    return root;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct file_opener opener = {.root = -1, .user_namespace = -1};
    static struct read_findings findings;
    json_auto_t *document = NULL;
    CLEANUP(close_fd) int fd = -1;
    bool differs = false;
    size_t rows;

    if (opener.root < 0)
        opener.root = make_tree();
    fuzz_put(opener.root, "input", data, size);
    fd = openat(opener.root, "input", O_PATH | O_CLOEXEC);
    json_decref(library_cache_read(fd));
    if (read_files_load(fd, &document, NULL) < 0)
        return 0;
    (void)machine_names_check(json_object_get(document, "machine"), 0, NULL);
    (void)model_records_compare(json_object_get(document, "models"),
                                &(struct model_comparison){.opener = &opener}, NULL);
    if (read_files_compare(document, &opener, &findings, NULL) < 0)
        return 0;
    rows = json_array_size(json_object_get(document, "files")) +
           json_array_size(json_object_get(document, "paths"));
    for (size_t i = 0; i < rows; i++)
        differs |= findings.differences[i] != DIFFERENCE_NONE;
    must(differs || !*findings.refused);
    return 0;
}
