/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_FEED_SERVICE_H
#define TESTS_FEED_SERVICE_H

/*
 * A service with a feed, for tests. A command is an action and a tag "{A}". The action + increments
 * the row "r{A}", which the table emits, and then emits the same number under "e{A}". So a follower
 * must see each number of each key exactly once, in order.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "replica/snapshot/backup.h"
#include "skein/feed.h"
#include "skein/fiber.h"
#include "skein/file.h"
#include "skein/node.h"
#include "skein/sim.h"
#include "skein/table.h"

#define TAG_COUNT 12
#define KEY_BYTES 4

static struct service {
    uint16_t edition, feed_edition;
    uint64_t feed_bytes;
    bool has_drop; /* instead of a routing_key, so that the children of a split are whole copies */
} service;

static size_t
tag_of(const void *bytes, size_t count, const void **out_key)
{
    *out_key = count == KEY_BYTES ? (const char *)bytes + 1 : NULL;
    return KEY_BYTES - 1;
}

static uint64_t
number_at(void *table, char kind, char tag)
{
    uint64_t number = 0;
    skein_table_read(table, (char[]){kind, '{', tag, '}'}, KEY_BYTES, &number, sizeof number);
    return number;
}

static void
apply(void *table, const struct skein_command *command, struct skein_reply *reply)
{
    static char noise[(16 << 20) + 1];
    const char *text = command->data;
    if (command->count != KEY_BYTES) {
        skein_table_clear(table);
        return;
    }
    char key[KEY_BYTES] = {'r', '{', text[2], '}'};
    uint64_t number = number_at(table, 'r', text[2]) + 1;
    if (text[0] == '-') {
        (void)!skein_table_remove(table, key, sizeof key);
    } else if (text[0] == 'n') {
        skein_feed_emit("noise", 5, noise, 300);
    } else if (text[0] == 'b' || text[0] == 'B') {
        skein_feed_emit(text, KEY_BYTES, noise, text[0] == 'b' ? 100 << 10 : 5 << 20);
    } else if (text[0] == 'm') { /* many small records */
        for (int i = 0; i < 500; i++)
            skein_feed_emit(&i, sizeof i, noise, 100);
    } else if (text[0] == 'N') { /* more than one command may emit */
        for (int i = 0; i < 3; i++)
            skein_feed_emit("noise", 5, noise, 11 << 20);
    } else if (text[0] == 'c') { /* the id is stored under a key that is not emitted */
        number = skein_command_cluster_id() != number_at(table, 'c', text[2]);
        skein_table_write(table, text, KEY_BYTES, &(uint64_t){skein_command_cluster_id()}, 8);
    } else {
        skein_table_write(table, key, sizeof key, &number, sizeof number);
        key[0] = 'e';
        if (service.feed_edition)
            skein_feed_emit(key, sizeof key, &number, sizeof number);
    }
    if (text[0] == '!') /* this undoes the command */
        skein_feed_emit(key, sizeof key, noise, sizeof noise);
    if (text[0] == 'u')
        (void)!skein_command_undo();
    skein_reply_put(reply, &number, sizeof number);
}

/* A query with a tag gets its number, and any other the numbers of all tags. */
static void
query(void *table, const struct skein_command *command, struct skein_reply *reply)
{
    for (int tag = 'A'; tag < 'A' + TAG_COUNT; tag++)
        if (command->count != KEY_BYTES || ((const char *)command->data)[2] == tag)
            skein_reply_put(reply, &(uint64_t){number_at(table, 'r', (char)tag)}, 8);
}

static bool
drop(void *table, const struct skein_partition_range *keep)
{
    for (char key[] = "r{A}"; key[2] < 'A' + TAG_COUNT; key[2]++)
        if (!skein_partition_contains(keep, key, KEY_BYTES))
            (void)!skein_table_remove(table, key, KEY_BYTES);
    return true;
}

static int
merge(void *table, struct skein_source *source)
{
    return -EOPNOTSUPP; /* this variant is never restored from partitions */
}

static void
describe(struct skein_node_options *options, struct skein_machine_extras *extras)
{
    static struct skein_machine_ops ops = {"numbers", .apply = apply, .query = query};
    ops.edition = service.edition;
    *options = (struct skein_node_options){&ops, .key_of = tag_of, .transaction_edition = 1};
    options->drop = service.has_drop ? drop : NULL;
    options->merge = service.has_drop ? merge : NULL;
    *extras = (struct skein_machine_extras)SKEIN_MACHINE_EXTRAS_INIT;
    extras->routing_key = service.has_drop ? NULL : tag_of;
    extras->feed_edition = service.feed_edition;
    extras->feed_rows = service.feed_edition ? "r" : NULL;
    extras->feed_bytes = service.feed_bytes;
}

/* @flags are separated by spaces. */
static int
open_service(struct skein_node **out_node, uint32_t number, const char *flags, char *out_why)
{
    struct skein_node_options options;
    struct skein_machine_extras extras;
    static char lines[SKEIN_SIM_NODES_MAX + 1][400]; /* the flags must outlive the node */
    char *line = lines[number], *argv[16], *rest = NULL;
    int argc = 0;
    describe(&options, &extras);
    snprintf(line, sizeof *lines, "--allow-plaintext --preset=testing --node=%u %s", number, flags);
    for (char *flag = strtok_r(line, " ", &rest); flag; flag = strtok_r(NULL, " ", &rest))
        argv[argc++] = flag;
    return skein_node_open_with(out_node, &options, &extras, argc, argv, out_why);
}

static inline int
restore_service(const char *backup, const char *dir)
{
    const struct backup_restore restore = {backup, dir, "skein", 1};
    struct checkpoint_info info;
    char why[SKEIN_WHY_BYTES_MAX];
    return backup_restore(&restore, &info, &(uint32_t){0}, why);
}

struct answer {
    uint64_t number;
    char cursor[200];
};

/* Sends @request for the command @action with the @tag'th tag. The action ? is a query. */
static int
ask(struct skein_node *node, struct skein_partition_request request, char action, unsigned tag,
    struct answer *out_answer)
{
    struct skein_bytes reply, cursor;
    request.command = (char[]){action, '{', (char)('A' + tag), '}'};
    request.command_bytes = KEY_BYTES;
    request.write = action != '?';
    int rc = skein_feed_request(node, &request, &reply, &cursor, SKEIN_NEVER);
    if (rc < 0)
        return rc;
    rc = reply.count == sizeof out_answer->number ? 0 : -SKEIN_EPROTO;
    memcpy(&out_answer->number, reply.data, rc == 0 ? reply.count : 0);
    snprintf(out_answer->cursor, sizeof out_answer->cursor, "%s", (const char *)cursor.data);
    skein_bytes_unref(&reply);
    skein_bytes_unref(&cursor);
    return rc;
}

static uint64_t
number_of(const struct skein_feed_record *record)
{
    uint64_t number = 0;
    memcpy(&number, record->value.data, record->value.count == sizeof number ? sizeof number : 0);
    return number;
}

#endif
