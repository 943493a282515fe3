/* SPDX-License-Identifier: Apache-2.0 */
/* How long a command waits for a node. The node may be far away, or may itself wait for distant
 * nodes. So commands state their timeouts for a LAN, and those are scaled by the cluster's timeout
 * unit (peer/timeouts.h), which is a second on a LAN and grows with the latency. A command asks
 * for the unit only when it is kept waiting, so a prompt node gets no additional request. */
#include "app/manage/call.h"

#include "base/amount.h"
#include "base/units.h"
#include "peer/timeouts.h"
#include "skein/fiber.h"
#include "skein/file.h"
#include "skein/net.h"
#include "skein/shard.h"

/* The largest accepted timeout unit. It only keeps a wrong answer from overflowing a deadline. */
#define UNIT_MS_MAX 3600000

static struct {
    uint64_t unit_ms; /* 0 until something is known */
    bool has_answer;
} known;

uint64_t
patience_ns(uint64_t lan_ns)
{
    return amount_max(lan_ns, lan_ns / 1000 * known.unit_ms);
}

void
patience_forget(void)
{
    known.unit_ms = 0;
    known.has_answer = false;
}

static void
note_unit(uint64_t unit_ms)
{
    known.unit_ms = amount_max(known.unit_ms, amount_min(unit_ms, UNIT_MS_MAX));
}

/* Estimates the timeout unit from a bare TCP connection, which takes one round trip even if it is
 * refused. Asking the node takes four round trips with TLS and a password, so its answer may come
 * too late to extend a timeout. */
static void
measure_round_trip(const struct skein_addr *addr)
{
    uint64_t begun_ns = skein_now_ns();
    int handle = skein_socket_connect(addr, SKEIN_NEVER);
    if (handle >= 0 || handle == -ECONNREFUSED)
        note_unit(timeout_for(TIMEOUT_ANSWER, 0, skein_now_ns() - begun_ns) / MS_NS);
    if (handle >= 0)
        (void)skein_close(handle);
}

/* Asks the node for its timeout unit. The unit may stay unknown, because an older release does not
 * report it, and a user may lack the right to ask. */
static void
ask_for_unit(void *arg)
{
    const struct admin_request request = {admin_operation_find("get-health")};
    uint32_t node = *(const uint32_t *)arg;
    struct manage_result result;
    (void)manage_send_to(node, &request, &result, SKEIN_NEVER);
    known.has_answer |= result.status > 0;
    json_t *health = manage_take_json(&result, SKEIN_NEVER);
    if (admin_integer(health, "timeout_unit_ms") > 0)
        note_unit((uint64_t)admin_integer(health, "timeout_unit_ms"));
    json_decref(health);
}

struct attempt {
    uint32_t node;
    uint64_t inquiry_ns; /* when the step has taken long enough to ask for the unit */
    void (*step)(void *arg);
    void *arg;
    struct skein_waitq ended;
    bool has_ended;
};

static void
step_main(void *arg)
{
    struct attempt *attempt = arg;
    attempt->step(attempt->arg);
    attempt->has_ended = true;
    skein_wake_all(&attempt->ended);
}

static void
inquiry_main(void *arg)
{
    struct attempt *attempt = arg;
    const struct skein_addr *addr = manage_node_addr(attempt->node);
    if (skein_sleep(attempt->inquiry_ns) < 0)
        return;
    if (addr->port != 0) /* port 0 means that only a relay reaches the node */
        measure_round_trip(addr);
    if (!skein_cancelled() && attempt->step != ask_for_unit)
        ask_for_unit(&attempt->node);
}

bool
patience_run(uint32_t node, uint64_t lan_ns, void (*step)(void *arg), void *arg)
{
    uint64_t begun_ns = skein_now_ns();
    struct attempt attempt = {node, begun_ns + lan_ns / 4, step, arg};
    struct skein_scope scope;
    skein_waitq_init(&attempt.ended);
    skein_scope_init(&scope);
    if (skein_spawn(&scope, "request", step_main, &attempt, SKEIN_STACK_LARGE) < 0)
        step_main(&attempt);
    else if (!known.has_answer)
        (void)!skein_spawn(&scope, "inquiry", inquiry_main, &attempt, SKEIN_STACK_LARGE);
    while (!attempt.has_ended && !skein_cancelled() &&
           skein_now_ns() < begun_ns + patience_ns(lan_ns))
        (void)!skein_wait(&attempt.ended, begun_ns + patience_ns(lan_ns));
    bool is_in_time = attempt.has_ended || skein_cancelled();
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    return is_in_time;
}

uint64_t
patience_ask_ns(uint32_t node, uint64_t lan_ns)
{
    if (!known.has_answer)
        (void)patience_run(node, SECOND_NS, ask_for_unit, &node);
    return patience_ns(lan_ns);
}
