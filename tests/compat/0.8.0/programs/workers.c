/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A pool of workers with a limit, deadlines and a worker that leaves, and a publisher's last values
 * behind a proxy that has no cache. All sockets are on one shard, and talk over TCP on free ports.
 */
#define SKEIN_NO_OLD_FORMS
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <skein/core.h>
#include <skein/msg.h>

#define SOON skein_deadline_in(20 * SKEIN_SECOND)
#define BRIEFLY skein_deadline_in(200 * SKEIN_MS)
#define CHECK(condition)   \
    ((condition) ? (void)0 \
                 : (fprintf(stderr, "line %d: %s: %s\n", __LINE__, #condition, why), _exit(1)))

static char why[SKEIN_WHY_BYTES_MAX];

static struct skein_msg_socket *
open_socket(enum skein_msg_pattern pattern, const struct skein_msg_options *options)
{
    struct skein_msg_socket *socket;
    CHECK(skein_msg_open(&socket, pattern, options, why) == 0);
    return socket;
}

static const char *
listen_anywhere(struct skein_msg_socket *socket)
{
    int endpoint = skein_msg_listen(socket, "tcp://127.0.0.1:0", NULL, why);
    CHECK(endpoint >= 0);
    return skein_msg_endpoint_url(socket, endpoint);
}

static struct skein_msg_socket *
dial(enum skein_msg_pattern pattern, const char *url)
{
    struct skein_msg_socket *socket = open_socket(pattern, NULL);
    CHECK(skein_msg_connect(socket, url, NULL, why) >= 0);
    return socket;
}

/* Returns the only byte of the next message, or an error. */
static int
take(struct skein_msg_socket *socket, uint64_t deadline_ns)
{
    struct skein_msg message;
    int rc = skein_msg_recv(socket, &message, deadline_ns);
    if (rc < 0)
        return rc;
    CHECK(message.body.count == 1 && message.gap_count == 0);
    rc = message.body.data[0];
    skein_msg_release(&message, 1);
    return rc;
}

static void
send_job(struct skein_msg_socket *push, char name, uint64_t deadline_ns)
{
    struct skein_msg job = skein_msg_of(&name, 1);
    job.deadline_ns = deadline_ns;
    CHECK(skein_msg_send_batch(push, &job, 1, SOON) == 1);
}

static void
use_pool(void)
{
    struct skein_msg_socket *push = open_socket(SKEIN_MSG_PUSH, NULL);
    struct skein_msg_stats stats;
    struct skein_msg job;
    CHECK(skein_msg_set(push, SKEIN_MSG_PEER_OUTSTANDING_MAX, 2, why) == 0 &&
          skein_msg_set(push, SKEIN_MSG_SEND_DEADLINES, 1, why) == 0);
    const char *url = listen_anywhere(push);
    struct skein_msg_socket *slow = dial(SKEIN_MSG_PULL, url);

    /* The slow worker takes nothing for now, so it gets two jobs and no third. */
    send_job(push, 'a', 0), send_job(push, 'b', 0);
    CHECK(skein_msg_send(push, "x", 1, BRIEFLY) == -SKEIN_ETIMEDOUT);
    struct skein_msg_socket *quick = dial(SKEIN_MSG_PULL, url);
    for (char name = 'c'; name <= 'h'; name++) {
        send_job(push, name, 0);
        CHECK(take(quick, SOON) == name);
    }
    CHECK(skein_msg_leave(slow) == 0 && take(slow, SOON) == 'a' && take(slow, SOON) == 'b' &&
          take(slow, SOON) == -SKEIN_EEOF);
    CHECK(skein_msg_close(slow, SOON, NULL) == 0 && take(quick, BRIEFLY) == -SKEIN_ETIMEDOUT);

    /* The first of these jobs expires before the worker asks for it. */
    uint64_t deadline_ns = skein_deadline_in(SKEIN_MINUTE);
    send_job(push, 'i', skein_deadline_in(SKEIN_SECOND)), send_job(push, 'j', deadline_ns);
    CHECK(skein_sleep(skein_deadline_in(3 * SKEIN_SECOND)) == 0 &&
          skein_msg_recv(quick, &job, SOON) == 0 && job.body.data[0] == 'j');
    CHECK(job.deadline_ns >= deadline_ns - SKEIN_MS &&
          job.deadline_ns < deadline_ns + 3 * SKEIN_SECOND);
    skein_msg_release(&job, 1);
    skein_msg_stats_read(quick, &stats);
    CHECK(stats.traffic.drop_counts[SKEIN_MSG_DROP_LATE] == 1 &&
          skein_msg_leave(push) == -EOPNOTSUPP);
    skein_msg_close(quick, SOON, NULL), skein_msg_close(push, SOON, NULL);
}

static void
proxy_main(void *arg)
{
    struct skein_msg_socket **sides = arg;
    CHECK(skein_msg_proxy(sides[0], sides[1], NULL, SKEIN_NEVER) == -SKEIN_ECANCELED);
}

static void
use_feed(void)
{
    struct skein_msg_options options = SKEIN_MSG_OPTIONS_INIT;
    struct skein_scope scope;
    options.last_value_bytes_max = 65536;
    struct skein_msg_socket *pub = open_socket(SKEIN_MSG_PUB, &options);
    struct skein_msg_socket *sides[] = {dial(SKEIN_MSG_XSUB, listen_anywhere(pub)),
                                        open_socket(SKEIN_MSG_XPUB, NULL)};
    CHECK(skein_msg_set(sides[1], SKEIN_MSG_GATHER_NS, SKEIN_NEVER, why) == 0);
    const char *url = listen_anywhere(sides[1]);
    skein_scope_init(&scope);
    CHECK(skein_spawn(&scope, "proxy", proxy_main, sides, SKEIN_STACK_LARGE) == 0 &&
          skein_msg_wait_peers(sides[0], 1, SOON) == 0);
    CHECK(skein_msg_publish(pub, "price.tea", "1", 1, SOON) == 0 &&
          skein_msg_publish(pub, "price.tea", "2", 1, SOON) == 0);

    /* Each subscriber gets the last value, and the first does not get it again when the second
     * arrives. */
    struct skein_msg_socket *subs[2];
    for (int i = 0; i < 2; i++) {
        subs[i] = dial(SKEIN_MSG_SUB, url);
        CHECK(skein_msg_subscribe(subs[i], "price.*", 7) == 0 &&
              skein_msg_wait_subscribed(subs[i], SOON) == 0 && take(subs[i], SOON) == '2');
    }
    CHECK(skein_msg_publish(pub, "price.tea", "3", 1, SOON) == 0 && take(subs[0], SOON) == '3' &&
          take(subs[1], SOON) == '3');
    skein_scope_cancel(&scope), skein_scope_join(&scope);
    struct skein_msg_socket *all[] = {subs[0], subs[1], sides[1], sides[0], pub};
    for (int i = 0; i < 5; i++)
        skein_msg_close(all[i], SOON, NULL);
}

static int
run(void *arg)
{
    use_pool(), use_feed();
    return 0;
}

int
main(void)
{
    int result;
    CHECK(skein_runtime_run(&(struct skein_runtime_options){.shard_count = 1}, run, NULL, &result,
                            why) == 0 &&
          result == 0);
    puts("passed");
    return 0;
}
