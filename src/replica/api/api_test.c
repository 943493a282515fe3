/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: what include/skein/replica.h promises to a machine beyond what the replica's tests show. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/units.h"
#include "core/backend.h"
#include "replica/api/api.h"
#include "replica/snapshot/backup.h"
#include "tests/support/replica_cluster.h"
#include "skein/replica.h"
#include "skein/shard.h"

#define WRITERS 4u
#define WRITES 150u

static int
sum_open(void **out_machine, void *config)
{
    (void)config;
    *out_machine = calloc(1, sizeof(uint64_t));
    return *out_machine ? 0 : -SKEIN_ENOMEM;
}

static void
sum_query(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
    (void)command;
    skein_reply_put(reply, machine, sizeof(uint64_t));
}

static void
sum_apply(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
    *(uint64_t *)machine += command->count;
    sum_query(machine, command, reply);
}

static bool save_fails; /* with something put */
static unsigned failure_count;
static uint64_t turns; /* of a fiber that is always ready */
static const uint8_t filling[SKEIN_SINK_HELD_BYTES] = {1, 2, [SKEIN_SINK_HELD_BYTES - 1] = 3};

/* As it stands there, which changes while others write: nobody may run in between. What does not
 * change comes behind it, and is more than is held. */
static int
sum_save(void *machine, struct skein_sink *sink)
{
    uint64_t before = turns;
    int rc = skein_sink_put(sink, machine, 4);
    if (rc == 0)
        rc = save_fails ? -SKEIN_ENOMEM : skein_sink_put(sink, (uint8_t *)machine + 4, 4);
    EXPECT(turns == before);
    failure_count += save_fails;
    return rc < 0 ? rc : skein_sink_put(sink, filling, sizeof filling);
}

static int
sum_load(void *machine, struct skein_source *source)
{
    static uint8_t found[sizeof filling];
    int rc = skein_source_get(source, machine, sizeof(uint64_t));
    if (rc == 0)
        rc = skein_source_get(source, found, sizeof found);
    EXPECT(rc < 0 || memcmp(found, filling, sizeof found) == 0);
    return rc;
}

static const struct skein_machine_ops sum_ops = {.name = "sum",
                                                 .open = sum_open,
                                                 .apply = sum_apply,
                                                 .query = sum_query,
                                                 .snapshot_save = sum_save,
                                                 .snapshot_load = sum_load,
                                                 .close = free};

static struct skein_replica *
open_one(struct test_cluster *cluster)
{
    char peers[64], why[SKEIN_WHY_BYTES_MAX];
    struct skein_replica *replica;
    snprintf(peers, sizeof peers, "1=127.0.0.1:%u", cluster->peers[0].addr.port);
    struct skein_replica_options options = {.cluster_name = "sum",
                                            .node = 1,
                                            .peers = peers,
                                            .data_dir = cluster->nodes[0].dir,
                                            .machine = &sum_ops,
                                            .checkpoint_entries = 100};
    int rc = skein_replica_open(&replica, &options, why);
    EXPECT(rc == 0);
    return replica;
}

static void
write_ones(void *arg)
{
    uint64_t sum;
    for (uint32_t i = 0; i < WRITES; i++) {
        ssize_t rc =
            skein_replica_write(arg, "1", 1, &sum, sizeof sum, skein_deadline_in(20 * SECOND_NS));
        EXPECT(rc == sizeof sum);
    }
}

static void
take_turns(void *arg)
{
    for (const bool *done = arg; !*done; turns++)
        skein_yield();
}

/* A checkpoint of a small state holds that of its moment, although writes go on. */
REPLICA_SCENARIO(save_meanwhile, 1)
{
    struct skein_replica *replica = open_one(cluster);
    struct skein_replica_status status;
    struct skein_scope scope, beside;
    uint64_t sum = 0;
    bool done = false;
    skein_scope_init(&scope);
    skein_scope_init(&beside);
    EXPECT(skein_spawn(&beside, "turns", take_turns, &done, SKEIN_STACK_SMALL) == 0);
    for (uint32_t i = 0; i < WRITERS; i++) {
        int rc = skein_spawn(&scope, "writer", write_ones, replica, SKEIN_STACK_SMALL);
        EXPECT(rc == 0);
    }
    skein_scope_join(&scope);
    done = true;
    skein_scope_join(&beside);
    uint64_t until_ns = skein_deadline_in(60 * SECOND_NS);
    do
        skein_replica_status(replica, &status);
    while (status.checkpoint_index == 0 && skein_now_ns() < until_ns &&
           skein_sleep(skein_deadline_in(SECOND_NS / 100)) == 0);
    EXPECT(status.checkpoint_index > 0);
    skein_replica_close(replica, skein_deadline_in(SECOND_NS));
    replica = open_one(cluster);
    ssize_t rc =
        skein_replica_read(replica, "", 0, &sum, sizeof sum, skein_deadline_in(20 * SECOND_NS));
    EXPECT(rc == sizeof sum && sum == WRITERS * WRITES);
    skein_replica_close(replica, skein_deadline_in(SECOND_NS));
}

static bool
has_failed(struct test_cluster *cluster, uint64_t times)
{
    (void)cluster;
    return failure_count >= times;
}

/* What a machine has put before it fails is no checkpoint, and the log still has everything. */
REPLICA_SCENARIO(fail_to_save, 1)
{
    struct skein_replica *replica = open_one(cluster);
    struct skein_replica_status status;
    uint64_t sum = 0;
    save_fails = true;
    write_ones(replica);
    test_wait(cluster, has_failed, 2); /* the first one is over */
    skein_replica_status(replica, &status);
    EXPECT(status.checkpoint_index == 0);
    skein_replica_close(replica, skein_deadline_in(SECOND_NS));
    save_fails = false;
    replica = open_one(cluster);
    ssize_t rc =
        skein_replica_read(replica, "", 0, &sum, sizeof sum, skein_deadline_in(20 * SECOND_NS));
    EXPECT(rc == sizeof sum && sum == WRITES);
    skein_replica_close(replica, skein_deadline_in(SECOND_NS));
}

static uint64_t
sum_of(struct skein_replica *replica)
{
    uint64_t sum = 0;
    ssize_t rc =
        skein_replica_read(replica, "", 0, &sum, sizeof sum, skein_deadline_in(20 * SECOND_NS));
    EXPECT(rc == sizeof sum);
    return sum;
}

static struct skein_replica *
open_groups(const char *peers, const char *dir, const char *name)
{
    char why[SKEIN_WHY_BYTES_MAX];
    struct skein_replica *replica = NULL;
    struct skein_replica_options options = {.cluster_name = name,
                                            .node = 1,
                                            .peers = peers,
                                            .data_dir = dir,
                                            .machine = &sum_ops,
                                            .group_count = 2};
    int rc = skein_replica_open(&replica, &options, why);
    EXPECT(rc == 0);
    return replica;
}

struct saver {
    struct skein_replica *replica;
    const char *path;
    int rc;
};

static void
save_one(void *arg)
{
    struct saver *saver = arg;
    char why[SKEIN_WHY_BYTES_MAX];
    saver->rc = skein_replica_backup(saver->replica, saver->path, SKEIN_NEVER, why);
}

/* Cancelled while the machine is written, which takes a while: nothing stays in the directory. */
static void
cancel_a_backup(struct skein_replica *replica, const char *path)
{
    struct saver saver = {.replica = replica, .path = path};
    struct skein_scope scope;
    char part[310];
    snprintf(part, sizeof part, "%s.part", path);
    skein_scope_init(&scope);
    int rc = skein_spawn(&scope, "saver", save_one, &saver, SKEIN_STACK_LARGE);
    EXPECT(rc == 0);
    while (!test_exists(part))
        skein_yield();
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    EXPECT(saver.rc == -SKEIN_ECANCELED);
    EXPECT(!test_exists(path) && !test_exists(part));
}

/* What a program saves, a new cluster of the same program begins with. */
REPLICA_SCENARIO(back_up, 1)
{
    char peers[64], path[300], other[300], why[SKEIN_WHY_BYTES_MAX];
    uint64_t by_ns = skein_deadline_in(30 * SECOND_NS);
    struct checkpoint_info info;
    uint32_t groups = 0;
    snprintf(peers, sizeof peers, "1=127.0.0.1:%u", cluster->peers[0].addr.port);
    snprintf(path, sizeof path, "%s/backup", cluster->root);
    snprintf(other, sizeof other, "%s/other", cluster->root);
    struct skein_replica *replica = open_groups(peers, cluster->nodes[0].dir, "sum");
    write_ones(replica);
    write_ones(skein_replica_group(replica, 1));
    write_ones(skein_replica_group(replica, 1));
    int rc = skein_replica_backup(replica, "/absent/backup", by_ns, why);
    EXPECT(rc == -ENOENT && strstr(why, "/absent/backup"));
    rc = skein_replica_backup(replica, path, 0, why);
    EXPECT(rc < 0 && !test_exists(path));
    cancel_a_backup(replica, path);
    rc = skein_replica_backup(replica, path, by_ns, why);
    EXPECT(rc == 0);
    write_ones(replica); /* not in it */
    skein_replica_close(replica, skein_deadline_in(SECOND_NS));
    rc = backup_verify(path, NULL, &info, &groups, why);
    EXPECT(rc == 0 && groups == 2);
    const struct backup_restore restore = {path, other, "another", 1, NULL};
    rc = backup_restore(&restore, &info, &groups, why);
    EXPECT(rc == 0);
    replica = open_groups(peers, other, "another");
    EXPECT(sum_of(replica) == WRITES);
    EXPECT(sum_of(skein_replica_group(replica, 1)) == 2 * WRITES);
    skein_replica_close(replica, skein_deadline_in(SECOND_NS));
}

static int
refuse_to_open(void **out_machine, void *config)
{
    (void)out_machine;
    (void)config;
    return -SKEIN_EIDENTITY;
}

/* What cannot work is refused with a word about it, and not found out by a crash or in silence. */
REPLICA_SCENARIO(refuse_options, 1)
{
    char peers[64], why[SKEIN_WHY_BYTES_MAX];
    struct skein_replica *replica = NULL;
    struct skein_machine_ops partial = sum_ops, refusing = sum_ops;
    partial.snapshot_load = NULL;
    refusing.open = refuse_to_open;
    snprintf(peers, sizeof peers, "1=127.0.0.1:%u", cluster->peers[0].addr.port);
    const struct skein_replica_options good = {.cluster_name = "sum",
                                               .node = 1,
                                               .peers = peers,
                                               .data_dir = cluster->nodes[0].dir,
                                               .machine = &sum_ops};
    const struct {
        const struct skein_machine_ops *machine;
        uint64_t tick_ns;
        uint32_t election_ticks;
        int code;
        const char *word;
    } rows[] = {{NULL, 0, 0, -SKEIN_EINVALID, "six callbacks"},
                {&partial, 0, 0, -SKEIN_EINVALID, "six callbacks"},
                {&sum_ops, 1, 0, -SKEIN_EINVALID, "a tick"},
                {&sum_ops, UINT64_MAX, 0, -SKEIN_EINVALID, "a tick"},
                {&sum_ops, 0, 1, -SKEIN_EINVALID, "an election"},
                {&sum_ops, 0, UINT32_MAX, -SKEIN_EINVALID, "an election"},
                {&refusing, 0, 0, -SKEIN_EIDENTITY, "the state machine cannot be opened"}};
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct skein_replica_options options = good;
        options.machine = rows[i].machine;
        options.tick_ns = rows[i].tick_ns;
        options.election_ticks = rows[i].election_ticks;
        int rc = skein_replica_open(&replica, &options, why);
        if (rc != rows[i].code || !strstr(why, rows[i].word))
            fprintf(stderr, "row %zu: %s, \"%s\"\n", i, skein_error_name(rc), why);
        EXPECT(rc == rows[i].code);
        EXPECT(strstr(why, rows[i].word) != NULL);
    }
    /* Behind NAT, a node's entry among the peers is no address of its machine. */
    struct skein_replica_options behind = good;
    behind.peers = "1=192.0.2.1:7101";
    if (!skein_shard_backend()->ops->virtual_time) {
        EXPECT(skein_replica_open(&replica, &behind, why) == -SKEIN_EINVALID);
        EXPECT(strstr(why, "allow_plaintext") != NULL);
    }
    behind.allow_plaintext = true;
    behind.peer_listen = "no-port";
    EXPECT(skein_replica_open(&replica, &behind, why) == -SKEIN_EINVALID);
    EXPECT(strstr(why, "peer_listen") != NULL);
    behind.peer_listen = peers + strlen("1=");
    EXPECT(skein_replica_open(&replica, &behind, why) == 0);
    skein_replica_close(replica, skein_deadline_in(20 * SECOND_NS));
    replica = NULL;
    test_empty(cluster, 1);
    int rc = skein_replica_open(&replica, &good, why);
    EXPECT(rc == 0);
    EXPECT(why[0] == '\0'); /* nothing is wrong with a new directory */
    skein_replica_close(replica, skein_deadline_in(SECOND_NS));
}

SCENARIO(name_is_kept)
{
    const struct skein_machine_ops named = {.name = "mine"};
    struct skein_replica replica = {0};
    adapter_init(&replica.adapter, &named, NULL, NULL);
    EXPECT(strcmp(replica.adapter.ops.name, "mine") == 0);
}

SCENARIO(keys_are_wiped)
{
    const struct api_files empty = {0};
    struct api_files files = {0};
    memset(&files.key, 1, sizeof files.key);
    files.previous_key = files.key;
    api_files_deinit(&files);
    EXPECT(memcmp(&files.key, &empty.key, sizeof files.key) == 0);
    EXPECT(memcmp(&files.previous_key, &empty.key, sizeof files.key) == 0);
}
