/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Translates reports to and from the formats of release 0.10.0.
 *
 * 1. REPORT_STATUS is a JSON object, whose fields have the figures' names. A member sends it as
 *    {"report":...}, and a data node as {"news":[{"report":...}]}, which a member passes on.
 * 2. REPORT_SHORTAGE is in the members' status messages. With a partition map it is also in a note:
 *
 *      the store:  u8 2 | u8 reasons | u64 room        a service:  u8 reasons
 *
 * 3. REPORT_SPACE is in two fields of a poll:
 *
 *      u64 writable ... u8 flags | u16 percent | u64 held | u64 limit | u64 memory | u64 disk
 */
#include "base/units.h"
#include "peer/previous/internal.h"
#include "peer/report/internal.h"
#include "peer/table/entry.h"
#include "skein/json.h"

/* ---- 1. JSON ---- */

#define STATUS_KEEP_ALIVES 4u

static void
write_report(struct skein_json *json, const struct node_report *report)
{
    skein_json_object(json, NULL);
    skein_json_object(json, "report");
    for (enum figure figure = 0; figure < FIGURE_COUNT; figure++) {
        const struct figure_row *row = &figure_rows[figure];
        if (row->section != REPORT_STATUS || !report_has(report, figure))
            continue;
        if (row->type == FIGURE_TYPE_NUMBER)
            skein_json_int(json, row->name, report_number(report, figure));
        else if (row->type == FIGURE_TYPE_FLAG)
            skein_json_bool(json, row->name, true);
        else if (row->type == FIGURE_TYPE_TEXT)
            skein_json_text(json, row->name, report_text(report, figure));
        else
            skein_json_raw(json, row->name, report_text(report, figure),
                           strlen(report_text(report, figure)));
    }
    skein_json_end(json);
    skein_json_end(json);
}

static bool
send_json(struct reports *reports, uint32_t node)
{
    struct replica_link *link = reports->node->link;
    bool is_member = link->ops->connected(link, node);
    struct skein_json json = {0};
    const char *text;
    size_t bytes;
    if (!is_member) {
        skein_json_object(&json, NULL);
        skein_json_array(&json, "news");
    }
    write_report(&json, &reports->own->report);
    if (!is_member) {
        skein_json_end(&json);
        skein_json_end(&json);
    }
    int rc = skein_json_finish(&json, &text, &bytes, NULL);
    /* No call has the id 0, so the member's reply to a data node is dropped. */
    if (rc == 0)
        rc = previous_call_send(reports->node, node, is_member ? PEER_NEWS : PEER_OPERATION, 0,
                                bytes_borrow(text, bytes), SECOND_NS);
    skein_json_deinit(&json);
    return rc == 0;
}

static enum figure
figure_named(struct skein_json_value quoted)
{
    enum figure figure = 0;
    while (figure < FIGURE_COUNT &&
           (strlen(figure_rows[figure].name) + 2 != quoted.bytes ||
            memcmp(figure_rows[figure].name, quoted.text + 1, quoted.bytes - 2) != 0))
        figure++;
    return figure;
}

/* Returns -1 for anything but a count, such as null. */
static int64_t
count_in(struct skein_json_value value)
{
    int64_t count = 0;
    for (size_t i = 0; i < value.bytes; i++) {
        if (value.text[i] < '0' || value.text[i] > '9' || count >= INT64_MAX / 10)
            return -1;
        count = 10 * count + (value.text[i] - '0');
    }
    return count;
}

static void
read_figure(struct node_report *report, enum figure figure, struct skein_json_value value)
{
    enum figure_type type = figure_rows[figure].type;
    if (type == FIGURE_TYPE_NUMBER) {
        report_put_number(report, figure, count_in(value));
    } else if (type == FIGURE_TYPE_FLAG) {
        report_put_flag(report, figure, value.text[0] == 't');
    } else if (type == FIGURE_TYPE_JSON) {
        report_put_bytes(report, figure, bytes_borrow(value.text, value.bytes));
    } else if (value.text[0] == '"') {
        char *text = mem_alloc(value.bytes);
        report_put_bytes(report, figure, bytes_borrow(text, skein_json_unquote(value, text)));
        mem_free(text);
    }
}

void
previous_report_take_json(struct reports *reports, uint32_t node, struct bytes text)
{
    struct node_report figures = {0};
    struct skein_json_value object, item = {0};
    if (node == 0 || node > UINT16_MAX || node == reports->node->number ||
        skein_json_parse((const char *)text.data, text.count, &object) < 0 || object.text[0] != '{')
        return;
    while (skein_json_next(object, &item)) {
        enum figure figure = figure_named(item);
        if (skein_json_next(object, &item) && figure < FIGURE_COUNT)
            read_figure(&figures, figure, item);
    }
    const uint64_t keep_alive_ns = peer_table_profile(reports->node->table, node)->keep_alive_ns;
    uint64_t repeat_ns = keep_alive_ns > SECOND_NS ? STATUS_KEEP_ALIVES * keep_alive_ns : SECOND_NS;
    (void)reports_keep(reports, REPORT_STATUS, node, &figures,
                       reports_valid_ns(reports, REPORT_STATUS, node, repeat_ns));
    report_deinit(&figures);
}

/* ---- 2. shortages ---- */

#define MESH_NOTE 3u
#define DIRECTORY UINT32_MAX
#define STORE_NOTE_TAG 2u
#define STORE_NOTE_BYTES 10u
#define NOTE_REPEAT_NS SECOND_NS

static bool
has_map(struct peer_table *table)
{
    peer_table_lock(table);
    const bool has_list = table->cluster_epoch != 0;
    peer_table_unlock(table);
    return has_list;
}

/* The store and a service each ignore the other's note, so both are sent. */
static bool
send_notes(struct reports *reports, uint32_t node)
{
    struct peer_shard *shard = peer_shard_here(reports->node);
    const struct peer_head head = {MESH_NOTE, reports->node->number, 0, DIRECTORY};
    const struct shortage_report own = shortage_published(reports);
    const struct bytes none = {0};
    uint8_t note[STORE_NOTE_BYTES] = {STORE_NOTE_TAG, own.reasons};
    wire_store(note + 2, own.room_bytes, 8);
    return peer_send_apart(shard, node, &head, bytes_borrow(note, sizeof note), none, false) == 0 &&
           peer_send_apart(shard, node, &head, bytes_borrow(&own.reasons, 1), none, false) == 0;
}

static void
take_shortage(struct reports *reports, uint32_t from, struct shortage_report shortage,
              uint64_t repeat_ns)
{
    struct node_report figures = {0};
    shortage_to_report(shortage, &figures);
    (void)reports_keep(reports, REPORT_SHORTAGE, from, &figures,
                       reports_valid_ns(reports, REPORT_SHORTAGE, from, repeat_ns));
}

static bool
is_previous_member(struct replica_link *link, uint32_t node)
{
    return link->node && link->ops->is_previous && link->ops->is_previous(link, node);
}

struct shortage_report
previous_status_shortage(struct replica_link *link, uint32_t node)
{
    if (!is_previous_member(link, node))
        return (struct shortage_report){0};
    return shortage_published(link->node->reports);
}

uint32_t
previous_status_version(struct replica_link *link)
{
    const uint64_t version = link->node ? link->node->reports->versions[REPORT_SHORTAGE] : 0;
    const struct peer_entry *entry = version ? peer_table_first(link->node->table) : NULL;
    while (entry && !is_previous_member(link, entry->node))
        entry = peer_entry_next(entry);
    return entry ? (uint32_t)version : 0;
}

void
previous_status_take(struct replica_link *link, uint32_t from, struct shortage_report told)
{
    if (is_previous_member(link, from))
        take_shortage(link->node->reports, from, told,
                      peer_table_profile(link->node->table, from)->keep_alive_ns);
}

void
previous_report_take_note(struct reports *reports, uint32_t from, struct bytes note)
{
    bool is_stores = note.count >= STORE_NOTE_BYTES && note.data[0] == STORE_NOTE_TAG;
    if ((!is_stores && note.count != 1) || from == reports->node->number)
        return;
    /* A service's note does not have its room, which its status messages tell. */
    struct shortage_report shortage =
        shortage_of_report(reports_current(reports, REPORT_SHORTAGE, from));
    if (is_stores)
        shortage = (struct shortage_report){note.data[1], wire_load(note.data + 2, 8)};
    else
        shortage.reasons = note.data[0];
    take_shortage(reports, from, shortage, NOTE_REPEAT_NS);
}

bool
previous_report_send(struct reports *reports, enum report_section section, uint32_t node)
{
    skein_assert(section != REPORT_SPACE);
    if (section == REPORT_STATUS)
        return send_json(reports, node);
    return !has_map(reports->node->table) || send_notes(reports, node);
}

/* ---- 3. space ---- */

static const enum figure space_flags[] = {FIGURE_IS_ON_DISK, FIGURE_DIVIDES, FIGURE_EVICTS};
static const enum figure space_amounts[] = {FIGURE_HELD_BYTES, FIGURE_LIMIT_BYTES,
                                            FIGURE_SPARE_MEMORY_BYTES, FIGURE_SPARE_DISK_BYTES};

/* UINT64_MAX means that there is no limit, which the casts turn into an absent figure and back. */
static void
put_amount(struct wire_writer *out, const struct reports *reports, enum figure figure)
{
    wire_put_u64(out, (uint64_t)report_number_or(&reports->own->report, figure, -1));
}

void
previous_space_put_first(struct reports *reports, struct wire_writer *out)
{
    put_amount(out, reports, FIGURE_WRITABLE_BYTES);
}

void
previous_space_put_rest(struct reports *reports, struct wire_writer *out)
{
    const struct node_report *own = &reports->own->report;
    uint8_t flags = 0;
    for (size_t i = 0; i < BASE_COUNT_OF(space_flags); i++)
        flags |= (uint8_t)(report_has(own, space_flags[i]) << i);
    wire_put_u8(out, flags);
    wire_put_u16(out, (uint16_t)report_number(own, FIGURE_STORED_PERCENT));
    for (size_t i = 0; i < BASE_COUNT_OF(space_amounts); i++)
        put_amount(out, reports, space_amounts[i]);
}

void
previous_space_take_first(struct reports *reports, struct wire_reader *in)
{
    reports->node->previous_calls->writable_bytes = wire_get_u64(in);
}

bool
previous_space_take_rest(struct reports *reports, uint32_t from, struct wire_reader *in)
{
    const uint64_t first = reports->node->previous_calls->writable_bytes;
    struct node_report figures = {0};
    uint8_t flags = wire_get_u8(in);
    for (size_t i = 0; i < BASE_COUNT_OF(space_flags); i++)
        report_put_flag(&figures, space_flags[i], flags >> i & 1);
    report_put_number(&figures, FIGURE_STORED_PERCENT, wire_get_u16(in));
    for (size_t i = 0; i < BASE_COUNT_OF(space_amounts); i++)
        report_put_number(&figures, space_amounts[i], (int64_t)wire_get_u64(in));
    report_put_number(&figures, FIGURE_WRITABLE_BYTES, (int64_t)first);
    if (!wire_done(in))
        return false;
    (void)reports_keep(reports, REPORT_SPACE, from, &figures,
                       reports_valid_ns(reports, REPORT_SPACE, from, SECOND_NS));
    return true;
}
