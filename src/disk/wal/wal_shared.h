/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DISK_WAL_SHARED_H
#define DISK_WAL_SHARED_H

#include "disk/wal/wal.h"

/*
 * One log for replicas that come and go, each with a directory of its own
 * (docs/design/partitions.md).
 *
 *   <folder>/log.<number>/          the shared log
 *   <folder>/reached.<number>       how far it has come, so that an older copy is refused
 *   <folder>/<replica>/wal/shared   the reference: which log, which group, and a random token
 *
 * A replica's log is in exactly one place. If its folder `wal` has a reference, the log is in the
 * shared log, and any segments in the folder are leftovers. Otherwise `wal` is an ordinary log of
 * one group. Joining imports such a log. Exporting writes one, to make a directory self-contained.
 *
 * Calls for one directory must not overlap. All suspend, except wal_shared_begin and
 * wal_shared_leave. Each @dir is a replica's `wal`.
 */

#define WAL_SHARED_NAME "shared"
#define WAL_SHARED_PREFIX "log."

struct wal_shared;

struct wal_shared_options {
    const char *folder; /* copied */
    uint32_t number;
    uint32_t member_count_max; /* the most replicas that share the log; segments are sized to fit */
    uint64_t segment_bytes, scrub_period_ns;
    /* A corrupt log opens without members and awaits wal_shared_quarantine, unless
     * log.<number>.damaged exists. Otherwise it is refused. */
    bool may_quarantine;
    struct progress_board *progress; /* may be NULL */
};

/* wal_shared_open - recover the log if it exists; else the first member creates it.
 * **Returns** as wal_open. */
int wal_shared_open(struct wal_shared **out_shared, const struct wal_shared_options *options,
                    char out_why[512]) SKEIN_MUST_CHECK;
/* wal_shared_is_damaged - whether the log is corrupt, so that no replica may join. It does not
 * suspend. */
bool wal_shared_is_damaged(const struct wal_shared *shared);
/* wal_shared_has_failed - whether an error has made the log refuse all further writes. */
bool wal_shared_has_failed(const struct wal_shared *shared);
/* wal_shared_may_hold - whether the reference in @dir names this log, or is unreadable. */
bool wal_shared_may_hold(const struct wal_shared *shared, const char *dir);
/* wal_shared_quarantine - rename the corrupt log to log.<number>.damaged. Its members then find
 * their logs gone. */
int wal_shared_quarantine(struct wal_shared *shared, char out_why[512]) SKEIN_MUST_CHECK;
/* wal_shared_keep - after opening, claim the entries that @dir refers to, if this log has them.
 * With @stays they remain until the replica joins; otherwise they are exported. */
int wal_shared_keep(struct wal_shared *shared, const char *dir, bool stays,
                    char out_why[512]) SKEIN_MUST_CHECK;
/* wal_shared_sweep - move each unclaimed member to <folder>/log.<token>.orphan. If its directory is
 * put back later, the replica finds its entries there. */
int wal_shared_sweep(struct wal_shared *shared, char out_why[512]) SKEIN_MUST_CHECK;
/* wal_shared_close - after all members have left. */
void wal_shared_close(struct wal_shared *shared);

/*
 * wal_shared_join - in place of wal_open with @own, for a replica with one Raft group.
 * @out_wal: borrowed until wal_shared_leave. @out_group: the number to use in it, also in
 * @out_recovery. `on_rot` is called with 0.
 * **Returns** as wal_open; -SKEIN_ECORRUPT also if the log that the reference names is gone.
 */
int wal_shared_join(struct wal_shared *shared, const struct wal_options *own, struct wal **out_wal,
                    uint32_t *out_group, struct wal_recovery *out_recovery,
                    char out_why[512]) SKEIN_MUST_CHECK;
/* wal_shared_begin - free the recovered copy of a member's state. The running replica now has the
 * state, and passes it to wal_shared_leave. */
void wal_shared_begin(struct wal_shared *shared, uint32_t group);
/* wal_shared_leave - after the member's writes have completed. @state is taken, and may be ahead of
 * the log; it is NULL before wal_shared_begin. */
void wal_shared_leave(struct wal_shared *shared, uint32_t group, struct wal_group_recovery *state);
/* wal_shared_export - give @dir, which has not joined or has left, a log of its own. A shared
 * log without members is deleted.
 * **Returns** 0, also if it has one already, or its log is gone; -errno. */
int wal_shared_export(struct wal_shared *shared, const char *dir,
                      char out_why[512]) SKEIN_MUST_CHECK;
/* wal_shared_discard - in place of an export, which needs room: call @remove, which deletes the
 * replica's directory, and then forget its log. **Returns** whether the directory is gone. */
bool wal_shared_discard(struct wal_shared *shared, const char *dir, void (*remove)(void *arg),
                        void *arg);

#endif
