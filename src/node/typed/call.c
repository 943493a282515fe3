/* SPDX-License-Identifier: Apache-2.0 */
/* The caller's side of a typed machine: single requests, merged listings and transactions. */
#include "node/typed/typed.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/mem.h"
#include "base/text/decimal.h"
#include "cluster/partition/api/commands.h"
#include "core/failure.h"
#include "core/json/member.h"
#include "http/json.h"
#include "skein/feed.h"
#include "skein/timer.h"

struct call {
    struct skein_caller *caller;
    const struct skein_typed_handler *handler;
    struct skein_arena *arena; /* the caller's, or of_exchange */
    struct skein_arena of_exchange, scratch;
};

struct skein_node *
caller_node(const struct skein_caller *caller)
{
    struct skein_node *node = caller->node ? caller->node : skein_node_current();
    if (!node)
        usage_fail("skein_caller", "no node serves this shard; set the caller's `node`");
    return node;
}

/* Some calls have no limit of their own. This one outlasts several elections. */
static uint64_t
limited(struct skein_node *node, uint64_t deadline_ns)
{
    if (deadline_ns != SKEIN_NEVER)
        return deadline_ns;
    return skein_deadline_in(10 * skein_node_peer_timeout_ns(node));
}

/* A request or a key is made of what the client has sent, so the status for a long one is 413. */
static int
blame_length(int rc)
{
    return rc == -SKEIN_ETOOBIG ? failure_forget(rc) : rc;
}

static const struct skein_typed_handler *
find_handler(const struct skein_typed_machine *machine, const struct skein_type *type,
             const struct skein_type *reply_type)
{
    for (const struct skein_typed_handler *at = machine->requests; at->type; at++) {
        if (!type_is_same(at->type(), type))
            continue;
        if (reply_type && (!at->reply || !type_is_same(at->reply(), reply_type)))
            usage_fail("skein_typed_call", "the reply to %s is no %s", type->name,
                       reply_type->name);
        return at;
    }
    usage_fail("skein_typed_call", "add struct %s to the machine's `requests`", type->name);
}

static void
forget_refusal(struct skein_caller *caller)
{
    caller->status = 0;
    caller->refusal = caller->field = NULL;
    if (caller->x)
        http_explain_refusal(caller->x, 0, NULL, NULL);
}

static void
call_begin(struct call *call, struct skein_caller *caller, const struct skein_type *type,
           const struct skein_type *reply_type)
{
    if (!caller || !caller->machine || !(caller->x || caller->arena))
        usage_fail("skein_caller", "it needs a `machine`, and either `x` or `arena`");
    *call = (struct call){.caller = caller,
                          .handler = find_handler(caller->machine, type, reply_type),
                          .arena = caller->arena ? caller->arena : &call->of_exchange};
    if (!caller->arena)
        call->of_exchange = skein_http_arena(caller->x);
    caller->cursor = NULL;
    forget_refusal(caller);
}

static int
call_end(struct call *call, int rc)
{
    skein_arena_deinit(&call->scratch);
    return rc;
}

/* ---- requests, also those of C++ ---- */

void
typed_put_frame(struct wire_writer *frame, const struct skein_typed_request *request)
{
    if (request->key.count > 0) {
        char digits[DECIMAL_BYTES_MAX];
        wire_put_raw(frame, digits, decimal_put(digits, request->key.count));
        wire_put_u8(frame, ':');
        wire_put_raw(frame, request->key.data, request->key.count);
        wire_put_u8(frame, ' ');
    }
    wire_put_raw(frame, request->text.data, request->text.count);
}

static int
add_to_transaction(struct skein_transaction *transaction,
                   const struct skein_partition_request *framed, struct skein_bytes *out_reply)
{
    if (framed->write)
        return skein_transaction_write(transaction, framed->command, framed->command_bytes);
    ssize_t rc =
        skein_transaction_read(transaction, framed->command, framed->command_bytes, NULL, 0);
    if (rc < 0)
        return (int)rc;
    const struct bytes reply = partition_transaction_reply(transaction);
    *out_reply = skein_bytes_static(reply.data, reply.count);
    return 0;
}

static int
send_frame(const struct skein_caller *caller, struct skein_typed_request *request,
           const struct skein_partition_request *framed, uint64_t deadline_ns)
{
    struct skein_node *node = caller_node(caller);
    if (caller->transaction)
        return add_to_transaction(caller->transaction, framed, &request->reply);
    if (request->visit && caller->wants_cursor)
        return skein_feed_read_all(node, framed->command, framed->command_bytes, request->visit,
                                   request->arg, &request->cursor, deadline_ns);
    if (request->visit)
        return skein_partitions_read_all(skein_node_partitions(node), framed->command,
                                         framed->command_bytes, request->visit, request->arg,
                                         limited(node, deadline_ns));
    if (caller->wants_cursor)
        return skein_feed_request(node, framed, &request->reply, &request->cursor, deadline_ns);
    return skein_node_request(node, framed, &request->reply, deadline_ns);
}

int
skein_typed_submit(const struct skein_caller *caller, struct skein_typed_request *request,
                   uint64_t deadline_ns)
{
    USAGE_REQUIRE(caller && request, "it needs a caller and a request");
    struct wire_writer frame = {0};
    typed_put_frame(&frame, request);
    struct skein_partition_request framed = {
        .command = frame.data, .command_bytes = frame.count, .write = request->is_command};
    framed.key_bytes = skein_key_of_request(frame.data, frame.count, &framed.key);
    if (framed.write) {
        framed.session = caller->session;
        framed.sequence = caller->sequence;
    } else {
        framed.level = caller->level;
        framed.stale_ns = caller->stale_ns;
    }
    struct skein_node *node = caller_node(caller);
    int rc = adoption_wait(node, bytes_borrow(framed.key, framed.key_bytes), deadline_ns);
    if (rc == 0)
        rc = skein_node_wait_understood(node, &framed, request->edition ? request->edition : 1,
                                        deadline_ns);
    if (rc == 0)
        rc = blame_length(send_frame(caller, request, &framed, deadline_ns));
    wire_writer_deinit(&frame);
    return rc;
}

/* Writes {"NAME": VALUE} to @first if it fits there, and otherwise to the call's scratch. */
static __attribute__((noinline)) int
write_request(struct call *call, const struct skein_type *type, const void *value, char *first,
              size_t capacity, struct skein_bytes *out_text)
{
    const char *name = handler_name(call->handler);
    char *at = stpcpy(stpcpy(stpcpy(first, "{\""), name), "\":"), why[SKEIN_WHY_BYTES_MAX];
    size_t bytes = type_write_quickly(type, value, at, capacity - (size_t)(at - first) - 1);
    if (bytes > 0) {
        at[bytes] = '}';
        *out_text = skein_bytes_static(first, (size_t)(at - first) + bytes + 1);
        return 0;
    }
    struct skein_json json;
    type_begin_json(&call->scratch, &json);
    json.data = first;
    json.capacity = capacity;
    skein_json_object(&json, NULL);
    const struct skein_field *wrong = type_write(&json, name, type, value, SKEIN_ENCODING_STORED);
    skein_json_end(&json);
    int rc = type_finish(&json, wrong, out_text, why);
    return rc < 0 ? failure_record(rc, 0, "%s", why) : 0;
}

/* Completes @request with @value, and submits it. */
static int
submit(struct call *call, const struct skein_type *type, const void *value,
       struct skein_typed_request *request, uint64_t deadline_ns)
{
    const struct skein_typed_machine *machine = call->caller->machine;
    char first[512];
    uint64_t number;
    int rc = write_request(call, type, value, first, sizeof(first), &request->text);
    if (rc < 0)
        return rc;
    if (machine->routed_by && !request->visit) {
        const struct skein_field *field = key_routing_field(machine, type);
        if (!field)
            usage_fail("skein_typed_call", "the query %s has no field %s; use skein_typed_list",
                       type->name, machine->routed_by);
        request->key = key_routing_bytes(field, value, &number);
    }
    request->is_command = call->handler->is_command;
    request->edition = call->handler->edition;
    rc = skein_typed_submit(call->caller, request, deadline_ns);
    request->key = request->text = (struct skein_bytes){0};
    return rc;
}

/* ---- replies ---- */

/* The request has been served, so no status may invite the client to repeat a write. */
static int
fail_to_read(const struct call *call, int rc, const char *why)
{
    if (call->handler->is_command)
        rc = -SKEIN_EUNKNOWN;
    else if (rc != -SKEIN_ENOMEM)
        rc = -ENOTRECOVERABLE;
    return failure_record(rc, call->handler->is_command ? FAILURE_MAY_HAVE_ACTED : 0,
                          "cannot read the reply to %s: %s", handler_name(call->handler), why);
}

/* A function's own code has only the usual text. Any other text with these codes comes from a row
 * or a reply that could not be written, which is the server's fault, and belongs in its log. */
static int
record_code(int rc, const char *text)
{
    bool is_explained = strcmp(text, skein_error_text(rc)) != 0;
    if (rc == -SKEIN_EUNKNOWN && is_explained)
        return failure_record(rc, FAILURE_MAY_HAVE_ACTED, "%s", text);
    if (rc == -ENOTRECOVERABLE || (rc == -SKEIN_EINVALID && is_explained))
        return failure_record(rc, 0, "%s", text);
    return rc;
}

static int
pass_on(struct skein_caller *caller, const struct refusal *refusal)
{
    caller->status = refusal->status;
    caller->refusal = refusal->text;
    caller->field = refusal->field;
    if (refusal->status < 400 || refusal->status > 599)
        return record_code(refusal->code < 0 ? refusal->code : -SKEIN_EREFUSED, refusal->text);
    if (caller->x)
        http_explain_refusal(caller->x, refusal->status, refusal->text, refusal->field);
    return -SKEIN_EREFUSED;
}

/* A reply may come from a newer version, so it is read like a record. */
static int
read_reply(const struct call *call, struct skein_bytes text, const struct skein_type *type,
           void *out_value)
{
    struct skein_json_error error;
    struct refusal refusal;
    int rc = 0;
    if (text.count > 0 && text.data[0] == '!') {
        rc = skein_struct_read(SKEIN_AS(refusal, &refusal), SKEIN_ENCODING_RECORD, text.data + 1,
                               text.count - 1, call->arena, &error);
        if (rc == 0)
            return pass_on(call->caller, &refusal);
    } else if (type) {
        rc = skein_struct_read(type, out_value, SKEIN_ENCODING_RECORD, text.data, text.count,
                               call->arena, &error);
    }
    return rc < 0 ? fail_to_read(call, rc, error.text) : 0;
}

static int
keep_cursor(const struct call *call, struct skein_bytes *cursor)
{
    const char *text = (const char *)cursor->data;
    char *copy = text ? skein_arena_alloc(call->arena, strlen(text) + 1) : NULL;
    call->caller->cursor = copy ? strcpy(copy, text) : NULL;
    skein_bytes_unref(cursor);
    return text && !copy ? fail_to_read(call, -SKEIN_ENOMEM, "no memory for its cursor") : 0;
}

/* ---- one request ---- */

int
skein_typed_call(struct skein_caller *caller, const struct skein_type *type, const void *request,
                 const struct skein_type *reply_type, void *out_reply, uint64_t deadline_ns)
{
    TYPE_REQUIRE_STRUCT(type, request);
    USAGE_REQUIRE(!reply_type == !out_reply, "pass SKEIN_AS or SKEIN_NO_REPLY for the reply");
    struct call call;
    call_begin(&call, caller, type, reply_type);
    USAGE_REQUIRE(!(caller->transaction && call.handler->is_command && reply_type),
                  "a command in a transaction has no reply yet; pass SKEIN_NO_REPLY");
    struct skein_typed_request sent = {0};
    int rc = submit(&call, type, request, &sent, deadline_ns);
    if (rc == 0)
        rc = keep_cursor(&call, &sent.cursor);
    if (rc == 0)
        rc = read_reply(&call, sent.reply, reply_type, out_reply);
    skein_bytes_unref(&sent.reply);
    return call_end(&call, rc);
}

int
skein_typed_reply(struct skein_caller *caller, int status, const struct skein_type *type,
                  const void *request)
{
    TYPE_REQUIRE_STRUCT(type, request);
    USAGE_REQUIRE(caller && caller->machine && caller->x, "it needs a `machine` and `x`");
    const struct skein_typed_handler *handler = find_handler(caller->machine, type, NULL);
    const struct skein_type *reply_type = handler->reply ? handler->reply() : NULL;
    void *reply = reply_type ? skein_http_alloc(caller->x, reply_type->bytes) : NULL;
    if (reply_type && !reply)
        return -SKEIN_ENOMEM;
    int rc = skein_typed_call(caller, type, request, reply_type, reply, SKEIN_NEVER);
    if (rc < 0)
        return rc;
    if (!reply_type)
        return skein_http_reply_text(caller->x, status, "");
    return skein_http_reply_struct(caller->x, status, reply_type, reply);
}

/* ---- listings ---- */

/* An item that may yet be displaced. Its text follows its key, in a block of its own. */
struct entry {
    char *key;
    size_t key_bytes, text_bytes;
};

/* Only the final items go to the caller's arena, which could not free the others. So the memory
 * does not grow with the number of partitions. */
struct listing {
    struct call call;
    const struct skein_type *page_type;
    size_t part_count;
    struct entry *entries; /* the first items so far, in order */
    size_t count, capacity, limit;
    int rc;
};

static int
compare_entries(const void *a, const void *b)
{
    const struct entry *first = a, *second = b;
    size_t common = first->key_bytes < second->key_bytes ? first->key_bytes : second->key_bytes;
    /* Parts mark their own ends, so no key is the beginning of another. */
    return memcmp(first->key, second->key, common);
}

static int
read_item(const struct listing *listing, const char *text, size_t bytes, struct skein_arena *arena,
          void *out_item)
{
    struct skein_json_error error;
    int rc = skein_struct_read(listing->page_type->fields->type(), out_item, SKEIN_ENCODING_RECORD,
                               text, bytes, arena, &error);
    return rc < 0 ? fail_to_read(&listing->call, rc, error.text) : 0;
}

static int
add_entry(struct listing *listing, struct skein_json_value text, struct wire_writer *key)
{
    const struct skein_type *type = listing->page_type->fields->type();
    SKEIN_LOCAL_ARENA(arena);
    void *item = skein_arena_alloc(&arena, type->bytes);
    int rc = item ? read_item(listing, text.text, text.bytes, &arena, item) : -SKEIN_ENOMEM;
    if (rc < 0)
        return rc;
    key->count = 0;
    bool is_whole = key_put_parts(key, type, item, listing->part_count);
    skein_assert(is_whole); /* it was just read */
    char *block = mem_try_alloc(key->count + text.bytes);
    if (!block)
        return -SKEIN_ENOMEM;
    memcpy(mempcpy(block, key->data, key->count), text.text, text.bytes);
    mem_grow(&listing->entries, &listing->capacity, listing->count, sizeof(struct entry));
    listing->entries[listing->count++] = (struct entry){block, key->count, text.bytes};
    return 0;
}

static void
keep_entries(struct listing *listing, size_t count)
{
    while (listing->count > count)
        mem_free(listing->entries[--listing->count].key);
}

static int
merge_page(struct listing *listing, struct skein_bytes text)
{
    struct skein_json_value items;
    if (text.count > 0 && text.data[0] == '!')
        return read_reply(&listing->call, text, SKEIN_NO_REPLY);
    if (skein_json_parse((const char *)text.data, text.count, &items) < 0 ||
        items.text[0] != (listing->page_type->is_wrapper ? '[' : '{'))
        return fail_to_read(&listing->call, -SKEIN_EINVALID, "it is no page");
    /* An empty array is left out. */
    if (!listing->page_type->is_wrapper &&
        !json_find_member(items, field_name(listing->page_type->fields), &items))
        return 0;
    struct wire_writer key = {0};
    int rc = 0;
    for (struct skein_json_value at = {0}; rc == 0 && skein_json_next(items, &at);)
        rc = add_entry(listing, at, &key);
    wire_writer_deinit(&key);
    if (listing->count > 1)
        qsort(listing->entries, listing->count, sizeof(struct entry), compare_entries);
    keep_entries(listing, listing->limit);
    return rc;
}

static void
on_answer(void *arg, const void *reply, size_t bytes)
{
    struct listing *listing = arg;
    if (listing->rc == 0)
        listing->rc = merge_page(listing, skein_bytes_static(reply, bytes));
}

static int
fill_page(const struct listing *listing, char *page)
{
    const struct skein_field *array = listing->page_type->fields;
    char *items = page + array->offset;
    memset(page, 0, listing->page_type->bytes);
    if (array->is_pointer) {
        if (!(items = skein_arena_alloc(listing->call.arena, listing->count * array->item_bytes)))
            return -SKEIN_ENOMEM;
        memcpy(page + array->offset, &items, sizeof(items));
    }
    int rc = 0;
    for (size_t i = 0; i < listing->count && rc == 0; i++) {
        const struct entry *entry = &listing->entries[i];
        rc = read_item(listing, entry->key + entry->key_bytes, entry->text_bytes,
                       listing->call.arena, items + i * array->item_bytes);
    }
    field_store(page + array->count_offset, array->count_bytes, listing->count);
    return rc;
}

static bool
is_page(const struct skein_type *type, size_t part_count)
{
    const struct skein_field *array = type->fields;
    if (type->count != 1 || array->kind != SKEIN_KIND_STRUCT || array->count_bytes == 0 ||
        array->flag_end > 0 || part_count == 0 || part_count > array->type()->count)
        return false;
    for (size_t i = 0; i < part_count; i++)
        if (!key_is_part(&array->type()->fields[i]))
            return false;
    return true;
}

int
skein_typed_list(struct skein_caller *caller, const struct skein_type *type, const void *query,
                 const struct skein_type *page_type, void *out_page, size_t part_count,
                 size_t limit, uint64_t deadline_ns)
{
    TYPE_REQUIRE_STRUCT(type, query);
    TYPE_REQUIRE_STRUCT(page_type, out_page);
    USAGE_REQUIRE(is_page(page_type, part_count),
                  "a page is one array of structs, whose first `part_count` fields are integers "
                  "or text");
    size_t capacity = field_capacity(page_type->fields);
    struct listing listing = {.page_type = page_type,
                              .part_count = part_count,
                              .limit = limit < capacity ? limit : capacity};
    struct call *call = &listing.call;
    call_begin(call, caller, type, page_type);
    USAGE_REQUIRE(!call->handler->is_command && !caller->transaction,
                  "a listing is a query, outside of transactions");
    struct skein_typed_request sent = {.visit = on_answer, .arg = &listing};
    int rc = submit(call, type, query, &sent, deadline_ns);
    if (rc == 0)
        rc = keep_cursor(call, &sent.cursor);
    if (rc == 0)
        rc = listing.rc < 0 ? listing.rc : fill_page(&listing, out_page);
    keep_entries(&listing, 0);
    mem_free(listing.entries);
    return call_end(call, rc);
}

/* ---- transactions ---- */

struct transaction {
    struct skein_caller *caller;
    int (*body)(struct skein_caller *caller, void *arg);
    void *arg;
    struct wire_writer refusal; /* the reply of the command that has ended it */
};

static int
run_body(struct skein_transaction *attempt, void *arg)
{
    struct transaction *transaction = arg;
    struct skein_caller *caller = transaction->caller;
    transaction->refusal.count = 0;
    partition_transaction_keep_refusal(attempt, &transaction->refusal);
    caller->transaction = attempt;
    int rc = transaction->body(caller, transaction->arg);
    caller->transaction = NULL;
    /* The body has dealt with any refusal, which must not pass for the reason of a later one. */
    if (rc != -SKEIN_EREFUSED)
        forget_refusal(caller);
    return rc;
}

/* Ends the transaction as the refusing command would have ended a call of its own. */
static int
pass_on_reply(struct skein_caller *caller, const struct wire_writer *reply)
{
    struct skein_arena of_exchange =
        caller->x ? skein_http_arena(caller->x) : (struct skein_arena){0};
    struct refusal refusal;
    forget_refusal(caller);
    if (!(caller->arena || caller->x) || reply->data[0] != '!' ||
        skein_struct_read(SKEIN_AS(refusal, &refusal), SKEIN_ENCODING_RECORD, reply->data + 1,
                          reply->count - 1, caller->arena ? caller->arena : &of_exchange, NULL) < 0)
        return -SKEIN_EREFUSED;
    return pass_on(caller, &refusal);
}

int
skein_typed_transact(struct skein_caller *caller,
                     int (*body)(struct skein_caller *caller, void *arg), void *arg,
                     uint64_t deadline_ns)
{
    USAGE_NOT_NULL(caller);
    USAGE_REQUIRE(body && !caller->transaction, "it needs a body, and cannot be nested");
    struct transaction transaction = {caller, body, arg};
    struct skein_node *node = caller_node(caller);
    struct skein_partitions *partitions = skein_node_partitions(node);
    deadline_ns = limited(node, deadline_ns);
    int rc = caller->session == 0
                 ? skein_partitions_transact(partitions, run_body, &transaction, deadline_ns)
                 : skein_partitions_transact_once(partitions, caller->session, caller->sequence,
                                                  run_body, &transaction, deadline_ns);
    rc = blame_length(rc);
    if (rc == -SKEIN_EREFUSED && transaction.refusal.count > 0)
        rc = pass_on_reply(caller, &transaction.refusal);
    wire_writer_deinit(&transaction.refusal);
    return rc;
}
