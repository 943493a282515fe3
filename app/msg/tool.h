/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_MSG_TOOL_H
#define APP_MSG_TOOL_H

#include "app/flags.h"
#include "base/wire.h"
#include "skein/fiber.h"
#include "skein/http.h"
#include "skein/msg_auth.h"
#include "skein/msg_quic.h"
#include "skein/msg_tls.h"

/* `skein msg`: one socket, driven from the command line. */

#define TOOL_LIST_COUNT_MAX 64
#define TOOL_BATCH_COUNT 256
#define TOOL_UNLIMITED UINT64_MAX
#define TOOL_TIMEOUT_NS UINT64_C(5000000000)

/* The values of a flag that may be repeated. */
struct tool_list {
    const char *items[TOOL_LIST_COUNT_MAX];
    size_t count;
};

struct tool_tls_options {
    const char *certificate_file, *key_file, *raw_key_file, *ca_file, *name;
    struct tool_list pins;
    bool insecure, allow_tls12;
};

struct tool_options {
    struct tool_tls_options tls;
    uint32_t quic_packet_bytes, subscription_count_max, peer_count_max, ipc_mode;
    uint64_t subscription_bytes_max, last_value_bytes_max;
    uint64_t peer_send_bytes_max, peer_recv_bytes_max, send_bytes_max, recv_bytes_max;
    uint64_t heartbeat_ns, heartbeat_timeout_ns;
    uint64_t peer_outstanding_max;
    const char *metrics;
    struct tool_list connect, listen, back_connect, back_listen, topics;
    const char *data, *token, *secret, *routing_id;
    const char *plain, *curve_secret_key, *curve_server_key;
    /* Each of these is an enum's value plus 1, or 0 if the flag was not given. */
    unsigned dialect, compress, overflow, profile;
    uint64_t count, interval_ns, timeout_ns, peers, compress_above, message_bytes_max;
    uint64_t size, outstanding, warmup;
    bool whole, prefix, json, poll;
};

struct tool;

struct tool_mode {
    const char *name;
    enum skein_msg_pattern pattern;
    /* Each returns the exit status. */
    int (*run)(struct tool *tool);
    int (*bench)(struct tool *tool);     /* may be NULL */
    enum skein_msg_pattern back_pattern; /* the pattern of a proxy's second socket */
};

struct tool {
    struct tool_options options;
    const struct tool_mode *mode;
    bool bench;

    struct skein_msg_socket *socket;
    struct skein_msg_socket *back; /* the second socket of a proxy */
    struct skein_msg_token token;
    struct skein_msg_challenge challenge;
    struct skein_msg_tls_options secure;
    struct skein_msg_quic_options quic;
    struct skein_http_server *metrics;
    char username[256];
    struct skein_task task;   /* runs the mode */
    struct skein_scope scope; /* holds that task and the fibers that accompany it */
    bool had_peer, refused, interrupted;
    char last_failure[SKEIN_WHY_BYTES_MAX]; /* the last failure that was reported */
    int last_error;
    uint64_t quiet_until_ns;

    uint64_t next_count, next_ns; /* the state of tool_next_body */
    struct wire_writer input, output;
    size_t input_used;
    bool input_ended;
};

static inline bool
tool_is_ipc(const char *url)
{
    return strncmp(url, "ipc://", 6) == 0;
}

/* ---- options.c ---- */

extern const struct flags_command tool_command;

/* tool_options_check - refuse flags that do not fit the mode. **Returns** 0 or an exit status. */
int tool_options_check(const struct tool *tool);

/* ---- connect.c ---- */

/* tool_open - open the socket and its endpoints. **Returns** 0 or an exit status. */
int tool_open(struct tool *tool);

/* tool_close - close the socket and report what was lost. **Returns** the final exit status. */
int tool_close(struct tool *tool, int status);

/* tool_timeout_ns - --timeout-ms or its default. */
uint64_t tool_timeout_ns(const struct tool *tool);

/* tool_fail - explain that @action failed with @code. **Returns** the exit status. */
int tool_fail(struct tool *tool, const char *action, int code);

/* tool_wait_peers - wait for --peers before the first message. **Returns** 0 or an exit status. */
int tool_wait_peers(struct tool *tool);

/* tool_send - send all @count messages, however slow the peers are. **Returns** 0 or an error. */
int tool_send(struct tool *tool, const struct skein_msg *messages, size_t count);

/* tool_flush - wait until everything was written, with the same timeouts as tool_send.
 * **Returns** 0 or an exit status. */
int tool_flush(struct tool *tool);

/* tool_has_peer - whether any peer is connected. */
bool tool_has_peer(struct tool *tool);

/* tool_topic - the topic to publish. */
struct skein_bytes tool_topic(const struct tool *tool);

/* ---- secure.c ---- */

/* tool_secure - open the TLS context that the flags ask for, and keep reloading its files.
 * **Returns** 0 or an exit status. */
int tool_secure(struct tool *tool);

/* tool_transport_options - the options for an endpoint at @url, or NULL if its transport does
 * not encrypt. */
const void *tool_transport_options(const struct tool *tool, const char *url);

/* ---- metrics.c ---- */

/* tool_serve_metrics - start the server of --metrics, if any. **Returns** 0 or an exit status. */
int tool_serve_metrics(struct tool *tool);

/* ---- text.c ---- */

/* tool_next_body - wait for the next body to send: --data, or a line or all of standard input.
 * **Returns** 1; 0 at the end; an error. */
int tool_next_body(struct tool *tool, struct skein_bytes *out_body);

/* tool_print - write received messages to standard output. **Returns** 0 or an exit status. */
int tool_print(struct tool *tool, const struct skein_msg *messages, size_t count);

/* ---- modes.c ---- */

int tool_run_request(struct tool *tool);
int tool_run_reply(struct tool *tool);
int tool_run_send(struct tool *tool);
int tool_run_receive(struct tool *tool);
int tool_run_survey(struct tool *tool);
int tool_run_both(struct tool *tool);
int tool_run_proxy(struct tool *tool);

/* ---- bench.c ---- */

int tool_bench_request(struct tool *tool);
int tool_bench_send(struct tool *tool);
int tool_bench_receive(struct tool *tool);

#endif
