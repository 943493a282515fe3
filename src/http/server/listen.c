/* SPDX-License-Identifier: Apache-2.0 */
/* Accepting connections: TCP on all shards through skein_listener, anything else on one shard. */
#include <errno.h>
#include <stdio.h>

#include "base/mem.h"
#include "core/fiber/fiber.h"
#include "core/io/claim.h"
#include "core/smp/call.h"
#include "http/server/server.h"
#include "net/listen.h"
#include "net/listener.h"
#include "skein/file.h"

#define BACKLOG 4096
#define REFILL_GAP_NS (10 * MS_NS)
#define PLACE_GAP_NS (10 * MS_NS)
/* An evicted connection may still have a response to deliver, and exceeds the limit meanwhile. */
#define LEAVING_COUNT_MAX 16

/* Whether the shard can take a connection, if need be in the place of a stalled or idle one. A
 * client of HTTP would report a lost request, so no other is evicted, and the newcomer waits. */
static bool
has_place(struct http_front *front)
{
    uint64_t count_max = front->options->connection_count_max;
    return front->accepted_count < count_max ||
           (front->accepted_count < count_max + LEAVING_COUNT_MAX &&
            net_guard_evict_stalled(&front->clients.strangers));
}

/* The listener accepts one connection beyond the limit, which waits here. */
static void
serve_listened(void *arg, struct skein_stream *stream, const struct skein_addr *peer,
               struct listener_place *place)
{
    struct skein_http_server *server = arg;
    struct http_front *front = http_front_of(server);
    while (!front->draining && !has_place(front) && !skein_cancelled())
        (void)!skein_wait(&front->conn_ended, skein_deadline_in(PLACE_GAP_NS));
    front->accepted_count++;
    http_serve_accepted(front, stream, peer, place);
}

static int
refill(struct http_reserve *reserve)
{
    while (reserve->count < BASE_COUNT_OF(reserve->handles)) {
        int handle = skein_file_open("/dev/null", SKEIN_FILE_RDONLY, 0);
        if (handle < 0)
            return handle;
        skein_assert(reserve->count < BASE_COUNT_OF(reserve->handles)); /* only one fiber refills */
        reserve->handles[reserve->count++] = handle;
    }
    return 0;
}

static void
refill_main(void *arg)
{
    struct http_reserve *reserve = arg;
    while (skein_sleep(skein_deadline_in(REFILL_GAP_NS)) == 0 && refill(reserve) == -EMFILE)
        continue;
    reserve->is_refilling = false;
    descriptors_end_claim();
}

/* Frees one descriptor. Without the claim, a busy service would take it before the accept does, or
 * after the connection ends, and the reserve would soon be gone. */
static void
spend_reserve(struct skein_http_server *server)
{
    struct http_reserve *reserve = &server->reserve;
    if (!reserve->is_refilling && skein_spawn(&server->accepting, "http-reserve", refill_main,
                                              reserve, SKEIN_STACK_SMALL) == 0) {
        reserve->is_refilling = true;
        descriptors_claim(server->acceptor.listener);
    }
    skein_close(reserve->handles[--reserve->count]);
}

void
http_reserve_descriptors(struct skein_http_server *server)
{
    skein_assert(server->local); /* only one shard may touch the reserve */
    server->reserve.is_wanted = server->reserve.is_refilling = true;
    refill(&server->reserve);
    server->reserve.is_refilling = false;
}

struct accepted {
    struct skein_http_server *server;
    int handle;
    struct skein_addr peer;
};

static void
serve_accepted(void *arg)
{
    struct accepted accepted = *(struct accepted *)arg;
    struct http_front *front = http_front_of(accepted.server);
    mem_free(arg);
    http_serve_accepted(front, skein_stream_from_socket(accepted.handle), &accepted.peer, NULL);
}

/* Runs on the shard that is to serve the connection. */
static int64_t
take(void *arg)
{
    struct accepted *accepted = mem_alloc(sizeof(*accepted));
    *accepted = *(struct accepted *)arg;
    struct http_front *front = http_front_of(accepted->server);
    int rc = !has_place(front) ? -SKEIN_EBUSY
                               : fiber_admit(&front->accepted, "http-connection", serve_accepted,
                                             accepted, front->options->stack);
    if (rc < 0)
        mem_free(accepted);
    else
        front->accepted_count++;
    return rc;
}

/* Offers the connection to the shards in turn, and waits while all of them are full. */
static void
place(struct accepted *accepted, unsigned *turn)
{
    bool local = accepted->server->local;
    do {
        for (unsigned i = 0; i < (local ? 1 : skein_shard_count()); i++) {
            unsigned shard = (*turn)++ % skein_shard_count();
            if ((local ? take(accepted) : call_own(shard, take, accepted, SKEIN_NEVER)) == 0)
                return;
        }
    } while (skein_sleep(skein_deadline_in(PLACE_GAP_NS)) == 0);
    skein_close(accepted->handle);
}

/* How many connections the backend may accept ahead. A full server takes one, which then waits for
 * a place. The count of a server on all shards is not known here, so it always takes one. */
static uint32_t
wanted_count_of(struct skein_http_server *server)
{
    if (!server->local)
        return 1;
    uint32_t count = http_front_of(server)->accepted_count;
    uint32_t count_max = server->options.connection_count_max;
    return count < count_max ? count_max - count : 1;
}

static int
accept_next(struct skein_http_server *server, struct skein_addr *out_peer)
{
    struct http_reserve *reserve = &server->reserve;
    for (;;) {
        int rc = net_accept(server->acceptor.listener, wanted_count_of(server), out_peer);
        if (rc >= 0 || rc == -SKEIN_ECANCELED)
            return rc;
        if (rc == -EMFILE && reserve->count > 0) {
            spend_reserve(server);
            continue;
        }
        /* The acceptor logs the error and retries. A reserve may be refilled in the meantime. */
        uint64_t until_ns = reserve->is_wanted ? skein_deadline_in(SECOND_NS) : SKEIN_NEVER;
        rc = skein_acceptor_accept(&server->acceptor, out_peer, until_ns);
        if (rc >= 0)
            skein_acceptor_release(&server->acceptor);
        if (rc != -SKEIN_ETIMEDOUT || !reserve->is_wanted)
            return rc;
    }
}

static void
accept_main(void *arg)
{
    struct accepted accepted = {.server = arg};
    unsigned turn = 0;
    while ((accepted.handle = accept_next(accepted.server, &accepted.peer)) >= 0)
        place(&accepted, &turn);
}

int
http_accept_on(struct skein_http_server *server, int handle, enum skein_priority priority)
{
    skein_assert(server->local && server->acceptor.listener < 0);
    skein_acceptor_init(&server->acceptor, handle, 1);
    return skein_spawn_at(priority, &server->accepting, "http-accept", accept_main, server,
                          SKEIN_STACK_SMALL);
}

static int
listen_here(struct skein_http_server *server)
{
    struct skein_net_options net = {.backlog = BACKLOG, .replace_stale = true};
    int handle = skein_net_listen(&server->endpoint, &net);
    if (handle < 0)
        return handle;
    skein_acceptor_init(&server->acceptor, handle, 1);
    int rc = server->endpoint.is_unix ? 0 : skein_net_local(handle, &server->endpoint);
    if (rc == 0)
        rc = skein_spawn(&server->accepting, "http-accept", accept_main, server, SKEIN_STACK_SMALL);
    return rc;
}

static int
listen_everywhere(struct skein_http_server *server)
{
    struct skein_listener_options options = {
        .endpoint = server->endpoint,
        .backlog = BACKLOG,
        .live_count_max =
            (uint32_t)http_min((uint64_t)server->options.connection_count_max + 1, UINT32_MAX),
        .arg = server,
        .stack = server->options.stack,
    };
    int rc = listener_start_lasting(&server->listener, &options, serve_listened);
    if (rc == 0)
        server->endpoint.addr.port = skein_listener_port(server->listener);
    return rc;
}

int
http_listen(struct skein_http_server *server, char out_why[SKEIN_WHY_BYTES_MAX])
{
    const char *text = server->options.listen;
    char why[128];
    int rc = skein_net_parse(text, &server->endpoint, why);
    if (rc < 0) {
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "cannot listen on \"%.80s\": %s", text, why);
        return rc;
    }
    rc =
        server->local || server->endpoint.is_unix ? listen_here(server) : listen_everywhere(server);
    if (rc < 0)
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "cannot listen on %.110s: %s%s", text,
                 skein_error_text(rc),
                 rc == -EADDRINUSE ? "; stop the program that uses it, or choose another address"
                                   : "");
    return rc;
}

void
http_stop_accepting(struct skein_http_server *server)
{
    if (server->listener)
        listener_stop_accepting(server->listener);
    if (server->acceptor.listener < 0)
        return;
    skein_scope_cancel(&server->accepting);
    skein_scope_join(&server->accepting);
    while (server->reserve.count > 0)
        skein_close(server->reserve.handles[--server->reserve.count]);
    const char *path = server->endpoint.unix_addr.path;
    if (server->endpoint.is_unix && path[0] != '@')
        (void)!skein_file_unlink(path, 0);
    skein_close(server->acceptor.listener);
}
