/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Refuses a command on large collections after its first pages, if those show that it would reach a
 * limit (kv/server/txn/remote.h). A root tells the number of a collection's entries, and the pages
 * tell their average size and how fast they come.
 *
 * A forecast counts only what the command is certain to read or write, and the limits themselves
 * stay in force. So one that is too low only makes the refusal come later.
 */
#include "kv/command/command.h"
#include "kv/machine/types/page.h"
#include "kv/server/txn/remote.h"
#include "skein/shard.h"

/* Fewer pages say too little about the others. */
#define SAMPLE_BYTES_MIN ((uint64_t)1 << 20)
/* Merging, building and emitting a union take at least twice as long as fetching its sources. */
#define STORED_UNION_TIME_FACTOR 3u

/* The collection at @key, if none of its pages has been asked for. */
static struct kv_remote_object *
find_unread(struct kv_remote *remote, struct kv_arg key)
{
    struct keyspace_entry entry;
    if (key.count > KV_KEY_BYTES_MAX || !kv_keyspace_get(&remote->keys, key, &entry))
        return NULL;
    uint64_t id = kv_tree_id(entry.type, (struct kv_arg){entry.value, entry.value_bytes});
    enum kv_type type = entry.type;
    kv_keyspace_entry_deinit(&entry);
    struct kv_object collection;
    if (id == 0 || id >= remote->object_count || !remote->objects[id].lacks_pages ||
        remote->objects[id].miss_count > 0 || remote->objects[id].entry_count > 0 ||
        !kv_object_open(&collection, &remote->keys, key, type))
        return NULL;
    remote->objects[id].entry_count = collection.count;
    kv_object_close(&collection);
    return &remote->objects[id];
}

/* A union reads all its sources, and a difference its first. An intersection may read little. */
void
kv_remote_begin_forecast(struct kv_remote *remote, const struct kv_command *command,
                         const struct kv_arg *argv, uint32_t argc, bool is_alone)
{
    bool is_union = command->combines == KV_COMBINES_UNION;
    bool stores = command->kind == KV_WRITE;
    remote->forecast =
        (struct kv_forecast){.stores_sources = is_union && stores, .is_alone = is_alone};
    if (!is_union && command->combines != KV_COMBINES_DIFFERENCE)
        return;
    struct kv_key_range keys = kv_command_keys(command, argv, argc);
    for (uint32_t n = 0, count = kv_key_count(keys); n < count; n++) {
        if (stores && kv_key_at(keys, n) == 1) /* the destination */
            continue;
        const struct kv_remote_object *source = find_unread(remote, argv[kv_key_at(keys, n)]);
        if (source)
            remote->forecast.unread_count += source->entry_count;
        if (!is_union)
            break;
    }
}

void
kv_remote_sample(struct kv_remote *remote, struct kv_remote_object *object, struct bytes page)
{
    struct kv_forecast *forecast = &remote->forecast;
    struct tree_entry entry;
    uint64_t count = 0;
    if (object->entry_count == 0)
        return;
    for (size_t at = 0; at < page.count && (at = page_read(page_view(page), at, &entry));)
        count++;
    object->sampled_count += count;
    /* A few very large entries say nothing about the others, so none counts as more than a page. */
    uint64_t bytes_max = count * TREE_PAGE_BYTES;
    object->sampled_bytes += page.count < bytes_max ? page.count : bytes_max;
    forecast->unread_count -= count < forecast->unread_count ? count : forecast->unread_count;
    if (forecast->timed_since_ns)
        forecast->timed_count += count;
}

/* A quarter is taken off, because the first pages may have larger entries than the rest. */
static void
judge_size(struct kv_remote *remote, const struct kv_remote_object *object)
{
    uint64_t bytes = object->sampled_bytes / object->sampled_count * object->entry_count / 4 * 3;
    uint64_t written_bytes_max = remote->attempt->conn->server->options.command_bytes_max;
    if (remote->forecast.stores_sources && remote->forecast.is_alone && written_bytes_max &&
        bytes > written_bytes_max)
        kv_remote_fail(remote, KV_TXN_TOO_LARGE);
    else if (bytes > object->sampled_bytes)
        kv_remote_limit(remote, remote->fetched_bytes + bytes - object->sampled_bytes);
}

/* The first rounds bring single pages, so the pace is measured only after a full sample. */
static void
judge_time(struct kv_remote *remote)
{
    struct kv_forecast *forecast = &remote->forecast;
    uint64_t now_ns = skein_now_ns();
    if (forecast->timed_since_ns == 0)
        forecast->timed_since_ns = now_ns;
    if (forecast->timed_count == 0)
        return;
    uint64_t took_ns = now_ns - forecast->timed_since_ns;
    uint64_t expected_ns = took_ns + took_ns / forecast->timed_count * forecast->unread_count;
    if (forecast->stores_sources)
        expected_ns *= STORED_UNION_TIME_FACTOR;
    kv_remote_fail(remote, kv_attempt_check_forecast(remote->attempt, took_ns, expected_ns));
}

void
kv_remote_check_forecast(struct kv_remote *remote, const struct kv_remote_object *object)
{
    if (remote->forecast.unread_count == 0 || object->sampled_count == 0 ||
        object->sampled_bytes < SAMPLE_BYTES_MIN)
        return;
    judge_size(remote, object);
    judge_time(remote);
}
