/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: an HTTP/2 body fills a long link in both directions, and a server with little memory or a
 * slow handler does not invite more than it can hold. */
#include "skein/http.h"
#include "skein/http_client.h"
#include "skein/socket.h"
#include "tests/scenario/fixture/host.h"

#define ROUND_TRIP_NS (100 * MS_NS)
#define BODY_BYTES ((size_t)12 << 20)
#define PIECE_BYTES ((size_t)64 << 10)

static char piece[PIECE_BYTES];
static struct skein_http_server *server;
static struct skein_http_client *client;
static struct skein_scope relay;

/* Takes all that has been sent to the first handle, and passes it to the second after a delay. */
static void
delay_main(void *arg)
{
    const int *handles = arg;
    uint8_t *held = mem_alloc(2 * BODY_BYTES);
    for (ssize_t n; (n = skein_socket_recv(handles[0], held, PIECE_BYTES, SKEIN_NEVER)) > 0;) {
        uint64_t due_ns = skein_deadline_in(ROUND_TRIP_NS / 2);
        size_t count = (size_t)n;
        while ((n = skein_socket_recv(handles[0], held + count, PIECE_BYTES, due_ns)) > 0)
            count += (size_t)n;
        if (skein_socket_send(handles[1], held, count, SKEIN_NEVER) < 0)
            break;
    }
    mem_free(held);
}

/* The long link, for one connection. */
static void
relay_main(void *unused)
{
    const struct skein_addr near = skein_sim_addr(1, 8081), far = skein_sim_addr(1, 8080);
    struct skein_addr peer;
    struct skein_scope back;
    int listener = skein_socket_listen(&near, 1);
    int handles[3] = {skein_socket_accept(listener, &peer, SKEIN_NEVER)};
    handles[1] = skein_socket_connect(&far, SKEIN_NEVER);
    handles[2] = handles[0];
    skein_scope_init(&back);
    EXPECT_IS(skein_spawn(&back, "relay", delay_main, handles + 1, SKEIN_STACK_SMALL), 0);
    delay_main(handles);
    skein_scope_cancel(&back);
    skein_scope_join(&back);
    skein_close(handles[0]);
    skein_close(handles[1]);
    skein_close(listener);
}

static int
write_body(struct skein_http_exchange *x)
{
    int rc = 0;
    for (size_t sent = 0; sent < BODY_BYTES && rc == 0; sent += PIECE_BYTES)
        rc = skein_http_write(x, piece, PIECE_BYTES, SKEIN_NEVER);
    return rc;
}

/* With @pause_at, the reader stops for two seconds after so many bytes. */
static void
read_body(struct skein_http_exchange *x, size_t pause_at)
{
    size_t count = 0;
    ssize_t n;
    while ((n = skein_http_read(x, piece, PIECE_BYTES, SKEIN_NEVER)) > 0) {
        if (count < pause_at && count + (size_t)n >= pause_at)
            sleep_ns(2 * SECOND_NS);
        count += (size_t)n;
    }
    EXPECT(n == 0 && count == BODY_BYTES);
}

static int
handle(struct skein_http_exchange *x, void *pause_at)
{
    read_body(x, *(const size_t *)pause_at);
    return write_body(x);
}

static void
start(uint64_t memory_bytes_max, size_t *pause_at)
{
    struct skein_http_server_options options = SKEIN_HTTP_SERVER_OPTIONS_INIT;
    struct skein_http_client_options client_options = SKEIN_HTTP_CLIENT_OPTIONS_INIT;
    char why[SKEIN_WHY_BYTES_MAX];
    skein_scope_init(&relay);
    EXPECT_IS(skein_spawn(&relay, "relay", relay_main, NULL, SKEIN_STACK_SMALL), 0);
    options.listen = "10.0.0.1:8080";
    options.handler = handle;
    options.arg = pause_at;
    options.body_bytes_max = BODY_BYTES;
    options.memory_bytes_max = memory_bytes_max;
    client_options.protocol = SKEIN_HTTP_2;
    EXPECT_IS(skein_http_server_start(&server, &options, why), 0);
    EXPECT_IS(skein_http_client_open_why(&client, &client_options, NULL), 0);
}

/* Sends a body and receives one. **Returns** the round trips that it took. */
static uint64_t
exchange_and_stop(void)
{
    const struct skein_http_request request = {.method = "PUT", .url = "http://10.0.0.1:8081/"};
    struct skein_http_exchange *x;
    uint64_t begun_ns = skein_now_ns();
    EXPECT_IS(skein_http_begin(client, &request, &x, SKEIN_NEVER), 0);
    EXPECT_IS(write_body(x), 0);
    EXPECT_IS(skein_http_end(x, NULL, 0, SKEIN_NEVER), 0);
    EXPECT_IS(skein_http_await(x, SKEIN_NEVER), 200);
    read_body(x, 0);
    uint64_t round_trips = (skein_now_ns() - begun_ns) / ROUND_TRIP_NS;
    skein_http_close(x);
    skein_http_client_close(client);
    skein_scope_cancel(&relay);
    skein_scope_join(&relay);
    skein_http_server_stop(server, SKEIN_NEVER);
    return round_trips;
}

/* Windows that did not grow would need 96 round trips or more. */
HOST_SCENARIO(long_link)
{
    start(256 << 20, &(size_t){0});
    EXPECT_IN(exchange_and_stop(), 2, 24);
}

/* A grown window would overrun the budget during the pause, and the stream would be reset. */
HOST_SCENARIO(little_memory)
{
    start(2 << 20, &(size_t){BODY_BYTES / 2});
    (void)exchange_and_stop();
}
