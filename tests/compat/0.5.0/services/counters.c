/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One counter in the three kinds of machine that release 0.5.0 added: a table with only `apply`
 * and `query`, and through skein/binding.h a table in LMDB and a value. Each continues in the
 * directory that the release has left in counters.tar.xz. The value's has a fatal entry, which this
 * build applies, as a fixed version does.
 *
 *   counters         check
 *   counters make    how the directories were made
 */
#include <pthread.h>
#include <semaphore.h>

#include "../../services.h"

#define WRITE_COUNT 25u /* of each run; a checkpoint follows every 10 */

static char peers[40];
static uint64_t expected;
static bool is_making;

/* ---- a table ---- */

static void
query(void *table, const struct skein_command *name, struct skein_reply *reply)
{
    uint64_t count = 0;
    skein_table_read(table, name->data, name->count, &count, sizeof count);
    CHECK(skein_table_write(table, name->data, name->count, "", 0) == -SKEIN_EINVALID);
    skein_reply_put(reply, &count, sizeof count);
}

static void
apply(void *table, const struct skein_command *name, struct skein_reply *reply)
{
    uint64_t count = 0;
    int rc = skein_table_read(table, name->data, name->count, &count, sizeof count);
    CHECK(rc == (count++ ? (int)sizeof count : -SKEIN_ENOTFOUND));
    CHECK(skein_table_write(table, name->data, name->count, &count, sizeof count) == 0);
    skein_reply_put(reply, &count, sizeof count);
}

static int
use_replica(void *dir)
{
    static const struct skein_machine_ops machine = {
        .name = "counters", .apply = apply, .query = query};
    struct skein_replica_options options = SKEIN_REPLICA_OPTIONS_INIT;
    struct skein_replica *replica;
    char why[SKEIN_WHY_BYTES_MAX];
    uint64_t count;
    options.cluster_name = "counters";
    options.node = 1;
    options.peers = peers;
    options.data_dir = dir;
    options.machine = &machine;
    options.segment_bytes = 1 << 20;
    options.checkpoint_entries = 10;
    options.refuse_damaged = true;
    if (skein_replica_open(&replica, &options, why) < 0)
        return fprintf(stderr, "%s\n", why), 1;
    for (unsigned i = 0; i < WRITE_COUNT; i++) {
        CHECK(skein_replica_write(replica, "a", 1, &count, 8, SKEIN_NEVER) == 8);
        CHECK(count == ++expected);
    }
    CHECK(skein_replica_read(replica, "a", 1, &count, 8, SKEIN_NEVER) == 8 && count == expected);
    skein_replica_close(replica, SKEIN_NEVER);
    return 0;
}

/* ---- the machines of a binding ---- */

static void
table_apply(void *table, const struct skein_command *name, struct skein_reply *reply, char *why)
{
    apply(table, name, reply);
}

static void
table_query(void *table, const struct skein_command *name, struct skein_reply *reply, char *why)
{
    query(table, name, reply);
}

static size_t
table_key(const void *row_key, size_t count, const void **out_key, char *why)
{
    *out_key = row_key;
    return count;
}

static uint64_t
no_timer(void *state, char *why)
{
    return UINT64_MAX;
}

static void *
value_load(const void *data, size_t count, char *why)
{
    CHECK(!data || count == 8);
    return data ? memcpy(malloc(8), data, 8) : calloc(1, 8);
}

static void
value_save(void *value, struct skein_reply *out, char *why)
{
    skein_reply_put(out, value, 8);
}

static void
value_query(void *value, const struct skein_command *name, struct skein_reply *reply, char *why)
{
    value_save(value, reply, why);
}

static void
value_apply(void *value, const struct skein_command *name, struct skein_reply *reply, char *why)
{
    if (++*(uint64_t *)value == WRITE_COUNT && is_making)
        strcpy(why, "this build cannot count so far");
    value_save(value, reply, why);
}

/* ---- its client, on another thread ---- */

static struct skein_gateway gateway;
static pthread_t thread;
static sem_t answered;
static uint64_t answer;

static void
done(struct skein_gateway_call *call, int status, const void *reply, size_t count)
{
    CHECK(status == 0 && count == sizeof answer);
    memcpy(&answer, reply, count);
    sem_post(&answered);
}

static uint64_t
ask(enum skein_gateway_kind kind, uint64_t session, uint64_t sequence)
{
    struct skein_gateway_call call = {.kind = kind, .number = 60000, .done = done};
    call.request = (struct skein_partition_request){.key = "a",
                                                    .key_bytes = 1,
                                                    .command = "a",
                                                    .command_bytes = 1,
                                                    .session = session,
                                                    .sequence = sequence};
    CHECK(skein_gateway_submit(&gateway, &call) == 0);
    while (sem_wait(&answered) != 0)
        continue;
    return answer;
}

static void *
client(void *arg)
{
    uint64_t session = ask(SKEIN_GATEWAY_SESSION_OPEN, 0, 0);
    for (unsigned i = 1; i <= WRITE_COUNT; i++)
        CHECK(ask(SKEIN_GATEWAY_WRITE, session, i) == ++expected);
    CHECK(ask(SKEIN_GATEWAY_WRITE, session, WRITE_COUNT) == expected);
    CHECK(ask(SKEIN_GATEWAY_READ, 0, 0) == expected);
    skein_gateway_finish(&gateway);
    return NULL;
}

static uint16_t
start(void *arg, const char *listen, char *why)
{
    CHECK(pthread_create(&thread, NULL, client, NULL) == 0);
    return 0;
}

static void
stop(void *arg)
{
}

static int
run_binding(const struct skein_binding_machine *machine, char *data, char *more)
{
    const struct skein_binding_program program = {
        .machine = machine, .gateway = &gateway, .start = start, .stop = stop};
    char *argv[] = {"counters",
                    "--node=1",
                    "--peers",
                    peers,
                    "--data",
                    data,
                    "--shards=1",
                    "--segment-bytes=1M",
                    "--checkpoint-entries=10",
                    "--command-timeout-ms=20000",
                    "--refuse-damaged",
                    more,
                    NULL};
    struct skein_gateway_call late = {.kind = SKEIN_GATEWAY_STATUS, .done = done};
    sem_init(&answered, 0, 0);
    skein_gateway_init(&gateway);
    CHECK(skein_binding_main(&program, more ? 12 : 11, argv) == 0);
    pthread_join(thread, NULL);
    CHECK(skein_gateway_submit(&gateway, &late) == -SKEIN_ECLOSED);
    skein_gateway_deinit(&gateway);
    return 0;
}

static int
run_lmdb(void)
{
    static const struct skein_binding_machine machine = {.name = "counters",
                                                         .apply = table_apply,
                                                         .query = table_query,
                                                         .on_timer = table_apply,
                                                         .next_timer_ms = no_timer,
                                                         .routing_key = table_key};
    return run_binding(&machine, "lmdb", "--store=lmdb");
}

static int
run_value(void)
{
    static const struct skein_binding_machine machine = {.name = "counter",
                                                         .load = value_load,
                                                         .save = value_save,
                                                         .close = free,
                                                         .apply = value_apply,
                                                         .query = value_query,
                                                         .on_timer = value_apply,
                                                         .next_timer_ms = no_timer};
    return run_binding(&machine, "value", NULL);
}

/* A process runs one node. */
static bool
passes(int (*run)(void))
{
    int status = 1;
    pid_t child = fork();
    if (child == 0) {
        alarm(50);
        _exit(run());
    }
    return waitpid(child, &status, 0) == child && status == 0;
}

int
main(int argc, char **argv)
{
    snprintf(peers, sizeof peers, "1=127.0.0.1:%d", port(0));
    is_making = argc > 1;
    expected = is_making ? 0 : WRITE_COUNT;
    run_node(use_replica, "table");
    CHECK(passes(run_lmdb));
    CHECK(is_making ? !passes(run_value) && !passes(run_value) : passes(run_value));
    return 0;
}
