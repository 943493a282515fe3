/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_JSON_JSON_H
#define CORE_JSON_JSON_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "skein/json.h"

/* The interfaces of the files in this folder that export only a few functions. */

static inline bool
json_is_space(char c)
{
    return (uint8_t)c <= ' ' && (c == ' ' || c == '\t' || c == '\r' || c == '\n');
}

/* json_unescape - the character that a backslash and @name stand for, or NUL. */
static inline char
json_unescape(char name)
{
    static const char meanings[256] = {['"'] = '"',  ['\\'] = '\\', ['/'] = '/',  ['b'] = '\b',
                                       ['f'] = '\f', ['n'] = '\n',  ['r'] = '\r', ['t'] = '\t'};
    return meanings[(uint8_t)name];
}

/* ---- check.c ---- */

/* json_check - check that @text is one value of RFC 8259 in UTF-8, with at most @depth_max levels
 * of objects and arrays. That limit is at most SKEIN_JSON_DEPTH_MAX.
 * **Returns** its number of levels; -SKEIN_EINVALID. */
int json_check(const char *text, size_t bytes, unsigned depth_max) SKEIN_MUST_CHECK;

enum json_expected {
    JSON_EXPECTED_KEY, /* with its colon */
    JSON_EXPECTED_VALUE,
    JSON_EXPECTED_BRACE,   /* or a comma */
    JSON_EXPECTED_BRACKET, /* or a comma */
    JSON_EXPECTED_END,
    JSON_EXPECTED_LESS_DEPTH,
};

/* The first token that is wrong. White space may lie between `at` and that token. */
struct json_fault {
    const char *at;
    enum json_expected expected;
};

/* json_check_where - like json_check, and fill @out_fault after a failure. */
int json_check_where(const char *text, size_t bytes, unsigned depth_max,
                     struct json_fault *out_fault) SKEIN_MUST_CHECK;

/* ---- explain.c ---- */

/* json_locate - begin an error with the line, the column and the field of @at within @text. */
void json_locate(const char *text, const char *at, struct skein_json_error *out_error);

/* json_append_member, json_append_index - extend the path in @field, as far as it has room. */
void json_append_member(char field[SKEIN_JSON_FIELD_BYTES], const char *name, size_t bytes);
void json_append_index(char field[SKEIN_JSON_FIELD_BYTES], size_t index);

/* json_word_error - write the text of @error from its other fields. Returns -SKEIN_EINVALID. */
int json_word_error(struct skein_json_error *error, const char *problem);

/* json_explain_fault - explain what json_check_where has found. Returns -SKEIN_EINVALID. */
int json_explain_fault(const char *text, size_t bytes, struct json_fault fault,
                       struct skein_json_error *out_error);

/* ---- reader.c ---- */

/* json_check_strict - refuse what other programs may read differently: a repeated key, an escaped
 * NUL, or half a surrogate pair. @value lies within @text, from which positions are counted.
 * **Returns** 0; -SKEIN_EINVALID, with @out_error; -SKEIN_ENOMEM. */
int json_check_strict(const char *text, struct skein_json_value value,
                      struct skein_json_error *out_error) SKEIN_MUST_CHECK;

/* ---- writer.c ---- */

/* Internal additions to skein/json.h. */

/*
 * json_writer_rewind - restore @json to @savepoint, which is an earlier copy of it. This also
 * clears a failure that has happened since.
 */
void json_writer_rewind(struct skein_json *json, const struct skein_json *savepoint);

#endif
