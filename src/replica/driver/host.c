/* SPDX-License-Identifier: Apache-2.0 */
/* Opening and stopping a host and its groups. */
#include "replica/driver/driver.h"
#include "disk/crash_log.h"
#include "replica/driver/host.h"
#include "peer/node.h"
#include "peer/liveness/peer_table.h"
#include "replica/membership/indexes.h"
#include "replica/peer/foreign_cluster.h"
#include "replica/log_timer.h"
#include "replica/peer/loading.h"
#include "replica/reconfig/join_wait.h"
#include "replica/reconfig/reconfig.h"
#include "replica/reconfig/keys.h"
#include "replica/reconfig/members.h"
#include "replica/recovery/recovery.h"
#include "replica/recovery/startup.h"
#include "replica/replica.h"
#include "replica/request/forward.h"
#include "replica/request/request.h"
#include "replica/snapshot/backup.h"
#include "replica/snapshot/checkpoint.h"
#include "replica/snapshot/transfer.h"
#include "replica/snapshot/waste.h"
#include "replica/state/host.h"

#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "skein/fiber.h"
#include "skein/file.h"
#include "skein/shard.h"
#include "disk/explain.h"
#include "disk/wal/wal_group.h"
#include "disk/wal/wal_shared.h"
#include "obs/log.h"
#include "replica/recovery/machine_name.h"
#include "replica/peer/peer.h"
#include "replica/recovery/quorum_rescue.h"
#include "replica/state/replica.h"
#include "skein/dns.h"
#include "skein/error.h"
#include "skein/group.h"

/* The interval at which a stopping host checks its progress. */
#define STOP_POLL_NS UINT64_C(5000000)

#define GROUP_LOG_BYTES_MIN (UINT64_C(256) << 10)

/* Divides a host's budget of @bytes among its Raft groups. A share is not reduced below
 * GROUP_LOG_BYTES_MIN, because less log is not worth a checkpoint file. */
static uint64_t
share_of(uint64_t bytes, uint32_t group_count)
{
    uint64_t share = bytes / group_count;
    uint64_t least = bytes < GROUP_LOG_BYTES_MIN ? bytes : GROUP_LOG_BYTES_MIN;
    return share > least ? share : least;
}

static bool
is_joining(void *owner)
{
    const struct host *host = owner;
    return host->options.join && host->groups[0]->phase != REPLICA_RUNNING;
}

static bool
is_leaderless(void *owner)
{
    return members_lonely(((struct host *)owner)->groups[0], skein_now_ns());
}

struct host *
host_create(const struct replica_options *options)
{
    struct host *host = mem_zalloc(sizeof *host);
    host->magic = REPLICA_MAGIC;
    list_init(&host->busy.ring);
    skein_waitq_init(&host->pause.ended);
    host->options = *options;
    if (!options->progress)
        host->options.progress = host->own_progress = progress_board_open();
    host->link = options->link;
    host->nodes = link_peer_table(options->link);
    host->data_dir = mem_strdup(options->data_dir);
    host->wal_dir = mem_alloc(strlen(options->data_dir) + 5);
    sprintf(host->wal_dir, "%s/wal", options->data_dir);
    host->lock = -1;
    host->forwarding.session = skein_random() | 1;
    host->forwarding.origin.id = host->forwarding.session;
    host->handler = (struct replica_link_handler){.owner = host,
                                                  .on_message = inbox_on_message,
                                                  .on_lost = inbox_on_lost,
                                                  .on_doubt = inbox_on_doubt,
                                                  .on_down = inbox_on_down,
                                                  .on_loading = loading_on_answer,
                                                  .on_refused = members_on_refused,
                                                  .on_key_refused = keys_on_refused,
                                                  .claim = foreign_cluster_claim,
                                                  .on_claim = foreign_cluster_on_unknown_peer,
                                                  .on_other_cluster = foreign_cluster_on_refusal,
                                                  .is_leaderless = is_leaderless,
                                                  .is_joining = is_joining,
                                                  .credential = admission_credential,
                                                  .admit = admission_judge,
                                                  .explain_wait = join_wait_explain,
                                                  .on_wait = join_wait_on_answer,
                                                  .on_ticket_refused = admission_on_ticket_refused};
    skein_scope_init(&host->scope);
    skein_scope_init(&host->wal_scope);
    host->driver = options->driver ? options->driver : replica_driver_open();
    if (!options->driver && peer_table_has_detector(host->nodes))
        host->driver->peer_table = host->nodes;
    /* A new replica must not follow a jump of the clock that the node's others still distrust. */
    host->steady_clock.offset_ms =
        peer_table_remarks(host_table(host), options->node).clock_offset_ms;
    driver_init_host(host);
    skein_waitq_init(&host->requests.idle_wake);
    throttle_init(&host->snapshot_throttle, options->snapshot_bytes_per_second, skein_now_ns());
    list_init(&host->room.pins);
    list_init(&host->checkpoints.due);
    skein_waitq_init(&host->checkpoints.wake);
    list_init(&host->forwarding.long_replies);
    skein_assert(options->peer_count <= REPLICA_NODES_MAX);
    for (uint32_t i = 0; i < options->peer_count; i++) {
        (void)roster_put(&host->configured, peer_at(options, i));
        if (peer_at(options, i)->node != options->node)
            host->peers[host->peer_count++].node = peer_at(options, i)->node;
    }
    keys_init(host);
    host->options.peers = NULL;
    host->options.cluster_name = NULL;
    host->options.data_dir = host->data_dir;
    host->group_count = options->group_count ? options->group_count : 1;
    host->options.group_count = host->group_count;
    host->options.checkpoint_log_bytes = share_of(options->checkpoint_log_bytes, host->group_count);
    host->options.keep_log_bytes = options->keep_log_bytes / host->group_count;
    host->groups = mem_alloc(host->group_count * sizeof(host->groups[0]));
    for (uint32_t i = 0; i < host->group_count; i++)
        host->groups[i] = replica_create(host, i);
    return host;
}

static int
check_options(const struct replica_options *options, uint32_t nodes[REPLICA_NODES_MAX],
              char out_why[512])
{
    size_t name_bytes = strlen(options->cluster_name);
    bool found = false;
    if (name_bytes < 1 || name_bytes > BOOTSTRAP_NAME_BYTES_MAX || options->peer_count < 1 ||
        options->peer_count > REPLICA_NODES_MAX) {
        snprintf(out_why, 512,
                 "a cluster needs a name of 1 to %d bytes, and 1 to %d nodes; this name has %zu "
                 "bytes, and there are %u nodes",
                 BOOTSTRAP_NAME_BYTES_MAX, REPLICA_NODES_MAX, name_bytes, options->peer_count);
        return -SKEIN_EINVALID;
    }
    if (options->group_count > REPLICA_GROUPS_MAX ||
        options->group_count > wal_groups_max(options->segment_bytes)) {
        snprintf(out_why, 512,
                 "%u Raft groups are too many: the limit is %u in general, and %u with log "
                 "segments of %" PRIu64 " bytes",
                 options->group_count, REPLICA_GROUPS_MAX,
                 (unsigned)wal_groups_max(options->segment_bytes), options->segment_bytes);
        return -SKEIN_EINVALID;
    }
    for (uint32_t i = 0; i < options->peer_count; i++) {
        uint32_t at = i, node = peer_at(options, i)->node;
        for (; at > 0 && nodes[at - 1] > node; at--)
            nodes[at] = nodes[at - 1];
        nodes[at] = node;
        found |= node == options->node;
    }
    for (uint32_t i = 0; i < options->peer_count; i++)
        if (nodes[i] == 0 || nodes[i] > UINT16_MAX || (i > 0 && nodes[i - 1] == nodes[i]))
            found = false;
    if (options->election_rank > REPLICA_RANK_MAX) {
        snprintf(out_why, 512, "the election rank must be from 0 to %u", REPLICA_RANK_MAX);
        return -SKEIN_EINVALID;
    }
    if (options->lease_drift_ppm > REPLICA_DRIFT_PPM_MAX ||
        (options->lease_drift_ppm && options->election_ticks < 3)) {
        snprintf(out_why, 512,
                 "leases need a clock drift of at most %u ppm, and at least 3 election ticks",
                 REPLICA_DRIFT_PPM_MAX);
        return -SKEIN_EINVALID;
    }
    if (!found) {
        snprintf(out_why, 512,
                 "node numbers must be unique and from 1 to 65535, and must include this node's "
                 "number (%u)",
                 options->node);
        return -SKEIN_EINVALID;
    }
    return 0;
}

/*
 * Syncs the data directory. An earlier process may have renamed a file and died before syncing.
 * Such a rename is visible now but would be lost in a power failure, so it must be durable before
 * anything relies on it.
 */
static int
sync_names(struct host *host, char out_why[512])
{
    int rc = skein_file_sync_directory(host->data_dir);
    if (rc < 0)
        snprintf(out_why, 512, "%.400s: cannot be synced: %s", host->data_dir,
                 skein_error_text(rc));
    return rc;
}

int
host_lock(struct host *host, char out_why[512])
{
    char path[4200], parent[4100];
    skein_assert(host->lock < 0);
    int rc = skein_file_mkdir(host->data_dir, 0700);
    bool is_new = rc == 0;
    if (is_new || rc == -EEXIST) {
        /*
         * Sync the parent even if the directory existed, because its creator may have died or
         * failed before syncing. If the parent cannot be opened, Skein did not create the directory
         * in it, so the error is ignored.
         */
        snprintf(parent, sizeof parent, "%s/..", host->data_dir);
        rc = skein_file_sync_directory(parent);
        if (!is_new && (rc == -EACCES || rc == -EPERM || rc == -EROFS))
            rc = 0;
    }
    if (rc < 0) {
        snprintf(out_why, 512,
                 "%.300s: cannot be created: %s; give another data directory, or create its parent",
                 host->data_dir, skein_error_text(rc));
        return rc;
    }
    snprintf(path, sizeof path, "%s/LOCK", host->data_dir);
    rc = skein_file_open(path, SKEIN_FILE_RDWR | SKEIN_FILE_CREATE, 0600);
    if (rc < 0)
        return disk_explain(rc, "cannot open", path, out_why);
    host->lock = rc;
    rc = skein_file_lock(host->lock);
    if (rc == 0)
        return sync_names(host, out_why);
    if (rc != -EWOULDBLOCK)
        return disk_explain(rc, "cannot lock", path, out_why);
    snprintf(out_why, 512,
             "%.300s: another process uses this data directory; stop it, or give this node a "
             "directory of its own",
             host->data_dir);
    return -SKEIN_EBUSY;
}

/* Checks that a directory without an identity file has no log, Raft groups, checkpoints or
 * unfinished restore either. */
static int
check_new(struct host *host, char out_why[512])
{
    struct skein_names names = {0};
    int rc = skein_file_list(host->data_dir, &names);
    if (rc < 0) {
        snprintf(out_why, 512, "%.400s: cannot be listed: %s", host->data_dir,
                 skein_error_text(rc));
        return rc;
    }
    bool is_half_restored = false;
    for (size_t i = 0; i < names.count; i++) {
        is_half_restored |= strcmp(names.names[i], BACKUP_WORK_FOLDER) == 0;
        if (is_half_restored || strcmp(names.names[i], "wal") == 0 ||
            strcmp(names.names[i], "groups") == 0 ||
            strncmp(names.names[i], "checkpoint-", 11) == 0)
            rc = -SKEIN_ECORRUPT;
    }
    skein_names_deinit(&names);
    if (is_half_restored)
        snprintf(out_why, 512,
                 "%.300s: a restore into this directory has not finished; if it is no longer "
                 "running, empty the directory and restore again",
                 host->data_dir);
    else if (rc < 0)
        snprintf(out_why, 512,
                 "%.300s: there is a log, but the file \"identity\" is missing; put it back",
                 host->data_dir);
    return rc;
}

static int
load_identity(struct host *host, const char *name, uint32_t node, char out_why[512])
{
    struct identity *identity = &host->identity;
    int rc = identity_read(host->data_dir, identity, out_why);
    if (rc == -ENOENT) {
        out_why[0] = '\0'; /* a missing identity file is normal in a new directory */
        rc = check_new(host, out_why);
        if (rc < 0)
            return rc;
        identity_draw(identity, name, node);
        if (host->options.witness)
            identity_make_witness(identity);
        identity->group_count = host->group_count;
        rc = identity_write(host->data_dir, identity);
        if (rc < 0)
            snprintf(out_why, 512, "%.400s/identity: cannot be written: %s", host->data_dir,
                     skein_error_text(rc));
        return rc;
    }
    struct replica_options wanted = host->options;
    wanted.cluster_name = name;
    return rc < 0 ? rc : identity_check(identity, &wanted, out_why);
}

static int
open_directory(struct host *host, const char *name, const uint32_t *nodes, char out_why[512])
{
    const char *machine = host->options.machine_ops->name;
    bool unnamed = false;
    int rc = machine_name_check(host->data_dir, machine, &unnamed, out_why);
    if (rc == 0)
        rc = rescue_check(host->data_dir, out_why);
    if (rc == 0)
        rc = load_identity(host, name, host->options.node, out_why);
    if (rc == 0)
        rc = foreign_cluster_open(host, out_why);
    if (rc == 0)
        rc = recover_make_directories(host, out_why);
    /* Open the state machines only now that the directory is known to be this node's, because they
     * may keep their state in it. */
    for (uint32_t i = 0; i < host->group_count && rc == 0; i++)
        rc = replica_open_machine(host->groups[i], out_why);
    if (rc < 0)
        return rc;
    if (host->options.crash_log && !host->options.is_partition)
        crash_log_attach(host->options.crash_log, host->data_dir, true);
    bootstrap_init(&host->bootstrap, name, host->options.node, host->identity.incarnation, nodes,
                   host->options.peer_count);
    host->bootstrap.own_edition = edition_known(host);
    host->bootstrap.join_only = host->options.join || host->identity.rejoined;
    if (host->identity.state != BOOTSTRAP_UNINITIALIZED) {
        bootstrap_done(&host->bootstrap, host->identity.state, &host->identity.map);
        former_leave_behind(host);
        rc = recover_start(host, out_why);
    }
    if (rc == 0 && unnamed)
        machine_name_write(host->data_dir, machine);
    return rc;
}

static int
start_fibers(struct host *host, char out_why[512])
{
    host->started_ns = skein_now_ns();
    int rc = driver_attach(host);
    for (uint32_t i = 0; i < REPLICA_CHECKPOINTERS && i < host->group_count && rc == 0; i++)
        rc = skein_spawn_at(SKEIN_PRIORITY_LOW, &host->scope, "checkpoint", checkpoint_run, host,
                            SKEIN_STACK_LARGE);
    for (uint32_t i = 0; i < host->group_count; i++)
        host->groups[i]->checkpoint.begun_ns = skein_now_ns();
    if (host->options.machine_ops->timer && rc == 0)
        rc = skein_spawn(&host->scope, "timer", log_timer_run_machine, host->groups[0],
                         SKEIN_STACK_LARGE);
    void (*accompany)(void *) = host->options.witness ? NULL : host->options.machine_ops->accompany;
    for (uint32_t i = 0; accompany && i < host->group_count && rc == 0; i++)
        rc = skein_spawn(&host->scope, "companion", accompany, host->groups[i], SKEIN_STACK_LARGE);
    if (host->options.machine_ops->persist && host->options.machine_ops->measure && rc == 0)
        rc = skein_spawn(&host->scope, "waste", waste_run, host, SKEIN_STACK_LARGE);
    if (host->options.scrub_period_ns > 0 && rc == 0)
        rc = skein_spawn_at(SKEIN_PRIORITY_LOW, &host->scope, "scrub", scrub_run, host,
                            SKEIN_STACK_LARGE);
    if (rc < 0)
        snprintf(out_why, 512, "cannot start another fiber: %s", skein_error_text(rc));
    return rc;
}

static void
drop_inbox(struct host *host)
{
    for (size_t i = 0; i < host->inbox.count; i++)
        bytes_unref(&host->inbox.messages[i].data);
    mem_free(host->inbox.messages);
    mem_free(host->inbox.spare);
}

/* Stops and frees everything. Each part is stopped before the parts that it depends on. */
void
host_free(struct host *host)
{
    list_remove(&host->busy.ring);
    list_init(&host->busy.ring); /* the driver may use the ring as it finishes its round */
    host_metrics_close(host);
    host->ending = true;
    for (uint32_t i = 0; i < host->group_count; i++)
        skein_wake_all(&host->groups[i]->checkpoint.ended);
    skein_scope_cancel(&host->scope);
    for (uint32_t i = 0; i < host->group_count; i++)
        snapshot_send_end_all(host->groups[i]);
    driver_detach(host);
    skein_scope_join(&host->scope);
    for (uint32_t i = 0; i < host->group_count; i++)
        request_finish_all(host->groups[i], -SKEIN_ECLOSED);
    if (host->link_started)
        forward_flush_replies(host);
    forward_long_expire(host);
    host->nodes = NULL; /* it ends with the link */
    if (host->link)
        host->link->ops->stop(host->link);
    recover_close_log(host);
    while (host->requests.local_count > 0)
        (void)!skein_wait(&host->requests.idle_wake, SKEIN_NEVER);
    for (uint32_t i = 0; i < host->group_count; i++)
        replica_destroy(host->groups[i]);
    keys_deinit(host);
    if (!host->options.driver)
        replica_driver_close(host->driver);
    if (host->lock >= 0)
        skein_close(host->lock);
    drop_inbox(host);
    for (uint32_t i = 0; i < host->peer_count; i++)
        host_peer_deinit(peer_at(host, i));
    wire_writer_deinit(&host->reply);
    progress_board_close(host->own_progress);
    mem_free(host->ahead.list);
    mem_free(host->groups);
    mem_free(host->wal_dir);
    mem_free(host->data_dir);
    host->magic = 0;
    mem_free(host);
}

/* If this host shares a log with other hosts, copies its entries into its own directory, so that
 * the quarantined files include them. Returns false if that fails. */
static bool
own_log(struct host *host)
{
    char why[512];
    if (!host->options.log)
        return true;
    return wal_shared_export(host->options.log, host->wal_dir, why) == 0;
}

static void
explain_listen(const struct replica_options *options, int rc, char out_why[512])
{
    unsigned port = options->link->listen_port;
    bool is_name = rc == -SKEIN_ENOTFOUND || rc == -SKEIN_EAGAIN || rc == -SKEIN_ETIMEDOUT;
    snprintf(out_why, 512, "cannot listen for peers on port %u (node %u): %s%s", port,
             options->node, is_name ? skein_dns_error_text(rc) : skein_error_text(rc),
             rc == -EADDRINUSE
                 ? "; stop the program that uses the port, or give the node another address"
             : rc == -EADDRNOTAVAIL
                 ? "; if peers reach this node through NAT, name a local address in --peer-listen"
                 : "");
}

static bool
path_to(void *host, uint32_t node, struct peer_path *out_path)
{
    return replica_peer_path(((struct host *)host)->groups[0], node, out_path);
}

static int
start_link(struct host *host, char out_why[512])
{
    struct peer_node *self = host->link->node;
    if (self) { /* a partition's link has none */
        self->link_owner = host;
        self->link_path_to = path_to;
        self->cluster_id = host->identity.map.cluster;
    }
    int rc = host->link_started ? 0 : host->link->ops->start(host->link, &host->handler);
    host->link_started = rc == 0;
    if (rc < 0)
        explain_listen(&host->options, rc, out_why);
    return rc;
}

/* Replaces @host with a new host that has loaded nothing. The new host keeps the link and the
 * directory's lock. */
static struct host *
recreate(struct host *host, const struct replica_options *options)
{
    int lock = host->lock;
    host->link = NULL;
    host->lock = -1;
    skein_shield(true);
    host_free(host);
    skein_shield(false);
    host = host_create(options);
    host->lock = lock;
    return host;
}

/* Quarantines the state of @damaged once the other members can do without it, and opens an empty
 * state instead. */
static int
replace_damaged(struct host *host, const struct identity *damaged, const uint32_t *nodes,
                char why[512])
{
    if (!host->options.is_partition) {
        /* This temporary identity serves only to query the peers. It is never stored, and never
         * applies for admission. */
        identity_draw(&host->identity, damaged->name, damaged->node);
        host->identity.let_in_index = damaged->let_in_index;
        bootstrap_init(&host->bootstrap, damaged->name, damaged->node, host->identity.incarnation,
                       nodes, host->options.peer_count);
        int rc = start_link(host, why);
        if (rc < 0)
            return rc;
        if (aside_await_barrier(host, damaged, why) < 0)
            return -SKEIN_ECORRUPT;
    }
    if (!own_log(host) || aside_take(host, damaged, why) < 0)
        return -SKEIN_ECORRUPT;
    return open_directory(host, damaged->name, nodes, why);
}

int
replica_open(struct replica **out_replica, const struct replica_options *options, char out_why[512])
{
    uint32_t nodes[REPLICA_NODES_MAX] = {0};
    out_why[0] = '\0';
    skein_assert(!options->log || (options->driver && options->group_count <= 1));
    int rc = check_options(options, nodes, out_why);
    if (rc < 0) {
        options->link->ops->stop(options->link);
        return rc;
    }
    struct host *host = host_create(options);
    rc = host_lock(host, out_why);
    if (rc == 0) {
        struct loading_notice notice;
        loading_notice_begin(&notice, host);
        rc = open_directory(host, options->cluster_name, nodes, out_why);
        loading_notice_end(&notice);
    }
    if (rc == -SKEIN_ECORRUPT && aside_check(host, out_why) == 0) {
        const struct identity damaged = host->identity;
        host = recreate(host, options);
        rc = replace_damaged(host, &damaged, nodes, out_why);
    }
    if (rc == 0)
        rc = start_link(host, out_why);
    if (rc == 0) {
        hint_tick(host, skein_now_ns());
        members_sync_peers(host);
        rc = start_fibers(host, out_why);
    }
    if (rc < 0) {
        if (out_why[0] == '\0')
            snprintf(out_why, 512, "%s", skein_error_text(rc));
        skein_shield(true);
        host_free(host);
        skein_shield(false);
        return rc;
    }
    /* Register the metrics last, because an exporter may read them at any time, and opening the
     * Raft groups suspends. */
    if (!options->no_metrics)
        host_metrics_open(host);
    *out_replica = host->groups[0];
    return 0;
}

static uint32_t
led_count(const struct host *host)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < host->group_count; i++)
        count += replica_is_leader(host->groups[i]);
    return count;
}

/* Returns the time one election timeout from now, or @deadline_ns if that is earlier. */
static uint64_t
election_deadline(const struct host *host, uint64_t deadline_ns)
{
    uint64_t limit_ns = skein_deadline_in(host->options.tick_ns * host->options.election_ticks);
    return deadline_ns < limit_ns ? deadline_ns : limit_ns;
}

/* Transfers the leadership of all Raft groups that this node leads, and waits for the transfers.
 * Returns whether any transfer began. */
static bool
hand_leadership_over(struct host *host, uint64_t deadline_ns)
{
    uint32_t begun = 0;
    for (uint32_t i = 0; i < host->group_count; i++)
        if (replica_is_leader(host->groups[i]) &&
            raft_transfer(host->groups[i]->raft, RAFT_NONE) == 0) {
            replica_signal(host->groups[i]);
            begun++;
        }
    if (begun == 0)
        return false;
    uint32_t stay = led_count(host) - begun;
    uint64_t until_ns = election_deadline(host, deadline_ns);
    while (led_count(host) > stay && skein_now_ns() < until_ns)
        (void)!skein_sleep(skein_deadline_in(STOP_POLL_NS));
    return true;
}

static bool
has_remotes(const struct host *host)
{
    for (uint32_t i = 0; i < host->group_count; i++)
        if (!list_is_empty(&host->groups[i]->remotes))
            return true;
    return false;
}

/*
 * Keeps answering the requests that other nodes forwarded while this node led, and those that it
 * passes on as a detour (detour.h). Their entries are in the next leader's log, but without an
 * answer their clients would time out with an unknown outcome. Further requests come from nodes
 * that have not heard of the transfer, and are refused with "not the leader". After one tick
 * without any such request, all answers have been sent and no node is still forwarding.
 */
static void
answer_remotes(struct host *host, uint64_t deadline_ns)
{
    uint64_t until_ns = election_deadline(host, deadline_ns);
    uint64_t quiet_ns = 0;
    while (quiet_ns < host->options.tick_ns && skein_now_ns() < until_ns) {
        (void)!skein_sleep(skein_deadline_in(STOP_POLL_NS));
        quiet_ns = has_remotes(host) ? 0 : quiet_ns + STOP_POLL_NS;
    }
}

/*
 * Writes a checkpoint at shutdown, so that the next version of a user's state machine has little to
 * replay. It uses only half of the remaining time, because abandoning a checkpoint takes time too.
 */
static void
save_at_stop(struct replica *replica, uint64_t deadline_ns)
{
    const struct replica_upgrade_ops *upgrade = replica->host->options.machine_ops->upgrade;
    struct replica_checkpoint *checkpoint = &replica->checkpoint;
    uint64_t now_ns = skein_now_ns(), index = replica->applied_index;
    if (!upgrade || !replica->raft || now_ns >= deadline_ns ||
        !upgrade->saves_at_stop(replica->machine))
        return;
    uint64_t budget_ns = (deadline_ns - now_ns) / 2;
    if (upgrade->capture_ms(replica->machine) > budget_ns / 1000000)
        return;
    while (checkpoint->index < index && checkpoint->persisted_index < index &&
           checkpoint->failure == 0 && replica_machine_is_whole(replica)) {
        if (!checkpoint->busy) {
            checkpoint->persist_wanted |= persist_is_machines(replica);
            checkpoint->wanted |= !persist_is_machines(replica);
            checkpoint_signal(replica);
        }
        if (skein_wait(&checkpoint->ended, now_ns + budget_ns) < 0)
            return;
    }
}

void
replica_stop(struct replica *replica, uint64_t deadline_ns)
{
    struct host *host = replica->host;
    skein_assert(host->magic == REPLICA_MAGIC);
    skein_shield(true);
    host->stopping = true;
    int rc = 0;
    while (host->requests.local_count > 0 && host->failure == 0 && rc == 0)
        rc = skein_wait(&host->requests.idle_wake, deadline_ns);
    if (host->failure == 0 && (hand_leadership_over(host, deadline_ns) || has_remotes(host)))
        answer_remotes(host, deadline_ns);
    if (host->failure == 0)
        save_at_stop(replica, deadline_ns);
    host_free(host);
    skein_shield(false);
}
