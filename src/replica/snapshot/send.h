/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_SNAPSHOT_SEND_H
#define REPLICA_SNAPSHOT_SEND_H

#include "base/link_window.h"
#include "base/units.h"
#include "replica/snapshot/state_stream.h"
#include "replica/snapshot/transfer.h"
#include "replica/state/replica.h"
#include "peer/timeouts.h"

/* The internals of a transfer to one peer. Each section belongs to the file named above it. */

struct snapshot_send;

/* ---- snapshot_source.c: the bytes of a snapshot, from a file or a stream ---- */

enum snapshot_origin { SNAPSHOT_OF_FILE, SNAPSHOT_OF_STREAM, SNAPSHOT_FOR_WITNESS };

struct snapshot_source {
    struct checkpoint_identity identity;
    uint64_t end; /* the snapshot's length; UINT64_MAX until a stream has ended */
    size_t chunk_bytes;
    /* These fields are for a file. */
    int handle;
    struct read_ahead *ahead; /* prefetches the file from buffer_end on */
    uint8_t *buffer;
    uint64_t buffer_begin, buffer_end; /* offsets in the file */
    /* These fields are for a stream. `chunks` keeps the chunks that may have to be sent again. */
    struct state_stream *stream;
    struct skein_list chunks;
    uint64_t read_bytes;
};

/* snapshot_source_open - open @source. It sets @out_snapshot as soon as the index is known, which
 * may be before it suspends. Close @source even after a failure. */
int snapshot_source_open(struct snapshot_source *source, struct replica *replica,
                         enum snapshot_origin origin, uint32_t node,
                         struct raft_snapshot *out_snapshot) SKEIN_MUST_CHECK;
/*
 * snapshot_source_read - read up to one chunk at @offset. The chunk is valid until the next call,
 * and is empty at the end. The peer has @acked bytes. **Returns** 0; -SKEIN_ESTALE if a stream
 * cannot go to @offset; an error of the file or the stream.
 */
int snapshot_source_read(struct snapshot_source *source, uint64_t offset, uint64_t acked,
                         struct bytes *out_chunk) SKEIN_MUST_CHECK;
void snapshot_source_close(struct snapshot_source *source);

/* witness_open_snapshot - open a checkpoint with the header @info and no content. Suspends.
 * **Returns** a handle, or an error of writing a checkpoint. */
int witness_open_snapshot(struct replica *replica, uint32_t node,
                          const struct checkpoint_info *info);

/* ---- snapshot_chunks.c ---- */

enum send_phase {
    SEND_PROBING,   /* asking how much of the file the follower already has */
    SEND_STREAMING, /* sending a window of chunks ahead of the acknowledgements */
    SEND_STALLED    /* an acknowledgement is overdue; asking whether anything was lost */
};

struct snapshot_chunks {
    uint64_t transfer; /* 0 before the first chunk and after the last */
    enum send_phase phase;
    uint64_t resumed;     /* the offset at which this transfer began */
    uint64_t acked, sent; /* bytes of the file */
    uint64_t heard_ns;
    struct link_flow flow;
    enum envelope_ack_state state; /* ENVELOPE_ACK_MORE until the follower's final answer */
    bool silent;                   /* counted in host->sends.silent */
};

/* snapshot_chunks_send - send the source until the peer has it durably. **Returns** 0;
 * -SKEIN_ECORRUPT if the peer refuses it; -SKEIN_ENOTFOUND if the log after a stream is gone;
 * -SKEIN_ETIMEDOUT; -SKEIN_ECANCELED; the source's error.
 */
int snapshot_chunks_send(struct snapshot_send *send) SKEIN_MUST_CHECK;

/* ---- snapshot_tail.c ---- */

/* What the follower's responses to appends have shown since the transfer began. */
struct follower_log {
    uint64_t index;        /* the follower has the leader's log up to this index */
    uint64_t confirmed_ns; /* when the follower last confirmed its position */
    bool has_answered;
    bool lacks_position; /* it has rejected the entry at snapshot_send_position */
    /* The last entry that was sent, while the follower is being asked whether it has it; or 0. */
    uint64_t asked_index;
    bool lacks_asked;
    uint64_t rejected_index; /* the entry that the last rejected append followed; or 0 */
    bool takes_no_log;       /* the follower needs a snapshot first */
};

/* snapshot_tail_ask - find out how much of the log the follower has.
 * **Returns** 0, -SKEIN_ETIMEDOUT or -SKEIN_ECANCELED. */
int snapshot_tail_ask(struct snapshot_send *send) SKEIN_MUST_CHECK;
/* snapshot_tail_send - send entries from the disk, until Raft can continue from memory.
 * **Returns** 0; -SKEIN_ENOTFOUND if they are gone, or the follower needs earlier ones;
 * -SKEIN_ETIMEDOUT if it makes no progress; -SKEIN_ECANCELED; as wal_read. */
int snapshot_tail_send(struct snapshot_send *send) SKEIN_MUST_CHECK;

/* ---- snapshot_send.c ---- */

struct snapshot_send {
    struct replica *replica;
    uint32_t node;
    struct skein_scope scope;
    struct skein_waitq wake;
    struct raft_message message;   /* points to `snapshot` */
    struct raft_snapshot snapshot; /* its index is 0 unless a snapshot is sent */
    /* A quarantined peer has asked for this copy of the state. Raft is not involved. */
    bool is_copy;
    bool done;
    uint64_t log_index;      /* without a snapshot, the entries above this are sent */
    uint64_t log_bytes;      /* the bytes that this group had logged up to the snapshot */
    uint64_t held_bytes_max; /* how much log the transfer may keep on disk; 0 if it holds none */
    /* What this node had applied at a recent moment, by which the follower's lag is timed. */
    uint64_t lag_index, lag_since_ns;
    uint64_t succeeded_ns; /* 0 unless the transfer has succeeded */
    struct follower_log follower;
    struct snapshot_source source;
    struct snapshot_chunks chunks;
    struct progress_task task;
};

/* snapshot_send_is_wanted - whether this node still leads in the transfer's term, or the peer still
 * asks for its copy, and this node is not stopping. */
bool snapshot_send_is_wanted(const struct snapshot_send *send);
/* snapshot_send_timeout_ns - how long a wait of this @kind for the peer lasts. */
uint64_t snapshot_send_timeout_ns(const struct snapshot_send *send, enum timeout kind);
/* snapshot_send_silence_ns - return how long the peer may be silent before the transfer fails. */
uint64_t snapshot_send_silence_ns(const struct snapshot_send *send);
/* snapshot_send_position - the index above which the follower will need the entries. */
uint64_t snapshot_send_position(const struct snapshot_send *send);

#endif
