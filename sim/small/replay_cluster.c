/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A model of a partitioned cluster, which writes the logs that a real one could have written. Each
 * step is a write, or one request of a transaction or a split. The model keeps its own locks and
 * values, and never asks a replica for them.
 */
#include "base/amount.h"
#include "replica/control.h"
#include "sim/small/replay.h"

#define START_MS (1000 * SECOND_NS / MS_NS)
#define TRANSACTION_COUNT 3u
#define PART_COUNT_MAX 3u
#define CLOCK_COUNT 16u

/* A transaction sends each of these to all its participants, in a random order. */
enum phase { PHASE_IDLE, PHASE_LOCK, PHASE_PREPARE, PHASE_COMMIT, PHASE_FORGET, PHASE_ABORT };

struct transaction {
    enum phase phase;
    struct txn_id id;
    uint64_t time_ms;
    uint32_t count, sent_count;
    struct part {
        struct past_chain *chain;
        struct past_write *write;
        uint64_t record_number;
    } parts[PART_COUNT_MAX];
};

enum split_stage { SPLIT_IDLE, SPLIT_PLANNED, SPLIT_COPIED, SPLIT_FENCED, SPLIT_ENDED };

struct model {
    struct past *past;
    struct partition_map *map;
    struct past_state state;
    uint64_t now_ms, ahead_ms[CLOCK_COUNT];
    struct transaction transactions[TRANSACTION_COUNT];
    uint32_t transaction_count;
    uint32_t claimed_mask, locked_mask; /* the keys that transactions will lock, and have locked */
    enum split_stage stage;
    struct past_chain *parent, *child;
    struct past_chain *last_forgetting;
    const struct transaction *stalled;
};

struct partition_bound
past_position(uint32_t key)
{
    return partition_bound_of_slot(key * (SKEIN_PARTITION_SLOT_COUNT / PAST_KEY_COUNT));
}

static struct partition *
owner_of(const struct model *model, uint32_t key)
{
    const struct partition_bound position = past_position(key);
    return partition_map_owner(model->map, &position);
}

static struct past_chain *
chain_of(const struct model *model, uint32_t key)
{
    struct past_chain *chain = model->past->chains;
    while (chain->id.partition != owner_of(model, key)->id || chain->is_replaced)
        chain++;
    return chain;
}

static uint32_t
any_key(void)
{
    return (uint32_t)small_draw(0, PAST_KEY_COUNT - 1);
}

static uint64_t
clock_of(const struct model *model, uint32_t partition)
{
    return model->now_ms + model->ahead_ms[partition % CLOCK_COUNT];
}

/* ---- commands ---- */

/* Until the fence, a split's child repeats its parent's log. */
static struct history_write_id
append(struct model *model, struct past_chain *chain, struct bytes command, bool in_session)
{
    struct past_step *step = &model->past->steps[model->past->step_count];
    if (clock_of(model, chain->id.partition) > chain->time_ms)
        chain->time_ms = clock_of(model, chain->id.partition);
    if (step->time_ms == 0 || chain->time_ms < step->time_ms)
        step->time_ms = chain->time_ms;
    if (model->stage == SPLIT_COPIED && chain == model->parent) {
        model->child->time_ms = chain->time_ms;
        (void)past_chain_append(model->child, command, in_session);
    }
    return past_chain_append(chain, command, in_session);
}

static void
append_control(struct model *model, struct past_chain *chain, enum control_kind kind,
               uint32_t number)
{
    struct wire_writer command = {0};
    wire_put_u64(&command, 0);
    wire_put_u64(&command, kind);
    wire_put_u32(&command, number);
    if (kind == CONTROL_MAP)
        partition_map_encode(&command, model->map);
    else if (number > chain->generation + PARTITION_GENERATION_SPLIT)
        wire_put_u8(&command, 1); /* this fence does not wait for locks */
    (void)append(model, chain, txn_view(&command), true);
    small_trace(chain->id.partition, kind == CONTROL_MAP ? "map" : "fence", number, chain->time_ms,
                model->map->count);
    wire_writer_deinit(&command);
}

static void
store_map(struct model *model)
{
    append_control(model, model->past->chains, CONTROL_MAP, ++model->map->epoch);
}

static void
raise_generation(struct model *model, struct past_chain *chain, uint32_t generation)
{
    append_control(model, chain, CONTROL_FENCE, generation);
    chain->generation = generation;
}

static bool
is_fenced(const struct model *model, const struct past_chain *chain)
{
    return model->stage == SPLIT_FENCED && chain == model->parent;
}

static struct past_write *
add_write(struct past *past, uint32_t key)
{
    skein_assert(past->write_count < PAST_WRITE_COUNT_MAX);
    past->writes[past->write_count].key = key;
    return &past->writes[past->write_count++];
}

static uint8_t
number_of(const struct past *past, const struct past_write *write)
{
    return (uint8_t)(1 + (write - past->writes));
}

static void
note_applied(struct model *model, struct past_write *write, const struct past_chain *chain,
             struct history_write_id place)
{
    past_value_add(&model->state.values[write->key], number_of(model->past, write));
    write->value = model->state.values[write->key];
    write->time_ms = chain->time_ms;
    write->step = model->past->step_count;
    write->place = place;
    small_trace(place.partition, "write", number_of(model->past, write), write->time_ms,
                write->transaction);
}

/* A write that meets a lock is in the log, and has no effect. */
static void
write_alone(struct model *model)
{
    uint32_t key = any_key();
    struct past_chain *chain = chain_of(model, key);
    if (is_fenced(model, chain))
        return;
    struct past_write *write = add_write(model->past, key);
    const uint8_t command[] = {(uint8_t)key, number_of(model->past, write)};
    struct history_write_id place = append(model, chain, bytes_borrow(command, 2), false);
    if (!(model->locked_mask >> key & 1))
        note_applied(model, write, chain, place);
}

/* ---- transactions ---- */

static bool
takes_part(const struct transaction *txn, const struct past_chain *chain)
{
    for (uint32_t i = 0; i < txn->count; i++)
        if (txn->parts[i].chain == chain)
            return true;
    return false;
}

static void
begin_transaction(struct model *model, struct transaction *txn)
{
    *txn = (struct transaction){.id = {model->now_ms * 1000, ++model->transaction_count}};
    for (uint32_t i = 0; i < PART_COUNT_MAX; i++) {
        uint32_t key = any_key();
        struct past_chain *chain = chain_of(model, key);
        if ((model->claimed_mask >> key & 1) || is_fenced(model, chain) || takes_part(txn, chain))
            continue;
        struct past_write *write = add_write(model->past, key);
        write->transaction = model->transaction_count;
        write->begun_ms = model->now_ms;
        model->claimed_mask |= 1u << key;
        txn->parts[txn->count++] = (struct part){chain, write};
        txn->phase = PHASE_LOCK;
    }
}

static struct bytes
encode_request(const struct past *past, const struct transaction *txn, const struct part *part,
               enum phase phase)
{
    static const enum txn_op ops[] = {[PHASE_LOCK] = TXN_LOCK,
                                      [PHASE_PREPARE] = TXN_LOCK,
                                      [PHASE_COMMIT] = TXN_COMMIT,
                                      [PHASE_FORGET] = TXN_FORGET,
                                      [PHASE_ABORT] = TXN_ABORT};
    const uint8_t commands[] = {
        2, 0, 0, 0, (uint8_t)part->write->key, number_of(past, part->write)};
    struct txn_request request = {ops[phase],
                                  txn->id,
                                  TXN_TIMED,
                                  part->chain->generation,
                                  .step = phase == PHASE_LOCK ? 1 : 2,
                                  .record_number = part->record_number,
                                  .time_ms = phase == PHASE_COMMIT ? txn->time_ms : 0};
    struct wire_writer list = {0};
    if (phase == PHASE_LOCK) {
        txn_put_lock(&list, (struct txn_lock){1 + part->write->key, true});
        request.locks = txn_view(&list);
    } else if (phase == PHASE_FORGET) {
        txn_put_id(&list, txn->id);
        request.forgotten = txn_view(&list);
    } else {
        for (uint32_t i = 0; i < txn->count; i++) {
            wire_put_u32(&list, txn->parts[i].chain->id.partition);
            wire_put_u64(&list, phase == PHASE_COMMIT ? txn->parts[i].record_number : 0);
        }
        request.participants = txn_view(&list);
        request.commands = bytes_borrow(commands, sizeof(commands));
    }
    struct bytes encoded = txn_request_encode(&request);
    wire_writer_deinit(&list);
    return encoded;
}

static struct history_write_id
send_request(struct model *model, const struct transaction *txn, const struct part *part,
             enum phase phase)
{
    struct bytes body = encode_request(model->past, txn, part, phase);
    struct wire_writer command = {0};
    wire_put_u64(&command, TXN_SESSION);
    wire_put_u64(&command, 0);
    wire_put_raw(&command, body.data, body.count);
    struct history_write_id place = append(model, part->chain, txn_view(&command), true);
    small_trace(place.partition, "request", phase, part->chain->time_ms, txn->id.random);
    wire_writer_deinit(&command);
    bytes_unref(&body);
    return place;
}

static void
end_phase(struct transaction *txn)
{
    txn->sent_count = 0;
    if (txn->phase >= PHASE_FORGET)
        *txn = (struct transaction){0};
    else if (txn->phase < PHASE_COMMIT && small_one_in(10))
        txn->phase = PHASE_ABORT;
    else
        txn->phase++;
}

static void
advance_transaction(struct model *model, struct transaction *txn)
{
    struct part *chosen = &txn->parts[small_draw(txn->sent_count, txn->count - 1)], part = *chosen;
    uint32_t bit = 1u << part.write->key;
    if (is_fenced(model, part.chain) || txn == model->stalled)
        return;
    struct history_write_id place = send_request(model, txn, &part, txn->phase);
    if (txn->phase == PHASE_LOCK) {
        part.record_number = ++part.chain->record_count;
        model->locked_mask |= bit;
        if (part.chain->time_ms > txn->time_ms)
            txn->time_ms = part.chain->time_ms;
    }
    if (txn->phase == PHASE_COMMIT) {
        if (txn->time_ms > part.chain->time_ms)
            part.chain->time_ms = txn->time_ms;
        note_applied(model, part.write, part.chain, place);
    }
    if (txn->phase == PHASE_COMMIT || txn->phase == PHASE_ABORT) {
        model->locked_mask &= ~bit;
        model->claimed_mask &= ~bit;
    }
    if (txn->phase == PHASE_FORGET && txn->count > 1)
        model->last_forgetting = part.chain;
    /* Any request may come twice, and a COMMIT even after it has been forgotten. */
    if (small_one_in(8))
        (void)send_request(model, txn, &part,
                           txn->phase == PHASE_FORGET ? PHASE_COMMIT : txn->phase);
    *chosen = txn->parts[txn->sent_count];
    txn->parts[txn->sent_count++] = part;
    if (txn->sent_count == txn->count)
        end_phase(txn);
}

/* ---- splits and recoveries ---- */

static struct past_chain *
add_chain(struct model *model, uint32_t partition, const struct past_chain *source)
{
    struct past *past = model->past;
    struct past_chain *chain = &past->chains[past->chain_count++];
    *chain = (struct past_chain){{partition, {source ? (uint8_t)past->chain_count : 1}}};
    chain->time_ms = chain->since_ms = clock_of(model, partition);
    past_chain_open(chain, source);
    past_chain_add_base(chain);
    return chain;
}

static void
plan_split(struct model *model)
{
    uint32_t key = any_key();
    const struct partition child = {
        .start = past_position(key), .holder_count = 1, .holders = {{1}}};
    if (key == 0 || owner_of(model, key - 1) != owner_of(model, key) ||
        model->past->chain_count + 1 >= PAST_CHAIN_COUNT_MAX)
        return;
    partition_map_add_child(model->map, owner_of(model, key), &child);
    store_map(model);
    model->parent = chain_of(model, key);
    model->stage = SPLIT_PLANNED;
}

static void
fence_split(struct model *model)
{
    struct past_chain *parent = model->parent;
    for (uint32_t key = 0; key < PAST_KEY_COUNT; key++)
        if ((model->claimed_mask >> key & 1) && chain_of(model, key) == parent)
            return;
    raise_generation(model, parent, parent->generation + PARTITION_GENERATION_SPLIT);
    model->child->generation = parent->generation;
    model->child->record_count = parent->record_count;
    model->stage = SPLIT_FENCED;
}

/* A parent that has no fence yet goes on for a while without hearing of an abort. */
static void
end_split(struct model *model, bool commits)
{
    bool was_fenced = model->stage == SPLIT_FENCED;
    model->stage = SPLIT_ENDED;
    if (commits) {
        partition_map_commit_split(model->map);
    } else {
        partition_map_abort_split(model->map);
        past_chain_close(&model->past->chains[--model->past->chain_count]);
    }
    store_map(model);
    if (was_fenced && !commits)
        raise_generation(model, model->parent, model->parent->generation + 1);
}

static void
clean_up_split(struct model *model)
{
    struct past_chain *parent = model->parent;
    uint32_t generation = partition_map_find(model->map, parent->id.partition)->generation;
    if (generation > parent->generation)
        raise_generation(model, parent, generation);
    for (uint8_t key = 0; key < PAST_KEY_COUNT; key++)
        if (chain_of(model, key) == model->child)
            (void)append(model, parent, bytes_borrow((uint8_t[]){key, 0}, 2), false);
    model->stage = SPLIT_IDLE;
}

static void
advance_split(struct model *model)
{
    if (model->stage == SPLIT_IDLE) {
        plan_split(model);
    } else if (model->stage == SPLIT_PLANNED) {
        model->child = add_chain(model, model->map->split.child.id, model->parent);
        model->stage = SPLIT_COPIED;
    } else if (model->stage == SPLIT_ENDED) {
        clean_up_split(model);
    } else if (small_one_in(10)) {
        end_split(model, false);
    } else if (model->stage == SPLIT_COPIED) {
        fence_split(model);
    } else {
        end_split(model, true);
    }
}

/* This recovery loses nothing, but a replay cannot know that. */
static void
recover(struct model *model)
{
    struct past *past = model->past;
    uint32_t key = any_key();
    struct partition *partition = owner_of(model, key);
    struct past_chain *old = chain_of(model, key);
    for (uint32_t i = 0; i < TRANSACTION_COUNT; i++)
        if (takes_part(&model->transactions[i], old))
            return;
    /* It is most telling just after a transaction, whose other parts may have later times. */
    if (partition_is_home(model->map, partition) ||
        (old != model->last_forgetting && !small_one_in(16)))
        return;
    partition->recovering = true;
    partition->generation += PARTITION_GENERATION_SKIP;
    store_map(model);
    old->is_replaced = true;
    struct past_chain *chain = add_chain(model, partition->id, old);
    raise_generation(model, chain, partition->generation);
    partition->recovering = false;
    store_map(model);
    past->recovered_ms = chain->time_ms;
    past->recovered_partition = partition->id;
    if (!small_one_in(4))
        model->now_ms += 2 * HISTORY_SKEW_MS; /* after which no part may count as lost */
}

/* ---- steps ---- */

/* The history of @chain begins here from now on. A child needs its first base for as long as the
 * root's is from before its split, so the root goes first, and only between splits. The
 * children that exist by then must have begun by their own clocks too. */
static void
expire(struct past *past, struct past_chain *chain)
{
    for (size_t i = 0; i + 1 < chain->count; i++)
        chain->entries[i].base.count = 0;
    past_chain_add_base(chain);
    past->from_ms = amount_max(past->from_ms, chain->time_ms);
    for (uint32_t i = past->home_count; chain == past->chains && i < past->chain_count; i++)
        past->from_ms = amount_max(past->from_ms,
                                   amount_max(past->chains[i].since_ms, past->chains[i].time_ms));
}

static void
act(struct model *model, uint32_t split_gap, bool may_begin)
{
    struct transaction *txn = &model->transactions[small_draw(0, TRANSACTION_COUNT - 1)];
    may_begin &= model->past->write_count + PART_COUNT_MAX <= PAST_WRITE_COUNT_MAX;
    if (small_one_in(model->stage == SPLIT_IDLE ? split_gap : 4) &&
        (may_begin || model->stage != SPLIT_IDLE))
        advance_split(model);
    else if (may_begin && small_one_in(5))
        write_alone(model);
    else if (txn->phase != PHASE_IDLE)
        advance_transaction(model, txn);
    else if (may_begin)
        begin_transaction(model, txn);
}

/* Halts a transaction between its commits while others complete, and then lets much time pass. That
 * leaves a base which is long before the last commit, although it is after the first. */
static void
stall_commit(struct model *model)
{
    const struct transaction *txn = &model->transactions[0];
    if (!model->stalled && txn->phase == PHASE_COMMIT && txn->sent_count > 0) {
        model->stalled = txn;
        model->last_forgetting = NULL;
    } else if (model->stalled && model->last_forgetting) {
        past_chain_add_base(model->last_forgetting);
        model->now_ms += 2 * HISTORY_SKEW_MS;
        model->stalled = NULL;
    }
}

static void
found(struct model *model, uint64_t skew_ms)
{
    struct past *past = model->past;
    past->home_count = SMALL_PICK(1, 2, 2, 3);
    model->map = partition_map_create(1, SKEIN_PARTITION_SLOTS, past->home_count);
    partition_map_add_node(model->map, 1)->peer = (struct replica_peer){1, {.port = 1}, "node"};
    for (uint32_t i = 0; i < CLOCK_COUNT; i++)
        model->ahead_ms[i] = small_draw(0, skew_ms);
    for (uint32_t i = 0; i < past->home_count; i++)
        (void)add_chain(model, i, NULL);
    store_map(model);
    for (uint32_t i = 0; i < past->home_count; i++)
        past->from_ms = amount_max(past->from_ms, past->chains[i].since_ms);
}

void
past_draw(struct past *past)
{
    struct model model = {past, .now_ms = START_MS};
    uint64_t step_ms_max = SMALL_PICK(1, 20, 300),
             skew_ms = step_ms_max * SMALL_PICK(0, 3, 10, 30, 300);
    uint64_t step_count = small_draw(40, PAST_STEP_COUNT_MAX - 1);
    uint64_t expiry_step = small_one_in(4) ? step_count : small_draw(0, step_count / 2);
    uint32_t split_gap = SMALL_PICK(3, 20, 1000), expired_count = 0, expiring_count = 0;
    bool recovers = small_one_in(4), stalls = !recovers && small_one_in(3);
    skew_ms = amount_min(skew_ms, HISTORY_SKEW_MS - 1000);
    found(&model, skew_ms);
    for (; past->step_count < step_count; past->step_count++) {
        model.now_ms += small_draw(0, step_ms_max);
        act(&model, recovers && past->chain_count == past->home_count ? 1 : split_gap, true);
        past->steps[past->step_count].is_fenced = model.stage == SPLIT_FENCED;
        if (recovers && !past->recovered_ms && model.stage == SPLIT_IDLE)
            recover(&model);
        if (stalls)
            stall_commit(&model);
        if (small_one_in(60))
            past_chain_add_base(chain_of(&model, any_key()));
        if (!recovers && !expiring_count && past->step_count >= expiry_step &&
            !model.map->split.pending)
            expiring_count = past->chain_count;
        if (expired_count < expiring_count && (expired_count == 0 || small_one_in(8)))
            expire(past, &past->chains[expired_count++]);
    }
    /* What is still open ends within the last step. */
    model.stalled = NULL;
    while (model.claimed_mask || model.stage != SPLIT_IDLE)
        act(&model, split_gap, false);
    past->step_count++;
    past->until_ms = model.now_ms + skew_ms;
    partition_map_unref(model.map);
}
