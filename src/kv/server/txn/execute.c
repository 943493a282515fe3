/* SPDX-License-Identifier: Apache-2.0 */
/* A batch that this node executes itself, on a remote keyspace (kv/server/txn/attempt.h). */
#include "base/crc32c.h"
#include "base/mem.h"
#include "kv/command/edition.h"
#include "kv/machine/scripting.h"
#include "kv/server/conn/scatter.h"
#include "kv/server/txn/remote.h"
#include "skein/shard.h"

/* A script pauses every 10 ms, and SCRIPT KILL is for those that have run for 0.1 s. */
#define SHORT_PAUSE_COUNT 9u

struct gathering {
    struct kv_attempt *attempt;
    struct kv_remote *remote;
    struct kv_share *home;
    struct kv_scripting *scripting; /* NULL until the first script */
    struct keyspace_listener server;
    struct replica_command long_work; /* for its pause */
    uint32_t pause_count;
    uint64_t kill_count; /* the server's, when the scripts became long */
    /* u32 place in the batch | list: its reply, for each script whose writes must be undone. */
    struct wire_writer undone;
    struct kv_arg *argv;
    size_t argv_capacity;
    int status;
};

/* ---- commands on the whole keyspace ---- */

/* The partitions execute it between the changes before it and those after it. */
static void
change_databases(struct gathering *g, struct kv_exec *exec, const struct kv_command *command,
                 const struct kv_arg *argv, uint32_t argc)
{
    struct keyspace *keys = exec->keys;
    size_t mark = kv_exec_mark(exec);
    kv_remote_emit(g->remote);
    /* An empty keyspace checks the arguments of a flush. */
    exec->keys = command->exec == kv_exec_cmd_swapdb ? keys : kv_keyspace_open_scratch();
    kv_exec_run(exec, command, argv, argc);
    if (exec->keys != keys)
        kv_keyspace_close_scratch(exec->keys, keys);
    exec->keys = keys;
    if (exec->out->data[mark] == '-')
        return;
    for (uint8_t db = 0; db < KV_DB_COUNT; db++)
        if (command->exec == kv_exec_cmd_flushall ||
            (command->exec == kv_exec_cmd_flushdb && db == keys->db))
            keys->dbs[db].space = keys->space_count++;
    g->remote->change_count++;
    for (uint32_t i = 0; i < g->attempt->layout->count; i++) {
        struct kv_share *share = kv_attempt_share(g->attempt, &g->attempt->layout->parts[i]);
        kv_attempt_lock_whole(g->attempt, share);
        kv_batch_add_in(kv_attempt_writes(g->attempt, share), &(struct kv_context){keys->db}, argv,
                        argc);
    }
}

/* A partition answers as if it had applied its writes so far. */
static void
ask_piece(struct gathering *g, struct kv_share *share, struct bytes piece)
{
    static const uint8_t name = KV_INTERNAL_TRY;
    struct kv_attempt *attempt = g->attempt;
    const struct keyspace *keys = &g->remote->keys;
    struct wire_writer *query = kv_attempt_begin(attempt, &share->query), tried = {0};
    uint64_t space = keys->dbs[keys->db].space;
    txn_want(share->txn, TXN_ALL, false);
    if (share->writes.count > 0) {
        wire_put_raw(&tried, share->writes.data, share->writes.count);
        kv_batch_append(&tried, piece);
        kv_batch_add(query, (const struct kv_arg[]){{&name, 1}, {tried.data, tried.count}}, 2);
        wire_writer_deinit(&tried);
    } else {
        kv_batch_append(query, piece);
    }
    uint8_t db = space < KV_DB_COUNT ? (uint8_t)space : 0;
    kv_attempt_add(attempt, query, db, KV_INTERNAL_SHARE, KV_SHARE_STAMP_ALL, NULL, 0);
    kv_attempt_add(attempt, &share->checks, db, KV_INTERNAL_SHARE, KV_SHARE_STAMP_ALL, NULL, 0);
}

static struct kv_share *
share_of(struct kv_attempt *attempt, const struct kv_call *piece)
{
    return kv_attempt_share(attempt, kv_layout_find(attempt->layout, piece->slots));
}

static void
read_databases(struct gathering *g, struct kv_exec *exec, const struct kv_command *command,
               const struct kv_arg *argv, uint32_t argc)
{
    struct kv_attempt *attempt = g->attempt;
    struct kv_spreading scatter = {attempt->conn,
                                   command,
                                   argv,
                                   argc,
                                   .context = {exec->keys->db, exec->resp3, .rules = exec->rules},
                                   .layout = attempt->layout};
    struct wire_reader rest = {0};
    kv_remote_emit(g->remote);
    int rc = g->remote->status < 0 ? g->remote->status : kv_scatter_divide(&scatter);
    for (size_t i = 0; i < scatter.count && rc == 0; i++) {
        struct kv_share *share = share_of(attempt, &scatter.calls[i]);
        attempt->awaits_pruning |= scatter.calls[i].awaits_pruning && share->part->pruning;
        ask_piece(g, share, scatter.calls[i].call.command);
    }
    if (rc == 0)
        rc = attempt->awaits_pruning ? -SKEIN_EMOVED : kv_attempt_read(attempt);
    for (size_t i = 0; i < scatter.count && rc == 0; i++) {
        scatter.calls[i].call.reply = kv_attempt_next_reply(share_of(attempt, &scatter.calls[i]));
        rc = kv_attempt_take_shared(attempt, share_of(attempt, &scatter.calls[i]), &rest);
    }
    if (rc == 0)
        kv_scatter_reply(&scatter, exec->out);
    kv_remote_fail(g->remote, rc);
    kv_scatter_deinit(&scatter);
}

/* ---- any command ---- */

/* A message is sent by the commit. Its command has the reply in it (kv/machine/publish.h). */
static void
publish(struct gathering *g, struct kv_exec *exec, const struct kv_command *command,
        const struct kv_arg *argv, uint32_t argc)
{
    bool is_sharded = argc > 3 ? argv[3].data[0] : command->first_key != 0;
    struct kv_share *share = is_sharded ? kv_attempt_share_of(g->attempt, argv[1]) : g->home;
    kv_batch_add(kv_attempt_begin(g->attempt, &share->events), argv, argc);
    g->remote->change_count++;
    kv_exec_run(exec, command, argv, argc);
}

/* Every command comes here, also one that a script calls. */
static void
run_command(void *owner, struct kv_exec *exec, const struct kv_command *command,
            const struct kv_arg *argv, uint32_t argc)
{
    struct gathering *g = owner;
    kv_remote_want(g->remote, command, argv, argc);
    kv_remote_fetch(g->remote);
    if (g->remote->status < 0)
        kv_exec_error(exec, "ERR the transaction was interrupted");
    else if (command->exec == kv_exec_cmd_publish)
        publish(g, exec, command, argv, argc);
    else if (command->internal || command->script || kv_command_has_keys(command))
        kv_exec_run(exec, command, argv, argc);
    else if (command->kind == KV_WRITE)
        change_databases(g, exec, command, argv, argc);
    else
        read_databases(g, exec, command, argv, argc);
    if (exec->keys->failure)
        kv_remote_fail(g->remote, exec->keys->failure);
}

static bool
pause_script(void *owner)
{
    struct gathering *g = owner;
    struct kv_server_txn *own = &g->attempt->conn->server->txn;
    if (g->pause_count++ == SHORT_PAUSE_COUNT) {
        own->paused_count++;
        g->kill_count = own->kill_count;
    }
    skein_yield();
    return skein_cancelled() ||
           (g->pause_count > SHORT_PAUSE_COUNT && own->kill_count != g->kill_count);
}

static void
begin_scripts(struct gathering *g)
{
    struct kv_server *server = g->attempt->conn->server;
    if (!g->scripting)
        g->scripting = server->txn.spare_count ? server->txn.spares[--server->txn.spare_count]
                                               : mem_zalloc(sizeof(*g->scripting));
    g->server = kv_notify_listener(server);
    g->scripting->slots = KV_SLOTS_ALL;
    g->scripting->now_ns = skein_now_ns;
    g->scripting->listener = &g->server;
    g->scripting->run = run_command;
    g->scripting->owner = g;
    g->scripting->room_bytes = g->attempt->limits.reply_bytes_max;
    g->long_work = (struct replica_command){.pause = pause_script, .pause_owner = g};
    kv_scripting_begin(g->scripting, KV_SCRIPT_GATHERED, &g->long_work, true);
}

static void
end_scripts(struct gathering *g)
{
    struct kv_server_txn *own = &g->attempt->conn->server->txn;
    own->paused_count -= g->pause_count > SHORT_PAUSE_COUNT;
    if (g->scripting && own->spare_count < KV_TXN_SPARE_MAX) {
        own->spares[own->spare_count++] = g->scripting;
    } else if (g->scripting) {
        kv_scripting_deinit(g->scripting);
        mem_free(g->scripting);
    }
}

/* ---- the batch ---- */

/* The keys that the commands name come in one round. Returns whether there is a script. */
static bool
want_keys(struct gathering *g, struct kv_batch_reader reader)
{
    bool has_script = false;
    uint32_t argc;
    while (kv_batch_next(&reader, &g->argv, &g->argv_capacity, &argc) == 0) {
        const struct kv_command *command = kv_data_command_find(g->argv[0]);
        g->remote->keys.db = reader.context.db;
        has_script |= command->script;
        if (!kv_attempt_takes(g->attempt, g->argv, argc))
            kv_remote_want(g->remote, command, g->argv, argc);
    }
    return has_script;
}

static bool
repeat_reply(const struct wire_writer *list, uint32_t place, struct wire_writer *out)
{
    for (struct wire_reader in = wire_reader_of(list->data, list->count); wire_left(&in);) {
        bool is_it = wire_get_u32(&in) == place;
        struct bytes reply = txn_get_list(&in);
        if (is_it) {
            wire_put_raw(out, reply.data, reply.count);
            return true;
        }
    }
    return false;
}

/* A client that gets its answer leaves the queues of all its keys' partitions. */
static void
stop_waiting(struct gathering *g, uint64_t waiter)
{
    static const uint8_t name = KV_INTERNAL_WAITER;
    uint8_t id[8];
    wire_store(id, waiter, sizeof(id));
    for (uint32_t i = 0; i < g->attempt->used_count; i++)
        kv_batch_add(kv_attempt_begin(g->attempt, &g->attempt->used[i]->events),
                     (const struct kv_arg[]){{&name, 1}, {id, sizeof(id)}, {id, 0}}, 3);
}

/* False if a script has failed after it wrote. The keyspace cannot take that back, so the batch
 * is run again without the script. */
static bool
run_batch(struct gathering *g, struct kv_batch_reader reader)
{
    struct kv_remote *remote = g->remote;
    struct wire_writer *out = &g->attempt->reply;
    struct kv_exec exec = {.keys = &remote->keys,
                           .limits = &g->attempt->limits,
                           .edition = KV_EDITION_TXN,
                           .scripting = g->scripting,
                           .out = out,
                           .out_bytes_max = g->attempt->limits.reply_bytes_max};
    uint32_t argc;
    while (remote->status == 0 && kv_batch_next(&reader, &g->argv, &g->argv_capacity, &argc) == 0) {
        const struct kv_command *command = kv_data_command_find(g->argv[0]);
        uint64_t change_count = remote->change_count, waiter = exec.waiter;
        size_t mark = out->count;
        if (kv_attempt_takes(g->attempt, g->argv, argc) ||
            repeat_reply(&g->undone, reader.left, out) ||
            repeat_reply(&g->attempt->stopped, reader.left, out))
            continue;
        remote->keys.db = reader.context.db;
        exec.resp3 = reader.context.resp3;
        exec.admin = reader.context.admin;
        exec.rules = reader.context.rules;
        if (command->script)
            g->scripting->undo = false;
        run_command(g, &exec, command, g->argv, argc);
        if (waiter && exec.waiter && remote->change_count > change_count)
            stop_waiting(g, waiter);
        if (!command->script || !g->scripting->undo || remote->status < 0)
            continue;
        /* No other attempt runs a script again that was stopped. */
        bool is_stopped = g->scripting->ran_out || g->pause_count > 0;
        struct wire_writer *list = is_stopped ? &g->attempt->stopped : &g->undone;
        wire_put_u32(list, reader.left);
        txn_put_list(list, out->data + mark, out->count - mark);
        if (remote->change_count > change_count)
            return false;
    }
    return true;
}

/* What a run that is dropped has read still counts, because its reply depends on that. */
static int
execute(struct gathering *g, struct kv_batch_reader reader)
{
    struct kv_attempt *attempt = g->attempt;
    int rc = 0;
    for (bool is_done = false; !is_done && rc == 0;) {
        g->remote = kv_remote_open(attempt, g->home);
        attempt->reply.count = 0;
        for (uint32_t i = 0; i < attempt->used_count; i++) {
            attempt->used[i]->writes.count = attempt->used[i]->events.count = 0;
            attempt->used[i]->is_marked = false;
        }
        bool has_script = want_keys(g, reader);
        kv_remote_fetch(g->remote);
        /* Only now, so that a script with declared keys never suspends with an interpreter, and
         * any number of them share one. */
        if (has_script)
            begin_scripts(g);
        uint64_t begun_ns = skein_now_ns() - attempt->read_ns;
        if ((is_done = run_batch(g, reader)))
            kv_remote_emit(g->remote);
        txn_allow(attempt->txn, skein_now_ns() - attempt->read_ns - begun_ns);
        rc = g->remote->status;
        kv_remote_close(g->remote);
        if (rc == 0 && !is_done && reader.left > 1 && skein_now_ns() >= attempt->txn->deadline_ns)
            rc = -SKEIN_EBUSY;
    }
    return rc;
}

/* Where a node sends the batch if all its keys are in one partition, so that a session finds every
 * copy of a write. */
static struct kv_share *
find_home(struct gathering *g, struct kv_batch_reader reader)
{
    struct kv_slots slots = KV_SLOTS_NONE;
    uint32_t argc;
    while (kv_slots_is_empty(slots) &&
           kv_batch_next(&reader, &g->argv, &g->argv_capacity, &argc) == 0)
        slots = kv_route(kv_data_command_find(g->argv[0]), g->argv, argc);
    return kv_attempt_share(
        g->attempt,
        kv_layout_owner(g->attempt->layout, kv_slots_is_empty(slots) ? 0 : slots.first));
}

static void
gathering_main(void *arg)
{
    struct gathering *g = arg;
    struct kv_batch_reader reader;
    if ((g->status = kv_batch_open(&reader, g->attempt->call->command)) < 0)
        return;
    g->home = find_home(g, reader);
    g->status = execute(g, reader);
    end_scripts(g); /* here, because other transactions run before the caller resumes */
}

/* In a fiber of its own, because commands need a larger stack than a connection has. */
int
kv_attempt_execute(struct kv_attempt *attempt)
{
    const struct replica_call *call = attempt->call;
    struct gathering g = {attempt};
    struct skein_scope scope;
    skein_scope_init(&scope);
    int rc = skein_spawn(&scope, "transaction", gathering_main, &g, SKEIN_STACK_LARGE);
    skein_scope_join(&scope);
    wire_writer_deinit(&g.undone);
    mem_free(g.argv);
    if (rc < 0 || g.status < 0)
        return rc < 0 ? -SKEIN_EBUSY : g.status;
    if (call->session)
        txn_once(g.home->txn,
                 &(struct txn_once){call->session, call->sequence,
                                    crc32c(0, call->command.data + KV_BATCH_LIMITS_BYTES,
                                           call->command.count - KV_BATCH_LIMITS_BYTES),
                                    txn_view(&attempt->reply)});
    return kv_attempt_finish(attempt);
}
