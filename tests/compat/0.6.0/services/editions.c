/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A service of lengths. Edition 1 stores whole metres in 4 bytes. Edition 2 stores millimetres in
 * 8, and refuses to add more than 50 m. The second version continues in the directories that
 * release 0.6.0 has left in editions.tar.xz.
 *
 *   first                  of the first version, killed: its log is replayed by the old rule
 *   halfway, halfway-lmdb  of the second, stopped in the middle of the migration
 *   array                  of an earlier version, whose state was no table
 *
 *   editions         check
 *   editions make    how the directories were made
 */
#include "../../services.h"

#define ROW_COUNT 700u /* the migration has three steps */

enum verb { FILL, ADD, PAUSE, RESUME, LENGTH, VISITS };

struct request {
    uint16_t row;
    uint8_t verb, metres;
};

/* ---- the versions ---- */

static uint64_t
get_mm(void *table, uint16_t row)
{
    uint64_t value = 0;
    return skein_table_read(table, &row, 2, &value, 8) == 4 ? value * 1000 : value;
}

static void
put_mm(void *table, uint16_t row, uint64_t mm, uint16_t edition)
{
    uint64_t value = edition >= 2 ? mm : mm / 1000;
    CHECK(skein_table_write(table, &row, 2, &value, edition >= 2 ? 8 : 4) == 0);
}

static void
run(void *table, const struct skein_command *command, struct skein_reply *reply, uint16_t edition)
{
    struct request it;
    memcpy(&it, command->data, sizeof it);
    for (uint16_t row = 0; it.verb == FILL && row < ROW_COUNT; row++)
        put_mm(table, row, row * 1000u, edition);
    if (it.verb == ADD && (edition < 2 || it.metres <= 50))
        put_mm(table, it.row, get_mm(table, it.row) + it.metres * 1000u, edition);
    if (it.verb == PAUSE)
        CHECK(skein_table_write(table, "pause", 5, "", 0) == 0);
    if (it.verb == RESUME)
        CHECK(skein_table_remove(table, "pause", 5) == 0);
    uint64_t answer = get_mm(table, it.row);
    if (it.verb == VISITS)
        answer = 0, skein_table_read(table, "visits", 6, &answer, 8);
    skein_reply_put(reply, &answer, 8);
}

static void
first_run(void *table, const struct skein_command *command, struct skein_reply *reply)
{
    run(table, command, reply, 1);
}

static void
second_run(void *table, const struct skein_command *command, struct skein_reply *reply)
{
    run(table, command, reply, skein_command_edition());
}

static void
visit(void *table, struct skein_bytes key, struct skein_bytes value)
{
    uint64_t visits = 0;
    uint16_t row;
    if (key.count != 2)
        return;
    memcpy(&row, key.data, 2);
    put_mm(table, row, get_mm(table, row), 2);
    skein_table_read(table, "visits", 6, &visits, 8);
    visits++;
    CHECK(skein_table_write(table, "visits", 6, &visits, 8) == 0);
}

static void
migrate(void *table, uint16_t edition, const struct skein_command *step, struct skein_reply *next)
{
    CHECK(edition == 2);
    if (step->count > 0 && skein_table_read(table, "pause", 5, &(char){0}, 0) == 0)
        skein_reply_put(next, step->data, step->count);
    else
        CHECK(skein_table_migrate(table, step, next, visit, table) == 0);
}

static bool
digest_value(const void *value, size_t count, struct skein_reply *out)
{
    skein_reply_put(out, value, count);
    return true;
}

static int
convert(void *table, struct skein_source *source)
{
    uint8_t head[8];
    uint32_t metres;
    int rc = skein_source_peek(source, head);
    if (rc < 0 || memcmp(head, "ARRAY v1", 8) != 0)
        return rc;
    rc = skein_source_get(source, head, 8);
    for (uint16_t row = 0; row < ROW_COUNT && rc == 0; row++)
        if ((rc = skein_source_get(source, &metres, 4)) == 0)
            put_mm(table, row, metres * 1000u, 1);
    return rc < 0 ? rc : 1;
}

static int
array_open(void **out_array, void *config)
{
    *out_array = calloc(ROW_COUNT, 4);
    return 0;
}

static void
array_run(void *array, const struct skein_command *command, struct skein_reply *reply)
{
    uint32_t *metres = array;
    struct request it;
    memcpy(&it, command->data, sizeof it);
    for (uint16_t row = 0; it.verb == FILL && row < ROW_COUNT; row++)
        metres[row] = row;
    metres[it.row] += it.verb == ADD ? it.metres : 0;
    skein_reply_put(reply, &(uint64_t){metres[it.row] * 1000u}, 8);
}

static int
array_save(void *array, struct skein_sink *sink)
{
    CHECK(skein_sink_edition(sink) == 1);
    int rc = skein_sink_put(sink, "ARRAY v1", 8);
    return rc < 0 ? rc : skein_sink_put(sink, array, ROW_COUNT * 4);
}

static int
array_load(void *array, struct skein_source *source)
{
    int rc = skein_source_get(source, array, 8);
    return rc < 0 ? rc : skein_source_get(source, array, ROW_COUNT * 4);
}

static const struct skein_machine_ops array_ops = {"lengths",  array_open, array_run, array_run,
                                                   array_save, array_load, free};
static const struct skein_machine_ops first_ops = {"lengths", .apply = first_run,
                                                   .query = first_run};
static struct skein_machine_ops second_ops = {"lengths", .apply = second_run, .query = second_run,
                                              .edition = 2};

/* ---- the nodes ---- */

static char peers[40];
static struct skein_node *node;

static void
open_node(char *data, const struct skein_machine_ops *version)
{
    static struct skein_node_options options = SKEIN_NODE_OPTIONS_INIT;
    char *argv[] = {"--node=1",
                    "--peers",
                    peers,
                    "--data",
                    data,
                    "--store",
                    strstr(data, "lmdb") ? "lmdb" : "memory",
                    "--segment-bytes=1M",
                    "--command-timeout-ms=20000",
                    "--shutdown-timeout-ms=20000",
                    "--refuse-damaged"};
    char why[SKEIN_WHY_BYTES_MAX];
    options.machine = version;
    if (version == &array_ops)
        argv[5] = "--history-ms", argv[6] = "0";
    if (NODE_OPEN(&node, &options, version == &second_ops, 11, argv, why) < 0)
        fprintf(stderr, "%s: %s\n", data, why), _exit(1);
}

static uint64_t
ask(enum verb verb, uint16_t row, uint8_t metres)
{
    const struct request it = {row, verb, metres};
    const struct skein_partition_request request = {
        .command = &it, .command_bytes = sizeof it, .write = verb < LENGTH};
    struct skein_bytes reply;
    uint64_t answer;
    CHECK(skein_node_request(node, &request, &reply, SOON) == 0 && reply.count == 8);
    memcpy(&answer, reply.data, 8);
    skein_bytes_unref(&reply);
    return answer;
}

static void
await_visits(uint64_t count)
{
    while (ask(VISITS, 0, 0) < count)
        CHECK(skein_sleep(skein_deadline_in(10 * SKEIN_MS)) == 0);
}

static int
make(void *data)
{
    bool is_halfway = strncmp(data, "halfway", 7) == 0;
    open_node(data, strcmp(data, "array") == 0 ? &array_ops : &first_ops);
    ask(FILL, 0, 0);
    ask(ADD, 7, 200);
    if (strcmp(data, "first") == 0)
        _exit(0);
    if (is_halfway) {
        ask(PAUSE, 0, 0);
        skein_node_close(node);
        open_node(data, &second_ops);
        await_visits(1);
    }
    skein_node_close(node);
    return 0;
}

static int
check(void *data)
{
    struct skein_node_status status;
    open_node(data, &second_ops);
    if (strncmp(data, "halfway", 7) == 0) {
        CHECK(ask(VISITS, 0, 0) == 256);
        ask(RESUME, 0, 0);
    }
    await_visits(ROW_COUNT);
    skein_node_status(node, &status);
    CHECK(status.edition == 2);
    for (uint16_t row = 0; row < ROW_COUNT; row += 7)
        CHECK(ask(LENGTH, row, 0) == (row + (row == 7 ? 200u : 0)) * 1000);
    CHECK(ask(ADD, 7, 200) == 207000 && ask(ADD, 7, 50) == 257000);
    CHECK(ask(VISITS, 0, 0) == ROW_COUNT); /* the migration has not begun again */
    skein_node_close(node);
    return 0;
}

int
main(int argc, char **argv)
{
    char *names[] = {"first", "halfway", "halfway-lmdb", "array"};
    snprintf(peers, sizeof peers, "1=127.0.0.1:%d", port(0));
    MACHINE_EXTRAS(second_ops).migrate = migrate;
    MACHINE_EXTRAS(second_ops).convert = convert;
    MACHINE_EXTRAS(second_ops).digest_value = digest_value;
    for (size_t i = 0; i < 4; i++) {
        CHECK(argc > 1 || access(names[i], F_OK) == 0);
        run_node(argc > 1 ? make : check, names[i]);
    }
    return 0;
}
