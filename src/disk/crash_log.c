/* SPDX-License-Identifier: Apache-2.0 */
#include "disk/crash_log.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/hash/crc32c.h"
#include "base/mem.h"
#include "core/backend.h"
#include "core/io/work.h"
#include "core/stand_in.h"
#include "obs/log.h"
#include "skein/backend.h"
#include "skein/call.h"
#include "skein/error.h"
#include "skein/file.h"
#include "skein/file_map.h"
#include "skein/shard.h"
#include "skein/version.h"

#define MAGIC "SKEINCRS"
#define VERSION 1
/* Each shard has a slot in `slots`, where it records the log entry that it is applying. Shards
 * beyond this count share slots, which may hide a crash but never invents one. */
#define SLOT_COUNT 128u
#define KILLED_FOR_MEMORY "killed, probably by the kernel for lack of memory"

/* The layout of the file. Its content is not trusted, because it is written without syncs and by
 * dying processes. */
struct crash_page {
    char magic[8];
    uint64_t version;
    /* The build and the machine's OOM kill count when the last process to map the file started. */
    uint64_t build, oom_kill_count;
    struct crash_report last;
    struct crash_record record;
    struct crash_entry slots[SLOT_COUNT];
};
_Static_assert(sizeof(struct crash_page) == 8104, "another layout needs another version");

struct crash_log {
    struct crash_page *page; /* the mapping; NULL without a file */
    struct skein_map *map;   /* NULL in the simulator */
    int handle;
    bool was_attached, has_crashed, was_oom_killed;
    uint64_t build, death_id;
    /* The page as the previous process left it, with `last` brought up to date. */
    struct crash_page found;
    atomic_uint halted_count;
};

struct crash_log *
crash_log_open(void)
{
    struct crash_log *log = mem_zalloc(sizeof *log);
    log->handle = -1;
    return log;
}

/* ---- mapping ---- */

static void
unmap_simulated(void *arg)
{
    munmap(((struct crash_log *)arg)->page, sizeof(struct crash_page));
}

/* The simulator cannot map its files. It lends a real file instead, which lives as long as the
 * simulated file. */
static int
map_simulated(struct crash_log *log, struct skein_backend *backend, const char *path)
{
    int file = backend->ops->file_acquire(backend, path, unmap_simulated, log);
    if (file < 0)
        return file;
    void *page = MAP_FAILED;
    struct stand_in *left = stand_in_leave();
    if (ftruncate(file, sizeof *log->page) == 0)
        page = mmap(NULL, sizeof *log->page, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    stand_in_return(left);
    if (page == MAP_FAILED)
        base_die(__FILE__, __LINE__, "the simulator cannot map a file in memory");
    log->page = page;
    log->found = *log->page;
    return 0;
}

static int
map_file(struct crash_log *log, const char *path)
{
    int rc = log->handle = skein_file_open(path, SKEIN_FILE_RDWR | SKEIN_FILE_CREATE, 0600);
    if (rc < 0)
        return rc;
    ssize_t got = skein_file_pread(log->handle, &log->found, sizeof log->found, 0);
    if (got != (ssize_t)sizeof log->found)
        memset(&log->found, 0, sizeof log->found);
    /* Write the page before mapping it. On a full disk the write returns an error, whereas a store
     * to the mapping would raise SIGBUS. */
    rc = skein_file_pwrite(log->handle, &log->found, sizeof log->found, 0, 0);
    if (rc == 0)
        rc = skein_map_open(&log->map, log->handle, 0, sizeof log->found, SKEIN_FILE_RDWR);
    if (rc == 0)
        log->page = skein_map_data(log->map);
    return rc;
}

void
crash_log_close(struct crash_log *log)
{
    if (!log)
        return;
    skein_shield(true);
    if (log->page)
        crash_unwatch(&log->page->record);
    if (log->page && !log->map) {
        skein_shard_backend()->ops->file_release(skein_shard_backend(), log);
        unmap_simulated(log);
    }
    skein_map_close(log->map);
    if (log->handle >= 0)
        (void)skein_close(log->handle);
    skein_shield(false);
    mem_free(log);
}

/* ---- what the system knows ---- */

/* Identifies the build by the library's version and the executable's size and modification time,
 * because the library cannot see the service's own version. */
static uint64_t
find_build(bool is_simulated)
{
    struct skein_stat program = {0};
    if (!is_simulated)
        (void)!skein_file_stat("/proc/self/exe", &program);
    const uint64_t facts[] = {program.size_bytes, program.modified_ns};
    return (uint64_t)crc32c(0, skein_version(), strlen(skein_version())) << 32 |
           crc32c(0, facts, sizeof facts);
}

/* Returns the number of OOM kills on the whole machine. The cgroup's count is useless, because a
 * container that restarts gets a new cgroup. */
static uint64_t
count_oom_kills(void)
{
    static const char name[] = "\noom_kill ";
    const size_t bytes_max = 16384;
    int handle = skein_file_open("/proc/vmstat", SKEIN_FILE_RDONLY, 0);
    if (handle < 0)
        return 0;
    char *text = mem_zalloc(bytes_max + 1);
    (void)!skein_file_pread(handle, text, bytes_max, 0);
    (void)skein_close(handle);
    const char *line = strstr(text, name);
    uint64_t count = line ? strtoull(line + strlen(name), NULL, 10) : 0;
    mem_free(text);
    return count;
}

/* ---- the last process ---- */

static void
clean_text(char *text, size_t bytes)
{
    text[bytes - 1] = '\0';
    for (; *text; text++)
        if (*text < ' ' || *text > '~')
            *text = '?';
}

static void
clean_record(struct crash_record *record)
{
    clean_text(record->cause, sizeof record->cause);
    clean_text(record->fiber, sizeof record->fiber);
    clean_text(record->command, sizeof record->command);
    clean_text(record->script, sizeof record->script);
    clean_text(record->user, sizeof record->user);
    clean_text(record->client, sizeof record->client);
    if (record->frame_count > CRASH_FRAME_COUNT_MAX)
        record->frame_count = 0;
    for (size_t i = 0; i < record->frame_count; i++)
        clean_text(record->frames[i].object, sizeof record->frames[i].object);
}

static int64_t
resolve_stack(void *arg)
{
    struct crash_log *log = arg;
    struct crash_report *last = &log->found.last;
    crash_format_stack(&last->record, log->found.build == log->build, last->stack,
                       sizeof last->stack);
    return 0;
}

/* Creates the crash record that a process killed for lack of memory could not write. The record
 * names a log entry only if exactly one shard was applying an entry. */
static void
record_oom_kill(struct crash_page *found)
{
    uint32_t used_slot_count = 0;
    for (uint32_t i = 0; i < SLOT_COUNT; i++) {
        if (found->slots[i].index == 0)
            continue;
        used_slot_count++;
        found->record =
            (struct crash_record){.wall_ms = skein_wall_ns() / 1000000, .cause = KILLED_FOR_MEMORY};
        if (used_slot_count == 1)
            found->record.entry = found->slots[i];
        found->record.has_group = used_slot_count == 1;
    }
}

static void
take_record(struct crash_log *log)
{
    struct crash_report *last = &log->found.last;
    char what[512] = "";
    log->has_crashed = true;
    *last = (struct crash_report){log->found.record, last->count + 1};
    clean_record(&last->record);
    /* Clear the frame count in the file first, so that if resolving the stack crashes, the next
     * start does not try again. */
    log->page->record.frame_count = 0;
    if (last->record.frame_count > 0)
        (void)!work_own(resolve_stack, log);
    crash_format(&last->record, what, sizeof what);
    obs_log(OBS_ERROR, "serve", "the last process crashed",
            "cause=\"%s\" where=\"%s\" stack=\"%s\"", last->record.cause, what + (what[0] != '\0'),
            last->stack);
}

void
crash_log_attach(struct crash_log *log, const char *dir, bool creates)
{
    struct skein_backend *backend = skein_shard_backend();
    struct crash_page *found = &log->found;
    bool is_simulated = backend->ops->file_acquire != NULL;
    char path[4200];
    if (log->was_attached)
        return;
    log->was_attached = true;
    log->build = find_build(is_simulated);
    snprintf(path, sizeof path, "%.4000s/" CRASH_LOG_NAME, dir);
    if (!creates && skein_file_stat(path, &(struct skein_stat){0}) < 0)
        return;
    int rc = is_simulated ? map_simulated(log, backend, path) : map_file(log, path);
    if (rc < 0 || memcmp(found->magic, MAGIC, sizeof found->magic) != 0 ||
        found->version != VERSION)
        memset(found, 0, sizeof *found);
    if (rc < 0) {
        obs_log(OBS_INFO, "serve", "crashes will not be recorded", "file=%.400s error=%s", path,
                skein_error_name(rc));
        return;
    }
    uint64_t oom_kill_count = is_simulated ? 0 : count_oom_kills();
    log->was_oom_killed = !found->record.wall_ms && oom_kill_count > found->oom_kill_count;
    if (log->was_oom_killed)
        record_oom_kill(found);
    if (found->record.wall_ms)
        take_record(log);
    clean_record(&found->last.record);
    clean_text(found->last.stack, sizeof found->last.stack);
    log->death_id = skein_wall_ns() | 1;
    memset(log->page, 0, sizeof *log->page);
    memcpy(log->page->magic, MAGIC, sizeof log->page->magic);
    log->page->version = VERSION;
    log->page->build = log->build;
    log->page->oom_kill_count = oom_kill_count;
    log->page->last = found->last;
    crash_watch(&log->page->record);
}

static bool
is_of_group(const struct crash_entry *entry, uint64_t lineage, uint32_t group)
{
    return entry->index != 0 && entry->lineage == lineage && entry->group == group;
}

bool
crash_log_death(const struct crash_log *log, uint64_t lineage, uint32_t group,
                struct crash_death *out_death)
{
    const struct crash_record *record = &log->found.last.record;
    *out_death = (struct crash_death){.id = log->death_id,
                                      .build = log->found.build,
                                      .is_crash = log->was_oom_killed,
                                      .cause = log->has_crashed ? record->cause : "killed",
                                      .command = ""};
    /* First look for an entry that this Raft group was applying when the process ended. Report it
     * even if another shard crashed, though as a kill and not as a crash, because the entry may
     * have used up the memory that the other shard needed. */
    for (uint32_t i = 0; i < SLOT_COUNT; i++)
        if (is_of_group(&log->found.slots[i], lineage, group))
            out_death->entry = log->found.slots[i];
    if (log->has_crashed && is_of_group(&record->entry, lineage, group)) {
        out_death->entry = record->entry;
        out_death->is_crash = true;
        out_death->command = record->command;
    }
    return out_death->entry.index != 0;
}

const struct crash_report *
crash_log_last(const struct crash_log *log, bool *out_is_new)
{
    *out_is_new = log->has_crashed;
    return log->found.last.record.wall_ms ? &log->found.last : NULL;
}

/* ---- this process ---- */

uint64_t
crash_log_build(const struct crash_log *log)
{
    return log->build;
}

struct crash_record *
crash_log_record(struct crash_log *log)
{
    return log->page ? &log->page->record : NULL;
}

volatile struct crash_entry *
crash_log_slot(struct crash_log *log)
{
    return log->page ? &log->page->slots[skein_shard_index() % SLOT_COUNT] : NULL;
}

atomic_uint *
crash_log_halted(struct crash_log *log)
{
    return &log->halted_count;
}
