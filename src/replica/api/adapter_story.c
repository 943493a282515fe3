/* SPDX-License-Identifier: Apache-2.0 */
/* Tells the commands and queries of a user's state machine to the simulator (core/story.h). */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/hash/table.h"
#include "core/story.h"
#include "replica/api/adapter.h"
#include "replica/audit.h"
#include "replica/state/replica.h"
#include "table/api.h"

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

uint64_t
adapter_story_command(const struct adapted *adapted, const struct replica_command *command)
{
    struct story *story = stand_in->story;
    char place[48];
    uint64_t identity = is_running(adapted) ? identity_of(adapted, command) : 0;
    uint64_t *line = identity ? story->recall(identity) : NULL;
    story->command = 0;
    if (line && *line == 0)
        story->command = *line = story->tell("apply", 0, command->data.data, command->data.count,
                                             "%s", name_place(adapted, command->index, place));
    return line ? *line : 0;
}

uint64_t
adapter_story_query(const struct adapted *adapted, const struct replica_command *query)
{
    char place[48];
    if (!is_running(adapted))
        return 0;
    return stand_in->story->tell("query", 0, query->data.data, query->data.count, "%s",
                                 name_place(adapted, query->index, place));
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
    if (guard->refused)
        story->tell("reply", line, reply.data, reply.count, "(a change was refused: %s)",
                    guard->refused);
    else
        story->tell("reply", line, reply.data, reply.count, "%s",
                    guard->wants_undo ? "(undone)" : "");
}
