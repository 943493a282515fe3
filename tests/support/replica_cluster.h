/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_TEST_CLUSTER_H
#define REPLICA_TEST_CLUSTER_H

#include "replica/open.h"
#include "replica/status.h"
#include "skein/fiber.h"
#include "skein/file.h"
#include "peer/transport/link_tcp.h"
#include "replica/membership/member_change.h"
#include "tests/support/scenario.h"

/*
 * What the replica's tests share: directories of their own, nodes on one shard over loopback, and a
 * machine that counts how often each number was applied (so that a lost and a repeated write are
 * both seen).
 *
 * The same tests run on a real ring (replica_cluster_kernel.c) and on a simulated machine
 * (tests/scenario/fixture/replicas.c). So they reach files only through skein/file.h.
 */

#define TEST_IDS 65536u

struct test_machine {
    uint64_t total;
    uint64_t time_ms;
    uint64_t seen[TEST_IDS];
};
extern const struct replica_machine_ops test_machine_ops;

struct test_node {
    struct replica *replica; /* NULL: not running */
    char dir[256];
};

struct test_cluster {
    char root[128];
    struct replica_peer peers[REPLICA_NODES_MAX];
    struct test_node nodes[REPLICA_NODES_MAX];
    uint32_t count;
    bool is_simulated;
    uint32_t founder_count; /* the first members; 0: all. The others are started with all in their
                               list */
    uint32_t group_count;   /* 0: 1 */
    uint32_t group;         /* that is written to and read from */
    uint32_t quiesce_ticks; /* 0: never */
    uint64_t checkpoint_log_bytes;
    uint64_t keep_log_bytes;
    uint32_t lease_drift_ppm;
    uint32_t ranks[REPLICA_NODES_MAX];    /* of election */
    uint16_t editions[REPLICA_NODES_MAX]; /* of its machine's commands, that a node reads; 0: 1 */
    uint64_t scrub_period_ns;
    uint64_t checkpoint_entries, checkpoint_interval_ns;
    uint32_t checkpoints_kept;
    uint64_t catchup_log_bytes;
    uint64_t snapshot_bytes_per_second;
    uint32_t snapshot_sends_max;
    struct skein_waitq load_wake;
    struct replica_machine_ops machine_ops[REPLICA_NODES_MAX];
    bool load_held; /* machines stay in the middle of loading */
    bool persists;  /* machines say that they keep their state themselves, and do not */
    uint64_t persist_count;
};

/* test_cluster_init - @count nodes below the directory @root, on loopback but without ports. */
void test_cluster_init(struct test_cluster *cluster, const char *root, uint32_t count);

/* test_run - @fn(@cluster) as the main fiber of a shard, with @count nodes that are not started. */
void test_run(uint32_t count, void (*fn)(struct test_cluster *cluster));
/* The body gets `cluster`, with @count nodes. On a real ring only errors are logged. */
#define REPLICA_SCENARIO(name, count) \
    SCENARIO_IN(test_run(count, name), name, struct test_cluster *cluster)
/* test_run_on - the same on a shard of @run_main's, which gives it @main to run. */
void test_run_on(void (*run_main)(int (*main)(void *arg), void *arg), uint32_t count,
                 void (*fn)(struct test_cluster *cluster));

/* For a file or a whole directory. test_copy replaces @to, and test_flip changes one bit. */
bool test_exists(const char *path);
void test_remove(const char *path);
void test_copy(const char *from, const char *to);
void test_flip(const char *path, uint64_t offset);

/* test_options - those of test_start, with a new link, which replica_open takes. */
struct replica_options test_options(struct test_cluster *cluster, uint32_t node);
int test_start(struct test_cluster *cluster, uint32_t node, char out_why[512]);
void test_start_all(struct test_cluster *cluster);
/* test_stop - gracefully. test_cut - with a deadline that has passed. */
void test_stop(struct test_cluster *cluster, uint32_t node);
void test_cut(struct test_cluster *cluster, uint32_t node);
void test_stop_all(struct test_cluster *cluster);
/* test_empty - remove the data directory of a stopped node. */
void test_empty(struct test_cluster *cluster, uint32_t node);
struct test_machine *test_machine(struct test_cluster *cluster, uint32_t node);
struct replica_status test_status(struct test_cluster *cluster, uint32_t node);

/* test_leader - wait for one that is ready to serve; its number. */
uint32_t test_leader(struct test_cluster *cluster);
/* test_wait - until @done(@cluster, @arg), at most 20 s. */
void test_wait(struct test_cluster *cluster,
               bool (*done)(struct test_cluster *cluster, uint64_t arg), uint64_t arg);

/* test_write - apply @id by way of @node. 0 or the submit's code. */
int test_write(struct test_cluster *cluster, uint32_t node, uint32_t id);
/* test_write_once - the same in a session. */
int test_write_once(struct test_cluster *cluster, uint32_t node, uint64_t session,
                    uint64_t sequence, uint32_t id, uint64_t *out_total);
/* test_read - how often @id was applied, linearizably, by way of @node. */
int test_read(struct test_cluster *cluster, uint32_t node, uint32_t id, uint64_t *out_times);
/* test_write_ids, test_expect_once - the ids from @from to @to - 1, by way of @node: all are
 * written; each was applied once. */
void test_write_ids(struct test_cluster *cluster, uint32_t node, uint32_t from, uint32_t to);
void test_expect_once(struct test_cluster *cluster, uint32_t node, uint32_t from, uint32_t to);

/* How many, and which. */
#define TEST_NODES(...)                                                            \
    sizeof((const uint32_t[]){__VA_ARGS__}) / sizeof(uint32_t), (const uint32_t[]) \
    {                                                                              \
        __VA_ARGS__                                                                \
    }
struct replica_change test_change_of(struct test_cluster *cluster, enum replica_change_kind kind,
                                     uint32_t count, const uint32_t *nodes);
/* test_begin - give the leader a change as soon as it takes one; @leader: 0: whoever leads. Returns
 * the change's id. */
uint64_t test_begin(struct test_cluster *cluster, uint32_t leader,
                    const struct replica_change *change);
/* test_change - change the members, with one leader after the other until it is done. */
void test_change(struct test_cluster *cluster, enum replica_change_kind kind, uint32_t count,
                 const uint32_t *nodes);

#endif
