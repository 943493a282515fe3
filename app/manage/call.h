/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_MANAGE_CALL_H
#define APP_MANAGE_CALL_H

#include <stdbool.h>
#include <stdint.h>

#include "app/client/tour.h"
#include "app/manage/manage.h"
#include "app/progress.h"
#include "cluster/admin/transport/client.h"

/* The flag definitions for a command that speaks HTTP by default. Without SKEIN_API, it uses
 * SKEIN_CONNECT as the other commands do (flags.c). */
/* clang-format off */
#define MANAGE_ROWS(type) \
    {"connect", "LIST", "http://127.0.0.1:7201,127.0.0.1:7202,127.0.0.1:7203", \
        "The nodes to try in order, separated by commas: http://HOST:PORT or https://HOST:PORT " \
        "for --http, quic://KEY@HOST:PORT for a peer address, or redis://HOST:PORT for a " \
        "client address.", \
        manage_parse_nodes, FLAGS_FIELD(type, nodes), .env = "api"}, \
    {"timeout-ms", "MS", "10000", "How long to keep trying.", flags_parse_number, \
        FLAGS_FIELD(type, timeout_ns), 1, 86400000, 1000000}, \
    NODES_API_ROWS(type), NODES_ACCESS_ROWS(type)
/* clang-format on */

/* manage_parse_nodes - like nodes_parse, with http:// as the default. */
flags_parse_fn manage_parse_nodes;

/* The result of a request, whose body may still be unread. It is safe to call manage_result_deinit
 * on a zeroed struct. */
struct manage_result {
    int status;                      /* the HTTP status, or a negative error of admin_client_send */
    struct admin_response *response; /* set only after success */
    char code[32];                   /* the error code in the node's reply */
    char why[768];
    uint32_t node; /* the node's index in --connect */
};

/* manage_send_to - ask one node. **Returns** whether that succeeded. */
bool manage_send_to(uint32_t node, const struct admin_request *request,
                    struct manage_result *out_result, uint64_t deadline_ns);
/* manage_send_within - manage_send_to, which also ends after @lan_ns (patience.c) unless that is
 * SKEIN_NEVER. **Returns** the deadline for reading the body. */
uint64_t manage_send_within(uint32_t node, const struct admin_request *request,
                            struct manage_result *out_result, uint64_t lan_ns,
                            uint64_t deadline_ns);
/* manage_send - ask the nodes in turn while it is safe to repeat the request, beginning with the
 * one that answered last. */
bool manage_send(const struct admin_request *request, struct manage_result *out_result,
                 uint64_t deadline_ns);
/* manage_send_hedged - like manage_send, for a request that is safe to run twice. If a node is slow
 * to answer, it also asks the next node, and takes the first answer. */
bool manage_send_hedged(const struct admin_request *request, struct manage_result *out_result,
                        uint64_t deadline_ns);
/* manage_prefer - have requests begin with this node. */
void manage_prefer(uint32_t node);
/* manage_describe_history - the result of describe-history, if possible from a node that has the
 * cluster's current records. Later requests begin with that node. **Returns** as manage_get. */
json_t *manage_describe_history(struct manage_result *out_result, uint64_t deadline_ns);
/* manage_knows_timeline - whether that result, which may be NULL, is from a node that belongs to a
 * cluster. A node with an empty disk does not until it has met its peers. */
bool manage_knows_timeline(const json_t *history);
/* manage_uses_resp - whether --connect has client addresses. */
bool manage_uses_resp(void);
/* manage_take_json - parse the body of a successful response, and close the response. **Returns**
 * NULL after any failure. */
json_t *manage_take_json(struct manage_result *result, uint64_t deadline_ns);
/* manage_get - manage_send, then manage_take_json. **Ownership**: takes @args. */
json_t *manage_get(const char *operation, json_t *args, struct manage_result *out_result,
                   uint64_t deadline_ns);
/* manage_ask - the result of @operation at one node, or NULL. Over RESP it prefers the command that
 * every release knows. A refusal of our credentials is printed once, and becomes -EACCES. */
json_t *manage_ask(uint32_t node, const char *operation, json_t *args,
                   struct manage_result *out_result, uint64_t deadline_ns);
/* manage_ask_within - the same, with the limits of manage_send_within. */
json_t *manage_ask_within(uint32_t node, const char *operation, json_t *args,
                          struct manage_result *out_result, uint64_t lan_ns, uint64_t deadline_ns);
const struct skein_addr *manage_node_addr(uint32_t node);
/* manage_lacks_operation - whether the node's release is too old to know the operation. */
bool manage_lacks_operation(const struct manage_result *result);
/* manage_send_resp - like admin_client_send. It may add nodes to @nodes (resp.c). */
int manage_send_resp(struct nodes *nodes, uint32_t node, const struct admin_request *request,
                     struct admin_response **out_response, char out_why[512],
                     uint64_t deadline_ns) SKEIN_MUST_CHECK;
void manage_result_deinit(struct manage_result *result);

/* These return the exit status. */
/* manage_copy_body - copy the body to standard output, and end the response. */
int manage_copy_body(struct manage_result *result, uint64_t timeout_ns);
/* manage_complain - print why the request failed. */
int manage_complain(const struct manage_result *result);

/* manage_print_text - print at most @width characters, or with 0 all, without control characters.
 */
void manage_print_text(const char *text, size_t width);
/* manage_print_time - the local time, in the format of strftime. */
void manage_print_time(const char *format, int64_t time_ms);

/* ---- patience.c ---- */

/* Timeouts that grow with the network latency. Each @lan_ns is a timeout that suits a LAN, and each
 * @node is an index into --connect. */

/* patience_ns - @lan_ns, lengthened according to the latency that is known so far. */
uint64_t patience_ns(uint64_t lan_ns);
/* patience_forget - the next session measures the latency again. */
void patience_forget(void);
/* patience_ask_ns - like patience_ns, but it first asks @node for the cluster's timeout unit if no
 * node has answered that question yet. Suspends. */
uint64_t patience_ask_ns(uint32_t node, uint64_t lan_ns);
/* patience_run - run @step, which waits for @node, and cancel it after patience_ns(@lan_ns). If the
 * step is slow, the latency is measured meanwhile, which may extend that timeout. **Returns** false
 * if the time ran out. */
bool patience_run(uint32_t node, uint64_t lan_ns, void (*step)(void *arg), void *arg);

/* ---- wait.c ---- */

/* Waiting for the cluster's long work, of the @kinds in disk/progress.h. */

/* manage_follow - progress_wait_follow with a fresh view. It asks at most once a second. */
void manage_follow(struct progress_wait *wait, unsigned kinds);

/* manage_send_patiently - manage_send for a request that is answered only after long work. It gives
 * up when that work has not advanced for @patience_ns. */
bool manage_send_patiently(const struct admin_request *request, unsigned kinds,
                           uint64_t patience_ns, struct manage_result *out_result);

#endif
