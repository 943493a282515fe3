/* SPDX-License-Identifier: Apache-2.0 */
/* The reader of structs takes any bytes in each encoding. It explains what it refuses, and what it
 * accepts is read back unchanged after it has been written. */
#include <string.h>

#include "../support/shapes.h"
#include "base/assert.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t count);

static void
try_encoding(const uint8_t *data, size_t count, enum skein_encoding encoding)
{
    SKEIN_LOCAL_ARENA(arena);
    struct box box;
    struct skein_json_error error;
    struct skein_bytes first, second;
    int rc = skein_struct_read(SKEIN_AS(box, &box), encoding, data, count, &arena, &error);
    if (rc < 0) {
        skein_assert(error.text[0] && (rc == -SKEIN_ENOMEM || error.line > 0));
        return;
    }
    /* The zeros that a text has left out can take it beyond the limit of depth or of memory. */
    if (skein_struct_write(SKEIN_AS(box, &box), encoding, &arena, &first, NULL) < 0)
        return;
    rc = skein_struct_read(SKEIN_AS(box, &box), encoding, first.data, first.count, &arena, NULL);
    if (rc == 0)
        rc = skein_struct_write(SKEIN_AS(box, &box), encoding, &arena, &second, NULL);
    skein_assert(rc == -SKEIN_ENOMEM || (rc == 0 && skein_bytes_equal(first, second)));
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t count)
{
    try_encoding(data, count, SKEIN_ENCODING_JSON);
    try_encoding(data, count, SKEIN_ENCODING_STORED);
    try_encoding(data, count, SKEIN_ENCODING_RECORD);
    return 0;
}
