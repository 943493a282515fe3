/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_SESSIONS_INTERNAL_H
#define REPLICA_SESSIONS_INTERNAL_H

#include "replica/session/sessions.h"
#include "replica/session/last_replies.h"
#include "replica/locks/locks.h"
#include "table/table.h"

/* What the files of the sessions share: sessions.c takes commands, sessions_record.c reads and
 * writes one session's record, sessions_stream.c saves and loads all. */

#define SESSIONS_KEY_BYTES_MAX 17u

/* A sequence that was executed. */
struct sessions_kept {
    uint64_t sequence;
    uint32_t print; /* of its command; 0: not known */
    bool has_reply;
    struct bytes reply; /* a view in the record */
};

/* One session, decoded. */
struct sessions_record {
    uint64_t expiry_ms, ttl_ms, floor;
    uint32_t count;
    struct sessions_kept kept[SESSIONS_WINDOW + 1];
};

struct sessions {
    struct store_table *table;
    struct sessions_stats stats;
    uint64_t
        dropped_data_count; /* of the replies that were dropped, those that may have had data */
    uint64_t soonest_ms;    /* no session's time is over before that */
    /* The command taken last, until its reply is kept. */
    uint64_t taken_id, taken_sequence;
    uint32_t taken_print;
    bool has_kept_reply;                         /* of that command, after sessions_keep */
    struct last_replies *last_replies;           /* may be NULL */
    const struct replica_resolver_ops *resolver; /* may be NULL */
    bool compares;                               /* sessions_compare */
    uint32_t head_bytes;
    struct sessions_record record;
    struct wire_writer scratch;
    struct txn_locks locks; /* here, because they are saved and loaded with the sessions */
};

/* sessions_save_alone, sessions_load_alone - sessions_save and sessions_load, in memory and without
 * a machine. They do not suspend. */
int sessions_save_alone(struct sessions *sessions, struct wire_writer *out) SKEIN_MUST_CHECK;
int sessions_load_alone(struct sessions *sessions, struct bytes data) SKEIN_MUST_CHECK;

/* sessions_record_decode - views in @value. -SKEIN_ECORRUPT: no record. */
int sessions_record_decode(struct bytes value, struct sessions_record *out_record) SKEIN_MUST_CHECK;
void sessions_record_encode(struct wire_writer *out, const struct sessions_record *record);
uint64_t sessions_record_reply_bytes(const struct sessions_record *record);
/* sessions_record_find - the one with @sequence, or NULL. */
const struct sessions_kept *sessions_record_find(const struct sessions_record *record,
                                                 uint64_t sequence);
/* sessions_record_add - put @kept in its place; what exceeds window or bytes goes, the lowest
 * sequences first. */
void sessions_record_add(struct sessions_record *record, const struct sessions_kept *kept);

#endif
