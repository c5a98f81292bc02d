/* SPDX-License-Identifier: Apache-2.0 */
#include "base/proc/outputs.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

static struct output_file identify_output(int fd)
{
    struct statx st;

    if (statx(fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_INO | STATX_MNT_ID, &st) < 0)
        return (struct output_file){0};
    return (struct output_file){.mount = (int)st.stx_mnt_id, .inode = st.stx_ino};
}

struct outputs outputs_of_self(void)
{
    return (struct outputs){identify_output(STDOUT_FILENO), identify_output(STDERR_FILENO)};
}

static bool is_output_file(const struct output_file *file, int mount, uint64_t inode)
{
    return file->inode != 0 && file->inode == inode && file->mount == mount;
}

bool outputs_are_merged(const struct outputs *outputs)
{
    return is_output_file(&outputs->output, outputs->errors.mount, outputs->errors.inode);
}

int outputs_find(const struct outputs *outputs, const struct descriptor *descriptor)
{
    if (is_output_file(&outputs->output, descriptor->mount, descriptor->inode))
        return STDOUT_FILENO;
    return is_output_file(&outputs->errors, descriptor->mount, descriptor->inode) ? STDERR_FILENO
                                                                                  : -1;
}

void outputs_mark(const struct outputs *outputs, struct descriptor_table *table)
{
    for (size_t i = 0; i < table->count; i++) {
        if (outputs_find(outputs, &table->descriptors[i]) >= 0)
            table->descriptors[i].kind = DESCRIPTOR_OUTPUT;
    }
}
