/* SPDX-License-Identifier: Apache-2.0 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "base/spare.h"
#include "kv/command/command.h"
#include "kv/command/room.h"
#include "kv/compat/features.h"
#include "kv/server/conn/watch.h"
#include "kv/server/local.h"
#include "replica/status.h"
#include "skein/shard.h"

#define SHOWN_BYTES_MAX 128

bool
kv_local_is(const struct kv_arg *arg, const char *word)
{
    return arg->count == strlen(word) &&
           strncasecmp((const char *)arg->data, word, arg->count) == 0;
}

bool
kv_local_name_ok(const struct kv_arg *arg)
{
    for (size_t i = 0; i < arg->count; i++)
        if (arg->data[i] < '!' || arg->data[i] > '~')
            return false;
    return arg->count <= KV_CONN_NAME_BYTES_MAX;
}

bool
kv_local_refuse_name(struct kv_local *local, const char *what, const struct kv_arg *arg)
{
    if (arg->count > KV_CONN_NAME_BYTES_MAX)
        kv_reply_errorf(local->out, "ERR %s cannot be longer than %u bytes.", what,
                        KV_CONN_NAME_BYTES_MAX);
    else if (!kv_local_name_ok(arg))
        kv_reply_errorf(local->out, "ERR %s cannot contain spaces, newlines or special characters.",
                        what);
    else
        return false;
    return true;
}

void
kv_local_set_name(char out[KV_CONN_NAME_BYTES_MAX + 1], const struct kv_arg *arg)
{
    skein_assert(arg->count <= KV_CONN_NAME_BYTES_MAX);
    memcpy(out, arg->data, arg->count);
    out[arg->count] = 0;
}

static int
shown_bytes(const struct kv_arg *arg)
{
    return arg->count < SHOWN_BYTES_MAX ? (int)arg->count : SHOWN_BYTES_MAX;
}

void
kv_local_unknown_subcommand(struct kv_local *local, const struct kv_arg *arg, const char *command)
{
    kv_reply_errorf(local->out, "ERR unknown subcommand '%.*s'. Try %s HELP.", shown_bytes(arg),
                    (const char *)arg->data, command);
}

void
kv_local_wrong_arity(struct kv_local *local, const char *command, const char *subcommand)
{
    kv_reply_errorf(local->out, "ERR wrong number of arguments for '%s|%s' command", command,
                    subcommand);
}

void
kv_local_help(struct kv_local *local, const char *const *lines, size_t count)
{
    kv_reply_array(local->out, count);
    for (size_t i = 0; i < count; i++)
        kv_reply_simple(local->out, lines[i]);
}

void
kv_local_printf(struct wire_writer *text, const char *format, ...)
{
    char line[1024];
    va_list args;
    va_start(args, format);
    int bytes = vsnprintf(line, sizeof(line), format, args);
    va_end(args);
    skein_assert(bytes >= 0);
    wire_put_raw(text, line, (size_t)bytes < sizeof(line) ? (size_t)bytes : sizeof(line) - 1);
}

static void
pong_as_message(struct kv_local *local, struct kv_arg text)
{
    kv_reply_array(local->out, 2);
    kv_local_bulk(local, "pong");
    kv_reply_bulk(local->out, text.data, text.count);
}

static void
echo(struct kv_local *local, struct kv_arg text)
{
    if (spare_reserve(local->out, text.count))
        kv_reply_bulk(local->out, text.data, text.count);
    else
        kv_reply_error(local->out, KV_REPLY_NO_ROOM);
}

void
kv_local_ping(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    if (argc > 2)
        kv_reply_wrong_arity(local->out, kv_command_find(argv[0]));
    else if (!local->conn->resp3 && kv_conn_subscriptions(local->conn))
        pong_as_message(local, argc == 2 ? argv[1] : (struct kv_arg){argv[0].data, 0});
    else if (argc == 2)
        echo(local, argv[1]);
    else
        kv_reply_simple(local->out, "PONG");
}

void
kv_local_echo(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    echo(local, argv[1]);
}

void
kv_local_time(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    char text[24];
    uint64_t now_us = skein_wall_ns() / 1000;
    kv_reply_array(local->out, 2);
    int bytes = snprintf(text, sizeof(text), "%" PRIu64, now_us / 1000000);
    kv_reply_bulk(local->out, text, (size_t)bytes);
    bytes = snprintf(text, sizeof(text), "%" PRIu64, now_us % 1000000);
    kv_reply_bulk(local->out, text, (size_t)bytes);
}

/* Restores the state of a new connection, but keeps the name and version of its library. */
void
kv_local_reset(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    struct kv_conn *conn = local->conn;
    kv_conn_multi_reset(conn);
    kv_conn_unwatch(conn);
    kv_pubsub_remove_all(conn);
    kv_monitor_stop(conn);
    kv_tracking_stop(conn);
    if (conn->output.mode != KV_REPLIES_SKIP) /* which also covers this reply, and then ends */
        conn_buffer_set_replies(conn, KV_REPLIES_ON);
    conn_buffer_speak(conn, false);
    kv_conn_log_out(conn);
    conn->info.name[0] = 0;
    conn->db = 0;
    conn->reads = (struct kv_read_mode){0};
    conn->redirect.is_wanted = local->server->options.redirects;
    kv_reply_simple(local->out, "RESET");
}

/* Every node takes writes. None is listed as a replica, or clients would treat it as read-only. */
void
kv_local_role(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    struct replica_status status = {0};
    if (local->server->options.replica)
        replica_status(local->server->options.replica, &status);
    kv_reply_array(local->out, 3);
    kv_local_bulk(local, "master");
    kv_reply_integer(local->out, (int64_t)status.raft.applied);
    kv_reply_array(local->out, 0);
}

static void
module_list(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    kv_reply_array(local->out, 0);
}

/* There are no modules, but tools ask for them when they connect. */
void
kv_local_module(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    static const struct kv_subcommand rows[] = {
        {"list", 2, module_list, "", "Always empty, because modules cannot be loaded."}};
    kv_local_dispatch(local, "MODULE", rows, BASE_COUNT_OF(rows), argv, argc);
}

void
kv_local_quit(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    local->conn->closing = true;
    kv_reply_simple(local->out, "OK");
}

static void
select_db(struct kv_local *local, uint8_t db)
{
    local->conn->db = db;
    kv_reply_simple(local->out, "OK");
}

void
kv_local_select(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    int64_t index;
    if (!kv_resp_integer(argv[1].data, argv[1].count, &index) || index < INT32_MIN ||
        index > INT32_MAX)
        kv_reply_error(local->out, "ERR value is not an integer or out of range");
    else if (index < 0 || index >= KV_DB_COUNT)
        kv_reply_error(local->out, "ERR DB index is out of range");
    else if (index == 0 || !kv_conn_refuse_without(local->conn, KV_FEATURE_DATABASES))
        select_db(local, (uint8_t)index);
}

void
kv_local_auth(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    if (argc > 3)
        kv_reply_error(local->out, "ERR syntax error");
    else if (kv_conn_log_in(local->conn, argc == 3 ? &argv[1] : NULL, argv[argc - 1]))
        kv_reply_simple(local->out, "OK");
}

/* Writes a header like "*3", with another type byte. */
static void
put_head(struct kv_local *local, char kind, uint64_t count)
{
    size_t at = local->out->count;
    kv_reply_array(local->out, count);
    local->out->data[at] = (uint8_t)kind;
}

void
kv_local_map(struct kv_local *local, uint64_t pairs)
{
    if (local->conn->resp3)
        put_head(local, '%', pairs);
    else
        kv_reply_array(local->out, 2 * pairs);
}

void
kv_local_set(struct kv_local *local, uint64_t count)
{
    put_head(local, local->conn->resp3 ? '~' : '*', count);
}

void
kv_local_text(struct kv_local *local, const struct wire_writer *text)
{
    if (!local->conn || !local->conn->resp3) {
        kv_reply_bulk(local->out, text->data, text->count);
        return;
    }
    put_head(local, '=', text->count + 4);
    wire_put_raw(local->out, "txt:", 4);
    wire_put_raw(local->out, text->data, text->count);
    wire_put_raw(local->out, "\r\n", 2);
}

static void
put_text(struct wire_writer *out, const char *text)
{
    kv_reply_bulk(out, text, strlen(text));
}

static void
hello_reply(struct kv_local *local)
{
    struct wire_writer *out = local->out;
    char version[KV_REDIS_VERSION_BYTES];
    kv_local_map(local, 7);
    put_text(out, "server");
    put_text(out, "redis");
    put_text(out, "version");
    put_text(out, kv_redis_version(local->server->options.redis_version, version));
    put_text(out, "proto");
    kv_reply_integer(out, local->conn->resp3 ? 3 : 2);
    put_text(out, "id");
    kv_reply_integer(out, (int64_t)local->conn->id);
    put_text(out, "mode");
    put_text(out, kv_local_mode(local->server));
    put_text(out, "role");
    put_text(out, "master");
    put_text(out, "modules");
    kv_reply_array(out, 0);
}

/* The version first, then all options, and only then what they change, as Redis does. */
void
kv_local_hello(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    const struct kv_arg *name = NULL;
    int64_t version = local->conn->resp3 ? 3 : 2;
    if (argc > 1 && !kv_resp_integer(argv[1].data, argv[1].count, &version)) {
        kv_reply_error(local->out, "ERR Protocol version is not an integer or out of range");
        return;
    }
    if (version != 2 && version != 3) {
        kv_reply_error(local->out, "NOPROTO unsupported protocol version");
        return;
    }
    for (uint32_t i = 2; i < argc; i++) {
        if (kv_local_is(&argv[i], "auth") && i + 2 < argc) {
            if (!kv_conn_log_in(local->conn, &argv[i + 1], argv[i + 2]))
                return;
            i += 2;
            continue;
        }
        if (!kv_local_is(&argv[i], "setname") || i + 1 >= argc) {
            kv_reply_errorf(local->out, "ERR Syntax error in HELLO option '%.*s'",
                            shown_bytes(&argv[i]), (const char *)argv[i].data);
            return;
        }
        name = &argv[++i];
        if (kv_local_refuse_name(local, "Client names", name))
            return;
    }
    if (local->conn->user.proof == KV_BY_NOTHING) {
        kv_conn_deny(local->conn, NULL);
        return;
    }
    if (name)
        kv_local_set_name(local->conn->info.name, name);
    conn_buffer_speak(local->conn, version == 3);
    hello_reply(local);
}
