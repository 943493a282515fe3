/* SPDX-License-Identifier: Apache-2.0 */
#include "node/sim/cluster.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/audit.h"
#include "base/audit_outbox.h"
#include "base/mem.h"
#include "base/units.h"
#include "core/stand_in_cluster.h"
#include "core/why.h"
#include "net/tls/simulated.h"
#include "node/service.h"
#include "replica/snapshot/backup.h"
#include "skein/file.h"
#include "skein/memory.h"
#include "skein/shard.h"

#define KEY_FILE "/skein-sim/key.pem"
#define CERTIFICATE_FILE "/skein-sim/certificate.pem"
#define BACKUP_FILE "/skein-sim/backup"
#define BACKUP_BYTES_MAX ((size_t)1 << 30)
#define LOOK_NS (50 * MS_NS)

/* ---- flags ---- */

static int
list_peers(struct stand_in_cluster *cluster)
{
    char peers[sizeof(cluster->peers)], text[SKEIN_PUBLIC_KEY_TEXT_BYTES];
    size_t at = 0;
    for (uint32_t node = 1; node <= cluster->node_count; node++) {
        struct skein_key key;
        int rc = tls_simulated_key(node, &key);
        if (rc < 0)
            return rc;
        at += (size_t)snprintf(peers + at, sizeof(peers) - at, "%s%u=%s@10.0.0.%u:7101",
                               at ? "," : "", node, skein_public_key_format(&key.public_key, text),
                               node);
        skein_assert(at < sizeof(peers));
    }
    memcpy(cluster->peers, peers, at);
    return 0;
}

/* If the service has an option of the same name, the node's is called skein-NAME. */
static void
set_default(struct skein_option *rows, size_t count, const char *name, const char *value)
{
    struct skein_option *found = NULL;
    for (struct skein_option *row = rows; row < rows + count; row++) {
        bool is_renamed = strncmp(row->name, "skein-", 6) == 0 && strcmp(row->name + 6, name) == 0;
        if (is_renamed || (!found && strcmp(row->name, name) == 0))
            found = row;
    }
    if (found)
        found->fallback = value;
}

int
node_sim_set_defaults(struct skein_option *rows, size_t count, char out_why[512])
{
    static const char *const numbers[] = {"1", "2",  "3",  "4",  "5",  "6",  "7", "8",
                                          "9", "10", "11", "12", "13", "14", "15"};
    _Static_assert(BASE_COUNT_OF(numbers) == STAND_IN_NODES_MAX, "each node has its number");
    uint32_t node = stand_in_node();
    if (node == 0)
        return 0;
    struct stand_in_cluster *cluster = stand_in->cluster;
    struct tls_simulated_node files;
    int rc = tls_simulated_node(node, &files);
    if (rc == 0 && !cluster->peers[0])
        rc = list_peers(cluster);
    if (rc < 0)
        return why_fail(out_why, rc, "setup.cluster needs a build with TLS for its keys: %s",
                        skein_error_text(rc));
    cluster->put_file(KEY_FILE, files.key, strlen(files.key));
    cluster->put_file(CERTIFICATE_FILE, files.certificate, strlen(files.certificate));
    set_default(rows, count, "node", numbers[node - 1]);
    set_default(rows, count, "peers", cluster->peers);
    set_default(rows, count, "data", "data");
    set_default(rows, count, "key", KEY_FILE);
    set_default(rows, count, "tls-cert", CERTIFICATE_FILE);
    set_default(rows, count, "tls-key", KEY_FILE);
    return 0;
}

/* ---- a restore ---- */

int
node_sim_restore(const struct node_settings *settings, char out_why[512])
{
    if (stand_in_node() != 1 || !stand_in->cluster->to_restore)
        return 0;
    struct stand_in_cluster *cluster = stand_in->cluster;
    uint8_t original[CLUSTER_ID_BYTES];
    const struct backup_restore restore = {BACKUP_FILE, settings->replica.data_dir,
                                           settings->replica.cluster_name, 1, .replaces = original};
    struct checkpoint_info info;
    uint32_t group_count;
    cluster->put_file(BACKUP_FILE, cluster->to_restore, cluster->to_restore_bytes);
    /* A fault may have ended an earlier attempt halfway. */
    int rc = skein_file_remove_tree(restore.data_dir);
    if (rc < 0 && rc != -ENOENT)
        return why_fail(out_why, rc, "cannot empty %.300s for the restore: %s", restore.data_dir,
                        skein_error_text(rc));
    if ((rc = backup_verify(BACKUP_FILE, NULL, &info, &group_count, out_why)) < 0)
        return rc;
    cluster_id_of_backup(original, info.cluster);
    rc = backup_restore(&restore, &info, &group_count, out_why);
    if (rc == 0)
        cluster->to_restore = NULL;
    return rc;
}

/* ---- orders ---- */

static void
answer(uint64_t serial, int rc, const void *result, size_t count, const char *why)
{
    stand_in->cluster->answer(serial, rc, rc < 0 ? why : result, rc < 0 ? strlen(why) : count);
}

/* Tells the judge of messages which state a restore will bring back. */
static int
audit_backup(void *serial, const struct checkpoint_info *info, struct checkpoint_reader *reader)
{
    if (*(const uint64_t *)serial == stand_in->cluster->order.serial)
        (void)audit_outbox(AUDIT_OUTBOX_SAVED, skein_fiber_self(),
                           audit_hash(info->cluster, sizeof info->cluster), info->snapshot.index);
    return 0;
}

static void
save_backup(struct skein_node *node, uint64_t serial)
{
    char why[SKEIN_WHY_BYTES_MAX] = "";
    void *data = NULL;
    size_t count = 0;
    int rc = skein_node_backup(node, BACKUP_FILE, why);
    if (rc == 0)
        rc = skein_file_load(BACKUP_FILE, BACKUP_BYTES_MAX, &data, &count);
    if (rc == 0 && node->machine.adapter->ops.outbox_edition)
        rc = backup_read_state(BACKUP_FILE, audit_backup, &serial, why);
    answer(serial, rc, data, count, why);
    skein_free(data);
}

/* The texts are copied, because the workload may give up the order while this node works on it. */
static void
manage(struct skein_node *node, struct stand_in_order order)
{
    char why[SKEIN_WHY_BYTES_MAX] = "", *result = NULL;
    char *operation = mem_strdup(order.operation);
    char *args = order.args ? mem_strdup(order.args) : NULL;
    int rc = skein_node_manage(node, operation, args, &result, why);
    answer(order.serial, rc, result, result ? strlen(result) : 0, why);
    skein_free(result);
    mem_free(args);
    mem_free(operation);
}

static void
take_orders(void *arg)
{
    struct skein_node *node = arg;
    struct stand_in_order *order = &stand_in->cluster->order;
    while (skein_sleep(skein_deadline_in(LOOK_NS)) == 0) {
        if (order->node != stand_in_node() || !node->node.is_open || node->node.is_stopping)
            continue;
        order->node = 0;
        if (order->operation)
            manage(node, *order);
        else
            save_backup(node, order->serial);
    }
}

void
node_sim_take_orders(struct skein_node *node)
{
    /* A node that skipped this fiber would never answer, so it had better start again. */
    if (stand_in_node() &&
        skein_spawn(&node->scope, "orders", take_orders, node, SKEIN_STACK_LARGE) < 0)
        mem_exhausted("the fiber for a simulation's orders");
}
