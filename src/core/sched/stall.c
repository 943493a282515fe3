/* SPDX-License-Identifier: Apache-2.0 */
#include "core/sched/stall.h"

#include <inttypes.h>
#include <signal.h>
#include <string.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/units.h"
#include "core/sched/internal.h"
#include "core/stack/symbol.h"
#include "obs/log_fields.h"

#define TEXT_BYTES 700 /* the backtrace's share of a log line, which has 1 KiB */

/* ---- code for the signal handler: it must not lock, allocate, or call libc except write ---- */

/* With pointer authentication, a saved return address has a signature in its upper bits. */
static uintptr_t
without_signature(uintptr_t address)
{
#ifdef __aarch64__
    register uintptr_t link __asm__("x30") = address;
    __asm__("hint #7" : "+r"(link)); /* xpaclri, which older processors ignore */
    return link;
#else
    return address;
#endif
}

/*
 * Follows the chain of frame pointers: fp[0] is the caller's frame pointer, and fp[1] the return
 * address. The walk ends at code that was compiled without frame pointers, or at a pointer outside
 * the stack.
 */
__attribute__((no_sanitize("address"))) size_t
stall_walk(uintptr_t fp, const char *low, const char *high, void **out_frames,
           size_t frame_count_max)
{
    size_t count = 0;
    uintptr_t end = (uintptr_t)high - 2 * sizeof(uintptr_t);
    while (low && count < frame_count_max && fp >= (uintptr_t)low && fp <= end &&
           fp % sizeof(uintptr_t) == 0) {
        const uintptr_t *frame = (const uintptr_t *)fp;
        if (frame[1] == 0)
            break;
        out_frames[count++] = (void *)without_signature(frame[1]);
        if (frame[0] <= fp)
            break;
        fp = frame[0];
    }
    return count;
}

size_t
stall_frames(void *machine, const char *low, const char *high, void *out_frames[STALL_FRAMES_MAX])
{
    const ucontext_t *context = machine;
#if defined(__linux__) && defined(__x86_64__)
    uintptr_t ip = (uintptr_t)context->uc_mcontext.gregs[REG_RIP];
    uintptr_t fp = (uintptr_t)context->uc_mcontext.gregs[REG_RBP];
#elif defined(__linux__) && defined(__aarch64__)
    uintptr_t ip = (uintptr_t)context->uc_mcontext.pc;
    uintptr_t fp = (uintptr_t)context->uc_mcontext.regs[29];
#else
    uintptr_t ip = 0, fp = 0;
    (void)context;
#endif
    if (!ip)
        return 0;
    out_frames[0] = (void *)ip;
    return 1 + stall_walk(fp, low, high, out_frames + 1, STALL_FRAMES_MAX - 1);
}

struct line {
    char text[1024];
    size_t count;
};

static void
put(struct line *line, const char *text)
{
    for (; *text && line->count < sizeof(line->text) - 1; text++)
        line->text[line->count++] = *text;
}

static void
put_number(struct line *line, uint64_t value, unsigned base)
{
    char digits[24] = {0};
    size_t at = sizeof(digits) - 1;
    do {
        digits[--at] = "0123456789abcdef"[value % base];
        value /= base;
    } while (value > 0);
    put(line, digits + at);
}

void
stall_write(const struct stall *stall)
{
    struct line line = {.count = 0};
    put(&line, "skein: a turn does not end: ");
    put_number(&line, stall->at_least_ns / MS_NS, 10);
    put(&line, " ms so far, fiber ");
    put(&line, stall->fiber ? stall->fiber : "none");
    put(&line, ", at");
    for (size_t i = 0; i < stall->frame_count; i++) {
        put(&line, " 0x");
        put_number(&line, (uintptr_t)stall->frames[i], 16);
    }
    line.text[line.count++] = '\n';
    ssize_t n = write(STDERR_FILENO, line.text, line.count);
    (void)n;
}

/* ---- when the turn is over ---- */

struct report {
    struct stall stall;
    char fiber[64];
    uint64_t suppressed;
    char text[TEXT_BYTES];
};

static int64_t
resolve(void *arg)
{
    struct report *report = arg;
    symbol_list_within_limits(report->stall.frames, report->stall.frame_count, report->text,
                              sizeof(report->text));
    return 0;
}

static void
log_report(const struct report *report)
{
    struct log_text fields = {0};
    log_put_fields(
        &fields, "at_least_ms=%" PRIu64 " fiber=\"%s\" unreported=%" PRIu64 " frames=\"%s\"",
        report->stall.at_least_ns / MS_NS, report->fiber, report->suppressed, report->text);
    if (!report->stall.frame_count)
        log_put_fields(
            &fields,
            " hint=\"it blocked, or the machine is busy; run blocking calls with skein_work\"");
    log_fields_line(SKEIN_LOG_WARN, "stall", "a turn took long", &fields);
}

static void
report_main(void *arg)
{
    struct report *report = arg;
    (void)skein_work(resolve, report);
    log_report(report);
    mem_free(report);
}

static bool
budget_allows(struct stall_budget *budget, uint64_t now_ns)
{
    budget->total++;
    if (now_ns - budget->period_ns >= STALL_PERIOD_NS) {
        budget->period_ns = now_ns;
        budget->count = 0;
    }
    if (budget->count >= STALL_REPORTS_MAX) {
        budget->suppressed++;
        budget->total_suppressed++;
        return false;
    }
    budget->count++;
    return true;
}

void
stall_report(struct skein_shard *shard, struct stall_budget *budget, const struct stall *stall,
             uint64_t now_ns)
{
    if (!budget_allows(budget, now_ns))
        return;
    struct report now = {.stall = *stall, .suppressed = budget->suppressed};
    strncpy(now.fiber, stall->fiber ? stall->fiber : "none", sizeof(now.fiber) - 1);
    budget->suppressed = 0;
    /* Log directly, without a fiber, in the simulator and on a finished shard. In the simulator a
     * fiber or an allocation would make the run depend on real time, and a finished shard runs no
     * more fibers.
     */
    if (stall->frame_count == 0 || shard->backend->ops->virtual_time || shard->fiber_count == 0) {
        if (stall->frame_count > 0)
            resolve(&now);
        log_report(&now);
        return;
    }
    struct report *report = mem_alloc(sizeof(*report));
    *report = now;
    int rc = fiber_spawn(shard, &shard->root_scope, "stall report", report_main, report,
                         SKEIN_STACK_SMALL);
    if (rc < 0)
        mem_free(report);
}
