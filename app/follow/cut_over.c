/* SPDX-License-Identifier: Apache-2.0 */
/* The cut-over. All keys are compared while the source still takes writes, so that the pause covers
 * only the keys that were written meanwhile. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "app/follow/follow.h"
#include "kv/machine/keyspace/keyspace.h"
#include "skein/shard.h"

/* The rounds of comparison before the source is paused. Each round is shorter than the previous
 * round, so fewer keys are written during it. */
#define LIVE_ROUNDS 3
/* The most rounds while the source is paused. One round repairs the keys and the next confirms
 * them. The further rounds are for keys that expire meanwhile. */
#define PAUSED_ROUNDS_MAX 5
/* If this process dies during the pause, the source's clients go on after this long. */
#define SHORT_PAUSE_MS "60000"
/* The final pause lasts a day, so that a forgotten client cannot write to the source while the
 * other clients use the cluster. */
#define FINAL_PAUSE_MS "86400000"

static int
suspect_database(struct follow *follow, struct follow_source *side, uint32_t db)
{
    struct follow_scan scan = {side, db};
    char quoted[256];
    int rc = 0;
    while (rc == 0 && (rc = follow_scan_next(follow, &scan)) > 0) {
        rc = scan.names.element_count ? follow_catch_up(follow, side) : 0;
        for (size_t i = 0; rc == 0 && i < scan.names.element_count; i++) {
            struct kv_arg name = follow_text_of(&scan.names.elements[i]);
            if (name.count > KV_KEY_BYTES_MAX)
                rc = follow_fail(follow, -SKEIN_ETOOBIG,
                                 "the name of the key \"%s\" is longer than 64 KiB; rename it",
                                 follow_quote(name, quoted));
            else if (side && side != follow_owner(follow, name))
                follow_say(follow,
                           "leaving out a key that no client can read, because its master does not "
                           "own its slot: \"%s\"",
                           follow_quote(name, quoted));
            else if (!follow_is_marker(db, name))
                follow_suspect(follow, db, name);
            else if (side)
                rc = follow_fail(
                    follow, -SKEIN_EREFUSED,
                    "the source has a key " FOLLOW_MARKER
                    ", and this program keeps its position under that name; delete or rename it");
        }
    }
    kv_reply_deinit(&scan.names);
    return rc;
}

/* Makes every key of both sides a suspect. A key that a scan misses was written during the scan,
 * which also makes it a suspect. */
static int
suspect_all(struct follow *follow)
{
    int rc = 0;
    follow->keyspace_changed = false;
    for (uint32_t db = 0; rc == 0 && db < KV_DB_COUNT; db++) {
        rc = suspect_database(follow, NULL, db);
        for (uint32_t i = 0; rc == 0 && i < follow->source_count; i++)
            rc = suspect_database(follow, &follow->sources[i], db);
    }
    return rc;
}

static bool
is_settled(struct follow *follow)
{
    return follow_keys_count(follow->suspects) == 0 && !follow->keyspace_changed &&
           !follow->functions_changed;
}

/* Compares the current suspects. Keys that are written meanwhile wait for the next round, so that
 * each round ends. */
static int
compare_round(struct follow *follow, bool is_final, uint64_t *compared_count)
{
    int rc = follow_compare_functions(follow);
    if (rc == 0 && follow->keyspace_changed)
        rc = suspect_all(follow);
    struct table *todo = follow->suspects;
    follow->suspects = follow_keys_open();
    while (rc >= 0 && (rc = follow_compare_page(follow, todo, is_final)) > 0) {
        *compared_count += (uint64_t)rc;
        follow_say(follow, "comparing: %" PRIu64 " keys left, %" PRIu64 " copied again",
                   follow_keys_count(todo), follow->copied_count);
    }
    todo->ops->close(todo);
    return rc;
}

/* Fails if the source has keys in a database number that Skein lacks. Watching the stream is not
 * enough, because MOVE, COPY and SWAPDB can fill a database that the stream never selects. */
static int
check_databases(struct follow *follow, struct follow_source *source)
{
    struct kv_reply info;
    int rc = follow_call(follow, source, (const char *[]){"INFO", "keyspace", NULL}, &info);
    for (size_t at = 0; rc == 0 && at + 3 < info.text.count; at++) {
        char line[256];
        if (memcmp(info.text.data + at, "\ndb", 3) != 0)
            continue;
        follow_quote((struct kv_arg){info.text.data + at + 3, info.text.count - at - 3}, line);
        unsigned long db = strtoul(line, NULL, 10);
        if (db >= KV_DB_COUNT)
            rc = follow_fail(follow, -SKEIN_EREFUSED,
                             "the source has keys in database %lu, and Skein has only 0 to %d", db,
                             KV_DB_COUNT - 1);
    }
    kv_reply_deinit(&info);
    return rc;
}

/* Fails if there is data, or could be a writer, that the comparison does not see. */
static int
check_sources(struct follow *follow)
{
    int rc = 0;
    for (uint32_t i = 0; rc == 0 && i < follow->source_count; i++) {
        rc = check_databases(follow, &follow->sources[i]);
        if (rc == 0)
            rc = follow_topology_check(follow, &follow->sources[i]);
        if (rc == 0)
            rc = follow_source_check_failover(follow, &follow->sources[i]);
    }
    return rc;
}

static int
count_evictions(struct follow *follow, uint64_t *out_count)
{
    struct kv_reply info = {0};
    int rc = follow_target_call(follow, (const char *[]){"INFO", "stats", NULL}, &info);
    *out_count = rc == 0 ? nodes_number(info.text, "evicted_keys") : 0;
    kv_reply_deinit(&info);
    return rc;
}

/* Fails if keys were evicted, because an evicted key may already have been compared and found
 * equal. */
static int
check_evictions(struct follow *follow, uint64_t count_before)
{
    uint64_t count;
    int rc = count_evictions(follow, &count);
    if (rc == 0 && count != count_before)
        return follow_fail(
            follow, -SKEIN_EREFUSED,
            "the cluster has evicted keys during the comparison; raise its --maxmemory");
    return rc;
}

static int
pause_sources(struct follow *follow, const char *duration_ms)
{
    const char *words[] = {"CLIENT", "PAUSE", duration_ms, "WRITE", NULL};
    for (uint32_t i = 0; i < follow->source_count && !follow->options->writers_stopped; i++) {
        struct kv_reply reply;
        int rc = follow_call(follow, &follow->sources[i], words, &reply);
        kv_reply_deinit(&reply);
        if (rc == -SKEIN_EREFUSED)
            return follow_fail(follow, rc,
                               "%s; stop the writers yourself, and add --writers-stopped",
                               follow->why);
        if (rc < 0)
            return rc;
    }
    return follow_catch_up(follow, NULL);
}

/* Ends the pause over new connections, because the failure may have broken the old connections or
 * left replies unread. */
static void
resume_sources(struct follow *follow)
{
    char why[sizeof follow->why];
    memcpy(why, follow->why, sizeof why);
    for (uint32_t i = 0; i < follow->source_count && !follow->options->writers_stopped; i++) {
        struct skein_stream *stream;
        struct kv_reply reply = {0};
        int rc = follow_source_dial(follow, &follow->sources[i], &stream);
        if (rc == 0) {
            struct kv_client *client = kv_client_open(stream);
            rc = kv_client_call(client, &reply, skein_deadline_in(5 * SECOND_NS), 2,
                                (const char *[]){"CLIENT", "UNPAUSE"});
            kv_client_close(client);
        }
        if (rc < 0 || reply.type == KV_REPLY_ERROR)
            follow_say(follow, "the source may still be paused; end that with CLIENT UNPAUSE");
        kv_reply_deinit(&reply);
    }
    memcpy(follow->why, why, sizeof why);
}

/* Compares the remaining suspects while the source is paused. The final pause begins before the
 * stream is read for the last time. So even if the short pause has run out meanwhile, no write that
 * the source has acknowledged is missed. */
static int
compare_paused(struct follow *follow, uint64_t *compared_count)
{
    uint64_t copied_count = 0;
    for (int round = 0; round < PAUSED_ROUNDS_MAX; round++) {
        copied_count = follow->copied_count;
        int rc = pause_sources(follow, SHORT_PAUSE_MS);
        if (rc == 0)
            rc = compare_round(follow, true, compared_count);
        if (rc == 0 && is_settled(follow))
            rc = pause_sources(follow, FINAL_PAUSE_MS);
        if (rc < 0 || is_settled(follow))
            return rc;
    }
    if (follow->copied_count == copied_count)
        return follow_fail(follow, -SKEIN_EREFUSED,
                           "keys of the source keep changing; stop all its writers, or leave out "
                           "--writers-stopped");
    return follow_fail(follow, -SKEIN_EREFUSED,
                       "%" PRIu64 " keys still differ after being copied again, such as \"%s\"; "
                       "check that the clocks of both sides agree",
                       follow_keys_count(follow->suspects), follow->last_copied);
}

int
follow_cut_over(struct follow *follow)
{
    uint64_t compared_count = 0, evicted_count = 0;
    follow_say(follow, "catching up");
    int rc = follow_catch_up(follow, NULL);
    if (rc == 0)
        rc = count_evictions(follow, &evicted_count);
    follow->is_comparing = follow->keyspace_changed = true;
    for (int round = 0; rc == 0 && round < LIVE_ROUNDS; round++)
        rc = compare_round(follow, false, &compared_count);
    /* Run the checks before the pause, so that the source is not paused in vain, and again during
     * the pause. */
    if (rc < 0 || (rc = check_evictions(follow, evicted_count)) < 0 ||
        (rc = check_sources(follow)) < 0)
        return rc;
    uint64_t paused_ns = skein_now_ns();
    if ((rc = compare_paused(follow, &compared_count)) < 0 ||
        (rc = check_evictions(follow, evicted_count)) < 0 || (rc = check_sources(follow)) < 0) {
        resume_sources(follow);
        return rc;
    }
    /* Remove the marker. If that reports a failure, the marker may be gone all the same, so the
     * source stays paused. */
    if ((rc = follow_target_commit(follow, "")) < 0)
        return follow_fail(
            follow, rc,
            "both sides are equal, but the key " FOLLOW_MARKER
            " may be left (%s); run skein cluster unset following, delete that key and "
            "switch the applications over, or "
            "resume the source with CLIENT UNPAUSE",
            follow->why);
    if ((rc = follow_guard_end(follow)) < 0)
        return follow_fail(
            follow, rc,
            "both sides are equal, but the cluster may still refuse writes (%s); run "
            "skein cluster unset following, and switch the applications over",
            follow->why);
    printf("both sides are equal: %" PRIu64 " comparisons, %" PRIu64 " keys copied again\n",
           compared_count, follow->copied_count);
    if (follow_keys_count(follow->left_out) > 0)
        printf("data of modules is left out, as listed above\n");
    if (!follow->options->writers_stopped)
        printf("the source has accepted no writes for %" PRIu64
               " ms, and stays paused for a day; CLIENT UNPAUSE resumes it\n",
               (skein_now_ns() - paused_ns) / 1000000);
    printf("users, settings and cached scripts are not copied\n");
    printf("point the applications at the cluster now\n");
    return 0;
}
