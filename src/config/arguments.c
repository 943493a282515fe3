/* SPDX-License-Identifier: Apache-2.0 */
/* The command line: --name value, --name=value and switches. */
#include "config/internal.h"

static bool
is_flag(const char *argument)
{
    return strncmp(argument, "--", 2) == 0;
}

static const char *
objection(const struct skein_config *config, size_t index, bool has_equals, const char *next)
{
    const struct skein_option *option = &config->schema.options[index];
    for (size_t i = 0; i < config->flag_count && !option->repeats; i++)
        if (config->flags[i].option == index)
            return "given twice";
    if (!option->value)
        return has_equals && option->parse != skein_option_switch ? "takes no value" : NULL;
    if (has_equals || (next && !is_flag(next)))
        return NULL;
    return next ? "needs a value; if the value begins with --, join it to the flag with ="
                : "needs a value";
}

/* Returns whether @next was used as the flag's value. */
static bool
read_flag(struct skein_config *config, const char *argument, const char *next)
{
    const char *equals = strchr(argument, '=');
    bool may_take_next = !equals && next && !is_flag(next);
    char name[CONFIG_NAME_BYTES];
    snprintf(name, sizeof(name), "%.*s", (int)strcspn(argument + 2, "="), argument + 2);
    size_t index = config_find(config, name);
    if (index == SIZE_MAX || strcmp(name, config->schema.options[index].name) != 0) {
        const char *nearest = config_nearest(config, name);
        config_report(config, 0, "--%.64s: no such flag%s%s%s", name,
                      nearest ? " (did you mean --" : "", nearest ? nearest : "",
                      nearest ? "?)" : "");
        return may_take_next; /* probably its value, which may be a password */
    }
    bool has_value = config->schema.options[index].value != NULL;
    const char *why = objection(config, index, equals != NULL, next);
    if (why) {
        config_report(config, 0, "--%s: %s", name, why);
    } else {
        mem_grow(&config->flags, &config->flag_capacity, config->flag_count, sizeof(struct flag));
        config->flags[config->flag_count++] = (struct flag){index, equals      ? equals + 1
                                                                   : has_value ? next
                                                                               : "1"};
    }
    return has_value && may_take_next;
}

void
config_read_arguments(struct skein_config *config, int argc, char **argv, int *out_count)
{
    bool flags_ended = false;
    int count = 0;
    for (int i = 0; i < argc; i++) {
        if (!flags_ended && strcmp(argv[i], "--") == 0)
            flags_ended = true;
        else if (!flags_ended && is_flag(argv[i]))
            i += read_flag(config, argv[i], i + 1 < argc ? argv[i + 1] : NULL);
        else if (out_count)
            argv[count++] = argv[i];
        else
            config_report(config, 0, "%.64s: unexpected argument", argv[i]);
    }
    if (out_count)
        *out_count = count;
}
