/* SPDX-License-Identifier: Apache-2.0 */
#include <string.h>

#include "base/units.h"
#include "kv/command/command.h"
#include "kv/server/conn/abandon.h"
#include "kv/server/local.h"
#include "skein/shard.h"
#include "kv/server/conn/session.h"

#define PAUSE_MS_MAX (INT64_MAX / (int64_t)MS_NS)

static bool
is_in_force(struct kv_pause *pause)
{
    if (pause->until_ns && skein_now_ns() >= pause->until_ns)
        pause->until_ns = 0;
    return pause->until_ns != 0;
}

static bool
may_write(const struct kv_conn *conn, const struct kv_command *command)
{
    if (conn->multi.open)
        return command->local == kv_local_exec && conn->multi.write;
    return command->kind == KV_WRITE || kv_conn_is_session(conn->parser.argv, conn->parser.argc);
}

/* An operator must be able to connect, log in and end a pause that was made too long. */
static bool
leads_to_unpause(const struct kv_conn *conn, const struct kv_command *command)
{
    return command->flags & KV_FLAG_NO_AUTH ||
           (command->local == kv_local_client && kv_local_is(&conn->parser.argv[1], "unpause"));
}

bool
kv_conn_is_paused(struct kv_conn *conn, const struct kv_command *command)
{
    struct kv_pause *pause = &conn->server->pause;
    return is_in_force(pause) &&
           (pause->holds_reads ? !leads_to_unpause(conn, command) : may_write(conn, command));
}

/* A client that has given up will send its writes again, so they must not run after the pause. The
 * input that is not parsed yet may have some. */
static bool
is_abandoned(const struct kv_conn *conn, const struct kv_command *command)
{
    const struct kv_conn_input *input = &conn->input;
    return input->has_ended && (may_write(conn, command) || input->begin < input->end ||
                                input->ahead_begin < input->ahead.count);
}

bool
kv_conn_await_fresh_rules(struct kv_conn *conn, const struct kv_command *command)
{
    uint64_t patient_until_ns = skein_deadline_in(KV_ABANDON_FIRST_LOOK_NS);
    conn_input_read_ahead(conn, true); /* only a read notices the end */
    bool is_settled = kv_conn_settle(conn, command);
    conn_input_stop_reading(conn);
    if (!is_settled || conn->closing)
        return false;
    if (skein_now_ns() < patient_until_ns || !is_abandoned(conn, command))
        return true;
    kv_reply_error(conn_buffer_out(conn), "ERR the client has closed its side during an outage; "
                                          "this command and the later ones were not applied");
    conn->closing = true;
    return false;
}

int
kv_conn_await_unpause(struct kv_conn *conn, const struct kv_command *command)
{
    struct kv_server *server = conn->server;
    skein_assert(!conn->migration.current);
    /* Messages and invalidations still reach the client, as between two commands. */
    conn->executing = false;
    kv_conn_push_flush(conn);
    int rc = conn_output_send(conn);
    /* The client may be the one that ends the pause, once it has written its whole pipeline. */
    conn_input_read_ahead(conn, true);
    conn->receiving = true;
    server->pause.held_count++;
    while (rc == 0 && !is_abandoned(conn, command) && kv_conn_is_paused(conn, command)) {
        bool ends = conn->closing || server->stopping;
        rc = ends ? -SKEIN_ECANCELED : skein_wait(&server->pause.ended, server->pause.until_ns);
        rc = rc == -SKEIN_ETIMEDOUT ? 0 : rc;
    }
    server->pause.held_count--;
    conn->receiving = false;
    conn_input_stop_reading(conn);
    conn->executing = true;
    if (rc < 0 || !is_abandoned(conn, command))
        return rc;
    kv_reply_error(conn_buffer_out(conn), "ERR the client has closed its side during a pause; this "
                                          "command and the later ones were not applied");
    rc = conn_output_send(conn);
    return rc < 0 ? rc : -SKEIN_ECLOSED;
}

/* As in Redis, a second pause never shortens or weakens the first. */
void
kv_local_pause(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    struct kv_pause *pause = &local->server->pause;
    bool all = argc == 3 || kv_local_is(&argv[3], "all");
    int64_t ms;
    if (argc > 4) {
        kv_reply_error(local->out, "ERR syntax error");
    } else if (!all && !kv_local_is(&argv[3], "write")) {
        kv_reply_error(local->out, "ERR CLIENT PAUSE mode must be WRITE or ALL");
    } else if (!kv_resp_integer(argv[2].data, argv[2].count, &ms) || ms > PAUSE_MS_MAX) {
        kv_reply_error(local->out, "ERR timeout is not an integer or out of range");
    } else if (ms < 0) {
        kv_reply_error(local->out, "ERR timeout is negative");
    } else {
        uint64_t until_ns = skein_deadline_in((uint64_t)ms * MS_NS);
        pause->holds_reads = (is_in_force(pause) && pause->holds_reads) || all;
        pause->until_ns = until_ns > pause->until_ns ? until_ns : pause->until_ns;
        kv_server_recall(local->server); /* only shard 0 knows of the pause */
        kv_reply_simple(local->out, "OK");
    }
}

void
kv_local_unpause(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    local->server->pause.until_ns = 0;
    skein_wake_all(&local->server->pause.ended);
    kv_reply_simple(local->out, "OK");
}
