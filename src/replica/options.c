/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/options.h"

#include <stdio.h>

#include "config/rows.h"
#include "replica/membership/peers.h"
#include "replica/state.h"
#include "skein/replica.h"
#include "skein/shard.h"

#define PUBLIC_FIELD(member) SKEIN_OPTION_FIELD(struct skein_replica_options, member)

int
replica_parse_segment(const struct skein_option *option, const char *text, void *field,
                      char out_why[256])
{
    int rc = skein_option_bytes(option, text, field, out_why);
    if (rc < 0 || *(uint64_t *)field % 4096 == 0)
        return rc;
    snprintf(out_why, 256, "a multiple of 4K");
    return -SKEIN_EINVALID;
}

static const struct skein_option tuning_rows[] = {REPLICA_OPTION_ROWS(struct replica_options, )};

void
replica_options_default(struct replica_options *options)
{
    option_fill_defaults(tuning_rows, BASE_COUNT_OF(tuning_rows), options);
}

void
replica_options_tune(struct replica_options *options, const struct skein_replica_options *given)
{
    static const struct skein_option rows[] = {REPLICA_OPTION_ROWS(struct skein_replica_options, )};
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        skein_assert(rows[i].field_bytes == tuning_rows[i].field_bytes);
        memcpy((char *)options + tuning_rows[i].field_offset,
               (const char *)given + rows[i].field_offset, rows[i].field_bytes);
    }
    replica_options_default(options);
}

void
replica_update(struct replica *replica, const struct replica_options *options)
{
    struct host *host = replica->host;
    if (host->options.snapshot_bytes_per_second != options->snapshot_bytes_per_second)
        throttle_init(&host->snapshot_throttle, options->snapshot_bytes_per_second, skein_now_ns());
    option_copy_live(tuning_rows, BASE_COUNT_OF(tuning_rows), 0, &host->options, options,
                     sizeof *options);
    host->options.keep_log_bytes = options->keep_log_bytes / host->group_count;
    skein_wake_one(&host->checkpoints.wake); /* it may be waiting out the old interval */
}

static int
parse_peers(const struct skein_option *option, const char *text, void *field, char out_why[256])
{
    struct replica_peers peers;
    *(const char **)field = text;
    return replica_peers_parse(text, &peers, out_why);
}

size_t
skein_replica_option_rows(struct skein_option *out_rows, size_t offset)
{
    static const struct skein_option rows[] = {
        {"node", "N", NULL, "This node's number, as listed in --peers.", skein_option_number,
         PUBLIC_FIELD(node), 1, 65535, .required = true},
        {"peers", "LIST", NULL,
         "All nodes of the cluster, including this one, as number=address:port separated by "
         "commas.",
         parse_peers, PUBLIC_FIELD(peers), .required = true},
        {"data", "DIR", NULL, "The data directory. It is created if its parent exists.",
         skein_option_text, PUBLIC_FIELD(data_dir), .required = true},
        {"cluster", "NAME", "skein",
         "The cluster's name. A data directory or peer with another name is refused.",
         skein_option_text, PUBLIC_FIELD(cluster_name), .max = 64},
        {"join", NULL, NULL,
         "With an empty data directory, wait to be admitted and never bootstrap a new cluster.",
         skein_option_switch, PUBLIC_FIELD(join)},
        REPLICA_OPTION_ROWS(struct skein_replica_options, ),
    };
    _Static_assert(BASE_COUNT_OF(rows) <= SKEIN_REPLICA_OPTION_ROWS_MAX,
                   "callers reserve this many");
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        struct skein_option *row = &out_rows[i];
        *row = rows[i];
        row->field_offset += offset;
        row->live = false;
        /* In the public struct, 0 selects the default. */
        if (row->parse == skein_option_bytes && row->min == 0 && strcmp(row->fallback, "0") != 0)
            row->min = 1;
    }
    return BASE_COUNT_OF(rows);
}
