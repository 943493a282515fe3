/* SPDX-License-Identifier: Apache-2.0 */
/* Each function here runs the function of the same name in skein/msg.h on the background shard,
 * while the calling thread waits. */
#include <errno.h>
#include <stdio.h>

#include "base/options.h"
#include "base/usage.h"
#include "msg/socket.h"
#include "msg/thread/socket.h"
#include "net/tls/open.h"
#include "skein/tls.h"

struct call {
    int (*fn)(struct skein_msg_socket *socket, void *arg);
    void *arg;
};

/* The arguments of any one of the functions below. */
struct arguments {
    const void *data, *options;
    size_t bytes, count;
    int endpoint;
    uint64_t deadline_ns;
    void *out;
};

static int
call_on_shard(struct skein_msgt *socket, void *arg)
{
    struct call *call = arg;
    return call->fn(socket->core, call->arg);
}

int
skein_msgt_call(struct skein_msgt *socket, int (*fn)(struct skein_msg_socket *socket, void *arg),
                void *arg)
{
    OBJECT_CHECK(socket);
    return msgt_run(socket, call_on_shard, &(struct call){fn, arg});
}

static int
do_listen(struct skein_msg_socket *core, void *arg)
{
    struct arguments *a = arg;
    return skein_msg_listen(core, a->data, a->options, a->out);
}

static int
do_connect(struct skein_msg_socket *core, void *arg)
{
    struct arguments *a = arg;
    return skein_msg_connect(core, a->data, a->options, a->out);
}

static int
add_endpoint(struct skein_msgt *socket, int (*fn)(struct skein_msg_socket *, void *),
             const char *url, const struct skein_msg_endpoint_options *options, char *out_why)
{
    char why[SKEIN_WHY_BYTES_MAX] = "";
    /* Transport options count too, because the TLS options may have a callback. */
    if (options && (options->hook.run || options->zmtp.admit || options->transport_options))
        background_note_callback(socket->background);
    int rc = skein_msgt_call(socket, fn,
                             &(struct arguments){.data = url, .options = options, .out = why});
    if (rc < 0 && out_why)
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "%s", why[0] ? why : skein_error_text(rc));
    return rc;
}

int
skein_msgt_listen(struct skein_msgt *socket, const char *url,
                  const struct skein_msg_endpoint_options *options,
                  char out_why[SKEIN_WHY_BYTES_MAX])
{
    OBJECT_CHECK(socket);
    OPTIONS_CHECK(msg_endpoint_options, options, out_why);
    return add_endpoint(socket, do_listen, url, options, out_why);
}

int
skein_msgt_connect(struct skein_msgt *socket, const char *url,
                   const struct skein_msg_endpoint_options *options,
                   char out_why[SKEIN_WHY_BYTES_MAX])
{
    OBJECT_CHECK(socket);
    OPTIONS_CHECK(msg_endpoint_options, options, out_why);
    return add_endpoint(socket, do_connect, url, options, out_why);
}

static int
do_endpoint_url(struct skein_msg_socket *core, void *arg)
{
    struct arguments *a = arg;
    const char *url = skein_msg_endpoint_url(core, a->endpoint);
    if (url)
        snprintf(a->out, SKEIN_MSG_URL_BYTES, "%s", url);
    return url ? 0 : -SKEIN_ENOTFOUND;
}

int
skein_msgt_endpoint_url(struct skein_msgt *socket, int endpoint, char out_url[SKEIN_MSG_URL_BYTES])
{
    OBJECT_CHECK(socket);
    return skein_msgt_call(socket, do_endpoint_url,
                           &(struct arguments){.endpoint = endpoint, .out = out_url});
}

static int
do_endpoint_close(struct skein_msgt *socket, void *arg)
{
    int endpoint = *(int *)arg;
    uint64_t deadline_ns = skein_deadline_in(socket->core->options.linger_ns);
    if (msg_endpoint_is_connected(socket->core, endpoint))
        msgt_drain(socket, deadline_ns);
    return socket->core ? msg_endpoint_close_by(socket->core, endpoint, deadline_ns)
                        : -SKEIN_ECLOSED;
}

int
skein_msgt_endpoint_close(struct skein_msgt *socket, int endpoint)
{
    OBJECT_CHECK(socket);
    return msgt_run(socket, do_endpoint_close, &endpoint);
}

static int
do_disconnect(struct skein_msg_socket *core, void *arg)
{
    return skein_msg_disconnect(core, *(uint64_t *)arg);
}

int
skein_msgt_disconnect(struct skein_msgt *socket, uint64_t peer_id)
{
    OBJECT_CHECK(socket);
    return skein_msgt_call(socket, do_disconnect, &peer_id);
}

struct tls_arguments {
    struct skein_tls **out_tls;
    const struct skein_tls_options *options;
    struct skein_tls_error *out_error;
};

static int
do_tls_open(struct skein_msg_socket *core, void *arg)
{
    struct tls_arguments *a = arg;
    return tls_open(a->out_tls, a->options, a->out_error);
}

int
skein_msgt_tls_open(struct skein_msgt *socket, struct skein_tls **out_tls,
                    const struct skein_tls_options *options, struct skein_tls_error *out_error)
{
    OBJECT_CHECK(socket);
    return skein_msgt_call(socket, do_tls_open,
                           &(struct tls_arguments){out_tls, options, out_error});
}

static int
do_tls_reload(struct skein_msg_socket *core, void *arg)
{
    struct tls_arguments *a = arg;
    return skein_tls_reload(*a->out_tls, a->out_error);
}

int
skein_msgt_tls_reload(struct skein_msgt *socket, struct skein_tls *tls,
                      struct skein_tls_error *out_error)
{
    OBJECT_CHECK(socket);
    OBJECT_CHECK(tls);
    return skein_msgt_call(socket, do_tls_reload, &(struct tls_arguments){&tls, NULL, out_error});
}

static int
do_unsubscribe(struct skein_msg_socket *core, void *arg)
{
    struct arguments *a = arg;
    return skein_msg_unsubscribe(core, a->data, a->bytes);
}

int
skein_msgt_unsubscribe(struct skein_msgt *socket, const void *filter, size_t filter_bytes)
{
    OBJECT_CHECK(socket);
    return skein_msgt_call(socket, do_unsubscribe,
                           &(struct arguments){.data = filter, .bytes = filter_bytes});
}

static int
do_leave(struct skein_msg_socket *core, void *arg)
{
    return skein_msg_leave(core);
}

int
skein_msgt_leave(struct skein_msgt *socket)
{
    OBJECT_CHECK(socket);
    return skein_msgt_call(socket, do_leave, NULL);
}

static int
do_wait_subscribed(struct skein_msg_socket *core, void *arg)
{
    return skein_msg_wait_subscribed(core, *(uint64_t *)arg);
}

int
skein_msgt_wait_subscribed(struct skein_msgt *socket, int timeout_ms)
{
    OBJECT_CHECK(socket);
    return skein_msgt_call(socket, do_wait_subscribed, &(uint64_t){condition_deadline(timeout_ms)});
}

static int
do_wait_subscribers(struct skein_msg_socket *core, void *arg)
{
    struct arguments *a = arg;
    return skein_msg_wait_subscribers(core, a->data, a->bytes, a->count, a->deadline_ns);
}

int
skein_msgt_wait_subscribers(struct skein_msgt *socket, const void *topic, size_t topic_bytes,
                            size_t count, int timeout_ms)
{
    OBJECT_CHECK(socket);
    struct arguments a = {.data = topic,
                          .bytes = topic_bytes,
                          .count = count,
                          .deadline_ns = condition_deadline(timeout_ms)};
    return skein_msgt_call(socket, do_wait_subscribers, &a);
}

static int
do_wait_peers(struct skein_msg_socket *core, void *arg)
{
    struct arguments *a = arg;
    return skein_msg_wait_peers(core, a->count, a->deadline_ns);
}

int
skein_msgt_wait_peers(struct skein_msgt *socket, size_t count, int timeout_ms)
{
    OBJECT_CHECK(socket);
    struct arguments a = {.count = count, .deadline_ns = condition_deadline(timeout_ms)};
    return skein_msgt_call(socket, do_wait_peers, &a);
}

static int
do_wait_routing_id(struct skein_msg_socket *core, void *arg)
{
    struct arguments *a = arg;
    return skein_msg_wait_routing_id(core, a->data, a->bytes, a->out, a->deadline_ns);
}

int
skein_msgt_wait_routing_id(struct skein_msgt *socket, const void *routing_id,
                           size_t routing_id_bytes, uint64_t *out_peer, int timeout_ms)
{
    OBJECT_CHECK(socket);
    struct arguments a = {.data = routing_id,
                          .bytes = routing_id_bytes,
                          .deadline_ns = condition_deadline(timeout_ms),
                          .out = out_peer};
    return skein_msgt_call(socket, do_wait_routing_id, &a);
}

static int
do_flush(struct skein_msgt *socket, void *arg)
{
    int rc = msgt_drain(socket, *(uint64_t *)arg);
    return rc < 0 ? rc : skein_msg_flush(socket->core, *(uint64_t *)arg);
}

int
skein_msgt_flush(struct skein_msgt *socket, int timeout_ms)
{
    OBJECT_CHECK(socket);
    return msgt_run(socket, do_flush, &(uint64_t){condition_deadline(timeout_ms)});
}

struct setting {
    enum skein_msg_option_name name;
    uint64_t value;
    char *out_why;
};

static int
do_set(struct skein_msg_socket *core, void *arg)
{
    const struct setting *setting = arg;
    return skein_msg_set(core, setting->name, setting->value, setting->out_why);
}

int
skein_msgt_set(struct skein_msgt *socket, enum skein_msg_option_name name, uint64_t value,
               char out_why[SKEIN_WHY_BYTES_MAX])
{
    OBJECT_CHECK(socket);
    return skein_msgt_call(socket, do_set, &(struct setting){name, value, out_why});
}

static int
do_stats_read(struct skein_msg_socket *core, void *arg)
{
    skein_msg_stats_read(core, arg);
    return 0;
}

int
skein_msgt_stats_read(struct skein_msgt *socket, struct skein_msg_stats *out_stats)
{
    OBJECT_CHECK(socket);
    return skein_msgt_call(socket, do_stats_read, out_stats);
}

const char *
skein_msgt_last_error(struct skein_msgt *socket, char out_text[256])
{
    OBJECT_CHECK(socket);
    out_text[0] = '\0';
    if (msgt_enter_anyway(socket)) {
        memcpy(out_text, socket->last_error, sizeof(socket->last_error));
        msgt_leave(socket);
    }
    return out_text;
}
