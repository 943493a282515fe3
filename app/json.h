/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_JSON_H
#define APP_JSON_H

#include <stddef.h>

/* json_print - @bytes of @text as a JSON string, quotes included, to standard output. Control
 * characters are escaped; what is no UTF-8 stays as it is. */
void json_print(const char *text, size_t bytes);

struct json_t;

/* json_print_value - print @value to standard output, with @indent spaces for each level, or
 * compactly if @indent is 0. No line feed follows. A NULL @value prints nothing. */
void json_print_value(const struct json_t *value, int indent);

#endif
