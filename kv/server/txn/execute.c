/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Coordinator execution (kv/server/txn/attempt.h): this node runs the commands on a remote
 * keyspace, and the partitions get only the resulting changes. The commands may see inconsistent
 * values and may run several times, so their replies, events and messages all wait for the commit.
 */
#include "base/amount.h"
#include "base/mem.h"
#include "base/sometimes.h"
#include "kv/command/command.h"
#include "kv/command/edition.h"
#include "kv/command/expiry.h"
#include "kv/machine/scripting.h"
#include "kv/machine/cost/trial.h"
#include "kv/server/turn/scatter.h"
#include "kv/server/txn/remote.h"
#include "kv/server/write_target.h"
#include "replica/session/sessions.h"
#include "skein/shard.h"

/* A script pauses every 10 ms. SCRIPT KILL affects only scripts that have paused more often than
 * this, and so have run for 0.1 s. */
#define SHORT_PAUSE_COUNT 9u
/* Stands in for a script's position if the script's failure discards the whole batch. */
#define WHOLE_BATCH UINT32_MAX
/* A request that runs alone waits this many times for missing keys. Only then does it start to
 * guess that missing keys are absent, because a guess costs another run. */
#define FIRST_MISSES 4u
/* If a request needs this many runs, it evidently finds keys through the values of other keys. From
 * then on, each run may wait for more missing keys than the previous run. */
#define CHAINED_RUN 5u
#define SMALL_KEY_COUNT 64u
#define GUESSES_MIN 16384u
/* A limit on reruns at a later time, because a script that derives its keys from the time finds new
 * keys in each run. */
#define TIME_RERUNS_MAX 3u
/* The approximate bytes that a command without keys adds for each partition. */
#define PIECE_BYTES 64u

/* Records a script that added data to a partition which is short of memory or disk space, through a
 * key that the script had not declared. */
struct short_script {
    const struct kv_txn_request *request;
    uint32_t place; /* its position in the batch, counted from the end */
    enum kv_lack lack;
};

struct execution {
    struct kv_attempt *attempt;
    struct kv_remote *remote;
    struct kv_sub_batch *home;
    struct kv_scripting *scripting; /* during a run that has a script */
    struct keyspace_listener server;
    struct replica_command long_work; /* carries the scripts' pause callback */
    uint32_t pause_count;
    uint64_t kill_count;       /* the server's kill_count when the scripts became long-running */
    size_t paused_guess_count; /* the number of guessed keys at the last pause */
    /* The time spent waiting for partitions since the batch's first script began. */
    uint64_t waited_ns;
    uint32_t time_rerun_count;
    struct kv_arg *argv;
    size_t argv_capacity;
    struct short_script *short_scripts;
    size_t short_count, short_capacity;
    enum kv_lack found_lack; /* the worst shortage that the running command has met */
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
    size_t reply_at = kv_exec_position(exec);
    kv_remote_emit(run->remote, false);
    /* A flush runs on an empty keyspace here, only to check its arguments. */
    exec->keys = command->special == KV_SPECIAL_SWAPDB ? keys : kv_keyspace_open_scratch();
    kv_exec_run(exec, command, argv, argc);
    if (exec->keys != keys)
        kv_keyspace_close_scratch(exec->keys, keys);
    exec->keys = keys;
    if (!kv_remote_spend(run->remote, run->attempt->layout->count * PIECE_BYTES) ||
        exec->out->data[reply_at] == '-')
        return;
    for (uint8_t db = 0; db < KV_DB_COUNT; db++)
        if (command->special == KV_SPECIAL_FLUSHALL ||
            (command->special == KV_SPECIAL_FLUSHDB && db == keys->db))
            keys->dbs[db].space = keys->space_count++;
    run->remote->change_count++;
    for (uint32_t i = 0; i < run->attempt->layout->count; i++) {
        struct kv_sub_batch *sub = kv_attempt_sub(run->attempt, &run->attempt->layout->parts[i]);
        kv_attempt_lock_whole(run->attempt, sub);
        kv_batch_add_in(kv_attempt_writes_of(run->attempt, sub, &run->attempt->units.current),
                        &(struct kv_context){keys->db}, argv, argc);
        kv_batch_require(&sub->writes, exec->edition);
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
    if (!txn_holds(sub->txn, TXN_ALL, false))
        txn_want(sub->txn, TXN_ALL, false);
    if (kv_attempt_peeks(attempt))
        kv_attempt_ask_at(attempt, sub, keys->time_ms);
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
    if (!attempt->txn->locks_first)
        kv_attempt_add(attempt, &sub->checks, db, KV_INTERNAL_FETCH, KV_FETCH_DB_VERSION, NULL, 0);
}

static struct kv_sub_batch *
sub_of(struct kv_attempt *attempt, const struct kv_call *piece)
{
    return kv_attempt_sub(attempt, kv_layout_find(attempt->layout, piece->slots));
}

/* Locks every partition as a whole, for a command that reads a whole database. If any lock is new,
 * this run is discarded and the batch runs again at the time of the locks, because keys that
 * existed at the earlier time may have expired meanwhile. */
static void
lock_databases(struct execution *run)
{
    struct kv_attempt *attempt = run->attempt;
    bool are_held = true;
    for (uint32_t i = 0; i < attempt->layout->count; i++) {
        struct txn_part *part = kv_attempt_sub(attempt, &attempt->layout->parts[i])->txn;
        if (txn_holds(part, TXN_ALL, attempt->writes))
            continue;
        txn_want(part, TXN_ALL, attempt->writes);
        are_held = false;
    }
    if (are_held)
        return;
    kv_remote_fail(run->remote, txn_lock(attempt->txn));
    kv_keyspace_advance(&run->remote->keys, attempt->txn->locked_ms);
    kv_remote_discard(run->remote);
}

static int
take_piece(struct execution *run, struct kv_call *piece)
{
    struct kv_attempt *attempt = run->attempt;
    struct kv_remote *remote = run->remote;
    struct kv_sub_batch *sub = sub_of(attempt, piece);
    struct wire_reader rest = {0};
    int rc = kv_attempt_peeks(attempt) ? kv_attempt_take_at(attempt, sub, remote->keys.time_ms) : 0;
    if (rc < 0)
        return rc;
    piece->call.reply = kv_attempt_next_reply(sub);
    rc = attempt->txn->locks_first ? kv_attempt_take_unchecked(attempt, sub, &rest)
                                   : kv_attempt_take_fetched(attempt, sub, &rest);
    if (rc < 0)
        return rc;
    kv_times_add(&remote->times, &rest);
    /* Retry if the partition still has a key that has expired by the transaction's time. Without
     * locks it answers at its own time, at which more keys may exist. */
    return remote->times.next_expiry_ms <= remote->keys.time_ms ? -SKEIN_EAGAIN : 0;
}

static void
read_databases(struct execution *run, struct kv_exec *exec, const struct kv_command *command,
               const struct kv_arg *argv, uint32_t argc)
{
    struct kv_attempt *attempt = run->attempt;
    struct kv_scatter_gather scatter = {
        attempt->conn,
        command,
        argv,
        argc,
        .context = {exec->keys->db, exec->resp3, .rules = exec->rules},
        .layout = attempt->layout,
        .limits = &attempt->limits,
        .drawn = &run->remote->keys.drawn};
    kv_remote_emit(run->remote, false);
    if (!kv_remote_is_stopped(run->remote) && kv_attempt_peeks(attempt))
        lock_databases(run);
    if (kv_remote_is_stopped(run->remote))
        return;
    int rc = kv_scatter_divide(&scatter);
    for (size_t i = 0; i < scatter.count && rc == 0; i++) {
        struct kv_sub_batch *sub = sub_of(attempt, &scatter.calls[i]);
        attempt->awaits_pruning |= scatter.calls[i].awaits_pruning && sub->part->pruning;
        struct bytes piece = scatter.calls[i].call.command;
        if ((rc = kv_attempt_spend(attempt, 2 * (sub->writes.count + piece.count))) == 0)
            ask_piece(run, sub, piece);
    }
    if (rc == 0)
        rc = attempt->awaits_pruning ? -SKEIN_EMOVED : kv_attempt_read(attempt);
    for (size_t i = 0; i < scatter.count && rc == 0; i++)
        rc = take_piece(run, &scatter.calls[i]);
    if (rc == 0)
        kv_scatter_reply(&scatter, exec->out);
    kv_remote_fail(run->remote, rc);
    kv_scatter_deinit(&scatter);
}

/* ---- any command ---- */

static struct kv_sub_batch *
sub_of_message(struct execution *run, const struct kv_command *command, const struct kv_arg *argv,
               uint32_t argc)
{
    bool is_sharded = argc > 3 ? argv[3].data[0] : command->first_key != 0;
    if (is_sharded)
        return kv_attempt_sub_of(run->attempt, argv[1]);
    if (run->attempt->message_part)
        return kv_attempt_sub(run->attempt, run->attempt->message_part);
    return run->home;
}

/* Queues a PUBLISH, whose message is sent only when the transaction commits. The reply needs no
 * partition, because it is stored in the command's arguments (kv/machine/publish.h). */
static void
publish(struct execution *run, struct kv_exec *exec, const struct kv_command *command,
        const struct kv_arg *argv, uint32_t argc)
{
    struct kv_sub_batch *sub = sub_of_message(run, command, argv, argc);
    if (kv_remote_spend(run->remote, argv[1].count + argv[2].count + PIECE_BYTES))
        kv_batch_add(kv_attempt_begin(run->attempt, &sub->events), argv, argc);
    kv_attempt_note_message(run->attempt, sub);
    run->remote->change_count++;
    kv_exec_run(exec, command, argv, argc);
}

/* Extends a script's time limit by the time that it has waited for partitions. The total wait has a
 * separate limit, because every round extends the deadline of a large transaction. */
static void
discount_waiting(struct execution *run, uint64_t waited_ns)
{
    uint64_t timeout_ns = run->attempt->conn->server->options.command_timeout_ns;
    if (!run->scripting || !run->scripting->deadline_ns) /* no script has begun */
        return;
    run->scripting->deadline_ns += waited_ns;
    run->waited_ns += waited_ns;
    if (run->waited_ns > amount_max(timeout_ns, KV_LUA_TIME_NS_MAX))
        kv_remote_fail(run->remote, -SKEIN_ETIMEDOUT);
}

/* Sends a deletion to its partition even if the key was absent, because skein undo must find it in
 * the history (kv/machine/noop.h). */
static void
keep_empty_deletions(struct kv_remote *remote, const struct kv_command *command,
                     const struct kv_arg *argv, uint32_t argc)
{
    if (!kv_command_deletes_keys(command, argv, argc, remote->keys.time_ms))
        return;
    uint32_t end = command->last_key < 0 ? argc : 2;
    for (uint32_t i = 1; i < end && !kv_remote_is_stopped(remote); i++) {
        struct keyspace_entry entry = {0};
        bool exists = kv_keyspace_get(&remote->keys, argv[i], &entry);
        kv_keyspace_entry_deinit(&entry);
        if (exists || argv[i].count > KV_KEY_BYTES_MAX || kv_remote_is_stopped(remote))
            continue;
        remote->change_count++;
        kv_remote_note_deletion(
            remote, kv_remote_name_key(remote, remote->keys.dbs[remote->keys.db].space, argv[i]));
    }
}

/* Every command passes through here, including those that a script calls. */
static void
run_command(void *owner, struct kv_exec *exec, const struct kv_command *command,
            const struct kv_arg *argv, uint32_t argc)
{
    struct execution *run = owner;
    size_t reply_at = kv_exec_position(exec);
    uint64_t read_ns = run->attempt->read_ns;
    const struct kv_server *server = run->attempt->conn->server;
    if (run->scripting && kv_server_is_short_by_partition(server) &&
        kv_command_may_grow(command, argv)) {
        enum kv_lack lack = kv_target_lack(server, &(struct kv_write_target){command, argv, argc});
        if (lack > run->found_lack)
            run->found_lack = lack;
    }
    /* Several keys are fetched together in one round. A single key is fetched when the command
     * touches it. */
    if (kv_key_count(kv_command_keys(command, argv, argc)) > 1)
        kv_remote_want(run->remote, command, argv, argc);
    kv_remote_miss(run->remote);
    bool is_alone = !run->scripting && run->attempt->request_count == 1 &&
                    kv_batch_count_of(run->attempt->request->call->command) == 1;
    kv_remote_begin_forecast(run->remote, command, argv, argc, is_alone);
    run->remote->reads_whole = command->reach == KV_REACH_WHOLE;
    bool has_keys = command->internal || command->script || kv_command_has_keys(command);
    if (!has_keys && !command->publishes && kv_attempt_serves_others(run->attempt)) {
        run->attempt->request->may_group = false; /* the command needs every partition */
        kv_remote_fail(run->remote, KV_TXN_RESTART);
    }
    if (kv_remote_is_stopped(run->remote))
        kv_exec_error(exec, "ERR the transaction was interrupted");
    else if (command->special == KV_SPECIAL_PUBLISH)
        publish(run, exec, command, argv, argc);
    else if (has_keys)
        kv_exec_run(exec, command, argv, argc);
    else if (command->kind == KV_WRITE)
        change_databases(run, exec, command, argv, argc);
    else
        read_databases(run, exec, command, argv, argc);
    if (has_keys && command->kind == KV_WRITE)
        keep_empty_deletions(run->remote, command, argv, argc);
    if (exec->keys->failure == -SKEIN_ENOMEM)
        kv_remote_fail(run->remote, KV_TXN_NO_ROOM);
    else
        kv_remote_fail(run->remote, exec->keys->failure);
    if (!command->script)
        discount_waiting(run, run->attempt->read_ns - read_ns);
    /* Account for the reply's memory afterwards, because a running write cannot be refused, and the
     * replies of a transaction group add up. */
    if (kv_exec_position(exec) > reply_at)
        kv_remote_fail(run->remote,
                       kv_attempt_spend(run->attempt, kv_exec_position(exec) - reply_at));
}

static bool
is_killed(const struct execution *run)
{
    return run->pause_count > SHORT_PAUSE_COUNT &&
           run->attempt->conn->server->txn.kill_count != run->kill_count;
}

static bool
pause_script(void *owner)
{
    struct execution *run = owner;
    struct kv_server_txn *own = &run->attempt->conn->server->txn;
    if (run->pause_count++ == SHORT_PAUSE_COUNT) {
        own->paused_count++;
        run->kill_count = own->kill_count;
        if (run->attempt->is_shared) /* SCRIPT KILL would stop all scripts of the shared batch */
            kv_remote_fail(run->remote, KV_TXN_TOO_LARGE);
        /* Send a forwarded request back, because only a client's own node obeys its SCRIPT KILL. */
        kv_remote_fail(run->remote, kv_attempt_return_served(run->attempt));
    }
    skein_yield();
    /* A run that has guessed keys to be absent is useful only while it discovers further keys. */
    if (kv_remote_has_guessed(run->remote) && run->remote->wanted_count == run->paused_guess_count)
        kv_remote_discard(run->remote);
    run->paused_guess_count = run->remote->wanted_count;
    /* Report a cancellation as such, because another client's script would otherwise mistake it for
     * SCRIPT KILL. */
    if (skein_cancelled())
        kv_remote_fail(run->remote, -SKEIN_ECANCELED);
    return kv_remote_is_stopped(run->remote) || is_killed(run);
}

static void
begin_scripts(struct execution *run)
{
    struct kv_server *server = run->attempt->conn->server;
    skein_assert(!run->scripting);
    server->txn.lent_count++;
    server->txn.last_borrower = run->attempt->requests[0];
    run->scripting = server->txn.spare_count ? server->txn.spares[--server->txn.spare_count]
                                             : mem_zalloc(sizeof(*run->scripting));
    run->server = kv_notify_listener(server);
    run->scripting->slots = KV_SLOTS_ALL;
    run->scripting->now_ns = skein_now_ns;
    run->scripting->process_bytes_max = server->options.process_bytes_max;
    run->scripting->pool = server->options.script_pool;
    run->scripting->listener = &run->server;
    run->scripting->run = run_command;
    run->scripting->owner = run;
    run->scripting->room_bytes =
        kv_budget_bytes(server->options.process_bytes_max, KV_BUDGET_SCRIPT_OUTPUT);
    run->long_work = (struct replica_command){.pause = pause_script, .pause_owner = run};
    run->scripting->run_count = run->remote->seed;
    run->scripting->has_read_time = false;
}

static void
end_scripts(struct execution *run)
{
    struct kv_server_txn *own = &run->attempt->conn->server->txn;
    own->lent_count--;
    if (own->last_borrower == run->attempt->requests[0])
        own->last_borrower = NULL;
    if (own->spare_count < KV_TXN_SPARE_MAX) {
        own->spares[own->spare_count++] = run->scripting;
    } else {
        kv_scripting_deinit(run->scripting);
        mem_free(run->scripting);
    }
    run->scripting = NULL;
}

/* Whether many interpreters are in use. A script keeps its interpreter while it waits for a key or
 * a page, and creating another interpreter costs more than rerunning a script. So while this is
 * true, scripts guess that missing keys are absent instead of waiting, and requests that share a
 * key form a transaction group without waiting for a conflict. */
static bool
are_interpreters_scarce(const struct execution *run)
{
    return run->attempt->conn->server->txn.lent_count >= KV_TXN_SPARE_MAX / 2;
}

/* ---- the batch ---- */

/* Requests the keys that the commands name, for one round. Returns whether there is a script. */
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

/* If a script has reached a limit that discards the batch, the error becomes the whole reply
 * from byte @reply_at on. */
static bool
repeat_discard(struct kv_txn_request *request, size_t reply_at)
{
    struct wire_writer *out = &request->reply;
    out->count = reply_at;
    wire_put_u8(out, KV_DISCARDED);
    if (!repeat_reply(&request->undone, WHOLE_BATCH, out) &&
        !repeat_reply(&request->stopped, WHOLE_BATCH, out))
        out->count = reply_at;
    return out->count > reply_at;
}

/* Removes a blocked client that has now been served from the wait queues in all partitions of its
 * keys. */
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

/* Whether the commands of a shared batch must be repeated separately, because @command, whose
 * reply is at @reply_at, may have failed on a limit that the other commands used up. */
static bool
must_unshare(const struct execution *run, const struct kv_command *command, size_t reply_at)
{
    const struct wire_writer *out = &run->attempt->request->reply;
    const struct kv_limits *limits = &run->attempt->limits;
    return (command->script && (run->scripting->undo || run->scripting->ran_out)) ||
           out->count > limits->reply_bytes_max / 2 ||
           (out->count > reply_at && out->data[reply_at] == '-' &&
            kv_reply_has_too_large(bytes_borrow(out->data + reply_at, out->count - reply_at),
                                   limits));
}

/* The shortage to report to the script at @place. It is the shortage that an earlier run found, or
 * else @lack, the shortage of the script's declared keys. */
static uint8_t
known_lack(const struct execution *run, uint32_t place, uint8_t lack)
{
    for (size_t i = 0; i < run->short_count; i++) {
        const struct short_script *script = &run->short_scripts[i];
        if (script->request == run->attempt->request && script->place == place)
            lack = (uint8_t)script->lack;
    }
    return lack;
}

static void
note_short_script(struct execution *run, uint32_t place)
{
    mem_grow(&run->short_scripts, &run->short_capacity, run->short_count,
             sizeof *run->short_scripts);
    run->short_scripts[run->short_count++] =
        (struct short_script){run->attempt->request, place, run->found_lack};
}

/* Emits the changes of the previous unit if @command begins another one. */
static void
enter_unit(struct execution *run, const struct kv_batch_reader *reader,
           const struct kv_command *command, uint32_t argc)
{
    struct kv_attempt *attempt = run->attempt;
    bool is_plain = !command->internal && !command->script && kv_command_has_keys(command) &&
                    kv_layout_find(attempt->layout, kv_route(command, run->argv, argc));
    if (kv_attempt_is_next_unit(attempt, reader))
        kv_remote_emit_unit(run->remote);
    kv_attempt_enter_unit(attempt, reader, is_plain ? KV_UNIT_RESULT : KV_UNIT_PART, command);
}

/* In a group, answers the guard with which the request begins, if it has one. Returns whether its
 * commands are to run. */
static bool
answer_guard(struct execution *run, struct kv_batch_reader reader)
{
    struct kv_txn_request *request = run->attempt->request;
    uint32_t argc;
    if (!request->guard.mode || !kv_attempt_has_group_guards(run->attempt))
        return true;
    int rc = kv_batch_next(&reader, &run->argv, &run->argv_capacity, &argc);
    skein_assert(rc == 0);
    bool passes = kv_remote_passes_guard(run->remote, run->argv, argc);
    kv_reply_integer(&request->reply, passes);
    return passes;
}

/* Returns false if a script has failed after it wrote. The keyspace cannot undo those writes, so
 * the batch is run again without the script. */
static bool
run_batch(struct execution *run, struct kv_batch_reader reader)
{
    struct kv_remote *remote = run->remote;
    struct kv_txn_request *request = run->attempt->request;
    struct wire_writer *out = &request->reply;
    struct kv_exec exec = {.keys = &remote->keys,
                           .limits = &run->attempt->limits,
                           .edition =
                               reader.edition > KV_EDITION_TXN ? reader.edition : KV_EDITION_TXN,
                           .group_edition = (uint8_t)kv_server_edition(request->conn->server),
                           .scripting = run->scripting,
                           .out = out,
                           .out_bytes_max = run->attempt->limits.reply_bytes_max};
    uint32_t argc;
    if (!answer_guard(run, reader) || repeat_discard(request, out->count))
        return true;
    remote->keys.room = request->conn->server->options.room;
    if (kv_room_is_limited(remote->keys.room))
        kv_keyspace_limit_work(&remote->keys, KV_ROOM_UNLIMITED);
    while (!kv_remote_is_stopped(remote) &&
           kv_batch_next(&reader, &run->argv, &run->argv_capacity, &argc) == 0) {
        const struct kv_command *command = kv_data_command_find(run->argv[0]);
        uint64_t change_count = remote->change_count, waiter = exec.waiter;
        size_t reply_at = out->count;
        if (kv_attempt_takes(run->attempt, run->argv, argc) ||
            repeat_reply(&request->undone, reader.left, out) ||
            repeat_reply(&request->stopped, reader.left, out))
            continue;
        enter_unit(run, &reader, command, argc);
        remote->keys.db = reader.context.db;
        exec.resp3 = reader.context.resp3;
        exec.admin = reader.context.admin;
        exec.rules = reader.context.rules;
        exec.lack = known_lack(run, reader.left, reader.context.lack);
        run->found_lack = KV_LACKS_NOTHING;
        exec.is_traced = reader.context.is_traced;
        if (command->script)
            run->scripting->undo = false;
        run_command(run, &exec, command, run->argv, argc);
        if (command->counts_keys && run->found_lack > exec.lack)
            note_short_script(run, reader.left);
        kv_attempt_note_reply(run->attempt, reply_at);
        if (run->attempt->is_shared && must_unshare(run, command, reply_at))
            kv_remote_fail(remote, KV_TXN_TOO_LARGE);
        if (waiter && exec.waiter && remote->change_count > change_count)
            stop_waiting(run, waiter);
        if (!command->script || !run->scripting->undo || kv_remote_is_stopped(remote))
            continue;
        /* After a guess, the script's failure may be the guess's fault, so it is not recorded. */
        if (kv_remote_has_guessed(remote) && !is_killed(run))
            return false;
        /* A script that was stopped is not run again by later attempts. */
        bool is_stopped = run->scripting->ran_out || run->pause_count > 0;
        struct wire_writer *list = is_stopped ? &request->stopped : &request->undone;
        bool discards = command->counts_keys &&
                        (reader.context.in_multi || (run->scripting->is_full && reply_at > 0));
        wire_put_u32(list, discards ? WHOLE_BATCH : reader.left);
        txn_put_list(list, out->data + reply_at, out->count - reply_at);
        if (discards || remote->change_count > change_count)
            return false;
    }
    return true;
}

static struct kv_batch_reader
open_request(struct execution *run, uint32_t index)
{
    struct kv_batch_reader reader;
    run->attempt->request = run->attempt->requests[index];
    int rc = kv_batch_open(&reader, run->attempt->request->call->command);
    skein_assert(rc == 0); /* this node has built the batch */
    return reader;
}

/* Runs all requests once, each with its own limits for scripts. Returns as run_batch. */
static bool
run_requests(struct execution *run)
{
    struct kv_attempt *attempt = run->attempt;
    bool is_complete = true;
    size_t short_count = run->short_count;
    attempt->messages.count = 0;
    kv_attempt_reset_units(attempt);
    for (uint32_t i = 0; i < attempt->request_count && is_complete; i++) {
        attempt->requests[i]->reply.count = 0;
        if (kv_attempt_omits(attempt, attempt->requests[i]))
            continue;
        if (run->scripting)
            kv_scripting_begin(run->scripting, KV_SCRIPT_COORDINATOR, &run->long_work, true);
        run->waited_ns = 0;
        is_complete = run_batch(run, open_request(run, i));
        attempt->conn->server->txn.paused_count -= run->pause_count > SHORT_PAUSE_COUNT;
        run->pause_count = 0;
    }
    /* Scripts that met a shortage run again, so that they know of it from the start. */
    if (run->short_count > short_count && !kv_remote_is_stopped(run->remote))
        kv_remote_discard(run->remote);
    return is_complete;
}

/* Returns the time at which the batch must run. Normally that is the current run's time. If a later
 * fetch has reported a later time, the batch must run again at that time in two cases: one of its
 * keys has expired by then, or a script has read the clock and may have seen a value written after
 * that reading. */
static uint64_t
time_of_next_run(struct execution *run)
{
    const struct kv_remote *remote = run->remote;
    if (remote->times.next_expiry_ms <= remote->times.log_ms) {
        sometimes("txn.expiry_between_fetches");
        return remote->times.log_ms;
    }
    if (run->scripting && run->scripting->has_read_time &&
        remote->written_ms > remote->keys.time_ms && run->time_rerun_count++ < TIME_RERUNS_MAX)
        return remote->times.log_ms;
    return remote->keys.time_ms;
}

/* Sets how many keys run @number waits for, and how many it may guess. Both grow geometrically, so
 * even a chain of n dependent keys takes only O(log n) runs. */
static void
plan_run(struct execution *run, uint32_t number)
{
    struct kv_remote *remote = run->remote;
    remote->misses_left = FIRST_MISSES;
    if (run->attempt->is_group || are_interpreters_scarce(run) || buggify("txn.guesses_at_once"))
        remote->misses_left = 0;
    if (number >= CHAINED_RUN)
        remote->misses_left = FIRST_MISSES << (number < 25 ? number - CHAINED_RUN : 20);
    remote->guess_count_max = GUESSES_MIN + 4 * remote->fetched_count;
    run->paused_guess_count = 0;
}

/* Runs the requests until a run has guessed nothing, has needed no later time, and has no script
 * to undo. The reads of discarded runs are validated too, because a failed script's reply rests
 * on them. */
static int
run_until_valid(struct execution *run, bool has_script)
{
    struct kv_attempt *attempt = run->attempt;
    struct kv_remote *remote = run->remote;
    for (uint32_t number = 0; remote->state == KV_REMOTE_RUNNING; number++) {
        const struct kv_txn_request *other = attempt->conn->server->txn.last_borrower;
        if (other && are_interpreters_scarce(run) && !attempt->is_group &&
            attempt->request->may_group)
            kv_txn_note_common_key(attempt->request, other);
        if (kv_attempt_should_join(attempt))
            return KV_TXN_RESTART;
        plan_run(run, number);
        if (has_script)
            begin_scripts(run);
        uint64_t begun_ns = skein_now_ns() - attempt->read_ns;
        bool is_complete = run_requests(run);
        uint64_t time_ms = time_of_next_run(run);
        if (has_script)
            end_scripts(run);
        bool is_final = is_complete && time_ms <= remote->keys.time_ms;
        if (is_final)
            kv_remote_emit(remote, true);
        txn_allow(attempt->txn, skein_now_ns() - attempt->read_ns - begun_ns);
        if (remote->state == KV_REMOTE_FAILED || (is_final && remote->state == KV_REMOTE_RUNNING))
            break;
        /* If a request is a single script that was undone, its reply is known already, so its last
         * run costs nothing. */
        bool is_answered = !is_complete && !kv_remote_has_guessed(remote) &&
                           attempt->request_count == 1 &&
                           (kv_batch_count_of(attempt->request->call->command) == 1 ||
                            repeat_discard(attempt->request, 0));
        /* A small transaction gets -SKEIN_EBUSY instead of being reported as too slow. Only locks
         * or faults can make it time out, so splitting it up would not help the client. */
        bool is_small = number < CHAINED_RUN && remote->fetched_count <= SMALL_KEY_COUNT &&
                        !attempt->request->was_large;
        if (!is_answered && skein_now_ns() >= attempt->txn->deadline_ns)
            return is_complete && !is_small ? -SKEIN_ETIMEDOUT : -SKEIN_EBUSY;
        sometimes_if(kv_remote_has_guessed(remote), "txn.keys_fetched_ahead");
        kv_remote_rewind(remote, time_ms);
    }
    return remote->failure;
}

static int
execute(struct execution *run)
{
    struct kv_attempt *attempt = run->attempt;
    bool has_script = false;
    run->remote = kv_remote_open(attempt, run->home);
    for (uint32_t i = 0; i < attempt->request_count; i++) {
        has_script |= want_keys(run, open_request(run, i));
        attempt->request->keys.count = attempt->request->named_bytes;
        attempt->request->undone.count = 0;
    }
    if (!kv_attempt_serves_others(attempt)) /* otherwise each key has its own (remote.c) */
        attempt->origin = attempt->request->origin;
    if (kv_attempt_has_group_guards(attempt))
        kv_remote_record_changes(run->remote);
    /* The first round comes before begin_scripts. So a script that has declared its keys never
     * suspends while it holds an interpreter, and any number of such scripts can share one
     * interpreter. */
    kv_remote_start(run->remote);
    attempt->work.begun_ns = skein_now_ns();
    int rc = run_until_valid(run, has_script);
    skein_assert(rc < 0 || !kv_remote_has_guessed(run->remote));
    attempt->txn->time_ms = run->remote->keys.time_ms;
    kv_remote_close(run->remote);
    return rc;
}

uint16_t
kv_txn_home_slot(struct kv_batch_reader batch, struct kv_arg **argv, size_t *argv_capacity)
{
    struct kv_slots slots = KV_SLOTS_NONE;
    uint32_t argc;
    while (kv_slots_is_empty(slots) && kv_batch_next(&batch, argv, argv_capacity, &argc) == 0)
        slots = kv_route(kv_data_command_find((*argv)[0]), *argv, argc);
    return kv_slots_is_empty(slots) ? 0 : slots.first;
}

static struct kv_sub_batch *
find_home(struct execution *run, struct kv_batch_reader reader)
{
    uint16_t slot = kv_txn_home_slot(reader, &run->argv, &run->argv_capacity);
    return kv_attempt_sub(run->attempt, kv_layout_owner(run->attempt->layout, slot));
}

static struct txn_once
once_of(const struct kv_txn_request *request)
{
    const struct replica_call *call = request->call;
    return (struct txn_once){call->session, call->sequence, kv_batch_checksum(call->command),
                             txn_view(&request->reply)};
}

/* A group that locks before it reads asks the sessions then. If only its final LOCK found a retry,
 * that one client would double the commits of all. */
static void
ask_sessions(struct execution *run)
{
    struct kv_attempt *attempt = run->attempt;
    for (uint32_t i = 0; i < attempt->request_count; i++) {
        if (!attempt->requests[i]->call->session)
            continue;
        const struct txn_once once = once_of(attempt->requests[i]);
        txn_ask_once(find_home(run, open_request(run, i))->txn, &once);
    }
}

/* Has the commit record the reply of each write that is in a session. */
static int
add_sessions(struct execution *run)
{
    struct kv_attempt *attempt = run->attempt;
    for (uint32_t i = 0; i < attempt->request_count; i++) {
        const struct kv_txn_request *request = attempt->requests[i];
        if (!request->call->session || kv_attempt_omits(attempt, request))
            continue;
        const struct txn_once once = once_of(request);
        /* A session would not keep this reply of a forwarded pop, so its own server must run it. */
        if (request->is_served && once.sequence >= SESSIONS_SERIAL &&
            once.reply.count > SESSIONS_REPLY_BYTES_MAX)
            return KV_TXN_NO_ROOM;
        if (!kv_attempt_serves_others(attempt))
            txn_once(run->home->txn, &once);
        else if (kv_attempt_spend(attempt, once.reply.count) == 0)
            txn_add_once(find_home(run, open_request(run, i))->txn, &once);
        else
            return KV_TXN_NO_ROOM;
    }
    return 0;
}

static void
execution_main(void *arg)
{
    struct execution *run = arg;
    run->home = find_home(run, open_request(run, 0));
    if (run->attempt->txn->locks_first && kv_attempt_serves_others(run->attempt))
        ask_sessions(run);
    run->status = execute(run);
    if (run->status == 0)
        run->status = add_sessions(run);
}

/* The commands run on their own fiber, because they need a larger stack than a connection has. */
int
kv_attempt_execute(struct kv_attempt *attempt)
{
    struct execution run = {attempt};
    struct skein_scope scope;
    skein_scope_init(&scope);
    int rc = skein_spawn(&scope, "transaction", execution_main, &run, SKEIN_STACK_LARGE);
    skein_scope_join(&scope);
    mem_free(run.argv);
    mem_free(run.short_scripts);
    if (rc < 0 || run.status < 0)
        return rc < 0 ? -SKEIN_EBUSY : run.status;
    attempt->grows = true;
    return kv_attempt_finish(attempt);
}
