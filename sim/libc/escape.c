/* SPDX-License-Identifier: Apache-2.0 */
/* The calls that reach the real world. Reading a file and printing are not among them. */
#include <errno.h>
#include <fcntl.h>
#include <linux/futex.h>
#include <netdb.h>
#include <pthread.h>
#include <semaphore.h>
#include <string.h>
#include <sys/random.h>
#include <sys/syscall.h>
#include <threads.h>
#include <unistd.h>

#include "sim/program/process.h"

#define FILES(instead) "changes a real file", "use " instead, SKEIN_SIM_ALLOW_FILES
#define SOCKETS(instead) "uses the real network", "use " instead, SKEIN_SIM_ALLOW_SOCKETS
#define THREADS "starts a real thread", "use skein_spawn or skein_work", SKEIN_SIM_ALLOW_THREADS
#define TIMERS "sets a real timer", "use skein/timer.h", SKEIN_SIM_ALLOW_THREADS
#define PROGRAMS "starts a real process", "give it a machine", SKEIN_SIM_ALLOW_PROGRAMS
#define STUCK "would block all shards", "use skein/sync.h", SKEIN_SIM_ALLOW_THREADS
#define BLOCKING(instead) "waits for a real signal", "use " instead, 0

typedef intptr_t word;

static bool
is_printing(word path)
{
    static const char *const paths[] = {"/dev/null", "/dev/stdout", "/dev/stderr", "/dev/tty"};
    for (size_t i = 0; path && i < BASE_COUNT_OF(paths); i++)
        if (strcmp((const char *)path, paths[i]) == 0)
            return true;
    return false;
}

static bool
opens_to_write(word path, word flags)
{
    return ((int)flags & (O_WRONLY | O_RDWR | O_CREAT | O_TRUNC)) && !is_printing(path);
}

static bool
streams_to_file(word path, word mode)
{
    return strcspn((const char *)mode, "wa+") < strcspn((const char *)mode, ",") &&
           !is_printing(path);
}

/* Whether @fd is anything but a standard stream. Skein's handles count too: in the simulator they
 * are not real descriptors, so calling write or fsync on one must be reported. */
static bool
is_file(word fd)
{
    return (int)fd > STDERR_FILENO;
}

/* Either permission allows a write to a descriptor, because the descriptor may be a file, or a
 * socket or pipe that the program was allowed to open. */
#define DESCRIPTORS(instead) \
    "writes to a real descriptor", "use " instead, SKEIN_SIM_ALLOW_FILES | SKEIN_SIM_ALLOW_SOCKETS

/* clang-format off */
#define ESCAPES(X) \
    X(creat, !is_printing(a), FILES("skein_file_open")) \
    X(creat64, !is_printing(a), FILES("skein_file_open")) \
    X(freopen, streams_to_file(a, b), FILES("skein_file_open")) \
    X(freopen64, streams_to_file(a, b), FILES("skein_file_open")) \
    X(tmpfile, true, FILES("skein_file_open")) \
    X(tmpfile64, true, FILES("skein_file_open")) \
    X(mkstemp, true, FILES("skein_file_store")) \
    X(mkstemp64, true, FILES("skein_file_store")) \
    X(mkstemps, true, FILES("skein_file_store")) \
    X(mkstemps64, true, FILES("skein_file_store")) \
    X(mkostemps, true, FILES("skein_file_store")) \
    X(mkostemps64, true, FILES("skein_file_store")) \
    X(mkostemp, true, FILES("skein_file_store")) \
    X(mkostemp64, true, FILES("skein_file_store")) \
    X(mkdtemp, true, FILES("skein_file_mkdir")) \
    X(shm_open, true, FILES("skein_file_open")) \
    X(mkdir, true, FILES("skein_file_mkdir")) \
    X(mkfifo, true, FILES("a socket")) \
    X(rmdir, true, FILES("skein_file_unlink")) \
    X(remove, true, FILES("skein_file_unlink")) \
    X(unlink, true, FILES("skein_file_unlink")) \
    X(rename, true, FILES("skein_file_rename")) \
    X(link, true, FILES("skein_file_rename")) \
    X(symlink, true, FILES("skein_file_store")) \
    X(symlinkat, true, FILES("skein_file_store")) \
    X(chmod, true, FILES("the mode of skein_file_open")) \
    X(chown, true, FILES("the mode of skein_file_open")) \
    X(utime, true, FILES("skein_file_store")) \
    X(utimes, true, FILES("skein_file_store")) \
    X(truncate, true, FILES("skein_file_truncate")) \
    X(truncate64, true, FILES("skein_file_truncate")) \
    X(chdir, true, "changes the folder of all machines", "use whole paths", SKEIN_SIM_ALLOW_FILES) \
    X(sync, true, FILES("skein_file_sync")) \
    X(socket, true, SOCKETS("skein_socket_connect or skein_socket_listen")) \
    X(socketpair, true, SOCKETS("skein/channel.h")) \
    X(epoll_wait, true, SOCKETS("skein_socket_recv")) \
    X(getaddrinfo, !c || !(((struct addrinfo *)c)->ai_flags & AI_NUMERICHOST), \
      SOCKETS("skein_dns_lookup")) \
    X(gethostbyname, true, SOCKETS("skein_dns_lookup")) \
    X(gethostbyname_r, true, SOCKETS("skein_dns_lookup")) \
    X(gethostbyname2, true, SOCKETS("skein_dns_lookup")) \
    X(gethostbyaddr, true, SOCKETS("skein_dns_lookup")) \
    X(pthread_cond_wait, true, STUCK) \
    X(cnd_wait, true, STUCK) \
    X(thrd_create, true, THREADS) \
    X(timer_create, true, TIMERS) \
    X(timerfd_create, true, TIMERS) \
    X(setitimer, true, TIMERS) \
    X(alarm, (unsigned)a > 0, TIMERS) \
    X(sigwait, true, BLOCKING("skein_signals_next")) \
    X(sigwaitinfo, true, BLOCKING("skein_signals_next")) \
    X(sigsuspend, true, BLOCKING("skein_signals_next")) \
    X(fork, true, PROGRAMS) \
    X(daemon, true, PROGRAMS) \
    X(system, true, PROGRAMS) \
    X(popen, true, PROGRAMS) \
    X(posix_spawn, true, PROGRAMS) \
    X(posix_spawnp, true, PROGRAMS) \
    X(execvpe, true, PROGRAMS) \
    X(execv, true, PROGRAMS) \
    X(execve, true, PROGRAMS) \
    X(execvp, true, PROGRAMS)

/* The first argument of these is a descriptor, or one of Skein's handles. */
#define DESCRIPTOR_ESCAPES(X) \
    X(write, is_file(a), DESCRIPTORS("skein_file_pwrite or skein_socket_send")) \
    X(writev, is_file(a), DESCRIPTORS("skein_file_pwritev")) \
    X(pwrite, is_file(a), FILES("skein_file_pwrite")) \
    X(pwrite64, is_file(a), FILES("skein_file_pwrite")) \
    X(pwritev, is_file(a), FILES("skein_file_pwritev")) \
    X(pwritev64, is_file(a), FILES("skein_file_pwritev")) \
    X(ftruncate, is_file(a), FILES("skein_file_truncate")) \
    X(ftruncate64, is_file(a), FILES("skein_file_truncate")) \
    X(fsync, is_file(a), FILES("skein_file_sync")) \
    X(fdatasync, is_file(a), FILES("skein_file_sync")) \
    X(mkdirat, true, FILES("skein_file_mkdir")) \
    X(unlinkat, true, FILES("skein_file_unlink")) \
    X(renameat, true, FILES("skein_file_rename")) \
    X(renameat2, true, FILES("skein_file_rename")) \
    X(linkat, true, FILES("skein_file_rename")) \
    X(fchmodat, true, FILES("the mode of skein_file_open")) \
    X(utimensat, true, FILES("skein_file_store")) \
    X(connect, true, SOCKETS("skein_socket_connect")) \
    X(accept, true, SOCKETS("skein_socket_accept")) \
    X(accept4, true, SOCKETS("skein_socket_accept")) \
    X(send, true, SOCKETS("skein_socket_send")) \
    X(sendto, true, SOCKETS("skein_socket_send")) \
    X(sendmsg, true, SOCKETS("skein_socket_send")) \
    X(recv, true, SOCKETS("skein_socket_recv")) \
    X(recvfrom, true, SOCKETS("skein_socket_recv")) \
    X(recvmsg, true, SOCKETS("skein_socket_recv")) \
    X(setsockopt, true, SOCKETS("the options of skein/net.h"))

/* These are replaced only in a simulated program, because the original function either depends on
 * who calls it, or is Skein's own. */
#define PROGRAM_ESCAPES(X) \
    X(execl, true, PROGRAMS) \
    X(execlp, true, PROGRAMS) \
    X(dlopen, a != 0, "loads code that all machines would share", "link it to the program", \
      SKEIN_SIM_ALLOW_PROGRAMS) \
    X(skein_backend_open, true, "opens a real backend", "use skein_runtime_run", 0) \
    X(skein_child_open_why, true, "starts a real process", "give it a machine", 0) \
    X(skein_msgt_open, true, "starts a real thread", "use skein_msg_open", 0)
/* clang-format on */

#define DEFINE(name, condition, ...)                       \
    HOOK(word, name, SIM_WORDS)                            \
    {                                                      \
        if (stand_in && (condition))                       \
            sim_call_escape(SIM_CALL(#name, __VA_ARGS__)); \
        return real_##name(a, b, c, d, e, f);              \
    }
ESCAPES(DEFINE)
PROGRAM_ESCAPES(DEFINE)
DEFINE(pthread_create, true, THREADS)

/* Released simulations pass with a permission for these calls, so that turns the failure into a
 * warning. */
static void
escape_by_descriptor(struct sim_call call, word fd)
{
    call.is_futile = sim_is_handle((int)fd);
    if (call.is_futile)
        call.effect = SIM_HANDLE_EFFECT;
    sim_call_escape(&call);
}

#define DEFINE_DESCRIPTOR(name, condition, ...)                     \
    HOOK(word, name, SIM_WORDS)                                     \
    {                                                               \
        if (stand_in && (condition))                                \
            escape_by_descriptor(*SIM_CALL(#name, __VA_ARGS__), a); \
        return real_##name(a, b, c, d, e, f);                       \
    }
DESCRIPTOR_ESCAPES(DEFINE_DESCRIPTOR)

/* Defines the hook of a blocking wait. It tries without blocking, and reports the call if that
 * fails. The code that could end the wait runs on the same thread, so blocking would hang the
 * run. */
#define DEFINE_WAIT(name, type, attempt)         \
    HOOK(int, name, type *object)                \
    {                                            \
        if (!stand_in)                           \
            return real_##name(object);          \
        if (attempt(object) == 0)                \
            return 0;                            \
        sim_call_escape(SIM_CALL(#name, STUCK)); \
        return real_##name(object);              \
    }
DEFINE_WAIT(pthread_mutex_lock, pthread_mutex_t, pthread_mutex_trylock)
DEFINE_WAIT(pthread_rwlock_rdlock, pthread_rwlock_t, pthread_rwlock_tryrdlock)
DEFINE_WAIT(pthread_rwlock_wrlock, pthread_rwlock_t, pthread_rwlock_trywrlock)
DEFINE_WAIT(sem_wait, sem_t, sem_trywait)
DEFINE_WAIT(mtx_lock, mtx_t, mtx_trylock)

/* Whether a futex call would wait without a timeout. That is how std::future, std::atomic and
 * Rust's locks wait for another thread. */
static bool
waits_forever(word address, word operation, word expected, word timeout)
{
    int command = (int)operation & FUTEX_CMD_MASK;
    return (command == FUTEX_WAIT || command == FUTEX_WAIT_BITSET) && !timeout && address &&
           __atomic_load_n((const uint32_t *)address, __ATOMIC_RELAXED) == (uint32_t)expected;
}

/* Another process can end the wait too, because a futex may lie in shared memory. */
#define STUCK_ON_FUTEX \
    "would block all shards", "use skein/sync.h", SKEIN_SIM_ALLOW_THREADS | SKEIN_SIM_ALLOW_PROGRAMS

#define DRAWING(name) \
    sim_call_simulate(SIM_CALL(name " of /dev/urandom", "draws real entropy", "use skein_entropy"))

#define DEFINE_OPEN(name, shown, folder, path, flags)                   \
    HOOK(word, name, SIM_WORDS)                                         \
    {                                                                   \
        struct sim_process *process = NULL;                             \
        SIM_REFUSE_HANDLE(folder, shown, "skein_file_open");            \
        if (stand_in && sim_entropy_is_device((const char *)(path)))    \
            process = DRAWING(shown);                                   \
        else if (stand_in && opens_to_write(path, flags))               \
            sim_call_escape(SIM_CALL(shown, FILES("skein_file_open"))); \
        word fd = real_##name(a, b, c, d, e, f);                        \
        if (process)                                                    \
            sim_entropy_adopt(process, (int)fd);                        \
        return fd;                                                      \
    }
DEFINE_OPEN(open, "open", AT_FDCWD, a, b)
DEFINE_OPEN(open64, "open", AT_FDCWD, a, b)
DEFINE_OPEN(__open_2, "open", AT_FDCWD, a, b)
DEFINE_OPEN(__open64_2, "open", AT_FDCWD, a, b)
DEFINE_OPEN(openat, "openat", a, b, c)
DEFINE_OPEN(openat64, "openat", a, b, c)

#define DEFINE_FOPEN(name)                                                                    \
    HOOK(void *, name, const char *path, const char *mode)                                    \
    {                                                                                         \
        struct sim_process *process = sim_entropy_is_device(path) ? DRAWING("fopen") : NULL;  \
        if (process)                                                                          \
            return sim_entropy_stream(                                                        \
                process, (int)real_open((word)path, O_RDONLY | O_CLOEXEC, 0, 0, 0, 0));       \
        if (stand_in && streams_to_file((word)path, (word)mode))                              \
            sim_call_escape(SIM_CALL("fopen", FILES("skein_file_open or skein_file_store"))); \
        return real_##name(path, mode);                                                       \
    }
DEFINE_FOPEN(fopen)
DEFINE_FOPEN(fopen64)

/* Rust and some C libraries make these system calls by number. */
HOOK(word, syscall, word number, SIM_WORDS)
{
    struct sim_process *process = NULL;
    if (number == SYS_getrandom)
        process =
            sim_call_simulate(SIM_CALL("getrandom", "draws real entropy", "use skein_entropy"));
    if (process) {
        prng_fill(&process->host->entropy, (void *)a, (size_t)b);
        return b;
    }
    if (stand_in && number == SYS_openat && opens_to_write(b, c))
        sim_call_escape(SIM_CALL("openat", FILES("skein_file_open")));
    if (stand_in && (number == SYS_socket || number == SYS_io_uring_setup))
        sim_call_escape(SIM_CALL("syscall", SOCKETS("skein/socket.h")));
    if (stand_in && (number == SYS_clock_gettime || number == SYS_gettimeofday))
        sim_call_escape(SIM_CALL("syscall", "reads the real clock", "use skein_now_ns"));
    if (stand_in && number == SYS_futex && waits_forever(a, b, c, d))
        sim_call_escape(SIM_CALL("futex", STUCK_ON_FUTEX));
    return real_syscall(number, a, b, c, d, e, f);
}

#define USERS_ROW(name, ...) HOOK_ROW(name, USERS),
#define COPIES_ROW(name, ...) HOOK_ROW(name, COPIES),

const struct sim_hook sim_escape_hooks[] = {
    /* A function that returns twice cannot be wrapped, so an allowed vfork becomes a fork. */
    {"vfork", (void *)hook_fork, (void **)&real_fork, SIM_HOOK_COPIES},
    HOOK_ROW(pthread_create, SKEIN),
    HOOK_ROW(pthread_mutex_lock, COPIES),
    HOOK_ROW(pthread_rwlock_rdlock, COPIES),
    HOOK_ROW(pthread_rwlock_wrlock, COPIES),
    HOOK_ROW(sem_wait, COPIES),
    HOOK_ROW(mtx_lock, COPIES),
    HOOK_ROW(open, USERS),
    HOOK_ROW(open64, USERS),
    HOOK_ROW(__open_2, USERS),
    HOOK_ROW(__open64_2, USERS),
    HOOK_ROW(openat, USERS),
    HOOK_ROW(openat64, USERS),
    HOOK_ROW(fopen, USERS),
    HOOK_ROW(fopen64, USERS),
    HOOK_ROW(syscall, USERS),
    ESCAPES(USERS_ROW) DESCRIPTOR_ESCAPES(USERS_ROW) PROGRAM_ESCAPES(COPIES_ROW){NULL}};
