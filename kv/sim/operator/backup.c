/* SPDX-License-Identifier: Apache-2.0 */
/* Backups, as `skein snapshot save` fetches them and `skein snapshot restore` uses them. */
#include <stdio.h>
#include <string.h>

#include "disk/explain.h"
#include "kv/rdb/import.h"
#include "replica/membership/cluster_id.h"
#include "peer/transport/link_tcp.h"
#include "replica/snapshot/backup.h"
#include "replica/txn/participant.h"
#include "kv/sim/operator/operator.h"
#include "kv/sim/transactions/transactions.h"
#include "skein/file.h"

#define PIECE_NS (5 * SECOND_NS)
#define BACKUP_PATH "/backup"
#define RESTORED_DIR "/restored"
#define RESTORED_NAME "restored"

/* Fetches a backup into @file. The backup normally comes in pieces, followed by OK. Sometimes it is
 * requested as an older tool does, and may then come as one string. */
static bool
fetch(const struct sim_plan *plan, struct kv_client *client, struct wire_writer *file)
{
    bool in_pieces = false, complete = false, goes_on = true;
    /* A large run never uses the old form, which needs disk space for a whole file. */
    bool client_is_old = skein_random() % 4 == 0 && !plan->large;
    operator_send(client, client_is_old ? "SKEIN SNAPSHOT" : "SKEIN SNAPSHOT PIECES");
    while (goes_on) {
        struct kv_reply reply = {0};
        if (kv_client_receive(client, &reply, skein_deadline_in(sim_stretch_ns(plan, PIECE_NS))) <
            0)
            return false;
        bool announces = operator_begins(reply.text, BACKUP_ANNOUNCEMENT);
        if (reply.type == KV_REPLY_BULK && reply.text.count > 0)
            wire_put_raw(file, reply.text.data, reply.text.count);
        in_pieces |= reply.type == KV_REPLY_SIMPLE && announces;
        goes_on =
            reply.type == KV_REPLY_BULK ? in_pieces : reply.type == KV_REPLY_SIMPLE && announces;
        complete = reply.type != KV_REPLY_ERROR;
        kv_reply_deinit(&reply);
    }
    return complete;
}

bool
operator_fetch_backup(struct sim_operator *admin, struct wire_writer *file)
{
    struct kv_client *client = operator_connect(admin, 0);
    bool saved = client && fetch(&admin->cluster->plan, client, file);
    if (client)
        kv_client_close(client);
    return saved;
}

static int
import(const struct backup_restore *target, const struct wire_writer *file, char why[512])
{
    struct kv_import import;
    uint64_t now_ms = skein_wall_ns() / MS_NS;
    int rc = kv_import_open(&import, file->data, file->count, 1, now_ms, why);
    uint8_t original[CLUSTER_ID_BYTES];
    bool has_original = kv_import_cluster_id(file->data, file->count, original);
    const struct backup_state state = {.ops = &kv_machine_ops,
                                       .machines = import.machines,
                                       .group_count = 1,
                                       .edition = rc == 0 ? kv_import_edition(&import) : 0,
                                       .time_ms = now_ms,
                                       .registry = import.registry,
                                       .original = has_original ? original : NULL};
    if (rc == 0)
        rc = backup_create(target, &state, why);
    kv_import_close(&import);
    return rc;
}

int
operator_restore(const struct backup_restore *target, const struct wire_writer *file,
                 uint32_t *out_group_count, char why[512])
{
    struct checkpoint_info info;
    *out_group_count = 1;
    if (kv_import_is_backup(file->data, file->count))
        return import(target, file, why);
    int handle =
        skein_file_open(target->path, SKEIN_FILE_RDWR | SKEIN_FILE_CREATE | SKEIN_FILE_TRUNC, 0600);
    if (handle < 0)
        return disk_explain(handle, "cannot create", target->path, why);
    int rc = skein_file_pwrite(handle, file->data, file->count, 0, 0);
    skein_close(handle);
    if (rc == 0)
        rc = backup_check_unpartitioned(target->path, why);
    return rc < 0 ? rc : backup_restore(target, &info, out_group_count, why);
}

/* Starts the restored node on the operator's machine, and reads the ledger and the banks from it.
 */
static int
read_restored(struct sim_operator *admin, uint32_t group_count, const struct sim_bank *banks,
              uint64_t out_values[ORACLE_LEDGER_KEYS], char why[512])
{
    const struct replica_peer self = {.node = 1,
                                      .addr = sim_host_addr(admin->host->number, SIM_PEER_PORT)};
    const struct link_tcp_options link = {RESTORED_NAME, 1, &self, 1, 1u << 20};
    struct kv_node_options options;
    struct kv_node *node;
    kv_node_options_init(&options);
    options.replica.cluster_name = RESTORED_NAME;
    options.replica.node = 1;
    options.replica.peers = &self;
    options.replica.peer_count = 1;
    options.replica.data_dir = RESTORED_DIR;
    options.replica.group_count = group_count;
    options.replica.segment_bytes = 64 << 10;
    options.listen = sim_host_addr(admin->host->number, SIM_CLIENT_PORT);
    options.allow_plaintext = true;
    int rc = link_tcp_open(&options.replica.link, &link);
    if (rc < 0 || (rc = kv_node_open(&node, &options, why)) < 0)
        return rc;
    struct txn_status status;
    txn_status(kv_node_replica(node), &status);
    if (status.lock_count > 0)
        sim_violation(admin->cluster, SIM_SAFETY, "a restored node has the lock of its backup");
    /* Retry, because network faults also hit a host's connections to itself. */
    struct kv_client *client = NULL;
    for (uint32_t i = 0; i < 5 && !client; i++)
        client = operator_connect(admin, admin->host->number);
    rc = client && operator_read_ledger(admin, client, out_values) &&
                 workload_bank_check_backup(admin->cluster, client, banks)
             ? 0
             : -SKEIN_ETIMEDOUT;
    snprintf(why, 512, "the restored node does not answer");
    if (client)
        kv_client_close(client);
    kv_node_stop(node);
    return rc;
}

void
operator_try_backup(struct sim_operator *admin, struct wire_writer *file,
                    const struct sim_bank before[SIM_BANKS_MAX],
                    uint64_t out_values[ORACLE_LEDGER_KEYS])
{
    uint32_t group_count;
    char why[512] = "";
    const struct backup_restore target = {BACKUP_PATH, RESTORED_DIR, RESTORED_NAME, 1};
    int rc = operator_restore(&target, file, &group_count, why);
    wire_writer_deinit(file);
    if (rc == 0)
        rc = read_restored(admin, group_count, before, out_values, why);
    if (rc < 0)
        sim_violation(admin->cluster, SIM_SAFETY, "a backup cannot be restored: %s (%s)", why,
                      skein_error_name(rc));
    (void)!skein_file_remove_tree(RESTORED_DIR);
}

bool
operator_back_up(struct sim_operator *admin)
{
    const struct oracle_ledger before = admin->ledger;
    struct sim_bank banks[SIM_BANKS_MAX];
    /* Before every node has transactions, a backup takes no locks. */
    bool is_one_instant = admin->cluster->transactions->are_due;
    memcpy(banks, admin->cluster->banks, sizeof banks);
    struct wire_writer file = {0};
    bool saved = operator_fetch_backup(admin, &file);
    const struct oracle_ledger after = admin->ledger;
    uint64_t values[ORACLE_LEDGER_KEYS] = {0};
    operator_note(admin, saved ? "a backup is saved" : "a backup has failed");
    if (!saved) {
        wire_writer_deinit(&file);
        return false;
    }
    operator_try_backup(admin, &file, banks, values);
    oracle_ledger_backup(admin->cluster, &before, &after, values);
    if (is_one_instant)
        oracle_ledger_instant(admin->cluster, &admin->increments, values);
    admin->counts[SIM_TASK_BACKUP]++;
    return true;
}

static bool
is_changing(const struct sim_cluster *cluster)
{
    const struct partition_map *map = sim_newest_map(cluster);
    return map && !partition_map_is_settled(map);
}

void
operator_backup_main(void *arg)
{
    struct sim_operator *admin = arg;
    const struct sim_cluster *cluster = admin->cluster;
    uint32_t one_in = skein_random() % 3 == 0 ? 2 : 20;
    struct shipping *shipping = NULL;
    if (cluster->plan.hold)
        operator_hold(admin);
    if (cluster->plan.history && cluster->plan.seed % 2 == 1)
        shipping = operator_shipping_open(admin);
    while (cluster->plan.upkeep && !cluster->plan.large && cluster->faults_on) {
        /* Backups are most frequent while partitions split or move. */
        operator_nap(200 * MS_NS);
        if (skein_random() % (is_changing(cluster) ? one_in : 4 * one_in) == 0)
            (void)operator_back_up(admin);
        else if (shipping && skein_random() % 2 == 0)
            operator_ship(shipping);
        else if (cluster->plan.history && skein_random() % 2 == 0)
            operator_undo(admin);
    }
    operator_shipping_close(shipping);
    if (cluster->plan.history)
        operator_undo_after_faults(admin);
    admin->fiber_count--;
}
