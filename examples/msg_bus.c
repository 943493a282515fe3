/* SPDX-License-Identifier: Apache-2.0 */
/* Bus: three members in a full mesh. A message reaches the sender's direct peers. */
#include <skein/msg_thread.h>

#include "msg_example.h"

int
main(void)
{
    const char *urls[] = {"inproc://a", "inproc://b", "inproc://c"};
    struct skein_msgt *members[3];
    for (int i = 0; i < 3; i++) {
        MUST(skein_msgt_open(&members[i], SKEIN_MSG_BUS, NULL, NULL));
        MUST(skein_msgt_listen(members[i], urls[i], NULL, NULL));
        for (int earlier = 0; earlier < i; earlier++)
            MUST(skein_msgt_connect(members[i], urls[earlier], NULL, NULL));
    }
    struct skein_msg news = text_message("hello from member 0"), *message;
    MUST(skein_msgt_wait_peers(members[0], 2, -1));
    MUST(skein_msgt_send(members[0], &news, -1));

    for (int i = 1; i < 3; i++) {
        MUST(skein_msgt_recv(members[i], &message, -1));
        printf("member %d got: %.*s\n", i, TEXT(message->body));
        skein_msgt_release(message);
    }
    for (int i = 0; i < 3; i++)
        skein_msgt_close(members[i]);
    return 0;
}
