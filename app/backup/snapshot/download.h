/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_SNAPSHOT_DOWNLOAD_H
#define APP_SNAPSHOT_DOWNLOAD_H

#include "app/client/nodes.h"
#include "replica/snapshot/backup_sink.h"

struct snapshot_download {
    const struct skein_addr *addr; /* a client address; NULL: use the management API */
    uint64_t timeout_ns;           /* without progress */
    bool is_stale;
};

/* snapshot_download - fetch a new backup from a node of any release, and show the progress. The
 * argument is a struct snapshot_download. It leaves the reason empty if the connection to `addr`
 * fails. It runs inside nodes_run. */
backup_make_fn snapshot_download;

#endif
