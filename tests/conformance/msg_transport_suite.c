/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/conformance/msg_transport_suite.h"

#include <errno.h>

#include "base/assert.h"
#include "skein/dns.h"
#include "skein/file.h"
#include "tests/conformance/stream_suite.h"
#include "tests/support/msg_fixture.h"

#define BULK_COUNT 40
#define BULK_BYTES 50000
#define LIMIT_BYTES ((size_t)100000)

static struct skein_msg_endpoint_options
listening(const struct msg_transport_subject *subject)
{
    return (struct skein_msg_endpoint_options){.transport = subject->transport,
                                               .transport_options = subject->listen_options};
}

static void
connect_to(const struct msg_transport_subject *subject, struct skein_msg_socket *socket,
           const char *url, enum skein_msg_dialect dialect)
{
    struct skein_msg_endpoint_options options = {.dialect = dialect,
                                                 .transport = subject->transport,
                                                 .transport_options = subject->connect_options};
    MUST(skein_msg_connect(socket, url, &options, NULL) >= 0);
}

static struct skein_msg_socket *
dial(const struct msg_transport_subject *subject, enum skein_msg_pattern pattern, const char *url,
     enum skein_msg_dialect dialect)
{
    struct skein_msg_socket *socket = msg_test_open(pattern, NULL);
    connect_to(subject, socket, url, dialect);
    return socket;
}

static enum skein_msg_dialect
first_dialect(const struct msg_transport_subject *subject)
{
    return subject->dialect_mask ? __builtin_ctz(subject->dialect_mask) : SKEIN_MSG_DIALECT_MSG;
}

static void
refuses_bad_addresses(const struct msg_transport_subject *subject)
{
    struct skein_msg_socket *socket = msg_test_open(SKEIN_MSG_PULL, NULL);
    struct skein_msg_endpoint_options options = listening(subject);
    char why[SKEIN_WHY_BYTES_MAX] = "";
    MUST_BE(skein_msg_listen(socket, subject->bad_url, &options, why), -SKEIN_EINVALID);
    MUST(strstr(why, subject->bad_url));
    options.transport_options = subject->connect_options;
    MUST_BE(skein_msg_connect(socket, subject->bad_url, &options, NULL), -SKEIN_EINVALID);
    options = listening(subject);
    const char *url = msg_test_listen(socket, subject->url, &options);
    MUST_BE(skein_msg_listen(socket, url, &options, NULL), -EADDRINUSE);
    msg_test_close(socket);
}

static void
serves_all_dialects_at_once(const struct msg_transport_subject *subject)
{
    struct skein_msg_socket *server = msg_test_open(SKEIN_MSG_REP, NULL);
    struct skein_msg_socket *clients[SKEIN_MSG_DIALECT_COUNT] = {0};
    struct skein_msg_endpoint_options options = listening(subject);
    const char *url = msg_test_listen(server, subject->url, &options);
    for (unsigned i = 0; i < SKEIN_MSG_DIALECT_COUNT; i++) {
        if (subject->dialect_mask && !(subject->dialect_mask & 1u << i))
            continue;
        clients[i] = dial(subject, SKEIN_MSG_REQ, url, i);
        msg_test_send(clients[i], skein_msg_dialect_name(i));
        struct skein_msg request = msg_test_recv(server);
        MUST_BE(request.identity->kind, subject->identity);
        MUST_BE(skein_msg_reply(server, &request, &request, msg_test_soon()), 0);
        skein_msg_release(&request, 1);
    }
    for (unsigned i = 0; i < SKEIN_MSG_DIALECT_COUNT; i++) {
        if (clients[i])
            msg_test_expect_text(clients[i], skein_msg_dialect_name(i));
        msg_test_close(clients[i]);
    }
    msg_test_close(server);
}

static void
send_bulk(void *arg)
{
    static uint8_t data[BULK_BYTES];
    for (unsigned i = 0; i < BULK_COUNT; i++) {
        memset(data, (int)i, sizeof(data));
        MUST_BE(skein_msg_send(arg, data, sizeof(data) - i, msg_test_soon()), 0);
    }
    msg_test_close(arg);
}

static void
closing_delivers_everything(const struct msg_transport_subject *subject)
{
    struct skein_msg_socket *pull =
        msg_test_open(SKEIN_MSG_PULL, &(struct skein_msg_options){.peer_recv_bytes_max = 1});
    struct skein_msg_endpoint_options options = listening(subject);
    const char *url = msg_test_listen(pull, subject->url, &options);
    struct skein_scope scope;
    skein_scope_init(&scope);
    MUST_BE(skein_spawn(&scope, "bulk", send_bulk,
                        dial(subject, SKEIN_MSG_PUSH, url, first_dialect(subject)),
                        SKEIN_STACK_LARGE),
            0);
    for (unsigned i = 0; i < BULK_COUNT; i++) {
        struct skein_msg message = msg_test_recv(pull);
        MUST_BE(message.body.count, BULK_BYTES - i);
        MUST(message.body.data[0] == i && message.body.data[BULK_BYTES - i - 1] == i);
        skein_msg_release(&message, 1);
    }
    skein_scope_join(&scope);
    EVENTUALLY(msg_test_stats(pull).peer_count == 0);
    msg_test_close(pull);
}

static void
reconnects_to_the_same_address(const struct msg_transport_subject *subject)
{
    struct skein_msg_socket *pull = msg_test_open(SKEIN_MSG_PULL, NULL);
    struct skein_msg_endpoint_options options = listening(subject);
    char url[SKEIN_MSG_URL_BYTES];
    snprintf(url, sizeof(url), "%s", msg_test_listen(pull, subject->url, &options));
    struct skein_msg_socket *push = dial(subject, SKEIN_MSG_PUSH, url, first_dialect(subject));
    msg_test_send(push, "before");
    msg_test_expect_text(pull, "before");
    MUST_BE(skein_msg_endpoint_close(pull, 0), 0);
    MUST(!skein_msg_endpoint_url(pull, 0));
    EVENTUALLY(msg_test_stats(push).peer_count == 0);
    /* Another program may briefly get the port for a connection of its own. */
    EVENTUALLY(skein_msg_listen(pull, url, &options, NULL) >= 0);
    msg_test_send(push, "after");
    msg_test_expect_text(pull, "after");
    MUST_BE(msg_test_stats(push).reconnect_count, 1);
    msg_test_close(push);
    msg_test_close(pull);
}

/* **Returns** how many messages neither arrived nor were counted, after the receiver has ended its
 * connection with a backlog. */
static uint64_t
count_silent_losses(const struct msg_transport_subject *subject, enum skein_msg_dialect dialect,
                    uint64_t count)
{
    static const uint8_t data[1000];
    struct skein_msg_socket *pull =
        msg_test_open(SKEIN_MSG_PULL, &(struct skein_msg_options){.peer_recv_bytes_max = 1});
    struct skein_msg_endpoint_options options = listening(subject);
    struct skein_msg_socket *push =
        dial(subject, SKEIN_MSG_PUSH, msg_test_listen(pull, subject->url, &options), dialect);
    for (uint64_t i = 0; i < count; i++)
        MUST_BE(skein_msg_send(push, data, sizeof(data), msg_test_soon()), 0);
    EVENTUALLY(msg_test_stats(pull).traffic.received_count > 0);
    struct skein_msg_close_report report;
    skein_msg_close(pull, SKEIN_MSG_NOW, &report);
    uint64_t lost_count = count - report.unread_count;
    EVENTUALLY(msg_test_stats(push).dial_failure_count + msg_test_stats(push).unconfirmed_count >
               0);
    skein_msg_close(push, SKEIN_MSG_NOW, &report);
    uint64_t known_count = report.unsent_count + report.stats.unconfirmed_count;
    return lost_count > known_count ? lost_count - known_count : 0;
}

/* **Returns** whether the sender doubts the messages behind one that the receiver has refused. */
static bool
doubts_messages_after_a_refusal(const struct msg_transport_subject *subject,
                                enum skein_msg_dialect dialect)
{
    static const uint8_t data[200];
    struct skein_msg_socket *pull =
        msg_test_open(SKEIN_MSG_PULL, &(struct skein_msg_options){.message_bytes_max = 100});
    struct skein_msg_endpoint_options options = listening(subject);
    const char *url = msg_test_listen(pull, subject->url, &options);
    struct skein_msg_socket *push = dial(subject, SKEIN_MSG_PUSH, url, dialect);
    const struct skein_msg batch[] = {skein_msg_of(data, sizeof(data)), skein_msg_of(data, 1)};
    MUST_BE(skein_msg_send_batch(push, batch, 2, msg_test_soon()), 2);
    EVENTUALLY(msg_test_stats(push).reconnect_count > 0);
    struct skein_msg_close_report report;
    skein_msg_close(push, SKEIN_MSG_NOW, &report);
    msg_test_abort(pull);
    return report.stats.unconfirmed_count + report.stats.traffic.drop_counts[SKEIN_MSG_DROP_LOST] >
           0;
}

static void
unread_messages_are_unconfirmed(const struct msg_transport_subject *subject)
{
    /* The receiver reads the shorter backlogs ahead, so its kernel has no unread input. */
    static const uint64_t counts[] = {3, 30, 1000};
    for (unsigned dialect = 0; dialect < SKEIN_MSG_DIALECT_COUNT; dialect++) {
        if (subject->dialect_mask && !(subject->dialect_mask & 1u << dialect))
            continue;
        /* The sender waits 250 ms for the reset, which a stall of this process can outlast. */
        for (size_t i = 0; i < BASE_COUNT_OF(counts); i++)
            for (unsigned tries = 1; count_silent_losses(subject, dialect, counts[i]) > 0; tries++)
                MUST(tries < 3);
        for (unsigned tries = 1; !doubts_messages_after_a_refusal(subject, dialect); tries++)
            MUST(tries < 3);
    }
}

/* ---- host names ---- */

#define LOOPBACK(last)                                 \
    {                                                  \
        .ip = { [10] = 0xff, 0xff, 127, 0, 0, (last) } \
    }

static const struct skein_dns_entry names[] = {
    {"all.test", {.ip = {[15] = 1}}}, {"all.test", LOOPBACK(2)},        {"all.test", LOOPBACK(2)},
    {"all.test", LOOPBACK(1)},        {"six.test", {.ip = {[15] = 1}}}, {"two.test", LOOPBACK(2)},
    {"one.test", LOOPBACK(1)}};

static void
reaches(const struct msg_transport_subject *subject, struct skein_dns *dns, const char *listens_at,
        const char *dials)
{
    struct skein_msg_options resolving = {.dns = dns};
    struct skein_msg_socket *pull = msg_test_open(SKEIN_MSG_PULL, &resolving);
    struct skein_msg_socket *push = msg_test_open(SKEIN_MSG_PUSH, &resolving);
    struct skein_msg_endpoint_options options = listening(subject);
    int scheme_bytes = (int)strcspn(subject->url, ":");
    char url[SKEIN_MSG_URL_BYTES];
    snprintf(url, sizeof(url), "%.*s://%s:0", scheme_bytes, subject->url, listens_at);
    const char *port = strrchr(msg_test_listen(pull, url, &options), ':');
    snprintf(url, sizeof(url), "%.*s://%s%s", scheme_bytes, subject->url, dials, port);
    options.transport_options = subject->connect_options;
    options.dialect = first_dialect(subject);
    MUST(skein_msg_connect(push, url, &options, NULL) >= 0);
    msg_test_send(push, dials);
    msg_test_expect_text(pull, dials);
    msg_test_close(push);
    msg_test_close(pull);
}

static void
uses_every_address_of_a_name(const struct msg_transport_subject *subject)
{
    struct skein_dns_options options = SKEIN_DNS_OPTIONS_INIT;
    struct skein_dns *dns = NULL;
    options.resolv_conf_path = options.hosts_path = NULL; /* so there is no server to ask */
    options.entries = names;
    options.entry_count = BASE_COUNT_OF(names);
    MUST_BE(skein_dns_open_why(&dns, &options, NULL), 0);
    reaches(subject, dns, "one.test", "all.test");
    reaches(subject, dns, "all.test", "one.test");
    reaches(subject, dns, "all.test", "two.test");
    int ipv6 = skein_net_listen(&(struct skein_endpoint){.addr = names[0].addr}, NULL);
    if (ipv6 >= 0) {
        skein_close(ipv6);
        reaches(subject, dns, "all.test", "six.test");
        reaches(subject, dns, "localhost", "six.test");
        reaches(subject, dns, "six.test", "localhost");
    }
    skein_dns_close(dns);
}

/* ---- the limits of the manual ---- */

static bool
says(struct skein_msg_socket *socket, const char *text)
{
    return strstr(skein_msg_last_error(socket), text) != NULL;
}

static void
takes_exactly_its_peers(const struct msg_transport_subject *subject, enum skein_msg_dialect dialect)
{
    struct skein_msg_socket *pull =
        msg_test_open(SKEIN_MSG_PULL, &(struct skein_msg_options){.peer_count_max = 2});
    struct skein_msg_endpoint_options options = listening(subject);
    const char *url = msg_test_listen(pull, subject->url, &options);
    struct skein_msg_socket *pushers[3];
    for (size_t i = 0; i < 2; i++) {
        pushers[i] = dial(subject, SKEIN_MSG_PUSH, url, dialect);
        MUST_BE(skein_msg_wait_peers(pull, i + 1, msg_test_soon()), 0);
    }
    pushers[2] = dial(subject, SKEIN_MSG_PUSH, url, dialect);
    EVENTUALLY(msg_test_stats(pull).refused_count > 0 && says(pull, "peer_count_max is 2"));
    if (dialect == SKEIN_MSG_DIALECT_MSG)
        EVENTUALLY(says(pushers[2], "peer_count_max is 2"));
    MUST_BE(msg_test_stats(pull).peer_count, 2);
    msg_test_abort(pushers[0]);
    msg_test_send(pushers[2], "there is room now");
    msg_test_expect_text(pull, "there is room now");
    msg_test_abort(pushers[1]);
    msg_test_abort(pushers[2]);
    msg_test_abort(pull);
}

/* The body, the topic and the number of parts are all at their limits in one publication. */
static void
carries_the_largest_message(const struct msg_transport_subject *subject,
                            enum skein_msg_dialect dialect)
{
    static char text[LIMIT_BYTES];
    static struct skein_bytes parts[SKEIN_MSG_PART_COUNT_MAX];
    memset(text, 't', sizeof(text));
    struct skein_msg_options limited = {.message_bytes_max = LIMIT_BYTES};
    struct skein_msg_socket *subscriber = msg_test_open(SKEIN_MSG_SUB, &limited);
    struct skein_msg_socket *publisher = msg_test_open(SKEIN_MSG_PUB, &limited);
    struct skein_msg_endpoint_options options = listening(subject);
    MUST_BE(skein_msg_subscribe(subscriber, "", 0), 0);
    connect_to(subject, publisher, msg_test_listen(subscriber, subject->url, &options), dialect);
    struct skein_msg message = skein_msg_of(text, LIMIT_BYTES);
    message.topic = skein_bytes_static(text, SKEIN_MSG_TOPIC_BYTES_MAX);
    message.parts = parts;
    message.part_count = SKEIN_MSG_PART_COUNT_MAX - 1;
    MUST_BE(skein_msg_wait_subscribers(publisher, "t", 1, 1, msg_test_soon()), 0);
    struct skein_msg beyond[3] = {message, message, message};
    beyond[0].body.count++;
    beyond[1].topic.count++;
    beyond[2].part_count++;
    for (size_t i = 0; i < BASE_COUNT_OF(beyond); i++)
        MUST_BE(skein_msg_send_batch(publisher, &beyond[i], 1, msg_test_soon()), -SKEIN_ETOOBIG);
    /* The other protocols do not set a topic apart, so there it counts as a part of the message. */
    if (dialect != SKEIN_MSG_DIALECT_MSG) {
        message.body.count -= message.topic.count;
        message.part_count--;
    }
    MUST_BE(skein_msg_send_batch(publisher, &message, 1, msg_test_soon()), 1);
    struct skein_msg received = msg_test_recv(subscriber);
    MUST_BE(received.body.count + received.topic.count, message.body.count + message.topic.count);
    MUST_BE(received.part_count, dialect == SKEIN_MSG_DIALECT_SP ? 0 : message.part_count);
    skein_msg_release(&received, 1);
    msg_test_abort(publisher);
    msg_test_abort(subscriber);
}

static void
refuses_a_larger_message(const struct msg_transport_subject *subject,
                         enum skein_msg_dialect dialect, size_t bytes)
{
    static char body[4 * LIMIT_BYTES];
    struct skein_msg_socket *pull = msg_test_open(
        SKEIN_MSG_PULL, &(struct skein_msg_options){.message_bytes_max = LIMIT_BYTES});
    struct skein_msg_endpoint_options options = listening(subject);
    struct skein_msg_socket *push =
        dial(subject, SKEIN_MSG_PUSH, msg_test_listen(pull, subject->url, &options), dialect);
    MUST_BE(skein_msg_send(push, body, bytes, msg_test_soon()), 0);
    EVENTUALLY(says(pull, "message_bytes_max is 100000"));
    MUST_BE(msg_test_drops(pull, SKEIN_MSG_DROP_TOO_BIG), 1);
    MUST_BE(msg_test_stats(pull).traffic.received_count, 0);
    msg_test_abort(push);
    msg_test_abort(pull);
}

static void
refuses_a_further_subscription(const struct msg_transport_subject *subject)
{
    struct skein_msg_socket *publisher = msg_test_open(SKEIN_MSG_PUB, NULL);
    struct skein_msg_endpoint_options options = listening(subject);
    MUST_BE(skein_msg_set(publisher, SKEIN_MSG_SUBSCRIPTION_COUNT_MAX, 1, NULL), 0);
    struct skein_msg_socket *subscriber =
        dial(subject, SKEIN_MSG_SUB, msg_test_listen(publisher, subject->url, &options),
             SKEIN_MSG_DIALECT_MSG);
    MUST_BE(skein_msg_subscribe(subscriber, "a", 1), 0);
    MUST_BE(skein_msg_wait_subscribed(subscriber, msg_test_soon()), 0);
    MUST_BE(skein_msg_subscribe(subscriber, "b", 1), 0);
    MUST_BE(skein_msg_wait_subscribed(subscriber, msg_test_soon()), -SKEIN_ETOOBIG);
    MUST(says(subscriber, "subscription_count_max") && says(publisher, "subscription_count_max"));
    msg_test_abort(subscriber);
    msg_test_abort(publisher);
}

static void
keeps_the_stated_limits(const struct msg_transport_subject *subject)
{
    for (unsigned dialect = 0; dialect < SKEIN_MSG_DIALECT_COUNT; dialect++) {
        if (subject->dialect_mask && !(subject->dialect_mask & 1u << dialect))
            continue;
        takes_exactly_its_peers(subject, dialect);
        carries_the_largest_message(subject, dialect);
        refuses_a_larger_message(subject, dialect, LIMIT_BYTES + 1);
        refuses_a_larger_message(subject, dialect, 4 * LIMIT_BYTES);
        if (dialect == SKEIN_MSG_DIALECT_MSG)
            refuses_a_further_subscription(subject);
    }
}

/* ---- the transport's streams by themselves ---- */

struct streams {
    const struct skein_msg_transport *transport;
    struct skein_msg_place dialing;
    void *listener;
    struct skein_stream *dialed;
};

static void
connect_stream(void *arg)
{
    struct streams *streams = arg;
    char why[SKEIN_WHY_BYTES_MAX];
    MUST_BE(streams->transport->connect(&streams->dialing, &streams->dialed, why, msg_test_soon()),
            0);
}

static int
open_streams(void *arg, struct skein_stream *out_ends[2])
{
    struct streams *streams = arg;
    const struct skein_msg_transport *transport = streams->transport;
    char why[SKEIN_WHY_BYTES_MAX];
    struct skein_scope scope;
    skein_scope_init(&scope);
    MUST_BE(skein_spawn(&scope, "connect", connect_stream, streams, SKEIN_STACK_LARGE), 0);
    MUST_BE(transport->accept(streams->listener, &out_ends[1]), 0);
    if (transport->prepare)
        MUST_BE(transport->prepare(streams->listener, &out_ends[1], why, msg_test_soon()), 0);
    skein_scope_join(&scope);
    out_ends[0] = streams->dialed;
    return 0;
}

static void
yields_proper_streams(struct check *check, const struct msg_transport_subject *subject)
{
    const char *separator = strstr(subject->url, "://");
    char scheme[16], address[SKEIN_MSG_URL_BYTES], why[SKEIN_WHY_BYTES_MAX];
    snprintf(scheme, sizeof(scheme), "%.*s", (int)(separator - subject->url), subject->url);
    snprintf(address, sizeof(address), "%s", separator + 3);
    struct skein_msg_place place = {.address = separator + 3,
                                    .options = subject->listen_options,
                                    .listens = true,
                                    .dialect_mask = 1u << SKEIN_MSG_DIALECT_MSG,
                                    .sp_protocol = "pair1.sp.nanomsg.org",
                                    .socket = msg_test_open(SKEIN_MSG_PAIR, NULL)};
    struct streams streams = {.transport = subject->transport ? subject->transport
                                                              : skein_msg_transport_find(scheme),
                              .dialing = place};
    streams.dialing.address = address;
    streams.dialing.options = subject->connect_options;
    streams.dialing.listens = false;
    MUST_BE(streams.transport->listen(&place, &streams.listener, address, why), 0);
    stream_suite_run(check, &(struct stream_subject){subject->url, open_streams, &streams,
                                                     subject->has_addresses, subject->identity});
    streams.transport->close(streams.listener);
    msg_test_close(place.socket);
}

void
msg_transport_suite_run(struct check *check, const struct msg_transport_subject *subject)
{
    refuses_bad_addresses(subject);
    serves_all_dialects_at_once(subject);
    closing_delivers_everything(subject);
    reconnects_to_the_same_address(subject);
    keeps_the_stated_limits(subject);
    if (strstr(subject->url, "://127.0.0.1:") || strstr(subject->url, "://localhost:")) {
        unread_messages_are_unconfirmed(subject);
        uses_every_address_of_a_name(subject);
    }
    if (!subject->sockets_only)
        yields_proper_streams(check, subject);
}
