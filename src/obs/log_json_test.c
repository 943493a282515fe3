/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: any log line becomes one line of JSON, and a user's text stays within its field. */
#include "obs/log_json.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#define HEAD "{\"time\":\"T\",\"level\":\"warn\",\"module\":\"kv\",\"event\":\"an event\","

static void
expect_fields(const char *text, const char *json)
{
    char line[256], wanted[256], out[LOG_JSON_BYTES];
    snprintf(line, sizeof line, "T warn kv \"an event\"%s\n", text);
    snprintf(wanted, sizeof wanted, HEAD "\"fields\":{%s}}\n", json);
    out[log_json(line, strlen(line), out)] = '\0';
    assert_string_equal(out, wanted);
}

static void
test_fields(void **state)
{
    expect_fields(" why=\"cut\\", "\"why\":\"cut\\\\\"");
    expect_fields(" why=\"cut\\x4", "\"why\":\"cutx4\"");
    expect_fields(" no field a=", "\"text\":\"no field\",\"a\":\"\"");
    expect_fields(" a=\"\\\" level=x\\n\\x00\"", "\"a\":\"\\\" level=x\\u000a\\u0000\"");
    expect_fields(" a=\"\\xc3\\xa9\\xff\\xc3\"", "\"a\":\"\xc3\xa9?\?\"");
    expect_fields(" dir=/my data node=7", "\"dir\":\"/my data\",\"node\":\"7\"");
    expect_fields("", "");
}

static void
test_the_longest_lines_fit(void **state)
{
    static const char *const fillers[] = {"\\n", "\"", "a= ", "\\"};
    for (size_t i = 0; i < sizeof fillers / sizeof *fillers; i++) {
        char line[1024] = "T warn kv e a=\"", out[LOG_JSON_BYTES];
        size_t start = strlen(line) - (i > 0);
        for (size_t at = start; at < sizeof line; at++)
            line[at] = fillers[i][(at - start) % strlen(fillers[i])];
        line[sizeof line - 1] = '\n';
        assert_memory_equal(out + log_json(line, sizeof line, out) - 4, "\"}}\n", 4);
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_fields),
                                       cmocka_unit_test(test_the_longest_lines_fit)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
