/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How a remote keyspace gets its keys (kv/server/txn/remote.h). It fetches them in
 * rounds of requests to the partitions. A run is one execution of the transaction's commands.
 *
 *   unknown --want--> wanted --a round--> fetched --show--> visible to this run
 *
 * A run may wait for only a few missing keys. After that it *guesses* that further wanted keys are
 * absent, and continues only to learn more names. One round then fetches all those keys, and the
 * commands run again from the start, which is called a rewind.
 *
 * Invariants:
 * 1. A key is either read under its lock, or a later query checks that its version is the same.
 * 2. Only the first round sets the transaction's time, and only a rewind advances it.
 * 3. While locks are held, no round waits for another lock for long, so there is no deadlock.
 */
#include "base/amount.h"
#include "base/mem.h"
#include "base/mutation.h"
#include "base/sometimes.h"
#include "core/backoff.h"
#include "kv/command/command.h"
#include "kv/machine/types/page.h"
#include "kv/server/txn/remote.h"
#include "skein/shard.h"

/* A read of a locked key that must not wait (a peek) is repeated after pauses that double from the
 * minimum to the maximum, or to half a commit if that is longer. */
#define PEEK_PAUSE_NS_MIN UINT64_C(200000)
#define PEEK_PAUSE_NS_MAX UINT64_C(12800000)
/* A round that fetches at least this many keys extends the deadline of a large attempt, as a round
 * that fetches pages does. Smaller rounds do not, because they may be steps in a chain of dependent
 * keys. */
#define MANY_KEYS 1024u
/* The memory that a key takes beside its copies, either in the tables or in the queries and the
 * locks. */
#define KEY_OVERHEAD_BYTES 128u
/* Keys of one partition and database share a query, because each query has a fixed cost. */
#define QUERY_KEYS_MAX 32u
/* The first byte of the row of a key whose space is not 0 (kv_row_prefix). */
#define ROW_KEY_IN_SPACE (ROW_KEY + 1)

/* Where a wanted key is. */
struct place {
    struct kv_sub_batch *sub;
    uint8_t db;
    struct kv_arg key;
    uint64_t hash; /* the hash of the key's lock */
};

struct wanted {
    struct kv_remote_row row;
    struct place at;
};

/* ---- names ---- */

bool
kv_remote_split(struct bytes name, uint64_t *out_space, struct kv_arg *out_key)
{
    size_t space_bytes = 0;
    if (name.data[0] == ROW_KEY_IN_SPACE)
        space_bytes = ROW_SPACE_BYTES;
    else if (name.data[0] != ROW_KEY)
        return false;
    size_t head_bytes = 1 + space_bytes + KEYSPACE_HASH_BYTES;
    skein_assert(name.count >= head_bytes);
    *out_space = kv_load_big_endian(name.data + 1, space_bytes);
    *out_key = (struct kv_arg){name.data + head_bytes, name.count - head_bytes};
    return true;
}

struct bytes
kv_remote_name_key(struct kv_remote *remote, uint64_t space, struct kv_arg key)
{
    if (remote->name_capacity < KEYSPACE_KEY_HEAD_BYTES_MAX + key.count) {
        remote->name_capacity = KEYSPACE_KEY_HEAD_BYTES_MAX + 2 * key.count;
        remote->name = mem_realloc(remote->name, remote->name_capacity);
    }
    size_t at = kv_row_prefix(remote->name, ROW_KEY, space);
    kv_store_big_endian(remote->name + at, kv_keyspace_hash(key), KEYSPACE_HASH_BYTES);
    if (key.count)
        memcpy(remote->name + at + KEYSPACE_HASH_BYTES, key.data, key.count);
    return bytes_borrow(remote->name, at + KEYSPACE_HASH_BYTES + key.count);
}

static struct place
place_of(struct kv_remote *remote, const struct kv_remote_row *row)
{
    struct kv_arg key = {0};
    uint64_t space = 0;
    bool is_key = kv_remote_split(row->name, &space, &key);
    skein_assert(is_key && space < KV_DB_COUNT);
    return (struct place){kv_attempt_sub_of(remote->attempt, key), (uint8_t)space, key,
                          txn_key_hash(key.data, key.count)};
}

/* ---- wanting ---- */

void
kv_remote_want_key(struct kv_remote *remote, uint64_t space, struct kv_arg key)
{
    if (space >= KV_DB_COUNT || key.count > KV_KEY_BYTES_MAX) /* no partition can have such a key */
        return;
    struct bytes name = kv_remote_name_key(remote, space, key);
    if (kv_remote_knows(remote, name) ||
        !kv_remote_spend(remote, 3 * key.count + KEY_OVERHEAD_BYTES))
        return;
    kv_remote_note(remote, remote->known, name);
    /* Any key that is wanted after the first round is a key that the request did not name. */
    if (remote->state != KV_REMOTE_OPENED)
        kv_remote_fail(remote, kv_attempt_use_key(remote->attempt, key));
    mem_grow(&remote->wanted, &remote->wanted_capacity, remote->wanted_count,
             sizeof(*remote->wanted));
    remote->wanted[remote->wanted_count++] =
        (struct kv_remote_row){bytes_copy(name.data, name.count)};
}

void
kv_remote_want(struct kv_remote *remote, const struct kv_command *command,
               const struct kv_arg *argv, uint32_t argc)
{
    if (command->publishes) /* its "key" is a channel */
        return;
    struct kv_key_range keys = kv_command_keys(command, argv, argc);
    uint64_t space = remote->keys.dbs[remote->keys.db].space;
    for (uint32_t n = 0, count = kv_key_count(keys); n < count; n++)
        kv_remote_want_key(remote, space, argv[kv_key_at(keys, n)]);
}

/* ---- a round ---- */

/* A writer that locks before it reads takes exclusive locks. Under a shared lock, another client
 * could see the key expire, and the writer would then bring it back. */
static void
ask_for_keys(struct kv_remote *remote, struct wanted *query, uint32_t count)
{
    struct kv_attempt *attempt = remote->attempt;
    struct kv_sub_batch *sub = query->at.sub;
    struct kv_arg keys[QUERY_KEYS_MAX];
    bool locks_now = attempt->txn->locks_first && !kv_attempt_peeks(attempt);
    bool is_exclusive = attempt->writes && (locks_now || attempt->txn->conflict_count > 0);
    for (uint32_t i = 0; i < count; i++) {
        bool is_held = txn_holds(sub->txn, query[i].at.hash, attempt->writes);
        query[i].row.is_checked = !locks_now && !is_held; /* invariant 1 */
        if (kv_attempt_peeks(attempt) && mutation_on(MUTATION_PEEK_UNCHECKED))
            query[i].row.is_checked = false;
        if (!is_held)
            txn_want(sub->txn, query[i].at.hash, is_exclusive);
        keys[i] = query[i].at.key;
    }
    kv_attempt_add_fetch(attempt, sub, query->at.db, KV_FETCH_KEYS, keys, count);
}

/* Copies a key's row, and renumbers a collection with pages for this keyspace. */
static struct bytes
import_row(struct kv_remote *remote, const struct place *at, struct bytes row)
{
    struct keyspace_entry entry;
    if (!kv_row_decode(row, &entry) || (entry.type != KV_STRING && !kv_tree_root_ok(&entry))) {
        kv_remote_fail(remote, -SKEIN_EPROTO);
        return (struct bytes){0};
    }
    if (!kv_remote_spend(remote, row.count))
        return (struct bytes){0};
    struct skein_bytes_buf *buf = bytes_new(row.count);
    memcpy(buf->data, row.data, row.count);
    if (kv_tree_id(entry.type, (struct kv_arg){entry.value, entry.value_bytes}) == 0)
        return bytes_of(buf, row.count);
    uint64_t id = ++remote->keys.object_count;
    /* The numbers in between belong to collections that commands have created, and get zeroed
     * entries. */
    while (remote->object_count <= id) {
        mem_grow(&remote->objects, &remote->object_capacity, remote->object_count,
                 sizeof(*remote->objects));
        remote->objects[remote->object_count++] = (struct kv_remote_object){0};
    }
    remote->objects[id] = (struct kv_remote_object){
        at->sub, bytes_copy(at->key.data, at->key.count), at->db, entry.version, true};
    kv_tree_set_id(buf->data + (entry.value - row.data), id);
    return bytes_of(buf, row.count);
}

/* Reads the times in a partition's answer, and returns its log time. During the first round it also
 * advances the transaction's time, which ends up as the latest of all answers. Log time stands
 * still between writes, so a transaction that writes instead takes the time that a new log entry
 * would get. */
static uint64_t
take_time(struct kv_remote *remote, struct wire_reader *in)
{
    struct keyspace *keys = &remote->keys;
    uint64_t log_ms = wire_get_u64(in), now_ms = wire_get_u64(in);
    if (log_ms > remote->times.log_ms)
        remote->times.log_ms = log_ms;
    if (remote->state != KV_REMOTE_OPENED) /* invariant 2 */
        return log_ms;
    kv_keyspace_advance(keys, remote->attempt->writes ? now_ms : log_ms);
    kv_keyspace_advance(keys, remote->attempt->txn->locked_ms);
    if (now_ms > keys->query_ms)
        keys->query_ms = now_ms;
    return log_ms;
}

/* Takes the answer to @query. A key stays wanted if the run has stopped, or if a peek has found
 * that another transaction is about to change it. */
static void
take_keys(struct kv_remote *remote, const struct wanted *query, uint32_t count)
{
    struct kv_attempt *attempt = remote->attempt;
    struct kv_sub_batch *sub = query->at.sub;
    struct kv_arg checked[QUERY_KEYS_MAX];
    uint32_t checked_count = 0;
    struct wire_reader in = {0};
    size_t versions_at = sub->versions.count;
    if (!kv_remote_is_stopped(remote))
        kv_remote_fail(remote, kv_attempt_take_fetched(attempt, sub, &in));
    uint64_t log_ms = take_time(remote, &in);
    /* Only the answer to a peek continues after the rows, with the states of the keys' locks. */
    struct wire_reader locks = in;
    for (uint32_t i = 0; i < count; i++)
        (void)txn_get_list(&locks);
    if (locks.failed || sub->versions.count != versions_at + (size_t)8 * count)
        kv_remote_fail(remote, -SKEIN_EPROTO);
    for (uint32_t i = 0; i < count; i++) {
        struct kv_remote_row row = query[i].row;
        struct bytes value = txn_get_list(&in);
        bool is_locked = wire_get_u8(&locks) == KV_LOCKED_EXCLUSIVE && row.is_checked;
        if (is_locked || kv_remote_is_stopped(remote)) {
            remote->wanted[remote->wanted_count++] = row;
            continue;
        }
        if (row.is_checked) { /* invariant 1 */
            uint8_t *versions = sub->versions.data + versions_at;
            memmove(versions + (size_t)8 * checked_count, versions + (size_t)8 * i, 8);
            checked[checked_count++] = query[i].at.key;
        }
        if (value.count > 0) {
            row.value = import_row(remote, &query[i].at, value);
            if (log_ms > remote->written_ms)
                remote->written_ms = log_ms;
        }
        kv_remote_keep(remote, row);
    }
    sub->versions.count = versions_at + (size_t)8 * checked_count;
    if (checked_count > 0)
        kv_attempt_add(attempt, &sub->checks, query->at.db, KV_INTERNAL_FETCH, KV_FETCH_VERSIONS,
                       checked, checked_count);
}

/* The wanted keys in the order of their partitions. **Ownership**: mem_free. */
static struct wanted *
sort_wanted(struct kv_remote *remote)
{
    const struct kv_layout *layout = remote->attempt->layout;
    size_t count = remote->wanted_count;
    struct wanted *sorted = mem_alloc(count * sizeof(*sorted));
    struct place *places = mem_alloc(count * sizeof(*places));
    size_t *begins = mem_zalloc((layout->count + (size_t)1) * sizeof(*begins));
    for (size_t i = 0; i < count; i++) {
        places[i] = place_of(remote, &remote->wanted[i]);
        begins[places[i].sub->part - layout->parts + 1]++;
    }
    for (uint32_t part = 1; part < layout->count; part++)
        begins[part] += begins[part - 1];
    for (size_t i = 0; i < count; i++)
        sorted[begins[places[i].sub->part - layout->parts]++] =
            (struct wanted){remote->wanted[i], places[i]};
    mem_free(begins);
    mem_free(places);
    return sorted;
}

/* How many keys from @first on share a query. */
static uint32_t
measure_query(const struct wanted *first, const struct wanted *end)
{
    uint32_t count = 1;
    while (count < QUERY_KEYS_MAX && first + count < end && first[count].at.sub == first->at.sub &&
           first[count].at.db == first->at.db)
        count++;
    return count;
}

/* Asks for all wanted keys. Those that are not fetched stay wanted. */
static void
run_round(struct kv_remote *remote)
{
    for (size_t i = 0; i < remote->wanted_count; i++)
        if (!kv_remote_spend(remote, 2 * remote->wanted[i].name.count + KEY_OVERHEAD_BYTES))
            return;
    struct wanted *sorted = sort_wanted(remote), *end = sorted + remote->wanted_count;
    if (remote->wanted_count >= MANY_KEYS)
        kv_attempt_extend(remote->attempt);
    for (struct wanted *query = sorted; query < end; query += measure_query(query, end))
        ask_for_keys(remote, query, measure_query(query, end));
    kv_remote_fail(remote, kv_attempt_fetch(remote->attempt));
    remote->wanted_count = 0;
    for (const struct wanted *query = sorted; query < end; query += measure_query(query, end))
        take_keys(remote, query, measure_query(query, end));
    mem_free(sorted);
}

/* Fetches all wanted keys, and retries those that another transaction has locked. Often that is the
 * previous transaction group, whose COMMIT is on its way. But the holder may also be waiting for
 * this transaction's locks, so the retries soon end with a conflict. */
static void
fetch_wanted(struct kv_remote *remote)
{
    uint32_t pause_count = 0;
    uint64_t pause_ns_max =
        amount_max(PEEK_PAUSE_NS_MAX, remote->attempt->txn->coordinator->commit_ns / 2);
    while (!kv_remote_is_stopped(remote) && remote->wanted_count > 0) {
        run_round(remote);
        if (kv_remote_is_stopped(remote) || remote->wanted_count == 0)
            return;
        sometimes("txn.peek_meets_lock");
        uint64_t pause_ns = backoff_doubled(PEEK_PAUSE_NS_MIN, pause_count++, SKEIN_NEVER);
        if (pause_ns > pause_ns_max) { /* invariant 3 */
            remote->attempt->txn->blocked_hash = place_of(remote, remote->wanted).hash;
            kv_remote_fail(remote, -SKEIN_EAGAIN);
            return;
        }
        kv_remote_fail(remote, skein_sleep(skein_deadline_in(pause_ns)));
    }
}

/* ---- showing ---- */

/* A key that its partition still has may have expired by the transaction's time. The transaction
 * then removes it, so that no later read finds it again. */
static void
show_key(struct kv_remote *remote, const struct kv_remote_row *row, uint64_t space,
         struct kv_arg key)
{
    struct kv_attempt *attempt = remote->attempt;
    struct keyspace_entry entry;
    if (row->value.count == 0 || !kv_row_decode(row->value, &entry))
        return;
    if (kv_row_is_expired(&remote->keys, entry.expiry_ms)) {
        sometimes("txn.key_expired_at_coordinator");
        kv_remote_note(remote, remote->dirty, row->name);
        for (uint8_t db = 0; db < KV_DB_COUNT; db++)
            if (remote->keys.dbs[db].space == space)
                kv_remote_on_event(remote, 'x', "expired", db, key);
        return;
    }
    uint64_t next_ms = kv_entry_next_expiry_ms(&entry, remote->keys.time_ms);
    if (next_ms < remote->times.next_expiry_ms)
        remote->times.next_expiry_ms = next_ms;
    if (row->is_checked && next_ms < attempt->valid_until_ms)
        attempt->valid_until_ms = next_ms;
    attempt->advances_time |= kv_row_is_expired(&remote->keys, entry.field_expiry_ms);
    kv_remote_show(remote, row->name, row->value);
}

/* Makes the fetched rows from index @first on visible to the commands. Their names must already be
 * in remote->known. */
static void
show_rows(struct kv_remote *remote, size_t first)
{
    /* Expiry depends on the time that the first round sets. */
    skein_assert(remote->state != KV_REMOTE_OPENED);
    for (size_t i = first; i < remote->fetched_count; i++) {
        const struct kv_remote_row *row = &remote->fetched[i];
        struct kv_arg key;
        uint64_t space;
        if (kv_remote_split(row->name, &space, &key))
            show_key(remote, row, space, key);
        else
            kv_remote_show(remote, row->name, row->value);
    }
    kv_remote_limit_rows(remote);
    kv_remote_check_work(remote);
}

/* ---- runs ---- */

/* The keyspace's scratch buffer is large. Most transactions do not suspend while they need it, so
 * one spare buffer serves them in turn. */
static void
borrow_scratch(struct kv_remote *remote)
{
    struct kv_server_txn *own = &remote->attempt->conn->server->txn;
    remote->keys.scratch = own->scratch ? own->scratch : mem_alloc(TABLE_KEY_BYTES_MAX);
    own->scratch = NULL;
}

void
kv_remote_start(struct kv_remote *remote)
{
    struct wire_reader in = {0};
    skein_assert(remote->state != KV_REMOTE_RUNNING && remote->fetched_count == 0);
    if (remote->wanted_count > 0)
        fetch_wanted(remote);
    else if (kv_remote_ask(remote, remote->home, 0, KV_FETCH_KEYS, NULL, 0, &in))
        (void)take_time(remote, &in);
    if (remote->state == KV_REMOTE_FAILED)
        return;
    remote->state = KV_REMOTE_RUNNING;
    borrow_scratch(remote);
    show_rows(remote, 0);
}

void
kv_remote_miss(struct kv_remote *remote)
{
    size_t first = remote->fetched_count;
    if (remote->wanted_count == 0)
        return;
    if (remote->misses_left > 0) {
        remote->misses_left--;
        fetch_wanted(remote);
        show_rows(remote, first);
    } else if (remote->wanted_count >= remote->guess_count_max) {
        kv_remote_discard(remote); /* a wrong guess may have caused an endless loop */
    }
}

void
kv_remote_rewind(struct kv_remote *remote, uint64_t time_ms)
{
    struct kv_attempt *attempt = remote->attempt;
    uint64_t object_count = remote->keys.object_count; /* fetched collections keep their numbers */
    skein_assert(remote->state == KV_REMOTE_RUNNING || remote->state == KV_REMOTE_DISCARDED);
    remote->state = KV_REMOTE_RUNNING;
    remote->keys.failure = 0;
    remote->rows->ops->clear(remote->rows);
    remote->known->ops->clear(remote->known);
    remote->dirty->ops->clear(remote->dirty);
    if (remote->changed)
        remote->changed->ops->clear(remote->changed);
    kv_row_reset_dbs(&remote->keys);
    remote->keys.object_count = object_count;
    kv_keyspace_advance(&remote->keys, time_ms);
    remote->keys.drawn = remote->seed;
    remote->times.next_expiry_ms = attempt->valid_until_ms = UINT64_MAX;
    kv_remote_forget_emitted(remote);
    for (uint32_t i = 0; i < attempt->used_count; i++) {
        attempt->used[i]->writes.count = attempt->used[i]->events.count = 0;
        attempt->used[i]->changes_version = false;
    }
    fetch_wanted(remote);
    for (size_t i = 0; i < remote->fetched_count; i++)
        kv_remote_note(remote, remote->known, remote->fetched[i].name);
    show_rows(remote, 0);
    skein_assert(remote->state == KV_REMOTE_FAILED || !kv_remote_has_guessed(remote));
}
