/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PARTITION_RENEWAL_H
#define PARTITION_RENEWAL_H

#include "base/bytes.h"
#include "base/wire.h"

/*
 * Keeps a session open in all partitions for as long as it is used in any of them.
 *
 * A write renews its session only in its own partition. So the shard that has submitted the write
 * renews the session everywhere, in the background, unless it has done so in the last eighth of the
 * session's ttl. A renewal lasts for nine eighths of the ttl (replica/session/sessions.h), so no
 * partition lets the session expire less than a ttl after its last use. The sessions that fall due
 * together share one command for each partition, and no client waits for it.
 */

struct partition_shard;
struct table;

struct partition_renewals {
    /* u64 id -> u64 when it was last renewed, in ns | u64 ttl in ms. It is NULL until needed. */
    struct table *known;
    struct wire_writer due; /* the u64 ids that the next round renews */
};

void renewals_deinit(struct partition_renewals *renewals);

/* renewals_note - record that this shard began to open or renew @session at @since_ns. */
void renewals_note(struct partition_renewals *renewals, uint64_t session, uint64_t ttl_ms,
                   uint64_t since_ns);

/*
 * route_renew_sessions - submit a renewal, @command, to all partitions (route.c). @out_reply gets
 * the reply of a partition that has applied it, also after a failure. **Returns** 0 or the first
 * failure. **Ownership**: bytes_unref the reply.
 */
int route_renew_sessions(struct partition_shard *shard, uint64_t session, struct bytes command,
                         struct bytes *out_reply, uint64_t deadline_ns);

#endif
