/* SPDX-License-Identifier: Apache-2.0 */
#include "host/reads/kernel-types.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/btf.h>
#include <stdint.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"

enum { TYPES_MAXIMUM = 64 << 20 };

/* Returns the number of bytes that follow a type, or -1 for an unknown kind. */
static long measure_type_details(const struct btf_type *type)
{
    const long count = BTF_INFO_VLEN(type->info);

    switch (BTF_INFO_KIND(type->info)) {
    case BTF_KIND_INT:
    case BTF_KIND_VAR:
    case BTF_KIND_DECL_TAG:
        return sizeof(uint32_t);
    case BTF_KIND_ARRAY:
        return sizeof(struct btf_array);
    case BTF_KIND_STRUCT:
    case BTF_KIND_UNION:
        return count * (long)sizeof(struct btf_member);
    case BTF_KIND_ENUM:
        return count * (long)sizeof(struct btf_enum);
    case BTF_KIND_ENUM64:
        return count * (long)sizeof(struct btf_enum64);
    case BTF_KIND_FUNC_PROTO:
        return count * (long)sizeof(struct btf_param);
    case BTF_KIND_DATASEC:
        return count * (long)sizeof(struct btf_var_secinfo);
    default:
        return BTF_INFO_KIND(type->info) < BTF_KIND_ENUM64 ? 0 : -1;
    }
}

/* `details` follows the structure's type. */
static int find_member_offset(const struct btf_type *type, const char *details, const char *names,
                              const char *name)
{
    for (size_t i = 0; i < BTF_INFO_VLEN(type->info); i++) {
        struct btf_member member;

        memcpy(&member, details + i * sizeof member, sizeof member);
        if (text_equal(names + member.name_off, name))
            return (int)(BTF_MEMBER_BIT_OFFSET(member.offset) / 8);
    }
    return -ENODATA;
}

int kernel_types_find_offsets(const char *structure, const char *const *members, size_t count,
                              int *ret_offsets)
{
    CLEANUP(free_ptr) char *data = NULL;
    const char *at, *end, *names;
    struct btf_header header;
    size_t length = 0;
    int r = file_read(AT_FDCWD, KERNEL_TYPES_PATH, TYPES_MAXIMUM, &data, &length);

    if (r < 0 || length < sizeof header)
        return r < 0 ? r : -ENODATA;
    memcpy(&header, data, sizeof header);
    if (header.magic != BTF_MAGIC || header.version != BTF_VERSION)
        return -ENODATA;
    at = data + header.hdr_len + header.type_off;
    end = at + header.type_len;
    names = data + header.hdr_len + header.str_off;
    for (long details = 0; at < end && details >= 0; at += details) {
        struct btf_type type;

        memcpy(&type, at, sizeof type);
        at += sizeof type;
        details = measure_type_details(&type);
        if (BTF_INFO_KIND(type.info) != BTF_KIND_STRUCT ||
            !text_equal(names + type.name_off, structure))
            continue;
        for (size_t i = 0; r >= 0 && i < count; i++)
            r = ret_offsets[i] = find_member_offset(&type, at, names, members[i]);
        return r < 0 ? r : 0;
    }
    return -ENODATA;
}
