/* SPDX-License-Identifier: Apache-2.0 */
/* Any bytes as WebSocket frames and as an extension header. The first byte picks the settings. */
#include <stdlib.h>
#include <string.h>

#include "http/ws/decoder.h"
#include "http/ws/deflate.h"
#include "http/ws/extension.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0)
        return 0;
    struct ws_decoder decoder = {.masked = data[0] & 1,
                                 .compression = (data[0] & 2) && ws_deflate_available(),
                                 .keeps_context = data[0] & 4,
                                 .message_bytes_max = 20000};
    uint8_t *copy = calloc(1, size);
    memcpy(copy, data + 1, size - 1);
    struct ws_extension extension;
    for (const char *text = (const char *)copy; *text;)
        ws_extension_next(&text, &extension);
    size_t step = 1 + (size_t)(data[0] >> 3) * 7;
    int rc = 0;
    for (size_t at = 0; at < size - 1 && rc == 0; at += step) {
        uint8_t *piece = copy + at;
        size_t count = size - 1 - at < step ? size - 1 - at : step;
        struct ws_event event;
        while ((rc = ws_decoder_feed(&decoder, &piece, &count, &event)) == 1) {
            skein_assert(event.count <= decoder.message_bytes_max && event.data[event.count] == 0);
            skein_assert(event.opcode != WS_TEXT || utf8_valid(event.data, event.count));
        }
        skein_assert(rc < 0 ? decoder.close_code != 0 : count == 0);
    }
    ws_decoder_deinit(&decoder);
    free(copy);
    return 0;
}
