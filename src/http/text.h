/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HTTP_TEXT_H
#define HTTP_TEXT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* The grammar that all versions share (RFC 9110 and RFC 3986). Nothing here does I/O. */

#define HTTP_LENGTH_UNKNOWN UINT64_MAX
#define HTTP_DATE_BYTES 29
#define HTTP_NUMBER_BYTES_MAX 20

/* For a character of a token, its lower case; 0 for any other byte. */
extern const char http_token_chars[256];

/* http_token_bytes - the length of @text if it is a token, else 0. */
size_t http_token_bytes(const char *text);
/* http_value_span - the number of leading bytes that a field value may contain. */
size_t http_value_span(const char *data, size_t count);
/* http_same - compare ASCII text regardless of case and locale. */
bool http_same(const char *a, const char *b);
/* http_skip_prefix - what follows @prefix, in any case, at the start of @text; else NULL. */
const char *http_skip_prefix(const char *text, const char *prefix);
/* http_list_find - what follows @token in a comma-separated @list ("", ",..." or ";q=1"), or NULL.
 */
const char *http_list_find(const char *list, const char *token);
/* http_list_weight - the weight from 0 to 1000 that a @list such as "br;q=0.5, *" gives @token. */
unsigned http_list_weight(const char *list, const char *token);
/* http_hex - the value of a hexadecimal digit, or -1. */
int http_hex(char c);

/* http_parse_digits - read a decimal number below 2^63. Returns its end, or NULL. */
const char *http_parse_digits(const char *text, uint64_t *out_value);
/* http_parse_length - the same for all of @text. */
bool http_parse_length(const char *text, uint64_t *out_value);
/* http_format_number - write @value without a NUL. Returns the number of digits. */
size_t http_format_number(char *out, uint64_t value);
/* http_format_date - "Sun, 06 Nov 1994 08:49:37 GMT". */
void http_format_date(char out[HTTP_DATE_BYTES + 1], uint64_t wall_ns);
/* http_parse_date - read that format, as seconds since 1970. */
bool http_parse_date(const char *text, uint64_t *out_seconds);
/* http_is_authority - whether @text has only characters of a host and a port. */
bool http_is_authority(const char *text);

#endif
