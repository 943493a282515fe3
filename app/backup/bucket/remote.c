/* SPDX-License-Identifier: Apache-2.0 */
/* A place that rclone reaches. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "app/backup/bucket/bucket.h"
#include "skein/file.h"

/* Exit statuses of rclone. */
#define NO_SUCH_FOLDER 3
#define NO_SUCH_FILE 4

static int
run(struct place *place, struct tool tool, uint64_t deadline_ns)
{
    tool.deadline_ns = deadline_ns;
    return tool_run(&tool) == 0 ? 0 : -EIO;
}

/* **Returns** -ENOENT, without a message, for "not found". Any HTTP status 404 gives that. */
static int
run_leniently(struct place *place, struct tool tool, uint64_t deadline_ns)
{
    struct wire_writer errors = {0};
    tool.errors = &errors;
    tool.deadline_ns = deadline_ns;
    int status = tool_run(&tool);
    bool is_missing = status == NO_SUCH_FOLDER || status == NO_SUCH_FILE;
    if (!is_missing)
        fputs(tool_text(&errors), stderr);
    wire_writer_deinit(&errors);
    if (is_missing)
        return -ENOENT;
    return status == 0 ? 0 : -EIO;
}

static int
list_folder(struct place *place, const char *folder, struct place_files *out_files,
            uint64_t deadline_ns)
{
    const struct bucket_text path = bucket_path(place, folder);
    struct wire_writer lines = {0};
    const struct tool tool = {{"rclone", "lsf", "--format", "sp", "--separator", " ", path.text},
                              .output = &lines};
    int rc = run_leniently(place, tool, deadline_ns);
    char *rest, *name;
    for (char *line = strtok_r(tool_text(&lines), "\n", &rest); rc == 0 && line;
         line = strtok_r(NULL, "\n", &rest)) {
        int64_t bytes = strtoll(line, &name, 10);
        if (name > line && *name == ' ')
            place_files_add(out_files, name + 1, bytes);
    }
    wire_writer_deinit(&lines);
    return rc;
}

static int
read_file(struct place *place, const char *name, struct wire_writer *out, uint64_t deadline_ns)
{
    const struct bucket_text path = bucket_path(place, name);
    int rc = run_leniently(place, (struct tool){{"rclone", "cat", path.text}, .output = out},
                           deadline_ns);
    return rc == -ENOENT ? 0 : rc;
}

static int
transfer(struct place *place, const char *verb, const char *from, const char *to,
         uint64_t deadline_ns)
{
    return run(place, (struct tool){{"rclone", verb, "--ignore-times", from, to}}, deadline_ns);
}

static int
ask_features(struct bucket *bucket)
{
    struct wire_writer features = {0};
    const struct tool tool = {{"rclone", "backend", "features", bucket->root}, .output = &features};
    int rc = run(&bucket->place, tool, place_deadline(&bucket->place, 0));
    if (rc == 0)
        bucket->moving =
            strstr(tool_text(&features), "\"Move\": true") ? BUCKET_MOVES : BUCKET_CANNOT_MOVE;
    wire_writer_deinit(&features);
    return rc;
}

static int
upload(struct place *place, const char *path, const char *name, uint64_t deadline_ns)
{
    struct bucket *bucket = bucket_of(place);
    if (bucket->moving == BUCKET_MOVE_UNKNOWN && ask_features(bucket) < 0)
        return -EIO;
    if (bucket->moving == BUCKET_CANNOT_MOVE)
        return transfer(place, "copyto", path, bucket_path(place, name).text, deadline_ns);
    /* A file system, as behind SFTP, shows half an upload, which would pass for a whole one. */
    const struct bucket_text part = bucket_part_path(bucket, name);
    int rc = transfer(place, "copyto", path, part.text, deadline_ns);
    if (rc == 0)
        rc = transfer(place, "moveto", part.text, bucket_path(place, name).text,
                      place_deadline(place, 0));
    return rc;
}

static int
write_file(struct place *place, const char *name, struct bytes content, uint64_t deadline_ns)
{
    const struct bucket_text local = bucket_text("%s/stored", bucket_of(place)->work);
    int rc = skein_file_store(local.text, content.data, content.count, 0600);
    if (rc == 0)
        return upload(place, local.text, name, deadline_ns);
    place_say(place, PLACE_ERROR, "cannot write %s: %s", local.text, skein_error_text(rc));
    return rc;
}

static int
run_on_files(struct place *place, struct tool tool, const struct place_files *files,
             uint64_t deadline_ns)
{
    struct wire_writer lines = {0};
    skein_assert(files->count > 0);
    for (size_t i = 0; i < files->count; i++) {
        wire_put_raw(&lines, files->list[i].name, strlen(files->list[i].name));
        wire_put_u8(&lines, '\n');
    }
    tool.input = bytes_borrow(lines.data, lines.count);
    int rc = run(place, tool, deadline_ns);
    wire_writer_deinit(&lines);
    return rc;
}

static int
remove_files(struct place *place, const struct place_files *files, uint64_t deadline_ns)
{
    if (files->count != 1)
        return run_on_files(
            place,
            (struct tool){{"rclone", "delete", "--files-from-raw", "-", bucket_of(place)->root}},
            files, deadline_ns);
    /* This needs no listing. */
    const struct bucket_text path = bucket_path(place, files->list[0].name);
    return run(place, (struct tool){{"rclone", "deletefile", path.text}}, deadline_ns);
}

static void
tidy(struct place *place, const char *folder, uint64_t deadline_ns)
{
    static const char parts[] = "/" SHIP_PART_PREFIX "*";
    const struct bucket_text path = bucket_path(place, folder);
    const struct tool tool = {
        {"rclone", "delete", "--max-depth", "1", "--min-age", "1d", "--include", parts, path.text}};
    if (bucket_of(place)->moving == BUCKET_MOVES)
        (void)run(place, tool, deadline_ns);
}

int
bucket_download(struct bucket *bucket, const char *folder, const struct place_files *files,
                const char *to)
{
    const struct bucket_text from = bucket_path(&bucket->place, folder);
    const struct tool tool = {
        {"rclone", "copy", "--no-traverse", "--files-from-raw", "-", from.text, to}};
    return run_on_files(&bucket->place, tool, files, 0);
}

void
bucket_use_remote(struct bucket *bucket)
{
    bucket->place = (struct place){list_folder, read_file, write_file, upload, remove_files, tidy};
}
