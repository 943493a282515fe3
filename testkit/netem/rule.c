/* SPDX-License-Identifier: Apache-2.0 */
/* The text of rules, and the presets. */
#include <ctype.h>
#include <string.h>
#include <strings.h>
#include <sys/eventfd.h>

#include "base/usage.h"
#include "testkit/netem/netem.h"

#define SEPARATORS " \t\r\n,"

struct quantity {
    const char *expected;
    double max;
    struct {
        const char *name;
        double factor;
    } units[4];
};

static const struct quantity durations = {
    "a time up to 60s, such as 20ms", 60e9, {{"ms", 1e6}, {"us", 1e3}, {"s", 1e9}}};
static const struct quantity shares = {"a percentage up to 100%, such as 0.5%", 1, {{"%", 0.01}}};
static const struct quantity rates = {"off or a rate from 1kbit to 100gbit, such as 10mbit",
                                      1e11,
                                      {{"mbit", 1e6}, {"kbit", 1e3}, {"gbit", 1e9}, {"bit", 1}}};
static const struct quantity switches = {"on or off", 1};

static const struct setting {
    const char *name;
    const struct quantity *quantity;
    size_t offset;
} settings[] = {{"delay", &durations, offsetof(struct netem_settings, delay_ns)},
                {"jitter", &durations, offsetof(struct netem_settings, jitter_ns)},
                {"loss", &shares, offsetof(struct netem_settings, loss)},
                {"duplicate", &shares, offsetof(struct netem_settings, duplicate)},
                {"reorder", &shares, offsetof(struct netem_settings, reorder)},
                {"rate", &rates, offsetof(struct netem_settings, bits_per_s)},
                {"queue", &durations, offsetof(struct netem_settings, queue_ns)},
                {"partition", &switches, offsetof(struct netem_settings, partition)}};

struct rule {
    uint32_t from, to; /* a bit for each host */
    bool one_way, clear;
    bool given[BASE_COUNT_OF(settings)];
    double values[BASE_COUNT_OF(settings)];
};

/* strtod would depend on the locale, and accept signs, "nan" and hexadecimal. */
static const char *
parse_decimal(const char *text, double *out_value)
{
    double scale = 1;
    bool has_digit = false, has_point = false;
    for (*out_value = 0; isdigit((unsigned char)*text) || (*text == '.' && !has_point); text++) {
        scale *= has_point ? 10 : 1;
        has_point = has_point || *text == '.';
        has_digit = has_digit || *text != '.';
        *out_value = *text == '.' ? *out_value : *out_value * 10 + (*text - '0');
    }
    *out_value /= scale;
    return has_digit ? text : NULL;
}

static bool
parse_value(const struct quantity *quantity, const char *text, double *out_value)
{
    *out_value = quantity == &switches && strcasecmp(text, "on") == 0;
    if (*out_value > 0 || strcasecmp(text, "off") == 0 || strcmp(text, "0") == 0)
        return true;
    const char *unit = parse_decimal(text, out_value);
    for (size_t i = 0; unit && i < BASE_COUNT_OF(quantity->units) && quantity->units[i].name; i++)
        if (strcasecmp(unit, quantity->units[i].name) == 0) {
            *out_value *= quantity->units[i].factor;
            return *out_value <= quantity->max && (quantity != &rates || *out_value >= 1000);
        }
    return false;
}

static int
parse_word(struct rule *rule, char *word, char out_why[WHY_BYTES])
{
    bool *flag = strcasecmp(word, "one-way") == 0 ? &rule->one_way
                 : strcasecmp(word, "clear") == 0 ? &rule->clear
                                                  : NULL;
    if (flag) {
        *flag = true;
        return 0;
    }
    char *value = word + strcspn(word, "=");
    if (*value)
        *value++ = '\0';
    for (size_t i = 0; i < BASE_COUNT_OF(settings); i++) {
        if (strcasecmp(word, settings[i].name) != 0)
            continue;
        rule->given[i] = true;
        if (parse_value(settings[i].quantity, value, &rule->values[i]))
            return 0;
        return FAIL_WITH(-SKEIN_EINVALID, out_why, "%s=%.32s: the value must be %s",
                         settings[i].name, value, settings[i].quantity->expected);
    }
    return FAIL_WITH(-SKEIN_EINVALID, out_why,
                     "no such setting: \"%.32s\"; the settings are delay, jitter, loss, duplicate, "
                     "reorder, rate, queue, partition, one-way and clear",
                     word);
}

static uint32_t
hosts_named(const struct skein_netem *netem, const char *name)
{
    uint32_t hosts = 0;
    size_t count = strlen(name);
    for (size_t i = 0; i < netem->host_count; i++) {
        const char *host = netem->hosts[i].name;
        if (strcmp(name, "all") == 0 ||
            (strncmp(host, name, count) == 0 && (host[count] == '\0' || host[count] == '.')))
            hosts |= 1u << i;
    }
    return hosts;
}

static int
parse_rule(const struct skein_netem *netem, const char *text, struct rule *rule,
           char out_why[WHY_BYTES])
{
    char copy[512], *rest;
    if (snprintf(copy, sizeof(copy), "%s", text) >= (int)sizeof(copy))
        return FAIL_WITH(-SKEIN_EINVALID, out_why, "a rule has at most 511 bytes");
    char *from = strtok_r(copy, SEPARATORS, &rest), *to = from ? strchr(from, ':') : NULL;
    char *word = to ? strtok_r(NULL, SEPARATORS, &rest) : NULL;
    if (!word)
        return FAIL_WITH(-SKEIN_EINVALID, out_why,
                         "a rule is HOST:HOST and settings, such as \"all:all delay=20ms\"");
    *to++ = '\0';
    rule->from = hosts_named(netem, from);
    rule->to = hosts_named(netem, to);
    if (!rule->from || !rule->to)
        return FAIL_WITH(-SKEIN_EINVALID, out_why, "no such host or region: \"%.32s\"",
                         rule->from ? to : from);
    if (rule->from == rule->to && __builtin_popcount(rule->to) == 1)
        return FAIL_WITH(-SKEIN_EINVALID, out_why, "a link joins two different hosts");
    int rc = 0;
    for (; word && rc == 0; word = strtok_r(NULL, SEPARATORS, &rest))
        rc = parse_word(rule, word, out_why);
    return rc;
}

static void
apply_to_link(struct netem_link *link, const struct rule *rule)
{
    struct netem_settings before = link->settings;
    if (rule->clear)
        link->settings = (struct netem_settings){0};
    for (size_t i = 0; i < BASE_COUNT_OF(settings); i++)
        if (rule->given[i])
            memcpy((char *)&link->settings + settings[i].offset, &rule->values[i], sizeof(double));
    /* A link that has become faster is fast at once, and does not wait behind slow packets. */
    if (link->settings.delay_ns < before.delay_ns || link->settings.bits_per_s != before.bits_per_s)
        link->last_due_ns = link->idle_ns = 0;
}

static void
apply_rule(struct skein_netem *netem, const struct rule *rule)
{
    pthread_mutex_lock(&netem->mutex);
    for (size_t a = 0; a < netem->host_count; a++)
        for (size_t b = 0; b < netem->host_count; b++)
            if ((rule->from >> a & rule->to >> b & 1) ||
                (!rule->one_way && (rule->from >> b & rule->to >> a & 1)))
                apply_to_link(&netem->links[a][b], rule);
    pthread_mutex_unlock(&netem->mutex);
    eventfd_write(netem->wake, 1);
}

int
skein_netem_apply(struct skein_netem *netem, const char *text, char out_why[WHY_BYTES])
{
    OBJECT_CHECK(netem);
    struct rule rule = {0};
    int rc = parse_rule(netem, text, &rule, out_why);
    if (rc == 0)
        apply_rule(netem, &rule);
    return rc;
}

void
netem_settings_print(const struct netem_settings *values, FILE *file)
{
    for (size_t i = 0; i < BASE_COUNT_OF(settings); i++) {
        const struct quantity *quantity = settings[i].quantity;
        double value;
        memcpy(&value, (const char *)values + settings[i].offset, sizeof(value));
        if (value > 0 && quantity == &switches)
            fprintf(file, " %s=on", settings[i].name);
        else if (value > 0)
            fprintf(file, " %s=%g%s", settings[i].name, value / quantity->units[0].factor,
                    quantity->units[0].name);
    }
}

const struct netem_preset *
netem_preset_find(const char *name, char out_why[WHY_BYTES])
{
    static const struct netem_preset presets[] = {
        {"two-regions", 2, {"west", "east"}, {80}},
        {"three-regions", 3, {"west", "central", "east"}, {40, 120, 80}},
        {"five-regions",
         5,
         {"us-east", "us-west", "europe", "asia", "australia"},
         {60, 80, 160, 200, 140, 100, 140, 220, 280, 110}}};
    for (size_t i = 0; i < BASE_COUNT_OF(presets); i++)
        if (strcasecmp(name, presets[i].name) == 0)
            return &presets[i];
    snprintf(
        out_why, WHY_BYTES,
        "no such preset: \"%.32s\"; the presets are two-regions, three-regions and five-regions",
        name);
    return NULL;
}

int
netem_preset_apply(struct skein_netem *netem, const struct netem_preset *preset,
                   char out_why[WHY_BYTES])
{
    const uint16_t *trip_ms = preset->trip_ms;
    uint32_t placed = 0;
    for (size_t a = 0; a < preset->region_count; a++) {
        struct rule rule = {.from = hosts_named(netem, preset->regions[a]), .given = {true}};
        placed |= rule.from;
        for (size_t b = a + 1; b < preset->region_count; b++) {
            rule.to = hosts_named(netem, preset->regions[b]);
            rule.values[0] = *trip_ms++ * (double)MS_NS / 2;
            apply_rule(netem, &rule);
        }
    }
    if (placed)
        return 0;
    return FAIL_WITH(-SKEIN_EINVALID, out_why,
                     "no host is in a region of %s; name hosts like %s or %s.1", preset->name,
                     preset->regions[0], preset->regions[1]);
}
