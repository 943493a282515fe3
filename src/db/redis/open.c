/* SPDX-License-Identifier: Apache-2.0 */
/* Opening and closing a client, and parsing its URL. */
#include <stdio.h>

#include "base/options.h"
#include "base/usage.h"
#include "core/failure.h"
#include "core/fiber/fiber.h"
#include "db/number.h"
#include "db/redis/internal.h"
#include "skein/dns.h"
#include "skein/tls.h"

#define DEFAULT_PORT 6379

static int
malformed(struct skein_redis_reply *reply, const char *why)
{
    return redis_fail(reply, -SKEIN_EINVALID, "malformed Redis URL: %s", why);
}

static int
add_nodes(struct skein_redis *redis, bool is_unix, struct skein_redis_reply *reply)
{
    const struct db_url *url = &redis->url;
    if (is_unix) {
        char path[SKEIN_UNIX_PATH_BYTES];
        int bytes = snprintf(path, sizeof(path), "/%s", url->path);
        if (url->host_count > 0 || bytes == 1 || (size_t)bytes >= sizeof(path))
            return malformed(reply, "write redis+unix:///PATH, with at most 107 bytes of path");
        return redis_node_add(redis, path, (size_t)bytes, 0);
    }
    for (size_t i = 0; i < url->host_count; i++)
        if (redis_node_add(redis, url->hosts[i].name, strlen(url->hosts[i].name),
                           url->hosts[i].port ? url->hosts[i].port : DEFAULT_PORT) < 0)
            return malformed(reply, "a host name is longer than 255 bytes");
    return url->host_count > 0 ? 0 : malformed(reply, "it names no host");
}

static int
set_tls(struct skein_redis *redis, bool secure, struct skein_redis_reply *reply)
{
    struct skein_tls_options options = SKEIN_TLS_OPTIONS_INIT;
    char why[SKEIN_WHY_BYTES_MAX];
    options.ca_file = db_url_param(&redis->url, "cacert");
    options.certificate.chain_file = db_url_param(&redis->url, "cert");
    options.certificate.key_file = db_url_param(&redis->url, "key");
    options.allow_tls12 = true;
    bool has_files =
        options.ca_file || options.certificate.chain_file || options.certificate.key_file;
    if (!secure)
        return has_files || redis->options.tls ? malformed(reply, "TLS needs rediss://") : 0;
    if (redis->options.tls && has_files)
        return malformed(reply, "cacert, cert and key cannot be combined with options.tls");
    if (redis->options.tls) {
        redis->tls = skein_tls_retain(redis->options.tls);
        return 0;
    }
    int rc = skein_tls_open_why(&redis->tls, &options, why);
    return rc < 0 ? redis_fail(reply, rc, "%s", why) : 0;
}

int
redis_configure(struct skein_redis *redis, const char *text, struct skein_redis_reply *reply)
{
    static const char *const known[] = {"db", "cacert", "cert", "key", "replica_reads", NULL};
    const struct skein_redis_options *options = &redis->options;
    struct db_url *url = &redis->url;
    if (options->protocol != 2 && options->protocol != 3)
        return redis_fail(reply, -SKEIN_EINVALID, "the option `protocol` must be 2 or 3");
    const char *why = db_url_parse(url, text);
    if (why)
        return malformed(reply, why);
    bool secure = strcmp(url->scheme, "rediss") == 0;
    bool is_unix = strcmp(url->scheme, "redis+unix") == 0;
    if (!secure && !is_unix && strcmp(url->scheme, "redis") != 0)
        return malformed(reply, "it must begin with redis://, rediss:// or redis+unix://");
    if (db_url_unknown_param(url, known))
        return redis_fail(reply, -SKEIN_EINVALID,
                          "unknown URL parameter \"%s\"; the parameters are db, cacert, cert, key "
                          "and replica_reads",
                          db_url_unknown_param(url, known));
    const char *replica_reads = db_url_param(url, "replica_reads");
    redis->reads_replicas = replica_reads && strcmp(replica_reads, "true") == 0;
    if (replica_reads && !redis->reads_replicas && strcmp(replica_reads, "false") != 0)
        return malformed(reply, "replica_reads must be true or false");
    const char *database = !is_unix && *url->path ? url->path : db_url_param(url, "db");
    int64_t number = 0;
    if (database && (!db_parse_int(database, strlen(database), &number) || number < 0))
        return malformed(reply, "the database must be a number");
    redis->database = number > 0 ? database : NULL;
    int rc = add_nodes(redis, is_unix, reply);
    return rc < 0 ? rc : set_tls(redis, secure, reply);
}

int
redis_connect_first(struct skein_redis *redis, struct skein_redis_reply *reply,
                    uint64_t deadline_ns)
{
    struct redis_node *node;
    struct redis_link *link = NULL;
    int rc = redis_node_link_any(redis, REDIS_NO_SLOT, &node, &link, reply, deadline_ns);
    redis_link_release(link);
    /* -SKEIN_EAGAIN from a replica means that its primary is busy or down. Count that as
     * success, because reaching the replica proves that the URL is right. */
    return rc == -SKEIN_EAGAIN && node->replica ? 0 : rc;
}

static struct skein_redis_options
redis_options_complete(const struct skein_redis_options *options)
{
    static const struct skein_redis_options usual = SKEIN_REDIS_OPTIONS_INIT;
    struct skein_redis_options own = options ? *options : usual;
    if (!own.connect_ns) { /* the caller did not start from the _INIT value */
        OPTION_DEFAULT(retry_ns);
    }
    OPTION_DEFAULT(protocol);
    OPTION_DEFAULT(connect_ns);
    OPTION_DEFAULT(silence_ns);
    OPTION_DEFAULT(queue_bytes_max);
    OPTION_DEFAULT(reply_bytes_max);
    return own;
}

struct skein_redis *
redis_new(const struct skein_redis_options *options)
{
    struct skein_redis *redis = mem_zalloc(sizeof(*redis));
    OBJECT_OPEN(redis);
    redis->shard = skein_shard_current();
    redis->group = fiber_current_group();
    redis->options = redis_options_complete(options);
    redis->dns = redis->options.dns;
    redis->session =
        (struct redis_session){.absent = !redis->options.sessions, .oldest = 1, .next = 1};
    skein_mutex_init(&redis->session.opening);
    skein_waitq_init(&redis->session.room);
    skein_once_init(&redis->dns_once);
    owner_hold_acquire(&redis->hold, "skein_redis_close");
    return redis;
}

int
skein_redis_open(struct skein_redis **out_redis, const char *url,
                 const struct skein_redis_options *options, char out_why[SKEIN_WHY_BYTES_MAX],
                 uint64_t deadline_ns)
{
    OPTIONS_CHECK(redis_options, options, out_why);
    struct skein_redis_reply reply = {0};
    struct skein_redis *redis = redis_new(options);
    struct failures *paused = failure_pause();
    int rc = redis_configure(redis, url ? url : "", &reply);
    if (rc == 0)
        rc = redis_connect_first(redis, &reply, skein_deadline_nearest(deadline_ns));
    if (out_why)
        snprintf(out_why, 256, "%s", rc < 0 ? reply.data : "");
    failure_resume(paused);
    /* Detect a refused login by the reply's text, because a bad server certificate also gives
     * -SKEIN_EIDENTITY. */
    bool is_wrong_login =
        rc == -SKEIN_EIDENTITY && (strstr(reply.data, "WRONGPASS") || strstr(reply.data, "NOAUTH"));
    if (rc < 0)
        failure_record(rc, is_wrong_login ? FAILURE_ANSWER : 0, "Redis: %s",
                       reply.data ? reply.data : skein_error_text(rc));
    skein_redis_reply_deinit(&reply);
    if (rc < 0)
        skein_redis_close(redis);
    else
        *out_redis = redis;
    return rc;
}

void
skein_redis_close(struct skein_redis *redis)
{
    OBJECT_CHECK_OR_NULL(redis);
    if (!redis)
        return;
    OWNER_CHECK(redis->shard);
    USAGE_REQUIRE(redis->user_count == 0, "the client is still in use; join the fibers that use "
                                          "it, and close its watches and subscribers first");
    skein_shield(true);
    redis_session_close(redis);
    for (size_t i = 0; i < redis->node_count; i++)
        redis_node_close(redis->nodes[i]);
    skein_dns_close(redis->own_dns);
    skein_tls_close(redis->tls);
    skein_shield(false);
    owner_hold_release(&redis->hold);
    db_url_deinit(&redis->url);
    mem_free(redis->nodes);
    redis_scripts_forget(redis);
    mem_free(redis->owners);
    OBJECT_CLOSE(redis);
    mem_free(redis);
}

void
skein_redis_stats_read(const struct skein_redis *redis, struct skein_redis_stats *out_stats)
{
    OBJECT_CHECK(redis);
    OWNER_CHECK(redis->shard);
    *out_stats = redis->stats;
}
