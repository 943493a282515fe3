/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The changes of names that are not durable yet. Whichever of them a power loss undoes, the
 * directories still form a tree, and a renamed file has at least one of its two names.
 */
#include <string.h>

#include "sim/world/disk_internal.h"
#include "sim/world/story.h"

static void
change_deinit(struct sim_disk *disk, struct sim_change *change)
{
    inode_unref(disk, change->directory);
    inode_unref(disk, change->before);
    mem_free(change->name);
    mem_free(change->path);
    *change = (struct sim_change){0};
}

void
names_forget(struct sim_disk *disk)
{
    for (size_t i = 0; i < disk->change_count; i++)
        change_deinit(disk, &disk->changes[i]);
    disk->change_count = 0;
}

void
names_change(struct sim_disk *disk, struct sim_change change, const char *path,
             struct sim_inode *inode)
{
    change.directory->refs++;
    change.before = entry_get(change.directory, change.name);
    if (change.before)
        change.before->refs++;
    change.is_removal = !inode;
    change.name = mem_strdup(change.name);
    change.path = mem_strdup(path);
    change.stamp = disk->next_stamp++;
    change.at_ns = disk->world->now_ns;
    mem_grow(&disk->changes, &disk->change_capacity, disk->change_count, sizeof(change));
    disk->changes[disk->change_count++] = change;
    entry_set(disk, change.directory, change.name, inode);
    inode_touch(disk, change.directory);
}

static bool
takes_directory(const struct sim_change *change)
{
    return change->before && change->before->is_directory;
}

/*
 * Goes from the newest change to the oldest, because a durable change needs some earlier ones:
 * those of its own directory, those that emptied a directory which it removes, and, if it moves a
 * directory, the earlier moves, without which the directory might come to lie within itself.
 */
void
names_sync(struct sim_disk *disk, struct sim_inode *directory, uint64_t stamp)
{
    uint64_t settling = directory->settling_stamp = disk->next_stamp++;
    bool settles_moves = false;
    size_t kept = 0;
    for (size_t i = disk->change_count; i > 0;) {
        struct sim_change *last = &disk->changes[i - 1], *first = last - last->joined;
        i -= 1u + last->joined;
        bool is_move = takes_directory(first) && first->directory != last->directory;
        bool is_whole = first->directory->settling_stamp == settling || (is_move && settles_moves);
        if (first->stamp >= stamp || (!is_whole && last->directory->settling_stamp != settling))
            continue;
        settles_moves |= is_move;
        last->directory->settling_stamp = settling;
        if (last->before)
            last->before->settling_stamp = settling;
        if (first != last && (is_whole || is_move || disk->faults.has_atomic_renames)) {
            first->directory->settling_stamp = settling;
            change_deinit(disk, first);
        }
        change_deinit(disk, last);
    }
    for (size_t i = 0; i < disk->change_count; i++)
        if (disk->changes[i].directory)
            disk->changes[kept++] = disk->changes[i];
    disk->change_count = kept;
}

static void
undo(struct sim_disk *disk, const struct sim_change *first, const struct sim_change *last)
{
    const char *what = last->is_removal ? "removal" : "creation";
    const struct sim_inode *named = entry_get(last->directory, last->name);
    char text[SIM_LOSS_BYTES];
    if (named && named->entry_count > 0)
        what = "whole content and the creation";
    snprintf(text, sizeof(text),
             "the %s of %s%s%s at " SIM_TIME ", which no sync of the folder %s had covered",
             last->joined ? "rename" : what, sim_story_path(first->path),
             last->joined ? " to " : "", last->joined ? sim_story_path(last->path) : "",
             SIM_TIME_OF(last->at_ns), sim_story_path(last->directory->path));
    if (last->is_removal)
        last->before->revived_ns = disk->world->now_ns;
    /* Nobody misses a name that the program itself had removed again. */
    if (!named || named->revived_ns == disk->world->now_ns)
        sim_story_minor_loss(disk->world, text);
    else
        sim_story_loss(disk->world, "%s", text);
    entry_set(disk, last->directory, last->name, last->before);
    if (last->joined)
        entry_set(disk, first->directory, first->name, first->before);
    disk->stats.undone_names += 1u + last->joined;
}

/* Whether a later change of the same name stays, so that this one cannot be undone. */
static bool
is_built_upon(const struct sim_disk *disk, const struct sim_change *change)
{
    for (const struct sim_change *later = change + 1; later < disk->changes + disk->change_count;
         later++)
        if (later->directory == change->directory && strcmp(later->name, change->name) == 0)
            return later->stays;
    return false;
}

void
names_lose(struct sim_disk *disk)
{
    size_t keep = (size_t)sim_draw(disk->world, 0, disk->change_count);
    keep += keep < disk->change_count && disk->changes[keep].joined;
    for (size_t i = disk->change_count; i > keep;) {
        struct sim_change *last = &disk->changes[i - 1], *first = last - last->joined;
        i -= 1u + last->joined;
        first->stays = last->stays = disk->world->reorders_names &&
                                     (prng_chance(&disk->random, 1, 2) ||
                                      is_built_upon(disk, first) || is_built_upon(disk, last));
        if (!last->stays)
            undo(disk, first, last);
        else if (takes_directory(first))
            break; /* it needs earlier changes, as in names_sync */
    }
    names_forget(disk);
}
