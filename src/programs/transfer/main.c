/* SPDX-License-Identifier: Apache-2.0 */
/* stasis-transfer: the children that talk to an object store (data/remote/transfer.h). */
#include <fcntl.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "base/basic/bundle.h"
#include "base/basic/file.h"
#include "base/basic/installation.h"
#include "base/basic/log.h"
#include "base/basic/text.h"
#include "data/remote/protocol.h"
#include "programs/transfer/bucket/token-file.h"
#include "programs/transfer/isolation.h"
#include "programs/transfer/oci/login-search.h"
#include "programs/transfer/privsep.h"
#include "programs/transfer/s3/sources.h"
#include "programs/transfer/service.h"
#include "programs/transfer/variables.h"

static privsep_service *const services[] = {serve_profile_file,    serve_profile_token,
                                            serve_profile_process, serve_variable_token,
                                            serve_registry_login,  NULL};

static int backend_for_url(const char *url, struct backend **ret_backend, struct error *error)
{
    static int (*const factories[])(const struct location *, struct backend **,
                                    struct error *) = {[LOCATION_S3] = s3_backend_new,
                                                       [LOCATION_AZURE] = azure_backend_new,
                                                       [LOCATION_OCI] = oci_backend_new};
    static struct location location; /* the backend may refer to it */
    int r = location_parse(url, &location, error);

    if (r == 0 && location.kind == LOCATION_FOLDER) {
        *ret_backend = folder_backend_new(&location);
        return isolate_keep_files(true, error);
    }
    /* Only now: an endpoint among them would give the URL another meaning than in the parent. */
    if (r == 0)
        r = variables_load(error);
    if (r == 0)
        r = factories[location.kind](&location, ret_backend, error);
    if (r < 0)
        return r;
    (void)fd_set_inherited(MONITOR_FD, false);
    privsep_connect(MONITOR_FD, services);
    return 0;
}

static int run_monitor(struct error *error)
{
    int r = isolate_keep_files(false, error);

    (void)prctl(PR_SET_NAME, "stasis-monitor");
    /* The other process reports a failure, and then asks nothing. */
    if (r == 0 && variables_load(NULL) == 0)
        privsep_run(CONTROL_FD, services);
    return r;
}

int main(int argc, char **argv)
{
    struct error error = ERROR_INIT;
    int r;

    bundle_adopt();
    log_configure(LOG_PLAIN, PART_TRANSFER);
    if (argc != 2 || fd_set_inherited(CONTROL_FD, false) < 0) {
        log_warning("This program is a part of Stasis, which starts it");
        return EXIT_FAILURE;
    }
    r = isolate_process(&error);
    if (r == 0)
        r = text_equal(argv[1], MONITOR_ARGUMENT)
                ? run_monitor(&error)
                : service_run(CONTROL_FD, argv[1], backend_for_url, &error);
    if (r < 0)
        log_warning("%s", error.message);
    _exit(r < 0 ? EXIT_FAILURE : EXIT_SUCCESS);
}
