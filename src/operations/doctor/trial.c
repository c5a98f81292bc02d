/* SPDX-License-Identifier: Apache-2.0 */
#include "operations/doctor/trial.h"

#include <errno.h>

#include "base/basic/child.h"

int trial_run(int (*attempt)(void *context), void *context)
{
    int r = child_run(CHILD_DIES_WITH_PARENT, attempt, context);

    return r == -ECHILD ? -ENOSYS : r;
}
