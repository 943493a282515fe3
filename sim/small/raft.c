/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The world `raft`: up to six cores under crashes, partitions, slow and damaged disks, drifting
 * clocks, changes of members, and messages that are lost, late or repeated. Once all is healed,
 * every member must apply a new entry. This file draws the options, the requests and the faults.
 */
#include "sim/small/raft.h"

#include "raft/inspect.h"
#include "raft/membership/confchange.h"
#include "sim/world/raft_judge.h"

#define FAULT_TICKS 200u
#define RECOVERY_TICKS_MAX 5000u
/* Two clocks differ by at most twice this. */
#define DRIFT_PER_MILLE 45u

enum fault {
    FAULT_RESTART,
    FAULT_CRASH,
    FAULT_ISOLATE,
    FAULT_SPLIT,
    FAULT_ONE_WAY,
    FAULT_LATE_TYPE,
    FAULT_SLOW_DISK,
    FAULT_SLOW_MACHINE,
    FAULT_TRANSFER,
    FAULT_CAMPAIGN,
    FAULT_SUSPECT,
    FAULT_ADOPT,
    FAULT_COUNT
};

static struct core *
any_core(struct core_group *group)
{
    return &group->cores[small_draw(0, group->count - 1)];
}

/* A node that believes that it leads, or else any. */
static struct core *
any_leader(struct core_group *group)
{
    uint64_t first = small_draw(0, group->count - 1);
    for (uint32_t i = 0; i < group->count; i++) {
        struct core *core = &group->cores[(first + i) % group->count];
        if (core->raft && raft_role(core->raft) == RAFT_LEADER)
            return core;
    }
    return &group->cores[first];
}

/* ---- requests ---- */

static void
propose(struct core *core)
{
    uint64_t value = small_draw(0, UINT32_MAX), index, term;
    struct bytes data = bytes_copy(&value, small_draw(4, sizeof(value)));
    (void)!raft_propose(core->raft, data, &index, &term);
    bytes_unref(&data);
}

/* An empty change leaves a joint configuration. A change of all nodes can replace every voter. */
static void
change_members(struct core *core)
{
    struct core_group *group = core->group;
    struct raft_conf_change change = {.change_count = SMALL_PICK(0, 1, 1, 2, group->count)};
    uint64_t index = 0, term;
    for (uint32_t i = 0; i < change.change_count; i++) {
        struct raft_change *one = &change.changes[i];
        one->node = change.change_count == group->count ? i + 1 : any_core(group)->id;
        one->type = SMALL_PICK(RAFT_CHANGE_ADD_VOTER, RAFT_CHANGE_ADD_VOTER, RAFT_CHANGE_ADD_VOTER,
                               RAFT_CHANGE_REMOVE, RAFT_CHANGE_ADD_LEARNER);
        if (one->node == group->witness && one->type != RAFT_CHANGE_REMOVE)
            one->type = RAFT_CHANGE_ADD_WITNESS;
    }
    if (change.change_count > 0 && small_one_in(2))
        change.transition = (enum raft_transition)small_draw(0, RAFT_TRANSITION_END - 1);
    change.v1 = change.change_count == 1 && !change.transition && small_one_in(2);
    if (raft_propose_config(core->raft, &change, &index, &term) == 0 && index > 0)
        core_check_change(core, index);
}

static void
request(struct core *core)
{
    uint64_t dice = small_draw(0, 15);
    if (!core->raft)
        return;
    if (dice < 7)
        propose(core);
    else if (dice < 11)
        core_check_reads(core);
    else if (dice < 13 && core->group->changes_members)
        change_members(core);
    else if (dice == 13)
        core_checkpoint(core);
    else if (dice == 14)
        raft_send_commit(core->raft);
    else if (dice == 15)
        (void)raft_drop_replicated(core->raft, core->applied_index);
    core_after_call(core);
}

/* ---- faults ---- */

static void
heal(struct core_group *group)
{
    small_trace(0, "heal", 0, 0, 0);
    for (struct core *core = group->cores; core < group->cores + group->count; core++) {
        core->cut_mask = core->late_type = 0;
        core->sync_ns_max = core->apply_ns_max = group->latency_ns_max;
    }
}

static void
split(struct core_group *group, uint32_t side_mask)
{
    for (struct core *core = group->cores; core < group->cores + group->count; core++)
        core->cut_mask = side_mask >> core->id & 1 ? ~side_mask : side_mask;
}

/* Two damaged logs may have lost an entry for good, and then nobody is elected. */
static bool
may_damage(const struct core_group *group)
{
    for (uint32_t i = 0; i < group->count; i++)
        if (group->cores[i].disk.lost_index > 0)
            return false;
    return group->damages_logs;
}

/* The evidence may well be false. */
static void
suspect(struct core_group *group, uint64_t id)
{
    for (struct core *core = group->cores; core < group->cores + group->count; core++) {
        if (!core->raft || small_one_in(4))
            continue;
        if (group->options.pre_vote && !small_one_in(4))
            raft_report_down(core->raft, id);
        else
            raft_forget_leader(core->raft);
        core_after_call(core);
    }
}

static void
inject(struct core *core, enum fault fault)
{
    struct core_group *group = core->group;
    struct core *other = any_core(group);
    if (!core->raft)
        return;
    small_trace(core->id, "fault", fault, other->id, 0);
    switch (fault) {
    case FAULT_RESTART:
    case FAULT_CRASH:
        core_crash(core, fault == FAULT_CRASH ? small_draw(0, 20 * CORE_TICK_NS) : 0);
        if (may_damage(group))
            core_damage(core);
        return;
    case FAULT_ISOLATE:
        split(group, 1u << core->id);
        break;
    case FAULT_SPLIT:
        split(group, (uint32_t)small_draw(0, UINT8_MAX));
        break;
    case FAULT_ONE_WAY:
        core->cut_mask |= 1u << other->id;
        break;
    case FAULT_LATE_TYPE:
        other->late_type = SMALL_PICK(RAFT_APPEND, RAFT_APPEND_RESPONSE, RAFT_HEARTBEAT_RESPONSE,
                                      RAFT_VOTE_RESPONSE);
        break;
    case FAULT_SLOW_DISK:
        core->sync_ns_max = SMALL_PICK(2, 20) * CORE_TICK_NS;
        break;
    case FAULT_SLOW_MACHINE:
        core->apply_ns_max = SMALL_PICK(2, 30) * CORE_TICK_NS;
        break;
    case FAULT_TRANSFER:
        (void)!raft_transfer(core->raft, other == core ? RAFT_NONE : other->id);
        break;
    case FAULT_CAMPAIGN:
        raft_campaign(core->raft);
        break;
    case FAULT_SUSPECT:
        suspect(group, core->id);
        break;
    case FAULT_ADOPT:
        core_adopt(core, other);
        break;
    case FAULT_COUNT:
        skein_unreachable();
    }
    core_after_call(core);
}

static void
on_aimed(struct sim_event *event)
{
    inject(event->owner, SMALL_PICK(FAULT_RESTART, FAULT_RESTART, FAULT_ISOLATE));
}

/* Each seed has only some kinds of faults, because one kind often hides what another would show. */
static void
run_faults(struct core_group *group)
{
    uint64_t kinds_mask = small_draw(0, UINT16_MAX), fault_gap = SMALL_PICK(2, 4, 10);
    uint64_t request_gap = SMALL_PICK(1, 2, 8), heal_gap = SMALL_PICK(15, 50);
    for (uint32_t i = 0; i < 2 * FAULT_TICKS; i++) {
        enum fault fault = (enum fault)small_draw(0, FAULT_COUNT - 1);
        small_run_for(small_draw(0, CORE_TICK_NS));
        if (small_has_failed())
            return;
        if (small_one_in(request_gap))
            request(small_one_in(4) ? any_core(group) : any_leader(group));
        if ((kinds_mask >> fault & 1) && small_one_in(fault_gap))
            inject(small_one_in(3) ? any_leader(group) : any_core(group), fault);
        if (small_one_in(heal_gap))
            heal(group);
    }
}

/* ---- from start to end ---- */

static bool
have_members_applied(const struct core *leader, uint64_t index)
{
    struct raft_status status;
    raft_status(leader->raft, &status);
    for (uint32_t i = 0; i < status.config.count; i++)
        if (leader->group->cores[status.config.ids[i] - 1].applied_index < index)
            return false;
    return status.role == RAFT_LEADER;
}

static void
run_recovery(struct core_group *group)
{
    const uint32_t step_ticks = 5;
    uint64_t wanted_index = group->commit_index + 1;
    small_end_faults();
    group->usual_per_mille = group->rare_per_mille = group->aimed_per_mille = 0;
    sim_event_cancel(group->world, &group->aimed_event);
    heal(group);
    for (uint32_t ticks = 0; ticks < RECOVERY_TICKS_MAX && !small_has_failed();
         ticks += step_ticks) {
        struct core *core = any_leader(group);
        if (core->raft && have_members_applied(core, wanted_index))
            return;
        if (core->raft) {
            raft_wake(core->raft);
            propose(core);
            core_after_call(core);
        }
        small_run_for(step_ticks * CORE_TICK_NS);
    }
    small_fail(SMALL_STUCK, "the members do not apply a new entry after all was healed");
}

static void
draw_options(struct raft_options *options)
{
    options->pre_vote = options->check_quorum = !small_one_in(4);
    options->step_down_on_removal = true;
    options->election_ticks = (uint32_t)small_draw(4, 8);
    options->heartbeat_ticks = SMALL_PICK(1, 1, 2);
    if (options->check_quorum && small_one_in(2))
        options->lease_ns = (options->election_ticks - 2) * CORE_TICK_NS;
    options->drift_ppm = 2 * DRIFT_PER_MILLE * 1000;
    options->quiesce_ticks = SMALL_PICK(0, 0, 0, 2);
    options->append_bytes_max = SMALL_PICK(0, 1, 100);
    options->inflight_count_max = SMALL_PICK(0, 1, 3);
    options->uncommitted_bytes_max = SMALL_PICK(0, 0, 200);
    options->apply_bytes_max = SMALL_PICK(0, 1, 200);
    options->forward_proposals = small_one_in(4);
    options->write_before_apply = small_one_in(2);
    options->eager_sends = small_one_in(5);
    options->witnesses_trail = small_one_in(2);
}

static void
found(struct core_group *group)
{
    static const uint64_t ids[CORE_COUNT_MAX] = {1, 2, 3, 4, 5, 6};
    uint32_t founder_count = group->count = SMALL_PICK(1, 2, 3, 3, 3, 3, 3, 4, 4, 5, 5, 6);
    /* Without pre-votes, a removed node would disturb the others for ever. */
    group->changes_members = group->options.pre_vote && small_one_in(2);
    if (group->changes_members)
        founder_count = (uint32_t)small_draw(1, group->count);
    /* And a node that cannot campaign would never tell the leader of its higher term. */
    bool may_have_passive = group->options.pre_vote && group->count >= 3;
    if (may_have_passive && small_one_in(4))
        group->witness = group->count;
    group->damages_logs =
        may_have_passive && !group->changes_members && !group->witness && small_one_in(2);
    struct raft_config config = raft_config_of(ids, founder_count);
    if (group->witness == founder_count)
        config.roles[founder_count - 1] |= RAFT_WITNESS;
    small_trace(0, "found", group->count, founder_count, group->witness);
    mem_grow(&group->commits, &group->commit_capacity, 0, sizeof(*group->commits));
    group->commits[group->commit_count++] =
        (struct core_commit){.voters.incoming_mask = (2u << founder_count) - 2};
    for (uint32_t i = 0; i < group->count; i++) {
        struct core *core = &group->cores[i];
        core->group = group;
        core->id = ids[i];
        core->clock_per_mille = small_draw(1000 - DRIFT_PER_MILLE, 1000 + DRIFT_PER_MILLE);
        if (i < founder_count)
            core->disk.snapshot.config = config;
        core_init(core);
    }
}

static void
on_violation(void *owner, const char *why)
{
    small_fail(SMALL_UNSAFE, "%s", why);
}

void
small_raft(struct sim_world *world)
{
    const struct sim_judge judge = {.now_ns = &world->now_ns, .on_violation = on_violation};
    struct core_group group = {world, .aimed_event.fire = on_aimed};
    list_init(&group.packets);
    draw_options(&group.options);
    group.latency_ns_max = CORE_TICK_NS / SMALL_PICK(2, 4, 20);
    group.usual_per_mille = SMALL_PICK(0, 10, 50, 150);
    group.rare_per_mille = SMALL_PICK(0, 200, 500);
    group.aimed_per_mille = SMALL_PICK(0, 0, 30, 150);
    sim_raft_judge_start(&judge);
    found(&group);
    heal(&group);
    run_faults(&group);
    run_recovery(&group);
    sim_raft_judge_stop();
    core_drop_packets(&group);
    for (uint32_t i = 0; i < group.count; i++)
        core_deinit(&group.cores[i]);
    for (size_t i = 0; i < group.commit_count; i++)
        bytes_unref(&group.commits[i].entry.data);
    mem_free(group.commits);
}
