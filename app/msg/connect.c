/* SPDX-License-Identifier: Apache-2.0 */
/* The tool's socket: its endpoints, its peers, and what to say when they fail. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "app/msg/tool.h"

#define INTERRUPTED_LINGER_NS 500000000
#define SUBSCRIPTION_NS 500000000
#define BENCH_TOPIC "test"

uint64_t
tool_timeout_ns(const struct tool *tool)
{
    return tool->options.timeout_ns ? tool->options.timeout_ns : TOOL_TIMEOUT_NS;
}

struct skein_bytes
tool_topic(const struct tool *tool)
{
    const struct tool_list *topics = &tool->options.topics;
    const char *topic = topics->count ? topics->items[0] : tool->bench ? BENCH_TOPIC : "";
    return skein_bytes_static(topic, strlen(topic));
}

/* Finds the flag for an option that the library's error @text names, because the tool's user knows
 * only the flags. */
static const char *
flag_hint(const char *text)
{
    static const char *const hints[][2] = {
        {"message_bytes_max", " (--max-message)"},
        {"peer_count_max", " (--max-peers)"},
        {"sending heartbeats", " (--heartbeat-timeout-ms)"},
        {"subscription_count_max", " (--max-subscriptions)"},
        {"subscription_bytes_max", " (--max-subscription-bytes)"}};
    for (size_t i = 0; i < BASE_COUNT_OF(hints); i++)
        if (strstr(text, hints[i][0]))
            return hints[i][1];
    return "";
}

static void
on_event(void *arg, const struct skein_msg_event *event)
{
    struct tool *tool = arg;
    if (event->kind == SKEIN_MSG_CONNECTED) {
        tool->had_peer = true;
        return;
    }
    if (event->kind == SKEIN_MSG_DISCONNECTED && event->error != -SKEIN_EPROTO &&
        event->error != -SKEIN_EIDENTITY && event->error != -SKEIN_ETOOBIG &&
        event->error != -SKEIN_ETIMEDOUT && event->error != -ENOBUFS && event->error != -EPROTOTYPE)
        return;
    /* Limit the rate of similar failures. A peer that retries comes from another port each time,
     * and must not flood the output. */
    if (strncmp(tool->last_failure, event->text, sizeof(tool->last_failure) - 1) != 0 &&
        (event->error != tool->last_error || skein_now_ns() >= tool->quiet_until_ns)) {
        fprintf(stderr, "skein msg: %s%s\n", event->text, flag_hint(event->text));
        snprintf(tool->last_failure, sizeof(tool->last_failure), "%s", event->text);
        tool->last_error = event->error;
        tool->quiet_until_ns = skein_deadline_in(TOOL_TIMEOUT_NS);
    }
    if (event->kind == SKEIN_MSG_REFUSED) /* the connection stays open */
        return;
    /* Give up after a refused login, because the same credentials would be refused again. */
    if ((event->error == -EACCES || event->error == -SKEIN_EIDENTITY) && !tool->back &&
        tool->options.listen.count == 0 && tool->options.connect.count == 1) {
        tool->refused = true;
        skein_task_cancel(&tool->task);
    }
}

static struct skein_msg_endpoint_options
endpoint_options(struct tool *tool)
{
    const struct tool_options *o = &tool->options;
    struct skein_msg_endpoint_options options = SKEIN_MSG_ENDPOINT_OPTIONS_INIT;
    if (o->dialect) {
        options.dialect = o->dialect - 1;
        options.dialect_mask = 1u << options.dialect;
    }
    tool->token.token = o->token;
    tool->challenge.secret = o->secret;
    if (o->token)
        options.hook = skein_msg_token_hook(&tool->token);
    if (o->secret)
        options.hook = skein_msg_challenge_hook(&tool->challenge);
    if (o->plain) {
        size_t name_bytes = strcspn(o->plain, ":");
        memcpy(tool->username, o->plain, name_bytes);
        options.zmtp.mechanism = SKEIN_MSG_ZMTP_PLAIN;
        options.zmtp.username = tool->username;
        options.zmtp.password = o->plain + name_bytes + 1;
    }
    if (o->curve_secret_key || o->curve_server_key) {
        options.zmtp.mechanism = SKEIN_MSG_ZMTP_CURVE;
        options.zmtp.secret_key = o->curve_secret_key;
        options.zmtp.server_key = o->curve_server_key;
    }
    if (options.zmtp.mechanism != SKEIN_MSG_ZMTP_NULL)
        options.dialect = SKEIN_MSG_DIALECT_ZMTP;
    return options;
}

static int
subscribe(struct tool *tool, char out_why[SKEIN_WHY_BYTES_MAX])
{
    const struct tool_list *topics = &tool->options.topics;
    for (size_t i = 0; i == 0 || i < topics->count; i++) {
        const char *filter = topics->count ? topics->items[i] : (const char *)tool_topic(tool).data;
        int rc = skein_msg_subscribe(tool->socket, filter, strlen(filter));
        if (rc < 0) {
            snprintf(out_why, SKEIN_WHY_BYTES_MAX,
                     "--topic \"%.64s\": \">\" must be the last token, and a filter has at most "
                     "65000 bytes and 32 wildcards",
                     filter);
            return rc;
        }
    }
    return 0;
}

static int
open_endpoints(struct tool *tool, struct skein_msg_socket *socket, const struct tool_list *listen,
               const struct tool_list *connect, char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct skein_msg_endpoint_options endpoint = endpoint_options(tool);
    const struct tool_options *o = &tool->options;
    int rc = skein_msg_set(socket, SKEIN_MSG_IPC_MODE, o->ipc_mode, out_why);
    if (rc == 0)
        rc = skein_msg_set(socket, SKEIN_MSG_SUBSCRIPTION_COUNT_MAX, o->subscription_count_max,
                           out_why);
    if (rc == 0)
        rc = skein_msg_set(socket, SKEIN_MSG_SUBSCRIPTION_BYTES_MAX, o->subscription_bytes_max,
                           out_why);
    for (size_t i = 0; rc >= 0 && i < listen->count; i++) {
        endpoint.transport_options = tool_transport_options(tool, listen->items[i]);
        rc = skein_msg_listen(socket, listen->items[i], &endpoint, out_why);
        if (rc >= 0)
            fprintf(stderr, "skein msg: listening on %s\n", skein_msg_endpoint_url(socket, rc));
    }
    for (size_t i = 0; rc >= 0 && i < connect->count; i++) {
        endpoint.transport_options = tool_transport_options(tool, connect->items[i]);
        rc = skein_msg_connect(socket, connect->items[i], &endpoint, out_why);
    }
    return rc;
}

int
tool_open(struct tool *tool)
{
    const struct tool_options *o = &tool->options;
    bool proxy = tool->mode->run == tool_run_proxy;
    /* A proxy or a router serves many peers, so one slow peer must not hold up the others. */
    bool serves = proxy || tool->mode->pattern == SKEIN_MSG_ROUTER;
    /* Without --timeout-ms, a PUSH socket has no time limit for sending or closing while its worker
     * is connected. */
    bool patient = tool->mode->pattern == SKEIN_MSG_PUSH && o->timeout_ns == 0;
    struct skein_msg_options options = {
        .profile = o->profile ? o->profile - 1 : SKEIN_MSG_BALANCED,
        .overflow = o->overflow ? o->overflow - 1
                    : serves    ? SKEIN_MSG_OVERFLOW_DROP_OLDEST
                                : SKEIN_MSG_OVERFLOW_BLOCK,
        .message_bytes_max = o->message_bytes_max,
        .peer_send_bytes_max = o->peer_send_bytes_max,
        .peer_recv_bytes_max = o->peer_recv_bytes_max,
        .send_bytes_max = o->send_bytes_max,
        .recv_bytes_max = o->recv_bytes_max,
        .last_value_bytes_max = o->last_value_bytes_max,
        .heartbeat_ns = o->heartbeat_ns,
        .heartbeat_timeout_ns = o->heartbeat_timeout_ns,
        .peer_count_max = o->peer_count_max,
        .request_count_max = proxy ? 0 : (uint32_t)o->outstanding,
        .timeout_ns = o->timeout_ns,
        .linger_ns = patient ? SKEIN_NEVER : tool_timeout_ns(tool),
        .compression = o->compress ? o->compress - 1 : SKEIN_MSG_COMPRESS_NONE,
        .compress_bytes_min = o->compress_above,
        .prefix_topics = o->prefix,
        .on_event = on_event,
        .arg = tool,
        .routing_id = o->routing_id,
        .routing_id_bytes = o->routing_id ? strlen(o->routing_id) : 0,
    };
    char why[SKEIN_WHY_BYTES_MAX] = "";
    int status = tool_secure(tool);
    if (status != 0)
        return status;
    int rc = skein_msg_open(&tool->socket, tool->mode->pattern, &options, why);
    if (rc >= 0 && tool->mode->pattern == SKEIN_MSG_SUB)
        rc = subscribe(tool, why);
    if (rc >= 0 && proxy)
        rc = skein_msg_open(&tool->back, tool->mode->back_pattern, &options, why);
    if (rc >= 0)
        rc = skein_msg_set(proxy ? tool->back : tool->socket, SKEIN_MSG_PEER_OUTSTANDING_MAX,
                           o->peer_outstanding_max, why);
    if (rc >= 0)
        rc = open_endpoints(tool, tool->socket, &o->listen, &o->connect, why);
    if (rc >= 0 && proxy)
        rc = open_endpoints(tool, tool->back, &o->back_listen, &o->back_connect, why);
    if (rc >= 0 || rc == -SKEIN_ECANCELED)
        return 0;
    fprintf(stderr, "skein msg: %s\n", why[0] ? why : skein_error_text(rc));
    return rc == -SKEIN_EINVALID ? FLAGS_EXIT_USAGE : 1;
}

int
tool_fail(struct tool *tool, const char *action, int code)
{
    if (code == -SKEIN_ECANCELED)
        return 0;
    const char *cause = skein_msg_last_error(tool->socket);
    if (code == -SKEIN_ETOOBIG)
        cause = "see --max-message";
    else if (code == -SKEIN_ETIMEDOUT && !cause[0])
        cause = "check the peer's address, mode and --dialect, or raise --timeout-ms";
    fprintf(stderr, "skein msg: %s: %s%s%s\n", action,
            code == -SKEIN_ETIMEDOUT ? "timed out" : skein_error_text(code), cause[0] ? "; " : "",
            cause);
    return 1;
}

/* A socket that listens acts as a server, and waits for clients without a time limit. */
static bool
is_patient(const struct tool *tool)
{
    return tool->options.listen.count > 0 && tool->options.timeout_ns == 0;
}

int
tool_wait_peers(struct tool *tool)
{
    /* A publisher goes on without subscribers, as it does when they leave later. */
    bool publishes = tool->mode->pattern == SKEIN_MSG_PUB;
    bool optional = publishes && !tool->bench;
    uint64_t deadline_ns =
        is_patient(tool) && !optional ? SKEIN_NEVER : skein_deadline_in(tool_timeout_ns(tool));
    struct skein_bytes topic = tool_topic(tool);
    int rc = publishes && topic.count > 0
                 ? skein_msg_wait_subscribers(tool->socket, topic.data, topic.count,
                                              tool->options.peers, deadline_ns)
                 : skein_msg_wait_peers(tool->socket, tool->options.peers, deadline_ns);
    if (rc == 0 && publishes && topic.count == 0) {
        /* Wait only briefly for subscriptions to the empty topic. ZeroMQ subscribers may filter on
         * the message body, and their subscriptions then never match the empty topic. */
        rc = skein_msg_wait_subscribers(tool->socket, "", 0, tool->options.peers,
                                        skein_deadline_in(SUBSCRIPTION_NS));
    }
    if (rc == -SKEIN_ETIMEDOUT && optional && (tool->had_peer || tool->options.listen.count > 0))
        return 0;
    return rc < 0 ? tool_fail(tool, "waiting for a peer", rc) : 0;
}

static void
find_slowest(void *arg, const struct skein_msg_peer_info *info)
{
    struct skein_msg_peer_info *slowest = arg;
    if (info->traffic.send_queue_bytes > slowest->traffic.send_queue_bytes)
        *slowest = *info;
}

/* Sending made no progress for --timeout-ms. Returns whether to try again. */
static bool
handle_stall(struct tool *tool)
{
    enum skein_msg_pattern pattern = tool->mode->pattern;
    struct skein_msg_peer_info slowest = {0};
    skein_msg_peers_visit(tool->socket, find_slowest, &slowest);
    if (slowest.peer == 0)
        return is_patient(tool);
    if (tool->options.overflow == 0 &&
        (pattern == SKEIN_MSG_PUB || pattern == SKEIN_MSG_BUS || pattern == SKEIN_MSG_SURVEYOR)) {
        fprintf(stderr, "skein msg: disconnecting %s, which has stopped reading; see --overflow\n",
                slowest.address);
        skein_msg_disconnect(tool->socket, slowest.peer);
    }
    return true;
}

int
tool_send(struct tool *tool, const struct skein_msg *messages, size_t count)
{
    while (count > 0) {
        int n = skein_msg_send_batch(tool->socket, messages, count,
                                     skein_deadline_in(tool_timeout_ns(tool)));
        if (n == -SKEIN_ETIMEDOUT && handle_stall(tool))
            continue;
        if (n < 0)
            return n;
        messages += n;
        count -= (size_t)n;
    }
    return skein_cancelled() ? -SKEIN_ECANCELED : 0;
}

int
tool_flush(struct tool *tool)
{
    struct skein_msg_stats before = {0}, now;
    for (;; before = now) {
        int rc = skein_msg_flush(tool->socket, skein_deadline_in(tool_timeout_ns(tool)));
        skein_msg_stats_read(tool->socket, &now);
        bool moved = now.traffic.send_queue_bytes != before.traffic.send_queue_bytes;
        if (rc == -SKEIN_ETIMEDOUT && tool->options.overflow &&
            tool->options.overflow - 1 != SKEIN_MSG_OVERFLOW_BLOCK)
            return 0;
        if (rc != -SKEIN_ETIMEDOUT || (!moved && !handle_stall(tool)))
            return rc < 0 ? tool_fail(tool, "sending", rc) : 0;
    }
}

bool
tool_has_peer(struct tool *tool)
{
    struct skein_msg_stats stats;
    skein_msg_stats_read(tool->socket, &stats);
    return stats.peer_count > 0;
}

static void
report_count(uint64_t count, const char *what, const char *reason)
{
    if (count > 0)
        fprintf(stderr, "skein msg: %s%s: %" PRIu64 "\n", what, reason, count);
}

static int
close_socket(struct tool *tool, struct skein_msg_socket *socket, int status)
{
    if (!socket)
        return status;
    bool hurried = status != 0 || tool->interrupted || tool->refused;
    /* Unconfirmed messages matter for a PUSH, because a job that is not confirmed may be lost.
     * Subscribers and clients may leave at any time. */
    bool pushes = socket == tool->back ? tool->mode->back_pattern == SKEIN_MSG_PUSH
                                       : tool->mode->pattern == SKEIN_MSG_PUSH;
    struct skein_msg_close_report report;
    skein_msg_close(socket, hurried ? skein_deadline_in(INTERRUPTED_LINGER_NS) : SKEIN_NEVER,
                    &report);
    const struct skein_msg_stats *stats = &report.stats;
    for (int reason = 0; reason < SKEIN_MSG_DROP_COUNT; reason++) {
        if (reason != SKEIN_MSG_DROP_FILTERED && reason != SKEIN_MSG_DROP_CLOSED)
            report_count(stats->traffic.drop_counts[reason], "messages dropped as ",
                         skein_msg_drop_name(reason));
    }
    report_count(stats->traffic.gap_count, "messages that the publisher dropped", "");
    report_count(stats->denied_count, "subscriptions refused", "");
    report_count(stats->refused_count, "connections refused", "");
    report_count(stats->unmatched_count, "messages that had no receiver", "");
    report_count(report.unsent_count, "messages left unsent", "");
    if (tool->back)
        report_count(report.unread_count, "messages that were not forwarded", "");
    else if (tool->mode->pattern != SKEIN_MSG_SUB) /* a subscriber may stop listening at any time */
        report_count(report.unread_count, "messages that arrived but were discarded unread", "");
    /* A PAIR or DEALER that got no answer cannot tell whether its messages arrived, like a PUSH. */
    bool unanswered = stats->traffic.received_count == 0 && tool->mode->run == tool_run_both &&
                      tool->mode->pattern != SKEIN_MSG_BUS;
    uint64_t doubtful_count = pushes || unanswered ? stats->unconfirmed_count : 0;
    report_count(doubtful_count, "messages that may not have arrived", "");
    bool failed = report.unsent_count + doubtful_count > 0;
    if (status == 0 && (tool->refused || (failed && !tool->interrupted)))
        return 1;
    return status;
}

int
tool_close(struct tool *tool, int status)
{
    return close_socket(tool, tool->back, close_socket(tool, tool->socket, status));
}
