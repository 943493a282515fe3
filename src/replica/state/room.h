/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_STATE_ROOM_H
#define REPLICA_STATE_ROOM_H

#include "base/list.h"
#include "disk/account.h"

/*
 * How a replica reports to its node's account of disk space and memory
 * (docs/design/storage.md). Everything runs on the replica's shard, and nothing suspends. A
 * replica without an account never runs short of space.
 */

struct host;
struct replica;
struct table_size;

/* ---- pin.c ---- */

/* A pin tracks work, such as a backup, that reads a captured state while entries are applied. Such
 * work keeps old rows or pages from being freed. */
struct replica_pin {
    struct replica *replica;
    struct skein_list link; /* in host_room.pins */
    const char *what;
    /* May be set after pin_begin. Writes are never slowed down for optional work. */
    bool is_optional;
    /* May be set after pin_begin. A checkpoint also keeps the log from being truncated. */
    bool is_checkpoint;
    uint64_t done_bytes;
    struct {
        uint64_t ns, log_bytes, padded_bytes, state_bytes;
        uint64_t old_memory_bytes, unused_bytes, flush_count; /* as in struct table_size */
        uint64_t memory_room_bytes, freeable_bytes;           /* as in the account */
    } begun;
    /* The next three fields are for a table on disk. */
    /* The flush count as last seen, and the most space that the next flush may take. */
    uint64_t flush_count, flush_bytes;
    uint64_t reusable_bytes; /* free pages that are older than the pin */
    /* The results of the last check, for memory or disk space, whichever is scarcer. */
    uint64_t pinned_bytes, allowed_bytes;
    bool is_of_disk, is_too_much;
    bool inflates_file; /* the pinned pages are many, relative to the size of the table on disk */
};

#define PIN_CHECK_NS UINT64_C(100000000)

/* pin_begin - start tracking a pin. Call it just before the state machine captures its state.
 * @what, such as "backup", is borrowed. */
void pin_begin(struct replica_pin *pin, struct replica *replica, const char *what);
/* pin_check - report that @done_bytes of the state have been read, and check that the work may
 * continue. Call it after each piece, and every PIN_CHECK_NS while waiting for a reader. Writes are
 * slowed down before it fails.
 * **Returns** 0; -ENOSPC or -SKEIN_ENOMEM if the work must be given up. That is logged, and
 * @out_why, which may be NULL, says which resource is short. */
int pin_check(struct replica_pin *pin, uint64_t done_bytes, char *out_why,
              size_t why_bytes) SKEIN_MUST_CHECK;
/* pin_is_urgent - whether the work should make no pauses, because writes may be slowed down for it
 * or because it makes a table's file grow. */
bool pin_is_urgent(const struct replica_pin *pin);
/* pin_end - stop tracking a pin once the state is released. This does nothing if the pin is zeroed
 * or has already ended. */
void pin_end(struct replica_pin *pin);
/* pin_look - like pin_check, for work that cannot be given up. */
void pin_look(struct replica_pin *pin, uint64_t done_bytes);
/* pin_write_rate - return how many bytes a second may be logged if the work is to finish before
 * space runs out; 0 means no limit. */
uint64_t pin_write_rate(const struct replica_pin *pin, uint64_t now_ns);

/* ---- room.c ---- */

struct replica_room {
    struct account_entry needed, reusable, incoming, held;
    uint64_t state_bytes;  /* the approximate size of a checkpoint of the current state */
    uint64_t other_bytes;  /* the part of state_bytes outside the machine's tables */
    bool is_measured;      /* the machine has tables; otherwise state_bytes is a guess */
    uint64_t change_count; /* rises whenever the machine's data may have changed */
    /* Disk space that unwritten changes need, in addition to the permanent reserve. */
    uint64_t page_bytes;
    uint64_t spare_file_bytes; /* the size of the file that the next checkpoint overwrites */
    /* Like checkpoint.log_bytes and covered_log_bytes, but including padding, because each sync
     * writes whole blocks. The growth of a shared log is charged to the Raft group that applies an
     * entry next. */
    uint64_t padded_bytes, covered_padded_bytes;
    /* The checkpoint file in progress, from the capture of its state until the data that it
     * replaces has been freed. */
    struct {
        uint64_t index; /* 0: no checkpoint is in progress */
        uint64_t bytes, written_bytes, freed_bytes;
        struct replica_pin pin;
    } file;
    /* For propose/propose.h. */
    uint64_t next_write_ns, admitted_bytes, held_since_ns;
};

/* room_measure - get the total size of the state machine's tables. **Returns** false, with zeros,
 * if it has no tables. */
bool room_measure(const struct replica *replica, struct table_size *out_size);
/* room_post - bring the replica's entries in the account up to date. */
void room_post(struct replica *replica);
/* room_withdraw - remove the replica's entries from the account. */
void room_withdraw(struct replica *replica);
/* room_log_bytes - return the approximate disk space of the log since the last checkpoint. */
uint64_t room_log_bytes(const struct replica *replica);
/* room_share_of - divide @bytes among the node's replicas in proportion to the space that they
 * need, and return this replica's share. */
uint64_t room_share_of(const struct replica *replica, uint64_t bytes);

/* room_may_hold_log - report that @bytes of the log are on disk only for other members. Call it at
 * each tick while there are any, and with 0 at the end. **Returns** false if that log must be
 * deleted. */
bool room_may_hold_log(struct replica *replica, uint64_t bytes);
/* room_expect_snapshot - report that @bytes of a snapshot are yet to be stored; 0 at the end. The
 * history, and logs held for other members, are deleted to make space. **Returns** the bytes that
 * are missing even then. */
uint64_t room_expect_snapshot(struct replica *replica, uint64_t bytes);

/* ---- the state of propose/propose.h ---- */

struct host_room {
    struct skein_list pins;
    /* Write limits in bytes a second, where 0 means no limit. own_rate is the limit that this node
     * asks for, and `rate` is the lowest limit of all voters. */
    uint64_t own_rate, rate;
    /* The write limit that a split asks for, so that its deltas can catch up. */
    uint64_t split_rate;
    uint64_t next_log_ns;
};

#endif
