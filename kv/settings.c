/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/settings.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/units.h"
#include "config/origin.h"
#include "config/program.h"
#include "core/process/limits.h"
#include "kv/command/budget.h"
#include "kv/command/route.h"
#include "kv/command/version.h"
#include "kv/shortage.h"
#include "net/addr.h"

#define KIB ((uint64_t)1 << 10)
#define MIB ((uint64_t)1 << 20)
#define GIB ((uint64_t)1 << 30)
#define AUTO_COMMAND_BYTES_MIN (16 * MIB)
#define AUTO_QUERY_BYTES_MIN (32 * MIB)
/* The largest value in one command, which must fit a log entry. */
#define SET_VALUE_BYTES_MAX (62 * MIB)
#define FIELD(member) SKEIN_OPTION_FIELD(struct kv_settings, member)

static int
parse_policy(const struct skein_option *row, const char *text, void *field,
             char out_why[SKEIN_WHY_BYTES_MAX])
{
    for (enum kv_evict_policy policy = 0; policy < KV_EVICT_POLICY_COUNT; policy++) {
        if (strcasecmp(text, kv_evict_policy_name(policy)) == 0) {
            *(enum kv_evict_policy *)field = policy;
            return 0;
        }
    }
    snprintf(out_why, SKEIN_WHY_BYTES_MAX,
             "one of noeviction, allkeys-lru, allkeys-lfu, allkeys-random, volatile-lru, "
             "volatile-lfu, volatile-random, volatile-ttl");
    return -SKEIN_EINVALID;
}

int
kv_parse_redis_mode(const struct skein_option *row, const char *text, void *field,
                    char out_why[SKEIN_WHY_BYTES_MAX])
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
    snprintf(out_why, SKEIN_WHY_BYTES_MAX, "standalone, cluster or both");
    return -SKEIN_EINVALID;
}

static int
parse_read_level(const struct skein_option *row, const char *text, void *field,
                 char out_why[SKEIN_WHY_BYTES_MAX])
{
    for (enum replica_level level = REPLICA_LINEARIZABLE; level <= REPLICA_LEASE; level++) {
        if (strcasecmp(text, replica_level_name(level)) == 0) {
            *(enum replica_level *)field = level;
            return 0;
        }
    }
    snprintf(out_why, SKEIN_WHY_BYTES_MAX, "linearizable or lease");
    return -SKEIN_EINVALID;
}

static int
parse_redis_version(const struct skein_option *row, const char *text, void *field,
                    char out_why[SKEIN_WHY_BYTES_MAX])
{
    uint32_t parts[3] = {0};
    size_t count = 0;
    bool valid = true;
    for (const char *at = text; valid && (count == 0 || *at);) {
        at += count > 0 && *at == '.';
        size_t digits = strspn(at, "0123456789");
        valid = count < 3 && digits >= 1 && digits <= 3;
        for (; valid && digits > 0; digits--)
            parts[count] = parts[count] * 10 + (uint32_t)(*at++ - '0');
        valid = valid && parts[count++] <= UINT8_MAX;
    }
    if (valid && count >= 2 && parts[0] > 0) {
        *(uint32_t *)field = parts[0] << 16 | parts[1] << 8 | parts[2];
        return 0;
    }
    snprintf(out_why, SKEIN_WHY_BYTES_MAX, "a version such as 8.8.0");
    return -SKEIN_EINVALID;
}

static int
parse_events(const struct skein_option *row, const char *text, void *field,
             char out_why[SKEIN_WHY_BYTES_MAX])
{
    if (kv_events_parse((struct kv_arg){(const uint8_t *)text, strlen(text)}, field))
        return 0;
    snprintf(out_why, SKEIN_WHY_BYTES_MAX, "some of the letters %s", KV_EVENTS_LETTERS);
    return -SKEIN_EINVALID;
}

/* The value "auto" leaves the field at 0, which derive() replaces. */
static int
parse_room(const struct skein_option *row, const char *text, void *field,
           char out_why[SKEIN_WHY_BYTES_MAX])
{
    if (strcmp(text, "auto") != 0)
        return skein_option_bytes(row, text, field, out_why);
    *(uint64_t *)field = 0;
    return 0;
}

static int
parse_limit(const struct skein_option *row, const char *text, void *field,
            char out_why[SKEIN_WHY_BYTES_MAX])
{
    if (strcmp(text, "auto") != 0)
        return skein_option_bytes(row, text, field, out_why);
    *(uint64_t *)field = KV_LIMIT_AUTO;
    return 0;
}

static int
parse_tls_listen(const struct skein_option *row, const char *text, void *field,
                 char out_why[SKEIN_WHY_BYTES_MAX])
{
    BASE_CONTAINER_OF(field, struct kv_settings, store.server.access.tls_listen)->has_tls_port =
        true;
    return skein_option_address(row, text, field, out_why);
}

int
kv_parse_store(const struct skein_option *row, const char *text, void *field,
               char out_why[SKEIN_WHY_BYTES_MAX])
{
    int rc = kv_store_parse(text, field);
    if (rc < 0)
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "one of memory, lmdb");
    return rc;
}

static const struct skein_option rows[] = {
    {"store", "NAME", "memory",
     "Where the keys are kept: memory (with checkpoints on disk), or lmdb for data larger than "
     "memory. It is fixed when the data directory is created, and may differ between nodes.",
     kv_parse_store, FIELD(store.store),
     .notes = "With memory, every byte of the checkpoints on disk has a checksum. With lmdb, keys "
              "and values have checksums, but LMDB's own pages do not. To change the store, empty "
              "the directory and let the node get its state from the others."},
    {"groups", "N", "1",
     "The number of Raft groups, over which keys are partitioned by Redis Cluster slot. Each group "
     "has its own leader and order of writes, but all share one shard and are on every node. It "
     "must be the same on every node, and is fixed when "
     "the data directory is created.",
     skein_option_number, FIELD(node.replica.group_count), 1, KV_GROUPS_MAX},
    {"redirect", NULL, NULL,
     "With partitions, behave like Redis Cluster: reply MOVED or ASK for keys that another node "
     "leads, and let DBSIZE, KEYS and SCAN cover only what this node leads.",
     skein_option_switch, FIELD(store.server.redirects),
     .notes = "It makes both the default of --redis-mode. Without this flag, a single client can "
              "ask for redirections with CLIENT CAPA redirect, unless the mode is standalone."},
    {"following", NULL, NULL,
     "Refuse the writes of all clients except skein follow, which sets this option for the whole "
     "cluster until its cut-over.",
     skein_option_switch, FIELD(store.server.is_following), .live = true},
    {"unordered-pipelines", NULL, NULL,
     "Let pipelined commands for different partitions overtake each other, which is faster.",
     skein_option_switch, FIELD(store.server.reorders_pipelines),
     .notes = "A command then waits for the earlier writes only if it can wake a blocked client, "
              "so another client may see a later write before an earlier one."},
    {"ordered-pipelines", NULL, NULL, "Keep the order of pipelined commands, which is the default.",
     skein_option_switch, FIELD(insists_on_order), .notes = "It overrides --unordered-pipelines."},
    {"read-level", "LEVEL", "linearizable",
     "The read level of clients that choose none: linearizable or lease. With lease, the leader "
     "answers without asking a majority, which needs --lease-drift-ppm.",
     parse_read_level, FIELD(store.server.read_level), .live = true,
     .notes = "Set it with skein cluster set, which checks that all nodes have the same timing. "
              "Lease reads can be stale if a virtual machine is paused or migrated."},
    {"redis-mode", "MODE", "standalone",
     "What kind of Redis server clients see: standalone, cluster or both. Give cluster if your "
     "clients are cluster clients.",
     kv_parse_redis_mode, FIELD(store.server.redis_mode),
     .notes =
         "With standalone, all nodes act as one server and refuse CLUSTER. In the other modes, "
         "commands such as CLIENT KILL and CONFIG SET cover one node. With both, a node says "
         "that it is standalone, but also reports cluster_enabled:1 and answers CLUSTER."},
    {"redis-version", "VERSION", KV_REDIS_VERSION,
     "The version of Redis that INFO and HELLO report. Raise it, up to 8.8.0, for libraries that "
     "use "
     "newer commands only if the version has them.",
     parse_redis_version, FIELD(store.server.redis_version),
     .notes =
         "Every command works whatever the version. From 8.8.0 on, XINFO STREAM has fields that "
         "older client libraries refuse. Give every node the same version."},
    {"sentinel-names", "NAMES", "mymaster",
     "Further master names for SENTINEL MASTERS to list, separated by commas. The name in "
     "--cluster is always listed.",
     skein_option_text, FIELD(store.server.sentinel_names), .max = 1024},
    {"balance-load", "N", "100",
     "With several Raft groups, move a group's leadership to a less busy node if that saves the "
     "busiest node at least N requests per second. 0 disables balancing.",
     skein_option_number, FIELD(node.replica.balance_load), 0, 1000000000,
     .notes = "Each KiB of a command and its reply counts as one more request. Groups move one at "
              "a time, only between nodes of equal priority, and not away from the node whose "
              "clients send most of their writes. See load and leaders_moved in "
              "skein-status(1)."},
    {"requirepass", "PASSWORD", NULL,
     "Clients must authenticate. This is the password of the user \"default\", an admin. "
     "Other local users can see command lines, so prefer --requirepass-file.",
     skein_option_text, FIELD(store.server.access.password), .secret = true, .protects = true},
    {"requirepass-file", "FILE", NULL,
     "Read --requirepass from a file of one line; white space around it is ignored. "
     "Changes apply without a restart.",
     skein_option_text, FIELD(store.server.access.password_file), .protects = true},
    {"users-file", "FILE", NULL,
     "Clients must authenticate as a user in this file. Each line is NAME, then read-only, "
     "read-write or admin, then the password or sha256:HEX. Lines that begin with # are "
     "comments. Changes apply without a restart.",
     skein_option_text, FIELD(store.server.access.users_file), .protects = true},
    {"tls-listen", "ADDR:PORT", NULL,
     "Also accept clients with TLS here. Needs --tls-cert and --tls-key.", parse_tls_listen,
     FIELD(store.server.access.tls_listen), .protects = true},
    {"tls-only", NULL, NULL, "Do not open the plaintext port of --listen.", skein_option_switch,
     FIELD(store.server.access.tls_only), .protects = true},
    {"tls-cert", "FILE", NULL,
     "The certificate of the TLS port, then its intermediates, as PEM. Changes to the TLS "
     "files apply without a restart.",
     skein_option_text, FIELD(store.server.access.tls_certificate_file), .protects = true},
    {"tls-key", "FILE", NULL, "The unencrypted private key of --tls-cert.", skein_option_text,
     FIELD(store.server.access.tls_key_file), .protects = true},
    {"tls-client-ca", "FILE", NULL,
     "TLS clients must present a certificate from one of these authorities.", skein_option_text,
     FIELD(store.server.access.tls_client_ca_file), .protects = true},
    {"tls-crl", "FILE", NULL, "Revocation lists of the authorities in --tls-client-ca.",
     skein_option_text, FIELD(store.server.access.tls_crl_file), .protects = true},
    {"key-bytes-max", "BYTES", "64K", "The longest key that this node's clients may use.",
     skein_option_bytes, FIELD(store.server.limits.key_bytes_max), 1, 64 * KIB},
    {"value-bytes-max", "BYTES", "511M",
     "The longest value that this node's clients may write. --command-bytes-max and "
     "--query-bytes-max grow with it up to 62M, unless they are set. Setting them lower also "
     "lowers this default. Under a memory limit, the default is at most a sixteenth of that limit, "
     "but not below 16M.",
     skein_option_bytes, FIELD(store.server.limits.value_bytes_max), 1, 511 * MIB,
     .notes = "Range: 1 to 511M. A string above 62M is written and read in parts, as with SETBIT, "
              "APPEND and GETRANGE."},
    {"reply-bytes-max", "BYTES", "64M",
     "The longest reply to this node's clients; a longer one becomes an error. A memory limit "
     "lowers the default to a fifteenth of that limit, but not below the longest value.",
     skein_option_bytes, FIELD(store.server.limits.reply_bytes_max), KIB, GIB, .live = true},
    {"maxmemory", "BYTES", "auto",
     "Refuse writes that add data, with OOM, while the keys take this much memory. auto is at "
     "most half of the cgroup's or the process's memory limit, if there is one, and follows its "
     "changes. 0 means no limit.",
     parse_limit, FIELD(store.resources.maxmemory_bytes), 0, (GIB << 20), .live = true},
    {"maxmemory-policy", "NAME", "noeviction",
     "Which keys to evict near --maxmemory: noeviction, allkeys-lru, allkeys-lfu, allkeys-random, "
     "volatile-lru, volatile-lfu, volatile-random or volatile-ttl.",
     parse_policy, FIELD(store.resources.policy), .live = true,
     .notes = "The volatile policies evict only keys that have an expiry. Give every node the same "
              "policy and limit."},
    {"disk-reserve-bytes", "BYTES", "auto",
     "Refuse writes that add data, with NOSPACE, while less than this would be free on the disk "
     "after the next checkpoint. auto is one log segment and 16M. 0 disables the check.",
     parse_limit, FIELD(store.resources.disk_reserve_bytes), 0, (GIB << 20), .live = true},
    {"notify-keyspace-events", "LETTERS", NULL,
     "The keyspace notifications that this node sends to its subscribers, in Redis' letters, such "
     "as KEA. By default there are none.",
     parse_events, FIELD(store.server.event_mask), .live = true},
    {"clients-max", "N", "10000",
     "The maximum number of client connections; further ones get an error.", skein_option_number,
     FIELD(store.server.client_count_max), 1, 1000000, .live = true},
    {"keepalive-ms", "MS", "60000",
     "Close a client connection whose host has not answered TCP keepalive probes or data for this "
     "long. Idle clients are not affected. 0 disables it.",
     skein_option_number, FIELD(store.server.keepalive_ns), 0, 3600000, MS_NS, .live = true},
    {"client-idle-seconds", "SECONDS", "0",
     "Close a client connection that has sent nothing for this long, unless it is subscribed or "
     "blocked. 0 disables it.",
     skein_option_number, FIELD(store.server.idle_ns), 0, INT32_MAX, 1000 * MS_NS, .live = true},
    {"query-bytes-max", "BYTES", "auto",
     "The maximum amount of unparsed input from one client; a client that exceeds it is "
     "disconnected. auto has room for the largest key and value, which is about 62M, and is at "
     "least 32M.",
     parse_room, FIELD(store.server.query_bytes_max), KIB, GIB},
    {"slowlog-us", "US", "10000",
     "Add a command to SLOWLOG if it takes this long, including the wait for the disk and the "
     "other nodes. 0 logs every command, and -1 none.",
     node_parse_slowlog, FIELD(store.server.slowlog.threshold_ns), 0, 3600000000, 1000,
     .live = true},
    {"slowlog-entries", "N", "128", "How many entries SLOWLOG keeps.", skein_option_number,
     FIELD(store.server.slowlog.entries_max), 0, 10000, .live = true},
    {"latency-monitor-ms", "MS", "0",
     "Record a sample for LATENCY if a command takes this long, measured as for SLOWLOG. 0 "
     "disables it.",
     skein_option_number, FIELD(store.server.slowlog.latency_ns), 0, 3600000, MS_NS, .live = true},
};

/* ---- checks ---- */

/* The extra 1 KiB is far more than a SET needs in addition to its key and its value. */
static uint64_t
largest_set_bytes(const struct kv_server_options *server)
{
    uint64_t value_bytes = server->limits.value_bytes_max;
    return server->limits.key_bytes_max + KIB +
           (value_bytes < SET_VALUE_BYTES_MAX ? value_bytes : SET_VALUE_BYTES_MAX);
}

static int
check_room(const struct kv_settings *settings, const char *flag, uint64_t bytes,
           char out_why[SKEIN_WHY_BYTES_MAX])
{
    if (bytes >= largest_set_bytes(&settings->store.server))
        return 0;
    snprintf(out_why, SKEIN_WHY_BYTES_MAX,
             "%s: %" PRIu64
             " is too small for a key and a value of the permitted sizes; give at least %" PRIu64
             ", or lower --value-bytes-max",
             flag, bytes, largest_set_bytes(&settings->store.server));
    return -SKEIN_EINVALID;
}

static int
check_command_room(const struct kv_settings *settings, char out_why[SKEIN_WHY_BYTES_MAX])
{
    return check_room(settings, "--command-bytes-max", settings->node.replica.command_bytes_max,
                      out_why);
}

static int
check_query_room(const struct kv_settings *settings, char out_why[SKEIN_WHY_BYTES_MAX])
{
    return check_room(settings, "--query-bytes-max", settings->store.server.query_bytes_max,
                      out_why);
}

static const char *
contradiction(const struct kv_settings *settings)
{
    const struct kv_access_options *a = &settings->store.server.access;
    if (a->password && a->password_file)
        return "give only one of --requirepass and --requirepass-file";
    if (settings->node.allow_open_node && kv_access_options_need_credentials(a))
        return "--allow-open-node contradicts this node's passwords or certificates; remove it";
    if (settings->has_tls_port && (!a->tls_certificate_file || !a->tls_key_file))
        return "--tls-listen needs --tls-cert and --tls-key";
    if (!settings->has_tls_port &&
        (a->tls_certificate_file || a->tls_key_file || a->tls_only || a->tls_client_ca_file ||
         (settings->node.allow_tls12 && !settings->node.admin.tls_certificate_file)))
        return "the TLS flags need --tls-listen ADDR:PORT";
    if (a->tls_crl_file && !a->tls_client_ca_file)
        return "--tls-crl needs --tls-client-ca";
    return NULL;
}

static int
check_access(const struct kv_settings *settings, char out_why[SKEIN_WHY_BYTES_MAX])
{
    const struct kv_access_options *a = &settings->store.server.access;
    const char *why = contradiction(settings);
    if (why) {
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "%s", why);
        return -SKEIN_EINVALID;
    }
    if (settings->node.allow_unauthenticated)
        return 0;
    bool passwords = a->password || a->password_file || a->users_file;
    if (!passwords && !a->tls_only && !net_addr_is_loopback(&settings->node.listen))
        return node_refuse_open_port("--listen", &settings->node.listen,
                                     "give --requirepass-file, or ", out_why);
    if (!passwords && settings->has_tls_port && !a->tls_client_ca_file &&
        !net_addr_is_loopback(&a->tls_listen))
        return node_refuse_open_port("--tls-listen", &a->tls_listen,
                                     "give --requirepass-file or --tls-client-ca, or ", out_why);
    return 0;
}

static int
check_redirects(const struct kv_settings *settings, char out_why[SKEIN_WHY_BYTES_MAX])
{
    const struct kv_server_options *server = &settings->store.server;
    if (!server->redirects || server->redis_mode != KV_REDIS_STANDALONE)
        return 0;
    snprintf(out_why, SKEIN_WHY_BYTES_MAX,
             "--redirect: a standalone server sends no redirections; give --redis-mode cluster");
    return -SKEIN_EINVALID;
}

static int
check_read_level(const struct kv_settings *settings, char out_why[SKEIN_WHY_BYTES_MAX])
{
    if (settings->store.server.read_level != REPLICA_LEASE ||
        settings->node.replica.lease_drift_ppm)
        return 0;
    snprintf(out_why, SKEIN_WHY_BYTES_MAX,
             "--read-level: leases need a bound on the drift of clocks; start every node with "
             "--lease-drift-ppm");
    return -SKEIN_EINVALID;
}

/* Lowers the value limit to fit @room_bytes, but not below the earlier default of 1 MiB.
 * Settings that were large enough for that default remain valid. */
static void
fit_value_limit(struct kv_server_options *server, uint64_t room_bytes)
{
    uint64_t rest_bytes = server->limits.key_bytes_max + KIB;
    if (room_bytes < largest_set_bytes(server))
        server->limits.value_bytes_max =
            room_bytes > rest_bytes + MIB ? room_bytes - rest_bytes : MIB;
}

/* Lowers the limit on a value's size to fit the memory, because a node may briefly hold several
 * copies of a value. */
static void
fit_to_memory(struct kv_server_options *server)
{
    uint64_t share_bytes = limits_memory() / 16;
    if (share_bytes > 0 && share_bytes < server->limits.value_bytes_max)
        server->limits.value_bytes_max = share_bytes > 16 * MIB ? share_bytes : 16 * MIB;
}

static void
fit_reply_limit(struct kv_limits *limits)
{
    uint64_t bytes = kv_budget_bytes(limits_memory(), KV_BUDGET_REPLY);
    if (bytes < limits->value_bytes_max + KIB)
        bytes = limits->value_bytes_max + KIB;
    if (bytes < limits->reply_bytes_max)
        limits->reply_bytes_max = bytes;
}

/* Fill the settings that follow from others. */
static void
derive(const struct skein_config *config, struct kv_settings *settings)
{
    struct kv_server_options *server = &settings->store.server;
    uint64_t *command_bytes = &settings->node.replica.command_bytes_max;
    bool has_command_limit = *command_bytes != 0, has_query_limit = server->query_bytes_max != 0;
    server->reorders_pipelines &= !settings->insists_on_order;
    if (server->redirects && !config_is_given(config, "redis-mode"))
        server->redis_mode = KV_REDIS_BOTH;
    if (!config_is_given(config, "value-bytes-max")) {
        fit_to_memory(server);
        if (has_command_limit)
            fit_value_limit(server, *command_bytes);
        if (has_query_limit)
            fit_value_limit(server, server->query_bytes_max);
    }
    if (!config_is_given(config, "reply-bytes-max"))
        fit_reply_limit(&server->limits);
    uint64_t largest = largest_set_bytes(server);
    if (!has_command_limit)
        *command_bytes = largest > AUTO_COMMAND_BYTES_MIN ? largest : AUTO_COMMAND_BYTES_MIN;
    if (!has_query_limit)
        server->query_bytes_max = largest > AUTO_QUERY_BYTES_MIN ? largest : AUTO_QUERY_BYTES_MIN;
}

static void
complain(struct skein_config *config, void *settings)
{
    static int (*const checks[])(const struct kv_settings *settings,
                                 char out_why[SKEIN_WHY_BYTES_MAX]) = {
        check_command_room, check_query_room, check_access, check_redirects, check_read_level};
    char why[SKEIN_WHY_BYTES_MAX];
    derive(config, settings);
    node_settings_complain(config, settings);
    for (size_t i = 0; i < BASE_COUNT_OF(checks); i++)
        if (checks[i](settings, why) < 0)
            skein_config_complain(config, "%s", why);
}

/* ---- the table ---- */

struct skein_config_schema
kv_settings_schema(struct skein_option out_rows[KV_ROW_COUNT_MAX])
{
    _Static_assert(NODE_ROW_COUNT_MAX + BASE_COUNT_OF(rows) <= KV_ROW_COUNT_MAX, "they all fit");
    struct skein_config_schema schema = node_schema(
        out_rows, NODE_ROWS_PARTITIONS | NODE_ROWS_PROCESS, rows, BASE_COUNT_OF(rows), 0);
    /* Change the default of --command-bytes-max to "auto". The shared row has a fixed default,
     * which other services use. */
    for (struct skein_option *row = out_rows; row < out_rows + schema.option_count; row++) {
        if (strcmp(row->name, "command-bytes-max") != 0)
            continue;
        row->fallback = "auto";
        row->parse = parse_room;
        row->help = "The size of the largest command. auto has room for the largest key and value, "
                    "which is about 62M, and is at least 16M.";
    }
    schema.settings_bytes = sizeof(struct kv_settings);
    schema.check = complain;
    return schema;
}

void
kv_settings_options(const struct kv_settings *settings, struct kv_node_options *out_options)
{
    const struct node_settings *node = &settings->node;
    *out_options = settings->store;
    out_options->replica = node->replica;
    out_options->partitions = node->partitions;
    out_options->listen = node->listen;
    out_options->advertise = node->advertise;
    out_options->command_timeout_ns = node_command_timeout_ns(node);
    out_options->shutdown_timeout_ns = node->shutdown_timeout_ns;
    out_options->allow_plaintext = node->allow_plaintext;
    out_options->route_keys = true;
    out_options->server.access.allow_tls12 = node->allow_tls12;
    out_options->server.access.is_open_node = node->allow_open_node;
    out_options->server.config = node->config;
}

void
kv_settings_note_derived(const struct kv_settings *settings, uint64_t process_bytes_max)
{
    struct replica_options replica = settings->node.replica;
    kv_resources_fit(&(struct kv_resources){.process_bytes_max = process_bytes_max}, &replica);
    const struct {
        const char *name;
        uint64_t value;
    } derived[] = {
        {"value-bytes-max", settings->store.server.limits.value_bytes_max},
        {"reply-bytes-max", settings->store.server.limits.reply_bytes_max},
        {"query-bytes-max", settings->store.server.query_bytes_max},
        {"command-bytes-max", replica.command_bytes_max},
        {"checkpoint-log-bytes", replica.checkpoint_log_bytes},
        {"keep-log-bytes", replica.keep_log_bytes},
        {"catchup-log-bytes", replica.catchup_log_bytes},
        {"pending-bytes-max", replica.pending_bytes_max},
        {"command-timeout-ms", node_command_timeout_ns(&settings->node) / MS_NS},
        {"node", replica.node}, /* a ticket or discovery decides this option and the next */
        {"groups", replica.group_count},
    };
    for (size_t i = 0; i < BASE_COUNT_OF(derived); i++)
        config_note_in_force(settings->node.config, derived[i].name, derived[i].value,
                             SKEIN_CONFIG_DERIVED);
}

void
kv_settings_copy_live(struct kv_server_options *to, const struct kv_server_options *from)
{
    option_copy_live(rows, BASE_COUNT_OF(rows), offsetof(struct kv_settings, store.server), to,
                     from, sizeof *to);
}

void
kv_node_options_init(struct kv_node_options *options)
{
    struct skein_option *all = mem_alloc(KV_ROW_COUNT_MAX * sizeof *all);
    struct kv_settings *settings = mem_zalloc(sizeof *settings);
    option_fill_defaults(all, kv_settings_schema(all).option_count, settings);
    settings->node.replica.command_bytes_max = AUTO_COMMAND_BYTES_MIN;
    settings->store.server.query_bytes_max = AUTO_QUERY_BYTES_MIN;
    kv_settings_options(settings, options);
    mem_free(settings);
    mem_free(all);
    /* Lower the value limit, because the option's own default is safe only in a program that then
     * reduces it to fit its memory limit. */
    options->server.limits.value_bytes_max = 16 * MIB;
}
