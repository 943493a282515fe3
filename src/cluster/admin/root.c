/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/admin/root.h"

#include <string.h>

#include "base/amount.h"
#include "base/units.h"
#include "cluster/member_list.h"
#include "cluster/partition/map/directory.h"
#include "cluster/partition/node.h"
#include "cluster/partition/timeouts.h"
#include "replica/cluster_time.h"
#include "replica/inspect.h"
#include "replica/replica.h"
#include "skein/shard.h"
#include "table/view.h"

#define HOLD_LOOK_COUNT 4
#define NO_VERSION UINT64_MAX
/* A request with WAITS_FOR_TIME gets the cluster's time, marked with IS_CLUSTER_TIME. Any other
 * gets log time, which stands still between writes. */
#define WAITS_FOR_TIME 2
#define IS_CLUSTER_TIME (UINT64_C(1) << 63)

void
root_access_init(struct root_access *root, struct replica *replica)
{
    *root = (struct root_access){.replica = replica};
    skein_waitq_init(&root->changed);
    skein_scope_init(&root->scope);
}

void
root_access_deinit(struct root_access *root)
{
    if (root->copy)
        root->copy->ops->close(root->copy);
    root->copy = NULL;
}

void
root_access_watch(struct root_access *root, void (*on_change)(void *arg), void *arg)
{
    root->on_change = on_change;
    root->change_arg = arg;
    if (root->replica)
        control_watch_records(root->replica, on_change, arg);
}

/* ---- reading ---- */

static struct table *
newest_registry(const struct root_access *root)
{
    struct table *own = root->replica ? control_registry(root->replica) : NULL;
    if (!own || !root->copy)
        return own ? own : root->copy;
    /* A file of release 0.9.0 has no version, and holds until the log has been replayed. */
    if (root->copied_version == 0 && !root->is_known)
        return root->copy;
    return control_registry_last(root->replica) < root->copied_version ? root->copy : own;
}

struct access_view
root_access_view(const struct root_access *root)
{
    return (struct access_view){newest_registry(root), root_access_now_ms(root),
                                root->guard != ROOT_UNGUARDED};
}

uint64_t
root_access_now_ms(const struct root_access *root)
{
    if (root->replica)
        return replica_cluster_time_ms(root->replica);
    if (root->told_ns)
        return root->told_time_ms + (skein_now_ns() - root->told_ns) / MS_NS;
    return amount_max(skein_wall_ns() / MS_NS, root->told_time_ms);
}

uint64_t
root_access_version(const struct root_access *root)
{
    struct table *registry = newest_registry(root);
    if (!registry)
        return 0;
    return registry == root->copy ? 2 * root->copy_count + 1
                                  : 2 * control_registry_last(root->replica) + 2;
}

uint64_t
root_registry_version(const struct root_access *root)
{
    struct table *registry = newest_registry(root);
    if (!registry)
        return 0;
    return registry == root->copy ? root->copied_version : control_registry_last(root->replica);
}

static struct table *
import(struct bytes records)
{
    struct table *table;
    if (table_memtable_open(&table) < 0)
        return NULL;
    if (registry_import(table, records) == 0)
        return table;
    table->ops->close(table);
    return NULL;
}

bool
root_set_copy(struct root_access *root, struct bytes records, uint64_t version)
{
    struct table *table = import(records);
    if (!table)
        return false;
    root_access_deinit(root);
    root->copy = table;
    root->copied_version = version;
    root->copy_count++;
    if (root->on_change)
        root->on_change(root->change_arg);
    skein_wake_all(&root->changed);
    return true;
}

bool
root_access_is_members_key(const struct root_access *root, const struct skein_public_key *key)
{
    struct member_list members;
    const struct partition_map *map = root->replica ? NULL : partition_shard_map(root->partitions);
    const struct skein_public_key *own = root->replica ? control_own_key(root->replica) : NULL;
    bool found = own && skein_public_key_equal(own, key);
    member_list_read(root->replica, &members);
    for (uint32_t i = 0; i < members.count; i++)
        found |= skein_public_key_equal(&member_list_at(&members, i)->key, key);
    for (uint32_t i = 0; map && i < map->node_count; i++)
        found |= (partition_node_at(map, i)->flags & PARTITION_NODE_ROOT) &&
                 skein_public_key_equal(&map->nodes[i].peer.key, key);
    return found && replica_key_is_set(key);
}

enum skein_role
root_access_key_role(const struct root_access *root, const struct skein_public_key *key)
{
    struct access_view view = root_access_view(root);
    if (!root_access_is_members_key(root, key))
        return root->is_known ? access_key_role(view, key, SKEIN_ROLE_NONE) : SKEIN_ROLE_NONE;
    /* A member's key gets into a node that is stuck without records, so that it can be rescued. */
    if (!view.registry && !(root->replica && control_is_witness(root->replica)))
        return SKEIN_ROLE_ADMIN;
    return access_key_role(view, key, SKEIN_ROLE_ADMIN);
}

/* ---- a data node's requests ---- */

/* Sends @request to a member, as @how says. **Ownership**: frees @request; bytes_unref @out_reply.
 */
static int
ask_member(struct root_access *root, struct member_call how, struct wire_writer *request,
           uint64_t deadline_ns, struct bytes *out_reply)
{
    how.call.service = PEER_REGISTRY;
    how.call.body = bytes_borrow(request->data, request->count);
    how.call.deadline_ns = deadline_ns;
    how.call.patience = TIMEOUT_EXCHANGE;
    const struct peer_reply reply = directory_call_member(root->partitions, how);
    wire_writer_deinit(request);
    *out_reply = reply.body;
    return reply.status;
}

int
root_fetch(struct root_access *root, bool waits, uint64_t deadline_ns)
{
    struct wire_writer request = {0};
    struct bytes reply;
    /* An equal version of a saved copy proves nothing, because the root may have been recovered. */
    uint64_t known = root->is_current && !root->replica ? root->copied_version : NO_VERSION;
    uint64_t copy_count = root->copy_count, sent_ns = skein_now_ns();
    wire_put_u8(&request, ROOT_RECORDS);
    wire_put_u64(&request, known);
    wire_put_u8(&request, waits ? WAITS_FOR_TIME : 0);
    /* A member that knows its leader would otherwise ask itself. */
    struct member_call how = {.reads = true,
                              .node = root->replica ? replica_leader(root->replica) : 0};
    if (waits)
        how.call.hold_ns = HOLD_LOOK_COUNT * ROOT_LOOK_NS +
                           timeouts_ns(partition_timeouts(root->partitions), TIMEOUT_BARRIER);
    int rc = ask_member(root, how, &request, deadline_ns, &reply);
    struct wire_reader in = wire_reader_of(reply.data, reply.count);
    uint64_t version = wire_get_u64(&in), time_ms = wire_get_u64(&in);
    if (rc == 0 && in.failed)
        rc = -SKEIN_EPROTO;
    /* Install the reply's records if their version has changed. Even a lower version is accepted,
     * because it means that the root was recovered, unless another request has installed a newer
     * copy meanwhile. */
    if (rc == 0 && version != known &&
        (root->copy_count == copy_count || version > root->copied_version) &&
        !root_set_copy(root, bytes_borrow(in.at, wire_left(&in)), version))
        rc = -SKEIN_EPROTO;
    bytes_unref(&reply);
    if (rc < 0)
        return rc;
    if (time_ms & IS_CLUSTER_TIME) {
        root->told_time_ms = time_ms & ~IS_CLUSTER_TIME;
        root->told_ns = skein_now_ns();
    } else if (!root->told_ns) {
        root->told_time_ms = amount_max(root->told_time_ms, time_ms);
    }
    root->is_current |= !root->replica;
    root_confirm(root, sent_ns);
    return 0;
}

int
root_catch_up(struct root_access *root, uint64_t deadline_ns)
{
    uint64_t copy_count = root->copy_count, begun_ns = skein_now_ns();
    int rc = control_catch_up(root->replica, deadline_ns);
    if (rc < 0)
        return rc;
    /* An earlier copy cannot be newer now. Its version is higher if the root has been recovered. */
    if (root->copy_count == copy_count && control_registry(root->replica))
        root->copied_version =
            amount_min(root->copied_version, control_registry_last(root->replica));
    root->is_current = true;
    root_confirm(root, begun_ns);
    return 0;
}

/*
 * A member that is cut off from the leader can serve clients through another member, but must first
 * know the users. Its own registry cannot catch up, so it fetches a copy as a data node does. It
 * waits briefly before that, because usually it has only just started and will soon hear from the
 * leader.
 */
static int
sync_without_leader(struct root_access *root, uint64_t deadline_ns)
{
    uint64_t until_ns = skein_deadline_in(ROOT_LOOK_NS);
    int rc = root_catch_up(root, until_ns < deadline_ns ? until_ns : deadline_ns);
    if (rc != -SKEIN_ENOLEADER || control_figures(root->replica).leader)
        return rc;
    rc = root_fetch(root, false, deadline_ns);
    return rc == 0 || rc == -SKEIN_ECANCELED ? rc : -SKEIN_ENOLEADER;
}

int
root_access_sync(struct root_access *root, uint64_t deadline_ns)
{
    if (!root->replica)
        return root_fetch(root, false, deadline_ns);
    /* Only a running member fetches a copy, because the others would refuse a node that is not
     * admitted yet. */
    if (!root->is_current && root->partitions && replica_phase(root->replica) == REPLICA_RUNNING &&
        !control_figures(root->replica).leader) {
        int rc = sync_without_leader(root, deadline_ns);
        if (rc != -SKEIN_ENOLEADER || skein_now_ns() >= deadline_ns)
            return rc;
    }
    return root_catch_up(root, deadline_ns);
}

int
root_access_update(struct root_access *root, const struct registry_update *update,
                   uint64_t deadline_ns)
{
    struct wire_writer request = {0};
    struct bytes reply;
    if (root->replica)
        return control_update(root->replica, update, deadline_ns);
    wire_put_u8(&request, ROOT_UPDATE);
    if (!registry_encode(&request, update)) {
        wire_writer_deinit(&request);
        return -SKEIN_ETOOBIG;
    }
    int rc = ask_member(root, (struct member_call){0}, &request, deadline_ns, &reply);
    bytes_unref(&reply);
    return rc;
}

static int
snapshot_here(struct replica *replica, uint64_t deadline_ns, struct table **out_registry,
              uint8_t out_cluster_id[CLUSTER_ID_BYTES])
{
    struct replica_status status;
    int rc = control_catch_up(replica, deadline_ns);
    if (rc < 0 || !control_registry(replica))
        return rc < 0 ? rc : -SKEIN_EBUSY;
    replica_status(replica, &status);
    memcpy(out_cluster_id, status.cluster_id, CLUSTER_ID_BYTES);
    *out_registry = table_view_open(control_registry(replica));
    return 0;
}

int
root_access_snapshot(struct root_access *root, uint64_t deadline_ns, struct table **out_registry,
                     uint8_t out_cluster_id[CLUSTER_ID_BYTES])
{
    struct wire_writer request = {0};
    struct bytes reply;
    if (root->replica)
        return snapshot_here(root->replica, deadline_ns, out_registry, out_cluster_id);
    wire_put_u8(&request, ROOT_SNAPSHOT);
    int rc = ask_member(root, (struct member_call){.reads = true}, &request, deadline_ns, &reply);
    struct wire_reader in = wire_reader_of(reply.data, reply.count);
    const uint8_t *id = wire_get_raw(&in, CLUSTER_ID_BYTES);
    if (rc == 0 && id && (*out_registry = import(bytes_borrow(in.at, wire_left(&in)))))
        memcpy(out_cluster_id, id, CLUSTER_ID_BYTES);
    else if (rc == 0)
        rc = -SKEIN_EPROTO;
    bytes_unref(&reply);
    return rc;
}

/* ---- a member's answers ---- */

static uint64_t
registry_version(const struct replica *replica)
{
    struct table *registry = control_registry(replica);
    return registry ? registry_positions(registry).last : NO_VERSION;
}

/* Sends a data node the registry's records, if they have changed. A long poll sleeps at least once
 * even then, because every audit record changes the version, and data nodes would otherwise fetch
 * without a pause. */
static int
serve_records(struct replica *replica, struct wire_reader *in, struct wire_writer *reply,
              uint64_t deadline_ns)
{
    uint64_t known = wire_get_u64(in);
    uint8_t waits = wire_get_u8(in);
    int look_count = waits ? HOLD_LOOK_COUNT : 0;
    /* Redirect the data node to another member, which may be able to reach the leader. */
    if (!control_figures(replica).leader)
        return -SKEIN_ENOTLEADER;
    int rc = wire_done(in) ? control_catch_up(replica, deadline_ns) : -SKEIN_EPROTO;
    while (rc == 0 && look_count-- > 0 && skein_deadline_in(ROOT_LOOK_NS) < deadline_ns &&
           (rc = skein_sleep(skein_deadline_in(ROOT_LOOK_NS))) == 0 &&
           registry_version(replica) == known)
        continue;
    uint64_t version = registry_version(replica);
    if (rc < 0 || version == NO_VERSION)
        return rc < 0 ? rc : -SKEIN_ENOTLEADER;
    wire_put_u64(reply, version);
    wire_put_u64(reply, waits == WAITS_FOR_TIME ? replica_cluster_time_ms(replica) | IS_CLUSTER_TIME
                                                : replica_log_time_ms(replica));
    if (version != known)
        registry_export(control_registry(replica), reply);
    return 0;
}

static int
serve_update(const struct root_access *root, struct bytes encoded, uint64_t deadline_ns)
{
    struct registry_update update;
    if (!registry_decode(encoded, &update))
        return -SKEIN_EPROTO;
    if (update.action == REGISTRY_SWAP &&
        replica_edition(root->replica).machine < root->swap_edition)
        return -SKEIN_EFORMAT;
    return control_update(root->replica, &update, deadline_ns);
}

static int
serve_snapshot(struct replica *replica, struct wire_writer *reply, uint64_t deadline_ns)
{
    struct table *registry;
    uint8_t id[CLUSTER_ID_BYTES];
    int rc = snapshot_here(replica, deadline_ns, &registry, id);
    if (rc < 0)
        return rc;
    wire_put_raw(reply, id, sizeof id);
    registry_export_all(registry, reply);
    registry->ops->close(registry);
    return 0;
}

int
root_access_serve(void *arg, const struct peer_request *request, struct wire_writer *reply)
{
    struct root_access *root = arg;
    const uint64_t deadline_ns = request->deadline_ns;
    struct wire_reader in = wire_reader_of(request->body.data, request->body.count);
    uint8_t service = wire_get_u8(&in);
    struct bytes rest = bytes_borrow(in.at, wire_left(&in));
    if (service == ROOT_RECORDS)
        return serve_records(root->replica, &in, reply, deadline_ns);
    if (service == ROOT_UPDATE)
        return serve_update(root, rest, deadline_ns);
    if (service == ROOT_SNAPSHOT)
        return serve_snapshot(root->replica, reply, deadline_ns);
    return -SKEIN_EPROTO;
}
