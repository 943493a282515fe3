/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: skein/replica.h and skein/members.h keep what they say of options, members and tickets,
 * whichever shard a call comes from.
 */
#include <errno.h>

#include "core/sched/internal.h"
#include "core/trace/trace.h"
#include "sim/library_tests.h"
#include "tests/scenario/fixture/counter.h"
#include "skein/call.h"

#define why replicas_why

static unsigned
any_shard(void)
{
    return (unsigned)(skein_random() % 2);
}

#define OPEN(node, count, ...) \
    EXPECT_IS(replicas_open(node, count, any_shard(), OPTIONS(__VA_ARGS__)), 0)
#define REFUSED(code, word, ...) \
    EXPECT(replicas_open(1, 1, 0, OPTIONS(__VA_ARGS__)) == (code) && strstr(why, word))

static int
refuse_to_open(void **out_machine, void *config)
{
    return -EPERM;
}

HOST_SCENARIO(bad_options)
{
    static const char *const lists[][2] = {{"0=a:1", "like 1="},
                                           {"1=a:1,65536=b:1", "like 1="},
                                           {"1", "like 1="},
                                           {"1=a:1,", "like 1="},
                                           {"1=a:0", "1 to 65535"},
                                           {"1=a:65536", "addresses"},
                                           {"1=a/b:1", "addresses"},
                                           {"1=999:1", "addresses"},
                                           {"1=x@a:1", "public key"},
                                           {"1=a:1,1=b:1", "node and address once: at \"1=b:1\""},
                                           {"1=a:1,9=a:1", "node and address once"},
                                           {"65535=aAzZ09-_.b:1", "not among"}};
    const struct skein_key key = fixture_key(1);
    struct skein_machine_ops failing = replicas_counter;
    char text[2048], public[SKEIN_PUBLIC_KEY_TEXT_BYTES];
    failing.open = refuse_to_open;
    skein_public_key_format(&key.public_key, public);
    for (size_t i = 0; i < BASE_COUNT_OF(lists); i++)
        REFUSED(-SKEIN_EINVALID, lists[i][1], .peers = lists[i][0]);
    REFUSED(-SKEIN_EINVALID, "at most 15 nodes", .peers = replicas_list(1, 16, false));
    for (size_t bytes = 127; bytes <= 128; bytes++) {
        snprintf(text, sizeof text, "2=%s:1", fixture_text(bytes));
        REFUSED(-SKEIN_EINVALID, bytes == 127 ? "not among" : "at most 127 bytes", .peers = text);
    }
    snprintf(text, sizeof text, "1=%s@a:1,2=%s@b:1", public, public);
    REFUSED(-SKEIN_EINVALID, "each key once", .peers = text, .key = &key);
    snprintf(text, sizeof text, "1=%s@a/b:1", public);
    REFUSED(-SKEIN_EINVALID, "at \"a/b:1\"", .peers = text, .key = &key);
    REFUSED(-SKEIN_EINVALID, "node 1 has a key, so", .peers = replicas_list(1, 1, true));
    REFUSED(-SKEIN_EINVALID, "node 2 has no key", .peers = replicas_list(1, 2, false), .key = &key);
    REFUSED(-SKEIN_EINVALID, "node 2 has no key", .peers = "1=127.0.0.1:1,2=127.0.0.1:2",
            .key = &key, .migrate_to_keys = true);
    REFUSED(-SKEIN_EINVALID, "peer_transport", .key = &key, .peer_transport = SKEIN_PEER_TLS + 1);
    REFUSED(-SKEIN_EINVALID, "need a key", .previous_key = &key, .segment_bytes = 1 << 30);
    REFUSED(-SKEIN_EINVALID, "a segment must have", .segment_bytes = (1 << 30) + 4096);
    REFUSED(-SKEIN_EINVALID, "name must have 1 to 64 bytes", .cluster_name = "");
    REFUSED(-SKEIN_EINVALID, "name must have 1 to 64 bytes", .cluster_name = fixture_text(65));
    REFUSED(-SKEIN_EINVALID, "peer_listen: ", .peer_listen = "x");
    EXPECT(replicas_open(1, 1, 0, OPTIONS(.peer_listen = "absent:7101")) < 0 && why[0]);
    EXPECT_IS(skein_file_remove_tree("/1"), 0);
    REFUSED(-ENOENT, "the key file /key: ", .key_file = "/key");
    REFUSED(-ENOENT, "the key file /old: ", .key = &key, .key_file = "/key",
            .previous_key_file = "/old");
    REFUSED(-ENOENT, "the ticket file /ticket: ", .ticket_file = "/ticket");
    EXPECT(replicas_open(1, 0, 0, OPTIONS(.node = 1)) == -SKEIN_EINVALID && strstr(why, "--peers"));
    EXPECT_IS(replicas_open(1, 1, 0, OPTIONS(.machine = &failing)), -EPERM);
    EXPECT(skein_replica_recover("/1", NULL, NULL, why) == -SKEIN_EINVALID &&
           strstr(why, "six callbacks"));

    /* The last value within each limit. */
    OPEN(2, 15, .cluster_name = fixture_text(64), .tick_ns = 60 * SECOND_NS, .election_ticks = 1000,
         .command_bytes_max = 63 << 20);
    OPEN(3, 3, .tick_ns = MS_NS, .election_ticks = 2, .peer_listen = "10.0.0.1:7200",
         .group_count = 3);
    OPEN(4, 4, .peers = "1=127.0.0.1:1,4=127.0.0.1:7104", .key = &key);
    EXPECT(strcmp(replicas_status(2).phase, "forming") == 0 && skein_replica_group(replicas[3], 2));
    EXPECT(!skein_replica_group(replicas[3], 3) &&
           skein_replica_group(replicas[3], 1) != skein_replica_group(replicas[3], 2));
    EXPECT_IS(skein_socket_listen(&(struct skein_addr[]){skein_sim_addr(1, 7200)}[0], 1),
              -EADDRINUSE);
    EXPECT_IS(replicas_write(2, SECOND_NS), -SKEIN_ENOLEADER);
    EXPECT(skein_members_transfer(replicas[2], 1, why) == -SKEIN_ENOTLEADER &&
           strstr(why, "no leader is known"));
    replicas_stop_all();
}

static void
write_in_vain(void *result)
{
    *(int64_t *)result = replicas_write(1, 20 * SECOND_NS);
}

/* A call from another shard ends when it is cancelled, or when its replica stops. */
HOST_SCENARIO(remote_calls)
{
    EXPECT_IS(replicas_open(1, 3, 1, OPTIONS(0)), 0);
    EXPECT(skein_replica_backup(replicas[1], "/none/backup", SKEIN_NEVER, why) == -ENOENT &&
           strstr(why, "/none/backup"));
    for (int stops = 0; stops < 2; stops++) {
        struct skein_scope scope;
        int64_t result = 0;
        uint64_t begun_ns = skein_now_ns();
        skein_scope_init(&scope);
        EXPECT_IS(skein_spawn(&scope, "write", write_in_vain, &result, SKEIN_STACK_LARGE), 0);
        sleep_ns(SOON);
        if (stops)
            replicas_stop(1);
        else
            skein_scope_cancel(&scope);
        skein_scope_join(&scope);
        EXPECT_IS(result, stops ? -SKEIN_ECLOSED : -SKEIN_ECANCELED);
        EXPECT(skein_now_ns() - begun_ns < 2 * SECOND_NS);
    }
}

static void
stop_first(void *arg)
{
    replicas_stop(1);
}

/* While a replica stops, calls from other shards get what the header says of a stopped one. The
 * caller's own deadline goes along with a call. */
HOST_SCENARIO(calls_during_stop)
{
    struct skein_member members[SKEIN_REPLICA_NODES_MAX];
    struct skein_members_status change = {.id = 1};
    struct skein_deadline deadline;
    struct skein_scope scope;
    int64_t result = 0;
    EXPECT_IS(replicas_open(1, 3, 1, OPTIONS(0)), 0);
    uint64_t begun_ns = skein_now_ns();
    skein_deadline_push(&deadline, begun_ns + SOON);
    EXPECT_IS(replicas_write(1, 20 * SECOND_NS), -SKEIN_EUNKNOWN);
    skein_deadline_pop(&deadline);
    EXPECT_IN(skein_now_ns() - begun_ns, SOON, 2 * SOON);
    skein_scope_init(&scope);
    EXPECT_IS(skein_spawn(&scope, "write", write_in_vain, &result, SKEIN_STACK_LARGE), 0);
    sleep_ns(SOON);
    EXPECT_IS(skein_spawn(&scope, "stop", stop_first, NULL, SKEIN_STACK_LARGE), 0);
    sleep_ns(SOON);
    skein_members_status(replicas[1], &change);
    EXPECT(strcmp(replicas_status(1).phase, "failed") == 0 && change.id == 0);
    EXPECT(skein_members_list(replicas[1], members) == 0 &&
           skein_replica_edition(replicas[1]) == 1);
    EXPECT_IS(replicas_write(1, SOON), -SKEIN_ECLOSED);
    skein_scope_join(&scope);
}

static int64_t
install_tracer(void *tracer)
{
    return trace_install(tracer);
}

/* A call from another shard stays in the caller's trace. */
HOST_SCENARIO(remote_traces)
{
    const struct skein_trace_context context = {{7}, {8}, SKEIN_TRACE_SAMPLED};
    struct tracer tracer = {.follow_parent = true}; /* it only counts what it cannot keep */
    struct skein_span span;
    EXPECT_IS(replicas_open(1, 1, 1, OPTIONS(0)), 0);
    replicas_lead(1);
    prng_init(&tracer.ids, 1);
    skein_waitq_init(&tracer.filled);
    EXPECT_IS(skein_call(1, install_tracer, &tracer, SKEIN_NEVER), true);
    trace_adopt(&span, &context);
    EXPECT_IS(replicas_write(1, SOON), 1);
    skein_span_end(&span, 0);
    EXPECT(tracer.overflow_count > 0);
    EXPECT_IS(skein_call(1, install_tracer, NULL, SKEIN_NEVER), true);
    replicas_stop_all();
}

/* ---- members ---- */

static uint64_t change_id;

static int
ask(uint32_t node, enum skein_members_kind kind, const char *nodes, bool force)
{
    why[0] = '\0';
    return skein_members_change(replicas[node], kind, nodes, force, &change_id, why);
}

#define DENIED(kind, nodes, code, words) \
    EXPECT(ask(1, SKEIN_MEMBERS_##kind, nodes, false) == (code) && strstr(why, words))
#define BEGIN(kind, nodes) EXPECT_IS(ask(1, SKEIN_MEMBERS_##kind, nodes, false), 0)
#define CHANGE(kind, nodes, members)                                                            \
    (BEGIN(kind, nodes), await_change(1, SKEIN_MEMBERS_DONE, 0, "as requested", 2 * SECOND_NS), \
     EXPECT(has_members(1, members)))

static bool
reports(uint32_t node, enum skein_members_state state, int failure, const char *note)
{
    struct skein_members_status status;
    skein_members_status(replicas[node], &status);
    return status.id == change_id && status.state == state && status.failure == failure &&
           strstr(status.note, note);
}

static void
await_change(uint32_t node, enum skein_members_state state, int failure, const char *note,
             uint64_t ns)
{
    AWAIT(reports(node, state, failure, note), ns);
}

/* @wanted is like "1 2 L4", where L marks a learner. */
static bool
has_members(uint32_t node, const char *wanted)
{
    struct skein_member members[SKEIN_REPLICA_NODES_MAX];
    char text[128] = "";
    for (uint32_t i = 0, at = 0, count = skein_members_list(replicas[node], members); i < count;
         i++)
        at += (uint32_t)snprintf(text + at, sizeof text - at, "%s%s%u", i ? " " : "",
                                 members[i].votes ? "" : "L", members[i].node);
    return strcmp(text, wanted) == 0;
}

static void
found_three(uint32_t group_count)
{
    for (uint32_t i = 1; i <= 3; i++)
        OPEN(i, 3, .group_count = group_count);
    replicas_lead(1);
}

static void
await_removal(uint32_t node, const char *words, uint64_t ns)
{
    AWAIT(skein_replica_failure(replicas[node], why) == -SKEIN_EREMOVED, ns);
    EXPECT(strstr(why, words) && replicas_write(node, SOON) < 0);
    replicas_stop(node);
}

HOST_SCENARIO(refusals)
{
    struct skein_member members[SKEIN_REPLICA_NODES_MAX];
    char ticket[SKEIN_TICKET_TEXT_BYTES];
    found_three(1);
    change_id = 0;
    EXPECT(reports(1, SKEIN_MEMBERS_NONE, 0, "") && reports(2, SKEIN_MEMBERS_NONE, 0, ""));
    EXPECT(ask(2, SKEIN_MEMBERS_REMOVE, "3", false) == -SKEIN_ENOTLEADER &&
           strstr(why, "node 1 leads"));
    EXPECT(ask(1, SKEIN_MEMBERS_SET + 1, "3", false) == -SKEIN_EINVALID &&
           strstr(why, "unknown kind"));
    DENIED(ADD, NULL, -SKEIN_EINVALID, "the nodes are not");
    DENIED(ADD, "4", -SKEIN_EINVALID, "node 4 needs an address");
    DENIED(SET, "1,4", -SKEIN_EINVALID, "node 4 needs an address");
    DENIED(ADD, replicas_list(4, 4, true), -SKEIN_EINVALID, "talks plaintext");
    DENIED(ADD, "4=10.0.0.1:7104,5=10.0.0.1:7103", -SKEIN_EINVALID, "node 3 has that address");
    DENIED(ADD, replicas_list(4, 16, false), -SKEIN_EINVALID, "more than 15 nodes");
    DENIED(SET, replicas_list(3, 16, false), -SKEIN_EINVALID, "together would be more than 15");
    DENIED(REMOVE, "4,3", -SKEIN_ENOTFOUND, "node 4 is not a member");
    DENIED(DEMOTE, "4", -SKEIN_ENOTFOUND, "node 4 is not a member");
    DENIED(REPLACE, "4,5=10.0.0.1:7105", -SKEIN_ENOTFOUND, "node 4 is not a member");
    DENIED(REPLACE, "2,3", -SKEIN_EINVALID, "node 3 is a voter already");
    EXPECT(skein_members_transfer(replicas[2], 3, why) == -SKEIN_ENOTLEADER &&
           strstr(why, "node 1 leads"));
    EXPECT(skein_members_transfer(replicas[1], 1, why) == -SKEIN_EINVALID &&
           strstr(why, "leads already"));
    EXPECT(skein_members_transfer(replicas[1], 4, why) == -SKEIN_EINVALID &&
           strstr(why, "node 4 is not a member"));
    EXPECT(skein_members_invite(replicas[2], NULL, false, 1, ticket, why) == -SKEIN_ENOTLEADER &&
           strstr(why, "not lead"));
    EXPECT_IS(skein_members_key(replicas[1], 1, &(struct skein_public_key){0}), -SKEIN_ENOTFOUND);
    CHANGE(REPLACE, "4,3", "1 2 3"); /* an earlier leader may have done it */

    /* A change that would leave no majority needs force. */
    replicas_stop(3);
    EXPECT_IS(replicas_write(2, SOON), 1);
    sleep_ns(SECOND_NS);
    for (uint32_t node = 1; node <= 2; node++) {
        members[3].node = 99;
        EXPECT(skein_members_list(replicas[node], members) == 3 && members[3].node == 99);
        EXPECT(members[0].answers == (node == 1) && members[1].answers == (node == 1) &&
               !members[2].answers);
        EXPECT_IS(members[1].match_index, node == 1 ? replicas_status(1).last_index : 0);
        EXPECT_IS(skein_replica_edition(replicas[node]), 3);
    }
    EXPECT(skein_members_transfer(replicas[1], 3, why) == -SKEIN_EINVALID &&
           strstr(why, "does not answer"));
    DENIED(REMOVE, "2", -SKEIN_EREFUSED, "of its 2 voters only 1 would answer (silent: node 3)");
    EXPECT_IS(ask(1, SKEIN_MEMBERS_DEMOTE, "2", true), 0);
    AWAIT(has_members(2, "1 L2 3"), SECOND_NS);
    EXPECT(replicas_write(1, 2 * SECOND_NS) < 0);
    OPEN(3, 3, 0);
    replicas_lead(1);
    CHANGE(REMOVE, "3", "1 L2");
    await_removal(3, "node 3 was removed from the cluster;", 3 * SECOND_NS);
    EXPECT(skein_members_transfer(replicas[1], 0, why) == -SKEIN_EINVALID &&
           strstr(why, "no other voter"));
    CHANGE(PROMOTE, "2", "1 2");
    EXPECT_IS(skein_members_transfer(replicas[1], 0, why), 0);
    AWAIT(replicas_status(2).leads, SOON);
    replicas_stop_all();
}

/* A change whose node never comes. */
HOST_SCENARIO(patience)
{
    found_three(1);
    BEGIN(ADD, replicas_list(4, 15, false));
    await_change(2, SKEIN_MEMBERS_RUNNING, 0, "waits for node 4 to be started, with node 1 in",
                 SECOND_NS);
    sleep_ns(3 * SECOND_NS);
    DENIED(REMOVE, "4", -SKEIN_EBUSY, "in progress (waits for node 4");
    replicas_stop(3);
    OPEN(3, 3, 0);
    await_change(3, SKEIN_MEMBERS_RUNNING, 0, "waits for node 4", 2 * SECOND_NS);
    sleep_ns(2 * SECOND_NS);
    CHANGE(REMOVE, "4", "1 2 3"); /* after 5 s another takes its place */
    await_change(3, SKEIN_MEMBERS_DONE, 0, "as requested", 200 * MS_NS);
    AWAIT(logged_count("\"a node is no longer a peer\" node=1 ") == 12, 3 * SECOND_NS);

    BEGIN(ADD_LEARNER, replicas_list(20, 31, false)); /* they get the places of those before */
    uint64_t begun_ns = skein_now_ns();
    await_change(1, SKEIN_MEMBERS_FAILED, -SKEIN_ETIMEDOUT, "waits for node 20", 61 * SECOND_NS);
    EXPECT(skein_now_ns() - begun_ns > 59 * SECOND_NS && logged_count("result=ETIMEDOUT") == 1);
    await_change(2, SKEIN_MEMBERS_FAILED, -SKEIN_ETIMEDOUT, "waits for node 20", 200 * MS_NS);
    sleep_ns(3 * SECOND_NS);
    OPEN(4, 4, .join = true);
    CHANGE(ADD_LEARNER, replicas_list(4, 4, false), "1 2 3 L4");

    BEGIN(ADD, replicas_list(5, 5, false));
    await_change(2, SKEIN_MEMBERS_RUNNING, 0, "waits for node 5", SECOND_NS);
    replicas_lead(2);
    EXPECT(reports(1, SKEIN_MEMBERS_FAILED, -SKEIN_ENOTLEADER, "leadership was lost"));
    EXPECT(reports(3, SKEIN_MEMBERS_FAILED, -SKEIN_ENOTLEADER, "leadership"));
    EXPECT_IS(ask(2, SKEIN_MEMBERS_ADD, replicas_list(5, 5, false), false), 0);
    await_change(1, SKEIN_MEMBERS_RUNNING, 0, "waits for node 5", SECOND_NS);
    replicas_stop(2);
    await_change(1, SKEIN_MEMBERS_FAILED, -SKEIN_ENOTLEADER, "leadership", 3 * SECOND_NS);
    replicas_stop_all();
}

static void
change_with_groups(uint32_t group_count)
{
    found_three(group_count);
    EXPECT_IS(replicas_write(1, SOON), 1);
    for (uint32_t i = 4; i <= 7; i++)
        OPEN(i, 7, .join = true, .group_count = group_count);
    CHANGE(ADD_LEARNER, replicas_list(4, 4, false), "1 2 3 L4");
    CHANGE(REPLACE, "4,5=10.0.0.1:7105", "1 2 3 L5");
    CHANGE(ADD_LEARNER, "5=10.0.0.1:7105", "1 2 3 L5");
    CHANGE(REPLACE, "2,5=10.0.0.1:7105", "1 3 5");
    await_removal(4, "node 4 was removed", 3 * SECOND_NS);
    await_removal(2, "node 2 was removed", 3 * SECOND_NS);
    replicas_stop(3);
    CHANGE(SET, "1,5,7=10.0.0.1:7107,6=10.0.0.1:7106", "1 5 6 7");
    AWAIT(has_members(7, "1 5 6 7") && strcmp(replicas_status(7).phase, "running") == 0,
          200 * MS_NS);
    EXPECT(replicas_write(7, SOON) == 2 && logged_count("\"was admitted\" node=7") == group_count);

    /* A leader that is to go hands over to one that stays. */
    BEGIN(REMOVE, "1,5,7");
    await_change(1, SKEIN_MEMBERS_FAILED, -SKEIN_ENOTLEADER, "handed over to node 6", 200 * MS_NS);
    AWAIT(replicas_status(6).leads, SOON);
    sleep_ns(200 * MS_NS); /* a follower that lags would learn of its removal only much later */
    EXPECT_IS(ask(6, SKEIN_MEMBERS_REMOVE, "1,5,7", false), 0);
    await_change(6, SKEIN_MEMBERS_DONE, 0, "as requested", 2 * SECOND_NS);
    EXPECT(has_members(6, "6") && replicas_write(6, SOON) == 3);
    for (uint32_t group = 1; group < group_count; group++)
        EXPECT_IS(skein_replica_write(skein_replica_group(replicas[6], group), "", 0, NULL, 0,
                                      skein_deadline_in(SOON)),
                  8);
    await_removal(1, "node 1 was removed from the cluster;", 3 * SECOND_NS);
    await_removal(5, "node 5 was removed", SECOND_NS);
    await_removal(7, "node 7 was removed", SECOND_NS);
    EXPECT_IS(logged_count("taken out of the cluster") +
                  logged_count("cannot set up a link to a peer"),
              0);
    replicas_stop_all();
}

HOST_SCENARIO(changes)
{
    change_with_groups(1);
}

HOST_SCENARIO(changes_of_groups)
{
    change_with_groups(3);
}

/* ---- tickets ---- */

static int
invite(const char *node, uint64_t valid_s, char out_ticket[SKEIN_TICKET_TEXT_BYTES])
{
    return skein_members_invite(replicas[1], node, false, valid_s, out_ticket, why);
}

static void
expect_turned_away(const char *ticket, uint32_t key_number, const char *words)
{
    const struct skein_key key = fixture_key(key_number);
    OPEN(9, 0, .ticket = ticket, .key = &key);
    AWAIT(skein_replica_failure(replicas[9], why) == -SKEIN_EREFUSED, 3 * SECOND_NS);
    EXPECT(strstr(why, words));
    replicas_stop(9);
    EXPECT_IS(skein_file_remove_tree("/9"), 0);
}

/* The leader restarts right after each ticket, and must still choose another number. */
HOST_SCENARIO(ticket_numbers_outlast_the_leader)
{
    static char text[SKEIN_TICKET_TEXT_BYTES];
    const struct skein_key key = fixture_key(1);
    for (uint32_t round = 0; round < 3; round++) {
        OPEN(1, 1, .key = &key, .peer_transport = SKEIN_PEER_TLS);
        replicas_lead(1);
        EXPECT_IS(invite(NULL, 60, text), 0);
        skein_replica_close(replicas[1], 0);
        replicas[1] = NULL;
    }
    EXPECT(logged_count("for=2 valid_s") == 1 && logged_count("for=3 valid_s") == 1 &&
           logged_count("for=4 valid_s") == 1);
}

HOST_SCENARIO(tickets)
{
    static char texts[4][SKEIN_TICKET_TEXT_BYTES], spare[2 * SKEIN_TICKET_TEXT_BYTES];
    const struct skein_key keys[] = {fixture_key(0), fixture_key(1), fixture_key(2),
                                     fixture_key(3)};
    struct skein_member members[SKEIN_REPLICA_NODES_MAX];
    struct skein_public_key listed;
    EXPECT_IS(skein_key_store(&keys[1], "/key"), 0);
    OPEN(1, 1, .key_file = "/key", .peer_transport = SKEIN_PEER_TLS, .group_count = 2);
    replicas_lead(1);
    DENIED(ADD, replicas_list(2, 2, false), -SKEIN_EINVALID, "node 2 needs a key");
    snprintf(spare, sizeof spare, "2%s", replicas_list(1, 1, true) + 1);
    DENIED(ADD, spare, -SKEIN_EINVALID, "node 1 has that key");
    EXPECT(invite(NULL, 0, spare) == -SKEIN_EINVALID && strstr(why, "30 days"));
    EXPECT(invite(NULL, 30 * 86400 + 1, spare) == -SKEIN_EINVALID && strstr(why, "30 days"));
    EXPECT(invite(replicas_list(2, 2, true), 1, spare) == -SKEIN_EINVALID &&
           strstr(why, "names no key"));
    EXPECT(invite("2=10.0.0.1:7101", 1, spare) == -SKEIN_EINVALID && strstr(why, "already"));
    EXPECT(invite("x", 1, spare) == -SKEIN_EINVALID && strstr(why, "the node is not"));

    /* Several can be out at once, even if the clock goes back. A node on the same machine takes the
     * port that lies as far from the member's as its number does. */
    EXPECT_IS(invite(NULL, 30 * 86400, texts[0]), 0);
    fixture_host()->wall_offset_ns -= (int64_t)SECOND_NS;
    EXPECT_IS(skein_members_invite(replicas[1], NULL, true, 60, texts[1], why), 0);
    EXPECT(invite("3=10.0.0.1:7109", 60, texts[2]) == 0 &&
           invite("4=10.0.0.1:7109", 60, texts[3]) == 0);
    EXPECT(logged_count("\"ticket issued\" node=1 for=3 valid_s=60") == 2 &&
           !strpbrk(texts[0], "+/="));
    snprintf(spare, sizeof spare, "\xef\xbb\xbf%.40s\r\n %.4000s\n", texts[0], texts[0] + 40);
    EXPECT_IS(skein_file_store("/ticket", spare, strlen(spare), 0600), 0);
    OPEN(2, 0, .ticket_file = "/ticket", .key = &keys[2]);
    OPEN(3, 0, .ticket = texts[1], .key = &keys[3]);
    AWAIT(has_members(1, "1 2 L3") && has_members(3, "1 2 L3"), 10 * SECOND_NS);
    EXPECT(skein_members_list(replicas[1], members) == 3 &&
           strcmp(members[2].addr, "10.0.0.1:7103") == 0);
    EXPECT(skein_members_key(replicas[2], 3, &listed) == 0 &&
           skein_public_key_equal(&listed, &keys[3].public_key));
    EXPECT(logged_count("over=quic") == 0 && logged_count("redeeming a ticket") == 2);
    EXPECT(logged_count("promoting an invited node") == 1 && skein_replica_group(replicas[3], 1));
    sleep_ns(2 * SECOND_NS);
    expect_turned_away(texts[2], 9, "is taken");
    expect_turned_away(texts[3], 2, "is taken"); /* the key of a member */

    /* A ticket stays used when its node moves or is removed. */
    CHANGE(ADD_LEARNER, "3=10.0.0.1:7103", "1 2 L3");
    EXPECT_IS(skein_members_key(replicas[1], 3, &listed), 0);
    CHANGE(REMOVE, "3", "1 2");
    await_removal(3, "was removed", 15 * SECOND_NS);
    expect_turned_away(texts[1], 9, "has been used");
    replicas_lead(2);
    EXPECT_IS(ask(2, SKEIN_MEMBERS_REMOVE, "1", false), 0);
    await_removal(1, "was removed", 15 * SECOND_NS);
    replicas_stop_all();

    EXPECT(replicas_open(9, 0, 0, OPTIONS(.ticket = texts[3])) == -SKEIN_EINVALID &&
           strstr(why, "need a key"));
    for (size_t count = strlen(texts[3]); count-- > 0; texts[3][count] = '\0') {
        if (count % 8 != 0)
            continue;
        texts[3][count] = texts[3][count] == 'A' ? 'g' : 'A';
        EXPECT(replicas_open(9, 0, 0, OPTIONS(.ticket = texts[3], .key = &keys[0])) ==
                   -SKEIN_EINVALID &&
               strstr(why, "ticket"));
    }
    REFUSED(-SKEIN_EINVALID, "too long", .ticket = fixture_text(5000));
    REFUSED(-SKEIN_EINVALID, "characters that do not belong", .ticket = "skein-*");
    texts[2][7] = 'w'; /* version 3 */
    REFUSED(-SKEIN_EINVALID, "newer version", .ticket = texts[2]);
}

static bool
has_key(uint32_t node, const struct skein_key *key)
{
    struct skein_public_key listed;
    return skein_members_key(replicas[1], node, &listed) == 0 &&
           skein_public_key_equal(&listed, &key->public_key);
}

/* Keys are recorded only when every member has shown its own, and a new one needs the old one. */
HOST_SCENARIO(rotation)
{
    const struct skein_key keys[] = {fixture_key(0), fixture_key(1), fixture_key(2),
                                     fixture_key(3)};
    found_three(1);
    for (uint32_t node = 3; node >= 1; node--) {
        EXPECT(replicas_write(1, 3 * SECOND_NS) > 0 &&
               logged_count("recording the members' keys") == 0);
        replicas_stop(node);
        OPEN(node, 3, .key = &keys[node], .migrate_to_keys = true);
        sleep_ns(3 * SECOND_NS);
    }
    AWAIT(has_key(1, &keys[1]) && has_key(2, &keys[2]) && has_key(3, &keys[3]), 10 * SECOND_NS);
    replicas_lead(1);

    /* The leader's own key, and then a follower's. */
    for (uint32_t node = 1; node <= 2; node++) {
        const struct skein_key next = fixture_key(10 + node);
        replicas_stop(node);
        OPEN(node, 3, .key = &next, .previous_key = &keys[node]);
        AWAIT(has_key(node, &next), 10 * SECOND_NS);
        AWAIT(replicas_write(node, SECOND_NS) > 0, 10 * SECOND_NS);
    }
    EXPECT(logged_count("recording a rotated key") >= 2);
    sleep_ns(3 * SECOND_NS);

    /* A node whose key the others do not list ends, but not before they could have caught up. */
    for (int endorsed = 0; endorsed < 2; endorsed++) {
        replicas_stop(3);
        OPEN(3, 3, .key = &keys[0], .previous_key = endorsed ? &keys[2] : NULL,
             .peers = replicas_list(1, 3, true));
        uint64_t begun_ns = skein_now_ns();
        AWAIT(skein_replica_failure(replicas[3], why) == -SKEIN_EIDENTITY, 10 * SECOND_NS);
        EXPECT(strstr(why, "another key for node 3") && skein_now_ns() - begun_ns > 2 * SECOND_NS);
        EXPECT(has_key(3, &keys[3]));
    }
    replicas_stop_all();
}
