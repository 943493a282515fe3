/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Receives a checkpoint file from the leader. The driver queues the chunks, and a fiber writes them
 * in order. A few chunks that arrive early are kept; further ones are dropped, and sent again.
 *
 *   step        a crash after it leaves
 *   begin       a partial file, which the next transfer of the same file resumes
 *   take_chunk  the same, with more verified blocks
 *   finish      a checkpoint that is ahead of the log; startup loads it and restarts the log
 *
 * Invariant: Raft sees a snapshot message only once its state is verified and durable
 * (snapshot_receive_may_step), so it never discards its log for a state that this node lacks.
 */
#include "base/amount.h"
#include "base/mem.h"
#include "base/sometimes.h"
#include "core/io/space.h"
#include "disk/shortfall.h"
#include "replica/apply/early_load.h"
#include "replica/apply/load.h"
#include "replica/apply/shortfall.h"
#include "replica/apply/internal.h"
#include "replica/replica.h"
#include "replica/send/outbox.h"
#include "replica/state/log.h"
#include "replica/state/replica.h"
#include "skein/error.h"
#include "skein/group.h"
#include "skein/shard.h"
#include "table/size.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

/* How often an idle transfer checks whether the log has made it unnecessary. */
#define LOOK_NS UINT64_C(250000000)
#define MAKE_ROOM_NS UINT64_C(3000000000)
/* How long a lack of space for a snapshot is remembered. It exceeds the sender's longest pause
 * between two attempts. */
#define SHORTFALL_NS UINT64_C(45000000000)

static void
ack(struct replica *replica, uint32_t to, uint64_t transfer, enum envelope_ack_state state,
    uint64_t offset)
{
    struct wire_writer out = {0};
    struct envelope_ack message = {
        .group = replica->group, .transfer = transfer, .offset = offset, .state = state};
    envelope_put_ack(&out, &message);
    outbox_send_writer(replica->host, to, &out);
    wire_writer_deinit(&out);
}

static bool
has_ended(const struct snapshot_receive *receive, uint64_t transfer)
{
    for (uint32_t i = 0; i < BASE_COUNT_OF(receive->ended); i++)
        if (receive->ended[i] == transfer)
            return true;
    return false;
}

static void
end_transfer(struct replica *replica, bool keep_part)
{
    struct snapshot_receive *receive = &replica->receive;
    progress_end(&receive->task);
    (void)room_expect_snapshot(replica, 0);
    early_load_close(receive->early);
    receive->early = NULL;
    if (receive->receiver && keep_part)
        checkpoint_receive_close(receive->receiver);
    else if (receive->receiver)
        checkpoint_receive_discard(receive->receiver);
    receive->receiver = NULL;
    if (receive->transfer != 0)
        receive->ended[receive->ended_next++ % BASE_COUNT_OF(receive->ended)] = receive->transfer;
    receive->transfer = 0;
}

static bool
same_snapshot(const struct raft_snapshot *a, const struct raft_snapshot *b)
{
    return a->index == b->index && a->term == b->term && raft_config_equal(&a->config, &b->config);
}

bool
snapshot_receive_may_step(const struct replica *replica, const struct raft_snapshot *snapshot)
{
    return snapshot->index <= replica->applied_index ||
           same_snapshot(&replica->receive.installed, snapshot);
}

void
snapshot_receive_on_chunk(struct host *host, uint32_t from, struct bytes data)
{
    struct envelope_chunk chunk;
    struct replica *replica =
        envelope_get_chunk(data, &chunk) < 0 ? NULL : host_group(host, chunk.group);
    if (!replica) {
        host->counters.undecodable_dropped++;
        return;
    }
    struct snapshot_receive *receive = &replica->receive;
    if (!replica->raft || memcmp(chunk.cluster, host->identity.map.cluster, 16) != 0)
        return;
    if (snapshot_receive_may_step(replica, &chunk.snapshot)) {
        ack(replica, from, chunk.transfer, ENVELOPE_ACK_WHOLE, chunk.file.file_bytes);
        return;
    }
    if (has_ended(receive, chunk.transfer)) {
        ack(replica, from, chunk.transfer, ENVELOPE_ACK_FAILED, 0);
        return;
    }
    sometimes_if(chunk.term < raft_term(replica->raft), "snapshot.chunk_of_deposed_leader");
    /* Ignore chunks from a deposed leader. */
    if (chunk.term < raft_term(replica->raft) || chunk.term < receive->term)
        return;
    if (receive->busy) {
        ack(replica, from, chunk.transfer, ENVELOPE_ACK_BUSY, 0);
        return;
    }
    if (receive->pending_count == REPLICA_CHUNKS_PENDING ||
        (receive->pending_count > 0 && buggify("snapshot.short_chunk_queue"))) {
        sometimes("snapshot.chunk_dropped");
        replica->host->counters.chunks_dropped++;
        return;
    }
    mem_grow(&receive->pending, &receive->pending_capacity, receive->pending_count,
             sizeof *receive->pending);
    receive->pending[receive->pending_count++] =
        (struct inbox_message){.from = from, .data = bytes_ref(data)};
    snapshot_receive_signal(replica);
}

uint64_t
replica_snapshot_shortfall(const struct replica *replica)
{
    return account_shortfall(replica->host->options.account);
}

/* Frees disk space for the sender's next attempt, by giving up history files and retained logs. */
static void
make_room(struct replica *replica, uint64_t bytes)
{
    uint64_t missing_bytes = room_expect_snapshot(replica, bytes);
    account_note_shortfall(replica->host->options.account, missing_bytes,
                           skein_deadline_in(SHORTFALL_NS));
    if (missing_bytes > 0)
        replica_log(replica, OBS_WARN,
                    "the disk has no room for a snapshot; enlarge it, or empty this node's data "
                    "directory if skein cluster can-stop allows",
                    "missing_bytes=%" PRIu64, missing_bytes);
    else if (replica->host->options.account)
        (void)!skein_sleep(skein_deadline_in(MAKE_ROOM_NS));
    (void)room_expect_snapshot(replica, 0);
}

/* Returns a lower bound on how much the table's files grow when @bytes more are loaded. They can
 * grow by less than @bytes, because a load reuses free pages and those of an interrupted load. */
static uint64_t
table_growth(const struct replica *replica, uint64_t bytes)
{
    struct table_size size;
    (void)room_measure(replica, &size);
    return amount_less(bytes, amount_less(size.file_bytes, size.stream_bytes));
}

/* Returns whether there is space to load a snapshot of @bytes beside the old rows, which stay until
 * the load is complete. A load that runs out of space would stop the node, and would do so again at
 * every start. */
static bool
can_load_file(const struct replica *replica, uint64_t bytes)
{
    struct account *account = replica->host->options.account;
    if (!account || !persist_is_machines(replica) || !replica->room.is_measured)
        return true;
    struct backend_space space;
    if (file_space(replica->dir, &space) < 0 || space.total_bytes == 0)
        return true;
    /* Use the file system's free space, because the account does not yet include the space that the
     * received file has reserved. */
    const struct account_disk disk = account_disk(account);
    return table_growth(replica, bytes) <= space.free_bytes + disk.freeable_bytes - disk.free_bytes;
}

/* Opens the file that receives the snapshot. After -ENOSPC, @out_needed_bytes is the disk space
 * that is needed. */
static int
open_receiver(struct replica *replica, const struct envelope_chunk *chunk,
              uint64_t *out_needed_bytes)
{
    struct snapshot_receive *receive = &replica->receive;
    uint64_t bytes = checkpoint_expected_bytes(&chunk->file);
    *out_needed_bytes = persist_is_machines(replica) ? table_growth(replica, bytes) : 0;
    if (persist_is_machines(replica) && early_load_suits(replica, bytes)) {
        if (room_expect_snapshot(replica, *out_needed_bytes) > 0)
            return -ENOSPC;
        (void)room_expect_snapshot(replica, 0);
        receive->receiver = checkpoint_receive_unstored(&chunk->file);
        return early_load_open(&receive->early, replica, &chunk->snapshot);
    }
    *out_needed_bytes += bytes;
    receive->busy = true;
    int rc = checkpoint_receive_begin(&receive->receiver, replica->dir, &chunk->file);
    if (rc == 0 && !can_load_file(replica, bytes)) {
        end_transfer(replica, false);
        rc = -ENOSPC;
    }
    receive->busy = false;
    if (rc == 0 && !persist_is_machines(replica) &&
        checkpoint_receive_offset(receive->receiver) == 0 && early_load_suits(replica, bytes))
        rc = early_load_open(&receive->early, replica, &chunk->snapshot);
    return rc;
}

static int
begin(struct replica *replica, uint32_t from, const struct envelope_chunk *chunk)
{
    struct snapshot_receive *receive = &replica->receive;
    end_transfer(replica, true);
    uint64_t expected_bytes = checkpoint_expected_bytes(&chunk->file), needed_bytes;
    int rc = open_receiver(replica, chunk, &needed_bytes);
    if (rc == -ENOSPC)
        make_room(replica, needed_bytes);
    if (rc < 0)
        return rc;
    account_note_shortfall(replica->host->options.account, 0, 0);
    replica_progress_begin(replica, &receive->task, PROGRESS_RECEIVE, from);
    checkpoint_receive_report(receive->receiver, &receive->task);
    progress_phase(&receive->task, "receiving", expected_bytes);
    receive->transfer = chunk->transfer;
    receive->term = chunk->term;
    receive->from = from;
    receive->file = chunk->file;
    receive->snapshot = chunk->snapshot;
    uint64_t offset = checkpoint_receive_offset(receive->receiver);
    replica->counters.snapshots_resumed += offset > 0;
    sometimes_if(offset > 0, "snapshot.resumed");
    replica_log(replica, OBS_INFO, "snapshot coming in",
                "from=%u index=%" PRIu64 " bytes=%" PRIu64 " have=%" PRIu64, from,
                chunk->snapshot.index, expected_bytes, offset);
    return 0;
}

static int
finish(struct replica *replica)
{
    struct snapshot_receive *receive = &replica->receive;
    char why[512] = "";
    struct checkpoint_receiver *receiver = receive->receiver;
    if (receive->early)
        checkpoint_receive_skip_read_back(receiver);
    receive->busy = true;
    int rc = checkpoint_receive_commit(receiver, replica->host->identity.map.cluster,
                                       &receive->snapshot, why);
    if (rc == 0 && receive->early)
        rc = early_load_commit(receive->early);
    if (rc < 0 && !why[0])
        snprintf(why, sizeof why, "cannot load or store it: %s", skein_error_text(rc));
    receive->busy = false;
    receive->receiver = NULL;
    if (rc == 0)
        receive->installed = receive->snapshot;
    else
        replica_log(replica, OBS_WARN, "snapshot refused", "error=%s why=\"%s\"",
                    skein_error_name(rc), why);
    end_transfer(replica, false);
    return rc;
}

/* Writes the chunk unless it would leave a gap, and fills in the acknowledgement. */
static int
take_chunk(struct replica *replica, const struct envelope_chunk *chunk, bool begun,
           struct envelope_ack *answer)
{
    struct snapshot_receive *receive = &replica->receive;
    uint64_t offset = checkpoint_receive_offset(receive->receiver);
    if (chunk->offset <= offset) {
        int rc = checkpoint_receive(receive->receiver, chunk->offset, chunk->data.data,
                                    chunk->data.count);
        size_t known = amount_min(offset - chunk->offset, chunk->data.count);
        if (rc == 0 && receive->early && known < chunk->data.count)
            rc = early_load_put(receive->early, (struct bytes){.buf = chunk->data.buf,
                                                               .data = chunk->data.data + known,
                                                               .count = chunk->data.count - known});
        if (rc < 0)
            return rc;
    }
    answer->offset = checkpoint_receive_offset(receive->receiver);
    progress_reach(&receive->task, answer->offset);
    /* A table on disk grows only as it is loaded. Announce the disk space that it will still need,
     * so that the history and held logs are deleted in time to make room. */
    if (persist_is_machines(replica)) {
        uint64_t left_bytes = amount_less(checkpoint_expected_bytes(&receive->file),
                                          receive->early ? answer->offset : 0);
        (void)room_expect_snapshot(replica, table_growth(replica, left_bytes));
    }
    answer->state = begun || chunk->data.count == 0 ? ENVELOPE_ACK_RESUME : ENVELOPE_ACK_MORE;
    if (!checkpoint_receive_is_whole(receive->receiver))
        return 0;
    answer->state = ENVELOPE_ACK_WHOLE;
    return finish(replica);
}

static void
process(struct replica *replica, uint32_t from, struct bytes data)
{
    struct snapshot_receive *receive = &replica->receive;
    struct envelope_chunk chunk;
    struct envelope_ack answer = {.state = ENVELOPE_ACK_FAILED};
    int rc = envelope_get_chunk(data, &chunk);
    skein_assert(rc == 0);
    if (has_ended(receive, chunk.transfer))
        return;
    bool begun = receive->transfer != chunk.transfer;
    if (begun)
        rc = begin(replica, from, &chunk);
    if (rc == 0 &&
        (from != receive->from || !checkpoint_identity_equal(&chunk.file, &receive->file)))
        return;
    if (rc == 0)
        rc = take_chunk(replica, &chunk, begun, &answer);
    receive->progress_ns = skein_now_ns();
    if (rc < 0) {
        replica_log(replica, OBS_WARN, "snapshot failed", "from=%u error=%s", from,
                    skein_error_name(rc));
        /* Keep the partial file if the node is stopping, so that it can resume the transfer. */
        end_transfer(replica, rc == -SKEIN_ECANCELED);
        sometimes("snapshot.receive_failed");
        answer.state = ENVELOPE_ACK_FAILED;
    }
    ack(replica, from, chunk.transfer, answer.state, answer.offset);
}

static bool
is_early(const struct snapshot_receive *receive, struct bytes data)
{
    struct envelope_chunk chunk;
    skein_assert(data.count > 0); /* the inbox takes no empty message */
    return receive->receiver && envelope_get_chunk(data, &chunk) == 0 &&
           chunk.transfer == receive->transfer &&
           chunk.offset > checkpoint_receive_offset(receive->receiver);
}

/* Returns the position of the next chunk to process, or pending_count if all queued chunks came
 * ahead of a missing chunk. Such chunks may fill only half of the queue, so that the missing chunk
 * still fits. */
static uint32_t
find_due(const struct snapshot_receive *receive)
{
    for (uint32_t i = 0; i < receive->pending_count; i++)
        if (!is_early(receive, receive->pending[i].data))
            return i;
    return receive->pending_count > REPLICA_CHUNKS_PENDING / 2 ? 0 : receive->pending_count;
}

static struct inbox_message
take_pending(struct snapshot_receive *receive, uint32_t place)
{
    struct inbox_message taken = receive->pending[place];
    receive->pending_count--;
    for (uint32_t i = place; i < receive->pending_count; i++)
        receive->pending[i] = receive->pending[i + 1];
    receive->pending[receive->pending_count] = (struct inbox_message){0};
    return taken;
}

/* Waits for the next chunk, and ends the transfer if the log has meanwhile brought the replica as
 * far as the snapshot would. No more chunks come then, and an open transfer would keep the node
 * from being ready and its old checkpoints from being deleted.
 * **Returns** false if the fiber has nothing left to do. */
static bool
await_chunk(struct replica *replica)
{
    struct snapshot_receive *receive = &replica->receive;
    if (receive->transfer == 0)
        return false;
    if (receive->snapshot.index > replica->applied_index)
        return skein_wait(&receive->wake, skein_deadline_in(LOOK_NS)) != -SKEIN_ECANCELED;
    sometimes("snapshot.overtaken_by_log");
    end_transfer(replica, false);
    return true;
}

static void
run(void *arg)
{
    struct replica *replica = arg;
    struct snapshot_receive *receive = &replica->receive;
    while (!replica->host->ending) {
        skein_assert(!receive->busy && (receive->transfer != 0) == (receive->receiver != NULL));
        if (load_wanted(replica)) {
            receive->busy = true;
            load_run(replica);
            receive->busy = false;
            if (skein_cancelled())
                break;
            continue;
        }
        uint32_t due = find_due(receive);
        if (due == receive->pending_count) {
            if (!await_chunk(replica))
                break;
            continue;
        }
        struct inbox_message next = take_pending(receive, due);
        process(replica, next.from, next.data);
        bytes_unref(&next.data);
    }
    skein_shield(true);
    end_transfer(replica, true);
    skein_shield(false);
    while (receive->pending_count > 0) {
        struct inbox_message next = take_pending(receive, 0);
        bytes_unref(&next.data);
    }
    mem_free(receive->pending);
    receive->pending = NULL;
    receive->pending_capacity = 0;
    skein_assert(receive->transfer == 0 && !receive->receiver);
    receive->running = false;
}

void
snapshot_receive_signal(struct replica *replica)
{
    struct snapshot_receive *receive = &replica->receive;
    if (receive->running) {
        skein_wake_all(&receive->wake);
        return;
    }
    /* If the fiber cannot be started, the next chunk or tick tries again. */
    receive->running = skein_spawn_at(SKEIN_PRIORITY_LOW, &replica->host->scope, "snapshot-in", run,
                                      replica, SKEIN_STACK_LARGE) == 0;
}
