/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/images/check-files.h"

#include <errno.h>
#include <limits.h>
#include <linux/capability.h>
#include <linux/netlink.h>
#include <stdbool.h>
#include <string.h>
#include <sys/socket.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "criu-images.pb-c.h"
#include "host/criu/images/message.h"
#include "host/criu/images/open-descriptors.h"
#include "host/criu/images/outputs.h"
#include "host/criu/images/remapped.h"

/* Kinds of files (fd_types in CRIU's images/fdinfo.proto) that only a process with a capability can
 * open. */
static const struct {
    uint32_t type;
    int capability;
    const char *what;
} guarded_kinds[] = {
    {10, CAP_NET_RAW, "a packet socket"},
    {12, CAP_SYS_ADMIN, "a watch over a file system (fanotify)"},
    {15, CAP_NET_ADMIN, "a network device (tun)"},
    {19, CAP_BPF, "a BPF map"},
};

/* Whether a name is one that the kernel shows: from "/", without detours, and not by way of an open
 * descriptor. CRIU appends text to some names, for which there has to be room. */
static bool is_plain_name(const char *name)
{
    enum { ADDED = 64 };
    size_t length = strlen(name);

    return length + ADDED < PATH_MAX && !strstr(name, "//") && !strstr(name, "/./") &&
           !strstr(name, "/../") && !(text_starts_with(name, "/proc/") && strstr(name, "/fd/"));
}

/* Whether a netlink socket is in groups that need a capability. */
static bool receives_guarded_events(const Criu__NetlinkSocket *socket)
{
    /* Protocols with NL_CFG_F_NONROOT_RECV in the kernel allow their groups to all processes. */
    static const uint32_t for_all[] = {NETLINK_ROUTE,         NETLINK_SOCK_DIAG, NETLINK_SELINUX,
                                       NETLINK_AUDIT,         NETLINK_CONNECTOR, NETLINK_GENERIC,
                                       NETLINK_KOBJECT_UEVENT};
    bool in_groups = false;

    for (size_t i = 0; i < socket->n_groups; i++)
        in_groups |= socket->groups[i] != 0;
    for (size_t i = 0; i < sizeof for_all / sizeof for_all[0]; i++)
        in_groups &= socket->protocol != for_all[i];
    return in_groups;
}

static int check_file(const Criu__FileEntry *file, uint64_t capabilities, struct error *error)
{
    const char *what = NULL;
    int capability = -1;

    /* CRIU skips the first character of a name without looking at it. */
    if (file->type == FILE_KIND_REGULAR &&
        (!file->regular ||
         (file->regular->name[0] != '/' && !criu_is_output_name(file->regular->name))))
        return error_set(error, "criu-images", EBADMSG, "A file in files.img has no name");
    if (file->regular && (file->regular->external || !is_plain_name(file->regular->name)))
        return error_set(error, "criu-images", EPERM, "Invalid file name in files.img: %.100s",
                         file->regular->name);

    for (size_t i = 0; i < sizeof guarded_kinds / sizeof guarded_kinds[0]; i++) {
        if (guarded_kinds[i].type == file->type) {
            what = guarded_kinds[i].what;
            capability = guarded_kinds[i].capability;
        }
    }
    if (file->inet_socket && file->inet_socket->type == SOCK_RAW) {
        what = "a raw socket";
        capability = CAP_NET_RAW;
    }
    if (file->inet_socket && file->inet_socket->options->mark) {
        what = "a socket with a mark for routing";
        /* Either one is enough (socket(7)). */
        capability = capabilities >> CAP_NET_RAW & 1 ? CAP_NET_RAW : CAP_NET_ADMIN;
    }
    if (file->netlink_socket && receives_guarded_events(file->netlink_socket)) {
        what = "a netlink socket for events of the network";
        capability = CAP_NET_ADMIN;
    }
    /* The kernel accepts CAP_SYS_ADMIN in place of CAP_BPF (capabilities(7)). */
    if (!what || capabilities >> capability & 1 ||
        (capability == CAP_BPF && capabilities >> CAP_SYS_ADMIN & 1))
        return 0;
    return error_set(error, "target-privileges", EPERM,
                     "The processes of the snapshot have %s open, but the target lacks the "
                     "capability",
                     what);
}

int criu_images_check_files(int directory, uint64_t capabilities, struct error *error)
{
    CLEANUP(image_done) struct image image = IMAGE_INIT;
    CLEANUP(image_free_message) Criu__FileEntry *file = NULL;
    size_t count = 0;
    int more, r = image_open(directory, "files.img", MAGIC_FILES, &image, error);

    if (r < 0)
        return r;
    while ((more = image_next_file(&image, &file)) > 0) {
        r = check_file(file, capabilities, error);
        if (r < 0)
            return r;
        count++;
    }
    /* An image without files is impossible, because every process has its program open. CRIU would
     * then look for images in an older format. */
    if (more == 0 && count == 0)
        more = -EBADMSG;
    return more < 0 ? error_set(error, "criu-images", more, "Can't decode files.img") : 0;
}

int criu_images_check_settings(int directory, struct error *error)
{
    CLEANUP(image_done) struct image image = IMAGE_INIT;
    CLEANUP(image_free_message) Criu__FileEntry *file = NULL;
    int more, r = image_open(directory, "files.img", MAGIC_FILES, &image, error);

    if (r < 0)
        return r;
    while ((more = image_next_file(&image, &file)) > 0) {
        const char *name = file->regular ? file->regular->name : "";

        if (text_equal(name, "/proc/sys") || text_starts_with(name, "/proc/sys/"))
            return error_set(error, "kernel-setting-open", EPERM,
                             "Can't restore System V IPC into a user namespace: a saved process "
                             "has %s open",
                             name);
    }
    return more < 0 ? error_set(error, "criu-images", more, "Can't decode files.img") : 0;
}

/* Whether CRIU has made up a name, as it does for files without one. */
static bool is_own_name(const char *name)
{
    const char *slash = strrchr(name, '/');

    return text_starts_with(slash ? slash + 1 : name, "link_remap.");
}

int criu_images_check_removed(int directory, struct error *error)
{
    CLEANUP(free_ptr) struct remapped_file *removed = NULL;
    CLEANUP(image_done) struct image image = IMAGE_INIT;
    CLEANUP(image_free_message) Criu__FileEntry *file = NULL;
    size_t count = 0;
    int more, r = remapped_files_read(directory, REMAPPED_TO_NAME, &removed, &count);

    if (r < 0)
        return error_set(error, "criu-images", r, "Can't decode remap-fpath.img");
    if (count == 0)
        return 0;
    r = image_open(directory, "files.img", MAGIC_FILES, &image, error);
    if (r < 0)
        return r;
    while ((more = image_next_file(&image, &file)) > 0) {
        if (file->regular && !is_own_name(file->regular->name) &&
            remapped_file_find(removed, count, file->id))
            return error_set(error, "criu-images", EPERM, "The images would let CRIU remove %s",
                             file->regular->name);
    }
    return more < 0 ? error_set(error, "criu-images", more, "Can't decode files.img") : 0;
}
