/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_FENCE_H
#define REPLICA_FENCE_H

#include "base/bytes.h"

/*
 * What partitioning needs of a replica (docs/design/partitions.md). Everything runs on the
 * replica's shard, and the functions that take a deadline suspend.
 *
 * Each Raft group has a generation, which begins at 0, and each request names the generation that
 * its sender's partition map shows. If they differ, the request fails with -SKEIN_EMOVED and has no
 * effect. A fence is the log entry that raises the generation. Reads are checked when they are
 * answered. Writes are checked before they enter the log, so a leader proposes nothing while its
 * log may hold a fence that it has not applied.
 *
 * The generation and the partition map are kept in the table of the sessions:
 *
 *   'p' 'g' -> u32 generation
 *   'p' 'm' -> u32 epoch | the map, which is opaque here
 */

#define FENCE_MAP_BYTES_MAX (256u << 10)

struct raft_entry;
struct replica;
struct roster;
struct skein_waitq;

/* Sees each entry right after it was applied. It must not suspend. */
struct fence_tap {
    void (*on_entry)(struct fence_tap *tap, const struct raft_entry *entry);
};

/* Consulted at the start of a change of members that is not forced, and before its last step.
 * `roles` has RAFT_VOTER or RAFT_LEARNER for each wanted member. It must not suspend. */
struct fence_guard {
    bool (*objects)(struct fence_guard *guard, const struct roster *wanted, const uint8_t *roles,
                    char out_why[512]);
    /* Whether a node that is no member has this number, so that nobody may be invited under it. */
    bool (*is_taken)(struct fence_guard *guard, uint32_t node);
};

/* fence_generation - as of the last applied entry; 0 while a snapshot is being loaded. */
uint32_t fence_generation(const struct replica *replica);
/* fence_raise_past_locks - as fence_raise, but it does not wait for the locks of transactions. It
 * is for a range that stays the same. */
int fence_raise_past_locks(struct replica *replica, uint32_t generation,
                           uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* fence_raise - raise the generation to at least @generation. **Returns** as control_update. */
int fence_raise(struct replica *replica, uint32_t generation,
                uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* fence_map - this node's copy of the map. **Returns** its epoch, or 0 if there is none.
 * @out_map may be NULL. **Ownership**: bytes_unref. */
uint32_t fence_map(const struct replica *replica, struct bytes *out_map);
/* fence_offline_epoch - the map's epoch in a replica that was read without being started. */
uint32_t fence_offline_epoch(const struct replica *replica);
/* fence_offline_generation - the same for its generation. */
uint32_t fence_offline_generation(const struct replica *replica);
/* fence_store_map - store @map if the stored epoch is the one before @epoch. **Returns** as
 * control_update; -SKEIN_EAGAIN if it is another. */
int fence_store_map(struct replica *replica, uint32_t epoch, struct bytes map,
                    uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* fence_watch - set the guard of @replica, and the queue that is woken when it has applied a new
 * map. Both are borrowed until a call with NULL. */
void fence_watch(struct replica *replica, struct fence_guard *guard,
                 struct skein_waitq *map_changed);

/* fence_attach_tap - show @tap every entry after *@out_index. **Returns** 0; -SKEIN_EBUSY if there
 * is a tap already, or a snapshot is being loaded. */
int fence_attach_tap(struct replica *replica, struct fence_tap *tap,
                     uint64_t *out_index) SKEIN_MUST_CHECK;
void fence_detach_tap(struct replica *replica, struct fence_tap *tap);

/* fence_await - @replica is the copy in a split, and refuses writes below @generation. */
void fence_await(struct replica *replica, uint32_t generation);
/* fence_set_disposable - whether @replica is the copy in a split that is not committed. Such a copy
 * applies an entry only while spare_allows_copy. */
void fence_set_disposable(struct replica *replica, bool is_disposable);
/* fence_is_unfinished - whether @replica is a split's child whose rows may contradict each other
 * (replica/divide.h). It need not be started. */
bool fence_is_unfinished(const struct replica *replica);
/* fence_set_shrinking - whether @replica is losing keys to a split, or is about to. It then avoids
 * copies of its state, which would soon be obsolete and would keep the rows that it drops. */
void fence_set_shrinking(struct replica *replica, bool is_shrinking);
/* fence_note_pruned - @replica has dropped its children's keys, so a checkpoint may free much. */
void fence_note_pruned(struct replica *replica);
/* fence_is_missing - whether the log is known to hold no fence of @generation or a later one. */
bool fence_is_missing(const struct replica *replica, uint32_t generation);

/* fence_replay - append an entry of another group's log to this one's, as its leader in @term.
 * **Returns** 0; -SKEIN_ENOTLEADER; as raft_propose. */
int fence_replay(struct replica *replica, uint64_t term, struct bytes entry,
                 uint64_t *out_index) SKEIN_MUST_CHECK;

#endif
