/* SPDX-License-Identifier: Apache-2.0 */
#include "base/basic/cleanup.h"
#include "base/basic/error.h"
#include "host/criu/find.h"
#include "operations/doctor/machine.h"

void examine_criu(struct findings *findings)
{
    CLEANUP(criu_installation_done) struct criu_installation found = {0};
    CLEANUP(error_done) struct error error = ERROR_INIT;
    CLEANUP(free_ptr) char *version = NULL;

    if (criu_find(&found, &error) < 0) {
        /* A missing part of Stasis has a finding of its own. */
        if (!error_is(&error, "installation-broken"))
            findings_add(findings, error.code, FINDING_FAILURE, "%s", error.message);
        return;
    }
    version = criu_version_text(found.version);
    findings_add(findings, "criu-works", FINDING_OK,
                 "CRIU %s saves and restores a process on this kernel: %s%s", version, found.path,
                 found.private_copy ? " (private copy)" : "");
    if (!criu_version_is_tested(found.version))
        findings_add(
            findings, "criu-untested", FINDING_WARNING,
            "Stasis was not tested with CRIU %s, and uses it because $STASIS_CRIU names it",
            version);
    /* Only a warning: distributions add fixes to older versions without changing their number. */
    if (found.version < CRIU_ADVISED_VERSION)
        findings_add(findings, "criu-advisory", FINDING_WARNING,
                     "CRIU %s may lack the fix of CVE-2026-18107", version);
}
