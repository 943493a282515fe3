/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_ENVELOPE_H
#define REPLICA_ENVELOPE_H

#include <stdint.h>

#include "base/bytes.h"
#include "base/wire.h"
#include "core/backend.h"
#include "disk/checkpoint/checkpoint.h"
#include "peer/profile.h"
#include "raft/raft.h"
#include "replica/edition.h"
#include "replica/membership/roster.h"
#include "replica/order.h"
#include "skein/trace.h"

/*
 * The wire format of the messages between replicas (docs/design/formats.md). The first
 * byte is the kind. Decoders accept untrusted bytes and never read past their end. The views that
 * they return point into the message's buffer and hold no reference of their own.
 */

enum envelope_kind {
    ENVELOPE_RAFT = 1,
    ENVELOPE_FORWARD,
    ENVELOPE_FORWARD_REPLY,
    ENVELOPE_SNAP_CHUNK,
    ENVELOPE_SNAP_ACK,
    ENVELOPE_BOOTSTRAP,
    /* Sent when all Raft groups sleep, and before long work (replica/send/busy.h). */
    ENVELOPE_BEAT,
    ENVELOPE_RECOVERED,      /* to nodes that a recovery left behind (replica/peer/peer.h) */
    ENVELOPE_STATUS_MSG,     /* replica/peer/status_msg.h */
    ENVELOPE_PENDING_CHANGE, /* replica/reconfig/reconfig.h */
    ENVELOPE_ROSTER,         /* replica/reconfig/reconfig.h */
    ENVELOPE_ROSTER_AT,      /* replica/reconfig/keys.h */
    ENVELOPE_SIDE,           /* only from and to release 0.10.0 (peer/previous/call.c) */
    ENVELOPE_QUARANTINE,     /* replica/recovery/state_copy.c */
    ENVELOPE_READ_REPORT     /* replica/request/internal.h */
};

#define ENVELOPE_SIDE_HEADER_BYTES 17u

/*
 * ENVELOPE_RAFT batches the messages of any Raft groups for one node:
 *   u8 kind | 16 cluster | repeated: u32 group | u32 bytes | a message of raft/codec.h
 */
#define ENVELOPE_RAFT_HEADER_BYTES 17u
#define ENVELOPE_RAFT_ITEM_HEADER_BYTES 8u
#define ENVELOPE_RAFT_FIRST_BYTES (ENVELOPE_RAFT_HEADER_BYTES + ENVELOPE_RAFT_ITEM_HEADER_BYTES)
/* Messages are batched up to this size, and a larger message is sent alone. */
#define ENVELOPE_RAFT_BYTES_MAX (1u << 20)

struct envelope_rafts {
    uint8_t cluster[16];
    struct bytes frame;
    struct wire_reader in;
};
void envelope_begin_raft(struct wire_writer *out, const uint8_t cluster[16]);
void envelope_add_raft(struct wire_writer *out, uint32_t group, const struct raft_message *message);
/* envelope_open_raft - begin reading @frame. **Returns** 0; -SKEIN_EPROTO if it is too short. */
int envelope_open_raft(struct envelope_rafts *items, struct bytes frame) SKEIN_MUST_CHECK;
/*
 * envelope_next_raft - get a view of the next message.
 * **Returns** 0; -SKEIN_ENOTFOUND at the end; -SKEIN_EPROTO.
 */
int envelope_next_raft(struct envelope_rafts *items, uint32_t *out_group,
                       struct bytes *out_message) SKEIN_MUST_CHECK;

/* u8 kind | u64 session | u64 token | u32 count | count x item */
#define ENVELOPE_FORWARD_HEADER_BYTES 21u
/* Requests or replies are batched up to this size, and a larger item is sent alone. */
#define ENVELOPE_FORWARD_BYTES_MAX (1u << 20)

/* A request handed to the leader: u32 group | u64 id | u8 kind | u64 ns left | u32 bytes | command.
 */
enum envelope_request {
    ENVELOPE_WRITE,
    ENVELOPE_READ,
    ENVELOPE_SESSION_WRITE, /* replica/session/sessions.h */
    ENVELOPE_LEASE_READ,
    ENVELOPE_UNCONFIRMED_READ,
    ENVELOPE_MORE, /* asks for more of a long reply (replica/request/forward_long.c) */
    ENVELOPE_REQUEST_END
};
struct envelope_forward {
    uint32_t group;
    uint64_t id;
    enum envelope_request kind;
    /* If it is not 0, it is encoded after the kind, which then has bit 5 set. */
    uint32_t generation;
    uint64_t left_ns;
    struct bytes command;
    /* If there is a trace, the kind has bit 7 set. */
    const struct skein_trace_context *trace; /* 25 bytes after the command; a view, or NULL */
    /* The stamp is encoded only if its origin is not 0. It then precedes left_ns, and the kind has
     * bit 4 set. The stamp's u64 number follows if bit 3 is set. */
    struct order_stamp stamp;
    /* The command is packed (replica/texts.h), and a byte with the value 7 precedes the kind. */
    bool is_packed;
};

/* The outcome of a forwarded request. */
enum envelope_outcome {
    ENVELOPE_DONE,       /* executed; the reply follows */
    ENVELOPE_NOT_LEADER, /* never applied here, so it may be forwarded again */
    ENVELOPE_LOST,       /* proposed, but another entry took its place: not applied */
    ENVELOPE_UNKNOWN,    /* may have been or may yet be applied */
    ENVELOPE_BUSY,       /* not applied, because the leader has too many pending requests */
    ENVELOPE_TOO_BIG,    /* a read's reply does not fit into a message */
    /* Not applied by this process, because the token is not its own. The id is the rejected token,
     * and the message's header has the correct token. */
    ENVELOPE_SESSION,
    ENVELOPE_NO_SESSION, /* -SKEIN_ESESSION */
    ENVELOPE_REPEATED,   /* -SKEIN_EREPEATED */
    ENVELOPE_INVALID,    /* -SKEIN_EINVALID from a session: not applied */
    ENVELOPE_MOVED,      /* -SKEIN_EMOVED: not applied */
    ENVELOPE_PIECE,      /* executed; a piece of its reply (replica/request/forward_long.c) */
    ENVELOPE_STALE,      /* not applied because of its stamp; the reply is a u64 term */
    ENVELOPE_NO_TEXT,    /* not applied, because the command could not be unpacked */
    ENVELOPE_OUTCOME_END
};

/* The byte of an ENVELOPE_SESSION reply. Without it, release 0.10.0 packs no commands. */
#define ENVELOPE_TAKES_TEXTS 2u

#define ENVELOPE_STAGE_COUNT 4

/* u64 id | u8 outcome | u32 bytes | reply */
struct envelope_reply {
    uint64_t id;
    enum envelope_outcome outcome;
    struct bytes reply;
    /* Encoded as the outcome's top bit. If it is set, the leader's queue, sync, replicate and apply
     * times follow. */
    bool has_stages;
    uint32_t stage_us[ENVELOPE_STAGE_COUNT];
};

/* A message with several items. Requests and replies have the same header. */
struct envelope_items {
    uint64_t session; /* a random id of the origin's process */
    uint64_t token;   /* the token that the leader's process gave that session; 0 if none yet */
    uint32_t left;
    struct bytes frame;
    struct wire_reader in;
};

void envelope_begin_items(struct wire_writer *out, enum envelope_kind kind, uint64_t session,
                          uint64_t token);
void envelope_add_forward(struct wire_writer *out, const struct envelope_forward *item);
void envelope_add_reply(struct wire_writer *out, const struct envelope_reply *item);
/* envelope_open_items - begin reading a FORWARD or FORWARD_REPLY. **Returns** 0; -SKEIN_EPROTO. */
int envelope_open_items(struct envelope_items *items, struct bytes frame) SKEIN_MUST_CHECK;
/*
 * envelope_next_forward, envelope_next_reply - decode the next item.
 * **Returns** 0; -SKEIN_ENOTFOUND at the end; -SKEIN_EPROTO.
 */
int envelope_next_forward(struct envelope_items *items,
                          struct envelope_forward *out_item) SKEIN_MUST_CHECK;
int envelope_next_reply(struct envelope_items *items,
                        struct envelope_reply *out_item) SKEIN_MUST_CHECK;

/* One piece of a checkpoint file. A chunk without data at offset 0 is a probe, which asks the
 * follower where to continue. */
struct envelope_chunk {
    uint8_t cluster[16];
    uint32_t group;
    uint64_t transfer; /* random, not 0 */
    uint64_t term;     /* the term of the leader that sends the chunk */
    struct raft_snapshot snapshot;
    struct checkpoint_identity file; /* its index is the snapshot's index */
    uint64_t offset;
    struct bytes data; /* up to ENVELOPE_CHUNK_BYTES */
};
#define ENVELOPE_CHUNK_BYTES (256u << 10)
void envelope_put_chunk(struct wire_writer *out, const struct envelope_chunk *chunk);
int envelope_get_chunk(struct bytes frame, struct envelope_chunk *out_chunk) SKEIN_MUST_CHECK;

enum envelope_ack_state {
    ENVELOPE_ACK_MORE,   /* everything before `offset` has arrived */
    ENVELOPE_ACK_WHOLE,  /* verified and durable, or not needed any more */
    ENVELOPE_ACK_FAILED, /* this transfer is over */
    ENVELOPE_ACK_RESUME, /* continue at `offset`, whatever was acknowledged before */
    ENVELOPE_ACK_BUSY    /* wait: the received data is being read or made durable */
};
struct envelope_ack {
    uint32_t group;
    uint64_t transfer;
    uint64_t offset;
    enum envelope_ack_state state;
};
void envelope_put_ack(struct wire_writer *out, const struct envelope_ack *ack);
int envelope_get_ack(struct bytes frame, struct envelope_ack *out_ack) SKEIN_MUST_CHECK;

/*
 * Announces that the cluster @former lost its quorum and continues as @cluster:
 *   u8 kind | 16 former | 16 cluster
 */
void envelope_put_recovered(struct wire_writer *out, const uint8_t former[16],
                            const uint8_t cluster[16]);
int envelope_get_recovered(struct bytes frame, uint8_t out_former[16],
                           uint8_t out_cluster[16]) SKEIN_MUST_CHECK;

/* A node's status message, whose layout is in docs/design/formats.md. For a release that
 * is refused, only the rank, the client address, the load and the edition are decoded. */
struct envelope_status_msg {
    uint8_t rank; /* up to RAFT_RANK_MAX */
    struct skein_addr client;
    uint64_t load;                  /* see balance.h; UINT64_MAX if not reported */
    struct replica_edition edition; /* the newest edition that the sender reads */
    /* Process ids that detect duplicate nodes (twin.c). Each is 0 if it is not reported. */
    uint64_t process; /* the sender's process */
    /* The `addressee` field of the last status message that the sender received from the
     * recipient. */
    uint64_t named;
    uint64_t addressee; /* the process that this message is for */
    uint64_t first;     /* a live process with the addressee's node number that started before it */
    uint64_t wall_ms;   /* the sender's clock (trusted_time.h); 0: not reported */
    uint64_t write_rate; /* the limit of replica/propose/propose.h; 0 means no limit */
    uint8_t shortage;    /* this and room_bytes are only for release 0.10.0 */
    char client_host[REPLICA_HOST_BYTES]; /* overrides the address in `client`, unless empty */
    struct link_claim claim;
    /* u8 0, or u8 1 | u8 count x u16 node | 16 bytes address | u16 port | u8 bytes | host name */
    struct peer_links reach;
    uint64_t room_bytes;
    /* replica/peer/sickness.h */
    uint32_t sync_us;
    bool declines;
    bool complains; /* the sender finds the addressee unreliable */
    /* The sender's timing options, on which leases depend. */
    uint64_t tick_ns;
    uint32_t election_ticks;
    bool is_quiet;    /* an unchanged status may be repeated rarely */
    uint32_t release; /* the sender's SKEIN_VERSION_NUMBER, or 0 in an older message */
};
void envelope_put_status_msg(struct wire_writer *out, const struct envelope_status_msg *status_msg);
int envelope_get_status_msg(struct bytes frame,
                            struct envelope_status_msg *out_status_msg) SKEIN_MUST_CHECK;

/* u8 kind | u8 version 1 | 16 cluster | u64 term | u64 id | u8 state | u32 failure | u8 bytes |
 * note, for a person */
struct envelope_pending_change {
    uint8_t cluster[16];
    uint64_t term; /* the term in which the sender last led the change */
    uint64_t id;   /* not 0 */
    uint8_t state; /* enum replica_change_state */
    int failure;   /* negative, or 0 if none; sent without its sign */
    char note[201];
};
void envelope_put_pending_change(struct wire_writer *out,
                                 const struct envelope_pending_change *pending_change);
/* envelope_get_pending_change - decode @frame, and refuse a note with bytes below ASCII space. */
int
envelope_get_pending_change(struct bytes frame,
                            struct envelope_pending_change *out_pending_change) SKEIN_MUST_CHECK;

/* u8 kind | 16 cluster | a roster (replica/membership/roster.h) */
void envelope_put_roster(struct wire_writer *out, const uint8_t cluster[16],
                         const struct roster *roster);
int envelope_get_roster(struct bytes frame, uint8_t out_cluster[16],
                        struct roster *out_roster) SKEIN_MUST_CHECK;

/* u8 kind | 16 cluster | u64 index | the roster that is in force once that entry is applied */
void envelope_put_roster_at(struct wire_writer *out, const uint8_t cluster[16], uint64_t index,
                            const struct roster *roster);
int envelope_get_roster_at(struct bytes frame, uint8_t out_cluster[16], uint64_t *out_index,
                           struct roster *out_roster) SKEIN_MUST_CHECK;

/* u8 kind | 16 cluster | u32 group | u8 cause | u8 is odd | u32 source | u64 applied index */
struct envelope_quarantine {
    uint8_t cluster[16];
    uint32_t group;
    uint8_t cause; /* enum quarantine_cause */
    bool is_odd;
    uint32_t source; /* the node that is asked for a copy; 0: none */
    uint64_t applied_index;
};
void envelope_put_quarantine(struct wire_writer *out, const struct envelope_quarantine *message);
int envelope_get_quarantine(struct bytes frame,
                            struct envelope_quarantine *out_message) SKEIN_MUST_CHECK;

/* u8 kind | 16 cluster | u32 group | u32 load bytes | u32 bytes | usage records
 * (replica_command.usage_records) */
struct envelope_read_report {
    uint8_t cluster[16];
    uint32_t group, load_bytes;
    struct bytes usage_records; /* the usage records, as a view into the frame */
};
void envelope_put_read_report(struct wire_writer *out, const struct envelope_read_report *report);
int envelope_get_read_report(struct bytes frame,
                             struct envelope_read_report *out_report) SKEIN_MUST_CHECK;

/* envelope_check - decode whatever @frame is and drop it, as the inbox would; for the fuzzer. */
int envelope_check(struct bytes frame);

#endif
