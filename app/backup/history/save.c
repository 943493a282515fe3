/* SPDX-License-Identifier: Apache-2.0 */
/* skein snapshot save --at: fetch a piece unless pieces are given, and replay it. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "app/backup/bucket/tool.h"
#include "app/backup/history/history.h"
#include "app/manage/call.h"
#include "app/backup/snapshot/pipe.h"
#include "cluster/history/stopped.h"
#include "disk/explain.h"
#include "kv/backup/past.h"
#include "kv/machine/machine.h"
#include "node/machine.h"
#include "skein/file.h"
#include "skein/process.h"
#include "skein/shard.h"

#define PATH_BYTES 4096
#define COPY_BYTES ((size_t)256 << 10)

/* The target may be a file without a name, to which nothing can be renamed. */
static int
copy_file(const char *from, const char *to, char out_why[512])
{
    int source = skein_file_open(from, SKEIN_FILE_RDONLY, 0);
    int target = skein_file_open(to, SKEIN_FILE_RDWR | SKEIN_FILE_CREATE | SKEIN_FILE_TRUNC, 0600);
    int rc = source < 0 ? source : target;
    uint8_t *piece = mem_alloc(COPY_BYTES);
    ssize_t got = 1;
    for (uint64_t at = 0; rc >= 0 && got > 0; at += (uint64_t)got) {
        got = skein_file_pread(source, piece, COPY_BYTES, at);
        rc = got <= 0 ? (int)got : skein_file_pwrite(target, piece, (size_t)got, at, 0);
    }
    mem_free(piece);
    if (source >= 0)
        skein_close(source);
    if (target >= 0)
        skein_close(target);
    return rc < 0 ? disk_explain(rc, "cannot write", to, out_why) : 0;
}

static int
run_program(const struct history_save *save, const char *history, const char *dir,
            char out_why[512])
{
    const struct moment *moment = &save->moment;
    struct bucket_text found, at = {"latest"};
    /* skein_child_open_why does not search PATH. */
    bool is_on_path = !strchr(save->program, '/') && tool_find(save->program, &found);
    if (moment->kind == MOMENT_BEFORE)
        moment_format_write(moment->time_ms, &moment->write, at.text);
    else if (moment->kind == MOMENT_TIME)
        at = tool_time(moment->time_ms);
    char *result = history_path(dir, "backup");
    const char *const argv[] = {save->program,
                                "replay",
                                history,
                                save->is_temporary ? result : save->path,
                                save->read_journal ? "--changes-since" : "--at",
                                at.text,
                                NULL};
    const struct skein_child_options options = {
        is_on_path ? found.text : save->program, argv,
        .streams = {SKEIN_CHILD_NULL, SKEIN_CHILD_INHERIT, SKEIN_CHILD_INHERIT}};
    struct skein_child_status status = {0};
    struct skein_child *child;
    int rc = skein_child_open_why(&child, &options, NULL);
    if (rc == 0) {
        rc = skein_child_wait(child, &status, SKEIN_NEVER);
        skein_child_close(child);
    }
    if (rc < 0) {
        snprintf(out_why, 512, "cannot run %.300s: %s", save->program, skein_error_text(rc));
    } else if (!status.exited || status.code != 0) {
        snprintf(out_why, 512, "%.300s replay has failed", save->program);
        rc = status.exited && status.code == 2 ? -SKEIN_ECORRUPT : -SKEIN_EREFUSED;
    } else if (save->read_journal) {
        rc = save->read_journal(save->arg, result, out_why);
    } else if (save->is_temporary) {
        rc = copy_file(result, save->path, out_why);
    }
    mem_free(result);
    return rc;
}

void
history_warn_of_memory(void)
{
    static bool has_warned;
    if (!has_warned)
        fprintf(stderr, "skein: warning: memory may be short, because a replay can take twice the "
                        "size of the data; it continues in files, which is slower\n");
    has_warned = true;
}

static int
replay_store(const struct history_save *save, const char *history, const char *dir,
             char out_why[512])
{
    struct replay_report report;
    char *inner = history_path(dir, "replay");
    const struct replay_job job = {&kv_past_machine, history,
                                   save->moment,     inner,
                                   save->path,       .on_short_memory = history_warn_of_memory};
    int rc = replay_backup(&job, &report, out_why);
    mem_free(inner);
    replay_print_report("skein snapshot", &save->moment, &report);
    return rc;
}

/* What the nodes have said may explain why the history does not reach the moment. */
static void
advise(const struct history_save *save, const struct history_fetched *fetched, int rc)
{
    const char *advice = "";
    if (rc == 0)
        advice = " Later writes may be missing.";
    else if (!save->is_stale && save->history)
        advice =
            " To save a later state from these directories, which may lack writes, give --stale.";
    else if (!save->is_stale && manage_uses_resp())
        advice = " To save a later state from the nodes that answer, which may lack writes, give "
                 "--stale.";
    else if (save->is_stale && save->moment.kind != MOMENT_LATEST)
        advice = " --at latest saves the latest state that is consistent across the partitions.";
    if (fetched->doubt[0] && (rc < 0 || save->is_stale))
        fprintf(stderr, "skein snapshot: %s%s.%s\n", rc == 0 ? "warning: " : "", fetched->doubt,
                advice);
    else if (rc == -SKEIN_ENOTFOUND && !save->history && fetched->from_ms == 0)
        fprintf(stderr, "skein snapshot: a partition has no checkpoint to start from; see: skein "
                        "history\n");
}

static int
fetch_and_replay(const struct history_save *save, const char *dir, char out_why[512])
{
    struct api_source source = api_source_of(save->timeout_ns);
    struct history_fetched fetched = {0};
    char *piece = history_path(dir, "history");
    struct stopped_source stopped = {0};
    int rc = save->history ? stopped_source_open(&stopped, save->history, out_why) : 1;
    const char *history = rc == 0 ? save->history : piece;
    struct history_source *from = save->history ? &stopped.base : &source.base;
    if (rc == 1 && save->read_journal)
        rc = history_fetch_since(from, save->moment.time_ms, piece, &fetched, out_why);
    else if (rc == 1)
        rc = history_fetch_moment(from, &save->moment, save->is_stale, piece, &fetched, out_why);
    stopped_source_close(&stopped);
    if (rc == 0)
        rc = save->program ? run_program(save, history, dir, out_why)
                           : replay_store(save, history, dir, out_why);
    size_t used = strlen(out_why);
    if (rc == -SKEIN_ENOTFOUND && fetched.trouble[0])
        snprintf(out_why + used, 512 - used, "; %s", fetched.trouble);
    if (!save->read_journal)
        advise(save, &fetched, rc);
    else if (rc == 0)
        snprintf(out_why, 512, "%s", fetched.doubt);
    mem_free(piece);
    return rc;
}

int
history_save(const struct history_save *save, char out_why[512])
{
    char dir[PATH_BYTES];
    if (save->is_temporary)
        snprintf(dir, sizeof dir, "%.3000s/skein-%016" PRIx64 ".work", snapshot_pipe_dir(),
                 skein_random());
    else
        snprintf(dir, sizeof dir, "%.4000s.work", save->path);
    int rc = skein_file_mkdir(dir, 0700);
    if (rc < 0)
        return disk_explain(rc, "cannot create", dir, out_why);
    rc = fetch_and_replay(save, dir, out_why);
    skein_shield(true);
    (void)!skein_file_remove_tree(dir);
    skein_shield(false);
    return rc;
}
