/* SPDX-License-Identifier: Apache-2.0 */
/* What an operator sees of a service's messages, and does with those that have failed. */
#include <inttypes.h>

#include "base/amount.h"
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
        "see the node's log for a handler that fails, finish an upgrade, and run skein outbox for "
        "a failed message that holds up an export";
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

/* ---- failed messages ---- */

/* **Returns** an empty page that begins at the argument @name, or NULL after failing the call. */
static struct partition_failed *
open_page(struct admin_call *call, const char *name, uint32_t count_max)
{
    const char *text = admin_text(call->args, name);
    struct outbox_id from = {0};
    if (!call->admin->insight.measure_outbox || !call->subject.partitions) {
        admin_fail(call, 409, "unsupported", "only a service with an outbox has messages");
        return NULL;
    }
    if (text[0] && !outbox_id_parse(text, &from)) {
        admin_fail(call, 400, "invalid", "the %s must have 32 hexadecimal digits in lower case",
                   name);
        return NULL;
    }
    struct partition_failed *page = mem_zalloc(sizeof(*page));
    page->count_max = count_max;
    page->from = from;
    return page;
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
printable(struct bytes raw)
{
    char buffer[4 * PARTITION_FAILED_DATA_BYTES];
    struct typed_text *text = TYPED_TEXT(buffer);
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
                     printable(message->from), "handler",
                     message->handler.count ? printable(message->handler) : json_null(), "sent_ms",
                     (json_int_t)message->sent_ms, "holds", message->holds, "reason",
                     printable(message->reason), "data", printable(data), "data_bytes",
                     (json_int_t)one->data_bytes);
}

void
admin_list_failed_messages(struct admin_call *call)
{
    struct partition_failed *page =
        open_page(call, "cursor", (uint32_t)admin_integer_or(call->args, "limit", PAGE_COUNT));
    if (!page)
        return;
    int rc = partition_read_failed(call->subject.partitions, page, call->deadline_ns);
    if (rc < 0) {
        fail(call, rc);
    } else {
        json_t *list = json_array();
        for (uint32_t i = 0; i < page->count; i++)
            json_array_append_new(list, describe(&page->list[i], admin_typed_machine(call->admin)));
        admin_reply(call, json_pack("{s:o,s:o}", "messages", list, "cursor",
                                    page->has_more ? id_of(page->from) : json_null()));
    }
    partition_failed_deinit(page);
    mem_free(page);
}

static bool
is_wanted(const struct admin_call *call, const struct outbox_message *message)
{
    const char *id = admin_text(call->args, "id"), *handler = admin_text(call->args, "handler");
    char own[OUTBOX_ID_TEXT_BYTES];
    if (id[0])
        return strcmp(id, outbox_id_format(message->id, own)) == 0;
    return !handler[0] || (message->handler.count == strlen(handler) &&
                           memcmp(message->handler.data, handler, strlen(handler)) == 0);
}

/* The ids only rise, so a message that fails again at once is not retried a second time. */
static void
settle(struct admin_call *call, enum outbox_op op)
{
    const bool has_id = admin_text(call->args, "id")[0];
    const uint64_t until_ns = skein_deadline_in(PAGE_NS);
    struct partition_failed *page =
        open_page(call, has_id ? "id" : "cursor", has_id ? 1 : PARTITION_FAILED_COUNT_MAX);
    if (!page)
        return;
    if (has_id == admin_is_true(call->args, "all") ||
        (has_id && (admin_text(call->args, "handler")[0] || admin_text(call->args, "cursor")[0]))) {
        admin_fail(call, 400, "invalid", "give either an id alone, or all=true");
        mem_free(page);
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
        partition_failed_deinit(page);
        page->has_more &= !has_id;
    } while (rc == 0 && page->has_more && skein_now_ns() < until_ns);
    if (rc < 0)
        fail(call, rc);
    else if (has_id && count == 0)
        admin_fail(call, 404, "not_found",
                   "no failed message has this id; skein outbox lists them");
    else
        admin_reply(call, json_pack("{s:I,s:o}", "count", (json_int_t)count, "cursor",
                                    page->has_more ? id_of(page->from) : json_null()));
    mem_free(page);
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
