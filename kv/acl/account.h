/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_ACCOUNT_H
#define KV_ACCOUNT_H

#include "base/bytes.h"
#include "kv/acl/rules.h"

/*
 * A user with its passwords and rules: its record in the registry, and the language of ACL SETUSER.
 * Nothing here does I/O.
 *
 *   u8 version | u8 role | u8 flags | u8 bytes | name | u8 count | count x SHA-256 | rules
 *
 * The management API reads the first three bytes (cluster/admin/access.h).
 */

struct wire_writer;

#define KV_USER_NAME_BYTES_MAX 64
#define KV_PASSWORD_BYTES_MAX 512
#define KV_USER_DEFAULT "default"

/* Views into a record, or into constants. */
struct kv_account {
    struct kv_arg name, digests, rules;
    bool is_on, needs_no_password;
    enum kv_preset preset; /* KV_PRESET_CUSTOM if it comes from a record */
    struct bytes record;   /* may hold the views; bytes_unref it */
};

/* kv_account_name_ok - 1 to 64 bytes, without spaces and control characters. */
bool kv_account_name_ok(struct kv_arg name);
/* kv_account_name_is_reserved - whether the user holds the rules of a token, a key or a
 * certificate, so that no password may log in as it. */
bool kv_account_name_is_reserved(struct kv_arg name);
/* kv_account_name_is_certificate - the same for a certificate alone. */
bool kv_account_name_is_certificate(struct kv_arg name);
/* kv_account_may_hold_password - whether a word of ACL SETUSER is a password or a digest,
 * or has one attached because a space is missing. */
bool kv_account_may_hold_password(struct kv_arg word);
/* kv_account_decode - a record that cannot be read gives false, and a user who may do nothing.
 * **Ownership**: @out_account takes @record. */
bool kv_account_decode(struct bytes record, struct kv_account *out_account);
/* kv_account_accepts - whether the user may log in with @password. */
bool kv_account_accepts(const struct kv_account *account, struct kv_arg password);

/* kv_account_edit - append the record of @account after @modifiers to @out_record.
 * **Returns** false, with an error for the client in @out_why, if one of them is wrong. */
bool kv_account_edit(const struct kv_account *account, const struct kv_arg *modifiers,
                     uint32_t count, struct wire_writer *out_record, char out_why[512]);

/* These append the modifiers that would build one part of a selector, or the whole user. */
void kv_selector_describe_keys(struct kv_arg selector, struct wire_writer *out);
void kv_selector_describe_channels(struct kv_arg selector, struct wire_writer *out);
void kv_selector_describe_commands(struct kv_arg selector, struct wire_writer *out);
void kv_account_describe(const struct kv_account *account, struct wire_writer *out);
/* kv_account_describe_digest - append digest number @n in hexadecimal. */
void kv_account_describe_digest(const struct kv_account *account, size_t n,
                                struct wire_writer *out);

#endif
