/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The news between the management layers of the members (PEER_NEWS). Each is a JSON object:
 *
 *   {"report": {...}}                           a node's figures, once a second unless it is quiet
 *   {"event": {...}}                            something that only its sender can observe
 *   {"relayed": {"node": N, "message": {...}}}  one of these two, from a data node
 *   {"audit": {...}}                            a record of a witness, for the leader to replicate
 */
#include "cluster/admin/internal.h"
#include "peer/conn/link_relay.h"
#include "replica/membership/member_change.h"
#include "peer/liveness/peer_table.h"
#include "replica/replica.h"

#define INBOX_COUNT_MAX 1024
/* If a member's keep-alive interval exceeds a second, it repeats an unchanged report only once
 * every REPEAT_KEEP_ALIVES intervals. That is enough, because its status messages already show that
 * it is up, and the repetition only updates figures that drift, such as its memory use. */
#define REPEAT_KEEP_ALIVES 4u
#define STARTING_SECONDS 10

struct message {
    struct skein_list link;
    uint32_t from;
    struct bytes text;
};

static bool
send_to(struct skein_admin *admin, uint32_t node, json_t *message)
{
    struct wire_writer text = {0};
    skein_assert(node <= UINT16_MAX);
    admin_json_put(&text, message);
    json_decref(message);
    bool sent = peer_tell(admin->peer_node, node, PEER_NEWS, bytes_borrow(text.data, text.count));
    wire_writer_deinit(&text);
    return sent;
}

void
admin_broadcast(struct skein_admin *admin, const char *kind, json_t *value)
{
    json_t *message = json_pack("{s:O}", kind, value);
    if (!admin->replica) {
        json_array_append_new(admin->peers.news, message);
        return;
    }
    struct member_list members;
    struct wire_writer text = {0};
    member_list_read(admin->replica, &members);
    admin_json_put(&text, message);
    json_decref(message);
    for (uint32_t i = 0; i < members.count; i++) {
        const uint32_t node = member_list_at(&members, i)->node;
        if (node != admin->node)
            (void)peer_tell(admin->peer_node, node, PEER_NEWS, bytes_borrow(text.data, text.count));
    }
    wire_writer_deinit(&text);
}

/*
 * Returns the interval at which @node repeats an unchanged report, or 0 if it sends every report.
 */
static uint64_t
repeat_ns(const struct skein_admin *admin, uint32_t node)
{
    uint64_t keep_alive_ns = admin->replica ? replica_keep_alive_ns(admin->replica, node) : 0;
    return keep_alive_ns > SECOND_NS ? REPEAT_KEEP_ALIVES * keep_alive_ns : 0;
}

/* Whether unchanged reports may be withheld. Reports are lost while their sender or receiver is
 * starting, so every report is sent during that time. A member that is down is ignored, because it
 * would otherwise keep the others sending. */
static bool
all_members_can_wait(const struct skein_admin *admin)
{
    struct member_list members;
    member_list_read(admin->replica, &members);
    for (uint32_t i = 0; i < members.count; i++) {
        const uint32_t node = member_list_at(&members, i)->node;
        if (node != admin->node && !detector_hears(admin->replica, node))
            continue;
        int64_t uptime_s = admin_integer(admin_report_of(admin, node, true), "uptime_seconds");
        if (repeat_ns(admin, node) == 0 || uptime_s < STARTING_SECONDS)
            return false;
    }
    return true;
}

/*
 * Returns the fields of @report whose change must be sent at once. They include the number of
 * connections made, so that a report is sent again after a reconnection, which may have lost it.
 */
static json_t *
steady_part(const struct skein_admin *admin, json_t *report)
{
    static const char *const drifting[] = {"uptime_seconds", "wall_ms", "memory_bytes",
                                           "disk_free_bytes"};
    struct replica_link *link = replica_link_of(admin->replica);
    struct replica_link_stats stats = {0};
    json_t *steady = json_copy(report);
    for (size_t i = 0; i < BASE_COUNT_OF(drifting); i++)
        json_object_del(steady, drifting[i]);
    if (link->ops->stats)
        link->ops->stats(link, &stats);
    json_object_set_new(steady, "connections",
                        json_integer((json_int_t)stats.verdicts[LINK_WELCOME]));
    return steady;
}

static void
add_to_figure(json_t *report, const char *name, int64_t amount)
{
    int64_t value = admin_integer_or(report, name, -1);
    if (value >= 0 && value <= ADMIN_INTEGER_MAX)
        json_object_set_new(report, name, json_integer(value + amount));
}

/*
 * Advances the clocks in the stored reports, because a member that withholds unchanged reports
 * sends no new report merely because time has passed.
 */
static void
advance_clocks(struct skein_admin *admin)
{
    for (size_t i = 0; i < BASE_COUNT_OF(admin->peers.reports); i++) {
        struct admin_report *report = &admin->peers.reports[i];
        if (!report->value || report->node == admin->node || repeat_ns(admin, report->node) == 0 ||
            !admin_report_of(admin, report->node, true))
            continue;
        int64_t age_s = (int64_t)((skein_now_ns() - report->received_ns) / SECOND_NS);
        int64_t step_s = age_s - admin_integer(report->value, "advanced_seconds");
        json_object_set_new(report->value, "advanced_seconds", json_integer(age_s));
        add_to_figure(report->value, "uptime_seconds", step_s);
        add_to_figure(report->value, "wall_ms", step_s * 1000);
    }
}

void
admin_send_report(struct skein_admin *admin, json_t *report)
{
    struct admin_peers *peers = &admin->peers;
    uint64_t interval_ns = repeat_ns(admin, admin->node);
    if (interval_ns != 0) {
        json_t *steady = steady_part(admin, report);
        bool has_news = !json_equal(steady, peers->told);
        json_decref(peers->told);
        peers->told = steady;
        advance_clocks(admin);
        if (!has_news && skein_now_ns() < peers->told_ns + interval_ns &&
            all_members_can_wait(admin))
            return;
        peers->told_ns = skein_now_ns();
    }
    admin_broadcast(admin, "report", report);
}

bool
admin_tell_leader(struct skein_admin *admin, const char *kind, json_t *value)
{
    uint32_t leader = control_figures(admin->replica).leader;
    return leader && leader != admin->node &&
           send_to(admin, leader, json_pack("{s:O}", kind, value));
}

void
admin_keep_report(struct skein_admin *admin, uint32_t node, json_t *report)
{
    struct admin_peers *peers = &admin->peers;
    struct admin_report *slot = &peers->reports[0];
    for (size_t i = 1; i < BASE_COUNT_OF(peers->reports) && slot->node != node; i++)
        if (peers->reports[i].node == node || peers->reports[i].received_ns < slot->received_ns)
            slot = &peers->reports[i];
    /* Record how far the sender's clock is ahead of this node's. The report's transit time is not
     * subtracted, so the sender's clock seems slow by that much. */
    int64_t wall_ms = admin_integer(report, "wall_ms");
    json_object_del(report, "clock_ahead_ms");
    json_object_del(report, "advanced_seconds");
    if (wall_ms > 0 && wall_ms <= ADMIN_INTEGER_MAX)
        json_object_set_new(report, "clock_ahead_ms",
                            json_integer(wall_ms - (int64_t)(skein_wall_ns() / MS_NS)));
    json_decref(slot->value);
    *slot = (struct admin_report){node, skein_now_ns(), json_incref(report)};
}

static bool
is_current(const struct skein_admin *admin, const struct admin_report *report)
{
    uint64_t age_ns = skein_now_ns() - report->received_ns;
    uint64_t silent_ns = detector_silent_ns(admin->replica, report->node);
    if (age_ns <= silent_ns)
        return true;
    /*
     * An old report stays valid while its member is up, because the member would have reported any
     * change.
     */
    return age_ns <= silent_ns + repeat_ns(admin, report->node) &&
           detector_hears(admin->replica, report->node);
}

json_t *
admin_report_of(const struct skein_admin *admin, uint32_t node, bool fresh)
{
    for (size_t i = 0; i < BASE_COUNT_OF(admin->peers.reports); i++) {
        if (admin->peers.reports[i].node != node)
            continue;
        const struct admin_report *report = &admin->peers.reports[i];
        return !fresh || is_current(admin, report) ? report->value : NULL;
    }
    return NULL;
}

/* ---- receiving ---- */

/* Whether @event is an election in a partition of which this node has a replica. The caller drops
 * such an event, because this node observes the election itself, and so emits it in the right order
 * with its own leader.lost events. */
static bool
is_observed_here(const struct skein_admin *admin, json_t *event)
{
    struct partition_map *map = admin->partitions ? partition_shard_map(admin->partitions) : NULL;
    if (!map || strcmp(admin_text(event, "type"), "leader.elected") != 0)
        return false;
    struct partition *partition =
        partition_map_find(map, (uint32_t)admin_integer(json_object_get(event, "data"), "group"));
    return partition && partition_holder(partition, admin->node);
}

static void
take_news(struct skein_admin *admin, uint32_t from, json_t *message)
{
    json_t *report = json_object_get(message, "report"), *event = json_object_get(message, "event");
    if (json_is_object(report))
        admin_keep_report(admin, from, report);
    else if (json_is_object(json_object_get(event, "data")) && !is_observed_here(admin, event))
        admin_emit(admin, admin_event(admin_text(event, "type"), from,
                                      json_string(admin_text(event, "message")),
                                      json_incref(json_object_get(event, "data"))));
}

void
admin_rebroadcast(struct skein_admin *admin, uint32_t node, json_t *message)
{
    json_t *relayed = json_pack("{s:i,s:O}", "node", (int)node, "message", message);
    take_news(admin, node, message);
    admin_broadcast(admin, "relayed", relayed);
    json_decref(relayed);
}

static void
take(struct skein_admin *admin, uint32_t from, json_t *message)
{
    json_t *relayed = json_object_get(message, "relayed");
    take_news(admin, from, message);
    if (relayed) {
        take_news(admin, (uint32_t)admin_integer(relayed, "node"),
                  json_object_get(relayed, "message"));
    } else if (json_is_object(json_object_get(json_object_get(message, "audit"), "data"))) {
        admin_audit_enqueue(admin, json_incref(json_object_get(message, "audit")));
    }
}

/*
 * The message is parsed in a separate fiber, which has a large enough stack and delays no
 * heartbeat.
 */
int
admin_on_peer_message(void *admin, const struct peer_request *request, struct wire_writer *unused)
{
    struct admin_peers *peers = &((struct skein_admin *)admin)->peers;
    if (peers->inbox_count >= INBOX_COUNT_MAX)
        return -SKEIN_EBUSY;
    struct message *message = mem_alloc(sizeof(*message));
    *message = (struct message){.from = request->from,
                                .text = bytes_copy(request->body.data, request->body.count)};
    list_push_back(&peers->inbox, &message->link);
    peers->inbox_count++;
    skein_wake_all(&peers->changed);
    return 0;
}

static void
free_message(struct message *message)
{
    bytes_unref(&message->text);
    mem_free(message);
}

void
admin_peers_main(void *arg)
{
    struct skein_admin *admin = arg;
    do {
        for (struct skein_list *link; (link = list_pop_front(&admin->peers.inbox));) {
            struct message *message = LIST_ENTRY(link, struct message, link);
            json_t *value = admin_json_parse(message->text.data, message->text.count, NULL);
            admin->peers.inbox_count--;
            if (value)
                take(admin, message->from, value);
            json_decref(value);
            free_message(message);
        }
    } while (skein_wait(&admin->peers.changed, SKEIN_NEVER) == 0);
}

void
admin_peers_deinit(struct admin_peers *peers)
{
    for (struct skein_list *link; (link = list_pop_front(&peers->inbox)); peers->inbox_count--)
        free_message(LIST_ENTRY(link, struct message, link));
    skein_assert(peers->inbox_count == 0);
    for (size_t i = 0; i < BASE_COUNT_OF(peers->reports); i++)
        json_decref(peers->reports[i].value);
    json_decref(peers->told);
    json_decref(peers->news);
}
