/* SPDX-License-Identifier: Apache-2.0 */
/* Several commands at once: pipelines and transactions. */
#include <stdio.h>

#include "base/units.h"
#include "base/usage.h"
#include "core/backoff.h"
#include "core/failure.h"
#include "db/redis/internal.h"

#define LOST_WATCH_PAUSE_NS (50 * MS_NS)

struct skein_redis_watch {
    uint64_t magic; /* base/usage.h */
    struct skein_redis *redis;
    struct redis_link *link;
    int slot; /* of the first key */
};

/* ---- pipelines ---- */

struct item {
    struct redis_call call;
    struct redis_node *node;
    int rc;
    bool is_done;
};

/* Once a connection has failed, nothing more is sent, so no command overtakes an earlier one. */
static void
submit_item(struct skein_redis *redis, struct item *item, const struct item *previous,
            const struct item *failed, uint64_t deadline_ns)
{
    struct redis_call *call = &item->call;
    struct redis_node *redirect = call->redirect;
    call->redirect = NULL;
    call->request.sent = false;
    if (failed) {
        item->rc = redis_fail(&call->request.reply, failed->rc, "not sent: %s",
                              failed->call.request.reply.data);
        return;
    }
    item->node = redirect ? redirect : redis_node_for(redis, call->slot);
    if (previous && ((!redis->owners && !redirect) || previous->node == item->node)) {
        item->node = previous->node;
        call->link = redis_link_retain(previous->call.link);
    } else if (redirect) {
        item->rc =
            redis_node_link(redis, redirect, false, &call->link, &call->request.reply, deadline_ns);
    } else {
        item->rc = redis_node_link_any(redis, call->slot, &item->node, &call->link,
                                       &call->request.reply, deadline_ns);
    }
    if (item->rc == 0 && (call->traits & REDIS_PUBLISHES))
        item->rc = redis_role_check_publisher(redis, call->link, &call->request, deadline_ns);
    call->request.writes = redis_is_write(call->traits);
    item->node->written |= call->request.writes;
    if (item->rc == 0)
        item->rc = redis_link_submit(call->link, &call->request, deadline_ns);
}

/* **Returns** the item's result, or 0 with call.redirect set. */
static int
finish_item(struct skein_redis *redis, struct item *item, uint64_t deadline_ns)
{
    struct redis_call *call = &item->call;
    struct skein_redis_reply *reply = &call->request.reply;
    int rc = item->rc < 0 ? item->rc : redis_link_wait(call->link, &call->request, deadline_ns);
    if (rc == 0 && call->request.needs_role)
        rc = redis_role_confirm_publisher(redis, call->link, &call->request, deadline_ns);
    redis_link_release(call->link);
    call->link = NULL;
    if (rc < 0 && rc != -SKEIN_ECANCELED && call->request.sent && !(call->traits & REDIS_READS))
        return redis_unknown(reply);
    if (rc < 0 || reply->type != SKEIN_REDIS_ERROR)
        return rc;
    if (redis_is_error(reply, "UNKNOWN"))
        return redis_unknown(reply);
    if (redis_node_demoted(redis, item->node, reply))
        return -SKEIN_EREFUSED;
    if (!redis_may_come_from_script(call))
        call->redirect = redis_node_redirect(redis, item->node, reply, deadline_ns);
    call->request.asking = redis_is_error(reply, "ASK");
    return call->redirect ? 0 : -SKEIN_EREFUSED;
}

static int
plan(struct skein_redis *redis, const struct skein_redis_step *steps, size_t count,
     struct item *items, struct skein_redis_reply *reply)
{
    for (size_t i = 0; i < count; i++) {
        int traits = redis_check(&steps[i], reply);
        if (traits < 0)
            return traits;
        if (traits & REDIS_BLOCKS)
            return redis_fail(reply, -SKEIN_EINVALID, "a pipeline cannot have a blocking command");
        items[i] =
            (struct item){.call = {.request = {.steps = &steps[i], .step_count = 1},
                                   .traits = (unsigned)traits,
                                   .slot = redis->owners ? redis_slot(&steps[i]) : REDIS_NO_SLOT}};
    }
    return 0;
}

static bool
has_failed(const struct item *item)
{
    return item->rc < 0 && item->rc != -SKEIN_EREFUSED;
}

/* Sends the items that are not done, unless one has @failed, and reads their replies. */
static void
run_round(struct skein_redis *redis, struct item *items, size_t count, const struct item *failed,
          uint64_t deadline_ns)
{
    const struct item *previous = NULL;
    for (struct item *item = items; item < items + count; item++) {
        if (item->is_done)
            continue;
        submit_item(redis, item, previous, failed, deadline_ns);
        previous = item;
        if (!failed && item->rc < 0)
            failed = item;
    }
    for (struct item *item = items; item < items + count; item++) {
        if (item->is_done)
            continue;
        item->rc = finish_item(redis, item, deadline_ns);
        item->is_done = !item->call.redirect;
    }
}

static bool
runs_alone(const struct item *item)
{
    return item->call.traits & (REDIS_WAITS | REDIS_ALL_KEYS);
}

/* Runs the items up to the next WAIT or command on all keys, or that command, which must hold back
 * the later ones. **Returns** how many items have their result. */
static size_t
run_segment(struct skein_redis *redis, struct item *items, size_t count, const struct item **failed,
            uint64_t deadline_ns)
{
    if (runs_alone(items) && !*failed) {
        struct redis_request *request = &items->call.request;
        if (items->call.traits == REDIS_WAITS) {
            items->rc = redis_wait(redis, request->steps, &request->reply, deadline_ns);
        } else {
            items->rc = redis_fan_out(redis, request->steps, items->call.traits, &request->reply,
                                      deadline_ns);
            request->sent = true;
        }
        if (has_failed(items))
            *failed = items;
        return 1;
    }
    size_t end = 0;
    while (end < count && (*failed || !runs_alone(&items[end])))
        end++;
    run_round(redis, items, end, *failed, deadline_ns);
    /* The first redirected command goes alone, and waits until the cluster has settled. The others
     * then follow together, because one round trip for each would defeat the pipeline. */
    for (size_t i = 0; i < end; i++) {
        struct item *item = &items[i];
        if (!item->is_done) {
            item->rc = redis_call_run(redis, &item->call, deadline_ns);
            run_round(redis, item + 1, end - i - 1, has_failed(item) ? item : NULL, deadline_ns);
        }
        if (!*failed && has_failed(item))
            *failed = item;
    }
    return end;
}

/* A pipeline is not repeated, but the next one must not go to the same node if that is out of
 * order. A primary that is cut off from its cluster answers CLUSTERDOWN, and never names its
 * successor. One node is enough for each pipeline, because forgetting it scans the slot map. */
static void
leave_refusing_node(struct skein_redis *redis, const struct item *items, size_t count)
{
    for (const struct item *item = items; item < items + count; item++)
        if (item->node && item->rc == -SKEIN_EREFUSED &&
            redis_is_transient(&item->call.request.reply) &&
            !redis_may_come_from_script(&item->call)) {
            redis_node_failed(redis, item->node);
            return;
        }
}

static bool
has_sent_write(const struct item *items, size_t count)
{
    for (size_t i = 0; i < count; i++)
        if (items[i].call.request.sent && !(items[i].call.traits & REDIS_READS))
            return true;
    return false;
}

int
skein_redis_pipeline(struct skein_redis *redis, const struct skein_redis_step *steps, size_t count,
                     struct skein_redis_reply *out_replies, uint64_t deadline_ns)
{
    OBJECT_CHECK(redis);
    OWNER_CHECK(redis->shard);
    struct skein_redis_reply refusal = {0};
    struct item *items = mem_try_alloc(count * sizeof(*items));
    int rc = items ? plan(redis, steps, count, items, &refusal)
                   : redis_fail(&refusal, -SKEIN_ENOMEM, "no memory for the pipeline");
    for (size_t i = 0; rc < 0 && out_replies && i < count; i++) {
        out_replies[i] = (struct skein_redis_reply){0};
        redis_fail(&out_replies[i], rc, "%s", refusal.data);
    }
    redis_deliver(rc, &refusal, NULL);
    if (rc < 0 || !items) {
        mem_free(items);
        return rc;
    }
    const struct item *failed = NULL;
    deadline_ns = skein_deadline_nearest(deadline_ns);
    struct skein_span span;
    redis_span_begin(&span, skein_redis_text("PIPELINE"));
    redis->user_count++;
    struct failures *paused = failure_pause();
    for (size_t i = 0; i < count;)
        i += run_segment(redis, items + i, count - i, &failed, deadline_ns);
    failure_resume(paused);
    leave_refusing_node(redis, items, count);
    if (failed && has_sent_write(items, count))
        failure_of(failed->rc, FAILURE_MAY_HAVE_ACTED, "Redis");
    for (size_t i = 0; i < count; i++) {
        int result = redis_deliver(items[i].rc, &items[i].call.request.reply,
                                   out_replies ? &out_replies[i] : NULL);
        rc = rc < 0 ? rc : result;
    }
    skein_span_end(&span, rc);
    redis->user_count--;
    mem_free(items);
    return rc;
}

/* ---- transactions ---- */

int
skein_redis_watch_open(struct skein_redis *redis, const struct skein_redis_arg *keys, size_t count,
                       struct skein_redis_watch **out_watch, struct skein_redis_reply *out_reply,
                       uint64_t deadline_ns)
{
    OBJECT_CHECK(redis);
    OWNER_CHECK(redis->shard);
    const struct skein_redis_arg word = {"WATCH", 5};
    const struct skein_redis_step step = {keys, count};
    struct redis_call call = {.request = {.steps = &step, .step_count = 1, .prefix = {&word, 1}},
                              .traits = REDIS_READS,
                              .slot = count ? redis_key_slot(keys[0]) : REDIS_NO_SLOT,
                              .keep_link = true};
    struct skein_span span;
    redis_span_begin(&span, word);
    int rc = redis_call_run(redis, &call, deadline_ns);
    if (rc == 0) {
        *out_watch = mem_alloc(sizeof(**out_watch));
        **out_watch =
            (struct skein_redis_watch){.redis = redis, .link = call.link, .slot = call.slot};
        OBJECT_OPEN(*out_watch);
        redis->user_count++;
    }
    skein_span_end(&span, rc);
    return redis_deliver(rc, &call.request.reply, out_reply);
}

static void
free_watch(struct skein_redis_watch *watch, bool reusable)
{
    if (reusable)
        redis_link_put_idle(watch->link);
    else
        redis_link_release(watch->link);
    watch->redis->user_count--;
    OBJECT_CLOSE(watch);
    mem_free(watch);
}

void
skein_redis_watch_close(struct skein_redis_watch *watch)
{
    OBJECT_CHECK_OR_NULL(watch);
    if (!watch)
        return;
    OWNER_CHECK(watch->redis->shard);
    const struct skein_redis_arg word = {"UNWATCH", 7};
    struct redis_request request = {.steps = &(struct skein_redis_step){&word, 1}, .step_count = 1};
    int rc = redis_link_run(watch->link, &request,
                            redis_soon(skein_deadline_ns(), watch->redis->options.connect_ns));
    free_watch(watch, rc == 0 && request.reply.type == SKEIN_REDIS_STRING);
    skein_redis_reply_deinit(&request.reply);
}

/* Whether @reply redirects the slot of the watch. A redirect of another slot would come again after
 * every new watch. */
static bool
redirects_watch(const struct skein_redis_watch *watch, const struct skein_redis_reply *reply)
{
    char moved[32], ask[32];
    snprintf(moved, sizeof(moved), "MOVED %d", watch->slot);
    snprintf(ask, sizeof(ask), "ASK %d", watch->slot);
    return redis_is_error(reply, moved) || redis_is_error(reply, ask);
}

/* The caller starts over at once, and loses the next watch too until a slot's migration has ended,
 * so pause here. Sending ASKING instead would be unsafe: the slot's new owner would then accept a
 * write to a key that is still on the old one. */
static int
lose_watch(struct skein_redis_reply *reply, uint64_t deadline_ns)
{
    if (redis_is_redirect(reply) || redis_is_transient(reply))
        (void)!skein_sleep(redis_soon(deadline_ns, backoff_jitter(LOST_WATCH_PAUSE_NS)));
    return redis_fail(reply, -SKEIN_EBUSY, "the watch was lost: %s", reply->data);
}

/* A watch lives in its connection, so there is only one attempt. */
static int
exec_watched(struct skein_redis_watch *watch, struct redis_request *request, uint64_t deadline_ns)
{
    struct skein_redis_reply *reply = &request->reply;
    struct redis_node *node = redis_link_node(watch->link);
    node->written = request->writes = true;
    int rc = redis_link_run(watch->link, request, skein_deadline_nearest(deadline_ns));
    if (rc == 0 && request->needs_role && reply->type != SKEIN_REDIS_NULL)
        rc = redis_role_confirm_publisher(watch->redis, watch->link, request, deadline_ns);
    /* With a single host, starting over might never end. */
    bool moves = redis_node_demoted(watch->redis, node, reply) && watch->redis->node_count > 1;
    moves |= reply->type == SKEIN_REDIS_ERROR && redirects_watch(watch, reply);
    /* After a redirect, EXEC has discarded the transaction and the watch. */
    free_watch(watch, rc == 0 && (reply->type != SKEIN_REDIS_ERROR || redis_is_redirect(reply)));
    if (rc == -SKEIN_ECANCELED)
        return rc;
    if (rc < 0 ? request->sent : redis_is_error(reply, "UNKNOWN"))
        return redis_unknown(reply);
    if (rc == -SKEIN_ECLOSED || moves || redis_is_transient(reply))
        return lose_watch(reply, deadline_ns);
    if (redis_is_redirect(reply))
        return redis_fail(reply, -SKEIN_EREFUSED,
                          "CROSSSLOT the commands use another slot than the watched keys; give all "
                          "keys the same {tag}");
    if (rc == 0 && reply->type == SKEIN_REDIS_NULL)
        return redis_fail(reply, -SKEIN_EBUSY, "a watched key has changed");
    return rc == 0 && reply->type == SKEIN_REDIS_ERROR ? -SKEIN_EREFUSED : rc;
}

int
skein_redis_exec(struct skein_redis *redis, struct skein_redis_watch *watch,
                 const struct skein_redis_step *steps, size_t count,
                 struct skein_redis_reply *out_reply, uint64_t deadline_ns)
{
    OBJECT_CHECK(redis);
    OBJECT_CHECK_OR_NULL(watch);
    OWNER_CHECK(redis->shard);
    struct redis_call call = {.request = {.steps = steps, .step_count = count, .transaction = true},
                              .slot = REDIS_NO_SLOT};
    struct skein_span span;
    redis_span_begin(&span, skein_redis_text("MULTI"));
    int rc = 0;
    for (size_t i = 0; i < count && rc >= 0; i++) {
        rc = redis_check(&steps[i], &call.request.reply);
        call.traits |= rc > 0 ? (unsigned)rc & REDIS_PUBLISHES : 0;
        call.request.needs_role = call.traits & REDIS_PUBLISHES;
        if (rc > 0 && (rc & REDIS_ALL_KEYS))
            rc = redis_refuse_fan_out(redis, &steps[i], &call.request.reply,
                                      skein_deadline_nearest(deadline_ns));
        if (rc >= 0 && redis->owners && call.slot == REDIS_NO_SLOT)
            call.slot = redis_slot(&steps[i]);
    }
    if (rc < 0)
        skein_redis_watch_close(watch);
    else if (watch)
        rc = exec_watched(watch, &call.request, deadline_ns);
    else
        rc = redis_call_run(redis, &call, deadline_ns);
    skein_span_end(&span, rc);
    return redis_deliver(rc, &call.request.reply, out_reply);
}
