/* SPDX-License-Identifier: Apache-2.0 */
/* WATCH and UNWATCH (kv/server/conn.h). */
#include <string.h>

#include "base/mem.h"
#include "kv/command/edition.h"
#include "kv/server/conn.h"
#include "kv/machine/exec.h"
#include "kv/server/conn/watch.h"
#include "kv/server/local.h"
#include "kv/server/submit.h"
#include "skein/error.h"
#include "skein/timer.h"

/* A guard has two arguments for each. */
#define KEYS_MAX (KV_ARGC_MAX / 4)
/* What a key takes beside its bytes, in a guard and here. */
#define KEY_FRAME_BYTES 64u
/* "$16\r\n", the digest, "\r\n". */
#define DIGEST_REPLY_BYTES (KV_DIGEST_BYTES + 7u)
/* ":1\r\n" */
#define ANSWER_BYTES 4u

struct watched {
    struct bytes key;
    struct kv_slots slots;
    uint8_t digest[KV_DIGEST_BYTES + 1]; /* and the database */
};

struct kv_conn_watch {
    struct kv_slots slots;
    bool changed; /* seen by one of the connection's own commands */
    uint64_t bytes;
    struct watched *keys;
    uint32_t count, capacity;
    uint32_t *index; /* an open-addressed table of twice the capacity: 1 + a place in keys, or 0 */
};

static const struct kv_arg guard_name = {(const uint8_t *)"\0", 1};

void
kv_conn_unwatch(struct kv_conn *conn)
{
    struct kv_conn_watch *watch = conn->watch;
    if (!watch)
        return;
    conn->server->buffers.query_bytes -= watch->bytes;
    for (uint32_t i = 0; i < watch->count; i++)
        bytes_unref(&watch->keys[i].key);
    mem_free(watch->keys);
    mem_free(watch->index);
    mem_free(watch);
    conn->watch = NULL;
}

size_t
kv_conn_watch_bytes(const struct kv_conn *conn)
{
    return conn->watch ? conn->watch->bytes : 0;
}

struct kv_slots
kv_conn_watched_slots(const struct kv_conn *conn)
{
    return conn->watch ? conn->watch->slots : KV_SLOTS_NONE;
}

bool
kv_conn_watches(const struct kv_conn *conn, const struct kv_part *part)
{
    for (uint32_t i = 0; conn->watch && i < conn->watch->count; i++)
        if (kv_slots_cover(part->slots, conn->watch->keys[i].slots))
            return true;
    return false;
}

void
kv_conn_assume_changed(struct kv_conn *conn)
{
    conn->watch->changed = true;
}

void
kv_conn_guard(const struct kv_conn *conn, struct wire_writer *batch, struct kv_slots slots,
              uint8_t mode)
{
    const struct kv_conn_watch *watch = conn->watch;
    struct kv_arg *argv = mem_alloc((2 + 2 * (size_t)watch->count) * sizeof(*argv));
    uint32_t argc = 2;
    argv[0] = guard_name;
    argv[1] = (struct kv_arg){&mode, 1};
    for (uint32_t i = 0; i < watch->count; i++) {
        const uint8_t *digest = watch->keys[i].digest;
        if (!kv_slots_cover(slots, watch->keys[i].slots))
            continue;
        argv[argc++] = (struct kv_arg){watch->keys[i].key.data, watch->keys[i].key.count};
        argv[argc++] = (struct kv_arg){digest, KV_DIGEST_BYTES + (digest[KV_DIGEST_BYTES] != 0)};
    }
    kv_batch_add(batch, argv, argc);
    mem_free(argv);
}

static bool
is_same(const uint8_t *answer)
{
    return memcmp(answer, ":1\r\n", ANSWER_BYTES) == 0;
}

void
kv_conn_unguard(struct kv_conn *conn, struct bytes *reply)
{
    if (reply->count < 2 * ANSWER_BYTES)
        return;
    conn->watch->changed |=
        !is_same(reply->data) || !is_same(reply->data + reply->count - ANSWER_BYTES);
    reply->data += ANSWER_BYTES;
    reply->count -= 2 * ANSWER_BYTES;
}

void
kv_conn_take_guard(struct kv_conn *conn, struct bytes *reply)
{
    if (reply->count < ANSWER_BYTES)
        return;
    conn->watch->changed |= !is_same(reply->data);
    reply->data += ANSWER_BYTES;
    reply->count -= ANSWER_BYTES;
}

bool
kv_conn_exec_stopped(struct kv_conn *conn, struct bytes *reply)
{
    if (reply)
        kv_conn_take_guard(conn, reply);
    if (!conn->watch->changed)
        return false;
    wire_put_raw(conn_buffer_out(conn), "*-1\r\n", 5);
    return true;
}

/* The slot of the index that has @key, or the free one where it belongs. */
static uint32_t *
slot_of(const struct kv_conn_watch *watch, uint8_t db, struct kv_arg key)
{
    for (uint64_t at = kv_keyspace_hash(key) + db;; at++) {
        uint32_t *slot = &watch->index[at % (2 * (uint64_t)watch->capacity)];
        const struct watched *one = *slot ? &watch->keys[*slot - 1] : NULL;
        if (!one || (one->digest[KV_DIGEST_BYTES] == db && one->key.count == key.count &&
                     (key.count == 0 || memcmp(one->key.data, key.data, key.count) == 0)))
            return slot;
    }
}

static void
grow(struct kv_conn_watch *watch)
{
    watch->capacity = watch->capacity ? 2 * watch->capacity : 4;
    watch->keys = mem_realloc(watch->keys, watch->capacity * sizeof(*watch->keys));
    mem_free(watch->index);
    watch->index = mem_zalloc(2 * (size_t)watch->capacity * sizeof(*watch->index));
    for (uint32_t i = 0; i < watch->count; i++) {
        const struct watched *one = &watch->keys[i];
        *slot_of(watch, one->digest[KV_DIGEST_BYTES],
                 (struct kv_arg){one->key.data, one->key.count}) = i + 1;
    }
}

/* A key that is watched already keeps its earlier digest. */
static void
remember(struct kv_conn *conn, struct kv_arg key, const uint8_t *digest)
{
    struct kv_conn_watch *watch = conn->watch;
    if (watch->count == watch->capacity)
        grow(watch);
    uint32_t *slot = slot_of(watch, conn->db, key);
    if (*slot)
        return;
    struct watched *one = &watch->keys[watch->count];
    *slot = ++watch->count;
    one->key = bytes_copy(key.data, key.count);
    one->slots = kv_slots_of(key);
    watch->slots = kv_slots_join(watch->slots, one->slots);
    memcpy(one->digest, digest, KV_DIGEST_BYTES);
    one->digest[KV_DIGEST_BYTES] = conn->db;
    watch->bytes += key.count + KEY_FRAME_BYTES;
    conn->server->buffers.query_bytes += key.count + KEY_FRAME_BYTES;
}

/* Pruning has extended every partition that is no group of the root. */
static bool
is_extended(const struct kv_server *server, struct kv_slots slots)
{
    uint32_t id = kv_layout_owner(server->layout, slots.first)->id;
    if (id >= server->group_count)
        return id >= server->layout->group_count || server->worker.root_is_extended;
    return kv_machine_keys(replica_machine(kv_server_group(server, id)))->extended;
}

/* The query for the digests of those of @keys that are in @slots. Its command is empty if none is.
 */
static struct kv_call
call_for(struct kv_conn *conn, struct kv_slots slots, const struct kv_arg *keys,
         const uint16_t *key_slots, uint32_t count, struct kv_arg *argv)
{
    static const uint8_t mode = KV_GUARD_DIGEST;
    struct wire_writer out = {0};
    uint32_t argc = 2;
    argv[0] = guard_name;
    argv[1] = (struct kv_arg){&mode, 1};
    for (uint32_t i = 0; i < count; i++)
        if (slots.first <= key_slots[i] && key_slots[i] <= slots.last)
            argv[argc++] = keys[i];
    if (argc == 2)
        return (struct kv_call){slots};
    kv_batch_begin(&out, &conn->server->options.limits);
    struct kv_context context = kv_conn_context(conn);
    kv_batch_add_in(&out, &context, argv, argc);
    /* Keys get versions once a batch of this edition has been applied, so the first WATCH is one.
     */
    bool extends =
        kv_server_edition(conn->server) >= KV_EDITION_TYPES && !is_extended(conn->server, slots);
    if (extends)
        kv_batch_require(&out, KV_EDITION_TYPES);
    struct kv_call call = {slots, kv_conn_call(conn, extends, bytes_copy(out.data, out.count))};
    wire_writer_deinit(&out);
    return call;
}

/* The reply ends with the digests of the call's keys, in their order. */
static int
take_digests(const struct kv_call *call, const uint16_t *key_slots, uint32_t count,
             uint8_t (*out_digests)[KV_DIGEST_BYTES])
{
    size_t end = call->call.reply.count;
    if (call->call.status < 0)
        return call->call.status;
    for (uint32_t i = count; i-- > 0;) {
        if (key_slots[i] < call->slots.first || key_slots[i] > call->slots.last)
            continue;
        if (end < DIGEST_REPLY_BYTES)
            return -SKEIN_ENOLEADER; /* another node's mistake */
        end -= DIGEST_REPLY_BYTES;
        memcpy(out_digests[i], call->call.reply.data + end + 5, KV_DIGEST_BYTES);
    }
    return 0;
}

/* Their digests as they are now, in one query for each partition. They need no common instant. */
static int
ask(struct kv_conn *conn, const struct kv_arg *keys, uint32_t count, uint64_t deadline_ns,
    uint8_t (*out_digests)[KV_DIGEST_BYTES])
{
    const struct kv_layout *layout = conn->server->layout;
    struct kv_arg *argv = mem_alloc((2 + (size_t)count) * sizeof(*argv));
    uint16_t *key_slots = mem_alloc(count * sizeof(*key_slots));
    struct kv_call *calls = mem_alloc(layout->count * sizeof(*calls));
    uint32_t call_count = 0;
    int rc = 0;
    for (uint32_t i = 0; i < count; i++)
        key_slots[i] = kv_slots_of(keys[i]).first;
    for (uint32_t i = 0; i < layout->count; i++) {
        calls[call_count] = call_for(conn, layout->parts[i].slots, keys, key_slots, count, argv);
        call_count += calls[call_count].call.command.count > 0;
    }
    kv_submit_all(conn->server, calls, call_count, deadline_ns);
    for (uint32_t i = 0; i < call_count; i++) {
        rc = rc < 0 ? rc : take_digests(&calls[i], key_slots, count, out_digests);
        bytes_unref(&calls[i].call.command);
        bytes_unref(&calls[i].call.reply);
    }
    mem_free(calls);
    mem_free(key_slots);
    mem_free(argv);
    return rc;
}

/* Is there room for their copies? What is longer than any key is none. */
static bool
has_room(struct kv_conn *conn, const struct kv_arg *keys, uint32_t count)
{
    const struct kv_server_options *options = &conn->server->options;
    uint64_t bytes = 0, held_bytes = conn->watch ? conn->watch->bytes : 0;
    if (count > KEYS_MAX - (conn->watch ? conn->watch->count : 0)) {
        kv_reply_errorf(conn_buffer_out(conn), "ERR at most %u keys can be watched", KEYS_MAX);
        return false;
    }
    for (uint32_t i = 0; i < count; i++) {
        bytes += keys[i].count + KEY_FRAME_BYTES;
        if (keys[i].count <= KV_KEY_BYTES_MAX)
            continue;
        kv_reply_errorf(conn_buffer_out(conn), "ERR a key has at most %u bytes", KV_KEY_BYTES_MAX);
        return false;
    }
    const char *why = NULL;
    if (conn->server->buffers.query_bytes + bytes >
        options->query_bytes_max * KV_SERVER_QUERY_COMMANDS_MAX)
        why = "ERR the memory of this node for unfinished commands is used up";
    else if (held_bytes + bytes > options->query_bytes_max)
        why = "ERR the watched keys are larger than a command may be (--query-bytes-max)";
    if (why)
        kv_reply_error(conn_buffer_out(conn), why);
    return !why;
}

void
kv_conn_watch(struct kv_conn *conn, const struct kv_arg *argv, uint32_t argc)
{
    uint32_t count = argc - 1;
    struct kv_slots slots = kv_conn_watched_slots(conn);
    for (uint32_t i = 1; i < argc; i++)
        slots = kv_slots_join(slots, kv_slots_of(argv[i]));
    bool apart = !kv_layout_find(conn->server->layout, slots) && !kv_conn_may_span(conn);
    if (conn->multi.open || apart) {
        kv_reply_error(conn_buffer_out(conn), conn->multi.open
                                                  ? "ERR WATCH inside MULTI is not allowed"
                                                  : kv_conn_crossslot(conn));
        return;
    }
    const struct kv_arg guard = {(const uint8_t *)"", 1};
    if (!has_room(conn, argv + 1, count) || kv_conn_too_new(conn, &guard, 1))
        return;
    uint8_t(*digests)[KV_DIGEST_BYTES] = mem_alloc((size_t)count * KV_DIGEST_BYTES);
    uint64_t begun_ns = skein_coarse_now_ns(),
             timeout_ns = conn->server->options.command_timeout_ns;
    int rc;
    /* After a split the layout is newer, so this ends. */
    while ((rc = ask(conn, argv + 1, count, begun_ns + timeout_ns, digests)) == -SKEIN_EMOVED &&
           conn->server->partitions)
        continue;
    kv_server_metrics_batch(conn->server, false, skein_coarse_now_ns() - begun_ns);
    if (rc == 0 && !conn->watch) {
        conn->watch = mem_zalloc(sizeof(*conn->watch));
        conn->watch->slots = KV_SLOTS_NONE;
    }
    for (uint32_t i = 0; i < count && rc == 0; i++)
        remember(conn, argv[1 + i], digests[i]);
    mem_free(digests);
    if (rc < 0)
        kv_conn_error(conn_buffer_out(conn), rc, true, timeout_ns);
    else
        kv_reply_simple(conn_buffer_out(conn), "OK");
}

void
kv_local_unwatch(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    kv_conn_unwatch(local->conn);
    kv_reply_simple(local->out, "OK");
}

/* Its row in the table; it is carried out by kv_conn_watch. */
void
kv_local_watch(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    kv_conn_watch(local->conn, argv, argc);
}
