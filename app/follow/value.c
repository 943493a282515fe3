/* SPDX-License-Identifier: Apache-2.0 */
/* Reading keys through ordinary commands, in parts, and reducing each reply to a digest at once. A
 * digest does not depend on where the parts end. DUMP would be shorter, but its bytes depend on the
 * encoding, and it would share the import's code with what it is to check. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <xxhash.h>

#include "app/follow/follow.h"
#include "kv/machine/types/stream_idempotence.h"
#include "skein/shard.h"

#define HYPERLOGLOG_HEAD_BYTES 16
/* The elements in a part, unless the cluster finds that reply too large. */
#define PART_ELEMENTS 1024u
/* The elements of a string are blocks of this size. */
#define BLOCK_BYTES ((size_t)1024)
/* The limits of one HPEXPIRETIME, and roughly of a pipeline of them. */
#define ASKED_FIELDS_MAX 1024u
#define ASKED_BYTES_MAX ((size_t)256 << 10)

/* Each field has a digest of its own, because it may expire before the other side is read, and
 * a scan may repeat it. The members of a set are fields without names. */
struct follow_hash_field {
    uint64_t digest;
    int64_t expiry_ms;
    size_t name_at, name_bytes; /* in follow_value.field_names */
};

struct reading {
    struct follow *follow;
    struct follow_source *side;
    const struct follow_source *source; /* of the keys, whichever side is read */
};

/* How far one key has been read. */
struct progress {
    uint64_t done_count, part_count; /* of elements */
    char cursor[48];                 /* of a scan, or the next id of a stream; "" at first */
    uint64_t pending_count;          /* the most that a stream's group is known to have */
    bool is_done;
};

/* ---- digests ---- */

static uint64_t
add_number(uint64_t digest, uint64_t number)
{
    const uint64_t both[] = {digest, number};
    return XXH3_64bits(both, sizeof both);
}

static uint64_t
add_reply(uint64_t digest, const struct kv_reply *reply)
{
    if (reply->type == KV_REPLY_INTEGER)
        return add_number(digest, (uint64_t)reply->integer);
    if (reply->type != KV_REPLY_ARRAY)
        return add_number(digest, XXH3_64bits(reply->text.data, reply->text.count));
    for (size_t i = 0; i < reply->element_count; i++)
        digest = add_reply(digest, &reply->elements[i]);
    return add_number(digest, reply->element_count);
}

static void
advance(struct progress *progress, uint64_t count)
{
    progress->done_count += count;
    progress->is_done = count < progress->part_count;
}

static void
digest_list(const struct reading *reading, const struct kv_reply *reply, struct follow_value *value,
            struct progress *progress)
{
    for (size_t i = 0; i < reply->element_count; i++)
        value->digest = add_reply(value->digest, &reply->elements[i]);
    advance(progress, reply->element_count);
}

/* Redis caches a HyperLogLog's count in the second half of its head, and Skein does not. */
static void
digest_string(const struct reading *reading, const struct kv_reply *reply,
              struct follow_value *value, struct progress *progress)
{
    const struct bytes text = reply->text;
    size_t at = 0;
    if (progress->done_count == 0 && text.count >= HYPERLOGLOG_HEAD_BYTES &&
        memcmp(text.data, "HYLL", 4) == 0 && wire_load(text.data + 4, 4) <= 1) {
        value->digest = wire_load(text.data, 8);
        at = HYPERLOGLOG_HEAD_BYTES;
    }
    for (size_t end = BLOCK_BYTES; at < text.count; at = end, end += BLOCK_BYTES) {
        size_t count = (end < text.count ? end : text.count) - at;
        value->digest = add_number(value->digest, XXH3_64bits(text.data + at, count));
    }
    advance(progress, text.count / BLOCK_BYTES);
}

static void
add_field(struct follow_value *value, uint64_t digest, struct kv_arg name)
{
    mem_grow(&value->fields, &value->field_capacity, value->field_count, sizeof *value->fields);
    value->fields[value->field_count++] =
        (struct follow_hash_field){digest, FOLLOW_PERSISTENT, value->field_names.count, name.count};
    wire_put_raw(&value->field_names, name.data, name.count);
}

static int
compare_fields(const void *a, const void *b)
{
    const struct follow_hash_field *first = a, *second = b;
    return (first->digest > second->digest) - (first->digest < second->digest);
}

/* Takes the next cursor, and after the last part removes the fields that were repeated. */
static void
advance_scan(const struct kv_reply *reply, struct follow_value *value, struct progress *progress)
{
    char text[256];
    snprintf(progress->cursor, sizeof progress->cursor, "%.47s",
             follow_quote(follow_text_of(&reply->elements[0]), text));
    progress->is_done = strcmp(text, "0") == 0;
    if (!progress->is_done || value->field_count == 0)
        return;
    qsort(value->fields, value->field_count, sizeof *value->fields, compare_fields);
    size_t kept = 1;
    for (size_t i = 1; i < value->field_count; i++)
        if (value->fields[i].digest != value->fields[kept - 1].digest)
            value->fields[kept++] = value->fields[i];
    value->field_count = kept;
}

static void
digest_set(const struct reading *reading, const struct kv_reply *reply, struct follow_value *value,
           struct progress *progress)
{
    const struct kv_reply *members = &reply->elements[1];
    for (size_t i = 0; i < members->element_count; i++)
        add_field(value, add_reply(0, &members->elements[i]), kv_arg_of(""));
    advance_scan(reply, value, progress);
}

static void
digest_hash(const struct reading *reading, const struct kv_reply *reply, struct follow_value *value,
            struct progress *progress)
{
    const struct kv_reply *pairs = &reply->elements[1];
    for (size_t i = 0; i + 1 < pairs->element_count; i += 2) {
        const struct kv_reply *name = &pairs->elements[i];
        add_field(value, add_reply(add_reply(0, name), name + 1), follow_text_of(name));
    }
    wire_put_u8(&value->field_names, 0); /* so that even an empty name has an address */
    advance_scan(reply, value, progress);
}

/* Versions print the same score with different digits, and some encodings drop the sign of zero. */
static void
digest_sorted_set(const struct reading *reading, const struct kv_reply *reply,
                  struct follow_value *value, struct progress *progress)
{
    for (size_t i = 0; i + 1 < reply->element_count; i += 2) {
        char text[256];
        double score = strtod(follow_quote(follow_text_of(&reply->elements[i + 1]), text), NULL);
        uint64_t bits = 0;
        if (score != 0)
            memcpy(&bits, &score, sizeof bits);
        value->digest = add_number(add_reply(value->digest, &reply->elements[i]), bits);
    }
    advance(progress, reply->element_count / 2);
}

/* The times at which consumers were last seen are left out, because every read changes them. */
static uint64_t
add_group(uint64_t digest, const struct kv_reply *group, bool has_counters)
{
    const struct kv_reply *consumers = follow_field(group, "consumers");
    digest = add_reply(digest, follow_field(group, "name"));
    digest = add_reply(digest, follow_field(group, "last-delivered-id"));
    digest = add_reply(digest, follow_field(group, "pending"));
    if (has_counters)
        digest = add_reply(digest, follow_field(group, "entries-read"));
    for (size_t i = 0; i < consumers->element_count; i++)
        digest = add_reply(digest, follow_field(&consumers->elements[i], "name"));
    return add_number(digest, consumers->element_count);
}

/* A server may leave out a setting that has its default. */
static uint64_t
add_setting(uint64_t digest, const struct kv_reply *setting, uint64_t fallback)
{
    return add_number(digest, setting->integer > 0 ? (uint64_t)setting->integer : fallback);
}

/* Only XINFO STREAM FULL gives the times of pending entries, and it has no cursor. So it is asked
 * again if its COUNT has left some out. */
static void
digest_stream_head(const struct reading *reading, const struct kv_reply *reply,
                   struct follow_value *value, struct progress *progress)
{
    const struct kv_reply *groups = follow_field(reply, "groups");
    bool has_counters = !reading->source->is_legacy;
    uint64_t pending_count = 0;
    uint64_t digest = add_reply(0, follow_field(reply, "last-generated-id"));
    /* The records of XADD IDMP cannot be listed, and their number changes as they expire. */
    digest = add_setting(digest, follow_field(reply, "idmp-duration"), STREAM_IDMP_DURATION_S);
    digest = add_setting(digest, follow_field(reply, "idmp-maxsize"), STREAM_IDMP_RECORDS);
    if (has_counters) {
        digest = add_reply(digest, follow_field(reply, "entries-added"));
        digest = add_reply(digest, follow_field(reply, "max-deleted-entry-id"));
    }
    for (size_t i = 0; i < groups->element_count; i++) {
        digest = add_group(digest, &groups->elements[i], has_counters);
        uint64_t count = (uint64_t)follow_field(&groups->elements[i], "pel-count")->integer;
        pending_count = count > pending_count ? count : pending_count;
    }
    value->digest = digest;
    value->has_pending = pending_count > 0;
    /* If they have grown since the first question, the key was written and its verdict is void. */
    if (pending_count == 0 || progress->pending_count > 0)
        strcpy(progress->cursor, "-");
    progress->pending_count = pending_count;
}

static void
digest_stream(const struct reading *reading, const struct kv_reply *reply,
              struct follow_value *value, struct progress *progress)
{
    if (!*progress->cursor) {
        digest_stream_head(reading, reply, value, progress);
        return;
    }
    digest_list(reading, reply, value, progress);
    if (progress->is_done)
        return;
    /* Redis 6.0 has no exclusive ranges, so the next id is computed. */
    const struct kv_reply *last = &reply->elements[reply->element_count - 1];
    char text[256] = "", *rest;
    if (last->element_count > 0)
        follow_quote(follow_text_of(&last->elements[0]), text);
    struct stream_id id = {.ms = strtoull(text, &rest, 10)};
    id.seq = strtoull(rest + (*rest == '-'), NULL, 10);
    progress->is_done = !kv_stream_id_step(&id, true);
    snprintf(progress->cursor, sizeof progress->cursor, "%" PRIu64 "-%" PRIu64, id.ms, id.seq);
}

static const struct follow_type {
    const char *name, *command;
    enum { BY_BYTE, BY_RANK, BY_SCAN, BY_ID } paging;
    void (*digest)(const struct reading *reading, const struct kv_reply *reply,
                   struct follow_value *value, struct progress *progress);
    const char *option;
} types[] = {
    {"string", "GETRANGE", BY_BYTE, digest_string},
    {"list", "LRANGE", BY_RANK, digest_list},
    {"set", "SSCAN", BY_SCAN, digest_set},
    {"hash", "HSCAN", BY_SCAN, digest_hash},
    {"zset", "ZRANGE", BY_RANK, digest_sorted_set, "WITHSCORES"},
    {"stream", "XRANGE", BY_ID, digest_stream},
};

/* ---- reading ---- */

bool
follow_is_exact(const struct follow *follow, const struct follow_source *source)
{
    return !source->is_legacy &&
           llabs(source->clock_ahead_ms - follow->target.clock_ahead_ms) <= FOLLOW_CLOCK_SLACK_MS;
}

static int
take_type(const struct reading *reading, const struct follow_key *key, struct follow_value *value)
{
    struct kv_reply reply;
    int rc = follow_expect(reading->follow, reading->side, "TYPE", &reply);
    for (size_t i = 0; rc == 0 && i < BASE_COUNT_OF(types); i++)
        if (follow_is(follow_text_of(&reply), types[i].name))
            value->type = &types[i];
    if (rc == 0 && !value->type && !follow_is(follow_text_of(&reply), "none"))
        rc = follow_check_type(reading->follow, key, follow_text_of(&reply));
    kv_reply_deinit(&reply);
    return rc;
}

static int
read_types(const struct reading *reading, const struct follow_key *keys,
           struct follow_value *values, uint32_t count)
{
    struct follow *follow = reading->follow;
    bool is_exact = follow_is_exact(follow, reading->source);
    const char *ask_expiry = is_exact ? "PEXPIRETIME" : "PTTL";
    /* The durations of both sides become times on the source's clock. */
    int64_t now_ms = (int64_t)(skein_wall_ns() / 1000000) + reading->source->clock_ahead_ms;
    for (uint32_t i = 0; i < count; i++) {
        follow_send(follow, reading->side, (const char *[]){"TYPE", FOLLOW_KEY, NULL},
                    keys[i].name);
        follow_send(follow, reading->side, (const char *[]){ask_expiry, FOLLOW_KEY, NULL},
                    keys[i].name);
    }
    for (uint32_t i = 0; i < count; i++) {
        struct kv_reply reply;
        int rc = take_type(reading, &keys[i], &values[i]);
        if (rc < 0 || (rc = follow_expect(follow, reading->side, ask_expiry, &reply)) < 0)
            return rc;
        values[i].expiry_ms = reply.integer;
        if (!is_exact && reply.integer >= 0 &&
            __builtin_add_overflow(reply.integer, now_ms, &values[i].expiry_ms))
            values[i].expiry_ms = INT64_MAX;
        kv_reply_deinit(&reply);
    }
    return 0;
}

static void
ask_part(const struct reading *reading, struct kv_arg key, const struct follow_type *type,
         const struct progress *progress)
{
    struct follow *follow = reading->follow;
    const char *cursor = *progress->cursor ? progress->cursor : "0";
    uint64_t unit = type->paging == BY_BYTE ? BLOCK_BYTES : 1;
    char first[24], last[24], count[24];
    snprintf(count, sizeof count, "%" PRIu64, progress->part_count);
    if (type->paging == BY_SCAN) {
        const char *words[] = {type->command, FOLLOW_KEY, cursor, "COUNT", count, NULL};
        follow_send(follow, reading->side, words, key);
    } else if (type->paging == BY_ID && *progress->cursor) {
        const char *words[] = {type->command, FOLLOW_KEY, cursor, "+", "COUNT", count, NULL};
        follow_send(follow, reading->side, words, key);
    } else if (type->paging == BY_ID) {
        /* COUNT 0 would ask for everything. */
        snprintf(count, sizeof count, "%" PRIu64, progress->pending_count + 1);
        const char *words[] = {"XINFO", "STREAM", FOLLOW_KEY, "FULL", "COUNT", count, NULL};
        follow_send(follow, reading->side, words, key);
    } else {
        snprintf(first, sizeof first, "%" PRIu64, progress->done_count * unit);
        snprintf(last, sizeof last, "%" PRIu64,
                 (progress->done_count + progress->part_count) * unit - 1);
        const char *words[] = {type->command, FOLLOW_KEY, first, last, type->option, NULL};
        follow_send(follow, reading->side, words, key);
    }
}

/* A key may be deleted or replaced after its type was read. It then counts as absent. */
static int
take_part(const struct reading *reading, const struct follow_key *key, struct follow_value *value,
          struct progress *progress)
{
    struct follow *follow = reading->follow;
    struct kv_reply reply;
    char name[256];
    bool is_head = value->type->paging == BY_ID && !*progress->cursor;
    int rc = follow_receive(follow, reading->side, &reply);
    if (reply.type == KV_REPLY_NULL || follow_begins(&reply, "WRONGTYPE") ||
        follow_begins(&reply, "ERR no such key"))
        value->type = NULL;
    else if (follow_begins(&reply, "ERR reply is larger") && progress->part_count > 1)
        progress->part_count /= 4;
    else if (reply.type == KV_REPLY_ERROR)
        rc =
            follow_refused(follow, reading->side, is_head ? "XINFO" : value->type->command, &reply);
    else if (rc == 0 && value->type->paging == BY_SCAN && reply.element_count != 2)
        rc = follow_fail(follow, -SKEIN_EPROTO, "the reply to %s is malformed",
                         value->type->command);
    else if (rc == 0)
        value->type->digest(reading, &reply, value, progress);
    kv_reply_deinit(&reply);
    if (rc < 0 && rc != -SKEIN_EAGAIN)
        follow_fail(follow, rc, "the key \"%s\" cannot be compared; %s",
                    follow_quote(key->name, name), follow->why);
    return rc;
}

/* Each pipeline has the next part of every key that has more. */
static int
read_contents(const struct reading *reading, const struct follow_key *keys,
              struct follow_value *values, uint32_t count)
{
    struct progress *progress = mem_alloc(count * sizeof *progress);
    int rc = 0;
    for (uint32_t i = 0; i < count; i++)
        progress[i] = (struct progress){.part_count = PART_ELEMENTS};
    for (bool has_asked = true; rc == 0 && has_asked;) {
        has_asked = false;
        for (uint32_t i = 0; i < count; i++) {
            if (!values[i].type || progress[i].is_done)
                continue;
            ask_part(reading, keys[i].name, values[i].type, &progress[i]);
            has_asked = true;
        }
        for (uint32_t i = 0; rc == 0 && i < count; i++)
            if (values[i].type && !progress[i].is_done)
                rc = take_part(reading, &keys[i], &values[i], &progress[i]);
    }
    mem_free(progress);
    return rc;
}

/* The HPEXPIRETIME commands that await their replies. */
struct asked {
    struct {
        struct follow_hash_field *fields;
        size_t count;
    } commands[ASKED_FIELDS_MAX];
    size_t command_count, field_count, bytes;
    struct kv_arg argv[4 + ASKED_FIELDS_MAX];
};

static bool
is_full(const struct asked *asked)
{
    return asked->field_count == ASKED_FIELDS_MAX || asked->bytes >= ASKED_BYTES_MAX;
}

/* **Returns** how many fields, from number @first on, it has asked for. */
static size_t
ask_fields(const struct reading *reading, struct asked *asked, struct kv_arg key,
           struct follow_value *value, size_t first)
{
    size_t count = 0;
    char text[24];
    for (; first + count < value->field_count && !is_full(asked); count++) {
        const struct follow_hash_field *field = &value->fields[first + count];
        asked->argv[4 + count] =
            (struct kv_arg){value->field_names.data + field->name_at, field->name_bytes};
        asked->field_count++;
        asked->bytes += field->name_bytes;
    }
    snprintf(text, sizeof text, "%zu", count);
    asked->argv[0] = kv_arg_of("HPEXPIRETIME");
    asked->argv[1] = key;
    asked->argv[2] = kv_arg_of("FIELDS");
    asked->argv[3] = kv_arg_of(text);
    kv_client_send(reading->side ? reading->side->client : reading->follow->target.client,
                   asked->argv, (uint32_t)(4 + count));
    asked->commands[asked->command_count].fields = &value->fields[first];
    asked->commands[asked->command_count++].count = count;
    return count;
}

static int
take_fields(const struct reading *reading, struct asked *asked)
{
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < asked->command_count; i++) {
        struct kv_reply reply;
        rc = follow_receive(reading->follow, reading->side, &reply);
        if (reply.type == KV_REPLY_ERROR && !follow_begins(&reply, "WRONGTYPE"))
            rc = follow_refused(reading->follow, reading->side, "HPEXPIRETIME", &reply);
        for (size_t f = 0; f < asked->commands[i].count; f++)
            asked->commands[i].fields[f].expiry_ms =
                f < reply.element_count ? reply.elements[f].integer : FOLLOW_ABSENT;
        kv_reply_deinit(&reply);
    }
    asked->command_count = asked->field_count = asked->bytes = 0;
    return rc;
}

static int
read_field_expiries(const struct reading *reading, const struct follow_key *keys,
                    struct follow_value *values, uint32_t count)
{
    struct asked *asked = mem_zalloc(sizeof *asked);
    int rc = 0;
    for (uint32_t i = 0; i < count; i++) {
        if (!values[i].type || values[i].type->digest != digest_hash)
            continue;
        for (size_t first = 0; rc == 0 && first < values[i].field_count;) {
            first += ask_fields(reading, asked, keys[i].name, &values[i], first);
            if (is_full(asked))
                rc = take_fields(reading, asked);
        }
        wire_writer_deinit(&values[i].field_names);
    }
    if (rc == 0)
        rc = take_fields(reading, asked);
    mem_free(asked);
    return rc;
}

int
follow_values_read(struct follow *follow, struct follow_source *side, const struct follow_key *keys,
                   struct follow_value *values, uint32_t count)
{
    const struct reading reading = {follow, side, keys[0].source};
    for (uint32_t i = 0; i < count; i++)
        follow_value_deinit(&values[i]);
    int rc = follow_select(follow, side, keys[0].db);
    if (rc <= 0 || (rc = read_types(&reading, keys, values, count)) < 0)
        return rc;
    rc = read_contents(&reading, keys, values, count);
    if (rc == 0 && (!side || side->has_field_expiry))
        rc = read_field_expiries(&reading, keys, values, count);
    return rc;
}

void
follow_value_deinit(struct follow_value *value)
{
    mem_free(value->fields);
    wire_writer_deinit(&value->field_names);
    *value = (struct follow_value){0};
}

/* ---- comparing ---- */

static bool
outlives(int64_t expiry_ms, int64_t horizon_ms)
{
    return expiry_ms == FOLLOW_PERSISTENT || expiry_ms > horizon_ms;
}

/* **Returns** false if nothing of @value is left at @horizon_ms. */
static bool
digest_at(const struct follow_value *value, int64_t horizon_ms, uint64_t *out_digest)
{
    size_t left_count = 0;
    *out_digest = value->digest;
    if (!value->type || !outlives(value->expiry_ms, horizon_ms))
        return false;
    for (size_t i = 0; i < value->field_count; i++) {
        const struct follow_hash_field *field = &value->fields[i];
        if (!outlives(field->expiry_ms, horizon_ms))
            continue;
        *out_digest += add_number(field->digest, (uint64_t)field->expiry_ms);
        left_count++;
    }
    return left_count > 0 || value->type->digest != digest_hash;
}

bool
follow_values_equal(const struct follow_value *a, const struct follow_value *b, int64_t horizon_ms,
                    int64_t slack_ms)
{
    uint64_t digest_a, digest_b;
    bool has_a = digest_at(a, horizon_ms, &digest_a), has_b = digest_at(b, horizon_ms, &digest_b);
    if (!has_a && !has_b)
        return true;
    if (!has_a || !has_b)
        return !outlives(has_a ? a->expiry_ms : b->expiry_ms, horizon_ms + slack_ms);
    if (a->type != b->type || digest_a != digest_b)
        return false;
    if (a->expiry_ms == FOLLOW_PERSISTENT || b->expiry_ms == FOLLOW_PERSISTENT)
        return a->expiry_ms == b->expiry_ms;
    return llabs(a->expiry_ms - b->expiry_ms) <= slack_ms;
}
