/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/admin/transport/library.h"

#include <errno.h>
#include <stdio.h>

#include "base/callback.h"
#include "cluster/admin/internal.h"
#include "skein/memory.h"

/* A data node has no events of its own, so it polls a member this often. */
#define POLL_NS (250 * MS_NS)

/*
 * A call from the process's own code needs no credentials, because the process already holds the
 * node's key and data.
 */
static void
begin_call(struct admin_call *call, struct skein_admin *admin, const char *name,
           const char *operation)
{
    admin_call_init(call, admin);
    call->caller = (struct admin_caller){ADMIN_BY_LOGIN, "library", .user = name,
                                         .ceiling = SKEIN_ROLE_ADMIN, .role = SKEIN_ROLE_ADMIN};
    call->operation = admin_operation_find(operation);
}

static int
error_of(const struct admin_call *call)
{
    if (admin_failed_as(call, "witness") || admin_failed_as(call, "unsupported"))
        return -EOPNOTSUPP;
    if (admin_failed_as(call, "change_running"))
        return -SKEIN_EAGAIN;
    switch (call->status) {
    case 400:
        return -SKEIN_EINVALID;
    case 404:
        return -SKEIN_ENOTFOUND;
    case 413:
        return -SKEIN_ETOOBIG;
    case 503:
        return -SKEIN_EAGAIN;
    case 504:
        return -SKEIN_EUNKNOWN;
    default:
        return call->status < 400 ? 0 : -SKEIN_EREFUSED;
    }
}

/* ---- operations ---- */

static bool
read_arguments(struct admin_call *call, const char *text)
{
    if (strlen(text) > ADMIN_REQUEST_BYTES_MAX) {
        admin_fail(call, 413, "too_large", "the arguments may have at most 32 KiB");
        return false;
    }
    json_t *args = admin_json_parse(text, strlen(text), NULL);
    if (!args) {
        admin_fail(call, 400, "invalid",
                   "the arguments must be a JSON object, as in {\"node\": 2}");
        return false;
    }
    json_decref(call->args);
    call->args = args;
    return true;
}

static int
copy_result(struct admin_call *call, char **out_result, char out_why[512])
{
    admin_seal_result(call);
    char *text = skein_zalloc(call->bytes.count + 1);
    if (!text) {
        snprintf(out_why, 512, "the operation has run, but there is no memory for its result");
        return -SKEIN_ENOMEM;
    }
    if (call->bytes.count > 0)
        memcpy(text, call->bytes.data, call->bytes.count);
    *out_result = text;
    return 0;
}

int
admin_library_call(struct skein_admin *admin, const char *name, const char *operation,
                   const char *args, char **out_result, char out_why[512])
{
    struct admin_call call;
    begin_call(&call, admin, name, operation);
    if (!call.operation)
        admin_fail(&call, 400, "invalid", "there is no operation \"%.64s\"; skein api lists them",
                   operation);
    else if (call.operation->flags & (ADMIN_TAKES_BYTES | ADMIN_GIVES_BYTES))
        admin_fail(&call, 409, "unsupported",
                   "%s transfers a file or a value, and works only over HTTP and QUIC", operation);
    else if (read_arguments(&call, args && args[0] ? args : "{}") && admin_authorize(&call))
        admin_run(&call);
    int rc = error_of(&call);
    if (rc < 0)
        snprintf(out_why, 512, "%s", admin_text(call.json, "message"));
    else if (out_result)
        rc = copy_result(&call, out_result, out_why);
    admin_call_deinit(&call);
    return rc;
}

/* ---- events ---- */

static void
deliver(const json_t *event, skein_node_event_fn *on_event, void *arg)
{
    const json_t *data = json_object_get(event, "data");
    struct wire_writer text = {0};
    if (json_is_object(data)) {
        admin_json_put(&text, data);
        text.data[text.count - 1] = '\0'; /* in place of the line feed */
    }
    CALLBACK(on_event(
        arg, &(struct skein_node_event){.type = admin_text(event, "type"),
                                        .node = (uint32_t)admin_integer(event, "node"),
                                        .time_ms = (uint64_t)admin_integer(event, "time_ms"),
                                        .message = admin_text(event, "message"),
                                        .data = text.data ? (const char *)text.data : "{}",
                                        .cursor = admin_text(event, "cursor")}));
    wire_writer_deinit(&text);
}

/* **Returns** the number of events delivered, or an error. */
static int
read_page(struct skein_admin *admin, const char *types, char cursor[SKEIN_NODE_CURSOR_BYTES],
          skein_node_event_fn *on_event, void *arg)
{
    struct admin_call call;
    begin_call(&call, admin, "", "list-events");
    json_object_set_new(call.args, "types", admin_json_format("%s", types ? types : ""));
    if (cursor[0])
        json_object_set_new(call.args, "after",
                            admin_json_bytes(cursor, strnlen(cursor, SKEIN_NODE_CURSOR_BYTES)));
    else
        json_object_set_new(call.args, "last", json_integer(0));
    call.deadline_ns = admin_deadline(admin, TIMEOUT_ANSWER);
    if (admin_accept(&call))
        admin_dispatch(&call);
    int rc = error_of(&call);
    if (rc == 0) {
        const json_t *events = json_object_get(call.json, "events");
        for (size_t i = 0; i < json_array_size(events); i++)
            deliver(admin_json_at(events, i), on_event, arg);
        snprintf(cursor, SKEIN_NODE_CURSOR_BYTES, "%s", admin_text(call.json, "cursor"));
        rc = (int)json_array_size(events);
    }
    admin_call_deinit(&call);
    return rc;
}

int
admin_library_events(struct skein_admin *admin, const char *types,
                     char cursor[SKEIN_NODE_CURSOR_BYTES], skein_node_event_fn *on_event, void *arg,
                     uint64_t deadline_ns)
{
    for (;;) {
        /* If a data node reaches no member, try again. The cursor has not moved, so no event is
         * lost. */
        int rc = read_page(admin, types, cursor, on_event, arg);
        if (rc != 0 && rc != -SKEIN_EAGAIN && rc != -SKEIN_EUNKNOWN)
            return rc;
        if (skein_now_ns() >= deadline_ns)
            return -SKEIN_ETIMEDOUT;
        uint64_t until_ns = admin->replica ? SKEIN_NEVER : skein_deadline_in(POLL_NS);
        rc = skein_wait(&admin->events.changed, until_ns < deadline_ns ? until_ns : deadline_ns);
        if (rc == -SKEIN_ECANCELED)
            return rc;
    }
}
