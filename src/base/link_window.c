/* SPDX-License-Identifier: Apache-2.0 */
#include "base/link_window.h"

#include "base/amount.h"
#include "base/assert.h"
#include "base/units.h"

/*
 * Below this round-trip time, a batch spends more time in processing than on the network, so a
 * larger batch would not help.
 */
#define LOCAL_NS (4 * MS_NS)
/*
 * The target round trip of a batch is capped, so that it stays well within the callers' timeouts
 * even on a link with high latency.
 */
#define BATCH_NS_MAX (1500 * MS_NS)
/*
 * The queueing delay that a flow aims for. It is well below the 100 ms after which a peer counts as
 * silent. On a path with high latency the target is half a round trip instead, which the timeouts
 * on such a path allow for.
 */
#define TARGET_NS (40 * MS_NS)
/*
 * A round trip that exceeds the target by this much indicates congestion, and not just a busy
 * receiver.
 */
#define OVERLOAD_NS (200 * MS_NS)
/* The smallest piece takes 33 ms at 500 kbit/s, so it meets TARGET_NS on the slowest links. */
#define PIECE_BYTES_MIN (UINT64_C(2) << 10)
/* The preferred minimum size of a piece. Headers take a notable share of anything smaller. */
#define PIECE_BYTES_THRIFTY (UINT64_C(4) << 10)
#define EPOCH_NS (10 * SECOND_NS)

struct link_window
link_window_of(uint64_t bytes_min, uint64_t bytes_max)
{
    skein_assert(bytes_min > 0 && bytes_min <= bytes_max);
    return (struct link_window){.bytes = bytes_min, .bytes_min = bytes_min, .bytes_max = bytes_max};
}

/* Keeps a round trip in the range in which the products below cannot overflow. */
static uint64_t
bounded(uint64_t round_ns)
{
    return amount_max(1, amount_min(round_ns, 60 * SECOND_NS));
}

static void
keep_least(uint64_t *least_ns, uint64_t round_ns)
{
    if (*least_ns == 0 || round_ns < *least_ns)
        *least_ns = round_ns;
}

/*
 * Resizes the window so that a round trip takes @aim_ns. The input is @round_ns, which is how long
 * @piece and the bytes in flight with it took. The change is limited relative to the window at the
 * time when @piece was sent. All the acknowledgements of one round trip together can therefore at
 * most double or halve the window.
 */
static void
adjust(struct link_window *window, const struct link_piece *piece, uint64_t round_ns,
       uint64_t aim_ns)
{
    uint64_t bytes = piece->flight_bytes * aim_ns / round_ns;
    if (round_ns >= aim_ns) {
        bytes = amount_min(window->bytes, amount_max(bytes, piece->window_bytes / 2));
    } else {
        /* Slow start: there is hardly a queue yet. */
        if (round_ns - window->round_ns_min < (aim_ns - window->round_ns_min) / 4)
            bytes = amount_max(bytes, 2 * (uint64_t)piece->flight_bytes);
        bytes = amount_max(window->bytes, amount_min(bytes, 2 * (uint64_t)piece->window_bytes));
    }
    window->bytes = amount_max(window->bytes_min, amount_min(bytes, window->bytes_max));
}

/*
 * The link is idle while the reply to a batch travels back, so batches need a higher target delay
 * than flows to keep the link busy.
 */
void
link_window_note(struct link_window *window, uint64_t bytes, uint64_t round_ns)
{
    const struct link_piece batch = {.flight_bytes = (uint32_t)amount_min(bytes, window->bytes_max),
                                     .window_bytes = (uint32_t)window->bytes};
    round_ns = bounded(round_ns);
    keep_least(&window->round_ns_min, round_ns);
    uint64_t aim_ns = window->round_ns_min;
    if (aim_ns >= LOCAL_NS)
        aim_ns = amount_min(aim_ns * 5 / 2, BATCH_NS_MAX);
    adjust(window, &batch, round_ns, aim_ns);
}

/* ---- flows ---- */

void
link_flow_restart(struct link_flow *flow)
{
    flow->window = (struct link_window){0};
    flow->first = flow->count = 0;
    flow->flight_bytes = flow->late_ns = 0;
}

/*
 * Starts a new measurement of the minimum round trip in each epoch. A flow that starts behind
 * another flow's queue mistakes that delay for the path's latency, and the latency may also really
 * grow. Epochs are aligned to the clock, so that all flows of a node drain the link at the same
 * moment.
 */
static void
follow_epoch(struct link_flow *flow, uint64_t now_ns)
{
    uint64_t epoch = now_ns / EPOCH_NS;
    bool was_idle = flow->count == 0 && epoch > flow->epoch + 1;
    if (flow->window.bytes == 0 || was_idle) {
        flow->window = link_window_of(PIECE_BYTES_MIN, LINK_FLOW_BYTES_MAX);
        flow->window.bytes = 2 * PIECE_BYTES_MIN;
        flow->phase = LINK_FLOW_SENDING;
        flow->epoch_round_ns_min = flow->late_ns = 0;
        flow->was_late = false;
    } else if (epoch != flow->epoch && flow->phase == LINK_FLOW_SENDING) {
        flow->phase = LINK_FLOW_DRAINING;
    }
    flow->epoch = epoch;
}

uint64_t
link_flow_next_bytes(struct link_flow *flow, uint64_t now_ns)
{
    follow_epoch(flow, now_ns);
    if (flow->phase != LINK_FLOW_SENDING)
        return flow->count == 0 ? PIECE_BYTES_MIN : 0;
    uint64_t bytes = amount_max(PIECE_BYTES_THRIFTY, flow->window.bytes / 4);
    bytes = amount_max(PIECE_BYTES_MIN, amount_min(bytes, flow->window.bytes / 2));
    bool is_full = flow->flight_bytes + bytes / 2 > flow->window.bytes;
    return is_full || flow->count == LINK_FLOW_PIECES_MAX ? 0 : bytes;
}

uint64_t
link_flow_round_bytes(struct link_flow *flow, uint64_t now_ns)
{
    skein_assert(flow->count == 0);
    follow_epoch(flow, now_ns);
    return flow->phase == LINK_FLOW_SENDING ? flow->window.bytes : PIECE_BYTES_MIN;
}

void
link_flow_send(struct link_flow *flow, uint64_t end, uint64_t bytes, uint64_t now_ns)
{
    skein_assert(flow->count < LINK_FLOW_PIECES_MAX);
    if (flow->window.bytes == 0) /* The flow was restarted while the sender fetched the piece. */
        follow_epoch(flow, now_ns);
    if (flow->phase == LINK_FLOW_DRAINING && flow->count == 0)
        flow->phase = LINK_FLOW_MEASURING;
    bytes = amount_min(bytes, LINK_FLOW_BYTES_MAX);
    flow->flight_bytes += bytes;
    flow->pieces[(flow->first + flow->count++) % LINK_FLOW_PIECES_MAX] =
        (struct link_piece){.end = end,
                            .sent_ns = now_ns,
                            .bytes = (uint32_t)bytes,
                            .flight_bytes = (uint32_t)flow->flight_bytes,
                            .window_bytes = (uint32_t)flow->window.bytes};
}

/*
 * Returns whether a late acknowledgement of @piece may be due to a lost packet. The transport holds
 * back everything behind such a packet until it has resent it, which looks like a queue for one
 * round trip. A real queue also delays the pieces that are sent afterwards.
 */
static bool
may_be_loss(struct link_flow *flow, const struct link_piece *piece, uint64_t round_ns)
{
    if (flow->late_ns == 0)
        flow->late_ns = piece->sent_ns + round_ns;
    return piece->sent_ns < flow->late_ns;
}

static void
note_round(struct link_flow *flow, const struct link_piece *piece, uint64_t round_ns)
{
    struct link_window *window = &flow->window;
    if (flow->phase == LINK_FLOW_MEASURING) {
        window->round_ns_min = flow->epoch_round_ns_min;
        flow->epoch_round_ns_min = 0;
    }
    keep_least(&window->round_ns_min, round_ns);
    keep_least(&flow->epoch_round_ns_min, round_ns);
    uint64_t aim_ns = window->round_ns_min + amount_max(TARGET_NS, window->round_ns_min / 2);
    /*
     * A transfer often begins behind the handshakes of its connection, and takes their queue for
     * the path. At its first late acknowledgement it measures again, without waiting for the epoch.
     */
    if (round_ns >= aim_ns && flow->phase == LINK_FLOW_SENDING && !flow->was_late) {
        flow->was_late = true;
        flow->phase = LINK_FLOW_DRAINING;
    }
    if (round_ns < aim_ns)
        flow->late_ns = 0;
    else if (flow->phase != LINK_FLOW_MEASURING && may_be_loss(flow, piece, round_ns))
        return;
    /* After a round trip within the target, raise the window's lower limit to a quarter of the
     * bytes that were in flight, because so few bytes cannot cause a queue. Without this limit, the
     * window for a busy receiver would keep shrinking, since it replies late however little it
     * gets. */
    if (round_ns < aim_ns)
        window->bytes_min =
            amount_max(window->bytes_min, amount_min(piece->flight_bytes, piece->window_bytes) / 4);
    else if (round_ns > aim_ns + OVERLOAD_NS)
        window->bytes_min = amount_max(PIECE_BYTES_MIN, window->bytes_min / 2);
    /*
     * Halve the window after measuring the idle link, because the whole window would otherwise
     * enter the drained link's queue at once.
     */
    if (flow->phase == LINK_FLOW_MEASURING)
        window->bytes = amount_max(window->bytes_min, window->bytes / 2);
    else
        adjust(window, piece, round_ns, aim_ns);
}

void
link_flow_ack(struct link_flow *flow, uint64_t position, uint64_t now_ns)
{
    while (flow->count > 0 && flow->pieces[flow->first].end <= position) {
        const struct link_piece *piece = &flow->pieces[flow->first];
        /* Ignore the round trip of a tiny piece. On a slow link it would set a minimum that no full
         * piece can match.
         */
        if (now_ns != 0 && piece->flight_bytes >= PIECE_BYTES_MIN / 2)
            note_round(flow, piece, bounded(amount_less(now_ns, piece->sent_ns)));
        if (flow->phase == LINK_FLOW_MEASURING)
            flow->phase = LINK_FLOW_SENDING;
        flow->flight_bytes -= piece->bytes;
        flow->first = (flow->first + 1) % LINK_FLOW_PIECES_MAX;
        flow->count--;
    }
    skein_assert(flow->count > 0 || flow->flight_bytes == 0);
}
