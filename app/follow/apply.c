/* SPDX-License-Identifier: Apache-2.0 */
/* The commands of the replication streams, in batches. A source's position advances past a command
 * only together with the batch that has it, so the marker never skips or repeats a command. */
#include <inttypes.h>

#include "app/follow/follow.h"
#include "kv/command/command.h"
#include "kv/machine/exec_stream.h"
#include "kv/machine/types/stream_idempotence.h"
#include "kv/rdb/rdb.h"
#include "skein/shard.h"

/* The command follow->lacking, whose first argument is @first, names no key or none that is known.
 * Every command of Redis itself that is replicated without keys is known, so it is a module's. */
static int
skip_keyless(struct follow *follow, const char *first, bool is_forbidden)
{
    if (is_forbidden || !follow->options->skip_modules)
        return follow_fail(
            follow, -SKEIN_EREFUSED, "the source ran %s \"%s\", which Skein lacks; %s",
            follow->lacking, first,
            is_forbidden ? "allow COMMAND GETKEYS, so that its keys can be copied"
                         : "change the application, then delete the key " FOLLOW_MARKER
                           " and start again with --replace; or, " RDB_MODULE_HINT);
    follow_leave_out_command(follow, follow->lacking);
    follow->keyspace_changed = true; /* it may have changed plain keys */
    return 0;
}

/* The source names the keys of a command that Skein lacks, and they are copied instead. */
static int
replace_by_copy(struct follow *follow, struct follow_source *source, const struct kv_arg *argv,
                uint32_t argc)
{
    if (follow_skip_command(follow, source, argv, argc))
        return 0;
    if (!source->client)
        return -SKEIN_EAGAIN; /* follow_drain stops here */
    struct kv_arg *question = mem_alloc((argc + 2) * sizeof *question);
    struct kv_reply keys;
    char first[256];
    follow_quote(argv[0], follow->lacking);
    follow_quote(argc > 1 ? argv[1] : kv_arg_of(""), first);
    question[0] = kv_arg_of("COMMAND");
    question[1] = kv_arg_of("GETKEYS");
    memcpy(question + 2, argv, argc * sizeof *argv);
    kv_client_send(source->client, question, argc + 2);
    mem_free(question);
    int rc = follow_receive(follow, source, &keys);
    for (size_t i = 0; i < keys.element_count; i++)
        follow_suspect(follow, source->position.db, follow_text_of(&keys.elements[i]));
    /* Moving a slot uses commands without keys, and has a better message. */
    if (rc == 0 && keys.element_count == 0 && (rc = follow_topology_check(follow, source)) == 0)
        rc = skip_keyless(follow, first, follow_begins(&keys, "NOPERM"));
    else if (rc == 0)
        follow_say(follow, "the source ran %s, which Skein lacks: its keys are copied instead",
                   follow->lacking);
    kv_reply_deinit(&keys);
    return rc < 0 ? rc : follow_learn_command(follow, source, kv_arg_of(follow->lacking));
}

/* A master of a Redis Cluster flushes only its own slots. The deletions take several transactions,
 * and a crash repeats them, because the position is still before the command. */
static int
flush_slots(struct follow *follow, struct follow_source *source, bool is_all)
{
    int rc = follow_target_advance(follow);
    for (uint32_t db = 0; rc == 0 && db < KV_DB_COUNT; db++) {
        struct follow_scan scan = {.db = db};
        if (!is_all && db != source->position.db)
            continue;
        while (rc == 0 && (rc = follow_scan_next(follow, &scan)) > 0) {
            for (size_t i = 0; i < scan.names.element_count; i++) {
                struct kv_arg name = follow_text_of(&scan.names.elements[i]);
                if (source != follow_owner(follow, name))
                    continue;
                follow_target_select(&follow->target, db);
                follow_target_add(&follow->target, (struct kv_arg[]){kv_arg_of("DEL"), name}, 2);
            }
            rc = follow->target.command_count ? follow_target_advance(follow) : 0;
        }
        kv_reply_deinit(&scan.names);
    }
    return rc;
}

static bool
is_among(struct kv_arg name, const char *const *words)
{
    while (*words && !follow_is(name, *words))
        words++;
    return *words != NULL;
}

/* Moves the @count arguments at @at out of the command. **Returns** its new number of arguments. */
static uint32_t
cut_out(struct kv_arg *argv, uint32_t argc, uint32_t at, uint32_t count)
{
    memmove(argv + at, argv + at + count, (argc - at - count) * sizeof *argv);
    return argc - count;
}

/* Redis replicates XADD IDMP with the id that it chose, which only a replica accepts. Here it
 * becomes a plain XADD and an XIDMPRECORD. Trimming comes last, because it may remove the entry.
 * @at is the position of the option. */
static void
add_idempotent(struct follow_target *target, struct kv_arg *argv, uint32_t argc, uint32_t at)
{
    uint8_t digest[STREAM_AUTO_IID_BYTES];
    bool has_iid = follow_is(argv[at], "IDMP");
    struct kv_arg record[] = {kv_arg_of("XIDMPRECORD"), argv[1], argv[at + 1], argv[at + 2], {0}};
    struct kv_arg trim[8] = {kv_arg_of("XTRIM"), argv[1]};
    uint32_t trim_count = 2;
    argc = cut_out(argv, argc, at, has_iid ? 3 : 2);
    uint32_t id_at = kv_stream_options_end(argv, argc);
    /* The source found a duplicate, and chose no id. */
    if (id_at >= argc || follow_is(argv[id_at], "*"))
        return;
    bool trims = KV_STREAM_OPTION(argv, argc, "maxlen", "minid") > 0;
    for (uint32_t i = 2; i < id_at && trim_count < BASE_COUNT_OF(trim); i++)
        if (!follow_is(argv[i], "NOMKSTREAM"))
            trim[trim_count++] = argv[i];
    argc = cut_out(argv, argc, 2, id_at - 2);
    if (!has_iid)
        record[3] = kv_stream_auto_iid(argv + 3, (argc - 3) / 2, digest);
    record[4] = argv[2];
    follow_target_add(target, argv, argc);
    follow_target_add(target, record, BASE_COUNT_OF(record));
    if (trims)
        follow_target_add(target, trim, trim_count);
}

static void
add_to_batch(struct follow_target *target, const struct kv_arg *argv, uint32_t argc)
{
    if ((!follow_is(argv[0], "XADD") && !follow_is(argv[0], "XTRIM")) ||
        !KV_STREAM_OPTION(argv, argc, "limit", "idmp", "idmpauto")) {
        follow_target_add(target, argv, argc);
        return;
    }
    struct kv_arg *rest = mem_alloc(argc * sizeof *rest);
    memcpy(rest, argv, argc * sizeof *rest);
    /* Redis replicates approximate trimming as exact trimming, and may leave its LIMIT in, which
     * only a replica accepts. */
    uint32_t at = KV_STREAM_OPTION(rest, argc, "limit");
    if (at > 0 && at + 1 < argc)
        argc = cut_out(rest, argc, at, 2);
    at = KV_STREAM_OPTION(rest, argc, "idmp", "idmpauto");
    if (at > 0 && at + 3 < argc)
        add_idempotent(target, rest, argc, at);
    else
        follow_target_add(target, rest, argc);
    mem_free(rest);
}

/* @argv points into the replication, and is invalid once the fiber has suspended. */
static int
add_command(struct follow *follow, struct follow_source *source, const struct kv_arg *argv,
            uint32_t argc)
{
    /* The source's transactions need not stay atomic, because nobody reads the target yet. */
    static const char *const without_data[] = {"PING",    "REPLCONF", "MULTI",  "EXEC",
                                               "PUBLISH", "SPUBLISH", "SCRIPT", NULL};
    /* Expiry reaches the stream as these, even after the writers have stopped. They leave equal
     * keys equal, so they make no suspects. */
    static const char *const deletions[] = {"DEL", "UNLINK", "HDEL", NULL};
    static const char *const flushes[] = {"FLUSHALL", "FLUSHDB", NULL};
    int64_t db;
    if (is_among(argv[0], without_data))
        return 0;
    if (follow_is(argv[0], "SELECT") && argc == 2 &&
        kv_resp_integer(argv[1].data, argv[1].count, &db)) {
        source->position.db = (uint32_t)db;
        return 0;
    }
    if (source->position.db >= KV_DB_COUNT)
        return follow_fail(follow, -SKEIN_EREFUSED,
                           "the source writes to database %" PRIu32 ", and Skein has only 0 to %d",
                           source->position.db, KV_DB_COUNT - 1);
    /* These belong to an atomic migration of slots, which may yet be cancelled. If it is completed,
     * follow_topology_check ends the run. */
    if (follow_is(argv[0], "CLUSTER") || follow_is(argv[0], "TRIMSLOTS")) {
        follow->keyspace_changed = true;
        return 0;
    }
    const struct kv_command *command = kv_command_find(argv[0]);
    if (!command || !kv_command_arity_ok(command, argc))
        return replace_by_copy(follow, source, argv, argc);
    /* A master can hold a stray key of another's slot, which no client can read. Its expiry must
     * not delete the real key. */
    struct kv_key_range keys = kv_command_keys(command, argv, argc);
    if (kv_key_count(keys) > 0 && follow_owner(follow, argv[kv_key_at(keys, 0)]) != source)
        return 0;
    if (follow->is_comparing && !is_among(argv[0], deletions))
        follow_suspect_command(follow, source->position.db, argv, argc);
    follow->applied_count++;
    if (follow->source_count > 1 && is_among(argv[0], flushes))
        return flush_slots(follow, source, follow_is(argv[0], "FLUSHALL"));
    /* Each master has libraries of its own, and the target gets their union. */
    if (follow->source_count > 1 && follow_is(argv[0], "FUNCTION")) {
        follow->functions_changed = true;
        return 0;
    }
    follow_target_select(&follow->target, source->position.db);
    add_to_batch(&follow->target, argv, argc);
    return 0;
}

/* Moves the complete commands that have arrived, up to the offset @limit, into the batch. */
static int
fill_batch(struct follow *follow, struct follow_source *source, uint64_t limit)
{
    for (uint32_t count = 0;
         count < follow->target.window.bytes / FOLLOW_COMMAND_BYTES_MIN &&
         !follow_target_is_full(&follow->target) && source->position.offset < limit;
         count++) {
        struct kv_arg data = follow_replication_peek(&source->replication);
        size_t consumed = 0;
        int rc = kv_resp_next(&source->parser, data.data, data.count, &consumed);
        if (rc < 0)
            return follow_fail(follow, rc,
                               "the source's stream cannot be read after offset %" PRIu64
                               " (%s); is a command larger than --buffer-bytes?",
                               source->position.offset, source->parser.error);
        bool complete = rc == 1;
        /* A large command goes alone, so that it fits whenever it can. It is parsed again. */
        if (complete && consumed > FOLLOW_BATCH_BYTES && follow->target.command_count > 0)
            break;
        if (complete &&
            (rc = add_command(follow, source, source->parser.argv, source->parser.argc)) < 0)
            return rc;
        source->position.offset += consumed;
        follow_replication_consume(&source->replication, consumed);
        /* A stream that has ended counts as failed only once all of it is applied. */
        if (!complete)
            return count == 0 ? follow_replication_check(follow, &source->replication) : 0;
    }
    return 0;
}

/* Commits one batch, or else waits briefly for input. @limited, unless NULL, stops at @limit. */
static int
apply_batch(struct follow *follow, const struct follow_source *limited, uint64_t limit)
{
    bool has_advanced = false;
    skein_assert(follow->target.command_count == 0);
    follow->next_source++; /* a busy source must not fill every batch */
    for (uint32_t i = 0; i < follow->source_count; i++) {
        struct follow_source *source =
            &follow->sources[(follow->next_source + i) % follow->source_count];
        uint64_t before = source->position.offset;
        int rc = fill_batch(follow, source, source == limited ? limit : UINT64_MAX);
        if (rc < 0)
            return rc;
        has_advanced |= source->position.offset > before;
    }
    if (has_advanced)
        return follow_target_advance(follow);
    int rc = skein_wait(&follow->arrived, skein_deadline_in(SECOND_NS));
    return rc == -SKEIN_ETIMEDOUT ? 0 : rc;
}

int
follow_apply(struct follow *follow, struct follow_source *source, uint64_t offset)
{
    int rc = 0;
    while (rc == 0 && source->position.offset < offset)
        rc = apply_batch(follow, source, offset);
    return rc;
}

int
follow_drain(struct follow *follow)
{
    for (uint32_t i = 0; i < follow->source_count; i++) {
        kv_client_close(follow->sources[i].client); /* it may be broken, or have unread replies */
        follow->sources[i].client = NULL;
    }
    int rc = follow_target_advance(follow);
    for (bool has_more = true; rc == 0 && has_more;) {
        has_more = false;
        for (uint32_t i = 0; rc == 0 && i < follow->source_count; i++) {
            struct follow_source *source = &follow->sources[i];
            uint64_t before = source->position.offset;
            int filled = fill_batch(follow, source, UINT64_MAX);
            if (filled < 0 && filled != -SKEIN_EAGAIN)
                return filled;
            if (source->position.offset == before)
                continue;
            has_more |= follow_replication_peek(&source->replication).count > 0;
            rc = follow_target_advance(follow);
        }
    }
    return rc < 0 ? rc : -SKEIN_EAGAIN;
}

int
follow_catch_up(struct follow *follow, struct follow_source *source)
{
    int rc = 0;
    for (uint32_t i = 0; rc == 0 && i < follow->source_count; i++) {
        struct follow_source *each = &follow->sources[i];
        uint64_t offset;
        if (source && each != source)
            continue;
        follow_source_ask_offset(follow, each);
        if ((rc = follow_source_take_offset(follow, each, &offset)) == 0)
            rc = follow_apply(follow, each, offset);
    }
    return rc;
}

/* The figures of a Redis Cluster are sums over its masters. */
static int
report(struct follow *follow)
{
    uint64_t applied_bytes = 0, behind_bytes = 0;
    for (uint32_t i = 0; i < follow->source_count; i++) {
        struct follow_source *source = &follow->sources[i];
        uint64_t offset;
        follow_source_ask_offset(follow, source);
        int rc = follow_source_take_offset(follow, source, &offset);
        if (rc < 0)
            return rc;
        applied_bytes += source->position.offset;
        if (offset > source->position.offset)
            behind_bytes += offset - source->position.offset;
    }
    follow_say(follow,
               "following: %" PRIu64 " bytes behind, at offset %" PRIu64 "; %" PRIu64
               " commands applied, %" PRIu64 " failed",
               behind_bytes, applied_bytes, follow->applied_count, follow->target.error_count);
    return 0;
}

int
follow_keep_up(struct follow *follow)
{
    int rc = 0;
    for (uint32_t turn = 0; rc == 0; turn++) {
        uint64_t until_ns = skein_deadline_in(SECOND_NS);
        while (rc == 0 && skein_now_ns() < until_ns)
            rc = apply_batch(follow, NULL, 0);
        if (rc == 0)
            rc = follow_topology_check(follow, &follow->sources[turn % follow->source_count]);
        if (rc == 0)
            rc = follow_copy_rejected(follow);
        if (rc == 0 && follow->functions_changed)
            rc = follow_compare_functions(follow);
        if (rc == 0)
            rc = report(follow);
    }
    return rc;
}
