/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A job of a drawn size passes through a queue of its own, to a consumer that may be waiting for it
 * or may have closed its sending side. The sizes lie on both sides of each threshold at which a
 * command or a reply takes another path.
 *
 * 1. The consumer gets the job whole, or the job stays in the queue. Only UNKNOWN, which needs a
 *    cause of its own (oracle_excuses.c), or a connection that a failure has broken excuses a loss.
 * 2. The consumer does not stay blocked with its job queued while its node serves those keys.
 *    A pop across partitions is excused while the simulator keeps making transactions fail,
 *    and any pop while other nodes may hold all sessions of a small table.
 */
#include <stdio.h>
#include <string.h>

#include "base/spare.h"
#include "kv/command/room.h"
#include "kv/sim/sites.h"
#include "kv/sim/transactions/transactions.h"
#include "replica/outcome.h"
#include "replica/session/sessions.h"
#include "replica/texts.h"
#include "skein/socket.h"

#define CONSUMER_COUNT 3u
#define WORDS_MAX 12
#define NAME_BYTES 40
/* How far a job's size may lie from a threshold. This exceeds the framing around the job in a
 * command or reply, so the sizes with framing also fall on both sides. */
#define MARGIN_BYTES 200u
#define LOOK_NS (500 * MS_NS)
#define SLEEP_NS_MAX (6 * SECOND_NS)
#define PATIENCE_NS (10 * SECOND_NS)
/* Large jobs cost processor time, so one consumer's jobs add up to at most this many jobs of the
 * largest size. */
#define LARGEST_COUNT 4u

static const size_t thresholds[] = {TEXT_BYTES_MIN, 1024, /* a short reply in the outcome records */
                                    4096,                 /* a block of the log */
                                    REPLICA_LONG_REPLY_BYTES, KV_ROOM_SMALL_BYTES,
                                    SESSIONS_REPLY_BYTES_MAX, SPARE_LARGE_BYTES,
                                    /* Also the limit of a forwarded message. */
                                    OUTCOME_REPLY_BYTES_MAX, 4 << 20, /* a piece of a long reply */
                                    8 << 20 /* the total of long replies in the outcome records */};

/* In these commands, "K" stands for the queue, "D" for a key with the same hash tag, "F" for a key
 * with another tag, and "J" for the job. */
static const struct form {
    const char *take[WORDS_MAX], *push[WORDS_MAX], *count;
    bool never_waits, spans, is_stream;
} forms[] = {{{"BLPOP", "K", "0"}, {"RPUSH", "K", "J"}, "LLEN"},
             {{"BRPOP", "D", "K", "0"}, {"LPUSH", "K", "J"}, "LLEN"},
             {{"BRPOP", "F", "K", "0"}, {"LPUSH", "K", "J"}, "LLEN", .spans = true},
             {{"BLMOVE", "K", "D", "LEFT", "LEFT", "0"}, {"RPUSH", "K", "J"}, "LLEN"},
             {{"BLMPOP", "0", "1", "K", "LEFT"}, {"RPUSH", "K", "J"}, "LLEN"},
             {{"BZPOPMIN", "K", "0"}, {"ZADD", "K", "1", "J"}, "ZCARD"},
             {{"XREADGROUP", "GROUP", "g", "c", "NOACK", "BLOCK", "0", "STREAMS", "K", ">"},
              {"XADD", "K", "*", "f", "J"},
              "XLEN",
              .is_stream = true},
             {{"LPOP", "K"}, {"RPUSH", "K", "J"}, "LLEN", .never_waits = true},
             {{"EVAL", "return redis.call('LPOP', KEYS[1])", "1", "K"},
              {"RPUSH", "K", "J"},
              "LLEN",
              .never_waits = true}};

struct consumer {
    struct sim_cluster *cluster;
    uint32_t number, round;
    uint64_t spent_bytes;

    /* The state of the current round. */
    const struct form *form;
    uint32_t node;
    char key[NAME_BYTES], near[NAME_BYTES], far[NAME_BYTES];
    struct bytes job;
    struct kv_client *helper, *taker; /* both connected to the same process of the node */
    struct skein_stream *taker_stream;
    struct kv_reply reply, taken;
    uint64_t sent_ns;
    bool has_ended, is_broken; /* how the taker's wait for its reply has ended */
    struct skein_waitq ended;
};

static struct kv_arg
arg_of(const struct consumer *self, const char *word)
{
    if (strcmp(word, "J") == 0)
        return (struct kv_arg){self->job.data, self->job.count};
    if (strcmp(word, "K") == 0)
        word = self->key;
    else if (strcmp(word, "D") == 0)
        word = self->near;
    else if (strcmp(word, "F") == 0)
        word = self->far;
    return (struct kv_arg){(const uint8_t *)word, strlen(word)};
}

static void
send_words(const struct consumer *self, struct kv_client *connection, const char *const *words)
{
    struct kv_arg argv[WORDS_MAX];
    uint32_t argc = 0;
    for (; words[argc]; argc++)
        argv[argc] = arg_of(self, words[argc]);
    kv_client_send(connection, argv, argc);
}

/* Sends a command on the helper's connection. Returns false if there is no reply, or an error. */
static bool
ask(struct consumer *self, const char *const *words)
{
    uint64_t sent_ns = self->cluster->world.now_ns;
    kv_reply_deinit(&self->reply);
    self->reply = (struct kv_reply){0};
    if (!self->helper)
        return false;
    send_words(self, self->helper, words);
    if (kv_client_receive(self->helper, &self->reply,
                          skein_deadline_in(sim_stretch_ns(&self->cluster->plan, PATIENCE_NS))) < 0)
        workload_close(&self->helper);
    else if (self->reply.type == KV_REPLY_ERROR)
        sim_oracle_reply(self->cluster, arg_of(self, words[0]), sent_ns, self->reply.text);
    return self->helper && self->reply.type != KV_REPLY_ERROR;
}

/* ---- taking ---- */

static void
receive_main(void *arg)
{
    struct consumer *self = arg;
    self->is_broken = kv_client_receive(self->taker, &self->taken, SKEIN_NEVER) < 0;
    self->has_ended = true;
    if (!self->is_broken && self->taken.type == KV_REPLY_ERROR)
        sim_oracle_reply(self->cluster, arg_of(self, self->form->take[0]), self->sent_ns,
                         self->taken.text);
    skein_wake_all(&self->ended);
}

static void
begin_taking(struct consumer *self, struct skein_scope *scope, bool closes_sending_side)
{
    uint64_t deadline_ns = skein_deadline_in(sim_stretch_ns(&self->cluster->plan, PATIENCE_NS));
    self->sent_ns = self->cluster->world.now_ns;
    send_words(self, self->taker, self->form->take);
    if (closes_sending_side && kv_client_flush(self->taker, deadline_ns) == 0)
        (void)!skein_stream_shutdown(self->taker_stream, deadline_ns);
    int rc = skein_spawn(scope, "consumer", receive_main, self, SKEIN_STACK_SMALL);
    skein_assert(rc == 0);
}

/* Whether the node promptly serves a write near the consumer's keys, and shows the job in the
 * queue. */
static bool
could_serve(struct consumer *self)
{
    uint64_t begun_ns = skein_now_ns();
    return ask(self, WORKLOAD_WORDS("PERSIST", "D")) &&
           (!self->form->spans || ask(self, WORKLOAD_WORDS("PERSIST", "F"))) &&
           ask(self, WORKLOAD_WORDS(self->form->count, "K")) && self->reply.integer == 1 &&
           skein_now_ns() - begun_ns < sim_stretch_ns(&self->cluster->plan, LOOK_NS);
}

/* Waits for the consumer's reply, and checks rule 2. */
static void
await_reply(struct consumer *self)
{
    uint64_t since_ns = skein_now_ns();
    while (!self->has_ended && self->helper && !self->cluster->workload_stopping) {
        uint64_t failed_ns = sim_sites_txn_failed_ns();
        if (skein_wait(&self->ended, skein_deadline_in(sim_stretch_ns(
                                         &self->cluster->plan, LOOK_NS))) != -SKEIN_ETIMEDOUT)
            return;
        bool may_lack_session = self->cluster->plan.small_tables && self->cluster->faults_on;
        if (may_lack_session || !could_serve(self) ||
            (self->form->spans && sim_sites_txn_failed_ns() != failed_ns))
            since_ns = skein_now_ns();
        else if (!self->has_ended &&
                 skein_now_ns() - since_ns >= sim_stretch_ns(&self->cluster->plan, SLEEP_NS_MAX))
            sim_violation(self->cluster, SIM_LIVENESS,
                          "%s sleeps on node %u, although that node shows its job in %s",
                          self->form->take[0], self->node, self->key);
    }
}

static bool
holds_job(const struct consumer *self, const struct kv_reply *reply)
{
    for (size_t i = 0; i < reply->element_count; i++)
        if (holds_job(self, &reply->elements[i]))
            return true;
    return reply->type == KV_REPLY_BULK && reply->text.count == self->job.count &&
           memcmp(reply->text.data, self->job.data, self->job.count) == 0;
}

/* Checks rule 1. */
static void
judge_reply(struct consumer *self)
{
    const struct kv_reply *taken = &self->taken;
    bool is_error = !self->is_broken && taken->type == KV_REPLY_ERROR;
    bool is_delivered = !self->is_broken && holds_job(self, taken);
    if (is_error && taken->text.count >= 7 && memcmp(taken->text.data, "UNKNOWN", 7) == 0)
        return;
    if (self->is_broken && sim_oracle_has_failure(self->cluster))
        return;
    /* Skip the check for a stream, which keeps what it has delivered, and at the end of a run,
     * which may have a FLUSHALL. */
    if (self->form->is_stream || !ask(self, WORKLOAD_WORDS(self->form->count, "K")) ||
        self->cluster->workload_stopping || self->reply.integer == !is_delivered)
        return;
    sim_violation(self->cluster, SIM_SAFETY,
                  "%s on node %u has %s a job of %zu bytes from %s: %.*s", self->form->take[0],
                  self->node, is_delivered ? "copied" : "lost", self->job.count, self->key,
                  is_error ? (int)taken->text.count : 0,
                  is_error ? (const char *)taken->text.data : "");
}

/* ---- rounds ---- */

static void
pass_job(struct consumer *self)
{
    const struct form *form = self->form;
    bool waits = !form->never_waits && transactions_below(2) == 0;
    struct skein_scope scope;
    if (form->is_stream &&
        !ask(self, WORKLOAD_WORDS("XGROUP", "CREATE", "K", "g", "0", "MKSTREAM")))
        return;
    skein_scope_init(&scope);
    if (waits) {
        begin_taking(self, &scope, false);
        (void)skein_sleep(skein_deadline_in(skein_random() % SECOND_NS));
    }
    if (ask(self, form->push)) {
        if (!waits && skein_sleep(skein_deadline_in(skein_random() % SECOND_NS)) == 0)
            begin_taking(self, &scope, transactions_below(3) == 0);
        await_reply(self);
        if (self->has_ended)
            judge_reply(self);
    }
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
}

static void
draw_job(struct consumer *self)
{
    uint64_t bytes_max = self->cluster->plan.job_bytes_max;
    skein_assert(bytes_max > 0); /* a run without jobs starts no consumer */
    size_t bytes;
    do {
        bytes = thresholds[transactions_below(BASE_COUNT_OF(thresholds))];
        bytes += transactions_below(2 * MARGIN_BYTES);
        bytes = bytes > MARGIN_BYTES ? bytes - MARGIN_BYTES : 1;
    } while (bytes > bytes_max && bytes > 1024);
    if (self->spent_bytes + bytes > LARGEST_COUNT * bytes_max)
        bytes = 1 + bytes % (SESSIONS_REPLY_BYTES_MAX + MARGIN_BYTES) % bytes_max;
    self->spent_bytes += bytes;
    struct skein_bytes_buf *buf = bytes_new(bytes);
    for (size_t i = 0; i < bytes; i++)
        buf->data[i] = (uint8_t)('a' + (i / 251 + self->round) % 26);
    self->job = bytes_of(buf, bytes);
}

static void
run_round(struct consumer *self)
{
    struct sim_cluster *cluster = self->cluster;
    do
        self->form = &forms[transactions_below(BASE_COUNT_OF(forms))];
    while (self->form->spans && !sim_transactions_are_on(cluster));
    self->node = 1 + transactions_below(cluster->plan.node_count);
    snprintf(self->key, NAME_BYTES, "job:{%u.%u}", self->number, self->round);
    snprintf(self->near, NAME_BYTES, "job:{%u.%u}done", self->number, self->round);
    snprintf(self->far, NAME_BYTES, "job:%u.%u:urgent", self->number, self->round);
    struct skein_addr addr = sim_group_addr(cluster, self->node, 0);
    /* The helper connects first. If it is still connected after the taker has connected, both have
     * reached the same process. */
    self->helper = transactions_connect(cluster, self->node);
    int handle = self->helper
                     ? skein_socket_connect(
                           &addr, skein_deadline_in(sim_stretch_ns(&self->cluster->plan, LOOK_NS)))
                     : -1;
    if (handle >= 0) {
        self->taker_stream = skein_stream_from_socket(handle);
        self->taker = kv_client_open(self->taker_stream);
        self->has_ended = false;
        draw_job(self);
        pass_job(self);
        workload_close(&self->taker);
        if (!cluster->workload_stopping)
            (void)ask(self, WORKLOAD_WORDS("DEL", "K", "D"));
        bytes_unref(&self->job);
    }
    workload_close(&self->helper);
    kv_reply_deinit(&self->taken);
    self->taken = (struct kv_reply){0};
}

static void
consumer_main(void *arg)
{
    struct consumer *self = arg;
    uint64_t pause_ns_max = self->cluster->plan.gentle ? 100 * MS_NS : 2 * SECOND_NS;
    skein_waitq_init(&self->ended);
    for (; skein_sleep(skein_deadline_in(skein_random() % pause_ns_max)) == 0 &&
           self->cluster->faults_on;
         self->round++)
        run_round(self);
    kv_reply_deinit(&self->reply);
}

void
workload_consumers_main(void *arg)
{
    struct sim_cluster *cluster = arg;
    struct consumer consumers[CONSUMER_COUNT];
    struct skein_scope scope;
    skein_scope_init(&scope);
    for (uint32_t i = 0; i < (cluster->plan.gentle ? CONSUMER_COUNT : 1); i++) {
        consumers[i] = (struct consumer){cluster, i};
        int rc = skein_spawn(&scope, "consumer", consumer_main, &consumers[i], SKEIN_STACK_SMALL);
        skein_assert(rc == 0);
    }
    skein_scope_join(&scope);
}
