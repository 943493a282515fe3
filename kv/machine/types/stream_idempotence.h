/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_STREAM_IDEMPOTENCE_H
#define KV_STREAM_IDEMPOTENCE_H

#include "kv/machine/types/stream.h"

/*
 * What a stream remembers so that XADD IDMP can recognize a retry
 * (docs/design/store.md). A record says which entry a producer has added under an
 * idempotent id, its "iid". Records are rows of the stream's tree, so they go wherever it goes:
 *
 *   'i' length(4) producer iid          id(16): a record
 *   'n' id(16) producer                 a producer, by its newest record
 *   'o' length(4) producer id(16) iid   the records again, each producer's oldest first
 *   's'                                 struct stream_idempotence, as four u64
 *
 * A record expires once the time in its entry's id is `duration_s` old. It is absent from then on,
 * although its rows stay until later writes of the stream remove them.
 */

#define STREAM_IDMP_DURATION_S 100
#define STREAM_IDMP_DURATION_S_MAX 86400
#define STREAM_IDMP_RECORDS 100
#define STREAM_IDMP_RECORDS_MAX 10000
#define STREAM_AUTO_IID_BYTES 16

struct stream_idempotence {
    uint64_t duration_s;
    uint64_t record_count_max; /* of each producer */
    uint64_t added_count, duplicate_count;
};

struct stream_record {
    struct kv_arg producer, iid;
    struct stream_id id;
};

/* kv_stream_idempotence - the settings and statistics. false: the stream has only the defaults. */
bool kv_stream_idempotence(struct kv_stream *stream, struct stream_idempotence *out_state);
void kv_stream_put_idempotence(struct kv_stream *stream, const struct stream_idempotence *state);
bool kv_stream_has_default_settings(const struct stream_idempotence *state);
/* kv_stream_horizon - the least id whose record has not expired at @time_ms. */
struct stream_id kv_stream_horizon(const struct stream_idempotence *state, uint64_t time_ms);

/* kv_stream_auto_iid - the iid that IDMPAUTO gives an entry. @fields alternates names and values.
 */
struct kv_arg kv_stream_auto_iid(const struct kv_arg *fields, uint32_t field_count,
                                 uint8_t out[STREAM_AUTO_IID_BYTES]);

/* kv_stream_find_record - set the id of @record from its producer and iid, unless it is absent. */
bool kv_stream_find_record(struct kv_stream *stream, const struct stream_idempotence *state,
                           struct stream_record *record);
/* kv_stream_put_record - add or replace it. A producer at its limit loses its oldest record. */
void kv_stream_put_record(struct kv_stream *stream, const struct stream_idempotence *state,
                          const struct stream_record *record);
/* kv_stream_expire_producers - remove the rows of a few producers whose records have all expired.
 */
void kv_stream_expire_producers(struct kv_stream *stream);
void kv_stream_remove_records(struct kv_stream *stream);

/* As in stream.h, the range functions go with kv_tree_at and the step function of their kind. They
 * leave out what lies below @horizon. */
struct stream_range kv_stream_producers(struct kv_stream *stream, struct stream_id horizon);
bool kv_stream_step_producer(struct tree_cursor *cursor, struct kv_arg *out_producer);
struct stream_range kv_stream_records(struct kv_stream *stream, struct kv_arg producer,
                                      struct stream_id horizon);
bool kv_stream_step_record(struct tree_cursor *cursor, struct stream_record *out_record);

#endif
