/* SPDX-License-Identifier: Apache-2.0 */
/* EVAL, the commands that a script calls, and the execution of its effects (scripting.h). */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "kv/acl/rules.h"
#include "kv/command/command.h"
#include "kv/command/expiry.h"
#include "kv/command/reply.h"
#include "kv/machine/publish.h"
#include "kv/machine/cost/long_work.h"
#include "table/cold.h"
#include "table/overlay.h"
#include "kv/machine/script_report.h"
#include "kv/machine/txn_commands.h"
#include "kv/command/route.h"
#include "replica/machine.h"
#include "skein/error.h"
#include "skein/timer.h"

/* Once an earlier script has used up a batch's steps, each later script still gets this many spare
 * steps. The spare steps may add up to half of the limit. */
#define SPARE_STEPS 100000u
#define KEPT_BYTES_MAX ((size_t)1 << 20)
#define QUOTED_BYTES_MAX 128
#define WRITE_STEPS 200u
/* A dry run does not time its commands. It charges their estimated time as steps at this rate, so
 * that the steps run out after some seconds of work. */
#define DRY_RUN_STEPS_PER_US 10u
#define WORKED_BYTES_PER_STEP 8u

void
kv_scripting_deinit(struct kv_scripting *scripting)
{
    kv_lua_close(scripting->vm);
    wire_writer_deinit(&scripting->writes);
    wire_writer_deinit(&scripting->reply);
    wire_writer_deinit(&scripting->running.description);
    mem_free(scripting->argv);
}

void
kv_scripting_begin(struct kv_scripting *scripting, enum kv_script_mode mode,
                   const struct replica_command *command, bool is_long)
{
    scripting->command = command;
    scripting->mode = mode;
    scripting->steps = scripting->deadline_ns = 0;
    scripting->steps_max = is_long ? KV_LUA_STEPS_MAX : KV_SCRIPT_QUICK_STEPS;
    scripting->is_long = is_long;
    scripting->traced_bytes = scripting->coordinated_bytes = 0;
    scripting->ran_out = scripting->is_elsewhere = false;
}

static uint64_t
time_limit_ns(const struct kv_scripting *scripting)
{
    if (!scripting->is_long)
        return KV_SCRIPT_QUICK_NS;
    return scripting->mode == KV_SCRIPT_QUERY ? KV_SCRIPT_QUERY_NS : KV_LUA_TIME_NS_MAX;
}

static uint64_t
run_deadline_ns(const struct kv_scripting *scripting)
{
    if (scripting->reply_ns < scripting->deadline_ns)
        return scripting->reply_ns;
    return scripting->deadline_ns;
}

uint64_t
kv_scripting_cost(const struct kv_scripting *scripting)
{
    if (!scripting->deadline_ns)
        return scripting->steps;
    uint64_t took_ns = scripting->now_ns() + time_limit_ns(scripting) - scripting->deadline_ns;
    uint64_t steps = took_ns / 1000 * KV_SCRIPT_STEPS_PER_US;
    return steps > scripting->steps ? steps : scripting->steps;
}

static struct kv_script_host *
host_of(struct kv_lua_run *run)
{
    return BASE_CONTAINER_OF(run, struct kv_script_host, run);
}

/* Runs a command of a script. A write must behave the same in the script and when the script's
 * effects are applied, so both start from the same state. */
static void
run_inner(const struct kv_exec *exec, struct wire_writer *out, bool resp3,
          const struct kv_command *command, const struct kv_arg *argv, uint32_t argc)
{
    struct kv_exec inner = {.keys = exec->keys,
                            .limits = exec->limits,
                            .edition = kv_script_edition(exec->edition, exec->group_edition),
                            .out = out,
                            .out_bytes_max = exec->limits->reply_bytes_max,
                            .resp3 = resp3,
                            .rules = exec->rules};
    if (exec->scripting->mode == KV_SCRIPT_COORDINATOR)
        exec->scripting->run(exec->scripting->owner, &inner, command, argv, argc);
    else
        kv_exec_run(&inner, command, argv, argc);
}

/* The space that a command takes in a batch. */
static size_t
command_bytes(const struct kv_arg *argv, uint32_t argc)
{
    size_t bytes = 4;
    for (uint32_t i = 0; i < argc; i++)
        bytes += 4 + argv[i].count;
    return bytes;
}

/* Whether the script may go on to have written @bytes. If so, the remaining space limits its
 * result, and otherwise it is aborted. */
static bool
fits(struct kv_script_host *host, size_t bytes)
{
    size_t room_bytes = host->scripting->room_bytes;
    host->run.is_full |= bytes > room_bytes;
    host->run.aborted |= host->run.is_full;
    if (host->run.aborted)
        return false;
    if (host->run.out_bytes_max > room_bytes - bytes)
        host->run.out_bytes_max = room_bytes - bytes;
    return true;
}

static void
execute(struct kv_script_host *host, const struct kv_command *command, const struct kv_arg *argv,
        uint32_t argc, bool resp3)
{
    struct kv_scripting *scripting = host->scripting;
    struct keyspace *keys = host->exec->keys;
    uint64_t worked_bytes = keys->worked_bytes - keys->spared_bytes;
    bool records = command->kind == KV_WRITE && scripting->mode == KV_SCRIPT_RESOLVE;
    /* A running command cannot be interrupted, so a long command must not begin until the peers
     * have been told to wait for it. */
    uint64_t expected_us =
        scripting->mode == KV_SCRIPT_COORDINATOR ? 0 : kv_command_expected_us(keys, argv, argc);
    if (scripting->is_dry_run) {
        table_pulse_beat(expected_us / 1000);
        host->run.steps += expected_us * DRY_RUN_STEPS_PER_US;
    } else if (!scripting->is_long && expected_us > KV_SCRIPT_QUICK_NS / 1000) {
        host->run.late = true;
        return;
    }
    if (records) {
        if (!fits(host, scripting->writes.count + command_bytes(argv, argc)))
            return;
        kv_batch_add_in(&scripting->writes, &(struct kv_context){keys->db, resp3}, argv, argc);
    } else if (command->kind == KV_WRITE && scripting->mode == KV_SCRIPT_COORDINATOR) {
        if (!fits(host, scripting->coordinated_bytes + command_bytes(argv, argc)))
            return;
        scripting->coordinated_bytes += command_bytes(argv, argc);
    }
    run_inner(host->exec, &scripting->reply, resp3, command, argv, argc);
    uint64_t steps =
        (keys->worked_bytes - keys->spared_bytes - worked_bytes) / WORKED_BYTES_PER_STEP;
    host->run.steps += steps;
    if (scripting->mode == KV_SCRIPT_COORDINATOR) {
        host->run.aborted |= keys->failure != 0;
        /* Reload the deadline, which was extended by any time spent waiting for keys. */
        host->run.deadline_ns = run_deadline_ns(scripting);
    }
    if (records)
        scripting->write_steps +=
            steps + WRITE_STEPS * (uint64_t)argc + expected_us * KV_SCRIPT_STEPS_PER_US;
}

void
kv_script_host_write(struct kv_script_host *host, const struct kv_arg *argv, uint32_t argc)
{
    host->scripting->reply.count = 0;
    execute(host, kv_data_command_find(argv[0]), argv, argc, false);
}

/* Returns whether all keys of the command belong to this Raft group. Just after a split, the
 * group's slots may be unknown. The slots of the script's declared keys then count as owned,
 * because the batch was routed here by those keys. */
static bool
is_in_group(const struct kv_script_host *host, const struct kv_command *command,
            const struct kv_arg *argv, uint32_t argc)
{
    struct kv_slots owned = host->scripting->slots;
    if (kv_slots_cover(owned, KV_SLOTS_ALL))
        return true;
    struct kv_slots used = kv_route(command, argv, argc);
    for (uint32_t i = 0; i < host->run.key_count && !kv_slots_cover(owned, used); i++)
        if (kv_slots_is_empty(host->scripting->slots))
            owned = kv_slots_join(owned, kv_slots_of(host->run.keys[i]));
    return kv_slots_cover(owned, used);
}

/* A leader cannot wait in the middle of a script, so a locked key is treated like a key of another
 * partition, and needs a transaction. */
static bool
needs_transaction(const struct kv_script_host *host, const struct kv_command *command,
                  const struct kv_arg *argv, uint32_t argc)
{
    const struct replica_command *batch = host->scripting->command;
    return command->kind != KV_LOCAL && kv_compat_script_may_span(host->exec) &&
           (!is_in_group(host, command, argv, argc) ||
            (batch->locks && kv_command_blocker(batch->locks, command, argv, argc)));
}

static bool
asks_the_server(const struct kv_command *command)
{
    return strcmp(command->name, "info") == 0 || strcmp(command->name, "pubsub") == 0 ||
           strcmp(command->name, "wait") == 0 || strcmp(command->name, "waitaof") == 0;
}

/* A write without keys, such as FLUSHALL, needs an admin's rights, or rules that allow it. */
static bool
is_callable(const struct kv_script_host *host, const struct kv_command *command)
{
    if (command->kind == KV_LOCAL)
        return strcmp(command->name, "time") == 0 || strcmp(command->name, "select") == 0 ||
               strcmp(command->name, "ping") == 0 || strcmp(command->name, "echo") == 0 ||
               asks_the_server(command);
    return !command->script && (command->kind == KV_READ || kv_command_has_keys(command) ||
                                command->scatter == KV_SCATTER_ANYWHERE || host->exec->admin ||
                                host->exec->rules.count > 0);
}

/* Checks a script's command against the user's rules. Listing channels needs the right to see all
 * of them, because the server cannot filter the list by user for a script, as it does for a
 * connection. */
static struct kv_verdict
judge(const struct kv_script_host *host, const struct kv_request *given)
{
    struct kv_request request = *given;
    if (host->exec->rules.count == 0)
        return (struct kv_verdict){KV_ALLOWED};
    if (strcmp(request.command->name, "pubsub") == 0 && request.argc > 1 &&
        (kv_exec_is(request.argv[1], "channels") || kv_exec_is(request.argv[1], "shardchannels")))
        request.categories |= KV_ACL_ALL_CHANNELS | KV_ACL_READS_ALL;
    return kv_rules_check(host->exec->rules, &request);
}

/* Returns false, after replying with the error, if the user's rules refuse the command. */
static bool
is_permitted(struct kv_script_host *host, const struct kv_command *command,
             const struct kv_arg *argv, uint32_t argc)
{
    const struct keyspace_listener *server = host->scripting->listener;
    struct kv_request request = kv_request_of(command, argv, argc);
    struct kv_verdict verdict = judge(host, &request);
    char name[KV_REQUEST_NAME_BYTES];
    if (verdict.refusal == KV_ALLOWED) {
        /* Tell the server of an audited command, so that it records the command. */
        if (request.categories & KV_ACL_AUDITED && server->answer)
            server->answer(server->owner, argv, argc, &host->scripting->reply);
        return true;
    }
    struct kv_arg object = verdict.object;
    if (verdict.refusal == KV_REFUSED_COMMAND)
        object = (struct kv_arg){(const uint8_t *)name, strlen(kv_request_name(&request, name))};
    kv_reply_errorf(&host->scripting->reply, "%s ('%.*s')", kv_script_refusals[verdict.refusal],
                    object.count < QUOTED_BYTES_MAX ? (int)object.count : QUOTED_BYTES_MAX,
                    (const char *)object.data);
    return false;
}

/* Returns false, after replying with the error, if the command must not add data now. As in Redis,
 * a script that has begun to write may exceed the memory limit. A full disk allows no exception, so
 * there the script is stopped and undone. */
static bool
has_room(struct kv_script_host *host, const struct kv_command *command, const struct kv_arg *argv)
{
    if (command->kind != KV_WRITE || command->publishes)
        return true;
    if (host->exec->lack == KV_LACKS_DISK && kv_command_may_grow(command, argv)) {
        host->run.aborted = true;
        host->run.error = host->run.shortage = KV_REPLY_NOSPACE;
    }
    if (host->run.shortage && kv_command_may_grow(command, argv)) {
        kv_reply_error(&host->scripting->reply, host->run.shortage);
        return false;
    }
    host->run.shortage = NULL;
    return true;
}

/* Returns false, after replying with the error, if only log time has passed the command's expiry.
 * The clock may be read here, because one node runs the script and logs what it has written. */
static bool
has_valid_expiry(struct kv_script_host *host, const struct kv_command *command,
                 const struct kv_arg *argv, uint32_t argc)
{
    uint64_t expiry_ms = command->expires ? kv_command_expiry_ms(command, argv, argc) : 0;
    uint64_t log_ms = host->exec->keys->time_ms;
    if (expiry_ms == 0 || expiry_ms > log_ms || !host->scripting->now_ns ||
        host->scripting->has_read_time) /* TIME tells a script the log time */
        return true;
    uint64_t wall_ms = skein_wall_ns() / 1000000;
    if (!kv_expiry_is_early(expiry_ms, log_ms, wall_ms))
        return true;
    kv_reply_early_expiry(&host->scripting->reply, log_ms, wall_ms);
    return false;
}

static const char *
refusal_of_write(const struct kv_script_host *host)
{
    const struct keyspace_listener *server = host->scripting->listener;
    /* A write's reply may be replicated, so only a read may depend on this node's settings. */
    if (host->exec->command->kind == KV_READ && server->is_following &&
        server->is_following(server->owner))
        return KV_REPLY_FOLLOWING;
    return "ERR Write commands are not allowed from read-only scripts.";
}

static const char *
refusal(const struct kv_script_host *host, const struct kv_command *command,
        const struct kv_arg *argv, uint32_t argc)
{
    if (!command || command->internal)
        return "ERR Unknown Redis command called from script";
    if (!kv_compat_script_may_call(host->exec, command, argv, argc))
        return KV_REPLY_NOTYET;
    if (!kv_command_arity_ok(command, argc))
        return "ERR Wrong number of args calling Redis command from script";
    if (!is_callable(host, command))
        return "ERR This Redis command is not allowed from script";
    if (command->kind == KV_WRITE && host->run.read_only)
        return refusal_of_write(host);
    if (command->kind != KV_LOCAL && !kv_compat_script_may_span(host->exec) &&
        !is_in_group(host, command, argv, argc))
        return "ERR Script attempted to access a key of another Raft group than its KEYS";
    return NULL;
}

static void
answer_local(struct kv_script_host *host, const struct kv_command *command,
             const struct kv_arg *argv, uint32_t argc)
{
    struct kv_exec inner = {.out = &host->scripting->reply};
    struct keyspace *keys = host->exec->keys;
    char text[24];
    if (strcmp(command->name, "time") == 0) {
        uint64_t now_ms = kv_keyspace_now_ms(keys);
        const uint64_t parts[] = {now_ms / 1000, now_ms % 1000 * 1000};
        host->scripting->has_read_time = true;
        kv_reply_array(inner.out, 2);
        for (size_t i = 0; i < 2; i++)
            kv_reply_bulk(inner.out, text,
                          (size_t)snprintf(text, sizeof(text), "%" PRIu64, parts[i]));
    } else if (strcmp(command->name, "select") == 0) {
        if (kv_exec_db_arg(&inner, argv[1], &keys->db))
            kv_exec_ok(&inner);
    } else if (asks_the_server(command)) {
        const struct keyspace_listener *server = host->scripting->listener;
        if (!server->answer || !server->answer(server->owner, argv, argc, inner.out))
            kv_exec_error(&inner, "ERR this node is not serving clients");
    } else if (argc > 1) {
        kv_reply_bulk(inner.out, argv[1].data, argv[1].count);
    } else {
        kv_reply_simple(inner.out, "PONG");
    }
}

static void
publish(struct kv_script_host *host, const struct kv_command *command, const struct kv_arg *argv)
{
    const struct keyspace_listener *listener = host->scripting->listener;
    struct kv_publish counted;
    bool sharded = command->first_key != 0;
    kv_publish_init(&counted, sharded, argv,
                    listener->publish ? listener->publish(listener->owner, sharded, argv[1], NULL)
                                      : 0);
    kv_script_host_write(host, counted.argv, BASE_COUNT_OF(counted.argv));
}

/* Runs a script's command in a dry run. The command's time is mostly spent on the disk, and does
 * not count. A page that is not in memory causes an ordinary error, because stopping the script
 * would discard the interpreter's compiled code. */
static void
dry_run_call(struct kv_script_host *host, const struct kv_command *command,
             const struct kv_arg *argv, uint32_t argc, bool resp3)
{
    struct kv_scripting *scripting = host->scripting;
    uint64_t begun_ns = scripting->now_ns ? scripting->now_ns() : 0;
    if (!host->exec->keys->failure)
        execute(host, command, argv, argc, resp3);
    if (scripting->now_ns)
        host->run.deadline_ns = scripting->deadline_ns += scripting->now_ns() - begun_ns;
    if (!host->exec->keys->failure)
        return;
    scripting->reply.count = 0;
    kv_reply_error(&scripting->reply, "ERR the data is not in memory yet");
}

static struct kv_arg
on_call(struct kv_lua_run *run, const struct kv_arg *argv, uint32_t argc, bool resp3)
{
    struct kv_script_host *host = host_of(run);
    struct wire_writer *reply = &host->scripting->reply;
    const struct kv_command *command = kv_command_find(argv[0]);
    const char *why = refusal(host, command, argv, argc);
    reply->count = 0;
    if (why)
        kv_reply_error(reply, why);
    else if (!is_permitted(host, command, argv, argc) || !has_room(host, command, argv) ||
             !has_valid_expiry(host, command, argv, argc))
        skein_assert(reply->count > 0);
    else if (needs_transaction(host, command, argv, argc))
        host->run.aborted = host->scripting->is_elsewhere = true;
    else if (command->kind == KV_LOCAL)
        answer_local(host, command, argv, argc);
    else if (command->publishes)
        publish(host, command, argv);
    else if (host->scripting->is_dry_run)
        dry_run_call(host, command, argv, argc, resp3);
    else
        execute(host, command, argv, argc, resp3);
    if (!why && host->exec->is_traced)
        kv_trace_add(host, argv, argc);
    /* After an error of the table the reply is cut short, and no data can be trusted. */
    host->run.aborted |= host->exec->keys->failure != 0 && !host->scripting->is_dry_run;
    return (struct kv_arg){reply->data, reply->count};
}

static int
on_permits(struct kv_lua_run *run, const struct kv_arg *argv, uint32_t argc)
{
    const struct kv_command *command = kv_command_find(argv[0]);
    if (!command || command->internal)
        return -1;
    struct kv_request request = kv_request_of(command, argv, argc);
    return is_callable(host_of(run), command) && !(command->kind == KV_WRITE && run->read_only) &&
           judge(host_of(run), &request).refusal == KV_ALLOWED;
}

/* The time by which the scripts must end, so that their client gets a reply before its timeout. */
static uint64_t
reply_deadline_ns(const struct kv_scripting *scripting, uint64_t now_ns)
{
    uint64_t timeout_ns = scripting->command ? scripting->command->deadline_ns : 0;
    if (!scripting->is_long || timeout_ns == 0)
        return UINT64_MAX;
    if (timeout_ns <= now_ns)
        return now_ns;
    return timeout_ns - (timeout_ns - now_ns) / KV_SCRIPT_REPLY_DIVISOR;
}

/* Lets other fibers run, and returns whether the script was killed meanwhile. The pause does not
 * count against the script's time limit. */
static bool
on_pause(struct kv_lua_run *run)
{
    struct kv_scripting *scripting = host_of(run)->scripting;
    /* Do not pause after the script has edited the base table in place, because a checkpoint or a
     * long read would see a change that is in no log entry. */
    if (scripting->mode == KV_SCRIPT_RESOLVE &&
        table_overlay_has_edited_base(host_of(run)->exec->keys->table))
        return false;
    uint64_t begun_ns = run->now_ns ? run->now_ns() : 0;
    bool is_killed = scripting->command->pause(scripting->command->pause_owner);
    if (run->now_ns)
        scripting->deadline_ns += run->now_ns() - begun_ns;
    run->deadline_ns = run_deadline_ns(scripting);
    return is_killed;
}

bool
kv_script_host_open(struct kv_script_host *host, struct kv_exec *exec)
{
    struct kv_scripting *scripting = exec->scripting;
    if (!scripting || scripting->mode == KV_SCRIPT_REPLAY) {
        kv_exec_error(exec, "ERR the leader has not run this script");
        return false;
    }
    if (!scripting->vm)
        scripting->vm = kv_lua_open(scripting->pool);
    if (!scripting->deadline_ns && scripting->now_ns) {
        uint64_t now_ns = scripting->now_ns();
        scripting->deadline_ns = now_ns + time_limit_ns(scripting);
        scripting->reply_ns = reply_deadline_ns(scripting, now_ns);
    }
    uint64_t used = scripting->steps, limit = scripting->steps_max;
    uint64_t spare = used < limit + limit / 2 ? SPARE_STEPS : 0;
    size_t out_bytes_max = kv_exec_room(exec);
    /* The result must fit into the log entry too. */
    if (scripting->mode == KV_SCRIPT_RESOLVE && out_bytes_max > scripting->room_bytes)
        out_bytes_max = scripting->room_bytes;
    *host = (struct kv_script_host){
        .run = {.call = on_call,
                .permits = on_permits,
                .pause = scripting->command && scripting->command->pause ? on_pause : NULL,
                .now_ns = scripting->now_ns,
                .deadline_ns = run_deadline_ns(scripting),
                .seed = exec->keys->time_ms * 1000003 + scripting->run_count++,
                .read_only = exec->command->kind == KV_READ,
                .resp3 = exec->resp3,
                .is_silent = scripting->is_dry_run,
                .shortage = exec->lack == KV_LACKS_MEMORY && exec->command->counts_keys
                                ? KV_REPLY_OOM
                                : NULL,
                .out = &host->result,
                .out_bytes_max = out_bytes_max,
                .steps_max = used + spare < limit ? limit - used : spare},
        .exec = exec,
        .scripting = scripting,
        .earlier_failure = exec->keys->failure};
    return true;
}

/* Turns an out-of-memory failure during a script into an error reply, instead of a failure of the
 * whole machine. That is safe for a query, which changes nothing, and on the leader's fork, where
 * the script's changes are undone. */
static void
contain_lack_of_memory(struct kv_script_host *host)
{
    enum kv_script_mode mode = host->scripting->mode;
    if (host->scripting->is_dry_run) /* a dry run undoes the whole script */
        return;
    if (host->exec->keys->work_bytes_max) /* the trial or the query then replies OOM (trial.h) */
        return;
    if (host->exec->keys->failure != -SKEIN_ENOMEM || host->earlier_failure ||
        (mode != KV_SCRIPT_QUERY && mode != KV_SCRIPT_RESOLVE) || !host->scripting->command)
        return;
    host->exec->keys->failure = 0;
    host->run.aborted = true;
    host->result.count = 0;
    kv_reply_error(&host->result, KV_LUA_STOPPED KV_LUA_OUT_OF_MEMORY);
}

void
kv_script_host_close(struct kv_script_host *host)
{
    struct kv_scripting *scripting = host->scripting;
    contain_lack_of_memory(host);
    scripting->steps += host->run.steps;
    scripting->ran_out |= host->run.steps > host->run.steps_max || host->run.late;
    scripting->is_full = host->run.is_full;
    scripting->undo |= host->run.aborted;
    /* A script may itself return the internal "key is elsewhere" error, which would cause its batch
     * to be sent again although the script has run. Change one letter to prevent that. */
    if (!scripting->is_elsewhere &&
        kv_reply_is_elsewhere(bytes_borrow(host->result.data, host->result.count)))
        host->result.data[strlen("-ERR ")] = 's';
    if (host->exec->is_traced)
        kv_trace_wrap(host);
    wire_put_raw(host->exec->out, host->result.data, host->result.count);
    wire_writer_deinit(&host->result);
    if (scripting->reply.capacity > KEPT_BYTES_MAX)
        wire_writer_deinit(&scripting->reply);
}

bool
kv_script_host_keys(struct kv_script_host *host, const struct kv_arg *argv, uint32_t argc,
                    const char *not_a_number)
{
    int64_t count;
    const char *why = NULL;
    if (!kv_exec_parse_integer(argv[2], &count))
        why = not_a_number;
    else if (count > (int64_t)argc - 3)
        why = "ERR Number of keys can't be greater than number of args";
    else if (count < 0)
        why = "ERR Number of keys can't be negative";
    if (why) {
        kv_reply_error(&host->result, why);
        return false;
    }
    if (host->scripting->find_slots)
        host->scripting->slots = host->scripting->find_slots(host->scripting->owner);
    host->run.keys = argv + 3;
    host->run.key_count = (uint32_t)count;
    host->run.args = argv + 3 + count;
    host->run.arg_count = argc - 3 - (uint32_t)count;
    return true;
}

void
kv_exec_cmd_eval(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    struct kv_script_host host;
    if (kv_compat_eval(exec, argv, argc) || !kv_script_host_open(&host, exec))
        return;
    kv_running_begin(&host, argv, argc);
    if (kv_script_host_keys(&host, argv, argc, "ERR value is not an integer or out of range"))
        kv_lua_eval(host.scripting->vm, &host.run, argv[1]);
    kv_running_end(&host, argv, argc);
    kv_script_host_close(&host);
}

/* Applies the logged effects of a script that the leader has run. The arguments are a header, the
 * script's reply and the script's writes. */
void
kv_exec_cmd_effects(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    struct kv_scripting *scripting = exec->scripting;
    struct kv_batch_reader writes;
    uint32_t count;
    int rc = scripting ? kv_batch_open(&writes, bytes_borrow(argv[3].data, argv[3].count)) : -1;
    while (rc == 0 && (rc = kv_batch_next(&writes, &scripting->argv, &scripting->argv_capacity,
                                          &count)) == 0) {
        const struct kv_command *command = kv_data_command_find(scripting->argv[0]);
        exec->keys->db = writes.context.db;
        if (command && !command->script && command->edition <= exec->edition &&
            kv_command_arity_ok(command, count))
            run_inner(exec, NULL, writes.context.resp3, command, scripting->argv, count);
    }
    if (exec->out)
        wire_put_raw(exec->out, argv[2].data, argv[2].count);
}
