/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Answering pings while the user is busy. A fiber reads the stream in the user's place, from soon
 * after one skein_ws_recv until the next, so a user who keeps receiving never pays for it.
 *
 * Only pings and pongs take effect early. Messages, the close frame and a failure wait in order,
 * so the user can still answer every message that came before the end.
 */
#include <string.h>

#include "base/mem.h"
#include "http/ws/conn.h"

#define DELAY_NS UINT64_C(100000000)
/* Reading stops here, so that a peer cannot outrun the user. */
#define QUEUE_BYTES_MAX ((size_t)256 << 10)

struct early_event {
    struct skein_list link;
    enum ws_opcode opcode;
    size_t count;
    uint8_t data[];
};

static int
keep(struct ws_read_ahead *ahead, const struct ws_event *event)
{
    struct early_event *early = mem_try_alloc(sizeof(*early) + event->count + 1);
    if (!early)
        return -SKEIN_ENOMEM;
    *early = (struct early_event){.opcode = event->opcode, .count = event->count};
    memcpy(early->data, event->data, event->count + 1);
    list_push_back(&ahead->events, &early->link);
    ahead->bytes += sizeof(*early) + event->count;
    ahead->has_close |= event->opcode == WS_CLOSE;
    return 0;
}

static int
read_some(struct skein_ws *ws)
{
    ssize_t n = ws_fill(ws, SKEIN_NEVER);
    if (n > 0 || n == -SKEIN_ECANCELED)
        return 0;
    return n == 0 ? -SKEIN_EEOF : (int)n;
}

static bool
may_read(const struct skein_ws *ws)
{
    /* The peer of a byte stream still sends pings after its close frame, until we shut down too. */
    bool has_close = ws->close_code != 0 || ws->ahead.has_close;
    if (has_close && (!ws->half_close || ws->close_queued))
        return false;
    return ws->failure == 0 && ws->ahead.failure == 0 && !ws_is_over_allowance(ws) &&
           ws->ahead.bytes < QUEUE_BYTES_MAX;
}

static void
read_ahead(void *arg)
{
    struct skein_ws *ws = arg;
    struct ws_read_ahead *ahead = &ws->ahead;
    if (!ahead->in_use)
        ahead->in_use = ws_decoder_detach(&ws->decoder);
    while (may_read(ws) && !skein_cancelled()) {
        struct ws_event event;
        int rc = ws_decoder_feed(&ws->decoder, &ws->input_at, &ws->input_count, &event);
        if (rc < 0)
            ahead->failure = rc;
        else if (rc == 0)
            ahead->failure = read_some(ws);
        else if (event.opcode == WS_PING || event.opcode == WS_PONG)
            ws_on_control(ws, &event);
        else
            ahead->failure = keep(ahead, &event);
    }
}

static void
on_timer(void *arg)
{
    struct skein_ws *ws = arg;
    struct ws_read_ahead *ahead = &ws->ahead;
    ahead->is_timer_armed = false;
    if (!ahead->is_allowed || !may_read(ws))
        return;
    skein_assert(!ahead->has_fiber && !ws->reader);
    skein_scope_init(&ahead->scope);
    ahead->has_fiber =
        skein_spawn(&ahead->scope, "ws-read", read_ahead, ws, SKEIN_STACK_SMALL) == 0;
    if (!ahead->has_fiber)
        ws_read_ahead_resume(ws);
}

void
ws_read_ahead_init(struct skein_ws *ws)
{
    list_init(&ws->ahead.events);
    skein_timer_init(&ws->ahead.timer, on_timer, ws);
    ws_read_ahead_resume(ws);
}

void
ws_read_ahead_resume(struct skein_ws *ws)
{
    ws->ahead.is_allowed = true;
    if (!ws->ahead.is_timer_armed)
        skein_timer_arm(&ws->ahead.timer, skein_deadline_in(DELAY_NS));
    ws->ahead.is_timer_armed = true;
}

void
ws_read_ahead_pause(struct skein_ws *ws)
{
    struct ws_read_ahead *ahead = &ws->ahead;
    ahead->is_allowed = false;
    if (ahead->has_fiber) {
        skein_scope_cancel(&ahead->scope);
        skein_scope_join(&ahead->scope);
        ahead->has_fiber = false;
    }
    mem_free(ahead->in_use);
    ahead->in_use = NULL;
}

int
ws_read_ahead_take(struct skein_ws *ws, struct ws_event *out_event)
{
    struct ws_read_ahead *ahead = &ws->ahead;
    struct skein_list *link = list_pop_front(&ahead->events);
    if (!link)
        return ahead->failure;
    struct early_event *early = LIST_ENTRY(link, struct early_event, link);
    skein_assert(!ahead->has_fiber && !ahead->in_use);
    ahead->in_use = early;
    ahead->bytes -= sizeof(*early) + early->count;
    *out_event = (struct ws_event){early->opcode, early->data, early->count};
    return 1;
}

void
ws_read_ahead_deinit(struct skein_ws *ws)
{
    ws_read_ahead_pause(ws);
    skein_timer_cancel(&ws->ahead.timer);
    list_for_each_safe (link, &ws->ahead.events)
        mem_free(LIST_ENTRY(link, struct early_event, link));
}
