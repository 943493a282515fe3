/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_JSON_WRITER_H
#define CORE_JSON_WRITER_H

#include "skein/json.h"

/* What the library's own users of skein/json.h need beyond it. */

/* json_writer_rewind - undo what was written since @mark was copied from @json, also a failure. */
void json_writer_rewind(struct skein_json *json, const struct skein_json *mark);

/* json_writer_digits - the fewest significant digits that read back as the finite @value. */
int json_writer_digits(double value);

#endif
