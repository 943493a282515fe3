/* SPDX-License-Identifier: Apache-2.0 */
#include "core/sched/io_class.h"

#include "base/mem.h"
#include "base/units.h"
#include "core/sched/internal.h"

/* A piece takes as long as a time slice of the processor, and is aligned for direct I/O. */
#define PIECE_NS SKEIN_GROUP_QUOTA_NS
#define PIECE_BYTES_MIN ((uint64_t)16 << 10)

void
io_class_init(struct skein_group *group)
{
    const struct io_limiter *limiter = group->shard->io;
    list_init(&group->io.queue);
    group->io.share = (struct share){.parent = group->parent ? &group->parent->io.share : NULL,
                                     .shares = group->stats.shares,
                                     .id = group->id};
    if (limiter)
        share_open(&group->io.share, &limiter->debt, limiter->floor);
}

void
io_class_close(struct skein_shard *shard, struct io_class *io, struct skein_group *heir)
{
    struct skein_list *link;
    if (shard->io)
        share_close(&io->share, &shard->io->debt);
    if (list_is_empty(&io->queue))
        return;
    list_remove(&io->link);
    share_enter(&heir->io.share, shard->io->floor);
    if (list_is_empty(&heir->io.queue))
        list_push_back(&shard->io->waiting, &heir->io.link);
    while ((link = list_pop_front(&io->queue)))
        list_push_back(&heir->io.queue, link);
}

static uint64_t
bytes_per_second(const struct io_limiter *limiter, bool writes)
{
    const struct skein_io_properties *disk = &limiter->properties;
    return writes ? disk->write_bytes_per_second : disk->read_bytes_per_second;
}

static uint64_t
transfer_ns(const struct io_limiter *limiter, bool writes, uint64_t bytes)
{
    return (uint64_t)((double)bytes * (double)SECOND_NS /
                      (double)bytes_per_second(limiter, writes));
}

uint64_t
io_piece_bytes(const struct io_limiter *limiter, bool writes)
{
    uint64_t bytes = bytes_per_second(limiter, writes) / (SECOND_NS / PIECE_NS);
    return bytes < PIECE_BYTES_MIN ? PIECE_BYTES_MIN : bytes - bytes % PIECE_BYTES_MIN;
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

/* Charges @group for the next piece of the waiter's claim. Returns whether that was the last. */
static bool
pay_piece(struct io_limiter *limiter, struct skein_group *group, struct io_waiter *waiter)
{
    const struct skein_io_properties *disk = &limiter->properties;
    const struct io_claim *claim = &waiter->claim;
    uint64_t bytes = io_piece_bytes(limiter, claim->writes);
    if (bytes > waiter->unpaid_bytes)
        bytes = waiter->unpaid_bytes;
    uint64_t cost_ns = transfer_ns(limiter, claim->writes, bytes);
    if (!claim->continues && waiter->unpaid_bytes == claim->bytes)
        cost_ns += SECOND_NS / (claim->writes ? disk->write_iops : disk->read_iops);
    waiter->unpaid_bytes -= bytes;
    limiter->tokens_ns -= (int64_t)cost_ns;
    limiter->floor = share_serve(&group->io.share);
    share_charge(&group->io.share, cost_ns);
    return waiter->unpaid_bytes == 0;
}

static struct skein_group *
pick(const struct io_limiter *limiter)
{
    struct skein_group *best = NULL;
    list_for_each (link, &limiter->waiting) {
        struct skein_group *group = LIST_ENTRY(link, struct skein_group, io.link);
        if (!best || share_goes_before(&group->io.share, &best->io.share))
            best = group;
    }
    return best;
}

static void
give_turn(struct io_limiter *limiter, struct skein_group *group)
{
    struct io_waiter *waiter = LIST_ENTRY(group->io.queue.next, struct io_waiter, link);
    if (!pay_piece(limiter, group, waiter))
        return;
    list_remove(&waiter->link);
    if (list_is_empty(&group->io.queue))
        list_remove(&group->io.link);
    group->io.wait_ns += limiter->filled_ns - waiter->begun_ns;
    waiter->admitted(waiter);
}

static void
arm_timer(struct io_limiter *limiter)
{
    uint64_t debt_ns = limiter->tokens_ns < 0 ? (uint64_t)-limiter->tokens_ns : 0;
    if (!list_is_empty(&limiter->waiting))
        skein_timer_arm(&limiter->timer, limiter->filled_ns + 1 + debt_ns);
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
        give_turn(limiter, group);
    arm_timer(limiter);
}

bool
io_enter(struct skein_group *group, struct io_waiter *waiter)
{
    struct io_limiter *limiter = group->shard->io;
    waiter->unpaid_bytes = waiter->claim.bytes;
    group->io.ops++;
    fill(limiter, now(group->shard));
    if (list_is_empty(&group->io.queue))
        share_enter(&group->io.share, limiter->floor);
    while (limiter->tokens_ns > 0 && list_is_empty(&limiter->waiting))
        if (pay_piece(limiter, group, waiter))
            return true;
    waiter->begun_ns = limiter->filled_ns;
    if (list_is_empty(&group->io.queue))
        list_push_back(&limiter->waiting, &group->io.link);
    list_push_back(&group->io.queue, &waiter->link);
    group->io.waited++;
    if (!skein_timer_is_armed(&limiter->timer))
        arm_timer(limiter);
    return false;
}

void
io_settle(struct skein_group *group, struct io_claim claim, int64_t result)
{
    struct io_limiter *limiter = group->shard->io;
    uint64_t moved_bytes = result > 0 ? (uint64_t)result : 0;
    skein_assert(moved_bytes <= claim.bytes);
    group->io.bytes += moved_bytes;
    if (!limiter || moved_bytes == claim.bytes)
        return;
    uint64_t unused_ns = transfer_ns(limiter, claim.writes, claim.bytes - moved_bytes);
    share_refund(&group->io.share, unused_ns);
    limiter->tokens_ns += (int64_t)unused_ns;
    fill(limiter, now(group->shard));
    arm_timer(limiter);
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
io_admit(struct io_claim claim)
{
    struct fiber_waiter waiter = {{.claim = claim, .admitted = wake_fiber}, fiber_self()};
    if (io_enter(waiter.fiber->group, &waiter.base))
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
        give_turn(shard->io, group);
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
        io_class_init(LIST_ENTRY(link, struct skein_group, link));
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
