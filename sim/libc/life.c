/* SPDX-License-Identifier: Apache-2.0 */
/* The calls by which a program ends, handles signals, or leaves something in the real process. */
#include <dlfcn.h>
#include <errno.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "core/sched/internal.h"
#include "sim/program/process.h"
#include "sim/world/backend.h"

static struct sim_process *
current_program(void)
{
    return stand_in_has_main() ? sim_process_current() : NULL;
}

/* ---- the end ---- */

#define EXITING(name, end)                               \
    HOOK(void, name, int status)                         \
    {                                                    \
        struct sim_process *process = current_program(); \
        if (process)                                     \
            sim_process_exit(process, end, status);      \
        real_##name(status);                             \
    }
EXITING(exit, SIM_END_EXIT)
EXITING(_exit, SIM_END_QUICK_EXIT)
EXITING(_Exit, SIM_END_QUICK_EXIT)
EXITING(quick_exit, SIM_END_QUICK_EXIT)

/* Prints the message of err, errx or error. Those functions are reimplemented here because the
 * originals call exit from within the C library, where the simulator cannot intercept it. */
__attribute__((format(printf, 2, 0))) static void
complain(int error, const char *format, va_list arguments)
{
    struct sim_process *process = current_program();
    fprintf(stderr, "%s: ", process ? process->name : program_invocation_short_name);
    if (format)
        vfprintf(stderr, format, arguments);
    if (error)
        fprintf(stderr, "%s%s", format ? ": " : "", strerror(error));
    fputc('\n', stderr);
}

#define COMPLAINING(name, error)                          \
    HOOK(void, name, int status, const char *format, ...) \
    {                                                     \
        va_list arguments;                                \
        va_start(arguments, format);                      \
        complain(error, format, arguments);               \
        va_end(arguments);                                \
        hook_exit(status);                                \
    }
COMPLAINING(err, errno)
COMPLAINING(errx, 0)

HOOK(void, error, int status, int number, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    complain(number, format, arguments);
    va_end(arguments);
    if (status != 0)
        hook_exit(status);
}

#define REGISTERING(name)                                                   \
    HOOK(int, name, void (*fn)(void *arg), void *arg, void *object)         \
    {                                                                       \
        struct sim_process *process = current_program();                    \
        if (!process)                                                       \
            return real_##name(fn, arg, object);                            \
        struct sim_exit_handler *handler =                                  \
            sim_array_push(&process->life.exit_handlers, sizeof(*handler)); \
        *handler = (struct sim_exit_handler){fn, arg};                      \
        return 0;                                                           \
    }
REGISTERING(__cxa_atexit)
REGISTERING(__cxa_thread_atexit)
REGISTERING(__cxa_thread_atexit_impl)

HOOK(int, pthread_key_create, pthread_key_t *out_key, void (*destructor)(void *value))
{
    struct sim_process *process = current_program();
    int rc = real_pthread_key_create(out_key, process ? NULL : destructor);
    if (process && rc == 0)
        *(pthread_key_t *)sim_array_push(&process->life.keys, sizeof(*out_key)) = *out_key;
    return rc;
}

/* A simulated program's call does nothing, because the simulator deletes all of the program's keys
 * when its process ends. */
HOOK(int, pthread_key_delete, pthread_key_t key)
{
    return current_program() ? 0 : real_pthread_key_delete(key);
}

HOOK(int, __register_atfork, void *prepare, void *parent, void *child, void *object)
{
    return current_program() ? 0 : real___register_atfork(prepare, parent, child, object);
}

/* ---- signals ---- */

HOOK(int, sigaction, int number, const struct sigaction *action, struct sigaction *out_before)
{
    struct sim_process *process = current_program();
    if (!process)
        return real_sigaction(number, action, out_before);
    if (number < 1 || number >= NSIG || (action && (number == SIGKILL || number == SIGSTOP))) {
        errno = EINVAL;
        return -1;
    }
    struct sigaction before = process->life.actions[number];
    if (action)
        process->life.actions[number] = *action;
    if (out_before)
        *out_before = before;
    return 0;
}

#define HANDLING(name)                                                                 \
    HOOK(sighandler_t, name, int number, sighandler_t handler)                         \
    {                                                                                  \
        struct sigaction action = {.sa_handler = handler}, before;                     \
        if (!current_program())                                                        \
            return real_##name(number, handler);                                       \
        return hook_sigaction(number, &action, &before) ? SIG_ERR : before.sa_handler; \
    }
HANDLING(signal)
HANDLING(__sysv_signal)

/* A program must not change the real signal mask, which would keep the runner from stopping the
 * seed. */
#define MASKING(name)                                                        \
    HOOK(int, name, int how, const sigset_t *set, sigset_t *out_before)      \
    {                                                                        \
        return real_##name(how, current_program() ? NULL : set, out_before); \
    }
MASKING(sigprocmask)
MASKING(pthread_sigmask)

HOOK(pid_t, getpid, void)
{
    const struct sim_process *process = current_program();
    if (!process)
        return real_getpid();
    /* Linux never assigns process ids this large, so the program cannot harm a real process with
     * this id. */
    return (pid_t)(5000000 + process->host->boot % 10000 * 100 + process->host->number);
}

static bool
is_crash(int number)
{
    return number == SIGKILL || number == SIGSEGV || number == SIGBUS || number == SIGILL ||
           number == SIGFPE || number == SIGTRAP;
}

HOOK(int, raise, int number)
{
    struct sim_process *process = current_program();
    if (!process || number == SIGABRT || number < 1 || number >= NSIG)
        return real_raise(number);
    if (is_crash(number) && process->life.actions[number].sa_handler == SIG_DFL &&
        !(process->allowed & SKEIN_SIM_ALLOW_CRASHES))
        skein_sim_fail(process->sim,
                       "%s ended itself with signal %d; if that is intended, set "
                       "SKEIN_SIM_ALLOW_CRASHES",
                       process->name, number);
    sim_process_signal(process, number);
    return 0;
}

HOOK(int, kill, pid_t pid, int number)
{
    if (current_program() && pid == hook_getpid())
        return hook_raise(number);
    sim_call_escape(
        SIM_CALL("kill", "signals a real process", "use a socket", SKEIN_SIM_ALLOW_PROGRAMS));
    return real_kill(pid, number);
}

HOOK(int, gethostname, char *out, size_t bytes)
{
    const struct sim_process *process = current_program();
    if (!process)
        return real_gethostname(out, bytes);
    if ((size_t)snprintf(out, bytes, "%s", process->name) < bytes)
        return 0;
    errno = ENAMETOOLONG;
    return -1;
}

/* ---- printing ---- */

/* Maps the real stdout or stderr to the simulated program's own stream. This is needed for
 * std::cout and std::cerr, which keep writing to the streams that the real process began with. */
static FILE *
own_stream(FILE *file)
{
    const struct sim_process *process = current_program();
    if (process && file == process->output.out.real && process->output.out.own)
        return process->output.out.own;
    if (process && file == process->output.error.real && process->output.error.own)
        return process->output.error.own;
    return file;
}

HOOK(size_t, fwrite, const void *data, size_t bytes, size_t count, FILE *file)
{
    return real_fwrite(data, bytes, count, own_stream(file));
}

HOOK(int, putc, int byte, FILE *file)
{
    return real_putc(byte, own_stream(file));
}

/* ---- the loader and the sanitizer ---- */

/* dlsym is replaced too, because Rust's crate getrandom looks its function up at run time. */
HOOK(void *, dlsym, void *library, const char *name)
{
    void *address = real_dlsym(library, name);
    const struct sim_reference reference = {SIM_REFERENCE_DATA, name, (uintptr_t)address};
    return (void *)sim_hooks_choose(SIM_LIBRARY_COPY, &reference);
}

/* All shards run on one thread, but each must have its own thread-local variables. */
HOOK(void *, __tls_get_addr, const struct sim_tls_index *index)
{
    return sim_tls_address(index);
}

void *
sim_tls_address(const struct sim_tls_index *index)
{
    const struct sim_process *process = current_program();
    unsigned shard = 0;
    if (process && shard_current)
        shard = ((const struct sim_backend *)shard_current->backend)->shard;
    char *block = shard > 0 ? sim_image_tls(process->image, index->module, shard) : NULL;
    return block ? block + index->offset : real___tls_get_addr(index);
}

/* Passes a call on to AddressSanitizer only during a program's first start. Its global variables
 * must be registered only once, although its constructors run again at each restart. */
#define FIRST_START_ONLY(name)                                 \
    HOOK(void, name, uintptr_t a, uintptr_t b, uintptr_t c)    \
    {                                                          \
        const struct sim_process *process = current_program(); \
        if (process && sim_image_is_new(process->image))       \
            real_##name(a, b, c);                              \
    }
FIRST_START_ONLY(__asan_register_globals)
FIRST_START_ONLY(__asan_register_elf_globals)
FIRST_START_ONLY(__asan_unregister_globals)
FIRST_START_ONLY(__asan_unregister_elf_globals)

const struct sim_hook sim_life_hooks[] = {HOOK_ROW(exit, SKEIN),
                                          HOOK_ROW(_exit, SKEIN),
                                          HOOK_ROW(_Exit, COPIES),
                                          HOOK_ROW(quick_exit, COPIES),
                                          HOOK_ROW(err, COPIES),
                                          HOOK_ROW(errx, COPIES),
                                          HOOK_ROW(error, COPIES),
                                          HOOK_ROW(__cxa_atexit, COPIES),
                                          HOOK_ROW(__cxa_thread_atexit, COPIES),
                                          HOOK_ROW(__cxa_thread_atexit_impl, COPIES),
                                          HOOK_ROW(pthread_key_create, COPIES),
                                          HOOK_ROW(pthread_key_delete, COPIES),
                                          HOOK_ROW(__register_atfork, COPIES),
                                          HOOK_ROW(sigaction, COPIES),
                                          HOOK_ROW(signal, COPIES),
                                          HOOK_ROW(__sysv_signal, COPIES),
                                          HOOK_ROW(sigprocmask, COPIES),
                                          HOOK_ROW(pthread_sigmask, COPIES),
                                          HOOK_ROW(getpid, COPIES),
                                          HOOK_ROW(raise, COPIES),
                                          HOOK_ROW(kill, COPIES),
                                          HOOK_ROW(gethostname, SKEIN),
                                          HOOK_ROW(fwrite, RUNTIME),
                                          HOOK_ROW(putc, RUNTIME),
                                          HOOK_ROW(dlsym, COPIES),
                                          HOOK_ROW(__tls_get_addr, COPIES),
                                          HOOK_ROW(__asan_register_globals, COPIES),
                                          HOOK_ROW(__asan_register_elf_globals, COPIES),
                                          HOOK_ROW(__asan_unregister_globals, COPIES),
                                          HOOK_ROW(__asan_unregister_elf_globals, COPIES),
                                          {NULL}};
