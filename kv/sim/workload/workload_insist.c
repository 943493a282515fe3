/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A client that insists. It sends each write of its session to several nodes at once, and keeps
 * repeating earlier writes: unanswered and answered, long after splits, moves and snapshots, beyond
 * the session's window, and after the session was closed. The writes take every path that a session
 * can: plain, scripted, refused by the leader for a key elsewhere, and across partitions.
 *
 * Every reply to one write must be the same, and the counters must count each write at most once.
 */
#include <stdio.h>
#include <string.h>

#include "replica/session/sessions.h"
#include "kv/sim/transactions/transactions.h"

#define KEY_COUNT 6u
#define WRITE_COUNT_MAX 80u /* the most writes of one session */
#define COPY_COUNT_MAX 3u
#define TEXT_BYTES 32
#define PATIENCE_NS (400 * MS_NS)
#define GAP_NS_MAX (150 * MS_NS)

/* The kinds before MSETNX increment their first key, and reply with its value. */
enum kind { INCR, SCRIPT, PAIR, ROAMING, FICKLE, MSETNX, DEL, RENAME, KIND_COUNT };

static const char *const scripts[] = {
    [SCRIPT] = "return redis.call('INCR', KEYS[1])",
    [PAIR] = "redis.call('INCR', KEYS[2]) return redis.call('INCR', KEYS[1])",
    [ROAMING] = "redis.call('INCR', ARGV[1]) return redis.call('INCR', KEYS[1])",
    /* This script uses an undeclared key only at even counts, so two copies of the same write may
     * take different paths through the server. */
    [FICKLE] = "local n = redis.call('INCR', KEYS[1]) "
               "if n % 2 == 0 then redis.call('INCR', ARGV[1]) end return n",
};

struct write {
    enum kind kind;
    uint32_t keys[2];
    bool is_answered;
    int64_t reply;
};

struct insister {
    struct sim_cluster *cluster;
    struct kv_client *connections[COPY_COUNT_MAX];
    struct kv_reply reply;
    char session[TEXT_BYTES]; /* empty if there is no session */
    bool is_closed;
    struct write writes[WRITE_COUNT_MAX]; /* by sequence - 1 */
    uint32_t write_count;
    int64_t sent_counts[KEY_COUNT], answered_counts[KEY_COUNT];
};

static struct kv_client **
connection_at(struct insister *self, uint32_t place)
{
    if (transactions_below(8) == 0)
        workload_close(&self->connections[place]);
    if (!self->connections[place])
        self->connections[place] = transactions_connect(self->cluster, 0);
    return &self->connections[place];
}

static void
send_write(struct insister *self, struct kv_client *connection, uint32_t sequence,
           const struct write *write)
{
    char number[TEXT_BYTES], first[TEXT_BYTES], second[TEXT_BYTES];
    snprintf(number, sizeof(number), "%u", sequence);
    snprintf(first, sizeof(first), "%u.once.%s", write->keys[0],
             write->kind < MSETNX ? "count" : "flag");
    snprintf(second, sizeof(second), "%u.once.%s", write->keys[1],
             write->kind < MSETNX ? "other" : "flag");
    const char *script = write->kind < MSETNX ? scripts[write->kind] : NULL;
    const char *const forms[KIND_COUNT][5] = {
        [INCR] = {"INCR", first},
        [SCRIPT] = {"EVAL", script, "1", first},
        [PAIR] = {"EVAL", script, "2", first, second},
        [ROAMING] = {"EVAL", script, "1", first, second},
        [FICKLE] = {"EVAL", script, "1", first, second},
        [MSETNX] = {"MSETNX", first, "1", second, "1"},
        [DEL] = {"DEL", first, second},
        [RENAME] = {"RENAMENX", first, second},
    };
    const char *words[9] = {"SKEIN", "ONCE", self->session, number};
    struct kv_arg argv[BASE_COUNT_OF(words)];
    uint32_t argc = 0;
    memcpy(words + 4, forms[write->kind], sizeof(forms[0]));
    for (; argc < BASE_COUNT_OF(words) && words[argc]; argc++)
        argv[argc] = (struct kv_arg){(const uint8_t *)words[argc], strlen(words[argc])};
    kv_client_send(connection, argv, argc);
}

static bool
is_error(const struct kv_reply *reply, const char *start)
{
    return reply->type == KV_REPLY_ERROR && reply->text.count >= strlen(start) &&
           memcmp(reply->text.data, start, strlen(start)) == 0;
}

static void
expect(const struct insister *self, uint32_t sequence, bool is_so, const char *what)
{
    if (!is_so && self->cluster->faults_on)
        sim_violation(self->cluster, SIM_SAFETY, "write %u of session %s, of kind %d, %s", sequence,
                      self->session, self->writes[sequence - 1].kind, what);
}

/* Checks the latest reply, which answers the write @sequence. A counter's new value must exceed
 * @least. That is the number of increments of the key that were answered before the write was first
 * sent, or 0 if the write is being repeated later. */
static void
judge(struct insister *self, uint32_t sequence, int64_t least)
{
    struct write *write = &self->writes[sequence - 1];
    const struct kv_reply *reply = &self->reply;
    bool is_kept = self->write_count - sequence < SESSIONS_WINDOW;
    expect(self, sequence, !is_kept || !is_error(reply, "REPEATED"), "has lost its reply");
    expect(self, sequence, !is_error(reply, "ERR another command"), "was taken for another");
    if (is_error(reply, "NOSESSION") && transactions_below(4) == 0)
        self->is_closed = true;
    bool is_absent = is_error(reply, "ERR no such key");
    if (reply->type != KV_REPLY_INTEGER && !is_absent)
        return;
    int64_t value = is_absent ? -1 : reply->integer;
    expect(self, sequence, !write->is_answered || write->reply == value,
           "got another reply than at first");
    if (write->kind < MSETNX) {
        expect(self, sequence, value <= self->sent_counts[write->keys[0]],
               "shows that a write was applied twice");
        expect(self, sequence, value > least, "shows that an answered write was not applied");
        self->answered_counts[write->keys[0]] += !write->is_answered;
    }
    write->is_answered = true;
    write->reply = value;
}

static void
send_copies(struct insister *self, uint32_t sequence, uint32_t count, int64_t least)
{
    for (uint32_t i = 0; i < count; i++) {
        struct kv_client **connection = connection_at(self, i);
        if (!*connection)
            continue;
        send_write(self, *connection, sequence, &self->writes[sequence - 1]);
        if (kv_client_flush(*connection, skein_deadline_in(sim_stretch_ns(&self->cluster->plan,
                                                                          PATIENCE_NS))) < 0)
            workload_close(connection);
        /* Pause for a random time, so that the next copy of the write can arrive at any stage of
         * this copy's processing. */
        if (i + 1 < count && transactions_below(2))
            (void)!skein_sleep(skein_deadline_in(skein_random() % (10 * MS_NS)));
    }
    uint64_t deadline_ns = skein_deadline_in(sim_stretch_ns(&self->cluster->plan, PATIENCE_NS));
    for (uint32_t i = 0; i < count; i++) {
        kv_reply_deinit(&self->reply);
        self->reply = (struct kv_reply){0};
        if (self->connections[i] &&
            kv_client_receive(self->connections[i], &self->reply, deadline_ns) == 0)
            judge(self, sequence, least);
        else
            workload_close(&self->connections[i]);
    }
}

static void
write_anew(struct insister *self)
{
    struct write *write = &self->writes[self->write_count++];
    *write = (struct write){(enum kind)transactions_below(KIND_COUNT)};
    write->keys[0] = transactions_below(KEY_COUNT);
    write->keys[1] = (write->keys[0] + 1 + transactions_below(KEY_COUNT - 1)) % KEY_COUNT;
    self->sent_counts[write->keys[0]] += write->kind < MSETNX;
    send_copies(self, self->write_count, 1 + transactions_below(COPY_COUNT_MAX),
                self->answered_counts[write->keys[0]]);
}

/* Checks that a sequence number which was answered is refused for another command on the same
 * keys. */
static void
misuse(struct insister *self, uint32_t sequence)
{
    struct write other = self->writes[sequence - 1];
    struct kv_client **connection = connection_at(self, 0);
    if (!*connection || !other.is_answered || other.kind >= MSETNX ||
        !self->cluster->transactions->are_due)
        return;
    other.kind = other.kind == ROAMING ? FICKLE : ROAMING;
    send_write(self, *connection, sequence, &other);
    kv_reply_deinit(&self->reply);
    self->reply = (struct kv_reply){0};
    if (kv_client_receive(*connection, &self->reply,
                          skein_deadline_in(sim_stretch_ns(&self->cluster->plan, PATIENCE_NS))) < 0)
        workload_close(connection);
    else
        expect(self, sequence, self->reply.type == KV_REPLY_ERROR, "has let another command pass");
}

static void
open_session(struct insister *self)
{
    const char *ttl_ms = transactions_below(4) == 0 ? "1000" : "600000";
    self->session[0] = '\0';
    self->write_count = 0;
    self->is_closed = false;
    if (workload_ask(connection_at(self, 0), &self->reply,
                     sim_stretch_ns(&self->cluster->plan, PATIENCE_NS),
                     WORKLOAD_WORDS("SKEIN", "SESSION", "OPEN", ttl_ms)) &&
        self->reply.type == KV_REPLY_BULK)
        snprintf(self->session, sizeof(self->session), "%.*s", (int)self->reply.text.count,
                 (const char *)self->reply.text.data);
}

static void
take_turn(struct insister *self)
{
    uint32_t dice = transactions_below(16), count = self->write_count;
    if (!self->session[0] || (self->is_closed && (count == 0 || dice < 4))) {
        open_session(self);
    } else if (count == WRITE_COUNT_MAX && !self->is_closed) {
        self->is_closed = true;
        (void)workload_ask(connection_at(self, 0), &self->reply,
                           sim_stretch_ns(&self->cluster->plan, PATIENCE_NS),
                           WORKLOAD_WORDS("SKEIN", "SESSION", "CLOSE", self->session));
    } else if (!self->is_closed && (count == 0 || dice < 8)) {
        write_anew(self);
    } else if (dice == 8) {
        misuse(self, 1 + transactions_below(count));
    } else {
        /* Usually repeat one of the latest writes, and otherwise any write. */
        uint32_t back = transactions_below(dice < 12 && count > 3 ? 3 : count);
        send_copies(self, count - back, 1 + transactions_below(2), 0);
    }
}

void
workload_insist_main(void *arg)
{
    struct insister self = {.cluster = arg};
    /* Some seeds write faster, so that their sessions outgrow the window of remembered replies. */
    uint64_t gap_ns_max = GAP_NS_MAX >> transactions_below(3);
    while (skein_sleep(skein_deadline_in(
               transactions_pause_ns(self.cluster, skein_random() % gap_ns_max))) == 0 &&
           self.cluster->faults_on)
        take_turn(&self);
    for (uint32_t i = 0; i < COPY_COUNT_MAX; i++)
        workload_close(&self.connections[i]);
    kv_reply_deinit(&self.reply);
}
