/* SPDX-License-Identifier: Apache-2.0 */
/* Questions to a source, on a connection beside its replication stream. The comparison asks the
 * target the same questions, so the first functions serve either side. */
#include <stdio.h>
#include <stdlib.h>

#include "app/follow/follow.h"
#include "db/redis/dial.h"
#include "skein/shard.h"

/* After this long another node is tried. */
#define TARGET_TIMEOUT_NS (30 * SECOND_NS)

void
follow_send(struct follow *follow, struct follow_source *side, const char *const *words,
            struct kv_arg key)
{
    struct kv_arg argv[6];
    uint32_t argc = 0;
    for (; words[argc]; argc++) {
        skein_assert(argc < BASE_COUNT_OF(argv));
        argv[argc] = *words[argc] ? kv_arg_of(words[argc]) : key;
    }
    kv_client_send(side ? side->client : follow->target.client, argv, argc);
}

static bool
may_pass(const struct follow_source *side, const struct kv_reply *reply)
{
    static const char *const codes[] = {"BUSY ", "LOADING ",  "MASTERDOWN ", "MOVED ",
                                        "ASK ",  "TRYAGAIN ", "CLUSTERDOWN "};
    if (!side)
        return reply->type == KV_REPLY_ERROR && nodes_error_may_pass(reply->text);
    for (size_t i = 0; i < BASE_COUNT_OF(codes); i++)
        if (follow_begins(reply, codes[i]))
            return true;
    return false;
}

static const char *
name_of(const struct follow_source *side)
{
    return side ? "the source" : "the cluster";
}

int
follow_receive(struct follow *follow, struct follow_source *side, struct kv_reply *out_reply)
{
    char quoted[256];
    *out_reply = (struct kv_reply){0};
    int rc = kv_client_receive(
        side ? side->client : follow->target.client, out_reply,
        skein_deadline_in(side ? follow->options->timeout_ns : TARGET_TIMEOUT_NS));
    if (rc == -SKEIN_ETOOBIG)
        return follow_fail(follow, rc, "%s sends over 512 MiB of one key in a reply",
                           name_of(side));
    if (rc < 0)
        return follow_fail(follow, -SKEIN_EAGAIN, "%s does not answer (%s)", name_of(side),
                           skein_error_text(rc));
    if (!may_pass(side, out_reply))
        return 0;
    follow_quote(follow_text_of(out_reply), quoted);
    kv_reply_deinit(out_reply);
    return follow_fail(follow, -SKEIN_EAGAIN, "%s answers: %s", name_of(side), quoted);
}

int
follow_refused(struct follow *follow, const struct follow_source *side, const char *command,
               const struct kv_reply *reply)
{
    char quoted[256];
    return follow_fail(follow, -SKEIN_EREFUSED, "%s refuses %s: %s", name_of(side), command,
                       follow_quote(follow_text_of(reply), quoted));
}

int
follow_expect(struct follow *follow, struct follow_source *side, const char *command,
              struct kv_reply *out_reply)
{
    int rc = follow_receive(follow, side, out_reply);
    if (rc < 0 || out_reply->type != KV_REPLY_ERROR)
        return rc;
    rc = follow_refused(follow, side, command, out_reply);
    kv_reply_deinit(out_reply);
    return rc;
}

int
follow_call(struct follow *follow, struct follow_source *side, const char *const *words,
            struct kv_reply *out_reply)
{
    /* A node that serves cluster clients would otherwise cover only the partitions that it leads.
     */
    bool asks = !side && (strcmp(words[0], "SCAN") == 0 || strcmp(words[0], "DBSIZE") == 0);
    if (asks)
        follow_send(follow, side, (const char *[]){"ASKING", NULL}, kv_arg_of(""));
    follow_send(follow, side, words, kv_arg_of(""));
    if (asks) {
        int rc = follow_receive(follow, side, out_reply);
        if (rc < 0)
            return rc;
        kv_reply_deinit(out_reply);
    }
    return follow_expect(follow, side, words[0], out_reply);
}

int
follow_select(struct follow *follow, struct follow_source *side, uint32_t db)
{
    struct kv_reply reply;
    char text[12];
    snprintf(text, sizeof text, "%u", db);
    follow_send(follow, side, (const char *[]){"SELECT", text, NULL}, kv_arg_of(""));
    int rc = follow_receive(follow, side, &reply);
    bool is_absent = follow_begins(&reply, "ERR DB index is out of range") ||
                     follow_begins(&reply, "ERR SELECT is not allowed in cluster mode");
    if (rc == 0 && reply.type != KV_REPLY_ERROR)
        rc = 1;
    else if (rc == 0 && (!is_absent || db == 0))
        rc = follow_refused(follow, side, "SELECT", &reply);
    kv_reply_deinit(&reply);
    return rc;
}

int
follow_read_clock(struct follow *follow, struct follow_source *side)
{
    struct kv_reply info;
    int64_t asked_ms = (int64_t)(skein_wall_ns() / 1000000);
    int rc = follow_call(follow, side, (const char *[]){"INFO", "server", NULL}, &info);
    if (rc < 0)
        return rc;
    /* Redis 6.0 does not report its time. */
    int64_t time_ms = (int64_t)(nodes_number(info.text, "server_time_usec") / 1000);
    int64_t *ahead_ms = side ? &side->clock_ahead_ms : &follow->target.clock_ahead_ms;
    *ahead_ms = time_ms ? time_ms - asked_ms : 0;
    kv_reply_deinit(&info);
    return 0;
}

int
follow_source_dial(struct follow *follow, const struct follow_source *source,
                   struct skein_stream **out_stream)
{
    char why[SKEIN_WHY_BYTES_MAX];
    int rc = redis_dial(out_stream, follow->options->source_url, source->address.host,
                        source->address.port, source->address.name, why,
                        skein_deadline_in(follow->options->timeout_ns));
    if (rc == 0)
        return 0;
    bool lasts = rc == -SKEIN_EINVALID || rc == -SKEIN_EIDENTITY;
    return follow_fail(follow, lasts ? rc : -SKEIN_EAGAIN, "%s: %s",
                       source->address.port ? "a master of the Redis Cluster" : "--source", why);
}

/* A Sentinel publishes to its master, so a pause of writes blocks its connection. It takes the
 * master for dead and promotes a replica, whose writes would never reach the cluster. */
int
follow_source_check_failover(struct follow *follow, struct follow_source *source)
{
    const struct follow_options *options = follow->options;
    struct kv_reply reply = {0};
    if (!options->cut_over || options->writers_stopped || options->failover_stopped ||
        follow->topology.layout)
        return 0;
    int rc = follow_call(follow, source,
                         (const char *[]){"PUBSUB", "NUMSUB", "__sentinel__:hello", NULL}, &reply);
    bool watched = rc == 0 && (reply.element_count != 2 || reply.elements[1].integer > 0);
    kv_reply_deinit(&reply);
    if (rc == -SKEIN_EREFUSED)
        return follow_fail(follow, rc,
                           "%s; allow PUBSUB NUMSUB, or add --failover-stopped if no Sentinel "
                           "watches the source",
                           follow->why);
    if (watched)
        return follow_fail(follow, -SKEIN_EREFUSED,
                           "Sentinels watch the source, and would promote a replica during the "
                           "pause; send each of them SENTINEL SET <name> down-after-milliseconds "
                           "86400000, and add --failover-stopped");
    return rc;
}

static bool
is_master(const struct kv_reply *info)
{
    char role[16];
    return strcmp(nodes_text(info->text, "role", role, sizeof role), "master") == 0;
}

/* Versions do not tell, because Valkey calls itself Redis 7.2. */
static int
probe_field_expiry(struct follow *follow, struct follow_source *source)
{
    struct kv_reply reply;
    follow_send(follow, source, (const char *[]){"HPEXPIRETIME", NULL}, kv_arg_of(""));
    int rc = follow_receive(follow, source, &reply);
    source->has_field_expiry = !follow_begins(&reply, "ERR unknown command");
    kv_reply_deinit(&reply);
    return rc;
}

int
follow_source_connect(struct follow *follow, struct follow_source *source)
{
    struct skein_stream *stream;
    int rc = follow_source_dial(follow, source, &stream);
    if (rc < 0)
        return rc;
    kv_client_close(source->client);
    source->client = kv_client_open(stream);
    return 0;
}

int
follow_source_open(struct follow *follow, struct follow_source *source, bool *out_is_cluster)
{
    struct kv_reply info;
    char text[16];
    int rc = follow_source_connect(follow, source);
    if (rc < 0)
        return rc;
    rc = follow_call(follow, source, (const char *[]){"INFO", NULL}, &info);
    if (rc < 0)
        return rc;
    *out_is_cluster = nodes_number(info.text, "cluster_enabled");
    source->is_legacy =
        strtol(nodes_text(info.text, "redis_version", text, sizeof text), NULL, 10) < 7;
    nodes_text(info.text, "master_replid", source->position.history, FOLLOW_HISTORY_BYTES);
    if (*nodes_text(info.text, "raft_role", text, sizeof text))
        rc = follow_fail(follow, -SKEIN_EREFUSED,
                         "--source is a Skein node; copy it with skein snapshot save");
    else if (follow->options->cut_over && !*out_is_cluster && !is_master(&info))
        rc = follow_fail(
            follow, -SKEIN_EREFUSED,
            "--source is a replica, and --cut-over must stop the writes; name its master instead");
    kv_reply_deinit(&info);
    if (rc == 0)
        rc = follow_read_clock(follow, source);
    return rc < 0 ? rc : probe_field_expiry(follow, source);
}

void
follow_source_ask_offset(struct follow *follow, struct follow_source *source)
{
    follow_send(follow, source, (const char *[]){"INFO", "replication", NULL}, kv_arg_of(""));
}

int
follow_source_take_offset(struct follow *follow, struct follow_source *source, uint64_t *out_offset)
{
    struct kv_reply info;
    char history[FOLLOW_HISTORY_BYTES];
    skein_assert(source);
    int rc = follow_expect(follow, source, "INFO", &info);
    if (rc < 0)
        return rc;
    nodes_text(info.text, "master_replid", history, sizeof history);
    *out_offset = nodes_number(info.text, "master_repl_offset");
    bool is_demoted = follow->options->cut_over && !is_master(&info);
    kv_reply_deinit(&info);
    if (is_demoted || strcmp(history, source->position.history) != 0)
        return follow_fail(follow, -SKEIN_EAGAIN, "the source has restarted or failed over");
    return 0;
}
