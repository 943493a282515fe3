/* SPDX-License-Identifier: Apache-2.0 */
/* Keys as a whole: removing, renaming, counting, their type. */
#include "kv/command/edition.h"
#include "kv/machine/exec.h"
#include "kv/machine/keyspace/watched.h"

void
kv_exec_cmd_del(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    int64_t removed = 0;
    for (uint32_t i = 1; i < argc; i++)
        removed += kv_exec_delete(exec, argv[i]);
    kv_exec_integer(exec, removed);
}

void
kv_exec_cmd_exists(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    int64_t found = 0;
    for (uint32_t i = 1; i < argc; i++)
        found += kv_keyspace_has(exec->keys, argv[i]);
    kv_exec_integer(exec, found);
}

void
kv_exec_cmd_type(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    struct keyspace_entry entry = {0};
    (void)kv_keyspace_get(exec->keys, argv[1], &entry);
    kv_exec_simple(exec, kv_type_name(entry.type));
    kv_keyspace_entry_deinit(&entry);
}

void
kv_exec_cmd_dbsize(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    kv_exec_integer(exec, (int64_t)kv_keyspace_count(exec->keys));
}

static void
flush(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc, bool all)
{
    if (argc > 2 || (argc == 2 && !kv_exec_is(argv[1], "async") && !kv_exec_is(argv[1], "sync"))) {
        kv_exec_syntax_error(exec);
        return;
    }
    if (all)
        kv_keyspace_clear(exec->keys);
    else
        kv_keyspace_flush(exec->keys);
    kv_exec_ok(exec);
}

void
kv_exec_cmd_flushall(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    flush(exec, argv, argc, true);
}

void
kv_exec_cmd_flushdb(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    flush(exec, argv, argc, false);
}

void
kv_exec_cmd_swapdb(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    int64_t a, b;
    if (!kv_exec_range_arg(exec, argv[1], INT32_MIN, INT32_MAX, "ERR invalid first DB index", &a) ||
        !kv_exec_range_arg(exec, argv[2], INT32_MIN, INT32_MAX, "ERR invalid second DB index", &b))
        return;
    if (a < 0 || a >= KV_DB_COUNT || b < 0 || b >= KV_DB_COUNT) {
        kv_exec_error(exec, "ERR DB index is out of range");
        return;
    }
    if (a != b) {
        kv_watched_unmark_swapped(exec->keys, (uint8_t)a, (uint8_t)b);
        if (exec->edition >= KV_EDITION_MARKS && !exec->keys->is_remote)
            kv_watched_note_swap(exec->keys, (uint8_t)a, (uint8_t)b);
    }
    kv_keyspace_swap(exec->keys, (uint8_t)a, (uint8_t)b);
    kv_exec_ok(exec);
}

/* @only_new: RENAMENX. A key renamed to itself stays as it is. */
static void
rename_key(struct kv_exec *exec, const struct kv_arg *argv, bool only_new)
{
    struct keyspace_entry old;
    if (!kv_keyspace_get(exec->keys, argv[1], &old)) {
        kv_exec_error(exec, "ERR no such key");
        return;
    }
    bool same = kv_exec_same(argv[1], argv[2]);
    bool taken = only_new && (same || kv_keyspace_has(exec->keys, argv[2]));
    bool fits = taken || kv_exec_sizes_ok(exec, argv[2], 0);
    if (fits && !taken && !same) {
        kv_keyspace_unlink(exec->keys, argv[1], &old);
        kv_keyspace_adopt(exec->keys, argv[2], &old);
        kv_keyspace_event(exec->keys, 'g', "rename_from", argv[1]);
        kv_keyspace_event(exec->keys, 'g', "rename_to", argv[2]);
    }
    kv_keyspace_entry_deinit(&old);
    if (fits && only_new)
        kv_exec_integer(exec, !taken);
    else if (fits)
        kv_exec_ok(exec);
}

void
kv_exec_cmd_rename(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    rename_key(exec, argv, false);
}

void
kv_exec_cmd_renamenx(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    rename_key(exec, argv, true);
}

static bool
differs(struct kv_exec *exec, uint8_t db, struct kv_arg from, struct kv_arg to)
{
    if (db != exec->keys->db || !kv_exec_same(from, to))
        return true;
    kv_exec_error(exec, "ERR source and destination objects are the same");
    return false;
}

void
kv_exec_cmd_move(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    struct keyspace *keys = exec->keys;
    struct keyspace_entry old = {0};
    uint8_t from = keys->db, to;
    if (!kv_exec_db_arg(exec, argv[2], &to) || !differs(exec, to, argv[1], argv[1]))
        return;
    keys->db = to;
    bool taken = kv_keyspace_has(keys, argv[1]);
    keys->db = from;
    bool moves = !taken && kv_keyspace_get(keys, argv[1], &old);
    if (moves) {
        kv_keyspace_unlink(keys, argv[1], &old);
        kv_keyspace_event(keys, 'g', "move_from", argv[1]);
        keys->db = to;
        kv_keyspace_adopt(keys, argv[1], &old);
        kv_keyspace_event(keys, 'g', "move_to", argv[1]);
        keys->db = from;
    }
    kv_keyspace_entry_deinit(&old);
    kv_exec_integer(exec, moves);
}

static bool
parse_copy(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc, bool *out_replace,
           uint8_t *out_db)
{
    for (uint32_t i = 3; i < argc; i++) {
        if (kv_exec_is(argv[i], "replace")) {
            *out_replace = true;
        } else if (!kv_exec_is(argv[i], "db") || i + 1 == argc) {
            kv_exec_syntax_error(exec);
            return false;
        } else if (!kv_exec_db_arg(exec, argv[++i], out_db)) {
            return false;
        }
    }
    return differs(exec, *out_db, argv[1], argv[2]);
}

void
kv_exec_cmd_copy(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    struct keyspace *keys = exec->keys;
    struct keyspace_entry old;
    struct kv_object object;
    bool replace = false;
    uint8_t from = keys->db, to = from;
    if (!parse_copy(exec, argv, argc, &replace, &to))
        return;
    if (!kv_keyspace_get(keys, argv[1], &old)) {
        kv_exec_integer(exec, 0);
        return;
    }
    bool is_open = old.type != KV_STRING && kv_object_open(&object, keys, argv[1], old.type);
    keys->db = to;
    if (!replace && kv_keyspace_has(keys, argv[2])) {
        kv_exec_integer(exec, 0);
    } else if (kv_exec_sizes_ok(exec, argv[2], 0)) {
        if (is_open)
            kv_object_copy(&object, argv[2]);
        else
            kv_keyspace_adopt(keys, argv[2], &old);
        kv_keyspace_event(keys, 'g', "copy_to", argv[2]);
        kv_exec_integer(exec, 1);
    }
    keys->db = from;
    if (is_open)
        kv_object_close(&object);
    kv_keyspace_entry_deinit(&old);
}
