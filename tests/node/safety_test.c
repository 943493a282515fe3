/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a service that is written in the obvious way is right with default options. A large live
 * state is saved as of one instant; a command or a transaction on a table is whole or absent; no
 * read or restore gives a part for the whole; a full node refuses only what adds data; and a
 * mismatch is refused.
 */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <cmocka.h>

#include "base/units.h"
#include "replica/snapshot/backup.h"
#include "replica/snapshot/state_stream.h"
#include "node/service.h"
#include "sim/user/user.h"
#include "sim/world/disk.h"
#include "skein/core.h"
#include "skein/node_cluster.h"
#include "skein/sim.h"
#include "skein/table.h"
#include "tests/node/sites.h"

static int64_t
write_text(struct site *site, const char *text)
{
    return submit(site, (struct skein_partition_request){
                            .command = text, .command_bytes = strlen(text), .write = true});
}

static int64_t
read_text(struct site *site, const char *text)
{
    return submit(site,
                  (struct skein_partition_request){.command = text, .command_bytes = strlen(text)});
}

static void
await_leader(struct site *site)
{
    while (read_text(site, "a") < 0)
        pause_ms(50);
}

/* ---- an array that is saved as it is ---- */

#define COUNTER_COUNT (128u << 10)

static int
array_open(void **out_machine, void *config)
{
    *out_machine = skein_alloc(COUNTER_COUNT * sizeof(int64_t));
    memset(*out_machine, 0, COUNTER_COUNT * sizeof(int64_t));
    return 0;
}

/* The two ends are equal in every state, and a save passes them at different times. */
static void
array_apply(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
    int64_t *counters = machine;
    counters[0]++;
    counters[COUNTER_COUNT - 1]++;
}

static void
array_query(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
    skein_reply_put(reply, (int64_t *)machine + COUNTER_COUNT - 1, sizeof(int64_t));
}

static int
array_save(void *machine, struct skein_sink *sink)
{
    int64_t *counters = machine;
    int rc = skein_sink_put(sink, counters, COUNTER_COUNT * sizeof(int64_t));
    CHECK(&check, counters[0] == counters[COUNTER_COUNT - 1]);
    return rc;
}

static int
array_load(void *machine, struct skein_source *source)
{
    int64_t *counters = machine;
    int rc = skein_source_get(source, counters, COUNTER_COUNT * sizeof(int64_t));
    CHECK(&check, rc < 0 || counters[0] == counters[COUNTER_COUNT - 1]);
    return rc;
}

static const struct skein_machine_ops array = {"array",    array_open, array_apply, array_query,
                                               array_save, array_load, skein_free};

static void
saves_one_state(struct site *site)
{
    struct state_stream *stream;
    int64_t count = 0;
    site->options = (struct skein_node_options){.machine = &array};
    site->extras = (struct skein_machine_extras)SKEIN_MACHINE_EXTRAS_INIT;
    site->extras.digest = array_save; /* with which snapshots are streamed */
    must_open(site, ALONE "--data a --checkpoint-entries 20");
    await_leader(site);
    for (; count < 200; count++)
        CHECK(&check, write_text(site, "+") == 0);
    /* A reader that takes nothing holds up no write. */
    CHECK(&check,
          state_stream_open(&stream, site->node->replicas.root, STATE_STREAM_MACHINE, "test") == 0);
    for (; count < 210; count++)
        CHECK(&check, write_text(site, "+") == 0);
    int64_t *read = skein_alloc((COUNTER_COUNT + 8) * sizeof *read), last = 0;
    ssize_t bytes = state_stream_read(stream, read, (COUNTER_COUNT + 8) * sizeof *read);
    if (bytes >= 8)
        memcpy(&last, (char *)read + bytes - 8, 8);
    CHECK(&check, last == 200);
    skein_free(read);
    state_stream_close(stream);
    site->node->skips_last_checkpoint = true;
    skein_node_close(site->node);
    must_open(site, ALONE "--data a");
    await_leader(site);
    CHECK(&check, read_text(site, "a") == count);
}

static unsigned slow_save_count;

/* It holds up `apply` for many election timeouts. */
static int
save_slowly(void *machine, struct skein_sink *sink)
{
    pause_ms(4000);
    slow_save_count++;
    return array_save(machine, sink);
}

static void
slow_saves_cost_no_election(struct site *site)
{
    static const struct skein_machine_ops slow = {"array",     array_open, array_apply, array_query,
                                                  save_slowly, array_load, skein_free};
    struct skein_replica_status before, after;
    site->options = (struct skein_node_options){.machine = &slow};
    site->extras.routing_key = NULL;
    must_open(site, THREE "--data a --checkpoint-entries 20");
    if (site->number != 1)
        return;
    pause_ms(20000);
    await_leader(site);
    skein_replica_status(skein_node_replica(site->node), &before);
    for (slow_save_count = 0; slow_save_count < 9;)
        CHECK(&check, write_text(site, "+") == 0);
    skein_replica_status(skein_node_replica(site->node), &after);
    CHECK(&check, after.term == before.term && after.leader_node == before.leader_node);
}

/* ---- a table of numbers ---- */

/* A command is its key, and then steps of a verb and an entry's name. "*" has no key. */
static size_t
key_of(const void *bytes, size_t count, const void **out_key)
{
    *out_key = count && *(const char *)bytes != '*' ? bytes : NULL;
    return 1;
}

/* The entry "~" belongs to a whole partition. */
static size_t
routing_key(const void *bytes, size_t count, const void **out_key)
{
    *out_key = bytes;
    return count && *(const char *)bytes != '~';
}

static int64_t
number_of(void *table, const char *name)
{
    int64_t number = 0;
    skein_table_read(table, name, 1, &number, sizeof number);
    return number;
}

static void
table_apply(void *table, const struct skein_command *command, struct skein_reply *reply)
{
    static const char long_key[SKEIN_TABLE_KEY_BYTES_MAX + 1];
    const char *text = command->data;
    int64_t number = 0;
    if (text[1] == '=') {
        skein_reply_put(reply, text + 2, command->count - 2);
        return;
    }
    for (size_t at = 1; at + 1 < command->count; at += 2) {
        const char *name = &text[at + 1];
        number = number_of(table, name) + 1;
        if (text[at] == '+')
            skein_table_write(table, name, 1, &number, sizeof number);
        else if (text[at] == '-')
            (void)!skein_table_remove(table, name, 1);
        else if (text[at] == '.')
            continue;
        else if (text[at] == '$')
            skein_table_stats(table, &(struct skein_table_stats){0});
        else if (text[at] == '!')
            skein_table_clear(table);
        else
            skein_table_write(table, long_key, sizeof long_key, "", 0);
    }
    skein_reply_put(reply, &number, sizeof number);
}

/* The query "KEY$" counts all entries. "KEY<" adds them up with a cursor, "KEY>" adds up those from
 * its own on, "KEY/" stops at the end of its own, and "KEY?" picks its own from all. */
static int64_t
survey(void *table, const char *text)
{
    struct skein_table_stats stats;
    struct skein_bytes key, value;
    int64_t sum = 0, number;
    if (text[1] == '$') {
        skein_table_stats(table, &stats);
        return (int64_t)stats.key_count;
    }
    struct skein_table_cursor *cursor =
        skein_table_cursor_open(table, text, !strchr("<?", text[1]));
    while (skein_table_cursor_next(cursor, &key, &value) == 0) {
        bool is_own = *(const char *)key.data == text[0];
        if (!is_own && text[1] == '/')
            break;
        memcpy(&number, value.data, sizeof number);
        sum += is_own || text[1] != '?' ? number : 0;
    }
    skein_table_cursor_close(cursor);
    return sum;
}

static void
table_query(void *table, const struct skein_command *query, struct skein_reply *reply)
{
    const char *text = query->data;
    if (query->count > 1 && text[1] == '=') {
        skein_reply_put(reply, text + 2, query->count - 2);
        return;
    }
    bool is_survey = query->count == 2 && strchr("$<>/?", text[1]);
    int64_t number = is_survey ? survey(table, text) : number_of(table, text + query->count - 1);
    skein_reply_put(reply, &number, sizeof number);
}

static const struct skein_machine_ops numbers = {
    .name = "numbers", .apply = table_apply, .query = table_query};

static int
write_all(struct skein_transaction *transaction, void *texts)
{
    int rc = 0;
    for (const char *const *text = texts; *text && rc == 0; text++)
        rc = skein_transaction_write(transaction, *text, strlen(*text));
    return rc;
}

static int
transact(struct site *site, const char *first, const char *second)
{
    return skein_partitions_transact(skein_node_partitions(site->node), write_all,
                                     (const char *[]){first, second, NULL}, SOON);
}

static int64_t
write_once(struct site *site, uint64_t session, uint64_t sequence, const char *text)
{
    return submit(site, (struct skein_partition_request){.command = text,
                                                         .command_bytes = strlen(text),
                                                         .write = true,
                                                         .session = session,
                                                         .sequence = sequence});
}

static void
returns_any_reply(struct site *site, bool is_write)
{
    static const char echo[] = "a=\377skein\0undone\351\267\001\001 and more";
    const struct skein_partition_request request = {
        .command = echo, .command_bytes = sizeof echo, .write = is_write};
    struct skein_bytes reply = {0};
    CHECK(&check, skein_node_request(site->node, &request, &reply, SOON) == 0);
    CHECK(&check, reply.count == sizeof echo - 2 && memcmp(reply.data, echo + 2, reply.count) == 0);
    skein_bytes_unref(&reply);
}

static void
undo_commands(struct site *site, const char *flags)
{
    uint64_t session;
    must_open(site, flags);
    /* Even the first write of a new log is whole. */
    CHECK(&check, write_text(site, "a+a+b") == -SKEIN_EINVALID && read_text(site, "a") == 0);
    CHECK(&check, write_text(site, "a+a") == 1 && write_text(site, "b+b") == 1);
    CHECK(&check, write_text(site, "a+a+a-a-b") == -SKEIN_EINVALID);
    CHECK(&check, write_text(site, "*+a!.+c?.") == -SKEIN_ETOOBIG);
    /* Each entry is read before it changes, which the undo log makes use of. */
    CHECK(&check, write_text(site, "*.a+b.c+a-b.a!a+a?a") == -SKEIN_ETOOBIG);
    CHECK(&check, skein_node_session_open(site->node, 60000, &session, SOON) == 0);
    for (int i = 0; i < 2; i++)
        CHECK(&check, write_once(site, session, 1, "a+a+b") == -SKEIN_EINVALID);
    CHECK(&check, transact(site, "a+a", "b+b+c") == -SKEIN_EINVALID);
    CHECK(&check, transact(site, "a+a", "b+b") == 0);
    returns_any_reply(site, true);
    for (int round = 0; round < 2; round++) {
        await_leader(site);
        CHECK(&check, read_text(site, "a") == 2 && read_text(site, "b") == 2);
        CHECK(&check, read_text(site, "c") == 0);
        site->node->skips_last_checkpoint = true;
        skein_node_close(site->node);
        must_open(site, flags);
    }
}

static void
undoes_commands(struct site *site)
{
    undo_commands(site, ALONE "--data a");
    skein_node_close(site->node);
    undo_commands(site, ALONE "--data b --store lmdb");
}

/* ---- partitions ---- */

static int
partition(struct site *site)
{
    return skein_partitions_set_policy(skein_node_partitions(site->node),
                                       &(struct skein_partition_policy){.partition_count = 2}, SOON,
                                       site->why);
}

static void
add_values(struct skein_bytes key, struct skein_bytes first, struct skein_bytes second,
           struct skein_reply *out)
{
    int64_t a, b;
    memcpy(&a, first.data, sizeof a);
    memcpy(&b, second.data, sizeof b);
    skein_reply_put(out, &(int64_t){a + b}, sizeof a);
}

static int
read_other_slot(struct skein_transaction *transaction, void *arg)
{
    return (int)skein_transaction_read(transaction, "ab", 2, NULL, 0);
}

static void
add_reply(void *sum, const void *reply, size_t count)
{
    int64_t number;
    CHECK(&check, count == sizeof number);
    memcpy(&number, reply, sizeof number);
    *(int64_t *)sum += number;
}

/* The partition of "a" lacks the entry "b", and must not report it as missing. */
static void
refuses_lookups_in_other_slots(struct site *site)
{
    struct skein_partitions *partitions = skein_node_partitions(site->node);
    int64_t sum = 0;
    CHECK(&check, read_text(site, "ab") == -SKEIN_EINVALID && read_text(site, "a~") == 0);
    CHECK(&check, write_text(site, "a+a.b") == -SKEIN_EINVALID);
    CHECK(&check, transact(site, "b+b", "a.b") == -SKEIN_EINVALID);
    CHECK(&check,
          skein_partitions_transact(partitions, read_other_slot, NULL, SOON) == -SKEIN_EINVALID);
    CHECK(&check, read_text(site, "a") == 1 && read_text(site, "b") == 1);
    CHECK(&check, skein_partitions_read_all(partitions, "ab", 2, add_reply, &sum, SOON) == 0);
    CHECK(&check, sum == 1);
    returns_any_reply(site, false);
}

/* With two partitions, "a" and "b" lie in different ones. */
static void
gives_no_part_for_the_whole(struct site *site)
{
    must_open(site, ALONE "--data a");
    CHECK(&check, write_text(site, "a+a") == 1 && write_text(site, "b+b") == 1);
    CHECK(&check, read_text(site, "*a") == 1);
    CHECK(&check, read_text(site, "ab") == 1 && write_text(site, "a.b") == 2);
    struct skein_partitions *partitions = skein_node_partitions(site->node);
    CHECK(&check, skein_partitions_set_use(partitions, 1, SKEIN_PARTITION_USE, SOON, site->why) ==
                      -SKEIN_ENOTFOUND);
    CHECK(&check, skein_partitions_list(partitions, &(struct skein_partitions_status){0}, NULL, 0,
                                        SOON) == -SKEIN_ENOTFOUND);
    CHECK(&check, partition(site) == 0);
    await_partitions(site, 2);
    CHECK(&check, read_text(site, "a") == 1 && read_text(site, "b") == 1);
    CHECK(&check, read_text(site, "*a") == -SKEIN_EINVALID);
    refuses_lookups_in_other_slots(site);
    CHECK(&check,
          submit(site, (struct skein_partition_request){"a", "b", 1, 1}) == -SKEIN_EINVALID);
    CHECK(&check, submit(site, (struct skein_partition_request){"a", "*+~", 1, 3, true}) == 1);
    CHECK(&check, submit(site, (struct skein_partition_request){"b", "*+~", 1, 3, true}) == 1);
    CHECK(&check, skein_node_backup(site->node, "a.backup", site->why) == 0);
    skein_node_close(site->node);

    struct checkpoint_info info;
    struct backup_restore restore = {"a.backup", "b", "skein", 1};
    CHECK(&check, backup_restore(&restore, &info, &(uint32_t){0}, site->why) == 0);
    CHECK(&check, open_site(site, ALONE "--data b") == -SKEIN_EFORMAT);
    site->extras.merge_value = add_values;
    must_open(site, ALONE "--data b");
    await_leader(site);
    CHECK(&check, read_text(site, "*~") == 2 && read_text(site, "a") == 1);
}

static void
scans_no_part_for_the_whole(struct site *site)
{
    int64_t sum = 0;
    must_open(site, ALONE "--data a");
    for (int name = 'a'; name <= 'z'; name++)
        CHECK(&check, write_text(site, (char[]){(char)name, '+', (char)name, 0}) == 1);
    CHECK(&check, read_text(site, "m$") == 26 && read_text(site, "m<") == 26);
    CHECK(&check, read_text(site, "m>") == 14 && write_text(site, "m$m") == 2);
    CHECK(&check, partition(site) == 0);
    await_partitions(site, 2);
    CHECK(&check, read_text(site, "m$") == -SKEIN_EINVALID);
    CHECK(&check, read_text(site, "m<") == -SKEIN_EINVALID);
    CHECK(&check, read_text(site, "m>") == -SKEIN_EINVALID);
    CHECK(&check, write_text(site, "m+m$m") == -SKEIN_EINVALID);
    CHECK(&check, read_text(site, "m/") == 1 && read_text(site, "m?") == 1);
    for (const char *kind = "$<"; *kind; kind++)
        CHECK(&check,
              skein_partitions_read_all(skein_node_partitions(site->node), (char[]){'m', *kind}, 2,
                                        add_reply, &sum, SOON) == 0);
    CHECK(&check, sum == 2 * 26);
}

static bool is_upgraded;

static void
waits_for_all_versions(struct site *site)
{
    if (site->number == 3 && !is_upgraded) {
        site->options = (struct skein_node_options){.machine = &numbers};
        site->extras.routing_key = NULL;
    }
    must_open(site, THREE "--data a");
    if (site->number != 1)
        return;
    await_leader(site);
    CHECK(&check, partition(site) == -SKEIN_EREFUSED && strstr(site->why, "node 3 runs a version"));
    is_upgraded = true;
    skein_sim_crash(site->sim, 3);
    CHECK(&check, partition(site) == -SKEIN_EREFUSED && strstr(site->why, "node 3 does not"));
    skein_sim_restart(site->sim, 3);
    while (partition(site) < 0)
        pause_ms(200);
    await_partitions(site, 2);
}

/* ---- a migration beside transactions ---- */

#define STEP_COUNT 30

static unsigned step_count;

/* The command "KEY#NUMBER" ruins its entry unless that still has the number. */
static void
checking_apply(void *table, const struct skein_command *command, struct skein_reply *reply)
{
    const char *text = command->data;
    int64_t number = number_of(table, text);
    if (text[1] != '#')
        table_apply(table, command, reply);
    else if (memcmp(text + 2, &number, sizeof number) != 0)
        skein_table_write(table, text, 1, &(int64_t){INT32_MIN}, sizeof number);
}

static void
count_up(void *table, uint16_t edition, const struct skein_command *step, struct skein_reply *next)
{
    uint8_t done_count = step->count ? *(const uint8_t *)step->data + 1 : 1;
    for (const char *name = "ab"; *name; name++) {
        int64_t number = number_of(table, name) + 1;
        if (number != 1)
            skein_table_write(table, name, 1, &number, sizeof number);
    }
    step_count++;
    if (done_count < STEP_COUNT)
        skein_reply_put(next, &done_count, 1);
}

static int
confirm_both(struct skein_transaction *transaction, void *arg)
{
    for (const char *name = "ab"; *name; name++) {
        char command[2 + sizeof(int64_t)] = {*name, '#'};
        ssize_t rc = skein_transaction_read(transaction, name, 1, command + 2, sizeof(int64_t));
        if (rc < 0 || (rc = skein_transaction_write(transaction, command, sizeof command)) < 0)
            return (int)rc;
    }
    return 0;
}

static void
migration_waits_for_locks(struct site *site)
{
    static const struct skein_machine_ops second = {
        .name = "numbers", .apply = checking_apply, .query = table_query, .edition = 2};
    unsigned between_count = 0;
    must_open(site, ALONE "--data a --partitions 2");
    await_partitions(site, 2);
    CHECK(&check, write_text(site, "a+a") == 1 && write_text(site, "b+b") == 1);
    skein_node_close(site->node);
    site->options.machine = &second;
    site->extras.migrate = count_up;
    must_open(site, ALONE "--data a");
    skein_sim_slow_disk(site->sim, 1, 20 * MS_NS);
    while (step_count < 2 * STEP_COUNT) {
        int rc =
            skein_partitions_transact(skein_node_partitions(site->node), confirm_both, NULL, SOON);
        between_count += rc == 0 && step_count > 0;
    }
    CHECK(&check, between_count >= 3);
    CHECK(&check, read_text(site, "a") > 1 && read_text(site, "b") > 1);
}

/* ---- shortages ---- */

static void
refuse_growth(struct site *site, const char *flags)
{
    uint64_t session;
    must_open(site, flags);
    if (site->number != 1)
        return;
    if (strstr(flags, "--partitions"))
        await_partitions(site, 2);
    await_leader(site);
    CHECK(&check, write_text(site, "a+a") == 1 && write_text(site, "b+b") == 1);
    CHECK(&check, skein_node_session_open(site->node, 60000, &session, SOON) == 0);
    CHECK(&check, write_once(site, session, 1, "c+c") == 1);
    skein_sim_limit_memory(site->sim, 3, 1 << 20);
    pause_ms(3000);
    CHECK(&check, write_text(site, "d+d") == -SKEIN_ENOMEM && read_text(site, "d") == 0);
    CHECK(&check, write_once(site, session, 2, "d+d") == -SKEIN_ENOMEM);
    CHECK(&check, transact(site, "a+a", "d+d") == -SKEIN_ENOMEM);
    CHECK(&check, write_once(site, session, 1, "c+c") == 1);
    CHECK(&check, write_text(site, "a+a") == 2 && write_text(site, "b-b") == 2);
    CHECK(&check, transact(site, "a+a", "c-c") == 0 && read_text(site, "c") == 0);
    CHECK(&check, write_text(site, "*!.") == 1 && read_text(site, "b") == 0);
    CHECK(&check, lists_problem(site, "service_full"));
    skein_sim_limit_memory(site->sim, 3, 0);
    pause_ms(3000);
    CHECK(&check, write_once(site, session, 2, "d+d") == 1 && !lists_problem(site, "service_full"));
}

static void
refuses_growth(struct site *site)
{
    refuse_growth(site, THREE "--data a");
}

static void
refuses_growth_of_partitions(struct site *site)
{
    refuse_growth(site, THREE "--data a --partitions 2");
}

static bool
is_minus(const void *command, size_t count)
{
    return *(const char *)command == '-';
}

static void
asks_what_frees(struct site *site)
{
    site->options = (struct skein_node_options){.machine = &array, .frees = is_minus};
    site->extras.routing_key = NULL;
    must_open(site, ALONE "--data a");
    await_leader(site);
    skein_sim_limit_memory(site->sim, 1, 1 << 20);
    pause_ms(200);
    CHECK(&check, write_text(site, "+") == -SKEIN_ENOMEM && write_text(site, "-") == 0);
}

/* ---- the same without a node ---- */

/* One of the two handles is set. */
struct bare {
    struct skein_replica *replica;
    struct skein_partitions *partitions;
};

static struct skein_replica_options
bare_options(const struct site *site, const struct skein_machine_ops *machine)
{
    return (struct skein_replica_options){.cluster_name = "bare",
                                          .node = site->number,
                                          .peers =
                                              "1=10.0.0.1:7101,2=10.0.0.2:7101,3=10.0.0.3:7101",
                                          .data_dir = "a",
                                          .machine = machine};
}

static ssize_t
write_bare(struct bare bare, const char *text)
{
    ssize_t rc = bare.replica ? skein_replica_write(bare.replica, text, strlen(text), NULL, 0, SOON)
                              : skein_partitions_write(bare.partitions, text, 1, text, strlen(text),
                                                       NULL, 0, SOON);
    return rc < 0 ? rc : 0;
}

static void
set_shortage(struct site *site, uint32_t number, bool is_of_disk, bool is_short)
{
    if (is_of_disk)
        sim_disk_faults(site->sim->nodes[number - 1].host->disk)->size_bytes =
            is_short ? 1 << 20 : 0;
    else
        skein_sim_limit_memory(site->sim, number, is_short ? 1 << 20 : 0);
    pause_ms(3000);
}

static void
refuse_bare_growth(struct site *site, struct bare bare)
{
    if (site->number != 1)
        return;
    while (write_bare(bare, "a+a") < 0)
        pause_ms(50);
    for (uint32_t number = 1; number <= 3; number++) {
        CHECK(&check, write_bare(bare, "b+b") == 0);
        set_shortage(site, number, number == 3, true);
        CHECK(&check, write_bare(bare, "d+d") == -SKEIN_ENOMEM);
        CHECK(&check, write_bare(bare, "a+a") == 0 && write_bare(bare, "b-b") == 0);
        set_shortage(site, number, number == 3, false);
    }
    CHECK(&check, write_bare(bare, "d+d") == 0);
}

static void
replica_refuses_growth(struct site *site)
{
    struct skein_replica_options options = bare_options(site, &numbers);
    struct skein_replica *replica;
    options.group_count = 2;
    CHECK(&check, skein_replica_open(&replica, &options, site->why) == 0);
    refuse_bare_growth(site, (struct bare){skein_replica_group(replica, 1)});
}

static bool
drop_nothing(void *machine, const struct skein_partition_range *keep)
{
    return true;
}

static void
partitions_refuse_growth(struct site *site)
{
    const struct skein_partitions_options options = {
        .replica = bare_options(site, &numbers), .policy.partition_count = 2, .drop = drop_nothing};
    struct bare bare = {0};
    CHECK(&check, skein_partitions_open(&bare.partitions, &options, site->why) == 0);
    pause_ms(10000);
    refuse_bare_growth(site, bare);
}

static void
replica_asks_what_frees(struct site *site)
{
    struct skein_replica_options options = bare_options(site, &array);
    struct bare bare = {0};
    uint64_t session;
    options.peers = "1=10.0.0.1:7101";
    options.frees = is_minus;
    CHECK(&check, skein_replica_open(&bare.replica, &options, site->why) == 0);
    CHECK(&check, skein_session_open(bare.replica, 60000, &session, SOON) == 0);
    set_shortage(site, 1, false, true);
    CHECK(&check, write_bare(bare, "+") == -SKEIN_ENOMEM && write_bare(bare, "-") == 0);
    CHECK(&check,
          skein_session_write(bare.replica, session, 1, "+", 1, NULL, 0, SOON) == -SKEIN_ENOMEM);
    skein_replica_close(bare.replica, SOON);
}

/* ---- refusals at the start ---- */

static int
open_no_port(void *arg, struct skein_node *node, const char *listen, char *out_why)
{
    return 0;
}

static void
keeps_its_port_closed(struct site *site)
{
    static const char flags[] = "--peers 1=127.0.0.1:7101 --data a --listen 0.0.0.0:80";
    site->options.start = open_no_port;
    CHECK(&check, open_site(site, flags) == -SKEIN_EINVALID && strstr(site->why, "authenticates"));
    site->options.authenticates = true;
    must_open(site, flags);
}

static void
refuses_other_group_count(struct site *site)
{
    struct skein_replica *replica;
    const struct skein_replica_options options = {
        .cluster_name = "groups",
        .node = site->number,
        .peers = "1=10.0.0.1:7101,2=10.0.0.2:7101,3=10.0.0.3:7101",
        .data_dir = "a",
        .machine = &numbers,
        .group_count = site->number == 3 ? 3 : 2};
    static bool is_refused;
    CHECK(&check, skein_replica_open(&replica, &options, site->why) == 0);
    while (!is_refused && skein_replica_failure(replica, site->why) == 0)
        pause_ms(100);
    if (site->number == 3)
        is_refused = strstr(site->why, "node 1 has 2 Raft groups, and this node has 3") != NULL;
    CHECK(&check, is_refused);
}

/* ---- running ---- */

/* Every node runs `run`, and the test ends when it has returned on node 1. */
struct script {
    void (*run)(struct site *site);
    uint32_t node_count;
    bool is_done;
};

static int
node_main(struct skein_sim *sim, uint32_t number, void *arg)
{
    struct script *script = arg;
    struct site site = {sim,
                        number,
                        {.machine = &numbers, .key_of = key_of, .transaction_edition = 1},
                        SKEIN_MACHINE_EXTRAS_INIT};
    site.extras.routing_key = routing_key;
    script->run(&site);
    script->is_done |= number == 1;
    return skein_sleep(SKEIN_NEVER);
}

static int
workload_main(struct skein_sim *sim, void *script)
{
    while (!((struct script *)script)->is_done)
        pause_ms(100);
    return 0;
}

static void
test_script(void **script)
{
    struct skein_sim_result result;
    const struct skein_sim_options options = {.seed = 1,
                                              .node_count = ((struct script *)*script)->node_count,
                                              .shard_count = 2,
                                              .node_main = node_main,
                                              .workload_main = workload_main,
                                              .arg = *script,
                                              .faults_ns = 1,
                                              .time_ns_max = 120 * SECOND_NS};
    check = (struct check){0};
    assert_int_equal(skein_sim_run(&options, &result), 0);
    assert_string_equal(result.why, "");
    assert_int_equal(check.failed_count, 0);
}

/* This program links Skein statically, so the library's own calls lie in the same object. */
static void
timed_apply(void *table, const struct skein_command *command, struct skein_reply *reply)
{
    skein_log(SKEIN_LOG_ERROR, "test", "applying", NULL); /* which may read the clock */
    if (command->count > 1)
        skein_table_write(table, "", 0, &(uint64_t){skein_now_ns()}, sizeof(uint64_t));
}

static void
reads_clock_in_apply(struct site *site)
{
    static const struct skein_machine_ops timed = {
        .name = "timed", .apply = timed_apply, .query = table_query};
    site->options = (struct skein_node_options){.machine = &timed};
    site->extras.routing_key = NULL;
    must_open(site, ALONE "--data a");
    CHECK(&check, write_text(site, "a") == 0);
    (void)write_text(site, "now");
}

static void
a_static_link_finds_a_clock_in_apply(void **state)
{
#if __has_include(<elfutils/libdwfl.h>)
    struct skein_sim_result result;
    const struct skein_sim_options options = {.node_count = 1,
                                              .node_main = node_main,
                                              .workload_main = workload_main,
                                              .arg = &(struct script){reads_clock_in_apply}};
    check = (struct check){0};
    assert_int_equal(skein_sim_run(&options, &result), 0);
    assert_non_null(strstr(result.why, "called skein_now_ns in timed_apply"));
    assert_int_equal(check.failed_count, 0);
#else
    skip();
#endif
}

#define SCRIPT(run, node_count)                         \
    {                                                   \
#run, test_script, NULL, NULL, &(struct script) \
        {                                               \
            run, node_count                             \
        }                                               \
    }

int
main(void)
{
    const struct CMUnitTest tests[] = {SCRIPT(saves_one_state, 1),
                                       SCRIPT(slow_saves_cost_no_election, 3),
                                       SCRIPT(undoes_commands, 1),
                                       SCRIPT(scans_no_part_for_the_whole, 1),
                                       SCRIPT(gives_no_part_for_the_whole, 1),
                                       SCRIPT(waits_for_all_versions, 3),
                                       SCRIPT(migration_waits_for_locks, 1),
                                       SCRIPT(refuses_growth, 3),
                                       SCRIPT(refuses_growth_of_partitions, 3),
                                       SCRIPT(asks_what_frees, 1),
                                       SCRIPT(replica_refuses_growth, 3),
                                       SCRIPT(partitions_refuse_growth, 3),
                                       SCRIPT(replica_asks_what_frees, 1),
                                       SCRIPT(keeps_its_port_closed, 1),
                                       SCRIPT(refuses_other_group_count, 3),
                                       cmocka_unit_test(a_static_link_finds_a_clock_in_apply)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
