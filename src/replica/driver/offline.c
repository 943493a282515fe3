/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/driver/offline.h"

#include <stdio.h>

#include "base/audit_act.h"
#include "disk/explain.h"
#include "replica/apply/apply.h"
#include "replica/apply/fatal.h"
#include "replica/apply/load.h"
#include "replica/driver/host.h"
#include "replica/membership/cluster_id.h"
#include "replica/request/answer.h"
#include "replica/session/fence_record.h"
#include "replica/session/sessions_internal.h"
#include "replica/snapshot/checkpoint.h"
#include "replica/txn/participant.h"
#include "replica/wire/entry.h"
#include "skein/file.h"
#include "table/size.h"

int
offline_open(struct replica **out_replica, const struct replica_machine_ops *ops, void *config,
             const struct history_chain *chain, const char *dir, char out_why[512])
{
    const struct replica_options options = {
        .data_dir = dir, .node = 1, .machine_ops = ops, .machine_config = config};
    struct host *host = host_create(&options);
    /* Set the cluster id, because a state machine may use it to notice that it was restored. */
    memcpy(host->identity.map.cluster, chain->lineage, sizeof chain->lineage);
    int rc = replica_open_machine(host->groups[0], out_why);
    if (rc < 0)
        offline_close(host->groups[0]);
    else
        *out_replica = host->groups[0];
    return rc;
}

void
offline_close(struct replica *replica)
{
    skein_shield(true);
    if (replica)
        host_free(replica->host);
    skein_shield(false);
}

int
offline_load(struct replica *replica, const char *path, struct checkpoint_part part,
             char out_why[512])
{
    return load_alone(replica, path, part, out_why);
}

void
offline_begin_entry(struct replica *replica, uint64_t index, struct bytes data)
{
    const struct raft_entry entry = {
        .index = index, .term = replica->applied_term, .type = RAFT_ENTRY_NORMAL, .data = data};
    struct entry_reader reader;
    skein_assert(index == replica->applied_index + 1);
    audit_act(AUDIT_ACT_REPLAYS, replica, &entry, 0);
    if (entry_open(&reader, data) < 0) {
        apply_alone(replica, &entry);
        return;
    }
    persist_prepare_entry(replica, &entry);
    replica->applied_index = index;
}

void
offline_apply(struct replica *replica, uint64_t time_ms, struct bytes command, bool in_session)
{
    if (time_ms > replica->log_time_ms)
        replica->log_time_ms = time_ms;
    if (!replica_is_halted(replica))
        apply_command_alone(replica, command, in_session);
}

int
offline_failure(const struct replica *replica, char out_why[512])
{
    if (!replica_is_halted(replica))
        return 0;
    const struct host *host = replica->host;
    snprintf(out_why, 512, "%s", host->failure ? host->why : "the state machine has failed");
    return host->failure ? host->failure : -SKEIN_ECORRUPT;
}

uint64_t
offline_memory_bytes(const struct replica *replica)
{
    struct table_size size;
    (void)room_measure(replica, &size);
    return persist_is_machines(replica) ? size.changed_bytes : size.stream_bytes;
}

/* The `persist` callback needs a note with the log position. This passes a dummy note, because an
 * offline state is never opened again. */
int
offline_flush(struct replica *replica)
{
    replica->checkpoint.persist_wanted = false;
    return replica->host->options.machine_ops->persist(replica->machine, bytes_borrow("", 1));
}

bool
offline_wants_flush(const struct replica *replica)
{
    return replica->checkpoint.persist_wanted;
}

uint64_t
offline_index(const struct replica *replica)
{
    return replica->applied_index;
}

struct table *
offline_registry(const struct replica *replica)
{
    return replica->sessions->table;
}

uint32_t
offline_map(const struct replica *replica, struct bytes *out_map)
{
    return fence_record_get(replica->sessions->table, FENCE_MAP_KEY, out_map);
}

const struct txn_locks *
offline_locks(const struct replica *replica)
{
    return &replica->sessions->locks;
}

void
offline_commit(struct replica *replica, struct txn_id id, uint64_t record_number, uint64_t time_ms)
{
    const struct txn_request commit = {TXN_COMMIT, id, TXN_FORCED, .record_number = record_number,
                                       .time_ms = time_ms};
    const struct replica_command command = {replica->applied_index, replica->log_time_ms};
    uint8_t *cluster = replica->host->identity.map.cluster, own[CLUSTER_ID_BYTES];
    memcpy(own, cluster, sizeof own);
    /* The log had other commands here, and their messages got the next ids of its lineage. */
    if (replica->host->options.machine_ops->outbox_edition)
        cluster_id_draw(cluster);
    (void)txn_apply(replica, &commit, &command, NULL);
    memcpy(cluster, own, sizeof own);
    (void)persist_machine_failed(replica);
}

struct bytes
offline_machine_command(struct bytes command, bool in_session)
{
    return running_machine_command(command, in_session);
}

bool
offline_txn_request(struct bytes command, bool in_session, struct txn_request *out_request)
{
    return in_session && txn_is_request(command) &&
           txn_request_decode(bytes_borrow(command.data + SESSIONS_HEAD_BYTES,
                                           command.count - SESSIONS_HEAD_BYTES),
                              out_request);
}

/* ---- saving ---- */

struct file_sink {
    struct replica_sink base;
    struct checkpoint_writer *writer;
};

static int
write_piece(struct replica_sink *sink, const void *data, size_t count)
{
    return checkpoint_write(BASE_CONTAINER_OF(sink, struct file_sink, base)->writer, data, count);
}

struct output {
    int handle;
    uint64_t bytes;
};

static int
append_output(void *arg, const void *data, size_t count)
{
    struct output *output = arg;
    output->bytes += count;
    return skein_file_pwrite(output->handle, data, count, output->bytes - count, 0);
}

/* The incarnation of the only member in a replayed backup. A real incarnation is random. */
#define REPLAYED_INCARNATION 2

static void
invert_id(const uint8_t id[CLUSTER_ID_BYTES], uint8_t out[CLUSTER_ID_BYTES])
{
    for (size_t i = 0; i < CLUSTER_ID_BYTES; i++)
        out[i] = (uint8_t)~id[i];
}

void
offline_origin(const struct checkpoint_info *info, uint8_t out_cluster[16])
{
    const struct raft_config *config = &info->snapshot.config;
    if (config->count == 1 && config->ids[0] == bootstrap_raft_id(1, REPLAYED_INCARNATION))
        invert_id(info->cluster, out_cluster);
    else
        memcpy(out_cluster, info->cluster, CLUSTER_ID_BYTES);
}

static int
write_checkpoint(struct replica *replica, const uint8_t cluster[16], struct output *output)
{
    const uint64_t id = bootstrap_raft_id(1, REPLAYED_INCARNATION);
    struct file_sink sink = {{write_piece}};
    struct checkpoint_info info;
    txn_locks_clear(&replica->sessions->locks);
    checkpoint_describe(replica, &info);
    /* Use at least 1 for the index and the term. A new cluster has no state at index 0, and the
     * history records no terms. */
    info.snapshot.index += info.snapshot.index == 0;
    info.snapshot.term += info.snapshot.term == 0;
    info.snapshot.config = raft_config_of(&id, 1);
    info.note_bytes = 0;
    memcpy(info.cluster, cluster, sizeof info.cluster);
    sink.writer = checkpoint_create_stream(&info, append_output, output);
    int rc = sessions_save(replica->sessions, replica->host->options.machine_ops, replica->machine,
                           &sink.base);
    if (rc == 0)
        return checkpoint_commit(sink.writer);
    checkpoint_abort(sink.writer);
    return rc;
}

int
offline_save(struct replica *const *replicas, uint32_t count, const char *path, char out_why[512])
{
    uint64_t sizes[CHECKPOINT_SET_MAX];
    uint8_t cluster[16], head[CHECKPOINT_SET_HEAD_BYTES];
    if (count > CHECKPOINT_SET_MAX) {
        snprintf(out_why, 512, "a backup can hold at most %u Raft groups", CHECKPOINT_SET_MAX);
        return -SKEIN_ETOOBIG;
    }
    int target =
        skein_file_open(path, SKEIN_FILE_RDWR | SKEIN_FILE_CREATE | SKEIN_FILE_TRUNC, 0600);
    if (target < 0)
        return disk_explain(target, "cannot create", path, out_why);
    struct output output = {target, count > 1 ? sizeof head : 0};
    int rc = 0;
    /* Give the backup a different cluster id. The replay may have ended within an entry, so the
     * backup must not be mistaken for a checkpoint of the old cluster. */
    invert_id(replicas[0]->host->identity.map.cluster, cluster);
    for (uint32_t i = 0; i < count && rc == 0; i++) {
        uint64_t begin = output.bytes;
        rc = write_checkpoint(replicas[i], cluster, &output);
        sizes[i] = output.bytes - begin;
    }
    if (rc == 0 && count > 1) {
        checkpoint_set_head(head, sizes, count);
        rc = skein_file_pwrite(target, head, sizeof head, 0, 0);
    }
    if (rc == 0)
        rc = skein_file_sync(target, 0);
    skein_close(target);
    return rc < 0 ? disk_explain(rc, "cannot write the backup", path, out_why) : 0;
}
