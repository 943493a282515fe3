/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A service with a feed, at log edition 9: rows and emitted records, undone commands and
 * transactions, the replies and positions that sessions keep, the cursors that clients keep, and
 * tokens of applications. recorded.h describes the files of feeds.tar.xz. There are 26 rooms, and
 * each round does the same in all of them. Rounds 0 and 1 are in checkpoints, and 2 and 3 in the
 * log.
 */
#include <errno.h>

#include <skein/feed.h>
#include <skein/token.h>

#include "recorded.h"

#define ROOM_COUNT 26
#define ROUND_COUNT 4

/* A room R has the rows /R, which the feed has, and #R, which counts its commands. The feed also
 * has the records "R. */
struct command {
    char room;
    enum { PUT, SAY, REMOVE, UNDO, OVERSIZE, LOOK } __attribute__((packed)) verb;
    uint8_t round;
};

static size_t
room_of_command(const void *command, size_t count, const void **out_key)
{
    *out_key = command;
    return count == sizeof(struct command);
}

static size_t
room_of_row(const void *key, size_t count, const void **out_key)
{
    *out_key = (const char *)key + 1;
    return count > 1;
}

/* Replies with the room's number of commands, and its row. */
static void
query(void *table, const struct skein_command *command, struct skein_reply *reply)
{
    const struct command *it = command->data;
    uint8_t answer[2] = {0, 0xff};
    if (command->count != sizeof *it)
        return;
    skein_table_read(table, (char[]){'#', it->room}, 2, &answer[0], 1);
    skein_table_read(table, (char[]){'/', it->room}, 2, &answer[1], 1);
    skein_reply_put(reply, answer, 2);
}

static void
apply(void *table, const struct skein_command *command, struct skein_reply *reply)
{
    static char oversize[70000];
    const struct command *it = command->data;
    char row[] = {'/', it->room}, counter[] = {'#', it->room}, said[] = {'"', it->room};
    uint8_t count = 0;
    skein_table_read(table, counter, 2, &count, 1);
    skein_table_write(table, counter, 2, &(uint8_t){count + 1}, 1);
    if (it->verb == REMOVE)
        (void)!skein_table_remove(table, row, 2);
    else if (it->verb == SAY)
        skein_feed_emit(said, 2, &it->round, 1);
    else
        skein_table_write(table, row, 2, &(uint8_t){it->verb == PUT ? it->round : 99}, 1);
    if (it->verb == UNDO)
        CHECK(skein_feed_emit(said, 2, "never", 5) == 0 && skein_command_undo() == 0);
    if (it->verb == OVERSIZE)
        memcpy(oversize, row, 2), skein_table_write(table, oversize, sizeof oversize, "", 0);
    query(table, command, reply);
}

static const struct skein_node_options *
describe(void)
{
    static const struct skein_machine_ops machine = {
        .name = "rooms", .apply = apply, .query = query};
    static struct skein_node_options options = SKEIN_NODE_OPTIONS_INIT;
    MACHINE_EXTRAS(machine).routing_key = room_of_row;
    MACHINE_EXTRAS(machine).feed_edition = 1;
    MACHINE_EXTRAS(machine).feed_rows = "/";
    options.machine = &machine;
    options.extras = &MACHINE_EXTRAS(machine);
    options.key_of = room_of_command;
    options.transaction_edition = 1;
    return &options;
}

/* ---- the client ---- */

static char cursor[400]; /* of the last request */

/* Returns the reply as 256 * count + row, or an error. */
static int
ask(struct command it, uint64_t session, uint64_t sequence)
{
    const struct skein_partition_request request = {.command = &it,
                                                    .command_bytes = sizeof it,
                                                    .write = it.verb != LOOK,
                                                    .session = session,
                                                    .sequence = sequence};
    struct skein_bytes reply, at;
    int rc = skein_feed_request(node, &request, &reply, &at, SOON);
    if (rc < 0)
        return rc;
    CHECK(reply.count == 2);
    rc = reply.data[0] << 8 | reply.data[1];
    snprintf(cursor, sizeof cursor, "%s", (const char *)at.data);
    skein_bytes_unref(&reply), skein_bytes_unref(&at);
    return rc;
}

/* The same command in two rooms. */
static int
in_pair(struct skein_transaction *transaction, void *command)
{
    struct command it = *(struct command *)command;
    int rc = skein_transaction_write(transaction, &(struct command){it.room + 1, SAY, it.round},
                                     sizeof it);
    return rc < 0 ? rc : skein_transaction_write(transaction, &it, sizeof it);
}

/* The writes of room 'a' that a session has. They can be repeated at any time. */
static void
write_in_session(uint64_t session, uint8_t round)
{
    CHECK(ask((struct command){'a', UNDO, round}, session, 1) == ((3 * round + 1) << 8 | 99));
    CHECK(ask((struct command){'a', OVERSIZE, round}, session, 2) == -SKEIN_ETOOBIG);
    CHECK(ask((struct command){'a', REMOVE, round}, session, 3) == ((3 * round + 1) << 8 | 0xff));
}

/* Each room gets three commands and records: its row is removed and put, and it says the round. The
 * first removal finds no row. */
static void
write_round(uint8_t round)
{
    char text[24];
    uint64_t session;
    CHECK(skein_node_session_open(node, 86400000, &session, SOON) == 0);
    snprintf(text, sizeof text, "%llu", (unsigned long long)session), note("session", round, text);
    write_in_session(session, round);
    for (char room = 'a'; room < 'a' + ROOM_COUNT; room++)
        CHECK((room == 'a' || ask((struct command){room, REMOVE, round}, 0, 0) >= 0) &&
              ask((struct command){room, PUT, round}, 0, 0) >= 0);
    for (char room = 'a'; room < 'a' + ROOM_COUNT; room += 2) {
        CHECK(skein_partitions_transact(skein_node_partitions(node), in_pair,
                                        &(struct command){room, UNDO, round},
                                        SOON) == -SKEIN_EREFUSED);
        CHECK(skein_partitions_transact(skein_node_partitions(node), in_pair,
                                        &(struct command){room, SAY, round}, SOON) == 0);
    }
}

static void
ignore(void *arg, const void *reply, size_t bytes)
{
}

static const char *
take_cursor(void)
{
    struct skein_bytes at;
    CHECK(skein_feed_read_all(node, "?", 1, ignore, NULL, &at, SOON) == 0);
    snprintf(cursor, sizeof cursor, "%s", (const char *)at.data), skein_bytes_unref(&at);
    return cursor;
}

/* The feed at @from has exactly the records of the rounds from @first up to @end, in each room's
 * order. */
static void
expect_records(const char *from, int first, int end)
{
    struct skein_feed *feed;
    struct skein_feed_record it;
    int steps[ROOM_COUNT];
    for (int i = 0; i < ROOM_COUNT; i++)
        steps[i] = first ? 3 * first : 1;
    CHECK(skein_feed_open(&feed, node, "", 0, from, SOON) == 0);
    for (int left = ROOM_COUNT * (3 * end - steps[0]); left > 0; left--) {
        CHECK(skein_feed_next(feed, &it, SOON) == 0 && it.key.count == 2 &&
              it.key.data[1] - 'a' < (unsigned)ROOM_COUNT);
        int step = steps[it.key.data[1] - 'a']++;
        CHECK(step < 3 * end && it.key.data[0] == "//\""[step % 3] &&
              it.is_removed == (step % 3 == 0));
        CHECK(it.is_removed ? it.value.count == 0
                            : it.value.count == 1 && it.value.data[0] == step / 3);
    }
    CHECK(skein_feed_next(feed, &it, skein_deadline_in(100 * SKEIN_MS)) == -SKEIN_ETIMEDOUT);
    skein_feed_close(feed);
}

static void
expect_rows(int round_count)
{
    for (char room = 'a'; room < 'a' + ROOM_COUNT; room++)
        CHECK(ask((struct command){room, LOOK}, 0, 0) ==
              (3 * round_count << 8 | (round_count - 1)));
}

/* Each round has made a token. That of round 1 is revoked in the log. */
static void
expect_tokens(void)
{
    struct skein_token token;
    char name[16], scopes[40];
    for (int round = 0, rc; round < ROUND_COUNT; round++) {
        AWAIT((rc = skein_token_check(node, noted("token", round), &token, SOON)) != -SKEIN_EAGAIN);
        snprintf(name, sizeof name, "client-%d", round),
            snprintf(scopes, sizeof scopes, "submit,follow:%d/", round);
        CHECK(round == 1
                  ? rc == -EACCES
                  : rc == 0 && strcmp(token.name, name) == 0 && strcmp(token.scopes, scopes) == 0);
        CHECK(round == 1 || (token.expiry_s - 1767225600) / 86400 == 10 + round);
    }
}

static int
make(void *dir)
{
    char name[16], scopes[40], text[SKEIN_TOKEN_TEXT_BYTES];
    struct skein_token token;
    open_node(describe(), dir, 2);
    for (int round = 0; round < ROUND_COUNT; round++) {
        snprintf(name, sizeof name, "client-%d", round),
            snprintf(scopes, sizeof scopes, "submit,follow:%d/", round);
        AWAIT(skein_token_create(node, name, scopes, (10 + round) * 86400, text, why) == 0);
        note("token", round, text), note("cursor", round, take_cursor()), write_round(round);
        round == 1 ? write_checkpoints() : round < 3 ? split_into(dir, 3 + round / 2) : (void)0;
    }
    CHECK(skein_token_check(node, noted("token", 1), &token, SOON) == 0 &&
          skein_token_revoke(node, token.id, why) == 0);
    expect_rows(ROUND_COUNT), expect_tokens(), expect_records(noted("cursor", 0), 0, ROUND_COUNT);
    save_backup_and_die();
    return 0;
}

static int
check(void *dir)
{
    struct skein_feed *feed;
    struct skein_feed_record it;
    open_node(describe(), dir, 4), expect_rows(ROUND_COUNT), expect_tokens();
    for (int round = 0; round < ROUND_COUNT; round++) {
        expect_records(noted("cursor", round), round, ROUND_COUNT);
        write_in_session(strtoull(noted("session", round), NULL, 10),
                         round); /* the cursor is that of the first execution */
        CHECK(skein_feed_open(&feed, node, "/a", 2, cursor, SOON) == 0 &&
              skein_feed_next(feed, &it, SOON) == 0);
        CHECK(!it.is_removed && it.value.data[0] == round);
        skein_feed_close(feed);
    }
    split_into(dir, 5), write_round(ROUND_COUNT), expect_rows(ROUND_COUNT + 1),
        expect_records(noted("cursor", 0), 0, ROUND_COUNT + 1);
    skein_node_close(node);
    return 0;
}

/* A restore ends the old cursors, and the feed begins anew. */
static int
check_restored(void *dir)
{
    struct skein_feed *feed;
    open_node(describe(), dir, 0), expect_rows(ROUND_COUNT), expect_tokens();
    CHECK(skein_feed_open(&feed, node, "", 0, noted("cursor", 3), SOON) == -SKEIN_ETRIMMED);
    char *from = strdup(take_cursor());
    write_round(ROUND_COUNT), expect_records(from, ROUND_COUNT, ROUND_COUNT + 1);
    skein_node_close(node), free(from);
    return 0;
}

int
main(int argc, char **argv)
{
    return run_samples(argc > 1, make, check, check_restored);
}
