/* SPDX-License-Identifier: Apache-2.0 */
/* The table of a node's options. */
#include "node/settings.h"

#include <stdio.h>
#include <string.h>

#include "base/units.h"
#include "net/addr.h"
#include "replica/options.h"
#include "replica/membership/relays.h"

#define FIELD(member) SKEIN_OPTION_FIELD(struct node_settings, member)

static int
parse_metrics(const struct skein_option *row, const char *text, void *field,
              char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct node_metrics *metrics = field;
    metrics->on = true;
    return skein_option_address(row, text, &metrics->addr, out_why);
}

static int
parse_gather(const struct skein_option *row, const char *text, void *field,
             char out_why[SKEIN_WHY_BYTES_MAX])
{
    uint64_t *gather_ns = field;
    int rc = skein_option_number(row, text, field, out_why);
    if (rc == 0 && *gather_ns == 0)
        *gather_ns = SKEIN_GATHER_NEVER;
    return rc;
}

static int
parse_peer_listen(const struct skein_option *row, const char *text, void *field,
                  char out_why[SKEIN_WHY_BYTES_MAX])
{
    int rc = skein_option_address(row, text, field, out_why);
    if (rc < 0 || ((const struct skein_addr *)field)->port != 0)
        return rc;
    snprintf(out_why, SKEIN_WHY_BYTES_MAX, "an address with a port from 1 to 65535");
    return -SKEIN_EINVALID;
}

static int
parse_backend(const struct skein_option *row, const char *text, void *field,
              char out_why[SKEIN_WHY_BYTES_MAX])
{
    int rc = skein_backend_kind_parse(text, field);
    if (rc < 0)
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "one of auto, io_uring, epoll, poll");
    return rc;
}

static int
parse_peers(const struct skein_option *row, const char *text, void *field,
            char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct node_settings *settings = BASE_CONTAINER_OF(field, struct node_settings, peers);
    return node_names_parse(text, &settings->peers, &settings->names, out_why);
}

static int
parse_relay(const struct skein_option *row, const char *text, void *field,
            char out_why[SKEIN_WHY_BYTES_MAX])
{
    return replica_relays_parse(text, field, out_why);
}

static int
parse_listen(const struct skein_option *row, const char *text, void *field,
             char out_why[SKEIN_WHY_BYTES_MAX])
{
    BASE_CONTAINER_OF(field, struct node_settings, listen)->keys.listen_given =
        text != row->fallback;
    return skein_option_address(row, text, field, out_why);
}

static int
parse_http(const struct skein_option *row, const char *text, void *field,
           char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct node_admin *admin = field;
    const char *port = text + (text[0] == ':');
    char local[32];
    admin->has_http = true;
    if (port[0] == '\0' || port[strspn(port, "0123456789")] != '\0')
        return skein_option_address(row, text, &admin->http, out_why);
    snprintf(local, sizeof(local), "127.0.0.1:%.16s", port);
    return skein_option_address(row, local, &admin->http, out_why);
}

static int
parse_advertise(const struct skein_option *row, const char *text, void *field,
                char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct replica_peer place = {0};
    char reason[128];
    if (replica_place_parse(text, &place, reason) < 0 ||
        (!place.host[0] && net_addr_is_unspecified(&place.addr))) {
        snprintf(out_why, SKEIN_WHY_BYTES_MAX,
                 "an address or host name and a port that clients can connect to");
        return -SKEIN_EINVALID;
    }
    *(struct replica_peer *)field = place;
    return 0;
}

static const struct skein_option common_rows[] = {
    {"config", "FILE", NULL,
     "Read options from a TOML, YAML or JSON file, whose keys are the names of these flags. Flags "
     "and variables override it. On SIGHUP the node reads it again and applies the reloadable "
     "options.",
     skein_option_file, FIELD(file)},
    {"preset", "NAME", NULL,
     "Start from the defaults for development, testing, production or distant. skein config show "
     "--preset NAME lists them.",
     skein_option_preset, FIELD(preset)},
    {"node", "N", NULL, "This node's number, as listed in --peers.", skein_option_number,
     FIELD(replica.node), 1, 65535},
    {"peers", "LIST", NULL,
     "All nodes of the cluster, including this one, as number=address:port separated by commas. "
     "Use the same list on every node. This node listens for peers at its own entry. A host name "
     "is resolved again for every connection attempt. A node that is added later (skein cluster "
     "add) lists "
     "itself and the current members; after a membership change, the cluster's own list overrides "
     "this one.",
     parse_peers, FIELD(peers),
     .notes = "A cluster has at most 15 nodes. With --key, an entry is number=KEY@address:port, "
              "and with --relay it may be number=KEY."},
    {"peer-listen", "ADDR:PORT", NULL,
     "The address on which this node listens for peers, if it differs from its entry in --peers, "
     "as behind NAT or in a container.",
     parse_peer_listen, FIELD(peer_listen)},
    {"join", NULL, NULL,
     "With an empty data directory, wait to be admitted (skein cluster add) and never bootstrap a "
     "new cluster. Use it for nodes that are added later.",
     skein_option_switch, FIELD(replica.join)},
    {"data", "DIR", NULL,
     "The data directory, used by one process at a time. It is created if its parent exists.",
     skein_option_text, FIELD(replica.data_dir)},
    {"key", "FILE", NULL,
     "This node's private key (skein key new). With it, traffic between nodes is encrypted and "
     "authenticated, and --peers names each node's public key: number=KEY@address:port.",
     skein_option_text, FIELD(keys.key_path), .max = 4096, .protects = true},
    {"previous-key", "FILE", NULL,
     "The key that --key replaces. Give it until skein cluster members shows the new key.",
     skein_option_text, FIELD(keys.previous_path), .max = 4096},
    {"peer-transport", "NAME", NULL,
     "How a node with a key dials its peers: quic (the default), or tls over TCP for networks that "
     "block UDP. It accepts connections of both kinds.",
     replica_parse_transport, FIELD(keys.transport)},
    {"relay", "KEY@HOST:PORT", NULL,
     "Also reach the other nodes through this relay, so that nodes behind NATs need no address. If "
     "KEY is this node's own, it serves as that relay. Repeat the flag for up to 8 relays.",
     parse_relay, FIELD(keys.relays), .repeats = true, .yields = true,
     .notes = "Any two nodes need a relay in common. A ticket carries the relays of the leader "
              "that issued it, and this flag adds to those. Without UDP, a node reaches the relay "
              "by TCP at the same port, or at the one in KEY@HOST:PORT/tcp=PORT."},
    {"migrate-to-keys", NULL, NULL,
     "Also allow plaintext, until every member has been restarted with its key. Use it to move a "
     "running cluster to keys without an outage.",
     skein_option_switch, FIELD(keys.migrate),
     .notes = "Once every member uses its key, the flag has no effect on those members."},
    {"ticket", "TICKET", NULL,
     "Join a cluster with a ticket from skein cluster invite, and give it again at every start. It "
     "replaces --node, --peers, --cluster and --join. The defaults become --data skein-node-N, a "
     "key in that directory, and port 7000+N for clients.",
     skein_option_text, FIELD(keys.ticket_text), .secret = true,
     .notes = "It also replaces --groups, and supplies the cluster's --tick-ms and "
              "--election-ticks unless either is given. "
              "If the leader refuses the ticket, the node says why and exits with 1. Once the node "
              "has joined, an expired ticket still works."},
    {"ticket-file", "FILE", NULL,
     "Read the ticket from a file, which keeps it out of the process list.", skein_option_text,
     FIELD(keys.ticket_path), .max = 4096},
    {"discover", "SOURCES", NULL,
     "Find the other nodes and form a cluster with them, instead of --node and --peers: "
     "dns:NAME[:PORT], srv:NAME, mdns or seeds:HOST:PORT,HOST:PORT. Separate several with "
     "semicolons. The ports are gossip ports. The default of --data becomes skein-node.",
     skein_option_text, FIELD(discovery.discover)},
    {"expect", "N", NULL,
     "With --discover, the number of voters. The cluster forms once that many nodes have found "
     "each other; further nodes are spares, which take a voter's place when that voter is removed.",
     skein_option_number, FIELD(discovery.expect_count), 1, REPLICA_NODES_MAX},
    {"voters", "N", "0",
     "With --discover, the number of voters once the cluster has formed; 0 means --expect. Spares "
     "are promoted up to it, but no voter is demoted. Change it with skein cluster set.",
     skein_option_number, FIELD(discovery.voter_count), 0, REPLICA_NODES_MAX, .live = true},
    {"secret-file", "FILE", NULL,
     "With --discover, a file with the secret that admits a node, of at least 16 bytes. White "
     "space around it is ignored. Make one with: openssl rand -hex 32",
     skein_option_text, FIELD(discovery.secret_path), .max = 4096},
    {"gossip", "ADDR:PORT", NULL,
     "With --discover, where this node listens for gossip, on UDP and TCP. The default is "
     "0.0.0.0:7301. Raft uses the port 200 below it, unless --peer-listen names another.",
     parse_peer_listen, FIELD(discovery.gossip)},
    {"zone", "NAME", NULL,
     "This node's rack or availability zone. The replicas of a partition, and with --discover "
     "the voters, are in different zones where possible.",
     skein_option_text, FIELD(partitions.zone), .max = 63},
    {"spare-learner", NULL, NULL,
     "With --discover, join as a learner if this node is a spare, so that it has the data and "
     "serves clients. By default a spare is a standby, which only gossips until it is needed.",
     skein_option_switch, FIELD(discovery.learner)},
    {"replace-after-ms", "MS", "0",
     "A node that has been silent for this long is considered lost. Other nodes take over its "
     "replicas of partitions. With --discover, a spare replaces such a voter, and such a learner "
     "is removed. 0 replaces replicas after five minutes, and leaves members to the operator.",
     skein_option_number, FIELD(partitions.replace_after_ns), 0, 2592000000, 1000000,
     .notes = "A time below 3 s counts as 3 s. The setting of the members' leader applies, so give "
              "every node the same value."},
    {"witness", NULL, NULL,
     "Vote, but hold no data and never lead. Two full members and a witness survive the loss of "
     "any one of them. It is fixed when the data directory is created.",
     skein_option_switch, FIELD(replica.witness)},
    {"refuse-damaged", NULL, NULL,
     "Refuse to start if the data directory has corruption that peers cannot repair in place. By "
     "default, once a majority serves without it, the node quarantines its state as *.damaged "
     "and rejoins as a new replica.",
     skein_option_switch, FIELD(replica.refuse_damaged),
     .notes = "The node quarantines its state only once, until you delete those files."},
    {"listen", "ADDR:PORT", "127.0.0.1:7001", "The address for clients. Port 0 picks a free port.",
     parse_listen, FIELD(listen)},
    {"advertise", "ADDR:PORT", NULL,
     "The address or host name at which clients reach this node, if it differs from --listen.",
     parse_advertise, FIELD(advertise),
     .notes = "When this node leads, it is what SKEIN LEADER and leader_addr in INFO report. "
              "A node that listens on a wildcard address is not reported unless it has this flag. "
              "With several Raft groups there is no single leader, and SKEIN LEADER returns nil."},
    {"priority", "N", "4",
     "Leadership priority, 0 to 4. The available voter with the highest priority becomes leader: "
     "the others start elections later, and transfer leadership to it once it has caught up.",
     replica_parse_priority, FIELD(replica.election_rank), 0, REPLICA_RANK_MAX,
     .notes = "Each step below 4 delays a node's candidacy by two election timeouts. A node of low "
              "priority still votes, and leads if no other node can. Such a node may also win the "
              "election of a data partition, and then leads for some seconds."},
    {"cluster", "NAME", "skein",
     "The cluster's name. A data directory or peer with another name is refused.",
     skein_option_text, FIELD(replica.cluster_name), .max = 64},
    {"allow-plaintext", NULL, NULL,
     "Allow peers on addresses other than loopback although their traffic is neither encrypted nor "
     "authenticated. Use it only on a trusted network.",
     skein_option_switch, FIELD(allow_plaintext)},
    {"allow-unauthenticated", NULL, NULL,
     "Serve clients without credentials on addresses other than loopback. They may also read the "
     "status and the metrics.",
     skein_option_switch, FIELD(allow_unauthenticated)},
    {"allow-anonymous-admin", NULL, NULL,
     "Let anybody manage the cluster and download its data at --http, on an address other than "
     "loopback. For skein serve, an open client port on such an address implies this.",
     skein_option_switch, FIELD(allow_anonymous_admin)},
    {"allow-open-metrics", NULL, NULL, "Serve --metrics on an address other than loopback.",
     skein_option_switch, FIELD(allow_open_metrics)},
    {"allow-open-node", NULL, NULL,
     "Let this node's clients do without credentials although its cluster requires logins.",
     skein_option_switch, FIELD(allow_open_node)},
    {"allow-tls12", NULL, NULL,
     "Accept TLS 1.2 as well as TLS 1.3, at --http and at the client port of skein serve.",
     skein_option_switch, FIELD(allow_tls12)},
    {"command-timeout-ms", "MS", "5000",
     "How long a command waits for a leader and for its outcome. The default grows to five "
     "election timeouts if those are longer.",
     skein_option_number, FIELD(command_timeout_ns), 1, 3600000, MS_NS, .live = true},
    {"shutdown-timeout-ms", "MS", "5000",
     "How long a graceful shutdown waits for commands in flight and for a new leader.",
     skein_option_number, FIELD(shutdown_timeout_ns), 1, 3600000, MS_NS, .live = true},
    REPLICA_OPTION_ROWS(struct node_settings, replica.),
    {"scrub-hours", "HOURS", "24",
     "Re-read and verify the log and the checkpoint once in this period, and repair corruption by "
     "writing a new checkpoint. 0 disables scrubbing.",
     skein_option_number, FIELD(replica.scrub_period_ns), 0, 8760, 3600 * 1000 * MS_NS,
     .notes = "Corruption is logged as an error and counted in the metrics."},
    {"verify-interval-ms", "MS", "86400000",
     "How often the replicas' data is compared. 0 means only on skein cluster verify.",
     skein_option_number, FIELD(admin.verification.interval_ns), 0, UINT64_C(365) * 86400000,
     1000000, .live = true, .yields = true,
     .notes = "For this option and the next one, the leader's setting applies."},
    {"verify-bytes-per-second", "BYTES", "32M",
     "The rate at which each replica reads its data when the replicas are compared. 0 means no "
     "limit.",
     skein_option_bytes, FIELD(admin.verification.bytes_per_second), 0, UINT64_C(64) << 30,
     .live = true, .yields = true},
    {"metrics", "ADDR:PORT", NULL,
     "Serve metrics over HTTP at /metrics, in the Prometheus format or with ?format=openmetrics, "
     "json, csv or influx. Port 0 picks a free port. By default metrics are not served.",
     parse_metrics, FIELD(metrics)},
    {"http", "ADDR:PORT", NULL,
     "Serve the dashboard, the management API, /metrics, /healthz and /readyz here. A port "
     "alone means 127.0.0.1, and port 0 picks a free one. By default HTTP is not served.",
     parse_http, FIELD(admin),
     .notes = "A request without credentials is an admin only on a loopback address, and "
              "only if clients need no password or certificate."},
    {"http-tls-cert", "FILE", NULL,
     "Serve --http with TLS and this certificate. Changes apply without a restart.",
     skein_option_text, FIELD(admin.tls_certificate_file), .protects = true},
    {"http-tls-key", "FILE", NULL, "The unencrypted private key of --http-tls-cert.",
     skein_option_text, FIELD(admin.tls_key_file), .protects = true},
    {"backup-dir", "DIR", NULL,
     "Where the management API writes backups; by default \"backups\" in --data.",
     skein_option_text, FIELD(admin.backup_dir)},
    {"history-ms", "MS", "3600000",
     "Keep what is needed to restore any moment this far back (skein snapshot save --at). Deleted "
     "data stays on the disk for about one and a half times as long. 0 keeps no history.",
     skein_option_number, FIELD(partitions.history.window_ms), 0, UINT64_C(366) * 86400000,
     .live = true, .yields = true},
    {"history-disk-bytes", "BYTES", "0",
     "The maximum disk space for the history, including its checkpoints. 0 means a quarter of what "
     "would be free without it, or four times the node's data if that is more. History is always "
     "deleted when the disk runs short.",
     skein_option_bytes, FIELD(partitions.history.budget_bytes), 0, UINT64_C(1) << 50, .live = true,
     .yields = true},
    {"files-revision", "TEXT", NULL,
     "The revision of the configuration files that this node was started with. skein setup sets it "
     "and the node reports it, so that an outdated folder is refused.",
     skein_option_text, FIELD(files_revision), .max = 64, .yields = true},
    {"log-level", "LEVELS", "info",
     "debug, info, warn, error or off, optionally followed by module=level pairs, as in "
     "info,raft=debug,link=warn. Logs go to standard error, at most 100 lines per second for each "
     "event.",
     skein_option_log_levels, FIELD(log_levels), .live = true,
     .notes = "CONFIG SET loglevel changes it at run time. "
              "An event's next line reports how many were suppressed."},
    {"log-format", "text|json", "text", "text, or json for one object on each line.",
     skein_option_choice, FIELD(logs_json)},
};

static int
parse_store(const struct skein_option *option, const char *text, void *field,
            char out_why[SKEIN_WHY_BYTES_MAX])
{
    bool *is_on_disk = field;
    *is_on_disk = strcmp(text, "lmdb") == 0;
    if (*is_on_disk || strcmp(text, "memory") == 0)
        return 0;
    snprintf(out_why, SKEIN_WHY_BYTES_MAX, "memory or lmdb");
    return -SKEIN_EINVALID;
}

static const struct skein_option table_rows[] = {
    {"store", "NAME", "memory",
     "Where the state is kept: memory (with checkpoints on disk), or lmdb for a state larger than "
     "memory. It may differ between nodes.",
     parse_store, FIELD(is_table_on_disk)},
};

int
node_parse_slowlog(const struct skein_option *row, const char *text, void *field,
                   char out_why[SKEIN_WHY_BYTES_MAX])
{
    if (strcmp(text, "-1") != 0)
        return skein_option_number(row, text, field, out_why);
    *(uint64_t *)field = UINT64_MAX;
    return 0;
}

static const struct skein_option typed_rows[] = {
    {"slowlog-us", "US", "10000",
     "List a request as slow if it takes this long, including the wait for the disk and the other "
     "nodes. 0 lists every request, and -1 none.",
     node_parse_slowlog, FIELD(slow_ns), 0, 3600000000, 1000, .live = true},
};

static const struct skein_option outbox_rows[] = {
    {"outbox-bytes", "BYTES", "1G",
     "While the stored messages of a partition exceed this, clients' writes that send another are "
     "refused. The value on the partition's leader counts.",
     skein_option_bytes, FIELD(outbox_bytes), 4096, UINT64_C(1) << 50, .live = true},
};

static const struct skein_option password_rows[] = {
    {"http-password-file", "FILE", NULL,
     "Refuse requests to --http that have no credentials. Each line of this file is a password of "
     "the admin \"default\". Changes apply without a restart.",
     skein_option_text, FIELD(admin.password_file), .max = 4096, .yields = true, .protects = true},
};

static const struct skein_option port_rows[] = {
    {"tls-cert", "FILE", NULL,
     "Serve clients with TLS, with this certificate and its intermediates as PEM. --http uses it "
     "too, unless --http-tls-cert is given. Changes to the TLS files apply without a restart.",
     skein_option_text, FIELD(ports.certificate_file), .protects = true},
    {"tls-key", "FILE", NULL, "The unencrypted private key of --tls-cert.", skein_option_text,
     FIELD(ports.key_file), .protects = true},
    {"tls-client-ca", "FILE", NULL,
     "Clients must present a certificate from one of these authorities.", skein_option_text,
     FIELD(ports.client_ca_file), .protects = true},
    {"tls-crl", "FILE", NULL, "Revocation lists of the authorities in --tls-client-ca.",
     skein_option_text, FIELD(ports.crl_file), .protects = true},
};

static const struct skein_option messaging_rows[] = {
    {"messaging", "URL", NULL,
     "Where messaging clients connect: tls://, tcp:// or ipc://. The default is the address of "
     "--listen with a port 500 higher, and with TLS if there is --tls-cert.",
     skein_option_text, FIELD(ports.messaging), .max = 255},
};

/* A node has these if it has both NODE_ROWS_PORTS and NODE_ROWS_PROCESS. */
static const struct skein_option signal_rows[] = {
    {"stop-delay-ms", "MS", "0",
     "How long to keep serving after SIGTERM, while the readiness probe fails.",
     skein_option_number, FIELD(ports.stop_delay_ns), 0, 3600000, MS_NS},
};

static const struct skein_option partition_rows[] = {
    {"partitions", "N", "0",
     "Split the keys into at least this many partitions, which spread over the shards and nodes.",
     skein_option_number, FIELD(partitions.policy.partition_count), 0, SKEIN_PARTITION_COUNT_MAX,
     .notes = "This flag, --replicas and --read-replicas only create a cluster's first partition "
              "map. After that, skein cluster rebalance changes the numbers, and skein status "
              "lists a flag that disagrees."},
    {"replicas", "R", "0",
     "Keep each partition on this many nodes, and rebalance when nodes join. 0 means every node, "
     "and "
     "at most 7 once there are partitions.",
     skein_option_number, FIELD(partitions.policy.replica_count), 0, SKEIN_PARTITION_REPLICAS_MAX},
    {"read-replicas", "N", "0",
     "Keep this many further copies of each partition. They do not vote, and serve follower and "
     "stale reads.",
     skein_option_number, FIELD(partitions.policy.read_replica_count), 0,
     SKEIN_PARTITION_READ_REPLICAS_MAX},
    {"split-bytes", "SIZE", "2G",
     "Split a partition that holds more than this, and place replicas by their size. 0 turns both "
     "off.",
     skein_option_bytes, FIELD(partitions.limits.bytes), 0, UINT64_MAX,
     .notes = "A cluster's only partition is never split automatically. The setting of the "
              "members' leader applies, so give every node the same value."},
    {"split-requests", "N", "20000",
     "Split a partition that answers more requests per second than this, if that lets more cores "
     "work, and place replicas and leaders by their requests. 0 turns both off.",
     skein_option_number, FIELD(partitions.limits.requests_per_second), 0, UINT32_MAX,
     .notes = "A pipeline counts as one request, and so does each KiB of commands and replies."},
    {"data-node", NULL, NULL,
     "Hold partitions without being a member, so that a cluster can exceed 15 nodes. --peers lists "
     "this node and some members. skein cluster attach admits it.",
     skein_option_switch, FIELD(partitions.is_data_node)},
};

static const struct skein_option process_rows[] = {
    {"shards", "N", "0",
     "The number of threads that serve. 0 means one for each core that the process may use. They "
     "share the busy client connections and the partitions. It may change at any restart.",
     skein_option_number, FIELD(shard_count), 0, 256,
     .notes = "Each partition runs on one shard, so writes use all cores only with --partitions. "
              "With 0, connections are spread over the shards only while one core is not enough "
              "for the process."},
    {"io-properties", "FILE", NULL,
     "A file from skein iotune. Disk I/O is limited to the measured capacity and divided among "
     "scheduling groups by their shares. By default disk I/O is not limited.",
     skein_option_text, FIELD(io_properties), .max = 4096},
    {"backend", "NAME", "auto",
     "auto, io_uring, epoll or poll. auto uses io_uring, and falls back to epoll with a log "
     "message if the kernel refuses it.",
     parse_backend, FIELD(backend.kind),
     .notes = "Seccomp and kernel.io_uring_disabled are the usual causes."},
    {"gather-us", "US", "40",
     "With io_uring and many busy clients, wait up to this long to batch their commands. This "
     "saves wake-ups and adds at most this much latency. 0 disables it.",
     parse_gather, FIELD(backend.gather_ns), 0, 1000, 1000,
     .notes = "It applies when at least eight clients are busy."},
};

_Static_assert(BASE_COUNT_OF(common_rows) + BASE_COUNT_OF(partition_rows) +
                       BASE_COUNT_OF(process_rows) + BASE_COUNT_OF(table_rows) +
                       BASE_COUNT_OF(password_rows) + BASE_COUNT_OF(port_rows) +
                       BASE_COUNT_OF(messaging_rows) + BASE_COUNT_OF(signal_rows) +
                       BASE_COUNT_OF(typed_rows) + BASE_COUNT_OF(outbox_rows) <=
                   NODE_ROW_COUNT_MAX,
               "callers reserve this many");

/* This preset runs a single node without any further flags. */
static const struct skein_setting development[] = {
    {"node", "1"},           {"peers", "1=127.0.0.1:7101"}, {"data", "skein-node-1"},
    {"segment-bytes", "8M"}, {"log-level", "debug"},
};

/* This preset has quick elections and small files, so that a short test reaches checkpoints and
 * snapshots. */
static const struct skein_setting testing[] = {
    {"tick-ms", "20"},          {"segment-bytes", "1M"}, {"checkpoint-log-bytes", "1M"},
    {"keep-log-bytes", "256K"}, {"scrub-hours", "0"},    {"shutdown-timeout-ms", "1000"},
};

/* This preset makes elections tolerate short pauses, keeps recent checkpoints as backups, and
 * limits the bandwidth of snapshots. */
static const struct skein_setting production[] = {
    {"election-ticks", "20"},  {"checkpoint-interval-ms", "1h"},      {"checkpoints-kept", "3"},
    {"keep-log-bytes", "64M"}, {"snapshot-bytes-per-second", "100M"},
};

/* This preset reduces traffic for nodes on home connections and laptops. It sets only the timing
 * options, which a joining node inherits through its ticket. */
static const struct skein_setting distant[] = {{"tick-ms", "1000"}, {"election-ticks", "3"}};

static const struct skein_preset presets[] = {
    {"development", development, BASE_COUNT_OF(development)},
    {"testing", testing, BASE_COUNT_OF(testing)},
    {"production", production, BASE_COUNT_OF(production)},
    {"distant", distant, BASE_COUNT_OF(distant)},
};

static size_t
add_rows(struct skein_option *out_rows, const struct skein_option *rows, size_t count,
         size_t offset)
{
    for (size_t i = 0; i < count; i++) {
        out_rows[i] = rows[i];
        out_rows[i].field_offset += offset;
    }
    return count;
}

struct skein_config_schema
node_schema(struct skein_option *out_rows, unsigned sets, const struct skein_option *own_rows,
            size_t own_count, size_t own_offset)
{
    size_t count = add_rows(out_rows, common_rows, BASE_COUNT_OF(common_rows), 0);
    if (sets & NODE_ROWS_PARTITIONS)
        count += add_rows(out_rows + count, partition_rows, BASE_COUNT_OF(partition_rows), 0);
    if (sets & NODE_ROWS_TABLE)
        count += add_rows(out_rows + count, table_rows, BASE_COUNT_OF(table_rows), 0);
    if (sets & NODE_ROWS_TYPED)
        count += add_rows(out_rows + count, typed_rows, BASE_COUNT_OF(typed_rows), 0);
    if (sets & NODE_ROWS_OUTBOX)
        count += add_rows(out_rows + count, outbox_rows, BASE_COUNT_OF(outbox_rows), 0);
    if (sets & NODE_ROWS_PASSWORD)
        count += add_rows(out_rows + count, password_rows, BASE_COUNT_OF(password_rows), 0);
    if (sets & NODE_ROWS_PROCESS)
        count += add_rows(out_rows + count, process_rows, BASE_COUNT_OF(process_rows), 0);
    if (sets & NODE_ROWS_PORTS)
        count += add_rows(out_rows + count, port_rows, BASE_COUNT_OF(port_rows), 0);
    if (sets & NODE_ROWS_MESSAGING)
        count += add_rows(out_rows + count, messaging_rows, BASE_COUNT_OF(messaging_rows), 0);
    if ((sets & NODE_ROWS_PORTS) && (sets & NODE_ROWS_PROCESS))
        count += add_rows(out_rows + count, signal_rows, BASE_COUNT_OF(signal_rows), 0);
    count += add_rows(out_rows + count, own_rows, own_count, own_offset);
    return (struct skein_config_schema){.options = out_rows,
                                        .option_count = count,
                                        .presets = presets,
                                        .preset_count = BASE_COUNT_OF(presets),
                                        .check = node_settings_complain};
}
