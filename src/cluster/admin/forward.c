/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs management operations on other nodes. The node that has the client authenticates, authorizes
 * and audits a call.
 *
 * A data node passes a whole call to a member, unless it is ADMIN_LOCAL. That is PEER_OPERATION:
 *
 *   {"operation": NAME, "args": {}, "caller": NAME, "role": N, "command": BOOLEAN}
 *
 * A handler has other nodes do a step of its work with PEER_OPERATION_STEP:
 *
 *   {"operation": NAME, "args": {}}
 *
 * The reply to an operation is {"status": N, "error": N, "result": {}}.
 */
#include <errno.h>
#include <stdio.h>

#include "base/amount.h"
#include "cluster/admin/internal.h"
#include "cluster/partition/map/directory.h"
#include "cluster/partition/operator.h"

#define FOLLOW_NS (250 * MS_NS)
#define PAUSE_NS (50 * MS_NS)

/* **Ownership**: takes @value. */
static void
put_json(struct wire_writer *out, json_t *value)
{
    admin_json_put(out, value);
    json_decref(value);
}

static json_t *
parse(struct bytes text)
{
    return text.count ? admin_json_parse(text.data, text.count, NULL) : NULL;
}

static bool
is_http_status(int64_t status)
{
    return status >= 200 && status <= 599;
}

/* Ends @call, which has run for another node. */
static void
finish(struct admin_call *call, struct wire_writer *reply)
{
    put_json(reply, json_pack("{s:i,s:i,s:O?}", "status", call->status, "error", call->error,
                              "result", call->json));
    admin_call_deinit(call);
}

/* ---- the data node ---- */

static void
forward(struct admin_call *call)
{
    const bool reads = strcmp(call->operation->method, "GET") == 0;
    struct wire_writer text = {0};
    put_json(&text, json_pack("{s:s,s:O,s:o,s:i,s:b}", "operation", call->operation->name, "args",
                              call->args, "caller", admin_json_format("%s", call->caller.name),
                              "role", (int)call->caller.role, "command", call->is_command));
    const struct peer_call request = {PEER_OPERATION, bytes_borrow(text.data, text.count),
                                      call->deadline_ns,
                                      .patience = reads ? TIMEOUT_EXCHANGE : TIMEOUT_COMMIT};
    struct peer_reply answer =
        directory_call_member(call->subject.partitions, (struct member_call){request, reads});
    const int rc = answer.status;
    json_t *reply = parse(answer.body);
    bytes_unref(&answer.body);
    wire_writer_deinit(&text);
    int64_t status = admin_integer(reply, "status");
    json_t *result = json_object_get(reply, "result");
    if (rc < 0 || !is_http_status(status)) {
        admin_fail_with(call, rc < 0 ? rc : -SKEIN_EUNKNOWN, "");
    } else {
        if (call->operation->run == admin_get_cluster && status == 200)
            json_object_set_new(result, "asked_node", json_integer(call->subject.node));
        admin_reply(call, json_is_object(result) ? json_incref(result) : NULL);
        call->status = (int)status;
        call->error = (int)admin_integer(reply, "error");
    }
    json_decref(reply);
}

void
admin_dispatch(struct admin_call *call)
{
    if (call->subject.replica || (call->operation->flags & ADMIN_LOCAL))
        call->operation->run(call);
    else
        forward(call);
}

/*
 * Each page of events continues from the previous page's cursor, so a failed request loses no
 * event.
 */
void
admin_follow_root(struct admin_call *call, admin_send_fn *send, void *arg)
{
    struct skein_admin *admin = call->admin;
    uint64_t alive_ns = 0;
    int rc = 0;
    if (!json_object_get(call->args, "last"))
        json_object_set_new(call->args, "last", json_integer(0));
    while (rc == 0 && admin_goes_on(call)) {
        call->deadline_ns = admin_deadline(admin, TIMEOUT_ANSWER);
        forward(call);
        json_t *events = json_object_get(call->json, "events");
        if (events)
            json_object_set(call->args, "after", json_object_get(call->json, "cursor"));
        /* The first keep-alive is sent only once there is a cursor, because it tells the client
         * that it will miss no event from here on. */
        if (skein_now_ns() >= alive_ns && (events || alive_ns)) {
            rc = send(arg, NULL);
            alive_ns = skein_deadline_in(ADMIN_KEEP_ALIVE_NS);
        }
        for (size_t i = 0; i < json_array_size(events) && rc == 0; i++)
            rc = send(arg, json_array_get(events, i));
        if (rc == 0 && admin_goes_on(call) &&
            skein_wait(&admin->events.changed, skein_deadline_in(FOLLOW_NS)) == -SKEIN_ECANCELED)
            break;
    }
}

/* ---- the member ---- */

/* Whether the call must be refused because another node leads. A SKEIN command is not passed on
 * from the member that runs it, so a command such as a change of members must run on the leader. */
static bool
needs_leader(const struct admin_call *call)
{
    uint32_t leader = control_figures(call->subject.replica).leader;
    return call->is_forwarded && (call->operation->flags & ADMIN_ON_LEADER) && leader &&
           leader != call->subject.node;
}

static int
run_call(struct admin_call *call, const json_t *request)
{
    const struct admin_operation *operation = call->operation;
    call->is_command = admin_is_true(request, "command");
    if (!operation || (operation->flags & ADMIN_LOCAL) ||
        (call->is_command && !operation->syntax.words))
        return -SKEIN_EPROTO;
    call->is_forwarded = call->is_command && strcmp(operation->method, "GET") != 0;
    call->caller.role = (enum skein_role)admin_integer(request, "role");
    call->status = operation->status;
    snprintf(call->caller.name, sizeof(call->caller.name), "%s", admin_text(request, "caller"));
    json_object_update(call->args, json_object_get(request, "args"));
    if (needs_leader(call))
        return -SKEIN_ENOTLEADER;
    /* A SKEIN command needs no role, because the rules of its user have already authorized it. */
    if (!call->is_command && call->caller.role < operation->role)
        admin_fail(call, 403, "forbidden", "%s needs the role %s, which %s lacks", operation->name,
                   skein_role_name(operation->role), call->caller.name);
    else if (admin_accept(call))
        operation->run(call);
    return 0;
}

int
admin_serve_data_node(void *arg, const struct peer_request *asked, struct wire_writer *reply)
{
    struct skein_admin *admin = arg;
    if (admin->closing)
        return -ESHUTDOWN;
    json_t *request = parse(asked->body);
    struct admin_call call;
    admin_call_init(&call, admin);
    call.operation = admin_operation_find(admin_text(request, "operation"));
    call.deadline_ns = asked->deadline_ns;
    int rc = run_call(&call, request);
    finish(&call, reply);
    json_decref(request);
    return rc;
}

/* ---- steps on other nodes ---- */

int
admin_serve_step(void *arg, const struct peer_request *asked, struct wire_writer *reply)
{
    struct skein_admin *admin = arg;
    json_t *request = parse(asked->body);
    struct admin_call call;
    admin_call_init(&call, admin);
    call.operation = admin_operation_find(admin_text(request, "operation"));
    call.is_forwarded = true;
    call.deadline_ns = amount_min(call.deadline_ns, asked->deadline_ns);
    json_object_update(call.args, json_object_get(request, "args"));
    const unsigned flags = call.operation ? call.operation->flags : 0;
    if (!(flags & ADMIN_FOR_PEERS) || (!admin->replica && (flags & ADMIN_ON_LEADER)))
        admin_fail(&call, 409, "unsupported", "node %u does not know this operation", admin->node);
    else if (admin_accept(&call))
        call.operation->run(&call);
    finish(&call, reply);
    json_decref(request);
    return 0;
}

bool
admin_leads_any(const struct admin_subject *subject, uint32_t node)
{
    for (uint32_t i = 0; i < subject->group_count; i++)
        if (control_figures(admin_subject_group(subject, i)).leader == node)
            return true;
    return false;
}

/* A leader is awaited as long as it leads, because Raft replaces a leader that has failed. */
static bool
still_leads(void *subject, uint32_t node)
{
    return admin_leads_any(subject, node);
}

static json_t *
describe_answer(const struct peer_reply *reply)
{
    json_t *body = parse(reply->body), *result = json_object_get(body, "result");
    int64_t status = admin_integer(body, "status");
    bool has_not_run = reply->status == -ENOTCONN || reply->status == -ESHUTDOWN ||
                       reply->status == -SKEIN_EBUSY || reply->status == -SKEIN_EPROTO;
    json_t *answer = json_pack("{s:i}", "node", (int)reply->node);
    if (json_is_object(result) && is_http_status(status)) {
        json_object_set_new(answer, "status", json_integer(status));
        json_object_set(answer, "result", result);
    } else {
        json_object_set_new(answer, "error",
                            json_string(has_not_run ? "unreachable" : "no_answer"));
    }
    json_decref(body);
    return answer;
}

json_t *
admin_ask_all(struct admin_call *call, const struct node_list *nodes, const char *operation,
              json_t *args, uint64_t deadline_ns)
{
    const unsigned flags = admin_operation_find(operation)->flags;
    struct wire_writer text = {0};
    skein_assert(flags & ADMIN_FOR_PEERS);
    put_json(&text, json_pack("{s:s,s:O}", "operation", operation, "args", args));
    const struct peer_call step = {PEER_OPERATION_STEP,
                                   bytes_borrow(text.data, text.count),
                                   deadline_ns,
                                   .arg = &call->subject,
                                   .patience = TIMEOUT_ANSWER,
                                   .is_awaited = flags & ADMIN_ON_LEADER ? still_leads : NULL};
    struct peer_replies replies =
        peer_call_all(call->admin->peer_node, nodes->numbers, nodes->count, &step);
    json_t *answers = json_array();
    for (uint32_t i = 0; i < replies.count; i++)
        json_array_append_new(answers, describe_answer(&replies.list[i]));
    peer_replies_deinit(&replies);
    wire_writer_deinit(&text);
    return answers;
}

void
admin_take_answer(struct admin_call *call, const json_t *answer)
{
    const uint32_t node = (uint32_t)admin_integer(answer, "node");
    json_t *result = json_object_get(answer, "result");
    if (result) {
        int status = (int)admin_integer(answer, "status");
        admin_reply(call, json_incref(result));
        call->status = status < 400 ? call->status : status;
    } else if (strcmp(admin_text(answer, "error"), "unreachable") == 0) {
        admin_fail(call, 503, "not_leader",
                   "node %u leads, but is unreachable or runs an older version", node);
    } else {
        admin_fail(call, 504, "outcome_unknown", "node %u leads, and has not answered", node);
    }
}

void
admin_ask(struct admin_call *call, uint32_t node, const char *operation, json_t *args,
          uint64_t deadline_ns)
{
    json_t *answers =
        admin_ask_all(call, &(struct node_list){1, {node}}, operation, args, deadline_ns);
    admin_take_answer(call, json_array_get(answers, 0));
    json_decref(answers);
}

uint32_t
admin_ask_leader(struct admin_call *call, const char *operation, json_t *args)
{
    uint32_t leader;
    do {
        leader = control_figures(call->admin->replica).leader;
        if (leader)
            admin_ask(call, leader, operation, args, call->deadline_ns);
        else
            admin_fail_with(call, -SKEIN_ENOLEADER, "");
    } while ((admin_failed_as(call, "no_leader") || admin_failed_as(call, "not_leader")) &&
             skein_deadline_in(2 * PAUSE_NS) < call->deadline_ns &&
             skein_sleep(skein_deadline_in(PAUSE_NS)) == 0);
    return leader;
}
