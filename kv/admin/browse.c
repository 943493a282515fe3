/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The key browser. Each request is an ordinary client of the store on a pipe in memory, which logs
 * in with the caller's credentials. So the same rights, key patterns and routing apply as on the
 * client port, and nothing here decides who may read what.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "base/text/hex.h"
#include "base/text/utf8.h"
#include "cluster/admin/operation.h"
#include "db/redis/client.h"
#include "kv/acl/rules.h"
#include "kv/admin/admin.h"
#include "kv/command/command.h"
#include "kv/server/conn.h"
#include "kv/server/turn/scatter.h"
#include "resp/resp.h"
#include "skein/shard.h"

#define PIPE_BYTES ((size_t)64 << 10)
#define PAGE_COUNT 50
/* A page ends after so many steps, so that a pattern that matches nothing costs a bounded time. */
#define SCAN_STEP_COUNT_MAX 16
#define SCAN_COUNT_MAX 4096
/* The short replies to so many keys fit in the pipe, so neither side waits for the other. */
#define PIPELINE_COUNT 64u
#define ID_BYTES_MAX 2048
#define CELL_BYTES_MAX 1024u
#define CELL_COUNT_MAX 65u
#define STRING_PAGE_BYTES 4096

static const struct type {
    const char *name, *size_command;
    const char *read_command;
    enum { BY_OFFSET, BY_INDEX, BY_CURSOR, BY_ID } paging;
    size_t width; /* reply elements for each row */
} types[] = {
    {"string", "STRLEN", "GETRANGE", BY_OFFSET, 1}, {"list", "LLEN", "LRANGE", BY_INDEX, 1},
    {"set", "SCARD", "SSCAN", BY_CURSOR, 1},        {"zset", "ZCARD", "ZRANGE", BY_INDEX, 2},
    {"hash", "HLEN", "HSCAN", BY_CURSOR, 2},        {"stream", "XLEN", "XRANGE", BY_ID, 1},
};

/* ---- the connection ---- */

/* After the first failure nothing more is received, and every reply is null. */
struct reader {
    struct admin_browse *browse;
    struct kv_client *client;
    struct kv_admin *admin;
    uint64_t conn_id; /* of the server's end */
    struct kv_scan_gaps gaps;
    struct kv_reply reply; /* the latest */
    int rc;
};

static struct kv_arg
text_of(const struct kv_reply *reply)
{
    return (struct kv_arg){reply->text.data, reply->text.count};
}

static void
fail(struct reader *reader, int rc, const char *why)
{
    if (reader->rc == 0)
        snprintf(reader->browse->why, sizeof(reader->browse->why), "%s", why);
    reader->rc = reader->rc ? reader->rc : rc;
}

static int
code_of(const char *error)
{
    static const struct {
        const char *word;
        int rc;
    } codes[] = {{"NOPERM", -EACCES},
                 {"NOAUTH", -EACCES},
                 {"WRONGPASS", -EACCES},
                 {"BUSY", -SKEIN_EBUSY},
                 {"NOLEADER", -SKEIN_ENOLEADER},
                 {"STOPPING", -SKEIN_ECLOSED},
                 {"DISKFAILED", -SKEIN_ELATCHED}};
    for (size_t i = 0; i < BASE_COUNT_OF(codes); i++)
        if (strncmp(error, codes[i].word, strlen(codes[i].word)) == 0)
            return codes[i].rc;
    return -SKEIN_EREFUSED;
}

#define SEND(reader, ...)                                    \
    send_words(reader, (const struct kv_arg[]){__VA_ARGS__}, \
               BASE_COUNT_OF(((const struct kv_arg[]){__VA_ARGS__})))

static void
send_words(struct reader *reader, const struct kv_arg *argv, uint32_t argc)
{
    if (reader->rc == 0)
        kv_client_send(reader->client, argv, argc);
}

/* The reply lasts until the next one. WRONGTYPE is no failure: the key was replaced meanwhile. */
static const struct kv_reply *
receive(struct reader *reader)
{
    struct kv_reply *reply = &reader->reply;
    char error[400];
    kv_reply_deinit(reply);
    *reply = (struct kv_reply){.type = KV_REPLY_NULL};
    int rc = reader->rc ? 0 : kv_client_receive(reader->client, reply, reader->browse->deadline_ns);
    if (rc < 0)
        fail(reader, rc == -SKEIN_ETIMEDOUT ? -SKEIN_EBUSY : -SKEIN_ECLOSED,
             "the store has not answered");
    if (reply->type == KV_REPLY_ERROR) {
        snprintf(error, sizeof(error), "%.*s", (int)reply->text.count, reply->text.data);
        if (strncmp(error, "WRONGTYPE", 9) != 0)
            fail(reader, code_of(error), error);
    }
    return reply;
}

static int
connect_pipe(struct reader *reader, struct kv_server *server)
{
    struct skein_stream *ends[2];
    if (!server || server->stopping)
        return -SKEIN_ECLOSED;
    if (server->clients.count >= server->options.client_count_max)
        return -SKEIN_EBUSY;
    int rc = skein_stream_pipe(ends, PIPE_BYTES);
    if (rc < 0)
        return rc;
    reader->client = kv_client_open(ends[0]);
    if ((rc = kv_conn_open(server, ends[1], false, &reader->browse->client)) < 0) {
        skein_stream_close(ends[1]);
        return rc;
    }
    /* Its fiber has not run yet. */
    struct kv_conn *conn = LIST_ENTRY(server->clients.open.prev, struct kv_conn, link);
    conn->is_internal = true;
    conn->scan_gaps = &reader->gaps;
    reader->conn_id = conn->id;
    conn->redirect.is_wanted = false;
    snprintf(conn->info.name, sizeof(conn->info.name), "key-browser");
    if (!reader->browse->secret)
        kv_conn_log_in_for_api(conn, reader->browse->user);
    return 0;
}

static void
reader_init(struct reader *reader, struct kv_admin *admin, struct admin_browse *browse)
{
    char db[24];
    *reader = (struct reader){.browse = browse, .admin = admin};
    reader->rc = connect_pipe(reader, kv_node_server(admin->node));
    if (browse->secret) {
        SEND(reader, kv_arg_of("AUTH"),
             kv_arg_of(browse->user && browse->user[0] ? browse->user : KV_USER_DEFAULT),
             kv_arg_of(browse->secret));
        receive(reader);
    }
    if (admin_integer(browse->args, "db")) {
        snprintf(db, sizeof(db), "%" PRId64, admin_integer(browse->args, "db"));
        SEND(reader, kv_arg_of("SELECT"), kv_arg_of(db));
        receive(reader);
    }
}

/* NULL once the server has closed its end. */
static struct kv_conn *
server_end(const struct reader *reader)
{
    struct kv_server *server = kv_node_server(reader->admin->node);
    if (!server)
        return NULL;
    list_for_each (link, &server->clients.open)
        if (LIST_ENTRY(link, struct kv_conn, link)->id == reader->conn_id)
            return LIST_ENTRY(link, struct kv_conn, link);
    return NULL;
}

/* Takes @result. */
static int
reader_finish(struct reader *reader, json_t *result)
{
    /* After a timeout, the server's end outlives the reader. */
    struct kv_conn *conn = server_end(reader);
    if (conn)
        conn->scan_gaps = NULL;
    mem_free(reader->gaps.partitions);
    kv_reply_deinit(&reader->reply);
    kv_client_close(reader->client);
    if (reader->rc == 0)
        reader->browse->result = result;
    else
        json_decref(result);
    return reader->rc;
}

/* ---- bytes as JSON ---- */

/* Text is cut between characters. */
static json_t *
describe_bytes(struct kv_arg all, size_t bytes_max)
{
    struct kv_arg shown = {all.data, all.count < bytes_max ? all.count : bytes_max};
    size_t count = shown.count;
    while (count < all.count && count + 3 > bytes_max && (all.data[count] & 0xc0) == 0x80)
        count--;
    bool is_text = count == 0 || utf8_valid(all.data, count);
    for (size_t i = 0; is_text && i < count; i++)
        is_text =
            all.data[i] >= ' ' ? all.data[i] != 0x7f : memchr("\t\n\r", all.data[i], 3) != NULL;
    return json_pack("{s:o,s:o,s:I,s:I}", "text",
                     is_text ? admin_json_bytes(all.data, count) : json_null(), "hex",
                     is_text ? json_null() : admin_json_hex(shown.data, shown.count), "shown",
                     (json_int_t)(is_text ? count : shown.count), "bytes", (json_int_t)all.count);
}

/* ---- keys ---- */

static const struct type *
find_type(struct kv_arg name)
{
    for (size_t i = 0; i < BASE_COUNT_OF(types); i++)
        if (name.count == strlen(types[i].name) && !memcmp(name.data, types[i].name, name.count))
            return &types[i];
    return NULL;
}

/* Appends the summaries of those of @count keys that still exist. */
static void
summarize(struct reader *reader, const struct kv_arg *keys, size_t count, json_t *list)
{
    const struct type *found[PIPELINE_COUNT];
    skein_assert(count <= PIPELINE_COUNT);
    for (size_t i = 0; i < count; i++)
        SEND(reader, kv_arg_of("TYPE"), keys[i]);
    for (size_t i = 0; i < count; i++)
        found[i] = find_type(text_of(receive(reader)));
    for (size_t i = 0; i < count; i++) {
        if (found[i]) {
            SEND(reader, kv_arg_of("PTTL"), keys[i]);
            SEND(reader, kv_arg_of(found[i]->size_command), keys[i]);
        }
    }
    for (size_t i = 0; i < count; i++) {
        if (!found[i])
            continue;
        int64_t ttl_ms = receive(reader)->integer;
        const struct kv_reply *size = receive(reader);
        json_array_append_new(
            list,
            json_pack("{s:o,s:o,s:s,s:o,s:o}", "id",
                      keys[i].count <= ID_BYTES_MAX ? admin_json_hex(keys[i].data, keys[i].count)
                                                    : json_null(),
                      "name", describe_bytes(keys[i], CELL_BYTES_MAX), "type", found[i]->name,
                      "ttl_ms", admin_json_count(ttl_ms), "size",
                      admin_json_count(size->type == KV_REPLY_INTEGER ? size->integer : -1)));
    }
}

static const char *
text_or(const json_t *args, const char *name, const char *fallback)
{
    return admin_text(args, name)[0] ? admin_text(args, name) : fallback;
}

/* The cursor in a reply to SCAN or its like; null after the last step. */
static json_t *
next_cursor(const struct kv_reply *reply)
{
    struct kv_arg cursor =
        reply->element_count == 2 ? text_of(&reply->elements[0]) : kv_arg_of("0");
    return cursor.count == 1 && cursor.data[0] == '0' ? json_null()
                                                      : admin_json_bytes(cursor.data, cursor.count);
}

/* One SCAN. Returns the next cursor. */
static json_t *
scan(struct reader *reader, const char *cursor, int count, json_t *list)
{
    const json_t *args = reader->browse->args;
    char number[16];
    snprintf(number, sizeof(number), "%d", count);
    const struct kv_arg argv[] = {kv_arg_of("SCAN"),  kv_arg_of(cursor),
                                  kv_arg_of("COUNT"), kv_arg_of(number),
                                  kv_arg_of("MATCH"), kv_arg_of(text_or(args, "pattern", "*")),
                                  kv_arg_of("TYPE"),  kv_arg_of(admin_text(args, "type"))};
    send_words(reader, argv, argv[7].count ? 8 : 6);
    struct kv_reply step = *receive(reader);
    reader->reply = (struct kv_reply){0};
    size_t total = step.element_count == 2 ? step.elements[1].element_count : 0;
    for (size_t at = 0; at < total && reader->rc == 0;) {
        struct kv_arg keys[PIPELINE_COUNT];
        size_t taken = 0;
        while (taken < PIPELINE_COUNT && at < total)
            keys[taken++] = text_of(&step.elements[1].elements[at++]);
        summarize(reader, keys, taken, list);
    }
    json_t *next = next_cursor(&step);
    kv_reply_deinit(&step);
    return next;
}

int
kv_browse_keys(void *arg, struct admin_browse *browse)
{
    struct reader reader;
    json_t *list = json_array(), *cursor = json_string(text_or(browse->args, "cursor", "0"));
    reader_init(&reader, arg, browse);
    /* COUNT applies to each partition, so the steps begin small, and grow while few keys match. */
    for (int i = 0, count = 8;
         i < SCAN_STEP_COUNT_MAX && json_is_string(cursor) && json_array_size(list) < PAGE_COUNT;
         i++) {
        size_t before = json_array_size(list);
        json_t *next = scan(&reader, json_string_value(cursor), count, list);
        json_decref(cursor);
        cursor = next;
        if (json_array_size(list) - before < PAGE_COUNT / 4 && count < SCAN_COUNT_MAX)
            count *= 2;
    }
    json_t *missing = json_array();
    for (size_t i = 0; i < reader.gaps.count; i++)
        json_array_append_new(missing, json_integer(reader.gaps.partitions[i]));
    return reader_finish(&reader, json_pack("{s:o,s:o,s:o}", "cursor", cursor, "keys", list,
                                            "missing_partitions", missing));
}

/* ---- values ---- */

/* Takes @label, which may be NULL. */
static void
add_row(json_t *rows, json_t *label, const struct kv_reply *elements, size_t count,
        size_t bytes_max)
{
    json_t *cells = label ? json_pack("[o]", label) : json_array();
    size_t i = 0;
    for (; i < count && json_array_size(cells) < CELL_COUNT_MAX; i++)
        json_array_append_new(cells, describe_bytes(text_of(&elements[i]), bytes_max));
    json_array_append_new(
        rows, json_pack("{s:o,s:I}", "cells", cells, "omitted", (json_int_t)(count - i)));
}

static json_t *
label_of(int64_t number)
{
    char text[24];
    snprintf(text, sizeof(text), "%" PRId64, number);
    return describe_bytes(kv_arg_of(text), CELL_BYTES_MAX);
}

/* Each of these reads one page into @rows, and returns the next cursor. */

static json_t *
read_range(struct reader *reader, const struct type *type, struct kv_arg key, const char *cursor,
           json_t *rows)
{
    int64_t first, count = type->paging == BY_OFFSET ? STRING_PAGE_BYTES : PAGE_COUNT;
    char last[24];
    if (!kv_resp_integer(cursor, strlen(cursor), &first) || first < 0 ||
        first > ADMIN_INTEGER_MAX) {
        fail(reader, -SKEIN_EREFUSED, "the cursor does not belong to this key");
        return json_null();
    }
    /* The range is inclusive, and its extra element shows whether there is another page. */
    snprintf(last, sizeof(last), "%" PRId64, first + count);
    const struct kv_arg argv[] = {kv_arg_of(type->read_command), key, kv_arg_of(cursor),
                                  kv_arg_of(last), kv_arg_of("WITHSCORES")};
    send_words(reader, argv, type->width == 2 ? 5 : 4);
    const struct kv_reply *reply = receive(reader);
    int64_t found = (int64_t)(reply->element_count / type->width);
    if (reply->type == KV_REPLY_BULK) {
        add_row(rows, label_of(first), reply, 1, STRING_PAGE_BYTES);
        json_t *piece = json_array_get(json_object_get(json_array_get(rows, 0), "cells"), 1);
        found = (int64_t)reply->text.count;
        count = admin_integer(piece, "shown");
        json_object_set_new(piece, "bytes", json_integer(count));
    }
    for (int64_t i = 0; reply->type == KV_REPLY_ARRAY && i < found && i < count; i++)
        add_row(rows, type->width == 1 ? label_of(first + i) : NULL,
                &reply->elements[(size_t)i * type->width], type->width, CELL_BYTES_MAX);
    return found > count ? admin_json_format("%" PRId64, first + count) : json_null();
}

static json_t *
read_scanned(struct reader *reader, const struct type *type, struct kv_arg key, const char *cursor,
             json_t *rows)
{
    SEND(reader, kv_arg_of(type->read_command), key, kv_arg_of(cursor), kv_arg_of("COUNT"),
         kv_arg_of("50"));
    const struct kv_reply *reply = receive(reader);
    size_t count = reply->element_count == 2 ? reply->elements[1].element_count : 0;
    for (size_t i = 0; i + type->width <= count; i += type->width)
        add_row(rows, NULL, &reply->elements[1].elements[i], type->width, CELL_BYTES_MAX);
    return next_cursor(reply);
}

static json_t *
read_stream(struct reader *reader, const struct type *type, struct kv_arg key, const char *cursor,
            json_t *rows)
{
    SEND(reader, kv_arg_of(type->read_command), key, kv_arg_of(cursor), kv_arg_of("+"),
         kv_arg_of("COUNT"), kv_arg_of("51"));
    const struct kv_reply *reply = receive(reader);
    for (size_t i = 0; i < reply->element_count && reply->elements[i].element_count == 2; i++) {
        struct kv_arg id = text_of(&reply->elements[i].elements[0]);
        const struct kv_reply *fields = &reply->elements[i].elements[1];
        if (i == PAGE_COUNT)
            return admin_json_bytes(id.data, id.count);
        add_row(rows, describe_bytes(id, CELL_BYTES_MAX), fields->elements, fields->element_count,
                CELL_BYTES_MAX);
    }
    return json_null();
}

/* The argument "key", or else "id" decoded into @buffer. */
static struct kv_arg
key_of(struct reader *reader, uint8_t buffer[ID_BYTES_MAX])
{
    const json_t *args = reader->browse->args;
    const char *id = admin_text(args, "id");
    size_t count = 0;
    if (!json_object_get(args, "id") == !json_object_get(args, "key"))
        fail(reader, -SKEIN_EREFUSED, "give either \"key\" or \"id\"");
    for (; count < ID_BYTES_MAX && hex_digit(id[0]) >= 0 && hex_digit(id[1]) >= 0; id += 2)
        buffer[count++] = (uint8_t)(hex_digit(id[0]) * 16 + hex_digit(id[1]));
    if (*id)
        fail(reader, -SKEIN_EREFUSED, "\"id\" must be pairs of hexadecimal digits");
    return count ? (struct kv_arg){buffer, count} : kv_arg_of(admin_text(args, "key"));
}

int
kv_browse_value(void *arg, struct admin_browse *browse)
{
    struct reader reader;
    uint8_t buffer[ID_BYTES_MAX];
    json_t *found = json_array(), *result = NULL;
    reader_init(&reader, arg, browse);
    struct kv_arg key = key_of(&reader, buffer);
    summarize(&reader, &key, 1, found);
    json_t *summary = json_array_get(found, 0);
    const struct type *type = find_type(kv_arg_of(admin_text(summary, "type")));
    if (type) {
        json_t *rows = json_array();
        json_t *cursor = (type->paging == BY_ID       ? read_stream
                          : type->paging == BY_CURSOR ? read_scanned
                                                      : read_range)(
            &reader, type, key, text_or(browse->args, "cursor", "0"), rows);
        result = json_pack("{s:O,s:o,s:o}", "key", summary, "cursor", cursor, "rows", rows);
    } else {
        fail(&reader, -SKEIN_ENOTFOUND, "there is no such key");
    }
    json_decref(found);
    return reader_finish(&reader, result);
}

/* ---- contended keys ---- */

void
kv_report_contended(const struct kv_server *server, struct node_report *report)
{
    struct txn_contention *sum = mem_zalloc(sizeof(*sum));
    txn_contention_add(sum, &server->collected.workers.contention, skein_now_ns());
    txn_contention_add(sum, &server->txn.contention, skein_now_ns());
    admin_report_contended(report, sum);
    mem_free(sum);
}

/* The rules are asked directly. A read would wait for the very lock, and a refusal would be logged.
 */
static bool
may_read(const void *arg, struct bytes key)
{
    const struct kv_conn *conn = arg;
    const struct kv_arg argv[] = {kv_arg_of("get"), {key.data, key.count}};
    struct kv_request request = kv_request_of(kv_command_find(argv[0]), argv, 2);
    return conn && kv_rules_check(kv_login_rules(&conn->user), &request).refusal == KV_ALLOWED;
}

int
kv_browse_contended(void *arg, struct admin_browse *browse)
{
    struct kv_admin *admin = arg;
    struct reader reader;
    reader_init(&reader, admin, browse);
    if (reader.rc < 0 || !kv_node_server(admin->node))
        return reader_finish(&reader, NULL);
    return reader_finish(&reader, admin_sum_contended(browse->args, may_read, server_end(&reader)));
}
