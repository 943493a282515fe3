/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A gRPC server on all cores, with health checks and reflection.
 *
 *     protoc --skein_out=. --skein_opt=messages echo.proto
 *     cc -o grpc_server grpc_server.c echo.*.c $(pkg-config --cflags --libs skein libprotobuf-c)
 *     ./grpc_server 50051 &
 *     grpcurl -plaintext -d '{"text": "hi"}' 127.0.0.1:50051 example.Echo/Say
 */
#include <stdio.h>

#include "echo.skein.h"
#include "skein/fiber.h"

/* The sleep ends early if the client's deadline passes or the client cancels. */
static int
say(struct skein_rpc_call *call, Example__Note *note, void *arg)
{
    int rc = note->delay_ms ? skein_sleep(skein_deadline_in(note->delay_ms * SKEIN_MS)) : 0;
    return rc < 0 ? rc : skein_rpc_send(call, note);
}

static int
repeat(struct skein_rpc_call *call, Example__Note *note, void *arg)
{
    if (note->count == 0)
        return skein_rpc_fail(call, SKEIN_RPC_INVALID_ARGUMENT, "how often? \"%s\" has no count",
                              note->text);
    int rc = 0;
    Example__Note answer = *note;
    for (answer.count = 1; rc == 0 && answer.count <= note->count; answer.count++)
        rc = say(call, &answer, arg);
    return rc;
}

static int
count(struct skein_rpc_call *call, void *arg)
{
    Example__Note answer = EXAMPLE__NOTE__INIT;
    void *note;
    int rc;
    while ((rc = skein_rpc_recv(call, &note)) == 1)
        answer.count++;
    return rc < 0 ? rc : skein_rpc_send(call, &answer);
}

static int
chat(struct skein_rpc_call *call, void *arg)
{
    void *note;
    int rc;
    while ((rc = skein_rpc_recv(call, &note)) == 1 && (rc = say(call, note, arg)) == 0)
        continue;
    return rc;
}

/* An interceptor: every response repeats the caller's request id. */
static int
repeat_request_id(struct skein_rpc_call *call, void *arg)
{
    size_t length;
    const char *id = skein_rpc_metadata(call, "request-id-bin", &length);
    int rc = id ? skein_rpc_add_trailer(call, "request-id-bin", id, length) : 0;
    return rc < 0 ? rc : skein_rpc_next(call);
}

int
main(int argc, char **argv)
{
    static const struct example_echo_handlers handlers = {say, repeat, count, chat, NULL};
    char address[64];
    if (argc != 2) {
        fprintf(stderr, "usage: grpc_server PORT\n");
        return 64;
    }
    snprintf(address, sizeof(address), "127.0.0.1:%s", argv[1]);
    struct skein_rpc_server_options rpc = SKEIN_RPC_SERVER_OPTIONS_INIT;
    rpc.compress = true;
    struct skein_rpc_server *server = skein_rpc_server_open(&rpc);
    skein_rpc_server_intercept(server, repeat_request_id, NULL);
    struct skein_http_server_options options = SKEIN_HTTP_SERVER_OPTIONS_INIT;
    options.listen = address;
    options.handler = skein_rpc_dispatch;
    options.arg = server;
    int status = example_echo_serve(server, &handlers) == 0 ? skein_http_main(&options) : 1;
    skein_rpc_server_close(server);
    return status;
}
