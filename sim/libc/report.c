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

/* Whether @caller is the code of the state machine whose callback is running, or C++'s clocks.
 * Skein and a database read the clock for their own ends, and in a static link nothing tells the
 * callers apart. */
static bool
is_machines_code(const struct stand_in_pure *pure, void *caller)
{
    Dl_info from, machine, simulator;
    if (!dladdr(caller, &from) || !dladdr((void *)pure->code, &machine) ||
        !dladdr((void *)is_machines_code, &simulator) || machine.dli_fbase == simulator.dli_fbase ||
        sim_library_kind(machine.dli_fname) == SIM_LIBRARY_SKEIN)
        return false;
    return from.dli_fbase == machine.dli_fbase ||
           sim_library_kind(from.dli_fname) == SIM_LIBRARY_RUNTIME;
}

void
sim_call_in_machine(const char *name, void *caller)
{
    struct sim_process *process = sim_process_current();
    const struct stand_in_pure *pure = &process->base.stand_in.pure;
    if ((process->allowed & SKEIN_SIM_ALLOW_DIVERGENCE) || !is_machines_code(pure, caller))
        return;
    note_fatal(process,
               &(struct sim_call){name, "gives each replica of the state machine another result",
                                  "use command->time_ms, or put the value into the command",
                                  SKEIN_SIM_ALLOW_DIVERGENCE, .frames = {caller}});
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
