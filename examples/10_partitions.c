/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A thousand counters, partitioned over any number of nodes with three copies of each.
 *
 *   P=1=127.0.0.1:7101,2=127.0.0.1:7102,3=127.0.0.1:7103
 *   for n in 1 2 3; do 10_partitions $n $P /tmp/counters-$n 720$n & done
 *   10_partitions 4 $P /tmp/counters-4 7204 127.0.0.1:7104 &      # takes over a share
 *   printf 'add 7\nget 7\nmap\ndrain 4\n' | nc -q 5 127.0.0.1 7201
 *
 * With keys in the list of peers, KEY_FILE names this node's key, and ADMIT holds the public keys
 * of the further nodes.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "skein/core.h"
#include "skein/partition.h"
#include "skein/runtime.h"
#include "skein/socket.h"

#define COUNTER_COUNT 1000u
#define STATE_BYTES (COUNTER_COUNT * sizeof(uint64_t))
#define REPLY_BYTES 4096

/* ---- the machine: a command is a counter's number, which is also its key ---- */

static int
counters_open(void **out_machine, void *config)
{
    *out_machine = calloc(1, STATE_BYTES);
    return *out_machine ? 0 : -SKEIN_ENOMEM;
}

static uint64_t *
counter_of(void *machine, const struct skein_command *command)
{
    uint32_t number = 0;
    if (command->count == sizeof number)
        memcpy(&number, command->data, sizeof number);
    return (uint64_t *)machine + number % COUNTER_COUNT;
}

static void
counters_query(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
    skein_reply_put(reply, counter_of(machine, command), sizeof(uint64_t));
}

static void
counters_apply(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
    ++*counter_of(machine, command);
    counters_query(machine, command, reply);
}

static int
counters_save(void *machine, struct skein_sink *sink)
{
    return skein_sink_put(sink, machine, STATE_BYTES);
}

static int
counters_load(void *machine, struct skein_source *source)
{
    return skein_source_get(source, machine, STATE_BYTES);
}

static bool
counters_drop(void *machine, const struct skein_partition_range *keep)
{
    for (uint32_t number = 0; number < COUNTER_COUNT; number++)
        if (!skein_partition_contains(keep, &number, sizeof number))
            ((uint64_t *)machine)[number] = 0;
    return true;
}

static const struct skein_machine_ops counters_ops = {
    "counters", counters_open, counters_apply, counters_query, counters_save, counters_load, free};

/* ---- the service ---- */

static struct skein_partitions *node;

static int
describe_map(FILE *out, uint64_t deadline_ns)
{
    struct skein_partition_info partitions[32];
    struct skein_partitions_status status;
    int rc = skein_partitions_list(node, &status, partitions, 32, deadline_ns);
    if (rc < 0)
        return rc;
    fprintf(out, "%s", status.settled ? "settled" : "changing");
    for (uint32_t i = 0; i < status.partition_count && i < 32; i++)
        for (uint32_t k = 0; k < partitions[i].node_count; k++)
            fprintf(out, "%c%u", k ? ',' : ' ', partitions[i].nodes[k]);
    return 0;
}

static void
answer(const char *line, FILE *out)
{
    char why[SKEIN_WHY_BYTES_MAX] = "";
    uint64_t deadline_ns = skein_deadline_in(10 * SKEIN_SECOND), value = 0;
    uint32_t n = (uint32_t)strtoul(line + strcspn(line, " "), NULL, 10) % COUNTER_COUNT;
    ssize_t rc = -SKEIN_EINVALID;
    if (strncmp(line, "add ", 4) == 0)
        rc = skein_partitions_write(node, &n, 4, &n, 4, &value, sizeof value, deadline_ns);
    else if (strncmp(line, "get ", 4) == 0)
        rc = skein_partitions_read(node, &n, 4, &n, 4, &value, sizeof value, deadline_ns);
    else if (strncmp(line, "drain ", 6) == 0)
        rc = skein_partitions_set_use(node, n, SKEIN_PARTITION_DRAIN, deadline_ns, why);
    else if (strncmp(line, "map", 3) == 0)
        rc = describe_map(out, deadline_ns);
    if (rc < 0)
        fprintf(out, "error: %s", why[0] ? why : skein_error_text((int)rc));
    else if (rc > 0)
        fprintf(out, "%" PRIu64, value);
    else if (ftell(out) == 0)
        fputs("OK", out);
    fputc('\n', out);
}

static void
serve_client(void *arg)
{
    int handle = (int)(intptr_t)arg;
    char line[128], reply[REPLY_BYTES], *end;
    FILE *out = fmemopen(reply, sizeof reply, "w");
    size_t have = 0;
    ssize_t n, rc = out ? 0 : -SKEIN_ENOMEM;
    while (rc >= 0 &&
           (n = skein_socket_recv(handle, line + have, sizeof line - have, SKEIN_NEVER)) > 0) {
        for (have += (size_t)n; rc >= 0 && (end = memchr(line, '\n', have)) != NULL;) {
            *end = '\0';
            (void)fseek(out, 0, SEEK_SET);
            answer(line, out);
            fflush(out);
            rc = skein_socket_send(handle, reply, (size_t)ftell(out), SKEIN_NEVER);
            have -= (size_t)(end + 1 - line);
            memmove(line, end + 1, have);
        }
    }
    if (out)
        fclose(out);
    skein_close(handle);
}

static bool
admit(void *arg, uint32_t number, const struct skein_public_key *key)
{
    char text[SKEIN_PUBLIC_KEY_TEXT_BYTES];
    return key && strstr(arg, skein_public_key_format(key, text)) != NULL;
}

static int
open_node(char **argv, char why[SKEIN_WHY_BYTES_MAX])
{
    struct skein_key key;
    const char *key_file = getenv("KEY_FILE");
    struct skein_partitions_options options = SKEIN_PARTITIONS_OPTIONS_INIT;
    options.replica.cluster_name = "counters";
    options.replica.machine = &counters_ops;
    options.replica.node = (uint32_t)strtoul(argv[1], NULL, 10);
    options.replica.peers = argv[2];
    options.replica.data_dir = argv[3];
    options.replica.segment_bytes = 1 << 20;
    options.replica.key = key_file ? &key : NULL;
    options.address = argv[5];
    options.policy.replica_count = 3;
    options.drop = counters_drop;
    options.admit = getenv("ADMIT") ? admit : NULL;
    options.admit_arg = getenv("ADMIT");
    int rc = key_file ? skein_key_load_why(&key, key_file, why) : 0;
    return rc < 0 ? rc : skein_partitions_open(&node, &options, why);
}

static int
node_main(void *arg)
{
    char **argv = arg, why[SKEIN_WHY_BYTES_MAX];
    struct skein_addr addr = {.ip = {[10] = 255, 255, 127, 0, 0, 1},
                              .port = (uint16_t)strtoul(argv[4], NULL, 10)};
    struct skein_scope clients;
    if (open_node(argv, why) < 0)
        return fprintf(stderr, "10_partitions: %s\n", why), 1;
    int listener = skein_socket_listen(&addr, 64), handle = listener;
    skein_scope_init(&clients);
    while (handle >= 0 && (handle = skein_socket_accept(listener, &addr, SKEIN_NEVER)) >= 0)
        if (skein_spawn(&clients, "client", serve_client, (void *)(intptr_t)handle,
                        SKEIN_STACK_LARGE) < 0)
            skein_close(handle);
    skein_scope_cancel(&clients);
    skein_scope_join(&clients);
    skein_partitions_close(node, skein_deadline_in(SKEIN_SECOND));
    return fprintf(stderr, "10_partitions: port %s: %s\n", argv[4], skein_error_text(handle)), 1;
}

int
main(int argc, char **argv)
{
    struct skein_runtime_options options = SKEIN_RUNTIME_OPTIONS_INIT;
    options.pin = false; /* several of these processes may share a machine */
    char why[SKEIN_WHY_BYTES_MAX] = "usage: 10_partitions NODE PEERS DATA_DIR PORT [PEER_ADDRESS]";
    int result = 64;
    if (argc < 5 || argc > 6 || skein_runtime_run(&options, node_main, argv, &result, why) < 0)
        fprintf(stderr, "10_partitions: %s\n", why);
    return result;
}
