/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: the functions of skein/partition.h accept what lies at their limits, refuse what lies
 * beyond with the documented code and a reason, and describe the map as it is. */
#include "cluster/partition/backup/transfer.h"
#include "replica/reconfig/steer.h"
#include "sim/world/net/net.h"
#include "tests/scenario/fixture/partitions.h"

/* ---- opening ---- */

#define ZONE_63 "123456789-123456789-123456789-123456789-123456789-123456789-123"

enum mistake {
    NO_DROP,
    GROUPS,
    SCHEME,
    LONG_ZONE,
    SPACE_IN_ZONE,
    NO_KEY_OF,
    EDITION,
    REPLICAS,
    READ_REPLICAS,
    PARTITIONS,
    PEERS,
    NO_ADDRESS,
    NUMBER,
    NO_NUMBER,
    NO_MACHINE,
    LOCKED,
    PORT,
    OTHER_NUMBER,
    OTHER_NAME,
    MEMBER,
    NO_MISTAKE
};

static const struct {
    int code;
    const char *text;
} refusals[NO_MISTAKE] = {[NO_DROP] = {-SKEIN_EINVALID, "`drop`"},
                          [GROUPS] = {-SKEIN_EINVALID, "group_count"},
                          [SCHEME] = {-SKEIN_EINVALID, "no such scheme"},
                          [LONG_ZONE] = {-SKEIN_EINVALID, "at most 63 bytes"},
                          [SPACE_IN_ZONE] = {-SKEIN_EINVALID, "no spaces"},
                          [NO_KEY_OF] = {-SKEIN_EINVALID, "both or neither"},
                          [EDITION] = {-SKEIN_EINVALID, "above the machine's edition"},
                          [REPLICAS] = {-SKEIN_EINVALID, "at most 7 replicas"},
                          [READ_REPLICAS] = {-SKEIN_EINVALID, "at most 4 read replicas"},
                          [PARTITIONS] = {-SKEIN_EINVALID, "at most 1024 partitions"},
                          [PEERS] = {-SKEIN_EINVALID, "the peers are not"},
                          [NO_ADDRESS] = {-SKEIN_EINVALID, "`address`"},
                          [NUMBER] = {-SKEIN_EINVALID, "from 1 to 65535"},
                          [NO_NUMBER] = {-SKEIN_EINVALID, "from 1 to 65535"},
                          [NO_MACHINE] = {-EDOM, "machine"},
                          [LOCKED] = {-SKEIN_EBUSY, "guest: cannot be locked"},
                          [PORT] = {-EADDRINUSE, "cannot listen for peers on port"},
                          [OTHER_NUMBER] = {-SKEIN_EIDENTITY, "belongs to node 65535"},
                          [OTHER_NAME] = {-SKEIN_EIDENTITY, "belongs to cluster \"elsewhere\""},
                          [MEMBER] = {-SKEIN_EIDENTITY, "the directory of a member"}};

static enum mistake mistake;

static int
refuse_to_open(void **out_machine, void *config)
{
    return -EDOM;
}

/* A data node of another cluster on node 1's machine, with each option at its limit or one past. */
static void
adjust(struct skein_partitions_options *options)
{
    static struct skein_machine_ops ops;
    ops = *options->replica.machine;
    ops.edition = 2;
    options->replica.machine = &ops;
    options->replica.cluster_name = mistake == OTHER_NAME ? "third" : "elsewhere";
    options->replica.data_dir = mistake == PORT ? "port" : mistake == MEMBER ? "data" : "guest";
    options->replica.node = mistake == OTHER_NUMBER ? 9 : UINT16_MAX + (mistake == NUMBER);
    options->replica.peers = mistake == PEERS ? "1=" : "1=10.0.0.6:9";
    options->replica.group_count = 1 + (mistake == GROUPS);
    options->address = mistake == NO_ADDRESS ? NULL
                       : mistake == PORT     ? options->address
                                             : "10.0.0.1:9";
    options->zone = mistake == LONG_ZONE ? ZONE_63 "4" : mistake == SPACE_IN_ZONE ? "a b" : ZONE_63;
    options->scheme = SKEIN_PARTITION_RANGES + (mistake == SCHEME);
    options->transaction_edition = 2 + (mistake == EDITION);
    options->policy = (struct skein_partition_policy){
        SKEIN_PARTITION_REPLICAS_MAX + (mistake == REPLICAS),
        SKEIN_PARTITION_READ_REPLICAS_MAX + (mistake == READ_REPLICAS),
        SKEIN_PARTITION_COUNT_MAX + (mistake == PARTITIONS)};
    if (mistake == NO_NUMBER)
        options->replica.node = 0;
    if (mistake == NO_MACHINE) { /* only a member opens one at once */
        ops.open = refuse_to_open;
        options->replica.node = 1;
        options->replica.peers = "1=10.0.0.1:10";
        options->replica.data_dir = "member";
    }
    if (mistake == NO_DROP)
        options->drop = NULL;
    if (mistake == NO_KEY_OF)
        options->key_of = NULL;
}

static int
open_guest(struct skein_partitions **out_node, enum mistake which)
{
    mistake = which;
    return sim_partitions_open_with(out_node, 1, ROOT_COUNT, (struct skein_partitions_options){0},
                                    adjust, t.why);
}

PARTITION_SCENARIO(open_with_mistakes, {0})
{
    struct skein_partitions *guest = NULL, *other;
    EXPECT(open_guest(&guest, NO_MISTAKE) == 0);
    for (enum mistake which = 0; which < NO_MISTAKE; which++)
        EXPECT_ERROR(open_guest(&other, which), refusals[which].code, refusals[which].text);

    /* Without its root, every call ends at its deadline. */
    uint64_t begun_ns = skein_now_ns(), session;
    EXPECT(skein_partitions_write(guest, "k", 1, "\1", 1, NULL, 0, in_ms(100)) == -SKEIN_ENOLEADER);
    EXPECT(skein_partitions_session_open(guest, 1000, &session, in_ms(100)) == -SKEIN_ENOLEADER);
    EXPECT(skein_partitions_list(guest, &t.status, NULL, 0, in_ms(100)) == -SKEIN_ENOLEADER);
    EXPECT_ERROR(skein_partitions_split(guest, 0, "k", 1, in_ms(100), t.why), -SKEIN_ENOLEADER,
                 "cannot read the map");
    EXPECT_ERROR(skein_partitions_rebalance(guest, in_ms(100), t.why), -SKEIN_ENOLEADER,
                 "may not have been updated");
    EXPECT(ms_since(begun_ns) >= 500 && ms_since(begun_ns) < 520);
    char why[SKEIN_WHY_BYTES_MAX];
    EXPECT(!partition_is_ready(partition_api_shard(guest), why) && strstr(why, "waits for the"));
    struct transfer_fetch fetch = {partition_api_shard(guest), .timeout_ns = MS_NS, .why = t.why};
    uint32_t slot;
    EXPECT_ERROR(transfer_fetch_snapshot(&fetch, 1, 0), -SKEIN_ENOLEADER, "no partition map yet");
    EXPECT_ERROR(transfer_fetch_one(&fetch, 1, 0, &slot), -SKEIN_ENOLEADER, "no partition map yet");
    skein_partitions_close(guest, soon());
    skein_partitions_close(NULL, soon());
    EXPECT(open_guest(&guest, NO_MISTAKE) == 0);
    skein_partitions_close(guest, soon());
}

/* ---- commands ---- */

static ssize_t
request(struct skein_partition_request given, uint64_t *out_value)
{
    given.key = given.command = "\1";
    given.key_bytes = given.command_bytes = 1;
    return skein_partitions_request(t.node, &given, out_value, 8, soon());
}

static int
read_padded(struct skein_transaction *transaction, void *arg)
{
    uint8_t query[5] = {1}, reply[4] = {0};
    wire_store(query + 1, *(size_t *)arg, 4);
    ssize_t n = skein_transaction_read(transaction, query, sizeof query, reply, 3);
    EXPECT(n < 0 || (reply[0] == t.counts[1] && reply[3] == 0));
    /* An error stays, whatever the body makes of it. */
    EXPECT(n >= 0 || skein_transaction_write(transaction, "\1", 1) == n);
    return n < 0 ? 0 : (int)n;
}

static int
write_and_give_up(struct skein_transaction *transaction, void *arg)
{
    EXPECT(skein_transaction_write(transaction, "\1", 1) == 0);
    return -EDOM;
}

static int
write_only(struct skein_transaction *transaction, void *arg)
{
    return skein_transaction_write(transaction, "\1", 1);
}

static void
use_sessions(void)
{
    uint64_t session, value;
    const uint64_t week_ms = UINT64_C(7) * 24 * 3600 * 1000;
    EXPECT(skein_partitions_session_open(t.node, 999, &session, soon()) == -SKEIN_EINVALID);
    EXPECT(skein_partitions_session_open(t.node, week_ms + 1, &session, soon()) == -SKEIN_EINVALID);
    EXPECT(skein_partitions_session_open(t.node, 1000, &session, soon()) == 0);
    EXPECT(skein_partitions_session_open(t.node, week_ms, &session, soon()) == 0);
    struct skein_partition_request once = {.write = true, .session = session, .sequence = 1};
    t.counts[1] += 2;
    for (int turn = 0; turn < 2; turn++) {
        EXPECT(request(once, &value) == 8 && value == t.counts[1] - 1);
        EXPECT(skein_partitions_transact_once(t.node, session, 2, write_only, NULL, soon()) == 0);
        /* The session keeps a negative result too. */
        EXPECT(skein_partitions_transact_once(t.node, session, 3,
                                              turn ? write_only : write_and_give_up, NULL,
                                              soon()) == -EDOM);
    }
    EXPECT(skein_partitions_transact_once(t.node, session, 1, write_only, NULL, soon()) ==
           -SKEIN_EINVALID);
    EXPECT(skein_partitions_transact_once(t.node, 0, 4, write_only, NULL, soon()) ==
           -SKEIN_EINVALID);
    for (once.sequence = 4; once.sequence < 40; once.sequence++)
        EXPECT(request(once, &value) == 8 && value == ++t.counts[1]);
    EXPECT(skein_partitions_transact_once(t.node, session, 2, write_only, NULL, soon()) ==
           -SKEIN_EREPEATED);
    once.sequence = 0;
    EXPECT(request(once, &value) == -SKEIN_EINVALID);
    EXPECT(request((struct skein_partition_request){.session = session, .sequence = 1001},
                   &value) == -SKEIN_EINVALID);
    EXPECT(skein_partitions_session_close(t.node, 0, soon()) == -SKEIN_EINVALID);
    EXPECT(skein_partitions_session_close(t.node, session, soon()) == 0);
    once.sequence = 1001;
    EXPECT(request(once, &value) == -SKEIN_ESESSION);
}

PARTITION_SCENARIO(use_commands, {.partition_count = 2}, SKEIN_PARTITION_RING)
{
    uint64_t value;
    uint8_t reply[4] = {0, 9, 9, 9};
    (void)settle(ROOT_COUNT);
    await_leaders();
    for (unsigned level = 0; level <= SKEIN_READ_STALE + 1; level++) {
        struct skein_partition_request read = {.level = level, .stale_ns = SECOND_NS};
        ssize_t n = request(read, &value);
        EXPECT(level > SKEIN_READ_STALE    ? n == -SKEIN_EINVALID
               : level == SKEIN_READ_LEASE ? n == -SKEIN_EREFUSED
                                           : n == 8 && value == t.counts[1]);
        read.write = true;
        EXPECT(level == 0 || request(read, &value) == -SKEIN_EINVALID);
    }
    EXPECT(skein_partitions_read(t.node, "\1", 1, "\1", 1, reply, 2, soon()) == 8);
    EXPECT(reply[0] == t.counts[1] && reply[1] == 0 && reply[2] == 9);
    use_sessions();
    size_t bytes = SKEIN_TRANSACTION_BYTES_MAX - 256;
    EXPECT(skein_partitions_transact(t.node, read_padded, &bytes, soon()) == (int)bytes + 8);
    bytes += 256;
    EXPECT(skein_partitions_transact(t.node, read_padded, &bytes, soon()) == -SKEIN_ETOOBIG);
    EXPECT(skein_partitions_transact(t.node, write_and_give_up, NULL, soon()) == -EDOM);
    increment_all();
}

/* ---- key ranges ---- */

struct parts {
    uint32_t count;
    uint64_t present[PARTITIONS_MAX];
};

static void
note_part(void *arg, const void *reply, size_t reply_bytes)
{
    struct parts *parts = arg;
    EXPECT(reply_bytes == 8 && parts->count < PARTITIONS_MAX);
    parts->present[parts->count++] = wire_load(reply, 8);
}

static int
split_at(uint32_t place, const void *key, size_t key_bytes)
{
    return skein_partitions_split(t.node, t.all[place].id, key, key_bytes, soon(), t.why);
}

PARTITION_SCENARIO(split_ranges, {0}, SKEIN_PARTITION_RANGES)
{
    uint8_t key[SKEIN_PARTITION_BOUND_BYTES + 1] = {16, [SKEIN_PARTITION_BOUND_BYTES - 1] = 5};
    struct parts parts = {0};
    (void)settle(ROOT_COUNT);
    EXPECT(t.status.partition_count == 1 && t.all[0].share == 1 && t.all[0].start_bytes == 0);
    EXPECT_REFUSED(split_at(0, NULL, 0), "has no middle");
    EXPECT_REFUSED(split_at(0, "", 0), "point is not inside");
    EXPECT_REFUSED(split_at(0, key, sizeof key), "at most 63 bytes");
    EXPECT(split_at(0, "\10", 1) == 0);
    list();
    EXPECT(t.all[0].splitting && !t.all[0].moving && !t.status.settled);
    EXPECT_REFUSED(split_at(0, "\4", 1), "in progress");
    EXPECT_REFUSED(skein_partitions_move(t.node, t.all[0].id, 1, 2, soon(), t.why),
                   "being moved or");
    EXPECT_REFUSED(skein_partitions_split(t.node, t.all[0].id + 1, "\11", 1, soon(), t.why),
                   "no such partition");
    (void)settle(ROOT_COUNT);
    EXPECT_REFUSED(split_at(0, "\10", 1), "point is not inside");
    EXPECT_REFUSED(split_at(1, "\10", 1), "point is not inside");
    EXPECT(split_at(1, key, sizeof key - 1) == 0);
    (void)settle(ROOT_COUNT);

    /* Counter 16 is a prefix of the last bound, and so lies before it. */
    EXPECT(t.status.partition_count == 3 && t.all[2].share > 0.33 && t.all[2].share < 0.34);
    EXPECT(t.all[1].start_bytes == 1 && t.all[1].start[0] == 8 && !t.all[1].dropping);
    EXPECT(t.all[2].start_bytes == sizeof key - 1 && memcmp(t.all[2].start, key, 63) == 0);
    EXPECT(skein_partitions_read_all(t.node, &(uint8_t){SIM_COUNTERS_PRESENT}, 1, note_part, &parts,
                                     soon()) == 0);
    EXPECT(parts.count == 3 && parts.present[0] == 0xff && parts.present[1] == 0x1ff00 &&
           parts.present[2] == 0xfe0000);
    for (size_t bytes = 62; bytes <= sizeof key; bytes++) {
        uint64_t present;
        EXPECT(skein_partitions_read(t.node, key, bytes, &(uint8_t){SIM_COUNTERS_PRESENT}, 1,
                                     &present, 8, soon()) == 8);
        EXPECT(present == parts.present[bytes < 63 ? 1 : 2]);
    }
    t.all[2].id = 77;
    EXPECT(skein_partitions_list(t.node, &t.status, t.all, 2, soon()) == 0);
    EXPECT(t.status.partition_count == 3 && t.all[2].id == 77 && t.status.sent_bytes > 0);
    EXPECT(logged_count("split aborted") == 0);
}

#define FAR_COUNT 24u
#define HOP_MS 20u

/* In turn, the partitions would take at least one round trip each. */
PARTITION_SCENARIO(read_distant_partitions_at_once, {3, 0, FAR_COUNT})
{
    struct sim_net_options *net = sim_net_options(t.sim->world.net);
    struct parts near = {0}, far = {0};
    const uint8_t query = SIM_COUNTERS_PRESENT;
    while (t.status.partition_count < FAR_COUNT)
        (void)settle(ROOT_COUNT);
    EXPECT(skein_partitions_read_all(t.node, &query, 1, note_part, &near, soon()) == 0);
    net->latency_ns_min = net->latency_ns_max = HOP_MS * MS_NS;
    sleep_ms(130000); /* an idle peer's round trip is sampled once a minute */
    uint64_t begun_ns = skein_now_ns();
    EXPECT(skein_partitions_read_all(t.node, &query, 1, note_part, &far, soon()) == 0);
    EXPECT(ms_since(begun_ns) < FAR_COUNT * HOP_MS);
    EXPECT(far.count == FAR_COUNT && memcmp(near.present, far.present, sizeof far.present) == 0);
}

static bool
drop_nothing(void *machine, const struct skein_partition_range *keep)
{
    t.result |= keep->start.count > SKEIN_PARTITION_BOUND_BYTES ||
                keep->end.count > SKEIN_PARTITION_BOUND_BYTES;
    return true;
}

static void
watch_drops(struct skein_partitions_options *options)
{
    options->drop = drop_nothing;
}

/* Whatever an entry of the log says, `drop` gets no bound that is longer than its room. */
PARTITION_SCENARIO(drop_a_malformed_range, {0}, SKEIN_PARTITION_RANGES, .adjust = watch_drops)
{
    const struct skein_partition_range keep = {SKEIN_PARTITION_RANGES, {UINT8_MAX}, {UINT8_MAX}};
    (void)settle(ROOT_COUNT);
    struct replica *root = partitions_of(1)->options.root;
    EXPECT(partition_api_prune(t.node, root, fence_generation(root), &keep,
                               &(struct wire_writer){0}, soon()) == 1);
    EXPECT(!t.result);
}

/* ---- placement ---- */

static int
set_policy(struct skein_partition_policy policy)
{
    return skein_partitions_set_policy(t.node, &policy, soon(), t.why);
}

static int
set_use(uint32_t number, enum skein_partition_use use)
{
    return skein_partitions_set_use(t.node, number, use, soon(), t.why);
}

static int
move(uint32_t from, uint32_t to)
{
    return skein_partitions_move(t.node, t.all[0].id, from, to, soon(), t.why);
}

/* Each replica in the map exists, in its role, and nothing else is a member. */
static void
expect_copies(uint32_t voter_count, uint32_t node_count)
{
    await_leaders();
    for (const struct skein_partition_info *one = t.all; one < t.all + t.status.partition_count;
         one++) {
        const struct replica *leader = replica_on(one->nodes[0], one->id);
        EXPECT(one->voter_count == voter_count && one->node_count == node_count);
        EXPECT(replica_roster(leader)->count == node_count);
        for (uint32_t i = 0; i < node_count; i++)
            EXPECT(!(replica_assignment(leader, one->nodes[i]).roles & RAFT_VOTER) ==
                   (i >= voter_count));
    }
    await_verdicts();
    EXPECT(count_replicas(REPLICA_REPORT_CURRENT) == node_count * t.status.partition_count);
}

PARTITION_SCENARIO(place_by_hand, {.replica_count = 2, .manual = true})
{
    (void)settle(ROOT_COUNT);
    uint32_t count = t.status.partition_count;
    set_running(4, true);
    (void)settle(4);
    sleep_ms(2000);
    EXPECT(settle(4) > 0 && holds(4) == 0 && t.status.partition_count == count);
    EXPECT(strcmp(partition_map_node(partition_api_shard(t.node)->map, 4)->zone, "b") == 0);
    uint32_t first = t.all[0].nodes[0], second = t.all[0].nodes[1];
    EXPECT_REFUSED(move(4, first), "source node has no replica");
    EXPECT_REFUSED(move(first, second), "already");
    EXPECT_REFUSED(move(first, 5), "unknown, draining");
    EXPECT_REFUSED(skein_partitions_move(t.node, 0, 1, 4, soon(), t.why), "still on every node");
    EXPECT(move(first, 4) == 0);
    list();
    EXPECT(t.all[0].moving && t.all[0].node_count == 2 && t.all[0].nodes[0] != first);
    EXPECT_REFUSED(move(second, 3), "being moved");
    (void)settle(4);
    expect_copies(2, 2);
    EXPECT(holds(4) == 1 && logged_count("replica removed") == 1);
    snprintf(t.why, sizeof t.why, UNTOUCHED);
    EXPECT(skein_partitions_rebalance(t.node, soon(), t.why) == 0 && strcmp(t.why, UNTOUCHED) == 0);
    (void)settle(4);
    for (uint32_t number = 1; number <= 4; number++)
        EXPECT(holds(number) == 4);

    EXPECT_REFUSED(set_policy((struct skein_partition_policy){8}), "at most 7");
    EXPECT(set_policy((struct skein_partition_policy){2, 0, SKEIN_PARTITION_COUNT_MAX,
                                                      .manual = true}) == 0);
    EXPECT(set_policy((struct skein_partition_policy){2, 1}) == 0);
    (void)settle(4);
    expect_copies(2, 3);
    EXPECT(set_policy((struct skein_partition_policy){3}) == 0);
    (void)settle(4);
    expect_copies(3, 3);

    EXPECT_REFUSED(set_use(5, SKEIN_PARTITION_DRAIN), "no such node");
    EXPECT_REFUSED(set_use(3, SKEIN_PARTITION_FORGET), "keeps the partition map");
    EXPECT_REFUSED(set_use(4, SKEIN_PARTITION_FORGET), "drain it first");
    EXPECT(set_use(5, SKEIN_PARTITION_FORGET) == 0 && set_use(4, SKEIN_PARTITION_DRAIN) == 0);
    EXPECT_REFUSED(set_use(3, SKEIN_PARTITION_DRAIN), "too few nodes");
    (void)settle(4);
    EXPECT(holds(4) == 0);
    EXPECT_REFUSED(move(1, 4), "unknown, draining");
    EXPECT(set_use(4, SKEIN_PARTITION_USE) == 0);
    (void)settle(4);
    EXPECT(holds(4) == 4 && holds(1) == 4 && holds(2) == 8); /* 1 and 4 share a zone */
    drain(4);
    (void)settle(4);
    set_running(4, false);
    EXPECT(set_use(4, SKEIN_PARTITION_FORGET) == 0);
    (void)settle(ROOT_COUNT);
    expect_copies(3, 3);
    EXPECT(logged_count("quarantined") + logged_count("split aborted") == 0);
}
