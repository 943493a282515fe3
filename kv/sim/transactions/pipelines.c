/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A client sends deep pipelines of commands, transactions, scripts, messages and local commands,
 * and reads no reply until it has sent the whole pipeline. The commands increment counters that
 * only this pipeline uses. Each reply therefore shows whether it belongs to its command, and
 * whether the earlier increments were applied exactly as their replies said. A subscriber checks
 * the order of the messages.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "kv/sim/transactions/transactions.h"

#define KEY_COUNT 8u
#define KEY_BYTES 32
#define USUAL_LENGTH_MAX 120u
/* More commands than a new connection submits at once, before its window has grown. */
#define LENGTH_MAX 1200u
#define DEEP_ONE_IN 16u
#define PADDING_BYTES 6000u
#define GAP_NS_MAX (4000 * MS_NS)
#define OTHER_DB "11"
#define SCRIPT_ERROR "pipe-failure"
#define MISTAKE_ERROR "not an integer"

enum kind {
    INCR,
    GET,
    MULTI,
    WATCHED, /* a MULTI after a WATCH; at odd positions the key is changed in between */
    SCRIPT,
    ROAMING, /* a script with a key that it has not declared */
    FAILING, /* a script that fails after a write, which is not undone */
    MSET,    /* an MSET, and an MGET of the same keys */
    PUSH,    /* an RPUSH, which waits for earlier writes and so delays later ones too */
    PUBLISH,
    ECHO,
    SELECT,
    MISTAKE,
    KIND_COUNT
};

enum message { MESSAGE_IN_DOUBT, MESSAGE_SENT, MESSAGE_REFUSED };

struct unit {
    enum kind kind;
    uint32_t db, keys[2];
    enum message message; /* the outcome of a PUBLISH */
};

struct counter {
    int64_t seen;        /* the latest value in a reply */
    int64_t may_be_most; /* the increments that were acknowledged, or have an unknown outcome */
};

struct pipeline {
    struct sim_cluster *cluster;
    struct kv_client *client, *subscriber; /* `subscriber` may be NULL */
    uint32_t number, count, padding_bytes;
    uint32_t place;         /* the position of the unit whose replies are being read */
    bool has_doubtful_mset; /* an MSET with an unknown outcome may still overwrite a later MSET */
    char channel[KEY_BYTES];
    struct kv_reply reply;
    struct unit units[LENGTH_MAX];
    /* Indexed by database and key. The keys from KEY_COUNT on are lists, whose pushes are
     * counted. */
    struct counter counters[2][2 * KEY_COUNT];
};

static void
send_words(struct pipeline *pipeline, const char *const *words)
{
    struct kv_arg argv[8];
    uint32_t argc = 0;
    for (; words[argc]; argc++)
        argv[argc] = (struct kv_arg){(const uint8_t *)words[argc], strlen(words[argc])};
    kv_client_send(pipeline->client, argv, argc);
}
#define SEND(...) send_words(pipeline, (const char *const[]){__VA_ARGS__, NULL})

static void
send_unit(struct pipeline *pipeline, uint32_t place)
{
    const struct unit *unit = &pipeline->units[place];
    char keys[2][KEY_BYTES], others[2][KEY_BYTES], number[KEY_BYTES];
    snprintf(number, sizeof(number), "%u", place);
    char *token = mem_alloc(pipeline->padding_bytes + KEY_BYTES);
    snprintf(token, pipeline->padding_bytes + KEY_BYTES, "%-*u", (int)pipeline->padding_bytes,
             place);
    for (uint32_t i = 0; i < 2; i++) {
        snprintf(keys[i], KEY_BYTES, "pipe:%u:%u", pipeline->number, unit->keys[i]);
        snprintf(others[i], KEY_BYTES, "pipe:%u:other:%u", pipeline->number, unit->keys[i]);
    }
    if (unit->kind == INCR) {
        SEND("INCR", keys[0]);
    } else if (unit->kind == GET) {
        SEND("GET", keys[0]);
    } else if (unit->kind == MULTI) {
        SEND("MULTI");
        SEND("INCR", keys[0]);
        SEND("INCR", keys[1]);
        SEND(place % 2 ? "GET" : "PERSIST", keys[1]);
        SEND("EXEC");
    } else if (unit->kind == WATCHED) {
        SEND("WATCH", keys[0]);
        SEND(place % 2 ? "INCR" : "GET", keys[0]);
        SEND("MULTI");
        SEND("INCR", keys[1]);
        SEND("EXEC");
    } else if (unit->kind == ROAMING) {
        SEND("EVAL", "return {redis.call('INCR', KEYS[1]), redis.call('INCR', ARGV[1])}", "1",
             keys[0], keys[1]);
    } else if (unit->kind == FAILING) {
        SEND("EVAL", "redis.call('INCR', KEYS[1]) return {err = ARGV[1]}", "1", keys[0],
             SCRIPT_ERROR);
    } else if (unit->kind == SCRIPT) {
        SEND("EVAL", "return redis.call('INCR', KEYS[1])", "1", keys[0]);
    } else if (unit->kind == MSET) {
        SEND("MSET", others[0], number, others[1], number);
        SEND("MGET", others[0], others[1]);
    } else if (unit->kind == PUSH) {
        SEND("RPUSH", keys[0], number);
    } else if (unit->kind == PUBLISH) {
        SEND("PUBLISH", pipeline->channel, number);
    } else if (unit->kind == ECHO) {
        SEND("ECHO", token);
    } else if (unit->kind == SELECT) {
        SEND("SELECT", unit->db ? OTHER_DB : "0");
    } else {
        SEND("INCRBY", keys[0], token[0] == '1' ? "x" : "");
    }
    mem_free(token);
}

static bool
receive(struct pipeline *pipeline)
{
    kv_reply_deinit(&pipeline->reply);
    return kv_client_receive(pipeline->client, &pipeline->reply,
                             skein_deadline_in(3 * SECOND_NS)) == 0;
}

static bool
begins_with(const struct kv_reply *reply, const char *text)
{
    return reply->text.count >= strlen(text) && memcmp(reply->text.data, text, strlen(text)) == 0;
}

static bool
is_error_with(const struct kv_reply *reply, const char *text)
{
    return reply->type == KV_REPLY_ERROR && reply->text.count > 0 &&
           memmem(reply->text.data, reply->text.count, text, strlen(text));
}

static void
expect(const struct pipeline *pipeline, bool is_so, const char *what)
{
    if (!is_so)
        sim_violation(pipeline->cluster, SIM_SAFETY, "unit %u of pipeline %u, of kind %d, %s",
                      pipeline->place, pipeline->number, pipeline->units[pipeline->place].kind,
                      what);
}

static int64_t
number_in(const struct kv_reply *reply)
{
    char text[KEY_BYTES] = "";
    if (reply->type == KV_REPLY_BULK)
        memcpy(text, reply->text.data,
               reply->text.count < KEY_BYTES ? reply->text.count : KEY_BYTES - 1);
    return reply->type == KV_REPLY_INTEGER ? reply->integer : strtoll(text, NULL, 10);
}

/* Checks @reply against the counter of the unit's key @n, and updates the counter. @step is 1 if
 * the command was an increment, and 0 if it was a read. */
static void
count(struct pipeline *pipeline, uint32_t n, const struct kv_reply *reply, int64_t step)
{
    const struct unit *unit = &pipeline->units[pipeline->place];
    struct counter *counter = &pipeline->counters[unit->db][unit->keys[n]];
    if (reply->type == KV_REPLY_ERROR) {
        counter->may_be_most += begins_with(reply, "UNKNOWN") ? step : 0;
        return;
    }
    counter->may_be_most += step;
    expect(pipeline, (reply->type == KV_REPLY_INTEGER) == (step > 0), "got another's reply");
    expect(pipeline, number_in(reply) >= counter->seen + step, "has missed an earlier write");
    expect(pipeline, number_in(reply) <= counter->may_be_most,
           "saw a write that was later, repeated or refused");
    counter->seen = number_in(reply);
}

/* Checks the latest reply, which holds the results of two increments or one error for both. Returns
 * whether the increments have run. */
static bool
count_both(struct pipeline *pipeline, size_t element_count)
{
    const struct kv_reply *reply = &pipeline->reply;
    bool has_run = reply->type == KV_REPLY_ARRAY && reply->element_count == element_count;
    expect(pipeline, has_run || reply->type == KV_REPLY_ERROR, "got another's reply");
    for (uint32_t n = 0; n < 2; n++)
        count(pipeline, n, has_run ? &reply->elements[n] : reply, 1);
    return has_run;
}

static bool
check_multi(struct pipeline *pipeline)
{
    const struct kv_reply *reply = &pipeline->reply;
    if (reply->type != KV_REPLY_SIMPLE) /* MULTI failed, so its commands ran singly */
        return false;
    for (uint32_t i = 0; i < 4; i++)
        if (!receive(pipeline))
            return false;
    bool has_run = count_both(pipeline, 3);
    expect(pipeline,
           !has_run || pipeline->place % 2 == 0 || workload_lacks_room(&reply->elements[2]) ||
               number_in(&reply->elements[2]) == number_in(&reply->elements[1]),
           "was not atomic");
    return true;
}

static bool
check_watched(struct pipeline *pipeline)
{
    const struct kv_reply *reply = &pipeline->reply;
    bool is_watching = reply->type == KV_REPLY_SIMPLE || begins_with(reply, "NOLEADER");
    if (!receive(pipeline))
        return false;
    count(pipeline, 0, reply, pipeline->place % 2);
    bool has_changed = reply->type == KV_REPLY_INTEGER;
    if (!receive(pipeline) || reply->type != KV_REPLY_SIMPLE || !receive(pipeline) ||
        !receive(pipeline))
        return false;
    if (reply->type == KV_REPLY_NULL) /* EXEC was aborted, which a split may also cause */
        return true;
    bool has_run = reply->type == KV_REPLY_ARRAY && reply->element_count == 1;
    expect(pipeline, has_run || reply->type == KV_REPLY_ERROR, "got another's reply");
    expect(pipeline, !(has_run && is_watching && has_changed), "has overlooked a change");
    count(pipeline, 1, has_run ? reply->elements : reply, 1);
    return true;
}

static void
check_failing(struct pipeline *pipeline)
{
    const struct unit *unit = &pipeline->units[pipeline->place];
    struct counter *counter = &pipeline->counters[unit->db][unit->keys[0]];
    expect(pipeline, pipeline->reply.type == KV_REPLY_ERROR, "has not failed");
    if (is_error_with(&pipeline->reply, SCRIPT_ERROR)) {
        counter->seen++;
        counter->may_be_most++;
    } else {
        count(pipeline, 0, &pipeline->reply, 1);
    }
}

static bool
check_mset(struct pipeline *pipeline)
{
    const struct kv_reply *reply = &pipeline->reply;
    bool is_set = reply->type == KV_REPLY_SIMPLE;
    expect(pipeline, is_set || reply->type == KV_REPLY_ERROR, "got another's reply");
    pipeline->has_doubtful_mset |= begins_with(reply, "UNKNOWN");
    if (!receive(pipeline))
        return false;
    if (reply->type == KV_REPLY_ERROR)
        return true;
    expect(pipeline, reply->element_count == 2, "got another's reply");
    for (size_t i = 0; i < reply->element_count && is_set && !pipeline->has_doubtful_mset; i++)
        expect(pipeline,
               reply->elements[i].type == KV_REPLY_BULK &&
                   number_in(&reply->elements[i]) == pipeline->place,
               "has missed an earlier write");
    return true;
}

static void
check_publish(struct pipeline *pipeline)
{
    const struct kv_reply *reply = &pipeline->reply;
    struct unit *unit = &pipeline->units[pipeline->place];
    expect(pipeline, reply->type == KV_REPLY_INTEGER || reply->type == KV_REPLY_ERROR,
           "got another's reply");
    if (reply->type == KV_REPLY_INTEGER)
        unit->message = MESSAGE_SENT;
    else if (!begins_with(reply, "UNKNOWN"))
        unit->message = MESSAGE_REFUSED;
}

/* Returns false if the later replies cannot be checked. */
static bool
check_unit(struct pipeline *pipeline)
{
    const struct kv_reply *reply = &pipeline->reply;
    enum kind kind = pipeline->units[pipeline->place].kind;
    bool has_failed = reply->type == KV_REPLY_ERROR;
    expect(pipeline, kind == FAILING || !is_error_with(reply, SCRIPT_ERROR), "got another's error");
    expect(pipeline, kind == MISTAKE || !is_error_with(reply, MISTAKE_ERROR),
           "got another's error");
    switch (kind) {
    case MULTI:
        return check_multi(pipeline);
    case WATCHED:
        return check_watched(pipeline);
    case MSET:
        return check_mset(pipeline);
    case ROAMING:
        (void)count_both(pipeline, 2);
        return true;
    case FAILING:
        check_failing(pipeline);
        return true;
    case PUBLISH:
        check_publish(pipeline);
        return true;
    case MISTAKE:
        expect(pipeline, has_failed, "has not failed");
        return true;
    case ECHO:
        expect(pipeline, has_failed || number_in(reply) == pipeline->place, "got another's reply");
        return true;
    case SELECT:
        expect(pipeline, has_failed || reply->type == KV_REPLY_SIMPLE, "got another's reply");
        return !has_failed;
    default:
        count(pipeline, 0, reply, kind != GET);
        return true;
    }
}

/* ---- messages ---- */

static void
subscribe(struct pipeline *pipeline)
{
    if (!(pipeline->subscriber = transactions_connect(pipeline->cluster, 0)))
        return;
    (void)TRANSACTIONS_ASK(pipeline->subscriber, "SUBSCRIBE", pipeline->channel);
}

/* Takes the messages that have arrived. workload_pubsub.c checks that none is lost. */
static void
check_messages(struct pipeline *pipeline)
{
    struct kv_reply *reply = &pipeline->reply;
    int64_t last = -1;
    for (;;) {
        kv_reply_deinit(reply);
        if (kv_client_receive(pipeline->subscriber, reply, skein_deadline_in(50 * MS_NS)) < 0)
            return;
        if (reply->element_count != 3 || !begins_with(reply->elements, "message"))
            continue;
        int64_t place = number_in(&reply->elements[2]);
        skein_assert(place >= 0 && place < pipeline->count);
        pipeline->place = (uint32_t)place;
        enum message message = pipeline->units[place].message;
        expect(pipeline, message != MESSAGE_REFUSED, "was refused, but delivered");
        if (message == MESSAGE_SENT) {
            expect(pipeline, place > last, "was delivered twice or out of order");
            last = place;
        }
    }
}

/* Each pipeline has only some kinds, so that long runs of one kind occur too. */
static void
run_pipeline(struct pipeline *pipeline)
{
    uint32_t kinds = 1u << transactions_below(KIND_COUNT);
    kinds |= transactions_below(1u << KIND_COUNT);
    uint32_t db = 0;
    if (pipeline->padding_bytes)
        kinds |= 1u << ECHO;
    /* Often leave WATCH out, because it keeps the commands around it from being combined into one
     * transaction. */
    if (kinds != 1u << WATCHED && transactions_below(2))
        kinds &= ~(1u << WATCHED);
    snprintf(pipeline->channel, sizeof(pipeline->channel), "pipe:%u", pipeline->number);
    if (kinds >> PUBLISH & 1)
        subscribe(pipeline);
    for (uint32_t place = 0; place < pipeline->count; place++) {
        struct unit *unit = &pipeline->units[place];
        do
            unit->kind = (enum kind)transactions_below(KIND_COUNT);
        while (!(kinds >> unit->kind & 1));
        unit->db = db ^= unit->kind == SELECT;
        unit->keys[0] = transactions_below(KEY_COUNT);
        unit->keys[1] = transactions_below(2) ? unit->keys[0] : transactions_below(KEY_COUNT);
        if (unit->kind == PUSH)
            unit->keys[0] += KEY_COUNT;
        send_unit(pipeline, place);
    }
    if (kv_client_flush(pipeline->client, skein_deadline_in(3 * SECOND_NS)) < 0)
        return;
    while (pipeline->place < pipeline->count && pipeline->cluster->faults_on && receive(pipeline) &&
           check_unit(pipeline))
        pipeline->place++;
    if (pipeline->subscriber)
        check_messages(pipeline);
}

void
pipelines_main(void *arg)
{
    struct sim_cluster *cluster = arg;
    struct pipeline *pipeline = mem_alloc(sizeof(*pipeline));
    for (uint32_t number = 0; skein_sleep(skein_deadline_in(transactions_pause_ns(
                                  cluster, skein_random() % GAP_NS_MAX))) == 0 &&
                              cluster->faults_on;
         number++) {
        bool is_deep = transactions_below(DEEP_ONE_IN) == 0;
        /* A compound literal would be too large for this fiber's stack. */
        memset(pipeline, 0, sizeof(*pipeline));
        pipeline->cluster = cluster;
        pipeline->number = number;
        pipeline->count = 2 + transactions_below((is_deep ? LENGTH_MAX : USUAL_LENGTH_MAX) - 1);
        if (!is_deep && transactions_below(4) == 0)
            pipeline->padding_bytes = PADDING_BYTES;
        if (!(pipeline->client = transactions_connect(cluster, 0)))
            continue;
        run_pipeline(pipeline);
        kv_reply_deinit(&pipeline->reply);
        kv_client_close(pipeline->client);
        if (pipeline->subscriber)
            kv_client_close(pipeline->subscriber);
    }
    mem_free(pipeline);
}
