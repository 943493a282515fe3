/* SPDX-License-Identifier: Apache-2.0 */
/* EVAL as release 0.1.0 executed it, on every member (kv/compat/script/script.h). It replays that
 * release's logs and serves during an upgrade, so its behaviour must never change. */
#include <inttypes.h>
#include <math.h>
#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "kv/command/command.h"
#include "kv/command/reply.h"
#include "kv/compat/commands.h"
#include "kv/compat/scripts.h"
#include "kv/machine/scripting.h"
#include "kv/compat/script/script_internal.h"
#include "skein/error.h"

/* Tables within tables in what a script returns. */
#define RESULT_DEPTH_MAX 8

/* What a script's commands work on. */
struct host {
    struct kv_exec *exec;
    const struct kv_arg *keys;
    uint32_t key_count;
    struct wire_writer reply; /* of the command that came last */
};

static bool
is_given(struct script *script, const struct host *host, struct kv_arg key)
{
    bool found = false;
    if (script_charge(script, host->key_count / 4))
        for (uint32_t i = 0; i < host->key_count && !found; i++)
            found = script_same(script, host->keys[i], key);
    return found;
}

/* NULL: the script may use the command with these keys. */
static const char *
refusal(struct script *script, const struct host *host, const struct kv_command *command,
        const struct kv_arg *argv, uint32_t argc)
{
    if (!command)
        return "ERR Unknown Redis command called from script";
    if (command->first_key == 0)
        return "ERR This Redis command is not allowed from script";
    if (!kv_command_arity_ok(command, argc))
        return "ERR Wrong number of args calling Redis command from script";
    if (command->kind == KV_WRITE && host->exec->command->kind == KV_READ)
        return "ERR Write commands are not allowed from read-only scripts.";
    struct kv_key_range keys = kv_command_keys(command, argv, argc);
    for (uint32_t i = keys.first; i < keys.end; i += keys.step)
        if (!is_given(script, host, argv[i]))
            return "ERR a script may use no other keys than those it is given as KEYS";
    return NULL;
}

/* The only clock there is: log time. */
static void
put_time(struct host *host)
{
    char text[24];
    uint64_t now_ms = host->exec->keys->time_ms;
    kv_reply_array(&host->reply, 2);
    int count = snprintf(text, sizeof(text), "%" PRIu64, now_ms / 1000);
    kv_reply_bulk(&host->reply, text, (size_t)count);
    count = snprintf(text, sizeof(text), "%" PRIu64, now_ms % 1000 * 1000);
    kv_reply_bulk(&host->reply, text, (size_t)count);
}

static bool
on_command(struct script *script, const struct kv_arg *argv, uint32_t argc,
           struct kv_arg *out_reply)
{
    struct host *host = script->owner;
    struct kv_exec *exec = host->exec;
    const struct kv_command *command = kv_data_command_find(argv[0]);
    if (command && command->edition > 2)
        command = NULL; /* logs of earlier releases replay as they ran */
    uint64_t worked_bytes = exec->keys->worked_bytes;
    host->reply.count = 0;
    if (!command && argc == 1 && kv_exec_is(argv[0], "time")) {
        put_time(host);
    } else {
        const char *why = refusal(script, host, command, argv, argc);
        struct kv_exec inner = {.keys = exec->keys,
                                .limits = exec->limits,
                                .edition = exec->edition,
                                .out = &host->reply,
                                .out_bytes_max = exec->limits->reply_bytes_max,
                                .returned_bytes = exec->returned_bytes,
                                .command = command};
        if (why)
            kv_reply_error(&host->reply, why);
        else
            kv_compat_exec(&inner, argv, argc);
        if (inner.too_large) {
            host->reply.count = 0;
            kv_exec_reply_too_large(&inner);
        }
        exec->returned_bytes = inner.returned_bytes;
    }
    /* After an error of the table, such as a miss in a dry run, the reply is cut short. */
    if (exec->keys->failure)
        return script_fail(script, "the data cannot be read");
    *out_reply = (struct kv_arg){host->reply.data, host->reply.count};
    return script_charge(script, (exec->keys->worked_bytes - worked_bytes) / SCRIPT_STEP_BYTES);
}

/* ---- the result ---- */

static int64_t
to_integer(double number)
{
    if (isnan(number) || number < -9223372036854775808.0 || number >= 9223372036854775808.0)
        return INT64_MIN;
    return (int64_t)number;
}

static void
put_line(struct wire_writer *out, char kind, struct kv_arg text)
{
    if (kind == '-')
        kv_reply_errorf(out, "%.*s", (int)(text.count < 1000 ? text.count : 1000),
                        (const char *)text.data);
    else
        kv_reply_simplef(out, "%.*s", (int)(text.count < 1000 ? text.count : 1000),
                         (const char *)text.data);
}

static void put_value(struct script *script, struct wire_writer *out,
                      const struct script_value *value, int depth);

static void
put_table(struct script *script, struct wire_writer *out, const struct script_table *table,
          int depth)
{
    struct script_value err = script_table_field(script, table, "err");
    struct script_value ok = script_table_field(script, table, "ok");
    uint32_t count = 0;
    if (err.type == SCRIPT_STRING || ok.type == SCRIPT_STRING) {
        bool failed = err.type == SCRIPT_STRING;
        put_line(out, failed ? '-' : '+', failed ? err.string : ok.string);
        return;
    }
    if (depth == RESULT_DEPTH_MAX) {
        script_fail(script, "the result is nested too deep");
        return;
    }
    while (count < table->count && table->items[count].type != SCRIPT_NIL)
        count++;
    kv_reply_array(out, count);
    /* The same table may stand there often: what is too large already does not grow on. */
    const struct host *host = script->owner;
    for (uint32_t i = 0;
         i < count && script_charge(script, 1) && out->count <= host->exec->limits->reply_bytes_max;
         i++)
        put_value(script, out, &table->items[i], depth + 1);
}

static void
put_value(struct script *script, struct wire_writer *out, const struct script_value *value,
          int depth)
{
    switch (value->type) {
    case SCRIPT_BOOLEAN:
        if (value->boolean) {
            kv_reply_integer(out, 1);
            return;
        }
        break;
    case SCRIPT_NUMBER:
        kv_reply_integer(out, to_integer(value->number));
        return;
    case SCRIPT_STRING:
        if (script_charge(script, value->string.count / SCRIPT_STEP_BYTES))
            kv_reply_bulk(out, value->string.data, value->string.count);
        return;
    case SCRIPT_TABLE:
        put_table(script, out, value->table, depth);
        return;
    case SCRIPT_NIL:
    case SCRIPT_FUNCTION:
        break;
    }
    kv_reply_null(out);
}

/* What a read returns is built only where somebody waits, and may decide about nothing. */
static bool
fits(struct kv_exec *exec, size_t count)
{
    if (exec->command->kind == KV_WRITE)
        return kv_exec_return_fits(exec, count);
    exec->too_large = count > kv_exec_room(exec);
    return !exec->too_large;
}

/* A write's is built on every member, whoever waits: what a batch has returned already decides
 * about writes. */
static void
run(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc, uint32_t key_count)
{
    struct host host = {.exec = exec, .keys = argv + 3, .key_count = key_count};
    struct script *script = mem_zalloc(sizeof(*script));
    struct wire_writer result = {0};
    struct script_value value;
    script->host = on_command;
    script->owner = &host;
    if (script_run(script, argv[1], argv + 3, key_count, argv + 3 + key_count, argc - 3 - key_count,
                   &value))
        put_value(script, &result, &value, 0);
    /* A write must end alike on every member, so this one cannot apply the entry. */
    if (script->lacks_memory && exec->command->kind == KV_WRITE && !exec->keys->failure)
        exec->keys->failure = -SKEIN_ENOMEM;
    if (script->failed) {
        result.count = 0;
        if (script->raised.count)
            put_line(&result, '-', script->raised);
        else
            kv_reply_errorf(&result, "ERR %s", script->error);
    }
    if (fits(exec, result.count) && exec->out)
        wire_put_raw(exec->out, result.data, result.count);
    wire_writer_deinit(&result);
    wire_writer_deinit(&host.reply);
    script_deinit(script);
    mem_free(script);
}

static void
frozen_eval(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    int64_t key_count;
    if (!kv_exec_integer_arg(exec, argv[2], &key_count))
        return;
    if (key_count > (int64_t)argc - 3)
        kv_exec_error(exec, "ERR Number of keys can't be greater than number of args");
    else if (key_count < 0)
        kv_exec_error(exec, "ERR Number of keys can't be negative");
    else
        run(exec, argv, argc, (uint32_t)key_count);
}

/* Later releases log only the effects of a script, so an EVAL in the log is always of 0.1.0. */
bool
kv_compat_eval(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    enum kv_script_mode mode = exec->scripting ? exec->scripting->mode : KV_SCRIPT_REPLAY;
    bool upgraded = exec->edition >= KV_EDITION_TYPES || !exec->keys->plain.is_on;
    bool is_frozen = mode == KV_SCRIPT_REPLAY || (mode == KV_SCRIPT_QUERY && !upgraded);
    if (is_frozen)
        frozen_eval(exec, argv, argc);
    return is_frozen;
}
