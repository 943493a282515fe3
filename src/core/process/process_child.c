/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "base/have.h"
#include "base/mem.h"
#include "base/options.h"
#include "core/backend/descriptor.h"
#include "core/io/await.h"
#include "core/backend/quiet.h"
#include "core/sched/internal.h"
#include "core/why.h"
#include "core/backend/thread.h"
#include "obs/log.h"
#include "skein/file.h"
#include "skein/process.h"

#ifdef __linux__
#include <sys/prctl.h>
#include <sys/syscall.h>
#endif

/* waitid's P_PIDFD, which older headers lack. */
#define WAIT_PIDFD ((idtype_t)3)
/* After this many reads and writes on a child's pipes, the fiber yields to the others. */
#define CALLS_AT_ONCE 16u
/* Without a pidfd, the child's exit is detected by polling at this interval. */
#define REAP_NS UINT64_C(5000000)

struct skein_child {
    uint64_t magic; /* detects misuse; see base/usage.h */
    pid_t pid;
    int pidfd;
    int pipes[3]; /* this process's ends; -1: none */
    uint32_t call_count;
    /* The fibers that wait to write to the child's input, as a list of struct writer. */
    struct skein_list writers;
    bool ended;
    bool status_lost; /* another wait reaped the child, or the kernel did as SIGCHLD is ignored */
    struct skein_child_status status;
};

/*
 * The data that the child needs between fork and exec. The child shares this process's memory until
 * exec.
 */
struct launch {
    const struct skein_child_options *options;
    char *const *argv;
    char *const *envp;
    int fds[3]; /* the child's ends */
    pid_t parent;
    volatile int failure; /* the errno of the step that failed */
};

/* Runs in the child between fork and exec, and so may make only system calls. */
static int
prepare_child(const struct launch *launch)
{
    const struct skein_child_options *options = launch->options;
    struct sigaction fresh = {.sa_handler = SIG_DFL};
    sigset_t none;
    int fds[3];
    for (int number = 1; number < NSIG; number++)
        sigaction(number, &fresh, NULL);
    sigemptyset(&none);
    thread_unpin();
    if (options->group && setpgid(0, 0) < 0)
        return errno;
    if (options->parent_death_signal) {
#ifdef __linux__
        if (prctl(PR_SET_PDEATHSIG, options->parent_death_signal) < 0)
            return errno;
        if (getppid() != launch->parent)
            return ESRCH;
#else
        return EOPNOTSUPP;
#endif
    }
    if (options->directory && chdir(options->directory) < 0)
        return errno;
    /* Duplicate the descriptors above 2 first, so that the dup2 calls below cannot overwrite one
     * that is still needed.
     */
    for (int i = 0; i < 3; i++) {
        fds[i] = fcntl(launch->fds[i], F_DUPFD_CLOEXEC, 3);
        if (fds[i] < 0)
            return errno;
    }
    for (int i = 0; i < 3; i++)
        if (dup2(fds[i], i) < 0)
            return errno;
    sigprocmask(SIG_SETMASK, &none, NULL);
    execve(options->path, launch->argv, launch->envp);
    return errno;
}

#if HAVE_PIDFD
/*
 * Uses vfork, which blocks this thread until the child calls exec. That costs less than copying
 * this process's page tables. The child must never return from this function.
 */
__attribute__((noinline)) static pid_t
launch_child(struct launch *launch)
{
    sigset_t all, before;
    sigfillset(&all);
    /* Block all signals, because our handlers must not run in the child. */
    pthread_sigmask(SIG_SETMASK, &all, &before);
    pid_t pid = vfork();
    if (pid == 0) {
        /*
         * After vfork on Linux, the child may only make system calls, and must end in exec or
         * _exit. This code does so, although the analyzer cannot tell.
         * NOLINTNEXTLINE(clang-analyzer-unix.Vfork) */
        launch->failure = prepare_child(launch);
        _exit(127);
    }
    int failure = errno;
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    if (pid < 0)
        launch->failure = failure;
    return pid;
}

#else
/*
 * On other systems vfork may act like fork and share no memory, so the child reports a failure
 * through a pipe that exec closes.
 */
static pid_t
launch_child(struct launch *launch)
{
    sigset_t all, before;
    int ends[2], failure = -descriptor_pipe(ends, false);
    launch->failure = failure;
    if (failure)
        return -1;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    pid_t pid = fork();
    if (pid == 0) {
        int report = fcntl(ends[1], F_DUPFD_CLOEXEC, 3);
        failure = prepare_child(launch);
        (void)!write(report, &failure, sizeof(failure));
        _exit(127);
    }
    failure = pid < 0 ? errno : 0;
    close(ends[1]);
    if (pid > 0)
        (void)!read(ends[0], &failure, sizeof(failure));
    close(ends[0]);
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    launch->failure = failure;
    return pid;
}
#endif

static void
close_if(int *fd)
{
    if (*fd >= 0)
        close(*fd);
    *fd = -1;
}

/*
 * Sets up one standard stream: stores the child's end in launch->fds, and this process's end in
 * child->pipes. @out_own tells whether this process must close the child's end after the launch.
 */
static int
wire(struct skein_child *child, struct launch *launch, int stream, bool *out_own)
{
    const struct skein_child_options *options = launch->options;
    int both[2];
    *out_own = true;
    switch (options->streams[stream]) {
    case SKEIN_CHILD_NULL:
        launch->fds[stream] = open("/dev/null", O_RDWR | O_CLOEXEC);
        return launch->fds[stream] < 0 ? -errno : 0;
    case SKEIN_CHILD_INHERIT:
        launch->fds[stream] = stream;
        *out_own = false;
        return 0;
    case SKEIN_CHILD_HANDLE:
        launch->fds[stream] = options->handles[stream];
        *out_own = false;
        return 0;
    case SKEIN_CHILD_PIPE:
        if (descriptor_pipe(both, false) < 0)
            return -errno;
#ifdef F_SETNOSIGPIPE /* otherwise macOS would send SIGPIPE to any thread */
        if (stream == SKEIN_CHILD_STDIN)
            (void)fcntl(both[1], F_SETNOSIGPIPE, 1);
#endif
        launch->fds[stream] = both[stream == SKEIN_CHILD_STDIN ? 0 : 1];
        child->pipes[stream] = both[stream == SKEIN_CHILD_STDIN ? 1 : 0];
        return fcntl(child->pipes[stream], F_SETFL, O_NONBLOCK) < 0 ? -errno : 0;
    }
    return -SKEIN_EINVALID;
}

static int
start(struct skein_child *child, struct launch *launch)
{
    bool own[3] = {false, false, false};
    int rc = 0;
    for (int i = 0; i < 3 && rc == 0; i++)
        rc = wire(child, launch, i, &own[i]);
    if (rc == 0) {
        child->pid = launch_child(launch);
        rc = -launch->failure;
        /* A child that failed before or in exec has exited, so reap it. */
        if (rc < 0 && child->pid > 0)
            while (waitpid(child->pid, NULL, 0) < 0 && errno == EINTR)
                ;
    }
#if HAVE_PIDFD
    if (rc == 0) {
        child->pidfd = (int)syscall(SYS_pidfd_open, child->pid, 0);
        if (child->pidfd < 0 && errno == ESRCH) {
            child->ended = child->status_lost = true;
        } else if (child->pidfd < 0) {
            rc = -errno;
            kill(child->pid, SIGKILL);
            while (waitpid(child->pid, NULL, 0) < 0 && errno == EINTR)
                ;
        }
    }
#endif
    for (int i = 0; i < 3; i++)
        if (own[i])
            close_if(&launch->fds[i]);
    return rc;
}

/*
 * Explains a failed launch. The error code alone suggests that the program is missing, so the
 * message names the other possible causes.
 */
static int
explain_failure(const struct skein_child_options *options, int rc,
                char out_why[SKEIN_WHY_BYTES_MAX])
{
    const char *directory = options->directory;
    struct stat status;
    bool is_about_path = rc == -ENOENT || rc == -ENOTDIR || rc == -EACCES;
    if (is_about_path && directory &&
        (stat(directory, &status) < 0 || !S_ISDIR(status.st_mode) || access(directory, X_OK) < 0))
        return why_fail(out_why, rc, "cannot enter the working directory %s to run %s: %s",
                        directory, options->path, skein_error_text(rc));
    if (rc == -ENOENT && !strchr(options->path, '/'))
        return why_fail(out_why, rc,
                        "cannot run %s: %s; PATH is not searched, so give the whole path",
                        options->path, skein_error_text(rc));
    return why_fail(out_why, rc, "cannot run %s: %s", options->path, skein_error_text(rc));
}

int
skein_child_open_why(struct skein_child **out_child, const struct skein_child_options *options,
                     char out_why[SKEIN_WHY_BYTES_MAX])
{
    OPTIONS_CHECK(child_options, options, out_why);
    struct launch launch = {.options = options, .fds = {-1, -1, -1}, .parent = getpid()};
    USAGE_REQUIRE(options->path != NULL, "`options->path` is NULL; it is required, so set it");
    USAGE_REQUIRE(options->argv != NULL && options->argv[0] != NULL,
                  "`argv` is empty; begin it with the name of the program");
    if (skein_shard_backend()->ops->virtual_time) {
        obs_log(OBS_ERROR, "sim", "a child process cannot be simulated",
                "fix=\"run that code in node_main\"");
        return explain_failure(options, -ENOSYS, out_why);
    }
    /* execve does not change its arguments, although they are not declared const. */
    launch.argv = (char *const *)(uintptr_t)options->argv;
    launch.envp = options->envp ? (char *const *)(uintptr_t)options->envp : environ;
    struct skein_child *child = mem_zalloc(sizeof(*child));
    *child = (struct skein_child){.pidfd = -1, .pipes = {-1, -1, -1}};
    OBJECT_OPEN(child);
    list_init(&child->writers);
    int rc = start(child, &launch);
    struct shard_stats *stats = &fiber_self()->shard->stats;
    if (rc < 0) {
        stats->children_failed++;
        for (int i = 0; i < 3; i++)
            close_if(&child->pipes[i]);
        mem_free(child);
        return explain_failure(options, rc, out_why);
    }
    stats->children_started++;
    stats->children_live++;
    *out_child = child;
    return 0;
}

pid_t
skein_child_pid(const struct skein_child *child)
{
    OBJECT_CHECK(child);
    return child->pid;
}

static int
wait_readable(int fd, uint64_t deadline_ns)
{
    struct backend_op op = {.kind = BACKEND_POLL, .handle = fd, .flags = SKEIN_READABLE};
    return (int)await_op(&op, deadline_ns);
}

/*
 * Yields now and then. With a fast child, reads and writes never have to wait, and would starve the
 * other fibers.
 */
static void
let_others_run(struct skein_child *child)
{
    if (++child->call_count % CALLS_AT_ONCE == 0)
        skein_yield();
}

ssize_t
skein_child_read(struct skein_child *child, enum skein_child_stream stream, void *data,
                 size_t count, uint64_t deadline_ns)
{
    OBJECT_CHECK(child);
    USAGE_REQUIRE(
        stream == SKEIN_CHILD_STDOUT || stream == SKEIN_CHILD_STDERR,
        "only the output of a child can be read; pass SKEIN_CHILD_STDOUT or SKEIN_CHILD_STDERR");
    USAGE_REQUIRE(
        child->pipes[stream] >= 0,
        "that stream of the child is not a pipe; open the child with SKEIN_CHILD_PIPE for it");
    if (skein_cancelled())
        return -SKEIN_ECANCELED;
    for (;;) {
        ssize_t n = read(child->pipes[stream], data, count);
        if (n >= 0) {
            let_others_run(child);
            return n;
        }
        if (errno != EAGAIN && errno != EINTR)
            return -errno;
        int rc = wait_readable(child->pipes[stream], deadline_ns);
        if (rc < 0)
            return rc;
    }
}

static ssize_t
write_quietly(int fd, const void *data, size_t count)
{
    struct quiet quiet;
    quiet_begin(&quiet);
    ssize_t n = write(fd, data, count);
    quiet_end(&quiet, n < 0 && errno == EPIPE);
    return n < 0 ? -errno : n;
}

struct writer {
    struct skein_list link;
    struct backend_op op;
};

static int
wait_for_room(struct skein_child *child, uint64_t deadline_ns)
{
    struct writer writer = {.op = {.kind = BACKEND_POLL,
                                   .handle = child->pipes[SKEIN_CHILD_STDIN],
                                   .flags = SKEIN_WRITABLE}};
    list_push_back(&child->writers, &writer.link);
    int rc = (int)await_op(&writer.op, deadline_ns);
    list_remove(&writer.link);
    return child->pipes[SKEIN_CHILD_STDIN] < 0 ? -EPIPE : rc;
}

int
skein_child_write(struct skein_child *child, const void *data, size_t count, uint64_t deadline_ns)
{
    OBJECT_CHECK(child);
    const char *from = data;
    if (skein_cancelled())
        return -SKEIN_ECANCELED;
    while (count > 0) {
        int fd = child->pipes[SKEIN_CHILD_STDIN];
        if (fd < 0)
            return -EPIPE;
        ssize_t n = write_quietly(fd, from, count);
        if (n >= 0) {
            from += n;
            count -= (size_t)n;
            let_others_run(child);
            continue;
        }
        if (n != -EAGAIN && n != -EINTR)
            return (int)n;
        int rc = wait_for_room(child, deadline_ns);
        if (rc < 0)
            return rc;
    }
    return 0;
}

void
skein_child_end_input(struct skein_child *child)
{
    OBJECT_CHECK(child);
    struct skein_backend *backend = skein_shard_backend();
    /* Cancel the writers' polls first, because a backend must not wait for a descriptor that is
     * closed without its knowledge.
     */
    list_for_each (link, &child->writers)
        backend->ops->cancel(backend, &LIST_ENTRY(link, struct writer, link)->op);
    close_if(&child->pipes[SKEIN_CHILD_STDIN]);
}

/* Returns whether the child has ended, and if so collects its exit status. */
static bool
reap(struct skein_child *child)
{
    siginfo_t info = {0};
    if (child->ended)
        return true;
    id_t id = (id_t)(HAVE_PIDFD ? child->pidfd : child->pid);
    if (waitid(HAVE_PIDFD ? WAIT_PIDFD : P_PID, id, &info, WEXITED | WNOHANG) < 0) {
        child->ended = child->status_lost = errno == ECHILD;
        return child->ended;
    }
    if (info.si_pid == 0)
        return false;
    child->ended = true;
    child->status = (struct skein_child_status){
        .exited = info.si_code == CLD_EXITED,
        .code = info.si_status,
        .core_dumped = info.si_code == CLD_DUMPED,
    };
    return true;
}

int
skein_child_wait(struct skein_child *child, struct skein_child_status *out_status,
                 uint64_t deadline_ns)
{
    OBJECT_CHECK(child);
    while (!reap(child)) {
#if HAVE_PIDFD
        int rc = wait_readable(child->pidfd, deadline_ns);
#else
        uint64_t again_ns = skein_deadline_in(REAP_NS);
        int rc = skein_now_ns() < deadline_ns
                     ? skein_sleep(again_ns < deadline_ns ? again_ns : deadline_ns)
                     : -SKEIN_ETIMEDOUT;
#endif
        if (rc < 0)
            return rc;
    }
    if (child->status_lost)
        return -ECHILD;
    if (out_status)
        *out_status = child->status;
    return 0;
}

int
skein_child_kill(struct skein_child *child, int number)
{
    OBJECT_CHECK(child);
    if (child->ended)
        return 0;
#if HAVE_PIDFD
    long rc = syscall(SYS_pidfd_send_signal, child->pidfd, number, NULL, 0);
#else
    /* Signalling by pid is safe, because the pid is not reused until the child is reaped. */
    long rc = kill(child->pid, number);
#endif
    if (rc == 0 || errno == ESRCH)
        return 0;
    return errno == EINVAL ? -SKEIN_EINVALID : -errno;
}

void
skein_child_close(struct skein_child *child)
{
    OBJECT_CHECK_OR_NULL(child);
    if (!child)
        return;
    for (int i = 0; i < 3; i++)
        close_if(&child->pipes[i]);
    skein_shield(true);
    if (!reap(child)) {
        (void)skein_child_kill(child, SIGKILL);
        int rc = skein_child_wait(child, NULL, SKEIN_NEVER);
        skein_assert(rc == 0 || rc == -ECHILD);
    }
    skein_shield(false);
    close_if(&child->pidfd);
    fiber_self()->shard->stats.children_live--;
    OBJECT_CLOSE(child);
    mem_free(child);
}
