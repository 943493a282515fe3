/* SPDX-License-Identifier: Apache-2.0 */
/*
 * From the tree of a file to options. The keys on the path to a value, joined by "-", are the
 * option's name, so `cert` in the table `tls` is `tls-cert`.
 */
#include <stdlib.h>

#include "config/internal.h"

struct walk {
    struct skein_config *config;
    struct text_pool *pool;
    struct choice *choices;
    char path[CONFIG_NAME_BYTES]; /* as the file spells it, joined by "." */
};

static bool
takes_plain_text(const struct skein_option *option)
{
    return option->parse == skein_option_text || option->parse == skein_option_preset;
}

static bool
keeps_spelling(const struct skein_option *option)
{
    return takes_plain_text(option) || option->secret || option->parse == skein_option_list ||
           option->parse == skein_option_choice;
}

/* Whether some option's name continues the current path. */
static bool
is_section(const struct walk *walk, const struct value *table)
{
    char prefix[2 * CONFIG_NAME_BYTES];
    snprintf(prefix, sizeof(prefix), "%s-%.100s", walk->path,
             table->first ? table->first->key.data : "");
    config_fold_name(prefix);
    for (size_t i = 0; i < walk->config->schema.option_count; i++)
        if (strncmp(walk->config->schema.options[i].name, prefix, strlen(prefix)) == 0)
            return true;
    return false;
}

/* Returns what is wrong with @value, or NULL. */
static const char *
put_scalar(const struct skein_option *option, const struct value *value, struct wire_writer *out)
{
    struct document_text text = value->text;
    if (value->type >= VALUE_ARRAY || value->type == VALUE_NULL)
        return "each element must be a string or a number";
    if (strlen(text.data) != text.count)
        return "the value contains a NUL character; remove it";
    /* A name such as 007 or 1e3 must not be changed by looking like a number. */
    if (value->spelling && keeps_spelling(option))
        text = (struct document_text){value->spelling, strlen(value->spelling)};
    else if (value->type == VALUE_FLOAT && strcmp(text.data + text.count - 2, ".0") == 0)
        text.count -= 2;
    while (text.count > 0 && text.data[text.count - 1] == '\n') /* of a multi-line string */
        text.count--;
    if (option->repeats && memchr(text.data, '\n', text.count))
        return "the value contains a line break; use a list";
    wire_put_raw(out, text.data, text.count);
    return NULL;
}

/* A list becomes "a,b", and a table "key=a,key=b", as they would be typed after a flag. */
static const char *
put_value(const struct skein_option *option, const struct value *value, struct wire_writer *out)
{
    const char *why = NULL;
    if (value->type < VALUE_ARRAY)
        return put_scalar(option, value, out);
    if (!option->value || (takes_plain_text(option) && !option->repeats))
        return "expected one value, not a list or a table";
    for (const struct value *item = value->first; item && !why; item = item->next) {
        if (value->type == VALUE_TABLE) {
            wire_put_raw(out, item->key.data, strlen(item->key.data));
            wire_put_u8(out, '=');
        }
        why = put_scalar(option, item, out);
        if (!why && option->parse == skein_option_list && strchr(item->text.data, ','))
            why = "an item contains a comma, which separates items; remove it";
        if (item->next)
            wire_put_u8(out, option->repeats ? '\n' : ',');
    }
    return why;
}

static void
take_option(struct walk *walk, size_t index, const struct value *value)
{
    struct skein_config *config = walk->config;
    const struct skein_option *option = &config->schema.options[index];
    struct choice *choice = &walk->choices[index];
    struct wire_writer text = {0};
    bool is_empty = value->type >= VALUE_ARRAY && !value->first;
    const char *why = NULL;
    if (choice->text) {
        config_report(config, value->line, "%s: already set on line %u; remove one", walk->path,
                      choice->line);
        return;
    }
    /* In YAML, `password: #x` and `password: null` are empty, and must not disable the password. */
    if (value->type == VALUE_NULL && option->secret)
        why = "has no value; put it in quotes, or remove the key";
    else if (option->protects && (value->type == VALUE_NULL || is_empty))
        why = "has no value; give it one, or remove the key";
    else if (value->type == VALUE_NULL || (is_empty && option->parse != skein_option_list))
        return;
    else if (option->parse == skein_option_file)
        why = "a configuration file cannot name another one; remove the key";
    else
        why = put_value(option, value, &text);
    if (why) {
        config_report(config, value->line, "%s: %s", walk->path, why);
        config->slots[index].is_invalid = true;
    } else {
        *choice = (struct choice){text_pool_copy(walk->pool, (const char *)text.data, text.count),
                                  SKEIN_CONFIG_FILE, value->line};
    }
    wire_writer_deinit(&text);
}

static void
report_unknown(struct walk *walk, const struct value *value)
{
    struct skein_config *config = walk->config;
    size_t outside = value->depth > 1 ? config_find(config, value->key.data) : SIZE_MAX;
    const char *nearest = outside != SIZE_MAX ? config->schema.options[outside].name
                                              : config_nearest(config, walk->path);
    if (!nearest)
        config_report(config, value->line, "%s: unknown key; remove it", walk->path);
    else
        config_report(config, value->line, "%s: unknown key; did you mean %s%s?", walk->path,
                      nearest, value->depth > 1 ? ", at the top level" : "");
    if (nearest)
        config->slots[config_find(config, nearest)].is_invalid = true;
}

static void
walk_table(struct walk *walk, const struct value *table)
{
    size_t length = strlen(walk->path);
    for (const struct value *value = table->first;
         value && walk->config->problem_count <= CONFIG_PROBLEMS_MAX; value = value->next) {
        snprintf(walk->path + length, sizeof(walk->path) - length, "%s%s", length ? "." : "",
                 value->key.data);
        bool has_nul = strlen(value->key.data) != value->key.count;
        size_t index = has_nul ? SIZE_MAX : config_find(walk->config, walk->path);
        /* As in Compose files, x- keys are for the author, and can hold YAML anchors. */
        if (length == 0 && index == SIZE_MAX && strncmp(walk->path, "x-", 2) == 0)
            continue;
        if (value->type == VALUE_TABLE && (index == SIZE_MAX || is_section(walk, value)))
            walk_table(walk, value);
        else if (index != SIZE_MAX)
            take_option(walk, index, value);
        else if (value->type != VALUE_NULL || !is_section(walk, value))
            report_unknown(walk, value);
    }
    walk->path[length] = '\0';
}

bool
config_read_file(struct skein_config *config, struct text_pool *pool, struct choice *out_choices)
{
    struct document document = {0};
    struct walk walk = {config, pool, out_choices, ""};
    bool is_reload = pool != &config->loaded;
    int rc = document_load(&document, config->path, DOCUMENT_UNKNOWN);
    /* Clear the problems after the read, because other fibers may have left some meanwhile. */
    if (is_reload)
        config_clear_problems(config);
    else
        config->is_piped = document.is_piped;
    if (rc == 0) {
        /* A drained pipe, or a file that is just being rewritten, would reset every live option. */
        bool is_emptied = is_reload && config->had_text && !document.has_text;
        config->had_text |= document.has_text;
        if (is_emptied && !config->is_piped)
            document_fail(&document, 0,
                          "the file has become empty; to return all options to their defaults, "
                          "leave a comment in it");
        else if (is_emptied)
            document_fail(&document, 0,
                          "this pipe was read at the start and is empty now; use a regular file, "
                          "or restart");
        else if (document.root->type == VALUE_TABLE)
            walk_table(&walk, document.root);
        else if (document.root->type != VALUE_NULL)
            document_fail(&document, document.root->line,
                          "expected keys with values: key = value in TOML, key: value in YAML, or "
                          "an object in JSON");
    }
    bool usable = !document.error[0];
    if (!usable && document.error_line)
        config_report(config, document.error_line, "%s", document.error);
    else if (!usable)
        config_report(config, 0, "%.300s: %s", config->path, document.error);
    document_deinit(&document);
    return usable;
}
