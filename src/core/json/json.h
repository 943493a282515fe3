/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_JSON_JSON_H
#define CORE_JSON_JSON_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "skein/json.h"

/* The interfaces of the files in this folder that export only a few functions. */

/* ---- check.c ---- */

/* json_check - whether @text is one value of RFC 8259 in UTF-8, with at most @depth_max levels of
 * objects and arrays. That limit is at most SKEIN_JSON_DEPTH_MAX. */
bool json_check(const char *text, size_t bytes, unsigned depth_max);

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

/* json_writer_digits - the fewest significant digits that read back as the finite @value. */
int json_writer_digits(double value);

#endif
