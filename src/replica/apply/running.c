/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writes into a crash record which entry or request a host was executing. It also notifies the
 * peers of the crash, so that they do not resend the write that may have caused it
 * (replica/state/outcomes.c). This code runs in a signal handler.
 */
#include <stdio.h>

#include "disk/crash_log.h"
#include "replica/apply/fatal.h"
#include "replica/control.h"
#include "peer/liveness/internal.h"
#include "peer/liveness/peer_table.h"
#include "replica/request/request.h"
#include "replica/state/log.h"
#include "replica/txn/participant.h"
#include "replica/wire/entry.h"

struct crash_entry
running_place(const struct replica *replica, const struct raft_entry *entry)
{
    const uint8_t *cluster = replica->host->identity.map.cluster;
    return (struct crash_entry){.lineage = wire_load(cluster, 8) ^ wire_load(cluster + 8, 8),
                                .index = entry->index,
                                .term = entry->term,
                                .group = replica_number(replica)};
}

struct bytes
running_machine_command(struct bytes command, bool in_session)
{
    struct bytes tagged;
    if (!in_session)
        return command;
    if (command.count < SESSIONS_HEAD_BYTES)
        return (struct bytes){0};
    if (control_is(command))
        return control_untag(command, NULL, &tagged) ? tagged : (struct bytes){0};
    uint64_t sequence = wire_load(command.data + 8, 8);
    /* The state machine gets nothing of a command that opens or closes a session. This test also
     * excludes transaction requests, which carry the same special sequence numbers. */
    if (sequence == SESSIONS_OPEN || sequence == SESSIONS_CLOSE)
        return (struct bytes){0};
    return bytes_borrow(command.data + SESSIONS_HEAD_BYTES, command.count - SESSIONS_HEAD_BYTES);
}

/* Records the operation that was running. If the crash came before or between operations, the first
 * operation is recorded instead. */
static void
note_summary(void *arg, const struct command_summary *summary)
{
    struct crash_record *record = arg;
    if (record->command[0] && !summary->is_running)
        return;
    snprintf(record->command, sizeof record->command, "%s", summary->name);
    snprintf(record->script, sizeof record->script, "%s", summary->script);
}

static void
note_command(const struct replica *replica, struct bytes command, bool in_session,
             struct crash_record *record)
{
    const struct replica_machine_ops *ops = replica->host->options.machine_ops;
    if (!ops->summarize)
        return;
    ops->summarize(running_machine_command(command, in_session), note_summary, record);
    struct bytes stored = in_session ? txn_stored_commands(replica, command) : (struct bytes){0};
    for (struct wire_reader in = wire_reader_of(stored.data, stored.count);
         wire_left(&in) > 0 && !in.failed;)
        ops->summarize(txn_get_list(&in), note_summary, record);
}

static void
note_entry(const struct host_running *running, struct crash_record *record)
{
    const struct raft_entry *entry = running->entry;
    struct entry_reader reader;
    struct bytes command = {0};
    bool in_session = false;
    record->entry = running_place(running->replica, entry);
    record->entry.ordinal = running->ordinal;
    record->has_group = true;
    if (entry->type != RAFT_ENTRY_NORMAL || entry_open(&reader, entry->data) < 0)
        return;
    for (uint32_t i = 0; i <= running->ordinal && reader.left > 0; i++)
        command = entry_next(&reader, &in_session);
    note_command(running->replica, command, in_session, record);
}

static void
describe(const void *subject, struct crash_record *record)
{
    const struct host *host = subject;
    const struct host_running *running = &host->running;
    const struct request *request = running->request;
    /* Announce only a real crash. This function is also called just to find out which command is
     * running. */
    bool is_crash = record->wall_ms != 0;
    if (is_crash && !running->entry && (!request || request->kind == REPLICA_WRITE))
        peer_table_announce_crash(host->driver->peer_table);
    if (running->entry) {
        note_entry(running, record);
    } else if (request) {
        record->entry.group = replica_number(request->replica);
        record->has_group = true;
        note_command(request->replica, request->command, request->in_session, record);
    }
    if (request && request->origin)
        record->origin_node = request->origin;
    else if (request && !request->on_done)
        crash_describe_waiter(&request->done, record);
}

static struct crash_record *
find_record(const void *subject)
{
    struct crash_log *log = ((const struct host *)subject)->options.crash_log;
    return log ? crash_log_record(log) : NULL;
}

struct crash_activity
running_activity(void)
{
    return (struct crash_activity){describe, find_record};
}
