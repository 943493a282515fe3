/* SPDX-License-Identifier: Apache-2.0 */
/* Random calls on files and folders. A few names are used again and again, so that calls meet. */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/amount.h"
#include "conformance/agreement/sequence.h"
#include "skein/file_map.h"
#include "skein/file_stream.h"
#include "skein/file_watch.h"
#include "skein/net.h"

#define BLOCK 4096u
#define MAP_BYTES (4 * BLOCK)
#define CLOSED 9999
#define PATH_BYTES 4800

static struct file {
    int handle;
    uint32_t flags, map_flags;
    bool is_directory;
    struct skein_map *map;
    uint64_t map_offset;
} files[3];
/* Direct I/O and a full disk are tried only in sequences of whole blocks. */
static bool is_aligned;

static void
draw_path(char out[PATH_BYTES], bool is_plain)
{
    static const char *const plain[] = {"a", "a", "b", "d", "d", "d/a", "d/e", "d/e/a", "/a", "e"};
    static const char *const odd[] = {
        "",       "/",           ".",
        "..",     "a/",          "d/",
        "b//",    "a/.",         "d/.",
        "d/..",   "a/..",        "a/../b",
        "d/../a", "x/../a",      "../../a",
        "./d//a", "d/e/../../b", "...",
        "a/b",    "a b",         "d/1/2/3/4/5/6/7/8/9/0/1/2/3/4/5/6/7/8/9"};
    uint64_t dice = is_plain ? 99 : BELOW(40), extra = BELOW(2);
    snprintf(out, PATH_BYTES, "%s", dice < 14 ? ONE_OF(odd) : ONE_OF(plain));
    if (dice == 0) { /* the longest name, or one byte more */
        memset(out, 'n', 256);
        strcpy(out + 255 + extra, BELOW(3) ? "" : "/a");
    } else if (dice == 1) { /* the same for a path */
        memset(out, '/', 4096);
        strcpy(out + 4094 + extra, "a");
    }
    sequence_note((int64_t)strlen(out), "path \"%.50s\"", out);
}

static uint64_t
draw_amount(bool may_be_huge)
{
    static const uint64_t usual[] = {0, 0, 1, 100, 511, 4095, 4096, 4097, 8192, 12289, 70000};
    static const uint64_t huge[] = {1ull << 32, (1ull << 40) - 1, 1ull << 63, UINT64_MAX};
    uint64_t amount = may_be_huge && BELOW(10) == 0 ? ONE_OF(huge) : ONE_OF(usual);
    if (is_aligned)
        amount = (amount + BLOCK - 1) / BLOCK * BLOCK;
    sequence_note((int64_t)amount, "amount");
    return amount;
}

static void
close_file(struct file *file)
{
    skein_map_close(file->map);
    if (file->handle != CLOSED)
        NOTE(skein_close(file->handle));
    *file = (struct file){CLOSED};
}

static void
open_file(struct file *file, const char *path, uint32_t flags)
{
    struct skein_stat stat;
    close_file(file);
    int handle = skein_file_open(path, flags, 0600);
    if (sequence_note(handle < 0 ? handle : 0, "open with flags %u", flags) == 0 &&
        NOTE(skein_file_stat(path, &stat)) == 0)
        *file = (struct file){handle, flags, .is_directory = stat.is_directory};
}

static void
open_any(struct file *file)
{
    char path[PATH_BYTES];
    uint32_t flags = 1 + (uint32_t)BELOW(3);
    for (uint32_t bit = SKEIN_FILE_CREATE; bit <= SKEIN_FILE_DSYNC; bit *= 2)
        flags |= BELOW(bit == SKEIN_FILE_CREATE ? 2 : 5) == 0 ? bit : 0;
    if (!is_aligned)
        flags &= ~SKEIN_FILE_DIRECT;
    if (flags & SKEIN_FILE_DIRECTORY) /* Linux changed its answer to both in 6.4 */
        flags &= ~SKEIN_FILE_CREATE;
    draw_path(path, false);
    open_file(file, path, flags);
}

static void
inspect(const char *path)
{
    struct skein_names names = {0};
    struct skein_stat stat = {0};
    void *data = NULL;
    size_t bytes = 0;
    if (NOTE(skein_file_stat(path, &stat)) == 0 && !NOTE(stat.is_directory))
        NOTE((int64_t)stat.size_bytes);
    NOTE(skein_file_list(path, &names));
    for (size_t i = 0; i < names.count; i++)
        sequence_note(0, "has %.50s", names.names[i]);
    skein_names_deinit(&names);
    if (NOTE(skein_file_load(path, 100000, &data, &bytes)) == 0)
        sequence_note_data((int64_t)bytes, data);
    skein_free(data);
}

static void
use_path(struct file *unused)
{
    char path[PATH_BYTES];
    draw_path(path, false);
    switch (BELOW(9)) {
    case 0:
        NOTE(skein_file_mkdir(path, 0700));
        break;
    case 1:
        NOTE(skein_file_make_path(path, 0700));
        break;
    case 2:
        NOTE(skein_file_unlink(path, 0));
        break;
    case 3:
        NOTE(skein_file_unlink(path, SKEIN_FILE_DIRECTORY));
        break;
    case 4:
        NOTE(skein_file_remove_tree(path));
        break;
    case 5:
        NOTE(skein_file_sync_directory(path));
        break;
    case 6:
        NOTE(skein_file_store(path, sequence_source, draw_amount(false), 0600));
        break;
    default:
        inspect(path);
    }
}

static void
rename_any(struct file *unused)
{
    char from[PATH_BYTES], to[PATH_BYTES];
    bool is_source_plain = BELOW(2);
    draw_path(from, is_source_plain);
    draw_path(to, !is_source_plain);
    int rc = BELOW(2) ? skein_file_rename(from, to) : skein_file_rename_durable(from, to);
    /* Kernels and backends differ in which of two mistakes they report. */
    size_t bytes = strlen(is_source_plain ? to : from);
    bool is_malformed =
        bytes == 0 || bytes > 255 || (is_source_plain ? to : from)[bytes - 1] == '/';
    sequence_note(is_malformed ? rc < 0 : rc, "rename");
}

static void
transfer(struct file *file)
{
    uint64_t offset = draw_amount(true), bytes = draw_amount(false);
    uint32_t flags = BELOW(2) ? SKEIN_FILE_DSYNC : 0;
    bool writes = BELOW(2), is_vector = BELOW(2);
    uint8_t *data = writes ? sequence_source + BELOW(8) * BLOCK : sequence_target;
    size_t first = amount_min(bytes, is_aligned ? BLOCK : 77);
    struct iovec iov[] = {{data, first}, {data, 0}, {data + first, bytes - first}};
    if (offset > INT64_MAX && (file->handle == CLOSED || file->is_directory))
        return;
    if (writes && is_vector)
        NOTE(skein_file_pwritev(file->handle, iov, 3, offset, flags));
    else if (writes)
        NOTE(skein_file_pwrite(file->handle, data, bytes, offset, flags));
    else if (is_vector)
        sequence_note_data(skein_file_preadv(file->handle, iov, 3, offset), data);
    else
        sequence_note_data(skein_file_pread(file->handle, data, bytes, offset), data);
}

static void
change_space(const struct file *file, uint64_t offset, uint64_t bytes)
{
    switch (BELOW(5)) {
    case 0:
        NOTE(skein_file_allocate(file->handle, offset, bytes));
        break;
    case 1:
        NOTE(skein_file_reserve(file->handle, offset, bytes));
        break;
    case 2:
        NOTE(skein_file_punch(file->handle, offset, bytes));
        break;
    case 3:
        NOTE(skein_file_zero(file->handle, offset, bytes));
        break;
    default:
        NOTE(skein_file_truncate(file->handle, offset));
    }
}

static void
use_space(struct file *file)
{
    uint64_t offset = draw_amount(file->handle != CLOSED);
    change_space(file, offset, draw_amount(false));
}

static void
meet_full_disk(struct file *file)
{
    if (!is_aligned)
        return;
    uint64_t offset = draw_amount(false);
    sequence_fill_disk(true);
    sequence_note(0, "the disk is full");
    if (BELOW(2))
        NOTE(skein_file_pwrite(file->handle, sequence_source, BLOCK, offset, 0));
    else
        change_space(file, offset, BLOCK);
    sequence_fill_disk(false);
}

static void
use_handle(struct file *file)
{
    struct skein_file_alignment alignment;
    struct skein_endpoint endpoint;
    uint64_t bytes = 0;
    switch (BELOW(9)) {
    case 0:
        NOTE(skein_file_sync(file->handle, BELOW(2) ? SKEIN_FILE_DATA_ONLY : 0));
        break;
    case 1:
        NOTE(skein_file_alignment(file->handle, &alignment));
        break;
    case 2:
        NOTE(skein_net_local(file->handle, &endpoint));
        NOTE(skein_net_peer(file->handle, &endpoint));
        NOTE(skein_socket_shutdown(file->handle));
        break;
    case 3:
        close_file(file);
        break;
    case 4:
    case 5:
    case 6:
        NOTE(skein_file_lock(file->handle));
        break;
    default:
        if (NOTE(skein_file_size(file->handle, &bytes)) == 0 && !file->is_directory)
            NOTE((int64_t)bytes);
    }
}

/* On tmpfs, even reading a hole through a map takes space, so maps stay apart from full disks. */
static void
use_map(struct file *file)
{
    if (is_aligned)
        return;
    if (!file->map) {
        file->map_flags = BELOW(4) ? SKEIN_FILE_RDWR : SKEIN_FILE_RDONLY;
        file->map_offset = BELOW(2) * BLOCK;
        if (NOTE(skein_map_open(&file->map, file->handle, file->map_offset, MAP_BYTES,
                                file->map_flags)) < 0)
            return;
    }
    uint64_t offset = draw_amount(false), bytes = draw_amount(false);
    switch (BELOW(8)) {
    case 0:
        NOTE(skein_map_write(file->map, offset, sequence_source + 9, bytes));
        break;
    case 1:
        sequence_note_data(skein_map_read(file->map, offset, sequence_target, bytes),
                           sequence_target);
        break;
    case 2:
        NOTE(skein_map_flush(file->map, offset, bytes));
        break;
    case 3:
        NOTE(skein_map_advise(file->map, offset, bytes, (enum skein_map_advice)BELOW(5)));
        break;
    default:
        if (NOTE(skein_map_load(file->map, offset, bytes)) < 0)
            break;
        char *data = (char *)skein_map_data(file->map) + offset;
        sequence_note_data((int64_t)bytes, data);
        if (file->map_flags == SKEIN_FILE_RDWR)
            memcpy(data, sequence_source + BELOW(99), bytes);
    }
}

static void
use_stream(struct file *file)
{
    struct skein_file_stream_options options = {draw_amount(false), 4 * BLOCK, 2};
    size_t bytes = draw_amount(false), done = 0;
    ssize_t n = 1;
    if (BELOW(2)) {
        options.flags = file->flags & (SKEIN_FILE_DIRECT | SKEIN_FILE_DSYNC);
        struct skein_file_writer *writer = skein_file_writer_open(file->handle, &options);
        int rc = skein_file_writer_write(writer, sequence_source, bytes, &done, SKEIN_NEVER);
        NOTE(rc < 0 ? rc : skein_file_writer_flush(writer));
        NOTE(skein_file_writer_close(writer));
        return;
    }
    struct skein_file_reader *reader = skein_file_reader_open(file->handle, &options);
    while (done < bytes && (n = skein_file_reader_read(reader, sequence_target + done, bytes - done,
                                                       SKEIN_NEVER)) > 0)
        done += (size_t)n;
    sequence_note_data(n < 0 ? n : (ssize_t)done, sequence_target);
    skein_file_reader_close(reader);
}

static void
read_events(struct skein_watch *watch, int number)
{
    struct skein_watch_event event = {0};
    NOTE(skein_watch_remove(watch, number));
    NOTE(skein_watch_remove(watch, number));
    while (!(event.what & SKEIN_WATCH_ENDED) && skein_watch_next(watch, &event, SKEIN_NEVER) == 0)
        sequence_note(event.what, "event for %.50s%s", event.name,
                      event.cookie ? " by rename" : "");
    skein_watch_close(watch);
}

void
sequence_of_files(void)
{
    static void (*const steps[])(struct file * file) = {
        open_any,  use_path,       use_path,   rename_any, transfer, transfer,
        use_space, meet_full_disk, use_handle, use_map,    use_map,  use_stream};
    struct skein_watch *watch = NULL;
    struct skein_names names = {0};
    int number = 0;
    is_aligned = BELOW(3) == 0;
    if (BELOW(100) == 0 && NOTE(skein_watch_open(&watch)) == 0) /* closing one takes milliseconds */
        number = NOTE(skein_watch_add(watch, "/", SKEIN_WATCH_CREATED | SKEIN_WATCH_REMOVED));
    files[0] = files[1] = files[2] = (struct file){CLOSED};
    NOTE(skein_file_mkdir("d", 0700));
    open_file(&files[0], "a", SKEIN_FILE_RDWR | SKEIN_FILE_CREATE);
    open_file(&files[1], "a", 1 + (uint32_t)BELOW(2));
    NOTE(skein_file_pwrite(files[0].handle, sequence_source, draw_amount(false), 0, 0));
    for (uint64_t left = 4 + BELOW(24); left > 0; left--) {
        struct file *file = &files[sequence_note((int64_t)BELOW(5) / 2, "file")];
        ONE_OF(steps)(file);
    }
    for (size_t i = 0; i < BASE_COUNT_OF(files); i++) {
        sequence_note_data(skein_file_pread(files[i].handle, sequence_target, 20 * BLOCK, 0),
                           sequence_target);
        close_file(&files[i]);
    }
    NOTE(skein_file_list("/", &names));
    for (size_t i = 0; i < names.count; i++)
        sequence_note(skein_file_remove_tree(names.names[i]), "remove %.50s", names.names[i]);
    skein_names_deinit(&names);
    if (watch)
        read_events(watch, number);
}
