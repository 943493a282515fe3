/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/peer/contest.h"

#include <errno.h>
#include <string.h>

#include "disk/smallfile.h"
#include "replica/state/log.h"
#include "replica/state/replica.h"
#include "skein/error.h"
#include "skein/shard.h"

#define CONTESTED_NAME "contested"
#define CONTESTED_VERSION 1
#define NODE_AT (2 * CLUSTER_ID_BYTES)
#define CONTESTED_BYTES (NODE_AT + 2)
static const char contested_magic[8] = {'S', 'K', 'E', 'I', 'N', 'C', 'T', 'D'};

int
contest_open(struct host *host, char out_why[512])
{
    struct contest *contest = &host->foreign_cluster.contest;
    struct bytes stored = {0};
    int rc = smallfile_read(host->data_dir, CONTESTED_NAME, contested_magic, CONTESTED_VERSION, 256,
                            &stored, out_why);
    if (rc == 0 && stored.count == CONTESTED_BYTES &&
        memcmp(stored.data, host->identity.map.cluster, CLUSTER_ID_BYTES) == 0) {
        memcpy(contest->rival, stored.data + CLUSTER_ID_BYTES, CLUSTER_ID_BYTES);
        contest->node = (uint32_t)wire_load(stored.data + NODE_AT, 2);
    }
    bytes_unref(&stored);
    /* The peers have the verdict too, so a damaged file need not keep the node from starting. */
    if (rc != -ENOENT && rc != -SKEIN_ECORRUPT)
        return rc;
    out_why[0] = '\0';
    return 0;
}

void
contest_save(struct host *host)
{
    struct contest *contest = &host->foreign_cluster.contest;
    uint8_t body[CONTESTED_BYTES];
    if (!contest->is_unsaved)
        return;
    contest->is_unsaved = false;
    memcpy(body, host->identity.map.cluster, CLUSTER_ID_BYTES);
    memcpy(body + CLUSTER_ID_BYTES, contest->rival, CLUSTER_ID_BYTES);
    wire_store(body + NODE_AT, contest->node, 2);
    int rc = smallfile_write(host->data_dir, CONTESTED_NAME, contested_magic, CONTESTED_VERSION,
                             body, sizeof body);
    if (rc < 0)
        host_log(host, OBS_ERROR, "cannot write the file " CONTESTED_NAME, "error=%s",
                 skein_error_name(rc));
}

bool
contest_is_known(const struct host *host, const uint8_t *rival, uint32_t node)
{
    const struct contest *contest = &host->foreign_cluster.contest;
    if (rival && cluster_id_is_set(contest->rival))
        return memcmp(rival, contest->rival, CLUSTER_ID_BYTES) == 0;
    if (contest->node == 0)
        return false;
    return rival ? cluster_id_was_recovered_on(rival, contest->node) : node == contest->node;
}

void
contest_note(struct host *host, const uint8_t *rival, uint32_t node)
{
    struct contest *contest = &host->foreign_cluster.contest;
    contest->met_ns = skein_now_ns();
    if (contest_is_known(host, rival, node) && (!rival || cluster_id_is_set(contest->rival)))
        return;
    if (rival)
        memcpy(contest->rival, rival, CLUSTER_ID_BYTES);
    else if (contest->node == 0)
        memset(contest->rival, 0, CLUSTER_ID_BYTES);
    else
        return; /* @node has joined the rival that is known */
    contest->node = node;
    contest->is_unsaved = true;
    driver_signal(host);
}

void
contest_on_return(struct host *host, uint32_t node)
{
    struct contest *contest = &host->foreign_cluster.contest;
    if (contest->node != node)
        return;
    contest->node = 0;
    contest->is_unsaved = true;
    driver_signal(host);
}
