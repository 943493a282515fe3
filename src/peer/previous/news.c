/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Translates PEER_NEWS. In release 0.10.0 a node's report is news too, and a data node gives its
 * news to one member, which passes each message on to the other members:
 *
 *   to that member, as PEER_OPERATION:  {"news":[MESSAGE,...]}
 *   from it, in a side message:         {"relayed":{"node":N,"message":MESSAGE}}
 *
 * A data node of this release tells each member of this release itself. So it adds "direct" to a
 * message for the others, and the members of this release drop that copy.
 */
#include <stdio.h>
#include <stdlib.h>

#include "base/hash/crc32c.h"
#include "base/units.h"
#include "peer/previous/internal.h"
#include "peer/table/entry.h"
#include "skein/json.h"
#include "skein/shard.h"

/* Sending one message to all members takes far less time than this. */
#define BROADCAST_NS_MAX (100 * MS_NS)

#define TEXT(literal) bytes_borrow(literal, sizeof(literal) - 1)

static struct bytes
text_of(struct skein_json_value value)
{
    return bytes_borrow(value.text, value.bytes);
}

/* **Returns** the value of @name in @object, or an empty value if there is none. */
static struct skein_json_value
field(struct skein_json_value object, const char *name)
{
    struct skein_json_value item = {0};
    while (object.bytes > 0 && object.text[0] == '{' && skein_json_next(object, &item)) {
        bool is_wanted =
            item.bytes == strlen(name) + 2 && memcmp(item.text + 1, name, strlen(name)) == 0;
        if (skein_json_next(object, &item) && is_wanted)
            return item;
    }
    return (struct skein_json_value){0};
}

/* **Returns** an empty value if @text is malformed. */
static struct skein_json_value
parse(struct bytes text)
{
    struct skein_json_value value;
    if (skein_json_parse((const char *)text.data, text.count, &value) < 0)
        return (struct skein_json_value){0};
    return value;
}

/* ---- receiving ---- */

static void
take(struct peer_node *self, uint32_t from, struct skein_json_value message)
{
    const struct skein_json_value report = field(message, "report");
    if (report.bytes > 0)
        previous_report_take_json(self->reports, from, text_of(report));
    else if (message.bytes > 0 && field(message, "direct").bytes == 0)
        call_serve(self->calls, &(struct call_origin){from, PEER_NEWS}, text_of(message), 0);
}

void
previous_news_take(struct peer_node *self, uint32_t from, struct bytes text)
{
    const struct skein_json_value message = parse(text), relayed = field(message, "relayed");
    const struct skein_json_value node = field(relayed, "node");
    /* The number ends within the text, because the object that holds it is closed. */
    if (node.bytes > 0)
        take(self, (uint32_t)strtoul(node.text, NULL, 10), field(relayed, "message"));
    else
        take(self, from, message);
}

static void
pass_on(struct peer_node *self, uint32_t from, struct bytes message)
{
    struct wire_writer out = {0};
    char head[64];
    int count = snprintf(head, sizeof head, "{\"relayed\":{\"node\":%u,\"message\":", from);
    wire_put_raw(&out, head, (size_t)count);
    wire_put_raw(&out, message.data, message.count);
    /* Only the members are connected on the link. */
    for (const struct peer_entry *entry = peer_table_first(self->table); entry;
         entry = peer_entry_next(entry))
        if (entry->node != self->number)
            (void)previous_side_send(self, entry->node, bytes_borrow(out.data, out.count),
                                     TEXT("}}\n"));
    wire_writer_deinit(&out);
}

void
previous_news_relay(struct peer_node *self, uint32_t from, struct bytes request)
{
    const struct skein_json_value news = field(parse(request), "news");
    struct skein_json_value message = {0};
    while (news.bytes > 0 && news.text[0] == '[' && skein_json_next(news, &message)) {
        take(self, from, message);
        pass_on(self, from, text_of(message));
    }
}

/* ---- sending ---- */

void
previous_news_use_member(struct peer_node *self, uint32_t node)
{
    self->previous_calls->member = node;
}

/* The caller sends a message to each member in turn, but only one of them may get it. That is the
 * member that has last answered, because @node may be a witness, which takes no operations. */
static int
send_from_data_node(struct peer_node *self, uint32_t node, struct bytes message)
{
    struct previous_calls *previous = self->previous_calls;
    const struct previous_news news = {crc32c(0, message.data, message.count), node,
                                       skein_now_ns()};
    const struct bytes head = TEXT("{\"news\":[{\"direct\":true,"), tail = TEXT("]}");
    struct wire_writer out = {0};
    skein_assert(message.count > 0 && message.data[0] == '{');
    /* Two events may have the same text, but the second is then meant for the same member. */
    if (news.digest == previous->news.digest && node != previous->news.node &&
        news.at_ns < previous->news.at_ns + BROADCAST_NS_MAX)
        return 0;
    if (previous->member && peer_way_apart(self->calls->shard, previous->member) != PEER_WAY_NONE)
        node = previous->member;
    wire_put_raw(&out, head.data, head.count);
    wire_put_raw(&out, message.data + 1, message.count - 1);
    wire_put_raw(&out, tail.data, tail.count);
    /* No call has the id 0, so the member's reply is dropped. */
    int rc = previous_call_send(self, node, PEER_OPERATION, 0, bytes_borrow(out.data, out.count),
                                SECOND_NS);
    if (rc == 0)
        previous->news = news;
    wire_writer_deinit(&out);
    return rc;
}

int
previous_news_send(struct peer_node *self, uint32_t node, struct bytes message)
{
    if (!self->cluster_id)
        return send_from_data_node(self, node, message);
    return previous_side_send(self, node, message, (struct bytes){0});
}
