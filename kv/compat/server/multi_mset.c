/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Beside nodes of release 0.2.0, only one transaction may span partitions: an MSET, followed only
 * by expiries. Cache libraries send it to store many keys with a timeout. Each partition gets a
 * transaction with its own keys, so no key is stored without its expiry, but the whole is not
 * atomic.
 */
#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "kv/server/conn.h"
#include "kv/server/submit.h"
#include "resp/resp_reply.h"
#include "skein/shard.h"

#define EXPIRE_ARGC_MAX 4u

struct expiry {
    struct kv_arg argv[EXPIRE_ARGC_MAX];
    uint32_t argc;
    struct kv_slots slots;
    struct bytes reply;
};

struct division {
    struct kv_conn *conn;
    uint64_t deadline_ns;
    struct kv_arg *mset, *own;
    uint32_t mset_argc, expiry_count;
    struct kv_slots *slots; /* of each pair */
    struct expiry *expiries;
    struct bytes mset_reply;
    int failure;
    bool touched;
};

bool
kv_multi_stays_divisible(const struct kv_conn *conn, const struct kv_command *command,
                         const struct kv_arg *argv, uint32_t argc)
{
    const struct kv_conn_multi *multi = &conn->multi;
    const struct kv_limits *limits = &conn->server->options.limits;
    const char *name = command->name + (command->name[0] == 'p');
    if (multi->count > 0)
        return multi->is_divisible && argc <= EXPIRE_ARGC_MAX &&
               (strcmp(name, "expire") == 0 || strcmp(name, "expireat") == 0) &&
               kv_slots_cover(multi->slots, kv_slots_of(argv[1]));
    bool ok = strcmp(command->name, "mset") == 0 && argc % 2 == 1 && !conn->watch &&
              !(conn->tracker && conn->tracker->mode.skips_own) && multi->locals.count == 0;
    for (uint32_t i = 1; ok && i < argc; i += 2)
        ok = argv[i].count <= limits->key_bytes_max && argv[i + 1].count <= limits->value_bytes_max;
    return ok;
}

/* Empty if none of the commands is for @slots. */
static struct bytes
batch_for(const struct division *division, struct kv_slots slots)
{
    struct kv_context context = kv_conn_context(division->conn);
    struct wire_writer out = {0};
    uint32_t argc = 1;
    for (uint32_t i = 1; i < division->mset_argc; i += 2) {
        if (!kv_slots_cover(slots, division->slots[i / 2]))
            continue;
        division->own[argc++] = division->mset[i];
        division->own[argc++] = division->mset[i + 1];
    }
    kv_batch_begin(&out, &division->conn->server->options.limits);
    if (argc > 1)
        kv_batch_add_in(&out, &context, division->own, argc);
    for (uint32_t i = 0; i < division->expiry_count; i++)
        if (kv_slots_cover(slots, division->expiries[i].slots))
            kv_batch_add_in(&out, &context, division->expiries[i].argv, division->expiries[i].argc);
    struct bytes batch = kv_batch_count(&out) ? bytes_copy(out.data, out.count) : (struct bytes){0};
    wire_writer_deinit(&out);
    return batch;
}

static struct bytes
take_reply(struct bytes *replies)
{
    struct kv_reply_scan scan = {.resp3 = true};
    if (kv_reply_scan(&scan, replies->data, replies->count, replies->count) != 1)
        return (struct bytes){0};
    struct bytes reply = bytes_slice(*replies, 0, scan.position);
    replies->data += scan.position;
    replies->count -= scan.position;
    return reply;
}

static void
take_replies(struct division *division, struct kv_call *call)
{
    bool has_mset = false;
    for (uint32_t i = 0; i < division->mset_argc / 2 && !has_mset; i++)
        has_mset = kv_slots_cover(call->slots, division->slots[i]);
    struct bytes reply = has_mset ? take_reply(&call->call.reply) : (struct bytes){0};
    if (has_mset && !reply.count) /* another node's mistake */
        division->failure = -SKEIN_EUNKNOWN;
    if (reply.count && (!division->mset_reply.count || kv_reply_error_code(reply) != KV_NO_ERROR)) {
        bytes_unref(&division->mset_reply);
        division->mset_reply = bytes_ref(reply);
    }
    bytes_unref(&reply);
    for (uint32_t i = 0; i < division->expiry_count; i++)
        if (kv_slots_cover(call->slots, division->expiries[i].slots))
            division->expiries[i].reply = take_reply(&call->call.reply);
}

/* It recurses once for each split of a range, so at most 14 deep. */
static void
submit(struct division *division, struct kv_slots slots)
{
    struct kv_server *server = division->conn->server;
    const struct kv_layout *layout = server->layout;
    struct kv_call *calls = mem_alloc(layout->count * sizeof(*calls));
    uint32_t count = 0;
    for (const struct kv_part *part = layout->parts; part < layout->parts + layout->count; part++) {
        struct bytes batch = kv_slots_cover(slots, part->slots) ? batch_for(division, part->slots)
                                                                : (struct bytes){0};
        if (batch.count)
            calls[count++] =
                (struct kv_call){part->slots, kv_conn_call(division->conn, true, batch)};
    }
    kv_submit_all(server, calls, count, division->deadline_ns);
    server->stats.batches += count;
    for (struct kv_call *call = calls; call < calls + count; call++) {
        int status = call->call.status;
        division->touched |= status == 0 || status == -SKEIN_EUNKNOWN || status == -SKEIN_ECANCELED;
        if (status == 0)
            take_replies(division, call);
        else if (status == -SKEIN_EMOVED)
            submit(division, call->slots);
        else
            division->failure = status;
        bytes_unref(&call->call.command);
        bytes_unref(&call->call.reply);
    }
    mem_free(calls);
}

/* The batch is this node's own, and its commands have passed kv_multi_stays_divisible. */
static void
parse(struct division *division, struct bytes batch)
{
    struct kv_batch_reader reader;
    struct kv_arg *argv = NULL;
    size_t capacity = 0, mset_capacity = 0;
    int rc = kv_batch_open(&reader, batch);
    if (rc == 0)
        rc = kv_batch_next(&reader, &division->mset, &mset_capacity, &division->mset_argc);
    skein_assert(rc == 0);
    division->own = mem_alloc(division->mset_argc * sizeof(*division->own));
    division->own[0] = division->mset[0];
    division->slots = mem_alloc(division->mset_argc / 2 * sizeof(*division->slots));
    for (uint32_t i = 1; i < division->mset_argc; i += 2)
        division->slots[i / 2] = kv_slots_of(division->mset[i]);
    division->expiry_count = reader.left;
    division->expiries = mem_zalloc(reader.left * sizeof(*division->expiries));
    for (struct expiry *expiry = division->expiries; reader.left > 0; expiry++) {
        rc = kv_batch_next(&reader, &argv, &capacity, &expiry->argc);
        skein_assert(rc == 0 && expiry->argc <= EXPIRE_ARGC_MAX);
        memcpy(expiry->argv, argv, expiry->argc * sizeof(*argv));
        expiry->slots = kv_slots_of(argv[1]);
    }
    mem_free(argv);
}

static int
compare_keys(const void *left, const void *right)
{
    const struct kv_arg *a = left, *b = right;
    if (a->count != b->count)
        return a->count < b->count ? -1 : 1;
    return a->count ? memcmp(a->data, b->data, a->count) : 0;
}

/* Any other key would make it an ordinary transaction, which must not be applied in parts. */
static bool
expires_only_own_keys(const struct division *division)
{
    size_t count = division->mset_argc / 2;
    struct kv_arg *keys = mem_alloc(count * sizeof(*keys));
    bool all = true;
    for (size_t i = 0; i < count; i++)
        keys[i] = division->mset[1 + 2 * i];
    qsort(keys, count, sizeof(*keys), compare_keys);
    for (uint32_t i = 0; all && i < division->expiry_count; i++)
        all = bsearch(&division->expiries[i].argv[1], keys, count, sizeof(*keys), compare_keys);
    mem_free(keys);
    return all;
}

int
kv_multi_divide(struct kv_conn *conn, struct bytes batch, struct bytes *out_reply)
{
    struct division division = {conn, skein_deadline_in(conn->server->options.command_timeout_ns)};
    struct wire_writer out = {0};
    parse(&division, batch);
    if (expires_only_own_keys(&division))
        submit(&division, KV_SLOTS_ALL);
    else
        division.failure = -SKEIN_EMOVED;
    bool complete = division.mset_reply.count > 0;
    wire_put_raw(&out, division.mset_reply.data, division.mset_reply.count);
    for (uint32_t i = 0; i < division.expiry_count; i++) {
        complete &= division.expiries[i].reply.count > 0;
        wire_put_raw(&out, division.expiries[i].reply.data, division.expiries[i].reply.count);
        bytes_unref(&division.expiries[i].reply);
    }
    int rc = !division.touched               ? division.failure
             : complete && !division.failure ? 0
                                             : -SKEIN_EUNKNOWN;
    if (rc == 0)
        *out_reply = bytes_copy(out.data, out.count);
    wire_writer_deinit(&out);
    bytes_unref(&division.mset_reply);
    mem_free(division.expiries);
    mem_free(division.slots);
    mem_free(division.own);
    mem_free(division.mset);
    return rc;
}
