/* SPDX-License-Identifier: Apache-2.0 */
#include "etcd/api/stalls.h"

#include "etcd/api/server.h"
#include "skein/log.h"
#include "skein/sim.h"
#include "skein/timer.h"

#define PATIENCE_NS SECOND_NS
/* A busy client can pause for seconds. So it keeps a buffer longer while no write waits for that,
 * and longer still while the pool refuses nobody. */
#define WANTED_BUFFER_NS (5 * SECOND_NS)
#define UNWANTED_BUFFER_NS (30 * SECOND_NS)
#define RELIEF_CHECK_NS (20 * MS_NS)

enum burden { NO_BURDEN, SNAPSHOT, BUFFER, BACKUP_FILE };

#define for_each_sender(call, server)                                    \
    for (struct etcd_call *call = TAILQ_FIRST(&(server)->senders); call; \
         call = TAILQ_NEXT(call, holdings.link))

void
etcd_stalls_begin_send(struct etcd_call *call, size_t buffer_bytes)
{
    call->holdings.buffer_bytes = buffer_bytes;
    call->holdings.began_ns = skein_coarse_now_ns();
    TAILQ_INSERT_TAIL(&call->server->senders, call, holdings.link);
}

/* This runs in the call's own fiber, because getting the address suspends. */
__attribute__((cold)) static void
log_end(struct etcd_call *call)
{
    struct skein_endpoint peer;
    char address[SKEIN_ENDPOINT_TEXT_BYTES] = "unknown";
    skein_shield(true);
    if (skein_http_peer(call->x, &peer) == 0)
        skein_net_format(&peer, address);
    skein_shield(false);
    skein_log(SKEIN_LOG_WARN, "etcd",
              "ending a response that its client reads too slowly, because space is short",
              "peer=%s method=%s", address, call->method->grpc_path);
}

void
etcd_stalls_end_send(struct etcd_call *call)
{
    if (call->holdings.is_ended)
        log_end(call);
    call->holdings.waited_ns += skein_coarse_now_ns() - call->holdings.began_ns;
    TAILQ_REMOVE(&call->server->senders, call, holdings.link);
}

void
etcd_stalls_note_progress(struct etcd_call *call)
{
    etcd_stalls_end_send(call);
    etcd_stalls_begin_send(call, call->holdings.buffer_bytes);
}

static enum burden
burden_of(const struct etcd_call *call)
{
    const struct etcd_holdings *holdings = &call->holdings;
    const struct etcd_memory *memory = &call->server->memory;
    if (holdings->snapshot &&
        etcd_memory_is_pinned(memory, call->server->store, holdings->snapshot))
        return SNAPSHOT;
    if (etcd_pool_wants_back(&memory->pool, holdings->buffer_bytes))
        return BUFFER;
    if (holdings->file_bytes > 0 && etcd_memory_wants_disk(memory, holdings->file_bytes))
        return BACKUP_FILE;
    return NO_BURDEN;
}

static void
end_response(struct etcd_call *call)
{
    SKEIN_SOMETIMES("response.ended_for_stalling");
    call->holdings.is_ended = true;
    /* No status can follow half of a message. After this code, clients resume their watches. */
    skein_http_abort(call->x, SKEIN_HTTP_RESET_INTERNAL_ERROR);
}

static uint64_t
patience_ns(const struct etcd_server *server, enum burden burden)
{
    if (burden != BUFFER || server->needy_count > 0)
        return PATIENCE_NS;
    return server->memory.pool.has_refused ? WANTED_BUFFER_NS : UNWANTED_BUFFER_NS;
}

void
etcd_stalls_relieve(struct etcd_server *server)
{
    for_each_sender (call, server) {
        enum burden burden = burden_of(call);
        uint64_t waited_ns = skein_coarse_now_ns() - call->holdings.began_ns;
        /* A client that reads a little now and then keeps its snapshot all the same. */
        if (burden == SNAPSHOT)
            waited_ns += call->holdings.waited_ns;
        if (burden != NO_BURDEN && waited_ns >= patience_ns(server, burden) &&
            !call->holdings.is_ended)
            end_response(call);
    }
    server->memory.pool.has_refused = false;
}

bool
etcd_stalls_pin_table(struct etcd_server *server)
{
    for_each_sender (call, server) {
        if (burden_of(call) == SNAPSHOT)
            return true;
    }
    return false;
}

static bool
has_burden_from(struct etcd_server *server, uint64_t ns)
{
    for_each_sender (call, server) {
        if (call->holdings.began_ns > ns)
            break;
        if (burden_of(call) != NO_BURDEN)
            return true;
    }
    return false;
}

void
etcd_stalls_await_relief(struct etcd_server *server, size_t request_bytes)
{
    if (TAILQ_EMPTY(&server->senders) ||
        (!server->memory.is_full && etcd_pool_has_room(&server->memory.pool, request_bytes)))
        return;
    uint64_t arrived_ns = skein_coarse_now_ns();
    server->needy_count++;
    while (has_burden_from(server, arrived_ns) &&
           skein_sleep(skein_deadline_in(RELIEF_CHECK_NS)) == 0)
        continue;
    server->needy_count--;
}
