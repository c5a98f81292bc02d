/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/snapshotctl/exit-status.h"

#include <errno.h>

#include "base/basic/text.h"

struct meaning {
    const char *code;
    int status;
};

static const struct meaning meanings[] = {
    {"usage", STATUS_USAGE},
    {"snapshot-id", STATUS_USAGE},
    {"store-url", STATUS_USAGE},
    {"store-scheme", STATUS_USAGE},
    {"profile-invalid", STATUS_USAGE},
    {"hook-secret", STATUS_USAGE},
    {"keys-store", STATUS_USAGE},
    {"keys-folder", STATUS_USAGE},
    {"keys-file", STATUS_USAGE},
    {"keys-incomplete", STATUS_USAGE},
    {"snapshot-damaged", STATUS_DAMAGED},
    {"snapshot-chunks", STATUS_DAMAGED},
    {"snapshot-extents", STATUS_DAMAGED},
    {"snapshot-manifest", STATUS_DAMAGED},
    {"not-root", STATUS_UNABLE},
    {"installation-broken", STATUS_UNABLE},
    {"criu-missing", STATUS_UNABLE},
    {"criu-unusable", STATUS_UNABLE},
    {"criu-untested", STATUS_UNABLE},
    {"criu-too-old", STATUS_UNABLE},
    {"namespace-setup", STATUS_UNABLE},
    {"cuda-driver-missing", STATUS_UNABLE},
    {"cuda-driver-broken", STATUS_UNABLE},
    {"cuda-driver-too-old", STATUS_UNABLE},
    {"snapshot-version", STATUS_REFUSED},
    {"snapshot-unsigned", STATUS_REFUSED},
    {"snapshot-signer", STATUS_REFUSED},
    {"snapshot-altered", STATUS_REFUSED},
    {"snapshot-renamed", STATUS_REFUSED},
    {"snapshot-unencrypted", STATUS_REFUSED},
    {"snapshot-encrypted", STATUS_REFUSED},
    {"snapshot-key", STATUS_REFUSED},
    {"criu-version", STATUS_REFUSED},
    {"other-architecture", STATUS_REFUSED},
    {"cpu-lacks-feature", STATUS_REFUSED},
    {"landlock", STATUS_REFUSED},
    {"too-many-groups", STATUS_REFUSED},
    {"memory-protected", STATUS_REFUSED},
    {"process-keyring", STATUS_REFUSED},
    {"socket-option", STATUS_REFUSED},
    {"syscall-dispatch", STATUS_REFUSED},
    {"confinement-missing", STATUS_REFUSED},
    {"pid-taken", STATUS_REFUSED},
    {"address-taken", STATUS_REFUSED},
    {"socket-taken", STATUS_REFUSED},
    {"address-missing", STATUS_REFUSED},
    {"connection-taken", STATUS_REFUSED},
    {"engine-unsupported", STATUS_REFUSED},
    {"file-changed", STATUS_REFUSED},
    {"model-changed", STATUS_REFUSED},
    {"model-missing", STATUS_REFUSED},
    {"model-unreadable", STATUS_REFUSED},
    {"output-changed", STATUS_REFUSED},
    {"mount-missing", STATUS_REFUSED},
    {"volume-missing", STATUS_REFUSED},
    {"file-linked", STATUS_REFUSED},
    {"file-locked", STATUS_REFUSED},
    {"file-missing", STATUS_REFUSED},
    {"file-protected", STATUS_REFUSED},
    {"gpu-memory-library", STATUS_REFUSED},
    {"limit-descriptors", STATUS_REFUSED},
    {"limit-memory", STATUS_REFUSED},
    {"limit-mappings", STATUS_REFUSED},
    {"epoll-closed-file", STATUS_REFUSED},
    {"kernel-object", STATUS_REFUSED},
    {"outside-files", STATUS_REFUSED},
    {"cuda-gpu-missing", STATUS_REFUSED},
    {"cuda-gpu-busy", STATUS_REFUSED},
    {"cuda-gpu-full", STATUS_REFUSED},
    {"cuda-gpu-peers", STATUS_REFUSED},
    {"cuda-path-unknown", STATUS_REFUSED},
    {"cuda-mig", STATUS_REFUSED},
    {"cuda-device-map", STATUS_REFUSED},
    {"gpu-memory-shared", STATUS_REFUSED},
    {"gpu-memory-unmapped", STATUS_REFUSED},
    {"gpu-memory-pieces", STATUS_REFUSED},
    {"gpu-mig-in-use", STATUS_REFUSED},
    {"gpu-mps-in-use", STATUS_REFUSED},
    {"suspend-space", STATUS_REFUSED},
    {"command-ended", STATUS_REFUSED},
    {"workload-suspended", STATUS_REFUSED},
    {"process-stopped", STATUS_REFUSED},
    {"address-space-open", STATUS_REFUSED},
};

int exit_status_of(const struct error *error, int result)
{
    for (size_t i = 0; error->code && i < sizeof meanings / sizeof meanings[0]; i++) {
        if (text_equal(error->code, meanings[i].code))
            return meanings[i].status;
    }
    return result == -EOPNOTSUPP ? STATUS_REFUSED : STATUS_FAILED;
}
