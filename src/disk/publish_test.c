/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: what has its final name when a call returns is whole and still has it when the power goes
 * at that instant, whichever sectors and names had not reached the disk.
 */
#include <string.h>

#include "base/mem.h"
#include "disk/checkpoint/checkpoint.h"
#include "disk/smallfile.h"
#include "tests/support/wal_disk_model.h"
#include "skein/error.h"
#include "skein/file.h"

#define CRASHES 40
#define CONTENT_BYTES 9000

static char dir[256];
static const char magic[8] = {'T', 'E', 'S', 'T', 'F', 'I', 'L', 'E'};
static const struct checkpoint_info info = {
    .cluster = "a test cluster 1",
    .snapshot = {.index = 42, .term = 3, .config = {{1}, {RAFT_VOTER}, .count = 1}}};

/* What is put there, and whether it is there. */
struct publication {
    void (*publish)(void);
    bool (*is_there)(void);
};

static void
write_small(void)
{
    skein_assert(smallfile_write(dir, "small", magic, 1, "old", 3) == 0);
    skein_assert(smallfile_write(dir, "small", magic, 1, "new", 3) == 0);
}

static bool
has_small(void)
{
    char why[512];
    struct bytes data = {0};
    int rc = smallfile_read(dir, "small", magic, 1, 3, &data, why);
    bool is_new = rc == 0 && memcmp(data.data, "new", 3) == 0;
    bytes_unref(&data);
    return is_new;
}

static void
write_checkpoint(void)
{
    static const uint8_t content[CONTENT_BYTES] = {1, 2, 3};
    struct checkpoint_writer *writer;
    skein_assert(checkpoint_create(&writer, dir, &info) == 0);
    skein_assert(checkpoint_write(writer, content, sizeof(content)) == 0);
    skein_assert(checkpoint_commit(writer) == 0);
}

/* The file is made first, as a leader has it, and that is not recorded. */
static void
receive_checkpoint(void)
{
    char path[512], why[512];
    size_t bytes;
    struct checkpoint_identity identity;
    struct checkpoint_receiver *receiver;
    disk_test_record()->on = false;
    write_checkpoint();
    checkpoint_path(dir, info.snapshot.index, path, sizeof(path));
    int handle = skein_file_open(path, SKEIN_FILE_RDONLY, 0);
    skein_assert(handle >= 0 && checkpoint_identify(handle, &identity) == 0);
    skein_close(handle);
    uint8_t *data = disk_test_read(path, &bytes);
    skein_assert(skein_file_unlink(path, 0) == 0);
    disk_test_record()->on = true;
    skein_assert(checkpoint_receive_begin(&receiver, dir, &identity) == 0);
    skein_assert(checkpoint_receive(receiver, 0, data, bytes) == 0);
    skein_assert(checkpoint_receive_commit(receiver, info.cluster, &info.snapshot, why) == 0);
    mem_free(data);
}

static bool
has_checkpoint(void)
{
    char path[512], why[512];
    uint64_t index;
    struct checkpoint_info found;
    struct checkpoint_reader *reader;
    if (checkpoint_find(dir, path, sizeof(path), &index) < 0 ||
        checkpoint_open(&reader, path, info.cluster, &found, why) < 0)
        return false;
    int rc = checkpoint_verify(reader);
    checkpoint_close(reader);
    return rc == 0 && index == info.snapshot.index;
}

static int
outlives_crashes(void *arg)
{
    const struct publication *publication = arg;
    struct disk_model *model = mem_alloc(sizeof(*model));
    struct disk_test_record *record = disk_test_record();
    struct prng prng;
    record->on = true;
    publication->publish();
    record->on = false;
    prng_init(&prng, 1);
    for (int crash = 0; crash < CRASHES; crash++) {
        disk_model_init(model);
        for (size_t i = 0; i < record->count; i++)
            disk_model_apply(model, &record->events[i], true);
        disk_model_crash(model, &prng);
        disk_model_store(model, dir);
        disk_model_deinit(model);
        skein_assert(publication->is_there());
    }
    disk_test_record_clear();
    mem_free(model);
    return 0;
}

static void
run(struct publication publication)
{
    disk_test_dir(dir);
    disk_test_run(outlives_crashes, &publication);
    disk_test_remove(dir);
}

static void
test_small_files(void **state)
{
    run((struct publication){write_small, has_small});
}

static void
test_checkpoints(void **state)
{
    run((struct publication){write_checkpoint, has_checkpoint});
}

static void
test_received_checkpoints(void **state)
{
    run((struct publication){receive_checkpoint, has_checkpoint});
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_small_files),
        cmocka_unit_test(test_checkpoints),
        cmocka_unit_test(test_received_checkpoints),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
