/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_SESSIONS_INTERNAL_H
#define REPLICA_SESSIONS_INTERNAL_H

#include "replica/session/sessions.h"
#include "replica/session/last_replies.h"
#include "replica/locks/locks.h"
#include "table/table.h"

/* The internals of sessions: sessions.c takes commands, sessions_record.c reads and writes one
 * session's record, and sessions_stream.c saves and loads all sessions. */

#define SESSIONS_KEY_BYTES_MAX 17u

/* The record of one executed write in a session. */
struct sessions_kept {
    uint64_t sequence;
    uint32_t print; /* the checksum of its command; 0 if unknown */
    bool has_reply;
    struct bytes reply; /* points into the stored record */
};

/* One session, decoded. */
struct sessions_record {
    uint64_t expiry_ms, ttl_ms, floor;
    bool is_borrowed;
    uint32_t count;
    struct sessions_kept kept[SESSIONS_WINDOW + 1];
};

/* The values of the table that each request consults. */
struct sessions_summary {
    uint64_t change_count;  /* of the table, when these values were read */
    uint32_t generation;    /* FENCE_GENERATION_KEY */
    uint64_t registry_last; /* `last` of registry_positions */
};

struct sessions {
    struct table *table;
    struct sessions_summary summary;
    struct sessions_stats stats;
    uint64_t dropped_data_count; /* how many dropped replies may have contained data */
    /* No application's session, and no borrowed one, expires before this time. */
    uint64_t soonest_ms, borrowed_soonest_ms;
    /* The last command that sessions_take accepted, for sessions_keep to store its reply. */
    uint64_t taken_id, taken_sequence;
    uint32_t taken_print;
    bool has_kept_reply;               /* whether sessions_keep stored that command's reply */
    struct last_replies *last_replies; /* may be NULL */
    const struct replica_resolver_ops *resolver; /* may be NULL */
    bool compares;                               /* set by sessions_compare */
    uint32_t head_bytes;
    struct sessions_record record;
    struct wire_writer scratch;
    /* Transaction locks are kept here, because they are saved and loaded with the sessions. */
    struct txn_locks locks;
    struct feed_log *feed; /* a service's feed, for the same reason; may be NULL */
    bool knows_serial;     /* the edition of the entry that is applied has SESSIONS_SERIAL */
    bool knows_borrowed;   /* and likewise borrowed sessions */
};

/* sessions_index_tag - the first byte of the keys in the expiry index of one kind of sessions. */
static inline uint8_t
sessions_index_tag(bool is_borrowed)
{
    return is_borrowed ? 'w' : 'x';
}

/* sessions_count_in, sessions_count_out - add sessions->record to the totals, or subtract it. */
void sessions_count_in(struct sessions *sessions);
void sessions_count_out(struct sessions *sessions);

/* sessions_look_up - decode session @id into sessions->record, whose replies then point into
 * @out_value. **Returns** 0 or -SKEIN_ENOTFOUND. */
int sessions_look_up(struct sessions *sessions, uint64_t id, struct bytes *out_value);

/* sessions_summary - the current summary. It is read again after any change of the table. */
const struct sessions_summary *sessions_summary(struct sessions *sessions);

/* sessions_save_alone, sessions_load_alone - sessions_save and sessions_load, in memory and without
 * a machine. They do not suspend. */
int sessions_save_alone(struct sessions *sessions, struct wire_writer *out) SKEIN_MUST_CHECK;
/* sessions_save_for_child - sessions_save_alone without the feed, which a child begins anew. */
int sessions_save_for_child(struct sessions *sessions, struct wire_writer *out) SKEIN_MUST_CHECK;
int sessions_load_alone(struct sessions *sessions, struct bytes data) SKEIN_MUST_CHECK;

/*
 * sessions_record_decode - parse @value, into which the record's replies then point.
 * **Returns** 0; -SKEIN_ECORRUPT if @value is not a valid record.
 */
int sessions_record_decode(struct bytes value, struct sessions_record *out_record) SKEIN_MUST_CHECK;
void sessions_record_encode(struct wire_writer *out, const struct sessions_record *record);
uint64_t sessions_record_reply_bytes(const struct sessions_record *record);
/* sessions_record_find - the record of the write with @sequence, or NULL. */
const struct sessions_kept *sessions_record_find(const struct sessions_record *record,
                                                 uint64_t sequence);
/* sessions_record_add - insert @kept in sequence order. Whatever exceeds @count_max writes or the
 * byte limit is dropped, lowest sequences first. */
void sessions_record_add(struct sessions_record *record, const struct sessions_kept *kept,
                         uint32_t count_max);

#endif
