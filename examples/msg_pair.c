/* SPDX-License-Identifier: Apache-2.0 */
/* Pair: a two-way channel on which either side may send first. */
#include <skein/msg_thread.h>

#include "msg_example.h"

int
main(void)
{
    const char *names[] = {"left", "right"};
    struct skein_msgt *ends[2];
    for (int i = 0; i < 2; i++) {
        struct skein_msg greeting = text_message(names[i]);
        MUST(skein_msgt_open(&ends[i], SKEIN_MSG_PAIR, NULL, NULL));
        MUST(skein_msgt_send(ends[i], &greeting, -1)); /* kept until there is a peer */
    }
    MUST(skein_msgt_connect(ends[0], "inproc://channel", NULL, NULL));
    MUST(skein_msgt_listen(ends[1], "inproc://channel", NULL, NULL));

    for (int i = 0; i < 2; i++) {
        struct skein_msg *message;
        MUST(skein_msgt_recv(ends[i], &message, -1));
        printf("%s heard from %.*s\n", names[i], TEXT(message->body));
        skein_msgt_release(message);
    }
    skein_msgt_close(ends[0]);
    skein_msgt_close(ends[1]);
    return 0;
}
