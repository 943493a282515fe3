/* SPDX-License-Identifier: Apache-2.0 */
/* Opening and closing a socket, and its options. */
#include "msg/socket.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/mem.h"
#include "base/options.h"
#include "core/sched/internal.h"
#include "msg/pattern.h"
#include "msg/peer/neighbour.h"
#include "msg/stats.h"
#include "msg/transport/inproc.h"
#include "skein/dns.h"
#include "skein/unstable/shard.h"

#define KIB ((size_t)1 << 10)
#define MIB ((size_t)1 << 20)
#define MESSAGE_BYTES_MAX (1024 * MIB)
#define DRAIN_GRACE_NS (250 * MS_NS)
#define REQUEST_COUNT_MAX (UINT32_C(1) << 28)

static const struct {
    size_t batch_bytes, bulk_batch_bytes, read_bytes;
} profiles[] = {
    [SKEIN_MSG_BALANCED] = {64 * KIB, 256 * KIB, 64 * KIB},
    [SKEIN_MSG_LATENCY] = {8 * KIB, 8 * KIB, 16 * KIB},
    [SKEIN_MSG_THROUGHPUT] = {256 * KIB, 256 * KIB, 256 * KIB},
};

#define BIT(name) (1u << SKEIN_MSG_##name)

static const struct {
    const char *name;
    unsigned remotes;
} patterns[SKEIN_MSG_PATTERN_COUNT] = {
    [SKEIN_MSG_REQ] = {"req", BIT(REP) | BIT(ROUTER)},
    [SKEIN_MSG_REP] = {"rep", BIT(REQ) | BIT(DEALER)},
    [SKEIN_MSG_PUB] = {"pub", BIT(SUB)},
    [SKEIN_MSG_SUB] = {"sub", BIT(PUB)},
    [SKEIN_MSG_PUSH] = {"push", BIT(PULL)},
    [SKEIN_MSG_PULL] = {"pull", BIT(PUSH)},
    [SKEIN_MSG_SURVEYOR] = {"surveyor", BIT(RESPONDENT)},
    [SKEIN_MSG_RESPONDENT] = {"respondent", BIT(SURVEYOR)},
    [SKEIN_MSG_PAIR] = {"pair", BIT(PAIR)},
    [SKEIN_MSG_BUS] = {"bus", BIT(BUS)},
    [SKEIN_MSG_DEALER] = {"dealer", BIT(REP) | BIT(ROUTER) | BIT(DEALER)},
    [SKEIN_MSG_ROUTER] = {"router", BIT(REQ) | BIT(ROUTER) | BIT(DEALER)},
    [SKEIN_MSG_XPUB] = {"xpub", BIT(SUB)},
    [SKEIN_MSG_XSUB] = {"xsub", BIT(PUB)},
};

const char *
skein_msg_pattern_name(enum skein_msg_pattern pattern)
{
    return (unsigned)pattern < SKEIN_MSG_PATTERN_COUNT ? patterns[pattern].name : "unknown";
}

const char *
skein_msg_dialect_name(enum skein_msg_dialect dialect)
{
    static const char *const names[SKEIN_MSG_DIALECT_COUNT] = {"msg", "sp", "zmtp"};
    return (unsigned)dialect < SKEIN_MSG_DIALECT_COUNT ? names[dialect] : "unknown";
}

bool
msg_patterns_match(enum skein_msg_pattern pattern, enum skein_msg_pattern remote)
{
    return patterns[pattern].remotes & 1u << remote;
}

int
msg_explain(int error, char *out_why, const char *format, ...)
{
    if (!out_why)
        return error;
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(out_why, SKEIN_WHY_BYTES_MAX, format, arguments);
    va_end(arguments);
    return error;
}

/* ---- what the sockets of a shard share ---- */

struct msg_shard *
msg_shard_current(void)
{
    return skein_shard_current()->msg;
}

static struct msg_shard *
shared_acquire(struct skein_shard *shard)
{
    if (!shard->msg) {
        shard->msg = mem_zalloc(sizeof(*shard->msg));
        shard->msg->buffers = msg_buffers_open();
        shard->msg->inproc_listeners = msg_inproc_listeners();
        skein_waitq_init(&shard->msg->gathering);
        list_init(&shard->msg->neighbours);
    }
    shard->msg->socket_count++;
    shard->msg->opened_count++;
    return shard->msg;
}

static void
shared_release(struct skein_shard *shard)
{
    if (--shard->msg->socket_count > 0)
        return;
    msg_buffers_close(shard->msg->buffers);
    hash_table_deinit(&shard->msg->inproc_listeners);
    mem_free(shard->msg);
    shard->msg = NULL;
}

/* ---- opening ---- */

#define OR_DEFAULT(field, value) ((field) = (field) ? (field) : (value))

static void
fill_defaults(struct skein_msg_options *options, enum skein_msg_pattern pattern)
{
    OR_DEFAULT(options->message_bytes_max, 16 * MIB);
    OR_DEFAULT(options->peer_send_bytes_max, 4 * MIB);
    OR_DEFAULT(options->peer_recv_bytes_max, MIB);
    OR_DEFAULT(options->send_bytes_max, 256 * MIB);
    OR_DEFAULT(options->recv_bytes_max, 256 * MIB);
    OR_DEFAULT(options->peer_count_max, 16384);
    OR_DEFAULT(options->request_count_max, 65536);
    OR_DEFAULT(options->timeout_ns, (pattern == SKEIN_MSG_SURVEYOR ? 1 : 5) * SECOND_NS);
    OR_DEFAULT(options->handshake_ns, 10 * SECOND_NS);
    OR_DEFAULT(options->reconnect_ns_max, options->reconnect_ns_min > 5 * SECOND_NS
                                              ? options->reconnect_ns_min
                                              : 5 * SECOND_NS);
    OR_DEFAULT(options->reconnect_ns_min, msg_min(50 * MS_NS, options->reconnect_ns_max));
    bool derived = options->heartbeat_timeout_ns > 0 && options->heartbeat_ns == 0;
    OR_DEFAULT(options->heartbeat_ns,
               msg_min(5 * SECOND_NS, derived ? options->heartbeat_timeout_ns / 3 : SKEIN_NEVER));
    OR_DEFAULT(options->heartbeat_timeout_ns, 3 * msg_min(options->heartbeat_ns, SKEIN_NEVER / 3));
    OR_DEFAULT(options->linger_ns, 5 * SECOND_NS);
    OR_DEFAULT(options->compress_bytes_min, 8 * KIB);
    OR_DEFAULT(options->dedup_bytes_max, 4 * MIB);
    OR_DEFAULT(options->peer_metrics_count_max, 32);
}

static void
apply_settings(struct skein_msg_socket *socket)
{
    struct msg_settings *settings = &socket->settings;
    *settings = socket->given;
    /* The default grows with peer_recv_bytes_max, because programs written for 0.3.0 raise that
     * option to allow more subscriptions. */
    OR_DEFAULT(
        settings->subscription_count_max,
        (uint32_t)msg_max(250000, msg_min(socket->options.peer_recv_bytes_max, UINT32_MAX) / 256));
    OR_DEFAULT(settings->subscription_bytes_max,
               msg_max(512 * MIB, 2 * KIB * settings->subscription_count_max));
    OR_DEFAULT(settings->gather_ns,
               socket->options.profile == SKEIN_MSG_THROUGHPUT ? MS_NS : SKEIN_NEVER);
    if (socket->pattern == SKEIN_MSG_PUB)
        socket->topics.bytes_max = settings->subscription_bytes_max;
    socket->pool.chooses = settings->outstanding_max > 0 || settings->send_deadlines;
}

static const char *
fault_of(const struct skein_msg_options *options, enum skein_msg_pattern pattern)
{
    if ((unsigned)pattern >= SKEIN_MSG_PATTERN_COUNT)
        return "the pattern is unknown";
    if ((unsigned)options->profile >= BASE_COUNT_OF(profiles))
        return "the profile is unknown";
    if ((unsigned)options->overflow > SKEIN_MSG_OVERFLOW_DISCONNECT)
        return "the overflow policy is unknown";
    if ((unsigned)options->compression > SKEIN_MSG_COMPRESS_LZ4)
        return "the compression algorithm is unknown";
    if (options->message_bytes_max > MESSAGE_BYTES_MAX)
        return "message_bytes_max must be at most 1 GiB";
    if (options->request_count_max > REQUEST_COUNT_MAX)
        return "request_count_max must be at most 268,435,456";
    if (options->reconnect_ns_min > options->reconnect_ns_max)
        return "reconnect_ns_min exceeds reconnect_ns_max";
    if (options->heartbeat_ns < MS_NS)
        return "heartbeat_ns must be at least one millisecond";
    if (options->heartbeat_ns != SKEIN_NEVER &&
        options->heartbeat_timeout_ns <= options->heartbeat_ns)
        return "heartbeat_timeout_ns must exceed heartbeat_ns";
    if (options->name && strlen(options->name) >= sizeof(((struct skein_msg_socket *)0)->name))
        return "the name is limited to 63 bytes";
    if (options->routing_id_bytes > SKEIN_MSG_ROUTING_ID_BYTES_MAX)
        return "routing_id is limited to 255 bytes";
    if (!options->routing_id != (options->routing_id_bytes == 0))
        return "set routing_id and routing_id_bytes together";
    if (options->routing_id && *(const uint8_t *)options->routing_id == 0)
        return "routing_id must not start with a zero byte, which marks generated ids";
    if (options->raw && pattern != SKEIN_MSG_ROUTER && pattern != SKEIN_MSG_DEALER)
        return "raw is only for router and dealer sockets";
    if (options->verbose_subscriptions && pattern != SKEIN_MSG_XPUB)
        return "verbose_subscriptions is only for xpub sockets";
    if (options->latest_only && pattern != SKEIN_MSG_SUB && pattern != SKEIN_MSG_XSUB &&
        pattern != SKEIN_MSG_PULL && pattern != SKEIN_MSG_DEALER)
        return "latest_only is only for sub, xsub, pull and dealer sockets";
    return NULL;
}

static void
choose_sizes(struct skein_msg_socket *socket)
{
    const struct skein_msg_options *options = &socket->options;
    size_t budget = msg_min(options->peer_send_bytes_max, options->send_bytes_max / 2);
    /* Keep a batch well below the budget, so that a healthy peer can queue several before the
     * overflow policy applies. */
    socket->batch_bytes = msg_min(profiles[options->profile].batch_bytes, budget / 16);
    socket->bulk_batch_bytes = msg_min(profiles[options->profile].bulk_batch_bytes, budget / 16);
    socket->read_bytes_max = profiles[options->profile].read_bytes;
    socket->committed_bytes_max = SIZE_MAX;
    if (options->overflow == SKEIN_MSG_OVERFLOW_DROP_OLDEST)
        socket->committed_bytes_max = 4 * socket->batch_bytes + 1;
    else if (options->overflow == SKEIN_MSG_OVERFLOW_CONFLATE)
        socket->committed_bytes_max = 2 * socket->batch_bytes + 1;
    /* A broadcast's batch must fit into the send queue, because a backlog may replace messages. */
    if (socket->pattern == SKEIN_MSG_PUB || socket->pattern == SKEIN_MSG_BUS ||
        socket->pattern == SKEIN_MSG_SURVEYOR)
        socket->bulk_batch_bytes = msg_min(socket->bulk_batch_bytes, socket->committed_bytes_max);
}

static void
adopt_options(struct skein_msg_socket *socket, enum skein_msg_pattern pattern,
              const struct skein_msg_options *filled)
{
    socket->options = *filled;
    socket->is_xpub_or_xsub = pattern == SKEIN_MSG_XPUB || pattern == SKEIN_MSG_XSUB;
    socket->pattern = pattern == SKEIN_MSG_XPUB   ? SKEIN_MSG_PUB
                      : pattern == SKEIN_MSG_XSUB ? SKEIN_MSG_SUB
                                                  : pattern;
    socket->options.prefix_topics |= pattern == SKEIN_MSG_XSUB;
    frame_copy(socket->routing_id, filled->routing_id, filled->routing_id_bytes);
    socket->options.routing_id = socket->routing_id;
}

static void
note_choices(struct skein_msg_socket *socket, const struct skein_msg_options *given)
{
    socket->heartbeat_chosen = given->heartbeat_ns || given->heartbeat_timeout_ns;
    socket->linger_chosen = given->linger_ns;
    socket->peer_send_chosen = given->peer_send_bytes_max;
    socket->peer_recv_chosen = given->peer_recv_bytes_max;
    socket->request_count_chosen = given->request_count_max;
}

static void
init_containers(struct skein_msg_socket *socket)
{
    uint64_t seed = socket->seed;
    msg_store_init(&socket->cache, true, seed);
    msg_store_init(&socket->prefixes, true, seed);
    socket->cache_by_peer = HASH_TABLE_OF(struct msg_entry, peer_link, message.peer, seed);
    socket->peers.by_connection =
        HASH_TABLE_OF(struct msg_peer, control.connection_link, control.connection_id, seed);
    socket->peers.by_previous =
        HASH_TABLE_OF(struct msg_peer, control.previous_link, control.previous_id, seed);
    socket->proxy_state.sources = HASH_TABLE_OF(struct msg_peer, source.key_link, source.key, seed);
    socket->endpoints_by_number = HASH_TABLE_OF(struct msg_endpoint, number_link, number_key, seed);
    socket->routes = HASH_TABLE_OF(struct msg_peer, route_link, route_key, seed);
    socket->dialers_by_url = HASH_TABLE_OF(struct msg_endpoint, url_link, url_key, seed);
    list_init(&socket->endpoints);
    list_init(&socket->leftovers.queues);
    msg_peers_guard_init(socket);
    list_init(&socket->peers.draining);
    list_init(&socket->proxy_state.unsettled);
    list_init(&socket->proxy_state.news);
    list_init(&socket->proxy_state.remainders);
    list_init(&socket->pool.holders);
    list_init(&socket->pool.open);
    list_init(&socket->pool.full);
    list_init(&socket->pool.unmeasured);
}

int
skein_msg_open(struct skein_msg_socket **out_socket, enum skein_msg_pattern pattern,
               const struct skein_msg_options *options, char out_why[SKEIN_WHY_BYTES_MAX])
{
    OPTIONS_CHECK(msg_options, options, out_why);
    struct skein_shard *shard = skein_shard_current();
    if (!shard)
        return msg_explain(-SKEIN_EINVALID, out_why,
                           "this thread is not a shard; use skein/msg_thread.h, or open the socket "
                           "within skein_runtime_run");
    struct skein_msg_options filled = options ? *options : (struct skein_msg_options){0};
    fill_defaults(&filled, pattern);
    const char *fault = fault_of(&filled, pattern);
    if (fault)
        return msg_explain(-SKEIN_EINVALID, out_why, "%s", fault);
    struct skein_msg_socket *socket = mem_zalloc(sizeof(*socket));
    OBJECT_OPEN(socket);
    socket->shard = shard;
    adopt_options(socket, pattern, &filled);
    if (options)
        note_choices(socket, options);
    socket->shared = shared_acquire(shard);
    socket->id = skein_random();
    socket->seed = skein_random();
    if (filled.name)
        snprintf(socket->name, sizeof(socket->name), "%s", filled.name);
    else
        snprintf(socket->name, sizeof(socket->name), "%s-%" PRIu64, patterns[pattern].name,
                 socket->shared->opened_count);
    socket->options.name = socket->name;
    choose_sizes(socket);
    apply_settings(socket);
    socket->stamp_at_ns = SKEIN_NEVER;
    init_containers(socket);
    skein_timer_init(&socket->pool.timer, msg_balance_resume, socket);
    msg_inbox_init(socket);
    skein_waitq_init(&socket->room);
    skein_waitq_init(&socket->changed);
    msg_requests_init(socket);
    owner_hold_acquire(&socket->hold, "skein_msg_close");
    msg_stats_add_socket(socket);
    msg_neighbour_add(socket);
    if (filled.profile == SKEIN_MSG_LATENCY)
        skein_hurry(true);
    *out_socket = socket;
    return 0;
}

int
skein_msg_set(struct skein_msg_socket *socket, enum skein_msg_option_name name, uint64_t value,
              char out_why[SKEIN_WHY_BYTES_MAX])
{
    OBJECT_CHECK(socket);
    OWNER_CHECK(socket->shard);
    if (name == SKEIN_MSG_HOLD) {
        if (value != 0 && socket->pattern != SKEIN_MSG_REP && socket->pattern != SKEIN_MSG_ROUTER)
            return msg_explain(-SKEIN_EINVALID, out_why, "hold is only for rep and router sockets");
        if (value > SKEIN_MSG_HOLD_UNTIL_TAKE)
            return msg_explain(-SKEIN_EINVALID, out_why, "hold must be an enum skein_msg_hold");
        socket->given.hold = socket->settings.hold = (enum skein_msg_hold)value;
        socket->pool.ask_serial++; /* the program may be about to poll unnoticed */
        return 0;
    }
    if (name == SKEIN_MSG_CLOSE_GIVES_UP) {
        if (value > 2)
            return msg_explain(-SKEIN_EINVALID, out_why, "close_gives_up is 0, 1 or 2");
        socket->given.close_gives_up = value == 1;
        socket->given.close_may_give_up = value > 0;
        return 0;
    }
    if (!list_is_empty(&socket->endpoints))
        return msg_explain(-SKEIN_EINVALID, out_why, "set options before listening or connecting");
    switch (name) {
    case SKEIN_MSG_SUBSCRIPTION_COUNT_MAX:
        if (value > UINT32_MAX)
            return msg_explain(-SKEIN_EINVALID, out_why, "subscription_count_max is below 2^32");
        socket->given.subscription_count_max = (uint32_t)value;
        break;
    case SKEIN_MSG_SUBSCRIPTION_BYTES_MAX:
        socket->given.subscription_bytes_max = value;
        break;
    case SKEIN_MSG_IPC_MODE:
        if (value > 0777)
            return msg_explain(-SKEIN_EINVALID, out_why,
                               "ipc_mode must be at most 0777; write it in octal");
        socket->given.ipc_mode = (uint32_t)value;
        break;
    case SKEIN_MSG_PEER_OUTSTANDING_MAX:
        if (value != 0 && !msg_socket_deals(socket))
            return msg_explain(-SKEIN_EINVALID, out_why,
                               "peer_outstanding_max is only for req, push and dealer sockets; "
                               "set it on the side that sends the work");
        socket->given.outstanding_max = value;
        break;
    case SKEIN_MSG_SEND_DEADLINES:
        if (value > 1 || (value != 0 && !msg_socket_deals(socket)))
            return msg_explain(-SKEIN_EINVALID, out_why,
                               "send_deadlines is 0 or 1, and only for req, push and dealer "
                               "sockets; a worker needs no option");
        socket->given.send_deadlines = value;
        break;
    case SKEIN_MSG_GATHER_NS:
        if ((value > SECOND_NS && value != SKEIN_NEVER) ||
            (value != 0 && socket->pattern != SKEIN_MSG_PUB))
            return msg_explain(-SKEIN_EINVALID, out_why,
                               "gather_ns is at most one second, and only for pub and xpub "
                               "sockets");
        socket->given.gather_ns = value;
        break;
    default:
        return msg_explain(-SKEIN_EINVALID, out_why, "there is no option %d", (int)name);
    }
    apply_settings(socket);
    return 0;
}

/* ---- waiting ---- */

void
msg_socket_enter(struct skein_msg_socket *socket)
{
    socket->caller_count++;
}

void
msg_socket_leave(struct skein_msg_socket *socket)
{
    if (--socket->caller_count == 0 && socket->closing)
        skein_wake_all(&socket->changed);
}

int
msg_socket_wait(struct skein_msg_socket *socket, struct skein_waitq *queue, uint64_t deadline_ns)
{
    if (socket->closing)
        return -SKEIN_ECLOSED;
    if (deadline_ns == SKEIN_MSG_NOW)
        return -SKEIN_EAGAIN;
    socket->yield_due = false;
    msg_socket_enter(socket);
    int rc = skein_wait(queue, deadline_ns);
    msg_socket_leave(socket);
    return socket->closing ? -SKEIN_ECLOSED : rc;
}

void
msg_socket_yield(struct skein_msg_socket *socket, uint64_t deadline_ns)
{
    socket->yield_due = false;
    if (deadline_ns == SKEIN_MSG_NOW)
        return;
    msg_socket_enter(socket);
    /* With many peers, yield three times, because the writes complete two turns of the event loop
     * after they start. Waiting for them lets the next burst reuse their buffers. */
    for (unsigned i = socket->peers.count > 16 ? 3 : 1; i > 0; i--)
        skein_yield();
    msg_socket_leave(socket);
}

int
skein_msg_wait_peers(struct skein_msg_socket *socket, size_t count, uint64_t deadline_ns)
{
    OBJECT_CHECK(socket);
    OWNER_CHECK(socket->shard);
    int rc = 0;
    while (rc == 0 && socket->peers.count < count)
        rc = msg_socket_wait(socket, &socket->changed, deadline_ns);
    return rc;
}

void
msg_socket_note_error(struct skein_msg_socket *socket, const char *text)
{
    snprintf(socket->last_error, sizeof(socket->last_error), "%s", text);
    if (socket->on_error)
        socket->on_error(socket->on_error_arg, text);
}

const char *
skein_msg_last_error(struct skein_msg_socket *socket)
{
    OBJECT_CHECK(socket);
    OWNER_CHECK(socket->shard);
    return socket->last_error;
}

/* ---- closing ---- */

static void
dismiss_callers(struct skein_msg_socket *socket)
{
    msg_requests_interrupt(socket);
    msg_inbox_discard(socket);
    skein_wake_all(&socket->inbox.readable);
    skein_wake_all(&socket->room);
    skein_wake_all(&socket->changed);
    skein_shield(true);
    while (socket->caller_count > 0) {
        int rc = skein_wait(&socket->changed, SKEIN_NEVER);
        skein_assert(rc == 0);
    }
    skein_shield(false);
}

/* Waits until the connections have ended. Each peer's writer ends its connection once the other
 * side has received everything (peer/control.c). */
static void
linger(struct skein_msg_socket *socket, uint64_t deadline_ns)
{
    bool woken = false;
    while (socket->peers.count > 0 || msg_socket_needs_peer(socket)) {
        uint64_t until_ns = msg_linger_next(socket, &socket->linger, deadline_ns);
        if (until_ns == 0)
            return;
        if (msg_socket_needs_peer(socket)) {
            woken = false;
            (void)!skein_wait(&socket->room, until_ns);
        } else if (woken) {
            (void)!skein_wait(&socket->changed, until_ns);
        } else {
            woken = true;
            for (size_t i = socket->peers.count; i-- > 0;)
                msg_peer_wake_writer(socket->peers.ready[i]);
        }
    }
}

/* QUIC has no kernel that delivers after a close, so it gets a moment beyond @limit_ns. */
static void
limit_draining(struct skein_msg_socket *socket, uint64_t limit_ns)
{
    limit_ns = msg_max(skein_deadline_nearest(limit_ns), skein_now_ns());
    socket->drain_until_ns = msg_after(limit_ns, DRAIN_GRACE_NS);
}

int
skein_msg_close(struct skein_msg_socket *socket, uint64_t deadline_ns,
                struct skein_msg_close_report *out_report)
{
    OBJECT_CHECK_OR_NULL(socket);
    if (out_report)
        *out_report = (struct skein_msg_close_report){0};
    if (!socket)
        return 0;
    OWNER_CHECK(socket->shard);
    USAGE_REQUIRE(!socket->proxy_state.is_about_to_close,
                  "the socket is already being closed; close it once");
    msg_proxy_before_close(socket, deadline_ns);
    socket->closing = true;
    dismiss_callers(socket);
    msg_proxy_on_close(socket);
    msg_worker_on_close(socket);
    limit_draining(socket, deadline_ns);
    linger(socket, deadline_ns);
    limit_draining(socket, msg_linger_next(socket, &socket->linger, deadline_ns) == 0
                               ? 0
                               : msg_min(deadline_ns, socket->linger.until_ns));
    msg_endpoints_close(socket);
    skein_timer_cancel(&socket->pool.timer);
    msg_requests_deinit(socket);
    msg_leftovers_deinit(socket);
    msg_inbox_discard(socket);
    skein_msg_stats_read(socket, &socket->report.stats);
    if (out_report)
        *out_report = socket->report;
    int rc = socket->report.unsent_count + socket->report.unconfirmed_count ? -SKEIN_ETIMEDOUT : 0;
    if (socket->options.profile == SKEIN_MSG_LATENCY)
        skein_hurry(false);
    msg_stats_remove_socket(socket);
    msg_neighbour_remove(socket);
    msg_filters_deinit(socket);
    msg_last_values_deinit(socket);
    topic_index_deinit(&socket->topics);
    msg_store_clear(&socket->cache);
    skein_dns_close(socket->own_dns);
    msg_store_clear(&socket->prefixes);
    msg_inbox_deinit(socket);
    hash_table_deinit(&socket->endpoints_by_number);
    hash_table_deinit(&socket->dialers_by_url);
    hash_table_deinit(&socket->cache_by_peer);
    hash_table_deinit(&socket->peers.by_connection);
    hash_table_deinit(&socket->peers.by_previous);
    hash_table_deinit(&socket->proxy_state.sources);
    hash_table_deinit(&socket->routes);
    mem_free(socket->peers.ready);
    mem_free(socket->peers.slots);
    mem_free(socket->ledgers);
    shared_release(socket->shard);
    owner_hold_release(&socket->hold);
    OBJECT_CLOSE(socket);
    mem_free(socket);
    return rc;
}
