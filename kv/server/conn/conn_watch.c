/* SPDX-License-Identifier: Apache-2.0 */
/*
 * WATCH: optimistic locking for MULTI (docs/design/store.md).
 *
 * The replicas do not know the watchers. WATCH reads a digest of each key, which changes with
 * every write of the key, and the connection keeps it. EXEC's batch then begins with a guard: an
 * internal command that compares the digests with the keys, and ends the batch if one differs.
 *
 *   (none) --WATCH--> INTACT --a guard fails--> BROKEN      EXEC, DISCARD and UNWATCH end both
 *
 * Invariants:
 * 1. The guard and the commands of EXEC are one atomic batch, so no write falls between them.
 * 2. A key keeps its first digest, and a watch that is BROKEN before EXEC stays so.
 * 3. A partition records versions before a digest is read from it. Without versions a digest is a
 *    hash of the value, which misses a change that is undone again.
 * 4. An absent key has no version, so WATCH has its partition mark it, which takes a commit
 *    (kv/machine/keyspace/watched.h). A guard fails if that mark is gone.
 * 5. EXEC fails if the client has seen a watched key differ. Versions and marks ensure that by
 *    themselves. While an old edition in force rules out marks, every other batch of a watching
 *    client has guards too, which report without ending the batch.
 * 6. A WATCH that fails leaves the watch BROKEN, even if it has no keys. Redis' WATCH cannot fail,
 *    so clients send their transaction without looking at its reply.
 *
 * Digests are part of the replicated state, so a watch survives a change of leader. If this node
 * crashes, the watch ends with its connection and leaves nothing to clean up.
 */
#include <string.h>

#include "base/mem.h"
#include "base/spare.h"
#include "kv/compat/features.h"
#include "kv/server/conn.h"
#include "kv/machine/exec.h"
#include "kv/server/conn/watch.h"
#include "kv/server/local.h"
#include "kv/server/turn/submit.h"
#include "skein/error.h"
#include "skein/timer.h"

/* A guard is one command, with two arguments for each key. */
#define KEYS_MAX (KV_ARGC_MAX / 4)
/* The memory that a watched key is charged besides its name. */
#define KEY_FRAME_BYTES 64u
#define DIGEST_HEAD_BYTES (sizeof("$16\r\n") - 1)
#define DIGEST_REPLY_BYTES (DIGEST_HEAD_BYTES + KV_DIGEST_BYTES + 2)
#define GUARD_PASSED ":1\r\n"
#define GUARD_REPLY_BYTES (sizeof(GUARD_PASSED) - 1)

enum watch_state {
    WATCH_INTACT, /* no change has been seen, so the guard of EXEC decides */
    WATCH_BROKEN  /* a key has changed or may have, so EXEC fails without being submitted */
};

/* The argument that follows a key in a guard. Database 0 is left out. */
struct expectation {
    uint8_t digest[KV_DIGEST_BYTES];
    uint8_t db;
};

struct watched {
    struct bytes key;
    struct kv_slots slots;
    struct expectation expected;
};

struct kv_conn_watch {
    enum watch_state state;
    bool lacks_marks;      /* a key was watched before marks were in force (invariant 5) */
    struct kv_slots slots; /* a range that covers all keys */
    uint64_t bytes;        /* charged to the server's query_bytes */
    struct watched *keys;
    uint32_t count, capacity;
    uint32_t *buckets; /* a hash table of twice the capacity: 1 + an index into keys, or 0 */
};

static const struct kv_arg guard_name = {(const uint8_t[]){KV_INTERNAL_GUARD}, 1};

void
kv_conn_unwatch(struct kv_conn *conn)
{
    struct kv_conn_watch *watch = conn->watch;
    if (!watch)
        return;
    skein_assert(conn->server->buffers.query_bytes >= watch->bytes);
    conn->server->buffers.query_bytes -= watch->bytes;
    for (uint32_t i = 0; i < watch->count; i++)
        bytes_unref(&watch->keys[i].key);
    mem_free(watch->keys);
    mem_free(watch->buckets);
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
kv_conn_needs_guard(const struct kv_conn *conn, struct kv_slots slots)
{
    for (uint32_t i = 0; conn->watch && conn->watch->lacks_marks && i < conn->watch->count; i++)
        if (kv_slots_cover(slots, conn->watch->keys[i].slots))
            return true;
    return false;
}

void
kv_conn_assume_changed(struct kv_conn *conn)
{
    conn->watch->state = WATCH_BROKEN;
}

/* ---- guards ---- */

void
kv_conn_guard(const struct kv_conn *conn, struct wire_writer *batch, struct kv_slots slots,
              uint8_t mode)
{
    const struct kv_conn_watch *watch = conn->watch;
    skein_assert(watch && (watch->count > 0 || watch->state == WATCH_BROKEN));
    skein_assert(mode == KV_GUARD_LOOK || mode == KV_GUARD_STOP);
    struct kv_arg *argv = mem_alloc((2 + 2 * (size_t)watch->count) * sizeof(*argv));
    uint32_t argc = 2;
    argv[0] = guard_name;
    argv[1] = (struct kv_arg){&mode, 1};
    for (uint32_t i = 0; i < watch->count; i++) {
        const struct expectation *expected = &watch->keys[i].expected;
        if (!kv_slots_cover(slots, watch->keys[i].slots))
            continue;
        argv[argc++] = (struct kv_arg){watch->keys[i].key.data, watch->keys[i].key.count};
        argv[argc++] = (struct kv_arg){(const uint8_t *)expected,
                                       expected->db ? sizeof(*expected) : sizeof(expected->digest)};
    }
    kv_batch_add(batch, argv, argc);
    mem_free(argv);
}

static void
on_guard_reply(struct kv_conn_watch *watch, const uint8_t *reply)
{
    if (memcmp(reply, GUARD_PASSED, GUARD_REPLY_BYTES) != 0)
        watch->state = WATCH_BROKEN;
}

/* A reply may come from another node, so its length is checked and not asserted. */
void
kv_conn_take_guard(struct kv_conn *conn, struct bytes *reply)
{
    skein_assert(conn->watch);
    if (reply->count < GUARD_REPLY_BYTES)
        return;
    on_guard_reply(conn->watch, reply->data);
    reply->data += GUARD_REPLY_BYTES;
    reply->count -= GUARD_REPLY_BYTES;
}

void
kv_conn_unguard(struct kv_conn *conn, struct bytes *reply)
{
    if (reply->count < 2 * GUARD_REPLY_BYTES)
        return;
    kv_conn_take_guard(conn, reply);
    reply->count -= GUARD_REPLY_BYTES;
    on_guard_reply(conn->watch, reply->data + reply->count);
}

bool
kv_conn_exec_stopped(struct kv_conn *conn, struct bytes *reply)
{
    /* Only the guard knows whether a submitted batch has run. kv_conn_assume_changed may have been
     * called while it was in flight. */
    if (reply) {
        conn->watch->state = WATCH_INTACT;
        kv_conn_take_guard(conn, reply);
    }
    if (conn->watch->state == WATCH_INTACT)
        return false;
    /* A pool may have passed the connection to a client that watches nothing, and that would take
     * null for success. */
    if (conn->watch->count == 0)
        kv_reply_error(conn_buffer_out(conn), "TRYAGAIN an earlier WATCH on this connection has "
                                              "failed, so the transaction was not applied");
    else
        wire_put_raw(conn_buffer_out(conn), "*-1\r\n", 5);
    return true;
}

/* ---- the set of watched keys ---- */

static struct kv_conn_watch *
open_watch(struct kv_conn *conn)
{
    if (!conn->watch) {
        conn->watch = mem_alloc(sizeof(*conn->watch));
        *conn->watch = (struct kv_conn_watch){WATCH_INTACT, .slots = KV_SLOTS_NONE};
    }
    return conn->watch;
}

/* The bucket that has @key, or the free one where it belongs. At most half are in use. The link,
 * key and bucket of base/hash/table.h would not fit in KEY_FRAME_BYTES. */
static uint32_t *
bucket_of(const struct kv_conn_watch *watch, uint8_t db, struct kv_arg key)
{
    for (uint64_t at = kv_keyspace_hash(key) + db;; at++) {
        uint32_t *bucket = &watch->buckets[at % (2 * (uint64_t)watch->capacity)];
        const struct watched *one = *bucket ? &watch->keys[*bucket - 1] : NULL;
        if (!one || (one->expected.db == db && one->key.count == key.count &&
                     (key.count == 0 || memcmp(one->key.data, key.data, key.count) == 0)))
            return bucket;
    }
}

static void
grow(struct kv_conn_watch *watch)
{
    watch->capacity = watch->capacity ? 2 * watch->capacity : 4;
    watch->keys = mem_realloc(watch->keys, watch->capacity * sizeof(*watch->keys));
    mem_free(watch->buckets);
    watch->buckets = mem_zalloc(2 * (size_t)watch->capacity * sizeof(*watch->buckets));
    for (uint32_t i = 0; i < watch->count; i++) {
        const struct watched *one = &watch->keys[i];
        *bucket_of(watch, one->expected.db, (struct kv_arg){one->key.data, one->key.count}) = i + 1;
    }
}

/* A key that is watched already keeps its earlier digest (invariant 2). */
static void
remember(struct kv_conn *conn, struct kv_arg key, const uint8_t *digest)
{
    struct kv_conn_watch *watch = conn->watch;
    if (watch->count == watch->capacity)
        grow(watch);
    uint32_t *bucket = bucket_of(watch, conn->db, key);
    if (*bucket)
        return;
    skein_assert(watch->count < watch->capacity && watch->count < KEYS_MAX);
    struct watched *one = &watch->keys[watch->count];
    *bucket = ++watch->count;
    one->key = bytes_copy(key.data, key.count);
    one->slots = kv_slots_of(key);
    watch->slots = kv_slots_join(watch->slots, one->slots);
    memcpy(one->expected.digest, digest, KV_DIGEST_BYTES);
    one->expected.db = conn->db;
    watch->bytes += key.count + KEY_FRAME_BYTES;
    conn->server->buffers.query_bytes += key.count + KEY_FRAME_BYTES;
}

/* ---- reading digests ---- */

/* The keys of one WATCH command. */
struct query {
    const struct kv_arg *keys;
    uint32_t count;
    struct kv_slots *slots;              /* of each key */
    uint8_t (*digests)[KV_DIGEST_BYTES]; /* the result for each key */
    struct kv_arg *argv;                 /* room to build a command */
    uint8_t mode;                        /* KV_GUARD_DIGEST or KV_GUARD_MARK */
    bool *is_asked;                      /* for each key, whether this round includes it */
};

static bool
asks(const struct query *query, uint32_t index, struct kv_slots slots)
{
    return query->is_asked[index] && kv_slots_cover(slots, query->slots[index]);
}

/* Builds the call for the digests of the keys in @part. False if it has none of them. */
static bool
build_call(struct kv_conn *conn, const struct query *query, const struct kv_part *part,
           struct kv_call *out_call)
{
    struct wire_writer batch = {0};
    uint32_t argc = 2;
    query->argv[0] = guard_name;
    query->argv[1] = (struct kv_arg){&query->mode, 1};
    for (uint32_t i = 0; i < query->count; i++)
        if (asks(query, i, part->slots))
            query->argv[argc++] = query->keys[i];
    if (argc == 2)
        return false;
    kv_batch_begin(&batch, &conn->server->options.limits);
    struct kv_context context = kv_conn_context(conn);
    kv_batch_add_in(&batch, &context, query->argv, argc);
    bool writes = kv_compat_start_versions(conn->server, part, &batch); /* invariant 3 */
    if (query->mode == KV_GUARD_MARK) {
        kv_batch_require(&batch, KV_FEATURE_MARKS);
        writes = true;
    }
    *out_call = (struct kv_call){part->slots, kv_conn_call(conn, writes, spare_take(&batch))};
    wire_writer_deinit(&batch);
    return true;
}

/* The reply is an array of digests. They have one size, so they are taken from its end. */
static int
take_digests(struct query *query, const struct kv_call *call)
{
    size_t end = call->call.reply.count;
    if (call->call.status < 0)
        return call->call.status;
    for (uint32_t i = query->count; i-- > 0;) {
        if (!asks(query, i, call->slots))
            continue;
        if (end < DIGEST_REPLY_BYTES)
            return -SKEIN_ENOLEADER; /* a malformed reply counts as no reply */
        end -= DIGEST_REPLY_BYTES;
        memcpy(query->digests[i], call->call.reply.data + end + DIGEST_HEAD_BYTES, KV_DIGEST_BYTES);
    }
    return 0;
}

/* Makes one call for each partition. They need no consistent snapshot, because each key is watched
 * from its own read on, and all reads precede the reply to WATCH. */
static int
read_once(struct kv_conn *conn, struct query *query, uint64_t deadline_ns)
{
    struct kv_server *server = conn->server;
    struct kv_call *calls = mem_alloc(server->layout->count * sizeof(*calls));
    uint32_t epoch = server->layout->epoch, call_count = 0;
    int rc = 0;
    for (uint32_t i = 0; i < server->layout->count; i++)
        if (build_call(conn, query, &server->layout->parts[i], &calls[call_count]))
            call_count++;
    skein_assert(call_count > 0 && call_count <= query->count);
    kv_submit_all(server, calls, call_count, deadline_ns);
    for (uint32_t i = 0; i < call_count; i++) {
        if (rc == 0)
            rc = take_digests(query, &calls[i]);
        if (rc == 0 && calls[i].call.kind == REPLICA_WRITE && epoch == server->layout->epoch)
            kv_compat_versions_started(server, calls[i].slots.first);
        bytes_unref(&calls[i].call.command);
        bytes_unref(&calls[i].call.reply);
    }
    mem_free(calls);
    return rc;
}

static int
read_digests(struct kv_conn *conn, struct query *query, uint64_t deadline_ns)
{
    int rc;
    /* A call that meets a split returns only once the layout is newer, so this does not spin. */
    do
        rc = read_once(conn, query, deadline_ns);
    while (rc == -SKEIN_EMOVED && conn->server->partitions);
    return rc;
}

/* Marks the keys that were absent without a mark, and reads their digests again (invariant 4). */
static int
mark_absent_keys(struct kv_conn *conn, struct query *query, uint64_t deadline_ns)
{
    bool is_needed = false;
    for (uint32_t i = 0; i < query->count; i++) {
        query->is_asked[i] = wire_load(query->digests[i], 8) == KV_DIGEST_ABSENT;
        is_needed |= query->is_asked[i];
    }
    if (!is_needed || !kv_server_await(conn->server, KV_FEATURE_MARKS, deadline_ns))
        return 0;
    query->mode = KV_GUARD_MARK;
    return read_digests(conn, query, deadline_ns);
}

/* Watches all of @keys, or after an error none of them. Suspends. */
static int
watch_keys(struct kv_conn *conn, const struct kv_arg *keys, uint32_t count)
{
    struct kv_server *server = conn->server;
    struct query query = {keys,
                          count,
                          mem_alloc(count * sizeof(*query.slots)),
                          mem_alloc(count * sizeof(*query.digests)),
                          mem_alloc((2 + (size_t)count) * sizeof(*query.argv)),
                          KV_GUARD_DIGEST,
                          mem_alloc(count * sizeof(*query.is_asked))};
    uint64_t begun_ns = skein_coarse_now_ns();
    uint64_t deadline_ns = begun_ns + server->options.command_timeout_ns;
    for (uint32_t i = 0; i < count; i++) {
        query.slots[i] = kv_slots_of(keys[i]);
        query.is_asked[i] = true;
    }
    bool has_marks = kv_server_has(server, KV_FEATURE_MARKS);
    int rc = read_digests(conn, &query, deadline_ns);
    if (rc == 0)
        rc = mark_absent_keys(conn, &query, deadline_ns);
    kv_server_metrics_batch(server, false, skein_coarse_now_ns() - begun_ns);
    if (rc == 0)
        open_watch(conn)->lacks_marks |= !has_marks;
    for (uint32_t i = 0; i < count && rc == 0; i++)
        remember(conn, keys[i], query.digests[i]);
    mem_free(query.slots);
    mem_free(query.digests);
    mem_free(query.argv);
    mem_free(query.is_asked);
    return rc;
}

/* ---- the commands ---- */

/* Checks that the keys fit the limits and the memory budget. If not, it replies with an error. */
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
    if (conn->server->buffers.query_bytes + bytes > kv_server_query_bytes_max(conn->server))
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
    struct kv_slots slots = kv_conn_watched_slots(conn);
    /* The guard of an open transaction is in its batch already, and would lack these keys. */
    if (conn->multi.open) {
        kv_reply_error(conn_buffer_out(conn), "ERR WATCH inside MULTI is not allowed");
        return;
    }
    for (uint32_t i = 1; i < argc; i++)
        slots = kv_slots_join(slots, kv_slots_of(argv[i]));
    if (!kv_layout_find(conn->server->layout, slots) && !kv_conn_may_span(conn)) {
        kv_reply_error(conn_buffer_out(conn), kv_conn_crossslot(conn));
        return;
    }
    if (has_room(conn, argv + 1, argc - 1) && !kv_conn_too_new(conn, &guard_name, 1)) {
        int rc = watch_keys(conn, argv + 1, argc - 1);
        if (rc == 0) {
            kv_reply_simple(conn_buffer_out(conn), "OK");
            return;
        }
        kv_conn_error(conn_buffer_out(conn), rc, true, conn->server->options.command_timeout_ns);
    }
    open_watch(conn)->state = WATCH_BROKEN; /* invariant 6 */
}

void
kv_local_unwatch(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    kv_conn_unwatch(local->conn);
    kv_reply_simple(local->out, "OK");
}

void
kv_local_watch(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    kv_conn_watch(local->conn, argv, argc);
}
