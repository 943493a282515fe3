/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a proxy does not delay a dense feed, unless the program asks it to gather.
 * The delays are measured in simulated time. */
#include <stdio.h>
#include <stdlib.h>

#include <skein/core.h>
#include <skein/msg.h>
#include <skein/sim.h>

#define CHECK(condition) \
    ((condition) ? (void)0 : (fprintf(stderr, "line %d: %s\n", __LINE__, #condition), exit(1)))
#define SUBSCRIBER_COUNT 4
#define GAP_NS 50000

static struct skein_msg_socket *xsub, *xpub;

static void
run_proxy(void *unused)
{
    CHECK(skein_msg_proxy(xsub, xpub, NULL, SKEIN_NEVER) == -SKEIN_ECANCELED);
}

/* Returns the largest number of publications that were on their way at once. */
static int
measure_backlog(enum skein_msg_profile profile)
{
    struct skein_msg_socket *pub, *subs[SUBSCRIBER_COUNT];
    struct skein_scope scope;
    struct skein_msg message;
    int backlog = 0, backlog_max = 0;
    CHECK(skein_msg_open(&pub, SKEIN_MSG_PUB, NULL, NULL) == 0);
    CHECK(skein_msg_open(&xsub, SKEIN_MSG_XSUB, NULL, NULL) == 0);
    CHECK(skein_msg_open(&xpub, SKEIN_MSG_XPUB, &(struct skein_msg_options){.profile = profile},
                         NULL) == 0);
    CHECK(skein_msg_listen(pub, "inproc://front", NULL, NULL) >= 0);
    CHECK(skein_msg_connect(xsub, "inproc://front", NULL, NULL) >= 0);
    CHECK(skein_msg_listen(xpub, "inproc://back", NULL, NULL) >= 0);
    skein_scope_init(&scope);
    CHECK(skein_spawn(&scope, "proxy", run_proxy, NULL, SKEIN_STACK_LARGE) == 0);
    for (int i = 0; i < SUBSCRIBER_COUNT; i++) {
        CHECK(skein_msg_open(&subs[i], SKEIN_MSG_SUB, NULL, NULL) == 0);
        CHECK(skein_msg_connect(subs[i], "inproc://back", NULL, NULL) >= 0);
        CHECK(skein_msg_subscribe(subs[i], "t", 1) == 0);
        CHECK(skein_msg_wait_subscribed(subs[i], SKEIN_NEVER) == 0);
    }
    for (int i = 0; i < 2000; i++) {
        CHECK(skein_msg_publish(pub, "t", "1", 1, SKEIN_NEVER) == 0);
        if (++backlog > backlog_max)
            backlog_max = backlog;
        CHECK(skein_sleep(skein_deadline_in(GAP_NS)) == 0);
        for (; skein_msg_recv(subs[0], &message, SKEIN_MSG_NOW) == 0; backlog--)
            skein_msg_release(&message, 1);
    }
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    for (int i = 0; i < SUBSCRIBER_COUNT; i++)
        skein_msg_close(subs[i], SKEIN_MSG_NOW, NULL);
    skein_msg_close(xpub, SKEIN_MSG_NOW, NULL);
    skein_msg_close(xsub, SKEIN_MSG_NOW, NULL);
    skein_msg_close(pub, SKEIN_MSG_NOW, NULL);
    return backlog_max;
}

static int
idle(struct skein_sim *sim, uint32_t node, void *unused)
{
    (void)skein_sleep(SKEIN_NEVER);
    return 0;
}

static int
workload(struct skein_sim *sim, void *unused)
{
    CHECK(measure_backlog(SKEIN_MSG_BALANCED) <= 2);
    CHECK(measure_backlog(SKEIN_MSG_THROUGHPUT) >= 8);
    return 0;
}

int
main(void)
{
    struct skein_sim_options options = SKEIN_SIM_OPTIONS_INIT;
    struct skein_sim_result result;
    options.node_main = idle;
    options.workload_main = workload;
    options.faults = 0;
    CHECK(skein_sim_run(&options, &result) == 0);
    puts("passed");
    return 0;
}
