/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How a remote keyspace gets the pages of collections, and the function libraries
 * (kv/server/txn/remote.h). Neither is ever guessed: a command waits for the row that it needs.
 *
 * Invariants:
 * 1. All pages of a collection are of the version that its key had when it was fetched. A partition
 *    sends none of another, so the check of the key covers its pages.
 * 2. Each answer may continue a *sweep* over the collection's pages in the order of their numbers.
 *    Once that has ended, a page that is not known does not exist.
 */
#include "base/sometimes.h"
#include "kv/machine/types/page.h"
#include "kv/server/txn/remote.h"

/* From so many misses on, each brings further pages along, and one more than the miss before. A
 * walk over n pages thus takes about the square root of 2n rounds. */
#define SWEEP_AFTER_MISSES 8u
#define SWEEP_BYTES_MAX ((uint64_t)1 << 20)

/* Stores a fetched page or library. This run does not see it if it has already changed the row.
 * **Ownership**: takes the reference of @name. */
static void
learn(struct kv_remote *remote, struct bytes name, struct bytes value)
{
    if (!kv_remote_spend(remote, value.count)) {
        bytes_unref(&name);
        return;
    }
    const struct kv_remote_row row = {name, bytes_copy(value.data, value.count)};
    kv_remote_keep(remote, row);
    if (kv_remote_knows(remote, name))
        return;
    kv_remote_note(remote, remote->known, name);
    kv_remote_show(remote, name, row.value);
}

static bool
lacks_pages(const struct kv_remote *remote, uint64_t id)
{
    return id < remote->object_count && remote->objects[id].lacks_pages &&
           !kv_remote_is_stopped(remote);
}

/* Fetches the page @number, and the next @sweep_bytes of the sweep. */
static void
fetch_pages(struct kv_remote *remote, uint64_t id, uint64_t number, uint64_t sweep_bytes)
{
    struct kv_remote_object *object = &remote->objects[id];
    uint8_t request[KV_FETCH_REQUEST_BYTES], name[ROW_PAGE_KEY_BYTES];
    const struct kv_arg argv[] = {{object->key.data, object->key.count},
                                  {request, sizeof(request)}};
    struct wire_reader in = {0};
    skein_assert(object->sub && object->lacks_pages && sweep_bytes <= SWEEP_BYTES_MAX);
    wire_store(request, object->version, 8);
    wire_store(request + 8, number, 8);
    wire_store(request + 16, object->next_page, 8);
    wire_store(request + 24, sweep_bytes, 8);
    remote->attempt->work.page_round_count++;
    kv_remote_check_work(remote);
    kv_attempt_extend(remote->attempt);
    if (!kv_remote_ask(remote, object->sub, (uint8_t)object->space, KV_FETCH_PAGES, argv, 2, &in))
        return;
    object->next_page = wire_get_u64(&in);
    if (in.failed) { /* the key has changed since it was fetched (invariant 1) */
        remote->attempt->txn->blocked_hash = txn_key_hash(object->key.data, object->key.count);
        kv_remote_fail(remote, -SKEIN_EAGAIN);
        return;
    }
    object->lacks_pages = object->next_page != 0;
    while (!kv_remote_is_stopped(remote) && wire_left(&in) > 0) {
        page_row_key(name, id, wire_get_u64(&in));
        struct bytes page = txn_get_list(&in);
        kv_remote_sample(remote, object, page);
        if (in.failed)
            kv_remote_fail(remote, -SKEIN_EPROTO);
        else
            learn(remote, bytes_copy(name, sizeof(name)), page);
    }
    kv_remote_check_forecast(remote, object);
    kv_remote_limit_rows(remote);
}

/* How much of the sweep comes along with the page that a command has just missed. */
static uint64_t
sweep_bytes_for(const struct kv_remote *remote, const struct kv_remote_object *object)
{
    if ((remote->reads_whole && object->miss_count > SWEEP_AFTER_MISSES) ||
        buggify("load.pages_are_walked"))
        return SWEEP_BYTES_MAX;
    /* Each request of a group has its own few misses, which are no sign of a walk. */
    uint32_t miss_count = object->miss_count / remote->attempt->request_count;
    if (miss_count <= SWEEP_AFTER_MISSES)
        return 0;
    uint64_t bytes = (uint64_t)(miss_count - SWEEP_AFTER_MISSES) * TREE_PAGE_BYTES;
    return bytes < SWEEP_BYTES_MAX ? bytes : SWEEP_BYTES_MAX;
}

void
kv_remote_fetch_page(struct kv_remote *remote, struct bytes name)
{
    skein_assert(name.count == ROW_PAGE_KEY_BYTES && name.data[0] == ROW_PAGE);
    uint64_t id = kv_load_big_endian(name.data + 1, ROW_ID_BYTES);
    uint64_t number = kv_load_big_endian(name.data + 1 + ROW_ID_BYTES, ROW_ID_BYTES);
    if (!lacks_pages(remote, id)) /* invariant 2 */
        return;
    remote->objects[id].miss_count++;
    fetch_pages(remote, id, number, sweep_bytes_for(remote, &remote->objects[id]));
}

void
kv_remote_sweep(struct kv_remote *remote, uint64_t id)
{
    while (lacks_pages(remote, id))
        fetch_pages(remote, id, 0, SWEEP_BYTES_MAX);
}

/* Takes one row, in which an empty value stands for @known. **Returns** the value as it was sent.
 */
static struct bytes
learn_meta(struct kv_remote *remote, struct wire_reader *in, struct bytes known)
{
    struct bytes found = txn_get_list(in), value = txn_get_list(in);
    if (in->failed || found.count == 0 || found.count > KV_KEY_BYTES_MAX) {
        kv_remote_fail(remote, -SKEIN_EPROTO);
        return (struct bytes){0};
    }
    struct skein_bytes_buf *buf = bytes_new(1 + found.count);
    buf->data[0] = ROW_META;
    memcpy(buf->data + 1, found.data, found.count);
    learn(remote, bytes_of(buf, 1 + found.count), value.count > 0 ? value : known);
    return value;
}

/* Every FCALL reads its library, so the partition sends only code that differs from the last. */
static void
fetch_meta_row(struct kv_remote *remote, struct kv_arg name)
{
    struct texts *libraries = &remote->attempt->conn->server->txn.libraries;
    uint8_t digest[SHA1_BYTES], hash[KV_META_HASH_BYTES];
    const struct kv_arg argv[] = {name, {hash, sizeof hash}};
    struct wire_reader in = {0};
    sha1(name.data, name.count, digest);
    struct bytes known = texts_find(libraries, digest);
    if (known.count > 0)
        known = bytes_ref(known); /* the cache may change while this fiber waits */
    kv_meta_hash(known, hash);
    if (kv_remote_ask(remote, remote->home, 0, KV_FETCH_META, argv, 1 + (known.count > 0), &in) &&
        wire_left(&in) > 0) {
        struct bytes sent = learn_meta(remote, &in, known);
        if (sent.count > 0)
            texts_keep(libraries, digest, sent);
    }
    bytes_unref(&known);
}

/* A change of a library changes the partition version, so a validation without keys covers this
 * read. */
void
kv_remote_fetch_meta(struct kv_remote *remote, const struct kv_arg *name)
{
    struct kv_sub_batch *home = remote->home;
    struct wire_reader in = {0};
    txn_want(home->txn, KV_LOCK_NO_KEY, false);
    if (home->checks.count == 0)
        kv_attempt_add(remote->attempt, &home->checks, 0, KV_INTERNAL_FETCH, KV_FETCH_VERSIONS,
                       NULL, 0);
    if (remote->has_all_meta)
        return;
    if (name) {
        fetch_meta_row(remote, *name);
        return;
    }
    remote->has_all_meta = kv_remote_ask(remote, home, 0, KV_FETCH_META, NULL, 0, &in);
    while (remote->has_all_meta && !kv_remote_is_stopped(remote) && wire_left(&in) > 0)
        (void)learn_meta(remote, &in, (struct bytes){0});
}
