/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_SYMBOL_H
#define CORE_SYMBOL_H

#include <stddef.h>

/*
 * Turns code addresses into readable text: function, file and line if libdw finds debug
 * information, and otherwise the function, or the object and an offset.
 *
 * Both functions read files and take milliseconds, so call them on a helper thread (skein_work) or
 * when the process is ending.
 */

/*
 * symbol_list - format @frames as "a (x.c:1) < b (y.c:2)", innermost first, and truncate the text
 * to fit @out.
 */
void symbol_list(void *const *frames, size_t frame_count, char *out, size_t out_bytes);
/*
 * symbol_list_within_limits - like symbol_list, but gives only offsets under a low RLIMIT_DATA or
 * RLIMIT_AS. libdw maps the whole program as writable, which would take memory that requests need.
 */
void symbol_list_within_limits(void *const *frames, size_t frame_count, char *out,
                               size_t out_bytes);

#endif
