/* SPDX-License-Identifier: Apache-2.0 */
/* The steps that every management call goes through, whichever transport it arrived on. */
#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/amount.h"
#include "cluster/admin/internal.h"
#include "cluster/partition/node.h"
#include "cluster/partition/timeouts.h"
#include "replica/membership/member_change.h"
#include "replica/replica.h"
#include "skein/file.h"
#include "replica/snapshot/backup.h"

#define PIECE_BYTES ((size_t)256 << 10)
/* No log takes a larger command. */
#define ENTRIES_BYTES_MAX ((uint64_t)64 << 20)

struct admin_subject
admin_subject_of(const struct skein_admin *admin)
{
    return (struct admin_subject){admin->replica, admin->partitions, admin->node,
                                  admin->group_count, admin->options.loopback_peers_only};
}

/* If the subject has a single Raft group, return its replica directly. That replica need not be the
 * node's group 0, because a port may serve just one of the node's Raft groups. */
struct replica *
admin_subject_group(const struct admin_subject *subject, uint32_t group)
{
    return subject->group_count > 1 ? replica_group(subject->replica, group) : subject->replica;
}

void
admin_nodes(const struct skein_admin *admin, struct node_list *out_nodes)
{
    out_nodes->count = 0;
    node_list_add_cluster(out_nodes, admin->replica, partition_shard_map(admin->partitions),
                          PARTITION_NODE_ROOT);
}

struct timeouts
admin_timeouts(const struct skein_admin *admin)
{
    return node_timeouts(admin->replica, admin->partitions);
}

uint64_t
admin_deadline(const struct skein_admin *admin, enum timeout kind)
{
    return timeouts_deadline(admin_timeouts(admin), kind);
}

bool
admin_is_witness(const struct skein_admin *admin)
{
    return admin->replica && control_is_witness(admin->replica);
}

void
admin_call_init(struct admin_call *call, struct skein_admin *admin)
{
    *call = (struct admin_call){.admin = admin,
                                .subject = admin_subject_of(admin),
                                .args = json_object(),
                                .deadline_ns = skein_deadline_in(admin->options.timeout_ns),
                                .file = -1};
}

void
admin_call_deinit(struct admin_call *call)
{
    json_decref(call->args);
    json_decref(call->json);
    wire_writer_deinit(&call->bytes);
    if (call->file >= 0)
        skein_close(call->file);
}

uint64_t
admin_value_bytes_max(const struct admin_call *call)
{
    return call->operation->run == admin_load_entries ? ENTRIES_BYTES_MAX
                                                      : call->admin->options.value_bytes_max;
}

void
admin_reply(struct admin_call *call, json_t *value)
{
    json_decref(call->json);
    call->json = value;
    call->status = call->operation->status;
}

void
admin_fail(struct admin_call *call, int status, const char *code, const char *format, ...)
{
    char text[768];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    json_decref(call->json);
    call->json = json_pack("{s:s,s:o}", "error", code, "message", admin_json_format("%s", text));
    call->status = status;
}

void
admin_fail_with(struct admin_call *call, int rc, const char *why)
{
    static const struct {
        int rc, status;
        const char *code, *text;
    } failures[] = {
        {-SKEIN_ENOTFOUND, 404, "not_found", "the requested item does not exist"},
        {-SKEIN_EINVALID, 409, "refused", "the request cannot be executed"},
        {-SKEIN_EREFUSED, 409, "refused", "the request was refused"},
        {-EOPNOTSUPP, 409, "unsupported", "this build lacks a feature that the request needs"},
        {-SKEIN_ETOOBIG, 413, "too_large", "the request exceeds a limit of the cluster"},
        {-SKEIN_ENOTLEADER, 503, "not_leader", "leadership is changing; try again"},
        {-SKEIN_ENOLEADER, 503, "no_leader",
         "this node reaches no leader, and nothing was changed; check that a majority is up"},
        {-SKEIN_EBUSY, 503, "busy", "too many requests are waiting; try again"},
        {-SKEIN_ECLOSED, 503, "stopping", "this node is stopping; ask another node"},
        {-SKEIN_ELATCHED, 503, "failed", "this node's disk has failed; ask another node"},
        {-SKEIN_EFORMAT, 503, "not_yet",
         "the first use of this feature needs every member up and on a version that supports it"},
        {-SKEIN_EUNKNOWN, 504, "outcome_unknown", "the change may or may not have been made"},
        {-SKEIN_ECANCELED, 504, "outcome_unknown", "the change may or may not have been made"},
        {-SKEIN_ETIMEDOUT, 504, "outcome_unknown", "the work did not finish in time"},
    };
    call->error = rc;
    for (size_t i = 0; i < BASE_COUNT_OF(failures); i++) {
        if (failures[i].rc == rc) {
            admin_fail(call, failures[i].status, failures[i].code, "%s",
                       why[0] ? why : failures[i].text);
            return;
        }
    }
    admin_fail(call, 503, "failed", "%s", why[0] ? why : skein_error_text(rc));
}

bool
admin_failed_as(const struct admin_call *call, const char *code)
{
    return call->status >= 400 && strcmp(admin_text(call->json, "error"), code) == 0;
}

/* ---- roles ---- */

/* A node without a registry takes the role from the leader's report. Without such a report, it uses
 * the last role that it knew. */
enum skein_role
admin_anonymous_role(struct skein_admin *admin)
{
    const struct skein_admin_options *options = &admin->options;
    if (access_anonymous_role(root_access_view(admin->root), &admin->anonymous_role)) {
        if (admin->anonymous_role > SKEIN_ROLE_MONITOR && options->requires_login &&
            options->requires_login(options->arg))
            admin->anonymous_role = SKEIN_ROLE_MONITOR;
        return admin->anonymous_role;
    }
    if (!admin->replica)
        return SKEIN_ROLE_NONE;
    const struct node_report *report =
        admin_report_of(admin, control_figures(admin->replica).leader, false);
    int role = access_role_find(report_text(report, FIGURE_ANONYMOUS));
    if (report_has(report, FIGURE_LOGINS_REQUIRED) && admin->root->guard == ROOT_UNGUARDED)
        role = SKEIN_ROLE_NONE;
    if (role >= 0)
        admin->anonymous_role = (enum skein_role)role;
    return admin->anonymous_role;
}

bool
admin_is_reported_closed(const struct skein_admin *admin)
{
    uint32_t node = 0;
    while (!admin->root->is_known && (node = reports_next_node(admin->reports, node)))
        if (report_has(admin_report_of(admin, node, false), FIGURE_CLOSED))
            return true;
    return false;
}

static int
identify_token(const struct root_access *root, struct admin_caller *caller)
{
    struct access_view view = root_access_view(root);
    struct access_record record;
    if (caller->token_id) { /* the signature was verified before */
        caller->role = access_token_role(view, caller->token_id);
        return caller->role ? 0 : view.registry ? -SKEIN_ENOTFOUND : -SKEIN_EAGAIN;
    }
    snprintf(caller->name, sizeof(caller->name), "token:?");
    int rc = access_token_check(view, caller->secret, strlen(caller->secret), &record);
    if (rc < 0)
        return rc;
    caller->token_id = record.id;
    caller->role = record.role;
    snprintf(caller->name, sizeof(caller->name), "token:%s:%016" PRIx64, record.name, record.id);
    return 0;
}

static bool
has_service_password(const struct skein_admin *admin, const struct admin_caller *caller)
{
    const struct admin_service *service = &admin->insight.service;
    return service->is_password &&
           (!caller->user[0] || strcmp(caller->user, ACCESS_DEFAULT_USER) == 0) &&
           service->is_password(service->arg, caller->secret);
}

/* Sets the caller's name and role. Returns as access_token_check. */
static int
identify(struct skein_admin *admin, struct admin_caller *caller)
{
    const struct skein_admin_options *options = &admin->options;
    char key[SKEIN_PUBLIC_KEY_TEXT_BYTES];
    caller->role = SKEIN_ROLE_NONE;
    switch (caller->kind) {
    case ADMIN_BY_TOKEN:
        return identify_token(admin->root, caller);
    case ADMIN_BY_KEY:
        snprintf(caller->name, sizeof(caller->name), "key:%s",
                 skein_public_key_format(&caller->key, key));
        caller->role = root_access_key_role(admin->root, &caller->key);
        return caller->role || root_access_view(admin->root).registry ? 0 : -SKEIN_EAGAIN;
    case ADMIN_BY_PASSWORD:
        if (has_service_password(admin, caller))
            caller->role = SKEIN_ROLE_ADMIN;
        else if (options->check_password)
            caller->role = options->check_password(options->arg, caller->user, caller->secret);
        /*
         * The name of a refused user is not recorded, because people sometimes type a password as
         * the name.
         */
        snprintf(caller->name, sizeof(caller->name), "user:%s", caller->role ? caller->user : "?");
        return caller->role ? 0 : -SKEIN_EINVALID;
    case ADMIN_BY_LOGIN:
        snprintf(caller->name, sizeof(caller->name), "user:%s", caller->user);
        caller->role = caller->ceiling;
        return 0;
    case ADMIN_ANYBODY:
        break;
    }
    snprintf(caller->name, sizeof(caller->name), "anonymous");
    caller->role = admin_anonymous_role(admin);
    if (caller->role > caller->ceiling)
        caller->role = caller->ceiling;
    /* A data node does not know the anonymous role until it has heard from the root. */
    bool is_known = admin->replica || root_access_view(admin->root).registry;
    return is_known ? 0 : -SKEIN_EAGAIN;
}

static void
count_refusal(struct admin_call *call, bool is_bad_login)
{
    call->admin->audit.denied_count++;
    if (is_bad_login || strcmp(call->operation->method, "GET") != 0 ||
        call->operation->flags & ADMIN_AUDITED_READ)
        admin_audit_log(call);
}

static const char *
explain_bad_login(const struct admin_caller *caller, int rc)
{
    struct access_claim claim;
    if (caller->kind == ADMIN_BY_PASSWORD)
        return "the user or the password is wrong";
    if (caller->secret && access_token_parse(caller->secret, strlen(caller->secret), &claim) &&
        claim.is_app)
        return "this is an application's token, which has no role; use an operator's token";
    if (rc == -SKEIN_EINVALID)
        return "the token is malformed or was altered";
    return rc == -SKEIN_ETIMEDOUT ? "the token has expired"
                                  : "the token is unknown, expired or revoked";
}

static void
refuse(struct admin_call *call, int rc)
{
    const struct admin_caller *caller = &call->caller;
    const char *needed = skein_role_name(call->operation->role);
    /* A witness stores no users, so a password that it rejects may be valid on other nodes. The
     * client is then sent to another node, but the attempt still counts as a failed login. */
    bool may_be_right = rc == -SKEIN_EINVALID && caller->kind == ADMIN_BY_PASSWORD &&
                        (call->admin->options.anonymous_role != SKEIN_ROLE_NONE ||
                         (caller->user[0] && strcmp(caller->user, ACCESS_DEFAULT_USER) != 0));
    /* A witness also cannot judge an anonymous caller until a leader has reported the anonymous
     * role. It can never judge a token, for which @rc is -SKEIN_EAGAIN. */
    struct skein_admin *admin = call->admin;
    bool is_untold = admin->replica && caller->kind == ADMIN_ANYBODY &&
                     call->operation->role > SKEIN_ROLE_MONITOR &&
                     !admin_report_of(admin, control_figures(admin->replica).leader, false);
    if ((rc == -SKEIN_EAGAIN || may_be_right || is_untold) && admin_is_witness(admin)) {
        admin_fail(call, 503, "witness",
                   "this node is a witness, which has no roles or data; ask another node");
        if (may_be_right)
            admin_count_failed_login(call);
        return;
    }
    if (rc == -SKEIN_EAGAIN) {
        admin_fail(call, 503, "busy", "this node has not loaded its state yet; ask another node");
        return;
    }
    if (rc < 0)
        admin_fail(call, 401, "unauthenticated", "%s", explain_bad_login(caller, rc));
    else if (caller->kind == ADMIN_ANYBODY)
        admin_fail(call, 401, "unauthenticated",
                   "%s needs the role %s; send a token as Authorization: Bearer TOKEN",
                   call->operation->name, needed);
    else
        admin_fail(call, 403, "forbidden", "%s needs the role %s, and %s has the role %s",
                   call->operation->name, needed, caller->name, skein_role_name(caller->role));
    if (rc < 0 || (caller->kind == ADMIN_BY_KEY && caller->role == SKEIN_ROLE_NONE))
        admin_count_failed_login(call);
    count_refusal(call, rc < 0);
}

bool
admin_caller_is_client(const struct admin_call *call)
{
    const struct admin_caller *caller = &call->caller;
    return caller->kind == ADMIN_BY_PASSWORD ||
           (caller->kind == ADMIN_BY_TOKEN && caller->secret &&
            access_token_has_user(root_access_view(call->admin->root), caller->token_id));
}

/* A client of the store needs only the observer role, because the store logs it in with its own
 * credentials and applies its user's rules. */
static enum skein_role
role_needed(const struct admin_call *call)
{
    bool is_client = call->operation->flags & ADMIN_AS_CLIENT && admin_caller_is_client(call);
    return is_client ? SKEIN_ROLE_OBSERVER : call->operation->role;
}

/*
 * Whether the call accepts stale data and no leader is known, in which case the node does not try
 * to catch up. A tool makes one call per megabyte of history, and each call would wait in vain.
 */
static bool
has_nobody_to_ask(const struct admin_call *call)
{
    return call->is_stale && call->admin->replica && !control_figures(call->admin->replica).leader;
}

bool
admin_may_be_stale(const struct admin_call *call)
{
    const struct skein_admin *admin = call->admin;
    /* A node that has just started may have very old roles, so it allows stale calls only after it
     * has caught up or one command timeout has passed. */
    return admin_param_find(call->operation, "stale") &&
           (admin->root->is_current ||
            skein_now_ns() - admin->opened_ns >= admin->options.timeout_ns);
}

static bool
is_clusters_user(const struct admin_call *call)
{
    const struct skein_admin *admin = call->admin;
    return admin->credentials.is_own_user &&
           !admin->credentials.is_own_user(admin->options.arg, call->caller.user);
}

/* Whether the cluster's rules decide about the call. The node's own users and the members' keys do
 * not depend on them. Nor does an anonymous look at the status of a node that has heard of no
 * rule against it, which is how an operator sees why a new cluster does not form. */
static bool
depends_on_rules(const struct admin_call *call)
{
    const struct skein_admin *admin = call->admin;
    const struct admin_caller *caller = &call->caller;
    switch (caller->kind) {
    case ADMIN_ANYBODY:
        if (call->operation->role > SKEIN_ROLE_MONITOR)
            return caller->ceiling > SKEIN_ROLE_MONITOR;
        return call->operation->role != SKEIN_ROLE_NONE && caller->ceiling != SKEIN_ROLE_NONE &&
               admin_is_reported_closed(admin);
    case ADMIN_BY_KEY:
        return !root_access_is_members_key(admin->root, &caller->key);
    case ADMIN_BY_PASSWORD:
    case ADMIN_BY_LOGIN:
        return is_clusters_user(call);
    case ADMIN_BY_TOKEN:
        break;
    }
    return true;
}

static bool
await_rules(struct admin_call *call)
{
    struct skein_admin *admin = call->admin;
    if (admin->root->is_known || !depends_on_rules(call))
        return true;
    uint64_t deadline_ns = admin_deadline(admin, TIMEOUT_COMMIT);
    if (root_access_await(admin->root, ROOT_KNOWN, amount_min(deadline_ns, call->deadline_ns)) == 0)
        return true;
    if (admin->replica && !control_figures(admin->replica).leader)
        admin_fail_with(call, -SKEIN_ENOLEADER, "");
    else
        refuse(call, -SKEIN_EAGAIN);
    return false;
}

bool
admin_authorize(struct admin_call *call)
{
    struct skein_admin *admin = call->admin;
    struct admin_caller *caller = &call->caller;
    if (!await_rules(call))
        return false;
    int rc = identify(admin, caller);
    /* On a service other than the store, first authorize the call as if it had passed "stale",
     * because without a majority there is no other way to reach that service's data. The arguments
     * have not been read yet. If they lack "stale", admin_run authorizes the call again. */
    call->is_stale |= !admin->insight.store && !call->needs_majority && admin_may_be_stale(call);
    call->is_stale &= !(root_access_is_outrun(admin->root) && depends_on_rules(call));
    enum skein_role needed = role_needed(call);
    bool allowed = rc == 0 && caller->role >= needed;
    bool may_be_new = rc == -SKEIN_ENOTFOUND || (!allowed && caller->kind == ADMIN_BY_KEY) ||
                      (rc < 0 && caller->kind == ADMIN_BY_PASSWORD);
    bool privileged = allowed && call->operation->role > SKEIN_ROLE_MONITOR;
    /*
     * A witness redirects the client to another node, whatever role the caller seems to have here.
     */
    if (admin_is_witness(admin) && call->operation->role > SKEIN_ROLE_MONITOR &&
        rc != -SKEIN_EINVALID) {
        rc = -SKEIN_EAGAIN;
    } else if (call->is_stale && admin->replica && !root_access_view(admin->root).registry) {
        /* Refuse the call, because this node cannot check roles without a registry, and the call
         * could still fetch data from other nodes. */
        rc = -SKEIN_EAGAIN;
    } else if ((may_be_new || privileged) && !has_nobody_to_ask(call)) {
        bool must_confirm =
            allowed && !call->is_stale && !(call->operation->flags & ADMIN_WITHOUT_LEADER);
        uint64_t deadline_ns =
            must_confirm ? call->deadline_ns : admin_deadline(call->admin, TIMEOUT_BARRIER);
        int caught_up = root_access_sync(admin->root, deadline_ns);
        if (caught_up == 0) {
            rc = identify(admin, caller);
        } else if (must_confirm) {
            admin_fail_with(call, caught_up == -SKEIN_ECANCELED ? -SKEIN_ECLOSED : caught_up, "");
            return false;
        }
    }
    bool is_open = caller->kind == ADMIN_ANYBODY && needed == SKEIN_ROLE_NONE;
    if (is_open || (rc == 0 && caller->role >= role_needed(call)))
        return true;
    refuse(call, rc);
    return false;
}

bool
admin_still_authorized(struct admin_call *call)
{
    return identify(call->admin, &call->caller) == 0 && call->caller.role >= call->operation->role;
}

/* ---- running ---- */

bool
admin_accept(struct admin_call *call)
{
    char why[512];
    if (admin_arguments_check(call->operation, call->args, why))
        return true;
    admin_fail(call, 400, "invalid", "%s", why);
    return false;
}

void
admin_run(struct admin_call *call)
{
    const struct admin_operation *operation = call->operation;
    if (!admin_accept(call))
        return;
    if (call->is_stale && !admin_is_true(call->args, "stale")) {
        call->is_stale = false;
        call->needs_majority = true;
        if (!admin_authorize(call))
            return;
    }
    /* The state may have advanced while the call waited, up to the entry that turns logins on. */
    if (call->is_stale && call->caller.kind == ADMIN_ANYBODY && !admin_still_authorized(call)) {
        refuse(call, 0);
        return;
    }
    if (!admin_rules_allow(call)) {
        count_refusal(call, false);
        return;
    }
    /* Restart the timeout, so that the time that a large body took to arrive does not count. */
    call->deadline_ns = skein_deadline_in(call->admin->options.timeout_ns);
    call->status = operation->status;
    admin_dispatch(call);
    if (operation->flags & ADMIN_ROUTINE)
        return;
    if (operation->flags & ADMIN_SELF_AUDITED)
        admin_audit_log(call);
    else if (strcmp(operation->method, "GET") != 0 || operation->flags & ADMIN_AUDITED_READ)
        admin_audit_call(call);
}

void
admin_seal_result(struct admin_call *call)
{
    skein_assert(call->status >= 200); /* every path has set a result */
    if (!call->json)
        return;
    call->content_type = "application/json";
    call->bytes.count = 0;
    admin_json_put(&call->bytes, call->json);
}

int
admin_send_result(struct admin_call *call, int (*put)(void *arg, const void *data, size_t count),
                  void *arg)
{
    if (call->produce)
        return call->produce(call, put, arg);
    if (call->file < 0)
        return call->bytes.count ? put(arg, call->bytes.data, call->bytes.count) : 0;
    uint8_t *piece = mem_alloc(PIECE_BYTES);
    int rc = 0;
    for (uint64_t at = 0; at < call->file_bytes && rc == 0;) {
        ssize_t count = skein_file_pread(call->file, piece, PIECE_BYTES, at);
        rc = count > 0 ? 0 : count < 0 ? (int)count : -SKEIN_EEOF;
        if (rc == 0 && call->admin->replica)
            rc = replica_backup_pause(call->admin->replica, (uint64_t)count);
        if (rc == 0)
            rc = put(arg, piece, (size_t)count);
        at += (uint64_t)count;
    }
    mem_free(piece);
    return rc;
}
