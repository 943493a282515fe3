/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/admin/admin.h"

#include <errno.h>
#include <stdio.h>

#include "cluster/admin/admin.h"
#include "kv/backup/export.h"
#include "kv/command/command.h"
#include "kv/compat/features.h"
#include "kv/group/group.h"
#include "cluster/admin/internal.h"
#include "kv/server/conn.h"
#include "kv/server/conn/evict.h"
#include "kv/server/turn/submit.h"
#include "kv/shortage.h"
#include "net/addr.h"
#include "resp/resp_reply.h"
#include "skein/memory.h"

/* ---- the RESP port ---- */

static enum skein_role
reported_role(struct kv_guard *guard)
{
    return admin_anonymous_role(BASE_CONTAINER_OF(guard, struct kv_admin, guard)->admin);
}

static bool
is_reported_closed(struct kv_guard *guard)
{
    return admin_is_reported_closed(BASE_CONTAINER_OF(guard, struct kv_admin, guard)->admin);
}

static void
audit(struct kv_guard *guard, const char *actor, const char *operation, struct bytes arguments,
      bool done)
{
    struct kv_admin *admin = BASE_CONTAINER_OF(guard, struct kv_admin, guard);
    char message[200];
    if (admin->admin) {
        admin_audit_command(admin->admin, actor, "resp", operation, arguments, done);
        return;
    }
    /* A client may be served just before the API opens. */
    snprintf(message, sizeof(message), "%.100s: %.16s", actor, operation);
    access_log_change("resp", done ? "done" : "refused", message);
}

/* ---- the callbacks of skein/admin.h; the server is gone while the node stops ---- */

static enum skein_role
check_password(void *arg, const char *name, const char *password)
{
    const struct kv_server *server = kv_node_server(((struct kv_admin *)arg)->node);
    struct kv_login login;
    name = name[0] ? name : KV_USER_DEFAULT;
    if (!server || !kv_access_check_password(
                       server, (struct kv_arg){(const uint8_t *)name, strlen(name)},
                       (struct kv_arg){(const uint8_t *)password, strlen(password)}, &login))
        return SKEIN_ROLE_NONE;
    /* Any password is right for an open node's "default", which therefore proves nothing. */
    enum skein_role role = login.proof == KV_BY_DEFAULT ? SKEIN_ROLE_NONE : kv_login_role(&login);
    bytes_unref(&login.rules);
    return role;
}

static bool
is_own_user(void *arg, const char *name)
{
    const struct kv_server *server = kv_node_server(((struct kv_admin *)arg)->node);
    return server &&
           kv_users_named(&server->access.users, kv_arg_of(name[0] ? name : KV_USER_DEFAULT));
}

static bool
rules_allow(void *arg, const struct admin_question *question)
{
    const struct kv_server *server = kv_node_server(((struct kv_admin *)arg)->node);
    struct kv_arg argv[BASE_COUNT_OF(question->words)];
    struct kv_account account;
    struct kv_request request;
    if (!server) /* a node that stops still shows its status to whoever has the role */
        return question->is_allowed_unless_denied;
    if (!kv_access_find(server, kv_arg_of(question->user), &account))
        return !question->needs_user;
    for (uint32_t i = 0; i < question->word_count; i++)
        argv[i] = kv_arg_of(question->words[i]);
    const struct kv_command *command = kv_command_find(kv_arg_of(question->words[0]));
    struct kv_verdict verdict =
        kv_access_judge(account.rules, command, argv, question->word_count, &request);
    bool is_allowed = verdict.refusal == KV_ALLOWED || (question->is_allowed_unless_denied &&
                                                        !kv_rules_deny(account.rules, &request));
    bytes_unref(&account.record);
    return is_allowed;
}

/* One counter covers all ports, so that one alert does. */
static void
count_failure(void *arg, enum admin_failure failure)
{
    struct kv_server *server = kv_node_server(((struct kv_admin *)arg)->node);
    if (server && failure == ADMIN_LOGIN_FAILED)
        server->access.auth_failure_count++;
    else if (server)
        server->access.reload_failure_count++;
}

static void
report_usage(void *arg, struct skein_admin_usage *usage)
{
    struct kv_admin *admin = arg;
    struct kv_server *server = kv_node_server(admin->node);
    struct kv_machine_stats stats;
    if (!server)
        return;
    server->clients.api_call_count++;
    kv_server_collect_stats_cheaply(server);
    server->clients.api_call_count--;
    skein_wake_all(&server->clients.empty_q);
    if (!kv_node_server(admin->node) || server->stopping)
        return;
    kv_group_stats(server->options.replica, server->group_count, &stats);
    kv_stats_add(&stats, &server->collected.part_replicas);
    usage->request_count =
        server->stats.commands + server->collected.workers.stats.commands + admin->key_call_count;
    bool has_state = !server->options.replica || control_registry(server->options.replica);
    usage->key_count = has_state ? (int64_t)stats.key_count : -1;
    usage->latencies[0] = server->collected.workers.latency ? server->collected.workers.latency
                                                            : server->metrics.read_latency;
    usage->latencies[1] = server->collected.workers.latency ? NULL : server->metrics.write_latency;
    admin->warning[0] = '\0';
    if (server->options.shortage)
        kv_shortage_describe(server->options.shortage, admin->warning, sizeof(admin->warning));
    kv_access_describe_troubles(&server->access, admin->warning, sizeof(admin->warning));
    usage->warning = admin->warning[0] ? admin->warning : NULL;
}

/* As on the RESP port, a write that finds no room never enters the log. */
static bool
has_room(struct kv_server *server, struct skein_admin_key_call *call)
{
    struct kv_shortage *shortage = server->options.shortage;
    uint64_t bytes = strlen(call->key) + call->value_bytes + 128;
    if (!shortage || call->action != SKEIN_ADMIN_PUT)
        return true;
    const struct kv_arg argv[] = {{(const uint8_t *)"set", 3},
                                  {(const uint8_t *)call->key, strlen(call->key)}};
    const struct kv_write_target target = {kv_command_find(argv[0]), argv, BASE_COUNT_OF(argv)};
    if (bytes <= shortage->allowance_bytes && !kv_target_shortage(server, &target).reasons) {
        shortage->allowance_bytes -= bytes;
        return true;
    }
    server->clients.api_call_count++;
    enum admission admission = kv_server_admit(server, &target);
    server->clients.api_call_count--;
    skein_wake_all(&server->clients.empty_q);
    if (admission == ADMISSION_ADMIT)
        return true;
    shortage->refused_total++;
    snprintf(call->why, sizeof(call->why), "a node is short of %s; delete keys or add capacity",
             kv_target_lack(server, &target) == KV_LACKS_DISK ? "disk space" : "memory");
    return false;
}

static int
take_reply(struct skein_admin_key_call *call, struct bytes bytes)
{
    struct kv_reply reply = {.type = KV_REPLY_NULL};
    int rc = kv_reply_build(bytes.data, bytes.count, &reply);
    if (rc == 0 && reply.type == KV_REPLY_ERROR) {
        snprintf(call->why, sizeof(call->why), "%.*s", (int)reply.text.count, reply.text.data);
        rc = -SKEIN_EREFUSED;
    } else if (rc == 0 && reply.type == KV_REPLY_BULK && reply.text.count > 0) {
        call->found = skein_alloc(reply.text.count);
        call->found_bytes = reply.text.count;
        if (call->found)
            memcpy(call->found, reply.text.data, reply.text.count);
        rc = call->found ? 0 : -SKEIN_ENOMEM;
    } else if (rc == 0 && (reply.type == KV_REPLY_NULL ||
                           (reply.type == KV_REPLY_INTEGER && reply.integer == 0))) {
        rc = -SKEIN_ENOTFOUND;
    }
    kv_reply_deinit(&reply);
    return rc;
}

static int
submit_tagged(struct kv_server *server, const struct skein_admin_key_call *call,
              struct kv_slots slots, struct replica_call *inner)
{
    struct wire_writer tagged = {0};
    if (!control_tag(&tagged, call->metadata, inner->command))
        return -SKEIN_EINVALID;
    inner->sequence = CONTROL_TAGGED;
    inner->command = bytes_copy(tagged.data, tagged.count);
    wire_writer_deinit(&tagged);
    int rc = kv_submit(server, slots, inner, call->deadline_ns);
    bytes_unref(&inner->command);
    return rc;
}

/* The server waits for this call before it closes. */
static int
submit(struct kv_server *server, struct skein_admin_key_call *call, struct kv_slots slots,
       struct bytes command, struct bytes *out_reply)
{
    struct replica_call inner = {
        .kind = call->action == SKEIN_ADMIN_GET ? REPLICA_READ : REPLICA_WRITE, .command = command};
    int rc = -SKEIN_EMOVED;
    server->clients.api_call_count++;
    bool is_tagged = inner.kind == REPLICA_WRITE && call->metadata;
    const struct kv_part *part = kv_layout_find(server->layout, slots);
    /* A group of the root that was never split may still need the edition, which this raises. */
    if (is_tagged && part->id < server->group_count && part->generation == 0)
        rc = control_write(kv_server_group(server, part->id), call->metadata, command,
                           call->deadline_ns, &inner.reply);
    if (rc == -SKEIN_EMOVED)
        rc = is_tagged && kv_server_await(server, KV_FEATURE_METADATA, call->deadline_ns)
                 ? submit_tagged(server, call, slots, &inner)
                 : kv_submit(server, slots, &inner, call->deadline_ns);
    server->clients.api_call_count--;
    skein_wake_all(&server->clients.empty_q);
    if (rc == -SKEIN_EREFUSED)
        snprintf(call->why, sizeof(call->why), KV_REPLY_NOREPLICAS);
    *out_reply = inner.reply;
    return rc;
}

/* The server waits for this call before it closes. */
static int
check_following(struct kv_server *server, struct skein_admin_key_call *call)
{
    server->clients.api_call_count++;
    int rc = kv_access_await_settings(server, call->deadline_ns);
    server->clients.api_call_count--;
    skein_wake_all(&server->clients.empty_q);
    if (rc < 0 || !server->options.is_following)
        return rc;
    snprintf(call->why, sizeof(call->why), KV_REPLY_FOLLOWING);
    return -SKEIN_EREFUSED;
}

static int
call_keys(void *arg, struct skein_admin_key_call *call)
{
    static const char *const names[] = {
        [SKEIN_ADMIN_GET] = "get", [SKEIN_ADMIN_PUT] = "set", [SKEIN_ADMIN_DELETE] = "del"};
    struct kv_admin *admin = arg;
    struct kv_server *server = kv_node_server(admin->node);
    const struct kv_arg argv[] = {{(const uint8_t *)names[call->action], 3},
                                  {(const uint8_t *)call->key, strlen(call->key)},
                                  {call->value, call->value_bytes}};
    struct wire_writer batch = {0};
    struct bytes reply = {0};
    if (!server)
        return -SKEIN_ECLOSED;
    int rc = call->action == SKEIN_ADMIN_GET ? 0 : check_following(server, call);
    if (rc < 0)
        return rc;
    kv_batch_begin(&batch, &server->options.limits);
    kv_batch_add(&batch, argv, call->action == SKEIN_ADMIN_PUT ? 3 : 2);
    struct bytes command = bytes_copy(batch.data, batch.count);
    wire_writer_deinit(&batch);
    admin->key_call_count++;
    uint64_t begun_ns = skein_now_ns();
    rc = !has_room(server, call) ? -SKEIN_EREFUSED
                                 : submit(server, call, kv_slots_of(argv[1]), command, &reply);
    if (rc == 0 && (server = kv_node_server(admin->node)))
        kv_server_metrics_batch(server, call->action != SKEIN_ADMIN_GET, skein_now_ns() - begun_ns);
    if (rc == 0)
        rc = take_reply(call, reply);
    bytes_unref(&reply);
    bytes_unref(&command);
    return rc;
}

static int
save_partitions(void *arg, struct backup_sink *sink, char out_why[512])
{
    const struct kv_admin *admin = arg;
    const struct kv_server *server = kv_node_server(admin->node);
    if (server)
        return kv_export_backup(server->partitions, server->options.command_timeout_ns, sink,
                                out_why);
    snprintf(out_why, 512, "this node is stopping");
    return -SKEIN_ECLOSED;
}

/* ---- opening and closing ---- */

void
kv_admin_init(struct kv_admin *admin, struct kv_node_options *options)
{
    *admin = (struct kv_admin){.guard = {reported_role, audit, is_reported_closed}};
    options->guard = &admin->guard;
}

int
kv_admin_open(struct kv_admin *admin, struct kv_node *node, struct skein_admin_options options,
              char out_why[512])
{
    struct kv_server *server = kv_node_server(node);
    const struct kv_server_options *settings = &server->options;
    /* An open client port has every operation as SKEIN API, so HTTP would protect nothing. */
    if (!net_addr_is_loopback(&server->ports.addr) && !settings->access.tls_only)
        options.anonymous_role = SKEIN_ROLE_ADMIN;
    /* HTTP must not be a way around the passwords or certificates of the client port. */
    if (server->access.has_passwords || settings->access.tls_client_ca_file)
        options.anonymous_role = SKEIN_ROLE_NONE;
    options.loopback_peers_only = !settings->allow_plaintext;
    options.timeout_ns = settings->command_timeout_ns;
    options.value_bytes_max = settings->limits.value_bytes_max;
    options.config = settings->config;
    options.arg = admin;
    options.keys = call_keys;
    options.usage = report_usage;
    options.check_password = check_password;
    admin->node = node;
    int rc = node_replicas_manage(kv_node_replicas(node), &options, save_partitions, admin,
                                  &admin->admin, out_why);
    if (admin->admin) {
        admin_use_store(admin->admin, &kv_dashboard);
        admin_on_failure(admin->admin, count_failure);
        admin->admin->credentials.rules_allow = rules_allow;
        admin->admin->credentials.is_own_user = is_own_user;
    }
    server->admin = admin->admin;
    return rc;
}

void
kv_admin_close(struct kv_admin *admin)
{
    if (admin->node && kv_node_server(admin->node))
        kv_node_server(admin->node)->admin = NULL;
    skein_admin_close(admin->admin);
    admin->admin = NULL;
}
