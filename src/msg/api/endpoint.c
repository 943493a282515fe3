/* SPDX-License-Identifier: Apache-2.0 */
/* Endpoints: accepting connections, and dialing again with a backoff. */
#include <errno.h>
#include <stdio.h>

#include "base/callback.h"
#include "base/mem.h"
#include "base/options.h"
#include "base/usage.h"
#include "msg/dialect.h"
#include "msg/transport/builtin.h"
#include "net/dialer.h"
#include "obs/log.h"

#define ACCEPT_PAUSE_NS (100 * MS_NS)
#define ALL_DIALECTS ((1u << SKEIN_MSG_DIALECT_COUNT) - 1)

static void
report_failure(struct msg_endpoint *endpoint, const char *from, int error, const char *why)
{
    struct skein_msg_socket *socket = endpoint->socket;
    char text[MSG_ERROR_BYTES];
    snprintf(text, sizeof(text), "%.200s%s%.64s: %.230s", endpoint->url, from[0] ? " from " : "",
             from, why);
    msg_socket_note_error(socket, text);
    struct skein_msg_event event = {
        .kind = SKEIN_MSG_FAILED, .endpoint = endpoint->number, .error = error, .text = text};
    if (socket->options.on_event)
        CALLBACK(socket->options.on_event(socket->options.arg, &event));
}

void
msg_listener_report(struct skein_msg_socket *socket, const struct skein_msg_place *place,
                    const char *from, int error, const char *why)
{
    if (error == -SKEIN_EBUSY)
        socket->stats.refused_count++;
    else
        socket->stats.handshake_failure_count++;
    /* Do nothing while the socket closes, because msg_endpoints_close may be freeing the list's
     * entries. */
    if (socket->closing)
        return;
    list_for_each (link, &socket->endpoints) {
        struct msg_endpoint *endpoint = LIST_ENTRY(link, struct msg_endpoint, link);
        if (&endpoint->place == place)
            report_failure(endpoint, from, error, why);
    }
}

static const char *
shortage_text(int error)
{
    switch (-error) {
    case EMFILE:
        return "the process has no free descriptor; raise its limit (ulimit -n)";
    case ENFILE:
        return "the system has no free descriptor; raise the sysctl fs.file-max";
    case SKEIN_EAGAIN:
        return "the shard has no free fiber; raise the runtime's fiber_count_max";
    case ENOMEM:
        return "there is no memory, or no mapping for a stack (the sysctl vm.max_map_count)";
    default:
        return skein_error_text(error);
    }
}

static void
report_shortage(struct msg_endpoint *endpoint, const char *action, int error)
{
    char why[SKEIN_WHY_BYTES_MAX];
    snprintf(why, sizeof(why), "cannot %s: %s", action, shortage_text(error));
    report_failure(endpoint, "", error, why);
}

static void
accept_main(void *arg)
{
    struct msg_endpoint *endpoint = arg;
    uint64_t quiet_until_ns = 0; /* 0 while accepting works */
    while (!skein_cancelled()) {
        struct skein_stream *stream = NULL;
        int rc = endpoint->options.transport->accept(endpoint->listener, &stream);
        bool was_accepted = rc == 0;
        if (was_accepted && endpoint->is_sealed) {
            skein_stream_close(stream);
            continue;
        }
        if (was_accepted && (rc = msg_peer_start(endpoint, stream)) < 0)
            skein_stream_close(stream);
        if (rc == 0 || skein_cancelled()) {
            quiet_until_ns = 0;
            continue;
        }
        if (quiet_until_ns == 0)
            obs_log(OBS_WARN, "net", "cannot accept", "error=%s connections=%zu",
                    skein_error_name(rc), endpoint->socket->peers.count);
        /* A connection that could not be accepted stays in the kernel's queue and fails on each
         * attempt, so report it only once a second. */
        if (was_accepted || skein_now_ns() >= quiet_until_ns) {
            quiet_until_ns = skein_deadline_in(SECOND_NS);
            endpoint->socket->stats.refused_count++;
            report_shortage(endpoint, "accept", rc);
        }
        skein_sleep(skein_deadline_in(ACCEPT_PAUSE_NS));
    }
}

static void
dial_main(void *arg)
{
    struct msg_endpoint *endpoint = arg;
    struct skein_msg_socket *socket = endpoint->socket;
    const struct skein_msg_options *options = &socket->options;
    struct net_redial redial = net_redial_of(options->reconnect_ns_min, options->reconnect_ns_max);
    while (!endpoint->is_sealed && (!socket->closing || msg_socket_needs_peer(socket))) {
        endpoint->was_useful = false;
        int rc = msg_peer_start(endpoint, NULL);
        if (rc < 0) {
            socket->stats.dial_failure_count++;
            report_shortage(endpoint, "connect", rc);
        } else if (skein_wait(&endpoint->ended, SKEIN_NEVER) < 0) {
            return;
        }
        if (skein_sleep(net_redial_at(&redial, endpoint->was_useful)) < 0)
            return;
    }
}

/* ---- opening ---- */

static int
choose_transport(struct msg_endpoint *endpoint, const char *url, char *out_why)
{
    const char *separator = strstr(url, "://");
    if (strlen(url) >= SKEIN_MSG_URL_BYTES)
        return msg_explain(-SKEIN_EINVALID, out_why, "a URL is limited to 255 bytes");
    if (!separator)
        return msg_explain(-SKEIN_EINVALID, out_why,
                           "not a URL; write tcp://HOST:PORT, ipc://PATH or inproc://NAME");
    char scheme[SKEIN_MSG_URL_BYTES];
    snprintf(scheme, sizeof(scheme), "%.*s", (int)(separator - url), url);
    snprintf(endpoint->url, sizeof(endpoint->url), "%s", url);
    snprintf(endpoint->address, sizeof(endpoint->address), "%s", separator + 3);
    const struct skein_msg_transport *transport = endpoint->options.transport;
    if (transport && strcmp(transport->scheme, scheme) != 0)
        return msg_explain(-SKEIN_EINVALID, out_why, "the given transport serves only %s://",
                           transport->scheme);
    endpoint->options.transport = transport ? transport : skein_msg_transport_find(scheme);
    if (!endpoint->options.transport)
        return msg_explain(
            -SKEIN_EINVALID, out_why,
            "there is no transport for this scheme; try tcp://, ipc:// or inproc://");
    if (endpoint->place.listens && !endpoint->options.transport->listen)
        return msg_explain(-SKEIN_EINVALID, out_why, "this transport cannot listen");
    if (!endpoint->place.listens && !endpoint->options.transport->connect)
        return msg_explain(-SKEIN_EINVALID, out_why, "this transport cannot connect");
    return 0;
}

static int
choose_dialects(struct msg_endpoint *endpoint, char *out_why)
{
    const struct skein_msg_endpoint_options *options = &endpoint->options;
    enum skein_msg_pattern pattern = endpoint->socket->pattern;
    bool listens = endpoint->place.listens;
    if ((unsigned)options->dialect >= SKEIN_MSG_DIALECT_COUNT ||
        options->dialect_mask > ALL_DIALECTS)
        return msg_explain(-SKEIN_EINVALID, out_why, "the dialect is unknown");
    unsigned mask = options->dialect_mask ? options->dialect_mask : ALL_DIALECTS;
    if (!listens)
        mask = 1u << options->dialect;
    OPTIONS_CHECK(msg_zmtp_options, &options->zmtp, out_why);
    if (options->zmtp.mechanism != SKEIN_MSG_ZMTP_NULL && !(mask &= 1u << SKEIN_MSG_DIALECT_ZMTP))
        return msg_explain(-SKEIN_EINVALID, out_why, "PLAIN and CURVE need the zmtp dialect");
    if (!msg_zmtp_supports(pattern) && !(mask &= ~(1u << SKEIN_MSG_DIALECT_ZMTP)))
        return msg_explain(-SKEIN_EINVALID, out_why,
                           "ZeroMQ has no %s socket; use the msg or sp dialect",
                           skein_msg_pattern_name(pattern));
    if (options->no_extensions && !listens && options->dialect == SKEIN_MSG_DIALECT_MSG &&
        pattern != SKEIN_MSG_REQ && pattern != SKEIN_MSG_SUB)
        return msg_explain(-SKEIN_EINVALID, out_why,
                           "in msg-rs only req and sub connect, so a %s socket needs extensions",
                           skein_msg_pattern_name(pattern));
    endpoint->place.dialect = options->dialect;
    endpoint->place.dialect_mask = mask;
    return 0;
}

static int
check_peer_routing_id(const struct msg_endpoint *endpoint, char *out_why)
{
    const char *id = endpoint->options.peer_routing_id;
    if (id && (endpoint->place.listens || endpoint->socket->pattern != SKEIN_MSG_ROUTER))
        return msg_explain(-SKEIN_EINVALID, out_why,
                           "peer_routing_id is only for a router socket that connects");
    if (id && (!id[0] || strlen(id) > SKEIN_MSG_ROUTING_ID_BYTES_MAX))
        return msg_explain(-SKEIN_EINVALID, out_why, "peer_routing_id must have 1 to 255 bytes");
    return 0;
}

/* Refuse ipc_mode for an abstract socket, because ignoring it would leave the endpoint open to
 * every user. */
static int
check_ipc_mode(const struct msg_endpoint *endpoint, char *out_why)
{
    const char *scheme = endpoint->options.transport->scheme;
    bool is_abstract = strcmp(scheme, "abstract") == 0 ||
                       (strcmp(scheme, "ipc") == 0 &&
                        (endpoint->address[0] == '@' || strcmp(endpoint->address, "*") == 0));
    if (endpoint->socket->settings.ipc_mode != 0 && endpoint->place.listens && is_abstract)
        return msg_explain(
            -SKEIN_EINVALID, out_why,
            "an abstract socket has no permissions; with ipc_mode, listen at ipc://PATH");
    return 0;
}

#define TEXT_COUNT 6

static void
list_texts(struct skein_msg_endpoint_options *options, const char **out_texts[TEXT_COUNT])
{
    struct skein_msg_zmtp_options *zmtp = &options->zmtp;
    const char **texts[TEXT_COUNT] = {&zmtp->username,   &zmtp->password,
                                      &zmtp->secret_key, &zmtp->server_key,
                                      &zmtp->routing_id, &options->peer_routing_id};
    memcpy((void *)out_texts, (const void *)texts, sizeof(texts));
}

static void
endpoint_free(struct msg_endpoint *endpoint)
{
    const char **texts[TEXT_COUNT];
    list_texts(&endpoint->options, texts);
    for (size_t i = 0; i < TEXT_COUNT; i++) {
        char *text = (char *)(uintptr_t)*texts[i];
        if (text)
            explicit_bzero(text, strlen(text));
        mem_free(text);
    }
    mem_free(endpoint);
}

static struct msg_endpoint *
endpoint_new(struct skein_msg_socket *socket, const struct skein_msg_endpoint_options *options,
             bool listens)
{
    struct msg_endpoint *endpoint = mem_zalloc(sizeof(*endpoint));
    const char **texts[TEXT_COUNT];
    endpoint->socket = socket;
    if (options)
        endpoint->options = *options;
    list_texts(&endpoint->options, texts);
    for (size_t i = 0; i < TEXT_COUNT; i++)
        *texts[i] = *texts[i] ? mem_strdup(*texts[i]) : NULL;
    endpoint->place =
        (struct skein_msg_place){.address = endpoint->address,
                                 .options = endpoint->options.transport_options,
                                 .listens = listens,
                                 .sp_protocol = msg_sp_protocol(socket->pattern, listens),
                                 .socket = socket};
    list_init(&endpoint->peers);
    skein_scope_init(&endpoint->scope);
    skein_waitq_init(&endpoint->ended);
    return endpoint;
}

static void
close_listener(struct msg_endpoint *endpoint)
{
    skein_shield(true);
    endpoint->options.transport->close(endpoint->listener);
    skein_shield(false);
}

static int
start_listening(struct msg_endpoint *endpoint, char *out_why)
{
    const struct skein_msg_transport *transport = endpoint->options.transport;
    struct skein_msg_socket *socket = endpoint->socket;
    char address[SKEIN_MSG_URL_BYTES];
    memcpy(address, endpoint->address, sizeof(address));
    msg_socket_enter(socket);
    int rc = transport->listen(&endpoint->place, &endpoint->listener, address, out_why);
    if (rc == 0) {
        snprintf(endpoint->url, sizeof(endpoint->url), "%s://%.*s", transport->scheme,
                 (int)(sizeof(endpoint->url) - 4 - strlen(transport->scheme)), address);
        rc = socket->closing ? -SKEIN_ECLOSED
                             : skein_spawn(&endpoint->scope, "msg-accept", accept_main, endpoint,
                                           SKEIN_STACK_LARGE);
        if (rc < 0)
            close_listener(endpoint);
    }
    msg_socket_leave(socket);
    return rc;
}

static bool
same_options(struct skein_msg_endpoint_options *a, struct skein_msg_endpoint_options *b)
{
    const char **a_texts[TEXT_COUNT], **b_texts[TEXT_COUNT];
    list_texts(a, a_texts);
    list_texts(b, b_texts);
    for (size_t i = 0; i < TEXT_COUNT; i++) {
        const char *x = *a_texts[i], *y = *b_texts[i];
        if (x && y ? strcmp(x, y) != 0 : x != y)
            return false;
    }
    return a->dialect == b->dialect && a->no_extensions == b->no_extensions &&
           memcmp(&a->hook, &b->hook, sizeof(a->hook)) == 0 && a->transport == b->transport &&
           a->transport_options == b->transport_options && a->zmtp.mechanism == b->zmtp.mechanism &&
           a->zmtp.reverse_roles == b->zmtp.reverse_roles && a->zmtp.admit == b->zmtp.admit &&
           a->zmtp.arg == b->zmtp.arg;
}

/* Finds another endpoint that already dials the same address. A second connection between a
 * publisher and a subscriber would deliver everything twice. */
static struct msg_endpoint *
find_twin(struct msg_endpoint *dialer)
{
    const struct hash_table *dialers = &dialer->socket->dialers_by_url;
    struct msg_endpoint *other = NULL;
    while ((other = hash_table_find(dialers, dialer->url_key, other)))
        if (strcmp(other->url, dialer->url) == 0 && same_options(&other->options, &dialer->options))
            break;
    return other;
}

static void
add_to_socket(struct msg_endpoint *endpoint)
{
    struct skein_msg_socket *socket = endpoint->socket;
    endpoint->number = socket->endpoint_count++;
    endpoint->number_key = (uint64_t)endpoint->number;
    list_push_back(&socket->endpoints, &endpoint->link);
    hash_table_add(&socket->endpoints_by_number, endpoint);
    if (!endpoint->place.listens &&
        (socket->pattern == SKEIN_MSG_PUB || socket->pattern == SKEIN_MSG_SUB))
        hash_table_add(&socket->dialers_by_url, endpoint);
}

static void
remove_from_socket(struct msg_endpoint *endpoint)
{
    list_remove(&endpoint->link);
    hash_table_remove(&endpoint->socket->endpoints_by_number, endpoint);
    hash_table_remove(&endpoint->socket->dialers_by_url, endpoint);
}

static int
endpoint_open(struct skein_msg_socket *socket, const char *url,
              const struct skein_msg_endpoint_options *options, bool listens, char *out_why)
{
    struct msg_endpoint *endpoint = endpoint_new(socket, options, listens);
    char why[SKEIN_WHY_BYTES_MAX] = "";
    int rc = socket->closing ? -SKEIN_ECLOSED : choose_transport(endpoint, url, why);
    if (rc == 0)
        rc = msg_zmtp_check(&endpoint->options.zmtp, listens, why);
    if (rc == 0)
        rc = check_peer_routing_id(endpoint, why);
    if (rc == 0)
        rc = check_ipc_mode(endpoint, why);
    if (rc == 0)
        rc = choose_dialects(endpoint, why);
    if (rc == 0 && endpoint->options.transport->check)
        rc = endpoint->options.transport->check(&endpoint->place, why);
    endpoint->url_key = msg_store_hash(&socket->cache, skein_bytes_static(url, strlen(url)));
    struct msg_endpoint *twin = rc == 0 && !listens ? find_twin(endpoint) : NULL;
    if (twin) {
        endpoint_free(endpoint);
        twin->repeat_count++;
        return twin->number;
    }
    if (rc == 0)
        rc = listens ? start_listening(endpoint, why)
                     : skein_spawn(&endpoint->scope, "msg-dial", dial_main, endpoint,
                                   SKEIN_STACK_SMALL);
    if (rc < 0) {
        endpoint_free(endpoint);
        return msg_explain(rc, out_why, "%.100s: %s", url, why[0] ? why : skein_error_text(rc));
    }
    add_to_socket(endpoint);
    return endpoint->number;
}

int
skein_msg_listen(struct skein_msg_socket *socket, const char *url,
                 const struct skein_msg_endpoint_options *options,
                 char out_why[SKEIN_WHY_BYTES_MAX])
{
    OBJECT_CHECK(socket);
    OWNER_CHECK(socket->shard);
    OPTIONS_CHECK(msg_endpoint_options, options, out_why);
    return endpoint_open(socket, url, options, true, out_why);
}

int
skein_msg_connect(struct skein_msg_socket *socket, const char *url,
                  const struct skein_msg_endpoint_options *options,
                  char out_why[SKEIN_WHY_BYTES_MAX])
{
    OBJECT_CHECK(socket);
    OWNER_CHECK(socket->shard);
    OPTIONS_CHECK(msg_endpoint_options, options, out_why);
    return endpoint_open(socket, url, options, false, out_why);
}

/* ---- closing ---- */

static struct msg_endpoint *
find(const struct skein_msg_socket *socket, int number)
{
    return hash_table_find(&socket->endpoints_by_number, (uint64_t)number, NULL);
}

const char *
skein_msg_endpoint_url(struct skein_msg_socket *socket, int endpoint)
{
    OBJECT_CHECK(socket);
    OWNER_CHECK(socket->shard);
    const struct msg_endpoint *found = find(socket, endpoint);
    return found ? found->url : NULL;
}

static struct msg_peer *
peer_of(struct skein_list *link)
{
    return LIST_ENTRY(link, struct msg_peer, endpoint_link);
}

/* Fails the peers explicitly, because cancellation alone would not stop a reader whose stream
 * always has more input. */
static void
fail_peers(struct msg_endpoint *endpoint)
{
    list_for_each (link, &endpoint->peers) {
        if (peer_of(link)->state == PEER_READY)
            msg_peer_fail(peer_of(link), -SKEIN_ECLOSED, "the endpoint was closed");
        else
            msg_peer_fail(peer_of(link), -SKEIN_ECLOSED, NULL);
    }
}

static void
endpoint_close(struct msg_endpoint *endpoint)
{
    skein_scope_cancel(&endpoint->scope);
    skein_scope_join(&endpoint->scope);
    if (endpoint->place.listens)
        close_listener(endpoint);
    endpoint_free(endpoint);
}

bool
msg_endpoint_is_connected(const struct skein_msg_socket *socket, int number)
{
    struct msg_endpoint *endpoint = find(socket, number);
    if (!endpoint)
        return false;
    list_for_each (link, &endpoint->peers)
        if (peer_of(link)->state == PEER_READY)
            return true;
    return false;
}

static bool
is_writing(const struct skein_msg_socket *socket, int number)
{
    struct msg_endpoint *endpoint = find(socket, number);
    if (!endpoint)
        return false;
    list_for_each (link, &endpoint->peers) {
        if (peer_of(link)->state == PEER_READY && peer_of(link)->traffic.send_queue_bytes > 0) {
            /* Rotate the list, so that the next search starts at this peer. */
            list_remove(&endpoint->peers);
            list_push_back(link, &endpoint->peers);
            return true;
        }
    }
    return false;
}

int
msg_endpoint_close_by(struct skein_msg_socket *socket, int number, uint64_t deadline_ns)
{
    while (is_writing(socket, number) && msg_socket_wait(socket, &socket->room, deadline_ns) == 0)
        continue;
    struct msg_endpoint *found = socket->closing ? NULL : find(socket, number);
    if (!found)
        return -SKEIN_ENOTFOUND;
    if (found->repeat_count > 0) {
        found->repeat_count--;
        return 0;
    }
    remove_from_socket(found);
    fail_peers(found);
    msg_socket_enter(socket);
    endpoint_close(found);
    msg_socket_leave(socket);
    return 0;
}

int
skein_msg_endpoint_close(struct skein_msg_socket *socket, int endpoint)
{
    OBJECT_CHECK(socket);
    OWNER_CHECK(socket->shard);
    return msg_endpoint_close_by(socket, endpoint, skein_deadline_in(socket->options.linger_ns));
}

enum msg_dependence
msg_endpoints_dependence(const struct skein_msg_socket *socket)
{
    enum msg_dependence result = MSG_DEPENDS_TO_CONNECT;
    list_for_each (link, &socket->endpoints) {
        const struct msg_endpoint *endpoint = LIST_ENTRY(link, struct msg_endpoint, link);
        const struct skein_msg_transport *transport = endpoint->options.transport;
        if (endpoint->hook_count > 0 || endpoint->has_hook_stream ||
            !msg_transport_is_builtin(transport))
            return MSG_DEPENDS_TO_CLOSE;
        /* QUIC's handshakes, with their callback, precede the accept. */
        if (transport == &msg_transport_quic && endpoint->place.listens && endpoint->place.options)
            result = MSG_DEPENDS_TO_RUN;
    }
    return result;
}

bool
msg_endpoints_seal(struct skein_msg_socket *socket)
{
    bool may_connect = false;
    list_for_each (link, &socket->endpoints) {
        struct msg_endpoint *endpoint = LIST_ENTRY(link, struct msg_endpoint, link);
        const struct skein_msg_endpoint_options *options = &endpoint->options;
        endpoint->is_sealed = options->hook.run || options->zmtp.admit ||
                              options->transport_options || socket->options.dns;
        may_connect |= !endpoint->is_sealed;
        list_for_each (peer_link, &endpoint->peers)
            if (endpoint->is_sealed && peer_of(peer_link)->state == PEER_HANDSHAKE)
                msg_peer_fail(peer_of(peer_link), -SKEIN_ECLOSED, NULL);
    }
    return may_connect || socket->peers.count > 0;
}

void
msg_endpoints_close(struct skein_msg_socket *socket)
{
    list_for_each (link, &socket->endpoints) {
        struct msg_endpoint *endpoint = LIST_ENTRY(link, struct msg_endpoint, link);
        fail_peers(endpoint);
        skein_scope_cancel(&endpoint->scope);
    }
    list_for_each_safe (link, &socket->endpoints) {
        struct msg_endpoint *endpoint = LIST_ENTRY(link, struct msg_endpoint, link);
        remove_from_socket(endpoint);
        endpoint_close(endpoint);
    }
}
