/* SPDX-License-Identifier: Apache-2.0 */
/* The reader of structs takes any bytes in each encoding. It explains what it refuses, and what it
 * accepts is read back unchanged after it has been written. Its quick ways give the results of the
 * general ones. */
#include <string.h>

#include "../support/shapes.h"
#include "base/assert.h"
#include "core/json/json.h"
#include "core/type/type.h"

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

static struct skein_bytes
general_text(const struct box *box, enum skein_encoding encoding, struct skein_arena *arena)
{
    struct skein_bytes text = {0};
    (void)!skein_struct_write(SKEIN_AS(box, box), encoding, arena, &text, NULL);
    return text;
}

static void
try_quickly(const char *text, size_t count, enum skein_encoding encoding)
{
    SKEIN_LOCAL_ARENA(arena);
    struct box quick, general;
    struct skein_json_value value;
    struct skein_json_error error;
    bool is_quick = type_read_quickly(SKEIN_AS(box, &quick), encoding, text, count, &arena);
    if (skein_json_parse(text, count, &value) < 0 ||
        type_read(SKEIN_AS(box, &general), encoding, text, value, &arena, &error) < 0) {
        skein_assert(!is_quick);
        return;
    }
    if (is_quick) {
        skein_assert(json_check_strict(text, value, &error) == 0); /* as a body must be */
        skein_assert(memcmp(&quick, &general, offsetof(struct box, tree)) == 0);
        skein_assert(quick.tree.text && quick.tree.origin.label && quick.tree.corner.label);
        skein_assert(skein_bytes_equal(general_text(&quick, SKEIN_ENCODING_JSON, &arena),
                                       general_text(&general, SKEIN_ENCODING_JSON, &arena)));
    }
    char out[300];
    size_t bytes = type_write_quickly(SKEIN_AS(box, &general), out, sizeof(out));
    skein_assert(bytes == 0 ||
                 skein_bytes_equal(skein_bytes_static(out, bytes),
                                   general_text(&general, SKEIN_ENCODING_STORED, &arena)));
    char json[1000];
    bytes = type_write_json_quickly(SKEIN_AS(box, &general), json, sizeof(json));
    skein_assert(bytes == 0 ||
                 skein_bytes_equal(skein_bytes_static(json, bytes),
                                   general_text(&general, SKEIN_ENCODING_JSON, &arena)));
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t count)
{
    try_quickly((const char *)data, count, SKEIN_ENCODING_STORED);
    try_quickly((const char *)data, count, SKEIN_ENCODING_JSON);
    try_encoding(data, count, SKEIN_ENCODING_JSON);
    try_encoding(data, count, SKEIN_ENCODING_STORED);
    try_encoding(data, count, SKEIN_ENCODING_RECORD);
    return 0;
}
