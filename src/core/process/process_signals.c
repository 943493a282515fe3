/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <unistd.h>

#include "base/have.h"
#include "base/mem.h"
#include "core/backend/descriptor.h"
#include "core/sched/internal.h"
#include "core/sched/watchdog.h"
#include "core/stand_in.h"
#include "obs/log.h"
#include "skein/file.h"
#include "skein/process.h"

#if HAVE_SIGNALFD
#include <sys/signalfd.h>
#endif

struct skein_signals {
    uint64_t magic;     /* detects misuse; see base/usage.h */
    int fd;             /* -1 in a simulated program */
    uint64_t simulated; /* in a simulated program, the bit mask of the watched signals */
    sigset_t changed;   /* the signals whose blocking must be restored at close */
#if !HAVE_SIGNALFD
    int write_fd;
    sigset_t handled;
    struct sigaction before[NSIG];
    int fds_before[NSIG];
#endif
};

#if HAVE_SIGNALFD

#define MASK_CHANGE SIG_BLOCK
#define MASK_UNDO SIG_UNBLOCK

static int
source_open(struct skein_signals *signals, const sigset_t *set)
{
    signals->fd = signalfd(-1, set, SFD_CLOEXEC | SFD_NONBLOCK);
    return signals->fd < 0 ? -errno : 0;
}

static bool
source_read(struct skein_signals *signals, struct skein_signal *out_signal)
{
    struct signalfd_siginfo info;
    if (read(signals->fd, &info, sizeof(info)) != (ssize_t)sizeof(info))
        return false;
    *out_signal = (struct skein_signal){
        .number = (int)info.ssi_signo,
        .sender = info.ssi_code <= 0 ? (pid_t)info.ssi_pid : 0,
    };
    return true;
}

static void
source_close(struct skein_signals *signals)
{
    close(signals->fd);
}

#else

/*
 * Without signalfd, a handler writes each signal to a pipe. The watched signals are therefore
 * unblocked instead of blocked, so that the handler can run.
 */
#define MASK_CHANGE SIG_UNBLOCK
#define MASK_UNDO SIG_BLOCK

static _Atomic int write_fds[NSIG];

static void
on_signal(int number, siginfo_t *info, void *machine)
{
    int saved_errno = errno;
    bool from_process = info->si_code <= 0 || info->si_code == SI_USER || info->si_code == SI_QUEUE;
    const struct skein_signal record = {number, from_process ? info->si_pid : 0};
    watchdog_note_signal(number);
    (void)!write(write_fds[number], &record, sizeof(record));
    errno = saved_errno;
}

static int
source_open(struct skein_signals *signals, const sigset_t *set)
{
    struct sigaction action = {.sa_sigaction = on_signal,
                               .sa_flags = SA_SIGINFO | SA_ONSTACK | SA_RESTART};
    int ends[2];
    int rc = descriptor_pipe(ends, true);
    if (rc < 0)
        return rc;
    signals->fd = ends[0];
    signals->write_fd = ends[1];
    signals->handled = *set;
    sigfillset(&action.sa_mask);
    for (int number = 1; number < NSIG; number++)
        if (sigismember(set, number) == 1) {
            signals->fds_before[number] = atomic_exchange(&write_fds[number], ends[1]);
            sigaction(number, &action, &signals->before[number]);
        }
    return 0;
}

static bool
source_read(struct skein_signals *signals, struct skein_signal *out_signal)
{
    return read(signals->fd, out_signal, sizeof(*out_signal)) == (ssize_t)sizeof(*out_signal);
}

static void
source_close(struct skein_signals *signals)
{
    for (int number = 1; number < NSIG; number++)
        if (sigismember(&signals->handled, number) == 1) {
            sigaction(number, &signals->before[number], NULL);
            write_fds[number] = signals->fds_before[number];
        }
    close(signals->write_fd);
    close(signals->fd);
}

#endif

static bool
number_ok(int number)
{
    static const int faults[] = {SIGKILL, SIGSTOP, SIGSEGV, SIGBUS, SIGFPE, SIGILL};
    for (size_t i = 0; i < BASE_COUNT_OF(faults); i++)
        if (number == faults[i])
            return false;
    return number > 0 && number < NSIG;
}

static int
open_simulated(struct skein_signals **out_signals, const int *numbers, size_t count)
{
    struct skein_signals *signals = mem_zalloc(sizeof(*signals));
    OBJECT_OPEN(signals);
    signals->fd = -1;
    for (size_t i = 0; i < count; i++)
        signals->simulated |= STAND_IN_SIGNAL(numbers[i]);
    stand_in->ops->block_signals(signals->simulated, true);
    *out_signals = signals;
    return 0;
}

int
skein_signals_open(struct skein_signals **out_signals, const int *numbers, size_t count)
{
    sigset_t set, before;
    if (!stand_in_has_main() && skein_shard_current() && skein_shard_backend()->ops->virtual_time) {
        obs_log(OBS_INFO, "sim", "signals are not simulated", "fix=\"continue without them\"");
        return -ENOSYS;
    }
    sigemptyset(&set);
    for (size_t i = 0; i < count; i++)
        if (!number_ok(numbers[i]) || sigaddset(&set, numbers[i]) < 0)
            return -SKEIN_EINVALID;
    if (stand_in_has_main())
        return open_simulated(out_signals, numbers, count);
    descriptor_hold_standard();
    struct skein_signals *signals = mem_zalloc(sizeof(*signals));
    OBJECT_OPEN(signals);
    int rc = source_open(signals, &set);
    if (rc < 0) {
        mem_free(signals);
        return rc;
    }
    pthread_sigmask(MASK_CHANGE, &set, &before);
    sigemptyset(&signals->changed);
    for (size_t i = 0; i < count; i++)
        if (sigismember(&before, numbers[i]) != (MASK_CHANGE == SIG_BLOCK))
            sigaddset(&signals->changed, numbers[i]);
    *out_signals = signals;
    return 0;
}

int
skein_signals_next(struct skein_signals *signals, struct skein_signal *out_signal,
                   uint64_t deadline_ns)
{
    OBJECT_CHECK(signals);
    if (signals->fd < 0)
        return stand_in->ops->next_signal(signals->simulated, out_signal, deadline_ns);
    for (;;) {
        if (source_read(signals, out_signal)) {
            skein_shard_current()->stats.signals++;
            watchdog_note_signal(out_signal->number);
            return 0;
        }
        skein_assert(errno == EAGAIN || errno == EINTR);
        int rc = skein_wait_readable(signals->fd, deadline_ns);
        if (rc < 0)
            return rc;
    }
}

void
skein_signals_close(struct skein_signals *signals)
{
    OBJECT_CHECK_OR_NULL(signals);
    if (!signals)
        return;
    if (signals->fd < 0) {
        stand_in->ops->block_signals(signals->simulated, false);
    } else {
        pthread_sigmask(MASK_UNDO, &signals->changed, NULL);
        source_close(signals);
    }
    OBJECT_CLOSE(signals);
    mem_free(signals);
}
