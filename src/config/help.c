/* SPDX-License-Identifier: Apache-2.0 */
/* The option table as text for --help, and as roff for a manual page. */
#include "config/help.h"

#include <inttypes.h>

#include "base/mem.h"
#include "config/internal.h"
#include "config/program.h"

#define HELP_COLUMNS 70
#define SUMMARY_COLUMNS 52
#define ROFF_COLUMNS 90

/* Returns the length of the first line of @text when it is wrapped at a space. */
static size_t
line_bytes(const char *text, size_t columns)
{
    size_t count = strnlen(text, columns + 1);
    if (count <= columns)
        return count;
    for (count = columns; count > 0 && text[count] != ' '; count--)
        ;
    return count ? count : strcspn(text, " ");
}

static void
print_wrapped(const char *text, FILE *to)
{
    while (*text) {
        size_t count = line_bytes(text, HELP_COLUMNS);
        fprintf(to, "      %.*s\n", (int)count, text);
        text += count + strspn(text + count, " ");
    }
}

static void
print_option(const struct skein_config_schema *schema, const struct skein_option *option, FILE *to)
{
    char variable[CONFIG_NAME_BYTES] = "", facts[512];
    if (schema->env_prefix)
        config_env_name(schema->env_prefix, option, variable);
    snprintf(facts, sizeof(facts), "%s%s%s%s%s", variable, option->required ? ", required" : "",
             option->fallback ? ", default " : "", option->fallback ? option->fallback : "",
             option->live ? ", reloadable" : "");
    fprintf(to, "  --%s%s%s", option->name, option->value ? " " : "",
            option->value ? option->value : "");
    if (facts[0])
        fprintf(to, "   [%s]", facts + strspn(facts, ", "));
    fputc('\n', to);
    print_wrapped(option->help, to);
}

void
skein_config_print_help(const struct skein_config_schema *schema, FILE *to)
{
    for (size_t i = 0; i < schema->option_count; i++)
        if (!option_is_shadowed(schema, i))
            print_option(schema, &schema->options[i], to);
}

enum help_request
help_requested(int argc, char **argv)
{
    for (int i = 0; i < argc && strcmp(argv[i], "--") != 0; i++) {
        if (strcmp(argv[i], "--help") == 0)
            return HELP_FULL;
        if (strcmp(argv[i], "-h") == 0)
            return HELP_BRIEF;
    }
    return HELP_NONE;
}

struct listing {
    const struct skein_config_schema *schema;
    FILE *to;
    bool *is_printed;  /* for each row */
    const char *title; /* held back until the first row, so that no heading is empty */
};

static bool
name_matches(const char *name, const char *pattern, size_t bytes)
{
    if (pattern[bytes - 1] == '*')
        return strncmp(name, pattern, bytes - 1) == 0;
    return strlen(name) == bytes && memcmp(name, pattern, bytes) == 0;
}

static void
print_title(struct listing *listing)
{
    if (listing->title)
        fprintf(listing->to, "\n%s:\n", listing->title);
    listing->title = NULL;
}

static void
print_summary(const struct skein_option *option, const char *summary, FILE *to)
{
    char flag[128];
    snprintf(flag, sizeof(flag), "--%s %s", option->name, option->value ? option->value : "");
    fprintf(to, "  %-24s  %s\n", flag, summary);
}

/* Prints the rows that @names selects: in full, or as one line if there is a @summary. */
static void
print_named(struct listing *listing, const char *names, const char *summary)
{
    const struct skein_config_schema *schema = listing->schema;
    while (*names) {
        size_t bytes = strcspn(names, " ");
        for (size_t i = 0; i < schema->option_count; i++) {
            const struct skein_option *option = &schema->options[i];
            if (listing->is_printed[i] || !name_matches(option->name, names, bytes))
                continue;
            listing->is_printed[i] = true;
            print_title(listing);
            if (summary)
                print_summary(option, summary, listing->to);
            else
                print_option(schema, option, listing->to);
        }
        names += bytes + strspn(names + bytes, " ");
    }
}

static void
print_sections(struct listing *listing, const struct help_section *sections)
{
    for (const struct help_section *section = sections; section && section->title; section++) {
        listing->title = section->title;
        print_named(listing, section->names, NULL);
    }
}

/* A row has no summary of its own, so the brief help shows the beginning of its text. */
static void
print_own(struct listing *listing, size_t own_count, enum help_request request)
{
    const struct skein_config_schema *schema = listing->schema;
    listing->title = "Options of this program";
    for (size_t i = schema->option_count - own_count; i < schema->option_count; i++) {
        const char *help = schema->options[i].help, *stop = strstr(help, ". ");
        size_t count = stop ? (size_t)(stop - help) + 1 : strlen(help);
        bool is_cut = count > SUMMARY_COLUMNS;
        char summary[SUMMARY_COLUMNS + 1];
        snprintf(summary, sizeof(summary), "%.*s%s",
                 (int)(is_cut ? line_bytes(help, SUMMARY_COLUMNS - 3) : count), help,
                 is_cut ? "..." : "");
        print_named(listing, schema->options[i].name, request == HELP_BRIEF ? summary : NULL);
    }
}

void
help_print_options(const struct skein_config_schema *schema, const struct help_layout *layout,
                   enum help_request request, FILE *to)
{
    struct listing listing = {schema, to, mem_alloc((schema->option_count + 1) * sizeof(bool))};
    for (size_t i = 0; i < schema->option_count; i++)
        listing.is_printed[i] = option_is_shadowed(schema, i);
    print_own(&listing, layout->own_count, request);
    listing.title = "Common options";
    for (const struct help_common *common = layout->common; common && common->name; common++)
        print_named(&listing, common->name, request == HELP_BRIEF ? common->summary : NULL);

    if (request == HELP_BRIEF) {
        print_title(&listing);
        print_summary(&(struct skein_option){.name = "help"}, "the full help, with every option",
                      to);
    } else {
        print_sections(&listing, layout->sections);
        print_sections(&listing, layout->more_sections);
        listing.title = layout->common ? "Other options" : "Options";
        print_named(&listing, "*", NULL);
        /* The title is still pending if every option has its own heading. */
        if (listing.title && layout->common)
            listing.title = "Help";
        print_title(&listing);
        fputs("  --help, -h\n      This text, or with -h a summary.\n", to);
    }
    mem_free(listing.is_printed);
}

/* Flags are set in bold. */
static void
print_roff_words(const char *text, size_t count, FILE *to)
{
    bool is_bold = false;
    if (*text == '.' || *text == '\'')
        fputs("\\&", to);
    for (size_t i = 0; i <= count; i++) {
        bool in_flag =
            i < count && (is_bold ? strchr("abcdefghijklmnopqrstuvwxyz0123456789-", text[i]) != NULL
                                  : strncmp(text + i, "--", 2) == 0);
        if (in_flag != is_bold)
            fputs(in_flag ? "\\fB" : "\\fR", to);
        is_bold = in_flag;
        if (i < count && (text[i] == '\\' || text[i] == '-'))
            fputs(text[i] == '-' ? "\\-" : "\\e", to);
        else if (i < count)
            fputc(text[i], to);
    }
}

static void
print_roff(const char *text, FILE *to)
{
    while (text && *text) {
        size_t count = line_bytes(text, ROFF_COLUMNS);
        print_roff_words(text, count, to);
        fputc('\n', to);
        text += count + strspn(text + count, " ");
    }
}

static const char *
bound_text(const struct skein_option *option, uint64_t bound, char out[24])
{
    int unit = 0;
    while (option->parse == skein_option_bytes && bound && bound % 1024 == 0 && unit < 4) {
        bound /= 1024;
        unit++;
    }
    snprintf(out, 24, "%" PRIu64 "%.*s", bound, unit > 0, &" KMGT"[unit]);
    return out;
}

void
skein_config_print_manual(const struct skein_config_schema *schema, FILE *to)
{
    for (size_t i = 0; i < schema->option_count; i++) {
        const struct skein_option *option = &schema->options[i];
        if (option_is_shadowed(schema, i))
            continue;
        char text[512], low[24], high[24];
        fputs(".TP\n", to);
        snprintf(text, sizeof(text), "--%s", option->name);
        print_roff_words(text, strlen(text), to);
        if (option->value) {
            fputs(" \\fI", to);
            print_roff_words(option->value, strlen(option->value), to);
            fputs("\\fR", to);
        }
        fputc('\n', to);
        print_roff(option->help, to);
        print_roff(option->notes, to);
        if (option->parse == skein_option_number || option->parse == skein_option_bytes)
            fprintf(to, "Range: %s to %s.\n", bound_text(option, option->min, low),
                    bound_text(option, option->max, high));
        if (option->parse == skein_option_fraction)
            fprintf(to, "Range: %" PRIu64 " to %" PRIu64 ".\n", option->min,
                    option->max ? option->max : 1);
        if (option->fallback) {
            snprintf(text, sizeof(text), "Default: %s.", option->fallback);
            print_roff(text, to);
        }
        fprintf(to, "%s%s", option->required ? "Required.\n" : "",
                option->live ? "Reloadable.\n" : "");
    }
}
