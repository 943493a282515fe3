/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements skein/file_watch.h on systems without inotify. Each scan compares the paths' sizes and
 * modification times with the previous scan. A change that is undone between two scans is missed.
 * CLOSED means that a changed file has stayed the same for one scan, and ATTRIBUTES is never
 * reported.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/list.h"
#include "base/mem.h"
#include "base/usage.h"
#include "skein/fiber.h"
#include "skein/file.h"
#include "skein/file_watch.h"

#define SCAN_NS UINT64_C(100000000)
#define EVENT_COUNT_MAX 16384

struct state {
    struct skein_stat stat;
    bool exists, unsettled;
};

struct path {
    struct skein_list link;
    int number;
    uint32_t kinds;
    char *name;
    bool removed; /* set by skein_watch_remove; scan_all frees the path later */
    struct state own;
    struct skein_names entries;
    struct state *states; /* one for each entry */
};

struct skein_watch {
    uint64_t magic; /* detects misuse; see base/usage.h */
    struct skein_list paths;
    int last_number;
    uint64_t scan_at_ns;
    struct skein_watch_event *events;
    size_t begin, end, capacity;
};

static void
push(struct skein_watch *watch, int number, uint32_t what, const char *name)
{
    if (watch->end > EVENT_COUNT_MAX)
        return;
    mem_grow(&watch->events, &watch->capacity, watch->end, sizeof(watch->events[0]));
    struct skein_watch_event *event = &watch->events[watch->end++];
    *event = (struct skein_watch_event){.number = -1, .what = SKEIN_WATCH_LOST};
    if (watch->end > EVENT_COUNT_MAX)
        return;
    *event = (struct skein_watch_event){.number = number, .what = what};
    snprintf(event->name, sizeof(event->name), "%s", name);
}

/*
 * Queues an event for the difference between @before and @now, and records in @now whether the file
 * is still changing.
 */
static void
compare(struct skein_watch *watch, const struct path *path, const char *name,
        const struct state *before, struct state *now)
{
    bool is_directory = (now->exists ? now : before)->stat.is_directory;
    uint32_t what = 0;
    if (before->exists != now->exists)
        what = now->exists ? SKEIN_WATCH_CREATED : SKEIN_WATCH_REMOVED;
    else if (now->exists && !is_directory &&
             (before->stat.size_bytes != now->stat.size_bytes ||
              before->stat.modified_ns != now->stat.modified_ns))
        what = SKEIN_WATCH_WRITTEN;
    now->unsettled = what && now->exists && !is_directory;
    if (!what && before->unsettled)
        what = SKEIN_WATCH_CLOSED;
    if ((what & path->kinds) && !path->removed)
        push(watch, path->number, what | (is_directory ? SKEIN_WATCH_DIRECTORY : 0), name);
}

static int
look(const char *name, struct state *out_state)
{
    *out_state = (struct state){0};
    int rc = skein_file_stat(name, &out_state->stat);
    out_state->exists = rc == 0;
    return rc;
}

static struct state *
look_at_entries(const char *directory, const struct skein_names *entries)
{
    size_t bytes = strlen(directory) + SKEIN_WATCH_NAME_BYTES + 1;
    char *name = mem_alloc(bytes);
    struct state *states = mem_alloc(entries->count * sizeof(*states));
    for (size_t i = 0; i < entries->count; i++) {
        snprintf(name, bytes, "%s/%s", directory, entries->names[i]);
        (void)look(name, &states[i]);
    }
    mem_free(name);
    return states;
}

/* Compares a directory's old and new entries in one pass, since both lists are sorted. */
static void
compare_entries(struct skein_watch *watch, const struct path *path,
                const struct skein_names *entries, struct state *states)
{
    for (size_t old = 0, new = 0; old < path->entries.count || new < entries->count;) {
        struct state absent = {0};
        int order = old == path->entries.count ? 1
                    : new == entries->count    ? -1
                                            : strcmp(path->entries.names[old], entries->names[new]);
        compare(watch, path, order < 0 ? path->entries.names[old] : entries->names[new],
                order > 0 ? &absent : &path->states[old], order < 0 ? &absent : &states[new]);
        old += order <= 0;
        new += order >= 0;
    }
}

/*
 * Scans one path. The calls are shielded, since a cancellation would make every file look removed.
 */
static int
scan(struct skein_watch *watch, struct path *path, bool report)
{
    struct skein_names entries = {0};
    struct state own;
    skein_shield(true);
    int rc = look(path->name, &own);
    if (rc == 0 && own.stat.is_directory)
        rc = skein_file_list(path->name, &entries);
    struct state *states = look_at_entries(path->name, &entries);
    skein_shield(false);
    own.exists = rc == 0;
    if (rc < 0 && rc != -ENOENT && rc != -ENOTDIR) {
        mem_free(states);
        return rc;
    }
    if (report) {
        compare_entries(watch, path, &entries, states);
        compare(watch, path, "", &path->own, &own);
    }
    skein_names_deinit(&path->entries);
    mem_free(path->states);
    path->entries = entries;
    path->states = states;
    path->own = own;
    return rc;
}

static void
free_path(struct path *path)
{
    list_remove(&path->link);
    skein_names_deinit(&path->entries);
    mem_free(path->states);
    mem_free(path->name);
    mem_free(path);
}

int
skein_watch_open(struct skein_watch **out_watch)
{
    *out_watch = mem_zalloc(sizeof(**out_watch));
    OBJECT_OPEN(*out_watch);
    list_init(&(*out_watch)->paths);
    return 0;
}

void
skein_watch_close(struct skein_watch *watch)
{
    OBJECT_CHECK_OR_NULL(watch);
    if (!watch)
        return;
    list_for_each_safe (link, &watch->paths)
        free_path(LIST_ENTRY(link, struct path, link));
    mem_free(watch->events);
    OBJECT_CLOSE(watch);
    mem_free(watch);
}

int
skein_watch_add(struct skein_watch *watch, const char *name, uint32_t kinds)
{
    OBJECT_CHECK(watch);
    USAGE_REQUIRE(kinds != 0, "`kinds` is 0; pass some of the SKEIN_WATCH_ flags");
    list_for_each (link, &watch->paths) {
        struct path *known = LIST_ENTRY(link, struct path, link);
        if (!known->removed && strcmp(known->name, name) == 0) {
            known->kinds = kinds;
            return known->number;
        }
    }
    struct path *path = mem_zalloc(sizeof(*path));
    path->name = mem_strdup(name);
    path->kinds = kinds;
    int rc = scan(watch, path, false);
    if (rc < 0) {
        free_path(path);
        return rc;
    }
    list_push_back(&watch->paths, &path->link);
    return path->number = ++watch->last_number;
}

int
skein_watch_remove(struct skein_watch *watch, int number)
{
    OBJECT_CHECK(watch);
    list_for_each (link, &watch->paths) {
        struct path *path = LIST_ENTRY(link, struct path, link);
        if (path->number == number && !path->removed) {
            path->removed = true;
            push(watch, number, SKEIN_WATCH_ENDED, "");
            return 0;
        }
    }
    return -EINVAL;
}

/*
 * Scans the most recently added path first, so that a file's own events precede those of its
 * directory.
 */
static void
scan_all(struct skein_watch *watch)
{
    for (struct skein_list *link = watch->paths.prev; link != &watch->paths;) {
        struct path *path = LIST_ENTRY(link, struct path, link);
        if (!path->removed)
            (void)scan(watch, path, true);
        if (!path->own.exists)
            (void)!skein_watch_remove(watch, path->number);
        link = link->prev;
        if (path->removed)
            free_path(path);
    }
    watch->scan_at_ns = skein_deadline_in(SCAN_NS);
}

int
skein_watch_next(struct skein_watch *watch, struct skein_watch_event *out_event,
                 uint64_t deadline_ns)
{
    OBJECT_CHECK(watch);
    if (skein_cancelled())
        return -SKEIN_ECANCELED;
    while (watch->begin == watch->end) {
        watch->begin = watch->end = 0;
        bool late = deadline_ns < watch->scan_at_ns;
        int rc = skein_sleep(late ? deadline_ns : watch->scan_at_ns);
        if (rc < 0 || late)
            return rc < 0 ? rc : -SKEIN_ETIMEDOUT;
        scan_all(watch);
    }
    *out_event = watch->events[watch->begin++];
    return 0;
}
