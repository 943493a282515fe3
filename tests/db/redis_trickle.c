/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a server whose long reply comes slowly is not taken for silent, even if the shard stalls
 * for longer than silence_ns while only a few of its bytes arrive. */
#include <unistd.h>

#include "skein/file.h"
#include "skein/socket.h"
#include "tests/db/redis.h"

#define VALUE_BYTES 1000000
#define SILENCE_MS 500
#define STALL_COUNT 3

static void
say(int handle, const char *words)
{
    OK(skein_socket_send(handle, words, strlen(words), patient()));
}

static void
await_command(int handle)
{
    char command[64];
    MUST(skein_socket_recv(handle, command, sizeof(command), patient()) > 0);
}

static void
trickle(void *listener)
{
    static char value[VALUE_BYTES];
    int handle = skein_socket_accept(*(int *)listener, NULL, patient());
    await_command(handle);
    say(handle, "+PONG\r\n");
    await_command(handle);
    say(handle, text("$%d\r\n", VALUE_BYTES));
    for (int i = 0; i < STALL_COUNT; i++) {
        pause_ms(1);
        say(handle, "v");
        usleep((SILENCE_MS + 50) * 1000);
        pause_ms(10);
        say(handle, "v");
    }
    OK(skein_socket_send(handle, value, VALUE_BYTES - 2 * STALL_COUNT, patient()));
    say(handle, "\r\n");
    OK(skein_close(handle));
}

void
test_redis_trickle(void)
{
    struct skein_addr addr = {.ip = {[10] = 0xff, [11] = 0xff, [12] = 127, [15] = 1}};
    struct skein_redis_options options = patient_options();
    struct skein_scope scope;
    int listener = skein_socket_listen(&addr, 1);
    OK(skein_socket_local_addr(listener, &addr));
    skein_scope_init(&scope);
    OK(skein_spawn(&scope, "server", trickle, &listener, SKEIN_STACK_SMALL));
    options.silence_ns = SILENCE_MS * MS_NS;
    struct skein_redis *redis = connect_redis(text("redis://127.0.0.1:%u", addr.port), &options);
    OK(DO(redis, "GET", "key"));
    MUST(last.bytes == VALUE_BYTES && redis_stats(redis).connect_count == 1);
    skein_scope_join(&scope);
    skein_redis_close(redis);
    OK(skein_close(listener));
}
