/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/support/replica_cluster.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "base/units.h"
#include "replica/replica.h"
#include "replica/submit.h"
#include "skein/error.h"
#include "skein/fiber.h"
#include "skein/file.h"
#include "skein/memory.h"
#include "skein/shard.h"

/* What is in a snapshot comes first. */
struct machine {
    struct test_machine state;
    struct test_cluster *cluster;
};

static int
machine_open(void **out_machine, const char *dir, void *config)
{
    struct machine *machine = mem_zalloc(sizeof *machine);
    machine->cluster = config;
    *out_machine = machine;
    return 0;
}

static void
machine_apply(void *machine, const struct replica_command *command, struct wire_writer *reply)
{
    struct test_machine *m = machine;
    EXPECT(command->time_ms >= m->time_ms);
    m->time_ms = command->time_ms;
    if (command->data.count >= 4) {
        m->seen[wire_load(command->data.data, 4) % TEST_IDS]++;
        m->total++;
    }
    if (reply)
        wire_put_u64(reply, m->total);
}

static void
machine_query(void *machine, const struct replica_command *command, struct wire_writer *reply)
{
    const struct test_machine *m = machine;
    if (command->data.count >= 4) /* a backup asks an empty query */
        wire_put_u64(reply, m->seen[wire_load(command->data.data, 4) % TEST_IDS]);
}

static int
machine_save(void *machine, struct replica_sink *sink)
{
    struct test_machine *copy = mem_alloc(sizeof *copy);
    memcpy(copy, machine, sizeof *copy);
    int rc = 0;
    for (size_t at = 0; rc == 0 && at < sizeof *copy; at += 16384) {
        size_t left = sizeof *copy - at;
        rc = sink->write(sink, (uint8_t *)copy + at, left < 16384 ? left : 16384);
    }
    mem_free(copy);
    return rc;
}

static int
machine_load(void *machine, struct replica_source *source)
{
    struct test_cluster *cluster = ((struct machine *)machine)->cluster;
    size_t half = sizeof(struct test_machine) / 2;
    int rc = source->read(source, machine, half);
    while (rc == 0 && cluster->load_held)
        rc = skein_wait(&cluster->load_wake, SKEIN_NEVER);
    if (rc == 0)
        rc = source->read(source, (uint8_t *)machine + half, sizeof(struct test_machine) - half);
    if (rc < 0)
        memset(machine, 0, sizeof(struct test_machine));
    return rc;
}

static int
machine_persist(void *machine, struct bytes note)
{
    (void)note;
    ((struct machine *)machine)->cluster->persist_count++;
    return skein_sleep(skein_deadline_in(SECOND_NS / 1000));
}

static int
machine_note(void *machine, struct bytes *out_note)
{
    (void)machine;
    (void)out_note;
    return -SKEIN_ENOTFOUND;
}

const struct replica_machine_ops test_machine_ops = {.name = "counter",
                                                     .open = machine_open,
                                                     .apply = machine_apply,
                                                     .query = machine_query,
                                                     .snapshot_save = machine_save,
                                                     .snapshot_load = machine_load,
                                                     .close = mem_free};

void
test_cluster_init(struct test_cluster *cluster, const char *root, uint32_t count)
{
    *cluster = (struct test_cluster){.count = count};
    skein_waitq_init(&cluster->load_wake);
    snprintf(cluster->root, sizeof cluster->root, "%s", root);
    for (uint32_t i = 0; i < count; i++) {
        snprintf(cluster->nodes[i].dir, sizeof cluster->nodes[i].dir, "%s/%u", root, i + 1);
        cluster->peers[i].node = i + 1;
        cluster->peers[i].addr.ip[10] = cluster->peers[i].addr.ip[11] = 0xff;
        cluster->peers[i].addr.ip[12] = 127;
        cluster->peers[i].addr.ip[15] = 1;
    }
}

bool
test_exists(const char *path)
{
    struct skein_stat stat;
    return skein_file_stat(path, &stat) == 0;
}

void
test_remove(const char *path)
{
    int rc = skein_file_remove_tree(path);
    EXPECT(rc == 0 || rc == -ENOENT);
}

void
test_copy(const char *from, const char *to) /* NOLINT(misc-no-recursion) */
{
    struct skein_names names;
    test_remove(to);
    if (skein_file_list(from, &names) < 0) {
        void *data;
        size_t count;
        EXPECT(skein_file_load(from, (size_t)1 << 30, &data, &count) == 0);
        EXPECT(skein_file_store(to, data, count, 0600) == 0);
        skein_free(data);
        return;
    }
    EXPECT(skein_file_mkdir(to, 0700) == 0);
    for (size_t i = 0; i < names.count; i++) {
        char inner_from[512], inner_to[512];
        snprintf(inner_from, sizeof inner_from, "%s/%s", from, names.names[i]);
        snprintf(inner_to, sizeof inner_to, "%s/%s", to, names.names[i]);
        test_copy(inner_from, inner_to);
    }
    skein_names_deinit(&names);
}

void
test_flip(const char *path, uint64_t offset)
{
    uint8_t byte;
    int handle = skein_file_open(path, SKEIN_FILE_RDWR, 0);
    EXPECT(handle >= 0 && skein_file_pread(handle, &byte, 1, offset) == 1);
    byte ^= 4;
    EXPECT(skein_file_pwrite(handle, &byte, 1, offset, SKEIN_FILE_DSYNC) == 0);
    skein_close(handle);
}

struct replica_options
test_options(struct test_cluster *cluster, uint32_t node)
{
    struct test_node *n = &cluster->nodes[node - 1];
    struct replica_link *link;
    bool founder = node <= cluster->founder_count;
    uint32_t peer_count = founder ? cluster->founder_count : cluster->count;
    struct link_tcp_options link_options = {.cluster_name = "test",
                                            .node = node,
                                            .peers = cluster->peers,
                                            .peer_count = peer_count,
                                            .queue_bytes_max = 64u << 20};
    int rc = link_tcp_open(&link, &link_options);
    EXPECT(rc == 0);
    struct replica_machine_ops *ops = &cluster->machine_ops[node - 1];
    *ops = test_machine_ops;
    ops->edition = cluster->editions[node - 1];
    if (cluster->persists) {
        ops->persist = machine_persist;
        ops->note = machine_note;
    }
    struct replica_options options = {
        .cluster_name = "test",
        .node = node,
        .peers = cluster->peers,
        .peer_count = peer_count,
        .data_dir = n->dir,
        .link = link,
        .group_count = cluster->group_count,
        .quiesce_ticks = cluster->quiesce_ticks,
        .machine_ops = ops,
        .machine_config = cluster,
        .tick_ns = SECOND_NS / 50,
        .election_ticks = 10,
        .segment_bytes = 1u << 20,
        .checkpoint_log_bytes =
            cluster->checkpoint_log_bytes ? cluster->checkpoint_log_bytes : 64u << 20,
        .keep_log_bytes = cluster->keep_log_bytes,
        .lease_drift_ppm = cluster->lease_drift_ppm,
        .election_rank = cluster->ranks[node - 1],
        .checkpoint_entries = cluster->checkpoint_entries,
        .checkpoint_interval_ns = cluster->checkpoint_interval_ns,
        .checkpoints_kept = cluster->checkpoints_kept,
        .catchup_log_bytes = cluster->catchup_log_bytes,
        .snapshot_bytes_per_second = cluster->snapshot_bytes_per_second,
        .scrub_period_ns = cluster->scrub_period_ns,
        .snapshot_sends_max = cluster->snapshot_sends_max,
        .pending_bytes_max = 64u << 20,
        .command_bytes_max = 16u << 20};
    return options;
}

int
test_start(struct test_cluster *cluster, uint32_t node, char out_why[512])
{
    struct test_node *n = &cluster->nodes[node - 1];
    const struct replica_options options = test_options(cluster, node);
    int rc = replica_open(&n->replica, &options, out_why);
    if (rc < 0)
        n->replica = NULL;
    return rc;
}

void
test_start_all(struct test_cluster *cluster)
{
    char why[512];
    for (uint32_t node = 1; node <= cluster->count; node++) {
        int rc = cluster->nodes[node - 1].replica ? 0 : test_start(cluster, node, why);
        if (rc < 0)
            fprintf(stderr, "node %u: %s\n", node, why);
        EXPECT(rc == 0);
    }
}

static void
stop_by(struct test_cluster *cluster, uint32_t node, uint64_t deadline_ns)
{
    struct test_node *n = &cluster->nodes[node - 1];
    if (!n->replica)
        return;
    replica_stop(n->replica, deadline_ns);
    n->replica = NULL;
}

void
test_stop(struct test_cluster *cluster, uint32_t node)
{
    stop_by(cluster, node, skein_deadline_in(5 * SECOND_NS));
}

void
test_cut(struct test_cluster *cluster, uint32_t node)
{
    stop_by(cluster, node, skein_now_ns());
}

void
test_stop_all(struct test_cluster *cluster)
{
    for (uint32_t node = 1; node <= cluster->count; node++)
        test_cut(cluster, node);
}

void
test_empty(struct test_cluster *cluster, uint32_t node)
{
    EXPECT(cluster->nodes[node - 1].replica == NULL);
    test_remove(cluster->nodes[node - 1].dir);
}

struct test_machine *
test_machine(struct test_cluster *cluster, uint32_t node)
{
    return replica_machine(cluster->nodes[node - 1].replica);
}

struct replica_status
test_status(struct test_cluster *cluster, uint32_t node)
{
    struct replica_status status;
    replica_status(cluster->nodes[node - 1].replica, &status);
    return status;
}

void
test_wait(struct test_cluster *cluster, bool (*done)(struct test_cluster *cluster, uint64_t arg),
          uint64_t arg)
{
    /* Counted, not timed: a machine that does not run this process is no fault of it. */
    for (uint32_t looks = 0; !done(cluster, arg); looks++) {
        EXPECT(looks < 4000);
        int rc = skein_sleep(skein_deadline_in(SECOND_NS / 200));
        EXPECT(rc == 0);
    }
}

static uint32_t
find_leader(const struct test_cluster *cluster)
{
    for (uint32_t i = 0; i < cluster->count; i++)
        if (cluster->nodes[i].replica && replica_leads(cluster->nodes[i].replica))
            return i + 1;
    return 0;
}

static bool
has_leader(struct test_cluster *cluster, uint64_t arg)
{
    (void)arg;
    return find_leader(cluster) != 0;
}

uint32_t
test_leader(struct test_cluster *cluster)
{
    test_wait(cluster, has_leader, 0);
    return find_leader(cluster);
}

static int
submit(struct test_cluster *cluster, uint32_t node, enum replica_kind kind, uint32_t id,
       uint64_t *out_value)
{
    uint8_t command[260] = {0};
    struct bytes reply = {0};
    wire_store(command, id, 4);
    struct bytes data = bytes_copy(command, kind == REPLICA_WRITE ? sizeof command : 4);
    int rc = replica_submit(replica_group(cluster->nodes[node - 1].replica, cluster->group), kind,
                            data, skein_deadline_in(10 * SECOND_NS), &reply);
    bytes_unref(&data);
    if (rc == 0) {
        EXPECT(reply.count == 8);
        *out_value = wire_load(reply.data, 8);
        bytes_unref(&reply);
    }
    return rc;
}

int
test_write(struct test_cluster *cluster, uint32_t node, uint32_t id)
{
    uint64_t total;
    return submit(cluster, node, REPLICA_WRITE, id, &total);
}

int
test_write_once(struct test_cluster *cluster, uint32_t node, uint64_t session, uint64_t sequence,
                uint32_t id, uint64_t *out_total)
{
    uint8_t command[260] = {0};
    struct bytes reply = {0};
    wire_store(command, id, 4);
    int rc = replica_submit_once(cluster->nodes[node - 1].replica, session, sequence,
                                 bytes_borrow(command, sizeof command),
                                 skein_deadline_in(10 * SECOND_NS), &reply);
    if (rc == 0) {
        EXPECT(reply.count == 8);
        *out_total = wire_load(reply.data, 8);
        bytes_unref(&reply);
    }
    return rc;
}

int
test_read(struct test_cluster *cluster, uint32_t node, uint32_t id, uint64_t *out_times)
{
    return submit(cluster, node, REPLICA_READ, id, out_times);
}

void
test_write_ids(struct test_cluster *cluster, uint32_t node, uint32_t from, uint32_t to)
{
    for (uint32_t id = from; id < to; id++) {
        int rc = test_write(cluster, node, id);
        EXPECT(rc == 0);
    }
}

void
test_expect_once(struct test_cluster *cluster, uint32_t node, uint32_t from, uint32_t to)
{
    for (uint32_t id = from; id < to; id++) {
        uint64_t times = 0;
        int rc = test_read(cluster, node, id, &times);
        EXPECT(rc == 0);
        EXPECT(times == 1);
    }
}

struct replica_change
test_change_of(struct test_cluster *cluster, enum replica_change_kind kind, uint32_t count,
               const uint32_t *nodes)
{
    struct replica_change change = {.kind = kind, .peer_count = count};
    for (uint32_t i = 0; i < count; i++)
        change.peers[i] = nodes[i] <= cluster->count ? cluster->peers[nodes[i] - 1]
                                                     : (struct replica_peer){.node = nodes[i]};
    return change;
}

uint64_t
test_begin(struct test_cluster *cluster, uint32_t leader, const struct replica_change *change)
{
    uint64_t id, deadline_ns = skein_deadline_in(20 * SECOND_NS);
    char why[512];
    int rc;
    for (;;) {
        uint32_t node = leader ? leader : test_leader(cluster);
        rc = replica_change_begin(cluster->nodes[node - 1].replica, change, &id, why);
        if ((rc != -SKEIN_EBUSY && rc != -SKEIN_ENOTLEADER) || skein_now_ns() >= deadline_ns)
            break;
        EXPECT(skein_sleep(skein_deadline_in(SECOND_NS / 200)) == 0);
    }
    EXPECT(rc == 0);
    return id;
}

/* Whether it is done; false: it has to be begun again with the next leader. */
static bool
await(struct replica *replica, uint64_t id)
{
    struct replica_change_status status = {0};
    uint64_t deadline_ns = skein_deadline_in(20 * SECOND_NS);
    do {
        if (skein_now_ns() >= deadline_ns)
            fprintf(stderr, "change does not end: %s\n", status.note);
        EXPECT(skein_now_ns() < deadline_ns);
        EXPECT(skein_sleep(skein_deadline_in(SECOND_NS / 200)) == 0);
        replica_change_status(replica, &status);
        EXPECT(status.id == id);
    } while (status.state == REPLICA_CHANGE_RUNNING);
    if (status.state != REPLICA_CHANGE_DONE && status.failure != -SKEIN_ENOTLEADER)
        fprintf(stderr, "change failed: %s\n", status.note);
    EXPECT(status.state == REPLICA_CHANGE_DONE || status.failure == -SKEIN_ENOTLEADER);
    return status.state == REPLICA_CHANGE_DONE;
}

void
test_change(struct test_cluster *cluster, enum replica_change_kind kind, uint32_t count,
            const uint32_t *nodes)
{
    struct replica_change change = test_change_of(cluster, kind, count, nodes);
    uint64_t deadline_ns = skein_deadline_in(20 * SECOND_NS);
    for (bool done = false, again = false; !done; again = true) {
        char why[512] = "";
        uint64_t id;
        EXPECT(skein_now_ns() < deadline_ns);
        struct replica *leader = cluster->nodes[test_leader(cluster) - 1].replica;
        int rc = replica_change_begin(leader, &change, &id, why);
        if (rc == -SKEIN_ENOTFOUND && again)
            return; /* the leader before carried it out */
        if (rc == 0)
            done = await(leader, id);
        else if (rc != -SKEIN_ENOTLEADER && rc != -SKEIN_EBUSY)
            fprintf(stderr, "refused: %s\n", why);
        EXPECT(rc == 0 || rc == -SKEIN_ENOTLEADER || rc == -SKEIN_EBUSY);
        EXPECT(skein_sleep(skein_deadline_in(SECOND_NS / 100)) == 0);
    }
}
