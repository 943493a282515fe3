/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The news between the management layers of the members (PEER_NEWS). Each is a JSON object:
 *
 *   {"event": {...}}                            something that only its sender can observe
 *   {"relayed": {"node": N, "message": {...}}}  an event from a data node
 *   {"audit": {...}}                            a record of a witness, for the leader to replicate
 *   {"report": {...}}                           a node's figures, only from release 0.10.0
 */
#include "cluster/admin/internal.h"
#include "peer/previous_report.h"
#include "replica/membership/member_change.h"
#include "replica/replica.h"

#define INBOX_COUNT_MAX 1024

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

bool
admin_tell_leader(struct skein_admin *admin, const char *kind, json_t *value)
{
    uint32_t leader = control_figures(admin->replica).leader;
    return leader && leader != admin->node &&
           send_to(admin, leader, json_pack("{s:O}", kind, value));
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
take_previous_report(struct skein_admin *admin, uint32_t from, const json_t *report)
{
    struct wire_writer text = {0};
    admin_json_put(&text, report);
    previous_report_take_json(admin->reports, from, bytes_borrow(text.data, text.count),
                              admin_report_timing(admin, from));
    wire_writer_deinit(&text);
}

static void
take_news(struct skein_admin *admin, uint32_t from, json_t *message)
{
    json_t *report = json_object_get(message, "report"), *event = json_object_get(message, "event");
    if (json_is_object(report))
        take_previous_report(admin, from, report);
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
    json_decref(peers->news);
}
