/* SPDX-License-Identifier: Apache-2.0 */
/* The fault proxy. Side 0 of a session is the client and side 1 the server; what is read from a
 * side travels on the link from that side. */
#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <string.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/options.h"
#include "testkit/netem/netem.h"
#include "testkit/system.h"

#define SESSION_COUNT_MAX 1024
/* A TCP receiver that does not read holds up only its own session. */
#define FLOW_BYTES_MAX (4u << 20)

/* The bytes of a TCP connection in one direction. An empty packet is the end of the stream. */
struct flow {
    struct netem_packet *first, *last;
    size_t sent_bytes; /* of the first packet */
    size_t queued_bytes;
    bool ended, blocked;
    bool broken; /* the sender's connection has failed, so the end is delivered as a reset */
};

struct session {
    int fds[2]; /* UDP has only the server's */
    struct flow flows[2];
    uint64_t id, used_ns;
    struct sockaddr_storage client;
    socklen_t client_bytes;
};

struct netem_proxy {
    int listener;
    struct sockaddr_storage server;
    socklen_t server_bytes;
    struct session sessions[SESSION_COUNT_MAX];
    size_t session_count;
    uint64_t next_id, accept_ns;
    struct pollfd fds[2 * SESSION_COUNT_MAX + 2];
};

static struct netem_link *
link_from(struct skein_netem *netem, int side)
{
    return &netem->links[side][!side];
}

static void
flow_discard(struct flow *flow)
{
    for (struct netem_packet *packet; (packet = flow->first);) {
        flow->first = packet->next;
        netem_packet_free(packet, false);
    }
    *flow = (struct flow){.ended = true, .broken = flow->broken};
}

/* The last session takes its place. With @reset the peers see an error instead of an end. */
static void
session_close(struct netem_proxy *proxy, struct session *session, bool reset)
{
    for (int side = 0; side < 2; side++) {
        flow_discard(&session->flows[side]);
        if (reset)
            setsockopt(session->fds[side], SOL_SOCKET, SO_LINGER, &(struct linger){1, 0},
                       sizeof(struct linger));
        system_close(&session->fds[side]);
    }
    *session = proxy->sessions[--proxy->session_count];
}

/* Takes @client_fd, which is -1 for UDP. */
static struct session *
session_open(struct netem_proxy *proxy, int client_fd)
{
    int type = client_fd < 0 ? SOCK_DGRAM : SOCK_STREAM;
    int fd = socket(proxy->server.ss_family, type | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    struct session *session = &proxy->sessions[proxy->session_count++];
    *session = (struct session){{client_fd, fd}, .id = proxy->next_id++};
    if (fd < 0 || (connect(fd, (struct sockaddr *)&proxy->server, proxy->server_bytes) < 0 &&
                   errno != EINPROGRESS)) {
        session_close(proxy, session, client_fd >= 0);
        return NULL;
    }
    for (int side = 0; client_fd >= 0 && side < 2; side++)
        setsockopt(session->fds[side], IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    return session;
}

/* A failure travels behind the bytes that were sent before it, as a reset does on a real link. */
static void
flow_read(struct skein_netem *netem, struct session *session, int side)
{
    struct netem_link *link = link_from(netem, side);
    struct flow *flow = &session->flows[side];
    /* About 10 ms of a limited link at a time, so that its bytes arrive evenly. */
    double count = link->settings.bits_per_s / 800 + 1;
    if (link->settings.bits_per_s == 0 || count > NETEM_PACKET_BYTES_MAX)
        count = NETEM_PACKET_BYTES_MAX;
    ssize_t n = recv(session->fds[side], netem->buffer, (size_t)count, 0);
    if (n < 0 && errno == EAGAIN)
        return;
    flow->broken |= n < 0;
    n = n < 0 ? 0 : n;
    struct netem_packet *packet =
        netem_send_segment(link, netem->buffer, (size_t)n, system_now_ns());
    *(flow->first ? &flow->last->next : &flow->first) = packet;
    flow->last = packet;
    flow->queued_bytes += (size_t)n;
    flow->ended = n == 0;
}

static void
flow_write(struct session *session, int side, uint64_t now_ns)
{
    struct flow *flow = &session->flows[side];
    int fd = session->fds[!side];
    for (struct netem_packet *packet; (packet = flow->first) && packet->due_ns <= now_ns &&
                                      packet->link->settings.partition == 0;) {
        /* Sending nothing tells whether the connection is made; shutdown would abort it. */
        ssize_t n = send(fd, packet->data + flow->sent_bytes, packet->count - flow->sent_bytes,
                         MSG_NOSIGNAL);
        flow->blocked = n < 0 && errno == EAGAIN;
        if (n < 0 && !flow->blocked) {
            session->flows[!side].broken = true;
            flow_discard(flow);
        }
        if (n < 0)
            return;
        if (packet->count == 0 && !flow->broken)
            shutdown(fd, SHUT_WR);
        if ((flow->sent_bytes += (size_t)n) < packet->count)
            continue;
        flow->first = packet->next;
        flow->queued_bytes -= packet->count;
        flow->sent_bytes = 0;
        netem_packet_free(packet, true);
    }
}

static bool
flow_is_over(const struct flow *flow)
{
    return flow->ended && !flow->first;
}

/* Sets what @session waits for, and returns until when. */
static uint64_t
session_watch(struct skein_netem *netem, const struct session *session, struct pollfd fds[2],
              uint64_t now_ns)
{
    uint64_t deadline_ns = UINT64_MAX;
    fds[0] = fds[1] = (struct pollfd){-1};
    for (int side = 0; side < 2; side++) {
        const struct netem_link *link = link_from(netem, side);
        const struct flow *flow = &session->flows[side];
        if (link->settings.partition > 0)
            continue;
        uint64_t room_ns = flow->ended || flow->queued_bytes >= FLOW_BYTES_MAX
                               ? UINT64_MAX
                               : netem_room_ns(link, now_ns);
        if (room_ns <= now_ns)
            fds[side] = (struct pollfd){session->fds[side], fds[side].events | POLLIN};
        else if (room_ns < deadline_ns)
            deadline_ns = room_ns;
        if (flow->blocked)
            fds[!side] = (struct pollfd){session->fds[!side], fds[!side].events | POLLOUT};
        else if (flow->first && flow->first->due_ns < deadline_ns)
            deadline_ns = flow->first->due_ns;
    }
    return deadline_ns;
}

static void
session_serve(struct skein_netem *netem, struct session *session, const struct pollfd fds[2])
{
    for (int side = 0; side < 2; side++) {
        if ((fds[side].events & POLLIN) && fds[side].revents)
            flow_read(netem, session, side);
        flow_write(session, side, system_now_ns());
    }
    /* A reset does not wait for a receiver whose buffer is full, which may be blocked in a send. */
    bool reset = false;
    for (const struct flow *flow = session->flows; flow < session->flows + 2; flow++)
        reset = reset || (flow->broken && (flow_is_over(flow) || flow->blocked));
    if (reset || (flow_is_over(&session->flows[0]) && flow_is_over(&session->flows[1])))
        session_close(netem->proxy, session, reset);
}

static void
forward_tcp(struct skein_netem *netem)
{
    struct netem_proxy *proxy = netem->proxy;
    size_t count = proxy->session_count;
    uint64_t now_ns = system_now_ns();
    uint64_t deadline_ns = proxy->accept_ns > now_ns ? proxy->accept_ns : UINT64_MAX;
    bool accepting = count < SESSION_COUNT_MAX && proxy->accept_ns <= now_ns;
    for (size_t i = 0; i < count; i++) {
        uint64_t ns = session_watch(netem, &proxy->sessions[i], &proxy->fds[2 * i], now_ns);
        deadline_ns = ns < deadline_ns ? ns : deadline_ns;
    }
    proxy->fds[2 * count] = (struct pollfd){accepting ? proxy->listener : -1, POLLIN};
    netem_wait(netem, proxy->fds, 2 * count + 1, deadline_ns);
    for (size_t i = count; i-- > 0;)
        session_serve(netem, &proxy->sessions[i], &proxy->fds[2 * i]);
    if (!proxy->fds[2 * count].revents)
        return;
    int fd = accept4(proxy->listener, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
    if (fd >= 0)
        session_open(proxy, fd);
    else if (errno != EAGAIN) /* out of descriptors, and the listener stays readable */
        proxy->accept_ns = system_now_ns() + 50 * MS_NS;
}

static struct session *
session_of_client(struct netem_proxy *proxy, const struct sockaddr_storage *client, socklen_t bytes)
{
    struct session *oldest = proxy->sessions;
    for (struct session *s = proxy->sessions; s < proxy->sessions + proxy->session_count; s++) {
        if (s->client_bytes == bytes && memcmp(&s->client, client, bytes) == 0)
            return s;
        oldest = s->used_ns < oldest->used_ns ? s : oldest;
    }
    if (proxy->session_count == SESSION_COUNT_MAX)
        session_close(proxy, oldest, false);
    struct session *session = session_open(proxy, -1);
    if (session)
        memcpy(&session->client, client, session->client_bytes = bytes);
    return session;
}

static void
send_datagram(struct skein_netem *netem, struct session *session, int side, ssize_t count)
{
    if (!session || count < 0)
        return;
    session->used_ns = system_now_ns();
    netem_send(&netem->queue, link_from(netem, side), session->id, netem->buffer, (size_t)count,
               session->used_ns);
}

static bool
deliver_datagram(struct skein_netem *netem, const struct netem_packet *packet)
{
    struct netem_proxy *proxy = netem->proxy;
    for (struct session *s = proxy->sessions; s < proxy->sessions + proxy->session_count; s++) {
        if (s->id != packet->to)
            continue;
        if (packet->link == link_from(netem, 0))
            return send(s->fds[1], packet->data, packet->count, 0) >= 0;
        return sendto(proxy->listener, packet->data, packet->count, 0,
                      (struct sockaddr *)&s->client, s->client_bytes) >= 0;
    }
    return false;
}

static void
forward_udp(struct skein_netem *netem)
{
    struct netem_proxy *proxy = netem->proxy;
    size_t count = proxy->session_count;
    for (size_t i = 0; i <= count; i++)
        proxy->fds[i] =
            (struct pollfd){i < count ? proxy->sessions[i].fds[1] : proxy->listener, POLLIN};
    netem_wait(netem, proxy->fds, count + 1, UINT64_MAX);
    for (size_t i = 0; i < count; i++)
        if (proxy->fds[i].revents)
            send_datagram(netem, &proxy->sessions[i], 1,
                          recv(proxy->fds[i].fd, netem->buffer, sizeof(netem->buffer), 0));
    struct sockaddr_storage client;
    socklen_t bytes = sizeof(client);
    ssize_t n = recvfrom(proxy->listener, netem->buffer, sizeof(netem->buffer), 0,
                         (struct sockaddr *)&client, &bytes);
    if (n >= 0)
        send_datagram(netem, session_of_client(proxy, &client, bytes), 0, n);
    uint64_t now_ns = system_now_ns();
    for (struct netem_packet *packet; (packet = netem_take_due(&netem->queue, now_ns));)
        netem_packet_free(packet, deliver_datagram(netem, packet));
}

static int
open_listener(struct netem_proxy *proxy, const struct skein_netem_proxy_options *options,
              struct skein_addr *out_addr)
{
    struct sockaddr_storage local;
    socklen_t bytes = system_sockaddr(&options->listen, &local);
    int type = options->udp ? SOCK_DGRAM : SOCK_STREAM;
    int fd = proxy->listener = socket(local.ss_family, type | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0 ||
        setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &(int){!options->udp}, sizeof(int)) < 0 ||
        bind(fd, (struct sockaddr *)&local, bytes) < 0 ||
        (!options->udp && listen(fd, SOMAXCONN) < 0) ||
        getsockname(fd, (struct sockaddr *)&local, &bytes) < 0)
        return -errno;
    *out_addr = options->listen;
    out_addr->port = ntohs(((struct sockaddr_in *)&local)->sin_port); /* also IPv6's place */
    return 0;
}

int
skein_netem_open_proxy(struct skein_netem **out_netem,
                       const struct skein_netem_proxy_options *options, struct skein_addr *out_addr,
                       char out_why[WHY_BYTES])
{
    static const char *const names[] = {"client", "server"};
    OPTIONS_CHECK(netem_proxy_options, options, out_why);
    int rc = netem_new(out_netem, names, 2, options->seed, out_why);
    if (rc < 0)
        return rc;
    struct skein_netem *netem = *out_netem;
    netem->proxy = mem_zalloc(sizeof(*netem->proxy));
    netem->proxy->server_bytes = system_sockaddr(&options->server, &netem->proxy->server);
    rc = open_listener(netem->proxy, options, out_addr);
    rc = rc < 0 ? rc : netem_start(netem, options->udp ? forward_udp : forward_tcp);
    if (rc == 0)
        return 0;
    skein_netem_close(netem);
    *out_netem = NULL;
    return FAIL_WITH(rc, out_why, "the proxy cannot listen: %s", strerror(-rc));
}

void
netem_proxy_close(struct netem_proxy *proxy)
{
    if (!proxy)
        return;
    while (proxy->session_count > 0)
        session_close(proxy, proxy->sessions, false);
    system_close(&proxy->listener);
    mem_free(proxy);
}
