/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fills a crash record. The process is in an unknown state, so the most valuable fields are written
 * first. A second fault ends the process at once, and what has been written survives.
 */
#include "core/stand_in.h"
#include "core/fiber/crash.h"

#include <inttypes.h>
#include <pthread.h>
#include <signal.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>
#ifdef __GLIBC__
#include <execinfo.h>
#include <link.h>
#endif

#include "base/die.h"
#include "base/mem.h"
#include "core/owner.h"
#include "core/sched/internal.h"
#include "core/sched/stall.h"
#include "core/stack/symbol.h"
#include "skein/process.h"

/*
 * The handler's time is limited, because it could deadlock on a lock that the interrupted code
 * holds.
 */
#define HANDLER_SECONDS_MAX 5
#define UNWIND_STACK_BYTES_MIN 32768u

static const struct {
    int number;
    const char *name;
} fatal_signals[] = {{SIGSEGV, "SIGSEGV"}, {SIGBUS, "SIGBUS"},   {SIGFPE, "SIGFPE"},
                     {SIGILL, "SIGILL"},   {SIGTRAP, "SIGTRAP"}, {SIGABRT, "SIGABRT"}};

static struct crash_record *_Atomic watched;
static pid_t watched_process; /* a forked child shares the mapped record, and must not write it */
static atomic_flag is_dying = ATOMIC_FLAG_INIT;

static const struct skein_fiber *
running_fiber(void)
{
    const struct skein_shard *shard = skein_shard_current();
    return shard ? shard->running : NULL;
}

static const struct crash_activity *
activity_of(const struct skein_fiber *fiber)
{
    return fiber && fiber->activity && fiber->activity->subject ? fiber->activity : NULL;
}

static bool
is_simulated(void)
{
    const struct skein_shard *shard = skein_shard_current();
    return shard && shard->backend->ops->virtual_time;
}

struct crash_activity *
crash_set_activity(struct crash_activity *activity)
{
    struct skein_fiber *fiber = fiber_self();
    struct crash_activity *previous = fiber->activity;
    fiber->activity = activity;
    return previous;
}

void
crash_describe_waiter(const struct skein_waitq *queue, struct crash_record *record)
{
    if (!queue->waiters.next || list_is_empty(&queue->waiters))
        return;
    const struct crash_activity *activity =
        activity_of(LIST_ENTRY(queue->waiters.next, struct skein_fiber, link));
    if (activity)
        activity->describe(activity->subject, record);
}

/* ---- the stack ---- */

/*
 * The input and result of look_up, which converts `address` to `frame` (an object file and an
 * offset), or `frame` to `address` if `address` is 0.
 */
struct lookup {
    uintptr_t address;
    struct crash_frame frame;
};

#ifdef __GLIBC__
static int
look_at_object(struct dl_phdr_info *info, size_t info_bytes, void *arg)
{
    struct lookup *lookup = arg;
    const char *slash = strrchr(info->dlpi_name, '/');
    const char *name = slash ? slash + 1 : info->dlpi_name;
    if (lookup->address == 0) {
        if (strncmp(name, lookup->frame.object, sizeof lookup->frame.object - 1) != 0)
            return 0;
        lookup->address = info->dlpi_addr + lookup->frame.offset;
        return 1;
    }
    uintptr_t offset = lookup->address - info->dlpi_addr;
    for (int i = 0; i < info->dlpi_phnum; i++) {
        if (info->dlpi_phdr[i].p_type != PT_LOAD ||
            offset - info->dlpi_phdr[i].p_vaddr >= info->dlpi_phdr[i].p_memsz)
            continue;
        snprintf(lookup->frame.object, sizeof lookup->frame.object, "%s", name);
        lookup->frame.offset = offset;
        return 1;
    }
    return 0;
}
#endif

static bool
look_up(struct lookup *lookup)
{
#ifdef __GLIBC__
    return dl_iterate_phdr(look_at_object, lookup) != 0;
#else
    return false;
#endif
}

/*
 * Whether the signal stack is large enough for the unwinder. A thread that another language has
 * started may have a small one.
 */
static bool
has_room_to_unwind(void)
{
    stack_t stack;
    return sigaltstack(NULL, &stack) < 0 || !(stack.ss_flags & SS_ONSTACK) ||
           stack.ss_size >= UNWIND_STACK_BYTES_MIN;
}

static void
note_stack(struct crash_record *record, void *machine)
{
    void *frames[2 * STALL_FRAMES_MAX], *interrupted[STALL_FRAMES_MAX];
    size_t first = 0;
#ifdef __GLIBC__
    /*
     * Use glibc's backtrace, which reads unwind tables. The C library is built without frame
     * pointers, so a walk along frame pointers would stop inside abort.
     */
    size_t count = (size_t)backtrace(frames, BASE_COUNT_OF(frames));
#else
    size_t count = skein_backtrace(frames, BASE_COUNT_OF(frames));
#endif
    bool has_origin = machine && stall_frames(machine, NULL, NULL, interrupted) > 0;
    for (size_t i = count; has_origin && i-- > 0;) /* skip the signal handler's own frames */
        if (frames[i] == interrupted[0])
            first = i;
    for (size_t i = first; i < count && record->frame_count < CRASH_FRAME_COUNT_MAX; i++) {
        struct lookup lookup = {(uintptr_t)frames[i], {"?", (uintptr_t)frames[i]}};
        if (frames[i])
            (void)look_up(&lookup);
        record->frames[record->frame_count++] = lookup.frame;
    }
}

/* ---- text ---- */

__attribute__((format(printf, 3, 4))) static void
append(char *out, size_t out_bytes, const char *format, ...)
{
    size_t at = strlen(out);
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(out + at, out_bytes - at, format, arguments);
    va_end(arguments);
}

void
crash_format(const struct crash_record *record, char *out, size_t out_bytes)
{
    if (record->has_group)
        append(out, out_bytes, " in Raft group %" PRIu32, record->entry.group);
    if (record->entry.index)
        append(out, out_bytes, " at entry %" PRIu64, record->entry.index);
    if (record->command[0])
        append(out, out_bytes, " while running %s", record->command);
    if (record->script[0])
        append(out, out_bytes, " (%s)", record->script);
    if (record->user[0])
        append(out, out_bytes, " for the user %s", record->user);
    if (record->client[0])
        append(out, out_bytes, " at %s", record->client);
    if (record->origin_node)
        append(out, out_bytes, " for a client of node %" PRIu32, record->origin_node);
}

void
crash_format_stack(const struct crash_record *record, bool is_same_build, char *out,
                   size_t out_bytes)
{
    void *addresses[CRASH_FRAME_COUNT_MAX];
    bool are_known = is_same_build && record->frame_count > 0;
    skein_assert(record->frame_count <= CRASH_FRAME_COUNT_MAX);
    out[0] = '\0';
    for (size_t i = 0; i < record->frame_count; i++) {
        struct lookup lookup = {.frame = record->frames[i]};
        are_known = are_known && look_up(&lookup);
        addresses[i] = (void *)lookup.address;
        append(out, out_bytes, "%s%s+0x%" PRIx64, i ? " < " : "",
               lookup.frame.object[0] ? lookup.frame.object : "program", lookup.frame.offset);
    }
    if (are_known)
        symbol_list(addresses, record->frame_count, out, out_bytes);
}

/* ---- filling the record ---- */

static struct crash_record *
find_record(void)
{
    const struct crash_activity *activity = activity_of(running_fiber());
    struct crash_record *record = NULL;
    if (activity && activity->find_record)
        record = activity->find_record(activity->subject);
    if (is_simulated())
        return record;
    if (getpid() != watched_process)
        return NULL;
    return record ? record : atomic_load(&watched);
}

static void
fill(struct crash_record *record, const char *cause, void *machine)
{
    const struct skein_fiber *fiber = running_fiber();
    const struct crash_activity *activity = activity_of(fiber);
    /* Keep the first record, since a process that has called crash_note may still crash while it
     * exits.
     */
    if (record->wall_ms)
        return;
    *record = (struct crash_record){.wall_ms = fiber ? skein_wall_ns() / 1000000
                                                     : (uint64_t)time(NULL) * 1000};
    snprintf(record->cause, sizeof record->cause, "%s", cause);
    snprintf(record->fiber, sizeof record->fiber, "%s", fiber ? fiber->name : "");
    if (activity)
        activity->describe(activity->subject, record);
    if (!is_simulated() && has_room_to_unwind()) /* a simulation must not depend on addresses */
        note_stack(record, machine);
}

void
crash_note(const char *cause)
{
    struct crash_record *record = find_record();
    if (record)
        fill(record, cause, NULL);
}

static void
limit_handler(void)
{
    sigset_t set;
    sigemptyset(&set);
    sigaddset(&set, SIGALRM);
    signal(SIGALRM, SIG_DFL);
    pthread_sigmask(SIG_UNBLOCK, &set, NULL);
    alarm(HANDLER_SECONDS_MAX);
}

bool
crash_on_signal(int number, void *machine)
{
    static _Thread_local bool is_handling;
    struct crash_record *record = is_handling ? NULL : find_record();
    char cause[CRASH_CAUSE_BYTES] = "", line[640] = "skein: crashed";
    if (!record)
        return false;
    is_handling = true;
    limit_handler();
    while (atomic_flag_test_and_set(&is_dying)) /* another crashing thread will end the process */
        pause();
    for (size_t i = 0; i < BASE_COUNT_OF(fatal_signals); i++)
        if (fatal_signals[i].number == number)
            append(cause, sizeof cause, "%s", fatal_signals[i].name);
    if (base_abort_text())
        append(cause, sizeof cause, ": %s", base_abort_text());
    fill(record, cause, machine);
    crash_format(record, line, sizeof line);
    append(line, sizeof line, " (%s)\n", cause);
    (void)!write(STDERR_FILENO, line, strlen(line));
    return true;
}

static void
on_signal(int number, siginfo_t *info, void *machine)
{
    (void)crash_on_signal(number, machine);
    /* Raise the signal again. It is delivered when the handler returns, so a core dump shows the
     * place of the fault.
     */
    signal(number, SIG_DFL);
    raise(number);
}

/* Records a crash if a library calls exit in the middle of a command, as Lua does. */
static void
on_process_exit(void)
{
    if (activity_of(running_fiber()))
        crash_note("exit was called");
}

static void
install_handlers(void)
{
    struct sigaction action = {.sa_sigaction = on_signal, .sa_flags = SA_SIGINFO | SA_ONSTACK};
    sigemptyset(&action.sa_mask);
    /*
     * Do not replace an existing handler. SIGSEGV usually has the handler in overflow.c, which
     * calls crash_on_signal itself.
     */
    for (size_t i = 0; i < BASE_COUNT_OF(fatal_signals); i++) {
        struct sigaction before;
        if (sigaction(fatal_signals[i].number, NULL, &before) == 0 &&
            !(before.sa_flags & SA_SIGINFO) && before.sa_handler == SIG_DFL)
            (void)sigaction(fatal_signals[i].number, &action, NULL);
    }
    (void)atexit(on_process_exit);
#ifdef __GLIBC__
    (void)backtrace(&(void *){NULL}, 1); /* the first call loads the unwinder, which allocates */
#endif
}

void
crash_watch(struct crash_record *record)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    if (is_simulated())
        return;
    watched_process = getpid();
    atomic_store(&watched, record);
    pthread_once(&once, install_handlers);
}

void
crash_unwatch(struct crash_record *record)
{
    (void)atomic_compare_exchange_strong(&watched, &record, NULL);
}

_Noreturn void
skein_crash(const char *message)
{
    if (!message)
        message = "skein_crash";
    if (is_simulated() && running_fiber()) {
        crash_note(message);
        if (stand_in)
            stand_in->ops->note_crash(message);
        /* Crash the simulated process through the out-of-memory handler. That handler suspends the
         * fiber, so suspending must be allowed.
         */
        owner_forbid_suspending(NULL);
        mem_exhausted(message);
    }
    fprintf(stderr, "skein: %s\n", message);
    base_abort(message);
}
