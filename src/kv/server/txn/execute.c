/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Coordinator execution (kv/server/txn/attempt.h): this node runs the commands on a remote
 * keyspace, and the partitions get only the resulting changes. The commands may see inconsistent
 * values and may run several times, so their replies, events and messages all wait for the commit.
 */
#include "base/crc32c.h"
#include "base/mem.h"
#include "kv/command/edition.h"
#include "kv/machine/scripting.h"
#include "kv/server/conn/scatter.h"
#include "kv/server/txn/remote.h"
#include "skein/shard.h"

/* A script pauses every 10 ms, and SCRIPT KILL is for those that have run for 0.1 s. */
#define SHORT_PAUSE_COUNT 9u

struct execution {
    struct kv_attempt *attempt;
    struct kv_remote *remote;
    struct kv_sub_batch *home;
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

/* Runs FLUSHDB, FLUSHALL or SWAPDB. The earlier changes are emitted first, so that every partition
 * applies the command at its place among them. */
static void
change_databases(struct execution *run, struct kv_exec *exec, const struct kv_command *command,
                 const struct kv_arg *argv, uint32_t argc)
{
    struct keyspace *keys = exec->keys;
    size_t reply_at = kv_exec_mark(exec);
    kv_remote_emit(run->remote);
    /* An empty keyspace checks the arguments of a flush. */
    exec->keys = command->exec == kv_exec_cmd_swapdb ? keys : kv_keyspace_open_scratch();
    kv_exec_run(exec, command, argv, argc);
    if (exec->keys != keys)
        kv_keyspace_close_scratch(exec->keys, keys);
    exec->keys = keys;
    if (exec->out->data[reply_at] == '-')
        return;
    for (uint8_t db = 0; db < KV_DB_COUNT; db++)
        if (command->exec == kv_exec_cmd_flushall ||
            (command->exec == kv_exec_cmd_flushdb && db == keys->db))
            keys->dbs[db].space = keys->space_count++;
    run->remote->change_count++;
    for (uint32_t i = 0; i < run->attempt->layout->count; i++) {
        struct kv_sub_batch *sub = kv_attempt_sub(run->attempt, &run->attempt->layout->parts[i]);
        kv_attempt_lock_whole(run->attempt, sub);
        kv_batch_add_in(kv_attempt_writes(run->attempt, sub), &(struct kv_context){keys->db}, argv,
                        argc);
    }
}

/* Adds one partition's piece of KEYS, DBSIZE or the like to the next round. The partition answers
 * from a copy that has this transaction's writes so far. */
static void
ask_piece(struct execution *run, struct kv_sub_batch *sub, struct bytes piece)
{
    static const uint8_t name = KV_INTERNAL_TRY;
    struct kv_attempt *attempt = run->attempt;
    const struct keyspace *keys = &run->remote->keys;
    struct wire_writer *query = kv_attempt_begin(attempt, &sub->query), tried = {0};
    uint64_t space = keys->dbs[keys->db].space;
    txn_want(sub->txn, TXN_ALL, false);
    if (sub->writes.count > 0) {
        wire_put_raw(&tried, sub->writes.data, sub->writes.count);
        kv_batch_append(&tried, piece);
        kv_batch_add(query, (const struct kv_arg[]){{&name, 1}, {tried.data, tried.count}}, 2);
        wire_writer_deinit(&tried);
    } else {
        kv_batch_append(query, piece);
    }
    uint8_t db = space < KV_DB_COUNT ? (uint8_t)space : 0;
    kv_attempt_add(attempt, query, db, KV_INTERNAL_FETCH, KV_FETCH_DB_VERSION, NULL, 0);
    kv_attempt_add(attempt, &sub->checks, db, KV_INTERNAL_FETCH, KV_FETCH_DB_VERSION, NULL, 0);
}

static struct kv_sub_batch *
sub_of(struct kv_attempt *attempt, const struct kv_call *piece)
{
    return kv_attempt_sub(attempt, kv_layout_find(attempt->layout, piece->slots));
}

static void
read_databases(struct execution *run, struct kv_exec *exec, const struct kv_command *command,
               const struct kv_arg *argv, uint32_t argc)
{
    struct kv_attempt *attempt = run->attempt;
    struct kv_spreading scatter = {attempt->conn,
                                   command,
                                   argv,
                                   argc,
                                   .context = {exec->keys->db, exec->resp3, .rules = exec->rules},
                                   .layout = attempt->layout};
    struct wire_reader rest = {0};
    kv_remote_emit(run->remote);
    int rc = run->remote->status < 0 ? run->remote->status : kv_scatter_divide(&scatter);
    for (size_t i = 0; i < scatter.count && rc == 0; i++) {
        struct kv_sub_batch *sub = sub_of(attempt, &scatter.calls[i]);
        attempt->awaits_pruning |= scatter.calls[i].awaits_pruning && sub->part->pruning;
        ask_piece(run, sub, scatter.calls[i].call.command);
    }
    if (rc == 0)
        rc = attempt->awaits_pruning ? -SKEIN_EMOVED : kv_attempt_read(attempt);
    for (size_t i = 0; i < scatter.count && rc == 0; i++) {
        scatter.calls[i].call.reply = kv_attempt_next_reply(sub_of(attempt, &scatter.calls[i]));
        rc = kv_attempt_take_fetched(attempt, sub_of(attempt, &scatter.calls[i]), &rest);
    }
    if (rc == 0)
        kv_scatter_reply(&scatter, exec->out);
    kv_remote_fail(run->remote, rc);
    kv_scatter_deinit(&scatter);
}

/* ---- any command ---- */

/* A message is sent by the commit. Its command has the reply in it (kv/machine/publish.h). */
static void
publish(struct execution *run, struct kv_exec *exec, const struct kv_command *command,
        const struct kv_arg *argv, uint32_t argc)
{
    bool is_sharded = argc > 3 ? argv[3].data[0] : command->first_key != 0;
    struct kv_sub_batch *sub = is_sharded ? kv_attempt_sub_of(run->attempt, argv[1]) : run->home;
    kv_batch_add(kv_attempt_begin(run->attempt, &sub->events), argv, argc);
    run->remote->change_count++;
    kv_exec_run(exec, command, argv, argc);
}

/* Every command comes here, also one that a script calls. */
static void
run_command(void *owner, struct kv_exec *exec, const struct kv_command *command,
            const struct kv_arg *argv, uint32_t argc)
{
    struct execution *run = owner;
    kv_remote_want(run->remote, command, argv, argc);
    kv_remote_fetch(run->remote);
    if (run->remote->status < 0)
        kv_exec_error(exec, "ERR the transaction was interrupted");
    else if (command->exec == kv_exec_cmd_publish)
        publish(run, exec, command, argv, argc);
    else if (command->internal || command->script || kv_command_has_keys(command))
        kv_exec_run(exec, command, argv, argc);
    else if (command->kind == KV_WRITE)
        change_databases(run, exec, command, argv, argc);
    else
        read_databases(run, exec, command, argv, argc);
    if (exec->keys->failure)
        kv_remote_fail(run->remote, exec->keys->failure);
}

static bool
pause_script(void *owner)
{
    struct execution *run = owner;
    struct kv_server_txn *own = &run->attempt->conn->server->txn;
    if (run->pause_count++ == SHORT_PAUSE_COUNT) {
        own->paused_count++;
        run->kill_count = own->kill_count;
    }
    skein_yield();
    return skein_cancelled() ||
           (run->pause_count > SHORT_PAUSE_COUNT && own->kill_count != run->kill_count);
}

static void
begin_scripts(struct execution *run)
{
    struct kv_server *server = run->attempt->conn->server;
    if (!run->scripting)
        run->scripting = server->txn.spare_count ? server->txn.spares[--server->txn.spare_count]
                                                 : mem_zalloc(sizeof(*run->scripting));
    run->server = kv_notify_listener(server);
    run->scripting->slots = KV_SLOTS_ALL;
    run->scripting->now_ns = skein_now_ns;
    run->scripting->listener = &run->server;
    run->scripting->run = run_command;
    run->scripting->owner = run;
    run->scripting->room_bytes = run->attempt->limits.reply_bytes_max;
    run->long_work = (struct replica_command){.pause = pause_script, .pause_owner = run};
    kv_scripting_begin(run->scripting, KV_SCRIPT_COORDINATOR, &run->long_work, true);
}

static void
end_scripts(struct execution *run)
{
    struct kv_server_txn *own = &run->attempt->conn->server->txn;
    skein_assert(run->pause_count <= SHORT_PAUSE_COUNT || own->paused_count > 0);
    own->paused_count -= run->pause_count > SHORT_PAUSE_COUNT;
    if (run->scripting && own->spare_count < KV_TXN_SPARE_MAX) {
        own->spares[own->spare_count++] = run->scripting;
    } else if (run->scripting) {
        kv_scripting_deinit(run->scripting);
        mem_free(run->scripting);
    }
}

/* ---- the batch ---- */

/* The keys that the commands name come in one round. Returns whether there is a script. */
static bool
want_keys(struct execution *run, struct kv_batch_reader reader)
{
    bool has_script = false;
    uint32_t argc;
    while (kv_batch_next(&reader, &run->argv, &run->argv_capacity, &argc) == 0) {
        const struct kv_command *command = kv_data_command_find(run->argv[0]);
        run->remote->keys.db = reader.context.db;
        has_script |= command->script;
        if (!kv_attempt_takes(run->attempt, run->argv, argc))
            kv_remote_want(run->remote, command, run->argv, argc);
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
stop_waiting(struct execution *run, uint64_t waiter)
{
    static const uint8_t name = KV_INTERNAL_WAITER;
    uint8_t id[8];
    wire_store(id, waiter, sizeof(id));
    for (uint32_t i = 0; i < run->attempt->used_count; i++)
        kv_batch_add(kv_attempt_begin(run->attempt, &run->attempt->used[i]->events),
                     (const struct kv_arg[]){{&name, 1}, {id, sizeof(id)}, {id, 0}}, 3);
}

/* False if a script has failed after it wrote. The keyspace cannot take that back, so the batch
 * is run again without the script. */
static bool
run_batch(struct execution *run, struct kv_batch_reader reader)
{
    struct kv_remote *remote = run->remote;
    struct wire_writer *out = &run->attempt->reply;
    struct kv_exec exec = {.keys = &remote->keys,
                           .limits = &run->attempt->limits,
                           .edition =
                               reader.edition > KV_EDITION_TXN ? reader.edition : KV_EDITION_TXN,
                           .scripting = run->scripting,
                           .out = out,
                           .out_bytes_max = run->attempt->limits.reply_bytes_max};
    uint32_t argc;
    while (remote->status == 0 &&
           kv_batch_next(&reader, &run->argv, &run->argv_capacity, &argc) == 0) {
        const struct kv_command *command = kv_data_command_find(run->argv[0]);
        uint64_t change_count = remote->change_count, waiter = exec.waiter;
        size_t reply_at = out->count;
        if (kv_attempt_takes(run->attempt, run->argv, argc) ||
            repeat_reply(&run->undone, reader.left, out) ||
            repeat_reply(&run->attempt->stopped, reader.left, out))
            continue;
        remote->keys.db = reader.context.db;
        exec.resp3 = reader.context.resp3;
        exec.admin = reader.context.admin;
        exec.rules = reader.context.rules;
        if (command->script)
            run->scripting->undo = false;
        run_command(run, &exec, command, run->argv, argc);
        if (waiter && exec.waiter && remote->change_count > change_count)
            stop_waiting(run, waiter);
        if (!command->script || !run->scripting->undo || remote->status < 0)
            continue;
        /* No other attempt runs a script again that was stopped. */
        bool is_stopped = run->scripting->ran_out || run->pause_count > 0;
        struct wire_writer *list = is_stopped ? &run->attempt->stopped : &run->undone;
        wire_put_u32(list, reader.left);
        txn_put_list(list, out->data + reply_at, out->count - reply_at);
        if (remote->change_count > change_count)
            return false;
    }
    return true;
}

/* Runs the batch until no script has to be undone. The reads of a discarded run are validated too,
 * because the failed script's reply rests on them. */
static int
execute(struct execution *run, struct kv_batch_reader reader)
{
    struct kv_attempt *attempt = run->attempt;
    int rc = 0;
    for (bool is_done = false; !is_done && rc == 0;) {
        run->remote = kv_remote_open(attempt, run->home);
        attempt->reply.count = 0;
        for (uint32_t i = 0; i < attempt->used_count; i++) {
            attempt->used[i]->writes.count = attempt->used[i]->events.count = 0;
            attempt->used[i]->changes_version = false;
        }
        bool has_script = want_keys(run, reader);
        kv_remote_fetch(run->remote);
        /* Only now, so that a script with declared keys never suspends with an interpreter, and
         * any number of them can use the same one. */
        if (has_script)
            begin_scripts(run);
        uint64_t begun_ns = skein_now_ns() - attempt->read_ns;
        if ((is_done = run_batch(run, reader)))
            kv_remote_emit(run->remote);
        txn_allow(attempt->txn, skein_now_ns() - attempt->read_ns - begun_ns);
        rc = run->remote->status;
        kv_remote_close(run->remote);
        if (rc == 0 && !is_done && reader.left > 1 && skein_now_ns() >= attempt->txn->deadline_ns)
            rc = -SKEIN_EBUSY;
    }
    return rc;
}

/* The partition of the first key holds the session's entry. The batch also goes there when it needs
 * no transaction, so the session sees every copy of a write. */
static struct kv_sub_batch *
find_home(struct execution *run, struct kv_batch_reader reader)
{
    struct kv_slots slots = KV_SLOTS_NONE;
    uint32_t argc;
    while (kv_slots_is_empty(slots) &&
           kv_batch_next(&reader, &run->argv, &run->argv_capacity, &argc) == 0)
        slots = kv_route(kv_data_command_find(run->argv[0]), run->argv, argc);
    return kv_attempt_sub(
        run->attempt,
        kv_layout_owner(run->attempt->layout, kv_slots_is_empty(slots) ? 0 : slots.first));
}

static void
execution_main(void *arg)
{
    struct execution *run = arg;
    struct kv_batch_reader reader;
    if ((run->status = kv_batch_open(&reader, run->attempt->call->command)) < 0)
        return;
    run->home = find_home(run, reader);
    run->status = execute(run, reader);
    end_scripts(run); /* here, because other transactions run before the caller resumes */
}

/* In a fiber of its own, because commands need a larger stack than a connection has. */
int
kv_attempt_execute(struct kv_attempt *attempt)
{
    const struct replica_call *call = attempt->call;
    struct execution run = {attempt};
    struct skein_scope scope;
    skein_scope_init(&scope);
    int rc = skein_spawn(&scope, "transaction", execution_main, &run, SKEIN_STACK_LARGE);
    skein_scope_join(&scope);
    wire_writer_deinit(&run.undone);
    mem_free(run.argv);
    if (rc < 0 || run.status < 0)
        return rc < 0 ? -SKEIN_EBUSY : run.status;
    if (call->session)
        txn_once(run.home->txn,
                 &(struct txn_once){call->session, call->sequence,
                                    crc32c(0, call->command.data + KV_BATCH_LIMITS_BYTES,
                                           call->command.count - KV_BATCH_LIMITS_BYTES),
                                    txn_view(&attempt->reply)});
    return kv_attempt_finish(attempt);
}
