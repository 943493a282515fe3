/* SPDX-License-Identifier: Apache-2.0 */
/* One command's attempts, and the rules for when another one is safe. */
#include <ctype.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/usage.h"
#include "core/backoff.h"
#include "core/failure.h"
#include "core/trace/trace.h"
#include "db/number.h"
#include "db/redis/internal.h"
#include "skein/timer.h"

#define PAUSE_NS_MIN UINT64_C(5000000)
#define PAUSE_NS_MAX UINT64_C(250000000)
#define WORD_COUNT_MAX 32
/* The most attempts in a row without a pause. One redirect may lead to another. */
#define HURRIED_COUNT_MAX 3

/* The results of an attempt, besides 0 and final errors. */
enum { AGAIN_NOW = 1, AGAIN_LATER };

bool
redis_is_transient(const struct skein_redis_reply *reply)
{
    static const char *const prefixes[] = {
        /* Redis */
        "BUSY", "CLUSTERDOWN", "LOADING", "MASTERDOWN", "TRYAGAIN", "ERR max number of clients",
        /* Skein */
        "DISKFAILED", "NOLEADER", "STALE", "STOPPING", "WITNESS", "ERR this node cannot serve",
        "ERR the memory of this node"};
    for (size_t i = 0; i < BASE_COUNT_OF(prefixes); i++)
        if (redis_is_error(reply, prefixes[i]))
            return true;
    return false;
}

bool
redis_is_redirect(const struct skein_redis_reply *reply)
{
    return redis_is_error(reply, "MOVED") || redis_is_error(reply, "ASK");
}

int
redis_unknown(struct skein_redis_reply *reply)
{
    return redis_fail(reply, -SKEIN_EUNKNOWN, "the write may or may not be applied: %s",
                      reply->data);
}

void
redis_span_begin(struct skein_span *span, struct skein_redis_arg command)
{
    *span = (struct skein_span){0};
    if (!trace_may_be_on() || !trace_current_span())
        return;
    char name[32] = "";
    const unsigned char *word = (const void *)command.data;
    for (size_t i = 0; i < command.bytes && i + 1 < sizeof(name) && isgraph(word[i]); i++)
        name[i] = (char)toupper(word[i]);
    trace_begin_detached(span, name, SKEIN_SPAN_CLIENT, NULL);
    skein_span_set_text(span, "db.system.name", "redis");
}

/* Whether an error reply is about the command or its data, and so is not an outage. It is an outage
 * if the server is out of order, or refuses the program's own login. */
static bool
is_answer(int rc, const struct skein_redis_reply *reply)
{
    static const char *const outages[] = {"MISCONF", "NOAUTH", "NOPERM", "NOREPLICAS",
                                          "NOSPACE", "NOTYET", "OOM",    "READONLY"};
    if (rc != -SKEIN_EREFUSED || reply->type != SKEIN_REDIS_ERROR || redis_is_transient(reply))
        return false;
    for (size_t i = 0; i < BASE_COUNT_OF(outages); i++)
        if (redis_is_error(reply, outages[i]))
            return false;
    return true;
}

int
redis_deliver(int rc, struct skein_redis_reply *reply, struct skein_redis_reply *out_reply)
{
    if (rc < 0) {
        /* The record may be logged, and a server puts a command's arguments in quotes. */
        const char *text = reply->data ? reply->data : skein_error_text(rc);
        bool is_normal = is_answer(rc, reply);
        failure_record(rc, is_normal ? FAILURE_ANSWER : 0, "Redis: %.*s",
                       (int)strcspn(text, is_normal ? "'`\"" : ""), text);
    }
    if (out_reply)
        *out_reply = *reply;
    else
        skein_redis_reply_deinit(reply);
    return rc;
}

/* Whether the server may give this error before it checks the session for a repeated write. Such an
 * error shows that this attempt had no effect, but an earlier attempt may have been applied. */
static bool
may_precede_session(const struct skein_redis_reply *reply)
{
    static const char *const prefixes[] = {"OOM",
                                           "NOSPACE",
                                           "NOPERM",
                                           "NOAUTH",
                                           "ERR the transaction",
                                           "ERR the command",
                                           "ERR the commands"};
    for (size_t i = 0; i < BASE_COUNT_OF(prefixes); i++)
        if (redis_is_error(reply, prefixes[i]))
            return true;
    return false;
}

static int
judge_session_error(struct skein_redis *redis, struct redis_call *call)
{
    struct skein_redis_reply *reply = &call->request.reply;
    /* For a script, require the start of the server's own message as well as the error code. A
     * script could return the same code itself after it has written, and must then not run
     * again. */
    bool is_script = call->traits & REDIS_SCRIPT;
    if (redis_is_error(reply, is_script ? "REPEATED this sequence" : "REPEATED"))
        return -SKEIN_EREPEATED;
    if (redis_is_error(reply, is_script ? "NOSESSION no such session, or" : "NOSESSION")) {
        if (strcmp(redis->session.id, call->session_id) == 0)
            redis->session.id[0] = 0;
        call->session_id[0] = 0;
        return call->doubtful ? -SKEIN_EUNKNOWN : AGAIN_NOW;
    }
    /* If an earlier attempt may have been applied, NOTYET from a node that is not upgraded does not
     * settle that. So try again later to learn the outcome. */
    if (call->doubtful && redis_is_error(reply, "NOTYET"))
        return AGAIN_LATER;
    if (call->doubtful && may_precede_session(reply))
        return -SKEIN_EUNKNOWN;
    if (redis_is_error(reply, "ERR") &&
        strstr(reply->data, "' writes nothing: it needs no session")) {
        call->in_session = call->doubtful = false;
        return AGAIN_NOW;
    }
    return -SKEIN_EREFUSED;
}

/* Whether @reply is a transient error in the server's own words. The server gives these only
 * before it starts a command, and never to a call from within a script. The phrases leave out the
 * product's name, which differs between Redis and Valkey. */
static bool
is_refusal_by_server(const struct skein_redis_reply *reply)
{
    static const struct {
        const char *code, *phrase;
    } refusals[] = {{"BUSY", " is busy running a "},
                    {"CLUSTERDOWN", " Hash slot not served"},
                    {"CLUSTERDOWN", " The cluster is down"},
                    {"LOADING", " is loading the dataset in memory"},
                    {"MASTERDOWN", " Link with MASTER is down"},
                    {"TRYAGAIN", " Multiple keys request during rehashing of slot"}};
    for (size_t i = 0; i < BASE_COUNT_OF(refusals); i++)
        if (redis_is_error(reply, refusals[i].code) && strstr(reply->data, refusals[i].phrase))
            return true;
    return false;
}

/* Whether a script itself may have produced the error reply. A script can return any text after it
 * has written, and a retry would repeat those writes. So an error code alone is not attributed to
 * the server: a refusal must have its wording, and a redirect must name the script's own slot. */
bool
redis_may_come_from_script(const struct redis_call *call)
{
    const struct skein_redis_reply *reply = &call->request.reply;
    if (!(call->traits & REDIS_SCRIPT) || call->in_session || redis_is_error(reply, "UNKNOWN"))
        return false;
    char moved[32], ask[32];
    int slot = redis_slot(call->request.steps);
    snprintf(moved, sizeof(moved), "MOVED %d", slot);
    snprintf(ask, sizeof(ask), "ASK %d", slot);
    return !redis_is_error(reply, moved) && !redis_is_error(reply, ask) &&
           !is_refusal_by_server(reply);
}

static int
lose_position(struct skein_redis_reply *reply)
{
    return redis_fail(reply, -SKEIN_ECLOSED,
                      "XREAD was interrupted, and repeating it would skip entries; pass the last "
                      "ID that you have seen instead of $: %s",
                      reply->data);
}

static int
judge_error(struct skein_redis *redis, struct redis_call *call, struct redis_node *node,
            uint64_t deadline_ns)
{
    struct skein_redis_reply *reply = &call->request.reply;
    bool demoted = redis_node_demoted(redis, node, reply);
    if (redis_may_come_from_script(call))
        return -SKEIN_EREFUSED;
    if (demoted && (call->traits & REDIS_FROM_NOW))
        return lose_position(reply);
    /* The node has turned out to be a replica, so try again at once to reach the primary. If only
     * one host is known, do that only once, because the user may have chosen a replica on
     * purpose. */
    if (demoted && !call->doubtful && (redis->node_count > 1 || !call->met_replica)) {
        call->met_replica = true;
        return AGAIN_NOW;
    }
    call->redirect = redis_node_redirect(redis, node, reply, deadline_ns);
    if (call->redirect) {
        call->request.asking = redis_is_error(reply, "ASK");
        return AGAIN_NOW;
    }
    bool unknown = redis_is_error(reply, "UNKNOWN");
    call->doubtful |=
        (unknown && !(call->traits & REDIS_READS)) ||
        ((call->traits & REDIS_SCRIPT) && call->in_session && redis_is_transient(reply));
    if (call->doubtful && !call->in_session)
        return -SKEIN_EUNKNOWN;
    if (unknown || redis_is_transient(reply)) {
        redis_node_failed(redis, node);
        return call->traits & REDIS_FROM_NOW ? lose_position(reply) : AGAIN_LATER;
    }
    return call->in_session ? judge_session_error(redis, call) : -SKEIN_EREFUSED;
}

static int
send_in_session(struct redis_link *link, struct redis_call *call, uint64_t deadline_ns)
{
    char sequence[DB_NUMBER_BYTES];
    const struct skein_redis_arg prefix[] = {
        {"SKEIN", 5},
        {"ONCE", 4},
        skein_redis_text(call->session_id),
        {sequence, db_format_int(sequence, (int64_t)call->sequence)}};
    call->request.prefix = (struct skein_redis_step){prefix, BASE_COUNT_OF(prefix)};
    int rc = redis_link_run(link, &call->request, deadline_ns);
    call->request.prefix = (struct skein_redis_step){0};
    return rc;
}

/* Sends the command to @node and reads the reply. A write in a session gets a connection of its
 * own, so that concurrent writes can share a commit: Skein answers the session writes of one
 * connection one by one. The session itself is opened on the shared connection, because until then
 * the server may be Redis, which has no sessions. */
static int
exchange(struct skein_redis *redis, struct redis_call *call, struct redis_node *node,
         uint64_t deadline_ns)
{
    struct redis_request *request = &call->request;
    struct redis_link *link = NULL;
    int rc = 0;
    request->sent = false;
    if (call->in_session && !call->session_id[0]) {
        /* A client with its own `connect` function makes one call at a time, so it opens the
         * session on the same connection that then sends the command. */
        bool reused = redis->connect != NULL;
        if (!redis->session.id[0])
            rc = redis_node_link(redis, node, reused, &link, &request->reply, deadline_ns);
        if (rc == 0)
            rc = redis_session_join(redis, link, call, deadline_ns);
        if (link && reused)
            redis_link_put_idle(link);
        else
            redis_link_release(link);
    }
    if (rc == 0 && call->in_session && !call->sequence &&
        (rc = redis_session_reserve(&redis->session, &call->sequence, deadline_ns)) < 0)
        redis_fail(&request->reply, rc, "32 earlier writes are unanswered: %s",
                   skein_error_text(rc));
    bool private_link =
        call->in_session || call->keep_link || (call->traits & REDIS_BLOCKS) || redis->connect;
    if (rc == 0)
        rc = redis_node_link(redis, node, private_link, &link, &request->reply, deadline_ns);
    if (rc == 0 && (call->traits & REDIS_PUBLISHES) &&
        (rc = redis_role_check_publisher(redis, link, request, deadline_ns)) < 0)
        redis_link_release(link);
    if (rc < 0)
        return rc;
    request->writes = redis_is_write(call->traits);
    node->written |= request->writes;
    rc = call->in_session ? send_in_session(link, call, deadline_ns)
                          : redis_link_run(link, request, deadline_ns);
    if (rc == 0 && request->needs_role)
        rc = redis_role_confirm_publisher(redis, link, request, deadline_ns);
    /* A redirected WATCH watches nothing, so its connection can be used again. */
    if (call->keep_link && rc == 0 && request->reply.type != SKEIN_REDIS_ERROR)
        call->link = link;
    else if (private_link && (!call->keep_link || redis_is_redirect(&request->reply)))
        redis_link_put_idle(link);
    else
        redis_link_release(link);
    return rc;
}

static int
attempt(struct skein_redis *redis, struct redis_call *call, uint64_t deadline_ns)
{
    struct redis_node *node = call->redirect ? call->redirect : redis_node_for(redis, call->slot);
    call->request.asking = (call->request.asking && call->redirect) || call->always_asks;
    call->redirect = NULL;
    int rc = exchange(redis, call, node, deadline_ns);
    if (rc == 0 && call->request.reply.type != SKEIN_REDIS_ERROR)
        return 0;
    if (rc == 0)
        return judge_error(redis, call, node, deadline_ns);
    /* As after READONLY, the only host gets a second connection, and is then taken to be meant. */
    if (rc == -SKEIN_EAGAIN && (call->traits & REDIS_PUBLISHES) && redis->node_count == 1) {
        bool was_replica = call->met_replica;
        call->met_replica = true;
        return was_replica ? -SKEIN_EREFUSED : AGAIN_NOW;
    }
    call->doubtful |= call->request.sent && !(call->traits & REDIS_READS);
    bool hopeless = rc == -SKEIN_ECANCELED || rc == -SKEIN_EIDENTITY || rc == -SKEIN_EREFUSED ||
                    rc == -SKEIN_ETOOBIG || rc == -SKEIN_EPROTO || rc == -SKEIN_ENOMEM ||
                    rc == -SKEIN_EINVALID ||
                    (rc == -SKEIN_ETIMEDOUT && skein_now_ns() >= deadline_ns);
    /* Record the node as failed also if the caller's deadline passed before anything was sent.
     * Otherwise callers with short deadlines would never move on to another node. */
    if (!hopeless || (rc == -SKEIN_ETIMEDOUT && !call->request.sent))
        redis_node_failed(redis, node);
    if (call->doubtful && rc != -SKEIN_ECANCELED && (hopeless || !call->in_session))
        return -SKEIN_EUNKNOWN;
    if (!hopeless && call->request.sent && (call->traits & REDIS_FROM_NOW))
        return lose_position(&call->request.reply);
    return hopeless ? rc : AGAIN_LATER;
}

static int
keep_attempting(struct skein_redis *redis, struct redis_call *call, uint64_t deadline_ns)
{
    struct backoff backoff = backoff_of(PAUSE_NS_MIN, PAUSE_NS_MAX);
    uint64_t give_up_ns = 0;
    if (deadline_ns != SKEIN_NEVER && skein_coarse_now_ns() >= deadline_ns)
        return redis_fail(&call->request.reply, -SKEIN_ETIMEDOUT, "the deadline had passed");
    for (unsigned hurried_count = 0;;) {
        int rc = attempt(redis, call, deadline_ns);
        if (rc <= 0 || call->is_single)
            return rc <= 0 ? rc : -SKEIN_EAGAIN;
        if (rc == AGAIN_NOW && ++hurried_count <= HURRIED_COUNT_MAX)
            continue;
        if (!give_up_ns)
            give_up_ns = redis_soon(deadline_ns, redis->options.retry_ns);
        rc = skein_sleep(redis_soon(give_up_ns, backoff_jitter(backoff_next(&backoff))));
        if (rc == -SKEIN_ECANCELED)
            return rc;
        if (skein_now_ns() >= give_up_ns)
            return call->doubtful ? -SKEIN_EUNKNOWN : -SKEIN_ETIMEDOUT;
        redis->stats.retry_count++;
    }
}

int
redis_call_run(struct skein_redis *redis, struct redis_call *call, uint64_t deadline_ns)
{
    redis->user_count++;
    call->request.blocks = call->traits & REDIS_BLOCKS;
    struct failures *paused = failure_pause();
    int rc = keep_attempting(redis, call, skein_deadline_nearest(deadline_ns));
    failure_resume(paused);
    if (call->sequence)
        redis_session_resolve(&redis->session, call->sequence);
    redis->user_count--;
    return rc == -SKEIN_EUNKNOWN ? redis_unknown(&call->request.reply) : rc;
}

static int
run_step(struct skein_redis *redis, const struct skein_redis_step *step,
         struct skein_redis_reply *out_reply, uint64_t deadline_ns)
{
    struct redis_call call = {.request = {.steps = step, .step_count = 1}};
    int rc = redis_check(step, &call.request.reply);
    if (rc == REDIS_WAITS) {
        rc = redis_wait(redis, step, &call.request.reply, deadline_ns);
    } else if (rc > 0 && (rc & REDIS_ALL_KEYS)) {
        rc = redis_fan_out(redis, step, (unsigned)rc, &call.request.reply, deadline_ns);
    } else if (rc >= 0) {
        call.traits = (unsigned)rc;
        call.slot = redis->owners ? redis_slot(step) : REDIS_NO_SLOT;
        call.in_session = !(call.traits & ~REDIS_SCRIPT) && !redis->session.absent;
        rc = redis_call_run(redis, &call, deadline_ns);
    }
    *out_reply = call.request.reply;
    return rc;
}

int
skein_redis_call(struct skein_redis *redis, const struct skein_redis_arg *argv, size_t argc,
                 struct skein_redis_reply *out_reply, uint64_t deadline_ns)
{
    OBJECT_CHECK(redis);
    OWNER_CHECK(redis->shard);
    const struct skein_redis_step step = {argv, argc};
    struct skein_redis_reply reply;
    struct skein_span span;
    redis_span_begin(&span, argc > 0 ? argv[0] : skein_redis_text("redis"));
    int rc = run_step(redis, &step, &reply, deadline_ns);
    if (rc == 0)
        redis_scripts_note(redis, &step, &reply);
    struct skein_redis_arg *eval =
        rc == -SKEIN_EREFUSED ? redis_scripts_expand(redis, &step, &reply) : NULL;
    if (eval) {
        skein_redis_reply_deinit(&reply);
        rc = run_step(redis, &(struct skein_redis_step){eval, argc}, &reply, deadline_ns);
        mem_free(eval);
    }
    skein_span_end(&span, rc);
    return redis_deliver(rc, &reply, out_reply);
}

int
skein_redis_command(struct skein_redis *redis, struct skein_redis_reply *out_reply,
                    uint64_t deadline_ns, ...)
{
    OBJECT_CHECK(redis);
    struct skein_redis_arg argv[WORD_COUNT_MAX];
    size_t argc = 0;
    const char *word;
    va_list args;
    va_start(args, deadline_ns);
    while ((word = va_arg(args, const char *)) && argc < WORD_COUNT_MAX)
        argv[argc++] = skein_redis_text(word);
    va_end(args);
    if (!word)
        return skein_redis_call(redis, argv, argc, out_reply, deadline_ns);
    struct skein_redis_reply reply = {0};
    int rc = redis_fail(&reply, -SKEIN_EINVALID,
                        "a command of more than 32 arguments needs skein_redis_call");
    return redis_deliver(rc, &reply, out_reply);
}
