/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The news that a node tells the members (PEER_NEWS). Each is a JSON object:
 *
 *   {"event": {...}}    something that only its sender can observe
 *   {"audit": {...}}    a record of a witness, for the leader to replicate
 */
#include "cluster/admin/internal.h"

static bool
tell(struct skein_admin *admin, uint32_t node, const char *kind, json_t *value)
{
    json_t *message = json_pack("{s:O}", kind, value);
    struct wire_writer text = {0};
    admin_json_put(&text, message);
    json_decref(message);
    bool sent = peer_tell(admin->peer_node, node, PEER_NEWS, bytes_borrow(text.data, text.count));
    wire_writer_deinit(&text);
    return sent;
}

void
admin_broadcast(struct skein_admin *admin, json_t *event)
{
    struct node_list members = {0};
    node_list_add_members(&members, admin->replica, partition_shard_map(admin->partitions));
    for (uint32_t i = 0; i < members.count; i++)
        if (node_list_at(&members, i) != admin->node)
            (void)tell(admin, node_list_at(&members, i), "event", event);
}

void
admin_announce(struct skein_admin *admin, json_t *event)
{
    admin_broadcast(admin, event);
    admin_emit(admin, event);
}

bool
admin_tell_leader(struct skein_admin *admin, const char *kind, json_t *value)
{
    uint32_t leader = control_figures(admin->replica).leader;
    return leader && leader != admin->node && tell(admin, leader, kind, value);
}

/* ---- receiving ---- */

/* Whether @event is an election in a partition of which this node has a replica. The caller drops
 * such an event, because this node observes the election itself, and so emits it in the right order
 * with its own leader.lost events. */
static bool
is_observed_here(const struct skein_admin *admin, json_t *event)
{
    struct partition_map *map = partition_shard_map(admin->partitions);
    if (!map || strcmp(admin_text(event, "type"), "leader.elected") != 0)
        return false;
    struct partition *partition =
        partition_map_find(map, (uint32_t)admin_integer(json_object_get(event, "data"), "group"));
    return partition && partition_holder(partition, admin->node);
}

int
admin_on_peer_message(void *admin, const struct peer_request *request, struct wire_writer *unused)
{
    json_t *message = admin_json_parse(request->body.data, request->body.count, NULL);
    json_t *event = json_object_get(message, "event"), *audit = json_object_get(message, "audit");
    if (json_is_object(json_object_get(event, "data")) && !is_observed_here(admin, event))
        admin_emit(admin, admin_event(admin_text(event, "type"), request->from,
                                      json_string(admin_text(event, "message")),
                                      json_incref(json_object_get(event, "data"))));
    if (json_is_object(json_object_get(audit, "data")))
        admin_audit_enqueue(admin, json_incref(audit));
    json_decref(message);
    return 0;
}
