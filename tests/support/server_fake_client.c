/* SPDX-License-Identifier: Apache-2.0 */
/* The clients of tests/support/server_fake.h. */
#include <stdio.h>
#include <string.h>

#include "base/units.h"
#include "kv/server/conn.h"
#include "skein/error.h"
#include "tests/support/server_fake.h"

uint64_t
fake_soon(void)
{
    return skein_deadline_in(30 * SECOND_NS);
}

int
fake_connect(struct fake *fake)
{
    int handle = skein_socket_connect(&fake->server->ports.addr, fake_soon());
    CHECK(&fake->check, handle >= 0);
    return handle;
}

struct kv_client *
fake_client(struct fake *fake)
{
    struct kv_client *client = NULL;
    CHECK(&fake->check, kv_client_connect(&client, &fake->server->ports.addr, fake_soon()) == 0);
    return client;
}

char *
fake_read_all(int handle, size_t *out_count)
{
    struct wire_writer out = {0};
    for (;;) {
        uint8_t buffer[4096];
        ssize_t n = skein_socket_recv(handle, buffer, sizeof(buffer), fake_soon());
        if (n <= 0)
            break;
        wire_put_raw(&out, buffer, (size_t)n);
    }
    *out_count = out.count;
    wire_put_u8(&out, 0);
    return (char *)out.data;
}

bool
fake_exchange(struct fake *fake, const char *request, const char *wanted)
{
    size_t count;
    int handle = fake_connect(fake);
    bool ok = skein_socket_send(handle, request, strlen(request), fake_soon()) == 0;
    ok = ok && skein_socket_shutdown(handle) == 0;
    char *got = fake_read_all(handle, &count);
    skein_close(handle);
    ok = ok && strcmp(got, wanted) == 0;
    if (!ok)
        fprintf(stderr, "request: %s\nwanted: %s\ngot: %s\n", request, wanted, got);
    mem_free(got);
    return CHECK(&fake->check, ok);
}

bool
fake_answers(int handle, const char *request, const char *ending_part)
{
    char got[4096] = "";
    size_t count = 0;
    ssize_t n = skein_socket_send(handle, request, strlen(request), fake_soon()) == 0;
    while (n > 0 && !(strstr(got, ending_part) && got[count - 1] == '\n'))
        if ((n = skein_socket_recv(handle, got + count, sizeof(got) - 1 - count, fake_soon())) > 0)
            count += (size_t)n;
    if (n <= 0)
        fprintf(stderr, "request: %.80s\nwanted: %s\ngot: %s\n", request, ending_part, got);
    return n > 0;
}

struct kv_conn *
fake_newest_conn(struct fake *fake, int handle)
{
    CHECK(&fake->check, fake_answers(handle, "ping\r\n", "+PONG"));
    return LIST_ENTRY(fake->server->clients.open.prev, struct kv_conn, link);
}

bool
fake_yield_until(bool (*condition)(struct fake *fake), struct fake *fake)
{
    uint64_t deadline_ns = fake_soon();
    while (!condition(fake)) {
        if (skein_now_ns() > deadline_ns || skein_sleep(skein_deadline_in(SECOND_NS / 10000)) < 0)
            return CHECK(&fake->check, !"the condition came true");
    }
    return true;
}
