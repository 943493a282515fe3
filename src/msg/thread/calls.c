/* SPDX-License-Identifier: Apache-2.0 */
/* The functions that run their namesake of skein/msg.h on the shard while the thread waits. */
#include <errno.h>
#include <stdio.h>

#include "msg/thread/socket.h"

struct call {
    struct skein_msgt *socket;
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

static int64_t
call_on_shard(void *arg)
{
    struct call *call = arg;
    return call->socket->core ? call->fn(call->socket->core, call->arg) : -SKEIN_ECLOSED;
}

int
skein_msgt_call(struct skein_msgt *socket, int (*fn)(struct skein_msg_socket *socket, void *arg),
                void *arg)
{
    if (!msgt_enter(socket))
        return -SKEIN_ECLOSED;
    pthread_mutex_unlock(&socket->lock);
    int rc = background_call(socket->background, call_on_shard, &(struct call){socket, fn, arg});
    pthread_mutex_lock(&socket->lock);
    msgt_leave(socket);
    return rc;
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
    char why[SKEIN_MSG_WHY_BYTES] = "";
    int rc = skein_msgt_call(socket, fn,
                             &(struct arguments){.data = url, .options = options, .out = why});
    if (rc < 0 && out_why)
        snprintf(out_why, SKEIN_MSG_WHY_BYTES, "%s", why[0] ? why : skein_error_text(rc));
    return rc;
}

int
skein_msgt_listen(struct skein_msgt *socket, const char *url,
                  const struct skein_msg_endpoint_options *options,
                  char out_why[SKEIN_MSG_WHY_BYTES])
{
    return add_endpoint(socket, do_listen, url, options, out_why);
}

int
skein_msgt_connect(struct skein_msgt *socket, const char *url,
                   const struct skein_msg_endpoint_options *options,
                   char out_why[SKEIN_MSG_WHY_BYTES])
{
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
    return skein_msgt_call(socket, do_endpoint_url,
                           &(struct arguments){.endpoint = endpoint, .out = out_url});
}

static int
do_request(struct skein_msg_socket *core, void *arg)
{
    struct arguments *a = arg;
    struct skein_msg request = *(const struct skein_msg *)a->data, reply;
    if (a->deadline_ns != SKEIN_NEVER)
        request.deadline_ns = a->deadline_ns;
    int rc = skein_msg_request(core, &request, &reply, a->deadline_ns);
    if (rc < 0 && rc != -EREMOTEIO)
        return rc;
    struct handoff queue = {0};
    if (handoff_push(&queue, &reply))
        *(struct skein_msg **)a->out = &handoff_pop(&queue)->message;
    else
        rc = -SKEIN_ENOMEM;
    handoff_deinit(&queue);
    skein_msg_release(&reply, 1);
    return rc;
}

int
skein_msgt_request(struct skein_msgt *socket, const struct skein_msg *request,
                   struct skein_msg **out_reply, int timeout_ms)
{
    struct arguments a = {
        .data = request, .deadline_ns = msgt_deadline(timeout_ms), .out = out_reply};
    *out_reply = NULL;
    return skein_msgt_call(socket, do_request, &a);
}

static int
do_subscribe(struct skein_msg_socket *core, void *arg)
{
    struct arguments *a = arg;
    return skein_msg_subscribe(core, a->data, a->bytes);
}

int
skein_msgt_subscribe(struct skein_msgt *socket, const void *filter, size_t filter_bytes)
{
    return skein_msgt_call(socket, do_subscribe,
                           &(struct arguments){.data = filter, .bytes = filter_bytes});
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
    return skein_msgt_call(socket, do_unsubscribe,
                           &(struct arguments){.data = filter, .bytes = filter_bytes});
}

static int
do_wait_subscribed(struct skein_msg_socket *core, void *arg)
{
    return skein_msg_wait_subscribed(core, *(uint64_t *)arg);
}

int
skein_msgt_wait_subscribed(struct skein_msgt *socket, int timeout_ms)
{
    return skein_msgt_call(socket, do_wait_subscribed, &(uint64_t){msgt_deadline(timeout_ms)});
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
    struct arguments a = {.data = topic,
                          .bytes = topic_bytes,
                          .count = count,
                          .deadline_ns = msgt_deadline(timeout_ms)};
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
    struct arguments a = {.count = count, .deadline_ns = msgt_deadline(timeout_ms)};
    return skein_msgt_call(socket, do_wait_peers, &a);
}

static int
do_flush(struct skein_msg_socket *core, void *arg)
{
    return skein_msg_flush(core, *(uint64_t *)arg);
}

int
skein_msgt_flush(struct skein_msgt *socket, int timeout_ms)
{
    uint64_t deadline_ns = msgt_deadline(timeout_ms);
    if (!msgt_enter(socket))
        return -SKEIN_ECLOSED;
    int rc = msgt_drain(socket, deadline_ns);
    msgt_leave(socket);
    return rc < 0 ? rc : skein_msgt_call(socket, do_flush, &deadline_ns);
}

static int
do_stats_read(struct skein_msg_socket *core, void *arg)
{
    struct arguments *a = arg;
    skein_msg_stats_read(core, a->out);
    msgt_stats_adjust(a->data, a->out);
    return 0;
}

int
skein_msgt_stats_read(struct skein_msgt *socket, struct skein_msg_stats *out_stats)
{
    return skein_msgt_call(socket, do_stats_read,
                           &(struct arguments){.data = socket, .out = out_stats});
}

static int
do_last_error(struct skein_msg_socket *core, void *arg)
{
    return snprintf(arg, SKEIN_MSG_WHY_BYTES, "%s", skein_msg_last_error(core));
}

const char *
skein_msgt_last_error(struct skein_msgt *socket, char out_text[SKEIN_MSG_WHY_BYTES])
{
    if (skein_msgt_call(socket, do_last_error, out_text) < 0)
        out_text[0] = '\0';
    return out_text;
}
