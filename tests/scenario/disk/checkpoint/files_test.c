/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: checkpoint files, sets of them and small files are accepted up to their limits. Whatever is
 * refused is refused with its reason, and leaves no open file behind.
 */
#include "tests/scenario/fixture/replicas.h"

#include "disk/checkpoint/checkpoint_block.h"
#include "disk/foreign.h"
#include "disk/smallfile.h"

#define UNIT CHECKPOINT_UNIT_BYTES
#define MIB (1 << 20)

static const struct checkpoint_info plain = {
    .snapshot = {5, 1, {.ids = {1}, .roles = {RAFT_VOTER}, .count = 1}}};
static uint8_t content[9 * MIB], file[10 * MIB];
static char path[CHECKPOINT_PATH_BYTES];

static void
put_file(const char *name, const void *data, size_t count, uint64_t file_bytes)
{
    int handle =
        skein_file_open(name, SKEIN_FILE_RDWR | SKEIN_FILE_CREATE | SKEIN_FILE_TRUNC, 0600);
    EXPECT(handle >= 0 && (!count || skein_file_pwrite(handle, data, count, 0, 0) == 0));
    EXPECT(skein_file_truncate(handle, file_bytes) == 0);
    skein_close(handle);
}

/* It writes @bytes of `content` to `path` in /test, and reads the whole file into `file`. */
static struct checkpoint_identity
make(size_t bytes)
{
    struct checkpoint_writer *writer;
    struct checkpoint_identity identity;
    EXPECT(checkpoint_create(&writer, "/test", &plain) == 0);
    EXPECT(checkpoint_write(writer, content, bytes) == 0 && checkpoint_commit(writer) == 0);
    checkpoint_path("/test", plain.snapshot.index, path, sizeof path);
    int handle = skein_file_open(path, SKEIN_FILE_RDONLY, 0);
    EXPECT(checkpoint_identify(handle, &identity) == 0);
    EXPECT(skein_file_pread(handle, file, identity.file_bytes, 0) > 0);
    skein_close(handle);
    return identity;
}

static void
expect_newest(int code, const char *text)
{
    snprintf(fixture_why, sizeof fixture_why, "nothing");
    EXPECT(checkpoint_verify_newest("/test", fixture_why) == code);
    EXPECT_HAS(fixture_why, text);
}

REPLICA_SCENARIO(reading, 1)
{
    struct checkpoint_identity identity;
    struct checkpoint_reader *reader;
    struct checkpoint_info info;
    EXPECT(checkpoint_verify_newest("/absent", fixture_why) == -ENOENT);
    expect_newest(0, "nothing");
    EXPECT(make(0).file_bytes == 2 * UNIT);
    make(100);
    expect_newest(0, "nothing");
    EXPECT(checkpoint_open(&reader, path, (uint8_t[16]){1}, &info, fixture_why) ==
           -SKEIN_EIDENTITY);
    EXPECT_HAS(fixture_why, "belongs to another cluster");
    EXPECT(checkpoint_open(&reader, path, NULL, &info, fixture_why) == 0);
    EXPECT(checkpoint_finish(reader) == -SKEIN_ECORRUPT);
    EXPECT_HAS(checkpoint_reader_why(reader), "more content than expected");
    EXPECT(checkpoint_read(reader, content, 1) == -SKEIN_ECORRUPT);
    checkpoint_close(reader);
    EXPECT(checkpoint_open(&reader, path, NULL, &info, fixture_why) == 0);
    EXPECT(checkpoint_read(reader, content, 101) == -SKEIN_ECORRUPT);
    EXPECT_HAS(checkpoint_reader_why(reader), "the content ends too early");
    checkpoint_close(reader);
    /* A spare that is overwritten loses its tail. */
    checkpoint_spare_path("/test", path);
    put_file(path, NULL, 0, MIB);
    make(100);
    expect_newest(0, "nothing");
    fixture_break(BACKEND_READ, ".skc", -EIO);
    expect_newest(-EIO, "cannot read the checkpoint /test/");
    fixture_break(BACKEND_READ, "", 0);
    for (size_t bytes = UNIT - 1; bytes <= UNIT; bytes++) {
        put_file(path, file, bytes, bytes);
        expect_newest(-SKEIN_ECORRUPT, bytes < UNIT ? "ends in its header" : "ends in the middle");
        int handle = skein_file_open(path, SKEIN_FILE_RDONLY, 0);
        EXPECT(checkpoint_identify(handle, &identity) == -SKEIN_ECORRUPT);
        skein_close(handle);
    }
}

static void
create_in_vain(void *arg)
{
    struct checkpoint_writer *writer;
    EXPECT(checkpoint_create(&writer, "/test", &plain) == -SKEIN_ECANCELED);
}

/* A node that stops may already have given the spare the new checkpoint's name. */
REPLICA_SCENARIO(cancelled_while_recycling, 1)
{
    struct skein_scope scope;
    checkpoint_spare_path("/test", path);
    put_file(path, NULL, 0, MIB);
    fixture_delay(BACKEND_RENAME, ".skc.tmp", 100);
    skein_scope_init(&scope);
    EXPECT(skein_spawn(&scope, "writer", create_in_vain, NULL, SKEIN_STACK_LARGE) == 0);
    sleep_ms(50);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    EXPECT(fixture_file_count("/test", "5.skc.tmp") == 0);
}

REPLICA_SCENARIO(largest_header, 1)
{
    struct checkpoint_info info = {.snapshot = {5,
                                                1,
                                                {.count = RAFT_MEMBERS_MAX, .auto_leave = true}},
                                   .note_bytes = CHECKPOINT_NOTE_BYTES_MAX},
                           found;
    uint32_t seed, version;
    for (uint32_t i = 0; i < RAFT_MEMBERS_MAX; i++) {
        info.snapshot.config.ids[i] = i + 1;
        info.snapshot.config.roles[i] = i ? RAFT_LEARNER : RAFT_VOTER | RAFT_OUTGOING;
    }
    memset(info.note, 'n', sizeof info.note);
    checkpoint_header_encode(file, &info);
    EXPECT(checkpoint_header_decode(file, &found, &seed, &version) == 0);
    EXPECT(raft_config_equal(&found.snapshot.config, &info.snapshot.config));
    EXPECT(version == CHECKPOINT_FORMAT_VERSION && found.note_bytes == info.note_bytes);
    EXPECT(memcmp(found.note, info.note, info.note_bytes) == 0);
    /* A learner alone rules out the format without roles. */
    info.snapshot.config.auto_leave = false;
    info.snapshot.config.roles[0] = RAFT_VOTER;
    info.note_bytes = 0;
    checkpoint_header_encode(file, &info);
    EXPECT(checkpoint_header_decode(file, &found, &seed, &version) == 0);
    EXPECT(raft_config_equal(&found.snapshot.config, &info.snapshot.config));
}

static int
open_set(uint32_t count, uint64_t file_bytes)
{
    uint64_t *sizes = mem_alloc(count * sizeof *sizes);
    struct checkpoint_set set = {0};
    for (uint32_t i = 0; i < count; i++)
        sizes[i] = UNIT;
    memset(file, 0xff, UNIT);
    checkpoint_set_head(file, sizes, count);
    mem_free(sizes);
    for (size_t i = 32 + 8 * (size_t)count; i < UNIT; i++)
        EXPECT(file[i] == 0);
    put_file("/test/set", file, UNIT, file_bytes);
    int rc = checkpoint_set_open("/test/set", &set, fixture_why);
    EXPECT(rc < 0 || (set.count == count && set.parts[count - 1].end == file_bytes));
    return rc;
}

REPLICA_SCENARIO(sets, 1)
{
    struct checkpoint_set set;
    EXPECT(open_set(1, 2 * UNIT) == 0);
    EXPECT(open_set(CHECKPOINT_SET_MAX, (CHECKPOINT_SET_MAX + 1) * UNIT) == 0);
    EXPECT(open_set(2, 2 * UNIT) == -SKEIN_ECORRUPT);
    EXPECT_HAS(fixture_why, "the sizes of the parts do not add up to the size of the file");
    put_file("/test/set", "REDIS0011", 9, 9);
    EXPECT(checkpoint_set_open("/test/set", &set, fixture_why) == -SKEIN_EFORMAT);
    EXPECT_HAS(fixture_why, "is not a Skein backup: it is a Redis RDB file");
}

REPLICA_SCENARIO(foreign_files, 1)
{
    static const struct {
        const char *head;
        size_t count;
        const char *kind;
    } files[] = {{"....SKEINCKP", 12, "unknown"},
                 {"....SKEINCKP", 11, "another file of a data directory"},
                 {"BZh", 3, "bzip2"},
                 {"BZh", 2, "unknown"},
                 {"two words\tand\r\n.\1", 16, "a text file"},
                 {"two words\tand\r\n.\1", 15, "unknown"},
                 {"two words\tand\r\n.\1", 17, "unknown"}};
    for (size_t i = 0; i < BASE_COUNT_OF(files); i++) {
        const char *kind = foreign_file_kind((const uint8_t *)files[i].head, files[i].count);
        EXPECT_HAS(kind ? kind : "unknown", files[i].kind);
    }
}

/* ---- receiving ---- */

static struct checkpoint_receiver *
begin_receiving(const struct checkpoint_identity *identity, uint64_t offset)
{
    struct checkpoint_receiver *receiver;
    EXPECT(test_exists("/test/in") || skein_file_mkdir("/test/in", 0700) == 0);
    EXPECT(checkpoint_receive_begin(&receiver, "/test/in", identity) == 0);
    EXPECT(checkpoint_receive_offset(receiver) == offset);
    return receiver;
}

REPLICA_SCENARIO(receiving, 1)
{
    char part[CHECKPOINT_PATH_BYTES];
    struct checkpoint_identity identity = make(100);
    struct raft_snapshot other = plain.snapshot;
    /* The header is kept as soon as it is complete, and an empty piece may follow the last. */
    struct checkpoint_receiver *receiver = begin_receiving(&identity, 0);
    EXPECT(checkpoint_receive(receiver, 0, file, UNIT) == 0);
    checkpoint_receive_close(receiver);
    receiver = begin_receiving(&identity, UNIT);
    EXPECT(checkpoint_receive(receiver, 0, file, identity.file_bytes) == 0);
    EXPECT(checkpoint_receive(receiver, identity.file_bytes, file, 0) == 0);
    checkpoint_receive_close(receiver);
    other.term++;
    receiver = begin_receiving(&identity, identity.file_bytes);
    EXPECT(checkpoint_receive_commit(receiver, NULL, &other, fixture_why) == -SKEIN_ECORRUPT);
    EXPECT_HAS(fixture_why, "is not the one that was announced");
    EXPECT(fixture_file_count("/test/in", "") == 0);

    /* A part with the right header and another content is not continued. */
    EXPECT(checkpoint_part_path("/test/in", &identity, part) == 0);
    content[0] ^= 1;
    make(100);
    test_copy(path, part);
    content[0] ^= 1;
    make(100);
    receiver = begin_receiving(&identity, 0);
    EXPECT(checkpoint_receive(receiver, 0, file, identity.file_bytes) == 0);
    fixture_break(BACKEND_RENAME, "", -EIO);
    EXPECT(checkpoint_receive_commit(receiver, NULL, &plain.snapshot, fixture_why) == -EIO);
    EXPECT_HAS(fixture_why, "cannot install the checkpoint /test/in/");
}

/* ---- the directory ---- */

static int
count_pause(void *count)
{
    ++*(uint32_t *)count;
    return 0;
}

/* A part goes once a file of its index is there. The largest spare has 256 MiB. */
REPLICA_SCENARIO(pruning, 1)
{
    char other[CHECKPOINT_PATH_BYTES];
    const struct checkpoint_identity identity = make(0);
    EXPECT(checkpoint_part_path("/test", &identity, other) == 0);
    test_copy(path, other);
    snprintf(other, sizeof other, "%.500s.part", path); /* a name without an identity */
    test_copy(path, other);
    for (uint32_t over = 2; over-- > 0;) {
        uint32_t pause_count = 0;
        checkpoint_path("/test", 4, other, sizeof other);
        put_file(other, NULL, 0, (256 + over) * (uint64_t)MIB);
        EXPECT(checkpoint_prune("/test", 1,
                                &(struct checkpoint_gently){count_pause, &pause_count}) == 0);
        EXPECT(pause_count == 256 * over && fixture_file_count("/test", "") == 2 - over);
    }
}

REPLICA_SCENARIO(long_paths, 1)
{
    const struct checkpoint_identity identity = {0};
    char dir[600], name[300], cut[41];
    struct bytes data = {0};
    memset(cut, '#', sizeof cut);
    checkpoint_path("/test", 5, cut, 41);
    EXPECT(strlen(cut) == 40);
    EXPECT(checkpoint_part_path("", &identity, path) == 0);
    const int room = (int)(sizeof path - 1 - strlen(path));
    for (int over = 0; over <= 1; over++) {
        snprintf(dir, sizeof dir, "%0*d", room + over, 0);
        EXPECT(checkpoint_part_path(dir, &identity, path) == (over ? -ENAMETOOLONG : 0));
        /* A checkpoint's path has at most 502 bytes, which leaves room for a suffix. */
        struct checkpoint_writer *writer;
        checkpoint_path("", plain.snapshot.index, path, sizeof path);
        snprintf(dir, sizeof dir, "/%0250d/%0*d", 0, 502 - 252 - (int)strlen(path) + over, 0);
        EXPECT(checkpoint_create(&writer, dir, &plain) == (over ? -ENAMETOOLONG : -ENOENT));
        /* A small file's path has at most 511 bytes, also with `.tmp`. */
        snprintf(dir, sizeof dir, "/test/%0254d", 0);
        EXPECT(over || skein_file_mkdir(dir, 0700) == 0);
        snprintf(name, sizeof name, "%0*d", 246 + over, 0);
        EXPECT(smallfile_write(dir, name, "SKEINXYZ", 1, "", 0) == (over ? -ENAMETOOLONG : 0));
        snprintf(name, sizeof name, "%0*d", 250 + over, 0);
        EXPECT(smallfile_read(dir, name, "SKEINXYZ", 1, 0, &data, fixture_why) ==
               (over ? -ENAMETOOLONG : -ENOENT));
    }
}

/* ---- blocks ---- */

/* A header, a block of one byte and a footer, in a buffer that held @junk. */
static void
encode_file(uint8_t *to, int junk)
{
    memset(to, junk, 3 * UNIT);
    checkpoint_header_encode(to, &plain);
    struct checkpoint_scan sums = {checkpoint_header_seed(to), 1, 1};
    to[UNIT + CHECKPOINT_BLOCK_HEAD_BYTES] = 'x';
    checkpoint_block_seal(to + UNIT, sums.seed, 0, 1);
    sums.chain = checkpoint_chain(0, to + UNIT);
    checkpoint_footer_encode(to + 2 * UNIT, &sums);
}

static void
expect_damage(size_t bytes, const char *text)
{
    put_file(path, file, bytes, bytes);
    expect_newest(-SKEIN_ECORRUPT, text);
    encode_file(file, 0);
}

REPLICA_SCENARIO(damaged_blocks, 1)
{
    make(0);
    encode_file(file, 0);
    encode_file(file + 3 * UNIT, 1);
    EXPECT(memcmp(file, file + 3 * UNIT, 3 * UNIT) == 0);
    const uint32_t seed = checkpoint_header_seed(file);
    expect_damage(4 * UNIT, "at byte 12288: there are bytes after the footer");
    file[UNIT + 100] ^= 1;
    expect_damage(3 * UNIT, "at byte 4096: checksum does not match");
    checkpoint_block_seal(file + UNIT, seed, 1, 1);
    expect_damage(3 * UNIT, "at byte 4096: block out of order");
    checkpoint_block_seal(file + UNIT, seed, 0, 2);
    expect_damage(3 * UNIT, "at byte 8192: the footer contradicts the blocks");
    checkpoint_block_seal(file + 2 * UNIT, seed, 1, 1); /* after one that is not full */
    expect_damage(3 * UNIT, "at byte 8192: block out of order");
}

static int
fail_after_rename(void *has_renamed, const struct backend_op *op)
{
    *(bool *)has_renamed |= op->kind == BACKEND_RENAME;
    return *(bool *)has_renamed && op->kind == BACKEND_SYNC ? -EIO : 0;
}

/* A file whose name may not be durable is not reported as written. */
REPLICA_SCENARIO(unsynced_directories, 1)
{
    struct sim_disk_faults *faults = sim_disk_faults(fixture_host()->disk);
    const struct checkpoint_identity identity = make(100);
    struct checkpoint_writer *writer;
    bool has_renamed = false;
    faults->owner = &has_renamed;
    for (int fails = 0; fails <= 1; fails++) {
        struct checkpoint_receiver *receiver = begin_receiving(&identity, 0);
        EXPECT(checkpoint_receive(receiver, 0, file, identity.file_bytes) == 0);
        faults->intercept = fails ? fail_after_rename : NULL;
        snprintf(fixture_why, sizeof fixture_why, "untouched");
        EXPECT(checkpoint_receive_commit(receiver, NULL, &plain.snapshot, fixture_why) ==
               (fails ? -EIO : 0));
        EXPECT_HAS(fixture_why, fails ? "cannot sync the directory of /test/in/" : "untouched");
    }
    EXPECT(checkpoint_create(&writer, "/test", &plain) == 0);
    has_renamed = false;
    EXPECT(checkpoint_commit(writer) == -EIO);
    faults->intercept = NULL;
}

/* A byte after the longest content is noticed too. */
REPLICA_SCENARIO(small_file_with_a_tail, 1)
{
    struct bytes data;
    EXPECT(smallfile_write("/test", "small", "SKEINXYZ", 1, "abc", 3) == 0);
    int handle = skein_file_open("/test/small", SKEIN_FILE_RDWR, 0);
    uint64_t file_bytes;
    EXPECT(skein_file_size(handle, &file_bytes) == 0);
    EXPECT(skein_file_pwrite(handle, "d", 1, file_bytes, 0) == 0);
    skein_close(handle);
    EXPECT(smallfile_read("/test", "small", "SKEINXYZ", 1, 3, &data, fixture_why) ==
           -SKEIN_ECORRUPT);
    EXPECT_HAS(fixture_why, "its length is wrong");
}
