/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_AUDIT_H
#define KV_AUDIT_H

#include "base/bytes.h"
#include "base/list.h"
#include "base/wire.h"
#include "skein/fiber.h"

/*
 * The audit records of a data node, which has no copy of the root. It logs each record as a member
 * does, and sends those of changes to the root's leader in the background, as KV_SERVE_AUDIT:
 *
 *   u16 node | actor, NUL | operation, NUL | arguments
 *
 * A leader of version 0.2.0 refuses the request, and the record is then counted as dropped.
 */

struct partition_shard;

struct kv_audit {
    struct skein_list queue;
    uint32_t queue_count;
    uint64_t dropped_count;
    struct partition_shard *partitions; /* NULL unless it is sending */
    struct skein_waitq changed;
    struct skein_scope scope;
};

/* A record as views into a request. */
struct kv_audit_record {
    uint32_t node;
    const char *actor, *operation;
    struct bytes arguments;
};

void kv_audit_init(struct kv_audit *audit);
/* kv_audit_start - begin to send through @partitions. **Returns** as skein_spawn. */
int kv_audit_start(struct kv_audit *audit, struct partition_shard *partitions) SKEIN_MUST_CHECK;
/* kv_audit_add - log @record, and queue it if the change was @done. Does not suspend. */
void kv_audit_add(struct kv_audit *audit, const struct kv_audit_record *record, bool done);
/* kv_audit_stop - after a last short try; before the node's partitions stop. Suspends. */
void kv_audit_stop(struct kv_audit *audit);

/* kv_audit_decode - false if the rest of @in is malformed. */
bool kv_audit_decode(struct wire_reader *in, struct kv_audit_record *out_record);

#endif
