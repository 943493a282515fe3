/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/propose/resolve.h"

#include "base/amount.h"
#include "base/mem.h"
#include "base/mutation.h"
#include "base/sometimes.h"
#include "replica/control.h"
#include "replica/control/internal.h"
#include "replica/replica.h"
#include "replica/request/parking.h"
#include "replica/request/answer.h"
#include "replica/request/request.h"
#include "replica/send/busy.h"
#include "replica/send/send.h"
#include "replica/session/forecast.h"
#include "replica/state/replica.h"
#include "replica/txn/participant.h"
#include "replica/wire/entry.h"
#include "skein/shard.h"

/* A command of the entry: the request's own, or a range of the replacements. */
struct part {
    struct request *request;
    size_t begin, bytes;
};

struct building {
    struct part *parts;
    uint32_t count;
    size_t entry_bytes;
    struct wire_writer replacements;
    bool has_taken_out; /* a request has left the queue without a log entry */
    bool is_ahead, is_replayable;
    struct sessions_forecast forecast;
    /* Requests of transactions, which wait for the end of the writes that are executed. */
    struct request **deferred;
    uint32_t deferred_count;
};

struct bytes
resolve_body(const struct request *request)
{
    struct bytes command = request->command;
    if (!request->in_session)
        return command;
    if (command.count < SESSIONS_HEAD_BYTES || wire_load(command.data, 8) == 0)
        return (struct bytes){0};
    uint64_t sequence = wire_load(command.data + 8, 8);
    if (sequence == SESSIONS_OPEN || sequence == SESSIONS_CLOSE)
        return (struct bytes){0};
    command.data += SESSIONS_HEAD_BYTES;
    command.count -= SESSIONS_HEAD_BYTES;
    return command;
}

static enum replica_preceding
preceding_first(const struct replica *replica)
{
    if (!replica->load && replica->applied_index == raft_figures(replica->raft).last_index)
        return REPLICA_AFTER_APPLIED;
    /* This node has not classified the entries of earlier leaders. */
    if (replica->load || replica->applied_term != raft_term(replica->raft))
        return REPLICA_AFTER_UNKNOWN;
    return REPLICA_AFTER_CLASSIFIED;
}

/* **Returns** what precedes the next write. */
static enum replica_preceding
find_need(struct replica *replica, const struct replica_resolver_ops *resolver,
          struct request *request, enum replica_preceding preceding)
{
    unsigned need = 0;
    if (resolver->classify)
        need = resolver->classify(replica->machine, resolve_body(request), replica->edition.machine,
                                  preceding);
    else if (resolver->is_needed(resolve_body(request), replica->edition.machine))
        need = REPLICA_RESOLVE_NEEDED;
    request->is_trial = need == REPLICA_RESOLVE_TRIAL;
    request->resolve_need = need ? RESOLVE_YES : RESOLVE_NO;
    return REPLICA_AFTER_CLASSIFIED;
}

/* The need for a trial depends on the earlier writes, so a write that has waited is classified
 * again. A trial is always safe, and is reconsidered only if that may spare the scratch copy. */
static bool
keeps_verdict(const struct request *request, bool is_first_to_resolve)
{
    if (request->resolve_need == RESOLVE_YES)
        return !request->is_trial || !is_first_to_resolve;
    return request->resolve_need == RESOLVE_LONG;
}

/* Whether one of the first @count writes already waits for the log to be applied. */
static bool
has_waiting_write(const struct replica *replica, uint32_t count)
{
    list_for_each (link, &replica->queue) {
        const struct request *request = LIST_ENTRY(link, struct request, link);
        if (request->kind != REPLICA_WRITE)
            continue;
        if (count-- == 0)
            break;
        if (request->resolve_need == RESOLVE_YES || request->resolve_need == RESOLVE_LONG)
            return true;
    }
    return false;
}

uint32_t
resolve_count(struct replica *replica, uint32_t count)
{
    const struct replica_resolver_ops *resolver = replica->host->options.machine_ops->resolver;
    uint32_t seen = 0, last = 0;
    replica->resolve_waits = false;
    if (!resolver)
        return 0;
    enum replica_preceding preceding = preceding_first(replica);
    bool is_applied = preceding == REPLICA_AFTER_APPLIED;
    if (!is_applied && has_waiting_write(replica, count))
        return count;
    list_for_each (link, &replica->queue) {
        struct request *request = LIST_ENTRY(link, struct request, link);
        if (request->kind != REPLICA_WRITE)
            continue;
        if (seen++ == count)
            break;
        if (keeps_verdict(request, last == 0))
            preceding = REPLICA_AFTER_UNKNOWN;
        else
            preceding = find_need(replica, resolver, request, preceding);
        if (request->resolve_need != RESOLVE_NO)
            last = seen;
        if (last && !is_applied) /* the entry must wait, and the rest is classified then */
            break;
    }
    return last;
}

void
resolve_classify(struct replica *replica, struct request *request)
{
    if (request->resolve_need == RESOLVE_UNKNOWN)
        (void)find_need(replica, replica->host->options.machine_ops->resolver, request,
                        REPLICA_AFTER_UNKNOWN);
}

static struct proposal *
last_proposal(const struct replica *replica)
{
    return LIST_ENTRY(replica->proposals.prev, struct proposal, link);
}

/* Whether the scratch copy and the sessions' forecast together know all that @request changes. */
static bool
can_replay(const struct request *request)
{
    return !request->in_session || resolve_body(request).count > 0;
}

/* A machine on disk reads ahead for its applied state alone, and a lock may turn a write away. */
bool
resolve_may_go_ahead(const struct replica *replica)
{
    if (list_is_empty(&replica->proposals) || replica->load || persist_is_machines(replica) ||
        txn_held_locks(replica))
        return false;
    const struct proposal *last = last_proposal(replica);
    return last->replayable.count > 0 && last->term == raft_term(replica->raft) &&
           last->index == replica->applied_index + 1 &&
           last->index == raft_figures(replica->raft).last_index;
}

uint32_t
resolve_count_ahead(struct replica *replica, uint32_t count)
{
    const struct replica_resolver_ops *resolver = replica->host->options.machine_ops->resolver;
    uint32_t seen = 0;
    list_for_each (link, &replica->queue) {
        struct request *request = LIST_ENTRY(link, struct request, link);
        if (request->kind != REPLICA_WRITE)
            continue;
        if (seen == count || !can_replay(request) || request->resolve_need == RESOLVE_LONG)
            break;
        if (!keeps_verdict(request, false))
            (void)find_need(replica, resolver, request, REPLICA_AFTER_UNKNOWN);
        seen++;
    }
    return seen;
}

/* Each entry is replayed at most once, so a write that cannot go ahead is not tried again. */
static bool
replay_last_entry(struct replica *replica, struct building *b, uint64_t *time_ms)
{
    const struct replica_resolver_ops *resolver = replica->host->options.machine_ops->resolver;
    struct proposal *last = last_proposal(replica);
    struct entry_reader reader;
    int rc = entry_open(&reader, last->replayable);
    skein_assert(rc == 0 && reader.time_ms >= replica->log_time_ms);
    *time_ms = amount_max(*time_ms, reader.time_ms);
    bool is_exact = true;
    while (is_exact && reader.left > 0 && !mutation_on(MUTATION_SCRIPT_MISSES_LAST_ENTRY)) {
        bool in_session;
        struct replica_command command = {.index = last->index,
                                          .time_ms = reader.time_ms,
                                          .data = entry_next(&reader, &in_session)};
        if (in_session) {
            is_exact = sessions_forecast_next(&b->forecast, replica->sessions, command.data,
                                              command.time_ms) == SESSIONS_EXECUTES;
            command.data.data += SESSIONS_HEAD_BYTES;
            command.data.count -= SESSIONS_HEAD_BYTES;
        }
        is_exact = is_exact && resolver->replay(replica->machine, &command);
    }
    bytes_unref(&last->replayable);
    sometimes_if(is_exact, "script.resolved_ahead");
    return is_exact;
}

static enum replica_resolved
execute(struct replica *replica, struct part *part, struct replica_command *command,
        struct wire_writer *out)
{
    const struct request *request = part->request;
    bool needed = request->resolve_need != RESOLVE_NO,
         is_long = request->resolve_need == RESOLVE_LONG;
    unsigned flags = (is_long ? REPLICA_RESOLVE_LONG : 0) |
                     (request->in_session ? REPLICA_RESOLVE_IN_SESSION : 0);
    if (needed)
        flags |= request->is_trial ? REPLICA_RESOLVE_TRIAL : REPLICA_RESOLVE_NEEDED;
    command->data = resolve_body(request);
    if (!command->data.count)
        return REPLICA_RESOLVED;
    if (needed && request->in_session)
        wire_put_raw(out, request->command.data, SESSIONS_HEAD_BYTES);
    /* The long work was announced in the round before, and this round must count as busy. */
    replica->host->busy.round_ms += is_long;
    command->pause = is_long ? pause_work : NULL;
    command->pause_owner = replica->host;
    command->deadline_ns = request->deadline_ns;
    replica->host->running.request = request;
    enum replica_resolved resolved = replica->host->options.machine_ops->resolver->resolve(
        replica->machine, command, flags, out);
    replica->host->running.request = NULL;
    pause_end(replica->host);
    if (request->is_trial && request->in_session && out->count == part->begin + SESSIONS_HEAD_BYTES)
        out->count = part->begin;
    part->bytes = out->count - part->begin;
    return resolved;
}

/* As execute, but a write that its session will skip does not change the scratch copy. It is logged
 * as it is, and gets its answer from the session. */
static enum replica_resolved
execute_unless_skipped(struct replica *replica, struct building *b, struct part *part,
                       struct replica_command *command)
{
    enum sessions_fate fate = SESSIONS_EXECUTES;
    if (part->request->in_session)
        fate = sessions_forecast_next(&b->forecast, replica->sessions, part->request->command,
                                      command->time_ms);
    if (b->is_ahead && fate != SESSIONS_EXECUTES) /* it waits until the log is applied */
        return REPLICA_RESOLVED_TOO_LONG;
    if (fate == SESSIONS_SKIPS)
        return REPLICA_RESOLVED;
    enum replica_resolved resolved = execute(replica, part, command, &b->replacements);
    /* The state after a write that may be skipped is unknown. */
    if (resolved == REPLICA_RESOLVED && fate == SESSIONS_UNSURE)
        return REPLICA_RESOLVED_LAST;
    return resolved;
}

/* A retry stays out of the log too, but "not applied" would be untrue of it. */
static void
refuse(struct replica *replica, struct request *request, struct bytes reply)
{
    struct bytes kept = {0};
    int rc = 1;
    if (request->in_session)
        rc = sessions_recall(replica->sessions, replica->host->options.machine_ops,
                             request->command, &kept);
    if (rc == 1)
        request_finish(replica, request, 0, reply.data, reply.count);
    else
        request_finish(replica, request, rc, kept.data, kept.count);
    bytes_unref(&kept);
}

/* As execute_unless_skipped, but a request that is refused leaves the queue. */
static enum replica_resolved
execute_or_refuse(struct replica *replica, struct building *b, struct part *part,
                  struct replica_command *command)
{
    struct request *request = part->request;
    enum replica_resolved resolved = execute_unless_skipped(replica, b, part, command);
    size_t head_bytes = request->in_session ? SESSIONS_HEAD_BYTES : 0;
    if (resolved != REPLICA_RESOLVED_REFUSED || b->is_ahead)
        return resolved;
    refuse(replica, request,
           bytes_borrow(b->replacements.data + part->begin + head_bytes, part->bytes - head_bytes));
    b->has_taken_out = true;
    replica_signal(replica);
    return resolved;
}

/* Whether the write carries metadata, and so changes the machine without a resolve_body. */
static bool
is_tagged(const struct request *request)
{
    struct bytes tagged;
    return request->in_session && control_untag(request->command, NULL, &tagged);
}

/*
 * The scratch copy cannot execute a transaction's request, so no script could follow one in the
 * entry. Such a request may be overtaken (replica/order.h), and so it moves after the scripts. It
 * still joins this entry, however many scripts are waiting.
 */
static void
defer(struct building *b, struct request *request)
{
    b->deferred[b->deferred_count++] = request;
    b->entry_bytes += entry_command_bytes(request->command.count, &request->stamp);
    b->is_replayable = false;
}

/* Adds the deferred requests to the entry, and moves them to the same place in the queue. */
static void
add_deferred(struct building *b)
{
    for (uint32_t i = 0; i < b->deferred_count; i++) {
        struct request *request = b->deferred[i];
        if (b->count > 0) {
            struct skein_list *last = &b->parts[b->count - 1].request->link;
            list_remove(&request->link);
            list_insert_between(&request->link, last, last->next);
        }
        b->parts[b->count++] = (struct part){.request = request};
    }
    b->deferred_count = 0;
}

/* Adds @request to the entry, unless it is refused or takes too long. With @command, it is executed
 * on the scratch copy first. */
static enum replica_resolved
add_part(struct replica *replica, struct building *b, struct request *request,
         struct replica_command *command)
{
    struct part part = {.request = request, .begin = b->replacements.count};
    enum replica_resolved resolved =
        command ? execute_or_refuse(replica, b, &part, command) : REPLICA_RESOLVED_LAST;
    /* Long work is tried again once it is the first of an entry. */
    bool is_first = b->count == 0 && b->deferred_count == 0 && !b->has_taken_out;
    if (resolved == REPLICA_RESOLVED_TOO_LONG && is_first && !b->is_ahead)
        request->resolve_need = RESOLVE_LONG;
    if (resolved == REPLICA_RESOLVED_REFUSED || resolved == REPLICA_RESOLVED_TOO_LONG)
        return resolved;
    b->parts[b->count++] = part;
    b->is_replayable &= resolved == REPLICA_RESOLVED && can_replay(request);
    b->entry_bytes +=
        entry_command_bytes(part.bytes ? part.bytes : request->command.count, &request->stamp);
    return resolved;
}

static void
collect_parts(struct replica *replica, struct building *b, uint32_t resolved_count, uint32_t count,
              uint64_t time_ms)
{
    struct replica_command command = {.index = raft_figures(replica->raft).last_index + 1,
                                      .time_ms = time_ms,
                                      .edition = replica->edition.machine,
                                      .locks = txn_held_locks(replica)};
    enum replica_resolved resolved = REPLICA_RESOLVED;
    /* Once the scratch copy is outdated, only writes that do not need it can follow. */
    bool is_outdated = false;
    uint32_t seen = 0;
    list_for_each (link, &replica->queue) {
        struct request *request = LIST_ENTRY(link, struct request, link);
        if (request->kind != REPLICA_WRITE)
            continue;
        if (seen == count || b->entry_bytes >= FULL_ENTRY_BYTES)
            break;
        is_outdated |= resolved == REPLICA_RESOLVED_LAST;
        bool executes = seen++ < resolved_count && !is_outdated;
        if (executes && request->in_session && txn_is_request(request->command)) {
            defer(b, request);
            continue;
        }
        /* No command for the replica itself, such as a fence, overtakes a deferred request. */
        is_outdated |= is_tagged(request) || (request->is_control && b->deferred_count > 0);
        executes &= !is_outdated;
        if (is_outdated && request->resolve_need != RESOLVE_NO)
            break;
        /* Long work pauses, and a deferred request could leave the queue meanwhile. */
        if (request->resolve_need == RESOLVE_LONG && b->deferred_count > 0)
            break;
        uint64_t blocker =
            executes ? txn_write_blocker(replica, request->command, request->in_session) : 0;
        if (blocker && b->is_ahead)
            break;
        if (blocker) {
            link = link->prev;
            txn_park(replica, request, blocker);
            b->has_taken_out = true;
            continue;
        }
        if (!executes)
            add_deferred(b);
        resolved = add_part(replica, b, request, executes ? &command : NULL);
        if (resolved == REPLICA_RESOLVED_REFUSED || resolved == REPLICA_RESOLVED_TOO_LONG)
            break;
    }
    add_deferred(b);
}

static const struct request *
queued_write(const struct replica *replica, uint32_t position)
{
    list_for_each (link, &replica->queue) {
        const struct request *request = LIST_ENTRY(link, struct request, link);
        if (request->kind == REPLICA_WRITE && position-- == 0)
            return request;
    }
    return NULL;
}

/* Lets a machine on disk read ahead for the writes that are about to run. Suspends.
 * **Returns** false if the first @count writes, or the state, are no longer the same. */
static bool
read_ahead(struct replica *replica, uint32_t resolved_count, uint32_t count, uint64_t time_ms)
{
    const struct replica_machine_ops *ops = replica->host->options.machine_ops;
    if (!persist_is_machines(replica) || !ops->prepare)
        return true;
    uintptr_t last_address = (uintptr_t)queued_write(replica, count - 1);
    struct bytes *bodies = mem_alloc(resolved_count * sizeof(*bodies));
    uint32_t body_count = 0;
    list_for_each (link, &replica->queue) {
        const struct request *request = LIST_ENTRY(link, struct request, link);
        if (request->kind != REPLICA_WRITE)
            continue;
        const struct bytes body = resolve_body(request);
        if (body.count > 0)
            bodies[body_count++] = body;
        if (--resolved_count == 0)
            break;
    }
    persist_prepare_commands(replica, bodies, body_count, time_ms);
    mem_free(bodies);
    /* Other fibers only take requests out, or append new ones, whose need is unknown. */
    const struct request *last = queued_write(replica, count - 1);
    return last && (uintptr_t)last == last_address && last->resolve_need != RESOLVE_UNKNOWN &&
           !replica->load && !replica_is_halted(replica) && fence_admits_writes(replica) &&
           replica->applied_index == raft_figures(replica->raft).last_index;
}

struct resolved
resolve_build(struct replica *replica, uint32_t resolved_count, uint32_t count, bool is_ahead)
{
    const struct replica_resolver_ops *resolver = replica->host->options.machine_ops->resolver;
    replica->resolve_waits =
        replica->load || replica->applied_index != raft_figures(replica->raft).last_index;
    skein_assert(!is_ahead || resolve_may_go_ahead(replica));
    if (replica->resolve_waits && !is_ahead)
        return (struct resolved){0};
    /* The time that apply will give to the commands. */
    uint64_t time_ms = replica_stamp(replica);
    time_ms = time_ms > replica->log_time_ms ? time_ms : replica->log_time_ms;
    /* The time is fixed first, because it decides which rows are read. */
    if (!read_ahead(replica, resolved_count, count, time_ms)) {
        replica_signal(replica);
        return (struct resolved){0};
    }
    struct building b = {.parts = mem_alloc(count * sizeof(*b.parts)),
                         .entry_bytes = ENTRY_HEADER_BYTES,
                         .is_ahead = is_ahead,
                         .is_replayable = resolver->replay != NULL,
                         .deferred = mem_alloc(count * sizeof(struct request *))};
    struct bytes entry = {0};
    uint64_t begun_ns = skein_now_ns();
    resolver->begin(replica->machine);
    if (!is_ahead || replay_last_entry(replica, &b, &time_ms))
        collect_parts(replica, &b, resolved_count, count, time_ms);
    resolver->end(replica->machine);
    uint64_t took_us = (skein_now_ns() - begun_ns) / 1000;
    for (uint32_t i = 0; i < b.count; i++)
        b.parts[i].request->timing.leader_us[TRACE_APPLY] =
            (uint32_t)(took_us < UINT32_MAX ? took_us : UINT32_MAX);
    bool failed = persist_machine_failed(replica);
    if (!failed && b.count > 0) {
        struct entry_writer writer;
        entry_begin(&writer, b.entry_bytes, time_ms, b.count);
        for (const struct part *part = b.parts; part < b.parts + b.count; part++)
            entry_add(&writer,
                      part->bytes ? bytes_borrow(b.replacements.data + part->begin, part->bytes)
                                  : part->request->command,
                      part->request->in_session);
        for (uint32_t i = 0; i < b.count && !mutation_on(MUTATION_OUTCOME_SCRIPT_UNNUMBERED); i++)
            entry_add_number(&writer, i, &b.parts[i].request->stamp);
        entry = entry_end(&writer);
        replica->filling_count = b.entry_bytes >= FULL_ENTRY_BYTES ? b.count : 0;
    }
    wire_writer_deinit(&b.replacements);
    sessions_forecast_deinit(&b.forecast);
    mem_free(b.deferred);
    mem_free(b.parts);
    if (!failed && b.count == 0 && !b.has_taken_out && !is_ahead) {
        busy_expect(replica->host, resolver->long_ms);
        replica_signal(replica);
    }
    return (struct resolved){entry, b.count, b.is_replayable};
}
