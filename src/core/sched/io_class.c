/* SPDX-License-Identifier: Apache-2.0 */
#include "core/sched/io_class.h"

#include "base/mem.h"
#include "base/units.h"
#include "core/sched/internal.h"

void
io_class_init(struct io_class *io)
{
    list_init(&io->queue);
}

void
io_class_close(struct skein_shard *shard, struct io_class *io, struct skein_group *heir)
{
    struct skein_list *link;
    if (list_is_empty(&io->queue))
        return;
    list_remove(&io->link);
    if (list_is_empty(&heir->io.queue))
        list_push_back(&shard->io->waiting, &heir->io.link);
    while ((link = list_pop_front(&io->queue)))
        list_push_back(&heir->io.queue, link);
}

/* Returns the disk time that the operation takes. A sync counts as a write of no bytes. */
static uint64_t
cost_ns(const struct skein_io_properties *disk, const struct backend_op *op, uint64_t bytes)
{
    bool read = op->kind != BACKEND_WRITE && op->kind != BACKEND_SYNC;
    uint64_t iops = read ? disk->read_iops : disk->write_iops;
    uint64_t rate = read ? disk->read_bytes_per_second : disk->write_bytes_per_second;
    double cost = (double)SECOND_NS / (double)iops;
    if (op->kind != BACKEND_SYNC)
        cost += (double)bytes * (double)SECOND_NS / (double)rate;
    return cost < 1 ? 1 : (uint64_t)cost;
}

static uint64_t
now(const struct skein_shard *shard)
{
    return shard->backend->ops->now_ns(shard->backend);
}

static void
fill(struct io_limiter *limiter, uint64_t now_ns)
{
    uint64_t passed_ns = now_ns - limiter->filled_ns;
    limiter->filled_ns = now_ns;
    if (passed_ns > SECOND_NS * 3600)
        passed_ns = SECOND_NS * 3600;
    limiter->tokens_ns += (int64_t)passed_ns;
    if (limiter->tokens_ns > IO_BURST_NS)
        limiter->tokens_ns = IO_BURST_NS;
}

static void
charge(struct io_limiter *limiter, struct skein_group *group, uint64_t spent_ns)
{
    limiter->tokens_ns -= (int64_t)spent_ns;
    limiter->floor = group->io.vtime;
    group->io.vtime += (spent_ns << 10) / group->stats.shares + 1;
}

static struct skein_group *
pick(const struct io_limiter *limiter)
{
    struct skein_group *best = NULL;
    list_for_each (link, &limiter->waiting) {
        struct skein_group *group = LIST_ENTRY(link, struct skein_group, io.link);
        if (!best || group->io.vtime < best->io.vtime ||
            (group->io.vtime == best->io.vtime && group->id < best->id))
            best = group;
    }
    return best;
}

static void
admit_first(struct io_limiter *limiter, struct skein_group *group)
{
    struct io_waiter *waiter = LIST_ENTRY(list_pop_front(&group->io.queue), struct io_waiter, link);
    charge(limiter, group, waiter->cost_ns);
    if (list_is_empty(&group->io.queue))
        list_remove(&group->io.link);
    group->io.wait_ns += limiter->filled_ns - waiter->begun_ns;
    waiter->admitted(waiter);
}

/* Admits the waiting ops for which there are tokens, and arms the timer for the next refill. */
static void
dispatch(void *arg)
{
    struct skein_shard *shard = arg;
    struct io_limiter *limiter = shard->io;
    struct skein_group *group;
    fill(limiter, now(shard));
    while (limiter->tokens_ns > 0 && (group = pick(limiter)) != NULL)
        admit_first(limiter, group);
    if (!list_is_empty(&limiter->waiting))
        skein_timer_arm(&limiter->timer, limiter->filled_ns + 1 + (uint64_t)-limiter->tokens_ns);
}

static void
wait_in_line(struct skein_shard *shard, struct skein_group *group, struct io_waiter *waiter)
{
    struct io_limiter *limiter = shard->io;
    waiter->begun_ns = limiter->filled_ns;
    if (list_is_empty(&group->io.queue)) {
        if (group->io.vtime < limiter->floor)
            group->io.vtime = limiter->floor;
        list_push_back(&limiter->waiting, &group->io.link);
    }
    list_push_back(&group->io.queue, &waiter->link);
    group->io.waited++;
    if (!skein_timer_is_armed(&limiter->timer))
        skein_timer_arm(&limiter->timer, limiter->filled_ns + 1 + (uint64_t)-limiter->tokens_ns);
}

bool
io_enter(struct skein_shard *shard, const struct backend_op *op, struct io_waiter *waiter)
{
    struct io_limiter *limiter = shard->io;
    struct skein_group *group = fiber_self()->group;
    if (op->kind != BACKEND_READ && op->kind != BACKEND_WRITE && op->kind != BACKEND_SYNC &&
        op->kind != BACKEND_SEND_FILE)
        return true;
    uint64_t bytes = op->kind == BACKEND_SEND_FILE ? op->bytes : backend_op_bytes(op);
    waiter->cost_ns = cost_ns(&limiter->properties, op, bytes);
    group->io.ops++;
    group->io.bytes += bytes;
    fill(limiter, now(shard));
    if (limiter->tokens_ns <= 0 || !list_is_empty(&limiter->waiting)) {
        wait_in_line(shard, group, waiter);
        return false;
    }
    if (group->io.vtime < limiter->floor)
        group->io.vtime = limiter->floor;
    charge(limiter, group, waiter->cost_ns);
    return true;
}

struct fiber_waiter {
    struct io_waiter base; /* must be the first member */
    struct skein_fiber *fiber;
};

static void
wake_fiber(struct io_waiter *waiter)
{
    fiber_ready(((struct fiber_waiter *)(void *)waiter)->fiber, 0);
}

void
io_admit(struct skein_shard *shard, const struct backend_op *op)
{
    struct fiber_waiter waiter = {.base.admitted = wake_fiber, .fiber = fiber_self()};
    if (io_enter(shard, op, &waiter.base))
        return;
    int rc = fiber_park_alone(SKEIN_NEVER, fiber_not_interruptible, NULL);
    skein_assert(rc == 0);
}

/* Admits all waiting ops, regardless of the tokens. */
static void
release(struct skein_shard *shard)
{
    struct skein_group *group;
    fill(shard->io, now(shard));
    while ((group = pick(shard->io)) != NULL)
        admit_first(shard->io, group);
}

void
io_limiter_close(struct skein_shard *shard)
{
    mem_free(shard->io);
    shard->io = NULL;
}

static void
open_limiter(struct skein_shard *shard)
{
    shard->io = mem_zalloc(sizeof(*shard->io));
    list_init(&shard->io->waiting);
    skein_timer_init(&shard->io->timer, dispatch, shard);
    shard->io->filled_ns = now(shard);
    shard->io->tokens_ns = IO_BURST_NS;
    /* Reset the groups' virtual times, so that usage under an earlier limit does not count against
     * them.
     */
    list_for_each (link, &shard->sched.groups)
        LIST_ENTRY(link, struct skein_group, link)->io.vtime = 0;
}

int
skein_io_limit(const struct skein_io_properties *properties)
{
    struct skein_shard *shard = fiber_self()->shard;
    if (properties && (!properties->read_iops || !properties->write_iops ||
                       !properties->read_bytes_per_second || !properties->write_bytes_per_second))
        return -SKEIN_EINVALID;
    if (!properties) {
        if (shard->io) {
            release(shard);
            skein_timer_cancel(&shard->io->timer);
        }
        io_limiter_close(shard);
        return 0;
    }
    if (!shard->io)
        open_limiter(shard);
    shard->io->properties = *properties;
    return 0;
}
