/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a users or password file is read as people write it, or refused with the line and the
 * cause, and never with a password in the message. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "kv/server/access/users.h"

/* Of "hunter2". */
#define DIGEST "f52fbd32b2b3b86ff88ef6c490628285f482af15ddcb29541f94bcf526a3f6c7"

static struct kv_arg
arg(const char *text)
{
    return (struct kv_arg){(const uint8_t *)text, strlen(text)};
}

static void
bad_files(void **state)
{
    static const char *const rows[][2] = {
        {"a admin hunter2\r\n\r\nb hunter2\r\n", "line 3: expected NAME"},
        {"a admin", "line 1: expected NAME"},
        {"user a on >hunter2 +@all", "line 1: this is a user in Redis' ACL format"},
        {"user admin on >hunter2 ~* +@all", "ACL SETUSER"},
        {"\xef\xbb\xbfuser\tadmin\tallkeys\ton\tnopass\r\n", "ACL SETUSER"},
        {"a admin x\nuser default off -@all", "line 2: this is a user in Redis'"},
        {"user on >hunter2", "line 1: expected NAME"},
        {"a admin nopass", "nopass"},
        {"a admin NOPASS", "nopass"},
        {"a admin   # ask hunter2", "line 1: a comment"},
        {"a admin #TODO", "a comment"},
        {"a admin hunter2 // since May", "a comment"},
        {"a admin \"hunter2\"", "in quotes"},
        {"a admin ${hunter2}", "not replaced"},
        {"a admin $2y$10$hunter2", "only SHA-256"},
        {"a admin " DIGEST "  -", "put sha256: before"},
        {"a admin #" DIGEST "0", "64 hexadecimal"},
        {"a admin #e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855", "empty"},
        {"a admin sha256:hunter2", "64 hexadecimal"},
        {"a admin hunter2\na read-only hunter2", "line 2: the user a already has admin"},
        {"a\033 admin hunter2", "control characters"},
    };
    char why[256], line[KV_PASSWORD_BYTES_MAX + 16] = "a admin ";
    struct kv_users users = {0};
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        assert_int_equal(kv_users_parse(&users, arg(rows[i][0]), why), -SKEIN_EINVALID);
        assert_non_null(strstr(why, rows[i][1]));
        assert_null(strstr(why, "hunter2"));
        kv_users_deinit(&users);
    }
    memset(line + 8, 'x', KV_PASSWORD_BYTES_MAX + 1);
    assert_int_equal(kv_users_parse(&users, arg(line), why), -SKEIN_EINVALID);
    struct kv_arg utf16 = {(const uint8_t *)"\xff\xfez\0 \0", 6};
    assert_int_equal(kv_users_parse(&users, utf16, why), -SKEIN_EINVALID);
    assert_non_null(strstr(why, "UTF-16"));
}

static void
digests_are_read_as_meant(void **state)
{
    static const char *const forms[] = {"SHA256:" DIGEST, "#" DIGEST, "sha256: " DIGEST "  -",
                                        "sha-256:" DIGEST "\t# since May"};
    for (size_t i = 0; i < BASE_COUNT_OF(forms); i++) {
        char why[256], text[200];
        struct kv_users users = {0};
        snprintf(text, sizeof(text), ";b admin x\n//c admin x\na admin %s", forms[i]);
        assert_int_equal(kv_users_parse(&users, arg(text), why), 0);
        assert_int_equal(kv_users_add_default(&users, arg(forms[i]), why), 0);
        assert_int_equal(users.count, 2);
        assert_non_null(kv_users_find(&users, arg("a"), arg("hunter2")));
        assert_non_null(kv_users_find(&users, arg("default"), arg("hunter2")));
        assert_null(kv_users_find(&users, arg("a"), arg(forms[i])));
        kv_users_deinit(&users);
    }
}

static void
good_files(void **state)
{
    char why[256];
    struct kv_users users = {0};
    const char *text = "\xef\xbb\xbf  zoë\tread-only\t#1 pass word \rb admin x\r\nb admin y";
    assert_int_equal(kv_users_parse(&users, arg("# only a comment\n"), why), 0);
    assert_null(kv_users_find(&users, arg(""), arg("")));
    assert_int_equal(kv_users_parse(&users, arg(text), why), 0);
    assert_int_equal(kv_users_find(&users, arg("zoë"), arg("#1 pass word"))->preset,
                     KV_PRESET_READ_ONLY);
    assert_int_equal(kv_users_find(&users, arg("b"), arg("x"))->preset, KV_PRESET_ADMIN);
    assert_non_null(kv_users_find(&users, arg("b"), arg("y")));
    assert_null(kv_users_find(&users, arg("zoë"), arg("x")));
    assert_null(kv_users_find(&users, arg("B"), arg("x")));
    assert_int_equal(kv_users_parse(&users, arg("user admin on we go\nuser admin >#~"), why), 0);
    assert_non_null(kv_users_find(&users, arg("user"), arg("on we go")));
    assert_int_equal(kv_users_parse(&users, arg("user admin on + -"), why), 0);
    assert_null(kv_users_find(&users, arg(""), arg("")));
    kv_users_deinit(&users);
}

static void
password_files(void **state)
{
    static const char *const good[] = {"p w", "p w\n", "\xef\xbb\xbfp w\r\n", " p w \n\n"};
    static const char *const bad[] = {"", "\n", "p\nw\n"};
    struct kv_arg password;
    char why[256];
    for (size_t i = 0; i < BASE_COUNT_OF(good); i++) {
        assert_int_equal(kv_password_parse(arg(good[i]), &password, why), 0);
        assert_true(password.count == 3 && memcmp(password.data, "p w", 3) == 0);
    }
    for (size_t i = 0; i < BASE_COUNT_OF(bad); i++)
        assert_int_equal(kv_password_parse(arg(bad[i]), &password, why), -SKEIN_EINVALID);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(bad_files), cmocka_unit_test(good_files),
                                       cmocka_unit_test(digests_are_read_as_meant),
                                       cmocka_unit_test(password_files)};
    return cmocka_run_group_tests_name("users", tests, NULL, NULL);
}
