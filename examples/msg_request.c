/* SPDX-License-Identifier: Apache-2.0 */
/* Request and reply, from fibers: three requests in flight, answered in another order. */
#include <errno.h>

#include <skein/runtime.h>

#include "msg_example.h"

static int
main_fiber(void *arg)
{
    struct skein_msg_socket *server, *client;
    uint64_t deadline_ns = skein_deadline_in(30 * SKEIN_SECOND);
    MUST(skein_msg_open(&server, SKEIN_MSG_REP, NULL, NULL));
    MUST(skein_msg_open(&client, SKEIN_MSG_REQ, NULL, NULL));
    int endpoint = MUST(skein_msg_listen(server, "tcp://127.0.0.1:0", NULL, NULL));
    MUST(skein_msg_connect(client, skein_msg_endpoint_url(server, endpoint), NULL, NULL));

    /* A tag tells the outcomes apart. Sending needs no connection yet. */
    struct skein_msg batch[3] = {text_message("one"), text_message(""), text_message("three")};
    for (int i = 0; i < 3; i++)
        batch[i].tag = (uint64_t)i + 1;
    MUST(skein_msg_send_batch(client, batch, 3, deadline_ns));

    struct skein_msg requests[3], refusal = text_message("the request is empty");
    refusal.status = -EINVAL;
    for (int i = 0; i < 3; i++)
        MUST(skein_msg_recv(server, &requests[i], deadline_ns));
    for (int i = 2; i >= 0; i--) {
        const struct skein_msg *reply = requests[i].body.count > 0 ? &requests[i] : &refusal;
        MUST(skein_msg_reply(server, &requests[i], reply, deadline_ns));
    }
    skein_msg_release(requests, 3);

    for (int i = 0; i < 3; i++) {
        struct skein_msg reply;
        MUST(skein_msg_recv(client, &reply, deadline_ns));
        printf("request %d %s: %.*s\n", (int)reply.tag, reply.status < 0 ? "failed" : "succeeded",
               TEXT(reply.body));
        skein_msg_release(&reply, 1);
    }
    skein_msg_close(client, deadline_ns, NULL);
    skein_msg_close(server, deadline_ns, NULL);
    return 0;
}

int
main(void)
{
    struct skein_runtime_options options = SKEIN_RUNTIME_OPTIONS_INIT;
    options.shard_count = 1;
    char why[SKEIN_WHY_BYTES_MAX];
    int result;
    if (skein_runtime_run(&options, main_fiber, NULL, &result, why) < 0)
        errx(1, "%s", why);
    return result;
}
