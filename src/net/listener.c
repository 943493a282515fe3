/* SPDX-License-Identifier: Apache-2.0 */
#include "net/listener.h"

#include <string.h>

#include "base/list.h"
#include "base/mem.h"
#include "base/options.h"
#include "base/usage.h"
#include "core/fiber/fiber.h"
#include "core/smp/call.h"
#include "core/smp/mailbox_board.h"
#include "core/why.h"
#include "skein/file.h"
#include "skein/listener.h"
#include "skein/metrics.h"
#include "skein/service.h"
#include "skein/shard.h"

#define OPTION_COUNT_MAX 15
#define BACKLOG_DEFAULT 128
#define LIVE_COUNT_DEFAULT 10000

struct skein_listener {
    uint64_t magic; /* base/usage.h */
    struct skein_service *service;
    struct skein_listener_options options; /* the port filled in by the first shard */
    struct skein_socket_option socket_options[OPTION_COUNT_MAX + 1];
    listener_serve_fn *serve_lasting; /* NULL: the options have the handler */
    unsigned count;
    bool claimed;              /* the port, by the first shard */
    struct board_cell *live;   /* connections each shard serves */
    struct board_cell *coming; /* those that are on their way to it from other shards */
};

/* One shard's part. */
struct front {
    struct skein_listener *listener;
    struct skein_acceptor acceptor;
    struct skein_scope accepting;
    struct skein_scope *serving;
    struct skein_listener_stats stats;
    struct skein_list unserved; /* struct gift: nobody could serve it */
    struct skein_waitq changed;
    uint32_t gift_count; /* on their way or on the way back */
    uint64_t *loads;
};

static const struct skein_metric rows[] = {
    {"skein_listener_connections", "Connections being served.", SKEIN_GAUGE,
     SKEIN_FIELD(struct front, stats.live_count)},
    {"skein_listener_accepted_total", "Connections accepted.", SKEIN_COUNTER,
     SKEIN_FIELD(struct front, stats.accepted_count)},
    {"skein_listener_given_total", "Connections passed to another shard.", SKEIN_COUNTER,
     SKEIN_FIELD(struct front, stats.given_count)},
    {"skein_listener_served_total",
     "Connections served by this shard, whichever shard accepted them.", SKEIN_COUNTER,
     SKEIN_FIELD(struct front, stats.served_count)},
    {"skein_listener_refused_total",
     "Connections closed without being served, for lack of a fiber or of memory.", SKEIN_COUNTER,
     SKEIN_FIELD(struct front, stats.refused_count)},
    {"skein_listener_pauses_total", "Failed accepts, usually for lack of descriptors or memory.",
     SKEIN_COUNTER, SKEIN_FIELD(struct front, acceptor.pause_count)},
};

struct listener_place {
    struct front *front;
    int handle;
    struct skein_addr peer;
};

/* A connection that is handed over. Made and freed on the shard that accepted it. */
struct gift {
    struct skein_message message;
    struct skein_list link;
    struct front *from;
    int handle;
    struct skein_addr peer;
    bool refused; /* written there */
};

unsigned
listener_choose(const uint64_t *loads, unsigned count, unsigned self)
{
    unsigned emptiest = self;
    for (unsigned i = 0; i < count; i++)
        if (loads[i] < loads[emptiest])
            emptiest = i;
    uint64_t slack = 1 + loads[emptiest] / 16;
    return loads[self] > loads[emptiest] + slack ? emptiest : self;
}

static void
publish(struct front *front)
{
    board_set(front->listener->live, skein_shard_index(), front->stats.live_count);
}

/* ---- serving ---- */

void
listener_release(struct listener_place *place)
{
    struct front *front = place->front;
    mem_free(place);
    front->stats.live_count--;
    publish(front);
    skein_acceptor_release(&front->acceptor);
}

static void
serve(void *arg)
{
    struct listener_place *connection = arg;
    struct front *front = connection->front;
    const struct skein_listener_options *options = &front->listener->options;
    if (front->listener->serve_lasting) {
        front->listener->serve_lasting(options->arg, skein_stream_from_socket(connection->handle),
                                       &connection->peer, connection);
        return;
    }
    if (options->serve_stream) {
        options->serve_stream(options->arg, skein_stream_from_socket(connection->handle),
                              &connection->peer);
    } else {
        options->serve(options->arg, connection->handle, &connection->peer);
        (void)skein_close(connection->handle);
    }
    listener_release(connection);
}

/* Does not suspend. **Returns** 0; -SKEIN_EAGAIN, -ENOMEM: the handle is still the caller's. */
static int
begin_serving(struct front *front, int handle, const struct skein_addr *peer)
{
    struct listener_place *connection = mem_try_alloc(sizeof(*connection));
    if (!connection)
        return -SKEIN_ENOMEM;
    *connection = (struct listener_place){front, handle, *peer};
    int rc = fiber_admit(front->serving, "connection", serve, connection,
                         front->listener->options.stack);
    if (rc < 0) {
        mem_free(connection);
        return rc;
    }
    front->stats.served_count++;
    front->stats.live_count++;
    publish(front);
    return 0;
}

/* ---- handing over ---- */

static void
gift_arrives(struct skein_message *message)
{
    struct gift *gift = BASE_CONTAINER_OF(message, struct gift, message);
    struct front *front = skein_service_local(gift->from->listener->service);
    front->acceptor.live_count++;
    gift->refused = begin_serving(front, gift->handle, &gift->peer) < 0;
    if (gift->refused)
        skein_acceptor_release(&front->acceptor);
    board_add(front->listener->coming, skein_shard_index(), -1);
}

static void
gift_is_home(struct skein_message *message)
{
    struct gift *gift = BASE_CONTAINER_OF(message, struct gift, message);
    struct front *front = gift->from;
    front->gift_count--;
    if (gift->refused) {
        list_push_back(&front->unserved, &gift->link);
    } else {
        front->stats.given_count++;
        skein_acceptor_release(&front->acceptor);
        mem_free(gift);
    }
    skein_wake_all(&front->changed);
}

/* **Returns** 0; negative: it could not be given away. */
static int
give(struct front *front, unsigned to, int handle, const struct skein_addr *peer)
{
    struct gift *gift = mem_try_alloc(sizeof(*gift));
    if (!gift)
        return -SKEIN_ENOMEM;
    *gift = (struct gift){
        .message = {gift_arrives, gift_is_home}, .from = front, .handle = handle, .peer = *peer};
    board_add(front->listener->coming, to, 1);
    int rc = skein_send(to, &gift->message);
    if (rc < 0) {
        board_add(front->listener->coming, to, -1);
        mem_free(gift);
        return rc;
    }
    front->gift_count++;
    return 0;
}

static void
close_unserved(struct front *front)
{
    struct skein_list *link;
    while ((link = list_pop_front(&front->unserved))) {
        struct gift *gift = LIST_ENTRY(link, struct gift, link);
        (void)skein_close(gift->handle);
        mem_free(gift);
        front->stats.refused_count++;
        skein_acceptor_release(&front->acceptor);
    }
}

static void
unserved_fiber(void *arg)
{
    struct front *front = arg;
    while (skein_wait(&front->changed, SKEIN_NEVER) == 0)
        close_unserved(front);
}

/* ---- accepting ---- */

static unsigned
choose(struct front *front)
{
    struct skein_listener *listener = front->listener;
    unsigned self = skein_shard_index();
    if (listener->options.keep)
        return self;
    for (unsigned i = 0; i < listener->count; i++)
        front->loads[i] = board_get(listener->live, i) + board_get(listener->coming, i);
    return listener_choose(front->loads, listener->count, self);
}

static void
accept_fiber(void *arg)
{
    struct front *front = arg;
    struct skein_addr peer;
    int handle;
    while ((handle = skein_acceptor_accept(&front->acceptor, &peer, SKEIN_NEVER)) >= 0) {
        front->stats.accepted_count++;
        unsigned to = choose(front);
        if (to != skein_shard_index() && give(front, to, handle, &peer) == 0)
            continue;
        if (begin_serving(front, handle, &peer) == 0)
            continue;
        skein_shield(true);
        (void)skein_close(handle);
        skein_shield(false);
        front->stats.refused_count++;
        skein_acceptor_release(&front->acceptor);
    }
}

/* With REUSEPORT the kernel would let a second program take half of the first one's connections, so
 * the port is first listened on without. The REUSEPORT option is the last one. */
static int
claim_port(const struct skein_listener *listener, struct skein_net_options net)
{
    net.option_count--;
    int handle = skein_net_listen(&listener->options.endpoint, &net);
    return handle < 0 ? handle : skein_close(handle);
}

static int
open_socket(struct skein_listener *listener)
{
    struct skein_net_options net = SKEIN_NET_OPTIONS_INIT;
    net.options = listener->socket_options;
    net.option_count = listener->options.option_count + 1;
    net.backlog = listener->options.backlog;
    bool first = !listener->claimed && listener->options.endpoint.addr.port != 0;
    int rc = first && !listener->options.share ? claim_port(listener, net) : 0;
    if (rc < 0)
        return rc;
    listener->claimed = true;
    int handle = skein_net_listen(&listener->options.endpoint, &net);
    if (handle < 0 || listener->options.endpoint.addr.port != 0)
        return handle;
    struct skein_endpoint local;
    rc = skein_net_local(handle, &local);
    if (rc < 0) {
        (void)skein_close(handle);
        return rc;
    }
    listener->options.endpoint.addr.port = local.addr.port;
    return handle;
}

static void
close_socket(struct front *front)
{
    if (front->acceptor.listener >= 0)
        (void)skein_close(front->acceptor.listener);
    front->acceptor.listener = -1;
}

/* A registry that is full has counted it. */
static void
add_metrics(const struct front *front)
{
    char text[SKEIN_ENDPOINT_TEXT_BYTES];
    const struct skein_listener_options *options = &front->listener->options;
    struct skein_label label = {"listener", options->name};
    if (!options->name)
        label.value = skein_net_format(&options->endpoint, text);
    (void)!skein_metrics_add(skein_shard_metrics(), front, rows, BASE_COUNT_OF(rows), &label, 1);
}

static int
front_start(void *local, struct skein_scope *scope, void *arg)
{
    struct front *front = local;
    struct skein_listener *listener = arg;
    int handle = open_socket(listener);
    if (handle < 0)
        return handle;
    front->listener = listener;
    front->serving = scope;
    front->loads = mem_zalloc(listener->count * sizeof(front->loads[0]));
    list_init(&front->unserved);
    skein_waitq_init(&front->changed);
    skein_scope_init(&front->accepting);
    skein_acceptor_init(&front->acceptor, handle, listener->options.live_count_max);
    add_metrics(front);
    return 0;
}

/* When all fronts are there: an early connection may be handed to any of them. */
static int64_t
front_open(void *local, void *arg)
{
    struct front *front = local;
    int rc = skein_spawn(&front->accepting, "accept", accept_fiber, front, SKEIN_STACK_SMALL);
    if (rc == 0)
        rc = skein_spawn(&front->accepting, "unserved", unserved_fiber, front, SKEIN_STACK_SMALL);
    return rc;
}

static void
front_close(void *local)
{
    struct front *front = local;
    skein_scope_cancel(&front->accepting);
    skein_scope_join(&front->accepting);
    while (front->gift_count > 0) {
        int rc = skein_wait(&front->changed, SKEIN_NEVER);
        skein_assert(rc == 0);
    }
    close_unserved(front);
    close_socket(front);
}

static void
front_stop(void *local)
{
    struct front *front = local;
    skein_assert(front->stats.live_count == 0);
    skein_metrics_remove(skein_shard_metrics(), front);
    mem_free(front->loads);
}

static const struct skein_service_ops front_ops = {
    .bytes = sizeof(struct front), .start = front_start, .stop = front_stop, .close = front_close};

/* ---- all shards ---- */

static void
listener_free(struct skein_listener *listener)
{
    mem_free(listener->coming);
    mem_free(listener->live);
    OBJECT_CLOSE(listener);
    mem_free(listener);
}

static struct board_cell *
open_board(unsigned count)
{
    struct board_cell *board = mem_alloc_aligned(128, count * sizeof(board[0]));
    memset(board, 0, count * sizeof(board[0]));
    return board;
}

static int
explain_failure(const struct skein_listener_options *options, int rc,
                char out_why[SKEIN_WHY_BYTES_MAX])
{
    char text[SKEIN_ENDPOINT_TEXT_BYTES];
    return why_fail(out_why, rc, "cannot listen on %s: %s",
                    skein_net_format(&options->endpoint, text), skein_error_text(rc));
}

static int
start(struct skein_listener **out_listener, const struct skein_listener_options *options,
      listener_serve_fn *serve_lasting, char out_why[SKEIN_WHY_BYTES_MAX])
{
    if (options->endpoint.is_unix)
        return why_fail(out_why, -SKEIN_EINVALID,
                        "a listener takes a TCP address; for a Unix socket, use skein_net_listen");
    if (options->option_count > OPTION_COUNT_MAX)
        return why_fail(out_why, -SKEIN_EINVALID, "option_count must be at most %d",
                        (int)OPTION_COUNT_MAX);
    struct skein_listener *listener = mem_zalloc(sizeof(*listener));
    OBJECT_OPEN(listener);
    listener->count = skein_shard_count();
    listener->options = *options;
    listener->serve_lasting = serve_lasting;
    if (listener->options.backlog == 0)
        listener->options.backlog = BACKLOG_DEFAULT;
    if (listener->options.live_count_max == 0)
        listener->options.live_count_max = LIVE_COUNT_DEFAULT;
    for (int i = 0; i < options->option_count; i++)
        listener->socket_options[i] = options->options[i];
    listener->socket_options[options->option_count] =
        (struct skein_socket_option){SKEIN_SOCKET_REUSEPORT, 1};
    listener->live = open_board(listener->count);
    listener->coming = open_board(listener->count);
    int rc = skein_sharded_service_start(&listener->service, &front_ops, listener);
    if (rc < 0) {
        listener_free(listener);
        return explain_failure(options, rc, out_why);
    }
    rc = call_own_service(listener->service, front_open, NULL);
    if (rc < 0) {
        skein_listener_stop(listener);
        return explain_failure(options, rc, out_why);
    }
    *out_listener = listener;
    return 0;
}

int
skein_listener_start_why(struct skein_listener **out_listener,
                         const struct skein_listener_options *options,
                         char out_why[SKEIN_WHY_BYTES_MAX])
{
    OPTIONS_CHECK(listener_options, options, out_why);
    USAGE_REQUIRE((options->serve != NULL) != (options->serve_stream != NULL),
                  "the options need one handler; set either `serve` or `serve_stream`");
    USAGE_REQUIRE(options->option_count >= 0,
                  "`option_count` is negative; set it to the number of options");
    return start(out_listener, options, NULL, out_why);
}

int
listener_start_lasting(struct skein_listener **out_listener,
                       const struct skein_listener_options *options,
                       listener_serve_fn *serve_lasting)
{
    return start(out_listener, options, serve_lasting, NULL);
}

uint16_t
skein_listener_port(const struct skein_listener *listener)
{
    OBJECT_CHECK(listener);
    return listener->options.endpoint.addr.port;
}

static int64_t
front_stats(void *local, void *arg)
{
    struct front *front = local;
    struct skein_listener_stats *stats = arg;
    front->stats.pause_count = front->acceptor.pause_count;
    stats[skein_shard_index()] = front->stats;
    return 0;
}

int
skein_listener_stats_read(struct skein_listener *listener, struct skein_listener_stats *out_stats)
{
    OBJECT_CHECK(listener);
    return call_own_service(listener->service, front_stats, out_stats);
}

uint32_t
skein_listener_imbalance(const struct skein_listener_stats *stats, unsigned shard_count)
{
    uint64_t total = 0;
    uint64_t most = 0;
    for (unsigned i = 0; i < shard_count; i++) {
        total += stats[i].served_count;
        if (stats[i].served_count > most)
            most = stats[i].served_count;
    }
    return total == 0 ? 0 : (uint32_t)((most * shard_count - total) * 100 / total);
}

static int64_t
front_stop_accepting(void *local, void *arg)
{
    skein_shield(true);
    front_close(local);
    skein_shield(false);
    return 0;
}

void
listener_stop_accepting(struct skein_listener *listener)
{
    /* A shard that cannot be called now closes its socket in skein_listener_stop. */
    (void)!call_own_service(listener->service, front_stop_accepting, NULL);
}

void
skein_listener_stop(struct skein_listener *listener)
{
    OBJECT_CHECK_OR_NULL(listener);
    if (!listener)
        return;
    skein_service_stop(listener->service);
    listener_free(listener);
}
