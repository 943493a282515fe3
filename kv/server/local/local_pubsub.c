/* SPDX-License-Identifier: Apache-2.0 */
/* SUBSCRIBE, UNSUBSCRIBE, their relatives, and PUBSUB (kv/server/pubsub/pubsub.h). */
#include <string.h>

#include "kv/command/command.h"
#include "kv/command/glob.h"
#include "kv/server/pubsub/feed/follower.h"
#include "kv/server/local.h"
#include "kv/server/pubsub/pubsub_remote.h"

/* Shard channels are routed like keys. */
static enum kv_topic_kind
kind_of(const struct kv_command *command)
{
    if (command->of_patterns)
        return KV_PATTERN;
    return command->first_key ? KV_SHARD_CHANNEL : KV_CHANNEL;
}

static void
confirm(struct kv_local *local, const struct kv_command *command, enum kv_topic_kind kind,
        const struct kv_arg *name)
{
    const struct kv_subscriber *subscriber = local->conn->subscriber;
    uint64_t sharded = subscriber ? subscriber->counts[KV_SHARD_CHANNEL] : 0;
    uint64_t count =
        kind == KV_SHARD_CHANNEL ? sharded : kv_conn_subscriptions(local->conn) - sharded;
    size_t begin = local->out->count;
    kv_conn_push_head(local->conn, local->out, 3);
    kv_reply_bulk(local->out, command->name, strlen(command->name));
    if (name)
        kv_reply_bulk(local->out, name->data, name->count);
    else
        kv_reply_null(local->out);
    kv_reply_integer(local->out, (int64_t)count);
    conn_buffer_unmute(local->conn, begin);
}

void
kv_local_subscribe(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    const struct kv_command *command = kv_command_find(argv[0]);
    enum kv_topic_kind kind = kind_of(command);
    for (uint32_t i = 1; i < argc; i++) {
        if (argv[i].count <= KV_PUBSUB_NAME_BYTES_MAX)
            continue;
        kv_reply_errorf(local->out, "ERR a channel or pattern has at most %zu bytes",
                        KV_PUBSUB_NAME_BYTES_MAX);
        return;
    }
    /* A node that lags would deliver messages that were published before the subscription. */
    kv_follower_join(local->server, kind, argv + 1, argc - 1);
    bool ok = kv_conn_push_open(local->conn) == 0;
    for (uint32_t i = 1; i < argc && ok; i++) {
        ok = kv_pubsub_add(local->conn, kind, argv[i]);
        if (ok && kind != KV_SHARD_CHANNEL)
            kv_sentinel_note_topic(local->server, kind == KV_PATTERN, argv[i]);
        if (ok)
            confirm(local, command, kind, &argv[i]);
    }
    if (!ok) {
        kv_follower_on_leave(local->server);
        kv_reply_error(local->out, "ERR the memory of this node for subscriptions is used up");
    }
    kv_pubsub_await_announced(local->server);
}

void
kv_conn_await_messages(struct kv_conn *conn)
{
    const struct kv_arg *argv = conn->parser.argv;
    if (conn->subscriber && kv_conn_subscriptions(conn))
        kv_follower_drain(conn->server, kind_of(kv_command_find(argv[0])), argv + 1,
                          conn->parser.argc - 1);
}

void
kv_local_unsubscribe(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    const struct kv_command *command = kv_command_find(argv[0]);
    enum kv_topic_kind kind = kind_of(command);
    struct wire_writer first = {0};
    bool confirmed = argc > 1;
    for (uint32_t i = 1; i < argc; i++) {
        kv_pubsub_remove(local->conn, kind, argv[i]);
        confirm(local, command, kind, &argv[i]);
    }
    while (argc == 1 && kv_pubsub_first(local->conn, kind, &first)) {
        const struct kv_arg name = {first.data, first.count};
        kv_pubsub_remove(local->conn, kind, name);
        confirm(local, command, kind, &name);
        confirmed = true;
    }
    if (!confirmed)
        confirm(local, command, kind, NULL);
    wire_writer_deinit(&first);
    kv_pubsub_await_announced(local->server);
}

struct listing {
    const struct kv_arg *pattern; /* NULL: all */
    const struct kv_conn *asker;  /* NULL: anybody */
    bool names;                   /* false: only count */
    struct wire_writer text;
    uint64_t count;
};

/* The channel of a key's events names that key. */
static bool
may_list(const struct kv_conn *conn, struct kv_arg channel)
{
    static const char prefix[] = "__keyspace@";
    bool names_key =
        channel.count >= strlen(prefix) && memcmp(channel.data, prefix, strlen(prefix)) == 0;
    const uint8_t *colon = names_key ? memchr(channel.data, ':', channel.count) : NULL;
    size_t at = colon ? (size_t)(colon - channel.data) + 1 : 0;
    return kv_rules_allow_channel(kv_login_rules(&conn->user), channel, false) &&
           (!at ||
            kv_conn_may_see_key(conn, (struct kv_arg){channel.data + at, channel.count - at}));
}

static void
list_topic(void *owner, struct kv_arg name, uint32_t subscriber_count)
{
    struct listing *listing = owner;
    const struct kv_arg *pattern = listing->pattern;
    if (pattern && !kv_glob_match(pattern->data, pattern->count, name.data, name.count))
        return;
    if (listing->asker && !may_list(listing->asker, name))
        return;
    listing->count++;
    if (listing->names)
        kv_reply_bulk(&listing->text, name.data, name.count);
}

static void
list_topics(struct kv_pubsub *pubsub, enum kv_topic_kind kind, struct listing *listing)
{
    kv_pubsub_each_topic(pubsub, kind, list_topic, listing);
    kv_pubsub_each_remote_topic(pubsub, kind, list_topic, listing);
}

static enum kv_topic_kind
kind_of_subcommand(const struct kv_arg *name)
{
    bool is_sharded = kv_local_is(name, "shardchannels") || kv_local_is(name, "shardnumsub");
    return is_sharded ? KV_SHARD_CHANNEL : KV_CHANNEL;
}

static void
pubsub_channels(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    struct listing listing = {
        .pattern = argc > 2 ? &argv[2] : NULL, .asker = local->conn, .names = true};
    if (argc > 3) {
        kv_reply_errorf(local->out,
                        "ERR unknown subcommand or wrong number of arguments for '%.*s'. Try "
                        "PUBSUB HELP.",
                        (int)argv[1].count, (const char *)argv[1].data);
        return;
    }
    list_topics(&local->server->pubsub, kind_of_subcommand(&argv[1]), &listing);
    kv_reply_array(local->out, listing.count);
    wire_put_raw(local->out, listing.text.data, listing.text.count);
    wire_writer_deinit(&listing.text);
}

static void
pubsub_numsub(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    struct kv_pubsub *pubsub = &local->server->pubsub;
    enum kv_topic_kind kind = kind_of_subcommand(&argv[1]);
    kv_reply_array(local->out, 2 * (uint64_t)(argc - 2));
    for (uint32_t i = 2; i < argc; i++) {
        kv_reply_bulk(local->out, argv[i].data, argv[i].count);
        uint64_t count =
            kv_pubsub_count(pubsub, kind, argv[i]) + kv_pubsub_remote_count(pubsub, kind, argv[i]);
        kv_reply_integer(local->out, (int64_t)count);
    }
}

uint64_t
kv_pubsub_topic_count(struct kv_pubsub *pubsub, enum kv_topic_kind kind)
{
    struct listing listing = {0};
    kv_pubsub_each_topic(pubsub, kind, list_topic, &listing);
    return listing.count;
}

static void
pubsub_numpat(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    struct listing listing = {0};
    list_topics(&local->server->pubsub, KV_PATTERN, &listing);
    kv_reply_integer(local->out, (int64_t)listing.count);
}

void
kv_local_pubsub(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    static const struct kv_subcommand rows[] = {
        {"channels", -2, pubsub_channels, "[<pattern>]", "List the channels with subscribers."},
        {"numpat", 2, pubsub_numpat, "", "Count the patterns with subscribers."},
        {"numsub", -2, pubsub_numsub, "[<channel> ...]", "Count the subscribers of each channel."},
        {"shardchannels", -2, pubsub_channels, "[<pattern>]",
         "List the shard channels with subscribers."},
        {"shardnumsub", -2, pubsub_numsub, "[<shardchannel> ...]",
         "Count the subscribers of each shard channel."}};
    if (local->conn)
        kv_pubsub_refresh(local->server);
    kv_local_dispatch(local, "PUBSUB", rows, BASE_COUNT_OF(rows), argv, argc);
}
