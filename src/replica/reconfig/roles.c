/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/reconfig/roles.h"

#include <string.h>

#include "replica/control.h"
#include "replica/membership/indexes.h"
#include "replica/reconfig/members.h"
#include "replica/replica.h"
#include "replica/state/replica.h"

#define ROLES_VERSION 1

void
roles_encode(struct wire_writer *out, const struct roles_record *record)
{
    wire_put_u8(out, ROLES_VERSION);
    wire_put_raw(out, record->cluster_id, sizeof record->cluster_id);
    wire_put_u8(out, (uint8_t)record->count);
    for (uint32_t i = 0; i < record->count; i++) {
        wire_put_u16(out, record->members[i].node);
        wire_put_u8(out, record->members[i].is_learner);
    }
}

bool
roles_decode(struct bytes data, struct roles_record *out_record)
{
    struct wire_reader in = wire_reader_of(data.data, data.count);
    uint8_t version = wire_get_u8(&in);
    const uint8_t *id = wire_get_raw(&in, sizeof out_record->cluster_id);
    *out_record = (struct roles_record){.count = wire_get_u8(&in)};
    if (in.failed || version != ROLES_VERSION || out_record->count > REPLICA_NODES_MAX)
        return false;
    memcpy(out_record->cluster_id, id, sizeof out_record->cluster_id);
    for (uint32_t i = 0; i < out_record->count; i++) {
        out_record->members[i].node = wire_get_u16(&in);
        out_record->members[i].is_learner = wire_get_u8(&in) != 0;
    }
    return wire_done(&in);
}

static bool
read_record(const struct replica *replica, struct roles_record *out_record)
{
    struct table *registry = control_registry(replica->host->groups[0]);
    struct bytes value;
    if (!registry || !registry_get(registry, ROLES_RECORD_NAME, &value))
        return false;
    bool is_valid = roles_decode(value, out_record);
    bytes_unref(&value);
    return is_valid;
}

static bool
is_inherited(const struct replica *replica, const struct roles_record *record)
{
    return memcmp(record->cluster_id, replica->host->identity.map.cluster,
                  sizeof record->cluster_id) != 0;
}

static bool
lists_learner(const struct roles_record *record, uint32_t node)
{
    for (uint32_t i = 0; i < record->count; i++)
        if (record->members[i].node == node)
            return record->members[i].is_learner;
    return false;
}

static bool
has_all_voters(const struct roster *roster, const struct roles_record *record)
{
    for (uint32_t i = 0; i < record->count; i++)
        if (!record->members[i].is_learner && !roster_find(roster, record->members[i].node))
            return false;
    return true;
}

bool
roles_was_learner(const struct replica *replica, const struct roster *roster, uint32_t node)
{
    struct roles_record record;
    /* Ignore the record in a partition, whose roles are in the partition map. A split copies the
     * record to the partition, but it is never updated there. */
    if (replica->host->options.is_partition)
        return false;
    return read_record(replica, &record) && is_inherited(replica, &record) &&
           lists_learner(&record, node) && has_all_voters(roster, &record);
}

/* Returns the roles and the roster as they will be after the running change of members. */
static struct roles_record
intended_roles(const struct replica *replica, struct roster *out_roster)
{
    struct roles_record record = {0};
    uint8_t roles[REPLICA_NODES_MAX];
    members_present(replica, out_roster, roles);
    if (replica->change.status.state == REPLICA_CHANGE_RUNNING) {
        *out_roster = replica->change.target;
        memcpy(roles, replica->change.target_roles, sizeof roles);
    }
    memcpy(record.cluster_id, replica->host->identity.map.cluster, sizeof record.cluster_id);
    for (; record.count < out_roster->count; record.count++) {
        const struct replica_peer *peer = roster_at(out_roster, record.count);
        record.members[record.count].node = (uint16_t)peer->node;
        record.members[record.count].is_learner =
            roles[record.count] == RAFT_LEARNER && !peer->to_promote;
    }
    return record;
}

static bool
describes(const struct roles_record *record, const struct roles_record *intended,
          const struct roster *roster)
{
    for (uint32_t i = 0; i < intended->count; i++)
        if (intended->members[i].is_learner != lists_learner(record, intended->members[i].node))
            return false;
    return has_all_voters(roster, record);
}

/* Returns whether the record is out of date, because a node that it lists as a learner has since
 * become a voter, for example through a ticket. The cluster's founder is ignored, because a founder
 * always starts as a voter. */
static bool
is_overtaken(const struct replica *replica, const struct roles_record *record)
{
    uint32_t founder = replica_raft_node(replica->host->identity.map.ids[0]);
    for (uint32_t i = 0; i < replica->config.count; i++) {
        uint32_t node = replica_raft_node(id_at(&replica->config, i));
        if ((replica->config.roles[i] & RAFT_VOTER) && node != founder &&
            lists_learner(record, node))
            return true;
    }
    return false;
}

int
roles_keep(struct replica *replica, bool is_ordered, uint64_t deadline_ns)
{
    skein_assert(replica->group == 0);
    if (!replica_is_leader(replica) || replica->applied_term != raft_term(replica->raft) ||
        !control_registry(replica))
        return 0;
    struct roster roster;
    struct roles_record stored = {0};
    const struct roles_record intended = intended_roles(replica, &roster);
    bool exists = read_record(replica, &stored), has_learners = false;
    for (uint32_t i = 0; i < intended.count; i++)
        has_learners |= intended.members[i].is_learner;
    bool stays = !has_learners;
    if (exists && !is_inherited(replica, &stored))
        stays = stored.count == intended.count && describes(&stored, &intended, &roster);
    else if (exists && is_ordered)
        stays = describes(&stored, &intended, &roster);
    else if (exists)
        stays = !is_overtaken(replica, &stored);
    if (stays)
        return 0;
    struct wire_writer value = {0};
    if (has_learners)
        roles_encode(&value, &intended);
    struct registry_update update = {.action = has_learners ? REGISTRY_PUT : REGISTRY_DELETE,
                                     .name =
                                         bytes_borrow(ROLES_RECORD_NAME, strlen(ROLES_RECORD_NAME)),
                                     .value = bytes_borrow(value.data, value.count)};
    int rc = control_update(replica, &update, deadline_ns);
    wire_writer_deinit(&value);
    return rc;
}
