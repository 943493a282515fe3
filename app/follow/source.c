/* SPDX-License-Identifier: Apache-2.0 */
/* Questions to the source, on a connection beside the replication stream. */
#include "app/follow/follow.h"
#include "db/redis/dial.h"
#include "skein/shard.h"

int
follow_source_dial(struct follow *follow, struct skein_stream **out_stream)
{
    char why[256];
    int rc = redis_dial(out_stream, follow->options->source_url, why,
                        skein_deadline_in(follow->options->timeout_ns));
    if (rc == 0)
        return 0;
    bool lasts = rc == -SKEIN_EINVALID || rc == -SKEIN_EIDENTITY;
    return follow_fail(follow, lasts ? rc : -SKEIN_EAGAIN, "--source: %s", why);
}

int
follow_source_receive(struct follow *follow, struct kv_reply *out_reply)
{
    *out_reply = (struct kv_reply){0};
    int rc = kv_client_receive(follow->source, out_reply,
                               skein_deadline_in(follow->options->timeout_ns));
    if (rc == -SKEIN_ETOOBIG)
        return follow_fail(follow, rc,
                           "the source has a key of over 512 MiB, too large to compare");
    return rc < 0 ? follow_fail(follow, -SKEIN_EAGAIN, "the source does not answer (%s)",
                                skein_error_text(rc))
                  : 0;
}

int
follow_source_call(struct follow *follow, const char *const *words, struct kv_reply *out_reply)
{
    struct kv_arg argv[4];
    uint32_t argc = 0;
    char quoted[256];
    for (; words[argc]; argc++) {
        skein_assert(argc < BASE_COUNT_OF(argv));
        argv[argc] = follow_word(words[argc]);
    }
    kv_client_send(follow->source, argv, argc);
    int rc = follow_source_receive(follow, out_reply);
    if (rc < 0 || out_reply->type != KV_REPLY_ERROR)
        return rc;
    follow_quote(follow_text_of(out_reply), quoted);
    kv_reply_deinit(out_reply);
    bool passes = strncmp(quoted, "BUSY ", 5) == 0 || strncmp(quoted, "LOADING ", 8) == 0;
    return follow_fail(follow, passes ? -SKEIN_EAGAIN : -SKEIN_EREFUSED,
                       "the source refuses %s: %s", words[0], quoted);
}

int
follow_selected(struct follow *follow, const struct kv_reply *reply)
{
    char quoted[256];
    if (reply->type != KV_REPLY_ERROR)
        return 1;
    if (strstr(follow_quote(follow_text_of(reply), quoted), "out of range"))
        return 0;
    return follow_fail(follow, -SKEIN_EREFUSED,
                       "the source refuses SELECT, which the comparison needs: %s", quoted);
}

/* A Sentinel publishes to its master, so a pause of writes blocks its connection. It takes the
 * master for dead and promotes a replica, whose writes would never reach the cluster. */
int
follow_source_check_failover(struct follow *follow)
{
    const struct follow_options *options = follow->options;
    struct kv_reply reply = {0};
    if (!options->cut_over || options->writers_stopped || options->failover_stopped)
        return 0;
    int rc = follow_source_call(
        follow, (const char *[]){"PUBSUB", "NUMSUB", "__sentinel__:hello", NULL}, &reply);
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

int
follow_source_open(struct follow *follow)
{
    struct skein_stream *stream;
    struct kv_reply info;
    char text[16];
    int rc = follow_source_dial(follow, &stream);
    if (rc < 0)
        return rc;
    follow->source = kv_client_open(stream);
    rc = follow_source_call(follow, (const char *[]){"INFO", NULL}, &info);
    if (rc < 0)
        return rc;
    if (*nodes_text(info.text, "raft_role", text, sizeof text))
        rc = follow_fail(follow, -SKEIN_EREFUSED,
                         "--source is a Skein node; copy it with skein snapshot save");
    else if (nodes_number(info.text, "cluster_enabled"))
        rc = follow_fail(follow, -SKEIN_EREFUSED,
                         "--source is a node of a Redis Cluster, which has only a part of the "
                         "keys; load each master's RDB file with skein snapshot load --replace");
    else if (follow->options->cut_over &&
             strcmp(nodes_text(info.text, "role", text, sizeof text), "master") != 0)
        rc = follow_fail(follow, -SKEIN_EREFUSED,
                         "--source is a replica, and --cut-over must stop the writes; name its "
                         "master instead");
    kv_reply_deinit(&info);
    return rc < 0 ? rc : follow_source_check_failover(follow);
}

int
follow_source_offset(struct follow *follow, uint64_t *out_offset)
{
    struct kv_reply info;
    char history[FOLLOW_HISTORY_BYTES];
    int rc = follow_source_call(follow, (const char *[]){"INFO", "replication", NULL}, &info);
    if (rc < 0)
        return rc;
    nodes_text(info.text, "master_replid", history, sizeof history);
    *out_offset = nodes_number(info.text, "master_repl_offset");
    kv_reply_deinit(&info);
    if (strcmp(history, follow->position.history) != 0)
        return follow_fail(follow, -SKEIN_EAGAIN, "the source has restarted or failed over");
    return 0;
}
