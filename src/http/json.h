/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HTTP_JSON_H
#define HTTP_JSON_H

#include <stdbool.h>
#include <stddef.h>

/* http_json_is_shallow - whether @text nests at most 128 levels deep. Check this before parsing:
 * jansson recurses for each level, and a fiber's stack is small. */
bool http_json_is_shallow(const char *text, size_t bytes);

struct json_t;

/* http_json_dump - like json_dump_callback for compact text, but each real number has the fewest
 * digits that read back as the same value. Returns 0, or -1 if @put fails. */
int http_json_dump(const struct json_t *value,
                   int (*put)(const char *data, size_t count, void *arg), void *arg);

#endif
