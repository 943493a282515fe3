/* SPDX-License-Identifier: Apache-2.0 */
/* The option table as text for --help, and as roff for a manual page. */
#include <inttypes.h>

#include "config/internal.h"
#include "config/rows.h"

#define HELP_COLUMNS 70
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

void
skein_config_print_help(const struct skein_config_schema *schema, FILE *to)
{
    for (size_t i = 0; i < schema->option_count; i++) {
        const struct skein_option *option = &schema->options[i];
        if (option_is_shadowed(schema, i))
            continue;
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
        if (option->fallback) {
            snprintf(text, sizeof(text), "Default: %s.", option->fallback);
            print_roff(text, to);
        }
        fprintf(to, "%s%s", option->required ? "Required.\n" : "",
                option->live ? "Reloadable.\n" : "");
    }
}
