/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/server/users.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "skein/key.h"

#define HASH_PREFIX "sha256:"

static int
refuse(char out_why[256], const char *why)
{
    snprintf(out_why, 256, "%s", why);
    return -SKEIN_EINVALID;
}

static bool
begins_with(struct kv_arg text, const char *prefix)
{
    return text.count >= strlen(prefix) && memcmp(text.data, prefix, strlen(prefix)) == 0;
}

static bool
equals(struct kv_arg text, const char *word)
{
    return text.count == strlen(word) && begins_with(text, word);
}

static struct kv_arg
take(struct kv_arg *text, size_t count)
{
    struct kv_arg head = {text->data, count};
    *text = (struct kv_arg){text->data + count, text->count - count};
    return head;
}

static bool
is_space(uint8_t c)
{
    return c == ' ' || c == '\t' || c == '\r' || c == '\n';
}

static void
trim(struct kv_arg *text)
{
    while (text->count > 0 && is_space(text->data[0]))
        take(text, 1);
    while (text->count > 0 && is_space(text->data[text->count - 1]))
        text->count--;
}

static struct kv_arg
take_line(struct kv_arg *text)
{
    size_t count = 0;
    while (count < text->count && text->data[count] != '\n' && text->data[count] != '\r')
        count++;
    struct kv_arg line = take(text, count);
    take(text, begins_with(*text, "\r\n") ? 2 : text->count > 0);
    return line;
}

static struct kv_arg
take_word(struct kv_arg *line)
{
    size_t count = 0;
    while (count < line->count && !is_space(line->data[count]))
        count++;
    struct kv_arg word = take(line, count);
    trim(line);
    return word;
}

static int
open_text(struct kv_arg *text, char out_why[256])
{
    if (text->count > 0 && memchr(text->data, 0, text->count))
        return refuse(out_why, "it is UTF-16 or binary; save it as UTF-8");
    if (begins_with(*text, "\xef\xbb\xbf"))
        take(text, 3);
    return 0;
}

static int
check_password(struct kv_arg password, char out_why[256])
{
    if (password.count > 0 && password.count <= KV_PASSWORD_BYTES_MAX)
        return 0;
    snprintf(out_why, 256, "a password must have 1 to %d bytes", KV_PASSWORD_BYTES_MAX);
    return -SKEIN_EINVALID;
}

int
kv_password_parse(struct kv_arg text, struct kv_arg *out_password, char out_why[256])
{
    int rc = open_text(&text, out_why);
    if (rc < 0)
        return rc;
    trim(&text);
    *out_password = take_line(&text);
    if (text.count > 0)
        return refuse(out_why, "it has several lines; it must hold only the password");
    return check_password(*out_password, out_why);
}

static int
hash_password(struct kv_arg password, struct kv_user *user, char out_why[256])
{
    if (!digest_available())
        return refuse(out_why, skein_key_error_text(-EOPNOTSUPP));
    digest_sha256(password.data, password.count, user->password_digest);
    return check_password(password, out_why);
}

int
kv_users_add(struct kv_users *users, const struct kv_user *user, char out_why[256])
{
    for (size_t i = 0; i < users->count; i++) {
        if (strcmp(users->list[i].name, user->name) == 0 && users->list[i].preset != user->preset) {
            snprintf(out_why, 256, "the user %s already has %s rights", user->name,
                     kv_preset_name(users->list[i].preset));
            return -SKEIN_EINVALID;
        }
    }
    if (users->count == KV_USER_COUNT_MAX) {
        snprintf(out_why, 256, "more than %d passwords", KV_USER_COUNT_MAX);
        return -SKEIN_EINVALID;
    }
    mem_grow(&users->list, &users->capacity, users->count, sizeof(*users->list));
    users->list[users->count++] = *user;
    return 0;
}

int
kv_users_add_default(struct kv_users *users, struct kv_arg password, char out_why[256])
{
    struct kv_user user = {.name = KV_USER_DEFAULT, .preset = KV_PRESET_ADMIN};
    int rc = hash_password(password, &user, out_why);
    return rc < 0 ? rc : kv_users_add(users, &user, out_why);
}

static int
parse_password(struct kv_arg text, struct kv_user *user, char out_why[256])
{
    /* In Redis this word means "no password". Taking it literally would make a guessable one. */
    if (equals(text, "nopass"))
        return refuse(out_why, "every user needs a password; nopass is not supported");
    int rc = hash_password(text, user, out_why);
    if (rc < 0 || !begins_with(text, HASH_PREFIX))
        return rc;
    struct skein_public_key digits;
    take(&text, strlen(HASH_PREFIX));
    if (skein_public_key_parse(&digits, (const char *)text.data, text.count) < 0)
        return refuse(out_why, HASH_PREFIX " must be followed by 64 hexadecimal digits only");
    memcpy(user->password_digest, digits.bytes, DIGEST_BYTES);
    return 0;
}

/* Whether @rest, which follows the word "user", is a name and Redis' rules. "user admin on >x ~*"
 * also has the form of our lines, and would make an admin whose password is those rules. */
static bool
is_redis_user(struct kv_arg rest)
{
    bool has_switch = false, has_rule = false;
    take_word(&rest);
    while (rest.count > 0) {
        struct kv_arg word = take_word(&rest);
        has_switch |= equals(word, "on") || equals(word, "off");
        has_rule |= (word.count > 1 && strchr(">#~%&+-", word.data[0])) || equals(word, "nopass") ||
                    equals(word, "allkeys") || equals(word, "allcommands");
    }
    return has_switch && has_rule;
}

static int
parse_line(struct kv_users *users, struct kv_arg line, char out_why[256])
{
    struct kv_user user = {.preset = KV_PRESET_NONE};
    struct kv_arg name = take_word(&line);
    if (equals(name, "user") && is_redis_user(line))
        return refuse(out_why, "this is a user in Redis' ACL format; give its rules to ACL SETUSER "
                               "instead. A line here is NAME read-only|read-write|admin PASSWORD");
    struct kv_arg rights = take_word(&line);
    for (enum kv_preset r = KV_PRESET_ADMIN; r <= KV_PRESET_READ_WRITE; r++)
        if (equals(rights, kv_preset_name(r)))
            user.preset = r;
    if (user.preset == KV_PRESET_NONE || line.count == 0)
        return refuse(out_why, "expected NAME read-only|read-write|admin PASSWORD");
    if (!kv_account_name_ok(name))
        return refuse(out_why, "a name has at most 64 bytes and no control characters");
    memcpy(user.name, name.data, name.count);
    int rc = parse_password(line, &user, out_why);
    return rc < 0 ? rc : kv_users_add(users, &user, out_why);
}

int
kv_users_parse(struct kv_users *users, struct kv_arg text, char out_why[256])
{
    int rc = open_text(&text, out_why);
    for (size_t number = 1; rc == 0 && text.count > 0; number++) {
        char why[256];
        struct kv_arg line = take_line(&text);
        trim(&line);
        if (line.count > 0 && line.data[0] != '#' && (rc = parse_line(users, line, why)) < 0)
            snprintf(out_why, 256, "line %zu: %.200s", number, why);
    }
    return rc;
}

void
kv_users_deinit(struct kv_users *users)
{
    mem_free(users->list);
    *users = (struct kv_users){0};
}

const struct kv_user *
kv_users_find(const struct kv_users *users, struct kv_arg name, struct kv_arg password)
{
    struct kv_user given = {0};
    if (name.count > KV_USER_NAME_BYTES_MAX || password.count > KV_PASSWORD_BYTES_MAX ||
        memchr(name.data, 0, name.count))
        return NULL;
    memcpy(given.name, name.data, name.count);
    digest_sha256(password.data, password.count, given.password_digest);
    const struct kv_user *found = NULL;
    for (size_t i = 0; i < users->count; i++) {
        const struct kv_user *user = &users->list[i];
        bool same_name = digest_equal(user->name, given.name, sizeof(given.name));
        bool same_password =
            digest_equal(user->password_digest, given.password_digest, DIGEST_BYTES);
        if (same_name && same_password)
            found = user;
    }
    return found;
}

const struct kv_user *
kv_users_named(const struct kv_users *users, struct kv_arg name)
{
    for (size_t i = 0; i < users->count; i++)
        if (equals(name, users->list[i].name))
            return &users->list[i];
    return NULL;
}

bool
kv_users_has(const struct kv_users *users, const struct kv_user *user)
{
    for (size_t i = 0; i < users->count; i++)
        if (users->list[i].preset == user->preset && strcmp(users->list[i].name, user->name) == 0 &&
            memcmp(users->list[i].password_digest, user->password_digest, DIGEST_BYTES) == 0)
            return true;
    return false;
}
