/* SPDX-License-Identifier: Apache-2.0 */
/* XGROUP: creating and removing consumer groups and their consumers. */
#include "kv/machine/exec/steps.h"
#include "kv/machine/exec_stream.h"

struct options {
    bool make_stream;
    int64_t read_count;
};

static bool
parse_options(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc, bool creates,
              struct options *out)
{
    *out = (struct options){.read_count = -1};
    for (uint32_t i = 5; i < argc; i++) {
        if (creates && kv_exec_is(argv[i], "mkstream")) {
            out->make_stream = true;
        } else if (i + 1 == argc || !kv_exec_is(argv[i], "entriesread")) {
            kv_exec_subcommand_error(exec, "XGROUP", argv[1]);
            return false;
        } else if (!kv_exec_integer_arg(exec, argv[++i], &out->read_count)) {
            return false;
        } else if (out->read_count < -1) {
            kv_exec_error(exec, "ERR value for ENTRIESREAD must be positive or -1");
            return false;
        }
    }
    return true;
}

/* Opens the stream, and finds the group if @out_group is given. */
static bool
open_stream(struct kv_exec *exec, const struct kv_arg *argv, bool may_be_absent,
            struct kv_stream *stream, struct stream_group *out_group)
{
    if (!kv_exec_open_stream(exec, stream, argv[2]))
        return false;
    if (!may_be_absent && !kv_stream_exists(stream))
        kv_exec_error(exec,
                      "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE "
                      "you may want to use the MKSTREAM option to create an empty stream "
                      "automatically.");
    else if (!out_group || kv_exec_group_of(exec, stream, argv[3], out_group))
        return true;
    kv_stream_close(stream, NULL);
    return false;
}

static void
place_group(struct kv_exec *exec, struct kv_stream *stream, struct stream_group *group,
            struct stream_id id, int64_t read_count, enum kv_entries_read excess)
{
    group->last_id = id;
    group->read_count = read_count;
    if (excess == KV_ENTRIES_READ_LOWERED && read_count > 0 &&
        (uint64_t)read_count > stream->added_count)
        group->read_count = (int64_t)stream->added_count;
    kv_stream_put_group(stream, group);
    kv_exec_ok(exec);
}

static void
create(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc, enum kv_entries_read excess)
{
    struct options options;
    struct kv_stream stream;
    struct stream_group group;
    /* Names of groups and consumers have the limit of keys. */
    if (!parse_options(exec, argv, argc, true, &options) || !kv_exec_sizes_ok(exec, argv[2], 0) ||
        !kv_exec_sizes_ok(exec, argv[3], 0) ||
        !open_stream(exec, argv, options.make_stream, &stream, NULL))
        return;
    struct stream_id id = stream.last_id;
    if (kv_exec_is(argv[4], "$") || kv_exec_id_arg(exec, argv[4], &id)) {
        if (kv_stream_find_group(&stream, argv[3], &group))
            kv_exec_error(exec, "BUSYGROUP Consumer Group name already exists");
        else
            place_group(exec, &stream, &group, id, options.read_count, excess);
    }
    kv_stream_close(&stream, "xgroup-create");
}

static void
set_id(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc, enum kv_entries_read excess)
{
    struct options options;
    struct kv_stream stream;
    struct stream_group group;
    if (!parse_options(exec, argv, argc, false, &options) ||
        !open_stream(exec, argv, false, &stream, &group))
        return;
    struct stream_id id = kv_exec_is(argv[4], "-")   ? STREAM_ID_MIN
                          : kv_exec_is(argv[4], "+") ? STREAM_ID_MAX
                                                     : stream.last_id;
    if (kv_exec_is(argv[4], "$") || kv_exec_is(argv[4], "-") || kv_exec_is(argv[4], "+") ||
        kv_exec_id_arg(exec, argv[4], &id))
        place_group(exec, &stream, &group, id, options.read_count, excess);
    kv_stream_close(&stream, "xgroup-setid");
}

void
kv_exec_place_group(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc,
                    enum kv_entries_read excess)
{
    (kv_exec_is(argv[1], "create") ? create : set_id)(exec, argv, argc, excess);
}

static void
place(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    kv_exec_place_group(exec, argv, argc, KV_ENTRIES_READ_LOWERED);
}

static void
destroy(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    struct kv_stream stream;
    struct stream_group group;
    if (!open_stream(exec, argv, false, &stream, NULL))
        return;
    bool found = kv_stream_find_group(&stream, argv[3], &group);
    if (found)
        kv_stream_remove_group(&stream, &group);
    kv_stream_close(&stream, "xgroup-destroy");
    kv_exec_integer(exec, found);
}

static void
create_consumer(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    struct kv_stream stream;
    struct stream_group group;
    struct stream_consumer consumer;
    if (!kv_exec_sizes_ok(exec, argv[4], 0) || !open_stream(exec, argv, false, &stream, &group))
        return;
    bool found = kv_stream_find_consumer(&stream, &group, argv[4], &consumer);
    if (!found)
        kv_exec_see_consumer(exec, &stream, &group, argv[4], &consumer);
    kv_stream_close(&stream, NULL);
    kv_exec_integer(exec, !found);
}

static void
delete_consumer(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    struct kv_stream stream;
    struct stream_group group;
    struct stream_consumer consumer;
    if (!open_stream(exec, argv, false, &stream, &group))
        return;
    bool found = kv_stream_find_consumer(&stream, &group, argv[4], &consumer);
    kv_exec_integer(exec,
                    found ? (int64_t)kv_stream_remove_consumer(&stream, &group, &consumer) : 0);
    kv_stream_close(&stream, "xgroup-delconsumer");
}

static void
help(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    static const char *const lines[] = {
        "XGROUP CREATE <key> <group> <id|$> [MKSTREAM] [ENTRIESREAD <n>]",
        "XGROUP SETID <key> <group> <id|$> [ENTRIESREAD <n>]",
        "XGROUP DESTROY <key> <group>",
        "XGROUP CREATECONSUMER <key> <group> <consumer>",
        "XGROUP DELCONSUMER <key> <group> <consumer>",
        NULL};
    kv_exec_help(exec, lines);
}

KV_EXEC_COMMAND(xgroup)
{
    static const struct kv_subcommand table[] = {
        {"create", -5, place},
        {"setid", -5, place},
        {"destroy", 4, destroy},
        {"createconsumer", 5, create_consumer},
        {"delconsumer", 5, delete_consumer},
        {"help", 2, help},
    };
    kv_exec_subcommand(exec, "XGROUP", table, BASE_COUNT_OF(table), argv, argc);
}
