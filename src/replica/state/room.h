/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_STATE_ROOM_H
#define REPLICA_STATE_ROOM_H

#include "base/list.h"
#include "disk/account.h"

/*
 * A replica's dealings with its node's account of disk and memory (docs/design/0036-shortage.md).
 * Everything runs on the replica's shard, and nothing suspends. A replica without an account always
 * has room.
 */

struct host;
struct replica;
struct table_size;

/* ---- pin.c ---- */

/* Work that reads a captured state while entries are applied, and so keeps old rows or pages. */
struct replica_pin {
    struct replica *replica;
    struct skein_list link; /* host_room.pins */
    const char *what;
    bool is_optional;   /* may be set after pin_begin: no write is slowed down for it */
    bool is_checkpoint; /* likewise: it keeps the log from being cut, too */
    uint64_t done_bytes;
    struct {
        uint64_t ns, log_bytes, padded_bytes, state_bytes;
        uint64_t old_memory_bytes, unused_bytes, flush_count; /* as in struct table_size */
        uint64_t memory_room_bytes, freeable_bytes;           /* as in the account */
    } begun;
    /* Of a table on disk. */
    uint64_t flush_count, flush_bytes; /* as last seen, and the most that the next may take */
    uint64_t reusable_bytes;           /* free pages that are older than the pin */
    /* As of the last look, for the resource that is scarcer. */
    uint64_t pinned_bytes, allowed_bytes;
    bool is_of_disk, is_too_much;
    bool inflates_file; /* it keeps many pages of a table on disk, beside the table's size */
};

#define PIN_CHECK_NS UINT64_C(100000000)

/* pin_begin - just before the machine captures its state. @what, such as "backup", is borrowed. */
void pin_begin(struct replica_pin *pin, struct replica *replica, const char *what);
/* pin_check - @done_bytes of the state have been read. Call it after each piece, and every
 * PIN_CHECK_NS while waiting for a reader. Writes are slowed down before it fails.
 * **Returns** 0; -ENOSPC or -SKEIN_ENOMEM if the work must be given up. That is logged, and
 * @out_why, which may be NULL, names the missing room. */
int pin_check(struct replica_pin *pin, uint64_t done_bytes, char *out_why,
              size_t why_bytes) SKEIN_MUST_CHECK;
/* pin_is_urgent - whether it should make no pauses, because writes may be slowed down for it or
 * because it inflates a file. */
bool pin_is_urgent(const struct replica_pin *pin);
/* pin_end - once the state is released. A pin that is zeroed or has ended stays as it is. */
void pin_end(struct replica_pin *pin);
/* pin_look - like pin_check, for work that goes on in any case. */
void pin_look(struct replica_pin *pin, uint64_t done_bytes);
/* pin_write_rate - the bytes a second that may be logged for it to end in time; 0: any. */
uint64_t pin_write_rate(const struct replica_pin *pin, uint64_t now_ns);

/* ---- room.c ---- */

struct replica_room {
    struct account_entry needed, reusable, incoming, held;
    uint64_t state_bytes;      /* about what a checkpoint of the present state would take */
    uint64_t other_bytes;      /* of that, outside the machine's tables */
    bool is_measured;          /* the machine has tables; otherwise state_bytes is a guess */
    uint64_t change_count;     /* rises whenever the machine's data may have changed */
    uint64_t page_bytes;       /* needed for unwritten changes, beyond the standing reserve */
    uint64_t spare_file_bytes; /* of the file that the next checkpoint overwrites */
    /* Like checkpoint.log_bytes and covered_log_bytes, but as the disk has them: each sync takes
     * whole blocks. A log that groups share is charged to whichever applies next. */
    uint64_t padded_bytes, covered_padded_bytes;
    /* From the capture of a checkpoint file until what it replaces has been freed. */
    struct {
        uint64_t index; /* 0: there is none */
        uint64_t bytes, written_bytes, freed_bytes;
        struct replica_pin pin;
    } file;
    /* For propose/write_limit.h. */
    uint64_t next_write_ns, admitted_bytes, held_since_ns;
};

/* room_measure - **Returns** false, with zeros, if the machine has no tables. */
bool room_measure(const struct replica *replica, struct table_size *out_size);
/* room_post - bring the replica's entries in the account up to date. */
void room_post(struct replica *replica);
/* room_withdraw - remove them. */
void room_withdraw(struct replica *replica);
/* room_log_bytes - about what the log since the last checkpoint takes on the disk. */
uint64_t room_log_bytes(const struct replica *replica);
/* room_share_of - this replica's part of @bytes of the node's, by the room that it needs. */
uint64_t room_share_of(const struct replica *replica, uint64_t bytes);

/* room_may_hold_log - report that @bytes of the log are on disk only for other members. Call it at
 * each tick while there are any, and with 0 at the end. **Returns** false if they must go. */
bool room_may_hold_log(struct replica *replica, uint64_t bytes);
/* room_expect_snapshot - report that @bytes of a snapshot are yet to be stored; 0 at the end. The
 * history and held logs make way for them. **Returns** the bytes that are missing even then. */
uint64_t room_expect_snapshot(struct replica *replica, uint64_t bytes);

/* ---- the state of propose/write_limit.h ---- */

struct host_room {
    struct skein_list pins;
    /* In bytes a second; 0: no limit. What this node asks for, and the least of all voters. */
    uint64_t own_rate, rate;
    uint64_t split_rate; /* what the source of a split asks for, so that its deltas catch up */
    uint64_t next_log_ns;
};

#endif
