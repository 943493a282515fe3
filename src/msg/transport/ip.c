/* SPDX-License-Identifier: Apache-2.0 */
#include "msg/transport/ip.h"

#include <errno.h>

#include "base/mem.h"
#include "msg/socket.h"
#include "net/addr.h"
#include "net/dial.h"

/* A port that was free at the first address may be taken at another. */
#define PICK_COUNT_MAX 8

/* ---- connecting ---- */

struct dialer {
    const struct msg_ip_ops *ops;
    const struct skein_msg_place *place;
    struct skein_stream *stream;
    bool has_tried; /* an address, so the name has resolved */
    int error;
    char why[SKEIN_WHY_BYTES_MAX];
};

/* An answer explains more than silence does, and silence more than an unusable address. */
static int
weight_of(int error)
{
    switch (-error) {
    case 0:
    case SKEIN_ECANCELED:
        return 0;
    case EAFNOSUPPORT:
    case EADDRNOTAVAIL:
    case ENETUNREACH:
        return 1;
    case ETIMEDOUT:
    case SKEIN_ETIMEDOUT:
        return 2;
    default:
        return 3;
    }
}

static int
attempt(void *arg, const struct skein_addr *addr, uint64_t deadline_ns)
{
    struct dialer *dialer = arg;
    struct skein_stream *stream = NULL;
    char why[SKEIN_WHY_BYTES_MAX] = "";
    dialer->has_tried = true;
    int rc = dialer->ops->connect(dialer->place, addr, &stream, why, deadline_ns);
    if (rc == 0 && dialer->stream) {
        skein_stream_close(stream);
    } else if (rc == 0) {
        dialer->stream = stream;
    } else if (weight_of(rc) > weight_of(dialer->error)) {
        dialer->error = rc;
        memcpy(dialer->why, why, sizeof(why));
    }
    return rc;
}

int
msg_ip_connect(const struct msg_ip_ops *ops, enum skein_dns_family family,
               const struct skein_msg_place *place, struct skein_stream **out_stream, char *out_why,
               uint64_t deadline_ns)
{
    char host[SKEIN_MSG_URL_BYTES] = "";
    struct skein_dns_addresses known;
    struct dialer dialer = {.ops = ops, .place = place};
    struct net_race race = {
        .family = family, .addresses = &known, .attempt = attempt, .arg = &dialer};
    int rc = skein_msg_address_split(place->address, host, &race.port, out_why);
    if (rc < 0 || (rc = msg_address_check_ipv6(host, out_why)) < 0)
        return rc;
    if (!msg_address_literals(host, race.port, family, &known)) {
        race.name = host;
        /* A dialect without a greeting shows only later that the server does not serve. */
        race.turn =
            (uint32_t)place->socket->stats.handshake_failure_count + place->socket->mute_count;
        rc = msg_address_resolver(place->socket, &race.dns);
    } else if (known.count == 1) {
        return ops->connect(place, &known.list[0], out_stream, out_why, deadline_ns);
    }
    if (rc == 0)
        rc = net_race_run(&race, deadline_ns);
    if (rc == 0)
        *out_stream = dialer.stream;
    else if (rc != -SKEIN_ECANCELED && dialer.error < 0)
        rc = msg_explain(dialer.error, out_why, "%s", dialer.why);
    else if (rc == -SKEIN_ENOTFOUND)
        msg_explain(rc, out_why, "the host name does not exist");
    else if (race.name && !dialer.has_tried && rc != -SKEIN_ECANCELED)
        msg_explain(rc, out_why, "%s", skein_dns_error_text(rc));
    return rc;
}

/* ---- listening ---- */

struct binding {
    struct listener *owner;
    struct skein_addr addr;
    void *inner;
    /* The outcome of an accept that msg_ip_accept has not taken yet. */
    bool is_ready;
    int result;
    struct skein_stream *stream;
};

struct listener {
    const struct msg_ip_ops *ops;
    struct skein_scope scope; /* a fiber for each binding, if there are several */
    struct skein_waitq changed;
    uint32_t count, turn;
    struct binding bindings[];
};

static void
binding_main(void *arg)
{
    struct binding *binding = arg;
    struct listener *listener = binding->owner;
    while (!skein_cancelled()) {
        binding->result = listener->ops->accept(binding->inner, &binding->stream);
        binding->is_ready = true;
        skein_wake_all(&listener->changed);
        while (binding->is_ready)
            if (skein_wait(&listener->changed, SKEIN_NEVER) < 0)
                return;
    }
}

int
msg_ip_accept(void *listener, struct skein_stream **out_stream)
{
    struct listener *all = listener;
    if (all->count == 1)
        return all->ops->accept(all->bindings[0].inner, out_stream);
    for (;;) {
        for (uint32_t i = 0; i < all->count; i++) {
            all->turn = (all->turn + 1) % all->count;
            struct binding *binding = &all->bindings[all->turn];
            if (!binding->is_ready)
                continue;
            *out_stream = binding->stream;
            binding->stream = NULL;
            binding->is_ready = false;
            skein_wake_all(&all->changed);
            return binding->result;
        }
        int rc = skein_wait(&all->changed, SKEIN_NEVER);
        if (rc < 0)
            return rc;
    }
}

static void
unbind_all(struct listener *listener)
{
    for (uint32_t i = 0; i < listener->count; i++) {
        skein_stream_close(listener->bindings[i].stream);
        listener->ops->close(listener->bindings[i].inner);
    }
    listener->count = 0;
}

void
msg_ip_close(void *listener)
{
    struct listener *all = listener;
    skein_scope_cancel(&all->scope);
    skein_scope_join(&all->scope);
    unbind_all(all);
    mem_free(all);
}

/* A hosts file may list an address twice. */
static bool
is_bound(const struct listener *listener, const struct skein_addr *addr)
{
    for (uint32_t i = 0; i < listener->count; i++) {
        const struct skein_addr *bound = &listener->bindings[i].addr;
        if (memcmp(bound->ip, addr->ip, sizeof(addr->ip)) == 0 && bound->scope == addr->scope)
            return true;
    }
    return false;
}

static int
bind_all(struct listener *listener, const struct skein_msg_place *place,
         const struct skein_dns_addresses *found, char *out_why)
{
    int rc = -EADDRNOTAVAIL;
    for (uint32_t i = 0; i < found->count; i++) {
        struct binding binding = {.owner = listener, .addr = found->list[i]};
        if (is_bound(listener, &binding.addr))
            continue;
        if (listener->count > 0)
            binding.addr.port = listener->bindings[0].addr.port;
        rc = listener->ops->listen(place, &binding.addr, &binding.inner, out_why);
        /* Skip the address of another machine, of a family that is switched off, or of a link
         * that the name does not identify. */
        if (rc < 0 && rc != -EADDRNOTAVAIL && rc != -EAFNOSUPPORT && rc != -EINVAL)
            return rc;
        if (rc == 0)
            listener->bindings[listener->count++] = binding;
    }
    return listener->count > 0 ? 0 : rc;
}

int
msg_ip_listen(const struct msg_ip_ops *ops, enum skein_dns_family family,
              const struct skein_msg_place *place, void **out_listener, char *out_address,
              char *out_why)
{
    struct skein_dns_addresses found = {0};
    int rc = msg_address_resolve_in(place, family, &found, out_why,
                                    skein_deadline_in(place->socket->options.handshake_ns));
    if (rc < 0)
        return rc;
    struct listener *listener =
        mem_zalloc(sizeof(*listener) + found.count * sizeof(struct binding));
    listener->ops = ops;
    skein_scope_init(&listener->scope);
    skein_waitq_init(&listener->changed);
    rc = bind_all(listener, place, &found, out_why);
    for (int i = 1; rc == -EADDRINUSE && found.list[0].port == 0 && i < PICK_COUNT_MAX; i++) {
        unbind_all(listener);
        rc = bind_all(listener, place, &found, out_why);
    }
    for (uint32_t i = 0; rc == 0 && listener->count > 1 && i < listener->count; i++)
        rc = skein_spawn(&listener->scope, "msg-accept", binding_main, &listener->bindings[i],
                         SKEIN_STACK_LARGE);
    if (rc < 0) {
        msg_ip_close(listener);
        return rc;
    }
    net_addr_format(&listener->bindings[0].addr, out_address);
    *out_listener = listener;
    return 0;
}
