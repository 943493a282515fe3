/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_USERS_H
#define KV_USERS_H

#include "kv/acl/account.h"
#include "net/identity/digest.h"

/*
 * The users of a node's flags and files, each with predefined rules. Nothing here does I/O.
 *
 * A users file has one line for each password, so a user may have two while one replaces the other:
 *
 *     # NAME  RIGHTS      PASSWORD
 *     app     read-write  the rest of the line
 *     ops     admin       sha256:<64 hexadecimal digits>
 *
 * A line with a reserved name (kv/acl/account.h) stays in the table, because earlier releases
 * started with it, but no lookup finds it.
 */

#define KV_USER_COUNT_MAX 1024

struct kv_user {
    char name[KV_USER_NAME_BYTES_MAX + 1];
    enum kv_preset preset;
    uint8_t password_digest[DIGEST_BYTES];
};

/* Zeroed memory is an empty table. */
struct kv_users {
    struct kv_user *list;
    size_t count, capacity;
    bool had_blank_file; /* the last file parsed had no text, not even a comment */
};

/* The functions that take @out_why return 0, or -SKEIN_EINVALID with a reason that never quotes a
 * password. */

int kv_users_add(struct kv_users *users, const struct kv_user *user,
                 char out_why[256]) SKEIN_MUST_CHECK;
/* kv_users_add_default - add the user of --requirepass, an admin. */
int kv_users_add_default(struct kv_users *users, struct kv_arg password,
                         char out_why[256]) SKEIN_MUST_CHECK;
/* kv_users_parse - add the users of a file, which may have none. */
int kv_users_parse(struct kv_users *users, struct kv_arg text, char out_why[256]) SKEIN_MUST_CHECK;
/* kv_password_parse - the password in a file of one line, as a view into @text. */
int kv_password_parse(struct kv_arg text, struct kv_arg *out_password,
                      char out_why[256]) SKEIN_MUST_CHECK;
void kv_users_deinit(struct kv_users *users);

/* kv_users_find - NULL if name or password is wrong. The time taken does not reveal which. */
const struct kv_user *kv_users_find(const struct kv_users *users, struct kv_arg name,
                                    struct kv_arg password);
/* kv_users_has - whether @user is in the table with the same password and rights. */
bool kv_users_has(const struct kv_users *users, const struct kv_user *user);

/* kv_users_named - the first line of the user @name, or NULL. */
const struct kv_user *kv_users_named(const struct kv_users *users, struct kv_arg name);

#endif
