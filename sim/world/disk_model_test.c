/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a power loss keeps what POSIX promises, and can take all the rest. The model is a plain
 * list of the calls, and knows nothing of blocks or of the disk's journal. Each random history runs
 * under many seeds: what a completed sync covered must survive all of them, and each other change
 * must be lost in at least one.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <cmocka.h>

#include "base/amount.h"
#include "sim/world/disk.h"

#define HISTORY_COUNT 300u
#define SEED_COUNT 120u
#define STEP_COUNT 12
/* A file consists of cells, which do not line up with blocks. */
#define CELL_BYTES 700u
#define CELL_COUNT 16u
#define NAME_COUNT 6u
#define PATH_BYTES 800

static struct sim_world world;
static struct sim_disk *disk;
static struct prng history;
static uint64_t history_number;
static char folder[PATH_BYTES - 20];

#define BELOW(count) ((uint32_t)prng_below(&history, count))
#define REQUIRE(condition)                                               \
    do {                                                                 \
        if (!(condition))                                                \
            fail_msg("history %d: %s", (int)history_number, #condition); \
    } while (0)

/* The name holds the inode for the caller. **Returns** NULL if there is none. */
static struct sim_inode *
find(const char *name, uint32_t flags)
{
    char path[PATH_BYTES];
    struct sim_inode *inode;
    snprintf(path, sizeof(path), "%s/%.9s", folder, name);
    if (sim_disk_lookup(disk, path, flags, &inode) < 0)
        return NULL;
    sim_disk_release(disk, inode, false);
    return inode;
}

/* Opens a disk with a durable folder, which may lie very deep. */
static void
begin(uint64_t seed)
{
    prng_init(&history, history_number);
    prng_init(&world.random, history_number * SEED_COUNT + seed);
    disk = sim_disk_open(&world);
    folder[0] = '\0';
    for (uint32_t depth = BELOW(20) ? 0 : 40; depth > 0; depth--) {
        strcat(folder, "/a-longer-name");
        assert_int_equal(sim_disk_mkdir(disk, folder), 0);
        sim_disk_sync(disk, find("..", 0));
    }
}

/* ---- the content of a file ---- */

/* The file after each step, and for each cell and the size the last step that is promised. */
struct content {
    uint8_t cells[STEP_COUNT + 1][CELL_COUNT];
    uint32_t sizes[STEP_COUNT + 1];
    int cell_floors[CELL_COUNT], size_floor;
    struct sim_sync syncs[2];
    int sync_steps[2]; /* 0 unless it is in flight */
};

static void
toggle_sync(struct content *model, struct sim_inode *file, int step, uint32_t which)
{
    int begun = model->sync_steps[which];
    model->sync_steps[which] = begun ? 0 : step;
    if (!begun) {
        model->syncs[which] = sim_disk_sync_begin(disk, file, 0, 0);
        return;
    }
    sim_disk_sync_end(disk, file, model->syncs[which]);
    for (uint32_t i = 0; i < CELL_COUNT; i++)
        if (model->cell_floors[i] < begun)
            model->cell_floors[i] = begun;
    if (model->size_floor < begun)
        model->size_floor = begun;
}

static void
change_content(struct content *model, struct sim_inode *file, int step)
{
    static uint8_t data[CELL_COUNT * CELL_BYTES];
    uint8_t *cells = memcpy(model->cells[step], model->cells[step - 1], CELL_COUNT);
    uint32_t dice = BELOW(12), at = BELOW(CELL_COUNT), size = model->sizes[step - 1];
    uint32_t count = 1 + BELOW(BELOW(2) ? 1 : CELL_COUNT - at);
    if (dice < 5) {
        toggle_sync(model, file, step, dice % 2);
    } else if (dice == 5) {
        sim_disk_truncate(disk, file, (uint64_t)at * CELL_BYTES);
        memset(cells + at, 0, CELL_COUNT - at);
        size = at;
    } else if (dice == 6) {
        REQUIRE(sim_disk_allocate(disk, file, (uint64_t)at * CELL_BYTES,
                                  (uint64_t)count * CELL_BYTES, SKEIN_FILE_PUNCH) == 0);
        memset(cells + at, 0, count);
    } else {
        bool is_durable = dice == 7, grows = at + count > size;
        struct iovec iov = {memset(data, step, sizeof(data)), (size_t)count * CELL_BYTES};
        REQUIRE(sim_disk_write(disk, file, &iov, 1, (uint64_t)at * CELL_BYTES,
                               is_durable ? SKEIN_FILE_DSYNC : 0, 1000) > 0);
        memset(cells + at, step, count);
        size = grows ? at + count : size;
        for (uint32_t i = at; is_durable && i < (grows ? CELL_COUNT : at + count); i++)
            model->cell_floors[i] = step;
        if (is_durable && grows)
            model->size_floor = step;
    }
    model->sizes[step] = size;
}

/* **Returns** a bit for each cell whose last content is gone. The end of the file reads as zeros.
 */
static uint32_t
judge_content(const struct content *model, struct sim_inode *file)
{
    uint8_t data[CELL_COUNT * CELL_BYTES] = {0};
    uint32_t lost = 0, least = CELL_COUNT, most = 0;
    for (int step = model->size_floor; step <= STEP_COUNT; step++) {
        least = (uint32_t)amount_min(least, model->sizes[step]);
        most = (uint32_t)amount_max(most, model->sizes[step]);
    }
    assert_in_range(sim_inode_bytes(file), least * CELL_BYTES, most * CELL_BYTES);
    sim_disk_truncate(disk, file, sizeof(data));
    REQUIRE(sim_disk_read(disk, file, &(struct iovec){data, sizeof(data)}, 1, 0) == sizeof(data));
    for (uint32_t at = 0; at < sizeof(data); at += CELL_BYTES / 7) {
        uint32_t i = at / CELL_BYTES;
        bool is_allowed = false;
        for (int step = model->cell_floors[i]; step <= STEP_COUNT; step++)
            is_allowed |= data[at] == model->cells[step][i];
        REQUIRE(is_allowed);
        lost |= (uint32_t)(data[at] != model->cells[STEP_COUNT][i]) << i;
    }
    return lost;
}

static void
content_is_as_durable_as_promised(void **state)
{
    for (history_number = 1; history_number <= HISTORY_COUNT; history_number++) {
        struct content model;
        uint32_t lost = 0;
        for (uint64_t seed = 0; seed < SEED_COUNT / 2; seed++) {
            begin(seed);
            model = (struct content){0};
            struct sim_inode *file = find("f", SKEIN_FILE_CREATE);
            sim_disk_sync(disk, find(".", 0));
            sim_disk_faults(disk)->torn_per_mille = seed % 2 * 500;
            for (int step = 1; step <= STEP_COUNT; step++)
                change_content(&model, file, step);
            sim_disk_process_died(disk, true);
            lost |= judge_content(&model, file);
            sim_disk_close(disk);
        }
        for (uint32_t i = 0; i < CELL_COUNT; i++)
            REQUIRE((lost >> i & 1) ||
                    model.cells[model.cell_floors[i]][i] == model.cells[STEP_COUNT][i]);
    }
}

/* ---- names ---- */

/* Three names in each of two folders. A file is known by its size, which is its first step. */
static const char *const names[NAME_COUNT] = {"x/a", "x/b", "x/c", "y/a", "y/b", "y/c"};
static const char *const folders[] = {"x", "y"};

struct tree {
    uint8_t files[STEP_COUNT + 1][NAME_COUNT];
    int floors[2];
    bool has_crossed; /* a rename has tied the two folders together */
};

static void
change_names(struct tree *model, int step)
{
    uint8_t *files = memcpy(model->files[step], model->files[step - 1], NAME_COUNT);
    uint32_t dice = BELOW(6), from = BELOW(NAME_COUNT);
    uint32_t to = history_number % 2 ? BELOW(NAME_COUNT) : from / 3 * 3 + BELOW(3);
    char path[PATH_BYTES], other[PATH_BYTES];
    snprintf(path, sizeof(path), "%s/%.9s", folder, names[from]);
    snprintf(other, sizeof(other), "%s/%.9s", folder, names[to]);
    if (dice == 0) {
        sim_disk_sync(disk, find(folders[from / 3], 0));
        model->floors[from / 3] = step;
    } else if (!files[from]) {
        sim_disk_truncate(disk, find(names[from], SKEIN_FILE_CREATE), (uint64_t)step);
        sim_disk_sync(disk, find(names[from], 0));
        files[from] = (uint8_t)step;
    } else if (dice == 1) {
        REQUIRE(sim_disk_unlink(disk, path, false) == 0);
        files[from] = 0;
    } else if (from != to) {
        REQUIRE(sim_disk_rename(disk, path, other) == 0);
        files[to] = files[from];
        files[from] = 0;
        model->has_crossed |= from / 3 != to / 3;
    }
}

/* Whether @count names from @first on were like this at some step since their folder's sync. */
static bool
was_so(const struct tree *model, const uint8_t *files, uint32_t first, uint32_t count)
{
    for (int step = model->floors[first / 3]; step <= STEP_COUNT; step++)
        if (memcmp(files + first, model->files[step] + first, count) == 0)
            return true;
    return false;
}

/* **Returns** a bit for each name that has changed, and one more if a folder is out of order. */
static uint32_t
judge_names(const struct tree *model)
{
    uint8_t files[NAME_COUNT];
    uint32_t lost = 0;
    for (uint32_t i = 0; i < NAME_COUNT; i++) {
        const struct sim_inode *file = find(names[i], 0);
        files[i] = file ? (uint8_t)sim_inode_bytes(file) : 0;
        REQUIRE(was_so(model, files, i, 1));
        lost |= (uint32_t)(files[i] != model->files[STEP_COUNT][i]) << i;
    }
    /* A file that had a durable name, and was only renamed since, has some name. */
    for (uint32_t i = 0; i < NAME_COUNT; i++) {
        uint8_t file = model->files[model->floors[i / 3]][i];
        if (file && memchr(model->files[STEP_COUNT], file, NAME_COUNT))
            REQUIRE(memchr(files, file, NAME_COUNT));
    }
    return lost | (uint32_t)(!was_so(model, files, 0, 3) || !was_so(model, files, 3, 3))
                      << NAME_COUNT;
}

/* **Returns** in how many histories a folder's changes were lost out of order. */
static uint32_t
try_names(bool reorders)
{
    uint32_t disorder_count = 0;
    world.reorders_names = reorders;
    for (history_number = 1; history_number <= HISTORY_COUNT; history_number++) {
        struct tree model;
        uint32_t lost = 0;
        for (uint64_t seed = 0; seed < SEED_COUNT; seed++) {
            begin(seed);
            model = (struct tree){0};
            for (int i = 0; i < 2; i++) {
                char path[PATH_BYTES];
                snprintf(path, sizeof(path), "%s/%.9s", folder, folders[i]);
                REQUIRE(sim_disk_mkdir(disk, path) == 0);
            }
            sim_disk_sync(disk, find(".", 0));
            for (int step = 1; step <= STEP_COUNT; step++)
                change_names(&model, step);
            sim_disk_process_died(disk, true);
            lost |= judge_names(&model);
            sim_disk_close(disk);
        }
        for (uint32_t i = 0; i < NAME_COUNT && !model.has_crossed && !reorders; i++)
            REQUIRE((lost >> i & 1) ||
                    model.files[model.floors[i / 3]][i] == model.files[STEP_COUNT][i]);
        disorder_count += lost >> NAME_COUNT;
    }
    return disorder_count;
}

static void
names_are_as_durable_as_promised(void **state)
{
    assert_int_equal(try_names(false), 0);
    assert_true(try_names(true) > HISTORY_COUNT / 2);
}

/* Three durable folders move into and out of each other, and each still has exactly one place. */
static void
moved_folders_stay_a_tree(void **state)
{
    static const char *const paths[] = {"a",   "b",   "c",     "a/a",   "a/b",
                                        "b/a", "c/a", "a/a/a", "b/a/a", "."};
    static const char *const files[] = {"a/f", "b/f", "c/f"};
    for (history_number = 1; history_number <= 20 * HISTORY_COUNT; history_number++) {
        begin(0);
        folder[0] = '\0';
        world.reorders_names = history_number % 2;
        for (int i = 0; i < 3; i++) {
            REQUIRE(sim_disk_mkdir(disk, paths[i]) == 0);
            REQUIRE(sim_disk_allocate(disk, find(files[i], SKEIN_FILE_CREATE), 0, 1u << 4 * i, 0) ==
                    0);
            sim_disk_sync(disk, find(files[i], 0));
            sim_disk_sync(disk, find(paths[i], 0));
        }
        sim_disk_sync(disk, find(".", 0));
        for (int step = 0; step < 60; step++) {
            const char *path = paths[BELOW(BASE_COUNT_OF(paths))];
            if (BELOW(6) > 0)
                (void)sim_disk_rename(disk, path, paths[BELOW(BASE_COUNT_OF(paths))]);
            else if (find(path, 0))
                sim_disk_sync(disk, find(path, 0));
        }
        sim_disk_process_died(disk, true);
        REQUIRE(sim_disk_file_bytes(disk) == 0x111);
        sim_disk_close(disk);
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(content_is_as_durable_as_promised),
                                       cmocka_unit_test(names_are_as_durable_as_promised),
                                       cmocka_unit_test(moved_folders_stay_a_tree)};
    sim_world_open(&world, 1, NULL);
    int status = cmocka_run_group_tests(tests, NULL, NULL);
    sim_world_close(&world);
    return status;
}
