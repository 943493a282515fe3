/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A sharded, log-structured store of blobs, with compaction in the background.
 *
 *   cc -o blobs main.c blobs.c $(pkg-config --cflags --libs skein)
 *   ./blobs data 7 hello && ./blobs data 7
 *
 * Each shard appends its keys' records to the newest of its numbered segments, and a later record
 * replaces an earlier one. A put is durable when it returns 0. simulate.c tests that promise.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "blobs.h"

#define BUCKET_COUNT 4093
#define GARBAGE_BYTES_MIN (256u << 10)
#define PATH_BYTES 512

struct header {
    uint64_t checksum, key, bytes;
};

struct segment {
    struct segment *older;
    struct skein_gate readers;
    uint64_t number, bytes;
    int handle;
};

struct entry {
    struct entry *next;
    struct segment *segment;
    uint64_t key, offset, bytes; /* of the whole record */
};

struct store {
    char folder[PATH_BYTES - 32];
    struct segment *newest;
    struct skein_mutex appending;
    uint64_t live_bytes, garbage_bytes;
    struct entry *buckets[BUCKET_COUNT];
    char buffer[sizeof(struct header) + BLOB_BYTES_MAX]; /* for recovery, and then for compaction */
};

static uint64_t
checksum(const struct header *header, const void *data)
{
    uint64_t sum = 14695981039346656037u ^ header->key ^ header->bytes << 32;
    for (size_t i = 0; i < header->bytes; i++)
        sum = (sum ^ ((const uint8_t *)data)[i]) * 1099511628211u;
    return sum;
}

static struct entry **
find(struct store *store, uint64_t key)
{
    struct entry **at = &store->buckets[key % BUCKET_COUNT];
    while (*at && (*at)->key != key)
        at = &(*at)->next;
    return at;
}

/* Enters the record at the end of the newest segment into the index. */
static int
index_record(struct store *store, const struct header *header)
{
    struct entry **at = find(store, header->key);
    uint64_t bytes = sizeof *header + header->bytes;
    if (!*at && !(*at = skein_zalloc(sizeof **at)))
        return -SKEIN_ENOMEM;
    store->garbage_bytes += (*at)->bytes;
    store->live_bytes += bytes - (*at)->bytes;
    **at = (struct entry){(*at)->next, store->newest, header->key, store->newest->bytes, bytes};
    store->newest->bytes += bytes;
    return 0;
}

static const char *
path_of(const struct store *store, uint64_t number, char out[PATH_BYTES])
{
    snprintf(out, PATH_BYTES, "%s/%020" PRIu64, store->folder, number);
    return out;
}

/* Opens or creates a segment, makes its name durable, and links it in at @at. */
static int
open_segment(struct store *store, uint64_t number, struct segment **at)
{
    char path[PATH_BYTES];
    int handle =
        skein_file_open(path_of(store, number, path), SKEIN_FILE_RDWR | SKEIN_FILE_CREATE, 0600);
    if (handle < 0)
        return handle;
    int rc = skein_file_sync_directory(store->folder);
    struct segment *segment = rc < 0 ? NULL : skein_alloc(sizeof *segment);
    if (!segment) {
        skein_close(handle);
        return rc < 0 ? rc : -SKEIN_ENOMEM;
    }
    *segment = (struct segment){.older = *at, .number = number, .handle = handle};
    skein_gate_init(&segment->readers);
    *at = segment;
    return 0;
}

static void
close_segment(struct segment **at)
{
    struct segment *segment = *at;
    *at = segment->older;
    skein_close(segment->handle);
    skein_free(segment);
}

/* Indexes the newest segment up to its first torn record, which nobody has relied on. */
static int
replay(struct store *store)
{
    const struct segment *segment = store->newest;
    int rc = skein_file_sync(segment->handle, 0); /* a killed process leaves unsynced records */
    for (struct header header; rc == 0; rc = index_record(store, &header)) {
        ssize_t n = skein_file_pread(segment->handle, &header, sizeof header, segment->bytes);
        if (n != sizeof header || header.bytes > BLOB_BYTES_MAX)
            return n < 0 ? (int)n : 0;
        n = skein_file_pread(segment->handle, store->buffer, header.bytes,
                             segment->bytes + sizeof header);
        if (n != (ssize_t)header.bytes || checksum(&header, store->buffer) != header.checksum)
            return n < 0 ? (int)n : 0;
    }
    return rc;
}

static int
move_record(struct store *store, struct entry *entry, struct segment *to)
{
    const struct entry old = *entry;
    ssize_t n = skein_file_pread(old.segment->handle, store->buffer, old.bytes, old.offset);
    if (n != (ssize_t)old.bytes)
        return n < 0 ? (int)n : -SKEIN_ECORRUPT;
    int rc = skein_file_pwrite(to->handle, store->buffer, old.bytes, to->bytes, 0);
    if (rc == 0 && entry->segment == old.segment) /* otherwise a put has replaced it meanwhile */
        *entry = (struct entry){entry->next, to, old.key, to->bytes, old.bytes};
    to->bytes += old.bytes;
    return rc;
}

/* Copies the live records of all segments before @to into it. The originals stay until the copies
 * are durable, so a crash at any point leaves only duplicates. */
static int
merge_into(struct store *store, struct segment *to)
{
    char path[PATH_BYTES];
    int rc = 0;
    for (size_t i = 0; i < BUCKET_COUNT; i++)
        for (struct entry *entry = store->buckets[i]; entry && rc == 0; entry = entry->next)
            if (entry->segment->number < to->number)
                rc = move_record(store, entry, to);
    if (rc == 0)
        rc = skein_file_sync(to->handle, SKEIN_FILE_DATA_ONLY);
    while (rc == 0 && to->older && (rc = skein_gate_close(&to->older->readers, SKEIN_NEVER)) == 0) {
        rc = skein_file_unlink(path_of(store, to->older->number, path), 0);
        close_segment(&to->older);
    }
    return rc;
}

static int
compact(struct store *store)
{
    /* Puts wait for this lock, so the fiber enters the background group only after releasing it. */
    int rc = skein_mutex_lock(&store->appending, SKEIN_NEVER);
    if (rc < 0)
        return rc;
    rc = open_segment(store, store->newest->number + 2, &store->newest);
    store->garbage_bytes = 0;
    skein_mutex_unlock(&store->appending);
    if (rc < 0 || (rc = open_segment(store, store->newest->number - 1, &store->newest->older)) < 0)
        return rc;
    struct skein_group *own = skein_group_switch(skein_group_preset(SKEIN_PRIORITY_LOW));
    skein_yield();
    rc = merge_into(store, store->newest->older);
    skein_group_switch(own);
    return rc;
}

static void
compact_when_due(void *local)
{
    struct store *store = local;
    int rc = 0;
    while (rc == 0 && skein_sleep(skein_deadline_in(100000000)) == 0)
        if (store->garbage_bytes > store->live_bytes + GARBAGE_BYTES_MIN)
            rc = compact(store);
    if (rc < 0 && rc != -SKEIN_ECANCELED)
        fprintf(stderr, "%s: no compaction until a restart: %s\n", store->folder,
                skein_error_text(rc));
}

static void
stop(void *local)
{
    struct store *store = local;
    while (store->newest)
        close_segment(&store->newest);
    for (size_t i = 0; i < BUCKET_COUNT; i++)
        for (struct entry *entry; (entry = store->buckets[i]); skein_free(entry))
            store->buckets[i] = entry->next;
}

static int
start(void *local, struct skein_scope *scope, void *folder)
{
    struct store *store = local;
    struct skein_names names = {0};
    if (strlen(folder) + 16 > sizeof store->folder)
        return -ENAMETOOLONG;
    snprintf(store->folder, sizeof store->folder, "%s/%u", (char *)folder, skein_shard_index());
    skein_mutex_init(&store->appending);
    int rc = skein_file_make_path(store->folder, 0700);
    if (rc == 0)
        rc = skein_file_list(store->folder, &names);
    for (size_t i = 0; i < names.count && rc == 0; i++)
        if ((rc = open_segment(store, strtoull(names.names[i], NULL, 10), &store->newest)) == 0)
            rc = replay(store);
    skein_names_deinit(&names);
    if (rc == 0 && !store->newest)
        rc = open_segment(store, 0, &store->newest);
    if (rc == 0) /* cut off a torn record */
        rc = skein_file_truncate(store->newest->handle, store->newest->bytes);
    if (rc == 0)
        rc = skein_spawn(scope, "compaction", compact_when_due, store, SKEIN_STACK_SMALL);
    if (rc < 0)
        stop(store);
    return rc;
}

const struct skein_service_ops blobs_ops = {
    .bytes = sizeof(struct store), .start = start, .stop = stop};

int64_t
blobs_put(void *local, void *arg)
{
    struct store *store = local;
    const struct blob *blob = arg;
    struct header header = {0, blob->key, blob->bytes};
    struct iovec iov[] = {{&header, sizeof header}, {blob->data, blob->bytes}};
    if (blob->bytes > BLOB_BYTES_MAX)
        return -SKEIN_ETOOBIG;
    header.checksum = checksum(&header, blob->data);
    int rc = skein_mutex_lock(&store->appending, SKEIN_NEVER);
    if (rc < 0)
        return rc;
    rc = skein_file_pwritev(store->newest->handle, iov, 2, store->newest->bytes, SKEIN_FILE_DSYNC);
    if (rc == 0)
        rc = index_record(store, &header);
    skein_mutex_unlock(&store->appending);
    return rc;
}

int64_t
blobs_get(void *local, void *arg)
{
    const struct blob *blob = arg;
    const struct entry *entry = *find(local, blob->key);
    if (!entry)
        return -SKEIN_ENOTFOUND;
    struct segment *segment = entry->segment;
    size_t bytes = entry->bytes - sizeof(struct header);
    ssize_t n = bytes > blob->bytes ? -SKEIN_ETOOBIG : skein_gate_enter(&segment->readers);
    if (n < 0)
        return n;
    n = skein_file_pread(segment->handle, blob->data, bytes, entry->offset + sizeof(struct header));
    skein_gate_leave(&segment->readers);
    return n;
}
