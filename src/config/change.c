/* SPDX-License-Identifier: Apache-2.0 */
/* Changing options at run time, either by a call or by reloading the file. */
#include "base/callback.h"
#include "base/usage.h"
#include "config/internal.h"
#include "skein/log.h"
#include "skein/shard.h"

void
skein_config_on_change(struct skein_config *config,
                       void (*apply)(void *owner, const void *settings), void *owner)
{
    OBJECT_CHECK(config);
    config->apply = apply;
    config->owner = owner;
}

static bool
differs(const char *a, const char *b)
{
    return a && b ? strcmp(a, b) != 0 : a != b;
}

static struct choice *
choices_in_effect(const struct skein_config *config, struct text_pool *pool)
{
    struct choice *choices = text_pool_alloc(pool, config->schema.option_count * sizeof(*choices));
    for (size_t i = 0; i < config->schema.option_count; i++)
        choices[i] = config_choice(&config->slots[i]);
    return choices;
}

static void
log_change(const struct skein_option *option, struct choice choice)
{
    const char *text = !choice.text ? "" : option->secret ? SKEIN_CONFIG_MASK : choice.text;
    skein_log(SKEIN_LOG_INFO, "config", "changed", "option=%s value=\"%s\" source=%s", option->name,
              text, skein_config_source_name(choice.source));
}

/* The settings that a change has produced, with the memory that holds them and their texts. */
struct outcome {
    const void *settings; /* NULL if no option has changed */
    struct text_pool pool;
};

static bool
is_change(const struct skein_option *option, const struct slot *slot, struct choice choice)
{
    const struct choice before = config_choice(slot);
    /* If the program has derived its own value in place of the default (in_force), setting the
     * option explicitly is a change, even if the new text equals the default. */
    if (slot->in_force[0] && before.source == SKEIN_CONFIG_DEFAULT &&
        choice.source != SKEIN_CONFIG_DEFAULT)
        return true;
    /* The text of a repeated flag is only its last value, so equal texts prove nothing. */
    if (option->repeats &&
        (before.source == SKEIN_CONFIG_FLAG) != (choice.source == SKEIN_CONFIG_FLAG))
        return true;
    return differs(choice.text, before.text);
}

/*
 * Builds settings from @choices. If they are valid, the caller must update the slots, and then pass
 * @out_outcome to apply_outcome.
 * **Returns** how many options changed, or -SKEIN_EINVALID.
 */
static int
try_choices(struct skein_config *config, const struct choice *choices, struct outcome *out_outcome)
{
    struct text_pool pool = {0};
    void *settings = config_scratch(config, &pool);
    int changed = 0;
    config_fill(config, choices, &pool, settings);
    for (size_t i = 0; i < config->schema.option_count && config->problem_count == 0; i++) {
        if (is_change(&config->schema.options[i], &config->slots[i], choices[i])) {
            log_change(&config->schema.options[i], choices[i]);
            changed++;
        }
    }
    if (changed == 0) {
        text_pool_deinit(&pool);
        return config->problem_count > 0 ? -SKEIN_EINVALID : 0;
    }
    *out_outcome = (struct outcome){settings, pool};
    return changed;
}

/*
 * Gives the new settings to the program. If its callback makes a further change, that one is
 * applied after the callback has returned. So the callback's argument stays valid, and the program
 * always sees the newest settings last.
 */
static void
apply_outcome(struct skein_config *config, struct outcome outcome)
{
    if (!outcome.settings)
        return;
    if (config->next_outcome) {
        text_pool_deinit(&config->next_outcome->pool);
        *config->next_outcome = outcome;
        return;
    }
    while (outcome.settings) {
        struct outcome next = {0};
        config->next_outcome = &next;
        if (config->apply)
            CALLBACK(config->apply(config->owner, outcome.settings));
        config->next_outcome = NULL;
        text_pool_deinit(&config->applied);
        config->applied = outcome.pool;
        outcome = next;
    }
}

static int
take_change(struct skein_config *config, struct skein_setting change, struct choice *choices)
{
    size_t index = config_find(config, change.name);
    if (index == SIZE_MAX) {
        const char *nearest = config_nearest(config, change.name);
        config_report(config, 0, "%.64s: no such option%s%s%s", change.name,
                      nearest ? "; did you mean " : "", nearest ? nearest : "", nearest ? "?" : "");
        return -SKEIN_ENOTFOUND;
    }
    if (!config->schema.options[index].live) {
        config_report(config, 0, "%s: cannot change at run time; restart with the new value",
                      config->schema.options[index].name);
        return -SKEIN_EREFUSED;
    }
    choices[index] = change.value ? (struct choice){change.value, SKEIN_CONFIG_RUNTIME}
                                  : config_lasting_choice(&config->slots[index]);
    return 0;
}

int
skein_config_set(struct skein_config *config, const struct skein_setting *changes, size_t count,
                 char out_why[512])
{
    OBJECT_CHECK(config);
    struct text_pool pool = {0};
    struct choice *choices = choices_in_effect(config, &pool);
    struct outcome outcome = {0};
    int rc = 0;
    config_clear_problems(config);
    for (size_t i = 0; i < count && rc == 0; i++)
        rc = take_change(config, changes[i], choices);
    if (rc == 0)
        rc = try_choices(config, choices, &outcome);
    if (rc < 0)
        snprintf(out_why, 512, "%s", config->problems[0]);
    /* A new value may be another option's old one, so copy them all before freeing any. */
    for (size_t i = 0; i < config->schema.option_count && rc >= 0; i++)
        choices[i].text =
            choices[i].source == SKEIN_CONFIG_RUNTIME ? mem_strdup(choices[i].text) : NULL;
    for (size_t i = 0; i < config->schema.option_count && rc >= 0; i++) {
        mem_free(config->slots[i].override);
        config->slots[i].override = (char *)(uintptr_t)choices[i].text;
    }
    config_clear_problems(config);
    text_pool_deinit(&pool);
    apply_outcome(config, outcome);
    return rc < 0 ? rc : 0;
}

int
config_check_change(struct skein_config *config, struct skein_setting change, char out_why[512])
{
    struct text_pool pool = {0};
    struct choice *choices = choices_in_effect(config, &pool);
    config_clear_problems(config);
    int rc = take_change(config, change, choices);
    if (rc == 0)
        config_fill(config, choices, &pool, config_scratch(config, &pool));
    if (rc == 0 && config->problem_count > 0)
        rc = -SKEIN_EINVALID;
    if (rc < 0)
        snprintf(out_why, 512, "%s", config->problems[0]);
    config_clear_problems(config);
    text_pool_deinit(&pool);
    return rc;
}

int
config_set_cluster(struct skein_config *config, struct skein_setting change, uint64_t change_id,
                   char out_why[512])
{
    size_t index = config_find(config, change.name);
    skein_assert(index != SIZE_MAX && config->schema.options[index].live);
    skein_assert((change.value == NULL) == (change_id == 0));
    struct slot *slot = &config->slots[index];
    if (slot->cluster_change_id == change_id)
        return 0;
    struct text_pool pool = {0};
    struct choice *choices = choices_in_effect(config, &pool);
    choices[index] =
        change.value ? (struct choice){change.value, SKEIN_CONFIG_CLUSTER} : slot->base;
    config_clear_problems(config);
    struct outcome outcome = {0};
    int rc = try_choices(config, choices, &outcome);
    if (rc < 0) {
        snprintf(out_why, 512, "%s", config->problems[0]);
    } else {
        mem_free(slot->override);
        mem_free(slot->cluster);
        slot->override = NULL;
        slot->cluster = change.value ? mem_strdup(change.value) : NULL;
        slot->cluster_change_id = change_id;
    }
    config_clear_problems(config);
    text_pool_deinit(&pool);
    apply_outcome(config, outcome);
    return rc < 0 ? rc : 0;
}

/* Adding or removing a key is an edit of the file, even if its value equals the default. */
static bool
is_edited(const struct slot *slot, struct choice fresh)
{
    return differs(fresh.text, slot->base.text) ||
           (fresh.source == SKEIN_CONFIG_FILE) != (slot->base.source == SKEIN_CONFIG_FILE);
}

/*
 * Makes @fresh the base value of every live option, and flags the other changed options as needing
 * a restart. Takes ownership of @pool, which holds @fresh.
 */
static void
adopt(struct skein_config *config, const struct choice *fresh, struct text_pool *pool)
{
    for (size_t i = 0; i < config->schema.option_count; i++) {
        const struct skein_option *option = &config->schema.options[i];
        struct slot *slot = &config->slots[i];
        slot->needs_restart = !option->live && differs(fresh[i].text, slot->base.text);
        if (slot->needs_restart) {
            skein_log(SKEIN_LOG_WARN, "config", "needs a restart", "option=%s", option->name);
            if (slot->base.text && slot->base.source != SKEIN_CONFIG_DEFAULT)
                slot->base.text = text_pool_copy(pool, slot->base.text, strlen(slot->base.text));
            continue;
        }
        if (is_edited(slot, fresh[i]) && !slot->cluster) {
            mem_free(slot->override);
            slot->override = NULL;
        }
        slot->base = fresh[i];
    }
    text_pool_deinit(&config->reloaded);
    config->reloaded = *pool;
}

int
skein_config_reload(struct skein_config *config)
{
    OBJECT_CHECK(config);
    struct text_pool pool = {0};
    struct outcome outcome = {0};
    int rc = -SKEIN_EINVALID;
    if (!config->path)
        return -SKEIN_ENOTFOUND;
    /* Reloads take turns. Otherwise an older file could be applied last, or its problems could be
     * held against a newer one. */
    bool suspends = skein_shard_current() != NULL;
    int lock_rc = suspends ? skein_mutex_lock(&config->reloading, SKEIN_NEVER) : 0;
    if (lock_rc < 0) {
        config_clear_problems(config);
        config_report(config, 0, "%.300s: cannot be read: %s", config->path,
                      skein_error_text(lock_rc));
        return -SKEIN_EINVALID;
    }
    /*
     * Reading the file is the only step that suspends. The current values are read after it, so a
     * skein_config_set that runs during the read is not lost.
     */
    const struct choice *fresh = config_choose(config, &pool);
    /* Validate the whole file, because it must also be valid for the next start. */
    if (fresh)
        config_fill(config, fresh, &pool, config_scratch(config, &pool));
    if (fresh && config->problem_count == 0) {
        struct choice *choices = choices_in_effect(config, &pool);
        for (size_t i = 0; i < config->schema.option_count; i++)
            if (config->schema.options[i].live && !config->slots[i].cluster &&
                is_edited(&config->slots[i], fresh[i]))
                choices[i] = fresh[i];
        rc = try_choices(config, choices, &outcome);
    }
    if (rc >= 0)
        adopt(config, fresh, &pool);
    else
        text_pool_deinit(&pool);
    if (suspends)
        skein_mutex_unlock(&config->reloading);
    apply_outcome(config, outcome);
    return rc;
}
