/* SPDX-License-Identifier: Apache-2.0 */
/* The client of the management API. Its state is static, because a process runs only one
 * command. */
#include "app/manage/call.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/amount.h"
#include "cluster/admin/access.h"
#include "net/identity/key_error.h"
#include "skein/fiber.h"
#include "skein/shard.h"

#define PAUSE_NS UINT64_C(100000000)
/* The timeouts for connecting and for a read request. They keep a node that hangs from using up the
 * time for trying the next node. Both suit a LAN, and grow with the latency (patience.c). */
#define CONNECT_NS UINT64_C(2000000000)
#define READ_NS UINT64_C(6000000000)
#define HEDGE_NS UINT64_C(400000000)

static struct {
    const char *command;
    struct nodes *nodes;
    struct admin_client *client;
    struct skein_tls *quic_tls;
    uint32_t last;
} run;

int
manage_parse_nodes(const struct flags_row *row, const char *text, void *field,
                   char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct nodes *nodes = field;
    int rc = nodes_parse(row, text, field, out_why);
    /* The addresses of SKEIN_CONNECT mean the same to every command. */
    const char *shared = getenv("SKEIN_CONNECT");
    bool is_shared = shared && strcmp(shared, text) == 0;
    if (rc == 0 && nodes->path == NODES_RESP && !strstr(text, "://") && !is_shared)
        nodes->path = NODES_HTTP;
    return rc;
}

/* Opens the TLS context for QUIC. Without --client-key it generates a throwaway key, which serves
 * only for encryption, and the token then determines the caller's role. */
static int
open_quic_tls(const char *path)
{
    char why[SKEIN_WHY_BYTES_MAX];
    struct skein_key key;
    int rc = path ? skein_key_load_why(&key, path, NULL) : skein_key_generate(&key);
    if (rc < 0) {
        fprintf(stderr, "skein %s: %s: %s\n", run.command, path ? path : "QUIC",
                key_error_text(rc));
        return rc;
    }
    rc = skein_tls_open_why(&run.quic_tls, &(struct skein_tls_options){.key = &key}, why);
    skein_key_wipe(&key);
    if (rc < 0)
        fprintf(stderr, "skein %s: QUIC: %s\n", run.command, why);
    return rc;
}

int
manage_open(const char *command, struct nodes *nodes, const char *secret, struct skein_tls *tls)
{
    bool is_token = strncmp(secret, ACCESS_TOKEN_PREFIX, strlen(ACCESS_TOKEN_PREFIX)) == 0;
    bool quic = nodes->path == NODES_QUIC;
    run.command = command;
    run.nodes = nodes;
    if (nodes->path == NODES_RESP)
        return 0;
    if (quic && secret[0] && !is_token) {
        fprintf(stderr, "skein %s: QUIC takes --token or --client-key, not a password\n", command);
        return -SKEIN_EINVALID;
    }
    int rc = quic ? open_quic_tls(nodes->access.client_key_file) : 0;
    if (rc < 0)
        return rc;
    run.client = admin_client_open(&(struct admin_client_options){
        .quic = quic,
        .relays = nodes->access.relays.count > 0 ? &nodes->access.relays : NULL,
        .token = is_token ? secret : NULL,
        .user = nodes->access.user ? nodes->access.user : KV_USER_DEFAULT,
        .password = secret[0] ? secret : NULL,
        .tls = quic ? run.quic_tls : tls});
    return 0;
}

void
manage_close(void)
{
    admin_client_close(run.client);
    skein_tls_close(run.quic_tls);
    memset(&run, 0, sizeof(run));
    patience_forget();
}

static const char *
doubt_about(const struct admin_request *request)
{
    if (strcmp(request->operation->method, "GET") == 0)
        return "; check the scheme and the port in --connect";
    return "; the change may or may not have been made";
}

bool
manage_send_to(uint32_t node, const struct admin_request *request, struct manage_result *out_result,
               uint64_t deadline_ns)
{
    const struct admin_target target = {.addr = run.nodes->list[node],
                                        .host = run.nodes->hosts[node],
                                        .tls_name = run.nodes->access.tls_name,
                                        .key = run.nodes->keys[node]};
    struct manage_result *result = out_result;
    char why[512];
    *result = (struct manage_result){.node = node};
    result->status =
        run.nodes->path == NODES_RESP
            ? manage_send_resp(run.nodes, node, request, &result->response, why, deadline_ns)
            : admin_client_send(run.client, &target, request, &result->response, why, deadline_ns);
    const char *doubt = result->status == -SKEIN_EUNKNOWN ? doubt_about(request) : "";
    if (result->status < 0)
        snprintf(result->why, sizeof(result->why), "%.206s: %.400s%s",
                 nodes_name(&target.addr).text, why, doubt);
    if (result->status < 300)
        return result->status > 0;
    json_t *error = admin_response_json(result->response, deadline_ns);
    snprintf(result->code, sizeof(result->code), "%s", admin_text(error, "error"));
    if (result->code[0])
        snprintf(result->why, sizeof(result->why), "%s", admin_text(error, "message"));
    else
        snprintf(result->why, sizeof(result->why),
                 "%.200s:%u answers with status %d; is that the address of --http?", target.host,
                 target.addr.port, result->status);
    json_decref(error);
    manage_result_deinit(result);
    return false;
}

const struct skein_addr *
manage_node_addr(uint32_t node)
{
    return &run.nodes->list[node];
}

struct sending {
    uint32_t node;
    const struct admin_request *request;
    struct manage_result *result;
    uint64_t deadline_ns;
};

static void
send_main(void *arg)
{
    const struct sending *sending = arg;
    (void)manage_send_to(sending->node, sending->request, sending->result, sending->deadline_ns);
}

uint64_t
manage_send_within(uint32_t node, const struct admin_request *request,
                   struct manage_result *out_result, uint64_t lan_ns, uint64_t deadline_ns)
{
    struct sending sending = {node, request, out_result, deadline_ns};
    if (lan_ns == SKEIN_NEVER) {
        send_main(&sending);
        return deadline_ns;
    }
    if (!patience_run(node, lan_ns, send_main, &sending) && out_result->status < 0) {
        bool reads = strcmp(request->operation->method, "GET") == 0;
        out_result->status = reads ? -SKEIN_ETIMEDOUT : -SKEIN_EUNKNOWN;
        snprintf(out_result->why, sizeof(out_result->why), "%.206s: no answer: %s%s",
                 nodes_name(&run.nodes->list[node]).text, skein_error_text(-SKEIN_ETIMEDOUT),
                 doubt_about(request));
    }
    return amount_min(deadline_ns, skein_deadline_in(patience_ns(lan_ns)));
}

/* Each flag is set if it held for some node in one pass over the nodes. The flags decide whether
 * another pass can help. */
struct round {
    bool is_reached, is_slow, may_have_data;
};

bool
manage_send(const struct admin_request *request, struct manage_result *out_result,
            uint64_t deadline_ns)
{
    bool reads = strcmp(request->operation->method, "GET") == 0;
    struct admin_request limited = *request;
    struct tour tour = tour_begin(run.nodes, run.last, deadline_ns);
    struct round round = {0};
    do {
        struct manage_result result;
        limited.connect_ns = patience_ns(CONNECT_NS);
        manage_send_within(tour.at, &limited, &result, reads ? READ_NS : SKEIN_NEVER, deadline_ns);
        bool unavailable = result.status == 503 && strcmp(result.code, "unhealthy") != 0 &&
                           strcmp(result.code, "failed") != 0;
        bool unsent = result.status < 0 && (reads || result.status != -SKEIN_EUNKNOWN);
        /* Do not overwrite a node's error reply with the less helpful failure to reach another
         * node. */
        if (!round.is_reached || !unsent)
            *out_result = result;
        if (!unavailable && !unsent) {
            run.last = tour.at;
            return result.response != NULL;
        }
        round.is_reached |= unavailable;
        round.may_have_data |= strcmp(result.code, "witness") != 0;
        round.is_slow |= result.status == -SKEIN_ETIMEDOUT || skein_now_ns() >= deadline_ns;
        if (!tour_ends_round(&tour))
            continue;
        if (!(round.is_reached || round.is_slow) || !round.may_have_data)
            return false;
        round = (struct round){0};
    } while (tour_next(&tour));
    return false;
}

struct hedge {
    struct admin_request request;
    uint64_t deadline_ns;
    uint32_t asked_count, ended_count;
    struct skein_waitq ended;
    bool is_answered;
    struct manage_result *result;
};

static void
hedge_main(void *arg)
{
    struct hedge *hedge = arg;
    struct manage_result result;
    uint32_t node = (run.last + hedge->asked_count++) % run.nodes->count;
    manage_send_to(node, &hedge->request, &result, hedge->deadline_ns);
    bool is_answer = result.status > 0 && result.status < 500 && !manage_lacks_operation(&result);
    if (hedge->is_answered)
        manage_result_deinit(&result);
    else if (is_answer || hedge->result->status <= 0)
        *hedge->result = result;
    hedge->is_answered |= is_answer;
    hedge->ended_count++;
    skein_wake_one(&hedge->ended);
}

bool
manage_send_hedged(const struct admin_request *request, struct manage_result *out_result,
                   uint64_t deadline_ns)
{
    uint64_t limit_ns = skein_deadline_in(patience_ns(READ_NS));
    struct hedge hedge = {*request, limit_ns < deadline_ns ? limit_ns : deadline_ns,
                          .result = out_result};
    struct skein_scope scope;
    uint32_t count = 0;
    hedge.request.connect_ns = patience_ns(CONNECT_NS);
    *out_result = (struct manage_result){0};
    skein_waitq_init(&hedge.ended);
    skein_scope_init(&scope);
    while (!hedge.is_answered && !skein_cancelled()) {
        bool asks_another =
            count < run.nodes->count && skein_now_ns() < hedge.deadline_ns &&
            skein_spawn(&scope, "hedge", hedge_main, &hedge, SKEIN_STACK_LARGE) == 0;
        count += asks_another;
        if (hedge.ended_count == count)
            break;
        (void)!skein_wait(&hedge.ended, asks_another ? skein_deadline_in(HEDGE_NS) : SKEIN_NEVER);
    }
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    if (hedge.is_answered)
        run.last = out_result->node;
    else if (out_result->status == 0 || skein_deadline_in(PAUSE_NS) < deadline_ns)
        return manage_send(request, out_result, deadline_ns);
    return out_result->response != NULL;
}

bool
manage_prefer_most_advanced(void)
{
    bool is_store = false;
    int64_t best = 0;
    for (uint32_t at = 0; at < run.nodes->count; at++) {
        struct manage_result result;
        json_t *view = manage_ask_within(at, "get-cluster", NULL, &result, READ_NS, SKEIN_NEVER);
        int64_t member = admin_integer(view, "node"); /* a data node shows a member's view */
        if (admin_integer_or(view, "asked_node", member) == member &&
            admin_integer(view, "applied_index") > best) {
            best = admin_integer(view, "applied_index");
            run.last = at;
        }
        is_store |= admin_is_true(view, "is_store");
        json_decref(view);
    }
    return is_store;
}

void
manage_prefer(uint32_t node)
{
    skein_assert(node < run.nodes->count);
    run.last = node;
}

bool
manage_knows_timeline(const json_t *history)
{
    const char *timeline = admin_text(history, "timeline");
    return timeline[strspn(timeline, "0")] != '\0';
}

static bool
is_current(const json_t *history)
{
    return manage_knows_timeline(history) && !json_is_false(json_object_get(history, "current"));
}

json_t *
manage_describe_history(struct manage_result *out_result, uint64_t deadline_ns)
{
    json_t *best = manage_get("describe-history", NULL, out_result, deadline_ns);
    uint32_t first = run.last;
    for (uint32_t i = 1; best && !is_current(best) && i < run.nodes->count; i++) {
        const struct admin_request request = {admin_operation_find("describe-history"),
                                              .connect_ns = patience_ns(CONNECT_NS)};
        struct manage_result result;
        uint32_t at = (first + i) % run.nodes->count;
        uint64_t limit_ns = manage_send_within(at, &request, &result, READ_NS, deadline_ns);
        json_t *other = manage_take_json(&result, limit_ns);
        if (is_current(other) || (manage_knows_timeline(other) && !manage_knows_timeline(best))) {
            json_decref(best);
            best = json_incref(other);
            run.last = at;
        }
        json_decref(other);
    }
    return best;
}

bool
manage_uses_resp(void)
{
    return run.nodes->path == NODES_RESP;
}

json_t *
manage_take_json(struct manage_result *result, uint64_t deadline_ns)
{
    if (!result->response)
        return NULL;
    json_t *value = admin_response_json(result->response, deadline_ns);
    manage_result_deinit(result);
    if (!value) {
        result->status = -SKEIN_EUNKNOWN;
        snprintf(result->why, sizeof(result->why), "the answer is incomplete or is not JSON");
    }
    return value;
}

json_t *
manage_get(const char *operation, json_t *args, struct manage_result *out_result,
           uint64_t deadline_ns)
{
    manage_send(&(struct admin_request){admin_operation_find(operation), args}, out_result,
                deadline_ns);
    json_decref(args);
    return manage_take_json(out_result, deadline_ns);
}

json_t *
manage_ask(uint32_t node, const char *operation, json_t *args, struct manage_result *out_result,
           uint64_t deadline_ns)
{
    return manage_ask_within(node, operation, args, out_result, SKEIN_NEVER, deadline_ns);
}

json_t *
manage_ask_within(uint32_t node, const char *operation, json_t *args,
                  struct manage_result *out_result, uint64_t lan_ns, uint64_t deadline_ns)
{
    const struct admin_request request = {admin_operation_find(operation), args, .own_syntax = true,
                                          .connect_ns = patience_ns(CONNECT_NS)};
    struct manage_result *result = out_result;
    deadline_ns = manage_send_within(node, &request, result, lan_ns, deadline_ns);
    json_t *answer = manage_take_json(result, deadline_ns);
    bool is_denied = result->status == 401 || result->status == 403 ||
                     result->status == -SKEIN_EIDENTITY ||
                     (result->status >= 400 && !result->code[0]);
    /* Over RESP a denial does not mean bad credentials, because those were checked on connecting.
     * It concerns only this command. */
    if (is_denied && run.nodes->path != NODES_RESP)
        result->status = nodes_deny(result->code[0] ? &run.nodes->list[node] : NULL, result->why);
    else if (result->status == -SKEIN_EUNKNOWN)
        result->status = -SKEIN_ETIMEDOUT;
    return answer;
}

/* Over HTTP and QUIC, the message text must be checked, because an unknown operation has the same
 * code not_found as a missing node or key. */
bool
manage_lacks_operation(const struct manage_result *result)
{
    return strcmp(result->code, "older_version") == 0 ||
           (result->status == 404 &&
            (strstr(result->why, "no such operation") || strstr(result->why, "no such path")));
}

void
manage_result_deinit(struct manage_result *result)
{
    admin_response_close(result->response);
    result->response = NULL;
}

int
manage_copy_body(struct manage_result *result, uint64_t timeout_ns)
{
    char piece[16 << 10];
    ssize_t count;
    while ((count = admin_response_read(result->response, piece, sizeof(piece),
                                        skein_deadline_in(timeout_ns))) > 0)
        if (fwrite(piece, 1, (size_t)count, stdout) != (size_t)count)
            break; /* main reports the failed output */
    manage_result_deinit(result);
    if (count < 0)
        fprintf(stderr, "skein %s: the answer is incomplete: %s\n", run.command,
                skein_error_text((int)count));
    return count < 0;
}

int
manage_complain(const struct manage_result *result)
{
    bool is_http = run.nodes->path == NODES_HTTP;
    if (result->status == -EACCES && nodes_denied())
        return 1;
    fprintf(stderr, "skein %s: %s%s\n", run.command, result->why,
            result->status == -ECONNREFUSED && is_http
                ? "; does a node serve --http there (skein dev)? --connect selects other nodes"
            : result->status == 401 ? " (--token, --token-file)"
                                    : "");
    return 1;
}

void
manage_print_text(const char *text, size_t width)
{
    size_t count = 0;
    for (const unsigned char *c = (const unsigned char *)text; *c; c++) {
        if ((*c & 0xc0) != 0x80 && width && count++ == width)
            return;
        bool is_c1 = c[0] == 0xc2 && c[1] >= 0x80 && c[1] < 0xa0;
        putchar(is_c1 || *c < ' ' || *c == 0x7f ? '?' : *c);
        c += is_c1;
    }
}

void
manage_print_time(const char *format, int64_t time_ms)
{
    char text[64] = "";
    struct tm local;
    if (localtime_r(&(time_t){time_ms / 1000}, &local))
        strftime(text, sizeof(text), format, &local);
    fputs(text, stdout);
}
