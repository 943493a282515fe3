/* SPDX-License-Identifier: Apache-2.0 */
/* Dials a node again and again, and logs why that fails. */
#include "base/amount.h"
#include "core/fiber/fiber.h"
#include "obs/log.h"
#include "obs/log_fields.h"
#include "peer/conn/set.h"
#include "peer/durations.h"
#include "peer/table/entry.h"
#include "skein/error.h"

void
peer_dialler_init(struct peer_dialler *dialler, struct peer_conn_set *set, uint32_t node)
{
    *dialler = (struct peer_dialler){.conn = {.set = set, .is_dialled = true},
                                     .node = node,
                                     .wanted_until_ns = SKEIN_NEVER,
                                     .transport = "tcp"};
    peer_queue_init(&dialler->conn.queue);
    skein_waitq_init(&dialler->redial);
}

int
peer_dialler_start(struct peer_dialler *dialler, void (*fn)(void *arg), void *arg)
{
    struct peer_conn_set *set = dialler->conn.set;
    skein_assert(!dialler->is_running);
    int rc =
        skein_spawn_at(SKEIN_PRIORITY_CRITICAL, &set->fibers, "peer-dial", fn, arg, set->stack);
    dialler->is_running = rc == 0;
    return rc;
}

void
peer_dialler_stop(struct peer_dialler *dialler)
{
    dialler->is_stopped = true;
    peer_conn_end(&dialler->conn);
}

/* Logs @error if it differs from the last one. A restart of the peer breaks and refuses
 * connections, so only a wrong key or protocol is worth a warning at once. */
static void
log_error(struct peer_dialler *dialler, int error, const char *what)
{
    const struct peer_conn_set *set = dialler->conn.set;
    struct log_text fields = {0};
    if (dialler->logged_error == error)
        return;
    dialler->logged_error = error;
    log_put_fields(&fields, "node=%u to=%u over=%s error=%s", set->table->node, dialler->node,
                   dialler->transport, skein_error_name(error));
    if (dialler->verdict != LINK_WELCOME)
        log_put_fields(&fields, " why=\"%s\"", link_verdict_text(dialler->verdict));
    else if (error == -SKEIN_EIDENTITY)
        log_put_fields(&fields, " why=\"the node at that address does not have the listed key\"");
    log_fields_line(error == -SKEIN_EIDENTITY || error == -SKEIN_EPROTO ? OBS_WARN : OBS_INFO,
                    set->ops->log_name, what, &fields);
}

/* Warns once, at *@warning_ns, when the failures have outlasted a restart of the peer. That time is
 * 0 before the first failure. */
static void
log_outage(const struct peer_dialler *dialler, int error, uint64_t *warning_ns)
{
    const struct peer_conn_set *set = dialler->conn.set;
    if (*warning_ns == 0)
        *warning_ns = skein_deadline_in(PEER_RESTART_NS);
    if (skein_now_ns() < *warning_ns)
        return;
    *warning_ns = SKEIN_NEVER;
    obs_log(OBS_WARN, set->ops->log_name, "still cannot connect", "node=%u to=%u error=%s",
            set->table->node, dialler->node, skein_error_name(error));
}

/* Makes one attempt, and serves its connection. **Returns** why either has ended. */
static int
connect_and_serve(struct peer_dialler *dialler)
{
    struct peer_conn *conn = &dialler->conn;
    skein_assert(!conn->stream);
    dialler->verdict = LINK_WELCOME;
    int rc = conn->set->ops->connect(dialler);
    if (rc < 0) {
        dialler->failure_count++;
        if (dialler->failing_since_ns == 0)
            dialler->failing_since_ns = amount_max(skein_now_ns(), 1);
        return rc;
    }
    dialler->failure_count = 0;
    dialler->failing_since_ns = 0;
    dialler->logged_error = 0;
    return peer_conn_serve(conn);
}

void
peer_dialler_run(struct peer_dialler *dialler, struct net_redial pauses)
{
    struct peer_conn *conn = &dialler->conn;
    uint64_t warning_ns = 0;
    bool is_wanted = !dialler->is_stopped;
    dialler->pauses = pauses;
    dialler->failure_count = 0;
    conn->fiber = skein_fiber_self();
    while (is_wanted) {
        int rc = connect_and_serve(dialler);
        bool was_welcome = dialler->failure_count == 0;
        peer_conn_close(conn);
        /* peer_conn_end has ended only that connection, and not the dialling. */
        fiber_end_recall();
        if (dialler->is_stopped || skein_cancelled())
            break;
        if (was_welcome)
            warning_ns = 0;
        if (rc != -SKEIN_EAGAIN && conn->set->ops->logs_failures(dialler)) {
            log_error(dialler, rc, was_welcome ? "connection lost" : "cannot connect");
            log_outage(dialler, rc, &warning_ns);
        }
        uint64_t redial_ns = net_redial_at(&dialler->pauses, was_welcome);
        if (dialler->is_eager && link_is_hang_up(rc))
            redial_ns = skein_deadline_in(PEER_BACKOFF_NS_MIN);
        is_wanted = skein_wait(&dialler->redial, redial_ns) != -SKEIN_ECANCELED &&
                    !dialler->is_stopped && skein_now_ns() < dialler->wanted_until_ns;
    }
    conn->fiber = NULL;
    dialler->is_running = false;
}
