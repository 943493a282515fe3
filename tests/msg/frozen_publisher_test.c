/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a frozen publisher does not hold back the values that a proxy has cached from
 * other publishers. When it thaws, its own value arrives, and no other is repeated.
 */
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <skein/msg_thread.h>

#define CHECK(condition) \
    ((condition) ? (void)0 : (fprintf(stderr, "line %d: %s\n", __LINE__, #condition), exit(1)))
#define WAIT_MS 60000
#define FRONT "ipc://front"
#define BACK "ipc://back"

static struct skein_msgt *xsub, *xpub;

static struct skein_msgt *
open_socket(enum skein_msg_pattern pattern, size_t cache_bytes)
{
    struct skein_msg_options options = SKEIN_MSG_OPTIONS_INIT;
    struct skein_msgt *socket;
    options.last_value_bytes_max = cache_bytes;
    options.heartbeat_timeout_ns = UINT64_C(3600000000000); /* nobody is given up */
    CHECK(skein_msgt_open(&socket, pattern, &options, NULL) == 0);
    return socket;
}

static struct skein_msgt *
publish(const char *topic, enum skein_msg_dialect dialect, size_t cache_bytes)
{
    const struct skein_msg_endpoint_options options = {.dialect = dialect};
    struct skein_msgt *pub = open_socket(SKEIN_MSG_PUB, cache_bytes);
    CHECK(skein_msgt_connect(pub, FRONT, &options, NULL) >= 0);
    CHECK(skein_msgt_wait_subscribers(pub, topic, 1, 1, WAIT_MS) == 0);
    CHECK(skein_msgt_publish(pub, topic, topic, 1, WAIT_MS) == 0);
    return pub;
}

static struct skein_msgt *
subscribe(void)
{
    struct skein_msgt *sub = open_socket(SKEIN_MSG_SUB, 0);
    CHECK(skein_msgt_connect(sub, BACK, NULL, NULL) >= 0 && skein_msgt_subscribe(sub, "", 0) == 0);
    return sub;
}

/* Each of the @letters arrives once, in any order. */
static void
expect(struct skein_msgt *sub, const char *letters)
{
    char seen[8] = "";
    for (size_t i = 0; letters[i]; i++) {
        struct skein_msg *message;
        CHECK(skein_msgt_recv(sub, &message, WAIT_MS) == 0 && message->body.count == 1);
        char letter = (char)message->body.data[0];
        CHECK(strchr(letters, letter) && !strchr(seen, letter));
        seen[i] = letter;
        skein_msgt_release(message);
    }
}

static void *
run_proxy(void *unused)
{
    CHECK(skein_msgt_proxy(xsub, xpub, NULL, -1) == -SKEIN_ECLOSED);
    return NULL;
}

int
main(void)
{
    pthread_t thread;
    pid_t child = fork();
    CHECK(child >= 0);
    if (child == 0) {
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        publish("f", SKEIN_MSG_DIALECT_MSG, 0);
        return pause();
    }
    xsub = open_socket(SKEIN_MSG_XSUB, 0);
    xpub = open_socket(SKEIN_MSG_XPUB, 1 << 20);
    CHECK(skein_msgt_listen(xsub, FRONT, NULL, NULL) >= 0);
    CHECK(skein_msgt_listen(xpub, BACK, NULL, NULL) >= 0);
    CHECK(pthread_create(&thread, NULL, run_proxy, NULL) == 0);
    struct skein_msgt *early = subscribe(), *late[2];
    struct skein_msgt *healthy = publish("a", SKEIN_MSG_DIALECT_MSG, 0);
    publish("b", SKEIN_MSG_DIALECT_MSG, 1 << 20);
    publish("c", SKEIN_MSG_DIALECT_ZMTP, 0);
    skein_msgt_close(publish("d", SKEIN_MSG_DIALECT_MSG, 0));
    expect(early, "abcdf");

    CHECK(kill(child, SIGSTOP) == 0 && waitpid(child, NULL, WUNTRACED) == child);
    for (int i = 0; i < 2; i++) {
        late[i] = subscribe();
        expect(late[i], "abcd");
    }
    CHECK(kill(child, SIGCONT) == 0);
    for (int i = 0; i < 2; i++) {
        expect(late[i], "f");
        CHECK(skein_msgt_wait_subscribed(late[i], WAIT_MS) == 0);
    }
    CHECK(skein_msgt_publish(healthy, "z", "z", 1, WAIT_MS) == 0);
    expect(early, "z");
    expect(late[0], "z");
    expect(late[1], "z");
    CHECK(kill(child, SIGKILL) == 0 && waitpid(child, NULL, 0) == child);
    puts("passed");
    return 0;
}
