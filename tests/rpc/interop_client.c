/* SPDX-License-Identifier: Apache-2.0 */
/* The client of gRPC's interoperability cases, with the sizes that they prescribe:
 * `interop_client HOST:PORT CASE`. A failed check aborts it. */
#include <string.h>

#include "base/assert.h"
#include "base/units.h"
#include "tests/rpc/interop.h"
#include "tests/support/rpc_calls.h"

#define METHOD(name) (&grpc_testing_test_service_##name##_call_method)
#define LARGE_REQUEST_BYTES 271828
#define LARGE_RESPONSE_BYTES 314159
#define STEP_COUNT 4

static const size_t request_bytes[STEP_COUNT] = {27182, 8, 1828, 45904};
static const size_t response_bytes[STEP_COUNT] = {31415, 9, 2653, 58979};
static const Grpc__Testing__Empty nothing = GRPC__TESTING__EMPTY__INIT;

static struct skein_rpc_channel *channel;
static struct skein_rpc_call *call; /* the latest */

static void
begin(const struct skein_rpc_method *method)
{
    skein_rpc_close(call);
    call = skein_rpc_open(channel, method, skein_deadline_in(120 * SECOND_NS));
}

static void
expect_end(int code)
{
    void *message;
    skein_assert(skein_rpc_recv(call, &message) <= 0 && skein_rpc_status(call) == code);
}

static void
finish(int code)
{
    (void)!skein_rpc_end_sending(call); /* the server may have ended the call already */
    expect_end(code);
}

static void
expect_zeros(const Grpc__Testing__Payload *payload, size_t count)
{
    skein_assert(payload && payload->body.len == count);
    skein_assert(memcmp(payload->body.data, zeros(count).body.data, count) == 0);
}

/* Sends @bytes on a stream, and asks for @count responses of these @sizes. */
static int
ask(size_t bytes, const size_t *sizes, size_t count)
{
    Grpc__Testing__StreamingOutputCallRequest request =
        GRPC__TESTING__STREAMING_OUTPUT_CALL_REQUEST__INIT;
    Grpc__Testing__ResponseParameters wanted[STEP_COUNT], *list[STEP_COUNT];
    Grpc__Testing__Payload payload = zeros(bytes);
    for (size_t i = 0; i < count; i++) {
        grpc__testing__response_parameters__init(list[i] = &wanted[i]);
        wanted[i].size = (int32_t)sizes[i];
    }
    request.payload = &payload;
    request.response_parameters = list;
    request.n_response_parameters = count;
    return skein_rpc_send(call, &request);
}

static void
exchange(size_t bytes, const size_t *sizes, size_t count)
{
    skein_assert(ask(bytes, sizes, count) == 0);
    for (size_t i = 0; i < count; i++) {
        void *response;
        skein_assert(skein_rpc_recv(call, &response) == 1);
        expect_zeros(((Grpc__Testing__StreamingOutputCallResponse *)response)->payload, sizes[i]);
    }
}

static void
empty_unary(void)
{
    void *response;
    skein_assert(skein_rpc_request(call, &nothing, &response) == 0 && response);
}

static void
large_unary(void)
{
    Grpc__Testing__SimpleRequest request = GRPC__TESTING__SIMPLE_REQUEST__INIT;
    Grpc__Testing__Payload payload = zeros(LARGE_REQUEST_BYTES);
    void *response;
    request.payload = &payload;
    request.response_size = LARGE_RESPONSE_BYTES;
    skein_assert(skein_rpc_request(call, &request, &response) == 0);
    expect_zeros(((Grpc__Testing__SimpleResponse *)response)->payload, LARGE_RESPONSE_BYTES);
}

static void
client_streaming(void)
{
    for (size_t i = 0; i < STEP_COUNT; i++) {
        Grpc__Testing__StreamingInputCallRequest request =
            GRPC__TESTING__STREAMING_INPUT_CALL_REQUEST__INIT;
        Grpc__Testing__Payload payload = zeros(request_bytes[i]);
        request.payload = &payload;
        skein_assert(skein_rpc_send(call, &request) == 0);
    }
    void *message;
    skein_assert(skein_rpc_end_sending(call) == 0 && skein_rpc_recv(call, &message) == 1);
    const Grpc__Testing__StreamingInputCallResponse *response = message;
    skein_assert(response->aggregated_payload_size == 74922);
    expect_end(SKEIN_RPC_OK);
}

static void
server_streaming(void)
{
    exchange(0, response_bytes, STEP_COUNT);
    expect_end(SKEIN_RPC_OK);
}

static void
ping_pong(void)
{
    for (size_t i = 0; i < STEP_COUNT; i++)
        exchange(request_bytes[i], &response_bytes[i], 1);
    finish(SKEIN_RPC_OK);
}

static void
empty_stream(void)
{
    finish(SKEIN_RPC_OK);
}

static void
timeout_on_sleeping_server(void)
{
    skein_rpc_close(call);
    call = skein_rpc_open(channel, METHOD(full_duplex), skein_deadline_in(MS_NS));
    (void)ask(request_bytes[0], NULL, 0); /* the deadline may pass before it is sent */
    expect_end(SKEIN_RPC_DEADLINE_EXCEEDED);
}

static void
cancel_after_begin(void)
{
    skein_rpc_cancel(call);
    expect_end(SKEIN_RPC_CANCELLED);
}

static void
cancel_after_first_response(void)
{
    exchange(request_bytes[0], response_bytes, 1);
    skein_rpc_cancel(call);
    expect_end(SKEIN_RPC_CANCELLED);
}

static void
expect_echoed_status(char *text)
{
    Grpc__Testing__EchoStatus status = GRPC__TESTING__ECHO_STATUS__INIT;
    Grpc__Testing__SimpleRequest single = GRPC__TESTING__SIMPLE_REQUEST__INIT;
    Grpc__Testing__StreamingOutputCallRequest streamed =
        GRPC__TESTING__STREAMING_OUTPUT_CALL_REQUEST__INIT;
    status.code = SKEIN_RPC_UNKNOWN;
    status.message = text;
    single.response_status = streamed.response_status = &status;
    bool streams = skein_rpc_call_method(call)->client_streams;
    skein_assert(skein_rpc_send(call, streams ? &streamed.base : &single.base) == 0);
    finish(SKEIN_RPC_UNKNOWN);
    skein_assert(strcmp(skein_rpc_status_message(call), text) == 0);
}

static void
status_code_and_message(void)
{
    char text[] = "test status message";
    expect_echoed_status(text);
    begin(METHOD(full_duplex));
    expect_echoed_status(text);
}

static void
special_status_message(void)
{
    char text[] = "\t\ntest with whitespace\r\nand Unicode BMP \u263a and non-BMP \U0001f608\t\n";
    expect_echoed_status(text);
}

static void
large_duplex(void)
{
    exchange(LARGE_REQUEST_BYTES, &(size_t){LARGE_RESPONSE_BYTES}, 1);
    finish(SKEIN_RPC_OK);
}

static void
expect_echoed_metadata(void (*run)(void))
{
    const char *text = "test_initial_metadata_value", *bytes = "\xab\xab\xab";
    skein_assert(skein_rpc_add_metadata(call, HEAD_KEY, text, strlen(text)) == 0);
    skein_assert(skein_rpc_add_metadata(call, TRAILER_KEY, bytes, strlen(bytes)) == 0);
    run();
    skein_assert(skein_http_header(skein_rpc_exchange(call), HEAD_KEY));
    skein_assert(skein_http_trailer(skein_rpc_exchange(call), TRAILER_KEY));
    skein_assert(strcmp(skein_rpc_metadata(call, HEAD_KEY, NULL), text) == 0);
    skein_assert(strcmp(skein_rpc_metadata(call, TRAILER_KEY, NULL), bytes) == 0);
}

static void
custom_metadata(void)
{
    expect_echoed_metadata(large_unary);
    begin(METHOD(full_duplex));
    expect_echoed_metadata(large_duplex);
}

static void
unimplemented(void)
{
    void *response;
    skein_assert(request_status(call, &nothing, &response) == SKEIN_RPC_UNIMPLEMENTED);
}

static const struct {
    const char *name;
    void (*run)(void);
    const struct skein_rpc_method *first_method;
} cases[] = {
    {"empty_unary", empty_unary, METHOD(empty)},
    {"large_unary", large_unary, METHOD(unary)},
    {"client_streaming", client_streaming, METHOD(streaming_input)},
    {"server_streaming", server_streaming, METHOD(streaming_output)},
    {"ping_pong", ping_pong, METHOD(full_duplex)},
    {"empty_stream", empty_stream, METHOD(full_duplex)},
    {"timeout_on_sleeping_server", timeout_on_sleeping_server, METHOD(full_duplex)},
    {"cancel_after_begin", cancel_after_begin, METHOD(streaming_input)},
    {"cancel_after_first_response", cancel_after_first_response, METHOD(full_duplex)},
    {"status_code_and_message", status_code_and_message, METHOD(unary)},
    {"special_status_message", special_status_message, METHOD(unary)},
    {"custom_metadata", custom_metadata, METHOD(unary)},
    {"unimplemented_method", unimplemented, METHOD(unimplemented)},
    {"unimplemented_service", unimplemented,
     &grpc_testing_unimplemented_service_unimplemented_call_method},
};

/* An empty call before and after the case shows that the server is there, and that the channel
 * survives. */
static void
check_channel(void)
{
    begin(METHOD(empty));
    skein_rpc_wait_for_ready(call, true);
    empty_unary();
}

static int
run_case(void *arg)
{
    char **argv = arg;
    for (size_t i = 0; i < BASE_COUNT_OF(cases); i++) {
        if (strcmp(cases[i].name, argv[2]) != 0)
            continue;
        skein_assert(skein_rpc_channel_open_why(&channel, argv[1], NULL, NULL) == 0);
        check_channel();
        begin(cases[i].first_method);
        cases[i].run();
        check_channel();
        skein_rpc_close(call);
        skein_rpc_channel_close(channel);
        return 0;
    }
    return 64;
}

int
main(int argc, char **argv)
{
    struct skein_runtime_options options = {.shard_count = 1};
    char why[SKEIN_WHY_BYTES_MAX];
    int status;
    return argc == 3 && skein_runtime_run(&options, run_case, argv, &status, why) == 0 ? status
                                                                                       : 64;
}
