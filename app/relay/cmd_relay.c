/* SPDX-License-Identifier: Apache-2.0 */
/* skein relay: forwards QUIC packets between nodes that cannot reach each other directly. */
#include <errno.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "app/commands.h"
#include "app/flags.h"
#include "app/world.h"
#include "base/mem.h"
#include "core/io/text_file.h"
#include "core/process/limits.h"
#include "net/addr.h"
#include "net/identity/key_error.h"
#include "net/quic/relay.h"
#include "skein/file.h"
#include "skein/memory.h"
#include "skein/process.h"
#include "skein/quic.h"

#define REPORT_INTERVAL_NS UINT64_C(60000000000)
#define WHY_BYTES 1024
#define ALLOW_FILE_BYTES_MAX ((size_t)16 << 20)
/* A client sends only datagrams, so this flow control window matters only for sizing its queues,
 * which get 256 KiB. The memory budget below is large enough for all clients at once. */
#define WINDOW_BYTES ((size_t)1 << 20)
#define BUDGET_BYTES_PER_CLIENT (5 * WINDOW_BYTES)

struct relay_options {
    struct skein_addr listen, listen_tcp;
    const char *key_file, *allow_file;
    bool allow_any_key;
    uint64_t bytes_per_second;
    uint32_t client_count_max;
};

struct key_list {
    struct skein_public_key *keys; /* sorted */
    size_t count, capacity;
};

struct relay_command {
    struct relay_options options;
    struct skein_signals *signals;
    struct key_list allowed;
};

#define FIELD(member) FLAGS_FIELD(struct relay_options, member)

static const struct flags_row rows[] = {
    {"listen", "ADDRESS", NULL, "the UDP address to serve on, such as [::]:7400",
     flags_parse_address, FIELD(listen), .required = true, .env = "relay-listen"},
    {"listen-tcp", "ADDRESS", NULL,
     "also serve on this TCP address, such as [::]:443, for nodes without UDP", flags_parse_address,
     FIELD(listen_tcp), .env = "relay-listen-tcp"},
    {"key", "FILE", NULL, "the relay's key, from skein key new", flags_parse_text, FIELD(key_file),
     .required = true, .env = "relay-key"},
    {"allow", "FILE", NULL, "the public keys that may use the relay, one on each line",
     flags_parse_text, FIELD(allow_file), .env = "relay-allow"},
    {"allow-any-key", NULL, NULL, "let anybody who can reach the relay use it", flags_parse_switch,
     FIELD(allow_any_key), .env = "relay-allow-any-key"},
    {"rate", "BYTES", "8M", "how many bytes each key may send per second", flags_parse_bytes,
     FIELD(bytes_per_second), 1024, UINT64_C(1) << 40, .env = "relay-rate"},
    {"max-clients", "N", "1024", "how many keys may be connected at once", flags_parse_number,
     FIELD(client_count_max), 2, 50000, .env = "relay-max-clients"},
};

static const struct flags_command command = {
    .name = "relay",
    .usage = "--listen ADDRESS --key FILE --allow FILE [OPTION...]",
    .summary = "forward encrypted packets between nodes behind NATs",
    .details =
        "Nodes register with the relay under their keys and can then dial each other by key.\n"
        "They move to a direct path as soon as hole punching finds one. The relay cannot\n"
        "read what it forwards. SIGHUP makes it read the file of --allow again, and disconnect\n"
        "the keys that are no longer there. SIGTERM or Ctrl-C stops it.",
    .rows = rows,
    .row_count = BASE_COUNT_OF(rows),
};

static int
compare_keys(const void *a, const void *b)
{
    return memcmp(a, b, SKEIN_PUBLIC_KEY_BYTES);
}

static bool
admit(void *arg, const struct skein_identity *peer, const char *protocol)
{
    const struct relay_command *relay = arg;
    return relay->options.allow_any_key ||
           bsearch(peer->key, relay->allowed.keys, relay->allowed.count,
                   sizeof(*relay->allowed.keys), compare_keys);
}

static bool
add_key(struct key_list *list, const char *line)
{
    size_t bytes = strcspn(line, "#");
    while (bytes > 0 && strchr(" \t", line[bytes - 1]))
        bytes--;
    if (bytes == 0)
        return true;
    mem_grow(&list->keys, &list->capacity, list->count, sizeof(*list->keys));
    return skein_public_key_parse(&list->keys[list->count++], line, bytes) == 0;
}

static bool
parse_keys(struct key_list *list, const char *path, struct text_file *file, char out_why[WHY_BYTES])
{
    for (const char *line; (line = text_file_next_line(file));) {
        if (!add_key(list, line)) {
            snprintf(out_why, WHY_BYTES,
                     "%.800s:%u: expected one public key in UTF-8, the 64 hexadecimal digits that "
                     "skein key show prints",
                     path, (unsigned)file->line);
            return false;
        }
    }
    if (list->count == 0) {
        snprintf(out_why, WHY_BYTES, "%.800s lists no key, so nobody could use the relay", path);
        return false;
    }
    qsort(list->keys, list->count, sizeof(*list->keys), compare_keys);
    return true;
}

/* Reads the allowed keys from their file. After a failure the previous keys stay in force. */
static bool
load_keys(struct relay_command *relay, char out_why[WHY_BYTES])
{
    const char *path = relay->options.allow_file;
    struct key_list list = {0};
    struct text_file file;
    if (text_file_load(&file, path, ALLOW_FILE_BYTES_MAX, TEXT_FILE_LINES) < 0) {
        snprintf(out_why, WHY_BYTES, "--allow %.800s: %s", path, file.why);
        return false;
    }
    bool parsed = parse_keys(&list, path, &file, out_why);
    text_file_deinit(&file);
    mem_free(parsed ? relay->allowed.keys : list.keys);
    if (parsed)
        relay->allowed = list;
    return parsed;
}

static void
report(struct skein_quic *quic, struct skein_quic_relay *relay, const char *event)
{
    struct skein_quic_relay_stats stats;
    struct skein_quic_stats endpoint;
    skein_quic_relay_stats_read(relay, &stats);
    skein_quic_stats_read(quic, &endpoint);
    uint64_t refused_count = endpoint.refused_count;
    for (size_t i = 0; i < SKEIN_TLS_FAILURE_COUNT; i++)
        refused_count += endpoint.handshake_failure_counts[i];
    skein_log(
        SKEIN_LOG_INFO, "relay", event,
        "clients=%" PRIu64 " forwarded=%" PRIu64 " forwarded_bytes=%" PRIu64 " over_rate=%" PRIu64
        " unknown_key=%" PRIu64 " malformed=%" PRIu64 " queue_full=%" PRIu64 " refused=%" PRIu64,
        stats.client_count, stats.forwarded_count, stats.forwarded_bytes, stats.limited_count,
        stats.unknown_count, stats.malformed_count, endpoint.dropped_datagram_count, refused_count);
}

static int
open_endpoint(struct relay_command *relay, const struct skein_key *key,
              struct skein_quic **out_quic)
{
    struct skein_quic_options options = {
        .admit = admit,
        .admit_arg = relay,
        .reset_key = key,
        .stream_window_bytes = 1024,
        .stream_count_max = 1,
        .connection_window_bytes = WINDOW_BYTES,
        .budget_bytes = relay->options.client_count_max * BUDGET_BYTES_PER_CLIENT,
        .connection_count_max = relay->options.client_count_max,
    };
    int rc = skein_tls_open_why(&options.tls, &(struct skein_tls_options){.key = key}, NULL);
    if (rc == 0)
        rc = skein_quic_open_why(out_quic, &relay->options.listen, &options, NULL);
    skein_tls_close(options.tls);
    return rc;
}

static void
reload(struct relay_command *state, struct skein_quic_relay *relay)
{
    char why[WHY_BYTES];
    if (!state->options.allow_file)
        skein_log(SKEIN_LOG_INFO, "relay", "nothing to reload", "why=\"any key is allowed\"");
    else if (load_keys(state, why))
        skein_log(SKEIN_LOG_INFO, "relay", "keys reloaded", "keys=%zu disconnected=%zu",
                  state->allowed.count, quic_relay_admit_again(relay));
    else
        skein_log(SKEIN_LOG_ERROR, "relay", "keeping the previous keys", "why=\"%s\"", why);
}

static void
serve_until_stopped(struct relay_command *state, struct skein_quic *quic,
                    struct skein_quic_relay *relay)
{
    for (;;) {
        struct skein_signal signal;
        int rc = skein_signals_next(state->signals, &signal, skein_deadline_in(REPORT_INTERVAL_NS));
        if (rc == -SKEIN_ETIMEDOUT)
            report(quic, relay, "statistics");
        else if (rc >= 0 && signal.number == SIGHUP)
            reload(state, relay);
        else
            break;
    }
    report(quic, relay, "stopping");
}

static int
listen_tcp(const struct relay_command *state, struct skein_quic_relay *relay)
{
    const struct skein_addr *local = &state->options.listen_tcp;
    char addr[NET_ADDR_TEXT_BYTES];
    int rc = local->port == 0 ? 0 : quic_relay_listen_tcp(relay, local);
    if (rc < 0)
        fprintf(stderr, "skein relay: cannot listen on TCP %s: %s%s\n",
                net_addr_format(local, addr), skein_error_text(rc),
                rc == -EACCES ? "; a port below 1024 needs CAP_NET_BIND_SERVICE" : "");
    return rc;
}

static int
serve(struct relay_command *state, const struct skein_key *key)
{
    struct skein_quic *quic = NULL;
    struct skein_quic_relay *relay = NULL;
    struct skein_quic_relay_options options = {.bytes_per_second = state->options.bytes_per_second};
    struct skein_addr local = state->options.listen;
    char addr[NET_ADDR_TEXT_BYTES], id[SKEIN_PUBLIC_KEY_TEXT_BYTES];
    int rc = open_endpoint(state, key, &quic);
    if (rc == 0)
        rc = skein_quic_relay_open_why(&relay, quic, &options, NULL);
    if (rc == 0)
        rc = quic_relay_take_hellos(relay);
    if (rc < 0) {
        fprintf(stderr, "skein relay: cannot listen on UDP %s: %s\n", net_addr_format(&local, addr),
                rc == -EOPNOTSUPP ? "this build has no QUIC" : skein_error_text(rc));
    } else if ((rc = listen_tcp(state, relay)) == 0) {
        skein_quic_local(quic, &local);
        skein_log(SKEIN_LOG_INFO, "relay", "listening", "address=%s key=%s",
                  net_addr_format(&local, addr), skein_public_key_format(&key->public_key, id));
        serve_until_stopped(state, quic, relay);
    }
    skein_quic_relay_close(relay);
    skein_quic_close(quic, 0);
    return rc < 0;
}

static int
run(void *arg)
{
    struct relay_command *relay = arg;
    struct skein_key key;
    char why[WHY_BYTES];
    if (relay->options.allow_file && !load_keys(relay, why)) {
        fprintf(stderr, "skein relay: %s\n", why);
        return 1;
    }
    int rc = skein_key_load_why(&key, relay->options.key_file, NULL);
    if (rc < 0) {
        fprintf(stderr, "skein relay: --key %s: %s\n", relay->options.key_file, key_error_text(rc));
        return 1;
    }
    int status = serve(relay, &key);
    skein_key_wipe(&key);
    return status;
}

int
cmd_relay(int argc, char **argv)
{
    struct relay_command relay = {0};
    char **arguments;
    int count;
    enum flags_outcome outcome =
        flags_parse(&command, argc - 1, argv + 1, &relay.options, &arguments, &count);
    if (outcome != FLAGS_RUN)
        return flags_exit(outcome);
    if ((relay.options.allow_file != NULL) == relay.options.allow_any_key) {
        fprintf(stderr, "skein relay: say who may use the relay, with either --allow FILE or "
                        "--allow-any-key\n");
        return FLAGS_EXIT_USAGE;
    }
    limits_raise_descriptors(); /* each client over TCP takes a descriptor */
    int rc = skein_signals_open(&relay.signals, (int[]){SIGTERM, SIGINT, SIGHUP}, 3);
    if (rc < 0) {
        fprintf(stderr, "skein relay: cannot catch signals: %s\n", skein_error_text(rc));
        return 1;
    }
    struct obs_sink sink = world_sink(&(struct skein_log_levels){.fallback = SKEIN_LOG_INFO});
    struct skein_log_sink *previous = skein_log_set_sink(&sink);
    int status = world_run("relay", run, &relay);
    skein_log_set_sink(previous);
    skein_signals_close(relay.signals);
    mem_free(relay.allowed.keys);
    return status;
}
