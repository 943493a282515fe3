/* SPDX-License-Identifier: Apache-2.0 */
/* Implements the calls of skein/node.h that concern this node's own replica. */
#include <errno.h>
#include <stdio.h>

#include "base/amount.h"
#include "cluster/partition/api/commands.h"
#include "cluster/partition/node.h"
#include "cluster/partition/timeouts.h"
#include "disk/account.h"
#include "net/addr.h"
#include "config/origin.h"
#include "node/service.h"
#include "peer/conn/link_relay.h"
#include "peer/shortage.h"
#include "replica/control.h"
#include "replica/fence.h"
#include "replica/inspect.h"
#include "replica/membership/member_change.h"
#include "replica/membership/witness.h"
#include "replica/order.h"
#include "replica/replica.h"
#include "replica/snapshot/backup.h"
#include "skein/shard.h"
#include "skein/timer.h"
#include "skein/unstable/node.h"

/* The polling interval while the state machine is loading a snapshot. */
#define LOAD_CHECK_NS UINT64_C(5000000)

_Static_assert(SKEIN_NODE_ADDRESS_BYTES >= REPLICA_PLACE_BYTES, "every address fits");

/* Returns 0 if the state machine of the root Raft group holds the service's whole state. */
static int
check_has_state(const struct skein_node *node)
{
    const struct replica *root = node->replicas.root;
    if (!root ||
        (node->machine.can_partition && replica_check_unpartitioned(root) == -SKEIN_EMOVED))
        return -SKEIN_EMOVED;
    return control_is_witness(root) ? -EOPNOTSUPP : 0;
}

static int
await_loaded(const struct replica *root, uint64_t deadline_ns)
{
    while (!replica_machine_is_whole(root)) {
        if (replica_phase(root) == REPLICA_FAILED)
            return -SKEIN_ELATCHED;
        if (skein_now_ns() >= deadline_ns)
            return -SKEIN_ETIMEDOUT;
        if (skein_sleep(skein_deadline_in(LOAD_CHECK_NS)) < 0)
            return -SKEIN_ECANCELED;
    }
    return 0;
}

int
skein_node_local(struct skein_node *node, bool linearizable, void **out_machine,
                 uint64_t deadline_ns)
{
    OBJECT_CHECK(node);
    OWNER_CHECK(node->shard);
    struct replica *root = node->replicas.root;
    int rc = check_has_state(node);
    deadline_ns = node_command_deadline(node, deadline_ns);
    if (rc == 0 && linearizable)
        rc = partition_api_pass(node->machine.partitions, NULL, deadline_ns);
    if (rc == 0 && linearizable) {
        /* An empty query serves as a read barrier. It lacks the prefix of a user's command, so the
         * user's state machine does not see it. */
        struct bytes reply = {0};
        uint64_t began_ns = skein_coarse_now_ns();
        rc = replica_read(root, REPLICA_FOLLOWER, 0, (struct bytes){0}, deadline_ns, &reply);
        node_record_request(node, false, began_ns, rc);
        bytes_unref(&reply);
    }
    /* Check again after the wait, because the data may have been split into partitions
     * meanwhile. */
    if (rc < 0 || (rc = await_loaded(root, deadline_ns)) < 0 || (rc = check_has_state(node)) < 0)
        return rc;
    const struct adapted *adapted = replica_machine(root);
    *out_machine = adapted->user;
    return 0;
}

int
skein_node_wait_change(struct skein_node *node, uint64_t *seen, uint64_t deadline_ns)
{
    OBJECT_CHECK(node);
    OWNER_CHECK(node->shard);
    int rc;
    while ((rc = check_has_state(node)) == 0) {
        struct adapted *adapted = replica_machine(node->replicas.root);
        if (*seen != adapted->change_count) {
            *seen = adapted->change_count;
            return 0;
        }
        if ((rc = skein_wait(&adapted->changed, deadline_ns)) < 0)
            break;
    }
    return rc;
}

void
skein_node_status(struct skein_node *node, struct skein_node_status *out_status)
{
    OBJECT_CHECK(node);
    OWNER_CHECK(node->shard);
    struct replica *root = node->replicas.root;
    *out_status = (struct skein_node_status){.node = node->node.settings->replica.node,
                                             .edition = node_edition(node)};
    if (!root)
        return;
    out_status->cluster_id = adapter_cluster_id(replica_machine(root));
    out_status->leader_node = replica_leader(root);
    out_status->term = replica_applied_term(root);
    out_status->applied_index = replica_applied_index(root);
    out_status->now_ms = replica_now_ms(root);
    out_status->leads = replica_leads(root);
}

int
skein_node_write_as_leader(struct skein_node *node, uint64_t term, const void *command,
                           size_t count, struct skein_bytes *out_reply, uint64_t deadline_ns)
{
    OBJECT_CHECK(node);
    OWNER_CHECK(node->shard);
    struct replica *root = node->replicas.root;
    *out_reply = (struct skein_bytes){0};
    int rc = check_has_state(node);
    if (rc < 0)
        return rc;
    if (!replica_leads(root) || replica_applied_term(root) != term)
        return -SKEIN_ENOTLEADER;
    rc =
        partition_api_admit(node->machine.partitions, (struct bytes){0},
                            bytes_borrow(command, count), node_command_deadline(node, deadline_ns));
    if (rc < 0)
        return rc;
    /* A leader appends a write only in its stamp's term, and nobody renews a caller's stamp. */
    const struct order_stamp stamp = order_stamp_of(order_origin_of(root), term);
    struct replica_call call = {root, REPLICA_WRITE, .command = partition_api_wrap(command, count),
                                .generation = fence_generation(root), .stamp = &stamp};
    uint64_t began_ns = skein_coarse_now_ns();
    replica_submit_any(&call, 1, node_command_deadline(node, deadline_ns));
    if (call.status == -SKEIN_EUNKNOWN || call.status == -SKEIN_ECANCELED)
        order_abandon(order_origin_of(root), stamp);
    if (call.status == 0)
        call.status = adapter_take_reply(node->machine.adapter, &call.reply);
    node_record_request(node, true, began_ns, call.status);
    bytes_unref(&call.command);
    *out_reply = bytes_to_public(call.reply);
    return call.status;
}

/* Returns the available disk space, rounded down to 256 KiB, or UINT64_MAX if there is plenty. It
 * adds 1 to the rounded value, because 0 would be read as "no limit". */
static uint64_t
disk_room(const struct account *account)
{
    const uint64_t step_bytes = UINT64_C(256) << 10;
    uint64_t bytes = account_disk(account).slack_bytes;
    return bytes < ACCOUNT_NEAR_BYTES ? bytes - bytes % step_bytes + 1 : UINT64_MAX;
}

uint64_t
skein_node_exchange_room(struct skein_node *node, uint64_t room_bytes)
{
    OBJECT_CHECK(node);
    OWNER_CHECK(node->shard);
    struct replica *root = node->replicas.root;
    if (!root)
        return UINT64_MAX;
    uint64_t disk_bytes = disk_room(node->replicas.account);
    if (disk_bytes < (room_bytes ? room_bytes : UINT64_MAX))
        room_bytes = disk_bytes;
    struct reports *reports = reports_of(replica_link_of(root));
    const struct shortage_report own = {shortage_published(reports).reasons, room_bytes};
    shortage_publish(reports, own);
    return amount_min(shortage_least_room(reports, replica_is_live_voter, root), disk_bytes);
}

struct skein_replica *
skein_node_replica(struct skein_node *node)
{
    OBJECT_CHECK(node);
    return partition_api_root(node->machine.partitions);
}

uint64_t
skein_node_peer_timeout_ns(struct skein_node *node)
{
    OBJECT_CHECK(node);
    struct partition_host *host = node->replicas.host;
    return timeouts_ns(node_timeouts(node->replicas.root, host ? partition_host_shard(host) : NULL),
                       TIMEOUT_ANSWER);
}

const char *
skein_node_data_dir(struct skein_node *node)
{
    OBJECT_CHECK(node);
    return node->node.settings->replica.data_dir;
}

int
skein_node_client_address(struct skein_node *node, uint32_t number,
                          char out_address[SKEIN_NODE_ADDRESS_BYTES])
{
    OBJECT_CHECK(node);
    OWNER_CHECK(node->shard);
    const struct node_settings *settings = node->node.settings;
    struct skein_config_entry advertise;
    out_address[0] = '\0';
    /* Return --advertise as it was written. The parsed form turns "localhost" into an IP address,
     * for which a certificate may not be valid. */
    if (number == settings->replica.node && settings->advertise.addr.port != 0 &&
        config_get_builtin(settings->config, "advertise", &advertise) == 0 && advertise.value)
        snprintf(out_address, SKEIN_NODE_ADDRESS_BYTES, "%s", advertise.value);
    else if (number == settings->replica.node)
        snprintf(out_address, SKEIN_NODE_ADDRESS_BYTES, "%s", node->replicas.client);
    else if (node->replicas.root)
        replica_client_format(node->replicas.root, number, out_address);
    return out_address[0] ? 0 : -SKEIN_ENOTFOUND;
}

bool
skein_node_is_witness(struct skein_node *node, uint32_t number)
{
    OBJECT_CHECK(node);
    OWNER_CHECK(node->shard);
    struct replica_member members[RAFT_MEMBERS_MAX];
    if (number == node->node.settings->replica.node)
        return node->node.settings->replica.witness;
    uint32_t count = node->replicas.root ? replica_members(node->replicas.root, members) : 0;
    for (uint32_t i = 0; i < count; i++)
        if (members[i].node == number)
            return witness_is(members[i].raft_id);
    return false;
}

int
skein_node_on_leave(struct skein_node *node, int (*on_leave)(void *arg, bool is_leaving), void *arg)
{
    OBJECT_CHECK(node);
    OWNER_CHECK(node->shard);
    USAGE_REQUIRE(on_leave && !node->ports.on_leave, "call it once, with a callback");
    node->ports.on_leave = on_leave;
    node->ports.leave_arg = arg;
    /* A node that has ports of its own calls it after it has closed or opened those. */
    if (!node->replicas.root || node_has_ports(&node->options))
        return 0;
    return node_departure_start(&node->departure, node->replicas.root, on_leave, arg);
}

int
skein_node_watch_tls(struct skein_node *node, struct skein_tls *tls)
{
    OBJECT_CHECK(node);
    OBJECT_CHECK_OR_NULL(tls);
    OWNER_CHECK(node->shard);
    return tls ? node_credentials_use_tls(&node->credentials, tls) : 0;
}

void
skein_node_refresh_metrics(struct skein_node *node)
{
    OBJECT_CHECK(node);
    OWNER_CHECK(node->shard);
    if (node->node.admin && !node->node.is_stopping)
        admin_refresh_health(node->node.admin);
}

int
skein_node_check_open_port(struct skein_node *node, const char *fix,
                           char out_why[SKEIN_WHY_BYTES_MAX])
{
    OBJECT_CHECK(node);
    const struct node_settings *settings = node->node.settings;
    char first_fix[96] = "";
    if (settings->allow_unauthenticated || net_addr_is_loopback(&settings->listen))
        return 0;
    if (fix)
        snprintf(first_fix, sizeof first_fix, "%.80s, or ", fix);
    return node_refuse_open_port("--listen", &settings->listen, first_fix, out_why);
}
