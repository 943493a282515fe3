/* SPDX-License-Identifier: Apache-2.0 */
/* Queues and handles the messages that arrive from the link. */
#include "base/mem.h"
#include "base/mutation.h"
#include "peer/previous/previous.h"
#include "raft/catch_up.h"
#include "raft/codec.h"
#include "peer/message.h"
#include "replica/digest.h"
#include "replica/apply/internal.h"
#include "replica/audit.h"
#include "replica/control.h"
#include "replica/control/internal.h"
#include "replica/driver/driver.h"
#include "replica/driver/ready.h"
#include "replica/peer/peer.h"
#include "replica/peer/status_msg.h"
#include "peer/liveness/peer_table.h"
#include "replica/reconfig/reconfig.h"
#include "replica/reconfig/keys.h"
#include "replica/reconfig/removal.h"
#include "replica/replica.h"
#include "replica/request/forward.h"
#include "replica/request/internal.h"
#include "replica/request/reads.h"
#include "replica/send/send.h"
#include "replica/send/busy.h"
#include "replica/send/outbox.h"
#include "replica/snapshot/transfer.h"
#include "replica/state/audit_raft.h"
#include "replica/state/log.h"
#include "replica/state/prefetch.h"
#include "replica/recovery/recovery.h"
#include "replica/state/replica.h"
#include "replica/send/deferred_append.h"
#include "skein/error.h"
#include "skein/timer.h"

#include <string.h>

void
inbox_on_message(void *owner, uint32_t from, struct bytes message)
{
    struct host *host = owner;
    struct peer *peer = host_peer(host, from);
    if (message.count == 0 || host->failure < 0 || host->ending ||
        (!host->link->ops->set_peer && !peer))
        return;
    if (peer && message.data[0] != ENVELOPE_STATUS_MSG && peer->is_refused)
        return;
    if (peer)
        peer->has_hung_up = false;
    if (peer && !host->options.driver) /* for partitions, the mesh reports that a peer was heard */
        peer_table_on_heard(host->driver->peer_table, from, skein_coarse_now_ns());
    if (message.data[0] == ENVELOPE_BEAT) {
        busy_on_beat(host, from, message);
        pause_on_beat(host, from, message);
        beat_heard(host, from); /* a beat needs nothing more, so do not wake the driver */
        return;
    }
    if (message.data[0] == LINK_KIND_PEER) {
        peer_on_link_message(host->link->node, from, message);
        return;
    }
    if (message.data[0] == ENVELOPE_SIDE && host->link->node) {
        previous_side_take(host->link->node, from, message);
        return;
    }
    if (host->inbox.bytes + message.count > REPLICA_INBOX_BYTES_MAX) {
        host->counters.inbox_dropped++;
        return;
    }
    mem_grow(&host->inbox.messages, &host->inbox.capacity, host->inbox.count,
             sizeof *host->inbox.messages);
    host->inbox.messages[host->inbox.count++] =
        (struct inbox_message){.from = from, .data = bytes_ref(message)};
    host->inbox.bytes += message.count + sizeof *host->inbox.messages;
    driver_signal(host);
}

void
inbox_on_lost(void *owner, uint32_t node)
{
    struct host *host = owner;
    struct peer *peer = host_peer(host, node);
    if (!peer)
        return;
    peer_on_link_lost(host->link->node, node);
    host_note_dropped(host, peer);
    peer->busy_until_ns = 0;
    peer->pauses = false;
    peer->shares_timing = false;
    peer->edition = (struct replica_edition){0}; /* the peer may return with another build */
    peer->is_refused = false;
    for (uint32_t g = 0; g < host->group_count; g++)
        read_round_on_lost(host->groups[g], (uint32_t)(peer - host->peers));
    driver_signal(host);
}

void
inbox_on_doubt(void *owner, uint32_t node)
{
    struct host *host = owner;
    const struct peer *peer = host_peer(host, node);
    if (peer)
        host->status_msg.doubted_mask |= 1u << (peer - host->peers);
}

void
inbox_on_down(void *owner, uint32_t node)
{
    struct peer *peer = host_peer(owner, node);
    if (!peer || peer->has_hung_up)
        return;
    peer->has_hung_up = true;
    inbox_on_lost(owner, node);
}

/* Returns whether @message is addressed to this replica and really comes from node @from. The link
 * identifies the sender, whatever the message claims. */
static bool
is_genuine(struct replica *replica, uint32_t from, const struct raft_message *message)
{
    struct host *host = replica->host;
    if (message->to != host->raft_id) {
        if (replica_raft_node(message->to) == host->options.node && !host->other_disk_logged)
            host_log(host, OBS_WARN, "received messages for another data directory of this node",
                     "from=%u why=\"this directory has replaced an earlier one, or is itself being "
                     "replaced\"",
                     from);
        if (replica_raft_node(message->to) == host->options.node)
            members_note_other_disk(replica, message->commit);
        host->other_disk_logged = true;
        return false;
    }
    if (replica_raft_node(message->from) != from && !mutation_on(MUTATION_BELIEVE_SENDER)) {
        host->counters.forged_dropped++;
        return false;
    }
    return message->type != RAFT_STORAGE_APPENDED;
}

/* Returns whether the replica has memory for more log entries. While a snapshot is being loaded,
 * entries cannot be applied and stay in memory, and the leader may send all that were written
 * during the transfer. The log is then limited to half of the available memory. */
static bool
has_room_for_entries(const struct replica *replica)
{
    if (backlog_is_long(replica))
        return false;
    return !replica->load || raft_figures(replica->raft).log_bytes <=
                                 account_memory_room(replica->host->options.account) / 2;
}

/*
 * Returns whether Raft may process @message now. A snapshot needs its file to have arrived. A
 * replica that is loading, unfit or being compared does not take over leadership, and a replica
 * that is far behind in applying accepts no more entries.
 */
static bool
may_step(const struct replica *replica, const struct raft_message *message)
{
    if (message->type == RAFT_SNAPSHOT)
        return snapshot_receive_may_step(replica, message->snapshot);
    if (message->type == RAFT_APPEND && message->entry_count > 0 && !has_room_for_entries(replica))
        return false;
    return message->type != RAFT_TIMEOUT_NOW ||
           (!replica->load && !quarantine_is_unfit(replica) && !digest_bars_leading(replica));
}

/* The fast path for an idle Raft group: after a heartbeat or its response, send any messages
 * directly. Returns true if the replica needs no further turn. */
static bool
was_only_beat(struct replica *replica, enum raft_message_type type)
{
    return (type == RAFT_HEARTBEAT || type == RAFT_HEARTBEAT_RESPONSE) && replica->awake &&
           !replica->ready && list_is_empty(&replica->queue) && ready_send(replica);
}

/*
 * Copies the entries out of the shared receive buffer. Entries may stay in memory until their Raft
 * group's next checkpoint, so a rarely written group would otherwise pin buffers that mostly hold a
 * busy group's data.
 */
static void
own_entries(struct raft_message *message)
{
    for (size_t i = 0; i < message->entry_count; i++) {
        struct bytes shared = message->entries[i].data;
        message->entries[i].data = bytes_copy(shared.data, shared.count);
        bytes_unref(&shared);
    }
}

static void
note_leader(struct replica *replica, uint32_t from, const struct raft_message *message)
{
    struct peer *peer = host_peer(replica->host, from);
    bool as_leader = message->type == RAFT_APPEND || message->type == RAFT_HEARTBEAT;
    if (!peer || !as_leader || message->from != raft_leader(replica->raft))
        return;
    replica->leader_heard_ns = peer->path.heard_ns;
    silence_on_leader(replica, peer);
    replica->removal.replaced_ns = 0;
}

/* Handles a heartbeat response, whose index echoes the leader's clock and so extends the leader's
 * lease. The echo of a peer with different timing options is ignored, because that peer may have
 * promised less than the lease assumes. */
static void
note_heartbeat_response(struct replica *replica, uint32_t from, struct raft_message *response)
{
    const struct peer *peer = host_peer(replica->host, from);
    if (!peer || !peer->shares_timing)
        response->index = 0;
    read_round_on_answer(replica, from);
}

static void
note_append_response(struct replica *replica, uint32_t from, const struct raft_message *response)
{
    const struct peer *peer = host_peer(replica->host, from);
    if (peer)
        raft_time_answer(replica->raft, peer->path.heard_ns);
    if (peer && !response->reject)
        deferred_append_on_accepted(replica, from, response->index, peer->path.heard_ns);
    if (replica->hold.transfer_count > 0)
        snapshot_send_on_response(replica, from, response);
}

static void
step_raft(struct replica *replica, uint32_t from, struct bytes frame, struct bytes body)
{
    struct host *host = replica->host;
    struct raft_message message = {0};
    int rc = raft_decode_message(body, &message);
    if (rc < 0) {
        host->counters.undecodable_dropped++;
        return;
    }
    if (body.count < frame.count / 2)
        own_entries(&message);
    enum raft_message_type type = message.type;
    bool genuine = is_genuine(replica, from, &message);
    if (genuine && host->groups[0]->removal.stop_ns)
        host->groups[0]->removal.addressed_ns = skein_now_ns();
    if (genuine && message.type == RAFT_HEARTBEAT_RESPONSE)
        note_heartbeat_response(replica, from, &message);
    /* Stop deferring appends to a follower that serves reads, because it needs each entry on its
     * disk by the time of the commit. */
    if (genuine && message.type == RAFT_READ_INDEX)
        deferred_append_hurry(replica, from);
    if (genuine && message.type == RAFT_APPEND_RESPONSE)
        note_append_response(replica, from, &message);
    if (genuine && message.type == RAFT_PRE_VOTE) {
        beat_probe_leader(replica);
        silence_on_pre_vote(replica);
    }
    if (audit_is_on())
        audit_note(replica, AUDIT_STEP, type == RAFT_HEARTBEAT);
    if (genuine && may_step(replica, &message)) {
        rc = raft_step(replica->raft, &message);
        if (audit_is_on())
            audit_raft_stepped(replica, &message);
    }
    if (rc == -SKEIN_ECORRUPT)
        repair_on_denied(replica, from);
    if (genuine)
        note_leader(replica, from, &message);
    if (genuine && type == RAFT_HEARTBEAT && message.from == raft_leader(replica->raft))
        repair_on_commit(replica, message.commit);
    if (!was_only_beat(replica, type))
        replica_signal(replica);
    if (rc < 0)
        host_log(host, OBS_DEBUG, "message dropped", "from=%u type=%d", from, (int)type);
    raft_message_deinit(&message);
}

static void
look_ahead(struct host *host, struct envelope_rafts *ahead, struct prefetch *prefetch)
{
    struct bytes body;
    uint32_t group;
    if (host->group_count > PREFETCH_LEAD && envelope_next_raft(ahead, &group, &body) == 0)
        prefetch_step(prefetch, host_group(host, group));
}

static void
take_raft(struct host *host, uint32_t from, struct bytes data)
{
    struct envelope_rafts items = {0};
    struct bytes body;
    uint32_t group;
    int rc = envelope_open_raft(&items, data);
    if (rc == 0 && memcmp(items.cluster, host->identity.map.cluster, 16) != 0)
        return;
    struct envelope_rafts ahead = items;
    struct prefetch prefetch = {0};
    for (uint32_t i = 0; rc == 0 && i < PREFETCH_LEAD; i++)
        look_ahead(host, &ahead, &prefetch);
    while (rc == 0 && (rc = envelope_next_raft(&items, &group, &body)) == 0) {
        look_ahead(host, &ahead, &prefetch);
        struct replica *replica = host_group(host, group);
        if (replica && replica->raft)
            step_raft(replica, from, data, body);
        else if (!replica)
            host->counters.undecodable_dropped++;
    }
    if (rc != -SKEIN_ENOTFOUND)
        host->counters.undecodable_dropped++;
}

static void
dispatch(struct host *host, uint32_t from, struct bytes data)
{
    switch (data.data[0]) {
    case ENVELOPE_RAFT:
        take_raft(host, from, data);
        return;
    case ENVELOPE_FORWARD:
        forward_on_request(host, from, data);
        return;
    case ENVELOPE_FORWARD_REPLY:
        forward_on_reply(host, from, data);
        return;
    case ENVELOPE_SNAP_CHUNK:
        snapshot_receive_on_chunk(host, from, data);
        return;
    case ENVELOPE_SNAP_ACK:
        snapshot_send_on_ack(host, from, data);
        return;
    case ENVELOPE_BOOTSTRAP:
        membership_on_message(host, from, data);
        return;
    case ENVELOPE_RECOVERED:
        former_on_message(host, from, data);
        return;
    case ENVELOPE_STATUS_MSG:
        status_msg_on_message(host, from, data);
        return;
    case ENVELOPE_PENDING_CHANGE:
        pending_change_on_message(host, from, data);
        return;
    case ENVELOPE_ROSTER:
        hint_on_message(host, from, data);
        return;
    case ENVELOPE_ROSTER_AT:
        keys_on_roster(host, data);
        return;
    case ENVELOPE_READ_REPORT:
        read_report_on_message(host, data);
        return;
    case ENVELOPE_QUARANTINE:
        state_copy_on_message(host, from, data);
        return;
    }
    host->counters.undecodable_dropped++;
}

void
inbox_process(struct host *host)
{
    /* Swap the two arrays, because membership_on_message may suspend, and messages that arrive
     * meanwhile need their own array. */
    struct inbox_message *messages = host->inbox.messages;
    size_t count = host->inbox.count, capacity = host->inbox.capacity;
    uint64_t bytes = host->inbox.bytes;
    skein_assert((host->inbox.spare != NULL) == (host->inbox.spare_capacity > 0));
    host->inbox.messages = host->inbox.spare;
    host->inbox.capacity = host->inbox.spare_capacity;
    host->inbox.count = 0;
    host->inbox.bytes = 0;
    uint64_t now_ns = count ? skein_now_ns() : 0;
    for (size_t i = 0; i < count; i++) {
        struct peer *peer = host_peer(host, messages[i].from);
        if (peer)
            peer->path.heard_ns = now_ns;
        if (host->failure == 0)
            dispatch(host, messages[i].from, messages[i].data);
        bytes -= messages[i].data.count + sizeof *messages;
        bytes_unref(&messages[i].data);
    }
    skein_assert(bytes == 0);
    host->inbox.spare = messages;
    host->inbox.spare_capacity = capacity;
}
