/* SPDX-License-Identifier: Apache-2.0 */
/*
 * PEER_HISTORY, which carries the requests of request.h between nodes.
 *
 *   request: u8 action | u32 partition | u64 offset | u64 number | file
 *   reply:   u16 error | the action's reply
 */
#include <errno.h>
#include <stdio.h>

#include "base/amount.h"
#include "base/audit_act.h"
#include "cluster/history/keeper_internal.h"
#include "cluster/partition/timeouts.h"
#include "cluster/partition/node_list.h"
#include "peer/call.h"
#include "replica/control.h"
#include "replica/inspect.h"
#include "replica/replica.h"
#include "skein/file.h"

#define FLUSH_NS (1500 * MS_NS)
#define BASES_NS (500 * MS_NS)
#define ERASE_NS (30000 * MS_NS)
#define LEND_NS (60000 * MS_NS)
#define VISITOR_COUNT 64u

static struct timeouts
timeouts_of(const struct history_keeper *keeper)
{
    return node_timeouts(keeper->root, keeper->host ? partition_host_shard(keeper->host) : NULL);
}

/* ---- each replica of the node ---- */

struct round {
    struct history_keeper *keeper;
    enum history_action action;
    uint64_t barrier_deadline_ns;
    uint32_t *partitions;
    size_t count, next;
    struct history_survey *survey;
};

struct visit {
    const struct round *round;
    struct history_watermark watermark;
    bool is_running;
};

/*
 * Records the replica's watermark, which says that all writes acknowledged before a time are
 * applied up to an index. The time must be read before the read barrier for that to be true.
 */
static void
visit_replica(void *arg, struct replica *replica)
{
    struct visit *visit = arg;
    enum history_action action = visit->round->action;
    if (replica_phase(replica) != REPLICA_RUNNING)
        return;
    visit->is_running = true;
    visit->watermark.chain = history_chain_of(replica);
    if (action != HISTORY_LIST_WATERMARKS && action != HISTORY_ERASE)
        return;
    uint64_t asked = audit_moment();
    uint64_t time_ms = replica_now_ms(replica);
    int rc = control_catch_up(replica, visit->round->barrier_deadline_ns);
    visit->watermark.index = control_figures(replica).applied_index;
    if (rc == 0 && replica_machine_is_whole(replica))
        visit->watermark.time_ms = time_ms;
    audit_act_if(visit->watermark.time_ms, AUDIT_ACT_VOUCHES, replica, "a mark of the history",
                 asked);
    audit_act(AUDIT_ACT_WATERMARK, replica, &visit->watermark, 0);
    (void)!history_flush(replica, skein_deadline_in(FLUSH_NS));
    /*
     * Request a new checkpoint after an erase. Otherwise a restart would apply the erased entries
     * again, and so put them back into the history.
     */
    if (action == HISTORY_ERASE)
        replica_want_checkpoint(replica);
}

static void
visitor_main(void *arg)
{
    struct round *round = arg;
    while (round->next < round->count && !skein_cancelled()) {
        struct visit visit = {round, .watermark.node = round->keeper->replica->node};
        uint32_t partition = round->partitions[round->next++];
        if (keeper_visit(round->keeper, partition, visit_replica, &visit) == 0 && visit.is_running)
            history_survey_add_watermark(round->survey, &visit.watermark);
    }
}

static void
visit_all(struct history_keeper *keeper, enum history_action action, struct history_survey *survey)
{
    struct round round = {keeper, action, timeouts_deadline(timeouts_of(keeper), TIMEOUT_COMMIT),
                          .survey = survey};
    struct skein_scope scope;
    round.partitions = keeper_partitions(keeper, &round.count);
    skein_scope_init(&scope);
    for (size_t i = 1; i < round.count && i < VISITOR_COUNT; i++)
        (void)!skein_spawn(&scope, "history-mark", visitor_main, &round, SKEIN_STACK_SMALL);
    visitor_main(&round);
    skein_scope_join(&scope);
    mem_free(round.partitions);
}

/* ---- the actions ---- */

static void
describe_cluster(const struct history_keeper *keeper, struct history_survey *survey)
{
    const struct partition_map *map = partition_shard_map(partition_host_shard(keeper->host));
    if (keeper->root && replica_phase(keeper->root) == REPLICA_RUNNING) {
        memcpy(survey->timeline, history_chain_of(keeper->root).lineage, sizeof survey->timeline);
        survey->group_count = replica_group_count(keeper->root);
        snprintf(survey->machine, sizeof survey->machine, "%s", keeper->replica->machine_ops->name);
    }
    survey->partition_count = map ? map->count : survey->group_count;
    survey->partitions = mem_alloc((survey->partition_count + 1) * sizeof *survey->partitions);
    for (uint32_t i = 0; i < survey->partition_count; i++)
        survey->partitions[i] = map ? partition_at(map, i)->id : i;
}

/*
 * Waits briefly for the chains that have no base (stored checkpoint) yet. A chain that has just
 * begun, as in a new cluster or after a split, is about to get its first base.
 */
static void
await_bases(struct history_keeper *keeper)
{
    uint64_t deadline_ns = skein_deadline_in(BASES_NS);
    if (keeper->folder.has_new_run || keeper->has_missed_bases)
        keeper_await_look(keeper);
    while (keeper->is_storing_first && skein_wait(&keeper->stored, deadline_ns) == 0)
        continue;
}

static int
list(struct history_keeper *keeper, enum history_action action, struct wire_writer *reply)
{
    struct history_survey survey = {0};
    struct history_node node = {keeper->replica->node, .now_ms = skein_wall_ns() / MS_NS,
                                .window_ms = keeper->options.window_ms};
    visit_all(keeper, action, &survey);
    if (action == HISTORY_LIST_WATERMARKS)
        await_bases(keeper);
    int rc = history_files_list(keeper->folder.dir, node.node, &survey.files);
    if (rc == 0 && !keeper->host)
        rc = -SKEIN_ECLOSED;
    if (rc == 0) {
        describe_cluster(keeper, &survey);
        for (size_t i = 0; i < survey.files.count; i++)
            node.bytes += survey.files.list[i].bytes;
        node.budget_bytes = keeper->retention.limit_bytes;
        node.held_until_ms = keeper->held_until_ms > node.now_ms ? keeper->held_until_ms : 0;
        history_survey_add_node(&survey, &node);
        history_survey_encode(reply, &survey);
    }
    history_survey_deinit(&survey);
    return rc;
}

static void
note_lending(struct history_keeper *keeper)
{
    if (skein_now_ns() >= keeper->lent_until_ns)
        keeper->lent_since_ms = skein_wall_ns() / MS_NS;
    keeper->lent_until_ns = skein_deadline_in(LEND_NS);
}

static int
read_file(struct history_keeper *keeper, const struct history_request *request,
          struct wire_writer *reply)
{
    struct history_name name;
    uint64_t offset = request->offset;
    if (!history_name_parse(request->file, &name) || offset > INT64_MAX / 2)
        return -SKEIN_EINVALID;
    if (name.kind == HISTORY_FILE_LENT_BASE)
        note_lending(keeper);
    if (history_name_is_stream(&name))
        return keeper_read_stream(keeper, &name, offset, reply);
    return history_file_read(keeper->folder.dir, &name, offset, request->number, reply);
}

static int
lend(struct history_keeper *keeper, uint32_t partition)
{
    note_lending(keeper);
    for (size_t i = 0; i < keeper->borrowed_count; i++)
        if (keeper->borrowed[i] == partition)
            return 0;
    if (keeper->borrowed_count > SKEIN_PARTITION_COUNT_MAX + REPLICA_GROUPS_MAX)
        return -SKEIN_EBUSY;
    mem_grow(&keeper->borrowed, &keeper->borrowed_capacity, keeper->borrowed_count,
             sizeof partition);
    keeper->borrowed[keeper->borrowed_count++] = partition;
    return 0;
}

/*
 * Deletes all history files. Recording is off meanwhile, and a replica that finds its log file gone
 * starts a new one. Every replica first catches up (visit_all), so the history afterwards has no
 * entry from before the erase.
 */
static int
erase(struct history_keeper *keeper)
{
    struct history_survey survey = {0};
    uint64_t deadline_ns = skein_deadline_in(ERASE_NS / 2);
    int rc = 0;
    keeper->erasing_count++;
    keeper->folder.is_on = false;
    visit_all(keeper, HISTORY_ERASE, &survey);
    while (keeper->is_storing && rc == 0)
        rc = skein_wait(&keeper->stored, deadline_ns);
    if (rc == 0)
        rc = history_files_list(keeper->folder.dir, 0, &survey.files);
    for (size_t i = 0; i < survey.files.count && (rc == 0 || rc == -ENOENT); i++) {
        char *path = history_name_path(keeper->folder.dir, &survey.files.list[i].name);
        rc = skein_file_unlink(path, 0);
        mem_free(path);
    }
    if (rc == 0 || rc == -ENOENT)
        rc = skein_file_sync_directory(keeper->folder.dir);
    history_survey_deinit(&survey);
    keeper->erasing_count--;
    keeper_await_look(keeper);
    return rc == -ENOENT ? 0 : rc;
}

static int
run(struct history_keeper *keeper, const struct history_request *request, struct wire_writer *reply)
{
    int rc = 0;
    if (!keeper->host)
        return -SKEIN_ECLOSED;
    if (request->action == HISTORY_READ)
        return read_file(keeper, request, reply);
    if (request->action == HISTORY_LEND)
        return lend(keeper, request->partition);
    if (request->action == HISTORY_LIST_WATERMARKS && request->number > 0)
        keeper->shipped_ms = amount_min(request->number, INT64_MAX);
    if (request->action == HISTORY_HOLD)
        rc = keeper_hold(keeper, request->number < INT64_MAX / 2 ? request->number : 0);
    if (request->action == HISTORY_ERASE)
        rc = erase(keeper);
    if (rc == 0 && !keeper->host)
        rc = -SKEIN_ECLOSED;
    bool has_watermark = request->action == HISTORY_LIST_WATERMARKS;
    return rc < 0 ? rc
                  : list(keeper, has_watermark ? HISTORY_LIST_WATERMARKS : HISTORY_LIST, reply);
}

/* The error is sent inside the reply, so that it is not mistaken for a failure of the call. */
int
history_keeper_serve(void *keeper, const struct peer_request *asked, struct wire_writer *reply)
{
    struct wire_reader in = wire_reader_of(asked->body.data, asked->body.count);
    uint8_t action = wire_get_u8(&in);
    struct history_request request = {.partition = wire_get_u32(&in)};
    request.offset = wire_get_u64(&in);
    request.number = wire_get_u64(&in);
    if (in.failed || action >= HISTORY_ACTION_END || wire_left(&in) >= sizeof request.file)
        return -SKEIN_EPROTO;
    request.action = (enum history_action)action;
    memcpy(request.file, in.at, wire_left(&in));
    size_t begin = reply->count;
    wire_put_u16(reply, 0);
    int rc = run(keeper, &request, reply);
    wire_store(reply->data + begin, (uint16_t)-rc, 2);
    if (rc < 0)
        reply->count = begin + 2;
    return 0;
}

/* ---- asking ---- */

struct call {
    struct history_keeper *keeper;
    const struct history_request *request;
    uint32_t node;
    int status;
    struct wire_writer reply;
    bool is_running; /* the call is running in call_all, which waits for `ended` */
    struct skein_waitq *ended;
};

static bool
is_silent(const struct call *call)
{
    struct partition_shard *shard = partition_host_shard(call->keeper->host);
    const struct replica *root = call->keeper->root;
    return !partition_node_is_up(shard, call->node) ||
           (root && !partition_shard_map(shard) &&
            control_silence_ns(root, call->node) >
                timeouts_ns(timeouts_of(call->keeper), TIMEOUT_FAILOVER));
}

static uint64_t
patience_ns(const struct call *call)
{
    /*
     * Use a short timeout for a node that seems to be down, so that it does not slow every round of
     * a shipper.
     */
    if (is_silent(call))
        return timeouts_ns(timeouts_of(call->keeper), TIMEOUT_EXCHANGE);
    if (call->request->action == HISTORY_LIST)
        return timeouts_ns(timeouts_of(call->keeper), TIMEOUT_COMMIT);
    return call->request->action == HISTORY_ERASE
               ? ERASE_NS
               : timeouts_ns(timeouts_of(call->keeper), TIMEOUT_OPERATION);
}

static void
call_main(void *arg)
{
    struct call *call = arg;
    const struct history_request *request = call->request;
    struct history_keeper *keeper = call->keeper;
    struct wire_writer out = {0};
    if (call->node == keeper->replica->node || !keeper->host) {
        call->status = run(keeper, request, &call->reply);
        return;
    }
    struct partition_shard *shard = partition_host_shard(keeper->host);
    wire_put_u8(&out, (uint8_t)request->action);
    wire_put_u32(&out, request->partition);
    wire_put_u64(&out, request->offset);
    wire_put_u64(&out, request->number);
    wire_put_raw(&out, request->file, strlen(request->file));
    const struct peer_reply remote =
        peer_call(partition_peer_node(shard), call->node,
                  &(struct peer_call){PEER_HISTORY, bytes_borrow(out.data, out.count),
                                      skein_deadline_in(patience_ns(call))});
    struct bytes reply = remote.body;
    call->status = remote.status == -SKEIN_ETIMEDOUT ? -SKEIN_ENOLEADER : remote.status;
    if (call->status == 0)
        call->status = reply.count < 2 ? -SKEIN_EPROTO : -(int)wire_load(reply.data, 2);
    if (call->status == 0)
        wire_put_raw(&call->reply, reply.data + 2, reply.count - 2);
    bytes_unref(&reply);
    wire_writer_deinit(&out);
}

static void
caller_main(void *arg)
{
    struct call *call = arg;
    call_main(call);
    call->is_running = false;
    skein_wake_one(call->ended);
}

/* Waits until the calls have ended, but not for a node that has fallen silent meanwhile. */
static void
await_calls(const struct call *calls, size_t count)
{
    uint64_t earliest_ns = timeouts_deadline(timeouts_of(calls->keeper), TIMEOUT_EXCHANGE);
    for (const struct call *call = calls; call < calls + count; call++)
        while (call->is_running && !skein_cancelled() &&
               (skein_now_ns() < earliest_ns || !call->keeper->host || !is_silent(call)))
            (void)!skein_wait(call->ended,
                              timeouts_deadline(timeouts_of(calls->keeper), TIMEOUT_EXCHANGE));
}

/*
 * Sends @request to all nodes, and merges their answers. Unlike peer_call_all, it gives each node
 * its own deadline, so that a silent node gets a short timeout even when the action needs a long
 * one.
 */
static int
call_all(struct history_keeper *keeper, const struct history_request *request,
         struct wire_writer *reply)
{
    struct history_survey survey = {0};
    struct skein_scope scope;
    struct node_list nodes = {0};
    node_list_add(&nodes, keeper->replica->node);
    node_list_add_cluster(&nodes, keeper->root,
                          partition_shard_map(partition_host_shard(keeper->host)), 0);
    const uint32_t count = nodes.count;
    struct call *calls = mem_alloc(count * sizeof *calls);
    struct skein_waitq ended;
    skein_waitq_init(&ended);
    skein_scope_init(&scope);
    for (uint32_t i = 0; i < count; i++) {
        calls[i] = (struct call){keeper, request, node_list_at(&nodes, i), .ended = &ended};
        calls[i].status =
            skein_spawn(&scope, "history-call", caller_main, &calls[i], SKEIN_STACK_LARGE);
        calls[i].is_running = calls[i].status == 0;
    }
    if (request->action == HISTORY_LIST_WATERMARKS) {
        await_calls(calls, count);
        skein_scope_cancel(&scope);
    }
    skein_scope_join(&scope);
    for (struct call *call = calls; call < calls + count; call++) {
        if (call->status == 0 &&
            !history_survey_merge(&survey, bytes_borrow(call->reply.data, call->reply.count)))
            call->status = -SKEIN_EPROTO;
        if (call->status < 0)
            history_survey_add_node(&survey, &(struct history_node){call->node, call->status});
        wire_writer_deinit(&call->reply);
    }
    history_survey_encode(reply, &survey);
    history_survey_deinit(&survey);
    mem_free(calls);
    return 0;
}

int
history_keeper_call(struct history_keeper *keeper, const struct history_request *request,
                    struct wire_writer *reply)
{
    if (!keeper->host)
        return -SKEIN_ECLOSED;
    if (request->action != HISTORY_READ && request->action != HISTORY_LEND)
        return call_all(keeper, request, reply);
    struct call call = {keeper, request, request->node ? request->node : keeper->replica->node,
                        .reply = *reply};
    call_main(&call);
    *reply = call.reply;
    return call.status;
}
