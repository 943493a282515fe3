/* SPDX-License-Identifier: Apache-2.0 */
/* What an operator sees of a service's messages, and does with those that cannot be delivered. */
#include <inttypes.h>

#include "base/amount.h"
#include "base/text/hex.h"
#include "cluster/admin/internal.h"
#include "cluster/partition/api/api_failed.h"
#include "replica/api/typed_text.h"
#include "skein/struct.h"

#define PAGE_COUNT 50
/* Retrying or dropping all messages answers with a cursor after this time. */
#define PAGE_NS (500 * MS_NS)
#define DELAYED_MS (UINT64_C(60) * 1000)
#define BACKLOG_MS (UINT64_C(15) * 60 * 1000)
#define BACKLOG_PERCENT 25u

/* ---- the node's report ---- */

void
admin_use_outbox(struct skein_admin *admin, admin_outbox_fn *measure, void *arg)
{
    admin->insight.measure_outbox = measure;
    admin->insight.outbox_arg = arg;
}

static void
add_problem(struct node_report *report, const char *code, const char *fix, json_t *message)
{
    admin_append_figure(report, FIGURE_SERVICE_PROBLEMS,
                        json_pack("{s:s,s:o,s:s}", "code", code, "message", message, "fix", fix));
}

void
admin_report_outbox(const struct skein_admin *admin, struct node_report *report)
{
    static const char delay_fix[] =
        "see the node's log for a handler that fails, finish an upgrade, or find the message at "
        "fault with skein outbox, also with --waiting";
    struct admin_outbox sum;
    if (!admin->insight.measure_outbox)
        return;
    admin->insight.measure_outbox(admin->insight.outbox_arg, &sum);
    report_put_number(report, FIGURE_MESSAGES_WAITING, (int64_t)sum.waiting_count);
    report_put_number(report, FIGURE_MESSAGES_LATER, (int64_t)sum.later_count);
    report_put_number(report, FIGURE_MESSAGES_FAILED, (int64_t)sum.failed_count);
    report_put_number(report, FIGURE_MESSAGE_AGE_SECONDS, (int64_t)(sum.age_ms / 1000));
    if (sum.used_percent >= BACKLOG_PERCENT)
        add_problem(report, "messages_backlog",
                    "repair their destination, retry or drop failed ones with skein outbox, or "
                    "raise --outbox-bytes",
                    admin_json_format("the messages of Raft group %u take %" PRIu64
                                      " %% of --outbox-bytes, beyond which commands that send are "
                                      "refused",
                                      sum.fullest_partition, sum.used_percent));
    if (sum.age_ms >= DELAYED_MS)
        add_problem(report, sum.age_ms >= BACKLOG_MS ? "messages_backlog" : "messages_delayed",
                    delay_fix,
                    admin_json_format("a message of Raft group %u has waited for %" PRIu64 " min",
                                      sum.oldest_partition, sum.age_ms / 60000));
    if (sum.failed_count > 0)
        add_problem(report, "messages_failed", "list, retry or drop them with skein outbox",
                    admin_json_format("it keeps %" PRIu64 " failed message%s", sum.failed_count,
                                      sum.failed_count == 1 ? "" : "s"));
}

/* ---- failed and waiting messages ---- */

static void
close_page(struct partition_failed *page)
{
    partition_failed_deinit(page);
    mem_free(page);
}

/* **Returns** an empty page of the rows that the call's arguments may select, or NULL after failing
 * the call. A cursor is what follows the prefix of those rows in a key. */
static struct partition_failed *
open_page(struct admin_call *call, uint32_t count_max)
{
    const char *id_text = admin_text(call->args, "id"), *cursor = admin_text(call->args, "cursor");
    const char *handler = admin_text(call->args, "handler");
    const bool is_waiting = admin_is_true(call->args, "waiting");
    struct outbox_id id;
    if (!call->admin->insight.measure_outbox || !call->subject.partitions) {
        admin_fail(call, 409, "unsupported", "only a service with an outbox has messages");
        return NULL;
    }
    if (id_text[0] && !outbox_id_parse(id_text, &id)) {
        admin_fail(call, 400, "invalid", "the id must have 32 hexadecimal digits in lower case");
        return NULL;
    }
    struct partition_failed *page = mem_zalloc(sizeof(*page));
    page->count_max = count_max;
    if (is_waiting && handler[0])
        outbox_put_handler(&page->prefix, bytes_borrow(handler, strlen(handler)));
    else
        outbox_put_area(&page->prefix, is_waiting ? OUTBOX_OUTSIDE : OUTBOX_FAILED);
    /* The key of a waiting message lacks its id, so that message must be searched for. */
    if (id_text[0] && !is_waiting)
        outbox_put_id(&page->prefix, id);
    wire_put_raw(&page->from, page->prefix.data, page->prefix.count);
    const size_t bytes = strlen(cursor) / 2;
    if (cursor[2 * hex_read(cursor, wire_put_space(&page->from, bytes), bytes)] == '\0')
        return page;
    admin_fail(call, 400, "invalid", "the cursor is malformed; give that of the previous page");
    close_page(page);
    return NULL;
}

static json_t *
cursor_of(const struct partition_failed *page)
{
    if (!page->has_more || page->from.count <= page->prefix.count)
        return json_null();
    return admin_json_hex(page->from.data + page->prefix.count,
                          page->from.count - page->prefix.count);
}

static bool
is_wanted(const struct admin_call *call, const struct outbox_message *message)
{
    const char *id = admin_text(call->args, "id"), *handler = admin_text(call->args, "handler");
    char own[OUTBOX_ID_TEXT_BYTES];
    if (message->area == OUTBOX_OUTSIDE && message->holds) /* it is only a placeholder */
        return false;
    if (id[0] && strcmp(id, outbox_id_format(message->id, own)) != 0)
        return false;
    return !handler[0] || (message->handler.count == strlen(handler) &&
                           memcmp(message->handler.data, handler, strlen(handler)) == 0);
}

static void
fail(struct admin_call *call, int rc)
{
    if (rc == -SKEIN_EFORMAT)
        admin_fail(call, 409, "unsupported", "a node runs an older release; upgrade all nodes");
    else
        admin_fail_with(call, rc, rc == -SKEIN_EBUSY ? "a backup may be loading; try again" : "");
}

static json_t *
id_of(struct outbox_id id)
{
    char text[OUTBOX_ID_TEXT_BYTES];
    return json_string(outbox_id_format(id, text));
}

static json_t *
printable(struct bytes raw, bool may_be_refusal)
{
    char buffer[4 * PARTITION_FAILED_DATA_BYTES];
    struct typed_text *text = TYPED_TEXT(buffer);
    if (!may_be_refusal || !typed_text_refusal(text, raw))
        typed_text_put(text, raw);
    return admin_json_bytes(text->data, text->count);
}

static json_t *
describe(const struct failed_message *one, bool is_typed)
{
    const struct outbox_message *message = &one->message;
    struct bytes data = message->data;
    if (is_typed) /* a command begins with its routing key, which its JSON has too */
        data = bytes_of_public(skein_key_skip(data.data, data.count));
    return json_pack("{s:o,s:o,s:o,s:I,s:b,s:o,s:o,s:I}", "id", id_of(message->id), "key",
                     printable(message->from, false), "handler",
                     message->handler.count ? printable(message->handler, false) : json_null(),
                     "sent_ms", (json_int_t)message->sent_ms, "holds", message->holds, "reason",
                     printable(message->reason, is_typed), "data", printable(data, false),
                     "data_bytes", (json_int_t)one->data_bytes);
}

void
admin_list_failed_messages(struct admin_call *call)
{
    struct partition_failed *page =
        open_page(call, (uint32_t)admin_integer_or(call->args, "limit", PAGE_COUNT));
    if (!page)
        return;
    int rc = partition_read_failed(call->subject.partitions, page, call->deadline_ns);
    if (rc < 0) {
        fail(call, rc);
    } else {
        json_t *list = json_array();
        for (const struct failed_message *one = page->list; one < page->list + page->count; one++)
            if (is_wanted(call, &one->message))
                json_array_append_new(list, describe(one, admin_typed_machine(call->admin)));
        admin_reply(call, json_pack("{s:o,s:o}", "messages", list, "cursor", cursor_of(page)));
    }
    close_page(page);
}

/* **Returns** what is wrong with the call's choice of messages, or NULL. */
static const char *
object_to_choice(const struct admin_call *call)
{
    const bool is_for_all = admin_is_true(call->args, "all");
    if (is_for_all == (admin_text(call->args, "id")[0] != '\0'))
        return "give either an id, or all=true";
    if (is_for_all && admin_is_true(call->args, "waiting") && !admin_text(call->args, "handler")[0])
        return "to drop all waiting messages, name their handler";
    return NULL;
}

/* The keys only rise, so a message that fails again at once is not retried a second time. */
static void
settle(struct admin_call *call, enum outbox_op op)
{
    const bool has_id = admin_text(call->args, "id")[0];
    const uint64_t until_ns = skein_deadline_in(PAGE_NS);
    struct partition_failed *page = open_page(call, PARTITION_FAILED_COUNT_MAX);
    if (!page)
        return;
    if (object_to_choice(call)) {
        admin_fail(call, 400, "invalid", "%s", object_to_choice(call));
        close_page(page);
        return;
    }
    uint64_t count = 0;
    int rc;
    do {
        rc = partition_read_failed(call->subject.partitions, page, call->deadline_ns);
        for (uint32_t i = 0; rc == 0 && i < page->count; i++)
            page->list[i].is_selected = is_wanted(call, &page->list[i].message);
        if (rc == 0)
            rc = partition_settle_failed(call->subject.partitions, page, op, &count,
                                         call->deadline_ns);
        page->has_more &= !has_id || count == 0;
    } while (rc == 0 && page->has_more && skein_now_ns() < until_ns);
    if (rc < 0)
        fail(call, rc);
    else if (has_id && count == 0 && !page->has_more)
        admin_fail(call, 404, "not_found", "%s",
                   admin_is_true(call->args, "waiting")
                       ? "no message with this id waits for a handler; skein outbox --waiting "
                         "lists them"
                       : "no failed message has this id; skein outbox lists them, and takes "
                         "--waiting for those that are still tried");
    else
        admin_reply(call,
                    json_pack("{s:I,s:o}", "count", (json_int_t)count, "cursor", cursor_of(page)));
    close_page(page);
}

void
admin_retry_messages(struct admin_call *call)
{
    settle(call, OUTBOX_OP_RETRY);
}

void
admin_drop_messages(struct admin_call *call)
{
    settle(call, OUTBOX_OP_DROP);
}
