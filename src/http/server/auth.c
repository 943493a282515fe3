/* SPDX-License-Identifier: Apache-2.0 */
/* Bearer (RFC 6750) and basic (RFC 7617) authentication. */
#include "base/list.h"
#include "base/options.h"
#include "base/usage.h"
#include "core/failure.h"
#include "http/server/server.h"
#include "skein/http_middleware.h"

static const struct skein_local user_key;

/* Compares @given with @secret in a time that depends only on the length of @given. */
static bool
is_secret(const char *given, const char *secret)
{
    if (!secret || !secret[0])
        return false;
    size_t given_bytes = strlen(given), secret_bytes = strlen(secret);
    volatile size_t difference = given_bytes ^ secret_bytes;
    for (size_t i = 0; i < given_bytes; i++)
        difference |= (uint8_t)(given[i] ^ secret[i % secret_bytes]);
    return difference == 0;
}

bool
skein_http_check_accounts(struct skein_http_exchange *x, const char *user, const char *secret,
                          void *accounts)
{
    OBJECT_CHECK(x);
    char *given = user && secret[0] ? skein_http_alloc(x, strlen(user) + strlen(secret) + 2) : NULL;
    bool is_known = false;
    if (!given)
        return false;
    stpcpy(stpcpy(stpcpy(given, user), ":"), secret);
    for (const char *const *account = accounts; *account; account++)
        is_known |= is_secret(given, *account);
    return is_known;
}

const char *
http_credentials_of(const struct skein_http_exchange *x, const char *scheme)
{
    const char *header = skein_http_header(x, "authorization");
    const char *rest = header ? http_skip_prefix(header, scheme) : NULL;
    return rest && rest[0] == ' ' ? rest + strspn(rest, " ") : NULL;
}

/* Answers 401. But if the `check` callback has recorded an outage, such as a failed database, this
 * returns that error instead: the credentials may well be right, and 401 would make the client
 * discard them. @position is the failure_position from before the check. */
static int
challenge(struct skein_http_exchange *x, const struct skein_http_auth_options *options,
          const char *scheme, const char *suffix, uint64_t position)
{
    int failed = failure_outage_since(position);
    if (failed < 0)
        return failed;
    const char *realm = options->realm ? options->realm : "restricted";
    char *text = skein_http_alloc(x, strlen(scheme) + sizeof(" realm=\"\"") + 2 * strlen(realm) +
                                         strlen(suffix));
    if (!text)
        return -SKEIN_ENOMEM;
    char *at = stpcpy(stpcpy(text, scheme), " realm=\"");
    for (; *realm; realm++) {
        if (*realm == '"' || *realm == '\\')
            *at++ = '\\';
        *at++ = *realm;
    }
    stpcpy(stpcpy(at, "\""), suffix);
    int rc = skein_http_set_header(x, "WWW-Authenticate", text);
    return rc < 0 ? rc : skein_http_reply_error(x, 401);
}

int
skein_http_bearer_auth(struct skein_http_exchange *x, void *auth_options)
{
    OBJECT_CHECK(x);
    const struct skein_http_auth_options *options = auth_options;
    OPTIONS_REQUIRE(http_auth_options, options);
    uint64_t position = failure_position();
    const char *token = http_credentials_of(x, "Bearer");
    if (token && (options->check ? options->check(x, NULL, token, options->arg)
                                 : is_secret(token, options->token)))
        return skein_http_next(x);
    return challenge(x, options, "Bearer", token ? ", error=\"invalid_token\"" : "", position);
}

/* Returns NULL unless @text is the base64 of a string without control characters. */
static char *
decode_base64(struct skein_http_exchange *x, const char *text)
{
    static const char digits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    size_t count = strspn(text, digits), bytes = 0;
    char *plain = text[count + strspn(text + count, "=")] ? NULL : skein_http_alloc(x, count + 1);
    if (!plain)
        return NULL;
    uint32_t bits = 0, bit_count = 0;
    for (size_t i = 0; i < count; i++) {
        bits = (bits << 6 | (uint32_t)(strchr(digits, text[i]) - digits)) & 0xffff;
        bit_count += 6;
        if (bit_count >= 8) {
            bit_count -= 8;
            plain[bytes++] = (char)(bits >> bit_count);
        }
    }
    plain[bytes] = '\0';
    return http_value_span(plain, bytes) == bytes ? plain : NULL;
}

int
skein_http_basic_auth(struct skein_http_exchange *x, void *auth_options)
{
    OBJECT_CHECK(x);
    const struct skein_http_auth_options *options = auth_options;
    OPTIONS_REQUIRE(http_auth_options, options);
    uint64_t position = failure_position();
    const char *encoded = http_credentials_of(x, "Basic");
    char *user = encoded ? decode_base64(x, encoded) : NULL;
    char *colon = user ? strchr(user, ':') : NULL;
    if (colon) {
        *colon = '\0';
        bool user_known = is_secret(user, options->user);
        bool password_known = is_secret(colon + 1, options->password);
        if (options->check ? options->check(x, user, colon + 1, options->arg)
                           : user_known && password_known) {
            skein_http_set_value(x, &user_key, user);
            return skein_http_next(x);
        }
    }
    return challenge(x, options, "Basic", ", charset=\"UTF-8\"", position);
}

const char *
skein_http_user(const struct skein_http_exchange *x)
{
    OBJECT_CHECK(x);
    return skein_http_value(x, &user_key);
}

void
http_count_failed_login(struct skein_http_exchange *x, uint32_t count_max)
{
    if (++x->conn->failed_login_count >= count_max)
        skein_http_drain_connection(x);
}
