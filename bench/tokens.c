/* SPDX-License-Identifier: Apache-2.0 */
/*
 * For the section `whole-service` of bench/run: repeated checks of a token, and linearizable reads,
 * on one node with one shard. It prints the nanoseconds of processor time that one of each takes.
 *
 *     bench_tokens COUNT FLAG...        the flags are those of a node
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "skein/core.h"
#include "skein/node_cluster.h"
#include "skein/table.h"
#include "skein/token.h"

static struct skein_node *node;
static char app_token[SKEIN_TOKEN_TEXT_BYTES], operators_token[SKEIN_TOKEN_TEXT_BYTES];
static int argument_count;
static char **arguments;

static void
query(void *table, const struct skein_command *name, struct skein_reply *reply)
{
    uint64_t count = 0;
    skein_table_read(table, name->data, name->count, &count, sizeof count);
    skein_reply_put(reply, &count, sizeof count);
}

static bool
read_once(void)
{
    const struct skein_partition_request request = {.command = "n", .command_bytes = 1};
    struct skein_bytes reply;
    if (skein_node_request(node, &request, &reply, SKEIN_NEVER) < 0)
        return false;
    skein_bytes_unref(&reply);
    return true;
}

static bool
check_once(void)
{
    struct skein_token token;
    return skein_token_check(node, app_token, &token, SKEIN_NEVER) == 0 &&
           skein_token_allows(&token, "submit", NULL, 0);
}

static bool
get_role_once(void)
{
    enum skein_role role;
    return skein_node_token_role(node, operators_token, false, &role) == 0 &&
           role == SKEIN_ROLE_MONITOR;
}

static double
cpu_ns(void)
{
    struct timespec now;
    clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &now);
    return (double)now.tv_sec * 1e9 + (double)now.tv_nsec;
}

/* The first call is not counted, because it verifies the signature. */
static bool
measure(const char *name, bool (*once)(void), long count)
{
    bool is_right = once();
    double begun_ns = cpu_ns();
    for (long i = 0; is_right && i < count; i++)
        is_right = once();
    printf("%s %.1f\n", name, (cpu_ns() - begun_ns) / (double)count);
    return is_right;
}

static int
issue_tokens(char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct skein_node_view view = SKEIN_ZEROED;
    char *result;
    int rc = 0;
    while (rc == 0 && !view.leads)
        rc = skein_node_wait_view(node, &view, skein_deadline_in(60 * SKEIN_SECOND));
    if (rc == 0)
        rc = skein_token_create(node, "app", "follow:app/,submit", 0, app_token, out_why);
    if (rc == 0)
        rc = skein_node_manage(node, "create-token", "{\"name\":\"ops\",\"role\":\"monitor\"}",
                               &result, out_why);
    if (rc != 0)
        return rc;
    const char *text = strstr(result, "skein1.");
    snprintf(operators_token, sizeof operators_token, "%.*s", (int)strcspn(text, "\""), text);
    skein_free(result);
    return 0;
}

static int
run(void *arg)
{
    static const struct skein_machine_ops machine = {
        .name = "tokens", .apply = query, .query = query};
    const struct skein_node_options options = {.machine = &machine};
    char why[SKEIN_WHY_BYTES_MAX] = "";
    long count = strtol(arguments[1], NULL, 10);
    bool is_right = skein_node_open(&node, &options, argument_count - 2, arguments + 2, why) == 0 &&
                    issue_tokens(why) == 0 && measure("read", read_once, count) &&
                    measure("check", check_once, count) && measure("role", get_role_once, count);
    if (!is_right)
        fprintf(stderr, "bench_tokens: %s\n", why[0] ? why : "a check or a read has failed");
    skein_node_close(node);
    return !is_right;
}

int
main(int argc, char **argv)
{
    struct skein_runtime_options options = SKEIN_RUNTIME_OPTIONS_INIT;
    char why[SKEIN_WHY_BYTES_MAX];
    int status = 1;
    if (argc < 2) {
        fprintf(stderr, "usage: bench_tokens COUNT FLAG...\n");
        return 2;
    }
    argument_count = argc;
    arguments = argv;
    options.shard_count = 1;
    if (skein_runtime_run(&options, run, NULL, &status, why) < 0)
        fprintf(stderr, "bench_tokens: %s\n", why);
    return status;
}
