/* SPDX-License-Identifier: Apache-2.0 */
#include "base/sometimes.h"

bool (*sometimes_hook)(struct sometimes_site *site);

bool
sometimes_visit(struct sometimes_site *site)
{
    return sometimes_hook(site);
}
