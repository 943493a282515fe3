/* SPDX-License-Identifier: Apache-2.0 */
/* A fiber that turns changes of the replica into events, and sends this node's report. It polls, so
 * the write path pays nothing for being watched. */
#include <inttypes.h>

#include "cluster/admin/internal.h"
#include "cluster/admin/crashes.h"
#include "cluster/partition/report/news.h"
#include "core/housekeeping.h"
#include "replica/reconfig/roles.h"
#include "replica/reconfig/steer.h"
#include "replica/replica.h"
#include "skein/config.h"

#define LOOK_NS (100 * MS_NS)
/* A poll that comes this long after the last one shows that this node has stalled. */
#define STALL_NS (2 * SECOND_NS)
/* The most partition changes that one poll handles. More would crowd out the calls that the other
 * members serve. */
#define NEWS_COUNT_MAX 16u

struct watched_member {
    uint32_t node;
    bool votes, unhealthy;
};

struct watched_members {
    uint32_t count;
    struct watched_member items[RAFT_MEMBERS_MAX];
};

struct admin_watch {
    struct control_figures *groups;
    struct watched_members members;
    /* Whether the node has caught up with the log. Until then, membership changes emit no events,
     * because they are old changes that are being replayed. */
    bool caught_up;
    uint64_t looked_ns;
    uint64_t resumed_ns; /* when this node's last stall ended; 0: it has had none */
    uint64_t last_note;
    json_t *settings;
    struct crash_news crashes;
};

/* The root's Raft groups are numbered first, and the partitions after them. */
static bool
is_partition(const struct skein_admin *admin, uint32_t group)
{
    return !admin->replica || group >= admin->group_count;
}

static const char *
noun_of(const struct skein_admin *admin, uint32_t group)
{
    return is_partition(admin, group) ? "partition" : "group";
}

static void
watch_leader(struct skein_admin *admin, uint32_t group, const struct control_figures *before,
             const struct control_figures *now)
{
    bool several = admin->group_count > 1 || is_partition(admin, group);
    if (now->leader == before->leader && (!now->leader || now->term == before->term))
        return;
    uint32_t node = now->leader ? now->leader : before->leader;
    const char *verb = now->leader ? "leads" : "no longer leads";
    json_t *message = several
                          ? admin_json_format("node %u %s %s %u in term %" PRIu64, node, verb,
                                              noun_of(admin, group), group, now->term)
                          : admin_json_format("node %u %s in term %" PRIu64, node, verb, now->term);
    json_t *event =
        admin_event(now->leader ? "leader.elected" : "leader.lost", node, message,
                    json_pack("{s:i,s:I}", "group", (int)group, "term", (json_int_t)now->term));
    /* The new leader tells the members that have no replica of the partition. */
    if (is_partition(admin, group) && now->leader == admin->node)
        admin_broadcast(admin, event);
    /* A new replica learns of an election of which its node may have been told already. */
    bool is_first = is_partition(admin, group) && !before->leader && before->term < now->term;
    if (is_first && admin_has_emitted(admin, event))
        json_decref(event);
    else
        admin_emit(admin, event);
}

static void
watch_snapshot(struct skein_admin *admin, uint32_t group, const struct control_figures *before,
               const struct control_figures *now)
{
    if (now->checkpoint_count > before->checkpoint_count)
        admin_announce(admin, admin_event("snapshot.done", admin->node,
                                          admin_json_format("node %u saved %s %u at index %" PRIu64,
                                                            admin->node, noun_of(admin, group),
                                                            group, now->checkpoint_index),
                                          json_pack("{s:i,s:I}", "group", (int)group, "index",
                                                    (json_int_t)now->checkpoint_index)));
    /* Emit an event only for a new cause, because a failed checkpoint is retried every second. */
    if (now->checkpoint_failure == 0 || now->checkpoint_failure == before->checkpoint_failure)
        return;
    const char *cause = skein_error_text(now->checkpoint_failure);
    json_t *message;
    if (is_partition(admin, group))
        message = admin_json_format("node %u cannot write a checkpoint of partition %u: %s",
                                    admin->node, group, cause);
    else
        message = admin_json_format("node %u cannot write a checkpoint: %s", admin->node, cause);
    admin_announce(admin, admin_event("snapshot.failed", admin->node, message,
                                      json_pack("{s:i,s:s}", "group", (int)group, "error",
                                                skein_error_name(now->checkpoint_failure))));
}

static void
watch_partitions(struct skein_admin *admin)
{
    struct partition_news news;
    for (uint32_t i = 0; i < NEWS_COUNT_MAX && news_take(admin->partitions, &news); i++) {
        watch_leader(admin, news.partition, &news.before, &news.now);
        watch_snapshot(admin, news.partition, &news.before, &news.now);
    }
}

static void
emit_member(struct skein_admin *admin, const char *type, const struct watched_member *member,
            const char *what)
{
    admin_emit(admin,
               admin_event(type, member->node, admin_json_format("node %u %s", member->node, what),
                           json_pack("{s:s}", "role", member->votes ? "voter" : "learner")));
}

static const struct watched_member *
watched_at(const struct watched_members *members, uint32_t place)
{
    skein_assert(place < members->count);
    return &members->items[place];
}

static const struct watched_member *
find_member(const struct watched_members *members, uint32_t node)
{
    for (uint32_t i = 0; i < members->count; i++)
        if (watched_at(members, i)->node == node)
            return &members->items[i];
    return NULL;
}

static void
watch_stall(struct skein_admin *admin, struct admin_watch *watch)
{
    uint64_t now_ns = skein_now_ns(), gap_ns = now_ns - watch->looked_ns;
    watch->looked_ns = now_ns;
    if (gap_ns < STALL_NS)
        return;
    watch->resumed_ns = now_ns;
    admin_emit(admin,
               admin_event("node.stalled", admin->node,
                           admin_json_format("node %u stalled for %" PRIu64 " s", admin->node,
                                             (gap_ns + SECOND_NS / 2) / SECOND_NS),
                           json_pack("{s:I}", "duration_ms", (json_int_t)(gap_ns / MS_NS))));
}

/* This node could hear nobody while it stalled, so that silence counts against no member. */
static bool
is_silent(const struct skein_admin *admin, const struct admin_watch *watch,
          const struct watched_member *member)
{
    if (detector_hears(admin->replica, member->node))
        return false;
    uint64_t silent_ns = detector_silent_ns(admin->replica, member->node);
    return member->unhealthy || !watch->resumed_ns ||
           skein_now_ns() - watch->resumed_ns > silent_ns;
}

static void
watch_members(struct skein_admin *admin, struct admin_watch *watch)
{
    const struct roster *roster = replica_roster(admin->replica);
    struct watched_members now = {.count = roster->count};
    for (uint32_t i = 0; i < roster->count; i++) {
        const struct replica_peer *listed = &roster->peers[i];
        const struct watched_member *before = find_member(&watch->members, listed->node);
        struct watched_member *member = &now.items[i];
        *member = (struct watched_member){
            listed->node, !(replica_assignment(admin->replica, listed->node).roles & RAFT_LEARNER)};
        member->unhealthy = before && is_silent(admin, watch, before);
        if (watch->caught_up && !before)
            emit_member(admin, "member.added", member, "was added");
        else if (watch->caught_up && member->votes != before->votes)
            emit_member(admin, "member.changed", member,
                        member->votes ? "became a voter" : "became a learner");
        if (before && member->unhealthy != before->unhealthy)
            emit_member(admin, member->unhealthy ? "member.unhealthy" : "member.healthy", member,
                        member->unhealthy ? "does not answer" : "answers again");
    }
    for (uint32_t i = 0; watch->caught_up && i < watch->members.count; i++)
        if (!find_member(&now, watched_at(&watch->members, i)->node))
            emit_member(admin, "member.removed", &watch->members.items[i], "was removed");
    watch->members = now;
    const struct control_figures *first = &watch->groups[0];
    watch->caught_up |=
        first->leader && first->applied_index && first->applied_index >= first->commit_index;
}

void
admin_watch_config(struct skein_admin *admin)
{
    const struct skein_config *config = admin->options.config;
    struct skein_config_entry entry;
    for (size_t i = 0; admin->watch && config && skein_config_at(config, i, &entry); i++) {
        if (!entry.option->live)
            continue;
        const char *name = entry.option->name;
        json_t *before = json_object_get(admin->watch->settings, name);
        json_t *now = entry.value ? admin_json_format("%s", entry.value) : json_null();
        /* The event omits the value, because observers may see events but not the configuration. */
        if (before && !json_equal(before, now))
            admin_announce(
                admin, admin_event("config.changed", admin->node,
                                   admin_json_format("%s changed on node %u", name, admin->node),
                                   json_pack("{s:s,s:s}", "option", name, "source",
                                             skein_config_source_name(entry.source))));
        json_object_set_new(admin->watch->settings, name, now);
    }
}

static void
look(struct skein_admin *admin, struct admin_watch *watch)
{
    for (uint32_t i = 0; i < admin->group_count; i++) {
        struct control_figures now = control_figures(replica_group(admin->replica, i));
        watch_leader(admin, i, &watch->groups[i], &now);
        watch_snapshot(admin, i, &watch->groups[i], &now);
        watch->groups[i] = now;
    }
    watch_members(admin, watch);
    (void)admin_anonymous_role(admin);
    struct table *registry = control_registry(admin->replica);
    uint64_t last_note = registry ? registry_positions(registry).last : watch->last_note;
    if (last_note != watch->last_note)
        skein_wake_all(&admin->events.changed);
    watch->last_note = last_note;
}

void
admin_watch_main(void *arg)
{
    struct skein_admin *admin = arg;
    struct admin_watch watch = {.settings = json_object(), .looked_ns = skein_now_ns()};
    struct admin_meter *meter = admin_meter_open();
    uint64_t report_ns = 0, warning_ns = 0;
    watch.groups = mem_zalloc(admin->group_count * sizeof(*watch.groups));
    admin->watch = &watch;
    do {
        watch_stall(admin, &watch);
        if (admin->replica)
            look(admin, &watch);
        if (admin->partitions)
            watch_partitions(admin);
        if (skein_now_ns() < report_ns)
            continue;
        report_ns = skein_deadline_in(SECOND_NS - LOOK_NS / 2);
        admin_watch_config(admin);
        if (admin->replica)
            (void)roles_keep(admin->replica, false, skein_deadline_in(LOOK_NS));
        admin_report(admin, meter);
        admin_announce_crashes(admin, &watch.crashes);
        health_gauges_tick(admin);
        health_log_own_wait(admin, &warning_ns);
        admin_history_add(admin);
    } while (skein_sleep(housekeeping_deadline(LOOK_NS)) == 0);
    admin->watch = NULL;
    json_decref(watch.settings);
    json_decref(watch.crashes.halted);
    mem_free(watch.groups);
    admin_meter_close(meter);
}
