/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_BACKEND_ENTROPY_H
#define CORE_BACKEND_ENTROPY_H

#include <stdbool.h>
#include <stddef.h>

/*
 * The kernel's random bytes, read ahead for small draws such as skein_random. Every byte comes from
 * the kernel, is handed out once, and is erased then. The buffer lies in a page that the kernel
 * zeroes in a forked child, so two processes never draw the same bytes. Where the system cannot do
 * that, nothing is buffered. Draws of the size of a key always go to the kernel.
 */

/* A zeroed struct is a valid, empty buffer. */
struct entropy {
    struct entropy_page *page;
    bool is_unavailable;
};

void entropy_draw(struct entropy *entropy, void *data, size_t count);
void entropy_deinit(struct entropy *entropy);

#endif
