/* SPDX-License-Identifier: Apache-2.0 */
/* The actors' sockets and messages, and a check that each socket notices a dead peer in time. */
#include <inttypes.h>
#include <string.h>

#include "base/assert.h"
#include "msg/peer.h"
#include "sim/messaging/topology.h"

#define LOOK_NS (250 * MS_NS)
/* A margin, because the judge and the machines' fibers look only periodically. */
#define SLACK_NS (2 * LOOK_NS)
#define DEFAULT_HEARTBEAT_NS (5 * SECOND_NS)

/* ---- bodies ---- */

struct skein_msg
body_make(uint32_t id, uint8_t buffer[BODY_BYTES_MAX])
{
    size_t count = sizeof(id) + (id * 2654435761u >> 8) % (id % 8 ? 300 : BODY_BYTES_MAX - 4);
    memset(buffer, (int)(id & 0xff), count);
    memcpy(buffer, &id, sizeof(id));
    return skein_msg_of(buffer, count);
}

struct skein_msg *
batch_make(uint32_t first_id, size_t count)
{
    static uint8_t buffers[BATCH_COUNT_MAX][BODY_BYTES_MAX];
    static struct skein_msg messages[BATCH_COUNT_MAX];
    skein_assert(count <= BATCH_COUNT_MAX);
    for (uint32_t i = 0; i < count; i++) {
        messages[i] = body_make(first_id + i, buffers[i]);
        messages[i].tag = first_id + i;
    }
    return messages;
}

uint32_t
body_id(struct skein_bytes body, uint32_t limit)
{
    uint8_t buffer[BODY_BYTES_MAX];
    uint32_t id = 0;
    if (body.count >= sizeof(id))
        memcpy(&id, body.data, sizeof(id));
    JUDGE(id < limit && skein_bytes_equal(body, body_make(id, buffer).body),
          "a body of %zu bytes is damaged", body.count);
    return id % limit;
}

/* ---- dead peers ---- */

static void
format_address(uint32_t machine, uint16_t port, char out_text[SKEIN_ENDPOINT_TEXT_BYTES])
{
    skein_net_format(&(struct skein_endpoint){.addr = skein_sim_addr(machine, port)}, out_text);
}

static uint32_t
machine_of(const char *address)
{
    char text[SKEIN_ENDPOINT_TEXT_BYTES];
    for (uint32_t machine = 1; machine <= MACHINE_COUNT; machine++) {
        format_address(machine, 1, text);
        if (strncmp(address, text, strlen(text) - 1) == 0)
            return machine;
    }
    return 0;
}

/* Whether the socket has stopped reading from this peer because its receive queue is full. It
 * resumes only once half of the queue is taken. Until then it cannot notice a dead peer: it sees
 * neither heartbeats nor the end of the stream, and the simulator's TCP cannot be asked for the
 * connection's state. */
static bool
is_stopped_by_full_queue(const struct watched *watched, const struct skein_msg_peer_info *info)
{
    const struct msg_peer *peer = msg_peer_find(watched->socket, info->peer);
    return peer->paused && info->traffic.recv_queue_bytes > peer->recv_bytes_max / 2;
}

/* Checks that the socket drops a Skein peer whose process has stopped running. That should take
 * three heartbeat periods, and may take four. If the socket had unread messages meanwhile, the
 * default heartbeat period applies instead of the configured one. */
static void
judge_peer(void *arg, const struct skein_msg_peer_info *info)
{
    struct watched *watched = arg;
    uint64_t now_ns = true_ns();
    uint32_t machine = machine_of(info->address);
    size_t slot = (info->peer >> 32) % BASE_COUNT_OF(watched->peers);
    if (watched->peers[slot].peer != info->peer) {
        watched->peers[slot].peer = info->peer;
        watched->peers[slot].seen_ns = now_ns;
    }
    if (watched->peers[slot].received_bytes != info->traffic.received_bytes) {
        watched->peers[slot].received_bytes = info->traffic.received_bytes;
        watched->peers[slot].heard_ns = now_ns;
    }
    if (!info->extended || machine == 0 || is_stopped_by_full_queue(watched, info))
        return;
    bool is_gone = run.boot_ns[machine] > watched->peers[slot].seen_ns;
    uint64_t silent_since_ns = is_gone ? run.boot_ns[machine] : run.alive_ns[machine];
    if (silent_since_ns < watched->running_since_ns)
        silent_since_ns = watched->running_since_ns;
    if (silent_since_ns < watched->peers[slot].seen_ns)
        silent_since_ns = watched->peers[slot].seen_ns;
    bool was_behind = watched->behind_ns + LOOK_NS >= silent_since_ns;
    /* A partition can hold back a peer's last bytes for any time after its process has stopped. */
    if (silent_since_ns < watched->peers[slot].heard_ns)
        silent_since_ns = watched->peers[slot].heard_ns;
    uint64_t period_ns = run.heartbeat_ns && !was_behind ? run.heartbeat_ns : DEFAULT_HEARTBEAT_NS;
    JUDGE(now_ns - silent_since_ns <= 4 * period_ns + SLACK_NS,
          "machine %u still has its peer on machine %u, which has been silent for %" PRIu64 " ms",
          watched->machine, machine, (now_ns - silent_since_ns) / MS_NS);
}

static void
watch_main(void *arg)
{
    struct watched *watched = arg;
    uint64_t looked_ns = watched->running_since_ns = true_ns();
    while (skein_sleep(skein_deadline_in(LOOK_NS)) == 0) {
        struct skein_msg_stats stats;
        if (true_ns() - looked_ns > LOOK_NS + LOOK_NS / 10)
            watched->running_since_ns = true_ns();
        looked_ns = true_ns();
        skein_msg_stats_read(watched->socket, &stats);
        if (stats.traffic.recv_queue_bytes > 0)
            watched->behind_ns = looked_ns;
        JUDGE(run.has_faults || stats.heartbeat_failure_count == 0,
              "a peer that was only slow lost its connection: %s",
              skein_msg_last_error(watched->socket));
        skein_msg_peers_visit(watched->socket, judge_peer, watched);
    }
}

/* ---- sockets ---- */

static void
on_event(void *arg, const struct skein_msg_event *event)
{
    const struct watched *watched = arg;
    note("%u %s", watched->port, event->text);
    if (watched->on_event)
        watched->on_event(NULL, event);
}

void
watched_open(struct watched *watched, enum skein_msg_pattern pattern, const struct actor *actor,
             const struct skein_msg_options *options)
{
    *watched = (struct watched){.machine = actor->machine,
                                .port = actor->port,
                                .lacks_extensions = actor->lacks_extensions,
                                .on_event = options->on_event};
    struct skein_msg_options noted = *options;
    noted.on_event = on_event;
    noted.arg = watched;
    note("%u opens %s on machine %u: partner %u, policy %d, cache %zu, dialect %d", actor->port,
         skein_msg_pattern_name(pattern), actor->machine, actor->partner ? actor->partner->port : 0,
         (int)options->overflow, options->last_value_bytes_max, (int)actor->dialect);
    int rc = skein_msg_open(&watched->socket, pattern, &noted, NULL);
    skein_assert(rc == 0);
    skein_scope_init(&watched->scope);
    rc = skein_spawn(&watched->scope, "watch", watch_main, watched, SKEIN_STACK_LARGE);
    JUDGE(rc == 0 || skein_cancelled(), "a judge cannot start");
}

int
watched_close(struct watched *watched)
{
    skein_scope_cancel(&watched->scope);
    skein_scope_join(&watched->scope);
    return skein_msg_close(watched->socket, SKEIN_NEVER, NULL);
}

int
attach(struct watched *watched, const struct actor *owner, unsigned offset, bool listens,
       enum skein_msg_dialect dialect)
{
    char url[SKEIN_MSG_URL_BYTES] = "tcp://", why[SKEIN_WHY_BYTES_MAX] = "";
    struct skein_msg_endpoint_options options = {.dialect = dialect,
                                                 .no_extensions = watched->lacks_extensions};
    format_address(owner->machine, (uint16_t)(owner->port + offset), url + strlen(url));
    int rc = (listens ? skein_msg_listen : skein_msg_connect)(watched->socket, url, &options, why);
    JUDGE(rc >= 0 || skein_cancelled(), "%s", why);
    return rc;
}

void
proxy_run(struct watched *front, struct watched *back, struct skein_msg_socket *capture)
{
    bool stops = below(3) == 0;
    int rc;
    do
        rc = skein_msg_proxy(front->socket, back->socket, capture,
                             stops ? skein_deadline_in(1 + below(SECOND_NS)) : SKEIN_NEVER);
    while (rc == -SKEIN_ETIMEDOUT);
    JUDGE(rc == -SKEIN_ECANCELED, "the proxy ended with %s", skein_error_name(rc));
}
