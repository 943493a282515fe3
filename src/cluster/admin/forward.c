/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Forwards management calls from a data node to the root. The node that has the client
 * authenticates, authorizes and audits a call, and a member runs it unless it is ADMIN_LOCAL. A
 * ROOT_MANAGE request is one of
 *
 *   {"operation": NAME, "args": {}, "caller": NAME, "role": N, "command": BOOLEAN}
 *   {"news": [...]}    reports and events, as members send them to each other (peers.c)
 *
 * and the reply to the first is {"status": N, "error": N, "result": {}}.
 */
#include <stdio.h>

#include "cluster/admin/internal.h"
#include "cluster/partition/operator.h"
#include "cluster/partition/timeouts.h"

#define FOLLOW_NS (250 * MS_NS)

/* ---- the data node ---- */

/* **Ownership**: takes @request. */
static int
ask(struct partition_shard *shard, enum replica_kind kind, json_t *request, uint64_t deadline_ns,
    json_t **out_reply)
{
    struct wire_writer text = {0};
    struct bytes reply;
    wire_put_u8(&text, ROOT_MANAGE);
    admin_json_put(&text, request);
    json_decref(request);
    int rc = root_ask(shard, kind, &text, deadline_ns, &reply);
    *out_reply = reply.count ? admin_json_parse(reply.data, reply.count, NULL) : NULL;
    bytes_unref(&reply);
    return rc;
}

static void
forward(struct admin_call *call)
{
    bool reads = strcmp(call->operation->method, "GET") == 0;
    json_t *reply;
    int rc = ask(call->subject.partitions, reads ? REPLICA_READ : REPLICA_WRITE,
                 json_pack("{s:s,s:O,s:o,s:i,s:b}", "operation", call->operation->name, "args",
                           call->args, "caller", admin_json_format("%s", call->caller.name), "role",
                           (int)call->caller.role, "command", call->is_command),
                 call->deadline_ns, &reply);
    int64_t status = admin_integer(reply, "status");
    json_t *result = json_object_get(reply, "result");
    if (rc < 0 || status < 200 || status > 599) {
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

void
admin_send_news(struct skein_admin *admin)
{
    json_t *news = admin->peers.news, *reply;
    if (json_array_size(news) == 0)
        return;
    admin->peers.news = json_array();
    /* Reports and events that cannot be delivered now are dropped, as between members. */
    (void)ask(admin->partitions, REPLICA_WRITE, json_pack("{s:o}", "news", news),
              timeouts_deadline(node_timeouts(admin->replica, admin->partitions), TIMEOUT_ANSWER),
              &reply);
    json_decref(reply);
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
        call->deadline_ns =
            timeouts_deadline(node_timeouts(admin->replica, admin->partitions), TIMEOUT_ANSWER);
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

struct served {
    struct skein_admin *admin;
    json_t *request;
    struct wire_writer *reply;
    uint64_t deadline_ns;
    int rc;
    bool is_done;
    struct skein_waitq done;
};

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

static void
served_main(void *arg)
{
    struct served *served = arg;
    struct admin_call call;
    admin_call_init(&call, served->admin);
    call.operation = admin_operation_find(admin_text(served->request, "operation"));
    call.deadline_ns = served->deadline_ns;
    served->rc = run_call(&call, served->request);
    json_t *reply = json_pack("{s:i,s:i,s:O?}", "status", call.status, "error", call.error,
                              "result", call.json);
    admin_json_put(served->reply, reply);
    json_decref(reply);
    admin_call_deinit(&call);
    served->is_done = true;
    skein_wake_all(&served->done);
}

/* The call runs in a fiber of the management API's scope, so that the API can cancel it and close
 * before the partitions do. */
int
admin_serve_data_node(void *arg, uint32_t from, struct bytes request, struct wire_writer *reply,
                      uint64_t deadline_ns)
{
    struct skein_admin *admin = arg;
    struct served served = {admin, admin_json_parse(request.data, request.count, NULL), reply,
                            deadline_ns};
    json_t *news = json_object_get(served.request, "news");
    skein_waitq_init(&served.done);
    if (!served.request || admin->closing) {
        served.rc = served.request ? -SKEIN_ECLOSED : -SKEIN_EPROTO;
    } else if (news) {
        for (size_t i = 0; i < json_array_size(news); i++)
            admin_rebroadcast(admin, from, json_array_get(news, i));
    } else if (skein_spawn(&admin->scope, "admin-call", served_main, &served, SKEIN_STACK_LARGE) <
               0) {
        served.rc = -SKEIN_EBUSY;
    } else {
        skein_shield(true);
        while (!served.is_done)
            (void)!skein_wait(&served.done, SKEIN_NEVER);
        skein_shield(false);
    }
    json_decref(served.request);
    return served.rc;
}
