/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writing the folder, and making its list of machines follow the cluster.
 *
 * Invariants:
 * - Only the leader's list counts. A removed or cut-off node would report an old one.
 * - A machine leaves the list when it is no member, unless it is still awaited. Its files stay.
 * - Each file is replaced atomically, and repeating a command completes what a crash has left.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <unistd.h>

#include "app/setup/folder/revision.h"
#include "app/manage/call.h"
#include "app/world.h"
#include "base/mem.h"
#include "skein/file.h"
#include "skein/shard.h"

#define SYNC_NS UINT64_C(10000000000)

/* ---- files ---- */

int
folder_lock(const struct folder *folder)
{
    int lock = open(folder->dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (lock < 0) {
        folder_say(folder, "%s: %s", folder->dir, strerror(errno));
        return -1;
    }
    /* Some network file systems cannot lock a directory, which must not make them unusable. */
    if (flock(lock, LOCK_EX | LOCK_NB) == 0 || errno != EWOULDBLOCK)
        return lock;
    folder_say(folder, "another command is changing the folder; try again when it has finished");
    close(lock);
    return -1;
}

bool
folder_write(const struct folder *folder, const char *name, const char *text)
{
    struct folder_text path = folder_path(folder, name);
    char *old = NULL;
    size_t bytes = 0;
    bool is_same = lines_read_file(path.text, &old, &bytes) == 0 && bytes == strlen(text) &&
                   memcmp(old, text, bytes) == 0;
    mem_free(old);
    int rc = is_same ? 0 : skein_file_store(path.text, text, strlen(text), 0600);
    return rc == 0 || folder_say(folder, "cannot write %s: %s", path.text, skein_error_text(rc));
}

bool
folder_write_lines(const struct folder *folder, const char *name, const struct lines *lines)
{
    char *text = lines_join(lines);
    bool ok = folder_write(folder, name, text);
    mem_free(text);
    return ok;
}

bool
folder_copy(const struct folder *folder, const char *from, const char *to)
{
    struct lines lines;
    bool ok = folder_load(folder, from, &lines) && folder_write_lines(folder, to, &lines);
    lines_deinit(&lines);
    return ok;
}

bool
folder_list_files(const struct folder *folder, const char *prefix, const char *suffix,
                  struct lines *out_names)
{
    struct skein_names all = {0};
    int rc = skein_file_list(folder->dir, &all);
    *out_names = (struct lines){0};
    for (size_t i = 0; i < all.count; i++) {
        const char *name = all.names[i];
        if (strlen(name) >= strlen(prefix) + strlen(suffix) &&
            strncmp(name, prefix, strlen(prefix)) == 0 &&
            strcmp(name + strlen(name) - strlen(suffix), suffix) == 0)
            lines_add(out_names, "%s", name);
    }
    skein_names_deinit(&all);
    lines_sort(out_names);
    return rc == 0 || folder_say(folder, "%s: %s", folder->dir, skein_error_text(rc));
}

bool
folder_delete(const struct folder *folder, const char *name)
{
    struct folder_text path = folder_path(folder, name);
    int rc = skein_file_unlink(path.text, 0);
    return rc == 0 || rc == -ENOENT ||
           folder_say(folder, "cannot delete %s: %s", path.text, skein_error_text(rc));
}

bool
folder_set(const struct folder *folder, const char *name, const char *variable, const char *value)
{
    struct lines lines;
    if (!folder_load(folder, name, &lines))
        return false;
    lines_set(&lines, variable, value);
    bool ok = folder_write_lines(folder, name, &lines);
    lines_deinit(&lines);
    return ok;
}

bool
folder_public_key(const struct folder *folder, uint32_t node, const char *name,
                  char out_key[SKEIN_PUBLIC_KEY_TEXT_BYTES])
{
    struct folder_text file = folder_secret(folder, node, name);
    struct skein_key key;
    char why[SKEIN_WHY_BYTES_MAX];
    if (skein_key_load_why(&key, folder_path(folder, file.text).text, why) < 0)
        return folder_say(folder, "%s", why);
    skein_public_key_format(&key.public_key, out_key);
    skein_key_wipe(&key);
    return true;
}

/* ---- asking ---- */

struct question {
    const struct folder *folder;
    struct nodes nodes;
    bool tries_new_password;
    uint64_t timeout_ns;
    struct folder_machines *members;
    json_t **view; /* NULL if it is not wanted */
};

static bool
take_members(struct question *question, const json_t *view)
{
    const json_t *list = json_object_get(view, "members");
    for (size_t i = 0; i < json_array_size(list); i++) {
        const json_t *member = json_array_get(list, i);
        const char *key = admin_text(member, "key");
        struct folder_text entry =
            folder_format("%d=%s%s%s", (int)admin_integer(member, "node"), key, key[0] ? "@" : "",
                          admin_text(member, "address"));
        struct folder_machine machine;
        if (!folder_parse_entry(entry.text, &machine))
            return folder_say(question->folder,
                              "node %d has no usable address; see: skein cluster "
                              "members",
                              (int)admin_integer(member, "node"));
        /* While a node's disk is being replaced, the list has the node twice. */
        (void)folder_insert(question->members, &machine);
    }
    return question->members->count > 0 || folder_say(question->folder, "there are no members");
}

static bool
all_members_accept(struct question *question)
{
    struct folder_machines accepting = {.count = 0};
    for (uint32_t i = 0; i < question->nodes.count; i++) {
        const struct folder_machine *member =
            folder_find_host(question->members, question->nodes.hosts[i]);
        struct manage_result result;
        json_t *answer = member ? manage_ask(i, "list-members", NULL, &result,
                                             skein_deadline_in(question->timeout_ns))
                                : NULL;
        if (answer)
            (void)folder_insert(&accepting, member);
        json_decref(answer);
    }
    folder_for_each (member, *question->members)
        if (!folder_find_node(&accepting, member->node))
            return folder_say(question->folder, "%s is down, or does not have the new password yet",
                              member->host);
    return true;
}

static void
ask_for_view(struct question *question)
{
    struct manage_result result;
    *question->view =
        manage_get("get-cluster", NULL, &result, skein_deadline_in(question->timeout_ns));
    served_add_options(&question->nodes, *question->view);
}

static int
ask_main(void *arg)
{
    struct question *question = arg;
    /* This form of the request is passed on to the leader. */
    const struct admin_request request = {admin_operation_find("list-members")};
    struct tour tour = tour_begin(&question->nodes, 0, skein_deadline_in(question->timeout_ns));
    struct manage_result result;
    bool is_reached = false;
    do {
        uint64_t limit_ns = skein_deadline_in(question->timeout_ns / 2);
        manage_send_to(tour.at, &request, &result, limit_ns);
        json_t *view = manage_take_json(&result, limit_ns);
        bool leads = view && admin_integer(view, "node") == admin_integer(view, "leader");
        bool ok = leads && take_members(question, view);
        is_reached |= view != NULL;
        json_decref(view);
        if (ok && question->view) {
            manage_prefer(tour.at); /* an earlier node of the list may be cut off */
            ask_for_view(question);
        }
        if (leads)
            return !(ok && (!question->tries_new_password || all_members_accept(question)));
        if (tour.round_count == 0) /* machines that are gone must not use up the time of the rest */
            tour.deadline_ns = skein_deadline_in(question->timeout_ns);
    } while ((is_reached || !tour_ends_round(&tour)) && tour_next(&tour));
    folder_say(question->folder, "cannot ask the cluster for its members: %s",
               is_reached ? "the cluster has no leader" : result.why);
    return 1;
}

/* No flag or variable chooses the nodes, so the answer is never that of another cluster. But they
 * may trust another authority than the folder's for their clients. */
static bool
reach_own_cluster(const struct folder *folder, struct nodes *out_nodes)
{
    const char *certificate = getenv("SKEIN_CLIENT_TLS_CERT"),
               *key = getenv("SKEIN_CLIENT_TLS_KEY");
    *out_nodes = (struct nodes){.is_default = true, .access.context = folder->dir};
    if (nodes_use_context(folder->command, out_nodes) != 0)
        return false;
    if (certificate && certificate[0] && key && key[0]) {
        out_nodes->access.tls_certificate_file = certificate;
        out_nodes->access.tls_key_file = key;
    }
    return true;
}

bool
folder_ask(const struct folder *folder, bool tries_new_password, uint64_t timeout_ns,
           struct folder_machines *out_members, json_t **out_view)
{
    struct question question = {folder, .tries_new_password = tries_new_password, timeout_ns,
                                out_members, out_view};
    struct folder_text password = folder_path(folder, FOLDER_PASSWORD);
    out_members->count = 0;
    if (!reach_own_cluster(folder, &question.nodes))
        return false;
    if (tries_new_password)
        question.nodes.access.password_file = password.text;
    return nodes_run(folder->command, &question.nodes, ask_main, &question) == 0;
}

int
folder_run(const struct folder *folder, int (*main_fn)(void *arg), void *arg)
{
    struct nodes nodes;
    return reach_own_cluster(folder, &nodes) ? nodes_run(folder->command, &nodes, main_fn, arg) : 1;
}

/* ---- following ---- */

/* The old key goes once the cluster lists the new one. */
static bool
follow_key(const struct folder *folder, const struct folder_machine *member)
{
    struct folder_text previous_file = folder_secret(folder, member->node, "previous.key");
    char key[SKEIN_PUBLIC_KEY_TEXT_BYTES], previous[SKEIN_PUBLIC_KEY_TEXT_BYTES] = "";
    if (!folder_has(folder, folder_secret(folder, member->node, "node.key").text)) {
        folder_say(folder, "node %u on %s is a member, but its files are not in this folder",
                   member->node, member->host);
        return true;
    }
    if (!folder_public_key(folder, member->node, "node.key", key) ||
        (folder_has(folder, previous_file.text) &&
         !folder_public_key(folder, member->node, "previous.key", previous)))
        return false;
    if (strcmp(member->key, previous) == 0)
        return true;
    if (strcmp(member->key, key) != 0) {
        folder_say(folder,
                   "node %u on %s has a different key from the one in this folder; do not copy its "
                   "files from here, but find the newer folder",
                   member->node, member->host);
        return true;
    }
    return !previous[0] || (folder_set(folder, folder_file(folder, member->node, "env").text,
                                       folder_variable(folder, "previous-key").text, NULL) &&
                            folder_delete(folder, previous_file.text));
}

bool
folder_adopt(struct folder *folder, const struct folder_machines *members)
{
    struct folder_machines machines = *members;
    folder_for_each (machine, folder->machines) {
        if (folder_find_node(members, machine->node))
            continue;
        if (machine->is_awaited && folder_insert(&machines, machine))
            continue;
        folder_say(folder, "node %u on %s is not a member, and was removed from the folder's list",
                   machine->node, machine->host);
        if (!folder_delete(folder, FOLDER_UNFINISHED)) /* see app/setup/plan.c */
            return false;
    }
    folder->machines = machines;
    folder_for_each (member, *members)
        if (!follow_key(folder, member))
            return false;
    return true;
}

static bool
save_settings(const struct folder *folder)
{
    struct lines lines = {0};
    struct folder_list awaited = {""};
    if (!folder_has(folder, FOLDER_SETTINGS))
        lines_add(&lines, "# What skein setup remembers of this cluster; see: man skein-setup");
    else if (!folder_load(folder, FOLDER_SETTINGS, &lines))
        return false;
    folder_for_each (machine, folder->machines)
        if (machine->is_awaited)
            folder_append(&awaited, ",", folder_format("%u", machine->node).text);
    lines_set(&lines, "PROGRAM", folder->program);
    lines_set(&lines, "ENV_PREFIX", folder->env_prefix);
    lines_set(&lines, "CLIENT_PORT", folder_format("%u", folder->client_port).text);
    lines_set(&lines, "PEER_PORT", folder_format("%u", folder->peer_port).text);
    lines_set(&lines, "HTTP_PORT", folder_format("%u", folder->http_port).text);
    lines_set(&lines, "CA_KEY", folder->ca_key);
    lines_set(&lines, "NAMES", folder->names);
    lines_set(&lines, "BACKUP_HOST", folder->backup_host);
    lines_set(&lines, "AWAITED", awaited.text);
    bool ok = folder_write_lines(folder, FOLDER_SETTINGS, &lines);
    lines_deinit(&lines);
    return ok;
}

/* A cluster whose members have never changed admits whoever stands in its leader's --peers. So an
 * awaited machine stands only in its own, and the operator decides when and as what it joins. */
static struct folder_list
peers_of(const struct folder *folder, uint32_t node)
{
    struct folder_list list = {""};
    folder_for_each (machine, folder->machines)
        if (!machine->is_awaited || machine->node == node)
            folder_append(&list, ",", folder_entry(machine).text);
    return list;
}

bool
folder_save(const struct folder *folder)
{
    struct lines peers = {0};
    bool ok = save_settings(folder);
    folder_for_each (machine, folder->machines) {
        struct folder_text env = folder_file(folder, machine->node, "env");
        lines_add(&peers, "%s", folder_entry(machine).text);
        if (ok && folder_has(folder, env.text))
            ok = folder_set(folder, env.text, folder_variable(folder, "peers").text,
                            peers_of(folder, machine->node).text);
    }
    if (ok && folder_has(folder, FOLDER_BACKUP_ENV))
        ok = folder_set(folder, FOLDER_BACKUP_ENV, "SKEIN_CONNECT",
                        folder_connect(folder, false).text);
    /* This file makes the directory a context, so it comes last. */
    ok = ok && revision_stamp(folder) && folder_write_lines(folder, FOLDER_PEERS, &peers);
    lines_deinit(&peers);
    return ok;
}

struct sync {
    struct folder folder;
    struct folder_machines members;
};

static int
sync_main(void *arg)
{
    struct sync *sync = arg;
    return !(folder_adopt(&sync->folder, &sync->members) && folder_save(&sync->folder));
}

bool
folder_sync(const char *command, const char *dir)
{
    struct sync sync;
    int lock = folder_init(&sync.folder, command, dir, "skein") ? folder_lock(&sync.folder) : -1;
    if (lock < 0)
        return false;
    bool ok = folder_open(&sync.folder, command, dir) &&
              folder_ask(&sync.folder, false, SYNC_NS, &sync.members, NULL) &&
              world_run(command, sync_main, &sync) == 0;
    close(lock);
    return ok;
}
