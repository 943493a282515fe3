/* SPDX-License-Identifier: Apache-2.0 */
#include "config/program.h"

#include <fnmatch.h>
#include <stdlib.h>
#include <unistd.h>

#include "config/internal.h"

/* A node often shares its environment with the tools. Kubernetes adds the last
 * three for each service whose name begins like the program's. */
static bool
is_for_another_program(const char *name)
{
    static const char *const patterns[] = {
        "SKEIN_CONNECT",  "SKEIN_CONTEXT",      "SKEIN_API",       "SKEIN_TLS_CA",
        "SKEIN_TLS_NAME", "SKEIN_CLIENT_TLS_*", "SKEIN_TOKEN*",    "SKEIN_PROGRAM",
        "SKEIN_USER",     "*_SERVICE_HOST",     "*_SERVICE_PORT*", "*_PORT_[0-9]*"};
    for (size_t i = 0; i < BASE_COUNT_OF(patterns); i++)
        if (fnmatch(patterns[i], name, 0) == 0)
            return true;
    return false;
}

/* The tools log in with these, so a shell or a pod may well have them, and they must not keep a
 * node from starting. Somebody may also have meant them for the node, which is why they get a
 * warning. That cannot open a node by accident, because beyond loopback it needs a password or a
 * flag. */
static bool
is_tools_password(const char *name)
{
    return strcmp(name, "SKEIN_PASSWORD") == 0 || strcmp(name, "SKEIN_PASSWORD_FILE") == 0;
}

static bool
names_option(const struct skein_config_schema *schema, const char *name)
{
    char own[CONFIG_NAME_BYTES];
    for (size_t i = 0; i < schema->option_count; i++)
        if (strcmp(config_env_name(schema->env_prefix, &schema->options[i], own), name) == 0)
            return true;
    return false;
}

/* Copies the name of @variable. Returns whether it has the program's prefix, but is no option. */
static bool
is_unknown(const struct skein_config_schema *schema, const char *variable,
           char out_name[CONFIG_NAME_BYTES])
{
    const char *prefix = schema->env_prefix;
    snprintf(out_name, CONFIG_NAME_BYTES, "%.*s", (int)strcspn(variable, "="), variable);
    return prefix && prefix[0] && strncmp(out_name, prefix, strlen(prefix)) == 0 &&
           !names_option(schema, out_name) && !is_for_another_program(out_name);
}

void
config_check_variables(struct skein_config *config, const struct choice *choices)
{
    const struct skein_config_schema *schema = &config->schema;
    const char *prefix = schema->env_prefix;
    char name[CONFIG_NAME_BYTES], meant[CONFIG_NAME_BYTES];
    for (size_t i = 0; prefix && i < schema->option_count; i++)
        if (schema->options[i].protects && !choices[i].text &&
            getenv(config_env_name(prefix, &schema->options[i], name)))
            config_report(config, 0, "%s is empty; give it a value, or unset it", name);
    for (char **variable = environ; variable && *variable; variable++) {
        const char *nearest = is_unknown(schema, *variable, name) && !is_tools_password(name)
                                  ? config_nearest(config, name + strlen(prefix))
                                  : NULL;
        size_t index = nearest ? config_find(config, nearest) : SIZE_MAX;
        if (nearest && schema->options[index].protects && !choices[index].text)
            config_report(config, 0, "%s is not an option; rename it to %s, or unset it", name,
                          config_env_name(prefix, &schema->options[index], meant));
    }
}

void
config_find_unknown_variables(const struct skein_config *config,
                              void (*warn)(void *arg, const char *text), void *arg)
{
    const struct skein_config_schema *schema = &config->schema;
    const char *prefix = schema->env_prefix;
    for (char **variable = environ; variable && *variable; variable++) {
        char name[CONFIG_NAME_BYTES], meant[CONFIG_NAME_BYTES], text[3 * CONFIG_NAME_BYTES];
        if (!is_unknown(schema, *variable, name))
            continue;
        const char *nearest = config_nearest(config, name + strlen(prefix));
        if (is_tools_password(name) && config_find(config, "requirepass") != SIZE_MAX)
            snprintf(text, sizeof(text),
                     "%s is for the client tools, and is ignored; a node's own password is "
                     "SKEIN_REQUIREPASS%s",
                     name, name + strlen("SKEIN_PASSWORD"));
        else if (nearest)
            snprintf(
                text, sizeof(text), "%s is not an option, and is ignored; did you mean %s?", name,
                config_env_name(prefix, &schema->options[config_find(config, nearest)], meant));
        else
            snprintf(text, sizeof(text), "%s is not an option, and is ignored", name);
        warn(arg, text);
    }
}
