/* SPDX-License-Identifier: Apache-2.0 */
#include "msg/story.h"

uint64_t
msg_story_tell(const char *kind, uint64_t request, const struct skein_msg *message)
{
    const struct story *story = stand_in->story;
    const struct skein_bytes *topic = &message->topic, *body = &message->body;
    uint64_t line = story->tell(kind, request, body->data, body->count, "%s%.*s",
                                message->status < 0 ? skein_error_name(message->status) : "",
                                (int)msg_min(topic->count, 256),
                                topic->count > 0 ? (const char *)topic->data : "");
    for (uint32_t i = 0; i < message->part_count; i++)
        story->tell(kind, request ? request : line, message->parts[i].data, message->parts[i].count,
                    "...");
    return line;
}

void
msg_story_sent(const struct skein_msg *messages, size_t count)
{
    for (size_t i = 0; i < count; i++)
        (void)msg_story_tell("send", 0, &messages[i]);
}

void
msg_story_received(const struct skein_msg_socket *socket, const struct skein_msg *messages,
                   size_t count)
{
    /* The side that asks tells both a request and its reply. */
    if (socket->pattern == SKEIN_MSG_REP)
        return;
    for (size_t i = 0; i < count; i++)
        (void)msg_story_tell("receive", 0, &messages[i]);
}
