/* SPDX-License-Identifier: Apache-2.0 */
/*
 * skein bucket ACTION NAME=VALUE..., which only skein-backup runs. The script has checked the
 * values. The place comes in BACKUP_TO, because it may hold a secret.
 */
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#ifdef __linux__
#include <sys/prctl.h>
#endif

#include "app/bucket/bucket.h"
#include "app/commands.h"
#include "app/history/history.h"
#include "app/world.h"
#include "base/utf8.h"
#include "skein/shard.h"

#define PATH_BYTES_MAX 3500u /* which leaves room in a bucket_text for any name */
/* For one call of rclone. A shipper repeats the call, and every other action would fail. */
#define SHIPPING_PATIENCE_S 20u
#define PATIENCE_S 3600u

struct job {
    struct bucket bucket;
    char **words;
    struct bucket_restore restore;
};

/* NULL if it is absent or empty. */
static const char *
text_of(const struct job *job, const char *name)
{
    size_t bytes = strlen(name);
    for (char **word = job->words; *word; word++)
        if (strncmp(*word, name, bytes) == 0 && (*word)[bytes] == '=' && (*word)[bytes + 1])
            return *word + bytes + 1;
    return NULL;
}

static uint32_t
number_of(const struct job *job, const char *name)
{
    const char *text = text_of(job, name);
    return text ? (uint32_t)strtoul(text, NULL, 10) : 0;
}

static void
say(struct place *place, enum place_priority priority, const char *text)
{
    if (text_of(BASE_CONTAINER_OF(place, struct job, bucket.place), "journal"))
        fprintf(stderr, "<%d>skein-backup: %s\n", priority, text);
    else
        fprintf(stderr, "skein-backup: %s\n", text);
}

/* Everyone who sees the cluster's status sees this, and REMOTE,key=SECRET:PATH is a valid place. */
static void
make_label(struct bucket *bucket)
{
    const char *root = bucket->root, *colon = strrchr(root, ':');
    int name_bytes = 1 + (int)strcspn(root + 1, ",:");
    struct bucket_text whole = bucket_text("%s", root);
    if (!bucket_is_folder(bucket) && root[name_bytes] == ',' && colon)
        whole = bucket_text("%.*s%s", name_bytes, root, colon);
    size_t bytes = strlen(whole.text);
    while (bytes > 1 && whole.text[bytes - 1] == '/')
        bytes--;
    /* The end tells long paths apart. */
    size_t kept = bytes < sizeof bucket->label ? bytes : sizeof bucket->label - 1;
    memcpy(bucket->label, whole.text + bytes - kept, kept);
    bool is_utf8 = utf8_valid(bucket->label, kept);
    for (unsigned char *at = (unsigned char *)bucket->label; *at; at++)
        if (*at < ' ' || *at == 0x7f || (*at > 0x7f && !is_utf8))
            *at = '?';
}

static int
ship(void *arg)
{
    static const int statuses[] = {
        [SHIP_DONE] = 0, [SHIP_FAILED] = 1, [SHIP_NOT_REMOVED] = BUCKET_EXIT_NOT_REMOVED};
    struct job *job = arg;
    struct bucket *bucket = &job->bucket;
    const struct bucket_text piece = bucket_text("%s/piece", bucket->work);
    const struct bucket_text base = bucket_text("%s/base", bucket->work);
    const struct ship_options options = {.place = &bucket->place,
                                         .cluster = &bucket->cluster,
                                         .piece_path = piece.text,
                                         .base_path = base.text,
                                         .key = bucket->key,
                                         .loss_ms = bucket->loss_s * UINT64_C(1000),
                                         .base_every_ms = DAY_MS,
                                         .keep_ms = number_of(job, "keep-days") * DAY_MS,
                                         .keep_count = number_of(job, "keep-count"),
                                         .is_once = text_of(job, "once") != NULL};
    bucket->place.patience_ns = (SHIPPING_PATIENCE_S + 2 * bucket->loss_s) * SECOND_NS;
    return statuses[ship_run(&options)];
}

static int
keep(void *arg)
{
    struct job *job = arg;
    uint64_t now_ms = skein_wall_ns() / 1000000;
    uint64_t keep_ms = number_of(job, "keep-days") * DAY_MS;
    const struct ship_retention retention = {now_ms > keep_ms ? now_ms - keep_ms : 0,
                                             number_of(job, "keep-count")};
    return bucket_keep(&job->bucket, job->restore.name, retention);
}

static int
list(void *job)
{
    return bucket_list(&((struct job *)job)->bucket);
}

static int
list_times(void *job)
{
    return bucket_times(&((struct job *)job)->bucket);
}

static int
fetch(void *arg)
{
    struct job *job = arg;
    if (job->restore.at)
        return bucket_fetch_history(&job->bucket, &job->restore);
    return bucket_fetch_nightly(&job->bucket, &job->restore);
}

/* The steps of a real restore, up to the data directory from which a node would start. */
static int
rehearse(void *arg)
{
    struct job *job = arg;
    struct bucket *bucket = &job->bucket;
    struct bucket_restore *restore = &job->restore;
    const struct bucket_text backup = bucket_text("%s/rehearsal.snap", bucket->work);
    const struct bucket_text data = bucket_text("%s/rehearsal.data", bucket->work);
    const struct tool steps[] = {
        {{"skein", "snapshot", "verify", backup.text}, .shares_output = true},
        {{"skein", "snapshot", "restore", backup.text, "--data", data.text}}};
    uint64_t begun_ns = skein_now_ns();
    if (!restore->at && !restore->name && (restore->timeline[0] || bucket_has_history(bucket)))
        restore->at = "latest";
    restore->to = backup.text;
    int status = fetch(job);
    restore->to = NULL;
    if (!restore->is_attempted || status == FLAGS_EXIT_USAGE)
        return status;
    for (size_t i = 0; status == 0 && i < BASE_COUNT_OF(steps); i++)
        status = tool_run(bucket, &steps[i]);
    uint64_t seconds = (skein_now_ns() - begun_ns) / SECOND_NS + 1;
    if (status == 0)
        place_say(&bucket->place, PLACE_INFO, "the rehearsal has restored %s in %" PRIu64 " s",
                  restore->source, seconds);
    else
        place_say(&bucket->place, PLACE_ERROR, "the rehearsal has failed");
    bucket_tell_rehearsal(bucket, restore, status == 0, seconds);
    return status < 0 ? 1 : status;
}

static int
run(struct job *job, int (*action)(void *job))
{
    struct bucket *bucket = &job->bucket;
    const char *timeline = text_of(job, "timeline"), *recipients = text_of(job, "recipients");
    job->restore = (struct bucket_restore){.name = text_of(job, "name"),
                                           .at = text_of(job, "at"),
                                           .moment = {MOMENT_LATEST},
                                           .timeline = timeline ? timeline : "",
                                           .program = text_of(job, "program"),
                                           .into = text_of(job, "into")};
    if (job->restore.at && !history_parse_moment("history", job->restore.at, &job->restore.moment))
        return FLAGS_EXIT_USAGE;
    if (bucket_is_folder(bucket))
        bucket_use_folder(bucket);
    else
        bucket_use_remote(bucket);
    bucket->place.say = say;
    bucket->place.patience_ns = PATIENCE_S * SECOND_NS;
    bucket->age_hours_max = number_of(job, "max-age-hours");
    bucket_use_cluster(bucket);
    bucket_set_recipients(bucket, recipients ? recipients : "");
    make_label(bucket);
#ifdef __linux__
    prctl(PR_SET_PDEATHSIG, SIGTERM); /* a shipper must not outlive a script that was killed */
#endif
    int status = world_run("bucket", action, job);
    wire_writer_deinit(&bucket->identity);
    wire_writer_deinit(&bucket->recipients);
    return status;
}

int
cmd_bucket(int argc, char **argv)
{
    static const struct {
        const char *name;
        int (*run)(void *job);
    } actions[] = {{"ship", ship},        {"keep", keep},   {"list", list},
                   {"times", list_times}, {"fetch", fetch}, {"rehearse", rehearse}};
    struct job job = {{.root = getenv("BACKUP_TO")}, argv};
    struct bucket *bucket = &job.bucket;
    bucket->work = text_of(&job, "work");
    bucket->loss_s = number_of(&job, "max-loss-seconds");
    bool is_prepared = bucket->root && bucket->root[0] && bucket->work && bucket->loss_s > 0;
    if (is_prepared &&
        (strlen(bucket->root) > PATH_BYTES_MAX || strlen(bucket->work) > PATH_BYTES_MAX)) {
        fprintf(stderr, "skein-backup: BACKUP_TO or TMPDIR has over %u bytes\n", PATH_BYTES_MAX);
        return FLAGS_EXIT_USAGE;
    }
    for (size_t i = 0; is_prepared && i < BASE_COUNT_OF(actions); i++)
        if (strcmp(argv[1], actions[i].name) == 0)
            return run(&job, actions[i].run);
    fprintf(stderr, "skein bucket: this is a part of skein-backup; see skein-backup --help\n");
    return FLAGS_EXIT_USAGE;
}
