/* SPDX-License-Identifier: Apache-2.0 */
/* SCRIPT and EVALSHA: the texts of scripts that this node keeps for its clients
 * (kv/lua/script_cache.h). */
#include <string.h>

#include "cluster/partition/node.h"
#include "kv/command/command.h"
#include "kv/machine/publish.h"
#include "kv/compat/commands.h"
#include "kv/lua/vm.h"
#include "kv/server/conn/migrate.h"
#include "kv/server/local.h"
#include "kv/server/write_target.h"
#include "replica/replica.h"
#include "skein/call.h"
#include "skein/shard.h"
#include "skein/timer.h"

#define COMPILE_STEPS_MAX 40000000
/* The time limit for compiling in SCRIPT LOAD. It is short, because the shard is blocked and the
 * peers are not told to wait. A script that takes longer is accepted, and checked only when it
 * runs. */
#define COMPILE_NS_MAX UINT64_C(200000000)
#define NOSCRIPT "NOSCRIPT No matching script. Please use EVAL."

/* A queued SCRIPT LOAD runs after the transaction, but an EVALSHA behind it needs the text as soon
 * as it is queued. The reply comes from the later run. */
static void
load_early(struct kv_conn *conn)
{
    struct wire_writer reply = {0};
    kv_server_answer_script(conn->server, conn->parser.argv, conn->parser.argc, &reply);
    wire_writer_deinit(&reply);
}

const struct kv_command *
kv_conn_script(struct kv_conn *conn, const struct kv_command *command)
{
    static const struct kv_arg names[] = {{(const uint8_t *)"eval", 4},
                                          {(const uint8_t *)"eval_ro", 7}};
    struct kv_scripts *scripts = &conn->server->scripts.cache;
    struct kv_arg *argv = conn->parser.argv;
    char digest[KV_SHA1_DIGITS + 1];
    /* On a witness, leave the command unchanged. A witness cannot check the client's permissions,
     * and relies on its replica to refuse the original command. */
    if (conn->server->options.is_witness)
        return command;
    if (conn->multi.open && command->local == kv_local_script && kv_local_is(&argv[1], "load"))
        load_early(conn);
    /* Run FUNCTION KILL as the local command SCRIPT KILL. FUNCTION commands go through the log,
     * where this one would wait behind the function that it is meant to stop. */
    if (command->manages_functions && !conn->multi.open && conn->parser.argc == 2 &&
        kv_local_is(&argv[1], "kill")) {
        argv[0] = (struct kv_arg){(const uint8_t *)"script", 6};
        return kv_command_find(argv[0]);
    }
    if (!command->caches_script)
        return command;
    if (command->local != kv_local_evalsha) {
        if (argv[1].count <= KV_LUA_TEXT_BYTES_MAX)
            kv_scripts_add(scripts, argv[1], digest);
        return command;
    }
    struct bytes text = kv_scripts_find(scripts, argv[1]);
    if (!text.buf)
        return command;
    bytes_unref(&conn->script);
    conn->script = text;
    bool read = command->flags & KV_FLAG_READONLY;
    argv[0] = names[read];
    argv[1] = (struct kv_arg){text.data, text.count};
    return kv_command_find(argv[0]);
}

/* ---- on the other shards, whose caches hold some of shard 0's scripts ---- */

bool
kv_conn_has_script(struct kv_conn *conn, const struct kv_command *command)
{
    struct kv_arg name = conn->parser.argv[1];
    char digest[KV_SHA1_DIGITS + 1];
    if (command->local != kv_local_evalsha) {
        kv_sha1(name.data, name.count, digest);
        name = (struct kv_arg){(const uint8_t *)digest, KV_SHA1_DIGITS};
    }
    struct bytes text = kv_scripts_find(&conn->server->scripts.cache, name);
    bool is_there = text.buf != NULL;
    bytes_unref(&text);
    return is_there;
}

struct fetch {
    struct kv_server *main_server;
    struct kv_arg given;
    bool is_digest;
    struct bytes text;
};

/* Runs on shard 0. The text is returned as a copy, because a buffer's reference count may be used
 * by only one shard. */
static int64_t
fetch_on_main(void *arg)
{
    struct fetch *fetch = arg;
    char digest[KV_SHA1_DIGITS + 1];
    if (!fetch->is_digest) {
        kv_scripts_add(&fetch->main_server->scripts.cache, fetch->given, digest);
        fetch->text = bytes_copy(fetch->given.data, fetch->given.count);
        return 0;
    }
    struct bytes text = kv_scripts_find(&fetch->main_server->scripts.cache, fetch->given);
    if (text.buf)
        fetch->text = bytes_copy(text.data, text.count);
    bytes_unref(&text);
    return 0;
}

bool
kv_conn_fetch_script(struct kv_conn *conn, const struct kv_command *command)
{
    struct kv_server *server = conn->server;
    struct fetch fetch = {server->worker.main, conn->parser.argv[1],
                          command->local == kv_local_evalsha};
    char digest[KV_SHA1_DIGITS + 1];
    /* Discard the text if shard 0 has recalled the migrated connections meanwhile, because a SCRIPT
     * FLUSH may have been the cause. */
    bool is_found = fetch.given.count <= KV_LUA_TEXT_BYTES_MAX &&
                    skein_call(0, fetch_on_main, &fetch, SKEIN_NEVER) == 0 && fetch.text.buf &&
                    atomic_load(server->worker.recalls) == conn->migration.current->recall_count;
    if (is_found)
        kv_scripts_add(&server->scripts.cache, (struct kv_arg){fetch.text.data, fetch.text.count},
                       digest);
    bytes_unref(&fetch.text);
    return is_found;
}

/* If the command is XINFO STREAM key [FULL [COUNT count]], adds it to @batch with an extra argument
 * that asks for all fields (see KV_REDIS_VERSION_ALL_FIELDS). Returns false if it has added
 * nothing. */
static bool
add_with_all_fields(struct wire_writer *batch, const struct kv_context *context,
                    const struct kv_arg *argv, uint32_t argc)
{
    struct kv_arg longer[7];
    if (batch->data[0] < KV_EDITION_RETRIES || argc < 3 || argc >= BASE_COUNT_OF(longer) ||
        !kv_local_is(&argv[1], "stream"))
        return false;
    memcpy(longer, argv, argc * sizeof(*argv));
    longer[argc] = (struct kv_arg){(const uint8_t *)"", 1};
    kv_batch_add_in(batch, context, longer, argc + 1);
    return true;
}

void
kv_conn_batch_add(struct kv_conn *conn, struct wire_writer *batch, const struct kv_context *context,
                  const struct kv_command *command, const struct kv_arg *argv, uint32_t argc)
{
    if (command->publishes) {
        struct kv_publish publish;
        bool sharded = command->first_key != 0;
        kv_publish_init(&publish, sharded, argv,
                        kv_pubsub_publish(&conn->server->pubsub, sharded, argv[1], NULL));
        kv_batch_add_in(batch, context, publish.argv, BASE_COUNT_OF(publish.argv));
        return;
    }
    struct kv_context own = {context->db, context->resp3,
                             command->script && conn->user.preset == KV_PRESET_ADMIN,
                             context->rules};
    own.in_multi = context->in_multi;
    own.is_joined = context->is_joined;
    if (own.in_multi && !command->script)
        kv_batch_require(batch, KV_EDITION_REDIS_8);
    if (command->script) {
        own.lack = (uint8_t)kv_conn_lack(conn, &(struct kv_write_target){command, argv, argc});
        own.is_traced = context->is_traced;
        if (command->special == KV_SPECIAL_FCALL)
            conn->server->scripts.function_ns = skein_coarse_now_ns();
    }
    if (command->revised || command->script) {
        kv_compat_raise(batch, command, kv_server_edition(conn->server));
        if (command->special == KV_SPECIAL_XINFO &&
            conn->server->options.redis_version >= KV_REDIS_VERSION_ALL_FIELDS &&
            add_with_all_fields(batch, &own, argv, argc))
            return;
    }
    kv_batch_add_in(batch, &own, argv, argc);
}

void
kv_server_answer_script(struct kv_server *server, const struct kv_arg *argv, uint32_t argc,
                        struct wire_writer *out)
{
    const struct kv_command *command = kv_command_find(argv[0]);
    if (command->kind == KV_LOCAL)
        command->local(&(struct kv_local){.server = server, .out = out}, argv, argc);
    else
        kv_server_audit_script(server, command);
}

void
kv_local_evalsha(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    kv_reply_error(local->out, NOSCRIPT);
}

static void
script_load(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    struct kv_server *server = local->server;
    struct kv_lua_run run = {.now_ns = skein_now_ns,
                             .deadline_ns = skein_deadline_in(COMPILE_NS_MAX),
                             .out = local->out,
                             .steps_max = COMPILE_STEPS_MAX};
    size_t reply_start = local->out->count;
    char digest[KV_SHA1_DIGITS + 1];
    if (!server->scripts.compiler)
        server->scripts.compiler = kv_lua_open(server->options.script_pool);
    if (!kv_lua_compile(server->scripts.compiler, &run, argv[2]) && !run.late)
        return;
    local->out->count = reply_start;
    kv_scripts_add(&server->scripts.cache, argv[2], digest);
    kv_reply_bulk(local->out, digest, KV_SHA1_DIGITS);
}

static void
script_exists(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    kv_reply_array(local->out, argc - 2);
    for (uint32_t i = 2; i < argc; i++) {
        if (local->conn)
            kv_local_fetch_script(local->server, argv[i]);
        struct bytes text = kv_scripts_find(&local->server->scripts.cache, argv[i]);
        kv_reply_integer(local->out, text.buf != NULL);
        bytes_unref(&text);
    }
}

static void
script_flush(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    if (argc > 3 ||
        (argc == 3 && !kv_local_is(&argv[2], "sync") && !kv_local_is(&argv[2], "async"))) {
        kv_reply_error(local->out, "ERR SCRIPT FLUSH only support SYNC|ASYNC option");
        return;
    }
    kv_scripts_clear(&local->server->scripts.cache);
    kv_server_recall(local->server); /* which also empties the caches of the other shards */
    kv_reply_simple(local->out, "OK");
}

static void
interrupt_part_replica(void *out_found, uint32_t id, struct replica *replica)
{
    *(bool *)out_found |= replica_interrupt(replica);
}

struct killing {
    struct kv_server *worker;
    bool found;
};

static int64_t
interrupt_worker(void *arg)
{
    struct killing *killing = arg;
    killing->found |= kv_txn_kill(&killing->worker->txn);
    return 0;
}

static void
script_kill(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    struct kv_server *server = local->server;
    bool found = false;
    bool may_suspend = local->conn || local->is_for_peer;
    if (may_suspend && server->options.replica)
        found = replica_interrupt(server->options.replica);
    if (may_suspend && server->layout->epoch)
        server->options.visit_part_replicas(server->options.owner, interrupt_part_replica, &found);
    found |= may_suspend && kv_txn_kill(&server->txn);
    for (uint32_t i = 0; may_suspend && i < server->workers.count; i++) {
        struct killing killing = {server->workers.servers[i]};
        partition_on_shard(i + 1, interrupt_worker, &killing);
        found |= killing.found;
    }
    if (found)
        kv_reply_simple(local->out, "OK");
    else
        kv_reply_error(local->out, "NOTBUSY No scripts in execution right now.");
}

void
kv_local_script(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    static const struct kv_subcommand rows[] = {
        {"exists", -3, script_exists, "<sha1> [<sha1> ...]",
         "Report which of the scripts are cached."},
        {"flush", -2, script_flush, "[ASYNC|SYNC]", "Forget the cached scripts.", KV_ON_ALL_NODES},
        {"kill", 2, script_kill, "", "Stop the scripts and functions that are running long.",
         KV_ON_ANSWERING_NODES},
        {"load", 3, script_load, "<script>", "Check a script and keep it for EVALSHA."}};
    kv_local_dispatch(local, "SCRIPT", rows, BASE_COUNT_OF(rows), argv, argc);
}
