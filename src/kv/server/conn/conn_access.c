/* SPDX-License-Identifier: Apache-2.0 */
/* A connection's TLS handshake, its user, and the limits of a guest (kv/server/access.h). */
#include <string.h>

#include "cluster/admin/access.h"
#include "kv/server/conn.h"
#include "kv/server/guard.h"
#include "net/addr.h"
#include "obs/log.h"
#include "skein/shard.h"

#define HINT_NS UINT64_C(100000000)

static void
join_guests(struct kv_conn *conn)
{
    if (conn->guest_until_ns)
        return;
    conn->guest_until_ns = skein_deadline_in(KV_GUEST_NS);
    list_push_back(&conn->face->access.guests, &conn->guest_link);
}

void
kv_conn_leave_guests(struct kv_conn *conn)
{
    if (conn->guest_until_ns)
        list_remove(&conn->guest_link);
    conn->guest_until_ns = 0;
}

void
kv_conn_end(struct kv_conn *conn)
{
    conn->closing = true;
    if (conn->is_lent)
        kv_face_recall(conn->face);
    if (conn->receiving)
        skein_scope_cancel(&conn->scope);
}

void
kv_conn_kill(struct kv_conn *conn)
{
    conn->closing = conn->killed = true;
    skein_scope_cancel(&conn->scope);
}

bool
kv_access_drop_guest(struct kv_face *face)
{
    if (list_is_empty(&face->access.guests))
        return false;
    struct kv_conn *conn = LIST_ENTRY(face->access.guests.next, struct kv_conn, guest_link);
    kv_conn_leave_guests(conn);
    conn->closing = conn->dropped = true;
    face->access.leaving_count++;
    skein_scope_cancel(&conn->scope); /* also if it is blocked in a send */
    face->access.guest_drop_count++;
    return true;
}

void
kv_conn_log_out(struct kv_conn *conn)
{
    bool open = !conn->face->access.has_passwords;
    conn->user = (struct kv_user){.name = KV_USER_DEFAULT,
                                  .rights = open ? KV_RIGHTS_ADMIN : KV_RIGHTS_NONE};
    if (!open)
        join_guests(conn);
}

static void
count_refusal(struct kv_conn *conn)
{
    if (++conn->refusal_count < ACCESS_FAILED_LOGINS_MAX)
        return;
    conn->closing = true;
    conn->face->access.guest_drop_count++;
}

bool
kv_conn_log_in(struct kv_conn *conn, struct kv_arg name, struct kv_arg password)
{
    struct kv_access *access = &conn->face->access;
    const struct kv_user *user = NULL;
    struct kv_guard *guard = conn->face->options.guard;
    struct kv_user holder;
    bool is_token = kv_guard_is_token(conn->face, password);
    if (is_token && guard->log_in(guard, conn->face, password, &holder))
        user = &holder;
    else if (access->has_passwords)
        user = kv_users_find(&access->users, name, password);
    /* As in Redis, a default user without a password accepts any. */
    else if (!is_token && name.count == strlen(KV_USER_DEFAULT) &&
             !memcmp(name.data, KV_USER_DEFAULT, name.count))
        return true;
    if (user) {
        conn->user = *user;
        kv_conn_leave_guests(conn);
        return true;
    }
    access_log_failed_login("resp", &conn->peer);
    access->auth_failure_count++;
    kv_acl_log_add(conn, name, NULL);
    kv_reply_error(conn_buffer_out(conn),
                   "WRONGPASS invalid username-password pair or user is disabled.");
    count_refusal(conn);
    return false;
}

int
kv_conn_secure(struct kv_conn *conn)
{
    static const char hint[] = "-NOTLS this port requires TLS; connect with --tls or rediss://\r\n";
    struct kv_access *access = &conn->face->access;
    struct skein_tls_error error;
    if (!conn->tls)
        return 0;
    if (conn->closing || conn->face->stopping)
        return -SKEIN_ECANCELED;
    join_guests(conn);
    conn->receiving = true;
    int rc = skein_tls_accept(access->tls, &conn->stream, &error, SKEIN_NEVER);
    conn->receiving = false;
    skein_tls_stats_read(access->tls, &access->tls_stats);
    if (rc == 0 && conn->user.rights != KV_RIGHTS_NONE)
        kv_conn_leave_guests(conn);
    if (rc == 0)
        return 0;
    /* A load balancer's health check connects and leaves, which is no cause for a warning. */
    char addr[NET_ADDR_TEXT_BYTES], quoted[600];
    obs_log(error.failure == SKEIN_TLS_TRANSPORT ? OBS_DEBUG : OBS_WARN, "kv",
            "TLS handshake failed", "client=%s check=%s why=%s", net_addr_format(&conn->peer, addr),
            skein_tls_failure_name(error.failure),
            obs_quote(quoted, sizeof(quoted), error.text, strlen(error.text)));
    if (error.failure == SKEIN_TLS_NOT_TLS)
        (void)!skein_stream_write(conn->stream, hint, strlen(hint), skein_deadline_in(HINT_NS));
    return rc;
}

bool
kv_conn_permit(struct kv_conn *conn, const struct kv_command **command)
{
    struct kv_arg *argv = conn->parser.argv;
    /* The machine then refuses any write that the script attempts. */
    const char *name = conn->user.rights == KV_RIGHTS_READ && *command
                           ? kv_command_read_only_name(*command)
                           : NULL;
    if (name) {
        argv[0] = (struct kv_arg){(const uint8_t *)name, strlen(name)};
        *command = kv_command_find(argv[0]);
    }
    return kv_guard_permits(conn, *command) &&
           (conn->user.rights == KV_RIGHTS_ADMIN ||
            conn->user.rights >= kv_rights_needed(*command, argv, conn->parser.argc));
}

void
kv_conn_deny(struct kv_conn *conn, const struct kv_command *command)
{
    conn->face->access.denied_count++;
    if (conn->user.rights == KV_RIGHTS_NONE) {
        kv_reply_error(conn_buffer_out(conn), "NOAUTH Authentication required.");
        count_refusal(conn);
        return;
    }
    if (command)
        kv_acl_log_add(conn,
                       (struct kv_arg){(const uint8_t *)conn->user.name, strlen(conn->user.name)},
                       command);
    if (conn->multi.open)
        kv_conn_multi_spoil(conn);
    if (conn->user.token_id || !conn->face->access.has_passwords) {
        kv_guard_deny(conn, command);
        return;
    }
    kv_guard_audit(conn, conn->parser.argv, conn->parser.argc,
                   (struct kv_arg){(const uint8_t *)"-", 1});
    enum kv_rights needed = kv_rights_needed(command, conn->parser.argv, conn->parser.argc);
    kv_reply_errorf(conn_buffer_out(conn),
                    "NOPERM this user has no permissions to run the '%s' command: it needs %s "
                    "rights, and %s has %s rights",
                    command->name, kv_rights_name(needed), conn->user.name,
                    kv_rights_name(conn->user.rights));
}

void
kv_conn_check_input(struct kv_conn *conn)
{
    const uint8_t *input = conn->in + conn->in_begin;
    size_t count = conn->in_end - conn->in_begin;
    if (conn->commands == 0 && count >= 2 && input[0] == 22 && input[1] == 3) {
        kv_reply_error(conn_buffer_out(conn), "ERR this port does not speak TLS");
        conn->face->stats.protocol_errors++;
    } else if (conn->user.rights == KV_RIGHTS_NONE && count > KV_GUEST_COMMAND_BYTES_MAX) {
        kv_reply_error(conn_buffer_out(conn),
                       "NOAUTH Authentication required before a command of this size.");
        conn->face->access.guest_drop_count++;
    } else if (conn->guest_until_ns && conn->active_ns >= conn->guest_until_ns) {
        conn->face->access.guest_drop_count++;
    } else {
        return;
    }
    conn->closing = true;
}
