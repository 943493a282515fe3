/* SPDX-License-Identifier: Apache-2.0 */
/* One connection: dialing, the handshake, and reading replies. */
#include <stdio.h>

#include "base/amount.h"
#include "base/surplus.h"
#include "base/text/decimal.h"
#include "base/text/host_port.h"
#include "core/io/bulk.h"
#include "db/redis/internal.h"
#include "net/dial.h"
#include "net/stream/socket.h"
#include "skein/tls.h"

#define IN_BYTES_MIN ((size_t)16 << 10)
#define IN_BYTES_KEPT ((size_t)256 << 10)
#define HANDED_BYTES_MIN ((size_t)64 << 10)
/* After a long string, for the rest of its reply and for the elements. */
#define SPARE_BYTES ((size_t)4 << 10)

static void
put_header(struct wire_writer *out, char kind, size_t number)
{
    char *at = (char *)wire_put_space(out, DECIMAL_BYTES_MAX + 3);
    size_t digits = decimal_put(at + 1, number);
    at[0] = kind;
    at[digits + 1] = '\r';
    at[digits + 2] = '\n';
    out->count -= DECIMAL_BYTES_MAX - digits;
}

static void
put_args(struct wire_writer *out, const struct skein_redis_step *step)
{
    for (size_t i = 0; i < step->argc; i++) {
        put_header(out, '$', step->argv[i].bytes);
        wire_put_raw(out, step->argv[i].data, step->argv[i].bytes);
        wire_put_raw(out, "\r\n", 2);
    }
}

void
redis_encode(struct wire_writer *out, const struct skein_redis_step *prefix,
             const struct skein_redis_step *step)
{
    put_header(out, '*', prefix->argc + step->argc);
    put_args(out, prefix);
    put_args(out, step);
}

int
redis_wire_send(struct redis_wire *wire, const char *const *words, uint64_t deadline_ns)
{
    struct skein_redis_arg argv[4];
    struct skein_redis_step step = {argv, 0};
    struct wire_writer out = {0};
    for (; words[step.argc]; step.argc++) {
        skein_assert(step.argc < BASE_COUNT_OF(argv));
        argv[step.argc] = skein_redis_text(words[step.argc]);
    }
    redis_encode(&out, &(struct skein_redis_step){0}, &step);
    int rc = skein_stream_write(wire->stream, out.data, out.count, deadline_ns);
    wire_writer_deinit(&out);
    return rc;
}

static int
make_room(struct redis_wire *wire, size_t needed_bytes)
{
    if (wire->begin > 0) {
        memmove(wire->in, wire->in + wire->begin, wire->end - wire->begin);
        wire->end -= wire->begin;
        wire->begin = 0;
    }
    size_t wanted = wire->end == wire->capacity ? wire->capacity * 2 : wire->capacity;
    if (needed_bytes > wanted)
        wanted = amount_max(needed_bytes + SPARE_BYTES, 2 * wire->capacity);
    if (wire->end == 0 && wanted > IN_BYTES_KEPT)
        wanted = IN_BYTES_MIN;
    if (wanted == wire->capacity)
        return 0;
    bool shrinks = wanted < wire->capacity;
    char *resized = mem_try_realloc(shrinks ? NULL : wire->in, wanted);
    if (!resized)
        return -SKEIN_ENOMEM;
    if (shrinks)
        surplus_give(wire->in, wire->capacity);
    wire->in = resized;
    wire->capacity = wanted;
    return 0;
}

static ssize_t
read_more(struct redis_wire *wire, uint64_t deadline_ns)
{
    size_t count = wire->end - wire->begin;
    size_t needed_bytes = redis_bytes_needed(&wire->scan, wire->in + wire->begin, count);
    int rc = make_room(wire, needed_bytes);
    if (rc < 0)
        return rc;
    char *at = wire->in + wire->end;
    size_t free_bytes = wire->capacity - wire->end;
    /* TLS may already hold some of the missing bytes, so its socket owes an unknown number. */
    int handle = needed_bytes > count ? socket_stream_plain_handle(wire->stream) : -1;
    if (handle >= 0) {
        wire->is_gathering = true;
        ssize_t n = socket_recv_owed(handle, at, free_bytes, needed_bytes - count, deadline_ns);
        wire->is_gathering = false;
        if (n != -SKEIN_EAGAIN)
            return n;
    }
    return skein_stream_read(wire->stream, at, free_bytes, deadline_ns);
}

/* Gives the input buffer to a long reply that fills most of it, and goes on with a new one. */
static bool
hand_over_input(struct redis_wire *wire, struct skein_redis_reply *out_reply)
{
    size_t bytes = wire->scan.position, rest_bytes = wire->end - wire->begin - bytes;
    if (bytes < HANDED_BYTES_MIN || bytes < wire->capacity / 2 || rest_bytes > IN_BYTES_MIN)
        return false;
    char *in = mem_try_alloc(IN_BYTES_MIN);
    if (in)
        memcpy(in, wire->in + wire->begin + bytes, rest_bytes);
    if (!in ||
        !redis_build_in_place(&wire->scan, wire->in, wire->begin, wire->capacity, out_reply)) {
        mem_free(in);
        return false;
    }
    wire->in = in;
    wire->capacity = IN_BYTES_MIN;
    wire->begin = 0;
    wire->end = rest_bytes;
    return true;
}

int
redis_wire_read(struct redis_wire *wire, struct skein_redis_reply *out_reply, uint64_t deadline_ns)
{
    int rc;
    while ((rc = redis_scan(&wire->scan, wire->in + wire->begin, wire->end - wire->begin,
                            wire->reply_bytes_max)) == 0) {
        ssize_t n = read_more(wire, deadline_ns);
        if (n <= 0)
            return n < 0 ? (int)n : -SKEIN_EEOF;
        wire->end += (size_t)n;
        wire->received_ns = skein_now_ns();
    }
    if (rc < 0)
        return rc;
    rc = 0;
    if (!hand_over_input(wire, out_reply)) {
        rc = redis_build(&wire->scan, wire->in + wire->begin, out_reply);
        wire->begin += wire->scan.position;
    }
    wire->scan.position = wire->scan.scanned = wire->scan.element_count = 0;
    return rc;
}

void
redis_wire_close(struct redis_wire *wire)
{
    skein_stream_close(wire->stream);
    mem_free(wire->in);
    *wire = (struct redis_wire){0};
}

/* ---- connecting ---- */

static int
open_dns(void *arg)
{
    struct skein_redis *redis = arg;
    const struct skein_dns_options options = SKEIN_DNS_OPTIONS_INIT;
    int rc = redis->dns ? 0 : skein_dns_open_why(&redis->own_dns, &options, NULL);
    if (redis->own_dns)
        redis->dns = redis->own_dns;
    return rc;
}

/* **Returns** a handle. */
static int
dial(struct skein_redis *redis, const struct redis_node *node, uint64_t deadline_ns)
{
    struct skein_endpoint endpoint;
    char text[REDIS_HOST_BYTES + 16], why[128];
    if (node->port == 0)
        snprintf(text, sizeof(text), "unix:%s", node->host);
    else
        host_port_join(text, sizeof(text), node->host, node->port);
    if (strcmp(node->host, "localhost") != 0 && skein_net_parse(text, &endpoint, why) == 0)
        return skein_net_connect(&endpoint, NULL, deadline_ns);
    int rc = node->port ? skein_once_run(&redis->dns_once, open_dns, redis, deadline_ns)
                        : -SKEIN_EINVALID;
    if (rc < 0)
        return rc;
    return net_dial_in_turn(redis->dns, node->host, node->port, node->failed_login_count,
                            deadline_ns);
}

static int
ask(struct redis_wire *wire, const char *const *words, struct skein_redis_reply *reply,
    uint64_t deadline_ns)
{
    int rc = redis_wire_send(wire, words, deadline_ns);
    if (rc == 0)
        rc = redis_wire_read(wire, reply, deadline_ns);
    if (rc < 0)
        return rc;
    /* A server that cannot save refuses PING like a write, but still serves reads. */
    if (strcmp(words[0], "PING") == 0 &&
        (redis_is_error(reply, "NOPERM") || redis_is_error(reply, "MISCONF")))
        reply->type = SKEIN_REDIS_STRING;
    if (reply->type != SKEIN_REDIS_ERROR) {
        skein_redis_reply_deinit(reply);
        return 0;
    }
    if (redis_is_transient(reply))
        return -SKEIN_EBUSY;
    return strcmp(words[0], "AUTH") == 0 || redis_is_error(reply, "NOAUTH") ? -SKEIN_EIDENTITY
                                                                            : -SKEIN_EREFUSED;
}

/* There is always one round trip, so that a refused client certificate or a missing password shows
 * here, and not as the loss of somebody's write. */
static int
greet(struct redis_wire *wire, struct skein_redis *redis, struct redis_node *node,
      struct skein_redis_reply *reply, uint64_t deadline_ns)
{
    const char *user = redis->url.user, *password = redis->url.password;
    const char *const with_user[] = {"AUTH", user, password, NULL};
    const char *const without_user[] = {"AUTH", password ? password : user, NULL};
    const char *const select[] = {"SELECT", redis->database, NULL};
    const char *const hello[] = {"HELLO", "3", NULL}, *const ping[] = {"PING", NULL};
    int rc = 0;
    if (user || (password && *password))
        rc = ask(wire, user && password ? with_user : without_user, reply, deadline_ns);
    if (rc == 0 && redis->database)
        rc = ask(wire, select, reply, deadline_ns);
    if (rc == 0)
        rc = ask(wire, redis->options.protocol == 3 ? hello : ping, reply, deadline_ns);
    return rc == 0 && redis->node_count > 1 ? redis_role_greet(redis, node, wire, deadline_ns) : rc;
}

static int
open_once(struct redis_wire *wire, struct skein_redis *redis, struct redis_node *node,
          const char *tls_name, struct skein_redis_reply *reply, uint64_t deadline_ns)
{
    struct skein_tls_error tls_error = {0};
    struct skein_tls_info info;
    skein_redis_reply_deinit(reply);
    *wire = (struct redis_wire){.in = mem_alloc(IN_BYTES_MIN),
                                .capacity = IN_BYTES_MIN,
                                .reply_bytes_max = redis->options.reply_bytes_max};
    redis->stats.connect_count++;
    deadline_ns = redis_soon(deadline_ns, redis->options.connect_ns);
    int rc = redis->connect ? redis->connect(redis->connect_arg, node, wire, reply, deadline_ns)
                            : dial(redis, node, deadline_ns);
    if (rc >= 0 && !redis->connect) {
        const struct skein_tls_peer peer = {.name = tls_name};
        wire->stream = skein_stream_from_socket(rc);
        rc = redis->tls
                 ? skein_tls_connect(redis->tls, &wire->stream, &peer, &tls_error, deadline_ns)
                 : 0;
        if (rc == 0)
            rc = greet(wire, redis, node, reply, deadline_ns);
        node->failed_login_count += rc < 0 && rc != -SKEIN_ECANCELED;
    }
    if (rc == 0)
        return 0;
    if (redis->connect && rc == -SKEIN_EREFUSED) {
        redis_wire_close(wire);
        return rc;
    }
    if (redis->tls && wire->stream && skein_tls_info(wire->stream, &info) == 0)
        tls_error = *info.error;
    const char *why = skein_error_text(rc);
    if (reply->type == SKEIN_REDIS_ERROR)
        why = reply->data;
    else if (tls_error.failure)
        why = tls_error.text;
    else if (!wire->stream && !redis->connect)
        why = net_dial_error_text(rc);
    if (node->port)
        redis_fail(reply, rc, "%s:%u: %s", node->host, node->port, why);
    else
        redis_fail(reply, rc, "%s: %s", node->host, why);
    redis_wire_close(wire);
    return rc;
}

int
redis_wire_open(struct redis_wire *wire, struct skein_redis *redis, struct redis_node *node,
                struct skein_redis_reply *reply, uint64_t deadline_ns)
{
    const char *tls_name = node->tls_name ? node->tls_name : node->host;
    for (;;) {
        uint8_t close_count = node->role_close_count;
        int rc = open_once(wire, redis, node, tls_name, reply, deadline_ns);
        if (rc == 0 && tls_name == node->url_name)
            node->tls_name = tls_name;
        /* Try again if the certificate may have another name, or if a proxy may have closed the
         * connection at the question for the role. */
        if (rc == -SKEIN_EIDENTITY && redis->tls && node->url_name && tls_name == node->host)
            tls_name = node->url_name;
        else if (rc == 0 || node->role_close_count <= close_count)
            return rc;
    }
}
