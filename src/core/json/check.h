/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_JSON_CHECK_H
#define CORE_JSON_CHECK_H

#include <stdbool.h>
#include <stddef.h>

/* json_check - whether @text is one value of RFC 8259 in UTF-8, with at most @depth_max levels of
 * objects and arrays. That limit is at most SKEIN_JSON_DEPTH_MAX. */
bool json_check(const char *text, size_t bytes, unsigned depth_max);

#endif
