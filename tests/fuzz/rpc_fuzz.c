/* SPDX-License-Identifier: Apache-2.0 */
/* Any bytes as a reflection request, a protobuf message, a compressed message and the values of
 * gRPC's headers. */
#include <stdlib.h>

#include "rpc/gzip.h"
#include "rpc/server.h"
#include "rpc/text.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* A type whose field 1 is that type again, and whose field 2 is a string. */
static struct skein_rpc_field
field_of(const void *type, uint32_t number)
{
    return (struct skein_rpc_field){number == 2 ? "text" : NULL, number == 1 ? type : NULL};
}

static void
assert_whole(struct pb_bytes message, int depth)
{
    struct pb_field field;
    skein_assert(depth <= 100 && pb_valid(message));
    while (pb_next(&message, &field)) {
        if (field.bytes.data && field.number == 1)
            assert_whole(field.bytes, depth + 1);
        if (field.bytes.data && field.number == 2)
            skein_assert(!memchr(field.bytes.data, 0, field.bytes.count));
    }
}

static void *
decode(const void *type, const void *data, size_t count)
{
    assert_whole((struct pb_bytes){data, count}, 0);
    return NULL;
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct skein_rpc_server *server = skein_rpc_server_open(NULL);
    struct wire_writer answer = {0};
    (void)!skein_rpc_server_describe(server, data, size);
    if (rpc_reflection_answer(server, (struct pb_bytes){data, size}, &answer))
        skein_assert(pb_valid((struct pb_bytes){answer.data, answer.count}));
    wire_writer_deinit(&answer);
    skein_rpc_server_close(server);

    skein_rpc_decode_protobuf("type", data, size, field_of, decode);

    struct skein_budget budget;
    struct http_buffer plain = {0};
    skein_budget_init(&budget, NULL, 1 << 20);
    skein_assert(rpc_gunzip(data, size, 50000, &plain, &budget) < 0 || plain.end <= 50000);
    http_buffer_deinit(&plain, &budget);

    char *text = calloc(1, size + 1), *encoded = malloc(3 * size + 1);
    uint64_t ns;
    memcpy(text, data, size);
    rpc_timeout_parse(text, &ns);
    skein_assert(rpc_code_parse(text) <= SKEIN_RPC_UNAUTHENTICATED);
    rpc_message_encode(text, encoded);
    rpc_message_decode(encoded);
    skein_assert(strcmp(text, encoded) == 0);
    rpc_message_decode(text);
    free(encoded);
    free(text);
    return 0;
}
