/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DISK_WAL_RELOAD_H
#define DISK_WAL_RELOAD_H

#include "disk/wal/wal.h"

/*
 * Opens a long log in little memory, by reading it twice. The first pass checks all of it, and
 * leaves the older entries unloaded (raft/unloaded.h). The second pass, the *reload*, reads their
 * data in small steps while the log is in use.
 *
 * The log must have only one group, because the entries of several groups may have been moved out
 * of their order (wal_move.c).
 */

struct wal_reload;

/* wal_open_unloaded - as wal_open, but only about @loaded_bytes_max of the newest entries keep
 * their data. 0 is no limit. */
int wal_open_unloaded(struct wal **out_wal, const struct wal_options *options,
                      uint64_t loaded_bytes_max, struct skein_scope *scope,
                      struct wal_recovery *out_recovery, char out_why[512]) SKEIN_MUST_CHECK;

/* wal_reload_open - prepare to read @group's entries from @index on. That entry must have been
 * recovered, and no checkpoint may cover it. It does not suspend. */
struct wal_reload *wal_reload_open(struct wal *wal, uint32_t group, uint64_t index);
/*
 * wal_reload_next - read up to about @bytes more of the log, and return the entries that this
 * completes, which may be none. They come in the order in which they were written, so some may have
 * been overwritten later. **Ownership**: wal_group_recovery_deinit @out_run; only its entries are
 * set. **Runs on** a fiber, suspends. **Returns** 0; -SKEIN_ECORRUPT, also at the end of the
 * recovered log; -SKEIN_ENOMEM; -SKEIN_ECANCELED; -errno.
 */
int wal_reload_next(struct wal_reload *reload, uint64_t bytes, struct wal_group_recovery *out_run,
                    char out_why[512]) SKEIN_MUST_CHECK;
/* wal_reload_close - call it before the log is closed. It suspends. */
void wal_reload_close(struct wal_reload *reload);

#endif
