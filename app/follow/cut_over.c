/* SPDX-License-Identifier: Apache-2.0 */
/* The cut-over. All keys are compared while the source still takes writes, so that the pause covers
 * only the keys that were written meanwhile. */
#include <inttypes.h>
#include <stdio.h>

#include "app/follow/follow.h"
#include "kv/machine/keyspace.h"
#include "skein/shard.h"

#define SCAN_KEYS "1000"
/* Each round takes less time than the one before, and so leaves fewer keys that were written. */
#define LIVE_ROUNDS 3
/* With the source paused: one round repairs, and the next confirms. The others are for expiries. */
#define PAUSED_ROUNDS_MAX 5
/* If this process dies during the pause, the source's clients go on after this long. */
#define SHORT_PAUSE_MS "60000"
/* A forgotten client must not write to the source while the others use the cluster. */
#define FINAL_PAUSE_MS "86400000"

struct scan {
    bool of_source;
    uint32_t db;
    char cursor[32];
};

static int
scan_page(struct follow *follow, void *arg)
{
    struct scan *scan = arg;
    struct kv_client *client = scan->of_source ? follow->source : follow->target.client;
    int (*receive)(struct follow *, struct kv_reply *) =
        scan->of_source ? follow_source_receive : follow_target_receive;
    struct kv_reply selected, reply = {0};
    char quoted[256];
    follow_send_select(client, scan->db);
    kv_client_send(client,
                   (struct kv_arg[]){follow_word("SCAN"), follow_word(scan->cursor),
                                     follow_word("COUNT"), follow_word(SCAN_KEYS)},
                   4);
    int rc = receive(follow, &selected);
    if (rc == 0)
        rc = receive(follow, &reply);
    int exists = rc == 0 ? follow_selected(follow, &selected) : rc;
    rc = exists < 0 ? exists : 0;
    if (rc == 0 && reply.element_count != 2)
        rc = follow_fail(follow, -SKEIN_EREFUSED, "the source refuses SCAN: %s",
                         follow_quote(follow_text_of(&reply), quoted));
    if (rc == 0 && !exists) {
        strcpy(scan->cursor, "0"); /* the source has fewer databases */
    } else if (rc == 0) {
        snprintf(scan->cursor, sizeof scan->cursor, "%.31s",
                 follow_quote(follow_text_of(&reply.elements[0]), quoted));
        for (size_t i = 0; i < reply.elements[1].element_count; i++)
            follow_suspect(follow, scan->db, follow_text_of(&reply.elements[1].elements[i]));
    }
    kv_reply_deinit(&selected);
    kv_reply_deinit(&reply);
    return rc;
}

/* Makes every key of both sides a suspect. Keys that a scan misses were written, and so are too. */
static int
suspect_all(struct follow *follow)
{
    int rc = 0;
    follow->keyspace_changed = false;
    for (uint32_t i = 0; rc == 0 && i < 2 * KV_DB_COUNT; i++) {
        struct scan scan = {.of_source = i < KV_DB_COUNT, .db = i % KV_DB_COUNT, .cursor = "0"};
        do {
            rc = scan.of_source ? scan_page(follow, &scan)
                                : follow_target_retry(follow, scan_page, &scan);
            if (rc == 0)
                rc = follow_catch_up(follow);
        } while (rc == 0 && strcmp(scan.cursor, "0") != 0);
    }
    return rc;
}

static uint64_t
key_count(struct store_table *table)
{
    struct store_stats stats;
    table->ops->stats(table, &stats);
    return stats.key_count;
}

static uint64_t
suspect_count(struct follow *follow)
{
    return key_count(follow->suspects) + follow->keyspace_changed;
}

static struct store_table *
open_table(void)
{
    struct store_table *table;
    if (store_memtable_open(&table) < 0)
        mem_exhausted("no memory for the keys that must be compared");
    return table;
}

/* Keys that are written during a round wait for the next, so that each round ends. */
static int
compare_round(struct follow *follow, struct follow_tally *tally)
{
    int rc = follow->keyspace_changed ? suspect_all(follow) : 0;
    struct store_table *todo = follow->suspects;
    follow->suspects = open_table();
    while (rc >= 0 && (rc = follow_compare_page(follow, todo, tally)) > 0)
        follow_say(follow, "comparing: %" PRIu64 " keys left, %" PRIu64 " copied again",
                   key_count(todo), tally->repaired_count);
    todo->ops->close(todo);
    return rc;
}

static int
pause_source(struct follow *follow, const char *duration_ms)
{
    struct kv_reply reply = {0};
    int rc =
        follow->options->writers_stopped
            ? 0
            : follow_source_call(
                  follow, (const char *[]){"CLIENT", "PAUSE", duration_ms, "WRITE", NULL}, &reply);
    kv_reply_deinit(&reply);
    if (rc == -SKEIN_EREFUSED)
        return follow_fail(follow, rc, "%s; stop the writers yourself, and add --writers-stopped",
                           follow->why);
    return rc < 0 ? rc : follow_catch_up(follow);
}

static void
resume_source(struct follow *follow)
{
    struct kv_reply reply = {0};
    if (!follow->options->writers_stopped &&
        kv_client_call(follow->source, &reply, skein_deadline_in(5 * FOLLOW_SECOND_NS), 2,
                       (const char *[]){"CLIENT", "UNPAUSE"}) < 0)
        follow_say(follow, "the source may still be paused; end that with CLIENT UNPAUSE");
    kv_reply_deinit(&reply);
}

/* The final pause comes before the last look at the stream. So even if the short pause has run out
 * meanwhile, no write that the source has acknowledged is missed. */
static int
finish(struct follow *follow, struct follow_tally *tally)
{
    for (int round = 0; round < PAUSED_ROUNDS_MAX; round++) {
        int rc = pause_source(follow, SHORT_PAUSE_MS);
        if (rc == 0)
            rc = compare_round(follow, tally);
        if (rc == 0 && suspect_count(follow) == 0)
            rc = pause_source(follow, FINAL_PAUSE_MS);
        if (rc < 0 || suspect_count(follow) == 0)
            return rc;
    }
    if (follow->options->writers_stopped || tally->repaired_count == 0)
        return follow_fail(follow, -SKEIN_EREFUSED,
                           "keys of the source keep changing; stop all its writers, or leave out "
                           "--writers-stopped");
    return follow_fail(follow, -SKEIN_EREFUSED,
                       "%" PRIu64 " keys still differ after being copied again, such as \"%s\"",
                       suspect_count(follow), tally->last_repaired);
}

int
follow_cut_over(struct follow *follow)
{
    struct follow_tally tally = {0};
    int rc = follow_catch_up(follow);
    if (rc < 0)
        return rc;
    follow->suspects = open_table();
    follow->keyspace_changed = true;
    for (int round = 0; rc == 0 && round < LIVE_ROUNDS; round++)
        rc = compare_round(follow, &tally);
    if (rc == 0) /* again, because the comparison may have taken hours */
        rc = follow_source_check_failover(follow);
    uint64_t paused_ns = skein_now_ns();
    if (rc == 0 && (rc = finish(follow, &tally)) < 0)
        resume_source(follow);
    follow->suspects->ops->close(follow->suspects);
    follow->suspects = NULL;
    /* If this fails, the marker may be gone all the same, so the source stays paused. */
    if (rc == 0 && (rc = follow_target_commit(follow, "")) < 0)
        return follow_fail(follow, rc,
                           "both sides are equal, but the key " FOLLOW_MARKER " may be left (%s); "
                           "delete it and switch, or resume the source with CLIENT UNPAUSE",
                           follow->why);
    if (rc < 0)
        return rc;
    printf("both sides are equal: %" PRIu64 " comparisons, %" PRIu64 " keys copied again\n",
           tally.compared_count, tally.repaired_count);
    if (!follow->options->writers_stopped)
        printf("the source has taken no writes for %" PRIu64 " ms, and takes none for a day; "
               "CLIENT UNPAUSE ends that\n",
               (skein_now_ns() - paused_ns) / 1000000);
    printf("point the applications at the cluster now\n");
    return 0;
}
