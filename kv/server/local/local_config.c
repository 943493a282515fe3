/* SPDX-License-Identifier: Apache-2.0 */
/*
 * CONFIG GET and SET: Redis' settings under Redis' names, and for admins every option
 * of `skein serve` under its own. GET always reports what is true here, also for a setting that SET
 * accepts and ignores. SET may pass Redis' settings on to the other nodes (settings.h).
 */
#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "base/hash/crc32c.h"
#include "kv/command/glob.h"
#include "kv/server/local/settings.h"
#include "kv/server/nodes/fanout.h"
#include "kv/server/pubsub/feed/follower.h"
#include "kv/server/local.h"
#include "kv/server/shortage.h"
#include "obs/log.h"
#include "skein/config.h"

#define VALUE_BYTES SKEIN_LOG_LEVELS_BYTES /* the longest value */
#define CHANGES_MAX 16
#define PATTERNS_MAX 256

/* What one CONFIG SET changes. It is applied only if all of it is valid. */
struct changes {
    struct skein_setting options[CHANGES_MAX];
    char names[CHANGES_MAX][64], values[CHANGES_MAX][VALUE_BYTES];
    size_t option_count;
    uint32_t event_mask;
    uint64_t outbox_bytes_max;
    bool sets_levels;
    struct skein_log_levels levels;
    char why[512];
};

struct setting {
    const char *name;
    const char *value; /* a constant, or the value while there is no such option */
    bool ignored;      /* SET accepts any value, because that is harmless */
    const char *option;
    void (*get)(const struct kv_server *server, char out[VALUE_BYTES]);
    /* Checks @value, and may rewrite it for the option. On failure it sets changes->why. */
    bool (*set)(struct changes *changes, char value[VALUE_BYTES]);
};

#define NUMBER_GETTER(NAME, EXPRESSION)                                           \
    static void get_##NAME(const struct kv_server *server, char out[VALUE_BYTES]) \
    {                                                                             \
        snprintf(out, VALUE_BYTES, "%" PRIu64, (uint64_t)(EXPRESSION));           \
    }
NUMBER_GETTER(query_bytes, server->options.query_bytes_max)
NUMBER_GETTER(clients, kv_server_clients_max(server))
NUMBER_GETTER(port, server->ports.addr.port)
NUMBER_GETTER(memory, server->options.shortage ? server->options.shortage->maxmemory_bytes : 0)
NUMBER_GETTER(keepalive, server->options.keepalive_ns / 1000000000)

static void
get_password(const struct kv_server *server, char out[VALUE_BYTES])
{
    snprintf(out, VALUE_BYTES, "%s", kv_access_is_open(server) ? "" : SKEIN_CONFIG_MASK);
}

static void
get_levels(const struct kv_server *server, char out[VALUE_BYTES])
{
    struct skein_log_levels levels = {.fallback = SKEIN_LOG_OFF};
    (void)skein_log_get_levels(&levels);
    skein_log_levels_text(&levels, out);
}

static bool
set_levels(struct changes *changes, char value[VALUE_BYTES])
{
    static const char *const words[][2] = {
        {"verbose", "debug"}, {"notice", "info"}, {"warning", "warn"}, {"nothing", "off"}};
    const char *text = value;
    char why[SKEIN_WHY_BYTES_MAX];
    for (size_t i = 0; i < BASE_COUNT_OF(words); i++)
        text = strcasecmp(value, words[i][0]) == 0 ? words[i][1] : text;
    (void)skein_log_get_levels(&changes->levels);
    changes->sets_levels = skein_log_levels_parse(&changes->levels, text, why) == 0;
    if (changes->sets_levels)
        skein_log_levels_text(&changes->levels, value);
    else
        snprintf(changes->why, sizeof(changes->why), "argument must be %.400s", why);
    return changes->sets_levels;
}

static void
get_events(const struct kv_server *server, char out[VALUE_BYTES])
{
    kv_events_format(server->pubsub.event_mask, out);
}

static bool
set_events(struct changes *changes, char value[VALUE_BYTES])
{
    snprintf(changes->why, sizeof(changes->why), "Invalid event class character. Use '%s'.",
             KV_EVENTS_LETTERS);
    return kv_events_parse((struct kv_arg){(const uint8_t *)value, strlen(value)},
                           &changes->event_mask);
}

/* Redis' sizes: "1k" is 1000 and "1kb" is 1024. */
static bool
parse_size(const char *text, uint64_t *out_bytes)
{
    static const struct {
        const char *suffix;
        uint64_t bytes;
    } units[] = {{"", 1},        {"b", 1},        {"k", 1000},       {"kb", 1 << 10},
                 {"m", 1000000}, {"mb", 1 << 20}, {"g", 1000000000}, {"gb", 1 << 30}};
    size_t digits = strspn(text, "0123456789");
    int64_t number;
    for (size_t i = 0; i < BASE_COUNT_OF(units); i++)
        if (strcasecmp(text + digits, units[i].suffix) == 0)
            return kv_resp_integer(text, digits, &number) &&
                   !__builtin_mul_overflow((uint64_t)number, units[i].bytes, out_bytes);
    return false;
}

/* Any other text is left to the option's own parser. */
static bool
set_size(struct changes *changes, char value[VALUE_BYTES])
{
    uint64_t bytes;
    if (parse_size(value, &bytes))
        snprintf(value, VALUE_BYTES, "%" PRIu64, bytes);
    return true;
}

static void
get_buffer_limit(const struct kv_server *server, char out[VALUE_BYTES])
{
    snprintf(out, VALUE_BYTES, "normal 0 0 0 slave 0 0 0 pubsub %" PRIu64 " 0 0",
             server->pubsub.outbox_bytes_max);
}

/* "class hard soft seconds ...", of which the hard limit of pubsub counts. */
static bool
set_buffer_limit(struct changes *changes, char value[VALUE_BYTES])
{
    char kind[16], hard[32], soft[32], seconds[32];
    uint64_t bytes = 0;
    int used = 0;
    snprintf(changes->why, sizeof(changes->why),
             "Wrong number of arguments in buffer limit configuration.");
    do {
        if (sscanf(value, "%15s %31s %31s %31s %n", kind, hard, soft, seconds, &used) != 4 ||
            !parse_size(hard, &bytes))
            return false;
        if (strcasecmp(kind, "pubsub") == 0)
            changes->outbox_bytes_max = bytes && bytes < KV_PUBSUB_ALL_OUTBOX_BYTES_MAX
                                            ? bytes
                                            : KV_PUBSUB_ALL_OUTBOX_BYTES_MAX;
        value += used;
    } while (*value);
    return true;
}

static const struct setting settings[] = {
    {"activedefrag", "no", true},
    {"activerehashing", "no", true},
    {"appendfsync", "always", true}, /* every write is durable before it is acknowledged */
    {"appendonly", "yes", true},
    {"busy-reply-threshold", "5000", true},
    {"client-output-buffer-limit", .get = get_buffer_limit, .set = set_buffer_limit},
    {"client-query-buffer-limit", .get = get_query_bytes},
    {"databases", "16"},
    {"dynamic-hz", "no", true},
    {"hash-max-listpack-entries", "128", true},
    {"hash-max-listpack-value", "64", true},
    {"hash-max-ziplist-entries", "128", true},
    {"hash-max-ziplist-value", "64", true},
    {"hll-sparse-max-bytes", "3000", true},
    {"hz", "10", true},
    {"latency-monitor-threshold", "0", .option = "latency-monitor-ms"},
    {"latency-tracking", "no", true},
    {"lazyfree-lazy-eviction", "yes", true},
    {"lazyfree-lazy-expire", "yes", true},
    {"lazyfree-lazy-server-del", "yes", true},
    {"lazyfree-lazy-user-del", "yes", true},
    {"lazyfree-lazy-user-flush", "yes", true},
    {"list-compress-depth", "0", true},
    {"list-max-listpack-size", "128", true},
    {"list-max-ziplist-size", "128", true},
    {"loglevel", .option = "log-level", .get = get_levels, .set = set_levels},
    {"lua-time-limit", "5000", true},
    {"maxclients", .option = "clients-max", .get = get_clients},
    {"maxmemory", .option = "maxmemory", .get = get_memory, .set = set_size},
    {"maxmemory-policy", "noeviction", .option = "maxmemory-policy"},
    {"maxmemory-samples", "5", true},
    {"notify-keyspace-events", .option = "notify-keyspace-events", .get = get_events,
     .set = set_events},
    {"port", .get = get_port},
    {"proto-max-bulk-len", .get = get_query_bytes},
    {"rdbchecksum", "yes", true},
    {"rdbcompression", "no", true},
    {"repl-diskless-sync", "yes", true},
    {"repl-diskless-sync-delay", "0", true},
    {"requirepass", .get = get_password},
    {"save", "", true},
    {"set-max-intset-entries", "512", true},
    {"set-max-listpack-entries", "128", true},
    {"set-max-listpack-value", "64", true},
    {"slowlog-log-slower-than", "10000", .option = "slowlog-us"},
    {"slowlog-max-len", "128", .option = "slowlog-entries"},
    {"stop-writes-on-bgsave-error", "yes", true},
    {"stream-node-max-bytes", "4096", true},
    {"stream-node-max-entries", "100", true},
    {"tcp-keepalive", .ignored = true, .get = get_keepalive},
    {"timeout", "0", .option = "client-idle-seconds"},
    {"zset-max-listpack-entries", "128", true},
    {"zset-max-listpack-value", "64", true},
    {"zset-max-ziplist-entries", "128", true},
    {"zset-max-ziplist-value", "64", true},
};

static const struct setting *
find_setting(const char *name)
{
    for (size_t i = 0; i < BASE_COUNT_OF(settings); i++)
        if (strcmp(name, settings[i].name) == 0)
            return &settings[i];
    return NULL;
}

static bool
find_option(const struct kv_server *server, const char *name, struct skein_config_entry *out_entry)
{
    return name && server->options.config &&
           skein_config_get(server->options.config, name, out_entry) == 0;
}

static const char *
value_of(const struct kv_server *server, const struct setting *setting, char out[VALUE_BYTES])
{
    struct skein_config_entry entry;
    if (setting->get) {
        setting->get(server, out);
        return out;
    }
    return find_option(server, setting->option, &entry) && entry.value ? entry.value
                                                                       : setting->value;
}

/* False if @arg does not fit or holds a zero byte. */
static bool
copy_text(const struct kv_arg *arg, char *out, size_t capacity, bool lower)
{
    if (arg->count >= capacity || memchr(arg->data, 0, arg->count))
        return false;
    for (size_t i = 0; i < arg->count; i++)
        out[i] = (char)(lower ? tolower(arg->data[i]) : arg->data[i]);
    out[arg->count] = 0;
    return true;
}

static uint64_t
put_if_wanted(struct wire_writer *pairs, const struct kv_arg *argv, uint32_t argc, const char *name,
              const char *value)
{
    for (uint32_t i = 2; i < argc; i++) {
        char pattern[VALUE_BYTES];
        if (!copy_text(&argv[i], pattern, sizeof(pattern), true) ||
            !kv_glob_match(pattern, argv[i].count, name, strlen(name)))
            continue;
        kv_reply_bulk(pairs, name, strlen(name));
        kv_reply_bulk(pairs, value, strlen(value));
        return 1;
    }
    return 0;
}

static void
config_get(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    const struct skein_config *config = local->server->options.config;
    struct skein_config_entry entry;
    struct wire_writer pairs = {0};
    char value[VALUE_BYTES];
    uint64_t count = 0;
    if (argc - 2 > PATTERNS_MAX) {
        kv_reply_errorf(local->out, "ERR CONFIG GET takes at most %d patterns", PATTERNS_MAX);
        return;
    }
    for (size_t i = 0; i < BASE_COUNT_OF(settings); i++)
        count += put_if_wanted(&pairs, argv, argc, settings[i].name,
                               value_of(local->server, &settings[i], value));
    bool sees_options = config && kv_login_role(&local->conn->user) >= SKEIN_ROLE_MONITOR;
    for (size_t i = 0; sees_options && skein_config_at(config, i, &entry); i++)
        if (!find_setting(entry.option->name))
            count += put_if_wanted(&pairs, argv, argc, entry.option->name,
                                   entry.value ? entry.value : "");
    kv_local_map(local, count);
    wire_put_raw(local->out, pairs.data, pairs.count);
    wire_writer_deinit(&pairs);
}

bool
kv_local_is_setting(const struct kv_server *server, const struct kv_arg *name)
{
    char text[VALUE_BYTES];
    struct skein_config_entry entry;
    return copy_text(name, text, sizeof(text), true) &&
           (find_setting(text) || find_option(server, text, &entry));
}

static bool
refuse(struct kv_local *local, const struct kv_arg *name, const char *why)
{
    kv_reply_errorf(local->out, "ERR CONFIG SET failed (possibly related to argument '%.*s') - %s",
                    (int)name->count, (const char *)name->data, why);
    return false;
}

/* The pair @index of the command. False, with the error replied, if it cannot be set. */
static bool
add_change(struct kv_local *local, struct changes *changes, size_t index, const struct kv_arg *pair)
{
    char *name = changes->names[index], *value = changes->values[index], now[VALUE_BYTES];
    struct skein_config_entry entry;
    bool named = copy_text(pair, name, sizeof(changes->names[index]), true);
    const struct setting *setting = named ? find_setting(name) : NULL;
    bool is_option = named && find_option(local->server, setting ? setting->option : name, &entry);
    if (!setting && !is_option) {
        kv_local_error_about(local, "ERR Unknown option or number of arguments for CONFIG SET - '",
                             pair, "'");
        return false;
    }
    for (size_t i = 0; i < index; i++)
        if (strcmp(changes->names[i], name) == 0)
            return refuse(local, pair, "duplicate parameter");
    if (!copy_text(pair + 1, value, VALUE_BYTES, false))
        return refuse(local, pair, "argument must be a shorter text");
    if (setting && setting->set && !setting->set(changes, value))
        return refuse(local, pair, changes->why);
    if (is_option) {
        changes->options[changes->option_count++] =
            (struct skein_setting){entry.option->name, value};
        return true;
    }
    /* A hidden password must not look as if it had been set. */
    bool unchanged = strcasecmp(value, value_of(local->server, setting, now)) == 0 &&
                     strcmp(value, SKEIN_CONFIG_MASK) != 0;
    if (setting->ignored || unchanged || (setting->set && setting->set != set_size))
        return true;
    return refuse(local, pair, "can't set immutable config");
}

static bool
apply_changes(struct kv_local *local, struct changes *changes, const struct kv_arg *first_name)
{
    struct kv_server *server = local->server;
    char text[SKEIN_LOG_LEVELS_BYTES];
    /* Earlier writes send the events of the earlier setting. */
    if (changes->event_mask != server->pubsub.event_mask && server->pubsub.client_count)
        (void)kv_follower_catch_up(server, &KV_SLOTS_ALL, 1);
    if (changes->option_count && skein_config_set(server->options.config, changes->options,
                                                  changes->option_count, changes->why) < 0)
        return refuse(local, first_name, changes->why);
    server->pubsub.event_mask = changes->event_mask;
    (void)kv_follower_start(server);
    server->pubsub.outbox_bytes_max = changes->outbox_bytes_max;
    if (changes->sets_levels && skein_log_set_levels(&changes->levels) == 0)
        obs_log(OBS_INFO, "kv", "log levels changed", "levels=%s",
                skein_log_levels_text(&changes->levels, text));
    return true;
}

/* Sets @count pairs of a name and a value on this node, or replies with an error. */
static bool
set_pairs(struct kv_local *local, const struct kv_arg *pairs, size_t count)
{
    struct changes *changes = mem_zalloc(sizeof(*changes));
    changes->event_mask = local->server->pubsub.event_mask;
    changes->outbox_bytes_max = local->server->pubsub.outbox_bytes_max;
    bool ok = true;
    for (size_t i = 0; i < count && ok; i++)
        ok = add_change(local, changes, i, &pairs[2 * i]);
    ok = ok && apply_changes(local, changes, pairs);
    mem_free(changes);
    return ok;
}

/* Returns Redis' setting @name if it can change, or else NULL. */
static const struct setting *
find_changeable(struct kv_arg name)
{
    char text[VALUE_BYTES];
    const struct setting *setting =
        copy_text(&name, text, sizeof(text), true) ? find_setting(text) : NULL;
    return setting && (setting->option || setting->set) ? setting : NULL;
}

bool
kv_setting_apply(struct kv_server *server, struct kv_arg name, struct kv_arg value,
                 char out_why[KV_SETTING_WHY_BYTES])
{
    struct wire_writer error = {0};
    bool ok = find_changeable(name) && set_pairs(&(struct kv_local){server, .out = &error},
                                                 (const struct kv_arg[]){name, value}, 1);
    if (error.count > strlen("-ERR \r\n"))
        snprintf(out_why, KV_SETTING_WHY_BYTES, "%.*s", (int)(error.count - strlen("-ERR \r\n")),
                 error.data + strlen("-ERR "));
    else
        snprintf(out_why, KV_SETTING_WHY_BYTES, "it does not know the setting");
    wire_writer_deinit(&error);
    return ok;
}

uint32_t
kv_setting_checksum(const struct kv_server *server, struct kv_arg name)
{
    char text[VALUE_BYTES];
    const char *value = value_of(server, find_changeable(name), text);
    return crc32c(0, value, strlen(value));
}

static void
config_set(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    size_t count = (argc - 2) / 2;
    bool is_shared = false;
    if (argc % 2) {
        kv_reply_error(local->out, "ERR syntax error");
        return;
    }
    if (count > CHANGES_MAX) {
        kv_reply_errorf(local->out, "ERR CONFIG SET takes at most %d settings", CHANGES_MAX);
        return;
    }
    if (!set_pairs(local, argv + 2, count))
        return;
    for (uint32_t i = 2; i < argc && kv_fanout_is_on(local->server); i += 2) {
        const struct setting *setting = find_changeable(argv[i]);
        if (setting)
            kv_settings_note(local->server, kv_arg_of(setting->name), argv[i + 1]);
        is_shared |= setting != NULL;
    }
    if (is_shared)
        kv_settings_share(local);
    else
        kv_reply_simple(local->out, "OK");
}

static void
config_resetstat(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    kv_info_reset(local->server);
    kv_reply_simple(local->out, "OK");
}

static void
config_rewrite(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    kv_reply_error(local->out, "ERR the server never writes its configuration file; edit the file "
                               "and send SIGHUP");
}

void
kv_local_config(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    static const struct kv_subcommand rows[] = {
        {"get", -3, config_get, "<pattern> ...", "Return the matching settings of this node."},
        {"resetstat", 2, config_resetstat, "", "Restart the counters of INFO from zero."},
        {"rewrite", 2, config_rewrite, "", "Refused; edit the configuration file instead."},
        {"set", -4, config_set, "<name> <value> [<name> <value> ...]",
         "Change settings until a restart."}};
    kv_local_dispatch(local, "CONFIG", rows, BASE_COUNT_OF(rows), argv, argc);
}
