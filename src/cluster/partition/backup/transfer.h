/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PARTITION_TRANSFER_H
#define PARTITION_TRANSFER_H

#include "base/link_window.h"
#include "base/list.h"
#include "cluster/partition/node.h"
#include "cluster/partition/report/replica_reports.h"
#include "disk/progress.h"
#include "replica/state/throttle.h"
#include "skein/fiber.h"

/*
 * A consistent snapshot of all partitions, for the node that assembles a backup
 * (docs/design/recovery.md). The partitions must be ranges of hash slots.
 *
 *   a fiber beside a replica --PARTITION_SERVE--> a temporary file on the asking node
 *   (transfer_source.c)                           (transfer_snapshot.c, transfer_fetch.c)
 *
 * The requests begin with the byte transfer_fetch.service, and are safe to repeat:
 *
 *   OPEN     u8 1 | u8 parts | u32 generation | u16 first slot | u16 last slot -> u32 node | u64 id
 *   READ     u8 2 | u64 id | u64 offset                       -> u8 1 at the end | bytes, if any
 *   PREPARE  u8 3 | as OPEN, but the content is captured only by CAPTURE
 *   CAPTURE  u8 4 | u64 id                                    -> u8 1 if it is captured
 *   KEEP     u8 5 | u64 id                                    -> u8 1 if CAPTURE would not wait
 *   CLOSE    u8 6 | u64 id
 *   OPEN_STALE  u8 7 | as OPEN, but the replica does not catch up with a leader first
 */

enum transfer_op {
    TRANSFER_OPEN = 1,
    TRANSFER_READ,
    TRANSFER_PREPARE,
    TRANSFER_CAPTURE,
    TRANSFER_KEEP,
    TRANSFER_CLOSE,
    TRANSFER_OPEN_STALE
};

#define TRANSFER_PIECE_BYTES ((size_t)256 << 10)
/* `parts` selects the content of a transfer. This value asks for the cluster-wide data in the
 * root's first Raft group. The service that uses transfers defines all other values. */
#define TRANSFER_ROOT 4
/* A stale fetch that awaits pruning adds this bit if its map says that the partition is pruning. */
#define TRANSFER_PRUNING 128

struct transfer_request {
    uint8_t parts;
    uint32_t generation;
    uint16_t first_slot, last_slot;
};

/* ---- the nodes that hold the partitions ---- */

/* The transfers of one shard. They end with their replicas, so there is nothing to free. */
struct transfer_sources {
    const struct transfer_source_ops *ops;
    struct skein_list list;
    struct skein_waitq changed;
};

struct transfer_source {
    struct replica *replica;
    struct transfer_request request;
    bool is_captured;
    /* If `capture` sets this, the source fails when its snapshot pins too much memory or disk
     * space. */
    struct state_pin *pin;

    /* The rest is private. */
    struct skein_list link;
    struct transfer_sources *sources;
    uint64_t id, asked_ns;
    /* The unacknowledged bytes, which begin at `offset`. The last READ got the first `given_bytes`
     * of them. */
    struct wire_writer waiting;
    uint64_t offset;
    size_t given_bytes;
    struct link_flow flow;
    bool is_prepared, is_wanted, is_read, finished, closed;
    int failure;
};

struct transfer_source_ops {
    size_t bytes; /* the size of the owner's struct, which begins with a struct transfer_source */
    /*
     * The next three callbacks run in order in one fiber, which is cancelled if the replica closes.
     */
    /* Do whatever may take long before `capture`. It may be NULL. */
    int (*prepare)(struct transfer_source *source);
    /* Capture the state quickly, because writers are waiting. The replica has the requested
     * generation and every acknowledged write. */
    int (*capture)(struct transfer_source *source);
    /* Give all content to transfer_offer. */
    int (*write)(struct transfer_source *source);
    /* Free the source's resources, whichever step it has reached. It must not suspend. */
    void (*release)(struct transfer_source *source);
};

void transfer_sources_init(struct transfer_sources *sources, const struct transfer_source_ops *ops);

/* transfer_serve - answer a request, without its first byte, as partition_hooks.serve does. */
int transfer_serve(struct transfer_sources *sources, struct partition_shard *shard, uint32_t id,
                   struct replica *replica, struct bytes request, struct wire_writer *reply,
                   uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* transfer_offer - queue these bytes, and suspend while a full window of bytes is unsent.
 * **Returns** 0; -SKEIN_ETIMEDOUT if the reader is gone; -SKEIN_ECANCELED. */
int transfer_offer(struct transfer_source *source, const void *data, size_t count) SKEIN_MUST_CHECK;

/* ---- the asking node ---- */

#define TRANSFER_SKIPPED 1

struct backup_sink;
struct transfer_fetch {
    struct partition_shard *shard;
    uint8_t service;     /* the first byte of each request */
    uint64_t timeout_ns; /* limits one call; a partition is given up after a few timeouts */
    bool awaits_pruning; /* wait until a partition shows nothing but its own keys */
    bool has_spares;     /* a second replica captures each partition, in case the first is lost */
    /* Read without leaders and without a consistent snapshot; only on shard 0. */
    bool is_stale;
    /* If its `leave_out` is set, a stale fetch skips partitions that are lost. May be NULL. */
    struct backup_sink *sink;
    uint32_t missing_slot_count; /* of the partitions that were skipped */
    /* Called between requests; an error, which must set `why`, ends the fetch. It may be NULL. */
    int (*tick)(struct transfer_fetch *fetch);
    /* If this is set, it receives the partitions of a snapshot as they arrive, and the temporary
     * file stays empty. It reports errors as `tick` does. */
    int (*pass)(struct transfer_fetch *fetch, const void *data, size_t count);
    char *why; /* 512 bytes; set only by failures that a retry cannot fix */

    /* The offset and length of the current partition in the temporary file. */
    uint64_t begin, bytes;
    int file;
    /* The bytes of the current partition that `pass` has received. A spare source must begin with
     * the same bytes. */
    uint64_t passed_bytes;
    uint32_t passed_crc, repeated_crc;
    struct progress_task task;
    struct throttle throttle;           /* used only if this node is no root member */
    struct transfer_snapshot *snapshot; /* NULL: each partition is captured when it is fetched */
    struct replica_reports reports;     /* a stale fetch chooses its sources from these reports */
};

/* These suspend, and return 0 or an error. */

/* transfer_fetch_open - create the temporary file. Close @fetch in either case. */
int transfer_fetch_open(struct transfer_fetch *fetch) SKEIN_MUST_CHECK;
/* transfer_fetch_snapshot - capture a consistent snapshot of all partitions, which
 * transfer_fetch_one then reads. The first partition also sends @first_parts. If the cluster is too
 * old for transactions, it returns 0 without a snapshot. */
int transfer_fetch_snapshot(struct transfer_fetch *fetch, uint8_t parts,
                            uint8_t first_parts) SKEIN_MUST_CHECK;
/*
 * transfer_fetch_one - fetch the partition that begins at @slot, even if it splits, moves or loses
 * a replica. @out_next_slot gets the first slot of the next partition, or
 * SKEIN_PARTITION_SLOT_COUNT. **Returns** TRANSFER_SKIPPED, with no bytes, for a partition that is
 * left out; -SKEIN_EAGAIN, with `why` set, if the snapshot is lost
 * and the backup must start again.
 */
int transfer_fetch_one(struct transfer_fetch *fetch, uint8_t parts, uint32_t slot,
                       uint32_t *out_next_slot) SKEIN_MUST_CHECK;
/* transfer_fetch_read - read from the temporary file, at the rate that this node may send. */
int transfer_fetch_read(struct transfer_fetch *fetch, void *data, size_t count,
                        uint64_t offset) SKEIN_MUST_CHECK;
/* transfer_fetch_close - release the sources and the temporary file. If the backup's result @rc is
 * an error, it ensures that `why` has a message. */
void transfer_fetch_close(struct transfer_fetch *fetch, int rc);

#endif
