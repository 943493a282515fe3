/* SPDX-License-Identifier: Apache-2.0 */
/* Dealer and router: the server sends any number of messages to the client that it names. */
#include <skein/msg_thread.h>

#include "msg_example.h"

int
main(void)
{
    struct skein_msgt *router, *dealer;
    MUST(skein_msgt_open(&router, SKEIN_MSG_ROUTER, NULL, NULL));
    MUST(skein_msgt_open(&dealer, SKEIN_MSG_DEALER, NULL, NULL));
    MUST(skein_msgt_listen(router, "inproc://builds", NULL, NULL));
    MUST(skein_msgt_connect(dealer, "inproc://builds", NULL, NULL));

    /* A message of two parts. */
    struct skein_bytes target = skein_bytes_static("docs", 4);
    struct skein_msg order = text_message("build"), *message;
    order.parts = &target;
    order.part_count = 1;
    MUST(skein_msgt_send(dealer, &order, -1));

    MUST(skein_msgt_recv(router, &message, -1));
    printf("order: %.*s %.*s\n", TEXT(message->body), TEXT(message->parts[0]));
    const char *steps[] = {"started", "finished"};
    for (int i = 0; i < 2; i++) {
        struct skein_msg progress = text_message(steps[i]);
        progress.peer = message->peer;
        MUST(skein_msgt_send(router, &progress, -1));
    }
    skein_msgt_release(message);

    for (int i = 0; i < 2; i++) {
        MUST(skein_msgt_recv(dealer, &message, -1));
        printf("progress: %.*s\n", TEXT(message->body));
        skein_msgt_release(message);
    }
    skein_msgt_close(dealer);
    skein_msgt_close(router);
    return 0;
}
