/* SPDX-License-Identifier: Apache-2.0 */
/* ACL LOG: the logins and commands that this node has refused its clients. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "cluster/partition/node.h"
#include "kv/server/local.h"
#include "net/addr.h"
#include "skein/call.h"
#include "skein/shard.h"

#define OBJECT_BYTES_MAX 128
/* As in Redis. */
#define LOG_ENTRIES_MAX 128u
#define LOG_GROUPING_MS 60000u
#define LOG_COUNT_DEFAULT 10

struct kv_acl_log {
    struct refusal {
        const char *reason, *context;
        char object[OBJECT_BYTES_MAX + 1], user[KV_USER_NAME_BYTES_MAX + 1];
        char client[NET_ADDR_TEXT_BYTES + KV_CONN_NAME_BYTES_MAX + KV_USER_NAME_BYTES_MAX + 64];
        uint64_t id, count, first_ms, last_ms;
    } entries[LOG_ENTRIES_MAX]; /* newest first */
    uint32_t count;
    uint64_t next_id;
};

static void
copy_text(char *out, size_t bytes, struct kv_arg text)
{
    snprintf(out, bytes, "%.*s", (int)(text.count < bytes ? text.count : bytes - 1),
             text.count ? (const char *)text.data : "");
}

static bool
is_repeated(const struct refusal *old, const struct refusal *new)
{
    return strcmp(old->reason, new->reason) == 0 && strcmp(old->context, new->context) == 0 &&
           strcmp(old->object, new->object) == 0 && strcmp(old->user, new->user) == 0 &&
           new->last_ms - old->last_ms < LOG_GROUPING_MS;
}

/* The log is shard 0's, also for a connection that is migrated. */
static struct kv_access *
access_of(const struct kv_conn *conn)
{
    skein_assert(skein_shard_index() == 0);
    return &(conn->migration.current ? conn->server->worker.main : conn->server)->access;
}

void
kv_acl_log_add(struct kv_conn *conn, const struct kv_refused *refused)
{
    static const char *const reasons[] = {"auth", "command", "key", "channel"};
    struct kv_access *access = access_of(conn);
    struct kv_acl_log *log = access->log = access->log ? access->log : mem_zalloc(sizeof(*log));
    uint64_t now_ms = skein_wall_ns() / 1000000;
    struct refusal new = {reasons[refused->refusal],
                          refused->in_script ? "lua"
                          : conn->multi.open ? "multi"
                                             : "toplevel",
                          .first_ms = now_ms, .last_ms = now_ms};
    char peer[NET_ADDR_TEXT_BYTES];
    copy_text(new.object, sizeof(new.object), refused->object);
    copy_text(new.user, sizeof(new.user), refused->user);
    snprintf(new.client, sizeof(new.client), "id=%" PRIu64 " addr=%s name=%s db=%u user=%s",
             conn->id, net_addr_format(&conn->peer, peer), conn->info.name, conn->db,
             conn->user.name);
    uint32_t at = 0;
    while (at < log->count && !is_repeated(&log->entries[at], &new))
        at++;
    if (at < log->count) {
        new.id = log->entries[at].id;
        new.count = log->entries[at].count;
        new.first_ms = log->entries[at].first_ms;
    } else {
        new.id = log->next_id++;
        log->count += log->count < LOG_ENTRIES_MAX;
        at = log->count - 1;
    }
    new.count++;
    memmove(log->entries + 1, log->entries, at * sizeof(new));
    log->entries[0] = new;
}

struct script_refusal {
    struct kv_conn *conn;
    struct kv_refused refused;
};

static int64_t
add_script_refusal(void *arg)
{
    const struct script_refusal *script = arg;
    access_of(script->conn)->denied_count++;
    kv_acl_log_add(script->conn, &script->refused);
    return 0;
}

/* The script ran on its leader, which may be another node, so only its error tells. */
void
kv_acl_log_script(struct kv_conn *conn, struct bytes reply)
{
    if (conn->user.preset != KV_PRESET_CUSTOM || kv_reply_error_code(reply) != KV_ERROR_ERR)
        return;
    for (enum kv_refusal refusal = KV_REFUSED_COMMAND; refusal <= KV_REFUSED_CHANNEL; refusal++) {
        size_t count = strlen(kv_script_refusals[refusal]), at = strlen("- ('") + count;
        if (reply.count < at || memcmp(reply.data + 1, kv_script_refusals[refusal], count) != 0)
            continue;
        const uint8_t *object = reply.data + at, *end = memmem(object, reply.count - at, "')", 2);
        const struct kv_arg user = {(const uint8_t *)conn->user.name, strlen(conn->user.name)};
        struct script_refusal script = {
            conn, {refusal, user, {object, end ? (size_t)(end - object) : 0}, true}};
        partition_on_shard(0, add_script_refusal, &script);
        return;
    }
}

static void
put_refusal(struct kv_local *local, const struct refusal *refusal)
{
    uint64_t now_ms = skein_wall_ns() / 1000000;
    uint64_t age_ms = now_ms > refusal->last_ms ? now_ms - refusal->last_ms : 0;
    const char *const texts[][2] = {{"reason", refusal->reason},
                                    {"context", refusal->context},
                                    {"object", refusal->object},
                                    {"username", refusal->user},
                                    {"client-info", refusal->client}};
    static const char *const names[] = {"count", "entry-id", "timestamp-created",
                                        "timestamp-last-updated"};
    const uint64_t numbers[] = {refusal->count, refusal->id, refusal->first_ms, refusal->last_ms};
    char age[32];
    kv_local_map(local, BASE_COUNT_OF(texts) + BASE_COUNT_OF(names) + 1);
    for (size_t i = 0; i < BASE_COUNT_OF(names); i++) {
        kv_local_bulk(local, names[i]);
        kv_reply_integer(local->out, (int64_t)numbers[i]);
    }
    for (size_t i = 0; i < BASE_COUNT_OF(texts); i++) {
        kv_local_bulk(local, texts[i][0]);
        kv_local_bulk(local, texts[i][1]);
    }
    kv_local_bulk(local, "age-seconds");
    snprintf(age, sizeof(age), "%.3f", (double)age_ms / 1000);
    if (local->conn->resp3)
        kv_local_printf(local->out, ",%s\r\n", age);
    else
        kv_local_bulk(local, age);
}

void
kv_local_acl_log(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    struct kv_acl_log *log = local->server->access.log;
    int64_t wanted = LOG_COUNT_DEFAULT;
    if (argc > 3) {
        kv_local_wrong_arity(local, "acl", "log");
    } else if (argc == 3 && kv_local_is(&argv[2], "reset")) {
        if (log)
            log->count = 0;
        kv_reply_simple(local->out, "OK");
    } else if (argc == 3 && !kv_resp_integer(argv[2].data, argv[2].count, &wanted)) {
        kv_reply_error(local->out, "ERR value is not an integer or out of range");
    } else {
        uint32_t count = !log || wanted < 0    ? 0
                         : wanted < log->count ? (uint32_t)wanted
                                               : log->count;
        kv_reply_array(local->out, count);
        for (uint32_t i = 0; i < count; i++)
            put_refusal(local, &log->entries[i]);
    }
}
