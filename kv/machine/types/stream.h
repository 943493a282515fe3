/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_STREAM_H
#define KV_STREAM_H

#include "kv/machine/types/tree.h"

/*
 * A stream with its consumer groups, as entries of one tree (tree.h), in this order:
 *
 *   'c' group(6) name               a consumer
 *   'g' name                        a group
 *   'p' group(6) id(16)             a pending entry
 *   'q' group(6) consumer(6) id(16) the same, by consumer
 *   0x80+n ms(n) m seq(m)           an entry; n and m count the bytes that its id needs
 *
 * stream_idempotence.h adds rows that also precede the entries.
 *
 * Groups and consumers are numbered, so that long names are not repeated in keys. Each kind of row
 * is a range of the tree, which gives its count and its n-th row in O(log n).
 */

#define STREAM_ID_BYTES 16
#define STREAM_NUMBER_BYTES 6
#define STREAM_FIXED_BYTES 54
/* Entries that have the field names of the stream's first entry omit them, if they fit here. */
#define STREAM_NAMES_BYTES_MAX 192

struct stream_id {
    uint64_t ms, seq;
};
#define STREAM_ID_MIN ((struct stream_id){0, 0})
#define STREAM_ID_MAX ((struct stream_id){UINT64_MAX, UINT64_MAX})

/* An open stream. It must not be copied or moved. After changing a field, set object.changed. */
struct kv_stream {
    struct kv_object object;
    uint64_t length;
    uint64_t added_count;
    struct stream_id last_id, max_deleted_id;
    uint64_t number_count; /* groups, consumers and released entries so far */
    size_t names_bytes;
    uint8_t meta[STREAM_FIXED_BYTES + STREAM_NAMES_BYTES_MAX];
};

/* An entry that is being read, valid until its cursor is used again. */
struct stream_entry {
    struct stream_id id;
    uint64_t field_count;
    struct kv_arg names, data; /* what is left of them; names.data is NULL if they are in data */
};

struct stream_group {
    struct kv_arg name;
    uint64_t number; /* 0: a new one, which gets its number when it is stored */
    struct stream_id last_id;
    int64_t read_count; /* -1: unknown */
};

struct stream_consumer {
    struct kv_arg name;
    uint64_t number; /* 0: as for groups */
    int64_t seen_ms;
    int64_t active_ms; /* -1: never */
};

struct stream_pending {
    struct stream_id id;
    int64_t delivered_ms;
    uint64_t delivery_count;
    uint64_t consumer_number;
    struct kv_arg consumer_name;
    uint64_t release_number; /* orders the released entries */
};

/* An entry that XNACK has released belongs to this consumer, which has no name and no row. Its time
 * of delivery is 0. */
#define STREAM_NOBODY ((UINT64_C(1) << 8 * STREAM_NUMBER_BYTES) - 1)

static inline bool
kv_stream_is_released(const struct stream_pending *pending)
{
    return pending->consumer_number == STREAM_NOBODY;
}

/* kv_stream_deliveries - the count as clients see it. It stays at the value of XNACK FATAL. */
static inline int64_t
kv_stream_deliveries(const struct stream_pending *pending)
{
    return pending->delivery_count < INT64_MAX ? (int64_t)pending->delivery_count : INT64_MAX;
}

/* Consecutive rows of the tree. */
struct stream_range {
    uint64_t first, count;
};

int kv_stream_id_compare(struct stream_id a, struct stream_id b);
/* kv_stream_id_step - move to the next or the previous id. false: there is none. */
bool kv_stream_id_step(struct stream_id *id, bool up);

/* As kv_object_open, kv_object_create and kv_object_close_with. An empty stream is stored too, if
 * object.changed is set. @event may be NULL. */
bool kv_stream_open(struct kv_stream *stream, struct keyspace *keys, struct kv_arg key);
void kv_stream_create(struct kv_stream *stream, struct keyspace *keys, struct kv_arg key);
void kv_stream_close(struct kv_stream *stream, const char *event);
/* kv_stream_close_group - close a stream in which at most the rows of @group have changed. The
 * clients that wait for it in other ways are then left alone. */
void kv_stream_close_group(struct kv_stream *stream, struct kv_arg group);

static inline bool
kv_stream_exists(const struct kv_stream *stream)
{
    return stream->object.stored.type != KV_NONE;
}

/* ---- entries (stream.c) ---- */

/* kv_stream_add - append an entry whose id is above all others. @fields alternates names and
 * values. It updates length, added_count and last_id. */
void kv_stream_add(struct kv_stream *stream, struct stream_id id, const struct kv_arg *fields,
                   uint32_t field_count);
bool kv_stream_delete(struct kv_stream *stream, struct stream_id id);
/* kv_stream_trim - remove the first @count entries. */
void kv_stream_trim(struct kv_stream *stream, uint64_t count);
/* kv_stream_entries - those from @min to @max, inclusive. Read them with kv_tree_at on
 * stream->object, and kv_stream_step. */
struct stream_range kv_stream_entries(struct kv_stream *stream, struct stream_id min,
                                      struct stream_id max);
bool kv_stream_step(struct kv_stream *stream, struct tree_cursor *cursor, bool backward,
                    struct stream_entry *out_entry);
/* kv_stream_seek_near - as kv_tree_seek_near, to the entry @id. */
bool kv_stream_seek_near(struct tree_cursor *cursor, struct stream_id id);
/* kv_stream_field - take the entry's next field. */
bool kv_stream_field(struct stream_entry *entry, struct kv_arg *out_name, struct kv_arg *out_value);
/* kv_stream_id_at - of the entry in the row @rank of such a range. */
struct stream_id kv_stream_id_at(struct kv_stream *stream, uint64_t rank);
/* kv_stream_end_id - of the first or the last entry; 0-0 if there is none. */
struct stream_id kv_stream_end_id(struct kv_stream *stream, bool last);

/* ---- groups (stream_group.c) ---- */

/* The range functions go with kv_tree_at and the step function of their kind. A name that a step
 * returns is valid until the cursor is used again. */
struct stream_range kv_stream_groups(struct kv_stream *stream);
bool kv_stream_step_group(struct tree_cursor *cursor, struct stream_group *out_group);
bool kv_stream_find_group(struct kv_stream *stream, struct kv_arg name,
                          struct stream_group *out_group);
void kv_stream_put_group(struct kv_stream *stream, struct stream_group *group);
void kv_stream_remove_group(struct kv_stream *stream, const struct stream_group *group);

struct stream_range kv_stream_consumers(struct kv_stream *stream, const struct stream_group *group);
bool kv_stream_step_consumer(struct tree_cursor *cursor, struct stream_consumer *out_consumer);
bool kv_stream_find_consumer(struct kv_stream *stream, const struct stream_group *group,
                             struct kv_arg name, struct stream_consumer *out_consumer);
void kv_stream_put_consumer(struct kv_stream *stream, const struct stream_group *group,
                            struct stream_consumer *consumer);
/* kv_stream_remove_consumer - returns how many pending entries went with it. */
uint64_t kv_stream_remove_consumer(struct kv_stream *stream, const struct stream_group *group,
                                   const struct stream_consumer *consumer);

/* kv_stream_pending - the group's pending entries from @min to @max, or only @consumer's. */
struct stream_range kv_stream_pending(struct kv_stream *stream, const struct stream_group *group,
                                      const struct stream_consumer *consumer, struct stream_id min,
                                      struct stream_id max);
/* kv_stream_pending_count - of @consumer, with a cursor as for kv_tree_seek_near. */
uint64_t kv_stream_pending_count(struct tree_cursor *cursor, const struct stream_group *group,
                                 const struct stream_consumer *consumer);
/* kv_stream_pending_id - the id in the row @rank of such a range. */
struct stream_id kv_stream_pending_id(struct kv_stream *stream, uint64_t rank);
/* kv_stream_step_pending - the next of a whole group's pending entries. */
bool kv_stream_step_pending(struct tree_cursor *cursor, struct stream_pending *out_pending);
/* kv_stream_step_listed - the next of any range of pending entries. Those of a consumer are looked
 * up with @lookup, which comes from kv_tree_prepare. */
bool kv_stream_step_listed(struct tree_cursor *cursor, struct tree_cursor *lookup,
                           struct stream_pending *out_pending);
/* kv_stream_find_pending - opens @cursor, which holds the consumer's name until it is closed. */
bool kv_stream_find_pending(struct kv_stream *stream, struct tree_cursor *cursor,
                            const struct stream_group *group, struct stream_id id,
                            struct stream_pending *out_pending);
/* kv_stream_put_pending - also takes the entry away from the consumer that had it. */
void kv_stream_put_pending(struct kv_stream *stream, const struct stream_group *group,
                           const struct stream_pending *pending);
bool kv_stream_remove_pending(struct kv_stream *stream, const struct stream_group *group,
                              struct stream_id id);

/* kv_stream_put_released - make @id the pending entry that was released last. */
void kv_stream_put_released(struct kv_stream *stream, const struct stream_group *group,
                            struct stream_id id, uint64_t delivery_count);
/* kv_stream_released - as kv_stream_pending, for all that are released. */
struct stream_range kv_stream_released(struct kv_stream *stream, const struct stream_group *group);
/* kv_stream_list_released - the same entries in the order of their release. Returns their number.
 * **Ownership**: mem_free *@out_entries. */
size_t kv_stream_list_released(struct kv_stream *stream, const struct stream_group *group,
                               struct stream_pending **out_entries);
/* kv_stream_compare_idle - for qsort of pending entries: the next to be claimed comes first. */
int kv_stream_compare_idle(const void *a, const void *b);

/* What deleting an entry does about the groups that refer to it: KEEPREF, DELREF and ACKED. */
enum kv_stream_references { KV_KEEP_REFERENCES, KV_DELETE_REFERENCES, KV_ONLY_UNREFERENCED };
/* kv_stream_release - prepare for deleting the entry @id. Returns what still holds it. */
enum kv_stream_hold { KV_STREAM_RELEASED, KV_STREAM_PENDING, KV_STREAM_UNREAD };
enum kv_stream_hold kv_stream_release(struct kv_stream *stream, struct stream_id id,
                                      enum kv_stream_references references);
/* kv_stream_pending_run - count the entries that directly follow the entry @id, are at most @max,
 * have been read by all groups, and are pending in the first group in which @id is pending. */
uint64_t kv_stream_pending_run(struct kv_stream *stream, struct stream_id id, struct stream_id max);

/* kv_stream_read_count_at - how many entries were ever added up to @id; -1 if deletions hide it. */
int64_t kv_stream_read_count_at(struct kv_stream *stream, struct stream_id id);
/* kv_stream_has_holes - was an entry from @id on deleted from the middle of the stream? */
bool kv_stream_has_holes(struct kv_stream *stream, struct stream_id id);

#endif
