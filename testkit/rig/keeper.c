/* SPDX-License-Identifier: Apache-2.0 */
/*
 *   test program <-- socket --> supervisor --> service --> its descendants
 *
 * The supervisor is a subreaper, so every orphan below it becomes its child, even one that left the
 * session. A child's id cannot be reused until its parent reaps it, which makes "my children" an
 * exact list of what may be killed. The supervisor sends the service's id and later its status, and
 * cleans up when the socket closes. It is a fork of a program that may have threads, so it neither
 * allocates nor takes locks.
 */
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "testkit/rig/rig.h"
#include "testkit/system.h"

static void
send_number(int socket, int number)
{
    send(socket, &number, sizeof(number), MSG_NOSIGNAL);
}

static bool
enter_namespaces(const struct keeper_plan *plan)
{
    char here[PATH_MAX];
    if (plan->net_namespace >= 0 && setns(plan->net_namespace, CLONE_NEWNET) < 0)
        return false;
    /* Entering a mount namespace resets the working directory. */
    return plan->mount_namespace < 0 ||
           (getcwd(here, sizeof(here)) && setns(plan->mount_namespace, CLONE_NEWNS) == 0 &&
            chdir(here) == 0);
}

static bool
redirect(int output)
{
    int input = open("/dev/null", O_RDONLY | O_CLOEXEC);
    return dup2(input, 0) >= 0 && dup2(output, 1) >= 0 && dup2(output, 2) >= 0;
}

/* A failure goes to @errors, which a successful exec closes. */
static _Noreturn void
become_service(const struct keeper_plan *plan, pid_t supervisor, int errors)
{
    sigset_t none;
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    for (int number = 1; number < NSIG; number++)
        signal(number, SIG_DFL);
    sigemptyset(&none);
    sigprocmask(SIG_SETMASK, &none, NULL);
    /* A foreground service stays in the terminal's process group, so that it can read from it. */
    if (getppid() == supervisor && enter_namespaces(plan) &&
        (plan->output < 0 || (setsid() >= 0 && redirect(plan->output))))
        execvpe(plan->argv[0], plan->argv, plan->env);
    send_number(errors, errno);
    _exit(127);
}

/* Returns the service's id or -errno. */
static pid_t
spawn(const struct keeper_plan *plan)
{
    int ends[2], error = 0;
    pid_t supervisor = getpid();
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) < 0)
        return -errno;
    pid_t pid = fork();
    if (pid == 0)
        become_service(plan, supervisor, ends[1]);
    if (pid < 0)
        return -errno;
    close(ends[1]);
    return recv(ends[0], &error, sizeof(error), 0) > 0 ? -error : pid;
}

static void
kill_if_child(pid_t pid, void *arg)
{
    siginfo_t info;
    if (waitid(P_PID, (id_t)pid, &info, WEXITED | WNOHANG | WNOWAIT | __WALL) == 0)
        kill(pid, SIGKILL);
}

static void
kill_descendants(void)
{
    do
        rig_visit_numbers("/proc", kill_if_child, NULL);
    while (waitpid(-1, NULL, __WALL) > 0);
}

/* Reaps orphans, and returns the status of @service, which stays a zombie, or -1. */
static int
reap_others(pid_t service)
{
    for (;;) {
        siginfo_t info = {0};
        if (waitid(P_ALL, 0, &info, WEXITED | WNOHANG | WNOWAIT) < 0 || info.si_pid == 0)
            return -1;
        if (info.si_pid == service)
            return info.si_status + (info.si_code == CLD_EXITED ? 0 : 128);
        waitpid(info.si_pid, NULL, 0);
    }
}

static void
close_other(pid_t fd, void *kept)
{
    /* Only real descriptors are listed, and the listing's own is the only folder among them. */
    if (fd != *(int *)kept && !(fcntl(fd, F_GETFL) & O_DIRECTORY))
        close(fd);
}

static void
watch(pid_t service, pid_t runner, int socket)
{
    sigset_t children;
    sigemptyset(&children);
    sigaddset(&children, SIGCHLD);
    /* The pidfd covers a program whose other forks hold the socket open. */
    struct pollfd fds[] = {{socket, POLLIN},
                           {(int)syscall(SYS_pidfd_open, runner, 0), POLLIN},
                           {signalfd(-1, &children, SFD_NONBLOCK), POLLIN}};
    while (getppid() == runner && !fds[0].revents && !fds[1].revents) {
        struct signalfd_siginfo info;
        int status = -1;
        if (fds[2].fd >= 0) {
            (void)!read(fds[2].fd, &info, sizeof(info));
            status = reap_others(service);
        }
        if (status >= 0) {
            send_number(socket, status);
            fds[2].fd = -1;
        }
        poll(fds, 3, -1);
    }
}

static _Noreturn void
supervise(const struct keeper_plan *plan, pid_t runner, int socket)
{
    sigset_t all;
    sigfillset(&all);
    sigprocmask(SIG_SETMASK, &all, NULL);
    signal(SIGCHLD, SIG_DFL);
    prctl(PR_SET_NAME, "skein-keeper");
    prctl(PR_SET_CHILD_SUBREAPER, 1);
    pid_t service = spawn(plan);
    setsid(); /* to survive a kill of the program's process group */
    if (syscall(SYS_close_range, 0, socket - 1, 0) < 0 ||
        syscall(SYS_close_range, socket + 1, ~0u, 0) < 0)
        rig_visit_numbers("/proc/self/fd", close_other, &socket);
    send_number(socket, service);
    if (service > 0)
        watch(service, runner, socket);
    kill_descendants();
    _exit(0);
}

int
keeper_start(struct keeper *keeper, const struct keeper_plan *plan)
{
    int ends[2];
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) < 0)
        return -errno;
    pid_t runner = getpid(), supervisor = fork();
    if (supervisor == 0)
        supervise(plan, runner, ends[1]);
    int pid = supervisor < 0 ? -errno : -ECHILD;
    close(ends[1]);
    while (supervisor > 0 && recv(ends[0], &pid, sizeof(pid), 0) < 0 && errno == EINTR)
        ;
    *keeper = (struct keeper){pid, supervisor, ends[0]};
    if (pid < 0)
        keeper_stop(keeper);
    return pid < 0 ? pid : 0;
}

int
keeper_poll(struct keeper *keeper)
{
    int status = 128 + SIGKILL; /* what the service gets if the supervisor dies */
    return recv(keeper->socket, &status, sizeof(status), MSG_DONTWAIT) < 0 ? -1 : status;
}

/* Returns the parent of @pid, or 0 if the process is gone. */
static pid_t
read_process(pid_t pid, char *out_state)
{
    char path[32], line[256] = "";
    snprintf(path, sizeof(path), "/proc/%d/stat", (int)pid);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd >= 0)
        (void)!read(fd, line, sizeof(line) - 1);
    system_close(&fd);
    const char *after_name = strrchr(line, ')');
    if (!after_name || strlen(after_name) < 5)
        return 0;
    *out_state = after_name[2];
    return (pid_t)strtol(after_name + 4, NULL, 10);
}

struct sweep {
    pid_t supervisor;
    int signal;
    bool found_running;
};

static void
signal_if_descendant(pid_t pid, void *arg)
{
    struct sweep *sweep = arg;
    char state = 'X', ignored;
    pid_t ancestor = read_process(pid, &state);
    while (ancestor > 1 && ancestor != sweep->supervisor)
        ancestor = read_process(ancestor, &ignored);
    if (ancestor != sweep->supervisor)
        return;
    sweep->found_running |= !strchr("TtZX", state);
    kill(pid, sweep->signal);
}

/* A process may fork until it has stopped, so SIGSTOP is repeated. One that waits for a disk or for
 * a stopped child stops only afterwards, hence the limit. */
void
keeper_signal_all(const struct keeper *keeper, int signal)
{
    for (int round = 0; round < 20; round++) {
        struct sweep sweep = {keeper->supervisor, signal, false};
        rig_visit_numbers("/proc", signal_if_descendant, &sweep);
        if (signal != SIGSTOP || !sweep.found_running || system_sleep(MS_NS) < 0)
            return;
    }
}

void
keeper_stop(struct keeper *keeper)
{
    shutdown(keeper->socket, SHUT_RDWR);
    system_close(&keeper->socket);
    while (keeper->supervisor > 0 && waitpid(keeper->supervisor, NULL, 0) < 0 && errno == EINTR)
        ;
    keeper->pid = keeper->supervisor = 0;
}
