/* SPDX-License-Identifier: Apache-2.0 */
#include "app/serve_config.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "app/serve_access.h"
#include "core/process/limits.h"
#include "kv/route.h"
#include "kv/server/pubsub.h"
#include "net/addr.h"
#include "replica/options.h"
#include "skein/error.h"

#define MS ((uint64_t)1000000)
#define KIB ((uint64_t)1 << 10)
#define MIB ((uint64_t)1 << 20)
#define GIB ((uint64_t)1 << 30)
/* The largest value in one command, which must fit a log entry. */
#define SET_VALUE_BYTES_MAX (62 * MIB)
#define FIELD(member) FLAGS_FIELD(struct serve_config, member)

static int
parse_value_limit(const struct flags_row *row, const char *text, void *field, char out_why[256])
{
    struct serve_config *config =
        BASE_CONTAINER_OF(field, struct serve_config, node.limits.value_bytes_max);
    config->has_value_limit = text != row->fallback;
    return flags_parse_bytes(row, text, field, out_why);
}

static int
parse_slowlog(const struct flags_row *row, const char *text, void *field, char out_why[256])
{
    if (strcmp(text, "-1") != 0)
        return flags_parse_number(row, text, field, out_why);
    *(uint64_t *)field = UINT64_MAX;
    return 0;
}

static int
parse_policy(const struct flags_row *row, const char *text, void *field, char out_why[256])
{
    for (enum kv_evict_policy policy = 0; policy < KV_EVICT_POLICY_COUNT; policy++) {
        if (strcasecmp(text, kv_evict_policy_name(policy)) == 0) {
            *(enum kv_evict_policy *)field = policy;
            return 0;
        }
    }
    snprintf(out_why, 256,
             "one of noeviction, allkeys-lru, allkeys-lfu, allkeys-random, volatile-lru, "
             "volatile-lfu, volatile-random, volatile-ttl");
    return -SKEIN_EINVALID;
}

int
serve_parse_redis_mode(const struct flags_row *row, const char *text, void *field,
                       char out_why[256])
{
    static const char *const names[] = {[KV_REDIS_BOTH] = "both",
                                        [KV_REDIS_STANDALONE] = "standalone",
                                        [KV_REDIS_CLUSTER] = "cluster"};
    for (size_t i = 0; i < BASE_COUNT_OF(names); i++) {
        if (strcmp(text, names[i]) == 0) {
            *(enum kv_redis_mode *)field = (enum kv_redis_mode)i;
            return 0;
        }
    }
    snprintf(out_why, 256, "standalone, cluster or both");
    return -SKEIN_EINVALID;
}

static int
parse_events(const struct flags_row *row, const char *text, void *field, char out_why[256])
{
    if (kv_events_parse((struct kv_arg){(const uint8_t *)text, strlen(text)}, field))
        return 0;
    snprintf(out_why, 256, "some of the letters %s", KV_EVENTS_LETTERS);
    return -SKEIN_EINVALID;
}

static const struct flags_row rows[] = {
    {"config", "FILE", NULL,
     "Read options from a TOML, YAML or JSON file, whose keys are the names of these flags. Flags "
     "and variables override it. On SIGHUP the node reads it again and applies the reloadable "
     "options.",
     skein_option_file, FIELD(file)},
    {"preset", "NAME", NULL,
     "Start from the defaults for development, testing or production. skein config show --preset "
     "NAME lists them.",
     skein_option_preset, FIELD(preset)},
    {"node", "N", NULL, "This node's number, as listed in --peers.", flags_parse_number,
     FIELD(node.replica.node), 1, 65535},
    {"peers", "LIST", NULL,
     "All nodes of the cluster, including this one, as number=address:port separated by commas. "
     "Use the same list on every node. This node listens for peers at its own entry. A host name "
     "is resolved again for every connection attempt. A node that is added later (skein cluster "
     "add) lists "
     "itself and the current members; after a membership change, the cluster's own list overrides "
     "this one.",
     serve_parse_peers, FIELD(peers),
     .notes = "A cluster has at most 15 nodes. With --key, an entry is number=KEY@address:port."},
    {"peer-listen", "ADDR:PORT", NULL,
     "The address on which this node listens for peers, if it differs from its entry in --peers, "
     "as behind NAT or in a container.",
     serve_parse_peer_listen, FIELD(peer_listen)},
    {"join", NULL, NULL,
     "With an empty data directory, wait to be admitted (skein cluster add) and never bootstrap a "
     "new cluster. Use it for nodes that are added later.",
     flags_parse_switch, FIELD(node.replica.join)},
    {"data", "DIR", NULL,
     "The data directory, used by one process at a time. It is created if its parent exists.",
     flags_parse_text, FIELD(node.replica.data_dir)},
    {"key", "FILE", NULL,
     "This node's private key (skein key new). With it, traffic between nodes is encrypted and "
     "authenticated, and --peers names each node's public key: number=KEY@address:port.",
     flags_parse_text, FIELD(keys.key_path), .max = 4096},
    {"previous-key", "FILE", NULL,
     "The key that --key replaces. Give it until skein cluster members shows the new key.",
     flags_parse_text, FIELD(keys.previous_path), .max = 4096},
    {"peer-transport", "NAME", NULL,
     "How a node with a key dials its peers: quic (the default), or tls over TCP for networks that "
     "block UDP. It accepts both.",
     serve_parse_transport, FIELD(keys.transport)},
    {"migrate-to-keys", NULL, NULL,
     "Also talk plaintext, until every member has been restarted with its key. For moving a "
     "running cluster to keys without an outage.",
     flags_parse_switch, FIELD(keys.migrate),
     .notes = "After that the flag has no effect on those members."},
    {"ticket", "TICKET", NULL,
     "Join a cluster with a ticket from skein cluster invite, and give it again at every start. It "
     "replaces --node, --peers, --cluster, --groups and --join. The defaults become --data "
     "skein-node-N, a key in that directory, and port 7000+N for clients.",
     flags_parse_text, FIELD(keys.ticket_text), .secret = true,
     .notes = "If the leader refuses the ticket, the node says why and exits with 1. Once the node "
              "has joined, an expired ticket still works."},
    {"ticket-file", "FILE", NULL,
     "Read the ticket from a file, which keeps it out of the process list.", flags_parse_text,
     FIELD(keys.ticket_path), .max = 4096},
    SERVE_CLUSTER_ROWS,
    {"refuse-damaged", NULL, NULL,
     "Refuse to start if the data directory has corruption that peers cannot repair in place. By "
     "default, if there are other voters, the node quarantines its state as *.damaged (delete "
     "those files later) and rejoins as a new replica.",
     flags_parse_switch, FIELD(node.replica.refuse_damaged),
     .notes = "It does so only once, until you delete those files."},
    {"store", "NAME", "memory",
     "Where the keys are kept: memory (with checkpoints on disk), or lmdb for data larger than "
     "memory. It is fixed when the data directory is created, and may differ between nodes.",
     serve_parse_store, FIELD(node.store),
     .notes = "With memory, every byte of the checkpoints on disk has a checksum. With lmdb, keys "
              "and values have checksums, but LMDB's own pages do not. To change the store, empty "
              "the directory and let the node get its state from the others."},
    {"groups", "N", "1",
     "The number of Raft groups, over which keys are partitioned by Redis Cluster slot. Each group "
     "has its own leader and order of writes, but all share one shard and are on every node. It "
     "must be the same on every node, and is fixed when "
     "the data directory is created.",
     flags_parse_number, FIELD(node.replica.group_count), 1, KV_GROUPS_MAX},
    {"shards", "N", "0",
     "The number of threads that serve. 0 means one for each core that the process may use. They "
     "share the busy client connections and the partitions. It may change at any restart.",
     flags_parse_number, FIELD(shard_count), 0, 256,
     .notes = "Each partition runs on one shard, so writes use all cores only with --partitions. "
              "Give --shards 1 to nodes that share a machine."},
    {"partitions", "N", "0",
     "Split the keys into at least this many partitions, which spread over the shards and nodes. "
     "Commands whose keys are in several partitions then mostly fail with CROSSSLOT.",
     flags_parse_number, FIELD(node.partitions.policy.partition_count), 0,
     SKEIN_PARTITION_COUNT_MAX,
     .notes = "This flag, --replicas and --read-replicas only create a cluster's first partition "
              "map. After that, skein cluster rebalance changes the numbers."},
    {"replicas", "R", "0",
     "Keep each partition on this many nodes, and rebalance when nodes join. 0 means every node, "
     "and "
     "at most 7 once there are partitions.",
     flags_parse_number, FIELD(node.partitions.policy.replica_count), 0,
     SKEIN_PARTITION_REPLICAS_MAX},
    {"read-replicas", "N", "0",
     "Keep this many further copies of each partition. They do not vote, and serve follower and "
     "stale reads.",
     flags_parse_number, FIELD(node.partitions.policy.read_replica_count), 0,
     SKEIN_PARTITION_READ_REPLICAS_MAX},
    {"data-node", NULL, NULL,
     "Hold partitions without being a member, so that a cluster can exceed 15 nodes. --peers lists "
     "this node and some members. skein cluster attach admits it.",
     flags_parse_switch, FIELD(node.partitions.is_data_node)},
    {"redirect", NULL, NULL,
     "With partitions, behave like Redis Cluster: reply MOVED or ASK for keys that another node "
     "leads, and let DBSIZE, KEYS and SCAN cover only what this node leads.",
     flags_parse_switch, FIELD(node.partitions.redirects),
     .notes = "Without it, a client can ask for this with CLIENT CAPA redirect."},
    {"redis-mode", "MODE", "both",
     "What kind of Redis server clients find: standalone, cluster or both. Give standalone unless "
     "your clients are cluster clients, because those that detect the mode refuse commands with "
     "several keys on a cluster.",
     serve_parse_redis_mode, FIELD(node.redis_mode),
     .notes =
         "With both, a node says that it is standalone, but also reports cluster_enabled:1 and "
         "answers CLUSTER. With standalone it refuses CLUSTER."},
    {"sentinel-names", "NAMES", "mymaster",
     "The names that SENTINEL MASTERS lists beside that of --cluster, separated by commas.",
     flags_parse_text, FIELD(node.sentinel_names), .max = 1024},
    {"listen", "ADDR:PORT", "127.0.0.1:7001", "The address for clients. Port 0 picks a free port.",
     serve_parse_listen, FIELD(node.listen)},
    {"advertise", "ADDR:PORT", NULL,
     "The address or host name reported to clients when this node leads (SKEIN LEADER, and "
     "leader_addr in "
     "INFO), if it differs from --listen.",
     serve_parse_advertise, FIELD(node.advertise),
     .notes = "A node that listens on a wildcard address is not reported unless it has this flag. "
              "With several Raft groups there is no single leader, and SKEIN LEADER returns nil."},
    {"priority", "N", "4",
     "Leadership priority, 0 to 4. The available voter with the highest priority becomes leader: "
     "the others start elections later, and transfer leadership to it once it has caught up.",
     serve_parse_priority, FIELD(node.replica.election_rank), 0, REPLICA_RANK_MAX,
     .notes = "Each step below 4 delays a node's candidacy by two election timeouts. A node of low "
              "priority still votes, and leads if no other node can."},
    {"balance-load", "N", "100",
     "With several Raft groups, move a group's leadership to a less busy node if that saves the "
     "busiest node at least N requests per second. 0 disables balancing.",
     flags_parse_number, FIELD(node.replica.balance_load), 0, 1000000000,
     .notes = "Each KiB of a command and its reply counts as one more request. Groups move one at "
              "a time, only between nodes of equal priority, and not away from the node whose "
              "clients send most of their writes. See load and leaders_moved in "
              "skein-status(1)."},
    {"cluster", "NAME", "skein",
     "The cluster's name. A data directory or peer with another name is refused.", flags_parse_text,
     FIELD(node.replica.cluster_name), .max = 64},
    {"allow-plaintext", NULL, NULL,
     "Allow addresses other than loopback although traffic is neither encrypted nor authenticated. "
     "Use it only on a trusted network.",
     flags_parse_switch, FIELD(allow_plaintext)},
    SERVE_ACCESS_ROWS,
    {"key-bytes-max", "BYTES", "64K", "The longest key that this node's clients may use.",
     flags_parse_bytes, FIELD(node.limits.key_bytes_max), 1, 64 * KIB},
    {"value-bytes-max", "BYTES", "511M",
     "The longest value that this node's clients may write. --command-bytes-max and "
     "--query-bytes-max follow it up to 62M, unless they are set. If they are set lower, they "
     "lower the default, and so does a memory limit, to a sixteenth of it but not below 16M.",
     parse_value_limit, FIELD(node.limits.value_bytes_max), 1, 511 * MIB,
     .notes = "Range: 1 to 511M. A string above 62M is written and read in parts, as with SETBIT, "
              "APPEND and GETRANGE."},
    {"reply-bytes-max", "BYTES", "64M",
     "The longest reply to this node's clients; a longer one becomes an error.", flags_parse_bytes,
     FIELD(node.limits.reply_bytes_max), KIB, GIB, .live = true},
    {"command-timeout-ms", "MS", "5000",
     "How long a command waits for a leader and for its outcome.", flags_parse_number,
     FIELD(node.command_timeout_ns), 1, 3600000, MS, .live = true},
    {"shutdown-timeout-ms", "MS", "5000",
     "How long a graceful shutdown waits for commands in flight and for a new leader.",
     flags_parse_number, FIELD(node.shutdown_timeout_ns), 1, 3600000, MS, .live = true},
    {"maxmemory", "BYTES", "auto",
     "Refuse writes that add data, with OOM, while the keys take this much memory. auto is at "
     "most half of the cgroup's or the process's memory limit, if there is one. 0 means no limit.",
     serve_parse_limit, FIELD(node.resources.maxmemory_bytes), 0, (GIB << 20), .live = true},
    {"maxmemory-policy", "NAME", "noeviction",
     "Which keys to evict near --maxmemory: noeviction, allkeys-lru, allkeys-lfu, allkeys-random, "
     "volatile-lru, volatile-lfu, volatile-random or volatile-ttl.",
     parse_policy, FIELD(node.resources.policy), .live = true,
     .notes = "The volatile policies evict only keys that have an expiry. Give every node the same "
              "policy and limit."},
    {"disk-reserve-bytes", "BYTES", "auto",
     "Refuse writes that add data, with NOSPACE, while less than this would be free on the disk "
     "after the next checkpoint. auto is one log segment and 16M. 0 disables the check.",
     serve_parse_limit, FIELD(node.resources.disk_reserve_bytes), 0, (GIB << 20), .live = true},
    {"notify-keyspace-events", "LETTERS", NULL,
     "The keyspace notifications that this node sends to its subscribers, in Redis' letters, such "
     "as KEA. By default there are none.",
     parse_events, FIELD(node.event_mask), .live = true},
    {"clients-max", "N", "10000", "The most client connections; further ones get an error.",
     flags_parse_number, FIELD(node.client_count_max), 1, 1000000, .live = true},
    {"keepalive-ms", "MS", "60000",
     "Close a client connection whose host has not answered TCP keepalive probes or data for this "
     "long. Idle clients are not affected. 0 disables it.",
     flags_parse_number, FIELD(node.keepalive_ns), 0, 3600000, MS, .live = true},
    {"client-idle-seconds", "SECONDS", "0",
     "Close a client connection that has sent nothing for this long, unless it is subscribed or "
     "blocked. 0 disables it.",
     flags_parse_number, FIELD(node.idle_ns), 0, INT32_MAX, 1000 * MS, .live = true},
    {"query-bytes-max", "BYTES", "32M",
     "The most unparsed input of one client; a client that exceeds it is disconnected.",
     flags_parse_bytes, FIELD(node.query_bytes_max), KIB, GIB},
    REPLICA_OPTION_ROWS(struct serve_config, node.replica.),
    {"scrub-hours", "HOURS", "24",
     "Re-read and verify the log and the checkpoint once in this period, and repair corruption by "
     "writing a new checkpoint. 0 disables scrubbing.",
     flags_parse_number, FIELD(node.replica.scrub_period_ns), 0, 8760, 3600 * 1000 * MS,
     .notes = "Corruption is logged as an error and counted in the metrics."},
    {"metrics", "ADDR:PORT", NULL,
     "Serve metrics over HTTP at /metrics, in the Prometheus format or with ?format=openmetrics, "
     "json, csv or influx. Port 0 picks a free port. By default metrics are not served.",
     serve_parse_metrics, FIELD(metrics)},
    {"slowlog-us", "US", "10000",
     "Add a command to SLOWLOG if it takes this long, including the wait for the disk and the "
     "other nodes. 0 logs every command, and -1 none.",
     parse_slowlog, FIELD(node.slowlog.threshold_ns), 0, 3600000000, 1000, .live = true},
    {"slowlog-entries", "N", "128", "How many entries SLOWLOG keeps.", flags_parse_number,
     FIELD(node.slowlog.entries_max), 0, 10000, .live = true},
    {"latency-monitor-ms", "MS", "0",
     "Record a sample for LATENCY if a command takes this long, measured as for SLOWLOG. 0 "
     "disables it.",
     flags_parse_number, FIELD(node.slowlog.latency_ns), 0, 3600000, MS, .live = true},
    SERVE_ADMIN_ROWS,
    {"io-properties", "FILE", NULL,
     "A file from skein iotune. Disk I/O is limited to the measured capacity and divided among "
     "scheduling groups by their shares. By default disk I/O is not limited.",
     flags_parse_text, FIELD(io_properties), .max = 4096},
    {"log-level", "LEVELS", "info",
     "debug, info, warn, error or off, optionally followed by module=level pairs, as in "
     "info,raft=debug,kv=warn. CONFIG SET loglevel changes it at run time. Logs go to standard "
     "error, at most 100 lines per second for each event.",
     serve_parse_levels, FIELD(log_levels), .live = true,
     .notes = "An event's next line reports how many were suppressed."},
    {"backend", "NAME", "auto",
     "auto, io_uring, epoll or poll. auto uses io_uring, and falls back to epoll with a log "
     "message if the kernel refuses it.",
     serve_parse_backend, FIELD(backend.kind),
     .notes = "Seccomp and kernel.io_uring_disabled are the usual causes."},
    {"gather-us", "US", "40",
     "With io_uring and many busy clients, wait up to this long to batch their commands. This "
     "saves wake-ups and adds at most this much latency. 0 disables it.",
     serve_parse_gather, FIELD(backend.gather_ns), 0, 1000, 1000,
     .notes = "It applies from eight busy clients on."},
};

/* One node that needs no further flag. */
static const struct skein_setting development[] = {
    {"node", "1"},           {"peers", "1=127.0.0.1:7101"}, {"data", "skein-node-1"},
    {"segment-bytes", "8M"}, {"log-level", "debug"},
};

/* Quick elections, and small files, so that a short test reaches checkpoints and snapshots. */
static const struct skein_setting testing[] = {
    {"tick-ms", "20"},          {"segment-bytes", "1M"}, {"checkpoint-log-bytes", "1M"},
    {"keep-log-bytes", "256K"}, {"scrub-hours", "0"},    {"shutdown-timeout-ms", "1000"},
};

/* Elections that tolerate short pauses, recent backups, and snapshots that spare the network. */
static const struct skein_setting production[] = {
    {"election-ticks", "20"},  {"checkpoint-interval-ms", "1h"},      {"checkpoints-kept", "3"},
    {"keep-log-bytes", "64M"}, {"snapshot-bytes-per-second", "100M"},
};

static const struct skein_preset presets[] = {
    {"development", development, BASE_COUNT_OF(development)},
    {"testing", testing, BASE_COUNT_OF(testing)},
    {"production", production, BASE_COUNT_OF(production)},
};

const struct flags_command serve_command = {
    .name = "serve",
    .usage = "--node N --peers LIST --data DIR [OPTION...]",
    .summary = "run one node of a cluster",
    .details = "On SIGTERM or SIGINT the node finishes the commands in flight, transfers\n"
               "leadership and exits with 0; a second signal ends it at once. A node that is\n"
               "removed from its cluster also exits with 0. After a failure it prints the cause\n"
               "and the fix, and exits with 1.\n"
               "\n"
               "One node:     skein serve --node 1 --peers 1=127.0.0.1:7101 --data DIR\n"
               "Three nodes:  skein dev\n"
               "Any machine:  skein serve --discover dns:NAME --expect 3 --secret-file FILE",
    .rows = rows,
    .row_count = BASE_COUNT_OF(rows),
    .schema = {.presets = presets,
               .preset_count = BASE_COUNT_OF(presets),
               .settings_bytes = sizeof(struct serve_config),
               .init = serve_config_init},
};

int
serve_parse_levels(const struct flags_row *row, const char *text, void *field, char out_why[256])
{
    /* Without a level of all, that is info. */
    struct skein_log_levels levels = {.fallback = SKEIN_LOG_INFO};
    int rc = skein_log_levels_parse(&levels, text, out_why);
    if (rc == 0)
        *(struct skein_log_levels *)field = levels;
    return rc;
}

int
serve_parse_metrics(const struct flags_row *row, const char *text, void *field, char out_why[256])
{
    struct serve_metrics *metrics = field;
    metrics->on = true;
    return flags_parse_address(row, text, &metrics->addr, out_why);
}

int
serve_parse_gather(const struct flags_row *row, const char *text, void *field, char out_why[256])
{
    uint64_t *gather_ns = field;
    int rc = flags_parse_number(row, text, field, out_why);
    if (rc == 0 && *gather_ns == 0)
        *gather_ns = SKEIN_GATHER_NEVER;
    return rc;
}

int
serve_parse_advertise(const struct flags_row *row, const char *text, void *field, char out_why[256])
{
    struct kv_node_options *node = BASE_CONTAINER_OF(field, struct kv_node_options, advertise);
    struct replica_peer place = {0};
    char reason[128];
    if (replica_place_parse(text, &place, reason) < 0 ||
        (!place.host[0] && net_addr_is_unspecified(&place.addr))) {
        snprintf(out_why, 256, "an address or host name and a port that clients can connect to");
        return -SKEIN_EINVALID;
    }
    node->advertise = place.addr;
    memcpy(node->advertise_host, place.host, sizeof place.host);
    return 0;
}

int
serve_parse_peer_listen(const struct flags_row *row, const char *text, void *field,
                        char out_why[256])
{
    int rc = flags_parse_address(row, text, field, out_why);
    if (rc < 0 || ((const struct skein_addr *)field)->port != 0)
        return rc;
    snprintf(out_why, 256, "an address with a port from 1 to 65535");
    return -SKEIN_EINVALID;
}

int
serve_parse_limit(const struct flags_row *row, const char *text, void *field, char out_why[256])
{
    if (strcmp(text, "auto") != 0)
        return flags_parse_bytes(row, text, field, out_why);
    *(uint64_t *)field = KV_LIMIT_AUTO;
    return 0;
}

int
serve_parse_priority(const struct flags_row *row, const char *text, void *field, char out_why[256])
{
    uint32_t *rank = field;
    int rc = flags_parse_number(row, text, field, out_why);
    if (rc == 0)
        *rank = REPLICA_RANK_MAX - *rank;
    return rc;
}

int
serve_parse_backend(const struct flags_row *row, const char *text, void *field, char out_why[256])
{
    int rc = skein_backend_kind_parse(text, field);
    if (rc < 0)
        snprintf(out_why, 256, "one of auto, io_uring, epoll, poll");
    return rc;
}

int
serve_parse_store(const struct flags_row *row, const char *text, void *field, char out_why[256])
{
    int rc = kv_store_parse(text, field);
    if (rc < 0)
        snprintf(out_why, 256, "one of memory, lmdb");
    return rc;
}

int
serve_parse_peers(const struct flags_row *row, const char *text, void *field, char out_why[256])
{
    struct serve_config *config = BASE_CONTAINER_OF(field, struct serve_config, peers);
    return serve_names_parse(text, &config->peers, &config->names, out_why);
}

static int
check_plaintext(const struct serve_config *config, char out_why[256])
{
    char text[NET_ADDR_TEXT_BYTES];
    const struct skein_addr *open_addr = NULL;
    bool keyed = (config->keys.key_path || config->keys.ticket.count) && !config->keys.migrate;
    if (config->allow_plaintext || keyed || config->cluster.discover)
        return 0;
    for (uint32_t i = 0; i < config->peers.count && !open_addr; i++) {
        const struct replica_peer *peer = &config->peers.list[i];
        /* The link checks a name whenever it resolves it. */
        bool unresolved = peer->host[0] && net_addr_is_unspecified(&peer->addr);
        if (!unresolved && !net_addr_is_loopback(&peer->addr))
            open_addr = &peer->addr;
    }
    bool is_listen =
        !open_addr && config->peer_listen.port && !net_addr_is_loopback(&config->peer_listen);
    if (is_listen)
        open_addr = &config->peer_listen;
    if (!open_addr)
        return 0;
    snprintf(out_why, 256,
             "%s: %s is not loopback, and nothing is encrypted or authenticated; on a network that "
             "you trust give --allow-plaintext, or use keys (--key)",
             is_listen ? "--peer-listen" : "--peers", net_addr_format(open_addr, text));
    return -SKEIN_EINVALID;
}

static int
check_self(const struct serve_config *config, char out_why[256])
{
    uint32_t node = config->node.replica.node;
    bool listed = node == 0 || config->peers.count == 0;
    for (uint32_t i = 0; i < config->peers.count; i++)
        listed |= config->peers.list[i].node == node;
    if (listed)
        return 0;
    snprintf(out_why, 256, "--node %" PRIu32 " does not stand in --peers", node);
    return -SKEIN_EINVALID;
}

/* What one SET needs beside its key and its value is far below 1 KiB. */
static uint64_t
largest_set_bytes(const struct kv_node_options *node)
{
    uint64_t value_bytes = node->limits.value_bytes_max;
    return node->limits.key_bytes_max + KIB +
           (value_bytes < SET_VALUE_BYTES_MAX ? value_bytes : SET_VALUE_BYTES_MAX);
}

static int
check_room(const struct serve_config *config, const char *flag, uint64_t bytes, char out_why[256])
{
    if (bytes >= largest_set_bytes(&config->node))
        return 0;
    snprintf(out_why, 256,
             "%s: %" PRIu64 " has no room for a key and a value of the permitted sizes; give at "
             "least %" PRIu64 ", or lower --value-bytes-max",
             flag, bytes, largest_set_bytes(&config->node));
    return -SKEIN_EINVALID;
}

static int
check_command_room(const struct serve_config *config, char out_why[256])
{
    return check_room(config, "--command-bytes-max", config->node.replica.command_bytes_max,
                      out_why);
}

static int
check_query_room(const struct serve_config *config, char out_why[256])
{
    return check_room(config, "--query-bytes-max", config->node.query_bytes_max, out_why);
}

static int
check_lease(const struct serve_config *config, char out_why[256])
{
    if (!config->node.replica.lease_drift_ppm || config->node.replica.election_ticks >= 3)
        return 0;
    snprintf(out_why, 256, "--lease-drift-ppm needs --election-ticks of at least 3");
    return -SKEIN_EINVALID;
}

static int
check_partitions(const struct serve_config *config, char out_why[256])
{
    const struct kv_node_options *node = &config->node;
    const char *why = NULL;
    if (config->cluster.zone && strpbrk(config->cluster.zone, " \t\r\n") &&
        !config->cluster.discover)
        why = "--zone: a name without spaces";
    else if (node->partitions.redirects && node->redis_mode == KV_REDIS_STANDALONE)
        why = "--redirect: a standalone server sends no redirections; give --redis-mode cluster";
    else if (!node->partitions.is_data_node)
        return 0;
    else if (config->cluster.discover || serve_keys_has_ticket(&config->keys) ||
             node->replica.witness || node->replica.join || config->admin.has_http)
        why = "--data-node: --discover, --ticket, --witness, --join and --http are for members";
    else if (config->peers.count == 1)
        why = "--data-node: --peers needs this node and at least one member";
    if (why)
        snprintf(out_why, 256, "%s", why);
    return why ? -SKEIN_EINVALID : 0;
}

/* These are independent of each other, so that all their problems can be reported at once. A node
 * with a ticket has no peers yet, and is checked again when the ticket has been read. */
static int (*const checks[])(const struct serve_config *config, char out_why[256]) = {
    serve_cluster_check, serve_keys_check, check_self,         check_command_room,
    check_query_room,    check_lease,      serve_access_check, serve_admin_check,
    check_plaintext,     check_partitions,
};

/* Settings that had room for the earlier default of 1 MiB remain valid. */
static void
fit_value_limit(struct kv_node_options *node, uint64_t room_bytes)
{
    uint64_t rest_bytes = node->limits.key_bytes_max + KIB;
    if (room_bytes < largest_set_bytes(node))
        node->limits.value_bytes_max =
            room_bytes > rest_bytes + MIB ? room_bytes - rest_bytes : MIB;
}

/* A node may hold several copies of a value for a moment. */
static void
fit_to_memory(struct kv_node_options *node)
{
    uint64_t share_bytes = limits_memory() / 16;
    if (share_bytes > 0 && share_bytes < node->limits.value_bytes_max)
        node->limits.value_bytes_max = share_bytes > 16 * MIB ? share_bytes : 16 * MIB;
}

/* Fill the fields that follow from others. */
static void
derive(struct serve_config *config)
{
    struct kv_node_options *node = &config->node, defaults;
    kv_node_options_init(&defaults);
    if (!config->has_value_limit) {
        fit_to_memory(node);
        if (node->replica.command_bytes_max != defaults.replica.command_bytes_max)
            fit_value_limit(node, node->replica.command_bytes_max);
        if (node->query_bytes_max != defaults.query_bytes_max)
            fit_value_limit(node, node->query_bytes_max);
    }
    uint64_t largest = largest_set_bytes(node);
    if (node->replica.command_bytes_max == defaults.replica.command_bytes_max &&
        largest > defaults.replica.command_bytes_max)
        node->replica.command_bytes_max = largest;
    if (node->query_bytes_max == defaults.query_bytes_max && largest > defaults.query_bytes_max)
        node->query_bytes_max = largest;
    node->allow_plaintext = config->allow_plaintext;
    node->metrics = config->metrics.on && !serve_admin_has_metrics(config);
    node->metrics_listen = config->metrics.addr;
    node->replica.peers = config->peers.list;
    node->replica.peer_count = config->peers.count;
}

int
serve_config_check(struct serve_config *config, char out_why[256])
{
    int rc = 0;
    derive(config);
    for (size_t i = 0; i < BASE_COUNT_OF(checks) && rc == 0; i++)
        rc = checks[i](config, out_why);
    return rc;
}

static void
check_all(struct skein_config *sources, void *settings)
{
    char why[256];
    derive(settings);
    for (size_t i = 0; i < BASE_COUNT_OF(checks); i++)
        if (checks[i](settings, why) < 0)
            skein_config_complain(sources, "%s", why);
}

void
serve_config_init(void *settings)
{
    struct serve_config *config = settings;
    config->log_levels.fallback = SKEIN_LOG_INFO;
    kv_node_options_init(&config->node);
}

int
serve_config_load(struct serve_config *out_config, int argc, char **argv)
{
    struct skein_config_schema schema = flags_schema(&serve_command);
    schema.check = check_all;
    memset(out_config, 0, sizeof(*out_config));
    serve_config_init(out_config);
    out_config->node.config = skein_config_open(&schema);
    return skein_config_load(out_config->node.config, argc, argv, out_config, NULL);
}
