/* SPDX-License-Identifier: Apache-2.0 */
/* Survey: ask everybody, and count who responds in time. */
#include <skein/msg_thread.h>

#include "msg_example.h"

int
main(void)
{
    const char *answers[] = {"north is ready", NULL, "south is ready"};
    struct skein_msgt *surveyor, *respondents[3];
    MUST(skein_msgt_open(&surveyor, SKEIN_MSG_SURVEYOR, NULL, NULL));
    MUST(skein_msgt_listen(surveyor, "inproc://roll-call", NULL, NULL));
    for (int i = 0; i < 3; i++) {
        MUST(skein_msgt_open(&respondents[i], SKEIN_MSG_RESPONDENT, NULL, NULL));
        MUST(skein_msgt_connect(respondents[i], "inproc://roll-call", NULL, NULL));
    }
    MUST(skein_msgt_wait_peers(surveyor, 3, -1));
    struct skein_msg question = text_message("who is ready?"), *message;
    MUST(skein_msgt_send(surveyor, &question, -1));

    for (int i = 0; i < 3; i++) {
        MUST(skein_msgt_recv(respondents[i], &message, -1));
        if (answers[i]) {
            struct skein_msg answer = text_message(answers[i]);
            MUST(skein_msgt_reply(respondents[i], message, &answer, -1));
        }
        skein_msgt_release(message);
    }

    /* After timeout_ns, one second by default, a last message ends the survey. */
    while (MUST(skein_msgt_recv(surveyor, &message, -1)) == 0 && message->status != -SKEIN_EEOF) {
        printf("%.*s\n", TEXT(message->body));
        skein_msgt_release(message);
    }
    skein_msgt_release(message);
    puts("the survey is over");
    for (int i = 0; i < 3; i++)
        skein_msgt_close(respondents[i]);
    skein_msgt_close(surveyor);
    return 0;
}
