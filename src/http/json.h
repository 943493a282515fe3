/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HTTP_JSON_H
#define HTTP_JSON_H

#include "skein/json.h"

/*
 * Jansson's values, for the calls that take or give them. Text must pass skein_json_parse before
 * jansson sees it, because jansson recurses for each level, and a fiber's stack is small.
 */

struct json_t;

/* http_json_text - get the body of @x, if its content type and its size allow JSON, but do not
 * parse it. **Returns** as skein_http_parse_json. */
int http_json_text(struct skein_http_exchange *x, const char **out_text, size_t *out_bytes,
                   uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* http_json_refuse - blame the peer of @x for @error, and keep a copy for the response.
 * **Returns** -SKEIN_EINVALID. */
int http_json_refuse(struct skein_http_exchange *x, const struct skein_json_error *error);

/* http_explain_refusal - have a handler's -SKEIN_EREFUSED answered with @status, and with a copy of
 * @text and @field. A @status of 0 withdraws that. On a client it does nothing. */
void http_explain_refusal(struct skein_http_exchange *x, int status, const char *text,
                          const char *field);

/* http_json_put - write @value, or nothing if it is NULL. A real number has the fewest digits that
 * read back as the same value. */
void http_json_put(struct skein_json *json, const char *key, const struct json_t *value);

/* http_json_format - write @value's compact text and a NUL to @out_text, or only the NUL if they
 * exceed @size bytes. **Returns** the length of the text, even if it does not fit; 0 if @value
 * is NULL. @value must nest no deeper than SKEIN_JSON_DEPTH_MAX. */
size_t http_json_format(char *out_text, size_t size, const struct json_t *value);

#endif
