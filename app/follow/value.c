/* SPDX-License-Identifier: Apache-2.0 */
/* Reading keys through ordinary commands, and reducing each reply to a digest at once, so that only
 * one value is in memory. DUMP would be shorter, but its bytes depend on the encoding, and it would
 * share the import's code with what it is to check. */
#include <stdio.h>
#include <stdlib.h>
#include <xxhash.h>

#include "app/follow/follow.h"
#include "skein/shard.h"

#define HYPERLOGLOG_HEAD_BYTES 16
/* The limits of one HPEXPIRETIME, and roughly of a pipeline of them. */
#define ASKED_FIELDS_MAX 1024u
#define ASKED_BYTES_MAX ((size_t)256 << 10)

/* Each field has a digest of its own, because it may expire before the other side is read. */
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
digest_list(const struct reading *reading, const struct kv_reply *reply, struct follow_value *value)
{
    value->digest = add_reply(0, reply);
}

/* Redis caches a HyperLogLog's count in the second half of its head, and Skein does not. */
static void
digest_string(const struct reading *reading, const struct kv_reply *reply,
              struct follow_value *value)
{
    const struct bytes text = reply->text;
    const size_t head = HYPERLOGLOG_HEAD_BYTES;
    if (text.count >= head && memcmp(text.data, "HYLL", 4) == 0 && wire_load(text.data + 4, 4) <= 1)
        value->digest =
            add_number(wire_load(text.data, 8), XXH3_64bits(text.data + head, text.count - head));
    else
        value->digest = add_reply(0, reply);
}

/* A sum does not depend on the order of the members. */
static void
digest_set(const struct reading *reading, const struct kv_reply *reply, struct follow_value *value)
{
    for (size_t i = 0; i < reply->element_count; i++)
        value->digest += add_reply(0, &reply->elements[i]);
}

static void
digest_hash(const struct reading *reading, const struct kv_reply *reply, struct follow_value *value)
{
    value->field_count = reply->element_count / 2;
    value->fields = mem_alloc(value->field_count * sizeof *value->fields);
    for (size_t i = 0; i < value->field_count; i++) {
        const struct kv_reply *name = &reply->elements[2 * i];
        value->fields[i] =
            (struct follow_hash_field){add_reply(add_reply(0, name), name + 1), FOLLOW_PERSISTENT,
                                       value->field_names.count, name->text.count};
        wire_put_raw(&value->field_names, name->text.data, name->text.count);
    }
    wire_put_u8(&value->field_names, 0); /* so that even an empty name has an address */
}

/* Versions print the same score with different digits, and some encodings drop the sign of zero. */
static void
digest_sorted_set(const struct reading *reading, const struct kv_reply *reply,
                  struct follow_value *value)
{
    for (size_t i = 0; i + 1 < reply->element_count; i += 2) {
        char text[256];
        double score = strtod(follow_quote(follow_text_of(&reply->elements[i + 1]), text), NULL);
        uint64_t bits = 0;
        if (score != 0)
            memcpy(&bits, &score, sizeof bits);
        value->digest = add_number(add_reply(value->digest, &reply->elements[i]), bits);
    }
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

static void
digest_stream(const struct reading *reading, const struct kv_reply *reply,
              struct follow_value *value)
{
    const struct kv_reply *groups = follow_field(reply, "groups");
    bool has_counters = !reading->source->is_legacy;
    uint64_t digest = add_reply(0, follow_field(reply, "entries"));
    digest = add_reply(digest, follow_field(reply, "last-generated-id"));
    /* Skein cannot keep the producers of XADD IDMP, so a stream that has any must differ. */
    digest = add_number(digest, (uint64_t)follow_field(reply, "pids-tracked")->integer);
    if (has_counters) {
        digest = add_reply(digest, follow_field(reply, "entries-added"));
        digest = add_reply(digest, follow_field(reply, "max-deleted-entry-id"));
    }
    for (size_t i = 0; i < groups->element_count; i++) {
        digest = add_group(digest, &groups->elements[i], has_counters);
        value->has_pending |= follow_field(&groups->elements[i], "pending")->element_count > 0;
    }
    value->digest = digest;
}

static const struct follow_type {
    const char *name;
    const char *words[7];
    void (*digest)(const struct reading *reading, const struct kv_reply *reply,
                   struct follow_value *value);
} types[] = {
    {"string", {"GET", FOLLOW_KEY}, digest_string},
    {"list", {"LRANGE", FOLLOW_KEY, "0", "-1"}, digest_list},
    {"set", {"SMEMBERS", FOLLOW_KEY}, digest_set},
    {"hash", {"HGETALL", FOLLOW_KEY}, digest_hash},
    {"zset", {"ZRANGE", FOLLOW_KEY, "0", "-1", "WITHSCORES"}, digest_sorted_set},
    {"stream", {"XINFO", "STREAM", FOLLOW_KEY, "FULL", "COUNT", "0"}, digest_stream},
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
    char name[256], type[256];
    int rc = follow_expect(reading->follow, reading->side, "TYPE", &reply);
    for (size_t i = 0; rc == 0 && i < BASE_COUNT_OF(types); i++)
        if (follow_is(follow_text_of(&reply), types[i].name))
            value->type = &types[i];
    if (rc == 0 && !value->type && !follow_is(follow_text_of(&reply), "none"))
        rc = follow_fail(reading->follow, -SKEIN_EFORMAT,
                         "the key \"%s\" has the type %s, which Skein lacks",
                         follow_quote(key->name, name), follow_quote(follow_text_of(&reply), type));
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

/* A key may be deleted or replaced after its type was read. It then counts as absent. */
static int
take_content(const struct reading *reading, const struct follow_key *key,
             struct follow_value *value)
{
    struct follow *follow = reading->follow;
    struct kv_reply reply;
    char name[256];
    int rc = follow_receive(follow, reading->side, &reply);
    if (reply.type == KV_REPLY_NULL || follow_begins(&reply, "WRONGTYPE") ||
        follow_begins(&reply, "ERR no such key"))
        value->type = NULL;
    else if (reply.type == KV_REPLY_ERROR)
        rc = follow_refused(follow, reading->side, value->type->words[0], &reply);
    else if (rc == 0)
        value->type->digest(reading, &reply, value);
    kv_reply_deinit(&reply);
    if (rc < 0 && rc != -SKEIN_EAGAIN)
        follow_fail(follow, rc, "the key \"%s\" cannot be compared; %s",
                    follow_quote(key->name, name), follow->why);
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
    asked->argv[0] = follow_word("HPEXPIRETIME");
    asked->argv[1] = key;
    asked->argv[2] = follow_word("FIELDS");
    asked->argv[3] = follow_word(text);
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
    for (uint32_t i = 0; i < count; i++)
        if (values[i].type)
            follow_send(follow, side, values[i].type->words, keys[i].name);
    for (uint32_t i = 0; rc == 0 && i < count; i++)
        if (values[i].type)
            rc = take_content(&reading, &keys[i], &values[i]);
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
