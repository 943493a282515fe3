/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a role follows from the registry's records as access.h says, and a record that cannot be
 * read grants nothing. */
#include "cluster/admin/access.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <cmocka.h>

#include "base/wire.h"
#include "cluster/admin/settings.h"
#include "table/table.h"

static const struct skein_public_key key = {{1}};
static struct access_view view;

static void
put(const char *name, const void *value, size_t count)
{
    const struct registry_update update = {REGISTRY_PUT, bytes_borrow(name, strlen(name)),
                                           bytes_borrow(value, count)};
    struct wire_writer out = {0};
    assert_true(registry_encode(&out, &update));
    assert_int_equal(registry_apply(view.registry, bytes_borrow(out.data, out.count), 0), 0);
    wire_writer_deinit(&out);
}

/* A grant to `key` whose name is @name_bytes times "x". */
static void
grant(uint8_t version, uint8_t role, size_t name_bytes)
{
    char text[SKEIN_PUBLIC_KEY_TEXT_BYTES], name[ACCESS_RECORD_NAME_BYTES];
    struct wire_writer out = {0};
    access_record_encode(&out, &(struct access_record){role});
    out.data[0] = version;
    for (size_t i = 0; i < name_bytes; i++)
        wire_put_u8(&out, 'x');
    put(access_record_name(ACCESS_KEYS, skein_public_key_format(&key, text), name), out.data,
        out.count);
    wire_writer_deinit(&out);
}

static enum skein_role
key_role(void)
{
    return access_key_role(view, &key, SKEIN_ROLE_OBSERVER);
}

static void
a_malformed_grant_gives_no_role(void **state)
{
    assert_int_equal(key_role(), SKEIN_ROLE_OBSERVER);
    grant(1, SKEIN_ROLE_ADMIN, ACCESS_NAME_BYTES - 1);
    assert_int_equal(key_role(), SKEIN_ROLE_ADMIN);
    grant(1, SKEIN_ROLE_ADMIN, ACCESS_NAME_BYTES);
    assert_int_equal(key_role(), SKEIN_ROLE_NONE);
    grant(2, SKEIN_ROLE_ADMIN, 1);
    assert_int_equal(key_role(), SKEIN_ROLE_NONE);
    grant(1, SKEIN_ROLE_ADMIN + 1, 1);
    assert_int_equal(key_role(), SKEIN_ROLE_NONE);
    assert_string_equal(skein_role_name(SKEIN_ROLE_ADMIN + 1), "none");
}

static void
a_user_of_its_name_overrides_a_grant(void **state)
{
    static const struct {
        uint8_t value[3];
        size_t count;
        enum skein_role role;
    } users[] = {
        {{ACCESS_USER_VERSION, SKEIN_ROLE_ADMIN, ACCESS_USER_ON}, 3, SKEIN_ROLE_ADMIN},
        {{ACCESS_USER_VERSION, SKEIN_ROLE_ADMIN, ACCESS_USER_ON}, 2, SKEIN_ROLE_NONE},
        {{ACCESS_USER_VERSION, SKEIN_ROLE_ADMIN, ACCESS_USER_NOPASS}, 3, SKEIN_ROLE_NONE},
        {{ACCESS_USER_VERSION, SKEIN_ROLE_ADMIN + 1, ACCESS_USER_ON}, 3, SKEIN_ROLE_NONE},
        {{ACCESS_USER_VERSION + 1, SKEIN_ROLE_ADMIN, ACCESS_USER_ON}, 3, SKEIN_ROLE_NONE},
    };
    char longest[ACCESS_RECORD_NAME_BYTES] = ACCESS_USERS ACCESS_OF_KEY;
    const size_t name_bytes = sizeof longest - 1 - strlen(longest);
    memset(longest + strlen(longest), 'x', name_bytes);
    for (size_t i = 0; i < BASE_COUNT_OF(users); i++) {
        put(longest, users[i].value, users[i].count);
        grant(1, SKEIN_ROLE_MONITOR, name_bytes);
        assert_int_equal(key_role(), users[i].role);
        grant(1, SKEIN_ROLE_MONITOR, name_bytes + 1); /* it only begins like the user's name */
        assert_int_equal(key_role(), SKEIN_ROLE_MONITOR);
    }
}

static void
record_names_are_in_lower_case(void **state)
{
    char name[ACCESS_RECORD_NAME_BYTES];
    assert_string_equal(access_record_name(ACCESS_TOKENS, "0aBC", name), ACCESS_TOKENS "0abc");
}

static void
logins_are_required_unless_waived(void **state)
{
    static const uint8_t logins_sample[] = {1, 2, 3}; /* required, waived, and a later value */
    assert_false(access_requires_login(view));
    for (size_t i = 0; i < sizeof logins_sample; i++) {
        put("logins", &logins_sample[i], 1);
        assert_int_equal(access_view_anonymous_role(view),
                         i == 1 ? SKEIN_ROLE_ADMIN : SKEIN_ROLE_NONE);
        assert_false(
            access_requires_login((struct access_view){view.registry, .ignores_logins = true}));
    }
}

/* The sample has the id 7, was made at second 1, expires at second 9, and has a zeroed key. */
static void
an_applications_token_has_no_role_and_no_user(void **state)
{
    static const char app_token_sample[] =
        "\x02\0\x07\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x09\0\0\0\0\0\0\0"
        "\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0"
        "ops\0submit,follow:a/";
    static const uint8_t admin[] = {ACCESS_USER_VERSION, SKEIN_ROLE_ADMIN, ACCESS_USER_ON};
    const struct access_claim claim = {7, .is_app = true};
    char user[2 * ACCESS_NAME_BYTES];
    struct access_record record;
    struct wire_writer out = {0};
    enum skein_role role;
    put(ACCESS_USERS ACCESS_OF_TOKEN "ops", admin, sizeof admin);
    put(ACCESS_APP_TOKENS "0000000000000007", app_token_sample, sizeof app_token_sample - 1);
    assert_int_equal(access_token_find(view, claim, &record, &role), 0);
    assert_true(role == SKEIN_ROLE_NONE && record.created_s == 1 && record.expiry_s == 9);
    assert_string_equal(record.name, "ops");
    assert_string_equal(record.scopes, "submit,follow:a/");
    access_record_encode(&out, &record);
    assert_int_equal(out.count, sizeof app_token_sample - 1);
    assert_memory_equal(out.data, app_token_sample, out.count);
    assert_false(access_record_decode(bytes_borrow(out.data, 61), &(struct access_record){0}));
    assert_int_equal(access_token_role(view, 7), SKEIN_ROLE_NONE);
    access_user_of(view, 7, NULL, user);
    assert_string_equal(user, "");
    assert_int_equal(access_role_without_user(view, bytes_borrow("token:ops", 9)), SKEIN_ROLE_NONE);

    /* Even among the operators' records, it would select no user. */
    put(ACCESS_TOKENS "0000000000000007", out.data, out.count);
    assert_int_equal(access_token_role(view, 7), SKEIN_ROLE_NONE);
    assert_false(access_token_has_user(view, 7));
    wire_writer_deinit(&out);
}

static int
open_registry(void **state)
{
    return table_memtable_open(&view.registry);
}

static int
close_registry(void **state)
{
    view.registry->ops->close(view.registry);
    return 0;
}

/* The sample is what version 0.4.0 stores, in the file and without its length in the registry. */
static void
a_stored_setting_is_read_whole_or_not_at_all(void **state)
{
    static const char sample[] = "\x16\0\x01\x07\0\0\0\0\0\0\0maxmemory\0"
                                 "1G";
    struct cluster_setting found =
        cluster_settings_find(bytes_borrow(sample, sizeof(sample)), "maxmemory");
    assert_int_equal(found.change_id, 7);
    assert_string_equal(found.value, "1G");
    for (size_t count = 1; count <= sizeof(sample) - 2; count++) {
        struct wire_writer out = {0};
        put(CLUSTER_SETTING_PREFIX "maxmemory", sample + 2, count);
        cluster_settings_export(view.registry, &out);
        found = cluster_settings_find(bytes_borrow(out.data, out.count), "maxmemory");
        assert_int_equal(found.value != NULL, count == sizeof(sample) - 2);
        wire_writer_deinit(&out);
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_malformed_grant_gives_no_role),
        cmocka_unit_test(a_user_of_its_name_overrides_a_grant),
        cmocka_unit_test(logins_are_required_unless_waived),
        cmocka_unit_test(an_applications_token_has_no_role_and_no_user),
        cmocka_unit_test(record_names_are_in_lower_case),
        cmocka_unit_test(a_stored_setting_is_read_whole_or_not_at_all)};
    return cmocka_run_group_tests(tests, open_registry, close_registry);
}
