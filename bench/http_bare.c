/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The least that an HTTP/1.1 server can do, as a yardstick for bench/run: one epoll loop that
 * answers every empty line with fixed bytes, without parsing anything. With "resp" it stands for a
 * Redis server instead, and answers every asterisk with OK.
 *
 *     bench_http_bare PORT [resp]
 */
#include <arpa/inet.h>
#include <netinet/tcp.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <unistd.h>

#define INPUT_BYTES 16384

static const char response[] =
    "HTTP/1.1 200 OK\r\nDate: Thu, 01 Jan 1970 00:00:00 GMT\r\nContent-Length: 5\r\n"
    "Content-Type: text/plain; charset=utf-8\r\n\r\nhello";

static bool speaks_resp;

static void
answer(int connection)
{
    static char input[INPUT_BYTES], output[INPUT_BYTES / 4 * sizeof(response)];
    ssize_t count = recv(connection, input, sizeof(input), 0);
    char *end = output;
    for (char *at = input;
         speaks_resp && count > 0 && (at = memchr(at, '*', (size_t)(input + count - at))); at++)
        end = mempcpy(end, "+OK\r\n", 5);
    for (ssize_t i = 3; !speaks_resp && i < count; i++)
        if (input[i] == '\n' && input[i - 2] == '\n' && input[i - 3] == '\r')
            end = mempcpy(end, response, sizeof(response) - 1);
    if (count <= 0 || send(connection, output, (size_t)(end - output), MSG_NOSIGNAL) < 0)
        close(connection);
}

static void
watch(int poller, int handle)
{
    struct epoll_event event = {.events = EPOLLIN, .data.fd = handle};
    epoll_ctl(poller, EPOLL_CTL_ADD, handle, &event);
}

int
main(int argc, char **argv)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    int listener = socket(AF_INET, SOCK_STREAM, 0), poller = epoll_create1(0), on = 1;
    address.sin_port = htons(argc >= 2 ? (uint16_t)strtoul(argv[1], NULL, 10) : 0);
    speaks_resp = argc == 3 && strcmp(argv[2], "resp") == 0;
    if (listener < 0 || setsockopt(listener, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on)) < 0 ||
        bind(listener, (struct sockaddr *)&address, sizeof(address)) < 0 ||
        listen(listener, 1024) < 0) {
        perror("bench_http_bare");
        return 1;
    }
    watch(poller, listener);
    for (;;) {
        struct epoll_event events[128];
        for (int i = 0, count = epoll_wait(poller, events, 128, -1); i < count; i++) {
            if (events[i].data.fd == listener)
                watch(poller, accept(listener, NULL, NULL));
            else
                answer(events[i].data.fd);
        }
    }
}
