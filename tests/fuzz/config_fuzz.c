/* SPDX-License-Identifier: Apache-2.0 */
/* The TOML and JSON readers take any bytes, and what they accept survives being written as TOML and
 * read again. */
#include "config/document.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t count);

static void
try_format(const uint8_t *data, size_t count, enum document_format format)
{
    struct document first = {0}, second = {0};
    struct wire_writer text = {0}, again = {0};
    if (document_parse(&first, (const char *)data, count, format) == 0 &&
        document_write_toml(&first, &text) && text.count > 0 &&
        text.count <= DOCUMENT_FILE_BYTES_MAX) {
        int rc = document_parse(&second, (const char *)text.data, text.count, DOCUMENT_TOML);
        bool written = rc == 0 && document_write_toml(&second, &again);
        skein_assert(written && again.count == text.count);
        skein_assert(memcmp(again.data, text.data, text.count) == 0);
    }
    wire_writer_deinit(&text);
    wire_writer_deinit(&again);
    document_deinit(&first);
    document_deinit(&second);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t count)
{
    try_format(data, count, DOCUMENT_TOML);
    try_format(data, count, DOCUMENT_JSON);
    return 0;
}
