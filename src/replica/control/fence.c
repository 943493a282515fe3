/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/control/internal.h"
#include "replica/fence.h"

#include <string.h>

#include "base/mem.h"
#include "base/mutation.h"
#include "replica/control.h"
#include "replica/feed.h"
#include "replica/pruning.h"
#include "replica/replica.h"
#include "replica/request/request.h"
#include "replica/session/fence_record.h"
#include "replica/session/sessions_internal.h"
#include "replica/state/replica.h"
#include "table/table.h"

uint32_t
fence_map(const struct replica *replica, struct bytes *out_map)
{
    return fence_record_get(control_registry(replica), FENCE_MAP_KEY, out_map);
}

uint32_t
fence_offline_epoch(const struct replica *replica)
{
    return fence_record_get(replica->sessions->table, FENCE_MAP_KEY, NULL);
}

int
fence_raise(struct replica *replica, uint32_t generation, uint64_t deadline_ns)
{
    struct wire_writer body = {0};
    wire_put_u32(&body, generation);
    return control_change(replica, CONTROL_FENCE, &body, deadline_ns);
}

static bool
meets_locks(const struct replica *replica)
{
    return !replica->load && replica->sessions->locks.held_count > 0;
}

/* If transactions hold locks in the partition, this appends one byte to the fence command. Older
 * members cannot read that form, which is safe because locks exist only if all members support
 * transactions. */
int
fence_raise_past_locks(struct replica *replica, uint32_t generation, uint64_t deadline_ns)
{
    struct wire_writer body = {0};
    wire_put_u32(&body, generation);
    if (meets_locks(replica))
        wire_put_u8(&body, 1);
    return control_change(replica, CONTROL_FENCE, &body, deadline_ns);
}

int
fence_store_map(struct replica *replica, uint32_t epoch, struct bytes map, uint64_t deadline_ns)
{
    struct wire_writer body = {0};
    if (map.count > FENCE_MAP_BYTES_MAX)
        return -SKEIN_ETOOBIG;
    wire_put_u32(&body, epoch);
    wire_put_raw(&body, map.data, map.count);
    return control_change(replica, CONTROL_MAP, &body, deadline_ns);
}

/* Only a split's fence has a @rule. Any other fence ends a split that has removed nothing yet. */
static void
note_fence(struct replica *replica, uint32_t generation, struct bytes rule)
{
    struct pruning pruning = pruning_get(replica);
    if (rule.count > 0)
        pruning_set(replica, (struct pruning){PRUNING_FENCED, generation, rule});
    else if (pruning.state == PRUNING_FENCED)
        pruning_set(replica, (struct pruning){PRUNING_NONE});
    bytes_unref(&pruning.rule);
}

int
fence_take(struct replica *replica, uint64_t kind, struct bytes body)
{
    struct table *table = replica->sessions->table;
    const char *key = kind == CONTROL_MAP ? FENCE_MAP_KEY : FENCE_GENERATION_KEY;
    if (kind == CONTROL_FENCE && body.count == FENCE_NUMBER_BYTES + 1)
        body.count--; /* drop the extra byte of fence_raise_past_locks */
    struct bytes rule = {0};
    if (kind == CONTROL_FENCE && body.count == FENCE_NUMBER_BYTES + PRUNING_RULE_BYTES &&
        replica->edition.log >= REPLICA_EDITION_SERVICES) {
        rule = bytes_borrow(body.data + FENCE_NUMBER_BYTES, PRUNING_RULE_BYTES);
        body.count = FENCE_NUMBER_BYTES;
    }
    if (!fence_owns(bytes_borrow(key, FENCE_KEY_BYTES), body))
        return -SKEIN_EINVALID;
    uint32_t stored = fence_record_get(table, key, NULL),
             number = (uint32_t)wire_load(body.data, FENCE_NUMBER_BYTES);
    if (kind == CONTROL_MAP && number != stored + 1)
        return -SKEIN_EAGAIN;
    if (number <= stored)
        return 0;
    struct bytes value = bytes_copy(body.data, body.count);
    if (table->ops->put(table, key, FENCE_KEY_BYTES, value) != 0)
        mem_exhausted("out of memory while a committed command was applied");
    bytes_unref(&value);
    if (kind == CONTROL_FENCE && pruning_is_offered(replica))
        note_fence(replica, number, rule);
    /* The root's feed must be its own before a child copies it, and a map precedes any split. */
    if (kind == CONTROL_FENCE)
        replica_feed_on_fence(replica, stored);
    else
        (void)replica_feed(replica);
    if (kind == CONTROL_MAP && replica->fence.map_changed)
        skein_wake_all(replica->fence.map_changed);
    return 0;
}

void
fence_watch(struct replica *replica, struct fence_guard *guard, struct skein_waitq *map_changed)
{
    replica->fence.guard = guard;
    replica->fence.map_changed = map_changed;
}

int
fence_attach_tap(struct replica *replica, struct fence_tap *tap, uint64_t *out_index)
{
    if (replica->load || replica_is_halted(replica) || replica->fence.tap)
        return -SKEIN_EBUSY;
    replica->fence.tap = tap;
    *out_index = replica->applied_index;
    return 0;
}

void
fence_detach_tap(struct replica *replica, struct fence_tap *tap)
{
    skein_assert(replica->fence.tap == tap);
    replica->fence.tap = NULL;
}

void
fence_await(struct replica *replica, uint32_t generation)
{
    replica->fence.least_generation = generation;
}

void
fence_set_disposable(struct replica *replica, bool is_disposable)
{
    replica->fence.is_disposable = is_disposable;
}

bool
fence_is_unfinished(const struct replica *replica)
{
    return fence_record_get(replica->sessions->table, FENCE_CHILD_KEY, NULL) ==
           FENCE_CHILD_UNFINISHED;
}

bool
fence_is_missing(const struct replica *replica, uint32_t generation)
{
    struct raft_status status;
    if (!replica->raft || replica->load)
        return false;
    raft_status(replica->raft, &status);
    return replica->applied_index == status.last_index && fence_generation(replica) < generation;
}

int
fence_replay(struct replica *replica, uint64_t term, struct bytes entry, uint64_t *out_index)
{
    if (!replica_leads(replica) || raft_term(replica->raft) != term)
        return -SKEIN_ENOTLEADER;
    replica_signal(replica);
    return raft_propose(replica->raft, entry, out_index, &term);
}

/* Returns the request's sequence number, which for a control command is its kind. A command in a
 * session begins with the session's id and that number. */
static uint64_t
sequence_of(const struct request *request)
{
    bool has_one = request->in_session && request->command.count >= SESSIONS_HEAD_BYTES;
    return has_one ? wire_load(request->command.data + 8, 8) : SESSIONS_OPEN;
}

bool
fence_is_request(const struct request *request)
{
    return request->is_control && sequence_of(request) == CONTROL_FENCE;
}

static bool
is_for_machine(const struct request *request)
{
    uint64_t sequence = sequence_of(request);
    if (request->is_control)
        return sequence == CONTROL_TAGGED;
    /* A borrowed session is opened for the keys of one generation, so that no child can lack it. */
    if (request->in_session && sessions_is_borrowing(request->command))
        return true;
    return !request->in_session || (sequence != SESSIONS_OPEN && sequence != SESSIONS_CLOSE);
}

bool
fence_admits_writes(struct replica *replica)
{
    struct fence *fence = &replica->fence;
    bool fence_in_flight = fence->proposed_index > replica->applied_index &&
                           fence->proposed_term == raft_term(replica->raft);
    fence->holds_writes = fence_in_flight || !replica_leads(replica);
    if (fence->holds_writes)
        return false;
    uint32_t generation = fence_generation(replica);
    list_for_each_safe (link, &replica->queue) {
        struct request *request = LIST_ENTRY(link, struct request, link);
        bool differs = request->generation != generation || generation < fence->least_generation;
        if (differs && request->kind == REPLICA_WRITE && is_for_machine(request) &&
            !mutation_on(MUTATION_TWO_OWNERS))
            request_finish(replica, request, -SKEIN_EMOVED, NULL, 0);
    }
    return true;
}
