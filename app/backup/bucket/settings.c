/* SPDX-License-Identifier: Apache-2.0 */
/* The settings of skein backup come from its environment, and in the administrator's folder from
 * the files there. They end up in the environment, where rclone reads them.
 */
#include <fnmatch.h>
#include <stdlib.h>
#include <unistd.h>

#include "app/backup/bucket/bucket.h"

#define ROOT_BYTES_MAX 3500u /* which leaves space in a bucket_text for any name */
/* For one call of rclone, which would otherwise fail the whole action. A shipper allows less. */
#define PATIENCE_S 3600u

static const char *
variable(const char *name)
{
    const char *value = getenv(name);
    return value ? value : "";
}

void
bucket_set_default(const char *name, const char *value)
{
    if (!variable(name)[0])
        setenv(name, value, 1);
}

/* @patterns are those of a shell, separated by spaces. */
static bool
matches(const char *text, const char *patterns)
{
    struct bucket_text list = bucket_text("%s", patterns);
    for (char *rest = list.text, *pattern; (pattern = strsep(&rest, " "));)
        if (fnmatch(pattern, text, 0) == 0)
            return true;
    return false;
}

/* A copy, because a change moves the environment. **Ownership**: lines_deinit. */
static struct lines
variable_names(void)
{
    struct lines names = {0};
    for (char **own = environ; *own; own++)
        lines_add(&names, "%.*s", (int)strcspn(*own, "="), *own);
    return names;
}

/* Both units read one file of settings, but systemd gives each its secrets in a folder of its own.
 */
void
bucket_adopt_credentials(void)
{
    const struct bucket_text own = bucket_text("%s", variable("CREDENTIALS_DIRECTORY"));
    struct lines names = variable_names();
    for (size_t i = 0; own.text[0] && i < names.count; i++) {
        const char *value = variable(names.list[i]);
        if (matches(value, BACKUPS_CREDENTIALS "/*"))
            setenv(names.list[i],
                   bucket_text("%s%s", own.text, value + strlen(BACKUPS_CREDENTIALS)).text, 1);
    }
    lines_deinit(&names);
}

static struct bucket_text
context_path(const struct bucket *bucket, const char *name)
{
    const char *dir = bucket->nodes->access.context;
    return bucket_text("%s/%s", dir ? dir : ".", name);
}

static bool
context_has(const struct bucket *bucket, const char *name)
{
    return access(context_path(bucket, name).text, F_OK) == 0;
}

/* That includes KEEP_DAYS, or a run by hand would remove what the service keeps. */
static int
read_context(const struct bucket *bucket)
{
    const struct bucket_text path = context_path(bucket, FOLDER_BACKUP_ENV);
    struct lines_variable setting;
    struct lines env;
    int rc = lines_load(&env, path.text);
    lines_unfold(&env);
    for (size_t i = env.count; i-- > 0;) { /* the last line counts, as it does for systemd */
        const char *line = lines_trim(env.list[i]);
        if (matches(line, "export[[:blank:]]*"))
            line += strlen("export");
        if (lines_parse(line, &setting) && matches(setting.name, "BACKUP_* KEEP_*"))
            bucket_set_default(setting.name, setting.value);
    }
    lines_deinit(&env);
    if (rc < 0 && rc != -SKEIN_EFORMAT)
        return tool_error(FLAGS_EXIT_USAGE, "%s: %s", path.text, skein_error_text(rc));
    if (!variable("BACKUP_TO")[0])
        return tool_error(FLAGS_EXIT_USAGE, "%s has no line BACKUP_TO=..., in UTF-8", path.text);
    if (context_has(bucket, BACKUPS_KEY))
        bucket_set_default("BACKUP_IDENTITY", context_path(bucket, BACKUPS_KEY).text);
    if (context_has(bucket, BACKUPS_RCLONE_CONFIG))
        bucket_set_default("RCLONE_CONFIG", context_path(bucket, BACKUPS_RCLONE_CONFIG).text);
    return 0;
}

/* rclone takes every flag from a variable. Those for remotes, logs, bandwidth and retries apply.
 * Those that choose files, skip transfers or change the output would make our reports false. */
static int
prepare_rclone(void)
{
    static const char unwanted[] =
        "DRY_RUN INCLUDE* EXCLUDE* FILTER* FILES_* M??_AGE M??_SIZE MAX_DEPTH HASH_FILTER "
        "METADATA_INCLUDE* METADATA_EXCLUDE* METADATA_FILTER* DELETE_EXCLUDED IGNORE_EXISTING "
        "IMMUTABLE UPDATE COMPARE_DEST COPY_DEST BACKUP_DIR SUFFIX* NAME_TRANSFORM MAX_DELETE* "
        "ERROR_ON_NO_TRANSFER INTERACTIVE RC METRICS_ADDR PROGRESS* FORMAT SEPARATOR CSV ABSOLUTE "
        "RECURSIVE DIRS_ONLY DIR_SLASH HEAD TAIL OFFSET COUNT DISCARD RMDIRS";
    const char *dry_run = variable("RCLONE_DRY_RUN");
    if (!tool_find("rclone", &(struct bucket_text){""}))
        return tool_error(FLAGS_EXIT_USAGE,
                          "a remote BACKUP_TO needs the program rclone; install it");
    if (dry_run[0] && !matches(dry_run, "[0fF] [fF]alse FALSE"))
        return tool_error(FLAGS_EXIT_USAGE,
                          "with RCLONE_DRY_RUN nothing would be stored or fetched; unset it");
    struct lines names = variable_names();
    for (size_t i = 0; i < names.count; i++)
        if (matches(names.list[i], "RCLONE_*") &&
            matches(names.list[i] + strlen("RCLONE_"), unwanted))
            unsetenv(names.list[i]);
    lines_deinit(&names);
    if (matches(variable("RCLONE_LOG_FILE"), "/dev/stdout /dev/fd/1 /proc/self/fd/1"))
        setenv("RCLONE_LOG_FILE", "/dev/stderr", 1);
    /* Any two of these three are an error. */
    if (!variable("RCLONE_VERBOSE")[0] && !variable("RCLONE_QUIET")[0])
        bucket_set_default("RCLONE_LOG_LEVEL", "ERROR");
    /* rclone would first create the bucket, which few keys are allowed to do. */
    bucket_set_default("RCLONE_S3_NO_CHECK_BUCKET", "true");
    return 0;
}

static int
choose_destination(struct bucket *bucket)
{
    bucket_set_default("BACKUP_TO", variable("STATE_DIRECTORY"));
    const char *to = variable("BACKUP_TO"), *mistake = backups_check_destination(to);
    if (mistake)
        return tool_error(FLAGS_EXIT_USAGE, "%s", mistake);
    if (strlen(to) > ROOT_BYTES_MAX)
        return tool_error(FLAGS_EXIT_USAGE, "BACKUP_TO is longer than %u bytes", ROOT_BYTES_MAX);
    snprintf(bucket->root, sizeof bucket->root, "%s%s", to, matches(to, "*[:/]") ? "" : "/");
    if (bucket_is_folder(bucket))
        bucket_use_folder(bucket);
    else
        bucket_use_remote(bucket);
    bucket->place.say = tool_say;
    bucket->place.patience_ns = PATIENCE_S * SECOND_NS;
    return bucket_is_folder(bucket) ? 0 : prepare_rclone();
}

/* Only the file shows the lines that systemd has dropped. It belongs to root, so the units pass a
 * copy among their credentials. */
static void
read_file(struct bucket *bucket)
{
    struct bucket_text path = bucket_text("%s/settings", variable("CREDENTIALS_DIRECTORY"));
    if (bucket->is_by_hand)
        path = context_path(bucket, FOLDER_BACKUP_ENV);
    else if (!variable("CREDENTIALS_DIRECTORY")[0] || access(path.text, R_OK) < 0)
        path = bucket_text("%s", variable("BACKUP_SETTINGS"));
    backups_find_ignored(path.text, &bucket->ignored);
    if (bucket->ignored.count == 0)
        backups_find_ignored(NULL, &bucket->ignored);
    struct lines env = {0};
    if (lines_load(&env, path.text) == 0) {
        lines_unfold(&env);
        (void)backups_read(&env, &bucket->in_file, &(struct folder_text){""});
    }
    lines_deinit(&env);
}

static int
prepare_storing(struct bucket *bucket)
{
    bool may_want_encryption = false;
    /* A missing folder may be a missing mount, so it is not created. */
    if (bucket_is_folder(bucket) && access(bucket->root, W_OK) < 0)
        return tool_error(1, "%s is not a folder that this user can write to", bucket->root);
    bucket->recipients = backups_recipients(variable("BACKUP_RECIPIENTS"));
    read_file(bucket);
    for (size_t i = 0; i < bucket->ignored.count; i++) {
        const char *message = bucket->ignored.list[i];
        place_say(&bucket->place, PLACE_WARNING, "warning: %s", message);
        may_want_encryption |= strcasestr(message, "BACKUP_REC") || strcasestr(message, "RECIP");
    }
    /* A missed backup raises an alert and can be made up for, unlike a disclosure. */
    if (may_want_encryption && bucket->recipients.count == 0)
        return tool_error(FLAGS_EXIT_USAGE, "nothing is stored, because it would NOT be encrypted; "
                                            "correct BACKUP_RECIPIENTS");
    return 0;
}

int
bucket_open(struct bucket *bucket, bool stores)
{
    struct folder_text why;
    bucket_use_cluster(bucket);
    bucket->is_by_hand = !variable("BACKUP_TO")[0] && context_has(bucket, FOLDER_PEERS) &&
                         context_has(bucket, FOLDER_BACKUP_ENV);
    int status = bucket->is_by_hand ? read_context(bucket) : 0;
    if (status == 0)
        status = choose_destination(bucket);
    if (status != 0)
        return status;
    /* A mistake in the settings for storing must not hold up a restore. */
    if (!backups_read(NULL, &bucket->settings, &why) && stores)
        return tool_error(FLAGS_EXIT_USAGE, "%s", why.text);
    if (stores)
        return prepare_storing(bucket);
    bucket->settings.loss_s = BACKUPS_LOSS_SECONDS;
    return 0;
}

void
bucket_close(struct bucket *bucket)
{
    wire_writer_deinit(&bucket->identity);
    lines_deinit(&bucket->recipients);
    lines_deinit(&bucket->ignored);
}
