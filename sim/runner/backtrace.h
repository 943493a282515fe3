/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_BACKTRACE_H
#define SIM_BACKTRACE_H

/* glibc's backtrace. With another C library, such as musl, it finds no frames. */

#include <stdlib.h>

#ifdef __GLIBC__
#include <execinfo.h>
#else
static inline int
backtrace(void **out_frames, int count_max)
{
    return 0;
}
#endif

#endif
