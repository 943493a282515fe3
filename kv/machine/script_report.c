/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/machine/script_report.h"

#include "kv/command/command.h"
#include "kv/command/reply.h"
#include "kv/machine/libraries.h"
#include "kv/machine/machine_internal.h"

#define COMMAND_BYTES_MAX ((size_t)1 << 20)
/* The heads of the push and of its bulk string. */
#define WRAPPING_BYTES 32
/* A script that has used up the quick budget starts again once the peers know that they must wait.
 * It never does if its leader is deposed meanwhile. */
#define RESTART_NS UINT64_C(1000000000)

/* The command's name, and the further arguments that fit in @room_bytes. */
static void
add_command(struct wire_writer *batch, uint8_t db, const struct kv_arg *argv, uint32_t argc,
            size_t room_bytes)
{
    uint32_t count = 0;
    for (size_t bytes = 4; count < argc && (bytes += 4 + argv[count].count) <= room_bytes;)
        count++;
    if (count > 0)
        kv_batch_add_in(batch, &(struct kv_context){.db = db}, argv, count);
}

void
kv_trace_add(struct kv_script_host *host, const struct kv_arg *argv, uint32_t argc)
{
    if (host->trace.count == 0)
        kv_batch_begin(&host->trace, host->exec->limits);
    /* The other half is for the script's reply. */
    size_t bytes_max = kv_exec_room(host->exec) / 2;
    if (bytes_max > KV_TRACE_BYTES_MAX - host->scripting->traced_bytes)
        bytes_max = KV_TRACE_BYTES_MAX - host->scripting->traced_bytes;
    if (host->trace.count < bytes_max)
        add_command(&host->trace, host->exec->keys->db, argv, argc, bytes_max - host->trace.count);
}

/* The server recognizes the error of a script that was stopped, so that is never wrapped. */
void
kv_trace_wrap(struct kv_script_host *host)
{
    size_t bytes = WRAPPING_BYTES + host->trace.count + host->result.count;
    if (kv_batch_count(&host->trace) > 0 && !host->run.aborted &&
        bytes <= host->run.out_bytes_max) {
        host->scripting->traced_bytes += host->trace.count;
        skein_assert(host->scripting->traced_bytes <= KV_TRACE_BYTES_MAX);
        wire_put_raw(host->exec->out, KV_TRACE_HEAD, strlen(KV_TRACE_HEAD));
        kv_reply_bulk(host->exec->out, host->trace.data, host->trace.count);
    }
    wire_writer_deinit(&host->trace);
}

static void
count_row(void *count, struct kv_arg name, struct kv_arg value)
{
    ++*(uint64_t *)count;
}

static void
describe(struct kv_script_host *host, const struct kv_arg *argv, uint32_t argc)
{
    struct wire_writer *out = &host->scripting->running.description, batch = {0};
    uint64_t library_count = 0, function_count = 0;
    kv_keyspace_meta_each(host->exec->keys, KV_ROWS_OF(KV_ROW_LIBRARY), count_row, &library_count);
    kv_keyspace_meta_each(host->exec->keys, KV_ROWS_OF(KV_ROW_FUNCTION), count_row,
                          &function_count);
    kv_batch_begin(&batch, host->exec->limits);
    if (host->exec->command->special == KV_SPECIAL_FCALL)
        add_command(&batch, 0, argv, argc, COMMAND_BYTES_MAX);
    out->count = 0;
    wire_put_u64(out, library_count);
    wire_put_u64(out, function_count);
    wire_put_raw(out, batch.data, batch.count);
    wire_writer_deinit(&batch);
    host->scripting->running.since_ns = host->scripting->now_ns();
}

/* A transaction's coordinator runs its scripts beside the Raft groups. */
static bool
holds_up_group(const struct kv_scripting *scripting)
{
    return scripting->now_ns && scripting->mode != KV_SCRIPT_COORDINATOR;
}

void
kv_running_begin(struct kv_script_host *host, const struct kv_arg *argv, uint32_t argc)
{
    if (!host->scripting->is_long || !holds_up_group(host->scripting))
        return;
    describe(host, argv, argc);
    host->scripting->running.until_ns = UINT64_MAX;
}

void
kv_running_end(struct kv_script_host *host, const struct kv_arg *argv, uint32_t argc)
{
    struct kv_scripting *scripting = host->scripting;
    if (scripting->is_long) {
        scripting->running.until_ns = 0;
        wire_writer_deinit(&scripting->running.description);
    } else if ((host->run.late || host->run.steps > host->run.steps_max) &&
               holds_up_group(scripting)) {
        describe(host, argv, argc);
        scripting->running.until_ns = scripting->running.since_ns + RESTART_NS;
    }
}

bool
kv_running_describe(void *machine, struct wire_writer *out)
{
    const struct kv_scripting *scripting = kv_machine_of(machine)->scripting;
    if (scripting->running.until_ns == 0 || scripting->now_ns() >= scripting->running.until_ns)
        return false;
    wire_put_u64(out, (scripting->now_ns() - scripting->running.since_ns) / 1000000);
    wire_put_raw(out, scripting->running.description.data, scripting->running.description.count);
    return true;
}
