/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What passing a stream on costs a proxy: skein_socket_splice beside receive + send through 64 KiB.
 * A client sends a message to a server by way of this process, and waits until the server has sent
 * it back. CPU of this process for each message and way, medians of interleaved runs.
 *
 *     bench_splice [io_uring|epoll|poll]
 */
#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <signal.h>
#include <stdint.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "bench/series.h"
#include "skein/backend.h"
#include "skein/core.h"

#define MESSAGE_BYTES_MAX ((size_t)4 << 20)
#define RUN_BYTES ((size_t)64 << 20)
#define MESSAGE_COUNT_MAX 5000u
#define COPY_BYTES 65536

static char buffers[2][COPY_BYTES];

struct way {
    int from, to;
    bool splice;
    char *buffer;
};

static void
must(int rc)
{
    if (rc >= 0)
        return;
    fprintf(stderr, "splice: %s\n", skein_error_text(rc));
    exit(1);
}

/* ---- the two ends: plain blocking processes ---- */

static int
plain_socket(struct sockaddr_in *out_bound)
{
    socklen_t bytes = sizeof(*out_bound);
    int handle = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    *out_bound =
        (struct sockaddr_in){.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    if (handle < 0 || bind(handle, (struct sockaddr *)out_bound, bytes) < 0 ||
        getsockname(handle, (struct sockaddr *)out_bound, &bytes) < 0)
        must(-EIO);
    return handle;
}

static bool
transfer(int handle, char *data, size_t bytes, bool sends)
{
    for (size_t done = 0; done < bytes;) {
        ssize_t n = sends ? write(handle, data + done, bytes - done)
                          : read(handle, data + done, bytes - done);
        if (n <= 0)
            return false;
        done += (size_t)n;
    }
    return true;
}

static void
set_nodelay(int handle)
{
    int on = 1;
    setsockopt(handle, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on));
}

static _Noreturn void
serve(int listener)
{
    static char data[MESSAGE_BYTES_MAX];
    for (;;) {
        uint64_t bytes;
        int handle = accept(listener, NULL, NULL);
        set_nodelay(handle);
        if (transfer(handle, (char *)&bytes, sizeof(bytes), false))
            while (transfer(handle, data, bytes, false) && transfer(handle, data, bytes, true))
                ;
        close(handle);
    }
}

static _Noreturn void
ask(const struct sockaddr_in *at, uint64_t bytes, size_t count)
{
    static char data[MESSAGE_BYTES_MAX];
    int handle = socket(AF_INET, SOCK_STREAM, 0);
    set_nodelay(handle);
    if (connect(handle, (const struct sockaddr *)at, sizeof(*at)) < 0 ||
        !transfer(handle, (char *)&bytes, sizeof(bytes), true))
        _exit(1);
    for (; count > 0; count--)
        if (!transfer(handle, data, bytes, true) || !transfer(handle, data, bytes, false))
            _exit(1);
    _exit(0);
}

/* ---- the proxy ---- */

static void
pass_on(void *arg)
{
    const struct way *way = arg;
    ssize_t n;
    do {
        if (way->splice) {
            n = skein_socket_splice(way->to, way->from, SIZE_MAX, SKEIN_NEVER);
            continue;
        }
        n = skein_socket_recv(way->from, way->buffer, COPY_BYTES, SKEIN_NEVER);
        if (n > 0)
            must(skein_socket_send(way->to, way->buffer, (size_t)n, SKEIN_NEVER));
    } while (n > 0);
    must(skein_socket_shutdown(way->to));
}

static double
cpu_ns(void)
{
    struct timespec now;
    clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &now);
    return (double)now.tv_sec * 1e9 + (double)now.tv_nsec;
}

struct measurement {
    int listener;
    struct skein_addr server;
    bool splice;
    double cpu_ns;
};

static int
proxy(void *arg)
{
    struct measurement *m = arg;
    int near = skein_socket_accept(m->listener, NULL, SKEIN_NEVER);
    int far = skein_socket_connect(&m->server, SKEIN_NEVER);
    must(near);
    must(far);
    struct way up = {near, far, m->splice, buffers[0]}, down = {far, near, m->splice, buffers[1]};
    struct skein_scope scope;
    skein_scope_init(&scope);
    m->cpu_ns = cpu_ns();
    must(skein_spawn(&scope, "up", pass_on, &up, SKEIN_STACK_SMALL));
    pass_on(&down);
    skein_scope_join(&scope);
    m->cpu_ns = cpu_ns() - m->cpu_ns;
    must(skein_close(near));
    must(skein_close(far));
    return skein_close(m->listener);
}

/* CPU of a message on one way. */
static double
measure(enum skein_backend_kind kind, const struct sockaddr_in *server, size_t bytes, bool splice)
{
    struct skein_backend_options options = {.kind = kind};
    struct skein_backend_choice choice;
    struct skein_shard_options shard_options = {.stacks = skein_stack_pool_open()};
    struct skein_shard *shard;
    struct sockaddr_in at;
    struct measurement m = {.listener = plain_socket(&at), .splice = splice};
    size_t count = RUN_BYTES / bytes < MESSAGE_COUNT_MAX ? RUN_BYTES / bytes : MESSAGE_COUNT_MAX;
    m.server = (struct skein_addr){.ip = {[10] = 0xff, [11] = 0xff, [12] = 127, [15] = 1},
                                   .port = ntohs(server->sin_port)};
    if (listen(m.listener, 1) < 0)
        must(-EIO);
    pid_t client = fork();
    if (client == 0)
        ask(&at, bytes, count);
    must(skein_backend_open(&shard_options.backend, &options, &choice));
    must(skein_shard_open(&shard, &shard_options));
    must(skein_shard_run(shard, proxy, &m));
    skein_shard_close(shard);
    skein_backend_close(shard_options.backend);
    skein_stack_pool_close(shard_options.stacks);
    int status;
    if (waitpid(client, &status, 0) < 0 || status != 0)
        must(-EIO);
    return m.cpu_ns / (double)count / 2;
}

int
main(int argc, char **argv)
{
    static const size_t sizes[] = {64, 4096, 16384, 65536, 262144, MESSAGE_BYTES_MAX};
    enum skein_backend_kind kind = SKEIN_BACKEND_AUTO;
    struct sockaddr_in at;
    if (argc > 2 || (argc == 2 && skein_backend_kind_parse(argv[1], &kind) < 0))
        return fprintf(stderr, "usage: bench_splice [io_uring|epoll|poll]\n"), 64;
    int listener = plain_socket(&at);
    pid_t server = listen(listener, 4) == 0 ? fork() : -1;
    if (server == 0)
        serve(listener);
    printf("%10s %16s %16s %7s\n", "bytes", "recv+send, us", "splice, us", "ratio");
    for (size_t i = 0; i < sizeof(sizes) / sizeof(sizes[0]); i++) {
        struct series copied = {0}, spliced = {0};
        while (copied.count < SERIES_REPEATS) {
            series_add(&copied, measure(kind, &at, sizes[i], false) / 1e3);
            series_add(&spliced, measure(kind, &at, sizes[i], true) / 1e3);
        }
        double a = series_median(&copied), b = series_median(&spliced);
        printf("%10zu %16.2f %16.2f %7.2f\n", sizes[i], a, b, b / a);
    }
    kill(server, SIGTERM);
    return 0;
}
