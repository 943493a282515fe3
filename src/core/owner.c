/* SPDX-License-Identifier: Apache-2.0 */
#include "core/owner.h"

#include <stdio.h>

#include "base/assert.h"

void
owner_violated(const char *function)
{
    char text[320];
    snprintf(text, sizeof(text),
             skein_shard_current()
                 ? "%s was called on an object that belongs to another shard; make the call on the "
                   "object's shard with skein_call, or open one object for each shard"
                 : "%s was called outside a fiber; call it from the main function given to "
                   "skein_runtime_run "
                   "or from a fiber that it spawns",
             function);
    base_die(__FILE__, __LINE__, text);
}
