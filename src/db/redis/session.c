/* SPDX-License-Identifier: Apache-2.0 */
/* Skein's sessions (docs/design/replication.md). A client has one session at a time,
 * and its sequences keep rising from one session to the next. */
#include "db/number.h"
#include "db/redis/internal.h"

#define TTL_MS_MIN 120000
#define TTL_MS_MAX 86400000
#define CLOSE_NS UINT64_C(500000000)

int
redis_session_reserve(struct redis_session *session, uint64_t *out_sequence, uint64_t deadline_ns)
{
    while (session->next - session->oldest == REDIS_WINDOW) {
        int rc = skein_wait(&session->room, deadline_ns);
        if (rc < 0)
            return rc;
    }
    *out_sequence = session->next++;
    return 0;
}

void
redis_session_resolve(struct redis_session *session, uint64_t sequence)
{
    skein_assert(sequence >= session->oldest && sequence < session->next);
    session->resolved_mask |= 1u << (sequence - session->oldest);
    for (; session->resolved_mask & 1; session->resolved_mask >>= 1) {
        session->oldest++;
        skein_wake_one(&session->room);
    }
}

/* Whether @reply comes from a server that has sessions, and only cannot open one at the moment. Any
 * other error may be a proxy's way to say that it does not know the command. */
static bool
is_failure_of_skein(const struct redis_session *session, const struct skein_redis_reply *reply)
{
    static const char *const prefixes[] = {"OOM", "NOSPACE", "NOTYET", "NOREPLICAS", "READONLY"};
    for (size_t i = 0; i < BASE_COUNT_OF(prefixes); i++)
        if (redis_is_error(reply, prefixes[i]))
            return true;
    return session->was_open && reply->type == SKEIN_REDIS_ERROR &&
           !redis_is_error(reply, "ERR unknown command");
}

/* The session has to outlive the retries of a write. */
static int
open_session(struct skein_redis *redis, struct redis_link *link, struct skein_redis_reply *reply,
             uint64_t deadline_ns)
{
    struct redis_session *session = &redis->session;
    uint64_t ttl_ms = redis->options.retry_ns / 1000000 * 2;
    char ttl[DB_NUMBER_BYTES];
    ttl_ms = ttl_ms < TTL_MS_MIN ? TTL_MS_MIN : ttl_ms < TTL_MS_MAX ? ttl_ms : TTL_MS_MAX;
    ttl_ms = session->ttl_ms ? session->ttl_ms : ttl_ms;
    const struct skein_redis_arg argv[] = {
        {"SKEIN", 5}, {"SESSION", 7}, {"OPEN", 4}, {ttl, db_format_int(ttl, (int64_t)ttl_ms)}};
    struct redis_request request = {.steps = &(struct skein_redis_step){argv, 4}, .step_count = 1};
    int rc = redis_link_run(link, &request, deadline_ns);
    skein_redis_reply_deinit(reply);
    *reply = request.reply;
    if (rc == -SKEIN_ECLOSED && request.sent && !session->was_open && !redis->connect)
        session->absent = ++session->close_count >= REDIS_CLOSE_COUNT_MAX;
    if (rc < 0)
        return rc;
    session->close_count = 0;
    if (redis_is_transient(reply) || redis_is_error(reply, "UNKNOWN"))
        return -SKEIN_EAGAIN;
    /* This user has no sessions, or may not write at all. Another login may differ. */
    if (redis_is_error(reply, "NOPERM") || redis_is_error(reply, "NOAUTH"))
        return 0;
    if (is_failure_of_skein(session, reply))
        return -SKEIN_EREFUSED;
    if (reply->type == SKEIN_REDIS_STRING && reply->bytes == sizeof(session->id) - 1)
        memcpy(session->id, reply->data, sizeof(session->id));
    else
        session->absent = true;
    session->was_open |= session->id[0] != 0;
    return 0;
}

int
redis_session_join(struct skein_redis *redis, struct redis_link *link, struct redis_call *call,
                   uint64_t deadline_ns)
{
    struct redis_session *session = &redis->session;
    if (!session->id[0] && !session->absent) {
        int rc = skein_mutex_lock(&session->opening, deadline_ns);
        if (rc < 0)
            return redis_fail(&call->request.reply, rc, "%s", skein_error_text(rc));
        if (!session->id[0] && !session->absent)
            rc = open_session(redis, link, &call->request.reply, deadline_ns);
        skein_mutex_unlock(&session->opening);
        if (rc < 0)
            return rc;
    }
    memcpy(call->session_id, session->id, sizeof(session->id));
    call->in_session = session->id[0] != 0;
    return 0;
}

void
redis_session_close(struct skein_redis *redis)
{
    if (!redis->session.id[0])
        return;
    struct redis_link *link = redis_link_take_idle(redis->nodes[redis->current]);
    const struct skein_redis_arg argv[] = {
        {"SKEIN", 5}, {"SESSION", 7}, {"CLOSE", 5}, skein_redis_text(redis->session.id)};
    struct redis_request request = {.steps = &(struct skein_redis_step){argv, 4}, .step_count = 1};
    uint64_t deadline_ns = skein_deadline_in(CLOSE_NS);
    if (link && redis_link_await(link, &request.reply, deadline_ns) == 0)
        (void)!redis_link_run(link, &request, deadline_ns);
    skein_redis_reply_deinit(&request.reply);
    redis_link_release(link);
}
