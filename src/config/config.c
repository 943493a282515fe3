/* SPDX-License-Identifier: Apache-2.0 */
/* Choosing each option's value among its sources, and parsing the choices into settings. */
#include <ctype.h>
#include <stdlib.h>
#include <strings.h>

#include "base/callback.h"
#include "base/options.h"
#include "base/usage.h"
#include "base/text/utf8.h"
#include "config/internal.h"
#include "config/program.h"

/*
 * Replaces the option table with a copy that lacks the shadowed rows, which are rows that yield to
 * another row of the same name. If there are none, the caller's table is used as it is.
 */
static void
drop_shadowed_rows(struct skein_config *config, const struct skein_config_schema *schema)
{
    size_t count = 0;
    for (size_t i = 0; i < schema->option_count; i++)
        count += !option_is_shadowed(schema, i);
    if (count == schema->option_count)
        return;
    config->schema.options = config->rows = mem_alloc(count * sizeof *config->rows);
    config->schema.option_count = 0;
    for (size_t i = 0; i < schema->option_count; i++)
        if (!option_is_shadowed(schema, i))
            config->rows[config->schema.option_count++] = schema->options[i];
}

struct skein_config *
skein_config_open(const struct skein_config_schema *schema)
{
    OPTIONS_REQUIRE(config_schema, schema);
    struct skein_config *config = mem_zalloc(sizeof(*config));
    OBJECT_OPEN(config);
    config->schema = *schema;
    skein_mutex_init(&config->reloading);
    drop_shadowed_rows(config, schema);
    config->slots = mem_zalloc(schema->option_count * sizeof(struct slot));
    return config;
}

void
skein_config_close(struct skein_config *config)
{
    OBJECT_CHECK_OR_NULL(config);
    if (!config)
        return;
    config_clear_problems(config);
    for (size_t i = 0; i < config->schema.option_count; i++) {
        mem_free(config->slots[i].override);
        mem_free(config->slots[i].cluster);
    }
    text_pool_deinit(&config->loaded);
    text_pool_deinit(&config->reloaded);
    text_pool_deinit(&config->applied);
    mem_free(config->flags);
    mem_free(config->rows);
    mem_free(config->slots);
    OBJECT_CLOSE(config);
    mem_free(config);
}

void
config_add_check(struct skein_config *config,
                 void (*check)(void *arg, struct skein_config *config, void *settings), void *arg)
{
    config->more_checks = check;
    config->more_checks_arg = arg;
}

void
config_fold_name(char *name)
{
    for (; *name; name++)
        *name = (char)(*name == '_' || *name == '.' ? '-' : tolower((unsigned char)*name));
}

size_t
config_find(const struct skein_config *config, const char *name)
{
    char wanted[CONFIG_NAME_BYTES], own[CONFIG_NAME_BYTES];
    snprintf(wanted, sizeof(wanted), "%s", name);
    config_fold_name(wanted);
    /*
     * Try an exact match first, because it is cheaper than folding every name. Most callers spell
     * the name as the table does, and some look it up every second.
     */
    for (size_t i = 0; i < config->schema.option_count; i++)
        if (strcmp(config->schema.options[i].name, name) == 0)
            return i;
    for (size_t i = 0; i < config->schema.option_count; i++) {
        snprintf(own, sizeof(own), "%s", config->schema.options[i].name);
        config_fold_name(own);
        if (strcmp(own, wanted) == 0)
            return i;
    }
    return SIZE_MAX;
}

size_t
config_find_builtin(const struct skein_config *config, const char *name)
{
    const size_t prefix_bytes = strlen(CONFIG_BUILTIN_PREFIX);
    for (size_t i = 0; i < config->schema.option_count; i++) {
        const char *own = config->schema.options[i].name;
        if (strncmp(own, CONFIG_BUILTIN_PREFIX, prefix_bytes) == 0 &&
            strcmp(own + prefix_bytes, name) == 0)
            return i;
    }
    return config_find(config, name);
}

const char *
config_env_name(const char *prefix, const struct skein_option *option, char out[CONFIG_NAME_BYTES])
{
    snprintf(out, CONFIG_NAME_BYTES, "%s%s", prefix, option->env ? option->env : option->name);
    for (char *c = out + strnlen(prefix, CONFIG_NAME_BYTES - 1); *c; c++)
        *c = (char)(*c == '-' || *c == '.' ? '_' : toupper((unsigned char)*c));
    return out;
}

/* Returns a copy of @text without a byte order mark, without white space at its ends or around
 * commas, and without a trailing comma. */
static char *
tidy(struct text_pool *pool, const char *text)
{
    char *copy = text_pool_alloc(pool, strlen(text) + 1);
    size_t length = 0;
    for (text += utf8_mark_bytes(text, strlen(text)); *text;) {
        size_t blanks = strspn(text, " \t\r\n"), count = blanks ? blanks : 1;
        bool at_edge =
            length == 0 || copy[length - 1] == ',' || text[blanks] == ',' || !text[blanks];
        if (!blanks || !at_edge) {
            memcpy(copy + length, text, count);
            length += count;
        }
        text += count;
    }
    copy[length - (length > 1 && copy[length - 1] == ',')] = '\0';
    return copy;
}

/*
 * The list parser stores its items inside the field, since it has no other memory. Move them to the
 * pool, where the other texts are, so that a copy of the settings does not point into the original.
 */
static void
move_items(struct skein_text_list *list, struct text_pool *pool)
{
    for (size_t i = 0; i < list->count; i++)
        if ((uintptr_t)list->items[i] - (uintptr_t)list->storage < sizeof(list->storage))
            list->items[i] = text_pool_copy(pool, list->items[i], strlen(list->items[i]));
}

/*
 * Tries to parse @text unchanged. If the parser refuses it, tries again without surplus white
 * space, and finally in lower case.
 */
bool
config_parse_text(const struct skein_option *option, const char *text, void *field,
                  struct text_pool *pool, char out_why[SKEIN_WHY_BYTES_MAX])
{
    char ignored[256];
    if (CALLBACK(option->parse(option, text, field, out_why)) == 0) {
        if (option->parse == skein_option_list)
            move_items(field, pool);
        return true;
    }
    char *copy = tidy(pool, text);
    if (CALLBACK(option->parse(option, copy, field, out_why)) == 0)
        return true;
    for (char *c = copy; *c; c++)
        *c = (char)tolower((unsigned char)*c);
    return CALLBACK(option->parse(option, copy, field, ignored)) == 0;
}

static bool
parse(struct skein_config *config, size_t index, struct choice choice, struct text_pool *pool,
      void *settings)
{
    const struct skein_option *option = &config->schema.options[index];
    char why[SKEIN_WHY_BYTES_MAX] = "";
    if (config_parse_text(option, choice.text, (char *)settings + option->field_offset, pool, why))
        return true;
    config_report_value(config, index, choice, why);
    return false;
}

static void
parse_choice(struct skein_config *config, size_t index, struct choice choice,
             struct text_pool *pool, void *settings)
{
    const struct skein_option *option = &config->schema.options[index];
    bool is_list = option->repeats && choice.source == SKEIN_CONFIG_FILE;
    /*
     * Split a copy of the text, because strsep modifies it. A default value is passed to the parser
     * as the original pointer, because a parser may recognize the default by its address.
     */
    char *rest = text_pool_copy(pool, choice.text, strlen(choice.text));
    while (rest) {
        const char *text = strsep(&rest, is_list ? "\n" : "");
        if (choice.source != SKEIN_CONFIG_DEFAULT)
            choice.text = text;
        (void)parse(config, index, choice, pool, settings);
    }
}

void *
config_scratch(const struct skein_config *config, struct text_pool *pool)
{
    /* Align the settings to 64 bytes by hand, since pool memory is aligned to 8 bytes only. */
    char *settings = text_pool_alloc(pool, config->schema.settings_bytes + 64);
    settings += -(uintptr_t)settings % 64;
    memset(settings, 0, config->schema.settings_bytes);
    if (config->schema.init)
        CALLBACK(config->schema.init(settings));
    return settings;
}

void
config_fill(struct skein_config *config, const struct choice *choices, struct text_pool *pool,
            void *settings)
{
    /* Parse the flags first and in command-line order, which matters to options that repeat. */
    for (size_t i = 0; i < config->flag_count; i++) {
        struct flag flag = config->flags[i];
        if (choices[flag.option].source == SKEIN_CONFIG_FLAG)
            (void)parse(config, flag.option, (struct choice){flag.text, SKEIN_CONFIG_FLAG}, pool,
                        settings);
    }
    for (size_t i = 0; i < config->schema.option_count; i++) {
        const struct skein_option *option = &config->schema.options[i];
        if (choices[i].text && choices[i].source != SKEIN_CONFIG_FLAG)
            parse_choice(config, i, choices[i], pool, settings);
        else if (!choices[i].text && option->required && !config->slots[i].is_invalid &&
                 !config->has_bad_flags)
            config_report(config, 0, "--%s%s%s is required", option->name, option->value ? " " : "",
                          option->value ? option->value : "");
    }
    config->checked = choices;
    if (config->schema.check && !config->has_bad_flags)
        CALLBACK(config->schema.check(config, settings));
    if (config->more_checks && !config->has_bad_flags)
        config->more_checks(config->more_checks_arg, config, settings);
    config->checked = NULL;
}

/* Returns the option's value from the command line, or else from the environment. */
static struct choice
choose_explicit(const struct skein_config *config, size_t index)
{
    char name[CONFIG_NAME_BYTES];
    const char *prefix = config->schema.env_prefix;
    for (size_t i = config->flag_count; i-- > 0;)
        if (config->flags[i].option == index)
            return (struct choice){config->flags[i].text, SKEIN_CONFIG_FLAG};
    const char *text =
        prefix ? getenv(config_env_name(prefix, &config->schema.options[index], name)) : NULL;
    /* An empty variable counts as unset, because templates and Compose files leave variables empty.
     */
    return text && *text ? (struct choice){text, SKEIN_CONFIG_ENVIRONMENT} : (struct choice){0};
}

static void
choose_preset(struct skein_config *config, size_t index, struct choice *choices)
{
    const struct skein_config_schema *schema = &config->schema;
    const char *name = choices[index].text ? choices[index].text : schema->options[index].fallback;
    char accepted[256] = "one of";
    for (size_t i = 0; name && i < schema->preset_count; i++) {
        const struct skein_preset *preset = &schema->presets[i];
        size_t used = strlen(accepted);
        snprintf(accepted + used, sizeof(accepted) - used, "%s %s", i ? "," : "", preset->name);
        if (strcasecmp(preset->name, name) != 0)
            continue;
        for (size_t k = 0; k < preset->setting_count; k++) {
            size_t option = config_find_builtin(config, preset->settings[k].name);
            skein_assert(option != SIZE_MAX);
            if (!choices[option].text)
                choices[option] = (struct choice){preset->settings[k].value, SKEIN_CONFIG_PRESET};
        }
        return;
    }
    skein_assert(!name || choices[index].text); /* the default names a preset that exists */
    if (name)
        config_report_value(config, index, choices[index], accepted);
}

struct choice *
config_choose(struct skein_config *config, struct text_pool *pool)
{
    const struct skein_config_schema *schema = &config->schema;
    size_t bytes = schema->option_count * sizeof(struct choice);
    struct choice *choices = memset(text_pool_alloc(pool, bytes), 0, bytes);
    if (config->path && !config_read_file(config, pool, choices))
        return NULL;
    for (size_t i = 0; i < schema->option_count; i++) {
        struct choice stronger = choose_explicit(config, i);
        /* Parse the file's value even if a flag overrides it, so that a bad value is still
         * reported. */
        if (stronger.text && choices[i].text)
            parse_choice(config, i, choices[i], pool, config_scratch(config, pool));
        if (stronger.text) {
            choices[i] = stronger;
            choices[i].text = text_pool_copy(pool, stronger.text, strlen(stronger.text));
        }
    }
    for (size_t i = 0; i < schema->option_count; i++)
        if (schema->options[i].parse == skein_option_preset)
            choose_preset(config, i, choices);
    for (size_t i = 0; i < schema->option_count; i++)
        if (!choices[i].text && schema->options[i].fallback)
            choices[i] = (struct choice){schema->options[i].fallback, SKEIN_CONFIG_DEFAULT};
    return choices;
}

int
skein_config_load(struct skein_config *config, int argc, char **argv, void *settings,
                  int *out_argument_count)
{
    OBJECT_CHECK(config);
    const struct skein_config_schema *schema = &config->schema;
    USAGE_REQUIRE(!config->loaded.blocks,
                  "the configuration is loaded already; use skein_config_reload");
    config_read_arguments(config, argc, argv, out_argument_count);
    config->has_bad_flags = config->problem_count > 0;
    for (size_t i = 0; i < schema->option_count; i++) {
        if (schema->options[i].parse != skein_option_file)
            continue;
        const char *path = choose_explicit(config, i).text;
        USAGE_REQUIRE(schema->settings_bytes > 0,
                      "`settings_bytes` of the schema is 0; set it to the size of your settings");
        path = path ? path : schema->options[i].fallback;
        config->path = path && *path ? text_pool_copy(&config->loaded, path, strlen(path)) : NULL;
    }
    const struct choice *choices = config_choose(config, &config->loaded);
    if (!choices)
        return -SKEIN_EINVALID;
    config_check_variables(config, choices);
    config_fill(config, choices, &config->loaded, settings);
    for (size_t i = 0; i < schema->option_count; i++)
        config->slots[i].base = choices[i];
    return config->problem_count > 0 ? -SKEIN_EINVALID : 0;
}

const char *
skein_config_source_name(enum skein_config_source source)
{
    static const char *const names[] = {"unset", "default", "preset",  "file",   "environment",
                                        "flag",  "runtime", "cluster", "derived"};
    return (size_t)source < BASE_COUNT_OF(names) ? names[source] : "unknown";
}

struct choice
config_lasting_choice(const struct slot *slot)
{
    return slot->cluster ? (struct choice){slot->cluster, SKEIN_CONFIG_CLUSTER} : slot->base;
}

struct choice
config_choice(const struct slot *slot)
{
    if (slot->override)
        return (struct choice){slot->override, SKEIN_CONFIG_RUNTIME};
    return config_lasting_choice(slot);
}

bool
skein_config_at(const struct skein_config *config, size_t index,
                struct skein_config_entry *out_entry)
{
    OBJECT_CHECK(config);
    if (index >= config->schema.option_count)
        return false;
    const struct skein_option *option = &config->schema.options[index];
    const struct slot *slot = &config->slots[index];
    struct choice choice = config_choice(slot);
    if (slot->in_force[0])
        choice = (struct choice){slot->in_force, slot->in_force_source};
    *out_entry = (struct skein_config_entry){
        .option = option,
        .value = choice.text && option->secret ? SKEIN_CONFIG_MASK : choice.text,
        .source = choice.source,
        .file = choice.source == SKEIN_CONFIG_FILE ? config->path : NULL,
        .line = choice.line,
        .needs_restart = slot->needs_restart};
    return true;
}

int
skein_config_get(const struct skein_config *config, const char *name,
                 struct skein_config_entry *out_entry)
{
    OBJECT_CHECK(config);
    return skein_config_at(config, config_find(config, name), out_entry) ? 0 : -SKEIN_ENOTFOUND;
}
