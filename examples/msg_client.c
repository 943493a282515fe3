/* SPDX-License-Identifier: Apache-2.0 */
/* A complete client. Its server: skein msg rep --listen tcp://127.0.0.1:7000 */
#include <err.h>
#include <stdio.h>

#include <skein/msg_thread.h>

int
main(int argc, char **argv)
{
    struct skein_msgt *client;
    struct skein_msg request = skein_msg_of("hello", 5), *reply;
    char why[SKEIN_WHY_BYTES_MAX];
    if (skein_msgt_open(&client, SKEIN_MSG_REQ, NULL, why) < 0 ||
        skein_msgt_connect(client, argc > 1 ? argv[1] : "tcp://127.0.0.1:7000", NULL, why) < 0)
        errx(1, "%s", why);
    if (skein_msgt_request(client, &request, &reply, 5000) < 0)
        errx(1, "no reply. %s", skein_msgt_last_error(client, why));
    printf("%.*s\n", (int)reply->body.count, (const char *)reply->body.data);
    skein_msgt_release(reply);
    return skein_msgt_close(client) < 0;
}
