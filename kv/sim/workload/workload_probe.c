/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A client that looks for stale answers where they are most likely. It writes at a Raft group's
 * leader, and at once reads from a lagging node, or from a deposed leader that still believes that
 * it leads. It uses every read level and every form of read, including writes that the server may
 * answer as reads. The judge (sim/world/judge.h) checks the replicas' answers, whereas this client
 * checks the replies that the server builds from them.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "replica/white_box.h"
#include "kv/sim/transactions/transactions.h"

#define TAG_COUNT 8u
#define TEXT_BYTES 32
#define LOOK_NS (25 * MS_NS)
#define PATIENCE_NS (150 * MS_NS)
#define IDLE_ONE_IN 16u
#define LAGGING_ONE_IN 4u
#define HISTORY_COUNT 16u
/* A connection tries writes as reads after this many writes in a row have changed nothing. */
#define WARMING_COUNT 8u

enum form { GET, MGET, MULTI, WATCHED, SCRIPT, ROAMING, PIPELINE, FORM_COUNT };

struct counter {
    struct {
        uint64_t at_ns;
        int64_t value;
    } answers[HISTORY_COUNT]; /* the latest answers */
    uint32_t answer_count;
};

/* A connection to one node. It is "warm" once the server tries its writes as reads, which takes
 * several writes that change nothing. It is kept open, because those writes would fail at a node
 * that is already cut off. */
struct line {
    struct kv_client *connection;
    enum replica_level level;
    uint64_t stale_ms;
    bool is_warm;
};

struct prober {
    struct sim_cluster *cluster;
    struct line lines[REPLICA_NODES_MAX];
    struct counter counters[TAG_COUNT];
    uint32_t member_count;
    struct kv_reply reply;
    char key[TEXT_BYTES], far[TEXT_BYTES], set[TEXT_BYTES];
};

static void
name_key(char out_key[TEXT_BYTES], uint32_t tag, const char *use)
{
    snprintf(out_key, TEXT_BYTES, "probe:{%u}%s", tag, use);
}

static struct line *
line_to(struct prober *self, uint32_t node)
{
    static const uint64_t bounds_ms[] = {0, 0, 5, 50};
    struct line *line = &self->lines[node - 1];
    if (line->connection)
        return line;
    *line = (struct line){.level = (enum replica_level)transactions_below(REPLICA_STALE + 1)};
    line->stale_ms = bounds_ms[transactions_below(BASE_COUNT_OF(bounds_ms))];
    line->connection = workload_connect_at(self->cluster, node, line->level, line->stale_ms);
    return line;
}

static bool
ask(struct prober *self, struct line *line, const char *const *words)
{
    return workload_ask(&line->connection, &self->reply,
                        sim_stretch_ns(&self->cluster->plan, PATIENCE_NS), words) &&
           self->reply.type != KV_REPLY_ERROR;
}
#define ASK(...) ask(self, line, WORKLOAD_WORDS(__VA_ARGS__))

static bool
read_in_pipeline(struct prober *self, struct line *line)
{
    const struct kv_arg argv[] = {{(const uint8_t *)"GET", 3},
                                  {(const uint8_t *)self->far, strlen(self->far)}};
    if (!line->connection)
        return false;
    kv_client_send(line->connection, argv, 2);
    (void)ASK("GET", self->key); /* this receives the reply to the first command */
    kv_reply_deinit(&self->reply);
    self->reply = (struct kv_reply){0};
    if (line->connection &&
        kv_client_receive(line->connection, &self->reply,
                          skein_deadline_in(sim_stretch_ns(&self->cluster->plan, PATIENCE_NS))) < 0)
        workload_close(&line->connection);
    return line->connection && self->reply.type != KV_REPLY_ERROR;
}

/* Reads the counter with the commands that @form selects. On success, the value is in self->reply,
 * or in its first element. */
static bool
read_in_form(struct prober *self, struct line *line, enum form form)
{
    const char *key = self->key, *far = self->far;
    if (form == GET)
        return ASK("GET", key);
    if (form == MGET)
        return ASK("MGET", key, far);
    if (form == PIPELINE)
        return read_in_pipeline(self, line);
    if (form == SCRIPT)
        return ASK(transactions_below(2) ? "EVAL" : "EVAL_RO",
                   "return redis.call('MGET', KEYS[1], KEYS[2])", "2", key, far);
    if (form == ROAMING)
        return ASK("EVAL_RO", "return redis.call('MGET', ARGV[1])", "1", far, key);
    bool has_run = (form == MULTI || ASK("WATCH", far)) && ASK("MULTI") && ASK("GET", key) &&
                   ASK("GET", far) && ASK("EXEC") && self->reply.type == KV_REPLY_ARRAY;
    if (!has_run)
        workload_close(&line->connection);
    return has_run;
}

static void
check_read(struct prober *self, uint32_t node, const struct counter *counter)
{
    struct line *line = line_to(self, node);
    enum form form = (enum form)transactions_below(FORM_COUNT);
    uint64_t until_ns = self->cluster->world.now_ns;
    int64_t least = 0;
    char text[TEXT_BYTES] = "";
    if (line->level == REPLICA_STALE)
        until_ns -= (line->stale_ms + line->stale_ms / 50) * MS_NS;
    for (uint32_t i = 0; i < HISTORY_COUNT; i++)
        if (counter->answers[i].at_ns <= until_ns && counter->answers[i].value > least)
            least = counter->answers[i].value;
    if (!read_in_form(self, line, form) || !self->cluster->faults_on)
        return;
    const struct kv_reply *value = self->reply.element_count ? self->reply.elements : &self->reply;
    if (value->type == KV_REPLY_ERROR)
        return;
    if (value->type == KV_REPLY_BULK && value->text.count < sizeof(text))
        memcpy(text, value->text.data, value->text.count);
    if (strtoll(text, NULL, 10) < least)
        sim_violation(self->cluster, SIM_SAFETY,
                      "a stale read of form %d at level %s: node %u has \"%s\" in %s after %" PRId64
                      " was answered",
                      form, replica_level_name(line->level), node, text, self->key, least);
}

/* Checks that a write which the server first tries as a read never sees stale data, whatever the
 * connection's read level. A member is added at node @writer, and SREM at @node must find it. */
static void
check_skipped_write(struct prober *self, uint32_t writer, uint32_t node)
{
    struct line *line = line_to(self, writer);
    char member[TEXT_BYTES];
    snprintf(member, sizeof(member), "%u", ++self->member_count);
    /* One member stays, because a deletion from an absent key is never answered as a read. */
    if (!ASK("SADD", self->set, member, "kept"))
        return;
    line->is_warm = false;
    line = line_to(self, node);
    line->is_warm = false;
    if (ASK("SREM", self->set, member) && self->reply.integer != 1 && self->cluster->faults_on)
        sim_violation(self->cluster, SIM_SAFETY,
                      "SREM at node %u has missed a member that was added to %s before", node,
                      self->set);
}

static void
probe(struct prober *self, uint32_t tag, uint32_t writer, uint32_t node)
{
    struct counter *counter = &self->counters[tag];
    name_key(self->key, tag, "count");
    name_key(self->far, transactions_below(TAG_COUNT), "far");
    name_key(self->set, tag, "set");
    if (self->lines[node - 1].is_warm && transactions_below(2)) {
        check_skipped_write(self, writer, node);
        return;
    }
    struct line *line = line_to(self, writer);
    if (ASK("INCR", self->key)) {
        uint32_t at = counter->answer_count++ % HISTORY_COUNT;
        counter->answers[at].at_ns = self->cluster->world.now_ns;
        counter->answers[at].value = self->reply.integer;
    }
    check_read(self, node, counter);
}

static void
idle(struct prober *self)
{
    uint32_t count = self->cluster->plan.node_count;
    skein_assert(count > 0);
    uint32_t node = 1 + transactions_below(count);
    if (transactions_below(4) == 0)
        workload_close(&self->lines[node - 1].connection);
    /* Compilers evaluate arguments in different orders, so each draw has its own statement. */
    uint32_t writer = 1 + transactions_below(count);
    probe(self, transactions_below(TAG_COUNT), writer, node);
    struct line *line = line_to(self, node);
    if (line->is_warm || transactions_below(2))
        return;
    line->is_warm = true;
    for (uint32_t i = 0; i < WARMING_COUNT && line->is_warm; i++)
        line->is_warm = ASK("SREM", self->set, "0");
}

static void
look_at(struct prober *self, const struct sim_node *node)
{
    uint32_t first = transactions_below(TAG_COUNT);
    bool takes_lagging = transactions_below(LAGGING_ONE_IN) == 0;
    for (uint32_t i = 0; i < TAG_COUNT && sim_node_up(node) && node->kv; i++) {
        uint32_t tag = (first + i) % TAG_COUNT;
        char key[TEXT_BYTES];
        name_key(key, tag, "");
        uint32_t group = workload_group_of(self->cluster, key);
        const struct replica *replica = sim_node_group(node, group);
        if (!replica || !replica->raft || (!takes_lagging && !replica_is_leader(replica)))
            continue;
        const struct sim_node *leader = sim_leader_of(self->cluster, group);
        if (!leader || leader == node)
            continue;
        if (replica_is_leader(replica) ||
            (replica_leader(replica) &&
             replica->applied_index + 2 < sim_node_group(leader, group)->applied_index)) {
            probe(self, tag, leader->host->number, node->host->number);
            return;
        }
    }
}

void
workload_probe_main(void *arg)
{
    struct sim_cluster *cluster = arg;
    struct prober *self = mem_zalloc(sizeof(*self));
    self->cluster = cluster;
    while (skein_sleep(skein_deadline_in(transactions_pause_ns(cluster, LOOK_NS))) == 0 &&
           cluster->faults_on) {
        if (transactions_below(IDLE_ONE_IN) == 0)
            idle(self);
        for (uint32_t i = 0; i < cluster->plan.node_count; i++)
            look_at(self, &cluster->nodes[i]);
    }
    for (uint32_t i = 0; i < REPLICA_NODES_MAX; i++)
        workload_close(&self->lines[i].connection);
    kv_reply_deinit(&self->reply);
    mem_free(self);
}
