/* SPDX-License-Identifier: Apache-2.0 */
/* XNACK: a consumer gives pending entries back, so that any consumer can claim them at once. */
#include "kv/machine/exec_stream.h"

struct release {
    enum { SILENT, FAIL, FATAL } mode; /* the last delivery does not count, counts, or is fatal */
    int64_t delivery_count;            /* -1: the mode decides */
    bool force;
    const struct kv_arg *ids;
    int64_t id_count;
};

static bool
fail(struct kv_exec *exec, const char *error)
{
    kv_exec_error(exec, error);
    return false;
}

static bool
parse_mode(struct kv_exec *exec, struct kv_arg word, struct release *out)
{
    if (kv_exec_is(word, "silent"))
        out->mode = SILENT;
    else if (kv_exec_is(word, "fail"))
        out->mode = FAIL;
    else if (kv_exec_is(word, "fatal"))
        out->mode = FATAL;
    else
        return fail(exec, "ERR mode must be SILENT, FAIL, or FATAL");
    return true;
}

static bool
parse_options(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc, struct release *out)
{
    for (uint32_t at = 4; at < argc; at++) {
        bool has_value = at + 1 < argc;
        if (kv_exec_is(argv[at], "force")) {
            out->force = true;
        } else if (has_value && kv_exec_is(argv[at], "retrycount")) {
            if (!kv_exec_integer_arg(exec, argv[++at], &out->delivery_count))
                return false;
            if (out->delivery_count < 0)
                return fail(exec, "ERR Invalid RETRYCOUNT value, must be >= 0");
        } else if (has_value && kv_exec_is(argv[at], "ids")) {
            if (!kv_exec_range_arg(exec, argv[++at], 1, INT64_MAX,
                                   "ERR numids must be a positive integer", &out->id_count))
                return false;
            if (out->id_count >= argc - at)
                return fail(exec, "ERR number of IDs doesn't match numids");
            out->ids = argv + at + 1;
            at += (uint32_t)out->id_count;
        } else {
            kv_exec_errorf(exec, "ERR Unrecognized XNACK option '%.*s'", KV_SHOWN(argv[at]));
            return false;
        }
    }
    return out->ids || fail(exec, "ERR syntax error, expected IDS keyword");
}

static bool
release_entry(struct kv_stream *stream, const struct stream_group *group,
              const struct release *release, struct stream_id id)
{
    struct stream_pending pending;
    struct tree_cursor cursor;
    bool found = kv_stream_find_pending(stream, &cursor, group, id, &pending);
    kv_tree_close(&cursor);
    if (!found && (!release->force || kv_stream_entries(stream, id, id).count == 0))
        return false;
    int64_t count = kv_stream_deliveries(&pending);
    if (release->delivery_count >= 0)
        count = release->delivery_count;
    else if (release->mode == FATAL)
        count = INT64_MAX;
    else if (release->mode == SILENT && count > 0)
        count--;
    kv_stream_put_released(stream, group, id, (uint64_t)count);
    return true;
}

KV_EXEC_COMMAND(xnack)
{
    struct release release = {.delivery_count = -1};
    struct kv_stream stream;
    struct stream_group group;
    struct stream_id id;
    int64_t count = 0;
    if (!kv_exec_open_group(exec, &stream, argv[1], argv[2], "", &group))
        return;
    bool valid = parse_mode(exec, argv[3], &release) && parse_options(exec, argv, argc, &release);
    for (int64_t i = 0; valid && i < release.id_count; i++)
        valid = kv_exec_id_arg(exec, release.ids[i], &id);
    for (int64_t i = 0; valid && i < release.id_count; i++)
        count += kv_stream_parse_id(release.ids[i], 0, &id) &&
                 release_entry(&stream, &group, &release, id);
    if (valid)
        kv_exec_integer(exec, count);
    kv_stream_close(&stream, NULL);
}
