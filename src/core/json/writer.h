/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_JSON_WRITER_H
#define CORE_JSON_WRITER_H

#include "skein/json.h"

/* Internal additions to skein/json.h. */

/*
 * json_writer_rewind - restore @json to @savepoint, which is an earlier copy of it. This also
 * clears a failure that has happened since.
 */
void json_writer_rewind(struct skein_json *json, const struct skein_json *savepoint);

/* json_writer_digits - the fewest significant digits that read back as the finite @value. */
int json_writer_digits(double value);

#endif
