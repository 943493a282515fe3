/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: the flags of `skein serve` reach the node's options, the limits that are not given follow
 * from those that are, and a port that is open to anybody is refused.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <cmocka.h>

#include "core/stack/context.h"
#include "core/process/limits.h"
#include "kv/settings.h"

#define KIB (UINT64_C(1) << 10)
#define MIB (UINT64_C(1) << 20)
#define TLS "--tls-cert c --tls-key k --tls-listen "

/* Returns the first problem, or "". The texts in @out_options are no longer valid. */
static const char *
load(const char *flags, struct kv_node_options *out_options)
{
    static struct skein_option rows[KV_ROW_COUNT_MAX];
    static char problem[512];
    struct kv_settings settings = {0};
    char line[512], *argv[32], *rest = line;
    int argc = 0;
    snprintf(line, sizeof(line), "--node 1 --peers 1=127.0.0.1:7100 --data /data %s", flags);
    while ((argv[argc] = strtok_r(rest, " ", &rest)))
        argc++;
    struct skein_config_schema schema = kv_settings_schema(rows);
    struct skein_config *config = skein_config_open(&schema);
    int rc = skein_config_load(config, argc, argv, &settings, NULL);
    snprintf(problem, sizeof(problem), "%s", rc < 0 ? skein_config_problem(config, 0) : "");
    kv_settings_options(&settings, out_options);
    skein_config_close(config);
    return problem;
}

static void
open_ports(void **state)
{
    static const struct {
        const char *flags, *problem;
    } cases[] = {
        {"--listen 127.0.0.1:1", ""},
        {"--listen 10.0.0.1:1", "--listen: 10.0.0.1:1 is not loopback"},
        {"--listen 10.0.0.1:1 --requirepass secret", ""},
        {"--listen 10.0.0.1:1 --tls-only " TLS "127.0.0.1:2", ""},
        {TLS "10.0.0.1:2", "--tls-listen: 10.0.0.1:2 is not loopback"},
        {TLS "10.0.0.1:2 --tls-client-ca ca", ""},
        {TLS "10.0.0.1:2 --users-file users", ""},
    };
    struct kv_node_options options;
    for (size_t i = 0; i < sizeof(cases) / sizeof(*cases); i++) {
        const char *problem = load(cases[i].flags, &options);
        if (cases[i].problem[0] ? !strstr(problem, cases[i].problem) : problem[0] != '\0')
            fail_msg("%s: \"%s\"", cases[i].flags, problem);
    }
}

static void
flags_reach_options(void **state)
{
    struct kv_node_options options;
    assert_string_equal(load("--advertise 127.0.0.9:9 --shutdown-timeout-ms 1234 --allow-tls12 " TLS
                             "127.0.0.1:2",
                             &options),
                        "");
    assert_int_equal(options.advertise.addr.port, 9);
    assert_int_equal(options.shutdown_timeout_ns, UINT64_C(1234000000));
    assert_true(options.server.access.allow_tls12);
}

static void
limits_follow(void **state)
{
    struct kv_node_options options;
    const struct kv_limits *limits = &options.server.limits;
    kv_node_options_init(&options);
    assert_int_equal(limits->key_bytes_max, 64 * KIB);
    assert_int_equal(limits->value_bytes_max, 16 * MIB);

    assert_string_equal(load("--command-bytes-max 4M", &options), "");
    assert_int_equal(limits->value_bytes_max, 4 * MIB - 65 * KIB);
    assert_non_null(strstr(load("--command-bytes-max 4M --value-bytes-max 4M", &options),
                           "is too small for a key and a value"));
}

/* The longest value is a sixteenth of the memory limit, but at least 16 MiB. */
static void
values_fit_memory(void **state)
{
#if defined(CONTEXT_ASAN) || defined(CONTEXT_TSAN)
    skip(); /* their shadow memory counts against the limit */
#endif
    struct kv_node_options options;
    struct rlimit before;
    assert_int_equal(getrlimit(RLIMIT_DATA, &before), 0);
    for (uint64_t bytes = 128 * MIB; bytes <= 512 * MIB && bytes <= before.rlim_cur; bytes *= 4) {
        assert_int_equal(setrlimit(RLIMIT_DATA, &(struct rlimit){bytes, before.rlim_max}), 0);
        uint64_t share_bytes = limits_memory() / 16;
        const char *problem = load("", &options);
        assert_int_equal(setrlimit(RLIMIT_DATA, &before), 0);
        assert_string_equal(problem, "");
        assert_int_equal(options.server.limits.value_bytes_max,
                         share_bytes > 16 * MIB ? share_bytes : 16 * MIB);
    }
}

static void
valid_store_has_no_complaint(void **state)
{
    enum kv_store store;
    char why[SKEIN_WHY_BYTES_MAX] = "";
    assert_int_equal(kv_parse_store(NULL, "lmdb", &store, why), 0);
    assert_true(store == KV_STORE_LMDB && !why[0]);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(open_ports), cmocka_unit_test(valid_store_has_no_complaint),
        cmocka_unit_test(flags_reach_options), cmocka_unit_test(limits_follow),
        cmocka_unit_test(values_fit_memory)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
