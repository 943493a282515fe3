/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What one reply has shown about time holds for all later ones. A client sets a key that expires
 * soon, and follows it across its deadline through two nodes, with reads, writes and transactions
 * that also use other partitions, whose log times differ.
 *
 * 1. A key that was absent, or whose deadline a write's TIME has passed, never comes back.
 * 2. TIME in a script is not before that of an earlier write, nor before an expiry that was seen.
 * 3. A key's remaining time never exceeds what it was at the latest write.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "replica/white_box.h"
#include "kv/sim/rules/rules.h"
#include "kv/sim/transactions/transactions.h"

#define TAG_COUNT 8u
#define TEXT_BYTES 40
#define PATIENCE_NS (300 * MS_NS)
#define GAP_NS_MAX (1200 * MS_NS)
#define STEP_COUNT_MAX 16u
#define STEPS_AFTER_EXPIRY 3u
#define WARMING_COUNT 8u
#define LEAP_MS 300u
#define CLOCK_AHEAD_NS_MAX ((int64_t)(10 * SECOND_NS))

#define NOW "local t = redis.call('TIME') local now = t[1] * 1000 + math.floor(t[2] / 1000) "
static const char set_script[] = NOW "redis.call('SET', KEYS[1], 1, 'PXAT', now + ARGV[1]) "
                                     "return now";
static const char write_script[] =
    "redis.call('INCR', KEYS[2]) " NOW "return {redis.call('PTTL', KEYS[1]), now}";
static const char read_script[] =
    "redis.call('GET', KEYS[2]) " NOW "return {redis.call('PTTL', KEYS[1]), now}";

enum form { PTTL, MGET, MULTI, READ_SCRIPT, WRITE_SCRIPT, SKIPPED_WRITE, FORM_COUNT };

struct watcher {
    struct sim_cluster *cluster;
    struct kv_client *connections[2], **connection;
    struct kv_reply reply;
    char key[TEXT_BYTES], far[TEXT_BYTES];
    /* shown_ms is the latest time that the key's partition is known to have reached. */
    int64_t deadline_ms, shown_ms;
    uint64_t eviction_count;
    enum form form, shown_by;
};

static bool
ask(struct watcher *self, const char *const *words)
{
    return workload_ask(self->connection, &self->reply,
                        sim_stretch_ns(&self->cluster->plan, PATIENCE_NS), words) &&
           self->reply.type != KV_REPLY_ERROR;
}
#define ASK(...) ask(self, WORKLOAD_WORDS(__VA_ARGS__))

static void
expect(const struct watcher *self, bool is_so, const char *what)
{
    const struct sim_cluster *cluster = self->cluster;
    if (!is_so && cluster->faults_on &&
        cluster->transactions->eviction_count == self->eviction_count)
        sim_violation(self->cluster, SIM_SAFETY,
                      "%s %s: form %d, after form %d had shown its deadline %+" PRId64 " ms",
                      self->key, what, self->form, self->shown_by,
                      self->shown_ms - self->deadline_ms);
}

static void
show(struct watcher *self, int64_t time_ms)
{
    if (time_ms <= self->shown_ms)
        return;
    self->shown_ms = time_ms;
    self->shown_by = self->form;
}

/* Whether a read at the leader @leading would see at least the state of @replica. A leader with a
 * slow disk may apply entries later than its followers, but its reads wait until it has applied all
 * that it knows to be committed. */
static bool
is_awaited_by(const struct replica *leading, const struct replica *replica)
{
    return replica->raft && !replica->load &&
           raft_term(replica->raft) == raft_term(leading->raft) &&
           replica->applied_index <= raft_figures(leading->raft).commit;
}

/* Whether a plain read could still find the key, although a reply has shown it as expired. This
 * inspects the replicas directly, because a second request might arrive too late to tell. It
 * returns false while the key is locked, because the transaction that saw the key expire may yet
 * commit. */
static bool
could_come_back(const struct watcher *self)
{
    uint32_t group = workload_group_of(self->cluster, self->key);
    const struct partition_map *map = sim_newest_map(self->cluster);
    const struct sim_node *leader = sim_leader_of(self->cluster, group);
    if (!leader || sim_node_is_witness(leader) || (map && !partition_map_is_settled(map)))
        return false;
    const struct replica *leading = sim_node_group(leader, group), *newest = leading;
    for (uint32_t i = 0; i < self->cluster->plan.node_count; i++) {
        const struct sim_node *node = &self->cluster->nodes[i];
        const struct replica *replica = sim_node_group(node, group);
        /* Nothing can be concluded if a node is down, because it may have been the only node to
         * know of the expiry. */
        if (!node->spare && (!sim_node_up(node) || !node->kv))
            return false;
        if (replica && replica->raft && raft_term(replica->raft) > raft_term(leading->raft))
            return false;
        /* Find the replica with the newest state. Skip witnesses, which apply no commands, so that
         * their log time lags behind their applied index. */
        if (replica && !sim_node_is_witness(node) &&
            replica->applied_index > newest->applied_index && is_awaited_by(leading, replica))
            newest = replica;
    }
    uint64_t hash = txn_key_hash(self->key, strlen(self->key));
    return (int64_t)newest->log_time_ms < self->deadline_ms && !leading->load &&
           !txn_locks_blocker(&newest->sessions->locks, hash, true);
}

static void
see_key(struct watcher *self, bool exists)
{
    expect(self, !exists || self->shown_ms < self->deadline_ms, "exists after its expiry");
    expect(self, exists || !could_come_back(self), "is absent before its partition has expired it");
    if (!exists)
        show(self, self->deadline_ms);
}

static void
see_time_left(struct watcher *self, const struct kv_reply *reply)
{
    if (reply->type != KV_REPLY_INTEGER)
        return;
    see_key(self, reply->integer != -2);
    expect(self, reply->integer == -2 || reply->integer <= self->deadline_ms - self->shown_ms,
           "has gained time");
}

/* Checks a script's reply, which holds the key's remaining time and the script's TIME. Only the
 * TIME of a script that writes binds later replies. In a read-only script, TIME is merely the
 * node's estimate. */
static void
see_script(struct watcher *self)
{
    const struct kv_reply *replies = self->reply.elements;
    int64_t now_ms = replies[1].integer;
    expect(self, now_ms >= self->shown_ms, "was read at an earlier TIME");
    expect(self, replies[0].integer != -2 || now_ms >= self->deadline_ms, "has expired early");
    if (self->form == WRITE_SCRIPT)
        show(self, now_ms);
    see_time_left(self, &replies[0]);
}

/* Returns false if the key may have been changed. */
static bool
step(struct watcher *self)
{
    const char *key = self->key, *far = self->far;
    const struct kv_reply *reply = &self->reply;
    switch (self->form) {
    case PTTL:
        if (ASK("PTTL", key))
            see_time_left(self, reply);
        return true;
    case MGET:
        if (ASK("INCR", far) && ASK("MGET", key, far))
            see_key(self, reply->elements[0].type != KV_REPLY_NULL);
        return true;
    case MULTI:
        if (ASK("INCR", far) && ASK("MULTI") && ASK("PTTL", key) && ASK("GET", far) && ASK("EXEC"))
            see_time_left(self, &reply->elements[0]);
        else
            workload_close(self->connection);
        return true;
    case READ_SCRIPT:
        if (ASK("INCR", far) && ASK("EVAL_RO", read_script, "2", key, far))
            see_script(self);
        return true;
    case WRITE_SCRIPT:
        if (ASK("EVAL", write_script, "2", key, far))
            see_script(self);
        return true;
    default:
        if (!ASK("SETNX", key, "2"))
            return false;
        see_key(self, reply->integer == 0);
        return reply->integer == 0;
    }
}

/* Repeats SETNX, as a client that waits for a lock does. After several writes that changed nothing,
 * the server first tries the connection's writes as reads, and this tests that path. */
static void
spin(struct watcher *self)
{
    self->form = SKIPPED_WRITE;
    for (uint32_t i = 0; i < WARMING_COUNT + 2 * STEP_COUNT_MAX && step(self); i++)
        continue;
}

static void
follow(struct watcher *self)
{
    uint32_t after_count = 0;
    for (uint32_t i = 0; i < STEP_COUNT_MAX && after_count < STEPS_AFTER_EXPIRY; i++) {
        after_count += self->shown_ms >= self->deadline_ms;
        self->connection = &self->connections[transactions_below(2)];
        self->form = (enum form)transactions_below(SKIPPED_WRITE);
        if (after_count == 1 && transactions_below(2))
            self->form = PTTL; /* the quickest form */
        snprintf(self->far, TEXT_BYTES, "%u.expiry", transactions_below(TAG_COUNT));
        (void)step(self);
    }
}

static void
step_clock(struct sim_node *node)
{
    node->host->wall_offset_ns += (int64_t)(LEAP_MS * MS_NS);
    sim_rules_note_clocks();
    if (node->host->wall_offset_ns > node->cluster->clock_ahead_ns)
        node->cluster->clock_ahead_ns = node->host->wall_offset_ns;
}

/* Makes two partitions disagree on whether the key has expired. The clock of another partition's
 * leader is set past the key's deadline, and the other clocks are advanced only after a few steps.
 * This seldom happens by chance, because busy partitions have almost the same log time, and random
 * clock faults seldom coincide with a deadline. */
static void
leap(struct watcher *self)
{
    struct sim_cluster *cluster = self->cluster;
    const struct sim_node *near = sim_leader_of(cluster, workload_group_of(cluster, self->key));
    struct sim_node *far = NULL;
    for (uint32_t tag = 0; tag < TAG_COUNT && (!far || far == near); tag++) {
        snprintf(self->far, TEXT_BYTES, "%u.expiry", tag);
        far = sim_leader_of(cluster, workload_group_of(cluster, self->far));
    }
    if (!far || far == near || !cluster->faults_on)
        return;
    step_clock(far);
    for (uint32_t i = 0; i < STEPS_AFTER_EXPIRY; i++) {
        self->form = (enum form)(MGET + transactions_below(WRITE_SCRIPT - MGET + 1));
        (void)step(self);
    }
    for (uint32_t i = 0; i < cluster->plan.node_count && cluster->faults_on; i++)
        if (&cluster->nodes[i] != far)
            step_clock(&cluster->nodes[i]);
}

static bool
may_leap(const struct sim_cluster *cluster)
{
    const struct sim_plan *plan = &cluster->plan;
    return sim_plan_has_operator(plan) && plan->weights[SIM_FAULT_CLOCK] > 0 &&
           plan->fault_steps_max == 0 && cluster->clock_ahead_ns < CLOCK_AHEAD_NS_MAX;
}

static void
take_turn(struct watcher *self, uint32_t number)
{
    struct sim_cluster *cluster = self->cluster;
    bool spins = transactions_below(3) == 0;
    uint32_t ttl_ms = (spins ? 20 : 1) + transactions_below(8u << transactions_below(4));
    bool leaps = !spins && may_leap(cluster) && transactions_below(2);
    char ttl[TEXT_BYTES];
    if (leaps)
        ttl_ms += LEAP_MS / 2;
    for (uint32_t i = 0; i < 2; i++)
        self->connections[i] = workload_connect_at(
            cluster, 0, (enum replica_level)transactions_below(REPLICA_STALE), 0);
    /* The key begins with "due:", so that sim_deadlines_on_applied counts its evictions. */
    snprintf(self->key, TEXT_BYTES, "due:watched:%u", number);
    snprintf(ttl, sizeof(ttl), "%u", ttl_ms);
    self->eviction_count = cluster->transactions->eviction_count;
    self->connection = self->connections;
    if (ASK("EVAL", set_script, "1", self->key, ttl)) {
        self->shown_ms = self->reply.integer;
        self->shown_by = WRITE_SCRIPT;
        self->deadline_ms = self->shown_ms + ttl_ms;
        if (leaps)
            leap(self);
        if (spins)
            spin(self);
        else
            follow(self);
    }
    for (uint32_t i = 0; i < 2; i++)
        workload_close(&self->connections[i]);
}

void
workload_expiry_main(void *arg)
{
    struct sim_cluster *cluster = arg;
    struct watcher self = {.cluster = cluster};
    uint64_t gap_ns_max = GAP_NS_MAX >> (sim_plan_has_operator(&cluster->plan) ? 2 : 0);
    for (uint32_t number = 0;
         cluster->faults_on && skein_sleep(skein_deadline_in(transactions_pause_ns(
                                   cluster, skein_random() % gap_ns_max))) == 0;
         number++)
        if (!sim_transactions_are_on(cluster) || cluster->transactions->are_due)
            take_turn(&self, number);
    kv_reply_deinit(&self.reply);
}
