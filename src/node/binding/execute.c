/* SPDX-License-Identifier: Apache-2.0 */
/* Executes each kind of gateway call on a node. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "cluster/partition/node.h"
#include "core/trace/trace.h"
#include "node/binding/attempts.h"
#include "node/binding/gateway.h"
#include "node/binding/machine.h"
#include "node/service.h"
#include "replica/audit.h"
#include "replica/inspect.h"
#include "replica/replica.h"
#include "replica/session/sessions.h"
#include "replica/snapshot/backup.h"
#include "skein/feed.h"
#include "skein/memory.h"
#include "skein/timer.h"

#define WAIT_NS_MAX UINT64_C(1000000000)
/* The polling interval for changes that wake no fiber: a new edition, and changes to state that is
 * on other nodes or shards. */
#define POLL_NS UINT64_C(50000000)
/* The size limit for a write in binding_start, because the gateway keeps a buffer of this size. */
#define STARTED_BYTES_MAX ((size_t)64 << 10)
/* This limit is above any valid command_bytes_max. */
#define REQUEST_BYTES_MAX ((size_t)64 << 20)
/* A follower's call takes no further record once its reply has this size. */
#define FEED_REPLY_BYTES_MAX ((size_t)256 << 10)
#define FEED_REPLY_END 2

static uint64_t
binding_deadline_ns(void *node, uint64_t timeout_ns)
{
    return node_command_deadline(node, timeout_ns ? skein_deadline_in(timeout_ns) : SKEIN_NEVER);
}

/* Waits until every node can understand the write. If the command must be encoded differently for
 * that, @form receives the new encoding. */
static int
await_upgrade(struct skein_node *node, const struct skein_gateway_call *call,
              struct wire_writer *form)
{
    const struct skein_partition_request *request = &call->request;
    const struct node_versions *versions = &node->versions;
    uint64_t deadline_ns = call->deadline_ns;
    if (node->is_in_rollout && skein_deadline_in(2 * POLL_NS) < deadline_ns)
        deadline_ns = skein_deadline_in(2 * POLL_NS);
    for (;;) {
        form->count = 0;
        if (versions->is_known &&
            node_has_edition(node, call->edition, bytes_borrow(request->key, request->key_bytes),
                             deadline_ns) &&
            (!versions->is_mixed ||
             binding_negotiate(node, bytes_borrow(request->command, request->command_bytes), form)))
            return 0;
        uint64_t next_ns = skein_deadline_in(POLL_NS);
        bool has_leader = !node->replicas.root || replica_leader(node->replicas.root) != 0;
        if (next_ns >= deadline_ns)
            return has_leader && versions->is_known ? -SKEIN_EFORMAT : -SKEIN_ENOLEADER;
        if (skein_sleep(next_ns) < 0)
            return -SKEIN_ECLOSED;
    }
}

/* Passes on the errors that guarantee that the write was not applied. Any other error becomes
 * -SKEIN_EUNKNOWN, so that the caller does not assume that the write had no effect. */
static int
outcome_of_write(int rc)
{
    static const int kept[] = {SKEIN_ENOLEADER, SKEIN_EBUSY,    SKEIN_ETOOBIG, SKEIN_ELATCHED,
                               SKEIN_ECLOSED,   SKEIN_EINVALID, EOPNOTSUPP,    SKEIN_ESESSION,
                               SKEIN_EREPEATED, SKEIN_ENOMEM};
    for (size_t i = 0; rc < 0 && i < BASE_COUNT_OF(kept); i++)
        if (rc == -kept[i])
            return rc;
    return rc < 0 ? -SKEIN_EUNKNOWN : 0;
}

/* Returns a copy of @reply after @cursor and its NUL, and releases @cursor. */
static struct bytes
join_cursor(struct skein_bytes *cursor, struct bytes reply)
{
    struct wire_writer both = {0};
    wire_put_raw(&both, cursor->data, strlen((const char *)cursor->data) + 1);
    wire_put_raw(&both, reply.data, reply.count);
    struct bytes joined = bytes_copy(both.data, both.count);
    wire_writer_deinit(&both);
    skein_bytes_unref(cursor);
    return joined;
}

struct submission {
    struct skein_node *node;
    const struct skein_gateway_call *call;
    struct wire_writer *scratch;
    struct bytes *reply;
};

static int
submit(void *arg, struct bytes command)
{
    const struct submission *it = arg;
    struct skein_partition_request request = it->call->request;
    request.write = it->call->kind == SKEIN_GATEWAY_WRITE;
    request.command = command.data;
    request.command_bytes = command.count;
    it->scratch->count = 0;
    binding_put_command(it->scratch, &request);
    request.command = it->scratch->data;
    request.command_bytes = it->scratch->count;
    if (!it->call->wants_cursor)
        return partition_api_request(it->node->machine.partitions, &request, it->reply,
                                     it->call->deadline_ns);
    struct skein_bytes reply, cursor;
    int rc = skein_feed_request(it->node, &request, &reply, &cursor, it->call->deadline_ns);
    if (rc < 0)
        return rc;
    *it->reply = join_cursor(&cursor, bytes_borrow(reply.data, reply.count));
    skein_bytes_unref(&reply);
    return 0;
}

static int
run_request(struct skein_node *node, const struct skein_gateway_call *call,
            struct wire_writer *scratch, struct bytes *out_reply)
{
    const struct skein_partition_request *request = &call->request;
    const struct bytes command = bytes_borrow(request->command, request->command_bytes);
    struct submission it = {node, call, scratch, out_reply};
    struct wire_writer form = {0};
    if (call->kind != SKEIN_GATEWAY_WRITE)
        return submit(&it, command);
    int rc = await_upgrade(node, call, &form);
    if (rc == 0)
        rc = outcome_of_write(
            submit(&it, form.count ? bytes_borrow(form.data, form.count) : command));
    wire_writer_deinit(&form);
    if (rc == -SKEIN_EINVALID && request->session && !request->level &&
        request->sequence != SESSIONS_OPEN && request->sequence != SESSIONS_CLOSE)
        rc = binding_repeat(node, command, submit, &it);
    return rc;
}

/* Passes on a command that is written later, in the form that every node understands. */
static int
hand_over(struct skein_node *node, const struct skein_gateway_call *call, struct bytes *out_reply)
{
    struct skein_gateway_call step = *call;
    struct wire_writer form = {0};
    int rc = await_upgrade(node, call, &form);
    if (form.count > 0) {
        step.request.command = form.data;
        step.request.command_bytes = form.count;
    }
    if (rc == 0 && call->kind == SKEIN_GATEWAY_ATTEMPT_SUCCEED)
        rc = binding_attempt_end(node, &step);
    else if (rc == 0)
        rc = binding_transaction_step(node, &step, out_reply);
    wire_writer_deinit(&form);
    return rc;
}

static int
run_attempt_call(struct skein_node *node, const struct skein_gateway_call *call,
                 struct wire_writer *scratch, struct bytes *out_reply)
{
    if (call->kind == SKEIN_GATEWAY_ATTEMPT_SUCCEED && call->request.command_bytes > 0)
        return hand_over(node, call, out_reply);
    if (call->kind != SKEIN_GATEWAY_ATTEMPT_TAKE)
        return binding_attempt_end(node, call);
    int rc = binding_attempt_take(node, call, scratch);
    *out_reply = bytes_borrow(scratch->data, scratch->count);
    return rc;
}

static void
on_written(void *call, int status, struct bytes reply, const struct trace_stages *stages)
{
    const struct skein_node *node = gateway_owner_of(call);
    reply = bytes_ref(reply);
    if (status == 0)
        status = adapter_take_reply(node->machine.adapter, &reply);
    if (status != -SKEIN_EMOVED)
        node_record_request(gateway_owner_of(call), true, skein_coarse_now_ns() - stages->total_ns,
                            status);
    gateway_end_started(call, status == -SKEIN_EMOVED ? status : outcome_of_write(status), reply);
    bytes_unref(&reply);
}

/* Starts a write without waiting for it, and returns whether it did. Only a plain write on the
 * leader of an unpartitioned cluster qualifies, because it needs no routing or retries. */
static bool
binding_start(void *owner, struct skein_gateway_call *call, struct wire_writer *scratch)
{
    struct replica *root = ((struct skein_node *)owner)->replicas.root;
    const struct skein_partition_request *request = &call->request;
    const struct node_versions *versions = &((struct skein_node *)owner)->versions;
    if (!versions->is_known || versions->is_mixed)
        return false;
    if (call->kind != SKEIN_GATEWAY_WRITE || call->wants_cursor || request->session ||
        request->level || request->key_bytes + request->command_bytes > STARTED_BYTES_MAX ||
        !root || !replica_leads(root) || replica_check_unpartitioned(root) < 0 ||
        (call->edition > 1 && call->edition > replica_edition(root).machine))
        return false;
    if (partition_api_is_short(((struct skein_node *)owner)->machine.partitions, (struct bytes){0},
                               bytes_borrow(request->command, request->command_bytes)))
        return false;
    binding_put_command(scratch, request);
    struct replica_call write = {.replica = root,
                                 .kind = REPLICA_WRITE,
                                 .command = partition_api_wrap(scratch->data, scratch->count)};
    if (audit_is_on())
        audit_direct_call(&write);
    int rc = replica_start(&write, call->deadline_ns, on_written, call);
    bytes_unref(&write.command);
    return rc == 0;
}

static void
binding_end_started(void *node)
{
    replica_end_started(((struct skein_node *)node)->replicas.root);
}

static void
collect(void *replies, const void *reply, size_t reply_bytes)
{
    wire_put_u64(replies, reply_bytes);
    wire_put_raw(replies, reply, reply_bytes);
}

static int
read_all(struct skein_node *node, const struct skein_gateway_call *call,
         struct wire_writer *scratch, struct bytes *out_reply)
{
    struct wire_writer replies = {0};
    struct skein_bytes cursor;
    int rc;
    binding_put_command(scratch, &call->request);
    if (!call->wants_cursor) {
        rc = skein_partitions_read_all(node->machine.partitions, scratch->data, scratch->count,
                                       collect, &replies, call->deadline_ns);
        if (rc == 0)
            *out_reply = bytes_copy(replies.data, replies.count);
    } else {
        rc = skein_feed_read_all(node, scratch->data, scratch->count, collect, &replies, &cursor,
                                 call->deadline_ns);
        if (rc == 0)
            *out_reply = join_cursor(&cursor, bytes_borrow(replies.data, replies.count));
    }
    wire_writer_deinit(&replies);
    return rc;
}

static int
wait_for_change(struct skein_node *node, uint64_t *seen)
{
    int rc = skein_node_wait_change(node, seen, skein_deadline_in(WAIT_NS_MAX));
    if (rc == -SKEIN_EMOVED || rc == -EOPNOTSUPP)
        rc = skein_sleep(skein_deadline_in(POLL_NS));
    return rc == -SKEIN_ECANCELED ? -SKEIN_ECLOSED : 0;
}

static int
wait_for_view(struct skein_node *node, uint64_t digest, struct wire_writer *scratch,
              struct bytes *out_reply)
{
    struct skein_node_view view = {.digest = digest};
    int rc = skein_node_wait_view(node, &view, skein_deadline_in(WAIT_NS_MAX));
    if (rc < 0)
        return rc == -SKEIN_ETIMEDOUT ? 0 : rc;
    wire_put_raw(scratch, &view, sizeof view);
    *out_reply = bytes_borrow(scratch->data, scratch->count);
    return 0;
}

static void
put_event(void *out, const struct skein_node_event *event)
{
    char node[12], time_ms[24];
    snprintf(node, sizeof node, "%u", event->node);
    snprintf(time_ms, sizeof time_ms, "%" PRIu64, event->time_ms);
    const char *texts[] = {event->type, node, time_ms, event->message, event->data, event->cursor};
    for (size_t i = 0; i < BASE_COUNT_OF(texts); i++)
        wire_put_raw(out, texts[i], strlen(texts[i]) + 1);
}

/*
 * Copies @data to @out_text, which the caller has zeroed.
 * **Returns** false if the bytes do not fit or contain a NUL.
 */
static bool
copy_text(const void *data, size_t count, char *out_text, size_t capacity)
{
    if (count > 0 && count < capacity)
        memcpy(out_text, data, count);
    return strlen(out_text) == count;
}

static int
wait_for_events(struct skein_node *node, const struct skein_partition_request *request,
                struct wire_writer *scratch, struct bytes *out_reply)
{
    char types[1024] = "", cursor[SKEIN_NODE_CURSOR_BYTES] = "";
    if (!copy_text(request->command, request->command_bytes, types, sizeof types) ||
        !copy_text(request->key, request->key_bytes, cursor, sizeof cursor))
        return -SKEIN_EINVALID;
    int rc = skein_node_wait_events(node, types, cursor, put_event, scratch,
                                    cursor[0] ? skein_deadline_in(WAIT_NS_MAX) : 0);
    if (rc < 0 && (rc != -SKEIN_ETIMEDOUT || !cursor[0]))
        return rc;
    wire_put_raw(scratch, cursor, strlen(cursor) + 1);
    *out_reply = bytes_borrow(scratch->data, scratch->count);
    return 0;
}

/* Passes on the errors that guarantee that nothing was changed. Any other error becomes
 * -SKEIN_EUNKNOWN, so that the caller does not assume that the operation had no effect. */
static int
outcome_of_operation(int rc)
{
    static const int kept[] = {SKEIN_EINVALID, SKEIN_ENOTFOUND, SKEIN_EREFUSED,
                               SKEIN_ETOOBIG,  SKEIN_EAGAIN,    EOPNOTSUPP};
    for (size_t i = 0; i < BASE_COUNT_OF(kept); i++)
        if (rc == -kept[i])
            return rc;
    return rc < 0 ? -SKEIN_EUNKNOWN : 0;
}

/* Appends the bytes and a NUL. **Returns** false if they contain a NUL themselves. */
static bool
put_text(struct wire_writer *out, const void *data, size_t count)
{
    wire_put_raw(out, data, count);
    wire_put_u8(out, 0);
    return count == 0 || !memchr(data, 0, count);
}

static void
put_cursor(struct wire_writer *out, uint8_t kind, struct skein_feed *feed)
{
    const char *cursor = skein_feed_cursor(feed);
    wire_put_u8(out, kind);
    collect(out, cursor, strlen(cursor));
}

/* Each call opens the feed anew, so a follower that is dropped leaves nothing behind. */
static int
follow(struct skein_node *node, const struct skein_gateway_call *call, struct wire_writer *scratch,
       struct bytes *out_reply)
{
    const struct skein_partition_request *request = &call->request;
    struct skein_feed *feed;
    struct skein_feed_record record;
    if (!put_text(scratch, request->key, request->key_bytes))
        return -SKEIN_EINVALID;
    int rc = skein_feed_open(&feed, node, request->command, request->command_bytes,
                             (const char *)scratch->data, call->deadline_ns);
    if (rc < 0)
        return rc;
    (void)skein_feed_cursor(feed); /* so that the wait ends before the caller's cursor is too old */
    scratch->count = 0;
    while (request->key_bytes > 0 && scratch->count < FEED_REPLY_BYTES_MAX &&
           (rc = skein_feed_next(feed, &record, scratch->count ? 0 : call->deadline_ns)) == 0) {
        put_cursor(scratch, record.is_removed, feed);
        collect(scratch, record.key.data, record.key.count);
        collect(scratch, record.value.data, record.value.count);
    }
    /* An error that comes after some records is met again by the next call. */
    if (scratch->count > 0 || rc == -SKEIN_ETIMEDOUT)
        rc = 0;
    if (rc == 0) {
        put_cursor(scratch, FEED_REPLY_END, feed);
        *out_reply = bytes_borrow(scratch->data, scratch->count);
    }
    skein_feed_close(feed);
    return rc;
}

static int
wait_for_cursor(struct skein_node *node, const struct skein_gateway_call *call,
                struct wire_writer *scratch)
{
    if (!put_text(scratch, call->request.key, call->request.key_bytes))
        return -SKEIN_EINVALID;
    return skein_feed_wait(node, (const char *)scratch->data, call->deadline_ns);
}

static int
manage(struct skein_node *node, const struct skein_partition_request *request,
       struct wire_writer *scratch, struct bytes *out_reply)
{
    char *result = NULL, why[SKEIN_WHY_BYTES_MAX] = "the request contains a NUL byte";
    int rc = -SKEIN_EINVALID;
    if (put_text(scratch, request->key, request->key_bytes) &&
        put_text(scratch, request->command, request->command_bytes)) {
        const char *operation = (const char *)scratch->data;
        rc = skein_node_manage(node, operation, operation + request->key_bytes + 1, &result, why);
    }
    const char *text = rc < 0 ? why : result;
    *out_reply = bytes_copy(text, strlen(text));
    skein_free(result);
    return outcome_of_operation(rc);
}

static int
look_up_role(struct skein_node *node, const struct skein_gateway_call *call,
             struct wire_writer *scratch, uint64_t *out_role)
{
    const struct skein_partition_request *request = &call->request;
    enum skein_role role = SKEIN_ROLE_NONE;
    struct skein_public_key key;
    int rc = 0;
    if (call->kind == SKEIN_GATEWAY_KEY_ROLE) {
        if (request->command_bytes != sizeof key.bytes)
            return -SKEIN_EINVALID;
        memcpy(key.bytes, request->command, sizeof key.bytes);
        rc = skein_node_key_role(node, &key, call->number != 0, &role);
    } else if (put_text(scratch, request->command, request->command_bytes)) {
        rc = skein_node_token_role(node, (const char *)scratch->data, call->number != 0, &role);
    }
    scratch->count = 0;
    *out_role = role;
    return rc;
}

static int
read_local(struct skein_node *node, const struct skein_gateway_call *call,
           struct wire_writer *scratch, struct bytes *out_reply)
{
    struct wire_writer answer = {0};
    void *machine;
    int rc = skein_node_local(node, false, &machine, call->deadline_ns);
    if (rc < 0)
        return rc;
    binding_put_command(scratch, &call->request);
    node_query_local(node, bytes_borrow(scratch->data, scratch->count), &answer);
    *out_reply = bytes_copy(answer.data, answer.count);
    wire_writer_deinit(&answer);
    return 0;
}

static int
binding_execute(void *owner, const struct skein_gateway_call *call, struct wire_writer *scratch,
                struct bytes *out_reply)
{
    struct skein_node *node = owner;
    struct skein_partitions *partitions = node->machine.partitions;
    struct skein_node_status status;
    uint64_t number = call->number;
    int rc = -SKEIN_EINVALID;
    if (call->request.key_bytes + call->request.command_bytes > REQUEST_BYTES_MAX)
        return -SKEIN_ETOOBIG;
    switch (call->kind) {
    case SKEIN_GATEWAY_WRITE:
    case SKEIN_GATEWAY_READ:
        return run_request(node, call, scratch, out_reply);
    case SKEIN_GATEWAY_READ_ALL:
        return read_all(node, call, scratch, out_reply);
    case SKEIN_GATEWAY_WATCH:
        binding_put_command(scratch, &call->request);
        return node_watch(node, bytes_borrow(scratch->data, scratch->count), number) < 0
                   ? -SKEIN_ECLOSED
                   : 0;
    case SKEIN_GATEWAY_VIEW:
        return wait_for_view(node, number, scratch, out_reply);
    case SKEIN_GATEWAY_EVENTS:
        return wait_for_events(node, &call->request, scratch, out_reply);
    case SKEIN_GATEWAY_FEED:
        return follow(node, call, scratch, out_reply);
    case SKEIN_GATEWAY_FEED_WAIT:
        return wait_for_cursor(node, call, scratch);
    case SKEIN_GATEWAY_MANAGE:
        return manage(node, &call->request, scratch, out_reply);
    case SKEIN_GATEWAY_READ_LOCAL:
        return read_local(node, call, scratch, out_reply);
    case SKEIN_GATEWAY_SESSION_CLOSE:
        return outcome_of_write(
            skein_partitions_session_close(partitions, call->request.session, call->deadline_ns));
    case SKEIN_GATEWAY_STATUS:
        skein_node_status(node, &status);
        memset(wire_put_space(scratch, sizeof status), 0, sizeof status);
        memcpy(scratch->data, &status, offsetof(struct skein_node_status, leads) + sizeof(bool));
        *out_reply = bytes_borrow(scratch->data, scratch->count);
        return 0;
    case SKEIN_GATEWAY_SESSION_OPEN:
        rc = outcome_of_write(
            skein_partitions_session_open(partitions, call->number, &number, call->deadline_ns));
        break;
    case SKEIN_GATEWAY_TRANSACTION_READ:
    case SKEIN_GATEWAY_TRANSACTION_END:
        return binding_transaction_step(node, call, out_reply);
    case SKEIN_GATEWAY_TRANSACTION_WRITE:
        return hand_over(node, call, out_reply);
    case SKEIN_GATEWAY_ATTEMPT_TAKE:
    case SKEIN_GATEWAY_ATTEMPT_SUCCEED:
    case SKEIN_GATEWAY_ATTEMPT_FAIL:
        return run_attempt_call(node, call, scratch, out_reply);
    case SKEIN_GATEWAY_TRANSACTION_BEGIN:
        rc = binding_transaction_begin(node, call, &number);
        break;
    case SKEIN_GATEWAY_WAIT:
        rc = wait_for_change(node, &number);
        break;
    case SKEIN_GATEWAY_KEY_ROLE:
    case SKEIN_GATEWAY_TOKEN_ROLE:
        rc = look_up_role(node, call, scratch, &number);
        break;
    case SKEIN_GATEWAY_LINK:
        number = number > UINT32_MAX ? 0 : skein_node_link(node, (uint32_t)number);
        rc = 0;
        break;
    }
    wire_put_u64(scratch, number);
    *out_reply = bytes_borrow(scratch->data, scratch->count);
    return rc;
}

const struct gateway_ops binding_node_ops = {.execute = binding_execute,
                                             .deadline_ns = binding_deadline_ns,
                                             .start = binding_start,
                                             .end_started = binding_end_started};
