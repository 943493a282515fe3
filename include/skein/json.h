/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_JSON_H
#define SKEIN_JSON_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "skein/error.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * A writer and a reader of JSON text, which build no tree of values.
 *
 *     struct skein_json json;
 *     skein_http_begin_json(x, &json);
 *     skein_json_object(&json, NULL);
 *     skein_json_text(&json, "name", name);
 *     skein_json_array(&json, "sizes");
 *     skein_json_int(&json, NULL, 42);
 *     skein_json_end(&json);
 *     skein_json_end(&json);
 *     return skein_http_end_json(x, 200, &json);
 *
 * Each value takes a @key, which is its name within an object and NULL anywhere else. Keys and text
 * are escaped, and bytes that are not UTF-8 become U+FFFD. Repeated keys are not detected.
 *
 * Writing returns nothing. The writer remembers its first failure, such as a misplaced call, and
 * then gives an error instead of its text, so the text is always valid JSON. Only the functions
 * that read a body or send a reply suspend, and only those for HTTP need a shard. skein/db.h writes
 * a query's rows in one call.
 */

struct skein_http_exchange;

#define SKEIN_JSON_DEPTH_MAX 128

/* All fields are internal. Do not copy the struct. */
struct skein_json {
    char *data;
    size_t bytes, capacity;
    void *(*alloc)(void *owner, size_t bytes); /* NULL: the heap */
    void *owner;
    const char *problem;
    int error;
    uint32_t depth;
    uint64_t object_bits[2]; /* whether each open level is an object, the innermost lowest */
    bool has_value;          /* the innermost level is not empty */
};

/* skein_json_init - begin a text on the heap, which skein_json_deinit frees. */
void skein_json_init(struct skein_json *json);

/* skein_json_deinit - free the text, unless it belongs to an exchange. A zeroed @json is valid. */
void skein_json_deinit(struct skein_json *json);

/*
 * skein_json_finish - get the text, which ends in a NUL and lives as long as the writer's memory.
 * @out_bytes and @out_why may be NULL.
 * **Returns** 0; -SKEIN_ENOMEM; -SKEIN_EINVALID if a key was missing or superfluous, if the text is
 * not exactly one complete value, if it nests deeper than SKEIN_JSON_DEPTH_MAX, or if
 * skein_json_raw was given something other than JSON.
 */
int skein_json_finish(struct skein_json *json, const char **out_text, size_t *out_bytes,
                      char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* ---- values ---- */

/* skein_json_object - begin an object, which skein_json_end closes. */
void skein_json_object(struct skein_json *json, const char *key);

/* skein_json_array - begin an array, which skein_json_end closes. */
void skein_json_array(struct skein_json *json, const char *key);

/* skein_json_end - close the innermost object or array. */
void skein_json_end(struct skein_json *json);

/* skein_json_text - write a string, or null if @text is NULL. */
void skein_json_text(struct skein_json *json, const char *key, const char *text);

/* skein_json_text_bytes - write a string that may contain NUL bytes. */
void skein_json_text_bytes(struct skein_json *json, const char *key, const char *text,
                           size_t bytes);

/* skein_json_base64 - write binary data as a string in base64, with padding. */
void skein_json_base64(struct skein_json *json, const char *key, const void *data, size_t bytes);

/* skein_json_int - write an integer. JavaScript rounds those beyond 2^53. */
void skein_json_int(struct skein_json *json, const char *key, int64_t value);

/* skein_json_uint - write an unsigned integer. */
void skein_json_uint(struct skein_json *json, const char *key, uint64_t value);

/* skein_json_real - write a number in the fewest digits that read back as @value. JSON has no NaN
 * and no infinity, so those become null. */
void skein_json_real(struct skein_json *json, const char *key, double value);

/* skein_json_bool - write true or false. */
void skein_json_bool(struct skein_json *json, const char *key, bool value);

/* skein_json_null - write null. */
void skein_json_null(struct skein_json *json, const char *key);

/* skein_json_raw - write a value that is JSON already. It is checked, and copied as it is. */
void skein_json_raw(struct skein_json *json, const char *key, const char *text, size_t bytes);

/* ---- reading ---- */

/* A value within checked JSON text, which it borrows. Its first byte shows its kind, and a number
 * keeps its digits. No NUL follows it. Only the functions below may make one. */
struct skein_json_value {
    const char *text;
    size_t bytes;
};

/*
 * skein_json_parse - check that @text is one value. It accepts all that the writer can produce, and
 * skips a byte order mark.
 * **Returns** how many levels deep it is nested; -SKEIN_EINVALID if it is malformed, or deeper than
 * SKEIN_JSON_DEPTH_MAX.
 */
int skein_json_parse(const char *text, size_t bytes,
                     struct skein_json_value *out_value) SKEIN_MUST_CHECK;

#define SKEIN_JSON_FIELD_BYTES 160

/* Where JSON is wrong, and why. */
struct skein_json_error {
    /* A sentence for the sender, such as "tags[2] must be a string (line 3, column 17)". */
    char text[512];
    /* The path to the wrong value, such as "user.tags[2]", or "" for the whole text. */
    char field[SKEIN_JSON_FIELD_BYTES];
    /* Both count from 1, and a column counts characters. They are 0 if there is no position. */
    uint32_t line, column;
    uint64_t reserved[3];
};

/* skein_json_parse_why - like skein_json_parse, and explain a failure in @out_error, unless that is
 * NULL. */
int skein_json_parse_why(const char *text, size_t bytes, struct skein_json_value *out_value,
                         struct skein_json_error *out_error) SKEIN_MUST_CHECK;

/* skein_json_explain - describe the value that begins at @at within the checked @text, and that has
 * a @problem such as "must be a string". **Returns** -SKEIN_EINVALID. */
int skein_json_explain(const char *text, const char *at, const char *problem,
                       struct skein_json_error *out_error);

/* skein_json_next - advance @item, which starts zeroed, within the array or object @outer. An
 * object gives its keys and values in turn. **Returns** false if no item is left. */
bool skein_json_next(struct skein_json_value outer, struct skein_json_value *item);

/* skein_json_unquote - write the text of @string, without a NUL, to @out_text, which must hold
 * string.bytes. Half a surrogate pair becomes U+FFFD. **Returns** the length. */
size_t skein_json_unquote(struct skein_json_value string, char *out_text);

/* skein_json_decode_base64 - read what skein_json_base64 writes, given the string's @text, with or
 * without padding. @out_data must hold @bytes * 3 / 4.
 * **Returns** the length; -SKEIN_EINVALID if the text is malformed. */
int64_t skein_json_decode_base64(const char *text, size_t bytes, void *out_data) SKEIN_MUST_CHECK;

/* skein_json_compact - copy @value, without white space between its tokens and without a NUL, to
 * @out_text, which must hold value.bytes. **Returns** the length. */
size_t skein_json_compact(struct skein_json_value value, char *out_text);

/* ---- times and booleans, as strings and parameters have them ---- */

#define SKEIN_JSON_TIME_BYTES 48

/* skein_json_format_time - write the moment @seconds and @us after 1970 began, as in
 * 2026-11-20T21:00:00.000000Z, with a NUL. **Returns** the length. */
size_t skein_json_format_time(int64_t seconds, uint32_t us, char out_text[SKEIN_JSON_TIME_BYTES]);

/*
 * skein_json_parse_time - read a time of RFC 3339, or a date alone. A space may stand for the T,
 * the seconds may be left out, and an offset may look like +01:00, +0100 or +01. A time without a
 * zone is in UTC. @text has no quotes.
 * **Returns** 0; -SKEIN_EINVALID.
 */
int skein_json_parse_time(const char *text, size_t bytes, int64_t *out_seconds,
                          uint32_t *out_us) SKEIN_MUST_CHECK;

/* skein_json_parse_bool - read true, t, 1, on or yes, or their opposites, in any case.
 * **Returns** 1; 0; -SKEIN_EINVALID. */
int skein_json_parse_bool(const char *text, size_t bytes) SKEIN_MUST_CHECK;

/* ---- HTTP ---- */

/*
 * skein_http_parse_json - read and check the JSON body of @x, which owns the value's text. Unlike
 * skein_json_parse, it refuses a repeated key, an escaped NUL and half a surrogate pair. A handler
 * that returns its -SKEIN_EINVALID answers 400, with an explanation.
 * **Returns** as skein_json_parse and skein_http_body; -SKEIN_EFORMAT for another content type;
 * -SKEIN_ETOOBIG if so many values would not fit the server's budget; -SKEIN_ENOMEM.
 */
int skein_http_parse_json(struct skein_http_exchange *x, struct skein_json_value *out_value,
                          uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_http_json_error - for an `on_error` of your own, get the explanation of the last bad JSON
 * or parameter of @x, or of a refusal from skein/typed.h. @x owns it. **Returns** NULL without one.
 */
const struct skein_json_error *skein_http_json_error(const struct skein_http_exchange *x);

/* skein_http_begin_json - begin a text in the memory of @x, which counts against the server's
 * budget and is freed with the exchange. A handler may return at any point without cleaning up. */
void skein_http_begin_json(struct skein_http_exchange *x, struct skein_json *json);

/*
 * skein_http_end_json - send the text of @json as a complete response. If the writer has failed,
 * nothing is sent, and a handler that returns the error answers 500 and logs the cause.
 * **Returns** as skein_http_reply and skein_json_finish.
 */
int skein_http_end_json(struct skein_http_exchange *x, int status, struct skein_json *json);

/* skein_http_reply_problem - send {"error": @text} as a complete response.
 * **Returns** as skein_http_reply. */
int skein_http_reply_problem(struct skein_http_exchange *x, int status, const char *text);

/* skein_http_errors_as_json - a server's `on_error`, which answers as in {"error": "Not Found"}.
 * For bad JSON, "error" is the explanation, and "field" names the wrong value. */
int skein_http_errors_as_json(struct skein_http_exchange *x, int status, void *unused);

#ifdef __cplusplus
}
#endif

#endif
