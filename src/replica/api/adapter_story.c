/* SPDX-License-Identifier: Apache-2.0 */
/* Tells the commands, queries and changed rows of a user's state machine to the simulator
 * (core/story.h). */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/hash/table.h"
#include "core/story.h"
#include "replica/api/adapter.h"
#include "replica/api/typed_text.h"
#include "replica/audit.h"
#include "replica/state/replica.h"
#include "table/api.h"

#define HEAD_BYTES 512

/*
 * Returns what identifies @command on all replicas and in all replays, or 0 if another Raft group
 * has applied it. The copy that a split makes applies its parent's commands again, at the same log
 * time but at other indices. Only a timer's command really reaches several partitions.
 */
static uint64_t
identity_of(const struct adapted *adapted, const struct replica_command *command)
{
    const struct audit_replica replica = audit_replica_of(adapted->replica);
    const uint64_t content[] = {command->time_ms, adapted->command_count,
                                hash_bytes(0, command->data.data, command->data.count)};
    const uint64_t group = hash_bytes(replica.cluster, &replica.group, sizeof(replica.group)) | 1;
    uint64_t *first_group = stand_in->story->recall(hash_bytes(0, content, sizeof(content)));
    if (*first_group == 0)
        *first_group = group;
    if (*first_group != group && !adapter_is_timer(adapted, command->data))
        return 0;
    return hash_bytes(group + command->index, content, sizeof(content)) | 1;
}

static bool
is_running(const struct adapted *adapted)
{
    return adapted->replica && adapted->replica->raft;
}

/* Names the partition, if there are any, and the log index, as in "[p2@140]". */
static const char *
name_place(const struct adapted *adapted, uint64_t index, char out[48])
{
    uint32_t group = audit_replica_of(adapted->replica).group;
    if (group == 0)
        snprintf(out, 48, "[@%" PRIu64 "]", index);
    else
        snprintf(out, 48, "[p%" PRIu32 "@%" PRIu64 "]", group, index);
    return out;
}

static struct bytes
reply_of(const struct wire_writer *out, size_t reply_at)
{
    return out && out->count > reply_at ? bytes_borrow(out->data + reply_at, out->count - reply_at)
                                        : (struct bytes){0};
}

static uint64_t
tell_request(const struct adapted *adapted, const char *kind, const struct replica_command *command)
{
    char place[48], head[HEAD_BYTES];
    struct typed_text *text = TYPED_TEXT(head);
    struct typed_request request;
    struct bytes data = command->data;
    typed_text_word(text, name_place(adapted, command->index, place));
    if (adapted->adapter->extras.schema && typed_request_parse(data, &request)) {
        typed_text_word(text, " ");
        typed_text_request(text, &request);
        data = request.value;
    }
    return stand_in->story->tell(kind, 0, data.data, data.count, "%s", head);
}

uint64_t
adapter_story_command(struct adapted *adapted, const struct replica_command *command)
{
    struct story *story = stand_in->story;
    uint64_t identity = is_running(adapted) ? identity_of(adapted, command) : 0;
    uint64_t *line = identity ? story->recall(identity) : NULL;
    story->command = 0;
    if (line && *line == 0)
        story->command = *line = tell_request(adapted, "apply", command);
    adapted->story_line = story->command;
    return line ? *line : 0;
}

uint64_t
adapter_story_query(const struct adapted *adapted, const struct replica_command *query)
{
    return is_running(adapted) ? tell_request(adapted, "query", query) : 0;
}

/* The rows of a transaction follow its last command in this partition. */
void
adapter_story_rows(struct adapted *adapted, const struct table_guard *guard)
{
    struct wire_writer *journal = adapted->adapter->journal;
    bool is_undone = guard->undo && adapter_undo_cause(guard) != UNDO_NONE;
    if (journal && is_undone)
        table_change_put(journal, (struct table_change){TABLE_CHANGE_UNDONE});
    if (is_undone || !guard->lists_replaced || !adapted->adapter->extras.schema)
        return;
    if (journal) {
        wire_put_raw(journal, guard->changes->data, guard->changes->count);
        return;
    }
    struct wire_reader in = wire_reader_of(guard->changes->data, guard->changes->count);
    for (struct table_change row; adapted->story_line && typed_next_row(&in, &row);) {
        char head[HEAD_BYTES];
        typed_text_row(TYPED_TEXT(head), &row);
        stand_in->story->tell("row", adapted->story_line, row.value.data, row.value.count, "%s",
                              head);
    }
}

void
adapter_story_reply(uint64_t line, const struct table_guard *guard, const struct wire_writer *out,
                    size_t reply_at)
{
    struct story *story = stand_in->story;
    struct bytes reply = reply_of(out, reply_at);
    story->command = 0;
    /* A replica whose table has failed discards its reply, and stops. */
    if (guard->failure != 0 || (reply.count == 0 && !guard->refused))
        return;
    /* The first replica to apply a command may build no reply, so any of them may tell it. */
    uint64_t *is_told = story->recall(hash_bytes(1, &line, sizeof(line)));
    if (*is_told)
        return;
    *is_told = true;
    char refusal[HEAD_BYTES];
    if (typed_text_refusal(TYPED_TEXT(refusal), reply))
        reply = bytes_borrow(refusal, strlen(refusal));
    if (guard->refused)
        story->tell("reply", line, reply.data, reply.count, "(a change was refused: %s)",
                    guard->refused);
    else
        story->tell("reply", line, reply.data, reply.count, "%s",
                    guard->wants_undo ? "(undone)" : "");
}
