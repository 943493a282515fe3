/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/acl/rules.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "kv/command/command.h"
#include "kv/command/glob.h"

#define ITEM_HEAD_BYTES 3u
#define ARG(literal) ((struct kv_arg){(const uint8_t *)(literal), sizeof(literal) - 1})
#define ALLOW(category) KV_RULE_ALLOW_CATEGORY, 1, 0, __builtin_ctz(category)
#define ALL_DATA KV_RULE_KEYS, 1, 0, '*', KV_RULE_CHANNELS, 1, 0, '*'

enum { READS = 1, WRITES = 2 };

_Static_assert((int)KV_PRESET_ADMIN == (int)SKEIN_ROLE_ADMIN, "a role is a preset");

static const struct {
    const char *name;
    size_t count;
    uint8_t rules[12];
} presets[] = {
    [KV_PRESET_NONE] = {"none"},
    [KV_PRESET_OBSERVER] = {"observer", 4, {ALLOW(KV_ACL_OBSERVER)}},
    [KV_PRESET_MONITOR] = {"monitor", 4, {ALLOW(KV_ACL_MONITOR)}},
    [KV_PRESET_MEMBER_MANAGER] = {"member-manager", 4, {ALLOW(KV_ACL_MEMBER_MANAGER)}},
    [KV_PRESET_ADMIN] = {"admin", 12, {ALL_DATA, KV_RULE_ALLOW_CATEGORY, 1, 0, KV_RULE_ALL}},
    [KV_PRESET_READ_ONLY] = {"read-only", 12, {ALL_DATA, ALLOW(KV_ACL_READ_ONLY)}},
    [KV_PRESET_READ_WRITE] = {"read-write", 12, {ALL_DATA, ALLOW(KV_ACL_READ_WRITE)}},
    [KV_PRESET_CUSTOM] = {"custom"},
};

const char *const kv_script_refusals[] = {
    [KV_REFUSED_COMMAND] = "ERR The user executing the script can't run this command or subcommand",
    [KV_REFUSED_KEY] = "ERR The user executing the script can't access at least one of the keys "
                       "mentioned in the command arguments",
    [KV_REFUSED_CHANNEL] = "ERR The user executing the script can't publish to the channel "
                           "mentioned in the command"};

struct kv_arg
kv_preset_rules(enum kv_preset preset)
{
    return (struct kv_arg){presets[preset].rules, presets[preset].count};
}

const char *
kv_preset_name(enum kv_preset preset)
{
    return presets[preset].name;
}

bool
kv_rules_next(struct kv_arg *rules, struct kv_rule_item *out_item)
{
    if (rules->count < ITEM_HEAD_BYTES)
        return false;
    size_t count = wire_load(rules->data + 1, 2), bytes = ITEM_HEAD_BYTES + count;
    if (bytes > rules->count)
        return false;
    *out_item = (struct kv_rule_item){rules->data[0], {rules->data + ITEM_HEAD_BYTES, count}};
    *rules = (struct kv_arg){rules->data + bytes, rules->count - bytes};
    return true;
}

bool
kv_rules_next_selector(struct kv_arg *rules, struct kv_arg *out_selector)
{
    struct kv_rule_item item;
    *out_selector = (struct kv_arg){rules->data, 0};
    while (kv_rules_next(rules, &item)) {
        if (item.kind == KV_RULE_SELECTOR)
            return true;
        out_selector->count += ITEM_HEAD_BYTES + item.text.count;
    }
    return false;
}

struct kv_request
kv_request_of(const struct kv_command *command, const struct kv_arg *argv, uint32_t argc)
{
    return (struct kv_request){command, kv_command_categories(command, argc > 1 ? &argv[1] : NULL),
                               argv, argc};
}

const char *
kv_request_name(const struct kv_request *request, char out[KV_REQUEST_NAME_BYTES])
{
    struct kv_arg sub = request->argc > 1 ? kv_subcommand_find(request->command, request->argv[1])
                                          : (struct kv_arg){0};
    snprintf(out, KV_REQUEST_NAME_BYTES, "%s%s%.*s", request->command->name, sub.count ? "|" : "",
             (int)sub.count, sub.count ? (const char *)sub.data : "");
    return out;
}

/* ---- one selector ---- */

static bool
is_word(struct kv_arg arg, struct kv_arg word)
{
    return arg.count == word.count &&
           strncasecmp((const char *)arg.data, (const char *)word.data, word.count) == 0;
}

static bool
is_star(struct kv_arg pattern)
{
    return pattern.count == 1 && pattern.data[0] == '*';
}

static bool
matches(struct kv_arg pattern, struct kv_arg name)
{
    return is_star(pattern) || kv_glob_match(pattern.data, pattern.count, name.data, name.count);
}

static bool
names_request(struct kv_arg text, const struct kv_request *request)
{
    size_t count = strlen(request->command->name);
    if (text.count < count || memcmp(text.data, request->command->name, count) != 0)
        return false;
    return text.count == count ||
           (text.data[count] == '|' && request->argc > 1 &&
            is_word(request->argv[1],
                    (struct kv_arg){text.data + count + 1, text.count - count - 1}));
}

static bool
includes(struct kv_arg category, uint32_t categories)
{
    return category.count == 1 &&
           (category.data[0] == KV_RULE_ALL ||
            (category.data[0] < KV_CATEGORY_COUNT && categories >> category.data[0] & 1));
}

static bool
allows_command(struct kv_arg selector, const struct kv_request *request)
{
    bool allowed = false;
    for (struct kv_rule_item item; kv_rules_next(&selector, &item);) {
        if (item.kind == KV_RULE_ALLOW_CATEGORY || item.kind == KV_RULE_DENY_CATEGORY) {
            if (includes(item.text, request->categories))
                allowed = item.kind == KV_RULE_ALLOW_CATEGORY;
        } else if (item.kind == KV_RULE_ALLOW_COMMAND || item.kind == KV_RULE_DENY_COMMAND) {
            if (names_request(item.text, request))
                allowed = item.kind == KV_RULE_ALLOW_COMMAND;
        }
    }
    return allowed;
}

static unsigned
rights_of(enum kv_rule kind)
{
    return kind == KV_RULE_READ_KEYS    ? READS
           : kind == KV_RULE_WRITE_KEYS ? WRITES
           : kind == KV_RULE_KEYS       ? READS | WRITES
                                        : 0;
}

/* As in Redis, one pattern must give all of @needed, and without any need, such as that of EXISTS,
 * either right will do. A NULL @key stands for all keys. */
static bool
allows_key(struct kv_arg selector, const struct kv_arg *key, unsigned needed)
{
    for (struct kv_rule_item item; kv_rules_next(&selector, &item);) {
        unsigned rights = rights_of(item.kind);
        if (rights && (rights & needed) == needed &&
            (key ? matches(item.text, *key) : is_star(item.text)))
            return true;
    }
    return false;
}

/* Whoever adds a member can read and write all data through it. So that takes all keys, or else a
 * selector without any keys that grants it by name: "+@all" must not gain it from "resetkeys". */
static bool
may_change_members(struct kv_arg selector, const struct kv_request *request)
{
    struct kv_arg rest = selector;
    bool is_named = false;
    for (struct kv_rule_item item; kv_rules_next(&rest, &item);) {
        if (rights_of(item.kind))
            return allows_key(selector, NULL, READS | WRITES);
        if (item.kind == KV_RULE_ALLOW_COMMAND)
            is_named |= names_request(item.text, request);
        else if (item.kind == KV_RULE_ALLOW_CATEGORY && item.text.count == 1)
            is_named |= item.text.data[0] == __builtin_ctz(KV_ACL_MEMBER_MANAGER);
    }
    return is_named;
}

bool
kv_rules_allow_channel(struct kv_arg rules, struct kv_arg channel, bool is_pattern)
{
    for (struct kv_rule_item item; kv_rules_next(&rules, &item);) {
        if (item.kind != KV_RULE_CHANNELS)
            continue;
        if (is_pattern && !is_star(item.text)
                ? item.text.count == channel.count &&
                      memcmp(item.text.data, channel.data, channel.count) == 0
                : matches(item.text, channel))
            return true;
    }
    return false;
}

static bool
allows_reader(struct kv_arg selector, struct kv_arg name, enum kv_reveal where)
{
    const struct kv_command *command = kv_command_find(name);
    if (!command)
        return false;
    struct kv_request request = kv_request_of(command, &name, 1);
    bool subscribes = command->kind == KV_LOCAL && command->channels != KV_CHANNELS_NONE;
    return (request.categories & KV_ACL_READ || (subscribes && where == KV_REVEAL_IN_EVENT)) &&
           allows_command(selector, &request);
}

/* This runs for each key of a listing, so it tries one reader of each category and the commands
 * that the selector names, not the whole table. A miss only hides the key. */
static bool
allows_any_reader(struct kv_arg selector, enum kv_reveal where)
{
    const struct kv_arg usual[] = {ARG("get"),      ARG("scan"),    ARG("hget"),     ARG("lrange"),
                                   ARG("smembers"), ARG("zrange"),  ARG("xrange"),   ARG("getbit"),
                                   ARG("geopos"),   ARG("pfcount"), ARG("subscribe")};
    struct kv_arg rest = selector;
    for (size_t i = 0; i < BASE_COUNT_OF(usual); i++)
        if (allows_reader(selector, usual[i], where))
            return true;
    for (struct kv_rule_item item; kv_rules_next(&rest, &item);)
        if (item.kind == KV_RULE_ALLOW_COMMAND && allows_reader(selector, item.text, where))
            return true;
    return false;
}

bool
kv_rules_reveal_key(struct kv_arg rules, struct kv_arg key, enum kv_reveal where)
{
    struct kv_arg selector;
    bool has_more = kv_rules_next_selector(&rules, &selector);
    if (!has_more) /* the only selector has allowed the listing or the subscription itself */
        return allows_key(selector, &key, READS);
    while (!allows_key(selector, &key, READS) || !allows_any_reader(selector, where)) {
        if (!has_more)
            return false;
        has_more = kv_rules_next_selector(&rules, &selector);
    }
    return true;
}

/* The BY and GET of SORT build the names of other keys from the elements. */
static bool
sorts_by_other_keys(const struct kv_request *request)
{
    const struct kv_arg *argv = request->argv;
    if (strncmp(request->command->name, "sort", 4) != 0)
        return false;
    for (uint32_t i = 3; i < request->argc; i++)
        if ((is_word(argv[i - 1], ARG("by")) || is_word(argv[i - 1], ARG("get"))) &&
            argv[i].count > 0 && memchr(argv[i].data, '*', argv[i].count))
            return true;
    return false;
}

static struct kv_verdict
check_reach(struct kv_arg selector, const struct kv_request *request)
{
    uint32_t categories = request->categories;
    unsigned needed = (categories & KV_ACL_READS_ALL || sorts_by_other_keys(request) ? READS : 0) |
                      (categories & KV_ACL_WRITES_ALL ? WRITES : 0);
    bool changes_members = categories & KV_ACL_MEMBER_MANAGER && !(categories & KV_ACL_MONITOR);
    if ((needed && !allows_key(selector, NULL, needed)) ||
        (changes_members && !may_change_members(selector, request)))
        return (struct kv_verdict){KV_REFUSED_KEY, ARG("*"), true};
    if (categories & KV_ACL_ALL_CHANNELS && !kv_rules_allow_channel(selector, ARG("*"), true))
        return (struct kv_verdict){KV_REFUSED_CHANNEL, ARG("*"), true};
    return (struct kv_verdict){KV_ALLOWED};
}

static struct kv_verdict
check_selector(struct kv_arg selector, const struct kv_request *request)
{
    const struct kv_command *command = request->command;
    const struct kv_arg *argv = request->argv;
    if (!allows_command(selector, request))
        return (struct kv_verdict){KV_REFUSED_COMMAND};
    if (!kv_command_arity_ok(command, request->argc)) /* it will not run */
        return (struct kv_verdict){KV_ALLOWED};
    struct kv_key_range keys = kv_command_keys(command, argv, request->argc);
    for (uint32_t n = 0, count = kv_key_count(keys); n < count; n++) {
        unsigned use = kv_command_key_use(command, argv, request->argc, n);
        unsigned needed = (use & KV_KEY_ACCESS ? READS : 0) |
                          (use & (KV_KEY_UPDATE | KV_KEY_INSERT | KV_KEY_DELETE) ? WRITES : 0);
        if (!(use & KV_KEY_NOT_KEY) && !allows_key(selector, &argv[kv_key_at(keys, n)], needed))
            return (struct kv_verdict){KV_REFUSED_KEY, argv[kv_key_at(keys, n)]};
    }
    uint32_t end = command->channels == KV_CHANNELS_FIRST ? 2 : request->argc;
    for (uint32_t i = 1; command->channels != KV_CHANNELS_NONE && i < end; i++)
        if (!kv_rules_allow_channel(selector, argv[i], command->channels == KV_CHANNELS_PATTERNS))
            return (struct kv_verdict){KV_REFUSED_CHANNEL, argv[i]};
    return check_reach(selector, request);
}

/* ---- all selectors ---- */

struct kv_verdict
kv_rules_check(struct kv_arg rules, const struct kv_request *request)
{
    struct kv_verdict furthest = {KV_REFUSED_COMMAND};
    for (bool has_more = true; has_more;) {
        struct kv_arg selector;
        has_more = kv_rules_next_selector(&rules, &selector);
        struct kv_verdict verdict = check_selector(selector, request);
        if (verdict.refusal == KV_ALLOWED)
            return verdict;
        if (verdict.refusal > furthest.refusal)
            furthest = verdict;
    }
    return furthest;
}

bool
kv_rules_deny(struct kv_arg rules, const struct kv_request *request)
{
    for (struct kv_rule_item item; kv_rules_next(&rules, &item);)
        if ((item.kind == KV_RULE_DENY_CATEGORY && includes(item.text, request->categories)) ||
            (item.kind == KV_RULE_DENY_COMMAND && names_request(item.text, request)))
            return true;
    return false;
}

bool
kv_rules_have(struct kv_arg rules, enum kv_rule kind, const char *text)
{
    const struct kv_arg word = {(const uint8_t *)text, strlen(text)};
    for (struct kv_rule_item item; kv_rules_next(&rules, &item);)
        if (item.kind == kind && is_word(item.text, word))
            return true;
    return false;
}

/* ---- comparing rules ---- */

static bool
covers_pattern(struct kv_arg selector, struct kv_rule_item pattern)
{
    unsigned needed = rights_of(pattern.kind);
    for (struct kv_rule_item item; kv_rules_next(&selector, &item);) {
        bool gives_as_much =
            needed ? (rights_of(item.kind) & needed) == needed : item.kind == KV_RULE_CHANNELS;
        bool is_same = item.text.count == pattern.text.count &&
                       memcmp(item.text.data, pattern.text.data, item.text.count) == 0;
        if (gives_as_much && (is_same || is_star(item.text)))
            return true;
    }
    return false;
}

static bool
covers_patterns(struct kv_arg selector, struct kv_arg narrow_selector)
{
    for (struct kv_rule_item item; kv_rules_next(&narrow_selector, &item);)
        if ((rights_of(item.kind) || item.kind == KV_RULE_CHANNELS) &&
            !covers_pattern(selector, item))
            return false;
    return true;
}

static bool
may_run(struct kv_arg selector, const struct kv_request *request)
{
    return allows_command(selector, request) &&
           check_reach(selector, request).refusal == KV_ALLOWED;
}

/* @first_argument is empty for the command as such. */
static bool
covers_command(struct kv_arg wide, struct kv_arg narrow_selector, const struct kv_command *command,
               struct kv_arg first_argument)
{
    const struct kv_arg argv[] = {{(const uint8_t *)command->name, strlen(command->name)},
                                  first_argument};
    const struct kv_request request = kv_request_of(command, argv, first_argument.count ? 2 : 1);
    if (command->flags & KV_FLAG_NO_AUTH || !may_run(narrow_selector, &request))
        return true;
    for (bool has_more = true; has_more;) {
        struct kv_arg selector;
        has_more = kv_rules_next_selector(&wide, &selector);
        if (may_run(selector, &request) && covers_patterns(selector, narrow_selector))
            return true;
    }
    return false;
}

static bool
covers_selector(struct kv_arg wide, struct kv_arg selector)
{
    const struct kv_command *command;
    for (size_t i = 0; (command = kv_command_at(i)); i++) {
        if (!covers_command(wide, selector, command, ARG("")))
            return false;
        for (const struct kv_subcommands *some = command->subcommands; some && some->names; some++)
            for (const char *names = some->names; *names;)
                if (!covers_command(wide, selector, command, kv_subcommand_next(&names)))
                    return false;
    }
    /* A rule such as "+select|0" names a first argument that the table does not list. */
    struct kv_arg rest = selector;
    for (struct kv_rule_item item; kv_rules_next(&rest, &item);) {
        const uint8_t *bar = memchr(item.text.data, '|', item.text.count);
        if (item.kind != KV_RULE_ALLOW_COMMAND || !bar)
            continue;
        size_t name_bytes = (size_t)(bar - item.text.data);
        command = kv_command_find((struct kv_arg){item.text.data, name_bytes});
        if (command && !covers_command(wide, selector, command,
                                       (struct kv_arg){bar + 1, item.text.count - name_bytes - 1}))
            return false;
    }
    return true;
}

bool
kv_rules_cover(struct kv_arg wide, struct kv_arg narrow)
{
    for (bool has_more = true; has_more;) {
        struct kv_arg selector;
        has_more = kv_rules_next_selector(&narrow, &selector);
        if (!covers_selector(wide, selector))
            return false;
    }
    return true;
}

/* ---- roles ---- */

enum skein_role
kv_rules_role(struct kv_arg rules)
{
    const struct kv_arg proofs[][3] = {
        [SKEIN_ROLE_MONITOR] = {ARG("config"), ARG("get"), ARG("*")},
        [SKEIN_ROLE_MEMBER_MANAGER] = {ARG("skein"), ARG("add"), ARG("1")},
        [SKEIN_ROLE_ADMIN] = {ARG("acl"), ARG("setuser"), ARG("name")}};
    for (enum skein_role role = SKEIN_ROLE_ADMIN; role > SKEIN_ROLE_OBSERVER; role--) {
        struct kv_request request =
            kv_request_of(kv_command_find(proofs[role][0]), proofs[role], 3);
        if (kv_rules_check(rules, &request).refusal == KV_ALLOWED)
            return role;
    }
    return SKEIN_ROLE_OBSERVER;
}
