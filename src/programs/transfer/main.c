/* SPDX-License-Identifier: Apache-2.0 */
/* stasis-transfer: the child that talks to an object store (data/remote/transfer.h). */
#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/basic/bundle.h"
#include "base/basic/installation.h"
#include "base/basic/log.h"
#include "base/basic/text.h"
#include "data/remote/protocol.h"
#include "programs/transfer/isolation.h"
#include "programs/transfer/service.h"
#include "programs/transfer/variables.h"

static int backend_for_url(const char *url, struct backend **ret_backend, struct error *error)
{
    static struct location location; /* the backend may refer to it */
    int r = location_parse(url, &location, error);

    if (r == 0 && location.kind == LOCATION_FOLDER) {
        *ret_backend = folder_backend_new(&location);
        return 0;
    }
    /* Only now: an endpoint among them would give the URL another meaning than in the parent. */
    if (r == 0)
        r = variables_load(error);
    if (r < 0)
        return r;
    return location.kind == LOCATION_S3 ? s3_backend_new(&location, ret_backend, error)
                                        : oci_backend_new(&location, ret_backend, error);
}

int main(int argc, char **argv)
{
    struct error error = ERROR_INIT;
    int r;

    bundle_adopt();
    log_configure(LOG_PLAIN, PART_TRANSFER);
    if (argc != 2 || fcntl(CONTROL_FD, F_GETFD) < 0) {
        log_warning("This program is a part of Stasis, which starts it");
        return EXIT_FAILURE;
    }
    r = isolate_transfer(CONTROL_FD, text_starts_with(argv[1], FOLDER_SCHEME), &error);
    if (r == 0)
        r = service_run(CONTROL_FD, argv[1], backend_for_url, &error);
    if (r < 0)
        log_warning("%s", error.message);
    _exit(r < 0 ? EXIT_FAILURE : EXIT_SUCCESS);
}
