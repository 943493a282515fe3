/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides when a table's heap is compacted. A *pass* evacuates the sparsest segments, each at most
 * once, until the gaps (the free space between blocks) are small. A table in use mostly fills its
 * gaps again by itself, so a pass begins only if
 *
 * - the heap has had to grow although its gaps are large, as when the values' sizes drift;
 * - its gaps have stayed large for some seconds; or
 * - its gaps are not small, and the table is quiet or somebody needs the memory.
 *
 * Steps run in a timer, and so between fibers, when nobody has a pointer from `peek` or `edit`. The
 * timer stops once a quiet table is compact, and the heap's on_change callback restarts it.
 */
#include "table/compactor.h"

#include <stdatomic.h>

#include "base/amount.h"
#include "base/arena.h"
#include "base/units.h"
#include "core/backend.h"
#include "core/backoff.h"
#include "core/sched/sanitizer.h"
#include "skein/call.h"
#include "skein/shard.h"
#include "skein/timer.h"
#include "table/memtable.h"

/* Gaps count as large above 1/LARGE_DIVISOR of the memory in use, and as small up to
 * 1/SMALL_DIVISOR of it. */
#define LARGE_DIVISOR 16u
#define SMALL_DIVISOR HEAP_DENSE_DIVISOR
#define LARGE_FOR_NS (5 * SECOND_NS)
#define QUIET_FOR_NS SECOND_NS
#define HURRY_FOR_NS SECOND_NS
#define LOOK_NS (200 * MS_NS)
#define LOOK_SOON_NS (10 * MS_NS)
/* The wait before retrying a pass that a reader or a lack of memory has blocked. It doubles with
 * each failure. */
#define RETRY_NS_MIN (250 * MS_NS)
#define RETRY_NS_MAX (256 * SECOND_NS)
/* The work in one step, expressed as bytes copied. It takes about 0.3 ms. */
#define STEP_BYTES ((size_t)1 << 20)
#define STEP_PAUSE_NS MS_NS
#define STEP_NODE_COUNT 32u
#define PUBLISH_BYTES ((size_t)256 << 10)
#define SEGMENT_BYTES_MIN ((size_t)64 << 10)
#define TINY_SEGMENT_BYTES 1024u
/* At most this many heaps use huge pages while they are still small. Huge pages make a table
 * faster, but waste up to 2 MiB in each heap. */
#define HUGE_HEAP_COUNT_MAX 4u

struct compactor {
    struct memtable *table;
    struct heap *heap;
    struct skein_timer timer;
    bool is_simulated;
    bool is_working;        /* its last step had something to do */
    bool has_outgrown_gaps; /* since the last step, the heap has grown while its gaps were large */
    struct table_memory published;
    /* The bytes of the gaps that no pass has tried to close yet. Only these can start a pass,
     * because the gaps that an earlier pass has left may be too small for any block. */
    uint64_t untried_bytes;
    struct {
        uint64_t version, released_total, segment_total, hurry_count;
    } seen;
    uint64_t changed_ns, not_large_ns, hurry_until_ns;
    uint64_t retry_at_ns, retry_ns; /* 0: no retry is due */
    struct compactor_pass {
        bool is_running;
        bool is_urgent;                         /* the heap is growing */
        bool has_failed;                        /* the pass has failed to empty a segment */
        uint64_t segment_total, released_total; /* the heap's totals when the pass began */
    } pass;
};

static struct {
    _Atomic uint64_t used_bytes, free_bytes, reclaimable_bytes, delayed_bytes, turnover_bytes;
    _Atomic uint64_t hurry_count;
    _Atomic uint32_t huge_heap_count, working_count;
} process;

struct table_memory
table_memory(void)
{
    return (struct table_memory){process.used_bytes, process.free_bytes, process.reclaimable_bytes,
                                 process.delayed_bytes, process.turnover_bytes};
}

void
table_compactor_hurry(void)
{
    process.hurry_count++;
}

/* ---- figures ---- */

/* Returns the size of the heap's gaps. The free space that the heap's last growth added does not
 * count. */
static uint64_t
heap_gap_bytes(const struct compactor *compactor)
{
    const struct heap *heap = compactor->heap;
    return amount_min(amount_less(heap->free_bytes, heap_step_bytes(heap)),
                      compactor->untried_bytes);
}

/* Returns by how much the gaps exceed 1/@divisor of the memory in use. */
static uint64_t
excess_bytes(const struct compactor *compactor, unsigned divisor)
{
    const struct slabs *slabs = &compactor->table->slabs;
    return amount_less(heap_gap_bytes(compactor), compactor->heap->used_bytes / divisor) +
           slabs_excess_bytes(slabs, divisor);
}

static bool
is_held(const struct memtable *table)
{
    return table->snapshot_count > 0 || table->cursor_count > 0;
}

/* Returns how much the heap has grown because a snapshot keeps removed rows alive, or 0 if few rows
 * were removed. For example, a full cache evicts a row for each row that it adds, but during a
 * snapshot those evictions free no memory. */
static uint64_t
turnover_bytes(const struct compactor *compactor)
{
    const struct memtable *table = compactor->table;
    const struct heap *heap = compactor->heap;
    uint64_t had_bytes = table->last_snapshot.heap_bytes;
    if (!is_held(table) || table->last_snapshot.removed_bytes < had_bytes / LARGE_DIVISOR)
        return 0;
    return amount_less(heap->used_bytes + heap->free_bytes,
                       had_bytes + amount_max(had_bytes / SMALL_DIVISOR, HEAP_HUGE_PAGE_BYTES));
}

static void
publish(struct compactor *compactor, struct table_memory now)
{
    if (!compactor->is_simulated) {
        process.used_bytes += now.used_bytes - compactor->published.used_bytes;
        process.free_bytes += now.free_bytes - compactor->published.free_bytes;
        process.reclaimable_bytes += now.reclaimable_bytes - compactor->published.reclaimable_bytes;
        process.delayed_bytes += now.delayed_bytes - compactor->published.delayed_bytes;
        process.turnover_bytes += now.turnover_bytes - compactor->published.turnover_bytes;
    }
    compactor->published = now;
}

static void
count_released(struct compactor *compactor)
{
    const struct heap *heap = compactor->heap;
    uint64_t bytes = heap->released_total - compactor->seen.released_total;
    compactor->seen.released_total = heap->released_total;
    compactor->untried_bytes = amount_min(compactor->untried_bytes + bytes, heap->free_bytes);
}

static void
update_figures(struct compactor *compactor)
{
    const struct memtable *table = compactor->table;
    count_released(compactor);
    struct table_memory memory = {table->memory_bytes,
                                  compactor->heap->free_bytes + table->slabs.free_bytes};
    if (!is_held(table))
        memory.reclaimable_bytes = excess_bytes(compactor, SMALL_DIVISOR);
    else if (compactor->pass.is_urgent)
        memory.delayed_bytes = excess_bytes(compactor, LARGE_DIVISOR);
    memory.turnover_bytes = turnover_bytes(compactor);
    publish(compactor, memory);
    compactor->heap->notify_at = compactor->heap->released_total + PUBLISH_BYTES;
}

/* ---- passes ---- */

static void
consider_pass(struct compactor *compactor, uint64_t now_ns)
{
    const struct heap *heap = compactor->heap;
    bool is_large = excess_bytes(compactor, LARGE_DIVISOR) > 0;
    bool is_urgent = is_large && compactor->has_outgrown_gaps;
    bool wants_tight =
        now_ns < compactor->hurry_until_ns || now_ns - compactor->changed_ns >= QUIET_FOR_NS;
    if (!is_large)
        compactor->not_large_ns = now_ns;
    if (!compactor->pass.is_running &&
        (is_urgent || now_ns - compactor->not_large_ns >= LARGE_FOR_NS ||
         (wants_tight && excess_bytes(compactor, SMALL_DIVISOR) > 0)))
        compactor->pass = (struct compactor_pass){.is_running = true,
                                                  .segment_total = heap->segment_total,
                                                  .released_total = heap->released_total};
    compactor->pass.is_urgent |= is_urgent;
}

static void
end_pass(struct compactor *compactor, bool has_tried_all, uint64_t now_ns)
{
    compactor->pass.is_running = compactor->pass.is_urgent = false;
    compactor->not_large_ns = now_ns;
    if (has_tried_all)
        compactor->untried_bytes = compactor->heap->released_total - compactor->pass.released_total;
    if (!has_tried_all || !compactor->pass.has_failed) {
        compactor->retry_ns = 0;
        return;
    }
    compactor->retry_ns =
        amount_max(backoff_doubled(compactor->retry_ns, 1, RETRY_NS_MAX), RETRY_NS_MIN);
    compactor->retry_at_ns = now_ns + compactor->retry_ns;
}

/* Does the next small piece of the pass. **Returns** its cost, as memtable_move does. */
static size_t
advance_pass(struct compactor *compactor, uint64_t now_ns)
{
    struct heap *heap = compactor->heap;
    if (!heap->evacuation.segment) {
        /* Merge slabs first, because each freed slab leaves a gap in the heap. */
        if (slabs_excess_bytes(&compactor->table->slabs, SMALL_DIVISOR) > 0)
            return memtable_merge_slabs(compactor->table);
        count_released(compactor);
        /* Continue until the gaps are a quarter below the threshold that starts a pass, so that the
         * next deletion does not start another pass at once. */
        bool is_compact = heap_gap_bytes(compactor) <= heap->used_bytes / SMALL_DIVISOR / 4 * 3;
        if (is_compact || !heap_evacuation_begin(heap, compactor->pass.segment_total))
            end_pass(compactor, !is_compact, now_ns);
        return STEP_BYTES / 8;
    }
    void *block = heap_evacuation_next(heap);
    size_t cost = block ? memtable_move(compactor->table, block) : 0;
    if (cost == 0 && !heap_evacuation_end(heap))
        compactor->pass.has_failed = true;
    return cost;
}

/* Does one step of freeing and compaction. **Returns** whether there was something to do. */
static bool
step(struct compactor *compactor, uint64_t now_ns)
{
    struct memtable *table = compactor->table;
    bool had_pending = table->pending != NULL;
    memtable_reclaim(table, STEP_NODE_COUNT);
    if (!compactor->pass.is_running || !memtable_has_one_version(table))
        return had_pending;
    for (size_t cost = 0; cost < STEP_BYTES && compactor->pass.is_running;)
        cost += advance_pass(compactor, now_ns);
    return true;
}

/* ---- the timer ---- */

/* Rounds up to a multiple of the period, so that the tables of a shard wake together. */
static uint64_t
next_multiple(uint64_t now_ns, uint64_t period_ns)
{
    return now_ns + period_ns - now_ns % period_ns;
}

static uint64_t
next_look_ns(const struct compactor *compactor, uint64_t now_ns)
{
    /* Lengthen the pause with the number of tables being compacted, so that together they take only
     * a small share of the shard's time. */
    if (compactor->is_working && now_ns >= compactor->hurry_until_ns && !compactor->pass.is_urgent)
        return now_ns + STEP_PAUSE_NS * amount_max(process.working_count / skein_shard_count(), 1);
    if (compactor->is_working)
        return now_ns + US_NS;
    bool is_quiet = now_ns - compactor->changed_ns >= QUIET_FOR_NS;
    if (compactor->pass.is_running || compactor->published.reclaimable_bytes > 0)
        return next_multiple(now_ns, is_quiet ? LOOK_NS : LOOK_SOON_NS);
    return is_quiet ? SKEIN_NEVER : next_multiple(now_ns, LOOK_NS);
}

static void
note_changes(struct compactor *compactor, uint64_t now_ns)
{
    if (compactor->seen.version != compactor->table->version)
        compactor->changed_ns = now_ns;
    compactor->seen.version = compactor->table->version;
    uint64_t hurry_count = process.hurry_count;
    if (compactor->seen.hurry_count != hurry_count)
        compactor->hurry_until_ns = now_ns + HURRY_FOR_NS;
    compactor->seen.hurry_count = hurry_count;
    if (compactor->retry_at_ns && now_ns >= compactor->retry_at_ns) {
        compactor->retry_at_ns = 0;
        compactor->untried_bytes = compactor->heap->free_bytes;
    }
    count_released(compactor);
}

static void
set_working(struct compactor *compactor, bool is_working)
{
    if (is_working != compactor->is_working && !compactor->is_simulated)
        process.working_count += is_working ? 1 : -1;
    compactor->is_working = is_working;
}

static void
on_timer(void *arg)
{
    struct compactor *compactor = arg;
    uint64_t now_ns = skein_now_ns();
    note_changes(compactor, now_ns);
    consider_pass(compactor, now_ns);
    set_working(compactor, step(compactor, now_ns));
    compactor->has_outgrown_gaps = false; /* ignore growth that the step itself has caused */
    update_figures(compactor);
    uint64_t next_ns = next_look_ns(compactor, now_ns);
    compactor->table->wakes_keeper = next_ns == SKEIN_NEVER;
    if (next_ns == SKEIN_NEVER)
        compactor->heap->notify_at = 0;
    if (compactor->retry_at_ns)
        next_ns = amount_min(next_ns, compactor->retry_at_ns);
    skein_timer_arm(&compactor->timer, next_ns);
}

/* The heap's callback. It only updates the figures and arms the timer, because the table may be in
 * the middle of a change. */
static void
on_change(void *arg)
{
    struct compactor *compactor = arg;
    update_figures(compactor);
    if (compactor->seen.segment_total != compactor->heap->segment_total)
        compactor->has_outgrown_gaps |= excess_bytes(compactor, LARGE_DIVISOR) > 0;
    compactor->seen.segment_total = compactor->heap->segment_total;
    if (skein_shard_current() != compactor->table->shard)
        return;
    compactor->table->wakes_keeper = false;
    uint64_t next_ns = next_multiple(
        skein_coarse_now_ns(), compactor->published.reclaimable_bytes ? LOOK_SOON_NS : LOOK_NS);
    if (next_ns < skein_timer_deadline_ns(&compactor->timer))
        skein_timer_arm(&compactor->timer, next_ns);
}

/* ---- a table's life ---- */

static bool
claim_huge_pages(void)
{
    if (process.huge_heap_count++ < HUGE_HEAP_COUNT_MAX)
        return true;
    process.huge_heap_count--;
    return false;
}

static void
start(struct memtable *table)
{
    if (skein_shard_current() != table->shard)
        return;
    struct compactor *compactor = mem_zalloc(sizeof(*compactor));
    compactor->table = table;
    list_init(&table->shared);
    compactor->is_simulated = skein_shard_backend()->ops->virtual_time;
    compactor->changed_ns = compactor->not_large_ns = skein_now_ns();
    compactor->seen.hurry_count = process.hurry_count;
    skein_timer_init(&compactor->timer, on_timer, compactor);
    /* Map segments directly only outside simulations and leak checks, because those track only
     * memory from base/mem.h. */
    bool maps = !compactor->is_simulated && !sanitizer_present && !arena_owner(compactor);
    /* A table this small gets a heap only through fault injection. It then gets tiny segments
     * too. */
    bool is_tiny = table->memory_bytes < MEMTABLE_HEAP_BYTES_MIN;
    compactor->heap = table->slabs.heap = heap_open(&(struct heap_options){
        .segment_bytes_min = is_tiny ? TINY_SEGMENT_BYTES : SEGMENT_BYTES_MIN,
        .maps = maps,
        .has_huge_pages = maps && claim_huge_pages(),
        .on_change = on_change,
        .arg = compactor});
    on_change(compactor);
}

static void
stop(struct memtable *table)
{
    struct heap *heap = table->slabs.heap;
    struct compactor *compactor = heap->options.arg;
    if (skein_timer_is_armed(&compactor->timer))
        skein_timer_cancel(&compactor->timer);
    publish(compactor, (struct table_memory){0});
    set_working(compactor, false);
    process.huge_heap_count -= heap->options.has_huge_pages;
    mem_free(compactor);
}

void
table_compactor_attach(struct table *base)
{
    static const struct memtable_keeper keeper = {start, stop};
    struct memtable *table = BASE_CONTAINER_OF(base, struct memtable, base);
    skein_assert(base->ops->put == memtable_put && !table->keeper);
    table->shard = skein_shard_current();
    if (table->shard)
        table->keeper = &keeper;
}
