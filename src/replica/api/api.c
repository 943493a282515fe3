/* SPDX-License-Identifier: Apache-2.0 */
/* Implements include/skein/replica.h on top of the internal replica. It fills in default options,
 * opens a link and submits requests. */
#include "skein/replica.h"

#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "base/options.h"
#include "base/units.h"
#include "base/usage.h"
#include "core/backend.h"
#include "core/failure.h"
#include "core/process/headroom.h"
#include "disk/account.h"
#include "net/addr.h"
#include "replica/api/api.h"

#include "peer/call.h"
#include "replica/replica.h"
#include "replica/snapshot/backup.h"
#include "replica/keys/join.h"
#include "replica/control.h"
#include "replica/submit.h"
#include "peer/transport/link_tcp.h"
#include "replica/membership/peers.h"
#include "replica/options.h"
#include "replica/recovery/quorum_rescue.h"
#include "replica/state/replica.h"
#include "replica/membership/relays.h"
#include "skein/call.h"
#include "skein/fiber.h"

/* Rejects a handle that comes from skein_node_replica. Its node adds a prefix to each command and
 * stops the replica itself, so the user must not bypass the node. */
#define REQUIRE_NOT_LENT(replica)  \
    USAGE_REQUIRE(                 \
        !(replica)->node->is_lent, \
        "the handle comes from skein_node_replica; use the calls of skein/node.h instead")

static int
check(const struct skein_replica_options *options, const struct replica_peers *peers,
      char out_why[SKEIN_WHY_BYTES_MAX])
{
    size_t name_bytes = options->cluster_name ? strlen(options->cluster_name) : 0;
    const char *what = NULL;
    bool listed = false;
    for (uint32_t i = 0; i < peers->count; i++)
        listed |= peers->list[i].node == options->node;
    if (name_bytes == 0 || name_bytes > 64)
        what = "the cluster's name must have 1 to 64 bytes";
    else if (!listed)
        what = "this node's number is not among the peers";
    else if (!options->data_dir || !options->data_dir[0])
        what = "there is no data directory";
    else if (options->tick_ns &&
             (options->tick_ns < MS_NS || options->tick_ns > REPLICA_TICK_MS_MAX * MS_NS))
        what = "a tick must last 1 ms to 1 minute";
    else if (options->command_bytes_max > REPLICA_COMMAND_BYTES_MAX)
        what = "commands may have at most 63 MiB";
    else if (options->election_ticks == 1 || options->election_ticks > REPLICA_ELECTION_TICKS_MAX)
        what = "an election needs 2 to 1000 ticks";
    else if (options->segment_bytes % 4096 != 0 ||
             options->segment_bytes > REPLICA_SEGMENT_BYTES_MAX ||
             (options->segment_bytes && options->segment_bytes < REPLICA_SEGMENT_BYTES_MIN))
        what = "a segment must have 64 KiB to 1 GiB, in multiples of 4 KiB";
    else if (!options->key && (options->previous_key || options->peer_transport ||
                               options->migrate_to_keys || options->ticket))
        what = "previous_key, peer_transport, migrate_to_keys and ticket need a key";
    else if ((unsigned)options->peer_transport > SKEIN_PEER_TLS)
        what = "there is no such peer_transport";
    else if (!options->ticket && replica_find_relay_user(peers->list, peers->count))
        what = "a peer without an address needs --relay, which a node of skein/node.h takes";
    if (!what)
        return options->ticket
                   ? 0
                   : replica_peers_check_keys(peers, options->node, options->key != NULL,
                                              options->migrate_to_keys, out_why);
    snprintf(out_why, SKEIN_WHY_BYTES_MAX, "%s", what);
    return -SKEIN_EINVALID;
}

/* Simulated machines have no loopback in common, and no stranger on their network. */
static bool
allows_plaintext(const struct skein_replica_options *options)
{
    return options->allow_plaintext || skein_shard_backend()->ops->virtual_time;
}

int
api_check_plaintext(const struct skein_replica_options *options, const struct replica_peers *peers,
                    char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct replica_peer listen = {0};
    char reason[128], text[NET_ADDR_TEXT_BYTES];
    if (allows_plaintext(options) || (options->key && !options->migrate_to_keys))
        return 0;
    const struct skein_addr *addr = replica_peers_beyond_loopback(peers->list, peers->count);
    if (!addr && options->peer_listen &&
        replica_place_parse(options->peer_listen, &listen, reason) == 0)
        addr = replica_peers_beyond_loopback(&listen, 1);
    if (!addr)
        return 0;
    snprintf(out_why, SKEIN_WHY_BYTES_MAX,
             "%s is not loopback, and nothing is encrypted or authenticated; give the nodes keys, "
             "or on a network that you trust set allow_plaintext (--allow-plaintext)",
             net_addr_format(addr, text));
    return -SKEIN_EINVALID;
}

static int
prepare(struct skein_replica *replica, const struct skein_replica_options *options,
        const struct replica_peers *peers, const struct replica_relays *relays,
        struct replica_options *out_options, char out_why[SKEIN_WHY_BYTES_MAX])
{
    int rc = check(options, peers, out_why);
    if (rc < 0 || (rc = api_check_plaintext(options, peers, out_why)) < 0)
        return rc;
    struct link_tcp_options link = {.cluster_name = options->cluster_name,
                                    .node = options->node,
                                    .peers = peers->list,
                                    .peer_count = peers->count,
                                    .queue_bytes_max = UINT64_C(64) << 20,
                                    .key = options->key,
                                    .previous_key = options->previous_key,
                                    .migrating = options->migrate_to_keys,
                                    .over_tcp = options->peer_transport == SKEIN_PEER_TLS};
    struct replica_options inner = {.cluster_name = options->cluster_name,
                                    .node = options->node,
                                    .peers = peers->list,
                                    .peer_count = peers->count,
                                    .data_dir = options->data_dir,
                                    .group_count = options->group_count,
                                    .quiesce_ticks = options->quiesce_ticks,
                                    .machine_ops = &replica->adapter.ops,
                                    .machine_config = &replica->adapter,
                                    .election_rank = options->election_rank,
                                    .join = options->join,
                                    .refuse_damaged = options->refuse_damaged,
                                    .scrub_period_ns = UINT64_C(86400000000000)}; /* a day */
    replica_options_tune(&inner, options);
    struct replica_peer listen = {0};
    char reason[128];
    if (options->peer_listen && replica_place_parse(options->peer_listen, &listen, reason) < 0) {
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "peer_listen: %s", reason);
        return -SKEIN_EINVALID;
    }
    link.listen = options->peer_listen ? &listen.addr : NULL;
    link.listen_host = listen.host;
    link.loopback_only = !allows_plaintext(options);
    link.relays = relays;
    link.data_dir = options->data_dir;
    link.tick_ns = inner.tick_ns;
    link.election_ns = inner.tick_ns * inner.election_ticks;
    if (relays && relays->count > 0 && link.over_tcp) {
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "the ticket's relays need peer_transport QUIC");
        return -SKEIN_EINVALID;
    }
    rc = link_tcp_open(&inner.link, &link);
    if (rc < 0) {
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "the list of peers cannot be used");
        return rc;
    }
    replica_options_fit(&inner, headroom_limits().limit_bytes);
    replica->data_dir = mem_strdup(options->data_dir);
    replica->account = inner.account = account_open(replica->data_dir, inner.segment_bytes);
    *out_options = inner;
    return 0;
}

int
api_start_account(struct skein_replica *replica, char out_why[SKEIN_WHY_BYTES_MAX])
{
    int rc = account_start(replica->account);
    if (rc < 0)
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "cannot start another fiber: %s",
                 skein_error_text(rc));
    return rc;
}

void
api_close_account(struct skein_replica *replica)
{
    account_close(replica->account);
    mem_free(replica->data_dir);
}

int
api_prepare(struct skein_replica *replica, const struct skein_replica_options *options,
            const struct replica_peers *peers, struct replica_options *out_options,
            char out_why[SKEIN_WHY_BYTES_MAX])
{
    return prepare(replica, options, peers, NULL, out_options, out_why);
}

void
api_attach(struct skein_replica *replica)
{
    uint32_t count = replica_group_count(replica->replica);
    replica->groups = count > 1 ? mem_zalloc((count - 1) * sizeof *replica) : NULL;
    for (uint32_t i = 1; i < count; i++) {
        replica->groups[i - 1] =
            (struct skein_replica){.replica = replica_group(replica->replica, i), .node = replica};
        OBJECT_OPEN(&replica->groups[i - 1]);
    }
    OBJECT_OPEN(replica);
    replica->node = replica;
    replica->group_count = count;
    replica->shard = skein_shard_current();
    replica->shard_index = skein_shard_index();
}

static int
open_checked(struct skein_replica **out_replica, const struct adapter *adapter,
             const struct skein_replica_options *options, const struct replica_peers *peers,
             struct bytes ticket, const struct replica_relays *relays,
             char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct skein_replica *replica = mem_zalloc(sizeof *replica);
    struct replica_options inner;
    replica->adapter = *adapter;
    int rc = prepare(replica, options, peers, relays, &inner, out_why);
    inner.ticket = ticket;
    if (rc == 0)
        rc = replica_open(&replica->replica, &inner, out_why);
    if (rc < 0) {
        api_close_account(replica);
        mem_free(replica);
        return rc;
    }
    api_attach(replica);
    owner_hold_acquire(&replica->hold, "skein_replica_close");
    const struct shortage_options shortage = {.adapter = &replica->adapter,
                                              .account = replica->account,
                                              .root = replica->replica,
                                              .frees = options->frees};
    replica->shortage = mem_zalloc(sizeof *replica->shortage);
    if ((rc = api_start_account(replica, out_why)) < 0 ||
        (rc = shortage_start(replica->shortage, &shortage, out_why)) < 0) {
        skein_replica_close(replica, 0);
        return rc;
    }
    *out_replica = replica;
    return 0;
}

static int
open_invited(struct skein_replica **out_replica, const struct adapter *adapter,
             const struct skein_replica_options *given, struct replica_peers *peers,
             char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct skein_replica_options options = *given;
    struct ticket *ticket = mem_alloc(sizeof *ticket);
    struct bytes data = {0};
    int rc = -SKEIN_EINVALID;
    if (ticket_parse(given->ticket, strlen(given->ticket), ticket, &data, out_why) == 0)
        rc = join_peers(ticket, peers, out_why);
    if (rc == 0) {
        options.cluster_name = ticket->name;
        options.node = ticket->invited.node;
        options.group_count = ticket->group_count;
        options.join = true;
        if (!options.tick_ns && !options.election_ticks) {
            options.tick_ns = ticket->tick_ns;
            options.election_ticks = ticket->election_ticks;
        }
        if (options.peer_transport == SKEIN_PEER_DEFAULT && ticket->over_tcp)
            options.peer_transport = SKEIN_PEER_TLS;
        rc = open_checked(out_replica, adapter, &options, peers, data, &ticket->relays, out_why);
    }
    bytes_unref(&data);
    mem_free(ticket);
    return rc;
}

static int
open_loaded(struct skein_replica **out_replica, const struct adapter *adapter,
            const struct skein_replica_options *options, char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct replica_peers peers = {.count = 0};
    char reason[256] = "";
    if (options->ticket)
        return open_invited(out_replica, adapter, options, &peers, out_why);
    if (!options->peers || !options->node) {
        snprintf(out_why, SKEIN_WHY_BYTES_MAX,
                 "give this node's number (--node) and the peers (--peers), or a ticket");
        return -SKEIN_EINVALID;
    }
    int rc = replica_peers_parse(options->peers, &peers, reason);
    if (rc < 0) {
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "the peers are not %s", reason);
        return rc;
    }
    return open_checked(out_replica, adapter, options, &peers, (struct bytes){0}, NULL, out_why);
}

static int
adapt(struct adapter *adapter, const struct skein_machine_ops *ops,
      const struct skein_machine_extras *extras, void *config, char out_why[SKEIN_WHY_BYTES_MAX])
{
    const char *why = adapter_objection(ops, extras);
    if (!why && extras && extras->outbox_edition)
        why = "only a node of skein/node.h delivers messages; leave outbox_edition 0 here";
    if (why) {
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "%s", why);
        return -SKEIN_EINVALID;
    }
    adapter_init(adapter, ops, extras, config);
    adapter_choose_storage(adapter);
    return 0;
}

int
skein_replica_open(struct skein_replica **out_replica, const struct skein_replica_options *options,
                   char out_why[SKEIN_WHY_BYTES_MAX])
{
    OPTIONS_CHECK(replica_options, options, out_why);
    return skein_replica_open_with(out_replica, options, NULL, out_why);
}

int
skein_replica_open_with(struct skein_replica **out_replica,
                        const struct skein_replica_options *options,
                        const struct skein_machine_extras *extras,
                        char out_why[SKEIN_WHY_BYTES_MAX])
{
    OPTIONS_CHECK(replica_options, options, out_why);
    struct skein_replica_options loaded = *options;
    struct api_files files;
    struct adapter adapter;
    int rc = api_files_load(&files, &loaded, out_why);
    if (rc == 0)
        rc = adapt(&adapter, options->machine, extras, options->machine_config, out_why);
    if (rc == 0)
        rc = open_loaded(out_replica, &adapter, &loaded, out_why);
    api_files_deinit(&files);
    return rc;
}

struct replica *
api_replica(const struct skein_replica *replica)
{
    OWNER_CHECK(replica->node->shard);
    return replica->replica;
}

struct skein_replica *
skein_replica_group(struct skein_replica *replica, uint32_t group)
{
    OBJECT_CHECK(replica);
    struct skein_replica *node = replica->node;
    if (group >= node->group_count)
        return NULL;
    return group == 0 ? replica : &node->groups[group - 1];
}

static ssize_t
give_reply(struct bytes *answer, void *reply, size_t capacity)
{
    size_t count = answer->count;
    if (count > 0 && capacity > 0)
        memcpy(reply, answer->data, count < capacity ? count : capacity);
    bytes_unref(answer);
    return (ssize_t)count;
}

int
api_note_outage(int rc)
{
    bool is_outage = rc == -SKEIN_ENOLEADER || rc == -SKEIN_ENOTLEADER || rc == -SKEIN_ESTALE ||
                     rc == -SKEIN_ETIMEDOUT || rc == -SKEIN_EUNKNOWN || rc == -SKEIN_EBUSY ||
                     rc == -SKEIN_ECLOSED || rc == -SKEIN_ELATCHED || rc == -SKEIN_EREMOVED;
    return is_outage ? failure_record(rc, 0, "%s", skein_error_text(rc)) : rc;
}

static int
admit(struct skein_replica *replica, const void *command, size_t count)
{
    struct skein_replica *node = replica->node;
    return shortage_admit(node->shortage, &node->unmeasured_bytes, replica->replica,
                          bytes_borrow(command, count));
}

static ssize_t
submit(struct skein_replica *replica, enum replica_kind kind, const void *command, size_t count,
       void *reply, size_t capacity, uint64_t deadline_ns)
{
    int rc = kind == REPLICA_WRITE ? admit(replica, command, count) : 0;
    if (rc < 0)
        return rc;
    struct bytes data = bytes_copy(command, count);
    struct bytes answer = {0};
    rc = replica_submit(replica->replica, kind, data, deadline_ns, &answer);
    bytes_unref(&data);
    if (rc == 0 && kind == REPLICA_WRITE)
        rc = adapter_take_reply(&replica->node->adapter, &answer);
    return rc < 0 ? api_note_outage(rc) : give_reply(&answer, reply, capacity);
}

_Static_assert((int)SKEIN_READ_STALE == (int)REPLICA_STALE &&
                   (int)SKEIN_READ_LEASE == (int)REPLICA_LEASE &&
                   (int)SKEIN_READ_FOLLOWER == (int)REPLICA_FOLLOWER,
               "the levels have the same numbers");

ssize_t
skein_replica_read_at(struct skein_replica *replica, enum skein_read_level level, uint64_t stale_ns,
                      const void *command, size_t count, void *reply, size_t capacity,
                      uint64_t deadline_ns)
{
    OBJECT_CHECK(replica);
    REQUIRE_NOT_LENT(replica);
    if (api_is_remote(replica))
        return api_remote(&(struct api_call){.function = API_READ_AT,
                                             .replica = replica,
                                             .kind = level,
                                             .number = stale_ns,
                                             .data = command,
                                             .count = count,
                                             .out = reply,
                                             .capacity = capacity,
                                             .deadline_ns = deadline_ns});
    struct bytes data = bytes_copy(command, count), answer = {0};
    int rc = -SKEIN_EINVALID;
    if (replica_level_name((enum replica_level)level))
        rc = replica_read(replica->replica, (enum replica_level)level, stale_ns, data, deadline_ns,
                          &answer);
    bytes_unref(&data);
    if (rc == -SKEIN_EREFUSED)
        failure_of(rc, 0, "a read at a level that the replica does not offer");
    return rc < 0 ? api_note_outage(rc) : give_reply(&answer, reply, capacity);
}

int
skein_session_open(struct skein_replica *replica, uint64_t ttl_ms, uint64_t *out_session,
                   uint64_t deadline_ns)
{
    OBJECT_CHECK(replica);
    if (api_is_remote(replica))
        return (int)api_remote(&(struct api_call){.function = API_SESSION_OPEN,
                                                  .replica = replica,
                                                  .number = ttl_ms,
                                                  .out = out_session,
                                                  .deadline_ns = deadline_ns});
    return replica_session_open(replica->replica, ttl_ms, deadline_ns, out_session);
}

int
skein_session_close(struct skein_replica *replica, uint64_t session, uint64_t deadline_ns)
{
    OBJECT_CHECK(replica);
    if (api_is_remote(replica))
        return (int)api_remote(&(struct api_call){.function = API_SESSION_CLOSE,
                                                  .replica = replica,
                                                  .number = session,
                                                  .deadline_ns = deadline_ns});
    return replica_session_close(replica->replica, session, deadline_ns);
}

ssize_t
skein_session_write(struct skein_replica *replica, uint64_t session, uint64_t sequence,
                    const void *command, size_t count, void *reply, size_t capacity,
                    uint64_t deadline_ns)
{
    OBJECT_CHECK(replica);
    REQUIRE_NOT_LENT(replica);
    if (api_is_remote(replica))
        return api_remote(&(struct api_call){.function = API_SESSION_WRITE,
                                             .replica = replica,
                                             .number = session,
                                             .sequence = sequence,
                                             .data = command,
                                             .count = count,
                                             .out = reply,
                                             .capacity = capacity,
                                             .deadline_ns = deadline_ns});
    struct bytes answer = {0};
    int rc = admit(replica, command, count);
    if (rc == 0)
        rc = replica_submit_once(replica->replica, session, sequence, bytes_borrow(command, count),
                                 deadline_ns, &answer);
    if (rc == 0)
        rc = adapter_take_reply(&replica->node->adapter, &answer);
    return rc < 0 ? api_note_outage(rc) : give_reply(&answer, reply, capacity);
}

ssize_t
skein_replica_write(struct skein_replica *replica, const void *command, size_t count, void *reply,
                    size_t capacity, uint64_t deadline_ns)
{
    OBJECT_CHECK(replica);
    REQUIRE_NOT_LENT(replica);
    if (api_is_remote(replica))
        return api_remote(&(struct api_call){.function = API_WRITE,
                                             .replica = replica,
                                             .data = command,
                                             .count = count,
                                             .out = reply,
                                             .capacity = capacity,
                                             .deadline_ns = deadline_ns});
    return submit(replica, REPLICA_WRITE, command, count, reply, capacity, deadline_ns);
}

ssize_t
skein_replica_propose(struct skein_replica *replica, const struct skein_proposal_metadata *metadata,
                      const void *command, size_t count, void *reply, size_t capacity,
                      uint64_t deadline_ns)
{
    OBJECT_CHECK(replica);
    REQUIRE_NOT_LENT(replica);
    if (api_is_remote(replica))
        return api_remote(&(struct api_call){.function = API_PROPOSE,
                                             .replica = replica,
                                             .metadata = metadata,
                                             .data = command,
                                             .count = count,
                                             .out = reply,
                                             .capacity = capacity,
                                             .deadline_ns = deadline_ns});
    int rc = admit(replica, command, count);
    if (rc < 0)
        return rc;
    struct bytes data = bytes_copy(command, count), answer = {0};
    rc = control_write(replica->replica, metadata, data, deadline_ns, &answer);
    bytes_unref(&data);
    if (rc == -SKEIN_EFORMAT)
        failure_record(rc, 0, "a member runs a version without metadata for proposals");
    if (rc == 0)
        rc = adapter_take_reply(&replica->node->adapter, &answer);
    return rc < 0 ? api_note_outage(rc) : give_reply(&answer, reply, capacity);
}

ssize_t
skein_replica_read(struct skein_replica *replica, const void *command, size_t count, void *reply,
                   size_t capacity, uint64_t deadline_ns)
{
    OBJECT_CHECK(replica);
    REQUIRE_NOT_LENT(replica);
    if (api_is_remote(replica))
        return api_remote(&(struct api_call){.function = API_READ,
                                             .replica = replica,
                                             .data = command,
                                             .count = count,
                                             .out = reply,
                                             .capacity = capacity,
                                             .deadline_ns = deadline_ns});
    return submit(replica, REPLICA_READ, command, count, reply, capacity, deadline_ns);
}

void
skein_replica_status(struct skein_replica *replica, struct skein_replica_status *out_status)
{
    OBJECT_CHECK(replica);
    if (api_is_remote(replica)) {
        /* This default is the result if the replica has stopped. */
        *out_status = (struct skein_replica_status){.phase = "failed"};
        (void)api_remote(
            &(struct api_call){.function = API_STATUS, .replica = replica, .out = out_status});
        return;
    }
    struct replica_status *inner = mem_zalloc(sizeof *inner);
    replica_status(replica->replica, inner);
    *out_status = (struct skein_replica_status){.phase = replica_phase_name(inner->phase),
                                                .leads = replica_leads(replica->replica),
                                                .leader_node = inner->leader_node,
                                                .term = inner->raft.hard_state.term,
                                                .commit_index = inner->raft.hard_state.commit,
                                                .applied_index = inner->raft.applied,
                                                .last_index = inner->raft.last_index,
                                                .checkpoint_index = inner->checkpoint_index,
                                                .log_time_ms = inner->log_time_ms,
                                                .repairing = inner->repairing};
    mem_free(inner);
}

uint32_t
skein_replica_edition(struct skein_replica *replica)
{
    OBJECT_CHECK(replica);
    if (api_is_remote(replica)) {
        int64_t rc = api_remote(&(struct api_call){.function = API_EDITION, .replica = replica});
        return rc < 0 ? 1 : (uint32_t)rc;
    }
    return replica_edition(replica->replica).machine;
}

int
skein_replica_failure(struct skein_replica *replica, char out_why[SKEIN_WHY_BYTES_MAX])
{
    OBJECT_CHECK(replica);
    if (api_is_remote(replica))
        return (int)api_remote(
            &(struct api_call){.function = API_FAILURE, .replica = replica, .out_why = out_why});
    return replica_failure(replica->replica, out_why);
}

int
skein_replica_backup(struct skein_replica *replica, const char *path, uint64_t deadline_ns,
                     char out_why[SKEIN_WHY_BYTES_MAX])
{
    OBJECT_CHECK(replica);
    if (api_is_remote(replica))
        return (int)api_remote(&(struct api_call){.function = API_BACKUP,
                                                  .replica = replica,
                                                  .data = path,
                                                  .out_why = out_why,
                                                  .deadline_ns = deadline_ns});
    return replica_backup_save(replica->replica, path, deadline_ns, out_why);
}

int
skein_replica_recover(const char *data_dir, const struct skein_machine_ops *machine,
                      void *machine_config, char out_why[SKEIN_WHY_BYTES_MAX])
{
    return skein_replica_recover_with(data_dir, machine, machine_config, NULL, out_why);
}

int
skein_replica_recover_with(const char *data_dir, const struct skein_machine_ops *machine,
                           void *machine_config, const struct skein_machine_extras *extras,
                           char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct adapter adapter;
    if (adapt(&adapter, machine, extras, machine_config, out_why) < 0)
        return -SKEIN_EINVALID;
    const struct rescue_options options = {.data_dir = data_dir,
                                           .machine_ops = &adapter.ops,
                                           .machine_config = &adapter,
                                           .confirmed = true};
    struct rescue_report report = {.group_count = 0};
    int rc = rescue_run(&options, &report, out_why);
    if (rc == 0)
        rescue_log_lost_writes(&report);
    rescue_report_deinit(&report);
    return rc;
}

void
skein_replica_close(struct skein_replica *replica, uint64_t deadline_ns)
{
    OBJECT_CHECK_OR_NULL(replica);
    if (!replica)
        return;
    REQUIRE_NOT_LENT(replica);
    if (api_is_remote(replica)) {
        (void)api_remote(&(struct api_call){
            .function = API_STOP, .replica = replica, .deadline_ns = deadline_ns});
        return;
    }
    USAGE_REQUIRE(!peer_is_serving(replica->replica->host->link->node, PEER_NEWS),
                  "the replica's management API is still open; call skein_admin_close first");
    replica->stopping = true;
    shortage_stop(replica->shortage);
    replica_stop(replica->replica, deadline_ns);
    skein_shield(true);
    while (atomic_load(&replica->remote_count) > 0)
        skein_sleep(skein_deadline_in(MS_NS));
    skein_shield(false);
    api_close_account(replica);
    mem_free(replica->shortage);
    owner_hold_release(&replica->hold);
    mem_free(replica->groups);
    OBJECT_CLOSE(replica);
    mem_free(replica);
}
