/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: the requests of other servers stay readable, and lost or malformed ones change no count. */
#include <errno.h>
#include <string.h>

#include "cluster/partition/node_list.h"
#include "kv/command/edition.h"
#include "kv/server/nodes/fanout.h"
#include "kv/server/pubsub/pubsub_remote.h"
#include "kv/server/server.h"
#include "peer/liveness/peer_table.h"
#include "tests/support/clock_cases.h"

#define TEXT(literal) bytes_borrow(literal, sizeof(literal) - 1)
#define UPDATE(sequence, is_full) "\4" sequence "\0\0\0\0\0\0\0" is_full
#define CHANNEL_X(change) "\0\1\0\0\0x" change
#define THREE_IN_FULL UPDATE("\1", "\1") CHANNEL_X("\3\0\0\0")
#define ONE_LESS(sequence) UPDATE(sequence, "\0") CHANNEL_X("\xff\xff\xff\xff")
#define APPLIED TEXT("\0")
#define NEEDS_FULL TEXT("\1")

static struct kv_server server;
static struct wire_writer sent;
static int status; /* of node 2 */

void
node_list_add_serving(struct node_list *list, struct replica *root, struct partition_shard *shard)
{
    *list = (struct node_list){1, {2}};
}

struct peer_replies
peer_call_all(struct peer_node *self, const uint32_t *nodes, uint32_t count,
              const struct peer_call *call)
{
    struct peer_reply *reply = mem_alloc(sizeof *reply);
    *reply = (struct peer_reply){nodes[0], status};
    wire_put_raw(&sent, call->body.data, call->body.count);
    return (struct peer_replies){reply, 1};
}

static bool
is_answered(struct bytes request, struct bytes answer)
{
    struct wire_writer out = {0};
    int rc = kv_fanout_serve(&server, &(struct peer_request){PEER_PROGRAM, 2, request}, &out);
    bool is_same = rc == 0 && out.count == answer.count &&
                   (out.count == 0 || memcmp(out.data, answer.data, out.count) == 0);
    wire_writer_deinit(&out);
    return is_same;
}

static uint64_t
count_of_x(void)
{
    return kv_pubsub_publish(&server.pubsub, false, (struct kv_arg){(const uint8_t *)"x", 1}, NULL);
}

static void
malformed_requests(void)
{
    EXPECT(kv_fanout_serve(&server, &(struct peer_request){0}, NULL) == -SKEIN_EPROTO);
    EXPECT(is_answered(TEXT(UPDATE("\1", "\1") CHANNEL_X("")), NEEDS_FULL));
    EXPECT(is_answered(TEXT("\1?"), TEXT("")));
    EXPECT(is_answered(TEXT("\77"), TEXT("")));
    EXPECT(count_of_x() == 0);
}

static void
updates_apply_in_order(void)
{
    EXPECT(is_answered(TEXT(ONE_LESS("\2")), NEEDS_FULL));
    EXPECT(is_answered(TEXT(THREE_IN_FULL), APPLIED) && count_of_x() == 3);
    EXPECT(is_answered(TEXT(ONE_LESS("\2")), APPLIED) && count_of_x() == 2);
    EXPECT(is_answered(TEXT(ONE_LESS("\2")), NEEDS_FULL) && count_of_x() == 2);
    EXPECT(is_answered(TEXT(ONE_LESS("\4")), NEEDS_FULL) && count_of_x() == 2);
    EXPECT(is_answered(TEXT(UPDATE("\5", "\1") CHANNEL_X("\1\0\0\0")), APPLIED));
    EXPECT(count_of_x() == 1);
}

static void
only_a_stopping_node_is_not_missed(void)
{
    static const int statuses[] = {-SKEIN_ETIMEDOUT, -ENOTCONN, -SKEIN_EBUSY, -SKEIN_ETOOBIG,
                                   -ESHUTDOWN};
    for (size_t i = 0; i < BASE_COUNT_OF(statuses); i++) {
        status = statuses[i];
        EXPECT(kv_fanout_ask(&server, KV_FANOUT_REFRESH, TEXT(""), NULL, NULL) ==
               (status == -ESHUTDOWN ? 0 : 2));
    }
}

/* The answer that has not come may have asked for a full update. */
static void
a_heartbeat_makes_up_for_a_missed_answer(void)
{
    const size_t is_full_at = 1 + 8;
    status = -SKEIN_ETIMEDOUT;
    server.pubsub.client_count = 1;
    kv_pubsub_announce(&server, KV_CHANNEL, (struct kv_arg){(const uint8_t *)"x", 1}, 1);
    EXPECT(sleep_ms(1));
    sent.count = 0;
    while (sent.count == 0)
        EXPECT(sleep_ms(100));
    EXPECT(sent.count > is_full_at && sent.data[is_full_at] == 1);
    server.pubsub.client_count = 0;
}

static void
with_server(clock_case_fn *body)
{
    static struct replica_link link;
    server =
        (struct kv_server){.options = {.node = 1, .redis_mode = KV_REDIS_STANDALONE, .link = &link},
                           .layout = kv_layout_of_groups(1),
                           .edition.known = KV_EDITION};
    skein_scope_init(&server.scope);
    body();
    skein_scope_join(&server.scope);
    kv_pubsub_remote_close(&server.pubsub);
    kv_layout_unref(server.layout);
    wire_writer_deinit(&sent);
}

int
main(void)
{
    static clock_case_fn *cases[] = {malformed_requests, updates_apply_in_order,
                                     only_a_stopping_node_is_not_missed,
                                     a_heartbeat_makes_up_for_a_missed_answer};
    return CLOCK_CASES_RUN(cases, with_server);
}
