/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PEER_PREVIOUS_INTERNAL_H
#define PEER_PREVIOUS_INTERNAL_H

#include "peer/call/internal.h"
#include "peer/previous/previous.h"

struct previous_calls {
    struct partial *partials; /* call.c */
    size_t partial_count, partial_capacity;
    uint32_t member;         /* the member that has last answered this node for the root, or 0 */
    uint32_t leader;         /* the root's leader, as this member has last named it to a poll */
    uint64_t writable_bytes; /* report.c: the first field of the space that is being read */
    /* The news that this data node has last sent, and the member that it was meant for. */
    struct previous_news {
        uint32_t digest, node;
        uint64_t at_ns;
    } news;
};

/* ---- call.c ---- */
/* previous_side_send - send @first + @rest on the link. **Returns** as peer_send. */
int previous_side_send(struct peer_node *self, uint32_t node, struct bytes first,
                       struct bytes rest);

/* ---- news.c ---- */
/* previous_news_send - send a message of PEER_NEWS to the member @node. **Returns** as peer_send.
 */
int previous_news_send(struct peer_node *self, uint32_t node, struct bytes message);
/* previous_news_take - take the JSON of a side message that belongs to no call. */
void previous_news_take(struct peer_node *self, uint32_t from, struct bytes text);
/* previous_news_relay - take the request {"news":[...]} of a data node, and pass it on. */
void previous_news_relay(struct peer_node *self, uint32_t from, struct bytes request);

/* ---- report.c ---- */
/* previous_report_take_json - take the value of a message {"report": ...} of @node. */
void previous_report_take_json(struct reports *reports, uint32_t node, struct bytes text);
/* previous_report_take_note - take a note of the partitions, if it tells of a shortage. */
void previous_report_take_note(struct reports *reports, uint32_t from, struct bytes note);

#endif
