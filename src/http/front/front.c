/* SPDX-License-Identifier: Apache-2.0 */
#include "http/front/front.h"

#include "base/mem.h"

#include <errno.h>

#include "skein/timer.h"

void
http_front_adopt(struct http_conn *conn, struct skein_http_exchange *x)
{
    struct http_front *front = conn->front;
    x->front = front;
    x->conn = conn;
    x->status = 200;
    x->in.bytes_max = front->options->body_bytes_max;
    x->in.credit_ns = x->in.credit_ns_max = front->options->body_ns;
    x->out.piece_ns = front->options->write_ns;
}

const struct skein_endpoint *
http_front_peer(struct skein_http_exchange *x)
{
    struct http_conn *conn = x->conn;
    struct skein_endpoint peer;
    if (!conn->peer && skein_http_peer(x, &peer) == 0)
        conn->peer = memcpy(mem_alloc(sizeof(peer)), &peer, sizeof(peer));
    return conn->peer;
}

const char *
http_front_date(struct http_front *front)
{
    uint64_t now_ns = skein_coarse_now_ns();
    if (now_ns >= front->date_until_ns) {
        uint64_t wall_ns = skein_wall_ns();
        http_format_date(front->date, wall_ns);
        front->date_until_ns = now_ns + SECOND_NS - wall_ns % SECOND_NS;
    }
    return front->date;
}

bool
http_front_client_left(const struct skein_http_exchange *x)
{
    if (skein_cancelled())
        return skein_abort_check(&x->front->stop) == 0;
    int written = x->out.failure;
    return x->in.failure == -ECONNRESET ||
           (written < 0 && written != -SKEIN_ENOMEM && written != -ECONNABORTED);
}
