/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a machine with the extras of skein/machine.h applies each command once through crashes, has
 * its timers fire, and learns of a restore; its node answers local questions; and the conformance
 * suite names each mistake that is planted in it.
 */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <cmocka.h>

#include "base/units.h"
#include "disk/smallfile.h"
#include "replica/snapshot/backup.h"
#include "skein/call.h"
#include "skein/core.h"
#include "skein/memory.h"
#include "skein/node.h"
#include "skein/sim.h"
#include "skein/test/machine.h"
#include "skein/unstable/node.h"
#include "tests/support/check.h"
#include "tests/support/node_calls.h"

#define LONG_REPLY_BYTES ((size_t)9 << 20)

static struct check check;

/* ---- a counter in a file ---- */

static enum mistake {
    NONE,
    USES_RANDOM,
    QUERY_WRITES,
    NEEDS_REPLY,
    SAVES_LATE,
    STAYS_AFTER_ERROR,
    CLOSE_WRITES,
    LOSES_POSITION,
    ENDLESS_TIMER
} mistake;

struct state {
    uint64_t count, due_ms, late_ms, fired_count, restore_count;
};

struct counter {
    struct state state;
    struct bytes file; /* the state and the position */
    bool has_failed, has_shared;
    char dir[200];
};

static int
counter_open(void **out_machine, void *config)
{
    return (*out_machine = skein_zalloc(sizeof(struct counter))) ? 0 : -SKEIN_ENOMEM;
}

static int
counter_open_durable(void **out_machine, const char *dir, void *config)
{
    struct bytes file = {0};
    char why[512];
    int rc = smallfile_read(dir, "counter", "COUNTER1", 1, 1 << 20, &file, why);
    if ((rc < 0 && rc != -ENOENT) || (rc = counter_open(out_machine, config)) < 0)
        return rc;
    struct counter *counter = *out_machine;
    counter->file = file;
    if (file.count)
        memcpy(&counter->state, file.data, sizeof counter->state);
    snprintf(counter->dir, sizeof counter->dir, "%s", dir);
    return 0;
}

static int
counter_persist(void *machine, const void *position, size_t count)
{
    struct counter *counter = machine;
    struct skein_bytes_buf *buf = bytes_new(sizeof counter->state + count);
    memcpy(buf->data, &counter->state, sizeof counter->state);
    memcpy(buf->data + sizeof counter->state, position, count);
    bytes_unref(&counter->file);
    counter->file = bytes_of(buf, sizeof counter->state + count);
    return smallfile_write(counter->dir, "counter", "COUNTER1", 1, buf->data, counter->file.count);
}

static int
counter_position(void *machine, struct skein_bytes *out_position)
{
    struct bytes file = ((struct counter *)machine)->file;
    if (!file.count || mistake == LOSES_POSITION)
        return -SKEIN_ENOTFOUND;
    SKEIN_SOMETIMES("counter.reopened");
    *out_position =
        bytes_to_public(bytes_slice(file, sizeof(struct state), file.count - sizeof(struct state)));
    return 0;
}

static void
counter_close(void *machine)
{
    struct counter *counter = machine;
    if (mistake == CLOSE_WRITES && counter->file.count)
        counter_persist(counter, counter->file.data + sizeof(struct state),
                        counter->file.count - sizeof(struct state));
    bytes_unref(&counter->file);
    skein_free(counter);
}

static void
counter_query(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
    struct counter *counter = machine;
    counter->state.count += mistake == QUERY_WRITES && counter->state.count;
    skein_reply_put(reply, &counter->state, sizeof counter->state);
}

/* '+' counts, 's' sets the timer, 't' is the timer's, 'l' has a long reply, and 'f' fails. */
static void
counter_apply(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
    struct counter *counter = machine;
    struct state *state = &counter->state;
    const uint8_t *data = command->data;
    struct skein_bytes kept = skein_command_keep(data + 1, command->count - 1);
    CHECK(&check, kept.count == command->count - 1 &&
                      (!kept.count || !memcmp(kept.data, data + 1, kept.count)));
    counter->has_shared = kept.data == data + 1;
    skein_bytes_unref(&kept);
    counter->has_failed |= data[0] == 'f';
    if (data[0] == '+' && (reply || mistake != NEEDS_REPLY))
        state->count += mistake == USES_RANDOM ? skein_random() : 1;
    if (data[0] == 's')
        state->due_ms = command->time_ms + 10 * (uint64_t)data[1];
    if (data[0] == 't' && state->due_ms && state->due_ms <= command->time_ms &&
        mistake != ENDLESS_TIMER) {
        state->late_ms = command->time_ms - state->due_ms;
        state->due_ms = 0;
        state->fired_count++;
    }
    skein_reply_put(reply, state, sizeof *state);
    if (data[0] == 'l' && reply)
        memset(skein_reply_reserve(reply, LONG_REPLY_BYTES), 'l', LONG_REPLY_BYTES);
}

static uint8_t padding[SKEIN_SINK_HELD_BYTES];

static int
counter_save(void *machine, struct skein_sink *sink)
{
    const struct counter *counter = machine;
    struct state state = counter->state;
    uint64_t id = skein_sink_cluster_id(sink);
    skein_sink_captured(sink);
    int rc = skein_sink_put(sink, &id, sizeof id);
    if (rc < 0 || (rc = skein_sink_put(sink, padding, sizeof padding)) < 0)
        return rc;
    return skein_sink_put(sink, mistake == SAVES_LATE ? &counter->state : &state, sizeof state);
}

static int
counter_load(void *machine, struct skein_source *source)
{
    struct state *state = &((struct counter *)machine)->state;
    uint64_t id = 0;
    int rc = skein_source_get(source, &id, sizeof id);
    if (rc == 0 && (rc = skein_source_get(source, padding, sizeof padding)) == 0)
        rc = skein_source_get(source, state, sizeof *state);
    state->restore_count += id != skein_source_cluster_id(source);
    if (rc < 0 && mistake != STAYS_AFTER_ERROR)
        *state = (struct state){0};
    return rc;
}

static bool
counter_drop(void *machine, const struct skein_partition_range *keep)
{
    return true;
}

static int
counter_throttle(void *machine)
{
    return ((struct counter *)machine)->state.count % 16 == 7;
}

static bool
counter_is_full(void *machine)
{
    return skein_now_ns() / MS_NS % 500 < 5;
}

static int
counter_failure(void *machine, char out_why[512])
{
    snprintf(out_why, 512, "the counter broke");
    return ((struct counter *)machine)->has_failed ? -EIO : 0;
}

static uint64_t
counter_next_timer_ms(void *machine)
{
    uint64_t due_ms = ((struct counter *)machine)->state.due_ms;
    return due_ms ? due_ms : UINT64_MAX;
}

static bool
counter_is_durable(void *in_memory)
{
    return !in_memory;
}

static const struct skein_machine_ops ops = {
    "counter",    counter_open, counter_apply, counter_query,
    counter_save, counter_load, counter_close, 3};
static const struct skein_machine_extras extras = {counter_open_durable,
                                                   counter_persist,
                                                   counter_position,
                                                   counter_throttle,
                                                   counter_is_full,
                                                   counter_is_durable,
                                                   counter_failure,
                                                   counter_next_timer_ms,
                                                   "t",
                                                   1};

/* ---- the fixture ---- */

struct site {
    struct skein_sim *sim;
    uint32_t number;
    struct skein_node_options options;
    struct skein_node *node;
    char flags[512], *argv[20], why[SKEIN_WHY_BYTES_MAX];
};

#define ALONE "--peers 1=127.0.0.1:7101 --data "
#define THREE "--allow-plaintext --peers 1=10.0.0.1:7101,2=10.0.0.2:7101,3=10.0.0.3:7101 --data d"

static void (*body)(struct site *site);
static uint32_t done_count;

static void
pause_ms(uint64_t ms)
{
    skein_sleep(skein_deadline_in(ms * MS_NS));
}

static int
start(void *arg, struct skein_node *node, const char *listen, char out_why[512])
{
    int rc = skein_node_check_open_port(node, "give --lock", out_why);
    CHECK(&check, strstr(listen, ":99"));
    return rc < 0 ? rc : 99;
}

static int
open_site(struct site *site, const char *flags)
{
    int argc = 0;
    char *rest;
    snprintf(site->flags, sizeof site->flags, "--preset testing --node %u %s", site->number, flags);
    for (char *word = strtok_r(site->flags, " ", &rest); word; word = strtok_r(NULL, " ", &rest))
        site->argv[argc++] = word;
    return skein_node_open_with(&site->node, &site->options, &extras, argc, site->argv, site->why);
}

static void
must_open(struct site *site, const char *flags)
{
    if (open_site(site, flags) == 0)
        return;
    skein_sim_fail(site->sim, "%s", site->why);
    skein_sleep(SKEIN_NEVER);
}

static struct state
write_to(struct site *site, const char *command)
{
    struct state state = {0};
    CHECK(&check,
          write_at_node(site->node, "", 0, command, strlen(command), &state, sizeof state) > 0);
    return state;
}

static struct counter
local(struct site *site, bool linearizable)
{
    void *machine = NULL;
    if (!CHECK(&check, skein_node_local(site->node, linearizable, &machine, SKEIN_NEVER) == 0))
        return (struct counter){0};
    return *(struct counter *)machine;
}

static int
node_main(struct skein_sim *sim, uint32_t number, void *arg)
{
    static const struct skein_option defaults[] = {{.name = "listen", .fallback = "127.0.0.1:99"},
                                                   {.name = "shards", .fallback = "1"}};
    struct site site = {sim,
                        number,
                        {.machine = &ops,
                         .start = start,
                         .options = defaults,
                         .option_count = 2,
                         .authenticates = true}};
    body(&site);
    return 0;
}

static void
finish(void)
{
    done_count++;
    skein_sleep(SKEIN_NEVER);
}

static int
workload_main(struct skein_sim *sim, void *arg)
{
    while (done_count < *(const uint32_t *)arg)
        pause_ms(100);
    return 0;
}

static void plant_mistakes(struct site *site);

static void
simulate(void (*one)(struct site *), uint32_t node_count, uint64_t seed, uint32_t faults)
{
    struct skein_sim_result result;
    /* skein_machine_check must find the random number, and the simulator would be quicker. */
    uint32_t allowed = one == plant_mistakes ? SKEIN_SIM_ALLOW_DIVERGENCE : 0;
    const struct skein_sim_options options = {.seed = seed,
                                              .node_count = node_count,
                                              .shard_count = 2,
                                              .node_main = node_main,
                                              .workload_main = workload_main,
                                              .arg = &node_count,
                                              .faults = faults,
                                              .faults_ns = faults ? 8000 * MS_NS : 1,
                                              .time_ns_max = 90000 * MS_NS,
                                              .allowed = allowed};
    check = (struct check){0};
    body = one;
    done_count = 0;
    assert_int_equal(skein_sim_run(&options, &result), 0);
    assert_int_equal(check.failed_count, 0);
    assert_string_equal(result.why, "");
}

/* ---- the cases ---- */

static size_t
random_command(void *arg, uint64_t random, void *out)
{
    memcpy(out, random % 2 ? "++" : "s9", 2);
    return 2;
}

static void
plant_mistakes(struct site *site)
{
    static const char *const complaints[] = {"",
                                             "reply differently",
                                             "query changes",
                                             "reply is NULL",
                                             "at the call of snapshot_save",
                                             "not empty",
                                             "twice",
                                             "`position`",
                                             "stays due"};
    char dir[2] = "";
    struct skein_machine_extras partial = SKEIN_MACHINE_EXTRAS_INIT;
    struct skein_machine_check_options options = {&ops, NULL,           &partial,
                                                  dir,  random_command, random_command};
    partial.persist = counter_persist;
    CHECK(&check,
          skein_machine_check(&options, site->why) < 0 && strstr(site->why, "needs open_durable"));
    options.extras = &extras;
    for (mistake = NONE; mistake <= ENDLESS_TIMER; mistake++) {
        dir[0] = (char)('a' + mistake);
        int rc = skein_machine_check(&options, site->why);
        if ((rc == 0) != (mistake == NONE) || !strstr(site->why, complaints[mistake]))
            skein_sim_fail(site->sim, "mistake %d: %s", mistake, site->why);
    }
    mistake = NONE;
    finish();
}

static void
live_alone(struct site *site)
{
    static char large[100000];
    struct checkpoint_info info;
    struct backup_restore restore = {"backup", "b", "skein", 1};
    CHECK(&check, open_site(site, ALONE "a --listen 0.0.0.0:99") == -SKEIN_EINVALID &&
                      strstr(site->why, "give --lock, or on a network"));
    must_open(site, ALONE "a --listen 0.0.0.0:99 --allow-unauthenticated");
    for (int i = 0; i < 19; i++)
        write_to(site, "+small");
    CHECK(&check, !local(site, false).has_shared);
    write_to(site, memset(large, '+', sizeof large - 1));
    CHECK(&check, local(site, false).has_shared);
    CHECK(&check, skein_node_backup(site->node, "backup", site->why) == 0);
    write_to(site, "+");
    skein_node_close(site->node);

    site->options.machine_config = site /* in memory */;
    CHECK(&check, open_site(site, ALONE "a") == -SKEIN_EIDENTITY);
    site->options.machine_config = NULL;
    for (uint64_t recoveries = 0; recoveries < 2; recoveries++) {
        must_open(site, ALONE "a");
        struct state state = local(site, true).state;
        CHECK(&check, state.count == 21 && state.restore_count == recoveries);
        skein_node_close(site->node);
        CHECK(&check, skein_node_recover_with(&site->options, &extras, "a", site->why) == 0);
    }
    CHECK(&check, backup_restore(&restore, &info, &(uint32_t){0}, site->why) == 0);
    for (int i = 0; i < 3; i++) {
        site->options.machine_config = i == 0 ? site /* in memory */ : NULL;
        must_open(site, ALONE "b");
        struct state state = local(site, true).state;
        CHECK(&check, state.count == 20 && state.restore_count == 1);
        skein_node_close(site->node);
    }
    must_open(site, ALONE "c");
    CHECK(&check, strcmp(skein_node_data_dir(site->node), "c") == 0);
    CHECK(&check, write_at_node(site->node, "", 0, "f", 1, NULL, 0) < 0);
    CHECK(&check,
          skein_node_wait(site->node, site->why) == -EIO && strstr(site->why, "counter broke"));
    CHECK(&check,
          skein_node_local(site->node, false, &(void *){NULL}, SKEIN_NEVER) == -SKEIN_ELATCHED);
    skein_node_close(site->node);
    finish();
}

static void
live_as_replica(struct site *site)
{
    const struct skein_replica_options options = {
        "c", 1, "1=10.0.0.1:7101", "d", &ops, .segment_bytes = 1 << 16, .group_count = 2};
    for (uint64_t round = 1; round <= 2; round++) {
        struct skein_replica *replica;
        struct state state = {0};
        if (!CHECK(&check, skein_replica_open_with(&replica, &options, &extras, site->why) == 0))
            break;
        struct skein_replica *group = skein_replica_group(replica, 1);
        CHECK(&check, skein_replica_write(group, "s\x05", 2, NULL, 0, SKEIN_NEVER) > 0);
        pause_ms(500);
        CHECK(&check, skein_replica_read(group, "", 0, &state, sizeof state, SKEIN_NEVER) > 0 &&
                          state.fired_count == round);
        skein_replica_close(replica, skein_deadline_in(1000 * MS_NS));
        CHECK(&check, skein_replica_recover_with("d", &ops, NULL, &extras, site->why) == 0);
    }
    finish();
}

static int64_t
write_long(void *node)
{
    const struct skein_partition_request request = {
        .command = "l", .command_bytes = 1, .write = true};
    struct skein_bytes reply;
    bool is_whole = skein_node_request(node, &request, &reply, SKEIN_NEVER) == 0 &&
                    reply.count == sizeof(struct state) + LONG_REPLY_BYTES &&
                    reply.data[reply.count - 1] == 'l';
    skein_bytes_unref(&reply);
    return is_whole;
}

static bool has_drained;

static int
drain(void *arg, bool is_leaving)
{
    const struct site *site = arg;
    struct skein_member members[SKEIN_REPLICA_NODES_MAX];
    pause_ms(500);
    CHECK(&check, is_leaving && site->number == 3);
    CHECK(&check, skein_members_list(skein_node_replica(site->node), members) == 3);
    has_drained = true;
    return 0;
}

/* Only node 1 leads, and only in its present term. */
static void
write_as_leader(struct site *site)
{
    struct skein_node_status status;
    struct skein_bytes reply;
    do {
        pause_ms(10);
        skein_node_status(site->node, &status);
    } while (site->number == 1 && !status.leads);
    int rc = skein_node_write_as_leader(site->node, status.term - 1, "+", 1, &reply, SKEIN_NEVER);
    CHECK(&check, rc == -SKEIN_ENOTLEADER);
    rc = skein_node_write_as_leader(site->node, status.term, "+", 1, &reply, SKEIN_NEVER);
    if (site->number == 1)
        CHECK(&check, rc == 0 && reply.count == sizeof(struct state));
    else
        CHECK(&check, rc == -SKEIN_ENOTLEADER);
    skein_bytes_unref(&reply);
}

/* Each node learns the least room of the others. Then node 1 removes node 3, which drains first. */
static void
share_room_and_leave(struct site *site)
{
    struct skein_node_status status = {0};
    struct skein_member members[SKEIN_REPLICA_NODES_MAX];
    uint64_t id;
    must_open(site, THREE);
    struct skein_replica *replica = skein_node_replica(site->node);
    CHECK(&check, skein_node_on_leave(site->node, drain, site) == 0);
    CHECK(&check, skein_node_watch_tls(site->node, NULL) == 0);
    while (skein_node_exchange_room(site->node, UINT64_C(1000) * site->number) !=
           (site->number == 1 ? 2000 : 1000))
        pause_ms(100);
    for (; status.leader_node != 1; pause_ms(200)) {
        skein_node_status(site->node, &status);
        if (status.leads && site->number != 1)
            (void)!skein_members_transfer(replica, 1, site->why);
    }
    skein_node_refresh_metrics(site->node);
    CHECK(&check, !skein_node_is_witness(site->node, 2));
    write_as_leader(site);
    if (site->number != 1)
        finish();
    while (done_count < 2 ||
           skein_members_change(replica, SKEIN_MEMBERS_REMOVE, "3", false, &id, site->why) < 0)
        pause_ms(100);
    while (skein_members_list(replica, members) == 3)
        pause_ms(10);
    CHECK(&check, has_drained);
    finish();
}

/* Node 3 ends up leading, and node 1 does the rest as a follower. */
static void
follow(struct site *site)
{
    struct skein_node_status status = {0};
    struct skein_member members[SKEIN_REPLICA_NODES_MAX];
    char address[SKEIN_NODE_ADDRESS_BYTES];
    uint64_t seen = 0;
    must_open(site, THREE " --listen 0.0.0.0:99 --allow-unauthenticated");
    struct skein_replica *replica = skein_node_replica(site->node);
    for (; status.leader_node != 3 || status.edition != 3; pause_ms(200)) {
        skein_node_status(site->node, &status);
        if (status.leads && site->number != 3)
            (void)!skein_members_transfer(replica, 3, site->why);
    }
    CHECK(&check,
          status.node == site->number && status.cluster_id && status.term && status.applied_index);
    if (site->number != 1)
        finish();
    CHECK(&check, skein_members_list(replica, members) == 3 && skein_replica_edition(replica) == 3);
    CHECK(&check, skein_node_client_address(site->node, 2, address) == 0 &&
                      !strcmp(address, "10.0.0.2:99"));
    CHECK(&check, skein_node_client_address(site->node, 9, address) == -SKEIN_ENOTFOUND);
    CHECK(&check, skein_call(1, write_long, site->node, SKEIN_NEVER) == 1);
    for (uint64_t i = 1; i <= 10; i++) {
        write_to(site, "+");
        CHECK(&check, local(site, true).state.count == i);
        write_to(site, i % 2 ? "s\x02" : "s\x40");
        while (local(site, false).state.fired_count < i)
            CHECK(&check, skein_node_wait_change(site->node, &seen, SKEIN_NEVER) == 0);
        CHECK(&check, local(site, false).state.late_ms < 30);
    }
    CHECK(&check, skein_node_wait_change(site->node, &seen, skein_deadline_in(2000 * MS_NS)) ==
                      -SKEIN_ETIMEDOUT);
    finish();
}

static void
live_in_partitions(struct site *site)
{
    site->options.drop = counter_drop;
    site->options.merge = counter_load;
    for (uint64_t round = 1; round <= 2; round++) {
        must_open(site, ALONE "d --partitions 2");
        pause_ms(8000);
        CHECK(&check,
              skein_node_local(site->node, false, &(void *){NULL}, SKEIN_NEVER) == -SKEIN_EMOVED);
        for (const char *key = "ab"; *key; key++) { /* one in each half of the slots */
            struct state state = {0};
            for (int i = 0; i < 10; i++)
                CHECK(&check, write_at_node(site->node, key, 1, "+", 1, NULL, 0) > 0);
            CHECK(&check, write_at_node(site->node, key, 1, "s\xfa", 2, NULL, 0) > 0);
            pause_ms(3000);
            CHECK(&check, read_at_node(site->node, key, 1, "", 0, &state, sizeof state) > 0);
            CHECK(&check, state.fired_count == round && state.count == 10 * round);
        }
        skein_node_close(site->node);
    }
    finish();
}

/* Each node repeats its write in a session until it is acknowledged, so the total is exact. */
static struct writer {
    uint64_t session, count;
    bool has_ended;
} writers[3];

static void
count_through_faults(struct site *site)
{
    struct writer *writer = &writers[site->number - 1];
    if (site->number > 1)
        skein_sim_protect_disk(site->sim, site->number);
    if (open_site(site, THREE " --keep-log-bytes 0 --command-timeout-ms 500") < 0)
        return;
    while (!writers[0].has_ended || !writers[1].has_ended || !writers[2].has_ended) {
        struct skein_partition_request request = {.command = "+",
                                                  .command_bytes = 1,
                                                  .write = true,
                                                  .session = writer->session,
                                                  .sequence = writer->count + 1};
        struct skein_bytes reply;
        if (skein_replica_failure(skein_node_replica(site->node), site->why) < 0) {
            skein_node_close(site->node);
            return;
        }
        if (!writer->session) {
            (void)!skein_partitions_session_open(skein_node_partitions(site->node), 600000,
                                                 &writer->session, skein_deadline_in(500 * MS_NS));
        } else if (!writer->has_ended &&
                   skein_node_request(site->node, &request, &reply, SKEIN_NEVER) == 0) {
            skein_bytes_unref(&reply);
            writer->count++;
            writer->has_ended = skein_sim_calm(site->sim);
        }
        pause_ms(30);
    }
    pause_ms(2000);
    struct state state = local(site, true).state;
    CHECK(&check, state.count == writers[0].count + writers[1].count + writers[2].count &&
                      state.restore_count == 0);
    finish();
}

static void
test_conformance_suite(void **state)
{
    char name[] = "counter", *argv[] = {name};
    const struct skein_machine_extras newer = {.reserved = {1}};
    assert_int_equal(skein_node_main_with(&(struct skein_node_options){&ops}, &newer, 1, argv), 1);
    simulate(plant_mistakes, 1, 1, 0);
}

static void
test_restart_restore_and_failure(void **state)
{
    simulate(live_alone, 1, 1, 0);
    simulate(live_as_replica, 1, 1, 0);
}

static void
test_follower(void **state)
{
    simulate(follow, 3, 1, 0);
}

static void
test_room_and_departure(void **state)
{
    simulate(share_room_and_leave, 3, 1, 0);
}

static void
test_partitions(void **state)
{
    simulate(live_in_partitions, 1, 1, 0);
}

static void
test_faults(void **state)
{
    uint64_t reopened = skein_sim_reached("counter.reopened");
    for (uint64_t seed = 1; seed <= 6; seed++) {
        memset(writers, 0, sizeof writers);
        simulate(count_through_faults, 3, seed, SKEIN_SIM_FAULTS_USUAL | SKEIN_SIM_REFORMAT);
    }
    assert_true(skein_sim_reached("counter.reopened") > reopened);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_conformance_suite),
                                       cmocka_unit_test(test_restart_restore_and_failure),
                                       cmocka_unit_test(test_follower),
                                       cmocka_unit_test(test_room_and_departure),
                                       cmocka_unit_test(test_partitions),
                                       cmocka_unit_test(test_faults)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
