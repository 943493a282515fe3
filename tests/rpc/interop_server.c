/* SPDX-License-Identifier: Apache-2.0 */
/* The server of gRPC's interoperability cases: `interop_server ADDRESS`. */
#include "base/units.h"
#include "skein/fiber.h"
#include "tests/rpc/interop.h"

static int
echo_metadata(struct skein_rpc_call *call, void *arg)
{
    size_t count;
    const char *value = skein_rpc_metadata(call, HEAD_KEY, &count);
    int rc = value ? skein_rpc_add_metadata(call, HEAD_KEY, value, count) : 0;
    if (rc == 0 && (value = skein_rpc_metadata(call, TRAILER_KEY, &count)))
        rc = skein_rpc_add_trailer(call, TRAILER_KEY, value, count);
    return rc < 0 ? rc : skein_rpc_next(call);
}

static int
echo_status(struct skein_rpc_call *call, const Grpc__Testing__EchoStatus *status)
{
    return status ? skein_rpc_fail(call, status->code, "%s", status->message) : SKEIN_RPC_OK;
}

static int
empty(struct skein_rpc_call *call, Grpc__Testing__Empty *request, void *arg)
{
    return skein_rpc_send(call, request);
}

static int
unary(struct skein_rpc_call *call, Grpc__Testing__SimpleRequest *request, void *arg)
{
    Grpc__Testing__SimpleResponse response = GRPC__TESTING__SIMPLE_RESPONSE__INIT;
    Grpc__Testing__Payload payload = zeros((size_t)request->response_size);
    response.payload = &payload;
    if (payload.body.len > PAYLOAD_BYTES_MAX)
        return SKEIN_RPC_OUT_OF_RANGE;
    int rc = echo_status(call, request->response_status);
    return rc != 0 ? rc : skein_rpc_send(call, &response);
}

static int
download(struct skein_rpc_call *call, Grpc__Testing__StreamingOutputCallRequest *request, void *arg)
{
    Grpc__Testing__StreamingOutputCallResponse response =
        GRPC__TESTING__STREAMING_OUTPUT_CALL_RESPONSE__INIT;
    int rc = echo_status(call, request->response_status);
    for (size_t i = 0; rc == 0 && i < request->n_response_parameters; i++) {
        const Grpc__Testing__ResponseParameters *wanted = request->response_parameters[i];
        Grpc__Testing__Payload payload = zeros((size_t)wanted->size);
        response.payload = &payload;
        if (payload.body.len > PAYLOAD_BYTES_MAX)
            return SKEIN_RPC_OUT_OF_RANGE;
        rc = skein_sleep(skein_deadline_in((uint64_t)wanted->interval_us * US_NS));
        if (rc == 0)
            rc = skein_rpc_send(call, &response);
    }
    return rc;
}

static int
upload(struct skein_rpc_call *call, void *arg)
{
    Grpc__Testing__StreamingInputCallResponse response =
        GRPC__TESTING__STREAMING_INPUT_CALL_RESPONSE__INIT;
    void *message;
    int rc;
    while ((rc = skein_rpc_recv(call, &message)) == 1) {
        const Grpc__Testing__StreamingInputCallRequest *request = message;
        if (request->payload)
            response.aggregated_payload_size += (int32_t)request->payload->body.len;
    }
    return rc < 0 ? rc : skein_rpc_send(call, &response);
}

static int
duplex(struct skein_rpc_call *call, void *arg)
{
    void *request;
    int rc;
    while ((rc = skein_rpc_recv(call, &request)) == 1 && (rc = download(call, request, arg)) == 0)
        continue;
    return rc;
}

int
main(int argc, char **argv)
{
    static const struct grpc_testing_test_service_handlers handlers = {
        .empty_call = empty,
        .unary_call = unary,
        .streaming_output_call = download,
        .streaming_input_call = upload,
        .full_duplex_call = duplex,
    };
    struct skein_rpc_server *server = skein_rpc_server_open(NULL);
    struct skein_http_server_options options = SKEIN_HTTP_SERVER_OPTIONS_INIT;
    options.listen = argv[1];
    options.handler = skein_rpc_dispatch;
    options.arg = server;
    skein_rpc_server_intercept(server, echo_metadata, NULL);
    int status =
        grpc_testing_test_service_serve(server, &handlers) == 0 ? skein_http_main(&options) : 1;
    skein_rpc_server_close(server);
    return status;
}
