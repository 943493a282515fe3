/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/admin/access.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "http/text.h"
#include "skein/shard.h"

/*
 *   u8 version | u8 role | u64 id | u64 created | u64 expiry | key | name
 *
 * In an application's token the role is 0, and the name is followed by a NUL and the scopes.
 */
#define RECORD_VERSION 1
#define APP_TOKEN_VERSION 2
#define APP_WORD "app"
#define SIGNATURE_DIGITS (2 * (size_t)SKEIN_SIGNATURE_BYTES)
#define ID_DIGITS (ACCESS_ID_TEXT_BYTES - 1)

void
access_record_encode(struct wire_writer *out, const struct access_record *record)
{
    skein_assert(!record->is_app || record->role == SKEIN_ROLE_NONE);
    wire_put_u8(out, record->is_app ? APP_TOKEN_VERSION : RECORD_VERSION);
    wire_put_u8(out, (uint8_t)record->role);
    wire_put_u64(out, record->id);
    wire_put_u64(out, record->created_s);
    wire_put_u64(out, record->expiry_s);
    wire_put_raw(out, record->key.bytes, sizeof(record->key.bytes));
    wire_put_raw(out, record->name, strlen(record->name));
    if (record->is_app) {
        wire_put_u8(out, '\0');
        wire_put_raw(out, record->scopes, strlen(record->scopes));
    }
}

/* Copies the scopes, and removes them from @rest, which is then the name. */
static bool
take_scopes(struct bytes *rest, struct access_record *record)
{
    const uint8_t *end = memchr(rest->data, '\0', rest->count);
    if (!end || record->role != SKEIN_ROLE_NONE)
        return false;
    size_t name_bytes = (size_t)(end - rest->data), scopes_bytes = rest->count - name_bytes - 1;
    if (scopes_bytes >= sizeof(record->scopes))
        return false;
    memcpy(record->scopes, end + 1, scopes_bytes);
    rest->count = name_bytes;
    return true;
}

bool
access_record_decode(struct bytes value, struct access_record *out_record)
{
    struct wire_reader in = wire_reader_of(value.data, value.count);
    uint8_t version = wire_get_u8(&in);
    *out_record = (struct access_record){.role = wire_get_u8(&in)};
    out_record->id = wire_get_u64(&in);
    out_record->created_s = wire_get_u64(&in);
    out_record->expiry_s = wire_get_u64(&in);
    const uint8_t *key = wire_get_raw(&in, sizeof(out_record->key.bytes));
    if (!key || out_record->role > SKEIN_ROLE_ADMIN)
        return false;
    struct bytes name = bytes_borrow(in.at, wire_left(&in));
    out_record->is_app = version == APP_TOKEN_VERSION;
    bool is_known = out_record->is_app ? take_scopes(&name, out_record) : version == RECORD_VERSION;
    if (!is_known || name.count >= sizeof(out_record->name))
        return false;
    memcpy(out_record->key.bytes, key, sizeof(out_record->key.bytes));
    memcpy(out_record->name, name.data, name.count);
    return true;
}

const char *
access_record_name(const char *prefix, const char *text, char out[ACCESS_RECORD_NAME_BYTES])
{
    snprintf(out, ACCESS_RECORD_NAME_BYTES, "%s%s", prefix, text);
    for (char *c = out; *c; c++)
        *c = (char)tolower((unsigned char)*c);
    return out;
}

/*
 * Looks up the user whose name is @prefix followed by @name. Returns the user's role if the user
 * has all of @flags, and @otherwise if no such user exists.
 */
static enum skein_role
user_role(struct table *registry, const char *prefix, const char *name, unsigned flags,
          enum skein_role otherwise)
{
    char record_name[ACCESS_RECORD_NAME_BYTES];
    struct bytes value = {0};
    int count = snprintf(record_name, sizeof(record_name), ACCESS_USERS "%s%s", prefix, name);
    if (count >= (int)sizeof(record_name) || !registry_get(registry, record_name, &value))
        return otherwise;
    bool is_usable = value.count >= 3 && value.data[0] == ACCESS_USER_VERSION &&
                     value.data[1] <= SKEIN_ROLE_ADMIN && (value.data[2] & flags) == flags;
    enum skein_role role = is_usable ? value.data[1] : SKEIN_ROLE_NONE;
    bytes_unref(&value);
    return role;
}

/* Looks up the access record named @prefix followed by @text. A record that cannot be decoded is
 * returned without a role. */
static int
find(struct table *registry, const char *prefix, const char *text, struct access_record *out_record)
{
    char name[ACCESS_RECORD_NAME_BYTES];
    struct bytes value = {0};
    if (!registry)
        return -SKEIN_EAGAIN;
    if (!registry_get(registry, access_record_name(prefix, text, name), &value))
        return -SKEIN_ENOTFOUND;
    if (!access_record_decode(value, out_record))
        *out_record = (struct access_record){.role = SKEIN_ROLE_NONE};
    bytes_unref(&value);
    return 0;
}

/* Writes the signed part of a token to @out, and returns its length. */
static size_t
format_claims(const struct access_record *record, char out[ACCESS_TOKEN_TEXT_BYTES])
{
    return (size_t)snprintf(
        out, ACCESS_TOKEN_TEXT_BYTES, ACCESS_TOKEN_PREFIX "%016" PRIx64 ".%s.%" PRIu64 ".",
        record->id, record->is_app ? APP_WORD : skein_role_name(record->role), record->expiry_s);
}

int
access_token_make(struct access_record *record, char out_token[ACCESS_TOKEN_TEXT_BYTES])
{
    uint8_t signature[SKEIN_SIGNATURE_BYTES];
    struct skein_key key;
    int rc = skein_key_generate(&key);
    if (rc < 0)
        return rc;
    for (record->id = 0; record->id == 0;)
        skein_entropy(&record->id, sizeof(record->id));
    record->key = key.public_key;
    size_t count = format_claims(record, out_token);
    skein_assert(count + SIGNATURE_DIGITS < ACCESS_TOKEN_TEXT_BYTES);
    skein_key_sign(&key, out_token, count, signature);
    skein_key_wipe(&key);
    for (size_t i = 0; i < sizeof(signature); i++)
        snprintf(out_token + count + 2 * i, 3, "%02x", signature[i]);
    return 0;
}

bool
access_token_parse(const char *token, size_t count, struct access_claim *out_claim)
{
    static const char app[] = "." APP_WORD ".";
    const size_t prefix_bytes = sizeof ACCESS_TOKEN_PREFIX - 1;
    uint64_t id = 0;
    if (count < prefix_bytes + ID_DIGITS + SIGNATURE_DIGITS || count >= ACCESS_TOKEN_TEXT_BYTES ||
        memcmp(token, ACCESS_TOKEN_PREFIX, prefix_bytes) != 0)
        return false;
    for (size_t i = 0; i < ID_DIGITS; i++) {
        int digit = http_hex(token[prefix_bytes + i]);
        if (digit < 0)
            return false;
        id = id << 4 | (uint64_t)digit;
    }
    out_claim->id = id;
    out_claim->is_app = memcmp(token + prefix_bytes + ID_DIGITS, app, sizeof app - 1) == 0;
    return true;
}

int
access_token_find(struct access_view view, struct access_claim claim,
                  struct access_record *out_record, enum skein_role *out_role)
{
    char id[ACCESS_ID_TEXT_BYTES];
    snprintf(id, sizeof(id), "%016" PRIx64, claim.id);
    *out_role = SKEIN_ROLE_NONE;
    int rc = find(view.registry, claim.is_app ? ACCESS_APP_TOKENS : ACCESS_TOKENS, id, out_record);
    if (rc < 0)
        return rc;
    if (out_record->expiry_s <= view.now_ms / 1000)
        return -SKEIN_ETIMEDOUT;
    if (out_record->is_app != claim.is_app)
        return -SKEIN_ENOTFOUND;
    if (!claim.is_app)
        *out_role = user_role(view.registry, ACCESS_OF_TOKEN, out_record->name, ACCESS_USER_ON,
                              out_record->role);
    return 0;
}

bool
access_token_is_genuine(const struct access_record *record, const char *token, size_t count)
{
    char claims[ACCESS_TOKEN_TEXT_BYTES];
    uint8_t signature[SKEIN_SIGNATURE_BYTES];
    size_t claims_bytes = format_claims(record, claims);
    if (count != claims_bytes + SIGNATURE_DIGITS || memcmp(claims, token, claims_bytes) != 0)
        return false;
    for (size_t i = 0; i < sizeof(signature); i++) {
        int high = http_hex(token[claims_bytes + 2 * i]);
        int low = http_hex(token[claims_bytes + 2 * i + 1]);
        if (high < 0 || low < 0)
            return false;
        signature[i] = (uint8_t)(high << 4 | low);
    }
    return skein_public_key_verify(&record->key, claims, claims_bytes, signature);
}

int
access_token_check(struct access_view view, const char *token, size_t count,
                   struct access_record *out_record)
{
    struct access_claim claim;
    enum skein_role role;
    if (!access_token_parse(token, count, &claim) || claim.is_app)
        return -SKEIN_EINVALID;
    int rc = access_token_find(view, claim, out_record, &role);
    if (rc < 0)
        return rc;
    if (!access_token_is_genuine(out_record, token, count))
        return -SKEIN_EINVALID;
    out_record->role = role;
    return 0;
}

enum skein_role
access_token_role(struct access_view view, uint64_t id)
{
    struct access_record record;
    enum skein_role role;
    int rc = access_token_find(view, (struct access_claim){.id = id}, &record, &role);
    return rc == 0 ? role : SKEIN_ROLE_NONE;
}

bool
access_token_has_user(struct access_view view, uint64_t id)
{
    struct access_record record;
    enum skein_role role;
    return access_token_find(view, (struct access_claim){.id = id}, &record, &role) == 0 &&
           user_role(view.registry, ACCESS_OF_TOKEN, record.name, ACCESS_USER_ON,
                     SKEIN_ROLE_NONE) != SKEIN_ROLE_NONE;
}

void
access_user_of(struct access_view view, uint64_t token_id, const struct skein_public_key *key,
               char out_user[2 * ACCESS_NAME_BYTES])
{
    struct access_record record;
    char text[SKEIN_PUBLIC_KEY_TEXT_BYTES];
    if (token_id)
        snprintf(text, sizeof(text), "%016" PRIx64, token_id);
    else
        skein_public_key_format(key, text);
    out_user[0] = '\0';
    if (find(view.registry, token_id ? ACCESS_TOKENS : ACCESS_KEYS, text, &record) == 0)
        snprintf(out_user, (size_t)2 * ACCESS_NAME_BYTES, "%s%s",
                 token_id ? ACCESS_OF_TOKEN : ACCESS_OF_KEY, record.name);
}

struct holders {
    const char *prefix;
    struct bytes user;
    uint64_t now_s;
    enum skein_role role;
};

static void
note_holder(void *arg, struct bytes value)
{
    struct holders *holders = arg;
    struct access_record record;
    char user[sizeof(ACCESS_OF_TOKEN) + ACCESS_NAME_BYTES];
    if (!access_record_decode(value, &record) ||
        (record.expiry_s && record.expiry_s <= holders->now_s))
        return;
    size_t count = (size_t)snprintf(user, sizeof(user), "%s%s", holders->prefix, record.name);
    if (count == holders->user.count && memcmp(user, holders->user.data, count) == 0 &&
        record.role > holders->role)
        holders->role = record.role;
}

enum skein_role
access_role_without_user(struct access_view view, struct bytes user)
{
    struct holders holders = {ACCESS_OF_TOKEN, user, view.now_ms / 1000, SKEIN_ROLE_NONE};
    registry_each(view.registry, ACCESS_TOKENS, note_holder, &holders);
    holders.prefix = ACCESS_OF_KEY;
    registry_each(view.registry, ACCESS_KEYS, note_holder, &holders);
    return holders.role;
}

enum skein_role
access_key_role(struct access_view view, const struct skein_public_key *key,
                enum skein_role ungranted)
{
    char text[SKEIN_PUBLIC_KEY_TEXT_BYTES];
    struct access_record record;
    int rc = find(view.registry, ACCESS_KEYS, skein_public_key_format(key, text), &record);
    if (rc == 0)
        return user_role(view.registry, ACCESS_OF_KEY, record.name, ACCESS_USER_ON, record.role);
    return rc == -SKEIN_ENOTFOUND ? ungranted : SKEIN_ROLE_NONE;
}

static bool
has_user(struct table *registry, const char *prefix, const char *name)
{
    char record_name[ACCESS_RECORD_NAME_BYTES];
    struct bytes value = {0};
    if (snprintf(record_name, sizeof(record_name), ACCESS_USERS "%s%s", prefix, name) >=
        (int)sizeof(record_name))
        return false; /* the name is too long to be a user's */
    bool exists = registry_get(registry, record_name, &value);
    bytes_unref(&value);
    return exists;
}

bool
access_key_is_limited(struct access_view view, const struct skein_public_key *key)
{
    char text[SKEIN_PUBLIC_KEY_TEXT_BYTES];
    struct access_record record;
    return find(view.registry, ACCESS_KEYS, skein_public_key_format(key, text), &record) == 0 &&
           (record.role < SKEIN_ROLE_ADMIN || has_user(view.registry, ACCESS_OF_KEY, record.name));
}

static void
note_record(void *found, struct bytes value)
{
    *(bool *)found = true;
}

bool
access_limits_anybody(struct access_view view)
{
    bool has_certificate_user = false;
    if (!view.registry)
        return false;
    registry_each(view.registry, ACCESS_USERS ACCESS_OF_CERTIFICATE, note_record,
                  &has_certificate_user);
    return has_certificate_user || has_user(view.registry, "", ACCESS_DEFAULT_USER);
}

bool
access_has_rules(struct access_view view)
{
    static const char *const prefixes[] = {ACCESS_ANONYMOUS, ACCESS_KEYS,       ACCESS_LOGINS,
                                           ACCESS_TOKENS,    ACCESS_APP_TOKENS, ACCESS_USERS};
    bool is_found = false;
    for (size_t i = 0; view.registry && i < BASE_COUNT_OF(prefixes) && !is_found; i++)
        registry_each(view.registry, prefixes[i], note_record, &is_found);
    return is_found;
}

enum access_logins
access_logins(struct access_view view)
{
    struct bytes value = {0};
    if (!view.registry || !registry_get(view.registry, ACCESS_LOGINS, &value))
        return ACCESS_LOGINS_UNDECIDED;
    /* A value of a later release keeps the cluster closed. */
    bool is_waived = value.count == 1 && value.data[0] == ACCESS_LOGINS_WAIVED;
    bytes_unref(&value);
    return is_waived ? ACCESS_LOGINS_WAIVED : ACCESS_LOGINS_REQUIRED;
}

bool
access_requires_login(struct access_view view)
{
    return !view.ignores_logins && access_logins(view) == ACCESS_LOGINS_REQUIRED;
}

enum skein_role
access_view_anonymous_role(struct access_view view)
{
    struct access_record record;
    if (access_requires_login(view))
        return SKEIN_ROLE_NONE;
    return find(view.registry, ACCESS_ANONYMOUS, "", &record) == 0 ? record.role : SKEIN_ROLE_ADMIN;
}

bool
access_anonymous_role(struct access_view view, enum skein_role *out_role)
{
    if (!view.registry)
        return false;
    enum skein_role role = access_view_anonymous_role(view);
    enum skein_role ceiling = user_role(view.registry, "", ACCESS_DEFAULT_USER,
                                        ACCESS_USER_ON | ACCESS_USER_NOPASS, role);
    *out_role = ceiling < role ? ceiling : role;
    return true;
}
