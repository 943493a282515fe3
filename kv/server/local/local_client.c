/* SPDX-License-Identifier: Apache-2.0 */
#include <inttypes.h>
#include <string.h>

#include "base/units.h"
#include "kv/command/command.h"
#include "skein/shard.h"
#include "kv/server/local.h"
#include "net/addr.h"

/* More connections than this are not listed. */
#define LISTED_MAX 10000

/* Which connections a command is about. Zeroed, it matches all. */
struct filter {
    int64_t id, age_s;
    const struct kv_arg *addr, *local_addr, *user, *type;
    const struct kv_conn *skipped;
};

static char
flag_of(const struct kv_conn *conn)
{
    return kv_conn_is_blocked(conn)                         ? 'b'
           : conn->subscriber && conn->subscriber->monitors ? 'O'
           : conn->multi.open                               ? 'x'
           : kv_conn_subscriptions(conn)                    ? 'P'
           : conn->tracker                                  ? 't'
                                                            : 'N';
}

static const struct skein_addr *
local_addr_of(const struct kv_conn *conn)
{
    return conn->tls ? &conn->server->ports.tls_addr : &conn->server->ports.addr;
}

/* Every field of Redis 7.0's line that clients parse, in its order. Arguments are views into the
 * query's buffer, so argv-mem and oll are 0. */
static void
put_client(struct wire_writer *text, const struct kv_conn *conn, uint64_t now_ns)
{
    char peer[NET_ADDR_TEXT_BYTES], local[NET_ADDR_TEXT_BYTES];
    const struct kv_conn_multi *multi = &conn->multi;
    static const struct kv_subscriber nobody;
    const struct kv_subscriber *subscriber = conn->subscriber ? conn->subscriber : &nobody;
    const uint64_t *counts = subscriber->counts;
    size_t out_bytes = conn_buffer_pending(conn);
    size_t out_held = conn->sender.unsent_bytes + conn->output.joined.capacity +
                      subscriber->outbox.tail.capacity + subscriber->outbox.views.bytes +
                      subscriber->sending_bytes;
    size_t held_bytes = sizeof(*conn) + conn->input.capacity + conn->input.ahead.count + out_held +
                        multi->batch.capacity;
    net_addr_format(&conn->peer, peer);
    net_addr_format(local_addr_of(conn), local);
    kv_local_printf(text,
                    "id=%" PRIu64 " addr=%s laddr=%s name=%s age=%" PRIu64 " idle=%" PRIu64
                    " flags=%c db=%u sub=%" PRIu64 " psub=%" PRIu64 " ssub=%" PRIu64,
                    conn->id, peer, local, conn->info.name,
                    (now_ns - conn->info.opened_ns) / SECOND_NS,
                    (now_ns - conn->active_ns) / SECOND_NS, flag_of(conn), conn->db,
                    counts[KV_CHANNEL], counts[KV_PATTERN], counts[KV_SHARD_CHANNEL]);
    kv_local_printf(text,
                    " multi=%" PRId64 " qbuf=%zu qbuf-free=%zu argv-mem=0 multi-mem=%zu obl=%zu"
                    " oll=0 omem=%zu tot-mem=%zu",
                    multi->open ? (int64_t)multi->count : -1, conn->input.end - conn->input.begin,
                    conn->input.capacity - conn->input.end, multi->batch.count, out_bytes, out_held,
                    held_bytes);
    kv_local_printf(text,
                    " events=%s cmd=%s user=%s redir=%" PRId64 " resp=%d lib-name=%s lib-ver=%s"
                    " tot-cmds=%" PRIu64 "\n",
                    conn->receiving ? "r" : "",
                    conn->info.last_command ? conn->info.last_command->name : "NULL",
                    conn->user.name, kv_local_redirection(conn), conn->resp3 ? 3 : 2,
                    conn->info.lib_name, conn->info.lib_version, conn->info.command_count);
}

static bool
is_text(const struct kv_arg *arg, const char *text)
{
    return arg->count == strlen(text) && memcmp(arg->data, text, arg->count) == 0;
}

static bool
is_addr(const struct kv_arg *arg, const struct skein_addr *addr)
{
    char text[NET_ADDR_TEXT_BYTES];
    return is_text(arg, net_addr_format(addr, text));
}

static bool
matches(const struct filter *filter, const struct kv_conn *conn)
{
    uint64_t age_s = (skein_now_ns() - conn->info.opened_ns) / SECOND_NS;
    return conn != filter->skipped && !conn->killed &&
           (!filter->id || conn->id == (uint64_t)filter->id) && age_s >= (uint64_t)filter->age_s &&
           (!filter->addr || is_addr(filter->addr, &conn->peer)) &&
           (!filter->local_addr || is_addr(filter->local_addr, local_addr_of(conn))) &&
           (!filter->user || is_text(filter->user, conn->user.name)) &&
           (!filter->type ||
            kv_local_is(filter->type, kv_conn_subscriptions(conn) ? "pubsub" : "normal"));
}

/* False, with the error replied, if @type is unknown. */
static bool
check_type(struct kv_local *local, const struct kv_arg *type)
{
    static const char *const types[] = {"normal", "pubsub", "master", "replica", "slave"};
    for (size_t i = 0; i < BASE_COUNT_OF(types); i++)
        if (kv_local_is(type, types[i]))
            return true;
    kv_local_error_about(local, "ERR Unknown client type '", type, "'");
    return false;
}

struct kv_conn *
kv_local_find_client(struct kv_server *server, int64_t id)
{
    struct kv_conn *conn = hash_table_find(&server->clients.by_id, (uint64_t)id, NULL);
    return conn && !conn->killed ? conn : NULL;
}

static void
list_by_id(struct kv_local *local, const struct kv_arg *ids, uint32_t count)
{
    struct wire_writer text = {0};
    bool valid = count <= LISTED_MAX;
    for (uint32_t i = 0; i < count && valid; i++) {
        int64_t id;
        valid = kv_resp_integer(ids[i].data, ids[i].count, &id);
        const struct kv_conn *conn = valid ? kv_local_find_client(local->server, id) : NULL;
        if (conn)
            put_client(&text, conn, skein_now_ns());
    }
    if (valid)
        kv_local_text(local, &text);
    else
        kv_reply_error(local->out, "ERR Invalid client ID");
    wire_writer_deinit(&text);
}

static void
client_list(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    struct filter filter = {0};
    struct wire_writer text = {0};
    uint32_t left = LISTED_MAX;
    if (argc > 3 && kv_local_is(&argv[2], "id")) {
        list_by_id(local, argv + 3, argc - 3);
        return;
    }
    if (argc == 4 && kv_local_is(&argv[2], "type")) {
        filter.type = &argv[3];
        if (!check_type(local, filter.type))
            return;
    } else if (argc > 2) {
        kv_reply_error(local->out, "ERR syntax error");
        return;
    }
    list_for_each (link, &local->server->clients.open) {
        const struct kv_conn *conn = LIST_ENTRY(link, struct kv_conn, link);
        if (left && matches(&filter, conn) && left--)
            put_client(&text, conn, skein_now_ns());
    }
    kv_local_text(local, &text);
    wire_writer_deinit(&text);
}

static void
client_info(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    struct wire_writer text = {0};
    put_client(&text, local->conn, skein_now_ns());
    kv_local_text(local, &text);
    wire_writer_deinit(&text);
}

/* One option of CLIENT KILL with its value. False, with the error replied, if it is wrong. */
static bool
parse_filter(struct kv_local *local, const struct kv_arg *option, struct filter *filter)
{
    const struct kv_arg *value = option + 1;
    const char *why = NULL;
    if (kv_local_is(option, "id")) {
        if (!kv_resp_integer(value->data, value->count, &filter->id) || filter->id < 1)
            why = "ERR client-id should be greater than 0";
    } else if (kv_local_is(option, "maxage")) {
        if (!kv_resp_integer(value->data, value->count, &filter->age_s) || filter->age_s < 1)
            why = "ERR maxage should be greater than 0";
    } else if (kv_local_is(option, "addr")) {
        filter->addr = value;
    } else if (kv_local_is(option, "laddr")) {
        filter->local_addr = value;
    } else if (kv_local_is(option, "user")) {
        filter->user = value;
        struct kv_account account;
        bool exists = kv_access_find(local->server, *value, &account);
        bytes_unref(&account.record);
        if (!exists) {
            kv_local_error_about(local, "ERR No such user '", value, "'");
            return false;
        }
    } else if (kv_local_is(option, "type")) {
        filter->type = value;
        return check_type(local, value);
    } else if (kv_local_is(option, "skipme") &&
               (kv_local_is(value, "yes") || kv_local_is(value, "no"))) {
        filter->skipped = kv_local_is(value, "yes") ? local->conn : NULL;
    } else {
        why = "ERR syntax error";
    }
    if (why)
        kv_reply_error(local->out, why);
    return !why;
}

static bool
kill_if_matches(struct kv_local *local, const struct filter *filter, struct kv_conn *conn)
{
    if (!matches(filter, conn))
        return false;
    if (conn == local->conn)
        conn->closing = true;
    else
        kv_conn_kill(conn);
    return true;
}

static void
client_kill(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    struct filter filter = {.skipped = local->conn};
    int64_t count = 0;
    if (argc == 3) {
        filter = (struct filter){.addr = &argv[2]};
    } else if (argc % 2) {
        kv_reply_error(local->out, "ERR syntax error");
        return;
    }
    for (uint32_t i = 2; i + 1 < argc; i += 2)
        if (!parse_filter(local, &argv[i], &filter))
            return;
    if (filter.id) {
        struct kv_conn *conn = kv_local_find_client(local->server, filter.id);
        count = conn && kill_if_matches(local, &filter, conn);
    } else {
        list_for_each (link, &local->server->clients.open)
            count += kill_if_matches(local, &filter, LIST_ENTRY(link, struct kv_conn, link));
    }
    if (argc > 3)
        kv_reply_integer(local->out, count);
    else if (count)
        kv_reply_simple(local->out, "OK");
    else
        kv_reply_error(local->out, "ERR No such client");
}

static void
client_unblock(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    int64_t id;
    bool error = argc == 4 && kv_local_is(&argv[3], "error");
    if (argc > 4) {
        kv_local_error_about(local, "ERR unknown subcommand or wrong number of arguments for '",
                             &argv[1], "'. Try CLIENT HELP.");
    } else if (argc == 4 && !error && !kv_local_is(&argv[3], "timeout")) {
        kv_reply_error(local->out, "ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR");
    } else if (!kv_resp_integer(argv[2].data, argv[2].count, &id)) {
        kv_reply_error(local->out, "ERR value is not an integer or out of range");
    } else {
        struct kv_conn *conn = kv_local_find_client(local->server, id);
        kv_reply_integer(local->out, conn && kv_conn_unblock(conn, error));
    }
}

static void
client_reply(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    struct kv_conn *conn = local->conn;
    if (kv_local_is(&argv[2], "on")) {
        conn_buffer_set_replies(conn, KV_REPLIES_ON);
        kv_reply_simple(local->out, "OK");
    } else if (kv_local_is(&argv[2], "off")) {
        conn_buffer_set_replies(conn, KV_REPLIES_OFF);
    } else if (!kv_local_is(&argv[2], "skip")) {
        kv_reply_error(local->out, "ERR syntax error");
    } else if (conn->output.mode != KV_REPLIES_OFF) {
        conn_buffer_set_replies(conn, KV_REPLIES_SKIP_NEXT);
    }
}

static void
client_id(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    kv_reply_integer(local->out, (int64_t)local->conn->id);
}

static void
client_getname(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    const char *name = local->conn->info.name;
    if (*name)
        kv_local_bulk(local, name);
    else
        kv_reply_null(local->out);
}

static void
client_setname(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    if (kv_local_refuse_name(local, "Client names", &argv[2]))
        return;
    kv_local_set_name(local->conn->info.name, &argv[2]);
    kv_reply_simple(local->out, "OK");
}

static void
client_setinfo(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    bool is_name = kv_local_is(&argv[2], "lib-name");
    if (!is_name && !kv_local_is(&argv[2], "lib-ver")) {
        kv_local_error_about(local, "ERR Unrecognized option '", &argv[2], "'");
        return;
    }
    if (kv_local_refuse_name(local, is_name ? "lib-name" : "lib-ver", &argv[3]))
        return;
    kv_local_set_name(is_name ? local->conn->info.lib_name : local->conn->info.lib_version,
                      &argv[3]);
    kv_reply_simple(local->out, "OK");
}

/* Clients are never evicted, so there is nothing to switch. */
static void
client_no_evict(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    if (kv_local_is(&argv[2], "on") || kv_local_is(&argv[2], "off"))
        kv_reply_simple(local->out, "OK");
    else
        kv_reply_error(local->out, "ERR syntax error");
}

/* Capabilities that this server does not know are ignored, as in Valkey. A standalone server
 * sends no redirections, which its clients would not follow. */
static void
client_capa(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    bool may_redirect = local->server->options.redis_mode != KV_REDIS_STANDALONE;
    for (uint32_t i = 2; i < argc && may_redirect; i++)
        local->conn->redirect.is_wanted |= kv_local_is(&argv[i], "redirect");
    kv_reply_simple(local->out, "OK");
}

static void
client_getredir(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    kv_reply_integer(local->out, kv_local_redirection(local->conn));
}

void
kv_local_client(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    static const struct kv_subcommand rows[] = {
        {"caching", 3, kv_local_caching, "YES|NO",
         "Choose whether the next command's keys are tracked."},
        {"capa", -3, client_capa, "REDIRECT",
         "Get MOVED or ASK for keys whose partition another node leads."},
        {"getname", 2, client_getname, "", "Return the name of this connection."},
        {"getredir", 2, client_getredir, "", "Return the ID that invalidations are sent to."},
        {"id", 2, client_id, "", "Return the ID of this connection."},
        {"info", 2, client_info, "", "Describe this connection."},
        {"kill", -3, client_kill, "<ip:port> | [ID|ADDR|LADDR|USER|TYPE|MAXAGE|SKIPME <value> ...]",
         "Close connections.", KV_ON_ALL_NODES},
        {"list", -2, client_list, "[TYPE <type> | ID <id> ...]", "Describe the connections.",
         KV_ON_ANSWERING_NODES},
        {"no-evict", 3, client_no_evict, "ON|OFF", "Accepted; clients are never evicted."},
        {"pause", -3, kv_local_pause, "<ms> [WRITE|ALL]", "Make the commands of clients wait.",
         KV_ON_ALL_NODES},
        {"reply", 3, client_reply, "ON|OFF|SKIP", "Suppress the replies to this connection."},
        {"setinfo", 4, client_setinfo, "LIB-NAME|LIB-VER <value>", "Name the client's library."},
        {"setname", 3, client_setname, "<name>", "Name this connection."},
        {"tracking", -3, kv_local_tracking,
         "ON|OFF [REDIRECT <id>] [BCAST] [PREFIX <prefix> ...] [OPTIN|OPTOUT] [NOLOOP]",
         "Receive invalidations when keys change, for client-side caching."},
        {"trackinginfo", 2, kv_local_trackinginfo, "", "Describe this connection's tracking."},
        {"unblock", -3, client_unblock, "<id> [TIMEOUT|ERROR]",
         "End the blocking command of a connection.", KV_ON_ANSWERING_NODES},
        {"unpause", 2, kv_local_unpause, "", "End a pause.", KV_ON_ALL_NODES}};
    kv_local_dispatch(local, "CLIENT", rows, BASE_COUNT_OF(rows), argv, argc);
}
