/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: the forms of URL that ZeroMQ and nng programs use reach the place that they name. */
#include "tests/support/net_fixture.h"

#include <inttypes.h>

#include "tests/support/msg_fixture.h"

/* Listens at @url, which must turn into one that starts with @picked, and connects to @dialed
 * followed by the rest of that. */
static void
works(const char *url, const char *picked, const char *dialed)
{
    struct skein_msg_socket *pull = msg_test_open(SKEIN_MSG_PULL, NULL);
    const char *actual = msg_test_listen(pull, url, NULL);
    MUST_BE(strncmp(actual, picked, strlen(picked)), 0);
    char target[SKEIN_MSG_URL_BYTES];
    snprintf(target, sizeof(target), "%s%s", dialed, actual + strlen(picked));
    struct skein_msg_socket *push =
        msg_test_dial(SKEIN_MSG_PUSH, NULL, target, SKEIN_MSG_DIALECT_SP);
    msg_test_send(push, url);
    msg_test_expect_text(pull, url);
    msg_test_close(push);
    msg_test_close(pull);
}

static int
all_cases(void *arg)
{
    static const char *const bad[] = {"tcp://127.0.0.1:*", "tcp://127.0.0.1:**",
                                      "tcp4://[::1]:1",    "tcp6://127.0.0.1:1",
                                      "abstract://",       "abstract://a%00b"};
    struct skein_msg_socket *socket = msg_test_open(SKEIN_MSG_PUSH, NULL);
    for (size_t i = 0; i < BASE_COUNT_OF(bad); i++)
        MUST_BE(skein_msg_connect(socket, bad[i], NULL, NULL), -SKEIN_EINVALID);
    bool has_ipv6 = skein_msg_listen(socket, "tcp://[::1]:0", NULL, NULL) >= 0;
    char why[SKEIN_WHY_BYTES_MAX];
    MUST_BE(skein_msg_listen(socket, "tcp://[fe80::1]:0", NULL, why), -SKEIN_EINVALID);
    MUST(strstr(why, "needs its interface"));
    MUST_BE(skein_msg_listen(socket, "tcp://[fe80::1%no-such]:0", NULL, why), -SKEIN_EINVALID);
    MUST(strstr(why, "interface does not exist"));
    msg_test_close(socket);

    works("tcp://127.0.0.1:*", "tcp://127.0.0.1:", "tcp4://localhost:");
    works("tcp4://localhost:*", "tcp4://127.0.0.1:", "tcp://127.0.0.1:");
    works("ws://127.0.0.1:*/jobs", "ws://127.0.0.1:", "ws://127.0.0.1:");
    if (has_ipv6)
        works("tcp6://localhost:*", "tcp6://[::1]:", "tcp6://localhost:");
#ifdef __linux__
    if (has_ipv6)
        works("tcp://[::1]:*", "tcp://[::1]:", "tcp://[::1%lo]:");
    works("tcp://lo:*", "tcp://127.0.0.1:", "tcp://127.0.0.1:");
    works("ipc://*", "ipc://@", "abstract://");
    char url[64];
    snprintf(url, sizeof(url), "abstract://a%%20b%" PRIx64, skein_random());
    works(url, "abstract://a%20b", "ipc://@a b");
#endif
    return 0;
}

static void
run_cases(void **state)
{
    net_test_run(all_cases);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(run_cases)};
    return cmocka_run_group_tests_name("msg addresses", tests, NULL, NULL);
}
