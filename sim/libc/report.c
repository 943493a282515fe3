/* SPDX-License-Identifier: Apache-2.0 */
/* Reports calls to the C library that reach the real world from a simulation, and names their
 * callers. */
#include <dlfcn.h>
#include <errno.h>
#include <stdatomic.h>
#include <string.h>
#include <sys/mman.h>

#include "core/stack/symbol.h"
#include "sim/program/process.h"
#include "sim/runner/backtrace.h"

#define WARNED_COUNT_MAX 256
#define CLEARED_COUNT_MAX 64

/* The names for which a warning has been given. They are constants, so a forked child has them at
 * the same addresses. */
static _Atomic(const char *) own_warned[WARNED_COUNT_MAX];
static _Atomic(const char *) *warned = own_warned;

void
sim_calls_share(void)
{
    if (warned != own_warned)
        return;
    void *shared =
        mmap(NULL, sizeof(own_warned), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (shared != MAP_FAILED)
        warned = memcpy(shared, (const void *)own_warned, sizeof(own_warned));
}

static bool
has_warned(const char *name)
{
    for (size_t i = 0; i < WARNED_COUNT_MAX && warned[i]; i++)
        if (warned[i] == name)
            return true;
    return false;
}

bool
sim_is_first_warning(const char *name)
{
    for (size_t i = 0; i < WARNED_COUNT_MAX; i++) {
        const char *found = warned[i];
        if (!found && atomic_compare_exchange_strong(&warned[i], &found, name))
            return true;
        if (found == name)
            return false;
    }
    return false;
}

/* Records @call with its backtrace, to be reported after the turn. The backtrace comes from the
 * unwinder, because the C and C++ runtimes have no frame pointers to follow. */
static void
note_call(struct sim_process *process, const struct sim_call *call)
{
    void *frames[SIM_CALL_FRAME_COUNT + 6];
    int saved_errno = errno, count = backtrace(frames, BASE_COUNT_OF(frames)), first = 0;
    struct sim_call *noted = &process->calls[process->call_count++];
    *noted = *call;
    while (first < count && frames[first] != call->frames[0])
        first++;
    for (noted->frame_count = 1; ++first < count && noted->frame_count < SIM_CALL_FRAME_COUNT;)
        noted->frames[noted->frame_count++] = frames[first];
    errno = saved_errno;
}

/* Whether @call comes from nghttp2, and so is no fault of the program's. Skein itself uses that
 * library, which reads the clock to limit the rate of stream resets. */
static bool
is_for_skein(const struct sim_call *call)
{
    static __thread void *last_found;
    Dl_info info;
    if (call->frames[0] != last_found && dladdr(call->frames[0], &info) && info.dli_fname &&
        strstr(info.dli_fname, "/libnghttp2."))
        last_found = call->frames[0];
    return call->frames[0] == last_found;
}

static bool
is_fatal(const struct sim_process *process, const struct sim_call *call)
{
    return process->is_node && !(process->allowed & call->permission);
}

static void
warn_once(struct sim_process *process, const struct sim_call *call)
{
    /* The last place is kept for a call that fails the run. */
    if (process->is_node && process->call_count + 1 < BASE_COUNT_OF(process->calls) &&
        !has_warned(call->name) && sim_is_first_warning(call->name))
        note_call(process, call);
}

/* The run fails after this turn. */
static void
note_fatal(struct sim_process *process, const struct sim_call *call)
{
    if (process->call_count < BASE_COUNT_OF(process->calls))
        note_call(process, call);
}

/* The callers in a static link that were found to be no part of a state machine. */
static __thread void *cleared[CLEARED_COUNT_MAX];
static __thread size_t cleared_count;

static bool
is_cleared(void *caller)
{
    for (size_t i = 0; i < cleared_count; i++)
        if (cleared[i] == caller)
            return true;
    return false;
}

/* Sets @out to the source file of @address, or without debug information to its function. That is
 * also the result for a public function of Skein, whose file a binding's callback may share. */
static void
name_source(void *address, char out[256])
{
    symbol_list(&address, 1, out, 256);
    char *file = strrchr(out, '('), *line = strrchr(out, ':');
    if (!file || !line || line < file || strncmp(out, "skein_", 6) == 0)
        return;
    *line = '\0';
    memmove(out, file, strlen(file) + 1);
}

/* This reads the program's file, so it needs the large stack that there is after a turn. */
static bool
comes_from_callback(const struct sim_call *call)
{
    char caller[256], callback[256];
    if (is_cleared(call->frames[0]))
        return false;
    name_source((char *)call->frames[0] - 1, caller);
    name_source(call->callback, callback);
    if (strcmp(caller, callback) == 0)
        return true;
    if (cleared_count < CLEARED_COUNT_MAX)
        cleared[cleared_count++] = call->frames[0];
    return false;
}

/* Skein and a database read the clock for their own ends, so only the state machine's own code and
 * C++'s clocks are at fault. In a static link Skein shares its object with that code, and the
 * source must tell them apart. */
void
sim_call_in_machine(const char *name, void *caller)
{
    struct sim_process *process = sim_process_current();
    struct sim_call call = {name, "gives each replica of the state machine another result",
                            "use command->time_ms, or put the value into the command",
                            SKEIN_SIM_ALLOW_DIVERGENCE, .frames = {caller}};
    void *callback = (void *)process->base.stand_in.pure.code;
    Dl_info from, machine, simulator;
    if (!callback) {
        process->base.stand_in.pure.name = NULL;
        return;
    }
    /* A callback that has crashed never returns, while other fibers may finish the turn. */
    if (process->host->dying)
        return;
    if ((process->allowed & SKEIN_SIM_ALLOW_DIVERGENCE) || is_cleared(caller) ||
        !dladdr(caller, &from) || !dladdr(callback, &machine) ||
        !dladdr((void *)is_cleared, &simulator) ||
        sim_library_kind(machine.dli_fname) == SIM_LIBRARY_SKEIN)
        return;
    if (from.dli_fbase != machine.dli_fbase) {
        if (sim_library_kind(from.dli_fname) == SIM_LIBRARY_RUNTIME)
            note_fatal(process, &call);
    } else if (machine.dli_fbase != simulator.dli_fbase) {
        note_fatal(process, &call);
    } else if (process->call_count + 1 < BASE_COUNT_OF(process->calls)) {
        call.callback = callback; /* the last place is kept for a call that is surely a fault */
        note_call(process, &call);
    }
}

struct sim_process *
sim_call_simulate(const struct sim_call *call)
{
    struct sim_process *process = sim_process_current();
    if (process && process->base.stand_in.pure.name)
        sim_call_in_machine(call->name, call->frames[0]);
    if (!process || process->simulates_libc)
        return process;
    struct sim_call real = *call;
    real.permission = SKEIN_SIM_ALLOW_CLOCKS;
    if (is_fatal(process, &real) && !is_for_skein(call))
        note_fatal(process, &real);
    return NULL;
}

void
sim_call_escape(const struct sim_call *call)
{
    struct sim_process *process = sim_process_current();
    if (!process || ((process->allowed & call->permission) && !call->is_futile))
        return;
    if (!is_fatal(process, call)) {
        warn_once(process, call);
        return;
    }
    note_fatal(process, call);
    sim_process_doom(process, SIM_END_CRASH, 0);
    sim_process_halt(process);
}

/* A call through a library, such as std::ofstream, is blamed on the program's own function. */
static void
name_caller(const struct sim_process *process, const struct sim_call *call, char *out,
            size_t out_bytes)
{
    for (int i = 0; i < call->frame_count; i++) {
        void *address = (char *)call->frames[i] - 1;
        Dl_info info;
        bool is_own = process->image ? sim_image_is_program(process->image, address)
                                     : dladdr(address, &info) && info.dli_fname &&
                                           !strstr(info.dli_fname, ".so");
        if (!is_own)
            continue;
        symbol_list(&address, 1, out, out_bytes);
        /* Names with these prefixes are C++'s templates and inline functions in the namespace
         * std. */
        if (strncmp(out, "_ZNSt", 5) != 0 && strncmp(out, "_ZNKSt", 6) != 0 &&
            strncmp(out, "_ZSt", 4) != 0)
            return;
    }
    symbol_list(&(void *){(char *)call->frames[0] - 1}, 1, out, out_bytes);
}

static const char *
permission_name(uint32_t permission)
{
    switch (permission) {
    case SKEIN_SIM_ALLOW_FILES:
        return ", or set SKEIN_SIM_ALLOW_FILES";
    case SKEIN_SIM_ALLOW_SOCKETS:
        return ", or set SKEIN_SIM_ALLOW_SOCKETS";
    case SKEIN_SIM_ALLOW_THREADS:
        return ", or set SKEIN_SIM_ALLOW_THREADS";
    case SKEIN_SIM_ALLOW_PROGRAMS:
        return ", or set SKEIN_SIM_ALLOW_PROGRAMS";
    case SKEIN_SIM_ALLOW_CLOCKS:
        return ", or set SKEIN_SIM_ALLOW_CLOCKS";
    default:
        return "";
    }
}

void
sim_calls_report(struct sim_process *process)
{
    for (size_t i = 0; i < process->call_count; i++) {
        const struct sim_call *call = &process->calls[i];
        char caller[100];
        if (call->callback && !comes_from_callback(call))
            continue;
        name_caller(process, call, caller, sizeof(caller));
        if (is_fatal(process, call))
            skein_sim_fail(process->sim, "%s called %s in %s, which %s; %s%s", process->name,
                           call->name, caller, call->effect, call->remedy,
                           call->is_futile ? "" : permission_name(call->permission));
        else
            fprintf(stderr, "skein: warning: node %u called %s in %s, which %s; %s\n",
                    process->host->number, call->name, caller, call->effect, call->remedy);
    }
    process->call_count = 0;
}
