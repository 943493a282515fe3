/* SPDX-License-Identifier: Apache-2.0 */
#include "disk/progress.h"

#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>

#include "base/assert.h"
#include "base/mem.h"
#include "skein/shard.h"

/* The rate of a shorter time says more about buffers than about the work. */
#define ESTIMATE_AFTER_NS UINT64_C(500000000)
#define LEFT_S_MAX 1e9

/* Shards share it under a lock, because a report must not wait for a shard that is busy with the
 * very work that it is to describe. */
struct progress_board {
    pthread_mutex_t lock; /* of the list, and of the tasks' fields that are not atomic */
    struct skein_list tasks;
    _Atomic uint64_t counts[PROGRESS_KIND_COUNT];
};

const char *
progress_kind_name(enum progress_kind kind)
{
    static const char *const names[PROGRESS_KIND_COUNT] = {
        "load", "receive", "send", "backup", "split", "verify", "checkpoint", "history"};
    skein_assert(kind < PROGRESS_KIND_COUNT);
    return names[kind];
}

struct progress_board *
progress_board_open(void)
{
    struct progress_board *board = mem_zalloc(sizeof *board);
    pthread_mutex_init(&board->lock, NULL);
    list_init(&board->tasks);
    return board;
}

void
progress_board_close(struct progress_board *board)
{
    if (!board)
        return;
    skein_assert(list_is_empty(&board->tasks));
    pthread_mutex_destroy(&board->lock);
    mem_free(board);
}

void
progress_begin(struct progress_task *task, struct progress_board *board, enum progress_kind kind,
               uint32_t group, uint32_t peer)
{
    skein_assert(kind < PROGRESS_KIND_COUNT);
    *task = (struct progress_task){
        .board = board, .kind = kind, .group = group, .peer = peer, .phase = "starting"};
    if (!board)
        return;
    task->begun_ns = task->phase_begun_ns = skein_now_ns();
    pthread_mutex_lock(&board->lock);
    list_push_back(&board->tasks, &task->link);
    pthread_mutex_unlock(&board->lock);
}

void
progress_phase(struct progress_task *task, const char *phase, uint64_t total_bytes)
{
    if (!task || !task->board)
        return;
    uint64_t now_ns = skein_now_ns();
    pthread_mutex_lock(&task->board->lock);
    task->phase = phase;
    task->phase_begun_ns = now_ns;
    task->total_bytes = total_bytes;
    atomic_store(&task->done_bytes, 0);
    pthread_mutex_unlock(&task->board->lock);
}

void
progress_add(struct progress_task *task, uint64_t bytes)
{
    if (!task || !task->board)
        return;
    atomic_fetch_add_explicit(&task->done_bytes, bytes, memory_order_relaxed);
    atomic_fetch_add_explicit(&task->board->counts[task->kind], bytes, memory_order_relaxed);
}

void
progress_reach(struct progress_task *task, uint64_t done_bytes)
{
    uint64_t before = task ? atomic_load(&task->done_bytes) : 0;
    if (done_bytes > before)
        progress_add(task, done_bytes - before);
}

void
progress_end(struct progress_task *task)
{
    if (!task || !task->board)
        return;
    pthread_mutex_lock(&task->board->lock);
    list_remove(&task->link);
    pthread_mutex_unlock(&task->board->lock);
    task->board = NULL;
}

uint64_t
progress_count(const struct progress_board *board, unsigned kinds)
{
    uint64_t count = 0;
    for (unsigned kind = 0; board && kind < PROGRESS_KIND_COUNT; kind++)
        if (kinds & PROGRESS_OF(kind))
            count += atomic_load_explicit(&board->counts[kind], memory_order_relaxed);
    return count;
}

struct progress_watch
progress_watch_begin(const struct progress_board *board, unsigned kinds)
{
    return (struct progress_watch){board, kinds, progress_count(board, kinds), skein_now_ns()};
}

bool
progress_has_stalled(struct progress_watch *watch)
{
    if (progress_count(watch->board, watch->kinds) != watch->count)
        *watch = progress_watch_begin(watch->board, watch->kinds);
    return skein_now_ns() >= watch->advanced_ns + PROGRESS_PATIENCE_NS;
}

int64_t
progress_left_s(uint64_t done_bytes, uint64_t total_bytes, uint64_t elapsed_ns)
{
    if (done_bytes == 0 || done_bytes >= total_bytes || elapsed_ns < ESTIMATE_AFTER_NS)
        return -1;
    double left_s =
        (double)(total_bytes - done_bytes) / (double)done_bytes * (double)elapsed_ns / 1e9;
    return left_s < LEFT_S_MAX ? (int64_t)left_s + 1 : -1;
}

/* Each shard reads the clock once in a while, so another shard's time may be ahead of ours. */
static uint64_t
since(uint64_t then_ns, uint64_t now_ns)
{
    return now_ns > then_ns ? now_ns - then_ns : 0;
}

static struct progress_figures
figures_of(const struct progress_task *task, uint64_t now_ns)
{
    uint64_t done_bytes = atomic_load(&task->done_bytes);
    uint64_t total_bytes = done_bytes > task->total_bytes ? 0 : task->total_bytes;
    return (struct progress_figures){
        .kind = task->kind,
        .group = task->group,
        .peer = task->peer,
        .phase = task->phase,
        .done_bytes = done_bytes,
        .total_bytes = total_bytes,
        .elapsed_ns = since(task->begun_ns, now_ns),
        .left_s = progress_left_s(done_bytes, total_bytes, since(task->phase_begun_ns, now_ns))};
}

size_t
progress_list(struct progress_board *board, unsigned kinds, struct progress_figures *out,
              size_t count_max)
{
    size_t count = 0;
    if (!board)
        return 0;
    uint64_t now_ns = skein_now_ns();
    pthread_mutex_lock(&board->lock);
    for (unsigned kind = 0; kind < PROGRESS_KIND_COUNT; kind++) {
        list_for_each (link, &board->tasks) {
            const struct progress_task *task = LIST_ENTRY(link, struct progress_task, link);
            if (task->kind == kind && (kinds & PROGRESS_OF(kind)) && count < count_max)
                out[count++] = figures_of(task, now_ns);
        }
    }
    pthread_mutex_unlock(&board->lock);
    return count;
}

const char *
progress_format(uint64_t done_bytes, uint64_t total_bytes, int64_t left_s,
                char out[PROGRESS_TEXT_BYTES])
{
    static const char *const units[] = {"KiB", "MiB", "GiB", "TiB"};
    char total[24] = "", left[40] = "";
    uint64_t larger = total_bytes > done_bytes ? total_bytes : done_bytes, unit_bytes = 1024;
    size_t unit = 0;
    for (; unit + 1 < BASE_COUNT_OF(units) && larger / 1024 >= unit_bytes; unit++)
        unit_bytes *= 1024;
    if (total_bytes > 0)
        snprintf(total, sizeof total, " of %.1f", (double)total_bytes / (double)unit_bytes);
    if (left_s >= 120)
        snprintf(left, sizeof left, ", %" PRId64 " min left", left_s / 60);
    else if (left_s >= 0)
        snprintf(left, sizeof left, ", %" PRId64 " s left", left_s);
    snprintf(out, PROGRESS_TEXT_BYTES, "%.1f%s %s%s", (double)done_bytes / (double)unit_bytes,
             total, units[unit], left);
    return out;
}
