/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Leaves a fatal entry's writes out of a recovery, and lists them.
 *
 * Invariant: only the state machine's commands are left out, and everything else is applied. So
 * members, editions, fences, the registry, sessions and the outcomes of transactions are as the log
 * says.
 */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/text/escape.h"
#include "base/mem.h"
#include "replica/apply/fatal.h"
#include "replica/left_out.h"
#include "replica/registry.h"
#include "replica/session/sessions_internal.h"
#include "replica/state/log.h"
#include "replica/txn/participant.h"
#include "replica/wire/entry.h"

#define RECORD_VERSION 1
#define SHOWN_BYTES 200

/* ---- the list ---- */

static void put_text(struct wire_writer *out, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

static void
put_text(struct wire_writer *out, const char *format, ...)
{
    char text[512];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    wire_put_raw(out, text, strlen(text));
}

static void
list_summary(void *out, const struct command_summary *summary)
{
    char key[SHOWN_BYTES];
    if (!summary->writes)
        return;
    put_text(out, "%s%s%s", summary->name, summary->script[0] ? " " : "", summary->script);
    if (summary->key.data)
        put_text(out, " \"%s\"%s",
                 escape_name(summary->key.data, summary->key.count, key, sizeof key),
                 summary->has_more_keys ? " ..." : "");
    put_text(out, "\n");
}

static void
list_command(const struct replica *replica, struct bytes command, struct wire_writer *out)
{
    const struct replica_machine_ops *ops = replica->host->options.machine_ops;
    char shown[SHOWN_BYTES];
    if (ops->summarize)
        ops->summarize(command, list_summary, out);
    else
        put_text(out, "a command of %zu bytes: \"%s\"\n", command.count,
                 escape_name(command.data, command.count, shown, sizeof shown));
}

static void
list_transaction(const struct replica *replica, const struct txn_request *commit,
                 const struct txn_record *record, struct wire_writer *out)
{
    const char *lead = "A TRANSACTION IS TORN: it stays committed in Raft groups ";
    bool has_others = false;
    for (size_t i = 0; i < commit->participants.count / TXN_PARTICIPANT_BYTES; i++) {
        uint32_t partition = txn_participant_at(commit->participants, i).partition;
        if (partition != replica_number(replica)) {
            put_text(out, "%s%" PRIu32, has_others ? ", " : lead, partition);
            has_others = true;
        }
    }
    if (has_others)
        put_text(out, ", but loses its writes here, which follow\n");
    struct wire_reader in = wire_reader_of(record->commands.data, record->commands.count);
    while (wire_left(&in) > 0 && !in.failed)
        list_command(replica, txn_get_list(&in), out);
}

/* If @command commits a transaction whose writes are to be left out, returns that transaction's
 * record. Otherwise returns NULL. */
static struct txn_record *
find_torn(const struct replica *replica, const struct left_out *left_out, uint32_t ordinal,
          struct bytes command, struct txn_request *out_commit)
{
    if (ordinal > left_out->last || txn_stored_commands(replica, command).count == 0 ||
        !txn_decode(replica, command, out_commit))
        return NULL;
    struct txn_record *record = txn_record_find(&replica->sessions->locks, out_commit->id);
    bool is_refused = record->number != out_commit->record_number ||
                      (record->state == TXN_STATE_FROZEN && !(out_commit->flags & TXN_FORCED));
    return is_refused ? NULL : record;
}

/* Lists the writes of one command. **Returns** whether the whole command is left out. If the
 * command instead commits a transaction whose writes are left out, *@out_torn is that transaction's
 * record. */
static bool
judge(const struct replica *replica, const struct left_out *left_out, uint32_t ordinal,
      struct bytes command, bool in_session, struct wire_writer *out, struct txn_record **out_torn)
{
    struct bytes own = running_machine_command(command, in_session);
    struct txn_request commit;
    *out_torn = NULL;
    if (ordinal < left_out->first)
        return false;
    if (own.count > 0 || !in_session) {
        list_command(replica, own, out);
        return true;
    }
    if ((*out_torn = find_torn(replica, left_out, ordinal, command, &commit)))
        list_transaction(replica, &commit, *out_torn, out);
    return false;
}

void
fatal_list_writes(struct replica *replica, struct wire_writer *out)
{
    const struct raft_entry *entry = replica->backlog.count ? replica->backlog.entries : NULL;
    const struct suspect *suspect = entry ? fatal_find(replica, entry) : NULL;
    struct entry_reader reader;
    if (!suspect || entry->type != RAFT_ENTRY_NORMAL || entry_open(&reader, entry->data) < 0)
        return;
    for (uint32_t ordinal = 0; reader.left > 0; ordinal++) {
        struct txn_record *torn;
        bool in_session;
        struct bytes command = entry_next(&reader, &in_session);
        (void)judge(replica, &suspect->entry, ordinal, command, in_session, out, &torn);
    }
}

/* ---- the record in the registry ---- */

static void
format_name(const uint8_t cluster[16], uint32_t group, uint64_t index,
            char out_name[REGISTRY_KEY_BYTES_MAX])
{
    char id[33];
    for (int i = 0; i < 16; i++)
        snprintf(id + 2 * i, 3, "%02x", cluster[i]);
    snprintf(out_name, REGISTRY_KEY_BYTES_MAX, "left-out/%s/%" PRIu32 "/%" PRIu64, id, group,
             index);
}

bool
left_out_find(struct table *registry, const uint8_t cluster[16], uint32_t group, uint64_t index,
              struct left_out *out_left_out)
{
    char name[REGISTRY_KEY_BYTES_MAX];
    struct bytes value = {0};
    format_name(cluster, group, index, name);
    if (!registry_get(registry, name, &value))
        return false;
    struct wire_reader in = wire_reader_of(value.data, value.count);
    bool is_known = wire_get_u8(&in) == RECORD_VERSION;
    *out_left_out = (struct left_out){.index = index, .term = wire_get_u64(&in)};
    out_left_out->first = wire_get_u32(&in);
    out_left_out->last = wire_get_u32(&in);
    is_known &= wire_done(&in);
    bytes_unref(&value);
    return is_known;
}

static int
put_record(struct replica *replica, const struct left_out *left_out)
{
    struct wire_writer value = {0}, update = {0};
    char name[REGISTRY_KEY_BYTES_MAX];
    format_name(replica->host->identity.map.cluster, replica_number(replica), left_out->index,
                name);
    wire_put_u8(&value, RECORD_VERSION);
    wire_put_u64(&value, left_out->term);
    wire_put_u32(&value, left_out->first);
    wire_put_u32(&value, left_out->last);
    bool fits =
        registry_encode(&update, &(struct registry_update){.action = REGISTRY_PUT,
                                                           .name = bytes_borrow(name, strlen(name)),
                                                           .value = txn_view(&value)});
    skein_assert(fits);
    int rc = registry_apply_in(replica->edition.log, replica->sessions->table, txn_view(&update),
                               replica->log_time_ms);
    wire_writer_deinit(&update);
    wire_writer_deinit(&value);
    return rc;
}

/* ---- in a recovery ---- */

bool
left_out_begin(struct replica *replica, const struct raft_entry *entry)
{
    struct replica_fatal *fatal = &replica->fatal;
    const struct suspect *suspect = fatal->count ? fatal_find(replica, entry) : NULL;
    if (!suspect || entry->type != RAFT_ENTRY_NORMAL || entry_is_word(entry->data))
        return false;
    /* Leave out an entry only if it is proven fatal. After the first such entry, a single crash is
     * enough evidence against a later entry. Clients repeat a command that got no reply, so the
     * same fatal command often appears again. */
    if (!fatal_is_proven(suspect) && !(fatal->has_left_out && suspect->crash_count > 0))
        return false;
    fatal->leaving = &suspect->entry;
    fatal->has_left_out = true;
    put_text(fatal->lost_writes,
             "Entry %" PRIu64 " of Raft group %" PRIu32
             " is fatal (%s). Its writes that are left out:\n",
             entry->index, replica_number(replica), suspect->cause);
    return true;
}

bool
left_out_is_offered(const struct replica *replica)
{
    return replica && replica->fatal.leaving &&
           replica->host->running.ordinal >= replica->fatal.leaving->first;
}

static void
offer(struct replica *replica, struct bytes own)
{
    const struct replica_machine_ops *ops = replica->host->options.machine_ops;
    const struct replica_command command = {replica->fatal.leaving->index, replica->log_time_ms,
                                            own};
    if (!ops->outbox_edition || own.count == 0)
        return;
    ops->apply(replica->machine, &command, NULL);
    (void)persist_machine_failed(replica);
}

bool
left_out_takes(struct replica *replica, uint32_t ordinal, struct bytes command, bool in_session)
{
    struct txn_record *torn;
    bool is_taken = judge(replica, replica->fatal.leaving, ordinal, command, in_session,
                          replica->fatal.lost_writes, &torn);
    if (is_taken && ordinal == replica->fatal.leaving->first)
        offer(replica, running_machine_command(command, in_session));
    /* Apply the commit without its writes, because the other participants have committed or will
     * commit. The client's session must not keep a reply that claims that the writes were made. */
    if (torn) {
        txn_record_drop_commands(&replica->sessions->locks, torn);
        wire_writer_deinit(&torn->once);
    }
    return is_taken;
}

void
left_out_end(struct replica *replica)
{
    if (put_record(replica, replica->fatal.leaving) < 0)
        put_text(replica->fatal.lost_writes,
                 "The registry is full, so the recovered state has no record of this.\n");
    replica->fatal.leaving = NULL;
}
