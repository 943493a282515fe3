/* SPDX-License-Identifier: Apache-2.0 */
/* Publish and subscribe. The caller's fiber reads the connection itself, so a slow consumer pushes
 * back on the server instead of filling a queue here. Only connecting and renewing the
 * subscriptions run in another fiber, because they may take longer than any one call waits. */
#include "base/amount.h"
#include "base/hash/table.h"
#include "base/usage.h"
#include "db/redis/internal.h"
#include "net/dialer.h"

#define PAUSE_NS_MIN UINT64_C(10000000)
#define PAUSE_NS_MAX UINT64_C(1000000000)
/* How many subscriptions are renewed in one round trip. They must fit in the socket's buffers. */
#define RENEWAL_COUNT_MAX 64

struct subscription {
    struct skein_list link, name_link;
    uint64_t hash;
    enum skein_redis_subscription kind;
    char *name;
};

/* A message that arrived while a confirmation was awaited; or a gap, if the reply is NULL. */
struct held {
    struct skein_list link;
    struct skein_redis_reply reply;
    size_t bytes;
};

/* An attempt to connect. While it runs, it owns the wire, and the subscriptions must not change. */
struct renewal {
    struct net_attempt attempt;
    bool is_pending; /* it has begun, and its result has not been taken */
    struct skein_scope fiber;
    struct net_redial redial;
    uint64_t due_ns; /* no attempt begins before then */
    uint64_t connected_ns;
    struct skein_redis_reply failure;
};

struct skein_redis_subscriber {
    uint64_t magic; /* base/usage.h */
    struct skein_redis *redis;
    struct redis_node *node;
    struct redis_wire wire; /* no stream: not connected */
    struct skein_list subscriptions, held;
    size_t held_bytes;
    struct hash_table by_name; /* the subscriptions */
    struct renewal renewal;
    uint64_t pinged_ns;
    struct skein_redis_reply current, failure;
};

/* A confirmation begins with its command's name. */
static const char *const verbs[2][2] = {[SKEIN_REDIS_CHANNEL] = {"unsubscribe", "subscribe"},
                                        [SKEIN_REDIS_PATTERN] = {"punsubscribe", "psubscribe"}};

static bool
is_kind(const struct skein_redis_reply *reply, const char *kind, size_t count)
{
    return reply->count == count && strcmp(reply->elements[0].data, kind) == 0;
}

static bool
is_message(const struct skein_redis_reply *reply)
{
    return is_kind(reply, "message", 3) || is_kind(reply, "pmessage", 4);
}

/* Takes @reply. NULL, or a message that does not fit, becomes a gap. */
static void
hold(struct skein_redis_subscriber *subscriber, struct skein_redis_reply *reply)
{
    size_t bytes = sizeof(struct held);
    for (size_t i = 0; reply && i < reply->count; i++)
        bytes += sizeof(*reply) + reply->elements[i].bytes;
    if (reply && subscriber->held_bytes + bytes > subscriber->redis->options.queue_bytes_max) {
        skein_redis_reply_deinit(reply);
        reply = NULL;
    }
    if (!reply && !list_is_empty(&subscriber->held) &&
        LIST_ENTRY(subscriber->held.prev, struct held, link)->reply.count == 0)
        return;
    struct held *held = mem_zalloc(sizeof(*held));
    if (reply)
        *held = (struct held){.reply = *reply, .bytes = bytes};
    subscriber->held_bytes += held->bytes;
    list_push_back(&subscriber->held, &held->link);
}

static int
disconnect(struct skein_redis_subscriber *subscriber, int rc, struct skein_redis_reply *failure)
{
    redis_wire_close(&subscriber->wire);
    if (!list_is_empty(&subscriber->subscriptions))
        hold(subscriber, NULL);
    return redis_fail(failure, rc, "%s:%u: %s", subscriber->node->host, subscriber->node->port,
                      skein_error_text(rc));
}

static int
send_change(struct skein_redis_subscriber *subscriber, const char *verb, const char *name,
            struct skein_redis_reply *failure, uint64_t deadline_ns)
{
    int rc = redis_wire_send(&subscriber->wire, (const char *[]){verb, name, NULL}, deadline_ns);
    return rc < 0 ? disconnect(subscriber, rc, failure) : 0;
}

/* Reads up to the confirmation of a change. */
static int
confirm_change(struct skein_redis_subscriber *subscriber, const char *verb,
               struct skein_redis_reply *failure, uint64_t deadline_ns)
{
    struct skein_redis_reply reply;
    int rc;
    while ((rc = redis_wire_read(&subscriber->wire, &reply, deadline_ns)) == 0) {
        if (is_message(&reply)) {
            hold(subscriber, &reply);
            continue;
        }
        bool confirmed = is_kind(&reply, verb, 3);
        if (reply.type == SKEIN_REDIS_ERROR)
            rc = redis_fail(failure, redis_is_transient(&reply) ? -SKEIN_EBUSY : -SKEIN_EREFUSED,
                            "%s", reply.data);
        skein_redis_reply_deinit(&reply);
        if (confirmed || rc < 0)
            return rc;
    }
    return disconnect(subscriber, rc, failure);
}

static int
change(struct skein_redis_subscriber *subscriber, const char *verb, const char *name,
       uint64_t deadline_ns)
{
    deadline_ns = redis_soon(deadline_ns, subscriber->redis->options.silence_ns);
    int rc = send_change(subscriber, verb, name, &subscriber->failure, deadline_ns);
    return rc < 0 ? rc : confirm_change(subscriber, verb, &subscriber->failure, deadline_ns);
}

/* ---- connecting ---- */

static int
renew_subscriptions(struct skein_redis_subscriber *subscriber, struct skein_redis_reply *failure)
{
    struct skein_list *end = &subscriber->subscriptions, *unsent = end->next;
    size_t unconfirmed_count = 0;
    int rc = 0;
    for (struct skein_list *oldest = unsent; rc == 0 && oldest != end;) {
        uint64_t deadline_ns = skein_deadline_in(subscriber->redis->options.silence_ns);
        if (unsent != end && unconfirmed_count < RENEWAL_COUNT_MAX) {
            const struct subscription *one = LIST_ENTRY(unsent, struct subscription, link);
            rc = send_change(subscriber, verbs[one->kind][true], one->name, failure, deadline_ns);
            unsent = unsent->next;
            unconfirmed_count++;
        } else {
            const struct subscription *one = LIST_ENTRY(oldest, struct subscription, link);
            rc = confirm_change(subscriber, verbs[one->kind][true], failure, deadline_ns);
            oldest = oldest->next;
            unconfirmed_count--;
        }
    }
    return rc;
}

static int
renew(struct net_attempt *attempt, uint64_t deadline_ns)
{
    struct skein_redis_subscriber *subscriber =
        BASE_CONTAINER_OF(attempt, struct skein_redis_subscriber, renewal.attempt);
    struct renewal *renewal = &subscriber->renewal;
    subscriber->node = redis_node_for(subscriber->redis, REDIS_NO_SLOT);
    subscriber->pinged_ns = 0;
    int rc = redis_wire_open(&subscriber->wire, subscriber->redis, subscriber->node,
                             &renewal->failure, deadline_ns);
    if (rc == 0)
        rc = renew_subscriptions(subscriber, &renewal->failure);
    if (rc < 0)
        redis_wire_close(&subscriber->wire);
    return rc;
}

/* Afterwards, the subscriber either has every subscription or is not connected. */
static void
stop_renewal(struct skein_redis_subscriber *subscriber)
{
    if (!subscriber->renewal.is_pending)
        return;
    skein_scope_cancel(&subscriber->renewal.fiber);
    skein_scope_join(&subscriber->renewal.fiber);
    subscriber->renewal.is_pending = false;
}

/* Waits for the end of an attempt, which an earlier call may have begun. */
static int
await_renewal(struct skein_redis_subscriber *subscriber, uint64_t deadline_ns)
{
    static const struct net_attempt_kind kind = {"redis-renew", SKEIN_STACK_SMALL, renew};
    struct renewal *renewal = &subscriber->renewal;
    int rc = 0;
    if (!renewal->is_pending) {
        skein_scope_init(&renewal->fiber);
        rc = net_attempt_begin(&renewal->attempt, &kind, &renewal->fiber, subscriber->redis->group,
                               SKEIN_NEVER);
        renewal->is_pending = rc == 0;
    }
    if (rc == 0)
        rc = net_attempt_await(&renewal->attempt, deadline_ns);
    if (rc < 0)
        return redis_fail(&subscriber->failure, rc, "while connecting: %s", skein_error_text(rc));
    stop_renewal(subscriber);
    if (renewal->attempt.result < 0)
        redis_fail(&subscriber->failure, renewal->attempt.result, "%s", renewal->failure.data);
    return 0;
}

/* The pause outlasts a call too, or a caller that polls would dial each time. */
static int
ensure_connected(struct skein_redis_subscriber *subscriber, uint64_t deadline_ns)
{
    struct renewal *renewal = &subscriber->renewal;
    while (renewal->is_pending || !subscriber->wire.stream) {
        int rc = 0;
        if (renewal->due_ns > skein_now_ns()) {
            rc = skein_sleep(amount_min(renewal->due_ns, deadline_ns));
            if (rc < 0 || skein_now_ns() >= deadline_ns)
                return rc < 0 ? rc : -SKEIN_ETIMEDOUT;
        }
        if ((rc = await_renewal(subscriber, deadline_ns)) < 0)
            return rc;
        rc = renewal->attempt.result;
        if (rc == 0) { /* a server that accepts the login and then hangs up gets pauses too */
            bool has_lasted = renewal->attempt.begun_ns - renewal->connected_ns >= 2 * PAUSE_NS_MAX;
            renewal->connected_ns = skein_now_ns();
            renewal->due_ns = net_redial_at(&renewal->redial, has_lasted);
        }
        if (rc == 0 || rc == -SKEIN_EIDENTITY || rc == -SKEIN_EREFUSED)
            return rc;
        redis_node_failed(subscriber->redis, subscriber->node);
        renewal->due_ns = net_redial_at(&renewal->redial, false);
    }
    return 0;
}

/* ---- subscriptions ---- */

static struct subscription *
find(struct skein_redis_subscriber *subscriber, enum skein_redis_subscription kind,
     const char *name)
{
    uint64_t hash = hash_bytes(0, name, strlen(name));
    struct subscription *one = NULL;
    while ((one = hash_table_find(&subscriber->by_name, hash, one)))
        if (one->kind == kind && strcmp(one->name, name) == 0)
            break;
    return one;
}

struct skein_redis_subscriber *
skein_redis_subscriber_open(struct skein_redis *redis)
{
    OBJECT_CHECK(redis);
    OWNER_CHECK(redis->shard);
    struct skein_redis_subscriber *subscriber = mem_zalloc(sizeof(*subscriber));
    OBJECT_OPEN(subscriber);
    subscriber->redis = redis;
    subscriber->failure.data = "";
    list_init(&subscriber->subscriptions);
    list_init(&subscriber->held);
    subscriber->renewal.redial = net_redial_of(PAUSE_NS_MIN, PAUSE_NS_MAX);
    subscriber->by_name = HASH_TABLE_OF(struct subscription, name_link, hash, 0);
    redis->user_count++;
    return subscriber;
}

static void
forget(struct subscription *one)
{
    list_remove(&one->link);
    mem_free(one->name);
    mem_free(one);
}

int
skein_redis_subscribe(struct skein_redis_subscriber *subscriber, enum skein_redis_subscription kind,
                      const char *name, uint64_t deadline_ns)
{
    OBJECT_CHECK(subscriber);
    OWNER_CHECK(subscriber->redis->shard);
    USAGE_REQUIRE(kind <= SKEIN_REDIS_PATTERN, "`kind` is out of range; pass a value of its enum");
    deadline_ns =
        redis_soon(skein_deadline_nearest(deadline_ns), subscriber->redis->options.retry_ns);
    int rc = 0;
    /* The first attempt may only discover that the connection had been lost. */
    for (int attempt = 0; attempt < 2 && (attempt == 0 || !subscriber->wire.stream); attempt++) {
        rc = ensure_connected(subscriber, deadline_ns);
        if (rc < 0)
            return rc;
        rc = change(subscriber, verbs[kind][true], name, deadline_ns);
    }
    if (rc < 0 || find(subscriber, kind, name))
        return rc;
    struct subscription *one = mem_zalloc(sizeof(*one));
    one->kind = kind;
    one->name = mem_strdup(name);
    list_push_back(&subscriber->subscriptions, &one->link);
    one->hash = hash_bytes(0, name, strlen(name));
    hash_table_add(&subscriber->by_name, one);
    return 0;
}

int
skein_redis_unsubscribe(struct skein_redis_subscriber *subscriber,
                        enum skein_redis_subscription kind, const char *name, uint64_t deadline_ns)
{
    OBJECT_CHECK(subscriber);
    OWNER_CHECK(subscriber->redis->shard);
    struct subscription *one = find(subscriber, kind, name);
    if (!one)
        return 0;
    stop_renewal(subscriber);
    int rc =
        subscriber->wire.stream ? change(subscriber, verbs[kind][false], name, deadline_ns) : 0;
    /* A subscription ends with its connection, too. */
    if (rc < 0 && subscriber->wire.stream)
        return rc;
    hash_table_remove(&subscriber->by_name, one);
    forget(one);
    return 0;
}

/* Reads one reply into `current`, and pings a server that is silent.
 * **Returns** 0, also if the connection was lost; -SKEIN_ETIMEDOUT; -SKEIN_ECANCELED. */
static int
read_one(struct skein_redis_subscriber *subscriber, uint64_t deadline_ns)
{
    struct redis_wire *wire = &subscriber->wire;
    uint64_t silence_ns = subscriber->redis->options.silence_ns, check_ns;
    bool pinged = subscriber->pinged_ns > wire->received_ns;
    if (__builtin_add_overflow(pinged ? subscriber->pinged_ns : wire->received_ns, silence_ns,
                               &check_ns))
        check_ns = SKEIN_NEVER;
    int rc = redis_wire_read(wire, &subscriber->current,
                             check_ns < deadline_ns ? check_ns : deadline_ns);
    if (rc == 0 || rc == -SKEIN_ECANCELED || (rc == -SKEIN_ETIMEDOUT && check_ns >= deadline_ns))
        return rc;
    if (rc == -SKEIN_ETIMEDOUT && subscriber->pinged_ns <= wire->received_ns) {
        subscriber->pinged_ns = skein_now_ns();
        rc = redis_wire_send(wire, (const char *[]){"PING", NULL}, skein_deadline_in(silence_ns));
    }
    if (rc < 0)
        disconnect(subscriber, rc, &subscriber->failure);
    return 0;
}

static void
take_held(struct skein_redis_subscriber *subscriber)
{
    struct held *held = LIST_ENTRY(list_pop_front(&subscriber->held), struct held, link);
    skein_redis_reply_deinit(&subscriber->current);
    subscriber->current = held->reply;
    subscriber->held_bytes -= held->bytes;
    mem_free(held);
}

int
skein_redis_receive(struct skein_redis_subscriber *subscriber,
                    struct skein_redis_message *out_message, uint64_t deadline_ns)
{
    OBJECT_CHECK(subscriber);
    OWNER_CHECK(subscriber->redis->shard);
    const struct skein_redis_reply *reply = &subscriber->current;
    deadline_ns = skein_deadline_nearest(deadline_ns);
    do {
        skein_redis_reply_deinit(&subscriber->current);
        int rc = ensure_connected(subscriber, deadline_ns);
        if (rc < 0)
            return rc;
        if (!list_is_empty(&subscriber->held)) {
            take_held(subscriber);
            break;
        }
        rc = read_one(subscriber, deadline_ns);
        if (rc < 0)
            return redis_fail(&subscriber->failure, rc, "%s", skein_error_text(rc));
    } while (!is_message(reply));
    *out_message =
        (struct skein_redis_message){.gap = reply->count == 0, .channel = "", .data = ""};
    if (reply->count > 0) {
        out_message->pattern = reply->count == 4 ? reply->elements[1].data : NULL;
        out_message->channel = reply->elements[reply->count - 2].data;
        out_message->data = reply->elements[reply->count - 1].data;
        out_message->bytes = reply->elements[reply->count - 1].bytes;
    }
    return 0;
}

const char *
skein_redis_subscriber_why(const struct skein_redis_subscriber *subscriber)
{
    OBJECT_CHECK(subscriber);
    return subscriber->failure.data;
}

void
skein_redis_subscriber_close(struct skein_redis_subscriber *subscriber)
{
    OBJECT_CHECK_OR_NULL(subscriber);
    if (!subscriber)
        return;
    OWNER_CHECK(subscriber->redis->shard);
    stop_renewal(subscriber);
    redis_wire_close(&subscriber->wire);
    while (!list_is_empty(&subscriber->held))
        take_held(subscriber);
    list_for_each_safe (link, &subscriber->subscriptions)
        forget(LIST_ENTRY(link, struct subscription, link));
    skein_redis_reply_deinit(&subscriber->current);
    skein_redis_reply_deinit(&subscriber->failure);
    skein_redis_reply_deinit(&subscriber->renewal.failure);
    hash_table_deinit(&subscriber->by_name);
    subscriber->redis->user_count--;
    OBJECT_CLOSE(subscriber);
    mem_free(subscriber);
}
