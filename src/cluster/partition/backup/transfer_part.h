/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PARTITION_TRANSFER_PART_H
#define PARTITION_TRANSFER_PART_H

#include "cluster/partition/backup/transfer.h"

/* What the files of the asking side share. */

/* A partition is given up if it does not answer for this many timeouts. */
#define TRANSFER_TIMEOUT_COUNT 3u

/* One partition, and the replica from which its content is fetched. */
struct transfer_part {
    struct transfer_request request;
    uint32_t id;
    bool pruning;
    uint32_t node; /* the source's node; 0 lets the library choose */
    uint64_t source;
    int failure; /* the last error of its source, for the message */
};

/* ---- transfer_fetch.c ---- */

/* transfer_part_at - the partition that begins at @slot, without a source. */
struct transfer_part transfer_part_at(const struct partition_map *map, uint8_t parts,
                                      uint32_t slot);
/* transfer_call - build the request @op. **Ownership**: bytes_unref its command. */
struct partition_call transfer_call(const struct transfer_fetch *fetch,
                                    const struct transfer_part *part, enum transfer_op op);
/* transfer_take_source - record in @part the source that a reply to OPEN or PREPARE names. */
int transfer_take_source(struct transfer_part *part, struct bytes reply) SKEIN_MUST_CHECK;
/* transfer_open - send OPEN or OPEN_STALE, and record the source in @part. Suspends. */
int transfer_open(struct transfer_fetch *fetch, struct transfer_part *part,
                  enum transfer_op op) SKEIN_MUST_CHECK;
/* transfer_read_all - copy the source's content into the temporary file. @timeout_ns is that of
 * each call. Suspends. */
int transfer_read_all(struct transfer_fetch *fetch, const struct transfer_part *part,
                      uint64_t timeout_ns) SKEIN_MUST_CHECK;
int transfer_tick(struct transfer_fetch *fetch) SKEIN_MUST_CHECK;
/* transfer_give_up - explain that @part has failed with @rc, and return that. */
int transfer_give_up(struct transfer_fetch *fetch, const struct transfer_part *part, int rc);

/* ---- transfer_snapshot.c; both suspend ---- */

/* transfer_snapshot_fetch_next - as transfer_fetch_one. */
int transfer_snapshot_fetch_next(struct transfer_fetch *fetch, uint32_t slot,
                                 uint32_t *out_next_slot) SKEIN_MUST_CHECK;
/* transfer_snapshot_close - release the sources of fetch->snapshot, if there is one. */
void transfer_snapshot_close(struct transfer_fetch *fetch);

/* ---- transfer_stale.c ---- */

/* transfer_stale_fetch - as transfer_fetch_one. */
int transfer_stale_fetch(struct transfer_fetch *fetch, uint8_t parts, uint32_t slot,
                         uint32_t *out_next_slot) SKEIN_MUST_CHECK;

/* transfer_awaits_pruning - whether @part cannot be read yet. It may suspend to ask. */
bool transfer_awaits_pruning(const struct transfer_fetch *fetch, const struct transfer_part *part);

#endif
