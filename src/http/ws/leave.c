/* SPDX-License-Identifier: Apache-2.0 */
/* Going away: closing a connection that is too old, whose server stops, or whose client has lost
 * its credentials. */
#include <errno.h>

#include "http/io.h"
#include "http/warrant.h"
#include "http/ws/conn.h"

/* For the user to answer the message in hand, and again for the peer to answer our close frame. */
#define GRACE_NS (3 * SECOND_NS)

const struct skein_local http_warrant_key;

void
ws_leave_if_due(struct skein_ws *ws)
{
    if (!ws->leaving.due || ws->close_queued)
        return;
    ws_queue_close(ws, SKEIN_WS_GOING_AWAY, NULL);
    skein_timer_arm(&ws->leaving.timer, skein_deadline_in(GRACE_NS));
}

static void
begin_leaving(void *arg)
{
    struct skein_ws *ws = arg;
    if (ws->leaving.due)
        return;
    ws->leaving.due = true;
    skein_timer_arm(&ws->leaving.timer, skein_deadline_in(GRACE_NS));
    if (ws->reader || !ws->leaving.has_received)
        ws_leave_if_due(ws);
}

static void
on_timer(void *arg)
{
    struct skein_ws *ws = arg;
    if (ws->failure < 0 || (ws->close_queued && ws->close_code != 0))
        return;
    if (!ws->leaving.due)
        begin_leaving(ws);
    else if (!ws->close_queued)
        ws_leave_if_due(ws);
    else if (ws->writing || !ws->reader) /* no answer can have been seen yet */
        skein_timer_arm(&ws->leaving.timer, skein_deadline_in(GRACE_NS));
    else
        ws_fail(ws, -ETIMEDOUT);
}

void
ws_leaving_init(struct skein_ws *ws)
{
    uint64_t aged_ns = http_age_deadline(ws->options.age_ns_max);
    skein_timer_init(&ws->leaving.timer, on_timer, ws);
    if (aged_ns != SKEIN_NEVER)
        skein_timer_arm(&ws->leaving.timer, aged_ns);
}

void
ws_leaving_subscribe(struct skein_ws *ws, struct skein_abort *server_stop)
{
    if (!skein_abort_subscribe(server_stop, &ws->leaving.server_stop, begin_leaving, ws))
        begin_leaving(ws);
}

static void
on_warrant_end(void *socket, bool is_revoked)
{
    struct skein_ws *ws = socket;
    ws_queue_close(ws, is_revoked ? SKEIN_WS_POLICY : SKEIN_WS_GOING_AWAY, NULL);
    ws_fail(ws, -EACCES);
}

void
ws_leaving_share(struct skein_ws *ws, struct http_warrant *warrant)
{
    skein_assert(!warrant->socket);
    warrant->end = on_warrant_end;
    warrant->socket = ws;
    ws->warrant = warrant;
}

void
ws_leaving_deinit(struct skein_ws *ws)
{
    if (ws->warrant)
        ws->warrant->release(ws->warrant);
    ws->warrant = NULL;
    ws->leaving.due = false;
    skein_timer_cancel(&ws->leaving.timer);
    skein_abort_unsubscribe(&ws->leaving.server_stop);
}
