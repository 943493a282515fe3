/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_KIT_CHAOS_H
#define APP_KIT_CHAOS_H

#include "app/kit/kit.h"
#include "base/prng.h"
#include "skein/fiber.h"
#include "skein/linear.h"
#include "skein/test/chaos.h"

/* `skein chaos`. Nodes are numbered from 1. A check returns 0, or a negative code with the reason
 * in its message. */

#define CHAOS_NODE_COUNT_MAX 7
#define CHAOS_MESSAGE_BYTES 256
#define CHAOS_PATIENCE_NS (60 * SECOND_NS)

#define CHAOS_FAIL(code, message, ...) (snprintf(message, CHAOS_MESSAGE_BYTES, __VA_ARGS__), (code))

struct chaos_options {
    uint64_t seed, serve_within_ns;
    uint32_t node_count, round_count, damage_count, faults;
    const char *program, *transport, *history_path;
    struct kit_list links, reports;
    bool wipe, keep;
    char **serve_arguments;
    int serve_argument_count;
};

/* Clients whose operations are recorded. Keys belong to a round, so that each key's history stays
 * short. */
struct chaos_history {
    struct skein_linear_history *linear;
    uint32_t round, next_process;
    uint64_t ok_count, failed_count, unknown_count;
    uint64_t mark_ns, written_ns; /* when the first write begun after the mark was acknowledged */
    struct skein_waitq written;
};

/* Clients that count in sessions, and can predict every reply. */
struct chaos_counters {
    uint64_t added_count, attempt_count;
    char problem[CHAOS_MESSAGE_BYTES];
};

struct chaos {
    struct chaos_options options;
    struct skein_netem *netem;
    struct skein_rig *rig;
    struct skein_report *report;
    struct prng prng;
    struct skein_scope clients;
    bool stopping;
    struct chaos_history history;
    struct chaos_counters counters;
    uint32_t repair_count;
};

/* ---- chaos_cluster.c ---- */

const char *chaos_node_name(uint32_t node);
struct skein_addr chaos_node_addr(struct chaos *chaos, uint32_t node);
/* chaos_node_info - a number from a node's INFO, or -1 if it does not answer. */
int64_t chaos_node_info(struct chaos *chaos, uint32_t node, const char *key);
/* chaos_open_network - create the hosts, and enter that of the clients. Runs outside a shard. */
int chaos_open_network(struct chaos *chaos, char *message);
int chaos_start_cluster(struct chaos *chaos, char *message);
/* chaos_await_leader - returns its number. */
int chaos_await_leader(struct chaos *chaos, char *message);
/* chaos_rig_result - pass on the result of a call on the rig, with its reason. */
int chaos_rig_result(struct chaos *chaos, int rc, char *message);
/* chaos_spawn - run @client, which frees @arg, until `stopping`. */
void chaos_spawn(struct chaos *chaos, void (*client)(void *arg), void *arg);

/* ---- chaos_history.c ---- */

void chaos_history_start(struct chaos *chaos);
/* chaos_history_mark - watch for a write that begins from now on. */
void chaos_history_mark(struct chaos *chaos);
/* chaos_history_await_write - wait until it is acknowledged, within --serve-within-ms. */
int chaos_history_await_write(struct chaos *chaos, char *message);
int chaos_history_check(struct chaos *chaos, char *message);

/* ---- chaos_counters.c ---- */

void chaos_counters_start(struct chaos *chaos);
int chaos_counters_check(struct chaos *chaos, char *message);

/* ---- chaos_repair.c ---- */

int chaos_damage_log(struct chaos *chaos, char *message);
int chaos_wipe_follower(struct chaos *chaos, char *message);

#endif
