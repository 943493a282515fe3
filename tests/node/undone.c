/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The service of undone_sample_test.py. `undone write FLAG...` logs commands that log edition 9
 * takes back, and ends without a checkpoint. `undone check FLAG...` prints their counter.
 */
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "skein/core.h"
#include "skein/node.h"
#include "skein/table.h"

static size_t
first_byte(const void *bytes, size_t count, const void **out_key)
{
    *out_key = bytes;
    return count > 0;
}

/* A command increments its key's entry, and its second byte names what else it does. */
static void
apply(void *table, const struct skein_command *command, struct skein_reply *reply)
{
    static const char long_key[SKEIN_TABLE_KEY_BYTES_MAX + 1] = "a";
    const char *text = command->data;
    uint8_t number = 0;
    skein_table_read(table, text, 1, &number, 1);
    skein_table_write(table, text, 1, &(uint8_t){number + 1}, 1);
    if (text[1] == 'w')
        skein_table_write(table, "b", 1, "", 0);
    else if (text[1] == 'l')
        skein_table_write(table, long_key, sizeof long_key, "", 0);
    else if (text[1] == 'r')
        skein_table_read(table, "b", 1, &number, 1);
    else if (text[1] == 's')
        skein_table_stats(table, &(struct skein_table_stats){0});
}

static void
query(void *table, const struct skein_command *command, struct skein_reply *reply)
{
    uint8_t number = 0;
    skein_table_read(table, command->data, 1, &number, 1);
    skein_reply_put(reply, &number, 1);
}

/* **Returns** the byte of the reply, 0 without one, or an error. */
static int
submit(struct skein_node *node, const char *text, bool is_write)
{
    const struct skein_partition_request request = {
        .command = text, .command_bytes = 2, .write = is_write};
    struct skein_bytes reply;
    int rc = skein_node_request(node, &request, &reply, skein_deadline_in(60 * SKEIN_SECOND));
    if (rc == 0 && reply.count > 0)
        rc = *(const uint8_t *)reply.data;
    skein_bytes_unref(&reply);
    return rc;
}

static bool
write_all(struct skein_node *node)
{
    struct skein_partitions_status status = {0};
    while (skein_partitions_list(skein_node_partitions(node), &status, NULL, 0, SKEIN_NEVER) < 0 ||
           !status.settled || status.partition_count < 2)
        (void)!skein_sleep(skein_deadline_in(100 * SKEIN_MS));
    return submit(node, "a+", true) == 0 && submit(node, "aw", true) == -SKEIN_EINVALID &&
           submit(node, "al", true) == -SKEIN_ETOOBIG &&
           submit(node, "ar", true) == -SKEIN_EINVALID &&
           submit(node, "as", true) == -SKEIN_EINVALID && submit(node, "a+", true) == 0;
}

static int word_count;

static int
run(void *arg)
{
    static const struct skein_machine_ops machine = {
        .name = "undone", .apply = apply, .query = query};
    const struct skein_node_options options = {.machine = &machine, .key_of = first_byte};
    struct skein_machine_extras extras = SKEIN_MACHINE_EXTRAS_INIT;
    struct skein_node *node;
    char **words = arg, why[SKEIN_WHY_BYTES_MAX];
    extras.routing_key = first_byte;
    if (skein_node_open_with(&node, &options, &extras, word_count - 2, words + 2, why) < 0) {
        fprintf(stderr, "%s\n", why);
        return 1;
    }
    if (strcmp(words[1], "write") == 0)
        _exit(!write_all(node));
    int number = submit(node, "a?", false);
    skein_node_close(node);
    printf("%d\n", number);
    return 0;
}

int
main(int argc, char **argv)
{
    struct skein_runtime_options options = SKEIN_RUNTIME_OPTIONS_INIT;
    char why[SKEIN_WHY_BYTES_MAX];
    int result = 1;
    options.shard_count = 1;
    options.pin = false;
    word_count = argc;
    if (argc > 1 && skein_runtime_run(&options, run, argv, &result, why) < 0)
        fprintf(stderr, "%s\n", why);
    return result;
}
