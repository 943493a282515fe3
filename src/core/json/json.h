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

/* ---- reader.c ---- */

/* json_check_strict - refuse what other programs may read differently: a repeated key, an escaped
 * NUL, or half a surrogate pair. **Returns** 0; -SKEIN_EINVALID; -SKEIN_ENOMEM. */
int json_check_strict(struct skein_json_value value) SKEIN_MUST_CHECK;

/* ---- writer.c ---- */

/* Internal additions to skein/json.h. */

/*
 * json_writer_rewind - restore @json to @savepoint, which is an earlier copy of it. This also
 * clears a failure that has happened since.
 */
void json_writer_rewind(struct skein_json *json, const struct skein_json *savepoint);

#endif
