/* SPDX-License-Identifier: Apache-2.0 */
/* Clients that read and write through random nodes, and the check of what they saw. */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "app/kit/chaos.h"
#include "base/mem.h"
#include "db/redis/client.h"

#define CLIENT_COUNT 12
#define KEYS_PER_ROUND 24 /* of strings, and as many of numbers */

struct client {
    struct chaos *chaos;
    struct prng prng;
    uint32_t number;
    uint32_t process; /* a new one after each unknown outcome */
    uint64_t made;
    struct kv_client *connection;
};

struct action {
    enum skein_linear_kind kind;
    char key[32], arg[48];
    uint32_t argc;
    const char *argv[4];
};

static struct skein_linear_value
text_value(const char *text)
{
    return (struct skein_linear_value){text, strlen(text)};
}

static void
random_action(struct client *client, struct action *out)
{
    static const struct {
        enum skein_linear_kind kind;
        const char *verb, *option;
        bool has_arg, number_key;
    } rows[] = {
        {SKEIN_LINEAR_WRITE, "SET", NULL, true, false},
        {SKEIN_LINEAR_READ, "GET", NULL, false, false},
        {SKEIN_LINEAR_READ, "GET", NULL, false, false},
        {SKEIN_LINEAR_APPEND, "APPEND", NULL, true, false},
        {SKEIN_LINEAR_WRITE_NEW, "SET", "NX", true, false},
        {SKEIN_LINEAR_WRITE_OLD, "SET", "XX", true, false},
        {SKEIN_LINEAR_DELETE, "DEL", NULL, false, false},
        {SKEIN_LINEAR_ADD, "INCRBY", NULL, true, true},
        {SKEIN_LINEAR_READ, "GET", NULL, false, true},
        {SKEIN_LINEAR_WRITE, "SET", NULL, true, false},
    };
    uint64_t row = prng_below(&client->prng, BASE_COUNT_OF(rows));
    out->kind = rows[row].kind;
    snprintf(out->key, sizeof(out->key), "%c-%u-%" PRIu64, rows[row].number_key ? 'n' : 's',
             client->chaos->history.round, prng_below(&client->prng, KEYS_PER_ROUND));
    if (rows[row].number_key)
        snprintf(out->arg, sizeof(out->arg), "%" PRIu64, 1 + prng_below(&client->prng, 9));
    else
        snprintf(out->arg, sizeof(out->arg), "<%u.%" PRIu64 ">", client->number, client->made++);
    out->argc = 0;
    out->argv[out->argc++] = rows[row].verb;
    out->argv[out->argc++] = out->key;
    if (rows[row].has_arg)
        out->argv[out->argc++] = out->arg;
    if (rows[row].option)
        out->argv[out->argc++] = rows[row].option;
}

/* What a reply says about the operation, in the terms of the history. */
static void
record_reply(struct chaos_history *history, size_t op, const struct action *action,
             const struct kv_reply *reply)
{
    uint64_t now = skein_now_ns();
    char number[24];
    struct skein_linear_value seen = SKEIN_LINEAR_ABSENT;
    bool has_observed = true;
    switch (reply->type) {
    case KV_REPLY_ERROR:
        if (reply->text.count >= 7 && memcmp(reply->text.data, "UNKNOWN", 7) == 0) {
            history->unknown_count++;
            skein_linear_unknown(history->linear, op);
        } else {
            history->failed_count++;
            skein_linear_fail(history->linear, op);
        }
        return;
    case KV_REPLY_SIMPLE: /* +OK */
        has_observed =
            action->kind == SKEIN_LINEAR_WRITE_NEW || action->kind == SKEIN_LINEAR_WRITE_OLD;
        if (action->kind == SKEIN_LINEAR_WRITE_OLD)
            seen = text_value("");
        break;
    case KV_REPLY_NULL: /* an absent key, or SET NX / XX refused */
        if (action->kind == SKEIN_LINEAR_WRITE_NEW)
            seen = text_value("");
        break;
    case KV_REPLY_INTEGER:
        snprintf(number, sizeof(number), "%" PRId64, reply->integer);
        seen = text_value(number);
        break;
    case KV_REPLY_BULK:
        seen = (struct skein_linear_value){reply->text.data, reply->text.count};
        break;
    case KV_REPLY_ARRAY:
        has_observed = false;
        break;
    }
    history->ok_count++;
    skein_linear_ok(history->linear, op, has_observed, seen, now);
}

static void
disconnect(struct client *client)
{
    if (client->connection)
        kv_client_close(client->connection);
    client->connection = NULL;
}

/* Returns whether @action was acknowledged. */
static bool
perform(struct client *client, const struct action *action)
{
    struct chaos *chaos = client->chaos;
    struct chaos_history *history = &chaos->history;
    if (!client->connection) {
        struct skein_addr addr = chaos_node_addr(
            chaos, (uint32_t)prng_range(&client->prng, 1, chaos->options.node_count));
        if (kv_client_connect(&client->connection, &addr, skein_deadline_in(SECOND_NS)) < 0) {
            client->connection = NULL;
            return false;
        }
    }
    uint64_t begun_ns = skein_now_ns();
    size_t op =
        skein_linear_call(history->linear, client->process, action->kind, text_value(action->key),
                          text_value(action->arg), SKEIN_LINEAR_ABSENT, begun_ns);
    struct kv_reply reply = {0};
    uint64_t deadline_ns = skein_deadline_in((chaos->stopping ? 6 : 1) * SECOND_NS);
    int rc = kv_client_call(client->connection, &reply, deadline_ns, action->argc, action->argv);
    bool ok = rc == 0 && reply.type != KV_REPLY_ERROR;
    if (rc == 0) {
        record_reply(history, op, action, &reply);
    } else {
        history->unknown_count++;
        skein_linear_unknown(history->linear, op);
    }
    kv_reply_deinit(&reply);
    if (!ok)
        client->process = history->next_process++;
    /* Half of the refused clients stay, to see what a deposed leader goes on to say. */
    if (rc < 0 || (!ok && prng_chance(&client->prng, 1, 2)))
        disconnect(client);
    if (ok && action->kind != SKEIN_LINEAR_READ && begun_ns >= history->mark_ns &&
        history->written_ns == 0) {
        history->written_ns = skein_now_ns();
        skein_wake_all(&history->written);
    }
    return ok;
}

static void
run_client(void *arg)
{
    struct client *client = arg;
    while (!client->chaos->stopping && !skein_cancelled()) {
        struct action action;
        random_action(client, &action);
        bool ok = perform(client, &action);
        skein_sleep(skein_deadline_in(ok ? prng_below(&client->prng, 4 * MS_NS) : 20 * MS_NS));
    }
    disconnect(client);
    mem_free(client);
}

void
chaos_history_start(struct chaos *chaos)
{
    chaos->history.linear = skein_linear_open(0);
    skein_waitq_init(&chaos->history.written);
    for (uint32_t i = 0; i < CLIENT_COUNT; i++) {
        struct client *client = mem_alloc(sizeof(*client));
        *client = (struct client){chaos, .number = i, .process = chaos->history.next_process++};
        prng_init(&client->prng, prng_next(&chaos->prng));
        chaos_spawn(chaos, run_client, client);
    }
}

void
chaos_history_mark(struct chaos *chaos)
{
    chaos->history.mark_ns = skein_now_ns();
    chaos->history.written_ns = 0;
}

int
chaos_history_await_write(struct chaos *chaos, char *message)
{
    struct chaos_history *history = &chaos->history;
    uint64_t limit_ns = chaos->options.serve_within_ns;
    while (history->written_ns == 0)
        if (skein_wait(&history->written, history->mark_ns + limit_ns) < 0)
            return CHAOS_FAIL(-SKEIN_ETIMEDOUT, message,
                              "no write was acknowledged within %" PRIu64 " ms", limit_ns / MS_NS);
    return 0;
}

/* A write that was lost shows only if its key is read again. */
static bool
read_every_key(struct chaos *chaos)
{
    struct client client = {chaos, chaos->prng, .process = chaos->history.next_process++};
    bool ok = true;
    for (uint32_t round = 0; ok && round <= chaos->history.round; round++)
        for (uint32_t k = 0; ok && k < 2 * KEYS_PER_ROUND; k++) {
            struct action action = {SKEIN_LINEAR_READ, .argc = 2, .argv = {"GET", action.key}};
            snprintf(action.key, sizeof(action.key), "%c-%u-%u", k & 1 ? 'n' : 's', round, k / 2);
            uint64_t deadline_ns = skein_deadline_in(CHAOS_PATIENCE_NS);
            while (!(ok = perform(&client, &action)) && skein_now_ns() < deadline_ns &&
                   skein_sleep(skein_deadline_in(100 * MS_NS)) == 0)
                ;
        }
    disconnect(&client);
    return ok;
}

static bool
save(const struct chaos *chaos, const char *path)
{
    FILE *file = fopen(path, "we");
    if (file)
        skein_linear_write(chaos->history.linear, file);
    return file && (ferror(file) | fclose(file)) == 0;
}

int
chaos_history_check(struct chaos *chaos, char *message)
{
    const struct chaos_history *history = &chaos->history;
    const char *path = chaos->options.history_path;
    if (!read_every_key(chaos))
        return CHAOS_FAIL(-SKEIN_ETIMEDOUT, message, "the final read of all keys failed");
    if (path && !save(chaos, path))
        return CHAOS_FAIL(-EIO, message, "%s: %s", path, strerror(errno));
    struct skein_linear_options options = {.step_count_max = 100000000, .explain = true};
    struct skein_linear_result result;
    enum skein_linear_verdict verdict = skein_linear_check(history->linear, &options, &result);
    char *text = NULL;
    size_t count = 0;
    FILE *explanation = verdict == SKEIN_LINEAR_OK ? NULL : open_memstream(&text, &count);
    if (explanation) {
        skein_linear_print(history->linear, &options, &result, explanation);
        fclose(explanation);
        skein_report_attach(chaos->report, "history", text, count);
    }
    free(text);
    skein_linear_result_deinit(&result);
    snprintf(message, CHAOS_MESSAGE_BYTES,
             "%s; %" PRIu64 " operations acknowledged, %" PRIu64 " refused, %" PRIu64 " unknown",
             verdict == SKEIN_LINEAR_OK          ? "linearizable"
             : verdict == SKEIN_LINEAR_VIOLATION ? "NOT linearizable"
                                                 : "undecided",
             history->ok_count, history->failed_count, history->unknown_count);
    return verdict == SKEIN_LINEAR_OK ? 0 : -SKEIN_ECORRUPT;
}
