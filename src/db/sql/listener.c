/* SPDX-License-Identifier: Apache-2.0 */
/*
 * PostgreSQL's LISTEN. A fiber owns the connection, so that reconnecting does not depend on the
 * deadlines of the user's calls. Those calls only change the channels and take from the queue.
 *
 * Every lost notification is followed by a gap in the queue. After a lost connection the gap is
 * queued only when the server listens on all channels again, so a user who then reads the
 * database misses no change.
 */
#include <errno.h>

#include "base/options.h"
#include "base/text/utf8.h"
#include "core/fiber/fiber.h"
#include "core/owner.h"
#include "core/why.h"
#include "db/sql/driver.h"
#include "net/dialer.h"

/* The server would cut a longer name short without an error. */
#define CHANNEL_BYTES_MAX 63
#define RETRY_NS_MIN UINT64_C(50000000)
#define RETRY_NS_MAX UINT64_C(2000000000)
/* fiber_expire needs a deadline, however distant. */
#define PING_NS_MAX (UINT64_C(86400) * 1000000000)

struct channel {
    struct skein_list link;
    char name[CHANNEL_BYTES_MAX + 1];
};

struct queued {
    struct skein_list link;
    size_t bytes;
    struct skein_db_notification notification;
    char strings[];
};

struct skein_db_listener {
    uint64_t magic; /* base/usage.h */
    struct skein_shard *shard;
    struct skein_db_listener_options options;
    char *url;
    struct skein_scope scope;
    struct skein_fiber *idle_fiber; /* the listener's own, while it may be interrupted */
    struct skein_waitq changed;

    struct skein_db *db;         /* NULL while it is lost */
    struct skein_db_error error; /* why it is lost */
    uint64_t refusal_count;      /* failures that waiting is unlikely to cure */
    int refusal;                 /* the latest of them */

    struct skein_list channels;
    struct wire_writer changes; /* LISTEN and UNLISTEN statements that are yet to be sent */
    uint64_t change_count, confirmed_count;

    struct skein_list queue;
    size_t queue_bytes;
    struct queued *in_use; /* what the user received last */
};

/* ---- the queue ---- */

static struct queued *
push(struct skein_db_listener *listener, size_t bytes)
{
    struct queued *queued = mem_zalloc(bytes);
    queued->bytes = bytes;
    list_push_back(&listener->queue, &queued->link);
    listener->queue_bytes += bytes;
    skein_wake_all(&listener->changed);
    return queued;
}

static void
push_gap(struct skein_db_listener *listener)
{
    if (list_is_empty(&listener->queue) ||
        !LIST_ENTRY(listener->queue.prev, struct queued, link)->notification.gap)
        push(listener, sizeof(struct queued))->notification =
            (struct skein_db_notification){true, "", ""};
}

static void
on_notification(void *arg, const char *channel, const char *payload, int sender_pid)
{
    struct skein_db_listener *listener = arg;
    if (listener->queue_bytes >= listener->options.queue_bytes_max) {
        push_gap(listener);
        return;
    }
    size_t channel_bytes = strlen(channel) + 1, payload_bytes = strlen(payload) + 1;
    struct queued *queued = push(listener, sizeof(*queued) + channel_bytes + payload_bytes);
    queued->notification.channel = memcpy(queued->strings, channel, channel_bytes);
    queued->notification.payload = memcpy(queued->strings + channel_bytes, payload, payload_bytes);
    queued->notification.sender_pid = sender_pid;
}

static void
pop(struct skein_db_listener *listener)
{
    mem_free(listener->in_use);
    listener->in_use = LIST_ENTRY(list_pop_front(&listener->queue), struct queued, link);
    listener->queue_bytes -= listener->in_use->bytes;
}

/* ---- the connection ---- */

static void
put_statement(struct wire_writer *out, const char *verb, const char *channel)
{
    wire_put_raw(out, verb, strlen(verb));
    wire_put_raw(out, " \"", 2);
    for (const char *c = channel; *c; c++) {
        if (*c == '"')
            wire_put_u8(out, '"');
        wire_put_raw(out, c, 1);
    }
    wire_put_raw(out, "\";", 2);
}

static int
connect_listener(struct skein_db_listener *listener, uint64_t deadline_ns)
{
    /* A connection is closed after any failure, so a cancellation is not worth waiting for. */
    const struct skein_db_options options = {.cleanup_ns = 1};
    int rc = db_open(&listener->db, listener->url, &options, &listener->error, deadline_ns);
    if (rc < 0)
        return rc;
    listener->db->on_notification = on_notification;
    listener->db->listener = listener;
    listener->changes.count = 0;
    list_for_each (link, &listener->channels)
        put_statement(&listener->changes, "LISTEN", LIST_ENTRY(link, struct channel, link)->name);
    return 0;
}

/* Without changes this is a ping. */
static int
send_changes(struct skein_db_listener *listener, uint64_t deadline_ns)
{
    struct wire_writer script = listener->changes;
    uint64_t change_count = listener->change_count;
    listener->changes = (struct wire_writer){0};
    wire_put_raw(&script, "SELECT 1", sizeof("SELECT 1"));
    int rc = skein_db_script(listener->db, (const char *)script.data, deadline_ns);
    wire_writer_deinit(&script);
    if (rc == 0 && listener->db->loses_session)
        rc = db_fail(listener->db, -EOPNOTSUPP,
                     "the connection pooler would not keep the session that listens; connect to "
                     "PostgreSQL itself, or use the pooler's session mode");
    if (rc == 0) {
        listener->confirmed_count = change_count;
        skein_wake_all(&listener->changed);
    }
    return rc;
}

/* Runs until the connection fails or the fiber is cancelled. */
static void
serve(struct skein_db_listener *listener)
{
    for (int rc = 0; rc == 0 && !skein_cancelled();) {
        if (listener->confirmed_count == listener->change_count) {
            uint64_t ping_at_ns = skein_deadline_in(listener->options.ping_ns);
            struct skein_deadline interruptible;
            skein_deadline_push(&interruptible, ping_at_ns);
            listener->idle_fiber = skein_fiber_self();
            rc = listener->db->driver->read_notifications(listener->db, ping_at_ns);
            listener->idle_fiber = NULL;
            skein_deadline_pop(&interruptible);
            if (rc != -SKEIN_ETIMEDOUT)
                continue;
        }
        rc = send_changes(listener, skein_deadline_in(listener->options.timeout_ns));
    }
}

static void
disconnect(struct skein_db_listener *listener)
{
    if (listener->db)
        listener->error = listener->db->error;
    skein_db_close(listener->db);
    listener->db = NULL;
    if (listener->error.code == -SKEIN_EIDENTITY || listener->error.code == -SKEIN_EREFUSED) {
        listener->refusal = listener->error.code;
        listener->refusal_count++;
        skein_wake_all(&listener->changed);
    }
}

/* **Returns** false if the fiber was cancelled first. */
static bool
reconnect(struct skein_db_listener *listener)
{
    for (struct net_redial redial = net_redial_of(RETRY_NS_MIN, RETRY_NS_MAX);;) {
        disconnect(listener);
        (void)!skein_sleep(net_redial_at(&redial, false));
        if (skein_cancelled())
            return false;
        if (connect_listener(listener, skein_deadline_in(listener->options.timeout_ns)) == 0 &&
            send_changes(listener, skein_deadline_in(listener->options.timeout_ns)) == 0)
            return true;
    }
}

static void
listener_main(void *arg)
{
    struct skein_db_listener *listener = arg;
    serve(listener);
    while (reconnect(listener)) {
        listener->error = (struct skein_db_error){0};
        push_gap(listener);
        serve(listener);
    }
}

/* ---- opening ---- */

static int
start(struct skein_db_listener *listener, char out_why[SKEIN_WHY_BYTES_MAX], uint64_t deadline_ns)
{
    int rc = connect_listener(listener, deadline_ns);
    if (rc == 0 && !listener->db->driver->read_notifications)
        rc = db_error_set(&listener->error, -EOPNOTSUPP, "only PostgreSQL has LISTEN");
    put_statement(&listener->changes, "LISTEN", "skein"); /* which a standby refuses */
    put_statement(&listener->changes, "UNLISTEN", "skein");
    if (rc == 0 && (rc = send_changes(listener, deadline_ns)) < 0)
        listener->error = listener->db->error;
    if (rc < 0)
        return why_fail(out_why, rc, "%s", listener->error.text);
    rc = skein_spawn(&listener->scope, "db-listener", listener_main, listener, SKEIN_STACK_LARGE);
    return rc < 0 ? why_fail_code(out_why, rc, "database listener") : 0;
}

int
skein_db_listener_open(struct skein_db_listener **out_listener, const char *url,
                       const struct skein_db_listener_options *options,
                       char out_why[SKEIN_WHY_BYTES_MAX], uint64_t deadline_ns)
{
    static const struct skein_db_listener_options usual = SKEIN_DB_LISTENER_OPTIONS_INIT;
    OPTIONS_CHECK(db_listener_options, options, out_why);
    struct skein_db_listener_options own = options ? *options : usual;
    OPTION_DEFAULT(ping_ns);
    OPTION_DEFAULT(timeout_ns);
    OPTION_DEFAULT(queue_bytes_max);
    if (own.ping_ns > PING_NS_MAX)
        own.ping_ns = PING_NS_MAX;
    struct skein_db_listener *listener = mem_zalloc(sizeof(*listener));
    OBJECT_OPEN(listener);
    listener->shard = skein_shard_current();
    listener->options = own;
    listener->url = mem_strdup(url ? url : "");
    skein_scope_init(&listener->scope);
    skein_waitq_init(&listener->changed);
    list_init(&listener->channels);
    list_init(&listener->queue);
    int rc = start(listener, out_why, deadline_ns);
    if (rc < 0)
        skein_db_listener_close(listener);
    else
        *out_listener = listener;
    return rc;
}

void
skein_db_listener_close(struct skein_db_listener *listener)
{
    OBJECT_CHECK_OR_NULL(listener);
    if (!listener)
        return;
    OWNER_CHECK(listener->shard);
    skein_scope_cancel(&listener->scope);
    skein_scope_join(&listener->scope);
    skein_db_close(listener->db);
    list_for_each_safe (link, &listener->queue)
        mem_free(LIST_ENTRY(link, struct queued, link));
    list_for_each_safe (link, &listener->channels)
        mem_free(LIST_ENTRY(link, struct channel, link));
    wire_writer_deinit(&listener->changes);
    mem_free(listener->in_use);
    mem_free(listener->url);
    OBJECT_CLOSE(listener);
    mem_free(listener);
}

/* ---- the user's calls ---- */

static int
await_change(struct skein_db_listener *listener, uint64_t deadline_ns)
{
    uint64_t refusal_count = listener->refusal_count;
    int rc = skein_wait(&listener->changed, deadline_ns);
    return listener->refusal_count == refusal_count ? rc : listener->refusal;
}

static struct channel *
find_channel(struct skein_db_listener *listener, const char *name)
{
    list_for_each (link, &listener->channels) {
        struct channel *channel = LIST_ENTRY(link, struct channel, link);
        if (strcmp(channel->name, name) == 0)
            return channel;
    }
    return NULL;
}

static void
submit_change(struct skein_db_listener *listener, const char *verb, const char *channel)
{
    /* A new connection starts from the list of channels instead. */
    if (listener->db)
        put_statement(&listener->changes, verb, channel);
    listener->change_count++;
    if (listener->idle_fiber)
        fiber_expire(listener->idle_fiber);
}

int
skein_db_listen(struct skein_db_listener *listener, const char *channel, uint64_t deadline_ns)
{
    OBJECT_CHECK(listener);
    OWNER_CHECK(listener->shard);
    size_t bytes = channel ? strlen(channel) : 0;
    if (bytes == 0 || bytes > CHANNEL_BYTES_MAX || !utf8_valid(channel, bytes))
        return -SKEIN_EINVALID;
    if (!find_channel(listener, channel)) {
        struct channel *added = mem_zalloc(sizeof(*added));
        memcpy(added->name, channel, bytes + 1);
        list_push_back(&listener->channels, &added->link);
        submit_change(listener, "LISTEN", channel);
    }
    int rc = 0;
    uint64_t change_count = listener->change_count;
    while (rc == 0 && listener->confirmed_count < change_count)
        rc = await_change(listener, deadline_ns);
    return rc;
}

void
skein_db_unlisten(struct skein_db_listener *listener, const char *channel)
{
    OBJECT_CHECK(listener);
    OWNER_CHECK(listener->shard);
    struct channel *found = channel ? find_channel(listener, channel) : NULL;
    if (!found)
        return;
    submit_change(listener, "UNLISTEN", channel);
    list_remove(&found->link);
    mem_free(found);
}

int
skein_db_listener_recv(struct skein_db_listener *listener,
                       struct skein_db_notification *out_notification, uint64_t deadline_ns)
{
    OBJECT_CHECK(listener);
    OWNER_CHECK(listener->shard);
    while (list_is_empty(&listener->queue)) {
        int rc = await_change(listener, deadline_ns);
        if (rc < 0)
            return rc;
    }
    pop(listener);
    *out_notification = listener->in_use->notification;
    return 0;
}

const struct skein_db_error *
skein_db_listener_error(const struct skein_db_listener *listener)
{
    OBJECT_CHECK(listener);
    OWNER_CHECK(listener->shard);
    return &listener->error;
}
