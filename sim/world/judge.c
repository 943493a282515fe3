/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/world/judge.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/assert.h"
#include "base/mem.h"
#include "base/units.h"
#include "replica/session/sessions.h"
#include "sim/world/judge_outbox.h"
#include "sim/world/raft_judge.h"

#define FIRST_SLOT_COUNT 4096u
/* The judge never frees a slot. To bound its memory, it stops checking once this many are used. */
#define USED_COUNT_MAX (1u << 21)
#define LISTENERS_MAX 32u
#define IDLE_NS (200 * MS_NS)

/* What is known of a request, a reply, a command or a transaction. */
struct judge_slot {
    uint64_t key; /* 0 if the slot is free */
    union {
        struct {
            uint64_t at_ns, leading_term;
        } begun;
        struct {
            uint64_t at_ns, index; /* the latest time, and the highest index */
            struct judge_group *group;
        } answered;
        struct {
            int64_t open_count; /* submissions, minus refusals and executions */
            uint64_t submitted_count;
            bool is_executed; /* used only in the table OFFERED */
        } credit;
        struct {
            uint64_t index, reply; /* `reply` is 0 if the reply is not known */
            uint32_t ordinal;
        } executed;
        struct {
            uint64_t time_ms;
            bool is_committed, is_aborted;
            uint32_t loss_count; /* the judge's loss_count when the transaction was prepared */
        } outcome;
        struct {
            uint64_t reply;
            uint32_t node; /* of the first replica, which is never node 0 */
            uint16_t version;
        } state;
        struct judge_effect *effect;
    };
};

enum judge_table {
    BEGUN,
    ANSWERED,
    CREDIT,
    ROUTED_CREDIT,
    OFFERED,
    SERVING,
    COUNTED,
    EXECUTED,
    COMMITTED,
    OUTCOME,
    EFFECT,   /* key: a command, its place in a log, and perhaps the program's version */
    STATE,    /* key: a place in a log, and a query or, for a digest, the version */
    PROBED,   /* key: as for STATE, a node and its version; present if that has been asked */
    KEYED,    /* key: a tag; present if a service's command has had it */
    NUMBERED, /* key: a write's number; says if it was executed (is_committed) or void */
    PLACED,   /* key: a write's number and Raft group; says where in the log it was executed */
    /* key: a write's number, or its place in a session that stores no reply, and a reply; present
     * if a replica has built that reply */
    RECORDED
};

/* The first time that any replica applied a given log entry. */
struct milestone {
    uint64_t at_ns, index, time_ms;
    uint64_t index_term, term; /* the entry's term, and that of the replica that applied it */
};

struct judge_group {
    uint64_t cluster, key; /* `key` changes if the group's log is lost */
    uint32_t number;
    struct milestone *milestones;
    size_t milestone_count, milestone_capacity;
    /* The number of voters that the Raft group's leaders have reported since voters_since_ns. */
    uint32_t voter_count;
    /* The nodes whose configuration had only one voter at their last event. */
    uint32_t lone_nodes[LISTENERS_MAX], lone_count;
    uint64_t voters_since_ns, election_ns;
    struct {
        uint32_t node;
        uint64_t at_ns;
    } heartbeats[LISTENERS_MAX];
    /* Recent queries of clients, each in the place that its hash selects; NULL before the first. */
    struct judge_query *queries;
};

static __thread struct sim_judge *current;

static __attribute__((format(printf, 3, 4))) void
complain(struct sim_judge *judge, const struct audit_event *event, const char *format, ...)
{
    char text[JUDGE_WHY_BYTES], why[384];
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    if (event->replica.node == 0)
        snprintf(why, sizeof(why), "%s", text);
    else
        snprintf(why, sizeof(why), "node %u, Raft group %u: %s", event->replica.node,
                 event->replica.group, text);
    judge->on_violation(judge->owner, why);
}

/* ---- the table ---- */

static uint64_t
fold(uint64_t hash, uint64_t word)
{
    hash = (hash ^ hash >> 31) * UINT64_C(0xd6e8feb86659fd93) + word + 1;
    hash = (hash ^ hash >> 32) * UINT64_C(0x9e3779b97f4a7c15);
    return (hash ^ hash >> 29) | UINT64_C(1) << 63;
}

static struct judge_slot *
probe(const struct sim_judge *judge, uint64_t key)
{
    size_t mask = judge->slot_count - 1, at = key & mask;
    while (judge->slots[at].key && judge->slots[at].key != key)
        at = (at + 1) & mask;
    return &judge->slots[at];
}

static struct judge_slot *
find(const struct sim_judge *judge, enum judge_table table, uint64_t key)
{
    struct judge_slot *slot = probe(judge, fold(key, table));
    return slot->key ? slot : NULL;
}

/* Finds the slot of @key, or adds a zeroed slot. The pointer stays valid until the next event,
 * because the table grows only between events. */
static struct judge_slot *
get(struct sim_judge *judge, enum judge_table table, uint64_t key)
{
    struct judge_slot *slot = probe(judge, fold(key, table));
    judge->used_count += slot->key == 0;
    slot->key = fold(key, table);
    return slot;
}

static void
make_room(struct sim_judge *judge)
{
    struct judge_slot *old = judge->slots;
    size_t old_count = judge->slot_count;
    if (2 * judge->used_count < old_count)
        return;
    judge->slot_count = old_count ? 4 * old_count : FIRST_SLOT_COUNT;
    judge->slots = mem_zalloc(judge->slot_count * sizeof(*old));
    for (size_t i = 0; i < old_count; i++)
        if (old[i].key)
            *probe(judge, old[i].key) = old[i];
    mem_free(old);
}

/* ---- Raft groups ---- */

static struct judge_group *
group_of(struct sim_judge *judge, const struct audit_replica *replica)
{
    bool is_successor = false;
    for (size_t i = judge->group_count; i-- > 0;) {
        struct judge_group *group = judge->groups[i];
        if (group->number == replica->group && group->cluster == replica->cluster)
            return group;
        is_successor |= group->number == replica->group && group->milestone_count > 0;
    }
    judge->loss_count += is_successor;
    mem_grow(&judge->groups, &judge->group_capacity, judge->group_count,
             sizeof(struct judge_group *));
    struct judge_group *group = judge->groups[judge->group_count++] = mem_zalloc(sizeof(*group));
    group->cluster = replica->cluster;
    group->number = replica->group;
    group->key = fold(replica->cluster, replica->group);
    return group;
}

/* Tracks the nodes whose configuration has only one voter, which are that voter and its learners.
 * Returns whether this node has just stopped being one of them. */
static bool
note_lone(struct judge_group *group, const struct audit_replica *replica)
{
    for (uint32_t i = 0; i < group->lone_count; i++) {
        if (group->lone_nodes[i] != replica->node)
            continue;
        if (replica->voter_count == 1)
            return false;
        group->lone_nodes[i] = group->lone_nodes[--group->lone_count];
        return true;
    }
    if (replica->voter_count == 1 && group->lone_count < LISTENERS_MAX)
        group->lone_nodes[group->lone_count++] = replica->node;
    return false;
}

static struct judge_group *
note_replica(struct sim_judge *judge, const struct audit_replica *replica)
{
    struct judge_group *group = group_of(judge, replica);
    if (replica->election_ns > group->election_ns)
        group->election_ns = replica->election_ns;
    /* A restarted node may lead as the only voter until it has applied the addition of the second
     * voter again. When that ends, restart voters_since_ns even if the count seems unchanged. */
    bool was_alone = replica->node && note_lone(group, replica);
    if (replica->leads && (was_alone || replica->voter_count != group->voter_count)) {
        group->voter_count = replica->voter_count;
        group->voters_since_ns = *judge->now_ns;
    }
    return group;
}

static void
on_step(struct sim_judge *judge, const struct audit_event *event)
{
    struct judge_group *group = note_replica(judge, &event->replica);
    uint32_t at = 0;
    if (!event->is_heartbeat)
        return;
    for (uint32_t i = 1; i < LISTENERS_MAX && group->heartbeats[at].node != event->replica.node;
         i++)
        if (group->heartbeats[i].node == event->replica.node ||
            group->heartbeats[i].at_ns < group->heartbeats[at].at_ns)
            at = i;
    group->heartbeats[at].node = event->replica.node;
    group->heartbeats[at].at_ns = *judge->now_ns;
}

static void
on_apply(struct sim_judge *judge, const struct audit_event *event)
{
    const struct audit_replica *replica = &event->replica;
    struct judge_group *group = note_replica(judge, replica);
    struct milestone last = {0};
    if (group->milestone_count > 0)
        last = group->milestones[group->milestone_count - 1];
    if (replica->index == 0)
        return;
    if (replica->group == 0 && group->milestone_count == 0)
        judge_outbox_note_root();
    /* A later term at an index that was already applied means that an entry was lost, so forget the
     * Raft group's history. This is no violation: a program's faults may destroy every copy of an
     * entry, and then no guarantee holds. */
    if (replica->index <= last.index && replica->index_term > last.index_term) {
        group->milestone_count = 0;
        group->key = fold(group->key, 0);
        judge->loss_count++;
        judge_outbox_give_up();
        last = (struct milestone){0};
    }
    if (replica->index < last.index || replica->index_term < last.index_term)
        return;
    if (replica->time_ms < last.time_ms ||
        (replica->index == last.index && replica->time_ms != last.time_ms))
        complain(judge, event,
                 "log time is %" PRIu64 " at index %" PRIu64 ", and was %" PRIu64 " at %" PRIu64,
                 replica->time_ms, replica->index, last.time_ms, last.index);
    if (replica->index == last.index)
        return;
    mem_grow(&group->milestones, &group->milestone_capacity, group->milestone_count, sizeof(last));
    group->milestones[group->milestone_count++] = (struct milestone){
        *judge->now_ns, replica->index, replica->time_ms, replica->index_term, replica->term};
}

/* The last entry that was applied before @at_ns; zeroed if there is none. */
static struct milestone
milestone_before(const struct judge_group *group, uint64_t at_ns)
{
    size_t low = 0, high = group->milestone_count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (group->milestones[middle].at_ns < at_ns)
            low = middle + 1;
        else
            high = middle;
    }
    return low > 0 ? group->milestones[low - 1] : (struct milestone){0};
}

/* ---- reads ---- */

static uint64_t
earlier(uint64_t at_ns, uint64_t by_ns)
{
    /* Allow a margin, because the machine's clock, which measures the bound, may be a little
     * slow. */
    if (by_ns >= at_ns / 2)
        return 0;
    return at_ns - by_ns - by_ns / 64 - MS_NS;
}

/* Returns the read's horizon: the read must see every entry that was applied before this time. */
static uint64_t
horizon_of(const struct audit_request *request, uint64_t begun_ns)
{
    return request->promise == AUDIT_BOUNDED ? earlier(begun_ns, request->stale_ns) : begun_ns;
}

/* Checks that a majority has heard the leader, or asked it for a read index, since @since_ns. A
 * read without that confirmation is reported even if its result was current, because it was current
 * only by luck. */
static void
check_majority(struct sim_judge *judge, const struct audit_event *event,
               const struct judge_group *group, uint64_t since_ns)
{
    uint32_t count = 0;
    if (event->request.promise == AUDIT_LEASED)
        since_ns = earlier(since_ns, group->election_ns);
    if (group->voters_since_ns >= since_ns ||
        (event->replica.node && event->replica.voter_count != group->voter_count))
        return;
    for (uint32_t i = 0; i < LISTENERS_MAX; i++)
        count += group->heartbeats[i].at_ns >= since_ns;
    if (count < group->voter_count / 2)
        complain(judge, event,
                 "a read was answered although only %u followers among %u voters had heard the "
                 "leader in the last %" PRIu64 " us",
                 count, group->voter_count, (*judge->now_ns - since_ns) / 1000);
}

static void
check_fresh(struct sim_judge *judge, const struct audit_event *event,
            const struct judge_group *group, uint64_t begun_ns, uint64_t index)
{
    uint64_t horizon_ns = horizon_of(&event->request, begun_ns);
    struct milestone due = milestone_before(group, horizon_ns);
    if (index < due.index)
        complain(judge, event,
                 "a stale read: it saw index %" PRIu64 ", and index %" PRIu64
                 " was applied %" PRIu64 " us before it began",
                 index, due.index, (begun_ns - due.at_ns) / 1000);
    check_majority(judge, event, group, horizon_ns);
}

static void
check_read(struct sim_judge *judge, const struct audit_event *event,
           const struct judge_group *group, const struct judge_slot *begun)
{
    const struct audit_replica *replica = &event->replica;
    const struct audit_request *request = &event->request;
    if (!request->is_keyless && request->generation != replica->generation)
        complain(judge, event, "a read for generation %u was answered in generation %u",
                 request->generation, replica->generation);
    if (request->is_blocked)
        complain(judge, event, "a read was answered in spite of a transaction's lock");
    if (!begun)
        return;
    struct milestone due = milestone_before(group, horizon_of(request, begun->begun.at_ns));
    if (replica->index >= due.index && replica->time_ms < due.time_ms)
        complain(judge, event, "a read saw a log time %" PRIu64 " ms before an earlier entry's",
                 due.time_ms - replica->time_ms);
    if (request->promise != AUDIT_UNCONFIRMED)
        check_fresh(judge, event, group, begun->begun.at_ns, replica->index);
    else if (replica->term == begun->begun.leading_term && replica->term >= due.term &&
             replica->index < due.index)
        complain(judge, event,
                 "the rightful leader read at index %" PRIu64 ", after %" PRIu64 " was applied",
                 replica->index, due.index);
}

/* ---- writes ---- */

/* The leader may replace a command, so a write in a session is identified only by its session and
 * sequence numbers. */
static uint64_t
key_of_write(const struct audit_request *request)
{
    uint64_t key = fold(request->group, request->generation);
    return request->session ? fold(fold(key, request->session), request->sequence)
                            : fold(key, request->command);
}

static uint64_t
key_of_reply(const struct audit_request *request)
{
    return fold(fold(key_of_write(request), request->promise == AUDIT_WRITE), request->reply);
}

static uint64_t
key_in_session(const struct judge_group *group, const struct audit_request *request)
{
    return fold(fold(group->key, request->session), request->sequence);
}

/* Counts an execution or a refusal of a write against its submissions, and complains if no
 * submission is left. Routed writes are checked only if the command was submitted just once,
 * because an equal command may also reach replica_start or replica_submit_any without routing. */
static void
spend(struct sim_judge *judge, const struct audit_event *event, enum judge_table table)
{
    struct judge_slot *slot = find(judge, table, key_of_write(&event->request));
    if (!slot || --slot->credit.open_count >= 0 ||
        (table == ROUTED_CREDIT && slot->credit.submitted_count != 1))
        return;
    complain(judge, event, "a %s write%s was executed twice, or although it was refused",
             table == ROUTED_CREDIT ? "routed" : "submitted",
             event->request.session ? " in a session" : "");
}

static void
on_begin(struct sim_judge *judge, const struct audit_event *event)
{
    const struct audit_request *request = &event->request;
    struct judge_slot *slot = get(judge, BEGUN, (uintptr_t)request->address + request->is_routed);
    /* Record a sole voter here too, because this may be its first event after a restart from a
     * checkpoint. */
    if (event->replica.node && event->replica.voter_count == 1)
        (void)note_replica(judge, &event->replica);
    slot->begun.at_ns = *judge->now_ns;
    slot->begun.leading_term = event->replica.leads ? event->replica.term : 0;
    if (request->promise != AUDIT_WRITE || !request->is_original)
        return;
    bool is_known = find(judge, CREDIT, key_of_write(request)) != NULL;
    slot = get(judge, request->is_routed ? ROUTED_CREDIT : CREDIT, key_of_write(request));
    slot->credit.open_count++;
    slot->credit.submitted_count += 1 + is_known;
}

static void
check_once(struct sim_judge *judge, const struct audit_event *event)
{
    const struct audit_request *request = &event->request;
    uint64_t key = key_in_session(group_of(judge, &event->replica), request);
    /* Such a write has a read like SRANDMEMBER, so any replica's reply is right. */
    if (request->sequence >= SESSIONS_SERIAL && request->sequence & SESSIONS_UNSTORED)
        (void)get(judge, RECORDED, fold(key, request->reply));
    struct judge_slot *slot = get(judge, EXECUTED, key);
    uint64_t index = event->replica.index + 1;
    if (slot->executed.index == 0) {
        slot->executed.index = index;
        slot->executed.ordinal = event->ordinal;
        slot->executed.reply = request->reply;
    }
    if (slot->executed.index != index || slot->executed.ordinal != event->ordinal)
        complain(judge, event,
                 "write %" PRIu64 " of a session was executed at index %" PRIu64
                 " and again at %" PRIu64,
                 request->sequence, slot->executed.index, index);
}

/* Checks that a write in a session is not executed if all its callers were told that it was
 * refused. The check covers all attempts, whichever partitions they went to. */
static void
check_offer(struct sim_judge *judge, const struct audit_event *event)
{
    uint64_t key = fold(event->request.session, event->request.sequence);
    struct judge_slot *slot =
        event->kind == AUDIT_OFFER ? get(judge, OFFERED, key) : find(judge, OFFERED, key);
    if (!slot)
        return;
    slot->credit.open_count += (event->kind == AUDIT_OFFER) - (event->kind == AUDIT_WITHDRAW);
    slot->credit.is_executed |= event->kind == AUDIT_EXECUTE;
    if (slot->credit.is_executed && slot->credit.open_count <= 0)
        complain(judge, event,
                 "write %" PRIu64 " of a session was executed, and its caller refused",
                 event->request.sequence);
}

/* Checks that no write is both executed and declared void (certain never to be applied). A write is
 * sent again only after it was declared void, and then gets a new number. So this check, together
 * with that of on_numbered, proves that no write is applied twice. */
static void
check_void(struct sim_judge *judge, const struct audit_event *event)
{
    struct judge_slot *slot = get(judge, NUMBERED, event->request.number);
    slot->outcome.is_aborted |= event->kind == AUDIT_VOID;
    slot->outcome.is_committed |= event->kind != AUDIT_VOID;
    if (slot->outcome.is_committed && slot->outcome.is_aborted && judge->loss_count == 0)
        complain(judge, event, "a write was executed, and also declared void");
}

static void
on_numbered(struct sim_judge *judge, const struct audit_event *event)
{
    uint64_t number = event->request.number, index = event->replica.index + 1;
    struct judge_slot *slot =
        get(judge, PLACED, fold(group_of(judge, &event->replica)->key, number));
    if (slot->executed.index == 0) {
        slot->executed.index = index;
        slot->executed.ordinal = event->ordinal;
    }
    if (slot->executed.index != index || slot->executed.ordinal != event->ordinal)
        complain(judge, event,
                 "a numbered write was executed at index %" PRIu64 " and again at %" PRIu64,
                 slot->executed.index, index);
    (void)get(judge, RECORDED, fold(number, event->request.reply));
    check_void(judge, event);
}

/* Checks a lost reply that an inquiry has recovered. It is then recorded as a replica's answer to
 * the request, so that on_remote_answer accepts it. */
static void
on_recover(struct sim_judge *judge, const struct audit_event *event)
{
    const struct audit_request *request = &event->request;
    if (!find(judge, RECORDED, fold(request->number, request->reply)))
        complain(judge, event, "an inquiry found a reply that no replica has built for its write");
    get(judge, ANSWERED, key_of_reply(request))->answered.at_ns = *judge->now_ns;
}

static void
on_execute(struct sim_judge *judge, const struct audit_event *event)
{
    const struct audit_request *request = &event->request;
    if (request->generation != event->replica.generation)
        complain(judge, event, "a write for generation %u was executed in generation %u",
                 request->generation, event->replica.generation);
    if (request->is_blocked)
        complain(judge, event, "a write was executed in spite of a transaction's lock");
    /* The leader knows a write's number even if the log entry does not carry it. */
    if (request->number)
        check_void(judge, event);
    if (request->session) {
        check_once(judge, event);
        check_offer(judge, event);
    }
    /* Note that this generation serves requests. Only such generations are counted below, because
     * the copy that a split makes re-executes its parent's writes without any request. */
    uint64_t generation = fold(request->group, request->generation);
    if (request->address)
        (void)get(judge, SERVING, generation);
    /* Count each write only once, although every replica executes it, and does so again after a
     * restart. */
    uint64_t key = fold(fold(key_of_write(request), event->replica.index), event->ordinal);
    if (find(judge, COUNTED, key))
        return;
    (void)get(judge, COUNTED, key);
    if (!find(judge, SERVING, generation))
        return;
    spend(judge, event, CREDIT);
    spend(judge, event, ROUTED_CREDIT);
}

/* ---- replies ---- */

static const struct judge_slot *
find_begun(const struct sim_judge *judge, const struct audit_request *request)
{
    return find(judge, BEGUN, (uintptr_t)request->address + request->is_routed);
}

static void
on_answer(struct sim_judge *judge, const struct audit_event *event)
{
    const struct audit_request *request = &event->request;
    struct judge_group *group = group_of(judge, &event->replica);
    if (request->promise != AUDIT_WRITE)
        check_read(judge, event, group, find_begun(judge, request));
    uint64_t key = key_in_session(group, request);
    struct judge_slot *slot = find(judge, EXECUTED, key);
    if (request->may_repeat && slot && slot->executed.reply &&
        slot->executed.reply != request->reply && !find(judge, RECORDED, fold(key, request->reply)))
        complain(judge, event, "write %" PRIu64 " of a session got another reply than at first",
                 request->sequence);
    slot = get(judge, ANSWERED, key_of_reply(request));
    /* If two clusters give the same reply, clear the group, which turns off the check for stale
     * reads, because their indices cannot be compared. */
    if (slot->answered.at_ns == 0)
        slot->answered.group = group;
    else if (slot->answered.group != group)
        slot->answered.group = NULL;
    slot->answered.at_ns = *judge->now_ns;
    if (event->replica.index > slot->answered.index)
        slot->answered.index = event->replica.index;
}

/* Checks a reply that was forwarded or routed. A read is checked against the consistency level that
 * its caller was promised, even if the answering replica was asked for another level. */
static void
on_remote_answer(struct sim_judge *judge, const struct audit_event *event)
{
    const struct audit_request *request = &event->request;
    const struct judge_slot *begun = find_begun(judge, request);
    const struct judge_slot *slot = find(judge, ANSWERED, key_of_reply(request));
    skein_assert(begun);
    if (!slot || slot->answered.at_ns < begun->begun.at_ns)
        complain(judge, event,
                 "a request to Raft group %u got a reply that no replica has given it since",
                 request->group);
    else if (request->promise != AUDIT_WRITE && request->promise != AUDIT_UNCONFIRMED &&
             slot->answered.group)
        check_fresh(judge, event, slot->answered.group, begun->begun.at_ns, slot->answered.index);
}

/* ---- transactions ---- */

static uint64_t
key_of_record(const struct audit_event *event)
{
    return fold(fold(event->txn.id, event->txn.partition), event->txn.record);
}

/* Checks that a transaction is not both committed and aborted. It is excused if a Raft group has
 * lost its log since the transaction was prepared, because a recovery may lose a part of a
 * transaction in progress. */
static void
check_outcome(struct sim_judge *judge, const struct audit_event *event,
              const struct judge_slot *slot, const char *what)
{
    const struct judge_slot *prepared = find(judge, OUTCOME, event->txn.id);
    if (slot->outcome.is_committed && slot->outcome.is_aborted &&
        (prepared ? prepared->outcome.loss_count : 0) == judge->loss_count)
        complain(judge, event, "a transaction was committed, and also %s", what);
}

/* Checks a commit. It is called once for each participant that the commit names. */
static void
on_commit(struct sim_judge *judge, const struct audit_event *event)
{
    const struct audit_replica *replica = &event->replica;
    struct judge_slot *slot = find(judge, OUTCOME, event->txn.id);
    if (!slot) /* never prepared, so a test of participants has made it up */
        return;
    if (replica->time_ms < event->txn.time_ms)
        complain(judge, event, "log time stays behind that of a committed transaction");
    if (slot->outcome.is_committed && slot->outcome.time_ms != event->txn.time_ms)
        complain(judge, event, "a transaction was committed at two times");
    slot->outcome.is_committed = true;
    slot->outcome.time_ms = event->txn.time_ms;
    check_outcome(judge, event, slot, "made again");
    slot = get(judge, OUTCOME, key_of_record(event));
    slot->outcome.is_committed = true;
    check_outcome(judge, event, slot, "aborted");
    slot = get(judge, COMMITTED, fold(group_of(judge, replica)->key, event->txn.id));
    if (slot->executed.index && slot->executed.index != replica->index + 1)
        complain(judge, event, "a transaction was committed twice");
    slot->executed.index = replica->index + 1;
    if (event->request.session)
        check_once(judge, event);
}

static void
on_abort(struct sim_judge *judge, const struct audit_event *event)
{
    bool is_retry = event->kind == AUDIT_RETRY;
    struct judge_slot *slot = get(judge, OUTCOME, is_retry ? event->txn.id : key_of_record(event));
    slot->outcome.is_aborted = true;
    check_outcome(judge, event, slot, is_retry ? "made again" : "aborted");
}

/* ---- damaged replicas ---- */

/* Checks that a replica is quarantined only after a read barrier has passed without it. The
 * evidence is that a majority has heard a heartbeat since the damage was found. The damaged replica
 * itself hears none. */
static void
on_damage(struct sim_judge *judge, const struct audit_event *event)
{
    const struct judge_group *group = group_of(judge, &event->replica);
    struct judge_slot *found = get(judge, BEGUN, fold(group->key, event->replica.node));
    uint32_t count = 0;
    if (event->kind == AUDIT_DAMAGE) {
        found->begun.at_ns = *judge->now_ns;
        return;
    }
    for (uint32_t i = 0; i < LISTENERS_MAX; i++)
        count += group->heartbeats[i].at_ns >= found->begun.at_ns;
    /* Skip the check after a recovery, because the read barrier then ran in a new Raft cluster,
     * whose heartbeats are not counted here. */
    if (count < group->voter_count / 2 && group->voters_since_ns < found->begun.at_ns &&
        judge->loss_count == 0)
        complain(judge, event,
                 "a replica was quarantined although only %u followers among %u voters had heard a "
                 "leader since its damage was found",
                 count, group->voter_count);
}

/* ---- events ---- */

/* An entry whose tag no command has had is one that a timer keeps for its whole partition. */
static void
check_owner(struct sim_judge *judge, const struct audit_event *event)
{
    if (event->kind == AUDIT_KEYED)
        (void)get(judge, KEYED, event->request.command);
    else if (find(judge, KEYED, event->request.command))
        complain(judge, event,
                 "the partition wrote an entry that a split is removing; a timer or a migration "
                 "must reach a key only through entries with the same routing_key");
}

static const struct judge_effect *
compare_effect(struct sim_judge *judge, const struct audit_event *event, uint64_t key)
{
    char why[JUDGE_WHY_BYTES];
    struct judge_slot *slot = get(judge, EFFECT, key);
    if (!judge_effect_agrees(&judge->effects, &slot->effect, event, why))
        complain(judge, event, "%s", why);
    return slot->effect;
}

/* The place in the log determines the edition in force, under which all versions must agree. */
static void
compare_effects(struct sim_judge *judge, const struct audit_event *event)
{
    const uint64_t parts[] = {event->replica.group, event->replica.index, event->replica.time_ms,
                              event->ordinal, event->request.command};
    uint64_t key = event->replica.cluster;
    for (size_t i = 0; i < sizeof(parts) / sizeof(parts[0]); i++)
        key = fold(key, parts[i]);
    /* A version that cannot judge the first one's values is also compared with itself. */
    if (!judge_effect_is_comparable(compare_effect(judge, event, key), event))
        (void)compare_effect(judge, event, fold(key, event->version));
}

/* ---- the states of machines that are not tables ---- */

static uint64_t
key_of_state(const struct audit_event *event, uint64_t query_hash)
{
    const struct audit_replica *replica = &event->replica;
    uint64_t key =
        fold(fold(fold(replica->cluster, replica->group), replica->index), replica->index_term);
    /* All versions must give the same answers, but each may take its digests in its own way. */
    return fold(fold(key, replica->time_ms), query_hash ? query_hash : event->version);
}

static void
compare_states(struct sim_judge *judge, const struct audit_event *event, uint64_t query_hash)
{
    struct judge_slot *first = get(judge, STATE, key_of_state(event, query_hash));
    if (first->state.node == 0) {
        first->state.node = event->replica.node;
        first->state.reply = event->request.reply;
        first->state.version = event->version;
    }
    if (first->state.reply == event->request.reply)
        return;
    char why[JUDGE_WHY_BYTES];
    judge_explain_difference(
        event, query_hash ? "a query gets another answer" : "the state has another digest",
        first->state.node, first->state.version, why);
    complain(judge, event, "%s", why);
}

/* Returns a query that the replica has not answered in its present state, or NULL. A version knows
 * the queries of the earlier ones, but perhaps not those of the later ones. */
static const struct judge_query *
choose_query(struct sim_judge *judge, const struct audit_event *event,
             const struct judge_group *group)
{
    for (uint32_t i = 0; group->queries && i < JUDGE_QUERY_COUNT; i++) {
        const struct judge_query *query =
            &group->queries[(event->replica.index + i) % JUDGE_QUERY_COUNT];
        uint64_t key =
            fold(fold(key_of_state(event, query->hash), event->replica.node), event->version);
        if (query->hash && query->version <= event->version && !find(judge, PROBED, key)) {
            (void)get(judge, PROBED, key);
            return query;
        }
    }
    return NULL;
}

/* A replica answers one query after each entry, and all of them while its Raft group is idle. */
static void
on_probe(struct sim_judge *judge, const struct audit_event *event)
{
    struct audit_probe *probe = (struct audit_probe *)(uintptr_t)event->request.address;
    const struct judge_group *group = group_of(judge, &event->replica);
    if (probe->query && event->request.reply)
        compare_states(judge, event,
                       BASE_CONTAINER_OF(probe->query, struct judge_query, data)->hash);
    probe->query = NULL;
    probe->compares =
        !judge->allows_divergence && judge->may_fail_calls && !judge->may_fail_calls(judge->owner);
    probe->is_idle = group->milestone_count > 0 &&
                     *judge->now_ns - group->milestones[group->milestone_count - 1].at_ns > IDLE_NS;
    if (!probe->compares || !(probe->has_applied ? event->ordinal == 0 : probe->is_idle))
        return;
    const struct judge_query *query = choose_query(judge, event, group);
    if (query) {
        probe->query = query->data;
        probe->query_bytes = query->bytes;
    }
}

static void
dispatch(struct sim_judge *judge, const struct audit_event *event)
{
    const struct audit_request *request = &event->request;
    switch (event->kind) {
    case AUDIT_BEGIN:
        on_begin(judge, event);
        break;
    case AUDIT_ANSWER:
        on_answer(judge, event);
        break;
    case AUDIT_PASS_ON:
        on_remote_answer(judge, event);
        break;
    case AUDIT_REFUSAL:
        if (request->promise == AUDIT_WRITE && request->is_original)
            spend(judge, event, request->is_routed ? ROUTED_CREDIT : CREDIT);
        break;
    case AUDIT_OFFER:
    case AUDIT_WITHDRAW:
        check_offer(judge, event);
        break;
    case AUDIT_STEP:
        on_step(judge, event);
        break;
    case AUDIT_APPLY:
        on_apply(judge, event);
        break;
    case AUDIT_EXECUTE:
        on_execute(judge, event);
        break;
    case AUDIT_NUMBERED:
        on_numbered(judge, event);
        break;
    case AUDIT_VOID:
        check_void(judge, event);
        break;
    case AUDIT_RECOVER:
        on_recover(judge, event);
        break;
    case AUDIT_PREPARE:
        get(judge, OUTCOME, event->txn.id)->outcome.loss_count = judge->loss_count;
        break;
    case AUDIT_COMMIT:
        on_commit(judge, event);
        break;
    case AUDIT_ABORT:
    case AUDIT_RETRY:
        on_abort(judge, event);
        break;
    case AUDIT_TORN:
        complain(judge, event,
                 "a transaction commits only in part: one of its commands was undone in the commit "
                 "at log entry %" PRIu64,
                 event->replica.index);
        break;
    case AUDIT_DAMAGE:
    case AUDIT_QUARANTINE:
        on_damage(judge, event);
        break;
    case AUDIT_KEYED:
    case AUDIT_FOREIGN:
        check_owner(judge, event);
        break;
    case AUDIT_EFFECT:
        if (!judge->allows_divergence)
            compare_effects(judge, event);
        break;
    case AUDIT_QUERY:
        judge_remember_query(&group_of(judge, &event->replica)->queries, event);
        break;
    case AUDIT_PROBE:
        on_probe(judge, event);
        break;
    case AUDIT_DIGEST:
        compare_states(judge, event, 0);
        break;
    case AUDIT_MAY_DISTURB:
    case AUDIT_DOUBT:
    case AUDIT_SHORTCUT:
        break;
    }
}

static bool
on_event(const struct audit_event *event)
{
    struct sim_judge *judge = current;
    if (event->kind == AUDIT_MAY_DISTURB)
        return judge->are_faults_on(judge->owner);
    if (judge->follows_shortcut && event->kind == AUDIT_ANSWER &&
        event->request.promise != AUDIT_CONFIRMED && event->request.promise != AUDIT_WRITE)
        complain(judge, event, "a write was answered by a read that is not linearizable");
    judge->follows_shortcut = event->kind == AUDIT_SHORTCUT && judge->on_shortcut &&
                              judge->on_shortcut(judge->owner, event->shortcut);
    if (judge->used_count < USED_COUNT_MAX) {
        struct mem_arena *previous = mem_arena_set_current(NULL);
        make_room(judge);
        dispatch(judge, event);
        mem_arena_set_current(previous);
    } else if (event->kind == AUDIT_PROBE) {
        ((struct audit_probe *)(uintptr_t)event->request.address)->query = NULL;
    }
    return event->request.may_repeat && judge->are_faults_on(judge->owner) &&
           prng_chance(&judge->random, judge->repeat_per_mille, 1000);
}

void
sim_judge_start(struct sim_judge *judge, uint64_t seed)
{
    static const uint32_t rates[] = {0, 20, 100, 400};
    prng_init(&judge->random, ~seed);
    judge->repeat_per_mille = rates[prng_below(&judge->random, sizeof(rates) / sizeof(rates[0]))];
    current = judge;
    audit_hook = on_event;
    judge_outbox_start(judge);
}

void
sim_judge_stop(struct sim_judge *judge)
{
    sim_raft_judge_stop();
    judge_outbox_stop();
    audit_hook = NULL;
    current = NULL;
    for (size_t i = 0; i < judge->group_count; i++) {
        mem_free(judge->groups[i]->milestones);
        mem_free(judge->groups[i]->queries);
        mem_free(judge->groups[i]);
    }
    judge_effects_deinit(&judge->effects);
    mem_free(judge->groups);
    mem_free(judge->slots);
}
