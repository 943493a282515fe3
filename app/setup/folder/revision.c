/* SPDX-License-Identifier: Apache-2.0 */
#include "app/setup/folder/revision.h"

#include <stdlib.h>
#include <string.h>

#include "app/setup/folder/backups.h"
#include "base/mem.h"
#include "node/files.h"
#include "skein/file.h"

#define HISTORY "revisions"
#define FLAG "files-revision"

struct folder_text
revision_variable(const struct folder *folder, uint32_t node)
{
    return node == FOLDER_BACKUPS ? folder_format(BACKUPS_REVISION) : folder_variable(folder, FLAG);
}

static struct folder_text
own_revision(const struct folder *folder, uint32_t node)
{
    struct backups backups;
    if (node != FOLDER_BACKUPS)
        return folder_setting(folder, node, FLAG);
    return folder_format("%s", backups_of_folder(folder, &backups) ? backups.revision : "");
}

/* The backups have no private key, so they borrow that of the first machine. */
static struct folder_text
key_of(const struct folder *folder, uint32_t node)
{
    folder_for_each (machine, folder->machines)
        if (node == FOLDER_BACKUPS &&
            folder_has(folder, folder_secret(folder, machine->node, "node.key").text))
            node = machine->node;
    return folder_path(folder, folder_secret(folder, node, "node.key").text);
}

/* The peers and the end of a previous key follow the cluster in every copy, and so are no change.
 */
static void
list_variables(const struct folder *folder, uint32_t node, struct lines *contents)
{
    struct lines env;
    struct lines_variable variable;
    if (lines_load(&env, folder_path(folder, folder_file(folder, node, "env").text).text) < 0)
        return;
    lines_unfold(&env);
    lines_set(&env, revision_variable(folder, node).text, NULL);
    lines_set(&env, folder_variable(folder, "peers").text, NULL);
    lines_set(&env, folder_variable(folder, "previous-key").text, NULL);
    if (node == FOLDER_BACKUPS) {
        lines_set(&env, "SKEIN_CONNECT", NULL);
        lines_set(&env, "BACKUP_SETTINGS", NULL);
    }
    for (size_t i = 0; i < env.count; i++)
        if (lines_parse(env.list[i], &variable))
            lines_set(contents, variable.name, variable.value);
    lines_deinit(&env);
}

/* The tags depend on the node's private key, so the digest tells nothing about a password either.
 * Without that key it is "". */
static struct folder_text
digest_of(const struct folder *folder, uint32_t node)
{
    struct folder_text dir = folder_path(folder, folder_file(folder, node, "secrets").text);
    struct folder_text key = key_of(folder, node), result = {""};
    struct lines contents = {0};
    struct skein_names names = {0};
    uint8_t digest[DIGEST_BYTES];
    (void)!skein_file_list(dir.text, &names);
    for (size_t i = 0; i < names.count; i++) {
        const char *name = names.names[i];
        char tag[NODE_TAG_BYTES];
        if (strcmp(name, "previous.key") != 0 && name[0] != '.' && !strchr(name, '~') &&
            node_files_tag(key.text, folder_format("%s/%s", dir.text, name).text, tag))
            lines_add(&contents, "%s %s", tag, name);
    }
    skein_names_deinit(&names);
    if (contents.count == 0)
        return result;
    list_variables(folder, node, &contents);
    lines_sort(&contents);
    char *text = lines_join(&contents);
    digest_sha256(text, strlen(text), digest);
    for (size_t i = 0; i < 8; i++)
        snprintf(result.text + 2 * i, 3, "%02x", digest[i]);
    mem_free(text);
    lines_deinit(&contents);
    return result;
}

static struct folder_text
revision_in(const char *running)
{
    return folder_format("%.*s", (int)strspn(running, "0123456789abcdef-"), running);
}

static bool
has_digest(const char *revision, const char *digest)
{
    const char *dash = strchr(revision, '-');
    return dash && strcmp(dash + 1, digest) == 0;
}

static void
remember(struct lines *history, uint32_t node, const char *revision)
{
    struct folder_text line = folder_format("%u %s", node, revision);
    if (revision[0] && !lines_contain(history, line.text))
        lines_add(history, "%s", line.text);
}

/* The node's variables count too, because they may have been fetched from the machine. */
static bool
load_history(const struct folder *folder, uint32_t node, struct lines *out_history)
{
    *out_history = (struct lines){0};
    if (folder_has(folder, HISTORY) && !folder_load(folder, HISTORY, out_history))
        return false;
    remember(out_history, node, own_revision(folder, node).text);
    return true;
}

static unsigned long
last_number(const struct lines *history, uint32_t node)
{
    unsigned long last = 0;
    for (size_t i = 0; i < history->count; i++) {
        char *rest;
        if (strtoul(history->list[i], &rest, 10) == node && strtoul(rest, NULL, 10) > last)
            last = strtoul(rest, NULL, 10);
    }
    return last;
}

bool
revision_prepare(const struct folder *folder, uint32_t node, const char *running, bool differs)
{
    struct folder_text digest = digest_of(folder, node), theirs = revision_in(running);
    struct folder_text own = own_revision(folder, node), env = folder_file(folder, node, "env");
    struct lines history;
    if (!digest.text[0] || !folder_has(folder, env.text))
        return true;
    if (!load_history(folder, node, &history))
        return false;
    remember(&history, node, theirs.text);
    /* Files that change nothing keep the node's revision, so that they outdate no other copy. */
    if (has_digest(theirs.text, digest.text) && !differs)
        own = theirs;
    else if (!has_digest(own.text, digest.text) ||
             strtoul(own.text, NULL, 10) <= strtoul(theirs.text, NULL, 10))
        own = folder_format("%lu-%s", last_number(&history, node) + 1, digest.text);
    remember(&history, node, own.text);
    /* The history comes first, or a crash would forget the revision that is replaced. */
    bool ok = folder_write_lines(folder, HISTORY, &history) &&
              folder_set(folder, env.text, revision_variable(folder, node).text, own.text);
    /* With this, a job that no unit of ours runs can check the file too. */
    if (ok && node == FOLDER_BACKUPS)
        ok = folder_set(folder, env.text, "BACKUP_SETTINGS", "/etc/skein/" FOLDER_BACKUP_ENV);
    lines_deinit(&history);
    return ok;
}

bool
revision_stamp(const struct folder *folder)
{
    folder_for_each (machine, folder->machines)
        if (!revision_prepare(folder, machine->node, "", false))
            return false;
    return revision_prepare(folder, FOLDER_BACKUPS, "", false);
}

static bool
has_had(const struct folder *folder, uint32_t node, const char *revision)
{
    struct lines history;
    bool is_known = load_history(folder, node, &history) &&
                    lines_contain(&history, folder_format("%u %s", node, revision).text);
    lines_deinit(&history);
    return is_known;
}

bool
revision_is_foreign(const struct folder *folder, uint32_t node, const char *running)
{
    struct folder_text theirs = revision_in(running);
    return theirs.text[0] && !has_digest(theirs.text, digest_of(folder, node).text) &&
           !has_had(folder, node, theirs.text);
}

bool
revision_is_lacking(const struct folder *folder, uint32_t node, const char *running)
{
    /* A first revision is no change. Each copy of a folder from before revisions makes its own. */
    return strtoul(running, NULL, 10) > 1 && revision_is_foreign(folder, node, running);
}

bool
revision_lacks_edit(const struct folder *folder, uint32_t node, const char *running)
{
    struct folder_text theirs = revision_in(running);
    return !has_had(folder, node, theirs.text) ||
           (strcmp(theirs.text, own_revision(folder, node).text) == 0 &&
            has_digest(theirs.text, digest_of(folder, node).text));
}

bool
revision_refuse(const struct folder *folder, uint32_t node)
{
    const struct folder_machine *machine = folder_find_node(&folder->machines, node);
    skein_assert(machine || node == FOLDER_BACKUPS);
    return folder_say(
        folder,
        "this folder is out of date: %s runs files that were changed in another copy of it.\n"
        "  Replace this folder with that copy, and make your own edits again; skein setup show "
        "lists\n"
        "  what differs. If that copy is lost, see OUTDATED COPIES in man skein-setup.\n"
        "  In an emergency, --force continues with the files here, which undoes the other changes.",
        machine ? machine->host : "the backups' machine");
}
