/* SPDX-License-Identifier: Apache-2.0 */
/*
 * skein/msg_thread.h beside libzmq. One thread has the sockets of both ends. It sends as many
 * messages as the queues hold, and then receives them. Both libraries copy each message once.
 *
 *     push SIZE URL [curve]    messages of SIZE bytes; libzmq has CURVE for tls:// and quic://
 *     fan-out SIZE URL         to SIZE subscribers
 *     topics SIZE URL          to one subscriber of SIZE topics
 *     subscribe SIZE URL       new sockets, and SIZE subscriptions; a number is added to the URL
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <zmq.h>

#include "bench/wide/turns.h"
#include "skein/msg_quic.h"
#include "skein/msg_thread.h"
#include "skein/msg_tls.h"

#define BURST_COUNT 500
/* After a larger burst the C library would trim its heap, which slows libzmq several times. */
#define BURST_BYTES 500000
#define FAN_OUT_BURST_COUNT 50
#define TOPIC_BYTES 12
#define PUBLICATION_BYTES 64
#define TIMEOUT_MS 60000

enum role { PUSH, PULL, PUB, SUB };

struct library {
    void *(*open)(enum role role, const char *url);
    void (*subscribe)(void *socket, const char *topic);
    void (*await)(void *publisher, void *subscriber, size_t topic_count);
    void (*send)(void *socket, const char *topic, char *body, size_t bytes);
    void (*receive)(void *socket);
    void (*close)(void *socket);
};

static char public_key[41], secret_key[41];

static bool
listens(enum role role)
{
    return role == PUSH || role == PUB;
}

static bool
has_scheme(const char *url, const char *scheme)
{
    return strncmp(url, scheme, strlen(scheme)) == 0;
}

static void *
ours_open(enum role role, const char *url)
{
    static const int patterns[] = {SKEIN_MSG_PUSH, SKEIN_MSG_PULL, SKEIN_MSG_PUB, SKEIN_MSG_SUB};
    const struct skein_msg_options options = {
        .overflow = role == PUB ? SKEIN_MSG_OVERFLOW_BLOCK : 0, .prefix_topics = role == SUB};
    const struct skein_tls_options server = {.certificate = {"ecdsa.pem", "ecdsa.key"}},
                                   client = {.ca_file = "ecdsa.pem"};
    static struct skein_msg_tls_options tls[2];
    static struct skein_msg_quic_options quic[2];
    struct skein_msg_endpoint_options endpoint = SKEIN_MSG_ENDPOINT_OPTIONS_INIT;
    struct skein_msgt *socket;
    wide_check(skein_msgt_open(&socket, patterns[role], &options, NULL));
    if (has_scheme(url, "tls") || has_scheme(url, "quic")) {
        wide_check(
            skein_msgt_tls_open(socket, &tls[role].tls, listens(role) ? &server : &client, NULL));
        tls[role].server.name = quic[role].server.name = "localhost";
        quic[role].quic.tls = tls[role].tls;
        quic[role].quic.packet_bytes = 1452; /* as on Ethernet */
        endpoint.transport_options = has_scheme(url, "tls") ? (void *)&tls[role] : &quic[role];
    } else if (wide_words[1]) {
        endpoint.dialect = SKEIN_MSG_DIALECT_ZMTP;
        endpoint.zmtp.mechanism = SKEIN_MSG_ZMTP_CURVE;
        endpoint.zmtp.secret_key = secret_key;
        endpoint.zmtp.server_key = listens(role) ? NULL : public_key;
    }
    wide_check(
        (listens(role) ? skein_msgt_listen : skein_msgt_connect)(socket, url, &endpoint, NULL));
    return socket;
}

static void
ours_subscribe(void *socket, const char *topic)
{
    wide_check(skein_msgt_subscribe(socket, topic, TOPIC_BYTES));
}

static void
ours_await(void *publisher, void *subscriber, size_t topic_count)
{
    wide_check(skein_msgt_wait_subscribed(subscriber, TIMEOUT_MS));
}

static void
ours_send(void *socket, const char *topic, char *body, size_t bytes)
{
    struct skein_msg message = skein_msg_of(body, bytes);
    if (topic)
        wide_check(skein_msgt_publish(socket, topic, body, bytes - TOPIC_BYTES, TIMEOUT_MS));
    else
        wide_check(skein_msgt_send(socket, &message, TIMEOUT_MS));
}

static void
ours_receive(void *socket)
{
    struct skein_msg *message;
    wide_check(skein_msgt_recv(socket, &message, TIMEOUT_MS));
    skein_msgt_release(message);
}

static void
ours_close(void *socket)
{
    skein_msgt_close(socket);
}

static void
set_number(void *socket, int name, int value)
{
    wide_require(zmq_setsockopt(socket, name, &value, sizeof value) == 0);
}

static void *
theirs_open(enum role role, const char *url)
{
    static const int types[] = {ZMQ_PUSH, ZMQ_PULL, ZMQ_XPUB, ZMQ_SUB};
    static void *context;
    if (!context)
        zmq_ctx_set(context = zmq_ctx_new(), ZMQ_MAX_SOCKETS, 4096);
    void *socket = zmq_socket(context, types[role]);
    set_number(socket, ZMQ_SNDHWM, 0); /* a limit would drop subscriptions */
    set_number(socket, ZMQ_RCVHWM, 0);
    set_number(socket, ZMQ_LINGER, 0);
    if (role == PUB)
        set_number(socket, ZMQ_XPUB_VERBOSE, 1);
    if (wide_words[1]) {
        zmq_setsockopt(socket, ZMQ_CURVE_SECRETKEY, secret_key, sizeof secret_key);
        zmq_setsockopt(socket, ZMQ_CURVE_PUBLICKEY, public_key, sizeof public_key);
        if (listens(role))
            set_number(socket, ZMQ_CURVE_SERVER, 1);
        else
            zmq_setsockopt(socket, ZMQ_CURVE_SERVERKEY, public_key, sizeof public_key);
    }
    wide_require((listens(role) ? zmq_bind : zmq_connect)(socket, url) == 0);
    return socket;
}

static void
theirs_subscribe(void *socket, const char *topic)
{
    wide_require(zmq_setsockopt(socket, ZMQ_SUBSCRIBE, topic, TOPIC_BYTES) == 0);
}

static void
theirs_send(void *socket, const char *topic, char *body, size_t bytes)
{
    if (topic)
        memcpy(body, topic, TOPIC_BYTES);
    wide_require(zmq_send(socket, body, bytes, 0) >= 0);
}

static void
theirs_receive(void *socket)
{
    zmq_msg_t message;
    zmq_msg_init(&message);
    wide_require(zmq_msg_recv(&message, socket, 0) >= 0);
    zmq_msg_close(&message);
}

static void
theirs_await(void *publisher, void *subscriber, size_t topic_count)
{
    for (size_t i = 0; i < topic_count; i++)
        theirs_receive(publisher);
}

static void
theirs_close(void *socket)
{
    zmq_close(socket);
}

static const struct library ours = {ours_open, ours_subscribe, ours_await,
                                    ours_send, ours_receive,   ours_close};
static const struct library theirs = {theirs_open, theirs_subscribe, theirs_await,
                                      theirs_send, theirs_receive,   theirs_close};

static const char *
topic_of(size_t index)
{
    static char topic[32];
    snprintf(topic, sizeof topic, "quote.%06zu", index);
    return topic;
}

static void *
open_subscriber(const struct library *library, void *publisher, const char *url, size_t topic_count)
{
    void *socket = library->open(SUB, url);
    for (size_t i = 0; i < topic_count; i++)
        library->subscribe(socket, topic_of(i * 997 % topic_count));
    library->await(publisher, socket, topic_count);
    return socket;
}

static void
push(const struct library *library)
{
    wide_require(zmq_curve_keypair(public_key, secret_key) == 0);
    void *sender = library->open(PUSH, wide_words[0]);
    void *receiver = library->open(PULL, wide_words[0]);
    char *body = wide_noise(wide_size);
    size_t count =
        wide_size * BURST_COUNT < BURST_BYTES ? BURST_COUNT : 1 + BURST_BYTES / wide_size;
    while (wide_next(count)) {
        for (size_t i = 0; i < count; i++)
            library->send(sender, NULL, body, wide_size);
        for (size_t i = 0; i < count; i++)
            library->receive(receiver);
    }
}

static void
publish(const struct library *library, size_t subscriber_count, size_t topic_count, size_t count)
{
    void *publisher = library->open(PUB, wide_words[0]);
    void **subscribers = calloc(subscriber_count, sizeof *subscribers);
    char *body = wide_noise(PUBLICATION_BYTES);
    for (size_t i = 0; i < subscriber_count; i++)
        subscribers[i] = open_subscriber(library, publisher, wide_words[0], topic_count);
    while (wide_next(count * subscriber_count)) {
        for (size_t i = 0; i < count; i++)
            library->send(publisher, topic_of((size_t)random() % topic_count), body,
                          PUBLICATION_BYTES);
        for (size_t i = 0; i < count * subscriber_count; i++)
            library->receive(subscribers[i / count]);
    }
}

static void
subscribe(const struct library *library)
{
    for (unsigned round = 0; wide_next(wide_size); round++) {
        char url[128];
        snprintf(url, sizeof url, "%s%u", wide_words[0], round);
        void *publisher = library->open(PUB, url);
        library->close(open_subscriber(library, publisher, url, wide_size));
        library->close(publisher);
    }
}

static void
run(const struct library *library)
{
    if (strcmp(wide_name, "push") == 0)
        push(library);
    else if (strcmp(wide_name, "fan-out") == 0)
        publish(library, wide_size, 1, FAN_OUT_BURST_COUNT);
    else if (strcmp(wide_name, "topics") == 0)
        publish(library, 1, wide_size, BURST_COUNT);
    else
        subscribe(library);
}

static void
run_ours(void)
{
    run(&ours);
}

static void
run_theirs(void)
{
    run(&theirs);
}

const struct wide_case wide_cases[] = {
    {"push", run_ours, run_theirs},
    {"fan-out", run_ours, run_theirs},
    {"topics", run_ours, run_theirs},
    {"subscribe", run_ours, run_theirs},
    {NULL},
};
