/* SPDX-License-Identifier: Apache-2.0 */
/* Deleting a stream's entries by id: XDEL, XDELEX and XACKDEL. */
#include "kv/machine/exec_stream.h"

/* What is replied for an id. */
enum { NOT_FOUND = -1, DELETED = 1, STILL_REFERENCED = 2 };

struct deletion {
    enum kv_stream_references references;
    const struct kv_arg *ids;
    int64_t id_count;
};

KV_EXEC_COMMAND(xdel)
{
    struct kv_stream stream;
    struct stream_id id;
    int64_t deleted = 0;
    bool valid = true;
    if (!kv_exec_open_stream(exec, &stream, argv[1]))
        return;
    for (uint32_t i = 2; i < argc && valid && kv_stream_exists(&stream); i++)
        valid = kv_exec_id_arg(exec, argv[i], &id);
    for (uint32_t i = 2; i < argc && valid; i++)
        deleted += kv_stream_parse_id(argv[i], 0, &id) && kv_stream_delete(&stream, id);
    if (valid)
        kv_exec_integer(exec, deleted);
    kv_stream_close(&stream, "xdel");
}

bool
kv_stream_parse_references(struct kv_arg word, enum kv_stream_references *out)
{
    if (kv_exec_is(word, "keepref"))
        *out = KV_KEEP_REFERENCES;
    else if (kv_exec_is(word, "delref"))
        *out = KV_DELETE_REFERENCES;
    else if (kv_exec_is(word, "acked"))
        *out = KV_ONLY_UNREFERENCED;
    else
        return false;
    return true;
}

static bool
parse_deletion(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc, uint32_t at,
               struct deletion *out)
{
    *out = (struct deletion){0};
    for (bool has_references = false; at < argc; at++) {
        if (!has_references && kv_stream_parse_references(argv[at], &out->references)) {
            has_references = true;
            continue;
        }
        if (at + 1 == argc || !kv_exec_is(argv[at], "ids")) {
            kv_exec_syntax_error(exec);
            return false;
        }
        if (!kv_exec_range_arg(exec, argv[++at], 1, INT64_MAX,
                               "ERR Number of IDs must be a positive integer", &out->id_count))
            return false;
        if (out->id_count >= argc - at) {
            kv_exec_error(exec, "ERR The `numids` parameter must match the number of arguments");
            return false;
        }
        out->ids = argv + at + 1;
        at += (uint32_t)out->id_count;
    }
    return true;
}

/* With a @group, the entry must be pending there, and is acknowledged first. */
static int
delete_entry(struct kv_stream *stream, const struct stream_group *group, struct stream_id id,
             enum kv_stream_references references)
{
    if (group && !kv_stream_remove_pending(stream, group, id))
        return NOT_FOUND;
    if (kv_stream_release(stream, id, references) != KV_STREAM_RELEASED)
        return STILL_REFERENCED;
    return kv_stream_delete(stream, id) || group ? DELETED : NOT_FOUND;
}

static void
delete_entries(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc, bool acknowledges)
{
    struct kv_stream stream;
    struct stream_group group;
    struct deletion deletion;
    struct stream_id id;
    if (!kv_exec_open_stream(exec, &stream, argv[1]))
        return;
    uint64_t length = stream.length;
    bool valid = parse_deletion(exec, argv, argc, acknowledges ? 3 : 2, &deletion);
    bool found =
        acknowledges ? kv_stream_find_group(&stream, argv[2], &group) : kv_stream_exists(&stream);
    for (int64_t i = 0; i < deletion.id_count && valid && found; i++)
        valid = kv_exec_id_arg(exec, deletion.ids[i], &id);
    if (valid)
        kv_exec_array(exec, (uint64_t)deletion.id_count);
    for (int64_t i = 0; i < deletion.id_count && valid; i++) {
        int result = NOT_FOUND;
        if (found && kv_stream_parse_id(deletion.ids[i], 0, &id))
            result = delete_entry(&stream, acknowledges ? &group : NULL, id, deletion.references);
        kv_exec_integer(exec, result);
    }
    kv_stream_close(&stream, stream.length < length ? "xdel" : NULL);
}

KV_EXEC_COMMAND(xdelex)
{
    delete_entries(exec, argv, argc, false);
}

KV_EXEC_COMMAND(xackdel)
{
    delete_entries(exec, argv, argc, true);
}
