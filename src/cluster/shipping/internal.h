/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SHIPPING_INTERNAL_H
#define SHIPPING_INTERNAL_H

#include <stddef.h>

#include "base/units.h"
#include "cluster/shipping/shipper.h"
#include "skein/fiber.h"
#include "skein/shard.h"

/* What shipper.c, chain.c and maintenance.c share. */

struct ship_chain {
    char timeline[SHIP_TIMELINE_BYTES]; /* empty until this shipper has stored a piece of it */
    struct ship_head head;
    uint64_t from_ms; /* of its earliest backup, which a wrong clock can put after its end */
    /* Where the last piece begins, while that has no writes and may be replaced. */
    struct history_cursor before;
    bool is_idle, is_replacing;
    bool must_relist;          /* it uses numbers that an earlier numbering has too */
    uint64_t lacking_since_ns; /* the nodes that answer have lacked the next entry; 0: not now */
    uint64_t warned_until_ns;  /* of a second shipper */
    /* Of the last export. */
    uint64_t bytes;
    bool has_more, is_complete;
};

struct ship_maintenance {
    struct skein_scope scope;
    uint64_t due_ns;
    uint64_t removal_ns;                /* when old pieces are removed next */
    uint64_t doubted_ms;                /* as in struct ship_progress */
    uint64_t cured_ms;                  /* the last such time after which a backup was stored */
    uint64_t gap_from_ms, gap_until_ms; /* the last gap */
    char orphans[SHIP_ORPHANS_BYTES];   /* as in struct ship_progress */
    bool has_untold_orphans;
};

struct shipper {
    const struct ship_options *options;
    struct place *place;
    struct ship_cluster *cluster;
    struct ship_chain chain;
    struct ship_maintenance maintenance;
    uint64_t retry_ns;
    uint64_t told_gap_ms; /* the end of the last gap that the cluster has heard of */
    bool is_failing;
};

/* ship_chain_extend - store the next piece. */
int ship_chain_extend(struct shipper *shipper) SKEIN_MUST_CHECK;
void ship_chain_deinit(struct ship_chain *chain);
/* ship_upload - store what was exported. It tries again until it succeeds, unless it ships once. */
int ship_upload(struct shipper *shipper, const struct history_export *export, enum ship_kind kind,
                uint64_t number, struct ship_piece *out_piece) SKEIN_MUST_CHECK;
/* ship_maintain - look at the place, store a backup if one is due, and remove what is old. */
enum ship_outcome ship_maintain(struct shipper *shipper);

/* ---- sha256.c ---- */

#define SHA256_TEXT_BYTES 65u

/* sha256_text - as sha256sum prints it. The file `cursor` has this checksum also in a build without
 * GnuTLS. Anything that concerns security uses net/identity/digest.h. */
const char *sha256_text(const void *data, size_t count, char out[SHA256_TEXT_BYTES]);

#endif
