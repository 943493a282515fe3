/* SPDX-License-Identifier: Apache-2.0 */
/* FUNCTION and FCALL. Like a script, FUNCTION runs on the leader, and the other nodes get only the
 * rows that it writes (scripting.h, libraries.h). */
#include <ctype.h>
#include <string.h>

#include "kv/command/command.h"
#include "kv/command/glob.h"
#include "kv/command/reply.h"
#include "kv/machine/libraries.h"
#include "kv/machine/script_report.h"
#include "kv/rdb/rdb.h"

#define ROW_NAME_BYTES_MAX 300

struct row_name {
    uint8_t bytes[ROW_NAME_BYTES_MAX];
};

/* Builds the name of a row. An overlong name is truncated, but remains longer than any valid
 * name. */
static struct kv_arg
row_name(struct row_name *out, uint8_t kind, struct kv_arg name)
{
    size_t count = name.count < ROW_NAME_BYTES_MAX ? name.count : ROW_NAME_BYTES_MAX - 1;
    out->bytes[0] = kind;
    for (size_t i = 0; i < count; i++)
        out->bytes[1 + i] = kind == KV_ROW_FUNCTION ? (uint8_t)tolower(name.data[i]) : name.data[i];
    return (struct kv_arg){out->bytes, 1 + count};
}

static struct kv_arg
arg_of(struct bytes bytes)
{
    return (struct kv_arg){bytes.data, bytes.count};
}

static bool
get_row(struct kv_script_host *host, uint8_t kind, struct kv_arg name, struct bytes *out_value)
{
    struct kv_scripting *scripting = host->scripting;
    struct row_name row;
    /* On a transaction's coordinator, the read waits for the row's partition. That wait does not
     * count as the function's running time. */
    bool waits = scripting->mode == KV_SCRIPT_COORDINATOR;
    uint64_t begun_ns = waits ? scripting->now_ns() : 0;
    bool found = kv_keyspace_meta_get(host->exec->keys, row_name(&row, kind, name), out_value);
    if (waits)
        host->run.deadline_ns = scripting->deadline_ns += scripting->now_ns() - begun_ns;
    return found;
}

/* Writes a row, or removes it if @value is NULL. */
static void
write_row(struct kv_script_host *host, uint8_t kind, struct kv_arg name, const struct kv_arg *value)
{
    struct row_name row;
    const uint8_t command = KV_INTERNAL_META;
    const struct kv_arg argv[] = {
        {&command, 1}, row_name(&row, kind, name), value ? *value : (struct kv_arg){0}};
    kv_script_host_write(host, argv, value ? 3 : 2);
}

void
kv_exec_cmd_meta(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    if (argv[1].count <= KV_KEY_BYTES_MAX && argc > 2)
        kv_keyspace_meta_put(exec->keys, argv[1], argv[2]);
    else if (argv[1].count <= KV_KEY_BYTES_MAX)
        kv_keyspace_meta_remove(exec->keys, argv[1]);
    kv_exec_ok(exec);
}

/* Row names that are collected during a walk, because the table must not be written while it is
 * walked. */
struct names {
    const struct kv_arg *value; /* collect only the rows with this value, or all rows if NULL */
    struct wire_writer list;
    uint64_t count;
};

static void
collect_name(void *owner, struct kv_arg name, struct kv_arg value)
{
    struct names *names = owner;
    if (names->value && !kv_exec_same(*names->value, value))
        return;
    wire_put_u32(&names->list, (uint32_t)name.count - 1);
    wire_put_raw(&names->list, name.data + 1, name.count - 1);
    names->count++;
}

static struct kv_arg
take_name(struct wire_reader *in)
{
    size_t count = wire_get_u32(in);
    return (struct kv_arg){wire_get_raw(in, count), count};
}

static struct names
names_of(struct kv_script_host *host, uint8_t kind, const struct kv_arg *value)
{
    struct names names = {.value = value};
    kv_keyspace_meta_each(host->exec->keys, KV_ROWS_OF(kind), collect_name, &names);
    return names;
}

static void
remove_rows(struct kv_script_host *host, uint8_t kind, const struct kv_arg *value)
{
    struct names names = names_of(host, kind, value);
    for (struct wire_reader in = wire_reader_of(names.list.data, names.list.count); wire_left(&in);)
        write_row(host, kind, take_name(&in), NULL);
    wire_writer_deinit(&names.list);
}

static bool
has_row(struct kv_script_host *host, uint8_t kind, struct kv_arg name)
{
    struct bytes value = {0};
    bool found = get_row(host, kind, name, &value);
    bytes_unref(&value);
    return found;
}

static bool
fail(struct kv_script_host *host, const char *before, struct kv_arg name, const char *after)
{
    host->result.count = 0;
    kv_reply_errorf(&host->result, "ERR %s%.*s%s", before,
                    (int)(name.count < 128 ? name.count : 128),
                    name.count ? (const char *)name.data : "", after);
    return false;
}

static bool
fail_with(struct kv_script_host *host, const char *text)
{
    return fail(host, text, (struct kv_arg){0}, "");
}

static void
collect_function(void *owner, const struct kv_lua_function *function)
{
    struct names *names = owner;
    wire_put_u32(&names->list, (uint32_t)function->name.count);
    wire_put_raw(&names->list, function->name.data, function->name.count);
}

/* Adds a library. On failure some rows may have been written. If the library exists already, the
 * error is its name between the two strings of @exists. */
static bool
add_library(struct kv_script_host *host, struct kv_arg code, bool replace,
            const char *const exists[2], struct kv_arg *out_name)
{
    struct names functions = {0};
    if (!kv_lua_library_name(code, out_name, &host->result))
        return false;
    if (!replace && has_row(host, KV_ROW_LIBRARY, *out_name))
        return fail(host, exists[0], *out_name, exists[1]);
    bool ok = kv_lua_library(host->scripting->vm, &host->run, code, collect_function, &functions);
    if (ok) {
        remove_rows(host, KV_ROW_FUNCTION, out_name);
        write_row(host, KV_ROW_LIBRARY, *out_name, &code);
    }
    struct wire_reader in = wire_reader_of(functions.list.data, functions.list.count);
    while (ok && wire_left(&in)) {
        struct kv_arg name = take_name(&in);
        ok = !has_row(host, KV_ROW_FUNCTION, name) ||
             fail(host, "Function ", name, " already exists");
        write_row(host, KV_ROW_FUNCTION, name, out_name);
    }
    wire_writer_deinit(&functions.list);
    return ok && (!host->run.aborted || fail_with(host, "the libraries are too large"));
}

static const char *const exists_on_load[] = {"Library '", "' already exists"};
static const char *const exists_on_restore[] = {"Library ", " already exists"};

static bool
function_load(struct kv_script_host *host, const struct kv_arg *argv, uint32_t argc)
{
    struct kv_arg name;
    for (uint32_t i = 2; i + 1 < argc; i++)
        if (!kv_exec_is(argv[i], "replace"))
            return fail(host, "Unknown option given: ", argv[i], "");
    if (!add_library(host, argv[argc - 1], argc > 3, exists_on_load, &name))
        return false;
    kv_reply_bulk(&host->result, name.data, name.count);
    return true;
}

static bool
succeed(struct kv_script_host *host)
{
    kv_reply_simple(&host->result, "OK");
    return true;
}

static bool
function_delete(struct kv_script_host *host, const struct kv_arg *argv, uint32_t argc)
{
    if (!has_row(host, KV_ROW_LIBRARY, argv[2]))
        return fail_with(host, "Library not found");
    remove_rows(host, KV_ROW_FUNCTION, &argv[2]);
    write_row(host, KV_ROW_LIBRARY, argv[2], NULL);
    return succeed(host);
}

static bool
function_flush(struct kv_script_host *host, const struct kv_arg *argv, uint32_t argc)
{
    if (argc > 3)
        return fail(host, "unknown subcommand or wrong number of arguments for '", argv[1],
                    "'. Try FUNCTION HELP.");
    if (argc == 3 && !kv_exec_is(argv[2], "sync") && !kv_exec_is(argv[2], "async"))
        return fail_with(host, "FUNCTION FLUSH only supports SYNC|ASYNC option");
    remove_rows(host, KV_ROW_FUNCTION, NULL);
    remove_rows(host, KV_ROW_LIBRARY, NULL);
    return succeed(host);
}

struct dump {
    struct rdb_writer writer;
    size_t bytes_max; /* a longer result is refused anyway */
};

static void
dump_library(void *owner, struct kv_arg name, struct kv_arg code)
{
    struct dump *dump = owner;
    if (dump->writer.out.count <= dump->bytes_max)
        rdb_write_library(&dump->writer, code);
}

static bool
function_dump(struct kv_script_host *host, const struct kv_arg *argv, uint32_t argc)
{
    struct dump dump = {.bytes_max = host->run.out_bytes_max};
    kv_keyspace_meta_each(host->exec->keys, KV_ROWS_OF(KV_ROW_LIBRARY), dump_library, &dump);
    rdb_write_payload_end(&dump.writer);
    kv_reply_bulk(&host->result, dump.writer.out.data, dump.writer.out.count);
    wire_writer_deinit(&dump.writer.out);
    return true;
}

static bool
function_restore(struct kv_script_host *host, const struct kv_arg *argv, uint32_t argc)
{
    bool flush = argc == 4 && kv_exec_is(argv[3], "flush");
    bool replace = argc == 4 && kv_exec_is(argv[3], "replace");
    struct rdb_reader reader;
    struct wire_writer buffer = {0};
    struct kv_arg code, name;
    if (argc > 4)
        return fail(host, "unknown subcommand or wrong number of arguments for '", argv[1],
                    "'. Try FUNCTION HELP.");
    if (argc == 4 && !flush && !replace && !kv_exec_is(argv[3], "append"))
        return fail_with(
            host, "Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.");
    rdb_reader_init(&reader, argv[2].data, argv[2].count, host->exec->limits);
    reader.inflate_bytes_left = host->scripting->room_bytes;
    if (!rdb_payload_open(&reader))
        return fail_with(host, "DUMP payload version or checksum are wrong");
    if (flush) {
        remove_rows(host, KV_ROW_FUNCTION, NULL);
        remove_rows(host, KV_ROW_LIBRARY, NULL);
    }
    bool ok = true;
    while (ok && wire_left(&reader.in))
        ok = rdb_read_library(&reader, &buffer, &code)
                 ? add_library(host, code, replace, exists_on_restore, &name)
                 : fail_with(host, reader.why);
    wire_writer_deinit(&buffer);
    return ok && succeed(host);
}

/* Returns a copy of the host's exec whose replies go to @out, for use with the kv_exec_*
 * helpers. */
static struct kv_exec
replier(const struct kv_script_host *host, struct wire_writer *out)
{
    struct kv_exec exec = *host->exec;
    exec.out = out;
    return exec;
}

struct listing {
    struct kv_exec exec;
    uint64_t count;
    size_t bytes_max;
    bool is_too_large;
};

static void
list_function(void *owner, const struct kv_lua_function *function)
{
    struct listing *listing = owner;
    struct kv_exec *exec = &listing->exec;
    /* The size is checked for each function, because any number of functions can share one long
     * description. */
    listing->is_too_large |= exec->out->count + function->description.count > listing->bytes_max;
    if (listing->is_too_large)
        return;
    listing->count++;
    kv_exec_map(exec, 3);
    kv_exec_text(exec, "name");
    kv_exec_arg(exec, function->name);
    kv_exec_text(exec, "description");
    if (function->description.data)
        kv_exec_arg(exec, function->description);
    else
        kv_exec_null(exec);
    kv_exec_text(exec, "flags");
    kv_exec_set(exec, (uint64_t)__builtin_popcount(function->flags));
    for (size_t i = 0; i < KV_LUA_FLAG_COUNT; i++)
        if (function->flags >> i & 1)
            kv_exec_simple(exec, kv_lua_flag_names[i]);
}

static bool
list_library(struct kv_script_host *host, struct wire_writer *out, struct kv_arg name,
             bool with_code)
{
    struct listing listing = {.exec = replier(host, out), .bytes_max = host->run.out_bytes_max};
    struct kv_exec *exec = &listing.exec;
    struct bytes code = {0};
    if (!get_row(host, KV_ROW_LIBRARY, name, &code))
        return fail_with(host, "Library not found");
    kv_exec_map(exec, 3 + with_code);
    kv_exec_text(exec, "library_name");
    kv_exec_arg(exec, name);
    kv_exec_text(exec, "engine");
    kv_exec_text(exec, "LUA");
    kv_exec_text(exec, "functions");
    size_t reply_start = kv_exec_position(exec);
    bool ok =
        kv_lua_library(host->scripting->vm, &host->run, arg_of(code), list_function, &listing);
    kv_exec_array_at(exec, reply_start, listing.count);
    if (with_code) {
        kv_exec_text(exec, "library_code");
        kv_exec_arg(exec, arg_of(code));
    }
    bytes_unref(&code);
    return ok && (!listing.is_too_large || fail_with(host, "the libraries are too large"));
}

static bool
function_list(struct kv_script_host *host, const struct kv_arg *argv, uint32_t argc)
{
    const struct kv_arg *pattern = NULL;
    bool with_code = false, ok = true;
    for (uint32_t i = 2; i < argc; i++) {
        if (!with_code && kv_exec_is(argv[i], "withcode"))
            with_code = true;
        else if (pattern || !kv_exec_is(argv[i], "libraryname"))
            return fail(host, "Unknown argument ", argv[i], "");
        else if (++i == argc)
            return fail_with(host, "library name argument was not given");
        else
            pattern = &argv[i];
    }
    struct names names = names_of(host, KV_ROW_LIBRARY, NULL);
    struct wire_reader in = wire_reader_of(names.list.data, names.list.count);
    struct wire_writer libraries = {0};
    uint64_t count = 0;
    while (ok && wire_left(&in) && libraries.count <= host->run.out_bytes_max) {
        struct kv_arg name = take_name(&in);
        if (pattern && !kv_glob_match(pattern->data, pattern->count, name.data, name.count))
            continue;
        ok = list_library(host, &libraries, name, with_code);
        count++;
    }
    if (ok) {
        kv_reply_array(&host->result, count);
        wire_put_raw(&host->result, libraries.data, libraries.count);
    }
    wire_writer_deinit(&libraries);
    wire_writer_deinit(&names.list);
    return ok;
}

static bool
function_stats(struct kv_script_host *host, const struct kv_arg *argv, uint32_t argc)
{
    struct kv_exec exec = replier(host, &host->result);
    kv_exec_map(&exec, 2);
    kv_exec_text(&exec, "running_script");
    kv_exec_null(&exec);
    kv_exec_text(&exec, "engines");
    kv_exec_map(&exec, 1);
    kv_exec_text(&exec, "LUA");
    kv_exec_map(&exec, 2);
    for (int i = 0; i < 2; i++) {
        struct names names = names_of(host, i ? KV_ROW_FUNCTION : KV_ROW_LIBRARY, NULL);
        kv_exec_text(&exec, i ? "functions_count" : "libraries_count");
        kv_exec_integer(&exec, (int64_t)names.count);
        wire_writer_deinit(&names.list);
    }
    return true;
}

static bool
function_kill(struct kv_script_host *host, const struct kv_arg *argv, uint32_t argc)
{
    kv_reply_error(&host->result, "NOTBUSY No scripts in execution right now.");
    return false;
}

static bool
function_help(struct kv_script_host *host, const struct kv_arg *argv, uint32_t argc)
{
    static const char *const lines[] = {"FUNCTION <subcommand> [<arg> ...]. Subcommands are:",
                                        "LOAD [REPLACE] <code>",
                                        "LIST [LIBRARYNAME <pattern>] [WITHCODE]",
                                        "DELETE <library>",
                                        "FLUSH [ASYNC|SYNC]",
                                        "DUMP",
                                        "RESTORE <payload> [FLUSH|APPEND|REPLACE]",
                                        "STATS",
                                        NULL};
    struct kv_exec exec = replier(host, &host->result);
    kv_exec_help(&exec, lines);
    return true;
}

static bool
dispatch(struct kv_script_host *host, const struct kv_arg *argv, uint32_t argc)
{
    static const struct {
        const char *name;
        int arity;
        bool (*run)(struct kv_script_host *host, const struct kv_arg *argv, uint32_t argc);
    } rows[] = {{"delete", 3, function_delete}, {"dump", 2, function_dump},
                {"flush", -2, function_flush},  {"help", 2, function_help},
                {"kill", 2, function_kill},     {"list", -2, function_list},
                {"load", -3, function_load},    {"restore", -3, function_restore},
                {"stats", 2, function_stats}};
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        const struct kv_arg name = {(const uint8_t *)rows[i].name, strlen(rows[i].name)};
        if (!kv_exec_is(argv[1], rows[i].name))
            continue;
        if (!kv_command_arity_ok(&(struct kv_command){.arity = rows[i].arity}, argc))
            return fail(host, "wrong number of arguments for 'function|", name, "' command");
        return rows[i].run(host, argv, argc);
    }
    return fail(host, "unknown subcommand '", argv[1], "'. Try FUNCTION HELP.");
}

void
kv_exec_cmd_function(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    struct kv_script_host host;
    if (!kv_script_host_open(&host, exec))
        return;
    bool ok = dispatch(&host, argv, argc);
    if (ok && (host.run.aborted || host.result.count > host.run.out_bytes_max))
        ok = fail_with(&host, "the libraries are too large");
    host.scripting->undo = !ok;
    kv_script_host_close(&host);
}

void
kv_exec_cmd_fcall(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    struct kv_script_host host;
    struct bytes library = {0}, code = {0};
    if (!kv_script_host_open(&host, exec))
        return;
    kv_running_begin(&host, argv, argc);
    if (!get_row(&host, KV_ROW_FUNCTION, argv[1], &library) ||
        !get_row(&host, KV_ROW_LIBRARY, arg_of(library), &code))
        fail_with(&host, "Function not found");
    else if (kv_script_host_keys(&host, argv, argc, "ERR Bad number of keys provided"))
        kv_lua_fcall(host.scripting->vm, &host.run, arg_of(code), argv[1]);
    kv_running_end(&host, argv, argc);
    bytes_unref(&library);
    bytes_unref(&code);
    kv_script_host_close(&host);
}

bool
kv_function_import(struct keyspace *keys, struct kv_scripting *scripting, struct kv_arg code,
                   struct wire_writer *out_error)
{
    static const struct kv_limits limits = {0};
    static const struct kv_command command = {.kind = KV_WRITE};
    struct kv_exec exec = {.keys = keys,
                           .limits = &limits,
                           .out = out_error,
                           .command = &command,
                           .scripting = scripting};
    struct kv_script_host host;
    struct kv_arg name;
    kv_scripting_begin(scripting, KV_SCRIPT_QUERY, NULL, false);
    if (!kv_script_host_open(&host, &exec))
        return false;
    bool ok = add_library(&host, code, false, exists_on_restore, &name);
    kv_script_host_close(&host);
    return ok;
}
