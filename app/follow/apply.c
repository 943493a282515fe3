/* SPDX-License-Identifier: Apache-2.0 */
/* The commands of the replication stream, in batches. */
#include <inttypes.h>

#include "app/follow/follow.h"
#include "kv/command/command.h"
#include "kv/machine/keyspace.h"
#include "skein/shard.h"

#define BATCH_BYTES ((size_t)256 << 10)
#define BATCH_COMMANDS 2000u

static void
suspect_keys(struct follow *follow, const struct kv_command *command, const struct kv_arg *argv,
             uint32_t argc)
{
    struct kv_key_range keys = kv_command_keys(command, argv, argc);
    bool leaves_db = follow_is(argv[0], "MOVE") || follow_is(argv[0], "COPY");
    follow->keyspace_changed |= follow_is(argv[0], "SWAPDB") || follow_is(argv[0], "FLUSHDB") ||
                                follow_is(argv[0], "FLUSHALL");
    for (uint32_t i = 0; i < kv_key_count(keys); i++)
        for (uint32_t db = 0; db < KV_DB_COUNT; db++)
            if (leaves_db || db == follow->position.db)
                follow_suspect(follow, db, argv[kv_key_at(keys, i)]);
}

static int
add_command(struct follow *follow, const struct kv_arg *argv, uint32_t argc)
{
    /* The source's transactions need not stay atomic, because nobody reads the target yet. */
    static const char *const without_data[] = {"PING",    "REPLCONF", "MULTI", "EXEC",
                                               "PUBLISH", "SPUBLISH", "SCRIPT"};
    char name[256], key[256];
    int64_t db;
    for (size_t i = 0; i < BASE_COUNT_OF(without_data); i++)
        if (follow_is(argv[0], without_data[i]))
            return 0;
    if (follow_is(argv[0], "SELECT") && argc == 2) {
        if (!kv_resp_integer(argv[1].data, argv[1].count, &db) || db < 0 || db >= KV_DB_COUNT)
            return follow_fail(follow, -SKEIN_EREFUSED,
                               "the source writes to database %s, and Skein has only 0 to %d",
                               follow_quote(argv[1], name), KV_DB_COUNT - 1);
        follow->position.db = (uint32_t)db;
        follow_target_select(&follow->target, follow->position.db);
        return 0;
    }
    const struct kv_command *command = kv_command_find(argv[0]);
    if (!command || !kv_command_arity_ok(command, argc))
        return follow_fail(follow, -SKEIN_EREFUSED,
                           "the source ran %s \"%s\", which Skein lacks; change the application, "
                           "then delete the key " FOLLOW_MARKER " and start again with --replace",
                           follow_quote(argv[0], name),
                           follow_quote(argc > 1 ? argv[1] : follow_word(""), key));
    if (follow->suspects)
        suspect_keys(follow, command, argv, argc);
    follow_target_add(&follow->target, argv, argc);
    follow->applied_count++;
    return 0;
}

/* Moves the complete commands that have arrived into the batch. It does not suspend. */
static int
fill_batch(struct follow *follow)
{
    struct follow_target *target = &follow->target;
    follow_target_select(target, follow->position.db);
    while (target->command_count < BATCH_COMMANDS && target->batch.count < BATCH_BYTES) {
        struct kv_arg data = follow_feed_peek(&follow->feed);
        size_t consumed = 0;
        int rc = kv_resp_next(&follow->parser, data.data, data.count, &consumed);
        if (rc < 0)
            return follow_fail(follow, rc,
                               "the source's stream cannot be read after offset %" PRIu64
                               " (%s); is a command larger than --buffer-bytes?",
                               follow->position.offset, follow->parser.error);
        bool complete = rc == 1;
        /* A large command goes alone, so that it fits whenever it can. It is parsed again. */
        if (complete && consumed > BATCH_BYTES && target->command_count > 1)
            break;
        if (complete && (rc = add_command(follow, follow->parser.argv, follow->parser.argc)) < 0)
            return rc;
        follow->position.offset += consumed;
        follow_feed_consume(&follow->feed, consumed);
        if (!complete)
            break;
    }
    return 0;
}

static int
report(struct follow *follow)
{
    uint64_t offset, own = follow->position.offset;
    if (follow->suspects || skein_now_ns() < follow->report_after_ns)
        return 0;
    follow->report_after_ns = skein_deadline_in(FOLLOW_SECOND_NS);
    int rc = follow_source_offset(follow, &offset);
    if (rc == 0)
        follow_say(follow,
                   "following: %" PRIu64 " bytes behind, at offset %" PRIu64 "; %" PRIu64
                   " commands applied, %" PRIu64 " failed",
                   offset > own ? offset - own : 0, own, follow->applied_count,
                   follow->target.error_count);
    return rc;
}

int
follow_apply(struct follow *follow, uint64_t offset)
{
    int rc = 0;
    while (rc == 0 && follow->position.offset < offset) {
        uint64_t before = follow->position.offset;
        skein_assert(follow->target.command_count == 0);
        if ((rc = fill_batch(follow)) < 0)
            break;
        if (follow->position.offset > before) {
            rc = follow_target_advance(follow);
        } else {
            follow->target.batch.count = follow->target.command_count = 0;
            rc = follow_feed_wait(follow, follow_feed_peek(&follow->feed).count,
                                  skein_deadline_in(FOLLOW_SECOND_NS));
            rc = rc == -SKEIN_ETIMEDOUT ? 0 : rc;
        }
        if (rc == 0)
            rc = report(follow);
    }
    return rc;
}

int
follow_catch_up(struct follow *follow)
{
    uint64_t offset;
    int rc = follow_source_offset(follow, &offset);
    return rc < 0 ? rc : follow_apply(follow, offset);
}
