/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_SESSIONS_H
#define REPLICA_SESSIONS_H

#include "base/bytes.h"
#include "base/wire.h"
#include "replica/machine.h"

/*
 * Exactly-once sessions (docs/design/replication.md; Raft thesis section 6.3): a part
 * of the replicated state beside the user's machine, the same on every member at every index.
 *
 *   open (id, ttl) ----> a session, in the log
 *   write (id, sequence, command):
 *       sequence never seen ---------------------> executed, its reply kept
 *       seen, its reply kept --------------------> that reply, nothing is executed
 *       seen or passed over, no reply kept ------> -SKEIN_EREPEATED
 *       no such session, or its time is over ----> -SKEIN_ESESSION
 *
 * Of a session the newest SESSIONS_WINDOW sequences are remembered, in whatever order they came;
 * what is below them counts as seen. So a client has at most so many commands in flight in one
 * session. A reply that does not fit its session's or everybody's room is not kept, that it was
 * executed is.
 *
 * A session's time is log time: it ends when nobody used it for its ttl (it lives on for up to an
 * eighth of that, so that not every use moves it). Members see the same log time at the same index,
 * and so drop the same sessions at the same entry.
 *
 * A *borrowed* session is one that a node opens for its own clients' writes, and closes itself.
 * From REPLICA_EDITION_BORROWED on, these are counted apart from the applications' sessions, so
 * neither kind takes the other's places or room for replies. A borrowed session is never evicted.
 *
 * The table, in table/table.h's order, so that a snapshot costs O(1):
 *
 *   's' id                -> u64 expiry | u64 ttl | u64 floor | u32 count | count x kept
 *   'w' expiry id                               -> empty; as 'x', for a borrowed session
 *   'x' expiry id (big-endian, log time in ms)  -> empty
 *   kept: u64 sequence, ascending, above the floor | u32 bytes (UINT32_MAX: not kept) | reply
 *
 * The registry (replica/registry.h) shares the table, with keys that sort before these. In
 * a checkpoint, rows 't' u32 (big-endian) hold the pieces of txn_locks_save.
 *
 * With the highest bit of count each kept has, behind its sequence, u32 the print of its command: a
 * checksum, by which another command under the same sequence is refused; 0: not known. The next bit
 * of count marks a borrowed session.
 */

#define SESSIONS_WINDOW 32u
#define SESSIONS_COUNT_MAX 16384u /* of applications */
/* A node borrows one for each write in flight, so this suffices for a million clients on each of
 * many nodes. An opening may name a lower limit. */
#define SESSIONS_BORROWED_COUNT_MAX (UINT32_C(1) << 26)
#define SESSIONS_REPLY_BYTES_MAX ((uint64_t)64 << 10)     /* of one session */
#define SESSIONS_REPLY_BYTES_ALL_MAX ((uint64_t)64 << 20) /* of all sessions of one kind */
#define SESSIONS_TTL_MS_MIN 1000u
#define SESSIONS_TTL_MS_MAX (7u * 24 * 3600 * 1000)
/* When there are SESSIONS_COUNT_MAX, one that was not used for so long makes room for another. */
#define SESSIONS_IDLE_MS 60000u

/* A client that has only one write in flight may count its sequences from here. From
 * REPLICA_EDITION_SERIAL on, its session then remembers only the newest, so a write copies no
 * earlier replies. */
#define SESSIONS_SERIAL UINT64_C(0xffff000000000000)
/* With this bit in such a sequence, the session does not store the reply, which may therefore
 * differ between replicas. They still hold it in memory (last_replies.h). */
#define SESSIONS_UNSTORED UINT64_C(1)

/* The sequences that are no write. */
#define SESSIONS_OPEN UINT64_C(0)
#define SESSIONS_CLOSE UINT64_MAX

/* A command in a session, as the log holds it: u64 id | u64 sequence | the machine's command. To
 * open: sequence SESSIONS_OPEN, and u64 ttl in ms; to close: SESSIONS_CLOSE, and nothing. */
#define SESSIONS_HEAD_BYTES 16u
struct bytes sessions_encode(uint64_t id, uint64_t sequence, const void *command, size_t count);
/* sessions_encode_renewal - the command that renews the sessions @ids, each a u64: u8 'r' | ids. It
 * goes under any session's id with SESSIONS_OPEN. Before REPLICA_EDITION_RENEWALS, it is refused as
 * an opening without a valid ttl. */
struct bytes sessions_encode_renewal(struct bytes ids);
bool sessions_is_renewal(struct bytes data);
/* sessions_encode_borrowing - what follows SESSIONS_OPEN to open a borrowed session, unless there
 * are @count_max already: u8 'b' | u64 ttl in ms | u32 count_max. Before REPLICA_EDITION_BORROWED,
 * it is refused as an opening without a valid ttl. */
#define SESSIONS_BORROWING_BYTES 13u
void sessions_encode_borrowing(uint64_t ttl_ms, uint32_t count_max,
                               uint8_t out_body[SESSIONS_BORROWING_BYTES]);
/* sessions_is_borrowing - whether @data, with its head, is such an opening. */
bool sessions_is_borrowing(struct bytes data);

struct sessions;
int sessions_open(struct sessions **out_sessions) SKEIN_MUST_CHECK;
/* sessions_close - @sessions may be NULL. */
void sessions_close(struct sessions *sessions);

/* sessions_drop_expired - remove all sessions whose time is over, so that none can be renewed. */
void sessions_drop_expired(struct sessions *sessions, uint64_t time_ms);
/* sessions_adopt_serial - count every session with a serial write as borrowed. Before
 * REPLICA_EDITION_BORROWED, a node's own sessions differ from others only by those writes. */
void sessions_adopt_serial(struct sessions *sessions);
/* sessions_sweep - remove some borrowed sessions whose time is over, as those of a dead node. */
void sessions_sweep(struct sessions *sessions, uint64_t time_ms);
/* sessions_sweep_ms - the log time before which sessions_sweep finds nothing, or UINT64_MAX. */
uint64_t sessions_sweep_ms(const struct sessions *sessions);

/* sessions_compare - prints are kept and compared from now on: of what is behind the first
 * @head_bytes of a command, which may differ when the same one comes by way of another node.
 * Members begin at the same entry (replica/edition.h). */
void sessions_compare(struct sessions *sessions, uint32_t head_bytes);
/* sessions_set_resolver - a command that the leader resolved is compared by its original. */
void sessions_set_resolver(struct sessions *sessions, const struct replica_resolver_ops *resolver);

/*
 * sessions_take - what becomes of @data, a committed command in a session, at @time_ms of the log.
 * @out_command: a view in @data. @out_kept: **Ownership**: bytes_unref.
 * **Returns** 1: carry @out_command out and give its reply to sessions_keep; 0: done, @out_kept is
 * the reply; -SKEIN_ESESSION; -SKEIN_EREPEATED; -SKEIN_EBUSY: no room for another session;
 * -SKEIN_EINVALID: bytes that are no such command, a ttl out of range, or another command than the
 * one that was executed under this sequence. Only 1 changes the
 * machine.
 */
int sessions_take(struct sessions *sessions, struct bytes data, uint64_t time_ms,
                  struct bytes *out_command, struct bytes *out_kept) SKEIN_MUST_CHECK;
/* sessions_take_checked - the same for a write of which only the CRC-32C is known. */
int sessions_take_checked(struct sessions *sessions, uint64_t id, uint64_t sequence,
                          uint32_t checksum, uint64_t time_ms,
                          struct bytes *out_kept) SKEIN_MUST_CHECK;
/* sessions_renew - apply the renewal @data, which restarts the ttl of its sessions and opens none.
 * **Returns** the reply, which has the u32 ttl in ms of each session, or 0 if it is unknown.
 * **Ownership**: bytes_unref. */
struct bytes sessions_renew(struct sessions *sessions, struct bytes data, uint64_t time_ms);
/* sessions_recall - what has become of an earlier copy of the write @data. It changes nothing.
 * **Returns** 1 if none is known; else 0, -SKEIN_EREPEATED or -SKEIN_EINVALID, as sessions_take. */
int sessions_recall(struct sessions *sessions, const struct replica_machine_ops *ops,
                    struct bytes data, struct bytes *out_kept) SKEIN_MUST_CHECK;
/* sessions_keep - the reply of the command that was taken last. */
void sessions_keep(struct sessions *sessions, const void *reply, size_t count);

struct sessions_stats {
    uint64_t count;
    uint64_t reply_bytes;
    uint64_t borrowed_count, borrowed_reply_bytes; /* the borrowed sessions' part of those */
    uint64_t opened, expired, repeated;            /* by this process */
};
void sessions_stats(const struct sessions *sessions, struct sessions_stats *out_stats);
/* sessions_checksum - over all of them, in order, for the simulator's oracles. */
uint32_t sessions_checksum(struct sessions *sessions);

/*
 * sessions_save, sessions_load - the sessions and then the machine's own bytes, as one stream; both
 * are captured at the call. **Returns** as the machine's callbacks; -SKEIN_EFORMAT: the stream does
 * not begin with sessions. After a failed load neither may be used.
 */
int sessions_save(struct sessions *sessions, const struct replica_machine_ops *ops, void *machine,
                  struct replica_sink *sink) SKEIN_MUST_CHECK;
int sessions_load(struct sessions *sessions, const struct replica_machine_ops *ops, void *machine,
                  struct replica_source *source) SKEIN_MUST_CHECK;

#endif
