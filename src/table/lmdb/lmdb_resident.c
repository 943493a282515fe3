/* SPDX-License-Identifier: Apache-2.0 */
/* Which pages of the file are in memory: what the kernel says, or the simulator's model. */
#include <string.h>
#include <sys/mman.h>

#include "base/amount.h"
#include "base/mem.h"
#include "base/page.h"
#include "base/units.h"
#include "skein/timer.h"
#include "table/lmdb/lmdb_int.h"

#define SEEN_COUNT 2048u
#define STEP_BYTES ((size_t)1 << 20)
#define SAMPLE_GAP_NS (250 * MS_NS)
#define SAMPLE_RUNS 64u
#define SAMPLE_RUN_PAGES 64u
/* LMDB leaves a few free pages unwritten, and those are never in memory. */
#define SAMPLE_ABSENT_MIN 24u

/* If the kernel does not say, the pages count as present. Its own pages may have another size. */
static uint64_t
count_absent(const struct lmdb_pages *pages, struct lmdb_run run)
{
    /* An emulator answers for every 4 KiB, and the first page may begin inside one of 64 KiB. */
    unsigned char states[STEP_BYTES / 4096 + 16];
    uint64_t absent_count = 0, step_count = STEP_BYTES / pages->page_bytes;
    size_t kernel_bytes = page_bytes();
    for (uint64_t done = 0; done < run.count; done += step_count) {
        const uint8_t *begin = pages->map + (run.first + done) * pages->page_bytes;
        size_t before = (uintptr_t)begin % kernel_bytes;
        size_t end = before + amount_min(run.count - done, step_count) * pages->page_bytes;
        if (mincore((void *)(begin - before), end, states) < 0)
            break;
        for (size_t at = before; at < end; at += pages->page_bytes) {
            unsigned char state = 1;
            for (size_t part = at; part < at + pages->page_bytes; part += kernel_bytes)
                state &= states[part / kernel_bytes];
            absent_count += !state;
        }
    }
    return absent_count;
}

bool
lmdb_is_resident(struct lmdb_table *table, const struct lmdb_view *view, struct lmdb_run run)
{
    struct lmdb_residence *residence = &table->residence;
    if (table->simulator)
        return run.first >= residence->absent_count || !residence->absent[run.first];
    if (!residence->seen)
        residence->seen = mem_alloc(SEEN_COUNT * sizeof(*residence->seen));
    uint64_t now_ns = skein_coarse_now_ns();
    const void **seen = &residence->seen[run.first % SEEN_COUNT];
    const void *address = view->pages.map + run.first * view->pages.page_bytes;
    if (now_ns >= residence->seen_until_ns) {
        memset(residence->seen, 0, SEEN_COUNT * sizeof(*residence->seen));
        residence->seen_until_ns = now_ns + LMDB_SEEN_NS;
    }
    if (*seen != address && count_absent(&view->pages, run) > 0)
        return false;
    *seen = address;
    return true;
}

void
lmdb_note_fetched(struct lmdb_table *table, const struct lmdb_view *view, struct lmdb_run run)
{
    struct lmdb_residence *residence = &table->residence;
    if (run.first < residence->absent_count)
        residence->absent[run.first] = 0;
    if (residence->seen)
        residence->seen[run.first % SEEN_COUNT] =
            view->pages.map + run.first * view->pages.page_bytes;
}

/* The runs are spread evenly. They move on only while they find nothing, so that a cold part that
 * was found once is found again. */
bool
lmdb_sample_is_cold(struct lmdb_table *table)
{
    struct lmdb_residence *residence = &table->residence;
    const struct lmdb_pages *pages = &table->view->pages;
    uint64_t now_ns = skein_coarse_now_ns(), absent_count = 0;
    if (table->simulator)
        return residence->judge != NULL;
    if (now_ns < residence->next_sample_ns || pages->depth == 0)
        return false;
    residence->next_sample_ns = now_ns + SAMPLE_GAP_NS;
    uint64_t stride = amount_max(pages->last / SAMPLE_RUNS, SAMPLE_RUN_PAGES);
    for (uint64_t first = residence->sample_count * SAMPLE_RUN_PAGES % stride;
         first < pages->last && absent_count < SAMPLE_ABSENT_MIN; first += stride)
        absent_count += count_absent(
            pages, (struct lmdb_run){first, amount_min(SAMPLE_RUN_PAGES, pages->last - first)});
    residence->sample_count += absent_count < SAMPLE_ABSENT_MIN;
    return absent_count >= SAMPLE_ABSENT_MIN;
}

void
lmdb_residence_deinit(struct lmdb_residence *residence)
{
    mem_free(residence->seen);
    mem_free(residence->absent);
}

/* ---- the simulator's model ---- */

void
lmdb_model_evict(struct lmdb_table *table)
{
    struct lmdb_residence *residence = &table->residence;
    skein_assert(residence->judge);
    lmdb_forget_found(table->view);
    mem_free(residence->absent);
    residence->absent_count = table->view->pages.last + 1;
    residence->absent = mem_alloc(residence->absent_count);
    memset(residence->absent, 1, residence->absent_count);
}

void
lmdb_model_forget(struct lmdb_table *table)
{
    table->residence.absent_count = 0;
}
