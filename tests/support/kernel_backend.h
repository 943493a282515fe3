/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_SUPPORT_KERNEL_BACKEND_H
#define TESTS_SUPPORT_KERNEL_BACKEND_H

#include "skein/backend.h"

/* kernel_backend_open - open the best backend of this build; skein_backend_close closes it. */
static inline int
kernel_backend_open(struct skein_backend **out_backend, unsigned helper_count)
{
    struct skein_backend_options options = {.helper_count = helper_count};
    struct skein_backend_choice choice;
    return skein_backend_open(out_backend, &options, &choice);
}

#endif
