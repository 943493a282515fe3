/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/request/wave.h"

#include "replica/request/gather.h"
#include "replica/request/request.h"
#include "replica/state/replica.h"
#include "skein/shard.h"

/* So much is worth its own syncs, and the clients then prepare more while it is in flight. */
#define WAVE_BYTES ((size_t)256 << 10)
#define WAIT_NS_EACH UINT64_C(50000)
#define WAIT_NS_MAX UINT64_C(10000000)

/* A large wave takes long because the nodes are busy. Sending the next one early would add its
 * fixed costs, an entry in each group on each node, just when there is no time for them. */
static uint64_t
wait_ns_max(const struct wave *wave)
{
    uint64_t wait_ns = GATHER_NS_MAX + wave->count * WAIT_NS_EACH;
    return wait_ns < WAIT_NS_MAX ? wait_ns : WAIT_NS_MAX;
}

static bool
is_complete(const struct wave *wave)
{
    return wave->held_bytes >= WAVE_BYTES ||
           (wave->unanswered_count == 0 && wave->held_count >= wave->expected_count);
}

static void
on_timer(void *wave)
{
    wave_turn(wave, skein_now_ns());
}

void
wave_init(struct wave *wave)
{
    list_init(&wave->held);
    skein_timer_init(&wave->timer, on_timer, wave);
}

void
wave_deinit(struct wave *wave)
{
    skein_assert(wave->held_count == 0);
    skein_timer_cancel(&wave->timer);
}

bool
wave_is_on(const struct host *host)
{
    return host->driver->group_count > 1;
}

/* The driver releases the wave, so that the clients that are ready to run can still join it. */
static void
signal_driver(struct wave *wave)
{
    driver_signal(LIST_ENTRY(wave->held.next, struct request, wave_link)->replica->host);
}

bool
wave_join(struct host *host, struct request *request)
{
    struct wave *wave = &host->driver->wave;
    if (!wave_is_on(host) || request->kind != REPLICA_WRITE)
        return false;
    list_push_back(&wave->held, &request->wave_link);
    wave->held_bytes += request->command.count;
    if (++wave->held_count == 1)
        skein_timer_arm(&wave->timer, wave->end_ns);
    if (wave->held_count == 1 || is_complete(wave))
        signal_driver(wave);
    return true;
}

bool
wave_holds(const struct request *request)
{
    return list_is_linked(&request->wave_link);
}

void
wave_leave(struct wave *wave, struct request *request)
{
    if (wave_holds(request)) {
        list_remove(&request->wave_link);
        wave->held_count--;
        wave->held_bytes -= request->command.count;
        return;
    }
    /* Earlier waves do not count, so a group without a leader delays the others only once. */
    if (request->wave == 0 || request->wave != wave->number)
        return;
    skein_assert(wave->unanswered_count > 0);
    /* Before the first answer, the held writes are from other clients than this wave's. */
    if (wave->unanswered_count == wave->count)
        wave->expected_count = wave->held_count + wave->count * 4 / 5;
    if (--wave->unanswered_count > 0)
        return;
    uint64_t now_ns = skein_now_ns(), took_ns = now_ns - wave->begun_ns;
    wave->end_ns = now_ns + (took_ns < wait_ns_max(wave) ? took_ns : wait_ns_max(wave));
    if (wave->held_count == 0)
        return;
    skein_timer_arm(&wave->timer, wave->end_ns);
    signal_driver(wave);
}

void
wave_turn(struct wave *wave, uint64_t now_ns)
{
    if (wave->held_count == 0 || (now_ns < wave->end_ns && !is_complete(wave)))
        return;
    skein_timer_cancel(&wave->timer);
    wave->number++;
    wave->begun_ns = now_ns;
    wave->count = wave->unanswered_count = wave->held_count;
    wave->end_ns = now_ns + wait_ns_max(wave);
    wave->held_count = 0;
    wave->held_bytes = 0;
    for (struct skein_list *link; (link = list_pop_front(&wave->held));) {
        struct request *request = LIST_ENTRY(link, struct request, wave_link);
        request->wave = wave->number;
        replica_signal(request->replica);
    }
}
