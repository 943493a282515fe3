/* SPDX-License-Identifier: Apache-2.0 */
#include "http/story.h"

void
http_story_send(struct skein_http_exchange *x, const void *data, size_t count)
{
    const char *resumed = http_fields_find(&x->out.headers, "last-event-id");
    if (x->story_line == 0)
        x->story_line = stand_in->story->tell("http", 0, data, count, "%s %s://%s%s%s%s", x->method,
                                              x->secure ? "https" : "http", x->authority, x->target,
                                              resumed ? " after " : "", resumed ? resumed : "");
    else if (count > 0)
        stand_in->story->tell("http", x->story_line, data, count, "...");
}

void
http_story_receive(struct skein_http_exchange *x, int64_t rc, const void *data, size_t count)
{
    const struct story *story = stand_in->story;
    /* A reader of a stream may poll, and then its timeouts are no news. */
    if (x->story_line == 0 || (rc == -SKEIN_ETIMEDOUT && x->is_status_told))
        return;
    if (rc < 0)
        story->tell("reply", x->story_line, NULL, 0, "%s %s -> %s", x->method, x->target,
                    skein_error_name((int)rc));
    else if (!x->is_status_told && x->status != 0)
        story->tell("reply", x->story_line, data, count, "%s %s -> %d", x->method, x->target,
                    x->status);
    else if (count > 0)
        story->tell("reply", x->story_line, data, count, "...");
    x->is_status_told |= x->status != 0;
}
