/* SPDX-License-Identifier: Apache-2.0 */
/* Commands of the workloads that check invariants of their own, outside the recorded history. */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "kv/command/room.h"
#include "kv/server/server.h"
#include "kv/sim/transactions/transactions.h"

#define PLAIN_NS (20 * SECOND_NS)
#define ARGC_MAX 16

void
workload_call_init(struct workload_call *call, struct sim_client *client)
{
    *call = (struct workload_call){.client = client};
}

void
workload_call_deinit(struct workload_call *call)
{
    kv_reply_deinit(&call->reply);
    if (call->broken)
        workload_disconnect(call->client);
}

static uint32_t
to_argv(struct workload_call *call, const char *const *words, struct kv_arg argv[ARGC_MAX])
{
    uint32_t argc = 0;
    for (; words[argc]; argc++) {
        skein_assert(argc < ARGC_MAX);
        argv[argc] = (struct kv_arg){(const uint8_t *)words[argc], strlen(words[argc])};
    }
    call->command = argv[0];
    call->sent_ns = call->client->cluster->world.now_ns;
    sim_trace_line(&call->client->cluster->world.trace, call->client->number, "client.send",
                   words[0]);
    return argc;
}

void
workload_send(struct workload_call *call, const char *const *words)
{
    struct kv_arg argv[ARGC_MAX];
    uint32_t argc = to_argv(call, words, argv);
    kv_client_send(call->client->connection, argv, argc);
    call->unanswered++;
}

static bool
is_error(const struct kv_reply *reply, const char *start)
{
    return reply->type == KV_REPLY_ERROR && start && reply->text.count >= strlen(start) &&
           memcmp(reply->text.data, start, strlen(start)) == 0;
}

unsigned
workload_error_kind(struct bytes text)
{
    static const struct {
        const char *start;
        enum workload_error kind;
    } errors[] = {
        {"NOLEADER", WORKLOAD_OUTAGE},
        {"LOADING", WORKLOAD_OUTAGE},
        {"BUSY", WORKLOAD_OUTAGE},
        {"OOM", WORKLOAD_OUTAGE},
        {"NOSPACE", WORKLOAD_OUTAGE},
        {"STOPPING", WORKLOAD_OUTAGE},
        {"DISKFAILED", WORKLOAD_OUTAGE},
        {"WITNESS", WORKLOAD_OUTAGE},
        {"NOTYET", WORKLOAD_OUTAGE},
        {"STALE", WORKLOAD_OUTAGE},
        {"UNKNOWN", WORKLOAD_OUTAGE},
        {"ERR the command was not applied", WORKLOAD_OUTAGE},
        {"MOVED", WORKLOAD_DETOUR},
        {"ASK", WORKLOAD_DETOUR},
        {"TRYAGAIN", WORKLOAD_DETOUR},
        {"NOSESSION", WORKLOAD_DETOUR},
        {"REPEATED", WORKLOAD_DETOUR},
        {"UNBLOCKED", WORKLOAD_DETOUR},
        {"ERR the transaction took longer", WORKLOAD_DETOUR},
        {"ERR the transaction is so large", WORKLOAD_DETOUR},
        {"EXECABORT", WORKLOAD_SIDE_EFFECT},
        {"NOAUTH", WORKLOAD_SIDE_EFFECT},
        {"NOPERM", WORKLOAD_SIDE_EFFECT},
        {"ERR the memory of this node", WORKLOAD_SIDE_EFFECT},
        {"ERR this node has no memory to track keys", WORKLOAD_SIDE_EFFECT},
        {"ERR the script was stopped and has written nothing: it used too much memory",
         WORKLOAD_SIDE_EFFECT},
    };
    for (size_t i = 0; i < BASE_COUNT_OF(errors); i++)
        if (text.count >= strlen(errors[i].start) &&
            memcmp(text.data, errors[i].start, strlen(errors[i].start)) == 0)
            return errors[i].kind;
    return 0;
}

/* Reports an unexpected error in a run with transactions. A command with keys in several partitions
 * may fail only with errors that a command with a single key could also get. */
static void
check_error(struct workload_call *call, const struct kv_reply *reply)
{
    struct sim_client *client = call->client;
    bool is_known = reply->type != KV_REPLY_ERROR || is_error(reply, call->expected_error) ||
                    workload_error_kind(reply->text) & (WORKLOAD_OUTAGE | WORKLOAD_SIDE_EFFECT);
    if (is_known || !sim_transactions_are_on(client->cluster))
        return;
    /* CROSSSLOT is allowed until all nodes have an edition with transactions. That can take long,
     * because a founder that has been down from the start keeps the edition from rising. */
    if (client->cluster->transactions->are_due || !is_error(reply, "CROSSSLOT"))
        sim_violation(client->cluster, SIM_SAFETY, "client %u got the error %.*s", client->number,
                      (int)reply->text.count, (const char *)reply->text.data);
}

static enum workload_outcome
judge(struct workload_call *call)
{
    struct sim_client *client = call->client;
    for (size_t i = 0; i < call->reply.element_count; i++)
        check_error(call, &call->reply.elements[i]);
    bool is_done =
        call->reply.type != KV_REPLY_ERROR || is_error(&call->reply, call->expected_error);
    struct bytes text = call->reply.text;
    sim_oracle_reply(client->cluster, call->command, call->sent_ns,
                     is_done ? (struct bytes){0} : text);
    if (is_done)
        return WORKLOAD_DONE;
    sim_trace_text(&client->cluster->world.trace, client->number, "client.error", "%.*s",
                   (int)text.count, (const char *)text.data);
    call->broken = true;
    /* NOTYET means that the command needs a newer edition, which cannot take effect while a node is
     * down. Avoid such commands for a while, because each would wait in vain. */
    if (is_error(&call->reply, "NOTYET"))
        client->plain_until_ns = skein_deadline_in(PLAIN_NS);
    return is_error(&call->reply, "UNKNOWN") ? WORKLOAD_UNKNOWN : WORKLOAD_REFUSED;
}

enum workload_outcome
workload_receive(struct workload_call *call)
{
    struct sim_client *client = call->client;
    uint64_t deadline_ns = skein_deadline_in(client->cluster->plan.client_timeout_ns);
    skein_assert(call->unanswered > 0 && !call->broken);
    for (; call->unanswered > 0 && !call->broken; call->unanswered--) {
        kv_reply_deinit(&call->reply);
        call->reply = (struct kv_reply){0};
        call->broken = kv_client_receive(client->connection, &call->reply, deadline_ns) < 0;
        if (!call->broken)
            check_error(call, &call->reply);
    }
    /* Avoid the commands of newer editions for a while after a timeout too. The node may have been
     * waiting for the edition to rise, and the client gave up before the NOTYET reply. */
    if (call->broken && skein_now_ns() >= deadline_ns && sim_edition_is_held_back(client->cluster))
        client->plain_until_ns = skein_deadline_in(PLAIN_NS);
    return call->broken ? WORKLOAD_UNKNOWN : judge(call);
}

enum workload_outcome
workload_call_once(struct workload_call *call, const char *const *words)
{
    struct sim_client *client = call->client;
    uint64_t patience_ns = WORKLOAD_ONCE_TIMEOUTS * client->cluster->plan.client_timeout_ns;
    struct kv_arg argv[ARGC_MAX];
    uint32_t argc = to_argv(call, words, argv);
    kv_reply_deinit(&call->reply);
    call->reply = (struct kv_reply){0};
    int rc = kv_caller_call(client->callers[client->group], argv, argc,
                            skein_deadline_in(patience_ns), &call->reply);
    if (rc < 0)
        return rc == -SKEIN_ENOLEADER || rc == -ECONNREFUSED ? WORKLOAD_REFUSED : WORKLOAD_UNKNOWN;
    check_error(call, &call->reply);
    return judge(call);
}

bool
workload_expect_array(struct workload_call *call, size_t count)
{
    bool holds = call->reply.type == KV_REPLY_ARRAY && call->reply.element_count >= count;
    if (!holds)
        sim_violation(call->client->cluster, SIM_SAFETY,
                      "client %u got a reply of type %d instead of %zu elements",
                      call->client->number, call->reply.type, count);
    return holds;
}

bool
workload_lacks_room(const struct kv_reply *reply)
{
    bool lacks_room = is_error(reply, KV_REPLY_NO_ROOM);
    for (size_t i = 0; i < reply->element_count; i++)
        lacks_room |= is_error(&reply->elements[i], KV_REPLY_NO_ROOM);
    return lacks_room;
}

void
workload_close(struct kv_client **connection)
{
    if (*connection)
        kv_client_close(*connection);
    *connection = NULL;
}

bool
workload_ask(struct kv_client **connection, struct kv_reply *reply, uint64_t patience_ns,
             const char *const *words)
{
    uint32_t count = 0;
    while (words[count])
        count++;
    kv_reply_deinit(reply);
    *reply = (struct kv_reply){0};
    if (*connection &&
        kv_client_call(*connection, reply, skein_deadline_in(patience_ns), count, words) < 0)
        workload_close(connection);
    return *connection != NULL;
}

struct kv_client *
workload_connect_at(const struct sim_cluster *cluster, uint32_t node, enum replica_level level,
                    uint64_t stale_ms)
{
    struct kv_client *connection = transactions_connect(cluster, node);
    struct kv_reply reply = {0};
    char bound[24];
    if (level == REPLICA_LINEARIZABLE || (level == REPLICA_LEASE && !cluster->plan.leases))
        return connection;
    snprintf(bound, sizeof(bound), "%llu", (unsigned long long)stale_ms);
    (void)workload_ask(&connection, &reply, 100 * MS_NS,
                       WORKLOAD_WORDS("SKEIN", "READ", replica_level_name(level),
                                      level == REPLICA_STALE ? bound : NULL));
    kv_reply_deinit(&reply);
    return connection;
}

uint32_t
workload_group_of(const struct sim_cluster *cluster, const char *key)
{
    const struct kv_layout *newest = NULL;
    for (uint32_t i = 0; sim_plan_has_operator(&cluster->plan) && i < cluster->plan.node_count;
         i++) {
        const struct sim_node *node = &cluster->nodes[i];
        const struct kv_server *server =
            sim_node_up(node) && node->kv ? kv_node_server(node->kv) : NULL;
        if (server && server->layout->count > 0 &&
            (!newest || server->layout->epoch > newest->epoch))
            newest = server->layout;
    }
    uint32_t slot = kv_slot((struct kv_arg){(const uint8_t *)key, strlen(key)});
    return newest ? kv_layout_owner(newest, slot)->id : 0;
}
