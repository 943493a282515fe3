/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_CASES_H
#define SIM_CASES_H

#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <cmocka.h>

#include "replica/white_box.h"
#include "replica/wire/envelope.h"
#include "sim/world/disk.h"
#include "tests/support/replica_cluster.h"

/*
 * What a case can do only on the simulated machine: bound times exactly, count and drop messages,
 * and fail single disk operations. The nodes are those of tests/support/replica_cluster.h.
 */

#define CASE_TICK_MS 20
#define CASE_TIMEOUT_MS (10 * CASE_TICK_MS)
#define CASE_KIND_COUNT (ENVELOPE_SIDE + 1)

/* The files of this folder, and the tests of src/replica under the names of sim/meson.build. */
/* clang-format off */
#define CASE_SUITES(X) \
    X(adapter) X(loading) X(coordinator) X(wakeups) \
    X(parking) X(upkeep) \
    X(opening) X(transfers) X(peers) X(tools) X(driver) X(log) X(log_races) X(damage) X(api) \
    X(api_members) X(backlog) X(status_msg) X(checkpoint) X(edition) X(groups) X(log_repair) \
    X(member_change) X(member_change_groups) X(quorum_rescue) X(reads) X(replica) X(scrub) \
    X(log_keeper) X(log_limits) X(checkpoint_files) X(driver_limits) X(durability) X(proposals) \
    X(session) X(snapshot) X(requests) X(changes) X(admission) X(control) X(leaders) \
    X(abandoned)
/* clang-format on */
#define CASE_DECLARE(name) int cases_##name(void);
CASE_SUITES(CASE_DECLARE)

/* CASE_IN - @value lies from @least to @most. CASE_HAS - @text contains @part. */
#define CASE_IN(value, least, most) case_in(value, least, most, #value, __FILE__, __LINE__)
#define CASE_HAS(text, part) case_has(text, part, __FILE__, __LINE__)
void case_in(uint64_t value, uint64_t least, uint64_t most, const char *what, const char *file,
             int line);
void case_has(const char *text, const char *part, const char *file, int line);

/* It is zeroed before each case. */
extern struct case_state {
    struct sim_host *host;
    void (*tune)(struct replica_options *options);                    /* may be NULL */
    bool (*passes)(uint32_t from, uint32_t to, struct bytes message); /* NULL: all do */
    /* By sender and kind, of the nodes that case_start has started; dropped ones count too. */
    struct case_traffic {
        uint64_t count, bytes;
    } sent[REPLICA_NODES_MAX + 1][CASE_KIND_COUNT];
} case_state;

/* ---- nodes ---- */

/* case_options - those of test_options, tuned, with a link that case_state watches. */
struct replica_options case_options(struct test_cluster *cluster, uint32_t node);
/* case_open - **Returns** as replica_open; the message is in case_why. */
int case_open(struct test_cluster *cluster, const struct replica_options *options);
int case_try_start(struct test_cluster *cluster, uint32_t node);
void case_start(struct test_cluster *cluster, uint32_t node);
/* case_start_all - **Returns** the leader, once the nodes have exchanged status messages. */
uint32_t case_start_all(struct test_cluster *cluster);
/* case_start_led_by - the same for the founders, and @node leads their first Raft group. */
void case_start_led_by(struct test_cluster *cluster, uint32_t node);
/* case_mute - all that @node sends is lost; 0 ends that. It replaces case_state.passes. */
void case_mute(uint32_t node);
struct replica *case_replica(struct test_cluster *cluster, uint32_t node);
extern char case_why[512];

/* case_inject - @to receives @message, which is then emptied, as if @from had sent it. */
void case_inject(struct test_cluster *cluster, uint32_t from, uint32_t to,
                 struct wire_writer *message);
/* case_take_signal - whether @replica has asked for a turn of the driver, which it then loses. */
bool case_take_signal(struct replica *replica);
/* case_raft_count - how many Raft messages of @type are in @message, which may be of any kind. */
uint32_t case_raft_count(struct bytes message, enum raft_message_type type);
/* case_write - @bytes that count as @id. **Returns** as replica_submit. */
int case_write(struct replica *replica, uint32_t id, size_t bytes);
/* case_checkpoint - returns when the log has been cut behind all that @node has applied. */
void case_checkpoint(struct test_cluster *cluster, uint32_t node);

/* For test_wait and case_await. case_has_failed leaves the reason in case_why. */
bool case_has_failed(struct test_cluster *cluster, uint64_t node);
bool case_leads(struct test_cluster *cluster, uint64_t node);
bool case_has_caught_up(struct test_cluster *cluster, uint64_t node);

/* ---- time ---- */

uint64_t case_now_ms(void);
void case_sleep(uint64_t ms);
/* case_await - as test_wait, for up to two minutes. **Returns** the milliseconds that it took. */
uint64_t case_await(struct test_cluster *cluster,
                    bool (*done)(struct test_cluster *cluster, uint64_t arg), uint64_t arg);
/* case_compute - the clock advances by @ms, and no other fiber runs. */
void case_compute(uint64_t ms);

/* case_limit_fibers - no more than @count fibers beyond those of now; CASE_ANY_COUNT ends it. */
#define CASE_ANY_COUNT 60000
void case_limit_fibers(uint32_t count);

/* ---- the disk, which all nodes share ---- */

/* case_break - operations of @kind fail with @code on every path that contains @word; 0 ends it. */
void case_break(enum backend_op_kind kind, const char *word, int code);
/* case_delay - likewise, they take @ms longer. */
void case_delay(enum backend_op_kind kind, const char *word, uint64_t ms);
/* case_path - the data directory of @node, and @name in it. It is valid for three more calls. */
const char *case_path(uint32_t node, const char *name);
/* case_checkpoint_path - of the newest file of a running node. Valid until the next call. */
const char *case_checkpoint_path(struct test_cluster *cluster, uint32_t node);
/* case_file_count - of the names in @dir that end in @suffix. */
uint32_t case_file_count(const char *dir, const char *suffix);
/* CASE_DURABLE - a power loss now could take away no file below @dir, nor change its bytes. */
#define CASE_DURABLE(dir) case_durable(dir, __FILE__, __LINE__)
void case_durable(const char *dir, const char *file, int line);

#endif
