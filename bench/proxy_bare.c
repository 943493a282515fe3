/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The least that a proxy can do, as a yardstick for bench/run: one epoll loop that gives each
 * client a connection to the backend, and passes bytes on without parsing anything. With "splice"
 * the responses go through a pipe, and are not copied. It waits for a receiver that has no room.
 *
 *     bench_proxy_bare PORT BACKEND_PORT [splice]
 */
#include <arpa/inet.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <unistd.h>

#define HANDLE_COUNT 1024
#define PIPE_BYTES (1 << 20)

static struct {
    int peer; /* -1: it is closed */
    bool is_spliced;
} sides[HANDLE_COUNT];
static int poller, pipe_ends[2];
static char data[PIPE_BYTES];

static void
require(bool has_worked)
{
    if (!has_worked) {
        perror("bench_proxy_bare");
        exit(1);
    }
}

static bool
copy(int from, int to)
{
    ssize_t count = recv(from, data, sizeof(data), 0);
    return count > 0 && send(to, data, (size_t)count, 0) == count;
}

static bool
splice_through(int from, int to)
{
    ssize_t count = splice(from, NULL, pipe_ends[1], NULL, PIPE_BYTES, SPLICE_F_MOVE);
    if (count <= 0)
        return false;
    if (splice(pipe_ends[0], NULL, to, NULL, (size_t)count, SPLICE_F_MOVE) == count)
        return true;
    (void)!read(pipe_ends[0], data, sizeof(data)); /* all connections share the pipe */
    return false;
}

static void
pass_on(int from)
{
    int to = sides[from].peer;
    if (to >= 0 && (sides[from].is_spliced ? splice_through(from, to) : copy(from, to)))
        return;
    close(from);
    if (to >= 0) {
        sides[to].peer = -1;
        shutdown(to, SHUT_RDWR); /* its own event closes it */
    }
}

static void
watch(int handle, int peer, bool is_spliced)
{
    struct epoll_event event = {.events = EPOLLIN, .data.fd = handle};
    require(handle >= 0 && handle < HANDLE_COUNT &&
            setsockopt(handle, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int)) == 0 &&
            epoll_ctl(poller, EPOLL_CTL_ADD, handle, &event) == 0);
    sides[handle].peer = peer;
    sides[handle].is_spliced = is_spliced;
}

static struct sockaddr_in
loopback(const char *port)
{
    return (struct sockaddr_in){.sin_family = AF_INET,
                                .sin_addr = {htonl(INADDR_LOOPBACK)},
                                .sin_port = htons((uint16_t)strtoul(port, NULL, 10))};
}

int
main(int argc, char **argv)
{
    if (argc < 3) {
        fprintf(stderr, "usage: bench_proxy_bare PORT BACKEND_PORT [splice]\n");
        return 1;
    }
    struct sockaddr_in own = loopback(argv[1]), backend = loopback(argv[2]);
    bool splices = argc > 3 && strcmp(argv[3], "splice") == 0;
    int listener = socket(AF_INET, SOCK_STREAM, 0);
    poller = epoll_create1(0);
    signal(SIGPIPE, SIG_IGN);
    require(listener >= 0 && bind(listener, (struct sockaddr *)&own, sizeof(own)) == 0 &&
            listen(listener, 1024) == 0 && pipe2(pipe_ends, O_NONBLOCK) == 0 &&
            fcntl(pipe_ends[1], F_SETPIPE_SZ, PIPE_BYTES) >= 0);
    watch(listener, -1, false);
    for (;;) {
        struct epoll_event events[128];
        for (int i = 0, count = epoll_wait(poller, events, 128, -1); i < count; i++) {
            if (events[i].data.fd != listener) {
                pass_on(events[i].data.fd);
                continue;
            }
            int client = accept(listener, NULL, NULL), server = socket(AF_INET, SOCK_STREAM, 0);
            require(server >= 0 &&
                    connect(server, (struct sockaddr *)&backend, sizeof(backend)) == 0);
            watch(client, server, false);
            watch(server, client, splices);
        }
    }
}
