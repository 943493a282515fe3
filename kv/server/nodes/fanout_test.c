/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: the frames of release 0.4.0 stay readable, and lost or malformed frames change no count. */
#include <string.h>

#include "kv/command/edition.h"
#include "kv/server/nodes/fanout.h"
#include "kv/server/pubsub/pubsub_remote.h"
#include "kv/server/server.h"
#include "peer/liveness/peer_path.h"
#include "tests/support/clock_cases.h"

#define TEXT(literal) bytes_borrow(literal, sizeof(literal) - 1)
/* Of call 7, with one-byte numbers. */
#define HEAD(kind, bytes, offset) "\xff" kind "\7\0\0\0\0\0\0\0" bytes "\0\0\0" offset "\0\0\0"
#define UPDATE(sequence, is_full) sequence "\0\0\0\0\0\0\0" is_full
#define CHANNEL_X(change) "\0\1\0\0\0x" change
#define THREE_IN_FULL HEAD("\4", "\23", "\0") UPDATE("\1", "\1") CHANNEL_X("\3\0\0\0")
#define ONE_LESS(sequence) \
    HEAD("\4", "\23", "\0") UPDATE(sequence, "\0") CHANNEL_X("\xff\xff\xff\xff")
#define APPLIED TEXT(HEAD("\0", "\1", "\0") "\0")
#define NEEDS_FULL TEXT(HEAD("\0", "\1", "\0") "\1")

#define PATIENCE_NS (2 * SECOND_NS)

static struct kv_server server;
static struct path_evidence evidence;
static struct wire_writer sent;

static void
list_nodes(struct kv_server *own, struct wire_writer *out)
{
    wire_put_u32(out, 2);
}

static bool
send_frame(struct kv_server *own, uint32_t node, struct bytes frame)
{
    wire_put_raw(&sent, frame.data, frame.count);
    return true;
}

static void
drop_probe(void *owner, uint32_t node)
{
}

static bool
path_to(struct kv_server *own, uint32_t node, struct peer_path *out_path)
{
    *out_path = (struct peer_path){&evidence, NULL, 50 * MS_NS, 10, node, .send_probe = drop_probe};
    return true;
}

static bool
is_answered(struct bytes frame, struct bytes answer)
{
    sent.count = 0;
    kv_fanout_on_frame(&server, 2, frame);
    EXPECT(skein_sleep(skein_deadline_in(MS_NS)) == 0);
    return sent.count == answer.count &&
           (sent.count == 0 || memcmp(sent.data, answer.data, sent.count) == 0);
}

static uint64_t
count_of_x(void)
{
    return kv_pubsub_publish(&server.pubsub, false, (struct kv_arg){(const uint8_t *)"x", 1}, NULL);
}

static void
malformed_frames(void)
{
    for (size_t count = 0; count < sizeof(THREE_IN_FULL) - 1; count++)
        EXPECT(is_answered(bytes_borrow(THREE_IN_FULL, count), TEXT("")));
    EXPECT(is_answered(TEXT(THREE_IN_FULL "!"), TEXT("")));
    EXPECT(is_answered(TEXT(HEAD("\4", "\23", "\11") CHANNEL_X("\3\0\0\0")), TEXT("")));
    EXPECT(is_answered(TEXT(HEAD("\4", "\17", "\0") UPDATE("\1", "\1") CHANNEL_X("")), NEEDS_FULL));
    EXPECT(is_answered(TEXT(HEAD("\1", "\1", "\0") "?"), TEXT(HEAD("\0", "\0", "\0"))));
    EXPECT(is_answered(TEXT(HEAD("\77", "\0", "\0")), TEXT(HEAD("\0", "\0", "\0"))));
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
    EXPECT(is_answered(TEXT(HEAD("\4", "\23", "\0") UPDATE("\5", "\1")), TEXT("")));
    EXPECT(is_answered(TEXT(HEAD("\4", "\23", "\11") CHANNEL_X("\1\0\0\0")), APPLIED));
    EXPECT(count_of_x() == 1);
}

static void
a_silent_node_delays_one_call(void)
{
    uint64_t begun_ns = skein_now_ns();
    for (int i = 0; i < 3; i++)
        EXPECT(kv_fanout_ask(&server, KV_FANOUT_REFRESH, TEXT(""), NULL, NULL) == 2);
    EXPECT((skein_now_ns() - begun_ns) / PATIENCE_NS == 1);
    /* However long it stays so, a later call waits only for a few probes. */
    for (int i = 0; i < 5; i++) {
        EXPECT(skein_sleep(skein_deadline_in(7 * SECOND_NS)) == 0);
        begun_ns = skein_now_ns();
        EXPECT(kv_fanout_ask(&server, KV_FANOUT_CENSUS, TEXT(""), NULL, NULL) == 2);
        EXPECT(skein_now_ns() - begun_ns < PATIENCE_NS / 10);
    }
}

/* The answer that has not come may have asked for a full update. */
static void
a_heartbeat_makes_up_for_a_missed_answer(void)
{
    const size_t is_full_at = sizeof(HEAD("\4", "\0", "\0")) - 1 + 8;
    server.pubsub.client_count = 1;
    kv_pubsub_announce(&server, KV_CHANNEL, (struct kv_arg){(const uint8_t *)"x", 1}, 1);
    EXPECT(skein_sleep(skein_deadline_in(MS_NS)) == 0);
    sent.count = 0;
    while (sent.count == 0)
        EXPECT(skein_sleep(skein_deadline_in(100 * MS_NS)) == 0);
    EXPECT(sent.count > is_full_at && sent.data[is_full_at] == 1);
    server.pubsub.client_count = 0;
}

static void
answer_from(uint32_t node, uint64_t call_id, char letter)
{
    uint8_t frame[] = HEAD("\0", "\1", "\0");
    wire_store(frame + 2, call_id, 8);
    frame[sizeof frame - 1] = (uint8_t)letter;
    kv_fanout_on_frame(&server, node, bytes_borrow(frame, sizeof frame));
}

static void
peer_main(void *arg)
{
    uint64_t call_id = wire_load(sent.data + 2, 8);
    answer_from(3, call_id, 'a');
    answer_from(2, call_id + (UINT64_C(1) << 32), 'b');
    answer_from(2, call_id, 'c');
    answer_from(2, call_id, 'd');
}

static void
take_letter(void *letters, struct bytes answer)
{
    strncat(letters, (const char *)answer.data, 1);
}

static void
a_call_takes_only_its_own_answer(void)
{
    char letters[8] = "";
    uint64_t begun_ns = skein_now_ns();
    EXPECT(skein_spawn(&server.scope, "peer", peer_main, NULL, SKEIN_STACK_SMALL) == 0);
    EXPECT(kv_fanout_ask(&server, KV_FANOUT_REFRESH, TEXT(""), take_letter, letters) == 0);
    EXPECT(strcmp(letters, "c") == 0 && skein_now_ns() - begun_ns < PATIENCE_NS);
    EXPECT(sent.count == sizeof(HEAD("\5", "\0", "\0")) - 1);
}

static void
with_server(clock_case_fn *body)
{
    static const struct kv_fanout_link link = {list_nodes, send_frame, path_to};
    evidence = (struct path_evidence){0};
    server = (struct kv_server){
        .options = {.node = 1, .redis_mode = KV_REDIS_STANDALONE, .fanout_link = &link},
        .layout = kv_layout_of_groups(1),
        .edition.known = KV_EDITION};
    skein_scope_init(&server.scope);
    body();
    skein_scope_join(&server.scope);
    kv_fanout_close(&server);
    kv_pubsub_remote_close(&server.pubsub);
    kv_layout_unref(server.layout);
    wire_writer_deinit(&sent);
}

int
main(void)
{
    static clock_case_fn *cases[] = {
        malformed_frames, updates_apply_in_order, a_silent_node_delays_one_call,
        a_heartbeat_makes_up_for_a_missed_answer, a_call_takes_only_its_own_answer};
    return CLOCK_CASES_RUN(cases, with_server);
}
