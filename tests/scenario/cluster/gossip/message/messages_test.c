/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: messages of skein/cluster.h get the outcome that it names, in time and within its limits.
 */
#include <errno.h>
#include <time.h>

#include "base/amount.h"
#include "cluster/gossip/internal.h"
#include "cluster/gossip/message/post.h"
#include "tests/scenario/fixture/cluster.h"
#include "sim/world/disk.h"

#define SOON (20 * MS_NS)

static struct peer a, b;
static char large[SKEIN_CLUSTER_MESSAGE_BYTES_MAX + 1];

static int
on_message(void *arg, const struct skein_cluster_message *message)
{
    struct peer *peer = arg;
    if (peer->handling_ns && skein_sleep(skein_deadline_in(peer->handling_ns)) < 0)
        return -SKEIN_ECANCELED;
    if (*(const char *)message->data == '?')
        return skein_cluster_refuse(peer->cluster, message);
    if (peer->refusals_left > 0 && *(const char *)message->data == '!') {
        peer->refusals_left--;
        return -SKEIN_EAGAIN;
    }
    EXPECT(message->id > peer->last_id && skein_public_key_equal(&message->from, &a.self.id));
    peer->last_id = message->id;
    if (peer->received_count++ < sizeof peer->received - 1)
        strncat(peer->received, message->data, 1);
    return 0;
}

static void
on_outcome(void *arg, uint64_t id, const struct skein_public_key *to, int status)
{
    struct peer *peer = arg;
    peer->outcome_count++;
    peer->failure_count += status != 0;
    peer->outcome = status;
    peer->outcome_id = id;
}

static void
open_sender(const char *dir, size_t queue_bytes_max)
{
    OPEN(&a, 1, .data_dir = dir, .queue_bytes_max = queue_bytes_max, .on_message = on_message,
         .on_outcome = on_outcome, .tags = "w");
}

static void
open_receiver(void)
{
    const struct skein_key key = fixture_key(2);
    OPEN(&b, 2, .key = &key, .on_message = on_message, .tags = "w,b");
    peer_join(&b, &a);
}

static void
close_sender(void)
{
    const struct post *post = a.cluster->post;
    EXPECT(post->undelivered_count == a.failure_count &&
           post->delivered_count == a.outcome_count - a.failure_count);
    skein_cluster_close(a.cluster);
}

static void
close_receiver(void)
{
    EXPECT_IS(b.cluster->post->received_count, b.received_count);
    skein_cluster_close(b.cluster);
}

static int
send_text(const char *text, struct skein_cluster_send_options options)
{
    return skein_cluster_send(a.cluster, &b.self.id, text, strlen(text), &options, NULL, 0);
}

#define TRY_SEND(text, ...) send_text(text, (struct skein_cluster_send_options){__VA_ARGS__})
#define SEND(text, ...) EXPECT_IS(TRY_SEND(text, __VA_ARGS__), 0)
#define FLUSH(ns) EXPECT_IS(skein_cluster_flush(a.cluster, skein_deadline_in(ns)), 0)

HOST_SCENARIO(delivery)
{
    const struct skein_cluster_send_options any = {.any_one = true};
    uint64_t id = 0;
    OPEN(&a, 1, .listen = "0.0.0.0:7301", .on_message = on_message, .on_outcome = on_outcome);
    EXPECT_IS(skein_cluster_send(a.cluster, &a.self.id, "s", 1, NULL, &id, 0), 0);
    FLUSH(SOON);
    EXPECT(a.last_id == id && a.outcome_id == id && a.outcome == 0);
    close_sender();
    sleep_ns(MS_NS);
    open_sender(NULL, 0);
    EXPECT_IS(TRY_SEND("x", 0), -SKEIN_ENOTFOUND);
    open_receiver();
    EXPECT_IS(TRY_SEND("x", SKEIN_CLUSTER_ORDERED + 1), -SKEIN_EINVALID);
    EXPECT_IS(TRY_SEND("x", SKEIN_CLUSTER_ORDERED, .durable = true), -SKEIN_EINVALID);
    EXPECT_IS(skein_cluster_send(a.cluster, &b.self.id, large, sizeof large, NULL, NULL, 0),
              -SKEIN_ETOOBIG);
    EXPECT_IS(skein_cluster_send_tag(a.cluster, "v", "x", 1, NULL, NULL, 0), -SKEIN_ENOTFOUND);
    for (int i = 0; i < 40; i++)
        EXPECT_IS(skein_cluster_send_tag(a.cluster, "w", "x", 1, &any, NULL, 0), 1);
    FLUSH(SOON);
    EXPECT(a.received_count + b.received_count == 40 && a.received_count > 0 &&
           b.received_count > 0);
    EXPECT(a.outcome_id > id + 40); /* ids rise across restarts */

    /* A queue of any length and size goes in requests that the addressee accepts. */
    for (int i = 0; i < 3; i++)
        EXPECT_IS(skein_cluster_send_tag(a.cluster, "b", large, sizeof large - 1, NULL, NULL, 0),
                  1);
    FLUSH(SECOND_NS);
    for (int i = 0; i < 3000; i++)
        SEND("x", SKEIN_CLUSTER_ORDERED);
    FLUSH(100 * MS_NS);
    EXPECT(a.outcome_count == 3043 && a.failure_count == 0);
    sleep_ns(SECOND_NS);
    SEND("x", 0);
    FLUSH(5 * MS_NS);

    /* An idle queue ends after a minute, and a new one begins. */
    sleep_ns(59 * SECOND_NS);
    EXPECT(channel_find(a.cluster->post, &b.self.id));
    sleep_ns(2 * SECOND_NS);
    EXPECT(!channel_find(a.cluster->post, &b.self.id));
    SEND("x", 0);
    FLUSH(SOON);
    close_receiver();
    AWAIT(skein_cluster_find(a.cluster, &b.self.id, &b.self) == 0 &&
              b.self.state == SKEIN_CLUSTER_LEFT,
          SOON);
    EXPECT_IS(skein_cluster_send_tag(a.cluster, "w", "x", 1, NULL, NULL, 0), 1);
    close_sender();
}

/* A port mapping often works only from outside. */
HOST_SCENARIO(to_itself_behind_a_mapping)
{
    OPEN(&a, 1, .listen = skein_random() % 2 ? "0.0.0.0:7301" : NULL, .advertise = "10.0.0.7:9",
         .on_message = on_message, .on_outcome = on_outcome);
    EXPECT_IS(skein_cluster_send(a.cluster, &a.self.id, "s", 1, NULL, NULL, 0), 0);
    FLUSH(SOON);
    EXPECT(a.received_count == 1 && a.outcome == 0);
    close_sender();
}

/* The least processor time of a send to @count members, which exist only in the sender's list. */
static uint64_t
time_fan_out(uint32_t count)
{
    static const char meta[] = "\0\0name\0zone\0many";
    struct record record = {
        .incarnation = 1, .addr = a.self.addr, .meta = bytes_borrow(meta, sizeof meta)};
    uint64_t least = UINT64_MAX;
    while (gossip_count(a.cluster->gossip) <= count) {
        skein_entropy(&record.id, sizeof record.id);
        report_apply(a.cluster->gossip, &record, skein_now_ns());
    }
    for (int i = 0; i < 4; i++) {
        const clock_t begun = clock();
        EXPECT_IS(skein_cluster_send_tag(a.cluster, "many", "x", 1, NULL, NULL, 0), count);
        least = amount_min(least, (uint64_t)(clock() - begun) + 1);
    }
    return least;
}

HOST_SCENARIO(wide_fan_out)
{
    open_sender(NULL, 0);
    const uint64_t narrow = time_fan_out(32), wide = time_fan_out(1024);
    EXPECT(wide < 5 * 32 * narrow);
    skein_cluster_close(a.cluster);
    EXPECT_IS(a.outcome_count, 4 * (32 + 1024));
}

HOST_SCENARIO(a_durable_message_outlasts_a_long_absence)
{
    open_sender("/a", 0);
    open_receiver();
    close_receiver();
    SEND("1", SKEIN_CLUSTER_ORDERED, .durable = true);
    sleep_ns(200 * SECOND_NS);
    EXPECT_IS(a.outcome_count, 0);
    open_receiver();
    FLUSH(20 * SECOND_NS);
    EXPECT(strcmp(b.received, "1") == 0 && a.outcome == 0);
    close_receiver();
    close_sender();
}

HOST_SCENARIO(refusals)
{
    open_sender("/a", 0);
    open_receiver();
    EXPECT_IS(TRY_SEND("x", SKEIN_CLUSTER_AT_MOST_ONCE, .durable = true), -SKEIN_EINVALID);
    b.refusals_left = 3;
    SEND("1", SKEIN_CLUSTER_AT_LEAST_ONCE);
    SEND("!", SKEIN_CLUSTER_ORDERED);
    SEND("2", SKEIN_CLUSTER_ORDERED);
    sleep_ns(200 * MS_NS); /* it is offered again, but not in a loop */
    EXPECT(strcmp(b.received, "1") == 0 && a.outcome_count == 1 && b.refusals_left < 3);
    FLUSH(SECOND_NS);
    EXPECT(strcmp(b.received, "1!2") == 0 && a.failure_count == 0);
    b.refusals_left = UINT32_MAX;
    SEND("!", SKEIN_CLUSTER_AT_MOST_ONCE);
    FLUSH(SOON);
    EXPECT(a.outcome == -SKEIN_EUNKNOWN && b.refusals_left == UINT32_MAX - 1);
    SEND("!", SKEIN_CLUSTER_AT_LEAST_ONCE, .timeout_ns = SECOND_NS);
    FLUSH(1300 * MS_NS);
    EXPECT_IS(a.outcome, -SKEIN_EUNKNOWN);

    /* A slow handler gets a message once, even if its sender stops waiting. */
    b.handling_ns = 10 * SECOND_NS;
    SEND("3", SKEIN_CLUSTER_AT_LEAST_ONCE, .timeout_ns = SECOND_NS);
    FLUSH(1500 * MS_NS);
    EXPECT_IS(a.outcome, -SKEIN_EUNKNOWN);
    SEND("4", SKEIN_CLUSTER_AT_LEAST_ONCE);
    FLUSH(20 * SECOND_NS);
    EXPECT(strcmp(b.received, "1!234") == 0 && a.outcome == 0);
    close_receiver();

    const struct skein_key key = fixture_key(2);
    OPEN(&b, 2, .key = &key); /* without a handler */
    for (int durable = 0; durable < 2; durable++) {
        SEND("x", SKEIN_CLUSTER_ORDERED, .durable = durable);
        FLUSH(3 * SECOND_NS);
        EXPECT_IS(a.outcome, durable ? -SKEIN_EUNKNOWN : -SKEIN_EREFUSED);
    }
    close_receiver();
    open_receiver();
    b.handling_ns = 10 * SECOND_NS;
    SEND("x", SKEIN_CLUSTER_ORDERED);
    sleep_ns(3 * SECOND_NS);
    close_sender();
    EXPECT_IS(a.outcome, -SKEIN_EUNKNOWN);
    close_receiver();
}

HOST_SCENARIO(own_outcomes)
{
    open_sender("/a", 0);
    open_receiver();
    for (int guarantee = 0; guarantee <= SKEIN_CLUSTER_ORDERED; guarantee++) {
        b.refusals_left = 1;
        SEND("!", guarantee);
        SEND("?", guarantee);
        SEND("1", SKEIN_CLUSTER_AT_MOST_ONCE);
        FLUSH(SECOND_NS);
    }
    EXPECT(strcmp(b.received, "1!1!1") == 0 && a.failure_count == 4);

    b.handling_ns = SECOND_NS;
    for (int i = 0; i < 3; i++)
        SEND("2", SKEIN_CLUSTER_ORDERED);
    for (uint32_t i = 1; i <= 3; i++) {
        AWAIT(b.received_count == 5 + i, 2 * SECOND_NS);
        AWAIT(a.outcome_count == 9 + i, 2 * SOON);
    }

    /* A refusal that the sender has missed is not taken for a success when the message is repeated.
     */
    SEND("?", SKEIN_CLUSTER_ORDERED, true);
    sleep_ns(500 * MS_NS);
    close_sender();
    open_sender("/a", 0);
    peer_join(&a, &b);
    FLUSH(3 * SECOND_NS);
    EXPECT(a.outcome == -SKEIN_EREFUSED && b.cluster->post->repeated_count == 1);
    close_receiver();
    close_sender();
}

static struct flood {
    const struct peer *to;
    uint32_t queued_count;
    int rc;
} flood;

static int
send_flood(void *arg, size_t index)
{
    int rc = skein_cluster_send(a.cluster, &flood.to->self.id, "x", 1, NULL, NULL, SKEIN_NEVER);
    flood.queued_count += rc == 0;
    return rc;
}

static int
on_flood(void *arg, const struct skein_cluster_message *message)
{
    if (*(const char *)message->data == 'f')
        flood.rc = skein_for_each(10, 2, send_flood, NULL);
    return 0;
}

static void
expect_flood(const struct peer *to, int rc, uint32_t queued_count, uint64_t within_ns)
{
    flood = (struct flood){to, .rc = 1};
    EXPECT_IS(skein_cluster_send(a.cluster, &a.self.id, "f", 1, NULL, NULL, SKEIN_NEVER), 0);
    AWAIT(flood.rc != 1, within_ns);
    EXPECT_IS(flood.rc, rc);
    EXPECT_IS(flood.queued_count, queued_count);
}

/* A queue holds two messages, and its reserve two more. The handler sends from fibers of its own.
 */
HOST_SCENARIO(reserve)
{
    OPEN(&a, 1, .queue_bytes_max = 8 * mailbox_msg_cost(1), .on_message = on_flood);
    open_receiver();
    b.handling_ns = 10 * SECOND_NS;
    expect_flood(&b, 0, 10, 61 * SECOND_NS);
    FLUSH(41 * SECOND_NS);
    EXPECT_IS(b.received_count, 10);
    expect_flood(&a, -SKEIN_EAGAIN, 3, 100 * MS_NS);
    close_receiver();

    /* The handler waits for an addressee that restarts, and loses nothing. */
    flood = (struct flood){&b, .rc = 1};
    EXPECT_IS(skein_cluster_send(a.cluster, &a.self.id, "f", 1, NULL, NULL, SKEIN_NEVER), 0);
    sleep_ns(20 * SECOND_NS);
    EXPECT(flood.rc == 1 && flood.queued_count == 4);
    open_receiver();
    AWAIT(flood.rc == 0 && b.received_count == 10, 5 * SECOND_NS);
    close_receiver();
    skein_cluster_close(a.cluster);
}

static void
send_to_any(void *out_rc)
{
    const struct skein_cluster_send_options any = {.any_one = true};
    *(int *)out_rc = skein_cluster_send_tag(a.cluster, "b", "y", 1, &any, NULL, SKEIN_NEVER);
}

HOST_SCENARIO(any_one_chooses_again)
{
    struct skein_scope scope;
    struct peer c;
    int rc = 0;
    open_sender(NULL, 4 * mailbox_msg_cost(1));
    open_receiver();
    b.handling_ns = 50 * SECOND_NS;
    SEND("x", SKEIN_CLUSTER_ORDERED);
    skein_scope_init(&scope);
    EXPECT_IS(skein_spawn(&scope, "any", send_to_any, &rc, SKEIN_STACK_LARGE), 0);
    sleep_ns(SECOND_NS);
    close_receiver();
    sleep_ns(SECOND_NS);
    EXPECT_IS(rc, 0);
    OPEN(&c, 3, .on_message = on_message, .tags = "b");
    peer_join(&c, &a);
    AWAIT(rc == 1 && strcmp(c.received, "y") == 0, 2 * SOON);
    skein_scope_join(&scope);
    skein_cluster_close(c.cluster);
    close_sender();
}

HOST_SCENARIO(any_one_loses_its_last_candidate)
{
    struct skein_scope scope;
    int rc = 0;
    open_sender(NULL, 4 * mailbox_msg_cost(1));
    open_receiver();
    b.handling_ns = 50 * SECOND_NS;
    SEND("x", SKEIN_CLUSTER_ORDERED, .timeout_ns = 5 * SECOND_NS);
    skein_scope_init(&scope);
    EXPECT_IS(skein_spawn(&scope, "any", send_to_any, &rc, SKEIN_STACK_LARGE), 0);
    sleep_ns(SECOND_NS);
    close_receiver();
    AWAIT(rc == -SKEIN_ENOTFOUND, 5 * SECOND_NS);
    skein_scope_join(&scope);
    close_sender();
}

HOST_SCENARIO(limits)
{
    const size_t quarter = 2 * mailbox_msg_cost(1);
    open_sender(NULL, 4 * quarter);
    open_receiver();
    close_receiver();
    EXPECT_IS(TRY_SEND(fixture_text(4 * quarter - mailbox_msg_cost(0) + 1), 0), -SKEIN_ETOOBIG);
    SEND(fixture_text(4 * quarter - mailbox_msg_cost(0)), .timeout_ns = SECOND_NS);
    EXPECT_IS(skein_cluster_send(a.cluster, &a.self.id, "s", 1, NULL, NULL, 0), -SKEIN_ETIMEDOUT);
    FLUSH(1300 * MS_NS);

    /* A dead node takes a quarter. Each message waits for its own time, a minute by default. */
    uint64_t begun_ns = skein_now_ns();
    SEND("x", 0);
    SEND("y", .timeout_ns = 2 * SECOND_NS);
    EXPECT_IS(TRY_SEND("z", 0), -SKEIN_ETIMEDOUT);
    EXPECT_IS(skein_cluster_send(a.cluster, &a.self.id, "s", 1, NULL, NULL, 0), 0);
    EXPECT_IS(skein_cluster_send(a.cluster, &b.self.id, "z", 1,
                                 &(struct skein_cluster_send_options){.timeout_ns = SKEIN_NEVER},
                                 NULL, SKEIN_NEVER),
              0);
    EXPECT_IN(skein_now_ns() - begun_ns, 2 * SECOND_NS, 2300 * MS_NS);
    EXPECT(a.outcome == -SKEIN_ETIMEDOUT && a.failure_count == 2 && a.received_count == 1);
    AWAIT(a.failure_count == 3, 60 * SECOND_NS);
    EXPECT_IN(skein_now_ns() - begun_ns, 60 * SECOND_NS, 60300 * MS_NS);
    EXPECT_IS(skein_cluster_flush(a.cluster, skein_deadline_in(10 * SECOND_NS)), -SKEIN_ETIMEDOUT);
    close_sender();
    EXPECT_IS(a.outcome, -SKEIN_ECLOSED);
}

/* **Returns** their number, and the path of one. */
static size_t
list_outbox(char out_path[128])
{
    struct skein_names names = {0};
    EXPECT_IS(skein_file_list("/a/outbox", &names), 0);
    size_t count = names.count;
    snprintf(out_path, 128, "/a/outbox/%.64s", count ? names.names[0] : "");
    skein_names_deinit(&names);
    return count;
}

static int
fail_all(void *owner, const struct backend_op *op)
{
    return -EIO;
}

HOST_SCENARIO(outbox)
{
    struct sim_disk_faults *faults = sim_disk_faults(fixture_host()->disk);
    char path[128], other[140];
    open_sender("/a", 0);
    open_receiver();
    SEND("0", SKEIN_CLUSTER_ORDERED, true);
    FLUSH(SOON);
    AWAIT(list_outbox(path) == 0, 100 * MS_NS);
    faults->intercept = fail_all;
    EXPECT_IS(TRY_SEND("x", SKEIN_CLUSTER_ORDERED, true), -EIO);
    faults->intercept = NULL;
    FLUSH(0);
    sleep_ns(SECOND_NS);
    EXPECT(b.received_count == 1 && a.outcome_count == 1);
    close_receiver();
    for (char text[] = "1"; text[0] <= '6'; text[0]++)
        SEND(text, SKEIN_CLUSTER_ORDERED, true,
             .timeout_ns = text[0] == '2'   ? 5 * SECOND_NS
                           : text[0] == '4' ? 15 * SECOND_NS
                           : text[0] == '5' ? 0
                                            : SKEIN_NEVER);
    close_sender();
    EXPECT(a.outcome_count == 1 && list_outbox(path) == 6);

    /* Their time runs on while the sender is down, and ids rise although its clock goes back. */
    snprintf(other, sizeof other, "%s.new", path);
    EXPECT_IS(skein_file_store(other, "x", 1, 0600), 0);
    EXPECT_IS(skein_file_store("/a/outbox/notes", "x", 1, 0600), 0);
    sleep_ns(10 * SECOND_NS);
    open_sender("/a", 0);
    AWAIT(a.outcome_count == 1, SOON);
    sleep_ns(4 * SECOND_NS);
    EXPECT(a.outcome_count == 1 && a.outcome == -SKEIN_EUNKNOWN);
    AWAIT(a.outcome_count == 2, 2 * SECOND_NS);
    close_sender();
    fixture_host()->wall_offset_ns -= (int64_t)(100 * SECOND_NS);
    open_sender("/a", 0);
    open_receiver();
    SEND("7", SKEIN_CLUSTER_ORDERED);
    FLUSH(2 * SECOND_NS);
    EXPECT(strcmp(b.received, "13567") == 0);

    /* What a restart sends again is recognized. */
    b.handling_ns = SECOND_NS;
    SEND("8", SKEIN_CLUSTER_ORDERED, true);
    sleep_ns(500 * MS_NS);
    close_sender();
    open_sender("/a", 0);
    peer_join(&a, &b);
    FLUSH(3 * SECOND_NS);
    EXPECT(strcmp(b.received, "135678") == 0 && a.outcome == 0 &&
           b.cluster->post->repeated_count == 1);
    close_receiver();
    close_sender();
    EXPECT(list_outbox(other) == 1 && strcmp(other, "/a/outbox/notes") == 0);

    EXPECT_IS(cluster_file_store("/a/outbox", strrchr(path, '/') + 1, bytes_borrow(large, 62)), 0);
    EXPECT(TRY_OPEN(&a, 1, .data_dir = "/a") == -SKEIN_ECORRUPT && strstr(a.why, path));
    EXPECT_IS(skein_file_store(path, "x", 1, 0600), 0);
    EXPECT(TRY_OPEN(&a, 1, .data_dir = "/a") == -SKEIN_ECORRUPT && strstr(a.why, path));
}

static bool has_unlinked;

static int
fail_unlinks(void *owner, const struct backend_op *op)
{
    return op->kind == BACKEND_UNLINK ? -EIO : 0;
}

static int
fail_syncs_after_unlink(void *owner, const struct backend_op *op)
{
    has_unlinked |= op->kind == BACKEND_UNLINK;
    return has_unlinked && op->kind == BACKEND_SYNC ? -EIO : 0;
}

/* Until a delivered message is gone from the disk permanently, no later one may follow it. */
HOST_SCENARIO(spent_messages)
{
    struct sim_disk_faults *faults = sim_disk_faults(fixture_host()->disk);
    char path[128];
    open_sender("/a", 0);
    open_receiver();
    for (uint32_t turn = 0; turn < 2; turn++) {
        has_unlinked = false;
        faults->intercept = turn ? fail_syncs_after_unlink : fail_unlinks;
        SEND("1", SKEIN_CLUSTER_ORDERED, true);
        FLUSH(SECOND_NS);
        SEND("2", SKEIN_CLUSTER_ORDERED);
        sleep_ns(2 * SECOND_NS);
        EXPECT_IS(b.received_count, 2 * turn + 1);
        faults->intercept = NULL;
        FLUSH(SECOND_NS);
        EXPECT(list_outbox(path) == 0 &&
               list_is_empty(&channel_find(a.cluster->post, &b.self.id)->spent));
    }

    /* A node that closes tries once more. */
    faults->intercept = fail_unlinks;
    SEND("3", SKEIN_CLUSTER_ORDERED, true);
    FLUSH(SECOND_NS);
    sleep_ns(SOON);
    faults->intercept = NULL;
    close_sender();
    EXPECT(list_outbox(path) == 0 && strcmp(b.received, "12123") == 0);
    close_receiver();
}

/* A sender that abandoned a handshake with a busy node would only add to that node's load. */
HOST_SCENARIO(slow_handshake)
{
    const struct skein_key key = fixture_key(2);
    const struct skein_addr addr = skein_sim_addr(1, 7399);
    struct skein_addr from;
    char byte;
    int listener = skein_socket_listen(&addr, 1);
    open_sender(NULL, 0);
    OPEN(&b, 2, .key = &key, .advertise = "10.0.0.1:7399");
    peer_join(&b, &a);
    SEND("1", SKEIN_CLUSTER_ORDERED);
    int handle = skein_socket_accept(listener, &from, skein_deadline_in(SECOND_NS));
    EXPECT(handle >= 0);
    const uint64_t begun_ns = skein_now_ns();
    while (skein_socket_recv(handle, &byte, 1, skein_deadline_in(20 * SECOND_NS)) > 0)
        continue;
    EXPECT_IN(skein_now_ns() - begun_ns, 9 * SECOND_NS, 11 * SECOND_NS);
    skein_close(handle);
    skein_close(listener);
    close_sender();
    close_receiver();
}

static int
reply_to_sender(void *arg, const struct skein_cluster_message *message)
{
    struct skein_cluster_member sender;
    EXPECT_IS(skein_cluster_find(a.cluster, &message->from, &sender), -SKEIN_ENOTFOUND);
    EXPECT_IS(skein_cluster_send(a.cluster, &message->from, "1", 1, NULL, NULL, 0), 0);
    a.received_count++;
    return 0;
}

/* The newcomer has the member list from a third node, and its first gossip is lost. */
HOST_SCENARIO(reply_to_a_newcomer)
{
    struct wire_writer list = {0};
    OPEN(&a, 1, .on_message = reply_to_sender, .on_outcome = on_outcome);
    OPEN(&b, 2, .on_message = on_message);
    a.cluster->packet_key[0] ^= 1;
    gossip_state_encode(a.cluster->gossip, &list);
    EXPECT_IS(
        gossip_state_merge(b.cluster->gossip, bytes_borrow(list.data, list.count), skein_now_ns()),
        0);
    wire_writer_deinit(&list);
    EXPECT_IS(skein_cluster_send(b.cluster, &a.self.id, "x", 1, NULL, NULL, 0), 0);
    AWAIT(a.received_count == 1, SECOND_NS);
    sleep_ns(SECOND_NS);
    SEND("2", 0); /* from another fiber, after the handler has returned */
    a.cluster->packet_key[0] ^= 1;
    FLUSH(10 * SECOND_NS);
    EXPECT(strcmp(b.received, "12") == 0 && a.failure_count == 0);
    close_receiver();
    close_sender();
}

#define STREAM_BYTES 100u

static void
send_stream(void *to)
{
    while (skein_cluster_send(a.cluster, &((const struct peer *)to)->self.id, large, STREAM_BYTES,
                              NULL, NULL, SKEIN_NEVER) == 0) {
        const struct post *post = a.cluster->post;
        EXPECT(post->bytes <= 2 * post->bytes_max);
    }
}

/* Sends to @tag while @fiber_count fibers for each of @peer_count nodes keep the queues full. */
static void
expect_turn(uint32_t peer_count, uint32_t fiber_count, const char *tag, size_t bytes)
{
    struct peer peers[6];
    struct skein_scope scope;
    open_sender(NULL, 32 * mailbox_msg_cost(STREAM_BYTES));
    skein_scope_init(&scope);
    for (uint32_t i = 0; i < peer_count; i++) {
        OPEN(&peers[i], 2 + i, .on_message = on_message, .tags = i == 0 ? "first,all" : "all");
        peer_join(&peers[i], &a);
        peers[i].handling_ns = (30 + 7 * i) * MS_NS;
    }
    for (uint32_t i = 0; i < peer_count * fiber_count; i++)
        EXPECT_IS(
            skein_spawn(&scope, "stream", send_stream, &peers[i % peer_count], SKEIN_STACK_LARGE),
            0);
    sleep_ns(SECOND_NS);
    const uint64_t deadline_ns = skein_deadline_in(5 * SECOND_NS);
    EXPECT(skein_cluster_send_tag(a.cluster, tag, large, bytes, NULL, NULL, deadline_ns) > 0);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    FLUSH(5 * SECOND_NS);
    for (uint32_t i = 0; i < peer_count; i++)
        skein_cluster_close(peers[i].cluster);
    close_sender();
}

HOST_SCENARIO(every_send_gets_its_turn)
{
    expect_turn(1, 1, "first", 10 * STREAM_BYTES);
    expect_turn(1, 1, "first", 40 * STREAM_BYTES); /* more than a quarter */
    expect_turn(1, 30, "first", STREAM_BYTES);
    expect_turn(1, 30, "first", 10 * STREAM_BYTES);
    expect_turn(2, 2, "all", STREAM_BYTES);
    expect_turn(6, 1, "first", 10 * STREAM_BYTES); /* at the limit of all queues */
    expect_turn(6, 1, "all", 5 * STREAM_BYTES);
}

/* Sends @request on the idle channel to b. **Returns** the one verdict of the report on it. */
static enum post_verdict
exchange(struct wire_writer *request)
{
    struct skein_msg_socket *socket = channel_find(a.cluster->post, &b.self.id)->socket;
    struct skein_msg reply;
    EXPECT_IS(skein_msg_send(socket, request->data, request->count, SKEIN_NEVER), 0);
    wire_writer_deinit(request);
    EXPECT_IS(skein_msg_recv(socket, &reply, skein_deadline_in(SECOND_NS)), 0);
    EXPECT_IS(reply.body.count, 6);
    enum post_verdict verdict = ((const uint8_t *)reply.body.data)[5];
    skein_msg_release(&reply, 1);
    return verdict;
}

static enum post_verdict
begin_batch(const char *letters)
{
    struct post *post = a.cluster->post;
    struct wire_writer out = {0};
    for (const char *at = letters; *at; at++)
        mailbox_msg_encode(&out, &(struct mailbox_msg){.guarantee = SKEIN_CLUSTER_ORDERED,
                                                       .stream = post->stream,
                                                       .id = ++post->last_id,
                                                       .body = bytes_borrow(at, 1)});
    wire_put_u8(&out, POST_TRAILER);
    wire_put_u64(&out, post->stream);
    return exchange(&out);
}

/* A sender that lacks the memory for a poll gives up its batch, but keeps the connection. */
HOST_SCENARIO(a_poll_hears_nothing_of_an_abandoned_batch)
{
    open_sender(NULL, 0);
    open_receiver();
    SEND("0", SKEIN_CLUSTER_ORDERED);
    FLUSH(SECOND_NS);
    b.handling_ns = 50 * MS_NS;
    EXPECT_IS(begin_batch("12"), POST_ACCEPTED);
    sleep_ns(2 * b.handling_ns);
    EXPECT_IS(begin_batch("3?"), POST_ACCEPTED);
    struct wire_writer poll = {0};
    wire_put_u8(&poll, POST_POLL);
    EXPECT_IS(exchange(&poll), POST_REFUSED);
    close_sender();
    close_receiver();
}
