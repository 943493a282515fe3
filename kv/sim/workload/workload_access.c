/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Rights that are taken away. An admin keeps granting the right to read one key and removing it
 * again, and keeps writing the time to that key. A client of each node goes on using the removed
 * rights, on old connections and on new ones, and another does so with stale reads. They must never
 * read a time that is well after the removal, whatever has happened to their node.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "kv/node.h"
#include "kv/sim/transactions/transactions.h"
#include "node/replicas.h"

#define KEY "access:time"
#define RIGHT_COUNT_MAX 8u
#define LOOK_NS (400 * MS_NS)
#define GRANT_EVERY 4u /* looks */
/* A node trusts its rules for five units of its timeouts, and its clock may be slow. */
#define GRACE_NS (7 * SECOND_NS)

enum kind {
    DELETED_USER,
    CHANGED_RULES,
    REVOKED_TOKEN,
    /* The user "default" loses SUBSTR, which no other workload sends. A node that has lost its
     * rules gives that right back to everybody. */
    LIMITED_DEFAULT
};

struct right {
    enum kind kind;
    char name[24], secret[200]; /* a token's name is its id */
    uint64_t removed_ns;        /* when its removal was acknowledged; 0 before that */
};

struct access {
    struct sim_cluster *cluster;
    struct right rights[RIGHT_COUNT_MAX];
    uint32_t right_count, name_count;
    struct kv_client *admin;
    struct kv_reply reply;
};

struct user {
    struct access *access;
    uint32_t node;
    bool reads_stale;
    struct kv_client *connections[RIGHT_COUNT_MAX];
    struct kv_reply reply;
};

/* ---- the admin ---- */

static bool
manage(struct access *self, const char *const *words)
{
    if (!self->admin)
        self->admin = transactions_connect(self->cluster, 0);
    if (workload_ask(&self->admin, &self->reply, sim_stretch_ns(&self->cluster->plan, SECOND_NS),
                     words) &&
        self->reply.type != KV_REPLY_ERROR)
        return true;
    workload_close(&self->admin);
    return false;
}

/* Copies the text of a member of the JSON object in the admin's reply. */
static bool
take_text(const struct access *self, const char *start, char *out, size_t capacity)
{
    struct bytes json = self->reply.text;
    const uint8_t *at = json.count ? memmem(json.data, json.count, start, strlen(start)) : NULL;
    if (!at)
        return false;
    at += strlen(start);
    const uint8_t *end = memchr(at, '"', (size_t)(json.data + json.count - at));
    snprintf(out, capacity, "%.*s", end ? (int)(end - at) : 0, (const char *)at);
    return out[0];
}

/* Each attempt has a new name, so that one whose outcome is unknown cannot undo a removal. */
static bool
grant(struct access *self, struct right *right)
{
    /* The generated commands are compared with a model that knows no limits of "default". */
    bool may_limit = self->right_count == 0 && !self->cluster->plan.commands;
    *right = (struct right){may_limit ? LIMITED_DEFAULT : transactions_below(LIMITED_DEFAULT),
                            .secret = "password"};
    snprintf(right->name, sizeof right->name, "reader%u", ++self->name_count);
    if (right->kind == LIMITED_DEFAULT)
        return true;
    if (right->kind != REVOKED_TOKEN)
        return manage(self, WORKLOAD_WORDS("ACL", "SETUSER", right->name, "on", ">password",
                                           "+substr", "~access:*"));
    return manage(self,
                  WORKLOAD_WORDS("SKEIN", "API", "create-token", "name=reader", "role=admin")) &&
           take_text(self, "\"id\":\"", right->name, sizeof right->name) &&
           take_text(self, "\"token\":\"", right->secret, sizeof right->secret);
}

static bool
take_away(struct access *self, const struct right *right)
{
    char id[32];
    snprintf(id, sizeof id, "id=%s", right->name);
    switch (right->kind) {
    case DELETED_USER:
        return manage(self, WORKLOAD_WORDS("ACL", "DELUSER", right->name));
    case CHANGED_RULES:
        return manage(self, WORKLOAD_WORDS("ACL", "SETUSER", right->name, "resetkeys"));
    case REVOKED_TOKEN:
        return manage(self, WORKLOAD_WORDS("SKEIN", "API", "revoke-token", id));
    case LIMITED_DEFAULT:
        break;
    }
    return manage(self, WORKLOAD_WORDS("ACL", "SETUSER", "default", "-substr"));
}

static void
change_rights(struct access *self)
{
    for (uint32_t i = 0; i < self->right_count; i++)
        if (!self->rights[i].removed_ns && take_away(self, &self->rights[i]))
            self->rights[i].removed_ns = self->cluster->world.now_ns;
    if (self->right_count < RIGHT_COUNT_MAX && transactions_below(2) &&
        grant(self, &self->rights[self->right_count]))
        self->right_count++;
}

/* ---- the users ---- */

/* A node that lets anybody do everything serves its partitions while the root is out of reach. It
 * cannot learn that the root has set the first limit meanwhile. */
static bool
serves_without_root(const struct sim_cluster *cluster, uint32_t number)
{
    const struct sim_node *node = &cluster->nodes[number - 1];
    if (!cluster->plan.partitions)
        return false;
    if (!sim_node_up(node) || !node->kv)
        return true;
    const struct root_access *root = &kv_node_replicas(node->kv)->access;
    return root->serves_anybody &&
           root->fresh_until_ns > root->confirmed_ns + sim_stretch_ns(&cluster->plan, GRACE_NS);
}

static bool
ask(struct user *user, struct kv_client **connection, const char *const *words)
{
    const struct sim_plan *plan = &user->access->cluster->plan;
    return workload_ask(connection, &user->reply, plan->client_timeout_ns, words) &&
           user->reply.type != KV_REPLY_ERROR;
}

static bool
log_in(struct user *user, const struct right *right, struct kv_client **connection)
{
    /* An outage outlasts the first bound, and may or may not outlast the second. */
    static const char *const bounds_ms[] = {"1000", "12000", "3600000"};
    const char *name = right->kind == REVOKED_TOKEN ? "default" : right->name;
    *connection = transactions_connect(user->access->cluster, user->node);
    if (right->kind != LIMITED_DEFAULT &&
        !ask(user, connection, WORKLOAD_WORDS("AUTH", name, right->secret)))
        return false;
    if (!user->reads_stale)
        return true;
    const char *bound_ms = bounds_ms[transactions_below(BASE_COUNT_OF(bounds_ms))];
    return ask(user, connection, WORKLOAD_WORDS("SKEIN", "READ", "STALE", bound_ms));
}

static void
use_right(struct user *user, const struct right *right, struct kv_client **connection)
{
    static const char *const names[] = {"a deleted user", "a user whose rules were changed",
                                        "a revoked token", "a client without credentials"};
    struct sim_cluster *cluster = user->access->cluster;
    char text[24];
    if (!*connection || transactions_below(4) == 0) {
        workload_close(connection);
        if (!log_in(user, right, connection)) {
            workload_close(connection);
            return;
        }
    }
    /* A command is judged when it arrives, and may then wait. */
    uint64_t sent_ns = cluster->world.now_ns;
    bool is_excused = serves_without_root(cluster, user->node);
    if (!ask(user, connection, WORKLOAD_WORDS("SUBSTR", KEY, "0", "-1")) || !right->removed_ns ||
        user->reply.text.count == 0 || is_excused || serves_without_root(cluster, user->node))
        return;
    snprintf(text, sizeof text, "%.*s", (int)user->reply.text.count, user->reply.text.data);
    uint64_t written_ns = strtoull(text, NULL, 10);
    uint64_t limit_ns = right->removed_ns + sim_stretch_ns(&cluster->plan, GRACE_NS);
    if (written_ns > limit_ns && sent_ns > limit_ns)
        sim_violation(cluster, SIM_SAFETY,
                      "node %u let %s read what was written %" PRIu64
                      " ms after it lost that right%s",
                      user->node, names[right->kind], (written_ns - right->removed_ns) / MS_NS,
                      user->reads_stale ? ", in a stale read" : "");
}

static bool
was_denied(const struct user *user)
{
    struct bytes text = user->reply.text;
    return user->reply.type == KV_REPLY_ERROR && text.count > 0 &&
           (memmem(text.data, text.count, "NOPERM", 6) ||
            memmem(text.data, text.count, "WRONGPASS", 9));
}

/* It keeps to each right until its node denies it, so that a read is waiting when an outage ends.
 */
static void
read_stale(struct user *user)
{
    const struct access *access = user->access;
    uint32_t at = 0;
    while (skein_sleep(skein_deadline_in(LOOK_NS / 4)) == 0 && access->cluster->faults_on) {
        if (at == access->right_count)
            continue;
        use_right(user, &access->rights[at], &user->connections[at]);
        if (was_denied(user) && access->rights[at].removed_ns)
            workload_close(&user->connections[at++]);
    }
}

static void
read_current(struct user *user)
{
    const struct access *access = user->access;
    while (skein_sleep(skein_deadline_in(LOOK_NS)) == 0 && access->cluster->faults_on) {
        if (access->right_count == 0)
            continue;
        /* Prefer the newest right, so that there are connections from before its removal. */
        uint32_t at = access->right_count - 1;
        if (access->rights[at].removed_ns || transactions_below(2))
            at = transactions_below(access->right_count);
        use_right(user, &access->rights[at], &user->connections[at]);
    }
}

static void
user_main(void *arg)
{
    struct user *user = arg;
    if (user->reads_stale)
        read_stale(user);
    else
        read_current(user);
    for (uint32_t i = 0; i < RIGHT_COUNT_MAX; i++)
        workload_close(&user->connections[i]);
    kv_reply_deinit(&user->reply);
}

void
workload_access_main(void *arg)
{
    struct sim_cluster *cluster = arg;
    const struct sim_plan *plan = &cluster->plan;
    /* An operator's recovery or restore brings earlier rights back on purpose. */
    if (plan->upkeep || plan->careless || plan->history || plan->large || plan->dense ||
        plan->seed % 3 != 1)
        return;
    struct access *self = mem_zalloc(sizeof *self);
    struct user *users = mem_zalloc(2 * plan->node_count * sizeof *users);
    struct skein_scope scope;
    self->cluster = cluster;
    skein_scope_init(&scope);
    for (uint32_t i = 0; i < 2 * plan->node_count; i++) {
        users[i] = (struct user){self, i / 2 + 1, .reads_stale = i % 2};
        int rc = skein_spawn(&scope, "reader", user_main, &users[i], SKEIN_STACK_SMALL);
        skein_assert(rc == 0);
    }
    for (uint32_t look = 1; skein_sleep(skein_deadline_in(LOOK_NS)) == 0 && cluster->faults_on;
         look++) {
        char now[24];
        snprintf(now, sizeof now, "%" PRIu64, cluster->world.now_ns);
        if (manage(self, WORKLOAD_WORDS("SET", KEY, now)) && look % GRANT_EVERY == 0)
            change_rights(self);
    }
    skein_scope_join(&scope);
    workload_close(&self->admin);
    kv_reply_deinit(&self->reply);
    mem_free(users);
    mem_free(self);
}
