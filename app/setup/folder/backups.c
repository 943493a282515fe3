/* SPDX-License-Identifier: Apache-2.0 */
#include "app/setup/folder/backups.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "app/manage/call.h"
#include "base/hash/crc32c.h"
#include "base/units.h"
#include "base/text/utf8.h"
#include "skein/shard.h"

#define NUMBER_DIGITS_MAX 5u
#define LOSS_SECONDS_MIN 5u
#define NAMED_COUNT_MAX 3u
#define CHECKSUM_DIGITS 6u /* with which a public key ends */
#define NAME_SHOWN_BYTES 32u
#define RECORD_NS (10 * SECOND_NS)

/* ---- reading ---- */

static const char *
value_of(const struct lines *env, const char *name, struct lines_variable *space)
{
    if (env)
        return lines_get(env, name, space) ? space->value : "";
    const char *value = getenv(name);
    return value ? value : "";
}

static uint32_t
read_number(const struct lines *env, const char *name, uint32_t fallback, struct folder_text *why)
{
    struct lines_variable space;
    const char *text = value_of(env, name, &space);
    if (!text[0])
        return fallback;
    if (!text[strspn(text, "0123456789")] && strlen(text) <= NUMBER_DIGITS_MAX)
        return (uint32_t)strtoul(text, NULL, 10);
    *why = folder_format("%s must be a whole number below 100000, not \"%.64s\"", name, text);
    return fallback;
}

/* Everyone who sees the cluster's status sees this, and REMOTE,key=SECRET:PATH is a valid place. */
static void
make_label(const char *to, char out[BACKUPS_LABEL_BYTES])
{
    const char *colon = strrchr(to, ':');
    int name_bytes = to[0] ? 1 + (int)strcspn(to + 1, ",:") : 0;
    struct folder_list whole;
    if (to[0] != '/' && to[name_bytes] == ',' && colon)
        snprintf(whole.text, sizeof whole.text, "%.*s%s", name_bytes, to, colon);
    else
        snprintf(whole.text, sizeof whole.text, "%s", to);
    size_t bytes = strlen(whole.text);
    while (bytes > 1 && whole.text[bytes - 1] == '/')
        bytes--;
    /* The end tells long paths apart. */
    size_t kept = bytes < BACKUPS_LABEL_BYTES ? bytes : BACKUPS_LABEL_BYTES - 1;
    memcpy(out, whole.text + bytes - kept, kept);
    out[kept] = '\0';
    bool is_utf8 = utf8_valid(out, kept);
    for (unsigned char *at = (unsigned char *)out; *at; at++)
        if (*at < ' ' || *at == 0x7f || (*at > 0x7f && !is_utf8))
            *at = '?';
}

struct lines
backups_recipients(const char *list)
{
    struct lines keys = {0};
    char *copy = mem_strdup(list);
    for (char *rest = copy, *key; (key = strsep(&rest, ", \t\r\n"));)
        if (key[0] && !lines_contain(&keys, key))
            lines_add(&keys, "%s", key);
    mem_free(copy);
    lines_sort(&keys);
    return keys;
}

/* The name depends only on the set of keys, and a person can match it with age-keygen -y. */
static void
name_keys(const char *list, char out[SHIP_KEY_BYTES])
{
    struct lines keys = backups_recipients(list);
    char *all = lines_join(&keys);
    size_t at = 0;
    snprintf(out, SHIP_KEY_BYTES, SHIP_KEY_NONE);
    for (size_t i = 0; i < keys.count && i < NAMED_COUNT_MAX; i++) {
        const char *key = keys.list[i];
        size_t bytes = strlen(key);
        at += (size_t)snprintf(out + at, SHIP_KEY_BYTES - at, "%s%.12s..%s", at > 0 ? "/" : "", key,
                               key + (bytes > CHECKSUM_DIGITS ? bytes - CHECKSUM_DIGITS : 0));
    }
    if (keys.count > NAMED_COUNT_MAX)
        snprintf(out + at, SHIP_KEY_BYTES - at, "/others-%08" PRIx32, crc32c(0, all, strlen(all)));
    mem_free(all);
    lines_deinit(&keys);
}

bool
backups_read(const struct lines *env, struct backups *out_backups, struct folder_text *out_why)
{
    struct lines_variable space;
    out_why->text[0] = '\0';
    out_backups->keep_days = read_number(env, "KEEP_DAYS", 14, out_why);
    out_backups->keep_count = read_number(env, "KEEP_COUNT", 3, out_why);
    out_backups->age_hours_max = read_number(env, "BACKUP_MAX_AGE_HOURS", 26, out_why);
    out_backups->loss_s =
        read_number(env, "BACKUP_MAX_LOSS_SECONDS", BACKUPS_LOSS_SECONDS, out_why);
    if (out_backups->loss_s < LOSS_SECONDS_MIN)
        *out_why = folder_format("BACKUP_MAX_LOSS_SECONDS must be at least %u", LOSS_SECONDS_MIN);
    make_label(value_of(env, "BACKUP_TO", &space), out_backups->label);
    name_keys(value_of(env, "BACKUP_RECIPIENTS", &space), out_backups->key);
    snprintf(out_backups->revision, sizeof out_backups->revision, "%.60s",
             value_of(env, BACKUPS_REVISION, &space));
    return !out_why->text[0];
}

const char *
backups_check_destination(const char *to)
{
    if (to[0] == '/')
        return NULL;
    if (strstr(to, "://"))
        return "BACKUP_TO cannot be a URL; set up a remote with rclone config, and write "
               "REMOTE:PATH";
    if (!strchr(to, ':'))
        return "set BACKUP_TO to an absolute folder, or to REMOTE:PATH for rclone";
    return NULL;
}

/* ---- lines that have no effect ---- */

static bool
is_setting(const char *name)
{
    return strstr(
        " KEEP_DAYS KEEP_COUNT BACKUP_TO BACKUP_RECIPIENTS BACKUP_IDENTITY BACKUP_SETTINGS "
        "BACKUP_MAX_AGE_HOURS BACKUP_MAX_LOSS_SECONDS " BACKUPS_REVISION " ",
        folder_format(" %s ", name).text);
}

/* rclone and its helpers read variables of any name, so only one that resembles ours is a mistake.
 * An environment has far more foreign names than a file, and needs a closer resemblance. */
static bool
is_misspelt(const char *name, bool is_in_file)
{
    static const char *const close[] = {"KEEP_DA", "KEEPDA",     "KEEP_COU",
                                        "KEEPCOU", "BACKUP_REC", NULL};
    static const char *const loose[] = {"KEEP", "DAY", "_COUNT", "BACKUP", "RECIP", "RETEN", NULL};
    if (is_setting(name) || strncmp(name, "RCLONE_", strlen("RCLONE_")) == 0)
        return false;
    for (const char *const *part = is_in_file ? loose : close; *part; part++)
        if (strcasestr(name, *part))
            return true;
    return false;
}

/* Appending a line is a usual way to raise a number, and that loses nothing. */
static bool
is_overridden(const struct lines *env, const struct lines_variable *variable)
{
    struct lines_variable last;
    if (!lines_get(env, variable->name, &last))
        return false;
    if (strcmp(variable->name, "BACKUP_RECIPIENTS") == 0)
        return !strstr(last.value, variable->value);
    return strncmp(variable->name, "KEEP_", strlen("KEEP_")) == 0 &&
           strtoul(last.value, NULL, 10) < strtoul(variable->value, NULL, 10);
}

/* **Returns** why the line has no effect, or NULL. */
static const char *
judge_line(const struct lines *env, const char *line)
{
    struct lines_variable variable;
    if (line[0] == '#' || line[0] == ';')
        return line[strlen(line) - 1] == '\\' ? "some versions of systemd ignore the line after a "
                                                "comment with a final backslash"
                                              : NULL;
    if (!lines_parse(line, &variable))
        return "systemd ignores a line that is not NAME=VALUE";
    const char *value = strchr(line, '=') + 1;
    value += strspn(value, " \t");
    if ((value[0] == '"' || value[0] == '\'') && !strchr(value + 1, value[0]))
        return "its quote is not closed, so systemd reads the following lines as part of its value";
    if (strstr(value, "BACKUP_RECIPIENTS="))
        return "BACKUP_RECIPIENTS is part of this value, and needs a line of its own";
    if (strstr(value, "KEEP_DAYS=") || strstr(value, "KEEP_COUNT="))
        return "KEEP_DAYS or KEEP_COUNT is part of this value, and needs a line of its own";
    if (is_misspelt(variable.name, true))
        return "there is no such setting";
    if (strncmp(variable.name, "KEEP_", strlen("KEEP_")) == 0 && !variable.value[0])
        return "the line has no value, so the default applies";
    return is_overridden(env, &variable)
               ? "a later line sets the same variable, and overrides this one"
               : NULL;
}

/* A message has no value, which may be a secret. */
void
backups_find_ignored(const char *path, struct lines *messages)
{
    struct lines env = {0};
    for (char **own = environ; !path && *own; own++) {
        struct folder_text name = folder_format("%.*s", (int)strcspn(*own, "="), *own);
        if (is_misspelt(name.text, false))
            lines_add(messages, "the variable %s is ignored: there is no such setting", name.text);
    }
    if (path && lines_load(&env, path) == -SKEIN_EFORMAT)
        lines_add(messages, "%s is UTF-16 or binary; save it as UTF-8", FOLDER_BACKUP_ENV);
    lines_unfold(&env);
    for (size_t i = 0; i < env.count; i++) {
        const char *line = env.list[i] + strspn(env.list[i], " \t");
        const char *why = line[0] ? judge_line(&env, line) : NULL;
        if (i == 0 && !strchr("#;", line[0]) && env.had_mark)
            why = "systemd ignores a line that begins with a byte order mark";
        size_t shown = strncmp(line, "export ", strlen("export ")) == 0 ? strlen("export ") : 0;
        shown += strcspn(line + shown, "=:- \t");
        if (why)
            lines_add(messages, FOLDER_BACKUP_ENV ":%zu: %.*s: %s", i + 1,
                      (int)(shown < NAME_SHOWN_BYTES ? shown : NAME_SHOWN_BYTES), line, why);
    }
    lines_deinit(&env);
}

/* ---- the cluster's record ---- */

json_t *
backups_arguments(const struct backups *backups)
{
    return json_pack("{s:s,s:o,s:i,s:i,s:o}", "place", backups->label, "revision",
                     admin_json_format("%s", backups->revision), "keep_days",
                     (int)backups->keep_days, "keep_count", (int)backups->keep_count, "keys",
                     admin_json_format("%s", backups->key));
}

void
backups_compare(const json_t *recorded, const struct backups *backups, struct lines *differences)
{
    int64_t days = admin_integer(recorded, "keep_days"),
            count = admin_integer(recorded, "keep_count");
    const char *label = admin_text(recorded, "place"), *key = admin_text(recorded, "keys");
    if (!admin_text(recorded, "revision")[0])
        return;
    /* Without a line for it, the unit chooses the destination. */
    if (backups->label[0] && strcmp(label, backups->label) != 0)
        lines_add(differences, "BACKUP_TO: %s -> %s", label, backups->label);
    if (days != backups->keep_days)
        lines_add(differences, "KEEP_DAYS: %" PRId64 " -> %" PRIu32, days, backups->keep_days);
    if (count != backups->keep_count)
        lines_add(differences, "KEEP_COUNT: %" PRId64 " -> %" PRIu32, count, backups->keep_count);
    if (strcmp(key, backups->key) != 0)
        lines_add(differences, "BACKUP_RECIPIENTS, the keys that can read new backups: %s -> %s",
                  key, backups->key);
}

void
backups_record(const struct folder *folder)
{
    struct manage_result result;
    struct backups backups;
    if (!backups_of_folder(folder, &backups) || !backups.revision[0] || !backups.label[0])
        return;
    json_t *answer = manage_get("record-backup-files", backups_arguments(&backups), &result,
                                skein_deadline_in(RECORD_NS));
    if (!answer)
        folder_say(folder, "other copies of the folder will not notice changes of %s yet: %s",
                   FOLDER_BACKUP_ENV, result.why);
    json_decref(answer);
}

/* ---- the folder's files ---- */

bool
backups_of_folder(const struct folder *folder, struct backups *out_backups)
{
    struct lines env;
    bool exists = lines_load(&env, folder_path(folder, FOLDER_BACKUP_ENV).text) == 0;
    lines_unfold(&env);
    (void)backups_read(&env, out_backups, &(struct folder_text){""});
    lines_deinit(&env);
    return exists;
}

/* age-keygen writes the public key into a comment. A post-quantum one has 1,959 characters. */
struct folder_list
backups_own_recipient(const struct folder *folder)
{
    struct folder_list key = {""};
    struct lines lines;
    (void)!lines_load(&lines, folder_path(folder, BACKUPS_KEY).text);
    for (size_t i = 0; i < lines.count; i++) {
        int begin = 0, end = 0;
        (void)sscanf(lines.list[i], " # public key: %n%*[a-z0-9]%n", &begin, &end);
        if (end > begin && (size_t)(end - begin) < sizeof key.text)
            snprintf(key.text, sizeof key.text, "%.*s", end - begin, lines.list[i] + begin);
    }
    lines_deinit(&lines);
    return key;
}

static bool
check_secrets(const struct folder *folder, const struct lines *env)
{
    struct lines_variable variable;
    bool ok = true;
    for (size_t i = 0; i < env->count; i++) {
        if (!lines_parse(env->list[i], &variable))
            continue;
        struct folder_text path = folder_local_path(folder, FOLDER_BACKUPS, variable.value);
        if (path.text[0] && access(path.text, R_OK) < 0)
            ok = folder_say(folder, FOLDER_BACKUP_ENV ":%zu: %s needs %s; put that file there",
                            i + 1, variable.name, path.text);
    }
    if (folder_needs_certificate(folder) && !lines_get(env, "SKEIN_CLIENT_TLS_CERT", &variable))
        folder_say(folder, "warning: the nodes require a client certificate, and the backups have "
                           "none; run skein setup backups again");
    struct folder_text copy = folder_secret(folder, FOLDER_BACKUPS, BACKUPS_RCLONE_CONFIG);
    if (folder_has(folder, BACKUPS_RCLONE_CONFIG) && folder_has(folder, copy.text) &&
        !folder_files_equal(folder, BACKUPS_RCLONE_CONFIG, copy.text))
        folder_say(folder, "warning: %s differs from %s; skein setup backups copies it there",
                   BACKUPS_RCLONE_CONFIG, copy.text);
    return ok;
}

static bool
check_recipients(const struct folder *folder, const char *list)
{
    struct folder_list own = backups_own_recipient(folder);
    struct lines keys = backups_recipients(list);
    bool ok = true;
    for (size_t i = 0; ok && i < keys.count; i++)
        if (strncmp(keys.list[i], "age1", strlen("age1")) != 0)
            ok = folder_say(folder, FOLDER_BACKUP_ENV ": BACKUP_RECIPIENTS must be public keys, as "
                                                      "age-keygen -y prints them");
    if (own.text[0] && !lines_contain(&keys, own.text))
        folder_say(folder, "warning: BACKUP_RECIPIENTS lacks the key of " BACKUPS_KEY ", %s",
                   keys.count ? "which therefore cannot read new backups"
                              : "and new backups are NOT encrypted");
    lines_deinit(&keys);
    return ok;
}

bool
backups_check(const struct folder *folder)
{
    struct lines env, ignored = {0};
    struct lines_variable space;
    struct folder_text why;
    if (!folder_has(folder, FOLDER_BACKUP_ENV))
        return true;
    if (!folder_load(folder, FOLDER_BACKUP_ENV, &env))
        return false;
    lines_unfold(&env);
    (void)check_values(folder, FOLDER_BACKUP_ENV, &env, NULL);
    backups_find_ignored(folder_path(folder, FOLDER_BACKUP_ENV).text, &ignored);
    for (size_t i = 0; i < ignored.count; i++)
        folder_say(folder, "warning: %s; no old backup is removed until you correct this problem",
                   ignored.list[i]);
    bool ok = backups_read(&env, &(struct backups){0}, &why) ||
              folder_say(folder, FOLDER_BACKUP_ENV ": %s", why.text);
    if (lines_get(&env, "BACKUP_TO", &space) && backups_check_destination(space.value))
        ok = folder_say(folder, FOLDER_BACKUP_ENV ": %s", backups_check_destination(space.value));
    ok &= check_secrets(folder, &env);
    ok &= check_recipients(folder, value_of(&env, "BACKUP_RECIPIENTS", &space));
    lines_deinit(&ignored);
    lines_deinit(&env);
    return ok;
}
