/* SPDX-License-Identifier: Apache-2.0 */
#include "skein/version.h"

const char *
skein_version(void)
{
    return SKEIN_VERSION_STRING;
}

int
skein_version_number(void)
{
    return SKEIN_VERSION_NUMBER;
}
