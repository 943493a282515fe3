/* SPDX-License-Identifier: Apache-2.0 */
/* The writes of a typed service for skein history list: its commands, and after a replay its rows.
 */
#include <errno.h>
#include <stdio.h>

#include "app/backup/history/list.h"
#include "base/mem.h"
#include "disk/explain.h"
#include "replica/api/typed_text.h"
#include "replica/locks/protocol.h"

#define LINE_BYTES 2048
#define TEXT_BYTES_MAX ((size_t)64 << 10) /* of one write */

static bool
is_selected(const void *listing, struct bytes value)
{
    return listing_selects(listing, (struct kv_arg){value.data, value.count});
}

/* Later lines are indented. Once the text is full, it ends in one that says so. */
static void
add_line(struct wire_writer *out, struct typed_text *head, struct bytes value)
{
    if (out->count > TEXT_BYTES_MAX)
        return;
    typed_text_word(head, value.count > 0 ? " " : "");
    typed_text_put(head, value);
    wire_put_raw(out, "\n    ", out->count > 0 ? 5 : 0);
    wire_put_raw(out, head->data, head->count);
    if (out->count > TEXT_BYTES_MAX)
        wire_put_raw(out, "\n    ...", 8);
}

/* Adds the commands of @changes to @out. **Returns** whether any of them has the listing's key. */
static bool
add_commands(struct lister *lister, struct row *row, struct bytes changes, struct wire_writer *out)
{
    const struct history_listing *listing = lister->listing;
    struct wire_reader in = wire_reader_of(changes.data, changes.count);
    bool has_key = !listing->key && !listing->pattern;
    for (struct table_change change; table_change_next(&in, &change);) {
        char line[LINE_BYTES];
        struct typed_text *text = TYPED_TEXT(line);
        struct typed_request request = {0};
        if (change.kind == TABLE_CHANGE_UNDONE) {
            typed_text_word(text, "(refused and undone)");
        } else if (change.kind != TABLE_CHANGE_COMMAND) {
            continue;
        } else if (typed_request_parse(change.value, &request)) {
            lister->typed_count += request.value.count > 0;
            typed_text_request(text, &request);
            has_key |= (request.key.data && is_selected(listing, request.key)) ||
                       typed_json_has(request.value, is_selected, listing);
            if (request.key.data && row->key_count == 0) {
                row->key_count = 1;
                row_set_key(row, (struct kv_arg){request.key.data, request.key.count});
            }
        } else if (listing->program) {
            typed_text_put(text, change.value);
            request.value.count = 0;
        } else {
            lister->untyped_count++;
            continue;
        }
        add_line(out, text, request.value);
    }
    return has_key;
}

/* If no command has the key, only the rows with that key are shown. */
static void
add_write(struct lister *lister, struct row row, struct bytes changes)
{
    const struct history_listing *listing = lister->listing;
    struct wire_reader in = wire_reader_of(changes.data, changes.count);
    struct wire_writer out = {0};
    bool has_key = add_commands(lister, &row, changes, &out);
    bool is_listed = has_key && !listing->only_deletions;
    for (struct table_change change; typed_next_row(&in, &change);) {
        char line[LINE_BYTES];
        struct typed_text *text = TYPED_TEXT(line);
        typed_text_key(text, change.key);
        if (!has_key && !typed_json_has(bytes_borrow(line, text->count), is_selected, listing) &&
            !typed_json_has(change.value, is_selected, listing))
            continue;
        is_listed |= !listing->only_deletions || change.kind == TABLE_CHANGE_REMOVAL;
        text = TYPED_TEXT(line);
        typed_text_row(text, &change);
        add_line(&out, text, change.value);
    }
    if (is_listed && out.count > 0) {
        row.text = mem_alloc(out.count + 1);
        *(char *)mempcpy(row.text, out.data, out.count) = '\0';
    }
    if (is_listed)
        lister_add(lister, &row);
    wire_writer_deinit(&out);
}

void
lister_add_command(struct lister *lister, struct row row, struct bytes command)
{
    struct wire_writer changes = {0};
    table_change_put(&changes, (struct table_change){TABLE_CHANGE_COMMAND, .value = command});
    add_write(lister, row, txn_view(&changes));
    wire_writer_deinit(&changes);
}

int
lister_read_journal(void *arg, const char *path, char out_why[512])
{
    struct lister *lister = arg;
    FILE *file = fopen(path, "rbe");
    if (!file)
        return disk_explain(-errno, "cannot read", path, out_why);
    struct wire_writer step = {0};
    uint8_t length[4];
    bool is_whole = true;
    for (uint64_t number = 0; is_whole && fread(length, sizeof length, 1, file) == 1; number++) {
        size_t bytes = wire_load(length, sizeof length);
        step.count = 0;
        is_whole = fread(wire_put_space(&step, bytes), bytes, 1, file) == 1;
        struct wire_reader in = wire_reader_of(step.data, step.count);
        struct row row = {wire_get_u64(&in), .identity = number};
        row.id.partition = wire_get_u32(&in);
        row.id.index = wire_get_u64(&in);
        row.id.ordinal = wire_get_u32(&in);
        row.within = wire_get_u8(&in) ? "transaction" : NULL;
        if (is_whole && row.time_ms <= lister->listing->until_ms)
            add_write(lister, row, bytes_borrow(in.at, wire_left(&in)));
    }
    is_whole &= !ferror(file);
    fclose(file);
    wire_writer_deinit(&step);
    return is_whole ? 0 : disk_explain(-EIO, "cannot read", path, out_why);
}
