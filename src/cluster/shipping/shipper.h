/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SHIPPING_SHIPPER_H
#define SHIPPING_SHIPPER_H

#include "cluster/history/fetch.h"
#include "cluster/shipping/inventory.h"

/*
 * Ships a cluster's history to a place, removes what is old, and tells the cluster what can be
 * restored (docs/design/recovery.md). It reaches both only through tables of functions, so the
 * simulator runs all its decisions. It may be killed at any moment.
 */

#define SHIP_ORPHANS_BYTES 72u /* for eight of them */

struct ship_progress {
    const char *timeline; /* may be empty */
    uint64_t until_ms;    /* 0: the shipper merely runs */
    uint64_t gap_from_ms; /* if not 0, the times from here to `until_ms` were not shipped */
    /* The stored timelines from which the cluster does not descend, abbreviated; may be NULL. */
    const char *orphans;

    /* The cluster's answer. */
    char parent[SHIP_TIMELINE_BYTES];
    uint64_t doubted_ms; /* when the last rehearsal failed; 0 if it did not */
};

enum ship_loss { SHIP_LOST_NONE, SHIP_LOST_OLDER, SHIP_LOST_NEWEST };

struct ship_contents {
    const char *timeline;
    uint64_t from_ms;    /* the earliest time that can be restored; 0 if there is none */
    uint64_t expired_ms; /* earlier times are removed on purpose */
    enum ship_loss loss;
    char keys[SHIP_KEYS_BYTES]; /* that the newest time needs */
};

/* All of these suspend, and explain their own failures. Two fibers may call at once. */
struct ship_cluster {
    /* As history_export, of which only `path`, `after` and `wants_base` are set. It leaves the file
     * encrypted if there is a key. */
    int (*export)(struct ship_cluster *cluster, struct history_export *export);
    void (*discard)(struct ship_cluster *cluster, const char *path);
    int (*tell_progress)(struct ship_cluster *cluster, struct ship_progress *progress);
    void (*tell_contents)(struct ship_cluster *cluster, const struct ship_contents *contents);
    /* A piece with a backup is stored. */
    void (*tell_backup)(struct ship_cluster *cluster, const char *timeline,
                        const struct ship_piece *piece);
    /* Whether the settings and the clock can be trusted to remove old pieces. May be NULL. */
    bool (*may_remove)(struct ship_cluster *cluster);
};

struct ship_options {
    struct place *place;
    struct ship_cluster *cluster;
    const char *piece_path, *base_path; /* local files */
    const char *key;                    /* one word for the recipients, or SHIP_KEY_NONE */
    uint64_t loss_ms;                   /* how much may be lost with the machines */
    uint64_t base_every_ms, keep_ms;
    uint32_t keep_count;
    bool is_once; /* ship what there is, and give up at a failure */
};

enum ship_outcome { SHIP_DONE, SHIP_FAILED, SHIP_NOT_REMOVED };

/* ship_run - until the fiber is cancelled, unless `is_once` is set. */
enum ship_outcome ship_run(const struct ship_options *options);

#endif
