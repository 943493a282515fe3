/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The service of undone_sample_test.py. `undone write FLAG...` logs commands that log edition 9
 * takes back, and ends without a checkpoint. `undone check FLAG...` prints their counter.
 * `undone transact FLAG...` instead logs transactions on two counters, until a command is undone in
 * a commit. `undone compare FLAG...` prints the difference between those counters.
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

static bool has_undone_in_commit;

/* Undoes a command whose deadline, in its last eight bytes, has passed. A trial has no reply. */
static void
undo_if_late(const struct skein_command *command, const struct skein_reply *reply)
{
    uint64_t due_ms;
    memcpy(&due_ms, (const char *)command->data + 2, sizeof due_ms);
    if (command->time_ms > due_ms && skein_command_undo() == 0 && reply)
        has_undone_in_commit = true;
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
    else if (text[1] == 'd')
        undo_if_late(command, reply);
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

static void
await_partitions(struct skein_node *node)
{
    struct skein_partitions_status status = {0};
    while (skein_partitions_list(skein_node_partitions(node), &status, NULL, 0, SKEIN_NEVER) < 0 ||
           !status.settled || status.partition_count < 2)
        (void)!skein_sleep(skein_deadline_in(100 * SKEIN_MS));
}

static int
write_both(struct skein_transaction *transaction, void *due_ms)
{
    char late[2 + sizeof(uint64_t)] = "ad";
    memcpy(late + 2, due_ms, sizeof(uint64_t));
    int rc = skein_transaction_write(transaction, late, sizeof late);
    return rc < 0 ? rc : skein_transaction_write(transaction, "b+", 2);
}

static bool
transact_until_late(struct skein_node *node)
{
    await_partitions(node);
    for (unsigned i = 0; i < 10000 && !has_undone_in_commit; i++) {
        uint64_t due_ms = skein_wall_ns() / SKEIN_MS + i % 8;
        (void)!skein_partitions_transact(skein_node_partitions(node), write_both, &due_ms,
                                         skein_deadline_in(60 * SKEIN_SECOND));
    }
    return has_undone_in_commit;
}

static bool
write_all(struct skein_node *node)
{
    await_partitions(node);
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
    const struct skein_node_options options = {
        .machine = &machine, .key_of = first_byte, .transaction_edition = 1};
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
    if (strcmp(words[1], "transact") == 0)
        _exit(!transact_until_late(node));
    int number = submit(node, "a?", false);
    if (strcmp(words[1], "compare") == 0)
        number -= submit(node, "b?", false);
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
