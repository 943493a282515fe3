/* SPDX-License-Identifier: Apache-2.0 */
/* Publish and subscribe: a token, a wildcard, and the last value for a late subscriber. */
#include <skein/msg_auth.h>
#include <skein/msg_thread.h>

#include "msg_example.h"

int
main(void)
{
    static const struct skein_msg_token token = {.token = "open sesame"};
    struct skein_msg_endpoint_options with_token = SKEIN_MSG_ENDPOINT_OPTIONS_INIT;
    with_token.hook = skein_msg_token_hook(&token);
    struct skein_msg_options caching = SKEIN_MSG_OPTIONS_INIT;
    caching.last_value_bytes_max = 1 << 20;
    struct skein_msgt *publisher, *subscriber;
    char url[SKEIN_MSG_URL_BYTES];

    MUST(skein_msgt_open(&publisher, SKEIN_MSG_PUB, &caching, NULL));
    int endpoint = MUST(skein_msgt_listen(publisher, "tcp://127.0.0.1:0", &with_token, NULL));
    MUST(skein_msgt_endpoint_url(publisher, endpoint, url));
    MUST(skein_msgt_publish(publisher, "prices.tea", "3", 1, -1));
    MUST(skein_msgt_publish(publisher, "prices.tea", "4", 1, -1));
    MUST(skein_msgt_flush(publisher, -1));

    MUST(skein_msgt_open(&subscriber, SKEIN_MSG_SUB, NULL, NULL));
    MUST(skein_msgt_subscribe(subscriber, "prices.*", 8));
    MUST(skein_msgt_connect(subscriber, url, &with_token, NULL));
    MUST(skein_msgt_wait_subscribed(subscriber, -1)); /* from here on nothing is missed */

    MUST(skein_msgt_publish(publisher, "weather.oslo", "rain", 4, -1));
    MUST(skein_msgt_publish(publisher, "prices.coffee", "5", 1, -1));
    for (int i = 0; i < 2; i++) {
        struct skein_msg *message;
        MUST(skein_msgt_recv(subscriber, &message, -1));
        printf("%.*s is %.*s\n", TEXT(message->topic), TEXT(message->body));
        skein_msgt_release(message);
    }
    skein_msgt_close(subscriber);
    skein_msgt_close(publisher);
    return 0;
}
