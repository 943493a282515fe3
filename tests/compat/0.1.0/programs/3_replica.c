/* SPDX-License-Identifier: Apache-2.0 */
/* Baseline of 0.1.0, never to be edited: a replicated machine, sessions, members, backup,
 * recovery. Runs in an empty directory; argv[1]: the first of four free loopback ports. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <skein/core.h>
#include <skein/members.h>
#include <skein/replica.h>
#define CHECK(x) \
    ((x) ? (void)0 : (fprintf(stderr, "line %d: %s (%s)\n", __LINE__, #x, why), exit(1)))
#define MS 1000000ull
#define SOON skein_deadline_in(10000 * MS)
#define UNTIL(x)                                                                  \
    for (uint64_t end = SOON; !(x); (void)skein_sleep(skein_deadline_in(2 * MS))) \
    CHECK(skein_now_ns() < end)
static char why[SKEIN_REPLICA_WHY_BYTES];
static struct skein_replica *node[5];
static int port;

static int
m_open(void **out, void *config)
{
    return (*out = calloc(1, 8)) && config == &port ? 0 : -SKEIN_ENOMEM;
}
static void
m_query(void *m, const struct skein_command *c, struct skein_reply *r)
{
    skein_reply_put(r, m, 8);
}
static void
m_apply(void *m, const struct skein_command *c, struct skein_reply *r)
{
    CHECK(c->index > 0 && c->time_ms > 0);
    if (c->count == 1)
        *(int64_t *)m += *(const char *)c->data;
    m_query(m, c, r);
}
static int
m_save(void *m, struct skein_sink *sink)
{
    return skein_sink_put(sink, m, 8);
}
static int
m_load(void *m, struct skein_source *source)
{
    return skein_source_get(source, m, 8);
}
/* By position, as examples/07_counter.c does it. */
static const struct skein_machine_ops ops = {"sum",  m_open, m_apply, m_query,
                                             m_save, m_load, free,    2};

static int
start(uint32_t n, uint32_t count, const char *name)
{
    char dir[8], peers[128];
    int at = 0;
    for (uint32_t i = 1; i <= count; i++)
        at += sprintf(peers + at, ",%u=127.0.0.1:%u", i, port + i - 1);
    sprintf(dir, "n%u", n);
    struct skein_replica_options o = {.cluster_name = name,
                                      .node = n,
                                      .peers = peers + 1,
                                      .data_dir = dir,
                                      .machine = &ops,
                                      .machine_config = &port,
                                      .tick_ns = 10 * MS,
                                      .election_ticks = 20,
                                      .segment_bytes = 1 << 20,
                                      .checkpoint_log_bytes = 1 << 20,
                                      .checkpoint_entries = 10,
                                      .checkpoint_interval_ns = 0,
                                      .checkpoints_kept = 2,
                                      .snapshot_sends_max = 1,
                                      .snapshot_bytes_per_second = 0,
                                      .catchup_log_bytes = 1 << 20,
                                      .keep_log_bytes = 1 << 20,
                                      .pending_bytes_max = 1 << 20,
                                      .command_bytes_max = 4096,
                                      .lease_drift_ppm = 0,
                                      .group_count = 1,
                                      .quiesce_ticks = 0,
                                      .join = n == 4,
                                      .election_rank = 0};
    return skein_replica_open(&node[n], &o, why);
}
static void
stop(uint32_t n)
{
    skein_replica_stop(node[n], skein_deadline_in(200 * MS));
    node[n] = NULL;
}
static struct skein_replica_status
status(uint32_t n)
{
    struct skein_replica_status s;
    skein_replica_status(node[n], &s);
    return s;
}
static uint32_t
leader(void)
{
    for (uint32_t n = 1; n <= 4; n++)
        if (node[n] && status(n).leads)
            return n;
    return 0;
}
static int64_t
get(uint32_t n, enum skein_read_level level)
{
    int64_t value;
    ssize_t rc = skein_replica_read_at(node[n], level, 0, "", 0, &value, 8, SOON);
    return rc == 8 ? value : rc;
}
static int64_t
add(uint32_t n, uint64_t session, uint64_t sequence, char amount)
{
    int64_t value;
    ssize_t rc = skein_session_write(node[n], session, sequence, &amount, 1, &value, 8, SOON);
    return rc == 8 ? value : rc;
}
static bool
added_fourth(void)
{ /* "whoever wants it done repeats it until it is" */
    static uint64_t id;
    static uint32_t given_to;
    struct skein_members_status s;
    char text[32];
    if (given_to &&
        (skein_members_status(node[given_to], &s), s.id == id && s.state != SKEIN_MEMBERS_FAILED))
        return s.state == SKEIN_MEMBERS_DONE;
    sprintf(text, "4=127.0.0.1:%d", port + 3);
    if ((given_to = leader()) &&
        skein_members_change(node[given_to], SKEIN_MEMBERS_ADD, text, false, &id, why) < 0)
        given_to = 0;
    return false;
}

static int
run(void *arg)
{
    uint64_t session;
    int64_t value;
    uint32_t n;
    static char large[5000];
    for (n = 1; n <= 3; n++)
        CHECK(start(n, 3, "compat") == 0);
    UNTIL((n = leader()) != 0);
    CHECK(skein_replica_group(node[1], 0) == node[1] && skein_replica_group(node[1], 1) == NULL);
    CHECK(!strcmp(status(n).phase, "running") && skein_replica_failure(node[n], why) == 0);
    CHECK(skein_replica_write(node[n], large, sizeof large, &value, 8, SOON) == -SKEIN_ETOOBIG);
    UNTIL(skein_replica_write(node[2], "\0", 1, &value, 8, SOON) ==
          8); /* adds nothing: may be repeated */
    for (int i = 1; i <= 3; i++)
        UNTIL(skein_replica_edition(node[i]) == 2);
    UNTIL(skein_session_open(node[1], 60000, &session, SOON) == 0);
    for (int i = 1; i <= 25; i++)
        CHECK(add(1 + i % 3, session, i, 2) == 2 * i);
    CHECK(add(3, session, 25, 2) == 50 && add(1, session, 25, 9) == -SKEIN_EINVALID);
    CHECK(skein_replica_read(node[3], "", 0, &value, 8, SOON) == 8 && value == 50);
    CHECK(get(2, SKEIN_READ_FOLLOWER) == 50 && get(2, SKEIN_READ_LEASE) == -SKEIN_EREFUSED);
    UNTIL(status(1).checkpoint_index > 0);
    CHECK(skein_replica_backup(node[1], "backup", SOON, why) == 0);

    UNTIL((n = leader()) != 0);
    stop(n); /* the others go on, and know the session */
    CHECK(add(n % 3 + 1, session, 25, 2) == 50 && add(n % 3 + 1, session, 26, 1) == 51);
    CHECK(start(n, 3, "another") == -SKEIN_EIDENTITY && start(n, 3, "compat") == 0);
    UNTIL(get(n, SKEIN_READ_FOLLOWER) == 51);
    UNTIL(skein_session_close(node[1], session, SOON) == 0);
    CHECK(add(1, session, 27, 1) == -SKEIN_ESESSION);

    struct skein_member members[SKEIN_REPLICA_NODES_MAX];
    CHECK(start(4, 4, "compat") == 0);
    UNTIL(added_fourth());
    UNTIL(get(4, SKEIN_READ_FOLLOWER) == 51 && skein_members_list(node[4], members) == 4 &&
          members[3].votes);
    UNTIL((n = leader()) == 4 || (n && skein_members_transfer(node[n], 4, why) == 1));
    CHECK(skein_replica_recover("n1", &ops, &port, why) == -SKEIN_EBUSY);
    for (n = 1; n <= 4; n++)
        stop(n);
    CHECK(skein_replica_recover("n1", &ops, &port, why) == 0 && start(1, 1, "compat") == 0);
    UNTIL(get(1, SKEIN_READ_LINEARIZABLE) == 51);
    return stop(1), 42;
}

int
main(int argc, char **argv)
{
    struct skein_runtime_options o = {.shard_count = 1};
    int result = 0;
    CHECK(argc == 2 && (port = atoi(argv[1])) > 0);
    CHECK(skein_runtime_run(&o, run, NULL, &result, why) == 0 && result == 42);
    return 0;
}
