/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: one option makes a secure cluster of a service, whose workload can manage and restore it
 * and read its events, and a failing seed tells the application's story. It runs in the folder that
 * has tally.so. Given flags, it runs those seeds of the workload `count_and_restore` instead.
 */
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

#include "skein/msg.h"
#include "skein/sim_http.h"

static struct skein_sim *sim;
static void (*script)(void);
static struct skein_sim_options options;
static struct skein_sim_setup setup;
static struct skein_sim_result result;
static char text[300], output[1 << 20];

#define CHECK(condition) \
    ((condition) ? (void)0 : skein_sim_fail(sim, "line %d: %s [%s]", __LINE__, #condition, text))

static int
workload(struct skein_sim *run, void *arg)
{
    sim = run;
    script();
    return 0;
}

static int
prepare(void **state)
{
    options = (struct skein_sim_options)SKEIN_SIM_OPTIONS_INIT;
    options.seed = 1;
    options.faults = 0;
    options.faults_ns = 6 * SKEIN_SECOND;
    options.time_ns_max = 90 * SKEIN_SECOND;
    options.workload_main = workload;
    setup = (struct skein_sim_setup)SKEIN_SIM_SETUP_INIT;
    setup.cluster = "./tally.so --preset testing";
    return 0;
}

/* Returns the failure, or "". */
static const char *
run(void (*fn)(void))
{
    script = fn;
    result = (struct skein_sim_result){0};
    int rc = skein_sim_run_with(&options, &setup, &result);
    assert_int_equal(rc < 0 || result.verdict != SKEIN_SIM_PASSED, result.why[0] != '\0');
    return result.why;
}

static int
run_here(int argc, char **argv)
{
    struct skein_sim_program program = SKEIN_SIM_PROGRAM_INIT;
    program.options = options;
    return skein_sim_main_with(&program, &setup, argc, argv);
}

/* Runs the command line in a child, and returns its status. */
static int
run_main(void (*fn)(void), const char *flag, const char *other)
{
    FILE *file = tmpfile();
    int status;
    script = fn;
    fflush(NULL);
    if (fork() == 0) {
        dup2(fileno(file), STDOUT_FILENO);
        dup2(fileno(file), STDERR_FILENO);
        exit(
            run_here(other ? 3 : 2, (char *[]){(char *)"test", (char *)flag, (char *)other, NULL}));
    }
    assert_true(wait(&status) > 0 && WIFEXITED(status));
    rewind(file);
    output[fread(output, 1, sizeof(output) - 1, file)] = '\0';
    fclose(file);
    return WEXITSTATUS(status);
}

/* Returns how many lines of the output have both parts. */
static unsigned
count_lines(const char *part, const char *other)
{
    unsigned count = 0;
    for (const char *line = output, *end; (end = strchr(line, '\n')); line = end + 1)
        count += memmem(line, (size_t)(end - line), part, strlen(part)) &&
                 memmem(line, (size_t)(end - line), other, strlen(other));
    return count;
}

static void
expect_lines(unsigned count, const char *part, const char *other)
{
    if (count_lines(part, other) != count)
        fail_msg("not %u lines have \"%s\" and \"%s\" in:\n%.9000s", count, part, other, output);
}

/* ---- clients ---- */

static int
ask_once(const char *method, const char *name, const char *label)
{
    char url[64];
    struct skein_http_request request = {method, url, NULL, 0, label, strlen(label)};
    snprintf(url, sizeof(url), "https://node%u:7001/%s",
             1 + (unsigned)(skein_random() % options.node_count), name);
    return skein_sim_fetch(&request, text, sizeof(text));
}

static void
insist(const char *method, const char *name, const char *label)
{
    while (ask_once(method, name, label) != 200)
        (void)!skein_sleep(skein_deadline_in(200 * SKEIN_MS));
}

static long
ask(const char *method, const char *name)
{
    insist(method, name, "");
    return strtol(text, NULL, 10);
}

static void
send_message(const char *command, size_t count)
{
    struct skein_msg_socket *socket;
    struct skein_msg request = skein_msg_of(command, count), reply;
    CHECK(skein_msg_open(&socket, SKEIN_MSG_REQ, NULL, NULL) == 0);
    CHECK(skein_msg_connect(socket, "tls://10.0.0.2:7500", NULL, NULL) >= 0);
    CHECK(skein_msg_request(socket, &request, &reply, SKEIN_NEVER) == 0);
    skein_msg_release(&reply, 1);
    skein_msg_close(socket, 0, NULL);
}

/* ---- the cluster ---- */

static void
do_nothing(void)
{
}

static void
ask_for_a_bad_token(void)
{
    CHECK(skein_sim_token(sim, "\"", "count")[0] == '\0');
}

static void
a_bad_cluster_is_explained(void **state)
{
    options.node_count = 0;
    assert_non_null(strstr(run(do_nothing), "node_count of at least 1"));
    options.node_count = SKEIN_SIM_NODES_MAX;
    setup.machines[0] = "./tally.so";
    assert_non_null(strstr(run(do_nothing), "at most SKEIN_SIM_NODES_MAX"));
    prepare(state);
    setup.cluster = "web: ./tally.so";
    assert_non_null(strstr(run(do_nothing), "without a name"));
    prepare(state);
    assert_non_null(strstr(run(ask_for_a_bad_token), "a forbidden character"));
    assert_int_equal(run_main(do_nothing, "--story", "--seeds=2"), 64);
    assert_int_equal(run_main(do_nothing, "--key=", NULL), 64);
}

static void
manage(void)
{
    const char *answer;
    insist("POST", "whose", skein_sim_token(sim, "bob", ""));
    CHECK(strcmp(text, "bob ") == 0);
    CHECK(skein_sim_manage(sim, "no-such-thing", NULL, &answer) == -SKEIN_EINVALID && answer[0]);
    CHECK(skein_sim_manage(sim, "get-cluster", NULL, &answer) == 0 && strstr(answer, "\"key\""));
    (void)!skein_sleep(skein_deadline_in(3 * SKEIN_SECOND)); /* for the first splits */
    CHECK(skein_sim_manage(sim, "split-partition", "{\"partition\":1}", &answer) == 0);
}

static void
a_cluster_has_keys_and_can_be_managed(void **state)
{
    setup.cluster = "./tally.so --preset testing --partitions 2";
    assert_string_equal(run(manage), "");
}

static void
sleep_ms(uint64_t ms)
{
    (void)!skein_sleep(skein_deadline_in(ms * SKEIN_MS));
}

static void
set_link(uint32_t one, uint32_t other, void (*set)(struct skein_sim *, uint32_t, uint32_t))
{
    set(sim, one, other);
    set(sim, other, one);
}

static void
create_operators_token(char out_token[256], char out_id_json[64])
{
    const char *answer;
    char id[32] = "";
    CHECK(skein_sim_manage(sim, "create-token", "{\"name\":\"ci\",\"role\":\"admin\"}", &answer) ==
          0);
    CHECK(sscanf(strstr(answer, "\"token\":"), "\"token\":\"%255[^\"]", out_token) == 1);
    CHECK(sscanf(strstr(answer, "\"id\":"), "\"id\":\"%31[^\"]", id) == 1);
    snprintf(out_id_json, 64, "{\"id\":\"%s\"}", id);
}

/* Returns the counter as @node has it, or -1 after a refusal. */
static long
read_stale(uint32_t node, char name, const char *token)
{
    char url[64];
    struct skein_http_request request = {"POST", url, NULL, 0, token, strlen(token)};
    snprintf(url, sizeof(url), "https://node%u:7001/stale/%c", node, name);
    return skein_sim_fetch(&request, text, sizeof(text)) == 200 ? strtol(text, NULL, 10) : -1;
}

/* The node returns only to a peer that leads partitions, but not the root. */
static void
revoke_during_an_outage(void)
{
    char revoked[256], kept[256], id_json[64];
    const char *answer;
    create_operators_token(kept, id_json);
    create_operators_token(revoked, id_json);
    sleep_ms(15000); /* for the splits */
    CHECK(skein_sim_manage(sim, "get-cluster", NULL, &answer) == 0);
    uint32_t leader = (uint32_t)strtol(strstr(answer, "\"leader\":") + 9, NULL, 10);
    uint32_t node = leader % 3 + 1, peer = node % 3 + 1;
    set_link(node, leader, skein_sim_cut);
    set_link(node, peer, skein_sim_cut);
    CHECK(skein_sim_manage(sim, "revoke-token", id_json, NULL) == 0);
    sleep_ms(8000);
    for (char name[] = "a"; name[0] <= 'd'; name[0]++)
        (void)ask("POST", name);
    while (read_stale(node, 'a', kept) < 0) /* a node without a majority still serves them */
        continue;
    set_link(node, peer, skein_sim_heal);
    char name = 'a';
    for (uint64_t end_ns = skein_deadline_in(3 * SKEIN_SECOND); skein_now_ns() < end_ns;) {
        CHECK(read_stale(node, name, revoked) < 1);
        name = name == 'd' ? 'a' : (char)(name + 1);
    }
    set_link(node, leader, skein_sim_heal);
    while (read_stale(node, 'a', kept) < 1)
        continue;
}

static void
a_partition_gives_a_revoked_token_no_new_data(void **state)
{
    setup.cluster = "./tally.so --partitions 4";
    assert_string_equal(run(revoke_during_an_outage), "");
}

/* Each write has its own label, so that the story shows which have been applied. */
static void
count_for(uint64_t ns)
{
    static unsigned serial;
    char name[8], label[16];
    for (uint64_t end_ns = skein_deadline_in(ns); skein_now_ns() < end_ns;) {
        snprintf(name, sizeof(name), "k%u", (unsigned)(skein_random() % 12));
        snprintf(label, sizeof(label), "<%u>", ++serial);
        (void)ask_once("POST", name, label);
        (void)!skein_sleep(skein_deadline_in(100 * SKEIN_MS));
    }
}

static void
count_and_restore(void)
{
    const char *token = skein_sim_token(sim, "ann", "count,follow:k");
    long saved = ask("POST", "kept");
    count_for(2 * SKEIN_SECOND);
    CHECK(skein_sim_backup(sim) == 0);
    (void)ask("POST", "lost");
    CHECK(skein_sim_restore(sim) == 0);
    CHECK(ask("GET", "kept") >= saved);
    CHECK(ask("GET", "lost") == 0);
    insist("POST", "whose", token);
    CHECK(strcmp(text, "ann count,follow:k") == 0);
    do
        count_for(SKEIN_SECOND);
    while (!skein_sim_calm(sim));
    /* The emptied nodes must have become voters, or the cluster could not do without node 1. */
    (void)!skein_sleep(skein_deadline_in(10 * SKEIN_SECOND));
    skein_sim_crash(sim, 1);
    CHECK(ask("POST", "kept") > saved);
}

static void
add_faults_and_partitions(void)
{
    options.faults = SKEIN_SIM_FAULTS_USUAL;
    options.shard_count = 2;
    setup.cluster = "./tally.so --preset testing --partitions 2";
}

static void
a_restore_survives_faults_and_each_command_is_told_once(void **state)
{
    unsigned acknowledged_count = 0;
    add_faults_and_partitions();
    if (run_main(count_and_restore, "--story", NULL) != 0)
        fail_msg("%s", strstr(output, "FAILED") ? strstr(output, "FAILED") : output);
    expect_lines(1, " restore ", "");
    for (const char *at = output; (at = strstr(at, " http ")); at++) {
        char number[16], label[16], reply[32];
        if (sscanf(at, " http %15s POST %*s %15s", number, label) != 2 || label[0] != '<')
            continue;
        snprintf(reply, sizeof(reply), " %s ", number);
        unsigned is_acknowledged = count_lines(reply, "-> 200");
        assert_in_range(count_lines(" apply ", label), is_acknowledged, 1);
        acknowledged_count += is_acknowledged;
    }
    assert_true(acknowledged_count > 0);
    expect_lines(count_lines(" apply ", ""), " log ", "service counted");
}

/* ---- events ---- */

static void
note_event(void *seen, const struct skein_http_event *event)
{
    size_t at = strlen(seen);
    snprintf((char *)seen + at, sizeof(text) - at, "[%s|%s|%s]", event->event, event->id,
             event->data);
}

static int
follow(const char *path, const char *stream, char *last_id, size_t id_bytes)
{
    char url[64];
    struct skein_http_request request = {"POST", url, NULL, 0, stream, strlen(stream)};
    snprintf(url, sizeof(url), "https://node1:7001/%s", path);
    text[0] = '\0';
    return skein_sim_follow(&request, last_id, id_bytes, note_event, text, SKEIN_NEVER);
}

/* The limit holds for each event, and a timeout loses nothing. */
static void
poll_small_events(void)
{
    static const char stream[] = "data: 0123456789\n\ndata: 0123456789\n\ndata: 0123456789\n\n"
                                 "data: 0123456789\ndata: 0123456789\ndata: 0123456789\n\n";
    struct skein_http_request request = {"POST", "https://node1:7001/events", .body = stream,
                                         .body_bytes = sizeof(stream) - 1};
    struct skein_http_client_options limited = SKEIN_HTTP_CLIENT_OPTIONS_INIT;
    struct skein_http_client *client;
    struct skein_http_exchange *x;
    struct skein_http_event event;
    int rc, count = 0, timeout_count = 0;
    limited.body_bytes_max = 32;
    CHECK(skein_http_client_open_why(&client, &limited, NULL) == 0);
    CHECK(skein_http_fetch(client, &request, &x, SKEIN_NEVER) == 0);
    do {
        rc = skein_http_read_event(x, &event, skein_deadline_in(10 * SKEIN_MS));
        count += rc == 0 && strcmp(event.data, "0123456789") == 0;
        timeout_count += rc == -SKEIN_ETIMEDOUT;
    } while (rc == 0 || rc == -SKEIN_ETIMEDOUT);
    CHECK(rc == -SKEIN_ETOOBIG && count == 3 && timeout_count > 0);
    skein_http_close(x);
    skein_http_client_close(client);
}

/* The last event tells a client where and when to resume, whatever the stream had. */
static void
check_last_event(const char *path, const char *stream, const char *id, uint64_t retry_ms)
{
    char url[64];
    const struct skein_http_field field = {"Last-Event-ID", "7"};
    struct skein_http_request request = {"POST", url, &field, 1, stream, strlen(stream)};
    struct skein_http_client *client;
    struct skein_http_exchange *x;
    struct skein_http_event event;
    snprintf(url, sizeof(url), "https://node1:7001/%s", path);
    CHECK(skein_http_client_open_why(&client, NULL, NULL) == 0);
    CHECK(skein_http_fetch(client, &request, &x, SKEIN_NEVER) == 0);
    while (skein_http_read_event(x, &event, SKEIN_NEVER) == 0)
        continue;
    CHECK(strcmp(event.id, id) == 0 && event.retry_ns == retry_ms * SKEIN_MS);
    skein_http_close(x);
    skein_http_client_close(client);
}

static void
read_events(void)
{
    static const char *const rows[][3] = {
        {"data: a\n\n", "[message||a]", ""},
        {"\xef\xbb\xbf"
         "data:a\r\ndata:  b\r\n\r\ndata\r\r",
         "[message||a\n b][message||]", ""},
        {": comment\nretry: 5\nevent: x\nid: 1\ndata: a\n\ndata: b\n\n", "[x|1|a][message|1|b]",
         "1"},
        {"event: x\nid: 2\n\ndata: a\n\nid: 3\n\n", "[message|2|a]", "3"},
        {"event: skein-cursor\ndata: {}\nid: 6\n\ndata: a\n\n", "[message|6|a]", "6"},
        {"id: 4\n\nid: 5\ndata: unfinished\n", "", "4"},
    };
    char id[8];
    (void)ask("GET", "a");
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        id[0] = '\0';
        CHECK(follow("events", rows[i][0], id, sizeof(id)) == 200);
        CHECK(strcmp(text, rows[i][1]) == 0 && strcmp(id, rows[i][2]) == 0);
    }
    CHECK(follow("resumed", "", id, sizeof(id)) == 200 && strcmp(id, "4") == 0);
    CHECK(strcmp(text, "[message|4|after 4]") == 0);
    CHECK(follow("events", "id: 12345678\ndata:\n\n", id, sizeof(id)) == -SKEIN_ETOOBIG);
    CHECK(follow("a", "", id, sizeof(id)) == -SKEIN_EFORMAT);
    poll_small_events();
    check_last_event("events", ": nothing\n\n", "7", 0);
    check_last_event("events", "retry: 20\nretry: 3s\nid\n\n", "", 20);
    check_last_event("resumed", "", "7", 2);
    check_last_event("a", "", "7", 0);
}

static void
events_are_read_and_resumed(void **state)
{
    options.node_count = 1;
    assert_string_equal(run(read_events), "");
}

/* ---- the story ---- */

static void
count_a_little(void)
{
    char id[8] = "";
    for (int i = 0; i < 8; i++)
        (void)ask("GET", "j70");
    send_message("j7 \x01\0é\n", 8);
    skein_sim_restart(sim, 2); /* which applies that command again */
    (void)!skein_sleep(skein_deadline_in(3 * SKEIN_SECOND));
    CHECK(follow("events", "data: j7 is done\n\ndata: j8 is done\n\n", id, sizeof(id)) == 200);
    CHECK(ask("GET", "j7") == 1);
}

static void
count_and_abort(void)
{
    count_a_little();
    __builtin_trap();
}

static void
a_failure_ends_with_its_story(void **state)
{
    signal(SIGILL, SIG_DFL); /* cmocka would catch the trap */
    signal(SIGTRAP, SIG_DFL);
    assert_int_equal(run_main(count_and_abort, "--seeds=2", "--first"), 1);
    expect_lines(1, "the story ends with:", "");
    expect_lines(1, "workload reply ", "GET /j7 -> 200 1");
    expect_lines(1, "add --story", "--key KEY");
}

static void
ask_for_ever(void *unused)
{
    while (!skein_cancelled())
        (void)ask_once("GET", "j7", "");
}

static void
keep_asking(void)
{
    for (int i = 0; i < 3; i++)
        CHECK(skein_spawn(skein_shard_scope(), "ask", ask_for_ever, NULL, SKEIN_STACK_LARGE) == 0);
    ask_for_ever(NULL);
}

static void
a_busy_workload_that_never_ends_fails_soon(void **state)
{
    options.faults = SKEIN_SIM_FAULTS_USUAL;
    options.time_ns_max = 0;
    assert_int_equal(run_main(keep_asking, "--seeds=2", "--first"), 1);
    expect_lines(1, "FAILED: the workload has not ended", "set time_ns_max");
    expect_lines(0, "not deterministic", "");
    expect_lines(1, "the story ends with:", "");
}

static void
a_story_is_filtered_and_changes_nothing(void **state)
{
    char passed[80];
    assert_string_equal(run(count_a_little), "");
    snprintf(passed, sizeof(passed), "trace %016llx", (unsigned long long)result.trace_hash);
    assert_int_equal(run_main(count_a_little, "--key", "j7"), 0);
    expect_lines(1, "seed 1: passed", passed);
    expect_lines(1, "workload request ", "j7 \\x01\\0é\\n");
    expect_lines(1, " apply ", "j7 \\x01\\0é\\n");
    expect_lines(1, " log ", "info service counted count=1");
    expect_lines(1, " query ", "] j7");
    expect_lines(1, "workload event ", "j7 is done");
    expect_lines(0, "j70", "");
    expect_lines(0, " process ", "");
    assert_true(strstr(output, " request ") < strstr(output, " apply "));
    assert_true(strstr(output, " apply ") < strstr(output, " log "));
}

int
main(int argc, char **argv)
{
#define TEST(name) cmocka_unit_test_setup(name, prepare)
    const struct CMUnitTest tests[] = {
        TEST(a_bad_cluster_is_explained),
        TEST(a_cluster_has_keys_and_can_be_managed),
        TEST(a_partition_gives_a_revoked_token_no_new_data),
        TEST(events_are_read_and_resumed),
        TEST(a_failure_ends_with_its_story),
        TEST(a_story_is_filtered_and_changes_nothing),
        TEST(a_restore_survives_faults_and_each_command_is_told_once),
    };
    const struct CMUnitTest slow_tests[] = {TEST(a_busy_workload_that_never_ends_fails_soon)};
    if (argc == 2 && strcmp(argv[1], "slow") == 0)
        return cmocka_run_group_tests(slow_tests, NULL, NULL);
    if (argc == 1)
        return cmocka_run_group_tests(tests, NULL, NULL);
    prepare(NULL);
    add_faults_and_partitions();
    script = count_and_restore;
    return run_here(argc, argv);
}
