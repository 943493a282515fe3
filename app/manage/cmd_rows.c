/* SPDX-License-Identifier: Apache-2.0 */
/* skein rows: the tables of a typed service. */
#include <inttypes.h>
#include <stdio.h>

#include "app/commands.h"
#include "app/manage/call.h"
#include "base/amount.h"
#include "base/text/escape.h"
#include "skein/shard.h"

#define PAGE_COUNT 50u

struct rows_options {
    struct nodes nodes;
    uint64_t timeout_ns, count_max;
    const char *cursor;
    char **words; /* the table, and the first parts of the keys */
    int word_count;
};

static const struct flags_row rows[] = {
    {"limit", "N", "50", "The maximum number of rows to show.", flags_parse_number,
     FLAGS_FIELD(struct rows_options, count_max), 1, UINT32_MAX},
    {"cursor", "CURSOR", NULL, "Continue where an earlier listing has stopped.", flags_parse_text,
     FLAGS_FIELD(struct rows_options, cursor)},
    MANAGE_ROWS(struct rows_options),
};

static const struct flags_command rows_command = {
    .name = "rows",
    .usage = "[OPTION...] [TABLE [PART...]]",
    .summary = "browse the tables of a typed service",
    .details =
        "Without a table, it lists the tables. The PARTs select the rows whose keys begin with\n"
        "them; write -- before a negative one. It needs the role admin. For JSON, use skein\n"
        "api browse-rows. Exit status: 0 done; 1 refused or failed.",
    .rows = rows,
    .row_count = BASE_COUNT_OF(rows),
    .argument_max = 32,
};

static void
print_list(const json_t *words, const char *open, const char *close)
{
    for (size_t i = 0; i < json_array_size(words); i++) {
        const char *word = json_string_value(json_array_get(words, i));
        fputs(i == 0 ? open : ", ", stdout);
        manage_print_text(word ? word : "", 0);
    }
    fputs(json_array_size(words) > 0 ? close : "", stdout);
}

static int
list_tables(void *arg)
{
    const struct rows_options *options = arg;
    struct manage_result result;
    json_t *answer =
        manage_get("list-tables", NULL, &result, skein_deadline_in(options->timeout_ns));
    if (!answer)
        return manage_complain(&result);
    const json_t *tables = json_object_get(answer, "tables");
    for (size_t i = 0; i < json_array_size(tables); i++) {
        const json_t *table = json_array_get(tables, i);
        manage_print_text(admin_text(table, "name"), 0);
        print_list(json_object_get(table, "key"), " [", "]");
        print_list(json_object_get(table, "fields"), " = {", "}");
        putchar('\n');
    }
    json_decref(answer);
    return 0;
}

/* The node turns a string into a number where the key has one. */
static json_t *
key_of(const struct rows_options *options)
{
    struct wire_writer text = {0};
    wire_put_u8(&text, '[');
    for (int i = 1; i < options->word_count; i++) {
        wire_put_raw(&text, ",", i > 1);
        escape_json_to_wire(&text, options->words[i], strlen(options->words[i]), ESCAPE_JSON_C1);
    }
    wire_put_u8(&text, ']');
    json_t *key = admin_json_bytes(text.data, text.count);
    wire_writer_deinit(&text);
    return key;
}

static size_t
print_page(const json_t *page)
{
    const json_t *list = json_object_get(page, "rows");
    for (size_t i = 0; i < json_array_size(list); i++) {
        const json_t *row = json_array_get(list, i);
        manage_print_text(admin_text(row, "key"), 0);
        fputs(" = ", stdout);
        manage_print_text(admin_text(row, "value"), 0);
        puts(admin_is_true(row, "cut") ? " (cut; --limit 1 shows up to 512 KiB)" : "");
    }
    fflush(stdout);
    if (admin_is_true(page, "skips"))
        fputs("skein rows: warning: further rows whose keys begin like the last one are left out\n",
              stderr);
    return json_array_size(list);
}

static int
list_rows(void *arg)
{
    const struct rows_options *options = arg;
    json_t *cursor = options->cursor ? json_string(options->cursor) : NULL;
    uint64_t left = options->count_max;
    do {
        struct manage_result result;
        json_t *args = json_pack(
            "{s:o,s:o,s:I,s:o*}", "table", admin_json_format("%s", options->words[0]), "key",
            key_of(options), "limit", (json_int_t)amount_min(left, PAGE_COUNT), "cursor", cursor);
        json_t *page =
            manage_get("browse-rows", args, &result, skein_deadline_in(options->timeout_ns));
        if (!page)
            return manage_complain(&result);
        left = amount_less(left, print_page(page));
        cursor =
            admin_text(page, "cursor")[0] ? json_incref(json_object_get(page, "cursor")) : NULL;
        json_decref(page);
    } while (cursor && left > 0 && !ferror(stdout));
    if (cursor) {
        char text[4200];
        fprintf(
            stderr, "skein rows: more rows follow; raise --limit, or add --cursor %s\n",
            escape_name(json_string_value(cursor), json_string_length(cursor), text, sizeof text));
    } else if (left == options->count_max) {
        fputs("skein rows: no rows match\n", stderr);
    }
    json_decref(cursor);
    return 0;
}

int
cmd_rows(int argc, char **argv)
{
    struct rows_options options = {0};
    enum flags_outcome outcome = flags_parse(&rows_command, argc - 1, argv + 1, &options,
                                             &options.words, &options.word_count);
    if (outcome != FLAGS_RUN)
        return flags_exit(outcome);
    return nodes_run("rows", &options.nodes, options.word_count > 0 ? list_rows : list_tables,
                     &options);
}
