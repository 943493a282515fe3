/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/cluster/cases.h"

int
main(void)
{
    return source_cases() + formation_cases() + recovery_cases() + node_cases() > 0;
}
