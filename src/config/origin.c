/* SPDX-License-Identifier: Apache-2.0 */
/* Queries about where an option's value came from, and which value is in force. */
#include <inttypes.h>

#include "config/internal.h"

int
config_get_builtin(const struct skein_config *config, const char *name,
                   struct skein_config_entry *out_entry)
{
    size_t index = config_find_builtin(config, name);
    return index != SIZE_MAX && skein_config_at(config, index, out_entry) ? 0 : -SKEIN_ENOTFOUND;
}

void
config_complain_builtin(struct skein_config *config, const char *why)
{
    char text[2 * SKEIN_WHY_BYTES_MAX], name[CONFIG_NAME_BYTES];
    size_t used = 0;
    for (const char *at; used < SKEIN_WHY_BYTES_MAX && (at = strstr(why, "--")); why = at + 2) {
        int length = (int)strspn(at + 2, "abcdefghijklmnopqrstuvwxyz0123456789-");
        snprintf(name, sizeof(name), "%.*s", length, at + 2);
        bool is_renamed = config_find_builtin(config, name) != config_find(config, name);
        snprintf(text + used, SKEIN_WHY_BYTES_MAX, "%.*s--%s", (int)(at - why), why,
                 is_renamed ? CONFIG_BUILTIN_PREFIX : "");
        used += strlen(text + used);
    }
    skein_config_complain(config, "%.*s%s", (int)used, text, why);
}

bool
config_is_given(const struct skein_config *config, const char *name)
{
    size_t index = config_find_builtin(config, name);
    if (index == SIZE_MAX)
        return false;
    struct choice choice = config->checked ? config->checked[index] : config->slots[index].base;
    return choice.source > SKEIN_CONFIG_DEFAULT;
}

/*
 * Parses @text and returns the resulting field, allocated in @pool. A parser may also write to
 * neighbouring fields, so it gets a whole settings struct.
 */
static const void *
field_of(const struct skein_config *config, size_t index, const char *text, struct text_pool *pool)
{
    const struct skein_option *option = &config->schema.options[index];
    void *field = (char *)config_scratch(config, pool) + option->field_offset;
    char why[SKEIN_WHY_BYTES_MAX];
    if (text)
        (void)config_parse_text(option, text, field, pool, why);
    return field;
}

uint64_t
config_number(const struct skein_config *config, const char *name)
{
    size_t index = config_find_builtin(config, name);
    if (index == SIZE_MAX || config->schema.settings_bytes == 0)
        return 0;
    struct text_pool pool = {0};
    struct choice choice = config_choice(&config->slots[index]);
    const void *field = field_of(config, index, choice.text, &pool);
    uint64_t number = 0;
    if (config->schema.options[index].field_bytes == sizeof(uint64_t))
        number = *(const uint64_t *)field;
    else if (config->schema.options[index].field_bytes == sizeof(uint32_t))
        number = *(const uint32_t *)field;
    text_pool_deinit(&pool);
    return number;
}

void
config_note_in_force(struct skein_config *config, const char *name, uint64_t value,
                     enum skein_config_source source)
{
    size_t index = config_find_builtin(config, name);
    if (index == SIZE_MAX)
        return;
    struct slot *slot = &config->slots[index];
    slot->in_force[0] = '\0';
    slot->in_force_source = source;
    if (config_number(config, name) != value)
        snprintf(slot->in_force, sizeof(slot->in_force), "%" PRIu64, value);
}

bool
config_is_default(const struct skein_config *config, const char *name)
{
    size_t index = config_find_builtin(config, name);
    if (index == SIZE_MAX)
        return false;
    return config_choice(&config->slots[index]).source == SKEIN_CONFIG_DEFAULT;
}

/* Returns whether @text parses to the same value as the cluster's, as "1G" and "1024M" do. */
static bool
agrees_with_cluster(const struct skein_config *config, size_t index, const char *text)
{
    const char *cluster = config->slots[index].cluster;
    struct text_pool pool = {0};
    bool agrees =
        strcmp(text, cluster) == 0 ||
        memcmp(field_of(config, index, text, &pool), field_of(config, index, cluster, &pool),
               config->schema.options[index].field_bytes) == 0;
    text_pool_deinit(&pool);
    return agrees;
}

struct config_cluster_state
config_cluster_state(const struct skein_config *config, size_t index)
{
    skein_assert(index < config->schema.option_count);
    const struct slot *slot = &config->slots[index];
    struct config_cluster_state state = {slot->cluster_change_id, slot->cluster};
    if (!slot->cluster)
        return state;
    /* A value from a preset is not reported as a conflict, since a preset is only a set of
     * defaults.
     */
    if (slot->base.source > SKEIN_CONFIG_PRESET &&
        !agrees_with_cluster(config, index, slot->base.text))
        state.own_value = slot->base.text;
    if (slot->override && !agrees_with_cluster(config, index, slot->override))
        state.runtime_value = slot->override;
    return state;
}
