/* SPDX-License-Identifier: Apache-2.0 */
/* Any bytes as a message of skein-etcd, in JSON and in protobuf. The first byte selects the type.
 * What is accepted must survive the way to JSON and back. */
#include "etcd/api/call.h"
#include "etcd/wire/json.h"
#include "tests/fuzz/on_shard.h"

/* Appends the JSON of @wire. Returns whether that is a message. */
static bool
to_json(const ProtobufCMessageDescriptor *type, struct etcd_span wire, struct etcd_buffer *out)
{
    struct etcd_arena arena;
    struct etcd_buffer canonical = {0};
    ProtobufCMessage *message;
    etcd_arena_init(&arena);
    bool is_message = etcd_decode(&arena, type, wire, &message) == ETCD_OK;
    if (is_message) {
        etcd_encode(&canonical, message);
        etcd_json_write(&(struct etcd_json_writer){.type = type}, etcd_buffer_span(&canonical),
                        true, out);
    }
    etcd_buffer_deinit(&canonical);
    etcd_arena_deinit(&arena);
    return is_message;
}

/* The text arrives in two pieces. */
static bool
from_json(const ProtobufCMessageDescriptor *type, struct etcd_span text, struct etcd_buffer *out)
{
    struct etcd_json_scan scan = {0};
    char why[ETCD_JSON_WHY_BYTES];
    int rc = etcd_json_read(&scan, type, (struct etcd_span){text.data, text.count / 2}, out, why);
    return (rc == 0 ? etcd_json_read(&scan, type, text, out, why) : rc) == 1;
}

static void
check_round_trip(const ProtobufCMessageDescriptor *type, struct etcd_span wire)
{
    struct etcd_buffer first = {0}, again = {0}, second = {0};
    if (to_json(type, wire, &first)) {
        skein_assert(from_json(type, etcd_buffer_span(&first), &again));
        skein_assert(to_json(type, etcd_buffer_span(&again), &second));
        skein_assert(etcd_compare(etcd_buffer_span(&first), etcd_buffer_span(&second)) == 0);
    }
    etcd_buffer_deinit(&first);
    etcd_buffer_deinit(&again);
    etcd_buffer_deinit(&second);
}

static int
run(void *arg)
{
    const struct etcd_span *input = arg;
    const struct etcd_method *method = &etcd_methods[input->data[0] / 2 % etcd_method_count];
    const ProtobufCMessageDescriptor *type =
        input->data[0] % 2 ? method->response_type : method->request_type;
    struct etcd_span bytes = {input->data + 1, input->count - 1};
    struct etcd_buffer wire = {0};
    check_round_trip(type, bytes);
    if (from_json(type, bytes, &wire))
        check_round_trip(type, etcd_buffer_span(&wire));
    etcd_buffer_deinit(&wire);
    return 0;
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t count)
{
    if (count > 0)
        fuzz_on_shard(run, &(struct etcd_span){data, count});
    return 0;
}
