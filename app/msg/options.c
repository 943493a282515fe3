/* SPDX-License-Identifier: Apache-2.0 */
#include <stdio.h>
#include <stdlib.h>

#include "app/msg/tool.h"

static int
parse_list(const struct flags_row *row, const char *text, void *field,
           char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct tool_list *list = field;
    if (list->count == TOOL_LIST_COUNT_MAX) {
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "at most %d values", TOOL_LIST_COUNT_MAX);
        return -SKEIN_EINVALID;
    }
    list->items[list->count++] = text;
    return 0;
}

/* Parses --data, which unlike other text flags may be empty. */
static int
parse_body(const struct flags_row *row, const char *text, void *field,
           char out_why[SKEIN_WHY_BYTES_MAX])
{
    *(const char **)field = text;
    return text[0] ? flags_parse_text(row, text, field, out_why) : 0;
}

/* Parses one of the choices that row->value lists as "a|b|c", in the order of their enum. It stores
 * the enum's value plus 1. */
static int
parse_choice(const struct flags_row *row, const char *text, void *field,
             char out_why[SKEIN_WHY_BYTES_MAX])
{
    unsigned number = 1;
    for (const char *choice = row->value; *choice; number++) {
        size_t count = strcspn(choice, "|");
        if (count == strlen(text) && memcmp(choice, text, count) == 0) {
            *(unsigned *)field = number;
            return 0;
        }
        choice += count + (choice[count] == '|');
    }
    snprintf(out_why, SKEIN_WHY_BYTES_MAX, "one of %s", row->value);
    return -SKEIN_EINVALID;
}

static int
parse_mode(const struct flags_row *row, const char *text, void *field,
           char out_why[SKEIN_WHY_BYTES_MAX])
{
    unsigned long mode = strtoul(text, NULL, 8);
    if (text[strspn(text, "01234567")] || mode == 0 || mode > 0777) {
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "octal permissions, such as 660");
        return -SKEIN_EINVALID;
    }
    *(uint32_t *)field = (uint32_t)mode;
    return 0;
}

/* The flag's value 0 means "never", and must be translated, because 0 selects the default in the
 * library. */
static int
parse_heartbeat(const struct flags_row *row, const char *text, void *field,
                char out_why[SKEIN_WHY_BYTES_MAX])
{
    int rc = flags_parse_number(row, text, field, out_why);
    if (rc == 0 && *(uint64_t *)field == 0)
        *(uint64_t *)field = SKEIN_NEVER;
    return rc;
}

/* Defines a flag. Its environment variable begins with SKEIN_MSG_, because SKEIN_DATA, SKEIN_LISTEN
 * and others mean something else to other commands. */
#define ROW(flag, value, fallback, help, parse, member, ...)                          \
    {                                                                                 \
        flag, value, fallback, help, parse, FLAGS_FIELD(struct tool_options, member), \
            .env = "msg-" flag, __VA_ARGS__                                           \
    }

static const struct flags_row rows[] = {
    ROW("connect", "URL", NULL,
        "Connect to this URL, such as tcp://HOST:PORT or ipc://PATH. May be repeated.", parse_list,
        connect, .repeats = true),
    ROW("listen", "URL", NULL,
        "Accept peers at this URL. Port 0 picks a free port. May be repeated.", parse_list, listen,
        .repeats = true),
    ROW("back-connect", "URL", NULL,
        "proxy: connect the second socket to this URL. May be repeated.", parse_list, back_connect,
        .repeats = true),
    ROW("back-listen", "URL", NULL,
        "proxy: accept the second socket's peers at this URL. May be repeated.", parse_list,
        back_listen, .repeats = true),
    ROW("routing-id", "TEXT", NULL, "The name by which a router knows this socket.",
        flags_parse_text, routing_id, .min = 1, .max = SKEIN_MSG_ROUTING_ID_BYTES_MAX),
    ROW("dialect", "msg|sp|zmtp", NULL,
        "The protocol of msg-rs, nng or ZeroMQ. Without it, --connect speaks msg and --listen "
        "serves all three.",
        parse_choice, dialect),
    ROW("data", "TEXT", NULL,
        "The body to send. Without it, each line of standard input is sent, and rep and respond "
        "echo.",
        parse_body, data, .max = 1 << 30),
    ROW("whole", NULL, NULL, "Send all of standard input as one message, byte for byte.",
        flags_parse_switch, whole),
    ROW("topic", "TOPIC", NULL,
        "pub: the topic. sub: a filter such as prices.* or prices.>, which may be repeated; "
        "without a filter, every message is received.",
        parse_list, topics, .repeats = true),
    ROW("prefix", NULL, NULL, "sub: filters are prefixes instead of dotted patterns.",
        flags_parse_switch, prefix),
    ROW("count", "N", NULL, "Stop after sending or receiving this many messages; 0 means never.",
        flags_parse_number, count, .max = INT64_MAX),
    ROW("interval-ms", "MS", NULL,
        "The time between messages. With it, --data is repeated until --count or a signal.",
        flags_parse_number, interval_ns, .max = 86400000, .scale = 1000000),
    ROW("timeout-ms", "MS", NULL,
        "How long to wait for a peer or a reply (5000), for a survey (1000), or for the next "
        "message (no limit).",
        flags_parse_number, timeout_ns, .min = 1, .max = 86400000, .scale = 1000000),
    ROW("peers", "N", "1", "Wait for this many peers or subscribers before the first message.",
        flags_parse_number, peers, .max = INT32_MAX),
    ROW("heartbeat-ms", "MS", NULL,
        "The time between heartbeats (5000, or a third of --heartbeat-timeout-ms if that is less). "
        "0 turns them off.",
        parse_heartbeat, heartbeat_ns, .max = 86400000, .scale = 1000000),
    ROW("heartbeat-timeout-ms", "MS", NULL,
        "Disconnect a peer that is silent for this long (three heartbeats).", flags_parse_number,
        heartbeat_timeout_ns, .min = 3, .max = 86400000, .scale = 1000000),
    ROW("overflow", "drop-oldest|drop-newest|block|conflate|disconnect", NULL,
        "What pub, bus and survey do about a slow peer. By default they wait, and disconnect a "
        "peer that reads nothing for --timeout-ms.",
        parse_choice, overflow),
    ROW("token", "TEXT", NULL, "Present this token, or require it when listening, as msg-rs does.",
        flags_parse_text, token, .min = 1, .max = SKEIN_MSG_TOKEN_BYTES_MAX),
    ROW("secret", "TEXT", NULL, "Authenticate both sides with this secret, which is never sent.",
        flags_parse_text, secret),
    ROW("plain", "USER:PASSWORD", NULL, "Use ZeroMQ's PLAIN mechanism with these credentials.",
        flags_parse_text, plain),
    ROW("curve-secret-key", "KEY", NULL, "Use ZeroMQ's CURVE mechanism with this secret key.",
        flags_parse_text, curve_secret_key),
    ROW("curve-server-key", "KEY", NULL, "Connect to the CURVE server that has this public key.",
        flags_parse_text, curve_server_key),
    ROW("tls-cert", "FILE", NULL,
        "Present this certificate. This and the next flags are for URLs that encrypt, such as "
        "tls://.",
        flags_parse_text, tls.certificate_file),
    ROW("tls-key", "FILE", NULL, "The private key of --tls-cert.", flags_parse_text, tls.key_file),
    ROW("key", "FILE", NULL, "Present this key, made by skein key new, instead of a certificate.",
        flags_parse_text, tls.raw_key_file),
    ROW("tls-ca", "FILE", NULL,
        "Trust these authorities instead of the system's. A listener then requires certificates.",
        flags_parse_text, tls.ca_file),
    ROW("pin", "HEX", NULL,
        "Accept only the peer with this public key, or this SHA-256 of a certificate's key. May be "
        "repeated.",
        parse_list, tls.pins, .repeats = true),
    ROW("tls-name", "NAME", NULL,
        "The name that the server's certificate must cover, instead of the host in the URL.",
        flags_parse_text, tls.name),
    ROW("tls-insecure", NULL, NULL, "Accept any server. Anybody on the path can then pose as it.",
        flags_parse_switch, tls.insecure),
    ROW("allow-tls12", NULL, NULL, "Also speak TLS 1.2, which some builds of nng need.",
        flags_parse_switch, tls.allow_tls12),
    ROW("quic-packet-bytes", "BYTES", NULL,
        "The UDP payload size of quic://, if the network's MTU is known.", flags_parse_number,
        quic_packet_bytes, .min = 1200, .max = 32000),
    ROW("compress", "none|gzip|zstd|snappy|lz4", NULL,
        "Compress what is sent in the msg dialect. Compressed messages are always accepted.",
        parse_choice, compress),
    ROW("compress-above", "BYTES", "64", "Compress only bodies that are larger than this.",
        flags_parse_bytes, compress_above, .min = 1, .max = 1 << 30),
    ROW("max-message", "BYTES", "16M", "The largest message to send or receive.", flags_parse_bytes,
        message_bytes_max, .min = 1, .max = 1 << 30),
    ROW("max-peers", "N", NULL, "The maximum number of connections of a socket (16384).",
        flags_parse_number, peer_count_max, .min = 1, .max = INT32_MAX),
    ROW("max-peer-send-bytes", "BYTES", NULL, "The size of each peer's send queue (4M).",
        flags_parse_bytes, peer_send_bytes_max, .min = 1, .max = INT64_MAX),
    ROW("max-peer-recv-bytes", "BYTES", NULL, "The size of each peer's receive queue (1M).",
        flags_parse_bytes, peer_recv_bytes_max, .min = 1, .max = INT64_MAX),
    ROW("max-send-bytes", "BYTES", NULL, "The size of all send queues of a socket (256M).",
        flags_parse_bytes, send_bytes_max, .min = 1, .max = INT64_MAX),
    ROW("max-recv-bytes", "BYTES", NULL, "The size of all receive queues of a socket (256M).",
        flags_parse_bytes, recv_bytes_max, .min = 1, .max = INT64_MAX),
    ROW("max-peer-outstanding", "N", NULL,
        "req, push, dealer and their proxies: send to the worker with the fewest outstanding "
        "messages, and wait while each has this many.",
        flags_parse_number, peer_outstanding_max, .min = 1, .max = INT32_MAX),
    ROW("max-last-value-bytes", "BYTES", NULL,
        "pub and proxy xsub-xpub: keep the latest message of each topic for new subscribers, in a "
        "cache of this size.",
        flags_parse_bytes, last_value_bytes_max, .min = 1, .max = INT64_MAX),
    ROW("metrics", "ADDR:PORT", NULL,
        "Serve the sockets' metrics over HTTP at /metrics. Port 0 picks a free port.",
        flags_parse_text, metrics),
    ROW("max-subscriptions", "N", NULL,
        "pub and proxy: the maximum number of subscriptions of one peer (250000).",
        flags_parse_number, subscription_count_max, .min = 1, .max = INT32_MAX),
    ROW("max-subscription-bytes", "BYTES", NULL,
        "pub and proxy: the memory limit for all subscriptions (512M, or 2K for each of "
        "--max-subscriptions).",
        flags_parse_bytes, subscription_bytes_max, .min = 1, .max = INT64_MAX),
    ROW("ipc-mode", "MODE", NULL, "The permissions of the socket files of ipc://, such as 660.",
        parse_mode, ipc_mode),
    ROW("profile", "balanced|latency|throughput", NULL,
        "How many messages a busy sender batches: a trade between latency and throughput.",
        parse_choice, profile),
    ROW("poll", NULL, NULL, "Poll instead of sleeping: lower latency, and one busy core.",
        flags_parse_switch, poll),
    ROW("json", NULL, NULL, "Print each message, or the result of bench, as a line of JSON.",
        flags_parse_switch, json),
    ROW("size", "BYTES", "64", "bench: the size of a body.", flags_parse_bytes, size,
        .max = 1 << 30),
    ROW("outstanding", "N", "1", "bench req: how many requests are in flight.", flags_parse_number,
        outstanding, .min = 1, .max = 1 << 20),
    ROW("warmup", "N", "0", "bench req: send this many requests before measuring.",
        flags_parse_number, warmup, .max = INT64_MAX),
};

const struct flags_command tool_command = {
    .name = "msg",
    .usage = "[bench] MODE --connect URL | --listen URL [OPTION...]",
    .summary = "send and receive messages, also with msg-rs, nng and ZeroMQ peers",
    .details =
        "Modes:\n"
        "  req, rep          requests and their replies\n"
        "  pub, sub          publications, by topic\n"
        "  push, pull        work items, each to one receiver\n"
        "  survey, respond   a question to all peers, and their responses\n"
        "  pair, bus         both ways, with one peer or with all\n"
        "  dealer, router    like pair and rep, for the ZeroMQ sockets of these names\n"
        "  proxy router-dealer|xsub-xpub|pull-push   forward between two sockets; the first\n"
        "                    takes --listen or --connect, the second --back-listen or "
        "--back-connect\n"
        "  bench req|rep|pub|sub|push|pull   measure rate and latency\n"
        "  keygen            print a new CURVE key pair\n"
        "\n"
        "Received bodies go to standard output, one per line.\n"
        "\n"
        "Exit status: 0; 1 if a peer, a reply or a message did not arrive in time, or the peer\n"
        "refused the connection; 64 if the command line is wrong.",
    .rows = rows,
    .row_count = BASE_COUNT_OF(rows),
    .argument_min = 0,
    .argument_max = 2,
};

static bool
has_ipc(const struct tool_list *urls)
{
    for (size_t i = 0; i < urls->count; i++)
        if (tool_is_ipc(urls->items[i]))
            return true;
    return false;
}

static const char *
limit_conflict(const struct tool *tool)
{
    const struct tool_options *o = &tool->options;
    enum skein_msg_pattern pattern = tool->mode->pattern;
    if (o->heartbeat_timeout_ns && o->heartbeat_ns == SKEIN_NEVER)
        return "--heartbeat-timeout-ms needs heartbeats; remove it or --heartbeat-ms 0";
    if (o->heartbeat_timeout_ns && o->heartbeat_timeout_ns <= o->heartbeat_ns)
        return "--heartbeat-timeout-ms must exceed --heartbeat-ms";
    enum skein_msg_pattern sender =
        tool->mode->run == tool_run_proxy ? tool->mode->back_pattern : pattern;
    if (o->peer_outstanding_max && sender != SKEIN_MSG_REQ && sender != SKEIN_MSG_PUSH &&
        sender != SKEIN_MSG_DEALER)
        return "--max-peer-outstanding is only for req, push, dealer, and their proxies";
    if (o->last_value_bytes_max && pattern != SKEIN_MSG_PUB && pattern != SKEIN_MSG_XSUB)
        return "--max-last-value-bytes is only for pub and proxy xsub-xpub";
    if (tool->bench && o->size > o->message_bytes_max)
        return "--size exceeds --max-message; raise that on both sides";
    return NULL;
}

static const char *
conflict(const struct tool *tool)
{
    const struct tool_options *o = &tool->options;
    enum skein_msg_pattern pattern = tool->mode->pattern;
    bool curve = o->curve_secret_key || o->curve_server_key;
    if (o->connect.count + o->listen.count == 0)
        return "give --connect URL or --listen URL, such as tcp://127.0.0.1:7000";
    bool proxy = tool->mode->run == tool_run_proxy;
    if (proxy != (o->back_connect.count + o->back_listen.count > 0))
        return proxy ? "give --back-listen URL or --back-connect URL for the second socket"
                     : "--back-listen and --back-connect are only for proxy";
    if (proxy && o->data)
        return "a proxy sends only what it receives; remove --data";
    if (o->topics.count > 0 && pattern != SKEIN_MSG_PUB && pattern != SKEIN_MSG_SUB)
        return "--topic is only for pub and sub";
    if (o->topics.count > 1 && pattern == SKEIN_MSG_PUB)
        return "pub takes one --topic";
    if (o->prefix && pattern != SKEIN_MSG_SUB)
        return "--prefix is only for sub";
    if (o->data && (pattern == SKEIN_MSG_SUB || pattern == SKEIN_MSG_PULL))
        return "sub and pull send nothing; remove --data";
    if (o->ipc_mode && !has_ipc(&o->listen) && !has_ipc(&o->back_listen))
        return "--ipc-mode is only for listening at ipc://PATH";
    if (o->whole && o->data)
        return "give --whole or --data, not both";
    if (o->whole && (proxy || tool->bench || tool->mode->run == tool_run_reply ||
                     tool->mode->run == tool_run_receive))
        return "--whole is only for modes that send standard input";
    if (o->token && o->secret)
        return "give --token or --secret, not both";
    if (o->plain && curve)
        return "give --plain or CURVE keys, not both";
    if (o->plain && (!strchr(o->plain, ':') || strcspn(o->plain, ":") >= sizeof(tool->username)))
        return "--plain takes USER:PASSWORD, each of at most 255 bytes";
    if ((o->plain || curve) && o->dialect && o->dialect - 1 != SKEIN_MSG_DIALECT_ZMTP)
        return "--plain and CURVE keys are only for --dialect zmtp";
    if (o->compress > 1 && (o->plain || curve || o->dialect > 1))
        return "--compress is only for --dialect msg";
    return limit_conflict(tool);
}

int
tool_options_check(const struct tool *tool)
{
    const char *text = conflict(tool);
    if (text)
        fprintf(stderr, "skein msg: %s\n", text);
    return text ? FLAGS_EXIT_USAGE : 0;
}
