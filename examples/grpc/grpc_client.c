/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A client for any server of echo.proto: one call of each kind, then two that fail.
 *
 *     grpc_client HOST:PORT TEXT
 */
#include <stdio.h>

#include "echo.skein.h"

static void
report(const char *what, struct skein_rpc_call *call)
{
    printf("%s: %s %s\n", what, skein_rpc_code_name(skein_rpc_status(call)),
           skein_rpc_status_message(call));
    skein_rpc_close(call);
}

static void
unary(struct skein_rpc_channel *channel, const Example__Note *note, uint64_t timeout_ns)
{
    struct skein_rpc_call *call;
    Example__Note *answer;
    int rc = example_echo_say_request(channel, note, &answer, &call, skein_deadline_in(timeout_ns));
    if (rc == 0)
        printf("%s\n", answer->text);
    report("Say", call);
}

static void
stream(struct skein_rpc_channel *channel, const struct skein_rpc_method *method,
       const Example__Note *note, int note_count)
{
    struct skein_rpc_call *call =
        skein_rpc_open(channel, method, skein_deadline_in(60 * SKEIN_SECOND));
    void *answer;
    while (note_count-- > 0 && skein_rpc_send(call, note) == 0)
        continue;
    (void)!skein_rpc_end_sending(call); /* a failure shows in the status */
    while (skein_rpc_recv(call, &answer) == 1)
        printf("%u\n", ((Example__Note *)answer)->count);
    (void)!skein_rpc_wait(call); /* likewise */
    report(method->path, call);
}

static int
main_fiber(void *arg)
{
    char **argv = arg;
    struct skein_rpc_channel *channel;
    struct skein_rpc_channel_options options = SKEIN_RPC_CHANNEL_OPTIONS_INIT;
    options.compress = true;
    char why[SKEIN_WHY_BYTES_MAX];
    if (skein_rpc_channel_open_why(&channel, argv[1], &options, why) < 0) {
        fprintf(stderr, "%s\n", why);
        return 1;
    }
    Example__Note note = EXAMPLE__NOTE__INIT;
    note.text = argv[2];
    note.count = 2;
    unary(channel, &note, 60 * SKEIN_SECOND);
    stream(channel, &example_echo_repeat_method, &note, 1);
    stream(channel, &example_echo_count_method, &note, 3);
    stream(channel, &example_echo_chat_method, &note, 2);
    note.count = 0;
    stream(channel, &example_echo_repeat_method, &note, 1);
    note.delay_ms = 60000;
    unary(channel, &note, SKEIN_SECOND / 10);
    skein_rpc_channel_close(channel);
    return 0;
}

int
main(int argc, char **argv)
{
    struct skein_runtime_options options = SKEIN_RUNTIME_OPTIONS_INIT;
    options.shard_count = 1;
    char why[SKEIN_WHY_BYTES_MAX] = "usage: grpc_client HOST:PORT TEXT";
    int status = 1;
    if (argc != 3 || skein_runtime_run(&options, main_fiber, argv, &status, why) < 0)
        fprintf(stderr, "%s\n", why);
    return status;
}
