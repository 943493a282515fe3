/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: skein/config.h picks the right source, reports every problem with its place, and changes
 * settings at run time atomically. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/assert.h"
#include "skein/config.h"
#include "skein/fiber.h"
#include "skein/health.h"
#include "skein/log.h"
#include "skein/replica.h"
#include "skein/runtime.h"

struct settings {
    const char *file, *preset, *name, *password, *certificate;
    uint64_t tick_ns, cache_bytes;
    uint32_t low, high, tag_count;
    bool verbose;
    struct skein_text_list hosts, more;
    struct skein_log_levels levels;
    enum { MODE_FAST, MODE_SAFE, MODE_OLD } mode;
    double share;
};

static int
count_tag(const struct skein_option *option, const char *text, void *field,
          char out_why[SKEIN_WHY_BYTES_MAX])
{
    ++*(uint32_t *)field;
    return 0;
}

#define FIELD(member) SKEIN_OPTION_FIELD(struct settings, member)
static const struct skein_option options[] = {
    {"config", "FILE", NULL, "", skein_option_file, FIELD(file)},
    {"preset", "NAME", NULL, "", skein_option_preset, FIELD(preset)},
    {"name", "TEXT", "plain", "", skein_option_text, FIELD(name)},
    {"password", "TEXT", NULL, "", skein_option_text, FIELD(password), .max = 8, .secret = true},
    {"tls-cert", "FILE", NULL, "", skein_option_text, FIELD(certificate)},
    {"tick-ms", "MS", "50", "", skein_option_number, FIELD(tick_ns), 1, 10000, 1000000},
    {"cache-bytes", "BYTES", "1M", "", skein_option_bytes, FIELD(cache_bytes), 0, 1u << 30},
    {"low", "N", "1", "", skein_option_number, FIELD(low), 0, 99, .live = true},
    {"high", "N", "9", "", skein_option_number, FIELD(high), 0, 99, .live = true},
    {"tag", "TEXT", NULL, "", count_tag, FIELD(tag_count), .repeats = true},
    {"verbose", NULL, NULL, "", skein_option_switch, FIELD(verbose)},
    {"hosts", "LIST", "x,y", "", skein_option_list, FIELD(hosts), 0, 3},
    {"more", "LIST", NULL, "", skein_option_list, FIELD(more), .repeats = true, .live = true},
    {"levels", "LEVELS", "http=warn", "", skein_option_log_levels, FIELD(levels)},
    {"mode", "fast|safe|1.0", "safe", "", skein_option_choice, FIELD(mode)},
    {"share", "SHARE", "0.5", "", skein_option_fraction, FIELD(share)},
};
static const struct skein_setting fast[] = {{"tick-ms", "10"}, {"name", "fast"}};
static const struct skein_preset presets[] = {{"fast", fast, 2}};

static void
check(struct skein_config *config, void *settings)
{
    const struct settings *checked = settings;
    if (checked->low > checked->high)
        skein_config_complain(config, "--low must not exceed --high");
}

static const struct skein_config_schema schema = {
    "TEST_", options, BASE_COUNT_OF(options), presets, 1, sizeof(struct settings), NULL, check};

static char folder[] = "/tmp/skein-config-XXXXXX", path[64];
static struct skein_config *config;
static struct settings settings;

static void
write_file(const char *text)
{
    FILE *file = fopen(path, "w");
    assert_non_null(file);
    fputs(text, file);
    fclose(file);
}

static int
load(const char *name, const char *text, const char *flag)
{
    static char file_flag[80], other[80];
    unlink(path);
    snprintf(path, sizeof(path), "%s", name);
    snprintf(file_flag, sizeof(file_flag), "--config=%s", name);
    snprintf(other, sizeof(other), "%s", flag ? flag : "--");
    write_file(text);
    skein_config_close(config);
    config = skein_config_open(&schema);
    settings = (struct settings){0};
    return skein_config_load(config, 2, (char *[]){file_flag, other}, &settings, NULL);
}

static struct skein_config_entry
entry_of(const char *name)
{
    struct skein_config_entry entry;
    assert_int_equal(skein_config_get(config, name, &entry), 0);
    return entry;
}

static void
every_problem_is_reported_with_its_place(void **state)
{
    static const char *const expected[] = {
        "--verbos: no such flag (did you mean --verbose?)",
        "a.toml:1: tikc-ms: unknown key; did you mean tick-ms?",
        "a.toml:4: name: expected one value, not a list or a table",
        "a.toml:7: server.high: unknown key; did you mean high, at the top level?",
        "a.toml:3: password: the value is not a text of 1 to 8 bytes",
        "a.toml:2: cache-bytes: \"2G\" is not a number of bytes from 0 to 1073741824 (4096, 64K, "
        "16M, 1G)",
        NULL};
    assert_int_equal(load("a.toml",
                          "tikc-ms = 5\ncache-bytes = '2G'\npassword = 'far too long'\nname = [1]\n"
                          "low = 20\n[server]\nhigh = 30\n",
                          "--verbos"),
                     -SKEIN_EINVALID);
    for (size_t i = 0; expected[i]; i++)
        assert_string_equal(skein_config_problem(config, i), expected[i]);
    /* That low exceeds high only follows from the misplaced key. */
    assert_null(skein_config_problem(config, BASE_COUNT_OF(expected) - 1));
}

static void
mistakes_name_their_cause(void **state)
{
    static const char *const cases[][3] = {
        {"a.toml", "\n\nlow = 20", "a.toml:3: --low must not exceed --high"},
        {"a.toml", "cache-bytes = 64MB", "a.toml:1: cache-bytes: the value is not a number"},
        {"a.toml", "```toml\nlow = 1\n```", "Markdown fence"},
        {"a.toml", "low: 1", "is this file YAML?"},
        {"a.toml", "low = 1\rhigh = 2\n", "carriage return"},
        {"a.toml", "name = \xe2\x80\x9cx\xe2\x80\x9d", "curly quotes"},
        {"a.toml", "tick-ms = 1\ntick_ms = 2", "a.toml:2: tick_ms: already set on line 1"},
        {"a.toml", "preset = 'slow'", "a.toml:1: preset: \"slow\" is not one of fast"},
        {"a.toml", "config = 'b.toml'", "cannot name another one"},
        {"a.toml", "\n# caf\xe9\n", "a.toml:2: the text is not UTF-8"},
        {"a.toml", "\xff\xfel", "UTF-16"},
        {"a.toml", "name = \"a\\u0000b\"", "NUL"},
        {"a.yaml", "low: 1\nlow: 2", "a.yaml:2: duplicate key \"low\", first on line 1"},
        {"a.yaml", "password: #x", "a.yaml:1: password: has no value"},
        {"a.yaml", "password: !env X", "custom tags"},
        {"a.yaml", "low: 1\n---\nlow: 2", "a.yaml:3: a second YAML document"},
        {"a.yaml", "low: 1\nname: \"x\n", "invalid YAML"},
        {"a.yaml", "x-a: &a [*a]", "alias"},
        {"a.yaml", "low = 1", "expected keys with values"},
        {"a.json", "{\"low\": 1,\n}", "a.json:1: a trailing comma"},
        {"a.json", "{\"low\": 1\n\"high\": 2}", "a.json:2: invalid JSON"},
        {"a.json", "{\"x-a\": [{}, [\"]\"]],\n/* \n */ \"lwo\": 2}", "a.json:3: lwo: unknown key"},
        {"a.json", "{\"low\": 1, \"low\": 2}", "duplicate"},
        {"a.json", "", "empty"},
    };
    for (size_t i = 0; i < BASE_COUNT_OF(cases); i++) {
        assert_int_equal(load(cases[i][0], cases[i][1], NULL), -SKEIN_EINVALID);
        if (!strstr(skein_config_problem(config, 0), cases[i][2]))
            fail_msg("%s: got %s", cases[i][2], skein_config_problem(config, 0));
    }
    assert_int_equal(load("a.toml", "low = 'x'", "--low=2"), -SKEIN_EINVALID);
}

static void
formats_and_spellings_agree(void **state)
{
    static const char *const files[][2] = {
        {"a.toml", "name = '007'\ntick-ms = 2_000\ncache-bytes = 0x4000000\nverbose = true\n"
                   "tag = ['a', 'b']\n[tls]\ncert = 'c'\n"},
        {"A.TOML",
         "\xef\xbb\xbf# x\r\nNAME = '007'\r\ntick_ms = \"2s\" # y\r\ncache.bytes = \"64MB\"\r\n"
         "verbose = 'Yes'\r\ntag = [\r\n1,\r\n2,\r\n]\r\ntls-cert = \"\"\"\r\nc\r\n\"\"\""},
        {"a.yml", "\xef\xbb\xbf---\r\nname: 007\r\ntick-ms: '2000'\r\ncache-bytes: 64 MiB\r\n"
                  "verbose: on\r\ntag:\r\n- a\r\n- b\r\ntls:\r\n  cert: c\r\nlow:\r\n"},
        {"a.yaml", "x-base: &base {name: other, tick-ms: 2000.0, verbose: True}\nname: '007'\n"
                   "<<: *base\ncache-bytes: 64M\ntag: [a, b]\ntls.cert: |\n  c\n"},
        {"a.json",
         "\xef\xbb\xbf{ // x\r\n\"name\": \"007\", \"tick-ms\": \"2000\", \"cache-bytes\": "
         "67108864, \"verbose\": true, \"tag\": [1, 2], \"tls\": {\"cert\": \"c\"}, \"low\": "
         "null}"},
        {"a.conf", "# a: b\nname = '007'\ntick-ms = 2000\ncache-bytes = '64m'\nverbose = 1\n"
                   "tag = [1, 2]\ntls.cert = 'c'"},
        {"a.conf",
         "name: 007\ntick-ms: 2s\ncache-bytes: 64m\nverbose: 1\ntag: [1, 2]\ntls-cert: c"},
    };
    for (size_t i = 0; i < BASE_COUNT_OF(files); i++) {
        if (load(files[i][0], files[i][1], NULL) < 0)
            fail_msg("file %zu: %s", i, skein_config_problem(config, 0));
        assert_string_equal(settings.name, "007");
        assert_string_equal(settings.certificate, "c");
        assert_int_equal(settings.tick_ns, 2000000000);
        assert_int_equal(settings.cache_bytes, 64 << 20);
        assert_int_equal(settings.tag_count, 2);
        assert_int_equal(settings.low, 1);
        assert_true(settings.verbose);
    }
}

static void
expect_tick(const char *text, const char *flag, uint64_t ms, enum skein_config_source source)
{
    assert_int_equal(load("a.toml", text, flag), 0);
    assert_int_equal(settings.tick_ns, ms * 1000000);
    assert_int_equal(entry_of("TICK_MS").source, source);
}

static void
stronger_sources_win(void **state)
{
    const char *file = "preset = 'fast'\ntick-ms = 20\npassword = 'x'";
    expect_tick("", NULL, 50, SKEIN_CONFIG_DEFAULT);
    expect_tick("", "--preset=fast", 10, SKEIN_CONFIG_PRESET);
    expect_tick(file, NULL, 20, SKEIN_CONFIG_FILE);
    assert_int_equal(entry_of("tick-ms").line, 2);
    setenv("TEST_TICK_MS", "30", 1);
    expect_tick(file, NULL, 30, SKEIN_CONFIG_ENVIRONMENT);
    expect_tick(file, "--tick-ms=40", 40, SKEIN_CONFIG_FLAG);
    unsetenv("TEST_TICK_MS");
    assert_string_equal(settings.name, "fast");
    assert_string_equal(settings.password, "x");
    assert_string_equal(entry_of("password").value, SKEIN_CONFIG_MASK);
    assert_null(entry_of("tls-cert").value);
}

static void
copy_settings(void *owner, const void *changed)
{
    *(struct settings *)owner = *(const struct settings *)changed;
}

static int
set(const char *name, const char *value, const char *other_name, const char *other_value)
{
    const struct skein_setting changes[] = {{name, value}, {other_name, other_value}};
    char why[512] = "";
    int rc = skein_config_set(config, changes, other_name ? 2 : 1, why);
    assert_int_equal(rc < 0, why[0] != '\0');
    return rc;
}

static void
changes_are_all_or_nothing(void **state)
{
    assert_int_equal(load("a.toml", "", "--low=2"), 0);
    skein_config_on_change(config, copy_settings, &settings);
    assert_int_equal(set("low", "3", "nope", "1"), -SKEIN_ENOTFOUND);
    assert_int_equal(set("low", "3", "tick-ms", "1"), -SKEIN_EREFUSED);
    assert_int_equal(set("low", "3", "high", "100"), -SKEIN_EINVALID);
    assert_int_equal(set("low", "20", NULL, NULL), -SKEIN_EINVALID);
    assert_int_equal(settings.low, 2);
    assert_int_equal(set("low", "20", "high", "30"), 0);
    assert_int_equal(settings.low, 20);
    assert_int_equal(entry_of("low").source, SKEIN_CONFIG_RUNTIME);
    assert_int_equal(set("low", NULL, NULL, NULL), 0);
    assert_int_equal(settings.low, 2);
    assert_int_equal(settings.high, 30);
}

/* Keeps `high` at twice `low`, and only then takes the settings that it was given. */
static void
derive_high(void *owner, const void *changed)
{
    char text[16];
    uint32_t low = ((const struct settings *)changed)->low;
    assert_int_equal(strtoul(entry_of("low").value, NULL, 10), low);
    snprintf(text, sizeof(text), "%u", 2 * low);
    assert_int_equal(set("high", text, NULL, NULL), 0);
    copy_settings(owner, changed);
}

static void
the_callback_can_read_and_change_the_configuration(void **state)
{
    assert_int_equal(load("a.toml", "", NULL), 0);
    skein_config_on_change(config, derive_high, &settings);
    assert_int_equal(set("low", "3", "high", "50"), 0);
    assert_int_equal(settings.low, 3);
    assert_int_equal(settings.high, 6);
    write_file("low = 4");
    assert_int_equal(skein_config_reload(config), 1);
    assert_int_equal(settings.low, 4);
    assert_int_equal(settings.high, 8);
    assert_string_equal(entry_of("high").value, "8");
}

static void
a_change_replaces_all_values_of_a_repeated_flag(void **state)
{
    char words[][16] = {"--more=a", "--more=b"};
    skein_config_close(config);
    config = skein_config_open(&schema);
    settings = (struct settings){0};
    assert_int_equal(skein_config_load(config, 2, (char *[]){words[0], words[1]}, &settings, NULL),
                     0);
    skein_config_on_change(config, copy_settings, &settings);
    assert_int_equal(set("more", "b", NULL, NULL), 0);
    assert_int_equal(settings.more.count, 1);
    assert_int_equal(set("more", NULL, NULL, NULL), 0);
    assert_int_equal(settings.more.count, 2);
}

static void
a_number_must_fit_its_field(void **state)
{
    const struct skein_option narrow = {"n", .field_bytes = 4, .max = UINT64_MAX};
    const struct skein_option scaled = {"n", .field_bytes = 8, .max = UINT64_MAX, .scale = 1000000};
    uint64_t field;
    char why[SKEIN_WHY_BYTES_MAX];
    assert_int_equal(skein_option_bytes(&narrow, "4G", &field, why), -SKEIN_EINVALID);
    assert_non_null(strstr(why, "to 4294967295 "));
    assert_int_equal(skein_option_number(&scaled, "18446744073710", &field, why), -SKEIN_EINVALID);
    assert_int_equal(skein_option_number(&scaled, "18446744073709", &field, why), 0);
}

static void
a_reload_applies_only_live_options(void **state)
{
    assert_int_equal(load("a.toml", "name = 'old'\nlow = 2", NULL), 0);
    skein_config_on_change(config, copy_settings, &settings);
    assert_int_equal(set("low", "4", "high", "30"), 0);
    write_file("name = 'new'\nlow = 3\ntick-ms = 0");
    assert_int_equal(skein_config_reload(config), -SKEIN_EINVALID);
    assert_int_equal(settings.low, 4);
    write_file("name = 'new'\nlow = 3");
    assert_int_equal(skein_config_reload(config), 1);
    assert_int_equal(skein_config_reload(config), 0);
    assert_int_equal(settings.low, 3);
    assert_int_equal(settings.high, 30);
    assert_string_equal(settings.name, "old");
    assert_string_equal(entry_of("name").value, "old");
    assert_true(entry_of("name").needs_restart);
    write_file("name = 'old'");
    assert_int_equal(skein_config_reload(config), 1);
    assert_int_equal(settings.low, 1);
    assert_false(entry_of("name").needs_restart);
}

static void
a_key_with_the_default_value_ends_an_override(void **state)
{
    static const char *const files[] = {"low = 1", "# nothing"};
    assert_int_equal(load("a.toml", "", NULL), 0);
    skein_config_on_change(config, copy_settings, &settings);
    for (size_t i = 0; i < BASE_COUNT_OF(files); i++) {
        assert_int_equal(set("low", "4", NULL, NULL), 0);
        assert_int_equal(skein_config_reload(config), 0);
        write_file(files[i]);
        assert_int_equal(skein_config_reload(config), 1);
        assert_int_equal(settings.low, 1);
        assert_string_equal(entry_of("low").value, "1");
    }
    write_file("low = 1\nname = 'plain'");
    assert_int_equal(skein_config_reload(config), 0);
    assert_false(entry_of("name").needs_restart);
}

static void
run_in_fiber(int (*body)(void *arg), void *arg)
{
    struct skein_runtime_options runtime = SKEIN_RUNTIME_OPTIONS_INIT;
    char why[SKEIN_WHY_BYTES_MAX];
    int result = -1;
    runtime.shard_count = 1;
    assert_int_equal(skein_runtime_run(&runtime, body, arg, &result, why), 0);
    assert_int_equal(result, 0);
}

static int
reload_a_pipe(void *arg)
{
    int ends[2];
    char flag[40];
    assert_int_equal(pipe(ends), 0);
    assert_int_equal(write(ends[1], "low = 3", 7), 7);
    close(ends[1]);
    snprintf(flag, sizeof(flag), "--config=/dev/fd/%d", ends[0]);
    skein_config_close(config);
    config = skein_config_open(&schema);
    settings = (struct settings){0};
    assert_int_equal(skein_config_load(config, 1, (char *[]){flag}, &settings, NULL), 0);
    assert_int_equal(skein_config_reload(config), -SKEIN_EINVALID);
    assert_non_null(strstr(skein_config_problem(config, 0), "pipe"));
    assert_string_equal(entry_of("low").value, "3");
    close(ends[0]);
    return 0;
}

static void
a_drained_pipe_is_not_an_empty_file(void **state)
{
    reload_a_pipe(NULL);
    run_in_fiber(reload_a_pipe, NULL);
}

static void
an_emptied_file_resets_nothing(void **state)
{
    assert_int_equal(load("a.toml", "low = 3", NULL), 0);
    write_file("\n");
    assert_int_equal(skein_config_reload(config), -SKEIN_EINVALID);
    assert_string_equal(entry_of("low").value, "3");
    write_file("# all options have their defaults\n");
    assert_true(skein_config_reload(config) >= 0);
    assert_int_not_equal(entry_of("low").source, SKEIN_CONFIG_FILE);
}

static void
reload_in_fiber(void *out_rc)
{
    *(int *)out_rc = skein_config_reload(config);
}

/* The second reload begins at each stage of the first, which reads a longer and older file. */
static int
overlap_reloads(void *old_text)
{
    for (uint32_t turn_count = 1; turn_count <= 20; turn_count++) {
        struct skein_scope scope;
        int first_rc, second_rc;
        FILE *file = fopen(path, "w");
        assert_non_null(file);
        fprintf(file, "%s #%300000s", (const char *)old_text, "");
        fclose(file);
        skein_scope_init(&scope);
        assert_int_equal(
            skein_spawn(&scope, "first", reload_in_fiber, &first_rc, SKEIN_STACK_LARGE), 0);
        for (uint32_t i = 0; i < turn_count; i++)
            skein_yield();
        unlink(path);
        write_file("low = 5");
        assert_int_equal(
            skein_spawn(&scope, "second", reload_in_fiber, &second_rc, SKEIN_STACK_LARGE), 0);
        skein_scope_join(&scope);
        if (second_rc < 0 || strcmp(entry_of("low").value, "5") != 0)
            return 1;
    }
    return 0;
}

static void
overlapping_reloads_end_with_the_newest_file(void **state)
{
    assert_int_equal(load("a.toml", "", NULL), 0);
    run_in_fiber(overlap_reloads, (char[]){"low = 2"});
    run_in_fiber(overlap_reloads, (char[]){"unknown = 2"});
}

static void
a_replica_takes_its_options_from_the_table(void **state)
{
    struct service {
        uint64_t other;
        struct skein_replica_options replica;
    } service = {0};
    struct skein_option rows[SKEIN_REPLICA_OPTION_ROWS_MAX];
    struct skein_config_schema own = {
        .options = rows,
        .option_count = skein_replica_option_rows(rows, offsetof(struct service, replica))};
    char words[][32] = {"--node=1", "--peers=1=127.0.0.1:7101", "--data=d", "--tick-ms=1s"};
    struct skein_config *loaded = skein_config_open(&own);
    assert_int_equal(skein_config_load(loaded, 4,
                                       (char *[]){words[0], words[1], words[2], words[3]}, &service,
                                       NULL),
                     0);
    assert_string_equal(service.replica.peers, "1=127.0.0.1:7101");
    assert_int_equal(service.replica.tick_ns, 1000000000);
    assert_int_equal(service.replica.segment_bytes, 64 << 20);
    skein_config_close(loaded);
}

static void
a_replicas_rows_take_tickets_and_yield_to_a_programs_own(void **state)
{
    struct service {
        const char *key;
        struct skein_replica_options replica;
    } service = {0};
    struct skein_option rows[SKEIN_REPLICA_OPTION_ROWS_MAX + 1];
    size_t count = skein_replica_option_rows(rows, offsetof(struct service, replica));
    rows[count++] = (struct skein_option){
        "key", "FILE", NULL, "", skein_option_text, SKEIN_OPTION_FIELD(struct service, key)};
    char words[][32] = {"--ticket=t", "--data=d", "--key=k", "--peer-transport=tls",
                        "--peer-listen=db:7101"};
    struct skein_config *loaded =
        skein_config_open(&(struct skein_config_schema){.options = rows, .option_count = count});
    assert_int_equal(skein_config_load(loaded, 5,
                                       (char *[]){words[0], words[1], words[2], words[3], words[4]},
                                       &service, NULL),
                     0);
    assert_string_equal(service.key, "k");
    assert_null(service.replica.key_file);
    assert_string_equal(service.replica.ticket, "t");
    assert_string_equal(service.replica.peer_listen, "db:7101");
    assert_int_equal(service.replica.peer_transport, SKEIN_PEER_TLS);
    skein_config_close(loaded);
}

static int
return_status(void *arg, char out_detail[256])
{
    return *(int *)arg;
}

static void
note_failure(void *owner, const struct skein_health_result *result)
{
    if (result->status < 0)
        snprintf(owner, 300, "%s: %s", result->name, result->detail);
}

static void
readiness_includes_liveness(void **state)
{
    struct skein_health *health = skein_health_open();
    int live = 0, ready = -SKEIN_EBUSY;
    char failure[300] = "";
    assert_int_equal(skein_health_add(health, "disk", SKEIN_HEALTH_LIVE, return_status, &live), 0);
    assert_int_equal(skein_health_add(health, "cache", SKEIN_HEALTH_READY, return_status, &ready),
                     0);
    assert_int_equal(skein_health_add(health, "disk", SKEIN_HEALTH_LIVE, return_status, &live),
                     -SKEIN_EEXIST);
    assert_int_equal(skein_health_add(health, "<b>", SKEIN_HEALTH_LIVE, return_status, &live),
                     -SKEIN_EINVALID);
    assert_true(skein_health_run(health, SKEIN_HEALTH_LIVE, NULL, NULL));
    assert_false(skein_health_run(health, SKEIN_HEALTH_READY, note_failure, failure));
    assert_non_null(strstr(failure, skein_error_text(ready)));
    skein_health_remove(health, "cache");
    assert_true(skein_health_run(health, SKEIN_HEALTH_READY, NULL, NULL));
    live = -SKEIN_ELATCHED;
    assert_false(skein_health_run(health, SKEIN_HEALTH_READY, NULL, NULL));
    skein_health_close(health);
}

static void
bad_lists_choices_and_fractions_say_what_is_accepted(void **state)
{
    static const char *const cases[][2] = {
        {"hosts: a,b,c,d", "a list of 0 to 3 items"},
        {"hosts: ['a,b']", "contains a comma"},
        {"hosts: '[\"a\"]'", "without brackets"},
        {"hosts: '[a, b]'", "without brackets"},
        {"hosts: '\"a,b\"'", "or quotes"},
        {"mode: fas", "is not fast, safe or 1.0"},
        {"mode: fast|safe", "is not fast,"},
        {"share: 25", "a number from 0 to 1"},
        {"share: -0.1", "a number from 0 to 1"},
        {"share: 0,5", "like 0.25"},
        {"share: .nan", "like 0.25"},
        {"share: 0/0", "like 0.25"},
        {"share: 1e999/1e999", "like 0.25"},
        {"share: 1e", "like 0.25"},
        {"share: '.'", "like 0.25"},
    };
    for (size_t i = 0; i < BASE_COUNT_OF(cases); i++) {
        assert_int_equal(load("a.yaml", cases[i][0], NULL), -SKEIN_EINVALID);
        assert_non_null(strstr(skein_config_problem(config, 0), cases[i][1]));
    }
    assert_int_equal(load("a.yaml", "hosts: '[::1],[::2]'", NULL), 0);
    char large[SKEIN_TEXT_LIST_BYTES_MAX + 8] = "hosts: ";
    memset(large + 7, 'a', SKEIN_TEXT_LIST_BYTES_MAX);
    assert_int_equal(load("a.yaml", large, NULL), -SKEIN_EINVALID);
    large[sizeof(large) - 2] = '\0';
    assert_int_equal(load("a.yaml", large, NULL), 0);
}

static void
lists_choices_and_fractions_have_many_spellings(void **state)
{
    static const char *const files[][2] = {
        {"a.toml", "hosts = ['A b', 1.10]\nmode = 'FAST'\nshare = 0.07"},
        {"a.yaml", "hosts:\n- A b\n- 1.10\nmode: ' fast '\nshare: 7 %"},
        {"a.yaml", "hosts: |\r\n  A b\r\n  1.10\r\nmode: Fast\r\nshare: 7/100"},
        {"a.json", "{\"hosts\": \" A b , 1.10,\", \"mode\": \"fast\", \"share\": 7e-2}"},
    };
    for (size_t i = 0; i < BASE_COUNT_OF(files); i++) {
        assert_int_equal(load(files[i][0], files[i][1], NULL), 0);
        struct settings copy = settings;
        settings = (struct settings){0};
        assert_int_equal(copy.hosts.count, 2);
        assert_string_equal(copy.hosts.items[0], "A b");
        assert_string_equal(copy.hosts.items[1], "1.10");
        assert_null(copy.hosts.items[2]);
        assert_int_equal(copy.mode, MODE_FAST);
        assert_true(copy.share == 0.07);
    }
    assert_int_equal(load("a.yaml", "hosts: []\nmore: [a, b, c]\nmode: 1.0", "--share=.25"), 0);
    assert_int_equal(settings.hosts.count, 0);
    assert_int_equal(settings.more.count, 3);
    assert_int_equal(settings.mode, MODE_OLD);
    assert_true(settings.share == 0.25);
    assert_int_equal(settings.levels.fallback, SKEIN_LOG_INFO);
    assert_int_equal(load("a.yaml", "more: [a, b, c]", "--more=d"), 0);
    assert_int_equal(settings.more.count, 1);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_problem_is_reported_with_its_place),
        cmocka_unit_test(mistakes_name_their_cause),
        cmocka_unit_test(formats_and_spellings_agree),
        cmocka_unit_test(bad_lists_choices_and_fractions_say_what_is_accepted),
        cmocka_unit_test(lists_choices_and_fractions_have_many_spellings),
        cmocka_unit_test(stronger_sources_win),
        cmocka_unit_test(changes_are_all_or_nothing),
        cmocka_unit_test(the_callback_can_read_and_change_the_configuration),
        cmocka_unit_test(a_change_replaces_all_values_of_a_repeated_flag),
        cmocka_unit_test(a_number_must_fit_its_field),
        cmocka_unit_test(a_reload_applies_only_live_options),
        cmocka_unit_test(a_key_with_the_default_value_ends_an_override),
        cmocka_unit_test(a_drained_pipe_is_not_an_empty_file),
        cmocka_unit_test(an_emptied_file_resets_nothing),
        cmocka_unit_test(overlapping_reloads_end_with_the_newest_file),
        cmocka_unit_test(a_replica_takes_its_options_from_the_table),
        cmocka_unit_test(a_replicas_rows_take_tickets_and_yield_to_a_programs_own),
        cmocka_unit_test(readiness_includes_liveness),
    };
    if (!mkdtemp(folder) || chdir(folder) != 0)
        return 1;
    int failed = cmocka_run_group_tests(tests, NULL, NULL);
    skein_config_close(config);
    unlink(path);
    rmdir(folder);
    return failed;
}
