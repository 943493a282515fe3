/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/options.h"

#include <stdio.h>

#include "base/amount.h"
#include "config/program.h"
#include "replica/keys/ticket.h"
#include "replica/membership/peers.h"
#include "replica/state/replica.h"
#include "skein/replica.h"
#include "skein/shard.h"

#define PUBLIC_FIELD(member) SKEIN_OPTION_FIELD(struct skein_replica_options, member)

int
replica_parse_segment(const struct skein_option *option, const char *text, void *field,
                      char out_why[SKEIN_WHY_BYTES_MAX])
{
    int rc = skein_option_bytes(option, text, field, out_why);
    if (rc < 0 || *(uint64_t *)field % 4096 == 0)
        return rc;
    snprintf(out_why, SKEIN_WHY_BYTES_MAX, "a multiple of 4K");
    return -SKEIN_EINVALID;
}

int
replica_parse_priority(const struct skein_option *row, const char *text, void *field,
                       char out_why[SKEIN_WHY_BYTES_MAX])
{
    uint32_t *rank = field;
    int rc = skein_option_number(row, text, field, out_why);
    if (rc == 0)
        *rank = REPLICA_RANK_MAX - *rank;
    return rc;
}

int
replica_parse_transport(const struct skein_option *row, const char *text, void *field,
                        char out_why[SKEIN_WHY_BYTES_MAX])
{
    bool tls = strcmp(text, "tls") == 0;
    *(enum skein_peer_transport *)field = tls ? SKEIN_PEER_TLS : SKEIN_PEER_QUIC;
    if (tls || strcmp(text, "quic") == 0)
        return 0;
    snprintf(out_why, SKEIN_WHY_BYTES_MAX, "one of quic, tls");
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
replica_options_copy_live(struct replica_options *to, const struct replica_options *from)
{
    option_copy_live(tuning_rows, BASE_COUNT_OF(tuning_rows), 0, to, from, sizeof *from);
}

void
replica_update(struct replica *replica, const struct replica_options *options)
{
    struct host *host = replica->host;
    if (host->options.snapshot_bytes_per_second != options->snapshot_bytes_per_second)
        throttle_init(&host->snapshot_throttle, options->snapshot_bytes_per_second, skein_now_ns());
    replica_options_copy_live(&host->options, options);
    host->options.keep_log_bytes = options->keep_log_bytes / host->group_count;
    skein_wake_one(&host->checkpoints.wake); /* it may be waiting out the old interval */
}

static int
parse_peers(const struct skein_option *option, const char *text, void *field,
            char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct replica_peers peers;
    *(const char **)field = text;
    return replica_peers_parse(text, &peers, out_why);
}

static int
parse_place(const struct skein_option *option, const char *text, void *field,
            char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct replica_peer place = {0};
    char reason[128];
    *(const char **)field = text;
    if (replica_place_parse(text, &place, reason) == 0)
        return 0;
    snprintf(out_why, SKEIN_WHY_BYTES_MAX, "an address or host name, and a port");
    return -SKEIN_EINVALID;
}

size_t
skein_replica_option_rows(struct skein_option *out_rows, size_t offset)
{
    static const struct skein_option rows[] = {
        {"node", "N", NULL,
         "This node's number, as listed in --peers. It is required without a ticket.",
         skein_option_number, PUBLIC_FIELD(node), 1, 65535},
        {"peers", "LIST", NULL,
         "All nodes of the cluster, including this one, as number=address:port separated by "
         "commas. It is required without a ticket.",
         parse_peers, PUBLIC_FIELD(peers)},
        {"data", "DIR", NULL, "The data directory. It is created if its parent exists.",
         skein_option_text, PUBLIC_FIELD(data_dir), .required = true},
        {"cluster", "NAME", "skein",
         "The cluster's name. A data directory or peer with another name is refused.",
         skein_option_text, PUBLIC_FIELD(cluster_name), .max = 64},
        {"join", NULL, NULL,
         "With an empty data directory, wait to be admitted and never bootstrap a new cluster.",
         skein_option_switch, PUBLIC_FIELD(join)},
        REPLICA_OPTION_ROWS(struct skein_replica_options, ),
        /* A program that is older than these rows may have its own, so they yield. */
        {"key", "FILE", NULL,
         "This node's private key (skein key new). With it, traffic between nodes is encrypted and "
         "authenticated, and --peers names each node's public key: number=KEY@address:port.",
         skein_option_text, PUBLIC_FIELD(key_file), .yields = true},
        {"previous-key", "FILE", NULL,
         "The key that --key replaces, until the members know the new one.", skein_option_text,
         PUBLIC_FIELD(previous_key_file), .yields = true},
        {"peer-transport", "NAME", NULL,
         "How a node with a key dials its peers: quic (the default), or tls over TCP for networks "
         "that block UDP. It accepts both.",
         replica_parse_transport, PUBLIC_FIELD(peer_transport), .yields = true},
        {"migrate-to-keys", NULL, NULL,
         "Also talk plaintext, until every member has been restarted with its key.",
         skein_option_switch, PUBLIC_FIELD(migrate_to_keys), .yields = true},
        {"ticket", "TICKET", NULL,
         "Join a cluster with a ticket, and give it again at every start. It needs --key, and "
         "replaces --node, --peers, --cluster and --join.",
         skein_option_text, PUBLIC_FIELD(ticket), .max = TICKET_TEXT_BYTES, .secret = true,
         .yields = true},
        {"ticket-file", "FILE", NULL,
         "Read the ticket from a file, which keeps it out of the process list.", skein_option_text,
         PUBLIC_FIELD(ticket_file), .yields = true},
        {"peer-listen", "ADDR:PORT", NULL,
         "The address on which this node listens for peers, if it differs from its entry in "
         "--peers, as behind NAT or in a container.",
         parse_place, PUBLIC_FIELD(peer_listen), .yields = true},
        {"priority", "N", NULL,
         "Leadership priority, 0 to 4; by default 4. The available voter with the highest priority "
         "becomes leader.",
         replica_parse_priority, PUBLIC_FIELD(election_rank), 0, REPLICA_RANK_MAX, .yields = true},
        {"groups", "N", NULL,
         "The number of Raft groups; by default 1. It must be the same on every node, and is fixed "
         "when the data directory is created.",
         skein_option_number, PUBLIC_FIELD(group_count), 1, REPLICA_GROUPS_MAX, .yields = true},
        {"refuse-damaged", NULL, NULL,
         "Refuse to start if the data directory has corruption that peers cannot repair in place.",
         skein_option_switch, PUBLIC_FIELD(refuse_damaged), .yields = true},
        {"allow-plaintext", NULL, NULL,
         "Allow peers beyond loopback although traffic is neither encrypted nor authenticated.",
         skein_option_switch, PUBLIC_FIELD(allow_plaintext), .yields = true},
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

void
replica_options_fit(struct replica_options *options, uint64_t memory_bytes_max)
{
    if (memory_bytes_max == 0)
        return;
    uint64_t eighth = memory_bytes_max / 8;
    options->checkpoint_log_bytes = amount_min(options->checkpoint_log_bytes, eighth / 2);
    options->keep_log_bytes = amount_min(options->keep_log_bytes, eighth / 4);
    options->catchup_log_bytes = amount_min(options->catchup_log_bytes, eighth);
    if (eighth > options->command_bytes_max)
        options->pending_bytes_max = amount_min(options->pending_bytes_max, eighth);
}
