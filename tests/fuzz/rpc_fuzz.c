/* SPDX-License-Identifier: Apache-2.0 */
/* Any bytes as a reflection request, a compressed message and the values of gRPC's headers. */
#include <stdlib.h>

#include "rpc/gzip.h"
#include "rpc/server.h"
#include "rpc/text.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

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
