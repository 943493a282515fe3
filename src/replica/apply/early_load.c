/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A fiber runs snapshot_load, one chunk behind the receiver.
 *
 * Invariants:
 * - From the first attempt on, Raft takes no entry before a snapshot. So nothing is ever applied to
 *   what a failed attempt has left in the machine.
 * - Nothing is durable before the commit, so a crash leaves an empty replica. A crash after it
 *   leaves a state that is ahead of the log, as after any received checkpoint.
 */
#include "replica/apply/early_load.h"

#include <string.h>

#include "base/amount.h"
#include "base/mem.h"
#include "base/sometimes.h"
#include "replica/apply/load.h"
#include "replica/snapshot/state_stream.h"
#include "skein/error.h"
#include "skein/group.h"

/* A snapshot of fewer chunks has nothing to gain. */
#define CHUNK_COUNT_MIN 16u

struct early_load {
    struct replica *replica;
    struct raft_snapshot snapshot;
    struct skein_scope scope;
    struct skein_waitq changed;
    struct bytes chunk; /* what the fiber has yet to take */
    bool is_whole, is_closed, has_ended;
    int result;
};

bool
early_load_suits(const struct replica *replica, uint64_t bytes)
{
    uint64_t chunk_bytes = replica->host->options.snapshot_chunk_bytes;
    /* With a snapshot installed, Raft could accept that in the middle of this load. */
    if (raft_figures(replica->raft).last_index > 0 || replica->receive.installed.index > 0 ||
        replica->repairing || replica_is_halted(replica) || !state_stream_is_offered(replica))
        return false;
    return bytes >= CHUNK_COUNT_MIN * (chunk_bytes ? chunk_bytes : ENVELOPE_CHUNK_BYTES) ||
           buggify("snapshot.small_one_loaded_early");
}

static ssize_t
get(void *arg, void *data, size_t count)
{
    struct early_load *early = arg;
    size_t done = 0;
    while (done < count && !early->is_closed && (early->chunk.count > 0 || !early->is_whole)) {
        size_t taken = amount_min(count - done, early->chunk.count);
        if (taken == 0) {
            if (skein_wait(&early->changed, SKEIN_NEVER) < 0)
                early->is_closed = true;
            continue;
        }
        memcpy((uint8_t *)data + done, early->chunk.data, taken);
        done += taken;
        early->chunk.data += taken;
        early->chunk.count -= taken;
        skein_wake_all(&early->changed);
    }
    return early->is_closed ? -SKEIN_ECANCELED : (ssize_t)done;
}

static void
run(void *arg)
{
    struct early_load *early = arg;
    struct host *host = early->replica->host;
    char why[512] = "";
    early->result = load_early(early->replica, &early->snapshot, get, early, why);
    sometimes_if(early->result < 0, "snapshot.early_load_broken_off");
    /* The receiver has verified the blocks, so another attempt would fail too. */
    if (early->result < 0 && early->result != -SKEIN_EIDENTITY && !early->is_closed &&
        !host->ending)
        host_fail(host, early->result, "%s", why);
    early->has_ended = true;
    skein_wake_all(&early->changed);
}

int
early_load_open(struct early_load **out_early, struct replica *replica,
                const struct raft_snapshot *snapshot)
{
    struct early_load *early = mem_alloc(sizeof *early);
    *early = (struct early_load){.replica = replica, .snapshot = *snapshot};
    skein_scope_init(&early->scope);
    skein_waitq_init(&early->changed);
    int rc = skein_spawn_at(SKEIN_PRIORITY_LOW, &early->scope, "snapshot-load", run, early,
                            SKEIN_STACK_LARGE);
    if (rc < 0) {
        mem_free(early);
        return rc;
    }
    load_early_begin(replica);
    *out_early = early;
    return 0;
}

int
early_load_put(struct early_load *early, struct bytes data)
{
    while (early->chunk.count > 0 && !early->has_ended)
        if (skein_wait(&early->changed, SKEIN_NEVER) < 0)
            return -SKEIN_ECANCELED;
    bytes_unref(&early->chunk);
    early->chunk = bytes_ref(data);
    skein_wake_all(&early->changed);
    return early->result;
}

int
early_load_commit(struct early_load *early)
{
    early->is_whole = true;
    skein_wake_all(&early->changed);
    skein_scope_join(&early->scope);
    sometimes_if(early->result == 0, "snapshot.loaded_early");
    return early->result < 0 ? early->result : load_early_commit(early->replica);
}

void
early_load_close(struct early_load *early)
{
    if (!early)
        return;
    early->is_closed = true;
    skein_wake_all(&early->changed);
    skein_scope_join(&early->scope);
    bytes_unref(&early->chunk);
    mem_free(early);
}
