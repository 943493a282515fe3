/* SPDX-License-Identifier: Apache-2.0 */
/* Reading control commands. A tagged one is, after the head of a session command:
 * u8 priority | u8 bytes | origin | u8 bytes | correlation id | the state machine's command. */
#include <string.h>

#include "raft/raft.h"
#include "replica/control.h"
#include "replica/session/sessions.h"
#include "replica/wire/entry.h"

bool
control_is(struct bytes command)
{
    return command.count >= SESSIONS_HEAD_BYTES && wire_load(command.data, 8) == 0;
}

static void
get_text(struct wire_reader *in, char *out_text)
{
    size_t count = wire_get_u8(in);
    const uint8_t *data = wire_get_raw(in, count);
    if (!data || !out_text)
        return;
    memcpy(out_text, data, count);
    out_text[count] = '\0';
}

bool
control_untag(struct bytes command, struct control_metadata *out_metadata,
              struct bytes *out_command)
{
    struct wire_reader in = wire_reader_of(command.data, command.count);
    uint64_t session = wire_get_u64(&in), kind = wire_get_u64(&in);
    if (session != 0 || kind != CONTROL_TAGGED)
        return false;
    uint8_t priority = wire_get_u8(&in);
    get_text(&in, out_metadata ? out_metadata->origin : NULL);
    get_text(&in, out_metadata ? out_metadata->correlation_id : NULL);
    if (in.failed || priority >= SKEIN_PROPOSAL_PRIORITY_COUNT)
        return false;
    if (out_metadata)
        out_metadata->priority = priority;
    *out_command = (struct bytes){.buf = command.buf,
                                  .data = command.data + (command.count - wire_left(&in)),
                                  .count = wire_left(&in)};
    return true;
}

uint32_t
control_each_metadata(const struct raft_entry *entry,
                      void (*visit)(void *arg, uint32_t ordinal,
                                    const struct control_metadata *metadata),
                      void *arg)
{
    struct entry_reader reader;
    uint32_t ordinal = 0;
    if (entry->type != RAFT_ENTRY_NORMAL || entry->data.count == 0 || entry_is_word(entry->data) ||
        entry_open(&reader, entry->data) < 0)
        return 0;
    for (; reader.left > 0; ordinal++) {
        struct control_metadata metadata;
        bool in_session;
        struct bytes command = entry_next(&reader, &in_session);
        if (in_session && control_untag(command, &metadata, &command))
            visit(arg, ordinal, &metadata);
    }
    return ordinal;
}

const char *
skein_proposal_priority_name(enum skein_proposal_priority priority)
{
    static const char *const names[] = {"normal", "low", "high", "critical"};
    return (unsigned)priority < BASE_COUNT_OF(names) ? names[priority] : NULL;
}
