/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_PAGE_H
#define BASE_PAGE_H

#include <stddef.h>
#include <unistd.h>

/* The kernel's page size: 4 KiB on most machines, 16 or 64 KiB on some ARM and POWER systems. */
static inline size_t
page_bytes(void)
{
    return (size_t)getpagesize();
}

static inline size_t
page_round_up(size_t bytes)
{
    return (bytes + page_bytes() - 1) & ~(page_bytes() - 1);
}

#endif
