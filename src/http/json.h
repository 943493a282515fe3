/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HTTP_JSON_H
#define HTTP_JSON_H

#include <stdbool.h>
#include <stddef.h>

/* http_json_is_shallow - whether @text nests at most 128 levels deep. Check this before parsing:
 * jansson recurses for each level, and a fiber's stack is small. */
bool http_json_is_shallow(const char *text, size_t bytes);

#endif
