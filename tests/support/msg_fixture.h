/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_MSG_FIXTURE_H
#define TESTS_MSG_FIXTURE_H

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/units.h"
#include "skein/fiber.h"
#include "skein/msg.h"

/* Helpers for tests of messaging sockets, which run in fibers. A failed step ends the process,
 * because the steps after it would only wait for their deadlines. */

#define MUST_BE(expression, expected) \
    msg_test_expect((int64_t)(expression), (int64_t)(expected), #expression, __FILE__, __LINE__)
#define MUST(condition) MUST_BE(!!(condition), 1)
/* Waits until @condition holds. */
#define EVENTUALLY(condition)                                  \
    for (uint64_t until_ns = msg_test_soon(); !(condition);) { \
        if (skein_now_ns() > until_ns)                         \
            MUST(condition);                                   \
        skein_sleep(skein_deadline_in(MS_NS));                 \
    }

static inline void
msg_test_expect(int64_t value, int64_t expected, const char *text, const char *file, int line)
{
    if (value == expected)
        return;
    fprintf(stderr, "%s:%d: %s is %" PRId64 " (%s), not %" PRId64 "\n", file, line, text, value,
            value < 0 ? skein_error_name((int)value) : "no error", expected);
    abort();
}

static inline uint64_t
msg_test_soon(void)
{
    return skein_deadline_in(60000 * MS_NS);
}

/* msg_test_open - open a socket that does not time out or dawdle on a busy machine. */
static inline struct skein_msg_socket *
msg_test_open(enum skein_msg_pattern pattern, const struct skein_msg_options *options)
{
    struct skein_msg_options patient = options ? *options : (struct skein_msg_options){0};
    uint64_t *limits[] = {&patient.timeout_ns, &patient.handshake_ns, &patient.linger_ns};
    for (size_t i = 0; i < 3; i++)
        *limits[i] = *limits[i] ? *limits[i] : 60000 * MS_NS;
    patient.reconnect_ns_min = patient.reconnect_ns_min ? patient.reconnect_ns_min : MS_NS;
    patient.reconnect_ns_max = patient.reconnect_ns_max ? patient.reconnect_ns_max : 20 * MS_NS;
    struct skein_msg_socket *socket = NULL;
    MUST_BE(skein_msg_open(&socket, pattern, &patient, NULL), 0);
    return socket;
}

/* msg_test_listen - **Returns** the URL to connect to. */
static inline const char *
msg_test_listen(struct skein_msg_socket *socket, const char *url,
                const struct skein_msg_endpoint_options *options)
{
    char why[SKEIN_WHY_BYTES_MAX] = "";
    int endpoint = skein_msg_listen(socket, url, options, why);
    if (endpoint < 0)
        fprintf(stderr, "%s\n", why);
    MUST(endpoint >= 0);
    return skein_msg_endpoint_url(socket, endpoint);
}

/* msg_test_dial - open a socket and let it connect to @url. */
static inline struct skein_msg_socket *
msg_test_dial(enum skein_msg_pattern pattern, const struct skein_msg_options *options,
              const char *url, enum skein_msg_dialect dialect)
{
    struct skein_msg_socket *socket = msg_test_open(pattern, options);
    struct skein_msg_endpoint_options endpoint = {.dialect = dialect};
    MUST(skein_msg_connect(socket, url, &endpoint, NULL) >= 0);
    return socket;
}

static inline bool
msg_test_is(struct skein_bytes bytes, const char *text)
{
    return skein_bytes_equal(bytes, skein_bytes_static(text, strlen(text)));
}

static inline struct skein_msg
msg_test_text(const char *text)
{
    return skein_msg_of(text, strlen(text));
}

static inline void
msg_test_send(struct skein_msg_socket *socket, const char *text)
{
    MUST_BE(skein_msg_send(socket, text, strlen(text), msg_test_soon()), 0);
}

static inline struct skein_msg
msg_test_recv(struct skein_msg_socket *socket)
{
    struct skein_msg message;
    int rc = skein_msg_recv(socket, &message, msg_test_soon());
    if (rc < 0)
        fprintf(stderr, "last error: %s\n", skein_msg_last_error(socket));
    MUST_BE(rc, 0);
    return message;
}

/* msg_test_expect_text - the next message has this body. */
static inline void
msg_test_expect_text(struct skein_msg_socket *socket, const char *text)
{
    struct skein_msg message = msg_test_recv(socket);
    if (!msg_test_is(message.body, text))
        fprintf(stderr, "expected \"%s\", got \"%.*s\" with status %d\n", text,
                (int)message.body.count, message.body.data ? (const char *)message.body.data : "",
                message.status);
    MUST(msg_test_is(message.body, text));
    skein_msg_release(&message, 1);
}

/* msg_test_echo - receive one message and reply with it. */
static inline void
msg_test_echo(struct skein_msg_socket *socket)
{
    struct skein_msg message = msg_test_recv(socket);
    MUST_BE(skein_msg_reply(socket, &message, &message, msg_test_soon()), 0);
    skein_msg_release(&message, 1);
}

static inline struct skein_msg_stats
msg_test_stats(struct skein_msg_socket *socket)
{
    struct skein_msg_stats stats;
    skein_msg_stats_read(socket, &stats);
    return stats;
}

static inline uint64_t
msg_test_drops(struct skein_msg_socket *socket, enum skein_msg_drop reason)
{
    return msg_test_stats(socket).traffic.drop_counts[reason];
}

/* msg_test_close - close a socket that has nothing left to deliver. */
static inline void
msg_test_close(struct skein_msg_socket *socket)
{
    MUST_BE(skein_msg_close(socket, msg_test_soon(), NULL), 0);
}

/* msg_test_abort - close a socket without waiting. */
static inline void
msg_test_abort(struct skein_msg_socket *socket)
{
    skein_msg_close(socket, SKEIN_MSG_NOW, NULL);
}

#endif
