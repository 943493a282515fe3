/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The values of a report, and their wire format:
 *
 *   figures:  varint count | count x figure
 *   figure:   varint (2 x number) | varint value, or varint (2 x number + 1) | varint bytes | text
 *
 * A varint has seven bits in each byte, the lowest first. The tag tells a figure's length, so a
 * node can skip the figures of a later release.
 */
#include "peer/figures.h"

#include "base/text/utf8.h"

const struct figure_row figure_rows[FIGURE_COUNT] = {
#define ROW(figure, name, number, section, type, pace, display, ...) \
    {name,                                                           \
     number,                                                         \
     REPORT_##section,                                               \
     FIGURE_TYPE_##type,                                             \
     FIGURE_PACE_##pace,                                             \
     FIGURE_DISPLAY_##display},
#include "peer/figure_rows.h"
#undef ROW
};

struct figure_text {
    const struct figure_parser *parser; /* NULL until the text has been parsed */
    void *parsed;
    size_t bytes;
    char text[];
};

static bool
is_text(enum figure figure)
{
    return figure_rows[figure].type == FIGURE_TYPE_TEXT ||
           figure_rows[figure].type == FIGURE_TYPE_JSON;
}

static void
clear(struct figure_value *value)
{
    if (value->text && value->text->parsed)
        value->text->parser->free(value->text->parsed);
    mem_free(value->text);
    *value = (struct figure_value){0};
}

void
report_deinit(struct node_report *report)
{
    for (size_t i = 0; i < FIGURE_COUNT; i++)
        clear(&report->values[i]);
}

/* ---- reading ---- */

bool
report_has(const struct node_report *report, enum figure figure)
{
    return report && report->values[figure].is_present;
}

int64_t
report_number_or(const struct node_report *report, enum figure figure, int64_t fallback)
{
    skein_assert(figure_rows[figure].type == FIGURE_TYPE_NUMBER);
    return report_has(report, figure) ? report->values[figure].number : fallback;
}

int64_t
report_number(const struct node_report *report, enum figure figure)
{
    return report_number_or(report, figure, 0);
}

const char *
report_text(const struct node_report *report, enum figure figure)
{
    skein_assert(is_text(figure));
    return report_has(report, figure) ? report->values[figure].text->text : "";
}

void *
report_parsed(const struct node_report *report, enum figure figure,
              const struct figure_parser *parser)
{
    skein_assert(figure_rows[figure].type == FIGURE_TYPE_JSON);
    if (!report_has(report, figure))
        return NULL;
    struct figure_text *text = report->values[figure].text;
    if (!text->parser) {
        text->parser = parser;
        text->parsed = parser->parse(text->text, text->bytes);
    }
    skein_assert(text->parser == parser);
    return text->parsed;
}

/* ---- writing ---- */

void
report_put_number(struct node_report *report, enum figure figure, int64_t value)
{
    skein_assert(figure_rows[figure].type == FIGURE_TYPE_NUMBER);
    report->values[figure] = (struct figure_value){value >= 0, value >= 0 ? value : 0};
}

void
report_put_flag(struct node_report *report, enum figure figure, bool value)
{
    skein_assert(figure_rows[figure].type == FIGURE_TYPE_FLAG);
    report->values[figure] = (struct figure_value){value};
}

void
report_put_bytes(struct node_report *report, enum figure figure, struct bytes text)
{
    skein_assert(is_text(figure));
    clear(&report->values[figure]);
    if (text.count == 0 || text.count > FIGURE_TEXT_BYTES_MAX)
        return;
    struct figure_text *copy = mem_zalloc(sizeof *copy + text.count + 1);
    bool is_valid = utf8_valid(text.data, text.count);
    copy->bytes = text.count;
    memcpy(copy->text, text.data, text.count);
    for (size_t i = 0; i < text.count; i++)
        if (text.data[i] == 0 || (text.data[i] > 127 && !is_valid))
            copy->text[i] = '?';
    report->values[figure] = (struct figure_value){.is_present = true, .text = copy};
}

void
report_put_text(struct node_report *report, enum figure figure, const char *text)
{
    report_put_bytes(report, figure, bytes_borrow(text, text ? strlen(text) : 0));
}

static bool
are_equal(const struct figure_value *a, const struct figure_value *b)
{
    if (a->is_present != b->is_present || a->number != b->number)
        return false;
    return !a->text || strcmp(a->text->text, b->text->text) == 0;
}

/* An equal figure stays where it is, so that an unchanged text is not parsed again. */
bool
report_replace(struct node_report *to, struct node_report *from, enum report_section section)
{
    bool has_changed = false;
    for (size_t i = 0; i < FIGURE_COUNT; i++) {
        if (figure_rows[i].section != section)
            continue;
        if (are_equal(&to->values[i], &from->values[i])) {
            clear(&from->values[i]);
            continue;
        }
        has_changed |= figure_rows[i].pace == FIGURE_PACE_STEADY;
        clear(&to->values[i]);
        to->values[i] = from->values[i];
        from->values[i] = (struct figure_value){0};
    }
    return has_changed;
}

/* ---- the wire format ---- */

static void
put_varint(struct wire_writer *out, uint64_t value)
{
    for (; value >= 0x80; value >>= 7)
        wire_put_u8(out, (uint8_t)(value | 0x80));
    wire_put_u8(out, (uint8_t)value);
}

/* Nine bytes hold 63 bits, so the result is never negative. */
static int64_t
get_varint(struct wire_reader *in)
{
    uint64_t value = 0;
    for (unsigned shift = 0; shift < 63; shift += 7) {
        uint8_t byte = wire_get_u8(in);
        value |= (uint64_t)(byte & 0x7f) << shift;
        if (byte < 0x80)
            return (int64_t)value;
    }
    in->failed = true;
    return 0;
}

void
report_encode(struct wire_writer *out, const struct node_report *report,
              enum report_section section)
{
    uint64_t count = 0;
    for (size_t i = 0; i < FIGURE_COUNT; i++)
        count += figure_rows[i].section == section && report->values[i].is_present;
    put_varint(out, count);
    for (size_t i = 0; i < FIGURE_COUNT; i++) {
        const struct figure_value *value = &report->values[i];
        if (figure_rows[i].section != section || !value->is_present)
            continue;
        put_varint(out, 2 * (uint64_t)figure_rows[i].number + (value->text != NULL));
        put_varint(out, value->text ? value->text->bytes : (uint64_t)value->number);
        if (value->text)
            wire_put_raw(out, value->text->text, value->text->bytes);
    }
}

/* Returns FIGURE_COUNT for an unknown number. The compiler rejects a number that two rows share. */
static enum figure
figure_numbered(int64_t wanted)
{
    switch (wanted) {
#define ROW(figure, name, number, ...) \
    case number:                       \
        return FIGURE_##figure;
#include "peer/figure_rows.h"
#undef ROW
    default:
        return FIGURE_COUNT;
    }
}

bool
report_decode(struct wire_reader *in, struct node_report *report)
{
    for (int64_t count = get_varint(in); count > 0 && !in->failed; count--) {
        int64_t tag = get_varint(in);
        int64_t value = get_varint(in);
        bool has_text = tag % 2 == 1;
        const uint8_t *text = has_text ? wire_get_raw(in, (size_t)value) : NULL;
        enum figure figure = figure_numbered(tag / 2);
        if (in->failed || figure == FIGURE_COUNT || is_text(figure) != has_text)
            continue;
        if (has_text)
            report_put_bytes(report, figure, bytes_borrow(text, (size_t)value));
        else if (figure_rows[figure].type == FIGURE_TYPE_FLAG)
            report_put_flag(report, figure, true);
        else
            report_put_number(report, figure, value);
    }
    return !in->failed;
}
