/* SPDX-License-Identifier: Apache-2.0 */
/* tls://, as a handshake on the connections of tcp://. */
#include <stdio.h>

#include "base/mem.h"
#include "base/options.h"
#include "msg/transport/builtin.h"
#include "skein/msg_tls.h"

struct listener {
    void *tcp;
    struct skein_tls *tls;
};

static struct skein_msg_tls_options
options_of(const struct skein_msg_place *place)
{
    const struct skein_msg_tls_options *options = place->options;
    return options ? *options : (struct skein_msg_tls_options){0};
}

static struct skein_msg_place
tcp_place(const struct skein_msg_place *place)
{
    struct skein_msg_place tcp = *place;
    tcp.options = options_of(place).net;
    return tcp;
}

static int
explain(int rc, const struct skein_tls_error *error, char out_why[SKEIN_WHY_BYTES_MAX])
{
    if (rc < 0)
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "%.*s", SKEIN_WHY_BYTES_MAX - 1, error->text);
    return rc;
}

static int
tls_check(const struct skein_msg_place *place, char out_why[SKEIN_WHY_BYTES_MAX])
{
    OPTIONS_CHECK(msg_tls_options, place->options, out_why);
    if (place->listens && !options_of(place).tls) {
        snprintf(out_why, SKEIN_WHY_BYTES_MAX,
                 "listening needs a certificate or a key; see skein/msg_tls.h");
        return -SKEIN_EINVALID;
    }
    struct skein_msg_place tcp = tcp_place(place);
    return msg_transport_tcp.check(&tcp, out_why);
}

static int
tls_connect(const struct skein_msg_place *place, struct skein_stream **out_stream,
            char out_why[SKEIN_WHY_BYTES_MAX], uint64_t deadline_ns)
{
    struct skein_msg_tls_options options = options_of(place);
    struct skein_msg_place tcp = tcp_place(place);
    struct skein_tls_error error;
    struct skein_stream *stream;
    struct skein_tls *own = NULL;
    char host[SKEIN_MSG_URL_BYTES];
    uint16_t port;
    int rc = skein_msg_address_split(place->address, host, &port, out_why);
    if (rc == 0)
        rc = msg_transport_tcp.connect(&tcp, &stream, out_why, deadline_ns);
    if (rc != 0)
        return rc;
    if (!options.server.name)
        options.server.name = host;
    if (!options.tls)
        rc =
            skein_tls_open_why(&own, &(struct skein_tls_options)SKEIN_TLS_OPTIONS_INIT, error.text);
    if (rc == 0)
        rc = skein_tls_connect(own ? own : options.tls, &stream, &options.server, &error,
                               deadline_ns);
    skein_tls_close(own);
    if (rc == 0)
        *out_stream = stream;
    else
        skein_stream_close(stream);
    return explain(rc, &error, out_why);
}

static int
tls_listen(const struct skein_msg_place *place, void **out_listener,
           char out_address[SKEIN_MSG_URL_BYTES], char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct skein_msg_place tcp = tcp_place(place);
    void *inner;
    int rc = msg_transport_tcp.listen(&tcp, &inner, out_address, out_why);
    if (rc < 0)
        return rc;
    struct listener *listener = mem_alloc(sizeof(*listener));
    *listener = (struct listener){inner, options_of(place).tls};
    *out_listener = listener;
    return 0;
}

static int
tls_accept(void *arg, struct skein_stream **out_stream)
{
    const struct listener *listener = arg;
    return msg_transport_tcp.accept(listener->tcp, out_stream);
}

static int
tls_prepare(void *arg, struct skein_stream **stream, char out_why[SKEIN_WHY_BYTES_MAX],
            uint64_t deadline_ns)
{
    const struct listener *listener = arg;
    struct skein_tls_error error;
    return explain(skein_tls_accept(listener->tls, stream, &error, deadline_ns), &error, out_why);
}

static void
tls_close(void *arg)
{
    struct listener *listener = arg;
    msg_transport_tcp.close(listener->tcp);
    mem_free(listener);
}

#define TRANSPORT(name)                                                                     \
    {                                                                                       \
        .scheme = (name), .check = tls_check, .connect = tls_connect, .listen = tls_listen, \
        .accept = tls_accept, .prepare = tls_prepare, .close = tls_close                    \
    }

const struct skein_msg_transport msg_transport_tls = TRANSPORT("tls");
const struct skein_msg_transport msg_transport_tls_tcp = TRANSPORT("tls+tcp");
