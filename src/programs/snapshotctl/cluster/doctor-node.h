/* SPDX-License-Identifier: Apache-2.0 */
/* What `doctor` also tries in the pod of an agent: whether it reaches the node's containers. */
#pragma once

#include "operations/doctor/finding.h"

/* Adds nothing outside the pod of an agent of the charts. */
void examine_node(struct findings *findings);
