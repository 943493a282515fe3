/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_RULES_H
#define KV_RULES_H

#include "resp/arg.h"
#include "skein/admin.h"

/*
 * What an identity may do (docs/design/store.md). Nothing here does I/O.
 *
 * Rules are flat bytes, so the same form is stored, sent along with a script, and read by any
 * shard:
 *
 *   rules = item ...      item = u8 enum kv_rule | u16 bytes | bytes
 *
 * KV_RULE_SELECTOR divides them into selectors. A command is allowed if one selector allows the
 * command, all of its keys and all of its channels. Of the items that match a command the last one
 * decides. Reading stops at a malformed item, so bytes from a peer need no other check.
 */

struct kv_command;

enum kv_rule {
    KV_RULE_ALLOW_CATEGORY = 1, /* u8: the number of its bit, or KV_RULE_ALL */
    KV_RULE_DENY_CATEGORY,
    KV_RULE_ALLOW_COMMAND, /* "name" or "name|subcommand", in lower case */
    KV_RULE_DENY_COMMAND,
    KV_RULE_READ_KEYS, /* a pattern */
    KV_RULE_WRITE_KEYS,
    KV_RULE_KEYS,
    KV_RULE_CHANNELS,
    KV_RULE_SELECTOR
};
#define KV_RULE_ALL 255

struct kv_rule_item {
    enum kv_rule kind;
    struct kv_arg text;
};
/* kv_rules_next - take the first item of @rules. False at their end. */
bool kv_rules_next(struct kv_arg *rules, struct kv_rule_item *out_item);
/* kv_rules_next_selector - take the items before the next KV_RULE_SELECTOR, and that item.
 * **Returns** whether another selector follows. */
bool kv_rules_next_selector(struct kv_arg *rules, struct kv_arg *out_selector);

/* The predefined rules. The first five are the values of enum skein_role. */
enum kv_preset {
    KV_PRESET_NONE,
    KV_PRESET_OBSERVER,
    KV_PRESET_MONITOR,
    KV_PRESET_MEMBER_MANAGER,
    KV_PRESET_ADMIN,
    KV_PRESET_READ_ONLY,
    KV_PRESET_READ_WRITE,
    KV_PRESET_CUSTOM /* none of them: the rules come from ACL SETUSER */
};
struct kv_arg kv_preset_rules(enum kv_preset preset);
const char *kv_preset_name(enum kv_preset preset);

/* A command to judge, whose arity may be wrong. */
struct kv_request {
    const struct kv_command *command;
    uint32_t categories;
    const struct kv_arg *argv;
    uint32_t argc;
};
struct kv_request kv_request_of(const struct kv_command *command, const struct kv_arg *argv,
                                uint32_t argc);

/* Ordered by how far a selector got. */
enum kv_refusal { KV_ALLOWED, KV_REFUSED_COMMAND, KV_REFUSED_KEY, KV_REFUSED_CHANNEL };
struct kv_verdict {
    enum kv_refusal refusal;
    struct kv_arg object; /* the key or channel; "*" if the command needs them all */
    bool needs_all;
};

struct kv_verdict kv_rules_check(struct kv_arg rules, const struct kv_request *request);
/* kv_rules_deny - whether a rule with a minus matches the command, which a later one may undo. */
bool kv_rules_deny(struct kv_arg rules, const struct kv_request *request);
/* kv_rules_have - whether some selector has exactly this item. */
bool kv_rules_have(struct kv_arg rules, enum kv_rule kind, const char *text);
/* kv_rules_cover - whether @wide surely allows all that @narrow does. Two patterns are compared as
 * texts, so the answer may be a false no. It visits every command. */
bool kv_rules_cover(struct kv_arg wide, struct kv_arg narrow);
/* kv_rules_reveal_key - whether a user who may list keys, or hear of them, may learn of @key. One
 * selector must have both the right to read it and a command that reads. */
enum kv_reveal { KV_REVEAL_IN_LIST, KV_REVEAL_IN_EVENT };
bool kv_rules_reveal_key(struct kv_arg rules, struct kv_arg key, enum kv_reveal where);
/* kv_rules_allow_channel - a pattern must be among the rules letter for letter, as in Redis. */
bool kv_rules_allow_channel(struct kv_arg rules, struct kv_arg channel, bool is_pattern);
/* kv_rules_role - on the management ports: the highest role whose commands the rules allow, and at
 * least observer. */
enum skein_role kv_rules_role(struct kv_arg rules);

/* kv_request_name - "get" or "client|kill". Returns @out. */
#define KV_REQUEST_NAME_BYTES 64
const char *kv_request_name(const struct kv_request *request, char out[KV_REQUEST_NAME_BYTES]);

/* How the error of a script that was refused something begins. The object follows in quotes. */
extern const char *const kv_script_refusals[KV_REFUSED_CHANNEL + 1];

#endif
