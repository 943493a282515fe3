/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/acl/account.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "cluster/admin/access.h"
#include "kv/command/command.h"
#include "net/identity/digest.h"

#define PASSWORD_COUNT_MAX 32u
#define QUOTED_BYTES_MAX 128
#define KIND(kind) (1u << (kind))
#define COMMAND_KINDS (KIND(KV_RULE_ALLOW_COMMAND) | KIND(KV_RULE_DENY_COMMAND))
#define CATEGORY_KINDS (KIND(KV_RULE_ALLOW_CATEGORY) | KIND(KV_RULE_DENY_CATEGORY))
#define KEY_KINDS (KIND(KV_RULE_READ_KEYS) | KIND(KV_RULE_WRITE_KEYS) | KIND(KV_RULE_KEYS))

static const char syntax_error[] = "Syntax error";
static const char unknown_name[] = "Unknown command or category name in ACL";
static const char too_long[] = "The user's rules would take more than 8 KiB";
static const char hex_digits[] = "0123456789abcdef";

static struct kv_arg
view_of(const struct wire_writer *bytes)
{
    return (struct kv_arg){bytes->data, bytes->count};
}

static struct kv_arg
after(struct kv_arg text, size_t count)
{
    return (struct kv_arg){text.data + count, text.count - count};
}

static bool
is(struct kv_arg text, const char *word)
{
    return text.count == strlen(word) &&
           strncasecmp((const char *)text.data, word, text.count) == 0;
}

static bool
is_same(struct kv_arg a, struct kv_arg b)
{
    return a.count == b.count && (a.count == 0 || memcmp(a.data, b.data, a.count) == 0);
}

static bool
has_space(struct kv_arg text)
{
    for (size_t i = 0; i < text.count; i++)
        if (text.data[i] == 0 || isspace(text.data[i]))
            return true;
    return false;
}

bool
kv_account_name_ok(struct kv_arg name)
{
    bool valid = name.count > 0 && name.count <= KV_USER_NAME_BYTES_MAX;
    for (size_t i = 0; i < name.count && valid; i++)
        valid = name.data[i] > ' ' && name.data[i] != 0x7f;
    return valid;
}

static bool
begins(struct kv_arg text, const char *prefix)
{
    return text.count >= strlen(prefix) && memcmp(text.data, prefix, strlen(prefix)) == 0;
}

bool
kv_account_name_is_certificate(struct kv_arg name)
{
    return begins(name, ACCESS_OF_CERTIFICATE);
}

bool
kv_account_name_is_reserved(struct kv_arg name)
{
    return begins(name, ACCESS_OF_TOKEN) || begins(name, ACCESS_OF_KEY) ||
           kv_account_name_is_certificate(name);
}

bool
kv_account_may_hold_password(struct kv_arg word)
{
    return word.count > 0 && (strchr("<#!", word.data[0]) || memchr(word.data, '>', word.count));
}

bool
kv_account_decode(struct bytes record, struct kv_account *out_account)
{
    struct wire_reader in = wire_reader_of(record.data, record.count);
    struct kv_account account = {.preset = KV_PRESET_CUSTOM, .record = record};
    *out_account = account;
    uint8_t version = wire_get_u8(&in);
    wire_get_u8(&in); /* the role follows from the rules */
    uint8_t flags = wire_get_u8(&in);
    account.name.count = wire_get_u8(&in);
    account.name.data = wire_get_raw(&in, account.name.count);
    account.digests.count = (size_t)wire_get_u8(&in) * DIGEST_BYTES;
    account.digests.data = wire_get_raw(&in, account.digests.count);
    if (in.failed || version != ACCESS_USER_VERSION || !kv_account_name_ok(account.name))
        return false;
    account.rules = (struct kv_arg){in.at, wire_left(&in)};
    account.is_on = flags & ACCESS_USER_ON;
    account.needs_no_password = flags & ACCESS_USER_NOPASS;
    *out_account = account;
    return true;
}

bool
kv_account_accepts(const struct kv_account *account, struct kv_arg password)
{
    uint8_t digest[DIGEST_BYTES];
    bool found = account->needs_no_password;
    if (account->digests.count > 0 && digest_available()) {
        digest_sha256(password.data, password.count, digest);
        for (size_t at = 0; at < account->digests.count; at += DIGEST_BYTES)
            found |= digest_equal(account->digests.data + at, digest, DIGEST_BYTES);
    }
    return found && account->is_on;
}

/* ---- editing a selector; each function returns NULL, or why the modifier is wrong ---- */

static void
put_item(struct wire_writer *selector, enum kv_rule kind, struct kv_arg text)
{
    wire_put_u8(selector, (uint8_t)kind);
    wire_put_u16(selector, (uint16_t)text.count);
    wire_put_raw(selector, text.data, text.count);
}

/* Removes the items of @kinds, or only those with @text. Returns their kinds. A rule that is given
 * again thus replaces itself, so a program that sets up its user at every start adds nothing. */
static unsigned
remove_items(struct wire_writer *selector, unsigned kinds, const struct kv_arg *text)
{
    struct wire_writer kept = {0};
    struct kv_arg rest = view_of(selector);
    unsigned removed = 0;
    for (struct kv_rule_item item; kv_rules_next(&rest, &item);) {
        if (item.kind <= KV_RULE_SELECTOR && kinds & KIND(item.kind) &&
            (!text || is_same(item.text, *text)))
            removed |= KIND(item.kind);
        else
            put_item(&kept, item.kind, item.text);
    }
    wire_writer_deinit(selector);
    *selector = kept;
    return removed;
}

static bool
has_star(const struct wire_writer *selector, enum kv_rule kind)
{
    struct kv_arg rest = view_of(selector);
    for (struct kv_rule_item item; kv_rules_next(&rest, &item);)
        if (item.kind == kind && is(item.text, "*"))
            return true;
    return false;
}

static const char *
add_pattern(struct wire_writer *selector, enum kv_rule kind, struct kv_arg pattern)
{
    bool is_channel = kind == KV_RULE_CHANNELS;
    enum kv_rule widest = is_channel ? KV_RULE_CHANNELS : KV_RULE_KEYS;
    unsigned kinds = is_channel ? KIND(KV_RULE_CHANNELS) : KEY_KINDS;
    bool is_all = kind == widest && is(pattern, "*");
    if (!is_all && has_star(selector, widest))
        return is_channel ? "Adding a pattern after the * pattern (or the 'allchannels' flag) is "
                            "not valid and does not have any effect. Try 'resetchannels' to start "
                            "with an empty list of channels"
                          : "Adding a pattern after the * pattern (or the 'allkeys' flag) is not "
                            "valid and does not have any effect. Try 'resetkeys' to start with an "
                            "empty list of patterns";
    if (has_space(pattern))
        return syntax_error;
    unsigned removed = remove_items(selector, kinds, is_all ? NULL : &pattern);
    put_item(selector, removed & ~KIND(kind) ? widest : kind, pattern);
    return NULL;
}

/* %R~pattern, %W~pattern or %RW~pattern. */
static const char *
add_limited_pattern(struct wire_writer *selector, struct kv_arg word)
{
    bool reads = false, writes = false;
    size_t at = 1;
    for (; at < word.count && word.data[at] != '~'; at++) {
        int letter = toupper(word.data[at]);
        if (letter != 'R' && letter != 'W')
            return syntax_error;
        *(letter == 'R' ? &reads : &writes) = true;
    }
    if (at == 1 || at == word.count)
        return syntax_error;
    enum kv_rule kind = !writes ? KV_RULE_READ_KEYS : reads ? KV_RULE_KEYS : KV_RULE_WRITE_KEYS;
    return add_pattern(selector, kind, after(word, at + 1));
}

static const char *
add_category(struct wire_writer *selector, bool allows, struct kv_arg name)
{
    int found = is(name, "all") ? KV_RULE_ALL : kv_category_find(name);
    const uint8_t number = (uint8_t)found;
    const struct kv_arg text = {&number, 1};
    if (found < 0)
        return unknown_name;
    if (found == KV_RULE_ALL)
        remove_items(selector, CATEGORY_KINDS | COMMAND_KINDS, NULL);
    else
        remove_items(selector, CATEGORY_KINDS, &text);
    if (allows || found != KV_RULE_ALL)
        put_item(selector, allows ? KV_RULE_ALLOW_CATEGORY : KV_RULE_DENY_CATEGORY, text);
    return NULL;
}

/* Rules that were written for Redis often name these. */
static bool
is_only_in_redis(struct kv_arg name)
{
    const char *names =
        "bgrewriteaof debug failover lolwut migrate pfdebug pfselftest psync replicaof "
        "shutdown slaveof waitaof client|no-touch cluster|addslots cluster|addslotsrange "
        "cluster|bumpepoch cluster|count-failure-reports cluster|countkeysinslot cluster|delslots "
        "cluster|delslotsrange cluster|failover cluster|flushslots cluster|forget "
        "cluster|getkeysinslot cluster|links cluster|meet cluster|myshardid cluster|replicas "
        "cluster|replicate cluster|reset cluster|saveconfig cluster|set-config-epoch "
        "cluster|setslot cluster|slaves cluster|slot-stats latency|doctor latency|graph "
        "latency|histogram memory|doctor memory|help memory|malloc-stats memory|purge module|load "
        "module|loadex module|unload object|help script|debug";
    while (*names)
        if (is_same(kv_subcommand_next(&names), name))
            return true;
    return false;
}

static const char *
add_command(struct wire_writer *selector, bool allows, struct kv_arg given)
{
    uint8_t lower[KV_REQUEST_NAME_BYTES];
    const struct kv_arg text = {lower, given.count};
    if (given.count > sizeof(lower) || has_space(given))
        return unknown_name;
    for (size_t i = 0; i < given.count; i++)
        lower[i] = (uint8_t)tolower(given.data[i]);
    const uint8_t *bar = memchr(lower, '|', text.count);
    const struct kv_arg name = {lower, bar ? (size_t)(bar - lower) : text.count};
    const struct kv_command *command = kv_command_find(name);
    if (!command && !is_only_in_redis(name))
        return unknown_name;
    if (bar && name.count + 1 == text.count)
        return syntax_error;
    /* Without subcommands, "+select|0" allows one first argument. */
    if (bar && command && !is_only_in_redis(text) &&
        (command->subcommands ? !kv_subcommand_find(command, after(text, name.count + 1)).count
                              : !allows))
        return unknown_name;
    remove_items(selector, COMMAND_KINDS, &text);
    put_item(selector, allows ? KV_RULE_ALLOW_COMMAND : KV_RULE_DENY_COMMAND, text);
    return NULL;
}

static const char *
edit_selector(struct wire_writer *selector, struct kv_arg word)
{
    static const char *const aliases[][2] = {{"allkeys", "~*"},
                                             {"allchannels", "&*"},
                                             {"allcommands", "+@all"},
                                             {"nocommands", "-@all"}};
    for (size_t i = 0; i < BASE_COUNT_OF(aliases); i++)
        word = is(word, aliases[i][0]) ? kv_arg_of(aliases[i][1]) : word;
    if (is(word, "resetkeys") || is(word, "resetchannels")) {
        remove_items(selector, is(word, "resetkeys") ? KEY_KINDS : KIND(KV_RULE_CHANNELS), NULL);
        return NULL;
    }
    if (selector->count + word.count > REGISTRY_SWAP_BYTES_MAX)
        return too_long;
    uint8_t first = word.count ? word.data[0] : 0;
    if (first == '~' || first == '&')
        return add_pattern(selector, first == '~' ? KV_RULE_KEYS : KV_RULE_CHANNELS,
                           after(word, 1));
    if (first == '%')
        return add_limited_pattern(selector, word);
    if (first != '+' && first != '-')
        return syntax_error;
    return word.count > 1 && word.data[1] == '@'
               ? add_category(selector, first == '+', after(word, 2))
               : add_command(selector, first == '+', after(word, 1));
}

/* ---- editing a user ---- */

struct draft {
    bool is_on, needs_no_password;
    struct wire_writer digests, first, others; /* each of the other selectors with its separator */
};

static bool
parse_digest(struct kv_arg text, uint8_t out_digest[DIGEST_BYTES])
{
    bool valid = text.count == 2 * (size_t)DIGEST_BYTES;
    for (size_t i = 0; i < text.count && valid; i++) {
        const char *digit = text.data[i] ? strchr(hex_digits, text.data[i]) : NULL;
        if ((valid = digit != NULL))
            out_digest[i / 2] = (uint8_t)(out_digest[i / 2] << 4 | (digit - hex_digits));
    }
    return valid;
}

/* >password, <password, #digest or !digest. */
static const char *
edit_passwords(struct draft *draft, struct kv_arg word)
{
    struct wire_writer *digests = &draft->digests;
    uint8_t digest[DIGEST_BYTES] = {0};
    bool is_clear = word.data[0] == '>' || word.data[0] == '<';
    bool adds = word.data[0] == '>' || word.data[0] == '#';
    if (!digest_available())
        return "This build has no passwords, because it lacks TLS";
    if (is_clear && word.count - 1 > KV_PASSWORD_BYTES_MAX)
        return "A password has at most 512 bytes";
    if (is_clear && adds && word.count == 1)
        return "The password is empty; use nopass for a user who needs none";
    if (is_clear)
        digest_sha256(word.data + 1, word.count - 1, digest);
    else if (!parse_digest(after(word, 1), digest))
        return "The password hash must be exactly 64 characters and contain only lowercase "
               "hexadecimal characters";
    size_t at = 0;
    while (at < digests->count && memcmp(digests->data + at, digest, DIGEST_BYTES) != 0)
        at += DIGEST_BYTES;
    if (!adds && at == digests->count)
        return "The password you are trying to remove from the user does not exist";
    if (!adds) {
        digests->count -= DIGEST_BYTES;
        memmove(digests->data + at, digests->data + at + DIGEST_BYTES, digests->count - at);
        return NULL;
    }
    if (at == (size_t)PASSWORD_COUNT_MAX * DIGEST_BYTES)
        return "A user has at most 32 passwords";
    if (at == digests->count)
        wire_put_raw(digests, digest, DIGEST_BYTES);
    draft->needs_no_password = false;
    return NULL;
}

/* @text is what stands between the parentheses. */
static const char *
add_selector(struct draft *draft, struct kv_arg text)
{
    struct wire_writer selector = {0};
    const char *why = draft->others.count > REGISTRY_SWAP_BYTES_MAX ? too_long : NULL;
    while (text.count > 0 && !why) {
        const uint8_t *space = memchr(text.data, ' ', text.count);
        struct kv_arg word = {text.data, space ? (size_t)(space - text.data) : text.count};
        text = after(text, word.count + (space != NULL));
        why = word.count ? edit_selector(&selector, word) : NULL;
    }
    put_item(&draft->others, KV_RULE_SELECTOR, kv_arg_of(""));
    wire_put_raw(&draft->others, selector.data, selector.count);
    wire_writer_deinit(&selector);
    return why;
}

static const char *
edit(struct draft *draft, struct kv_arg word)
{
    bool resets = is(word, "reset");
    if (word.count == 0 || is(word, "sanitize-payload") || is(word, "skip-sanitize-payload"))
        return NULL; /* RESTORE always checks its payload */
    if (word.data[0] && strchr("><#!", word.data[0]))
        return edit_passwords(draft, word);
    if (word.data[0] == '(')
        return add_selector(draft, (struct kv_arg){word.data + 1, word.count - 2});
    if (is(word, "on") || is(word, "off")) {
        draft->is_on = is(word, "on");
    } else if (is(word, "nopass") || is(word, "resetpass")) {
        draft->needs_no_password = is(word, "nopass");
        draft->digests.count = 0;
    } else if (resets) {
        draft->is_on = draft->needs_no_password = false;
        draft->digests.count = draft->first.count = draft->others.count = 0;
    } else if (is(word, "clearselectors")) {
        draft->others.count = 0;
    } else {
        return edit_selector(&draft->first, word);
    }
    return NULL;
}

/* A selector may be spread over several arguments. Returns how many make up the next modifier, or 0
 * if its parenthesis is not closed. */
static uint32_t
join_modifier(const struct kv_arg *words, uint32_t count, struct wire_writer *out)
{
    bool opens = words[0].count > 0 && words[0].data[0] == '(';
    out->count = 0;
    for (uint32_t i = 0; i < count; i++) {
        wire_put_raw(out, " ", i > 0);
        wire_put_raw(out, words[i].data, words[i].count);
        if (!opens || out->data[out->count - 1] == ')')
            return i + 1;
    }
    return 0;
}

static void
encode(const struct draft *draft, struct kv_arg name, struct wire_writer *out)
{
    size_t begin = out->count;
    wire_put_u8(out, ACCESS_USER_VERSION);
    wire_put_u8(out, SKEIN_ROLE_NONE);
    wire_put_u8(out, (draft->is_on ? ACCESS_USER_ON : 0) |
                         (draft->needs_no_password ? ACCESS_USER_NOPASS : 0));
    wire_put_u8(out, (uint8_t)name.count);
    wire_put_raw(out, name.data, name.count);
    wire_put_u8(out, (uint8_t)(draft->digests.count / DIGEST_BYTES));
    wire_put_raw(out, draft->digests.data, draft->digests.count);
    size_t rules_at = out->count;
    wire_put_raw(out, draft->first.data, draft->first.count);
    wire_put_raw(out, draft->others.data, draft->others.count);
    out->data[begin + 1] = (uint8_t)kv_rules_role(after(view_of(out), rules_at));
}

bool
kv_account_edit(const struct kv_account *account, const struct kv_arg *modifiers, uint32_t count,
                struct wire_writer *out_record, char out_why[512])
{
    struct draft draft = {account->is_on, account->needs_no_password};
    struct wire_writer word = {0};
    struct kv_arg rest = account->rules, first;
    skein_assert(kv_account_name_ok(account->name));
    kv_rules_next_selector(&rest, &first);
    wire_put_raw(&draft.digests, account->digests.data, account->digests.count);
    wire_put_raw(&draft.first, first.data, first.count);
    if (first.count < account->rules.count)
        wire_put_raw(&draft.others, first.data + first.count, account->rules.count - first.count);
    out_why[0] = '\0';
    for (uint32_t at = 0, used; at < count && !out_why[0]; at += used) {
        used = join_modifier(modifiers + at, count - at, &word);
        const char *why = used ? edit(&draft, view_of(&word)) : NULL;
        size_t bytes = used ? word.count : modifiers[at].count;
        int shown = bytes < QUOTED_BYTES_MAX ? (int)bytes : QUOTED_BYTES_MAX;
        if (!used)
            snprintf(out_why, 512, "ERR Unmatched parenthesis in acl selector starting at '%.*s'.",
                     shown, (const char *)word.data);
        else if (why)
            snprintf(out_why, 512, "ERR Error in ACL SETUSER modifier '%.*s': %s", shown,
                     (const char *)word.data, why);
    }
    size_t begin = out_record->count;
    encode(&draft, account->name, out_record);
    if (!out_why[0] && out_record->count - begin > REGISTRY_SWAP_BYTES_MAX)
        snprintf(out_why, 512, "ERR %s", too_long);
    wire_writer_deinit(&word);
    wire_writer_deinit(&draft.digests);
    wire_writer_deinit(&draft.first);
    wire_writer_deinit(&draft.others);
    return !out_why[0];
}

/* ---- describing ---- */

static void
put_word(struct wire_writer *out, const char *prefix, struct kv_arg text)
{
    wire_put_raw(out, " ", out->count > 0 && out->data[out->count - 1] != ' ');
    wire_put_raw(out, prefix, strlen(prefix));
    wire_put_raw(out, text.data, text.count);
}

static void
describe_items(struct kv_arg selector, unsigned kinds, struct wire_writer *out)
{
    static const char *const prefixes[] = {"", "+@", "-@", "+", "-", "%R~", "%W~", "~", "&"};
    for (struct kv_rule_item item; kv_rules_next(&selector, &item);) {
        if (item.kind >= KV_RULE_SELECTOR || !(kinds & KIND(item.kind)))
            continue;
        if (CATEGORY_KINDS & KIND(item.kind) && item.text.count == 1)
            item.text = kv_arg_of(item.text.data[0] < KV_CATEGORY_COUNT
                                      ? kv_category_names[item.text.data[0]]
                                      : "all");
        put_word(out, prefixes[item.kind], item.text);
    }
}

void
kv_selector_describe_keys(struct kv_arg selector, struct wire_writer *out)
{
    describe_items(selector, KEY_KINDS, out);
}

void
kv_selector_describe_channels(struct kv_arg selector, struct wire_writer *out)
{
    describe_items(selector, KIND(KV_RULE_CHANNELS), out);
}

void
kv_selector_describe_commands(struct kv_arg selector, struct wire_writer *out)
{
    struct kv_arg rest = selector;
    bool allows_all = false;
    for (struct kv_rule_item item; kv_rules_next(&rest, &item);)
        allows_all |= item.kind == KV_RULE_ALLOW_CATEGORY && item.text.count == 1 &&
                      item.text.data[0] == KV_RULE_ALL;
    if (!allows_all)
        put_word(out, "-@all", kv_arg_of(""));
    describe_items(selector, CATEGORY_KINDS | COMMAND_KINDS, out);
}

void
kv_account_describe_digest(const struct kv_account *account, size_t n, struct wire_writer *out)
{
    const uint8_t *digest = account->digests.data + n * DIGEST_BYTES;
    for (size_t i = 0; i < DIGEST_BYTES; i++) {
        wire_put_u8(out, (uint8_t)hex_digits[digest[i] >> 4]);
        wire_put_u8(out, (uint8_t)hex_digits[digest[i] & 15]);
    }
}

static void
describe_selector(struct kv_arg selector, struct wire_writer *out)
{
    kv_selector_describe_keys(selector, out);
    if (!kv_rules_allow_channel(selector, kv_arg_of("*"), true))
        put_word(out, "resetchannels", kv_arg_of(""));
    kv_selector_describe_channels(selector, out);
    kv_selector_describe_commands(selector, out);
}

void
kv_account_describe(const struct kv_account *account, struct wire_writer *out)
{
    struct kv_arg rules = account->rules, selector;
    put_word(out, "user ", account->name);
    put_word(out, account->is_on ? "on" : "off",
             kv_arg_of(account->needs_no_password ? " nopass" : ""));
    for (size_t n = 0; n < account->digests.count / DIGEST_BYTES; n++) {
        put_word(out, "#", kv_arg_of(""));
        kv_account_describe_digest(account, n, out);
    }
    bool has_more = kv_rules_next_selector(&rules, &selector);
    describe_selector(selector, out);
    while (has_more) {
        struct wire_writer inner = {0};
        has_more = kv_rules_next_selector(&rules, &selector);
        describe_selector(selector, &inner);
        put_word(out, "(", view_of(&inner));
        wire_put_u8(out, ')');
        wire_writer_deinit(&inner);
    }
}
