/* SPDX-License-Identifier: Apache-2.0 */
/* Drives one Raft core. Its turns, syncs, applies and messages each take a random time. */
#include <inttypes.h>
#include <string.h>

#include "raft/audit.h"
#include "raft/codec.h"
#include "raft/inspect.h"
#include "sim/small/raft.h"
#include "skein/error.h"

struct packet {
    struct skein_list link;
    struct sim_event event;
    struct core *from, *to;
    struct bytes frame;
    bool is_lost, is_copy;
};

uint64_t
core_now_ns(const struct core *core)
{
    return core->group->world->now_ns / 1000 * core->clock_per_mille + core->id * SECOND_NS;
}

static void
tell_judge(struct core *core, struct audit_raft_event event)
{
    struct audit_core described;
    raft_describe(core->raft, core_now_ns(core), &described);
    described.cluster = described.group = 0;
    described.node = (uint32_t)core->id;
    audit_raft_hook(&described, &event);
}

/* An event that is queued already keeps its time. */
static void
schedule(struct core *core, struct sim_event *event, uint64_t delay_ns_max)
{
    struct sim_world *world = core->group->world;
    if (event->slot == 0)
        sim_event_at(world, event, world->now_ns + small_draw(0, delay_ns_max));
}

static void
after_event(struct core *core, struct audit_raft_event event)
{
    tell_judge(core, event);
    core_check_state(core);
    if (raft_has_ready(core->raft))
        schedule(core, &core->turn_event, core->group->latency_ns_max / 4);
}

void
core_after_call(struct core *core)
{
    after_event(core, (struct audit_raft_event){AUDIT_RAFT_STATE});
}

/* ---- messages ---- */

static void
step(struct core *core, struct raft_message *message)
{
    const struct raft_message head = *message;
    uint64_t kept_index = 0;
    if (head.type == RAFT_SNAPSHOT &&
        raft_entry_term(core->raft, head.snapshot->index) == head.snapshot->term)
        kept_index = raft_figures(core->raft).last_index;
    raft_clock(core->raft, core_now_ns(core));
    int rc = raft_step(core->raft, message);
    small_require(rc != -SKEIN_ECORRUPT, "node %" PRIu64 " finds a committed entry lost", core->id);
    if (kept_index > 0)
        small_require(raft_figures(core->raft).last_index == kept_index,
                      "node %" PRIu64 " cuts its log for a snapshot of an entry that it holds",
                      core->id);
    if (head.type == RAFT_HEARTBEAT && head.term == raft_term(core->raft))
        core->beat_read_count = core->group->cores[head.from - 1].beat_read_count =
            core->group->read_count;
    /* A question vouches only for the reads that had begun when it was sent. */
    if (head.type == RAFT_READ_INDEX && raft_role(core->raft) == RAFT_LEADER) {
        struct core *asker = &core->group->cores[head.from - 1];
        if (asker->beat_read_count < (uint32_t)head.context)
            asker->beat_read_count = (uint32_t)head.context;
        core->beat_read_count = core->group->read_count;
    }
    after_event(core, raft_event_stepped(core->raft, &head));
}

static void
free_packet(struct packet *packet)
{
    sim_event_cancel(packet->from->group->world, &packet->event);
    list_remove(&packet->link);
    bytes_unref(&packet->frame);
    mem_free(packet);
}

void
core_drop_packets(struct core_group *group)
{
    list_for_each_safe (link, &group->packets)
        free_packet(LIST_ENTRY(link, struct packet, link));
}

static void
on_packet(struct sim_event *event)
{
    struct packet *packet = event->owner;
    struct core *from = packet->from, *to = packet->to;
    struct raft_message message;
    int rc = raft_decode_message(packet->frame, &message);
    skein_assert(rc == 0);
    bool arrives = !packet->is_lost && to->raft, is_snapshot = message.type == RAFT_SNAPSHOT;
    if (arrives) {
        small_trace(to->id, message.reject ? "refusal" : "message", from->id, message.type,
                    message.index);
        step(to, &message);
    }
    if (from->raft && !packet->is_copy && (is_snapshot || (!arrives && small_one_in(4)))) {
        if (is_snapshot)
            raft_report_snapshot(from->raft, to->id, arrives);
        else
            raft_report_unreachable(from->raft, to->id);
        core_after_call(from);
    }
    raft_message_deinit(&message);
    free_packet(packet);
}

static struct packet *
post(struct core *core, const struct raft_message *message, uint64_t delay_ns_max)
{
    struct packet *packet = mem_alloc(sizeof(*packet));
    struct wire_writer out = {0};
    raft_encode_message(&out, message);
    *packet = (struct packet){.event = {.fire = on_packet, .owner = packet},
                              .from = core,
                              .to = &core->group->cores[message->to - 1],
                              .frame = bytes_copy(out.data, out.count),
                              .is_lost = core->cut_mask >> message->to & 1};
    wire_writer_deinit(&out);
    list_push_back(&core->group->packets, &packet->link);
    schedule(core, &packet->event, delay_ns_max);
    return packet;
}

static void
send_message(struct core *core, const struct raft_message *message)
{
    struct core_group *group = core->group;
    struct audit_raft_event event;
    if (raft_event_sent(message, &event))
        tell_judge(core, event);
    core_check_sent(core, message);
    bool is_rare = sim_rarity_count(&group->rarity, 2 * message->type + message->reject);
    uint32_t per_mille = is_rare ? group->rare_per_mille : group->usual_per_mille;
    /* Losing the first packet turns the repetition into a delay. */
    if (message->type == core->late_type || sim_chance(group->world, per_mille)) {
        bool is_lost = message->type == core->late_type || small_one_in(2);
        post(core, message, group->latency_ns_max)->is_lost |= is_lost;
        for (uint64_t count = SMALL_PICK(0, 1, 1, 1, 2); count > 0; count--)
            post(core, message, SMALL_PICK(2, 10, 40) * CORE_TICK_NS)->is_copy = true;
    } else {
        (void)post(core, message, group->latency_ns_max);
    }
    if (is_rare && sim_chance(group->world, group->aimed_per_mille)) {
        group->aimed_event.owner = core;
        schedule(core, &group->aimed_event, 4 * group->latency_ns_max);
    }
}

/* ---- the disk and the state machine ---- */

uint64_t
core_durable_index(const struct core *core)
{
    const struct core_disk *disk = &core->disk;
    return disk->count > 0 ? disk->entries[disk->count - 1].index : disk->snapshot.index;
}

static void
cut_log(struct core_disk *disk, uint64_t first_index)
{
    while (disk->count > 0 && disk->entries[disk->count - 1].index >= first_index)
        bytes_unref(&disk->entries[--disk->count].data);
}

static void
store(struct core_disk *disk, const struct raft_ready *ready)
{
    if (ready->snapshot.index > 0) {
        cut_log(disk, 0);
        disk->snapshot = ready->snapshot;
    }
    for (size_t i = 0; i < ready->entry_count; i++) {
        cut_log(disk, ready->entries[i].index);
        mem_grow(&disk->entries, &disk->capacity, disk->count, sizeof(*disk->entries));
        disk->entries[disk->count] = ready->entries[i];
        disk->entries[disk->count++].data = bytes_ref(ready->entries[i].data);
    }
    disk->hard_state = ready->hard_state;
}

static void
on_sync(struct sim_event *event)
{
    struct core *core = event->owner;
    struct raft_ready *ready = core->writes;
    store(&core->disk, ready);
    small_trace(core->id, "synced", ready->hard_state.term, ready->hard_state.commit,
                core_durable_index(core));
    after_event(core, raft_event_synced(ready));
    for (size_t i = 0; i < ready->response_count; i++) {
        if (ready->responses[i].to == core->id)
            step(core, &ready->responses[i]);
        else
            send_message(core, &ready->responses[i]);
    }
    raft_ready_deinit(ready);
    memmove(ready, ready + 1, --core->write_count * sizeof(*ready));
    if (core->write_count > 0)
        schedule(core, event, core->sync_ns_max);
}

static void
on_apply(struct sim_event *event)
{
    struct core *core = event->owner;
    while (core->applied_index < core->handed_index && !raft_snapshot_pending(core->raft)) {
        const struct raft_entry *entry = &core->group->commits[++core->applied_index].entry;
        if (raft_entry_is_config(entry->type)) {
            (void)raft_apply_config(core->raft, entry);
            core_check_voters(core);
            const struct core_voters *voters = &core->group->commits[entry->index].voters;
            small_trace(core->id, "voters", entry->index, voters->incoming_mask,
                        voters->outgoing_mask);
            core_after_call(core);
        }
        raft_applied(core->raft, entry->index);
    }
    core_after_call(core);
}

void
core_checkpoint(struct core *core)
{
    struct raft_status status;
    uint64_t index = core->applied_index, kept_count = SMALL_PICK(0, 0, 1, 4);
    if (index <= core->disk.snapshot.index || raft_snapshot_pending(core->raft))
        return;
    raft_status(core->raft, &status);
    small_trace(core->id, "checkpoint", index, kept_count, 0);
    core->disk.snapshot =
        (struct raft_snapshot){index, core->group->commits[index].entry.term, status.config};
    raft_compact(core->raft, &core->disk.snapshot, kept_count < index ? index + 1 - kept_count : 1);
}

void
core_adopt(struct core *core, const struct core *other)
{
    const struct raft_snapshot *snapshot = &other->disk.snapshot;
    if (raft_adopt_snapshot(core->raft, snapshot) != RAFT_ADOPTED_IN_LOG)
        return;
    core->disk.snapshot = *snapshot;
    core->handed_index = core->applied_index = snapshot->index;
    core_check_voters(core);
}

void
core_damage(struct core *core)
{
    struct core_disk *disk = &core->disk;
    if (core_durable_index(core) <= disk->snapshot.index)
        return;
    disk->lost_index = disk->entries[disk->count - 1].index;
    disk->lost_term = disk->entries[disk->count - 1].term;
    cut_log(disk, small_draw(disk->snapshot.index + 1, disk->lost_index));
    if (disk->hard_state.commit > core_durable_index(core))
        disk->hard_state.commit = core_durable_index(core);
    small_trace(core->id, "damage", disk->lost_index, core_durable_index(core), 0);
}

/* ---- the driver ---- */

static void
on_turn(struct sim_event *event)
{
    struct core *core = event->owner;
    if (core->write_count == CORE_WRITE_COUNT_MAX)
        return;
    struct raft_ready *ready = &core->writes[core->write_count];
    raft_clock(core->raft, core_now_ns(core));
    raft_take_ready(core->raft, ready);
    if (ready->leader_changed)
        small_trace(core->id, raft_role_name(raft_role(core->raft)), raft_term(core->raft),
                    raft_leader(core->raft), 0);
    after_event(core, raft_event_taken(ready));
    core_check_ready(core, ready);
    for (size_t i = 0; i < ready->message_count; i++)
        send_message(core, &ready->messages[i]);
    if (ready->apply_count > 0)
        schedule(core, &core->apply_event, core->apply_ns_max);
    if (core->disk.lost_index > 0 && raft_repaired(core->raft))
        core->disk.lost_index = core->disk.lost_term = 0;
    /* A write without a sync need not reach the disk before the next one does. */
    if (ready->must_sync || (ready->has_append && small_one_in(4))) {
        core->write_count++;
        schedule(core, &core->sync_event, core->sync_ns_max);
    } else {
        raft_ready_deinit(ready);
    }
}

static void
on_tick(struct sim_event *event)
{
    struct core *core = event->owner;
    struct sim_world *world = core->group->world;
    sim_event_at(world, event, world->now_ns + CORE_TICK_NS * 1000 / core->clock_per_mille);
    raft_clock(core->raft, core_now_ns(core));
    raft_tick(core->raft);
    if (raft_wants_checkpoint(core->raft))
        core_checkpoint(core);
    core_after_call(core);
}

static void
on_start(struct sim_event *event)
{
    struct core *core = event->owner;
    const struct core_disk *disk = &core->disk;
    struct raft_options options = core->group->options;
    /* A state machine on disk keeps what it has applied since the checkpoint. */
    if (small_one_in(2) || core->applied_index < disk->snapshot.index || disk->lost_index > 0)
        core->applied_index = disk->snapshot.index;
    options.id = core->id;
    options.seed = small_draw(0, UINT32_MAX);
    options.hard_state = disk->hard_state;
    options.snapshot = disk->snapshot;
    options.applied = core->handed_index = core->applied_index;
    options.entries = disk->entries;
    options.entry_count = disk->count;
    options.promised_index = disk->lost_index;
    options.promised_term = disk->lost_term;
    small_trace(core->id, "start", disk->hard_state.term, options.applied,
                core_durable_index(core));
    if (!small_require(raft_open(&core->raft, &options) == 0,
                       "node %" PRIu64 " refuses its own disk", core->id))
        return;
    core->seen_term = core->seen_commit = 0;
    core->seen_role = RAFT_FOLLOWER;
    after_event(core, (struct audit_raft_event){AUDIT_RAFT_OPEN});
    if (core->applied_index > 0)
        core_check_voters(core);
    schedule(core, &core->tick_event, CORE_TICK_NS);
}

void
core_crash(struct core *core, uint64_t down_ns)
{
    struct sim_world *world = core->group->world;
    if (core->raft && raft_snapshot_pending(core->raft))
        core->applied_index = 0;
    /* A write may have reached the disk although its sync has not returned. */
    if (core->write_count > 0 && small_one_in(3))
        store(&core->disk, core->writes);
    while (core->write_count > 0)
        raft_ready_deinit(&core->writes[--core->write_count]);
    raft_close(core->raft);
    core->raft = NULL;
    sim_event_cancel(world, &core->tick_event);
    sim_event_cancel(world, &core->turn_event);
    sim_event_cancel(world, &core->sync_event);
    sim_event_cancel(world, &core->apply_event);
    sim_event_at(world, &core->start_event, world->now_ns + down_ns);
}

void
core_init(struct core *core)
{
    core->start_event = (struct sim_event){.fire = on_start, .owner = core};
    core->tick_event = (struct sim_event){.fire = on_tick, .owner = core};
    core->turn_event = (struct sim_event){.fire = on_turn, .owner = core};
    core->sync_event = (struct sim_event){.fire = on_sync, .owner = core};
    core->apply_event = (struct sim_event){.fire = on_apply, .owner = core};
    schedule(core, &core->start_event, 0);
}

void
core_deinit(struct core *core)
{
    core_crash(core, 0);
    sim_event_cancel(core->group->world, &core->start_event);
    cut_log(&core->disk, 0);
    mem_free(core->disk.entries);
}
