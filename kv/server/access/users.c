/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/server/access/users.h"

#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "base/mem.h"
#include "core/io/text_file.h"
#include "net/identity/key_error.h"
#include "skein/key.h"

#define HASH_PREFIX "sha256:"
#define HASH_DIGITS (2 * (size_t)DIGEST_BYTES)
#define IF_LITERAL "; if it really is the password, give its digest as sha256:DIGITS"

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
    struct text_file file;
    if (text_file_from(&file, text.data, text.count, TEXT_FILE_LINES) < 0)
        return refuse(out_why, file.why);
    text_file_trim(&file);
    int rc = strchr(file.text, '\n')
                 ? refuse(out_why, "it has several lines; it must hold only the password")
                 : check_password((struct kv_arg){(const uint8_t *)file.text, file.bytes}, out_why);
    /* The loader changes nothing within a line, so @text holds the same bytes. */
    if (rc == 0)
        *out_password =
            (struct kv_arg){memmem(text.data, text.count, file.text, file.bytes), file.bytes};
    text_file_deinit(&file);
    return rc;
}

static int
hash_password(struct kv_arg password, struct kv_user *user, char out_why[256])
{
    if (!digest_available())
        return refuse(out_why, key_error_text(-EOPNOTSUPP));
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

/* ---- telling a password from what only stands in its place ---- */

static bool
begins_in_any_case(struct kv_arg text, const char *prefix)
{
    return text.count >= strlen(prefix) &&
           strncasecmp((const char *)text.data, prefix, strlen(prefix)) == 0;
}

static size_t
span(struct kv_arg text, int (*belongs)(int))
{
    size_t count = 0;
    while (count < text.count && belongs(text.data[count]))
        count++;
    return count;
}

static size_t
comment_mark_bytes(struct kv_arg text)
{
    size_t count = begins_with(text, "//") ? 2 : 0;
    while (count < text.count && (text.data[count] == '#' || text.data[count] == ';'))
        count++;
    return count;
}

/* "#", "#TODO" and "//note:" begin comments. A generated password such as "#x7%q" does not. */
static bool
begins_comment(struct kv_arg word)
{
    if (take(&word, comment_mark_bytes(word)).count == 0)
        return false;
    take(&word, span(word, isalpha));
    return word.count == 0 || equals(word, ":");
}

/* Removes "sha256:" in its usual spellings, or the "#" of Redis. False if @text is no digest. */
static bool
take_digest_prefix(struct kv_arg *text)
{
    static const char *const prefixes[] = {HASH_PREFIX, "sha-256:", "sha256=", "sha256 ",
                                           "{sha256}"};
    for (size_t i = 0; i < BASE_COUNT_OF(prefixes); i++) {
        if (begins_in_any_case(*text, prefixes[i])) {
            take(text, strlen(prefixes[i]));
            trim(text);
            return true;
        }
    }
    /* Half of the digits are enough, so that a digest that was cut short is refused. */
    if (!begins_with(*text, "#") ||
        span((struct kv_arg){text->data + 1, text->count - 1}, isxdigit) < HASH_DIGITS / 2)
        return false;
    take(text, 1);
    return true;
}

/* The digits may be followed by the "-" that sha256sum prints, and by a comment. */
static int
parse_digest(struct kv_arg text, struct kv_user *user, char out_why[256])
{
    struct kv_arg word = take_word(&text);
    struct skein_public_key digits;
    if (!digest_available())
        return refuse(out_why, key_error_text(-EOPNOTSUPP));
    if (equals(text, "-") || begins_with(text, "- "))
        take_word(&text);
    if ((text.count > 0 && comment_mark_bytes(text) == 0) ||
        skein_public_key_parse(&digits, (const char *)word.data, word.count) < 0)
        return refuse(out_why, HASH_PREFIX " must be followed by 64 hexadecimal digits only");
    digest_sha256("", 0, user->password_digest);
    if (memcmp(user->password_digest, digits.bytes, DIGEST_BYTES) == 0)
        return refuse(out_why, "this is the digest of an empty password");
    memcpy(user->password_digest, digits.bytes, DIGEST_BYTES);
    return 0;
}

/* Why @text, which is not empty, was hardly meant as a literal password; or NULL. Taking it
 * literally would make a password that can be guessed, or that its author thinks is hashed. */
static const char *
objection_to(struct kv_arg text)
{
    static const char *const other_hashes[] = {"sha1:",  "sha512:", "md5:",   "bcrypt:", "{sha}",
                                               "{ssha}", "$2a$",    "$2b$",   "$2y$",    "$5$",
                                               "$6$",    "$apr1$",  "$argon2"};
    uint8_t first = text.data[0], last = text.data[text.count - 1];
    for (size_t i = 0; i < BASE_COUNT_OF(other_hashes); i++)
        if (begins_in_any_case(text, other_hashes[i]))
            return "only SHA-256 digests are supported, as sha256:DIGITS";
    if (span(text, isxdigit) == HASH_DIGITS && text.count > HASH_DIGITS &&
        is_space(text.data[HASH_DIGITS]) && last == '-')
        return "this looks like the output of sha256sum; put sha256: before it";
    if (text.count == strlen("nopass") && begins_in_any_case(text, "nopass"))
        return "every user needs a password; nopass is not supported";
    if (text.count > 1 && first == last && (first == '"' || first == '\''))
        return "the password is in quotes, which would become part of it" IF_LITERAL;
    if ((begins_with(text, "${") || begins_with(text, "{{")) && last == '}')
        return "the password is a variable that was not replaced" IF_LITERAL;
    while (text.count > 0)
        if (begins_comment(take_word(&text)))
            return "a comment would become the password or part of it; give it its own "
                   "line" IF_LITERAL;
    return NULL;
}

static int
parse_password(struct kv_arg text, struct kv_user *user, char out_why[256])
{
    if (take_digest_prefix(&text))
        return parse_digest(text, user, out_why);
    const char *objection = text.count > 0 ? objection_to(text) : NULL;
    return objection ? refuse(out_why, objection) : hash_password(text, user, out_why);
}

int
kv_users_add_default(struct kv_users *users, struct kv_arg password, char out_why[256])
{
    struct kv_user user = {.name = KV_USER_DEFAULT, .preset = KV_PRESET_ADMIN};
    int rc = parse_password(password, &user, out_why);
    return rc < 0 ? rc : kv_users_add(users, &user, out_why);
}

/* ---- the users file ---- */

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
    struct text_file file;
    if (text_file_from(&file, text.data, text.count, TEXT_FILE_LINES) < 0)
        return refuse(out_why, file.why);
    int rc = 0;
    bool has_text = false;
    for (const char *next; rc == 0 && (next = text_file_next_line(&file));) {
        char why[256];
        struct kv_arg line = {(const uint8_t *)next, strlen(next)};
        trim(&line);
        has_text |= line.count > 0;
        if (line.count > 0 && comment_mark_bytes(line) == 0 &&
            (rc = parse_line(users, line, why)) < 0)
            snprintf(out_why, 256, "line %u: %.200s", (unsigned)file.line, why);
    }
    text_file_deinit(&file);
    users->had_blank_file = !has_text;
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
        memchr(name.data, 0, name.count) || kv_account_name_is_reserved(name))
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
    if (kv_account_name_is_reserved(name))
        return NULL;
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
