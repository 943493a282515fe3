/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/peer/loading.h"

#include "base/units.h"
#include "raft/unloaded.h"
#include "replica/replica.h"
#include "replica/state/replica.h"
#include "skein/shard.h"

/* The port stays closed for this long, so that a refused connection still starts an election. */
#define NOTICE_NS (SECOND_NS / 2)

static void
notice_main(void *arg)
{
    struct loading_notice *notice = arg;
    struct replica_link *link = notice->host->link;
    struct progress_board *board = notice->host->options.progress;
    uint64_t begun_ns = skein_now_ns();
    while (!notice->is_over &&
           skein_wait(&notice->wake, skein_deadline_in(NOTICE_NS)) == -SKEIN_ETIMEDOUT) {
        struct progress_figures task = {.left_s = -1};
        (void)progress_list(board, PROGRESS_OF(PROGRESS_LOAD), &task, 1);
        const struct link_loading figures = {
            .count = progress_count(board, PROGRESS_ANY),
            .done_bytes = task.done_bytes,
            .total_bytes = task.total_bytes,
            .left_s = (int32_t)task.left_s,
            .elapsed_s = (uint32_t)((skein_now_ns() - begun_ns) / SECOND_NS)};
        if (figures.count > 0 || task.phase) /* so the directory is this node's */
            link->ops->say_loading(link, &figures);
    }
}

void
loading_notice_begin(struct loading_notice *notice, struct host *host)
{
    *notice = (struct loading_notice){.host = host};
    skein_scope_init(&notice->scope);
    skein_waitq_init(&notice->wake);
    if (host->link->ops->say_loading) /* without the fiber, the node is merely silent */
        (void)!skein_spawn(&notice->scope, "loading", notice_main, notice, SKEIN_STACK_LARGE);
}

void
loading_notice_end(struct loading_notice *notice)
{
    notice->is_over = true;
    skein_wake_all(&notice->wake);
    skein_scope_join(&notice->scope);
}

static uint64_t
average_entry_bytes(const struct replica *replica, const struct raft_status *status)
{
    uint64_t applied = replica->applied_index;
    if (!raft_first_unloaded(replica->raft))
        return status->log_bytes / (status->last_index - status->first_index + 1);
    return wal_extent(replica->host->wal, replica->log_group, applied, applied).after_bytes /
           (status->last_index - applied);
}

/* Entries count with their average size, so that applying them needs no bookkeeping. */
void
loading_tick(struct replica *replica)
{
    struct replica_replay *replay = &replica->replay;
    bool applies = !replica->load && !replica_is_halted(replica);
    if (replay->last_index > replica->applied_index && applies) {
        if (replica->applied_index > replay->first_index)
            progress_reach(&replay->task,
                           (replica->applied_index - replay->first_index) * replay->entry_bytes);
        return;
    }
    progress_end(&replay->task);
    replay->last_index = 0;
    if (!applies || (replica->backlog.count == 0 && !raft_first_unloaded(replica->raft)))
        return;
    struct raft_status status;
    raft_status(replica->raft, &status);
    if (status.hard_state.commit <= replica->applied_index ||
        status.last_index < status.first_index)
        return;
    replay->first_index = replica->applied_index;
    replay->last_index = status.hard_state.commit;
    replay->entry_bytes = average_entry_bytes(replica, &status) + 1;
    replica_progress_begin(replica, &replay->task, PROGRESS_LOAD, 0);
    progress_phase(&replay->task, "applying the log",
                   (replay->last_index - replay->first_index) * replay->entry_bytes);
}

void
loading_on_answer(void *owner, uint32_t node, const struct link_loading *figures)
{
    struct host *host = owner;
    const struct peer *peer = host_peer(host, node);
    if (!peer || !host->nodes)
        return;
    struct peer_loading *loading = &peer_table_edit_profile(host->nodes, node)->loading;
    uint64_t now_ns = skein_now_ns();
    if (peer->path.heard_ns >= loading->answered_ns) /* it has run since its last load */
        *loading = (struct peer_loading){.advanced_ns = now_ns};
    loading->restart_count += figures->elapsed_s < loading->figures.elapsed_s;
    if (figures->count != loading->figures.count &&
        loading->restart_count <= PROGRESS_RESTART_COUNT_MAX)
        loading->advanced_ns = now_ns;
    loading->figures = *figures;
    loading->answered_ns = now_ns;
}
