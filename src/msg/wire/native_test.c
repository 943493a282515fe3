/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: the msg dialect matches stored bytes, of msg-rs and of version 1 of the extensions; a peer
 * that has not agreed never sees an extension; and an idle peer is cheap. */
#include "tests/support/net_fixture.h"

#include <errno.h>
#ifdef __linux__
#include <sys/prctl.h>
#endif
#include <unistd.h>

#include "core/stack/context.h"
#include "tests/support/msg_fixture.h"

#define TCP "tcp://127.0.0.1:0"
#define PING_OFFER "02 00 534b4e31 00000004 50494e47"
/* A HELLO up to its pattern, and the rest of one with a heartbeat of 5 s. */
#define HELLO "04 01 00000000 00000028 01"
#define HELLO_REST \
    "0000 00001388 0102030405060708 1112131415161719 0000000000000000 0000000000000000"
#define ANY_8 "................"
#define ANY_HELLO_REST "00ec ........" ANY_8 ANY_8 "0000000000000000 0000000000000000"

/* Parses hexadecimal digits. A pair of dots is any byte, and clears its place in @out_mask. */
static size_t
parse(const char *text, uint8_t *out_data, uint8_t *out_mask)
{
    size_t count = 0;
    for (; *text; text += *text == ' ' ? 1 : 2) {
        if (*text == ' ')
            continue;
        out_mask[count] = *text == '.' ? 0 : 0xff;
        out_data[count++] = (uint8_t)strtoul((char[]){text[0], text[1], '\0'}, NULL, 16);
    }
    return count;
}

static void
put(struct skein_stream *stream, const char *text)
{
    uint8_t data[256], mask[256];
    size_t count = parse(text, data, mask);
    MUST_BE(skein_stream_write(stream, data, count, msg_test_soon()), 0);
}

static void
expect(struct skein_stream *stream, const char *text)
{
    uint8_t data[256], mask[256], got[256];
    size_t count = parse(text, data, mask);
    MUST_BE(skein_stream_read_all(stream, got, count, msg_test_soon()), 0);
    for (size_t i = 0; i < count; i++) {
        if ((got[i] & mask[i]) != data[i])
            fprintf(stderr, "byte %zu of %s\n", i, text);
        MUST_BE(got[i] & mask[i], data[i]);
    }
}

static struct skein_stream *
connect_raw(const char *url)
{
    struct skein_endpoint endpoint;
    struct skein_stream *stream = NULL;
    char why[128];
    MUST_BE(skein_net_parse(url + strlen("tcp://"), &endpoint, why), 0);
    MUST_BE(skein_stream_connect(&stream, &endpoint, NULL, msg_test_soon()), 0);
    return stream;
}

/* Closes the socket, which must have nothing more to say. */
static void
expect_end(struct skein_stream *stream, struct skein_msg_socket *socket)
{
    uint8_t byte;
    MUST_BE(skein_stream_shutdown(stream, msg_test_soon()), 0);
    msg_test_close(socket);
    MUST_BE(skein_stream_read(stream, &byte, 1, msg_test_soon()), 0);
    skein_stream_close(stream);
}

static int
serves_msg_rs(void *arg)
{
    const struct skein_msg_options eager = {.heartbeat_ns = MS_NS};
    struct skein_msg_socket *rep = msg_test_open(SKEIN_MSG_REP, &eager);
    struct skein_stream *stream = connect_raw(msg_test_listen(rep, TCP, NULL));
    put(stream, "02 00 00000009 00000004 50494e47  02 00 00000001 00000005 68656c6c6f");
    expect(stream, "02 00 00000000 00000004 504f4e47");
    skein_sleep(skein_deadline_in(10 * MS_NS)); /* no heartbeat may be sent or awaited */
    msg_test_echo(rep);
    expect(stream, "02 00 00000001 00000005 68656c6c6f");
    expect_end(stream, rep);

    struct skein_msg_socket *pub = msg_test_open(SKEIN_MSG_PUB, &eager);
    stream = connect_raw(msg_test_listen(pub, TCP, NULL));
    put(stream, "03 00 000d 4d53472e5355422e48454c4c4f 00060a24181e4000 00000000 00000000");
    MUST_BE(skein_msg_wait_subscribers(pub, "HELLO", 5, 1, msg_test_soon()), 0);
    for (int i = 0; i < 2; i++)
        MUST_BE(skein_msg_publish(pub, "HELLO", "WORLD", 5, SKEIN_MSG_NOW), 0);
    expect(stream, "03 00 0005 48454c4c4f" ANY_8 "00000000 00000005 574f524c44");
    expect(stream, "03 00 0005 48454c4c4f" ANY_8 "00000001 00000005 574f524c44");
    put(stream, "03 00 000f 4d53472e554e5355422e48454c4c4f 00060a24181e4000 00000000 00000000");
    EVENTUALLY(skein_msg_wait_subscribers(pub, "HELLO", 5, 1, SKEIN_MSG_NOW) < 0);
    expect_end(stream, pub);
    return 0;
}

static int
dials_msg_rs(void *arg)
{
    struct skein_endpoint local;
    char address[SKEIN_ENDPOINT_TEXT_BYTES], url[SKEIN_MSG_URL_BYTES];
    int listener = skein_net_listen(&net_test_loopback, NULL);
    MUST_BE(skein_net_local(listener, &local), 0);
    snprintf(url, sizeof(url), "tcp://%s", skein_net_format(&local, address));
    const struct skein_msg_options once = {.heartbeat_ns = SKEIN_NEVER,
                                           .reconnect_ns_min = SKEIN_NEVER,
                                           .reconnect_ns_max = SKEIN_NEVER};
    for (unsigned plain = 0; plain < 2; plain++) {
        struct skein_msg_socket *req = msg_test_open(SKEIN_MSG_REQ, &once);
        struct skein_msg_endpoint_options options = {.no_extensions = plain};
        MUST(skein_msg_connect(req, url, &options, NULL) >= 0);
        msg_test_send(req, "hello");
        struct skein_stream *stream =
            skein_stream_from_socket(skein_socket_accept(listener, NULL, msg_test_soon()));
        if (!plain) {
            expect(stream, PING_OFFER);
            put(stream, "02 00 00000000 00000004 504f4e47");
        }
        expect(stream, "02 00 00000001 00000005 68656c6c6f");
        put(stream, "02 00 00000001 00000002 6f6b");
        msg_test_expect_text(req, "ok");
        MUST_BE(msg_test_drops(req, SKEIN_MSG_DROP_LATE), 0);
        expect_end(stream, req);
    }
    skein_close(listener);
    return 0;
}

/* The first error reply is that of an older Skein, which sends no code. */
static int
reads_error_codes(void *arg)
{
    struct skein_endpoint local;
    char address[SKEIN_ENDPOINT_TEXT_BYTES], url[SKEIN_MSG_URL_BYTES];
    int listener = skein_net_listen(&net_test_loopback, NULL);
    MUST_BE(skein_net_local(listener, &local), 0);
    snprintf(url, sizeof(url), "tcp://%s", skein_net_format(&local, address));
    struct skein_msg_socket *req = msg_test_open(SKEIN_MSG_REQ, NULL);
    MUST(skein_msg_connect(req, url, NULL, NULL) >= 0);
    msg_test_send(req, "a");
    msg_test_send(req, "b");
    struct skein_stream *stream =
        skein_stream_from_socket(skein_socket_accept(listener, NULL, msg_test_soon()));
    expect(stream, PING_OFFER "02 00 00000001 00000001 61 02 00 00000002 00000001 62");
    put(stream, HELLO "01" HELLO_REST "02 40 00000001 00000002 6e6f");
    put(stream, "04 08 0000100f 00000000 02 40 00000002 00000002 6e6f");
    for (int i = 0; i < 2; i++) {
        struct skein_msg reply = msg_test_recv(req);
        MUST(reply.status == -EREMOTEIO && msg_test_is(reply.body, "no"));
        MUST_BE(skein_msg_error(&reply), i == 0 ? -EREMOTEIO : -SKEIN_ENOLEADER);
        skein_msg_release(&reply, 1);
    }
    skein_stream_close(stream);
    msg_test_abort(req);
    skein_close(listener);
    return 0;
}

static int
speaks_version_1(void *arg)
{
    struct skein_msg_socket *rep =
        msg_test_open(SKEIN_MSG_REP, &(struct skein_msg_options){.heartbeat_ns = SKEIN_NEVER});
    struct skein_stream *stream = connect_raw(msg_test_listen(rep, TCP, NULL));
    put(stream, PING_OFFER);
    expect(stream, HELLO "01" ANY_HELLO_REST);
    put(stream, HELLO "00 0000 ffffffff 0102030405060708 1112131415161719"
                      "0000000000000000 0000000000000000");
    put(stream, "04 63 00000000 00000001 ff"); /* a later type of control frame */
    put(stream, "02 80 00000007 0000000b 00000001 61 00000002 6263");
    struct skein_msg request = msg_test_recv(rep), reply = msg_test_text("no");
    MUST(msg_test_is(request.body, "a") && request.part_count == 1 &&
         msg_test_is(request.parts[0], "bc"));
    reply.status = -EINVAL;
    MUST_BE(skein_msg_reply(rep, &request, &reply, SKEIN_MSG_NOW), 0);
    skein_msg_release(&request, 1);
    expect(stream, "04 08 00000016 00000000"); /* its code, which an older peer skips */
    expect(stream, "02 40 00000007 00000002 6e6f");
    put(stream, "04 02 00000001 00000014 0000000000000001 00000000 00000000 00000000");
    expect(stream, "04 02 00000000 00000014 0000000000000001 00000000 00000000 00000000");
    put(stream, "04 02 00000000 00000014 0000000000000002 00000000 00000000 00000000");
    EVENTUALLY(msg_test_stats(rep).protocol_error_count == 1); /* only one was sent */
    skein_stream_close(stream);
    msg_test_close(rep);
    return 0;
}

static int
notices_a_silent_peer(void *arg)
{
    struct skein_msg_socket *pull =
        msg_test_open(SKEIN_MSG_PULL, &(struct skein_msg_options){.heartbeat_ns = 9 * MS_NS});
    struct skein_stream *stream = connect_raw(msg_test_listen(pull, TCP, NULL));
    put(stream, HELLO "04" HELLO_REST);
    expect(stream, HELLO "05" ANY_HELLO_REST);
    expect(stream, "04 02 00000000 00000014 0000000000000000 00000000 00000000 00000000");
    EVENTUALLY(msg_test_stats(pull).heartbeat_failure_count == 1);
    EVENTUALLY(strstr(skein_msg_last_error(pull), "heartbeats"));
    skein_stream_close(stream);
    msg_test_close(pull);
    return 0;
}

#if defined(CONTEXT_ASAN) || defined(__SANITIZE_THREAD__)
#define IDLE_BYTES_MAX SIZE_MAX /* the sanitizer's own memory would be counted */
#else
#define IDLE_BYTES_MAX 16384
#endif
#define IDLE_COUNT 450 /* both ends fit the usual limit of 1,024 descriptors */

static size_t
resident_bytes(void)
{
    char text[128] = "", *second = text;
    FILE *file = fopen("/proc/self/statm", "r");
    MUST(file && fgets(text, sizeof(text), file));
    fclose(file);
    strtoul(text, &second, 10);
    return strtoul(second, NULL, 10) * (size_t)sysconf(_SC_PAGESIZE);
}

/* Each peer has had a request answered. The first ones warm up what all of them share. */
static int
idle_peers_are_small(void *arg)
{
    static struct skein_stream *streams[IDLE_COUNT];
    struct skein_msg_socket *rep = msg_test_open(SKEIN_MSG_REP, NULL);
    const char *url = msg_test_listen(rep, TCP, NULL);
    size_t before_bytes = 0, warm_count = 100;
    for (size_t i = 0; i < IDLE_COUNT; i++) {
        if (i == warm_count)
            before_bytes = resident_bytes();
        streams[i] = connect_raw(url);
        put(streams[i], "02 00 00000001 00000001 78");
        msg_test_echo(rep);
        expect(streams[i], "02 00 00000001 00000001 78");
    }
    size_t each_bytes = (resident_bytes() - before_bytes) / (IDLE_COUNT - warm_count);
    printf("an idle peer takes %zu bytes\n", each_bytes);
    MUST(sysconf(_SC_PAGESIZE) > 4096 || each_bytes <= IDLE_BYTES_MAX);
    for (size_t i = 0; i < IDLE_COUNT; i++)
        skein_stream_close(streams[i]);
    msg_test_close(rep);
    return 0;
}

static void
run_cases(void **state)
{
#ifdef __linux__
    prctl(PR_SET_THP_DISABLE, 1, 0, 0, 0); /* a huge page would blur the resident size */
#endif
    if (access("/proc/self/statm", R_OK) == 0)
        net_test_run(idle_peers_are_small);
    net_test_run(serves_msg_rs);
    net_test_run(dials_msg_rs);
    net_test_run(reads_error_codes);
    net_test_run(speaks_version_1);
    net_test_run(notices_a_silent_peer);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(run_cases)};
    return cmocka_run_group_tests_name("msg dialect", tests, NULL, NULL);
}
