/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/world/judge_outbox.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/audit_outbox.h"
#include "base/hash/table.h"
#include "base/mem.h"
#include "base/units.h"
#include "sim/world/judge.h"

/* The judge never frees a message. To bound its memory, it stops checking after so many changes. */
#define CHANGE_COUNT_MAX (1u << 22)
#define CENSUS_GAP_NS (2 * SECOND_NS)
#define CENSUS_GAP_NS_PER_MESSAGE (MS_NS / 4)
#define CENSUS_PATIENCE_NS (3 * SECOND_NS / 2)

/* A restore can make a message UNSENT again, and a loss makes it UNJUDGED. */
enum state { UNSENT, LATER, WAITING, APPLIED, FAILED, ENDED, UNJUDGED };

static const char *const descriptions[] = {
    [UNSENT] = "was not sent in the restored state",
    [LATER] = "is not due yet",
    [WAITING] = "has not been applied or handled, so it is lost",
    [APPLIED] = "has been applied before",
    [FAILED] = "has failed, and nobody has retried it",
    [ENDED] = "has had an outcome, or was cancelled or dropped"};

/* Every object in a table begins with this. */
struct item {
    struct skein_list link;
    uint64_t key;
};

/* A message at one position. It gets another when it is due, is retried, or has a result. */
struct message {
    struct item item;
    struct audit_outbox_number id;
    enum state state;
    struct queue *queue;      /* NULL unless it has an order to keep */
    struct message *previous; /* in that queue */
    /* The number of the last census that began before its last change, or that has seen it. */
    uint64_t census;
};

struct queue {
    struct item item;
    struct message *last;
};

/* How far a machine, or the first replica of a Raft cluster, has come. */
struct place {
    struct item item;
    uint64_t index, event_count;
    struct message *ended; /* in a Raft cluster: the message of its last event */
};

/* The capture of the last backup that a fiber has tried. */
struct capture {
    struct item item;
    size_t change_count;
};

struct change {
    struct message *message;
    enum state before;
    uint64_t cluster, index;
};

struct outbox_judge {
    struct sim_judge *judge;
    struct hash_table messages, queues, machines, clusters, captures;
    struct change *changes;
    size_t change_count, change_capacity;
    size_t restored_count, saved_count, backup_count; /* of the changes that those states have */
    size_t stored_count;                              /* of the messages that must have a row */
    bool has_root, has_lost, is_off;
    const struct message *offered; /* the last message that a handler has got */
    struct {
        uint64_t number, next_ns;
        const void *fiber;    /* NULL unless one is being taken */
        uint64_t last_number; /* that the end of the run waits for, or 0 */
        uint64_t done_number;
    } census;
};

static __thread struct outbox_judge *current;

static void *
get(struct hash_table *table, uint64_t key, size_t bytes)
{
    struct item *item = hash_table_find(table, key, NULL);
    if (item)
        return item;
    item = mem_zalloc(bytes);
    item->key = key;
    hash_table_add(table, item);
    return item;
}

static void
empty(struct hash_table *table)
{
    hash_table_for_each (struct item, item, table) {
        hash_table_remove(table, item);
        mem_free(item);
    }
    hash_table_deinit(table);
}

static uint64_t
key_of(struct audit_outbox_number position)
{
    return hash_bytes(0, &position, sizeof position);
}

static void
complain(const struct outbox_judge *own, struct audit_outbox_number id, const char *what,
         const char *although)
{
    char why[256];
    snprintf(why, sizeof why, "the message %016" PRIx64 "%016" PRIx64 " %s, although it %s",
             id.lineage, id.number, what, although);
    own->judge->on_violation(own->judge->owner, why);
}

/* ---- changes ---- */

static bool
is_stored(enum state state)
{
    return state == LATER || state == WAITING || state == FAILED;
}

static void
set_state(struct outbox_judge *own, struct message *message, enum state state)
{
    own->stored_count += is_stored(state);
    own->stored_count -= is_stored(message->state);
    message->state = state;
    message->census = own->census.number;
}

static void
change(struct outbox_judge *own, const struct audit_outbox *event, struct message *message,
       enum state state)
{
    mem_grow(&own->changes, &own->change_capacity, own->change_count, sizeof *own->changes);
    own->changes[own->change_count++] =
        (struct change){message, message->state, event->cluster, event->index};
    set_state(own, message, state);
}

/* All replicas report the same events in the same order, so only the furthest has news.
 * **Returns** the place of its Raft cluster, or NULL. */
static struct place *
take_if_new(struct outbox_judge *own, const struct audit_outbox *event)
{
    struct place *machine = get(&own->machines, (uintptr_t)event->subject, sizeof *machine);
    struct place *cluster = get(&own->clusters, event->cluster, sizeof *cluster);
    machine->event_count = machine->index == event->index ? machine->event_count + 1 : 1;
    machine->index = event->index;
    if (machine->index < cluster->index ||
        (machine->index == cluster->index && machine->event_count <= cluster->event_count))
        return NULL;
    cluster->index = machine->index;
    cluster->event_count = machine->event_count;
    return cluster;
}

static void
on_sent(struct outbox_judge *own, const struct audit_outbox *event)
{
    if (hash_table_find(&own->messages, key_of(event->id), NULL)) {
        complain(own, event->id, "is sent", "has the id of an earlier message");
        return;
    }
    struct message *message = get(&own->messages, key_of(event->position), sizeof *message);
    message->id = event->id;
    change(own, event, message, event->due_ms ? LATER : WAITING);
    if (event->due_ms)
        return;
    message->queue = get(&own->queues, event->queue, sizeof *message->queue);
    message->previous = message->queue->last;
    message->queue->last = message;
}

static void
on_moved(struct outbox_judge *own, const struct audit_outbox *event, const struct message *source)
{
    if (!source || source->state == UNJUDGED)
        return;
    struct message *message = get(&own->messages, key_of(event->position), sizeof *message);
    if (key_of(event->id) != key_of(source->id))
        complain(own, event->id, "gets this id", "had another");
    else if (message != source && message->id.number != 0)
        complain(own, event->id, "is queued", "has the position of an earlier message");
    message->id = event->id;
    change(own, event, message, WAITING);
}

/* A command that has failed holds up no other, but a record of an export does. */
static void
check_order(const struct outbox_judge *own, const struct message *message, const char *what,
            bool is_export)
{
    const struct message *previous = message->previous;
    if (!own->has_lost && previous &&
        (previous->state == WAITING || (is_export && previous->state == FAILED)))
        complain(own, message->id, what, "follows another from the same key that still waits");
}

#define OF(state) (1u << (state))

static void
on_change(struct outbox_judge *own, const struct audit_outbox *event, struct message *message)
{
    static const struct {
        const char *what;
        unsigned from; /* the states in which that is right */
        enum state to;
    } rules[] = {[AUDIT_OUTBOX_CANCELLED] = {"is cancelled", OF(LATER) | OF(WAITING), ENDED},
                 [AUDIT_OUTBOX_DUE] = {"becomes due", OF(LATER), ENDED},
                 [AUDIT_OUTBOX_APPLIED] = {"is applied", OF(WAITING), APPLIED},
                 [AUDIT_OUTBOX_REMOVED] = {"is removed", OF(APPLIED) | OF(FAILED) | OF(ENDED)},
                 [AUDIT_OUTBOX_HANDLED] = {"gets a result", OF(WAITING), ENDED},
                 [AUDIT_OUTBOX_FAILED] = {"fails", OF(WAITING) | OF(APPLIED), FAILED},
                 [AUDIT_OUTBOX_DROPPED] = {"is dropped or retried", OF(FAILED), ENDED}};
    const char *what = rules[event->kind].what;
    if (!(rules[event->kind].from & OF(message->state)))
        complain(own, message->id, what, descriptions[message->state]);
    else if (event->kind == AUDIT_OUTBOX_DUE && event->time_ms < event->due_ms)
        complain(own, message->id, "leaves", descriptions[LATER]);
    else if (event->kind == AUDIT_OUTBOX_APPLIED)
        check_order(own, message, what, false);
    /* The receiver may still keep a message that its sender has removed. */
    if (event->kind != AUDIT_OUTBOX_REMOVED)
        change(own, event, message, rules[event->kind].to);
}

/* A deposed leader may offer what has long ended, because attempts may overlap. */
static void
on_offered(struct outbox_judge *own, const struct audit_outbox *event,
           const struct message *message)
{
    bool continues_batch = event->ordinal > 0 && own->offered == message->previous;
    if (message->state == LATER || message->state == UNSENT)
        complain(own, message->id, "reaches its handler", descriptions[message->state]);
    else if (event->is_export && !continues_batch)
        check_order(own, message, "is exported", true);
    own->offered = message;
}

static void
on_message(struct outbox_judge *own, const struct audit_outbox *event)
{
    struct message *message = hash_table_find(&own->messages, key_of(event->position), NULL);
    bool is_judged = message && message->state != UNJUDGED;
    if (event->kind == AUDIT_OUTBOX_SEEN && message)
        message->census = own->census.number;
    if (event->kind == AUDIT_OUTBOX_OFFERED && is_judged)
        on_offered(own, event, message);
    struct place *cluster = event->kind <= AUDIT_OUTBOX_MOVED ? take_if_new(own, event) : NULL;
    if (!cluster)
        return;
    if (event->kind == AUDIT_OUTBOX_SENT)
        on_sent(own, event);
    else if (event->kind == AUDIT_OUTBOX_MOVED)
        on_moved(own, event, cluster->ended);
    else if (is_judged)
        on_change(own, event, message);
    cluster->ended = message;
}

/* ---- censuses ---- */

static bool
may_count(struct outbox_judge *own, const void *fiber)
{
    uint64_t now_ns = *own->judge->now_ns;
    if (own->has_lost || own->stored_count == 0 || now_ns < own->census.next_ns)
        return false;
    own->census.number++;
    own->census.fiber = fiber;
    own->census.next_ns = now_ns + CENSUS_PATIENCE_NS;
    return true;
}

static void
on_counted(struct outbox_judge *own, const void *fiber)
{
    if (own->census.fiber != fiber || own->has_lost)
        return;
    own->census.fiber = NULL;
    own->census.done_number = own->census.number;
    own->census.next_ns =
        *own->judge->now_ns + CENSUS_GAP_NS + own->messages.count * CENSUS_GAP_NS_PER_MESSAGE;
    for (size_t i = 0; i < own->change_count; i++) {
        const struct message *message = own->changes[i].message;
        if (is_stored(message->state) && message->census < own->census.number) {
            complain(own, message->id, "is in no partition", "was neither delivered nor dropped");
            return;
        }
    }
}

bool
judge_outbox_wants_census(void)
{
    struct outbox_judge *own = current;
    if (own->census.last_number == 0) {
        own->census.last_number = own->census.number + 1;
        own->census.next_ns = 0;
    }
    return !own->has_lost && own->stored_count > 0 &&
           own->census.done_number < own->census.last_number;
}

/* ---- backups and losses ---- */

/* From now on, the messages that were sent so far may be lost or repeated. */
static void
excuse_all(struct outbox_judge *own)
{
    own->has_lost = true;
    for (size_t i = 0; i < own->change_count; i++)
        own->changes[i].message->state = UNJUDGED;
    own->change_count = own->restored_count = own->stored_count = 0;
}

/* The backup of partitions has the index 1, and that of one Raft group the index of its state. */
static void
on_saved(struct outbox_judge *own, const struct audit_outbox *event)
{
    const struct capture *capture =
        hash_table_find(&own->captures, (uintptr_t)event->subject, NULL);
    size_t count = own->restored_count;
    while (count < own->change_count && own->changes[count].cluster == event->cluster &&
           own->changes[count].index <= event->index)
        count++;
    own->saved_count = capture && event->index == 1 ? capture->change_count : count;
}

void
judge_outbox_keep_backup(void)
{
    current->backup_count = current->saved_count;
}

void
judge_outbox_restore(void)
{
    struct outbox_judge *own = current;
    if (own->has_lost) {
        excuse_all(own);
        return;
    }
    while (own->change_count > own->backup_count) {
        const struct change *last = &own->changes[--own->change_count];
        set_state(own, last->message, last->before);
        if (last->before == UNSENT && last->message->queue)
            last->message->queue->last = last->message->previous;
    }
    own->restored_count = own->change_count;
    own->census.fiber = NULL;
    own->has_root = false;
    struct mem_arena *previous = mem_arena_set_current(NULL);
    empty(&own->captures);
    mem_arena_set_current(previous);
}

void
judge_outbox_give_up(void)
{
    current->is_off = current->has_lost = true;
}

/* A second root has been restored or recovered, or belongs to another cluster in the same world. */
void
judge_outbox_note_root(void)
{
    if (current->has_root)
        excuse_all(current);
    current->has_root = true;
}

/* ---- events ---- */

static bool
dispatch(struct outbox_judge *own, const struct audit_outbox *event)
{
    const uint64_t subject = (uintptr_t)event->subject;
    if (event->kind == AUDIT_OUTBOX_MAY_COUNT)
        return may_count(own, event->subject);
    if (event->kind == AUDIT_OUTBOX_COUNTED)
        on_counted(own, event->subject);
    else if (event->kind == AUDIT_OUTBOX_OPENED)
        ((struct place *)get(&own->machines, subject, sizeof(struct place)))->index = 0;
    else if (event->kind == AUDIT_OUTBOX_CAPTURING)
        ((struct capture *)get(&own->captures, subject, sizeof(struct capture)))->change_count =
            own->change_count;
    else if (event->kind == AUDIT_OUTBOX_SAVED)
        on_saved(own, event);
    else if (event->kind == AUDIT_OUTBOX_MAY_BE_LOST)
        excuse_all(own);
    else
        on_message(own, event);
    return false;
}

static bool
on_event(const struct audit_outbox *event)
{
    struct outbox_judge *own = current;
    if (own->is_off || own->change_count >= CHANGE_COUNT_MAX) {
        judge_outbox_give_up();
        return false;
    }
    struct mem_arena *previous = mem_arena_set_current(NULL);
    bool answer = dispatch(own, event);
    mem_arena_set_current(previous);
    return answer;
}

void
judge_outbox_start(struct sim_judge *judge)
{
    const struct hash_table table = HASH_TABLE_OF(struct item, link, key, 0);
    current = mem_alloc(sizeof *current);
    *current = (struct outbox_judge){judge, table, table, table, table, table};
    current->is_off = judge->allows_divergence;
    audit_outbox_hook = on_event;
}

void
judge_outbox_stop(void)
{
    audit_outbox_hook = NULL;
    if (!current)
        return;
    empty(&current->messages);
    empty(&current->queues);
    empty(&current->machines);
    empty(&current->clusters);
    empty(&current->captures);
    mem_free(current->changes);
    mem_free(current);
    current = NULL;
}
