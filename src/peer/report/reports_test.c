/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: node 2 knows what node 1 reports, over a network that the test plays. It never goes back to
 * older figures, forgets those of a dead node, and costs nothing while there is nothing to say. */
#include "base/prng.h"
#include "peer/durations.h"
#include "peer/previous/internal.h"
#include "peer/table/entry.h"
#include "tests/support/clock_cases.h"

#define QUIET (15 * SECOND_NS)
#define USUAL SECOND_NS
#define TEXT(text) bytes_borrow(text, sizeof(text) - 1)

static struct {
    struct replica_link link;
    struct peer_node nodes[3];
    struct reports *sender, *receiver;
    struct peer_listener *listeners[3];
    enum peer_way way;
    bool is_member;
    struct bytes flying[4096];
    size_t flying_count, sent_count;
} t;

/* ---- the network ---- */

/* The fakes need to know only whose shard it is. */
struct peer_shard *
peer_shard_here(const struct peer_node *node)
{
    return (struct peer_shard *)&t.nodes[node->number];
}

void
peer_handle(struct peer_shard *shard, uint8_t type, peer_handler *handler, void *arg)
{
}

void
peer_listen(struct peer_shard *shard, struct peer_listener *listener)
{
    t.listeners[((struct peer_node *)shard)->number] = listener;
}

void
peer_unlisten(struct peer_listener *listener)
{
}

enum peer_way
peer_way_to(struct peer_shard *shard, uint32_t node)
{
    return t.way;
}

static int
fly(struct bytes message)
{
    skein_assert(t.flying_count < BASE_COUNT_OF(t.flying));
    t.flying[t.flying_count++] = bytes_copy(message.data, message.count);
    t.sent_count++;
    return 0;
}

int
peer_send(struct peer_shard *shard, uint32_t node, const struct peer_head *head, struct bytes first,
          struct bytes rest, bool ahead)
{
    return fly(first);
}

int
peer_send_apart(struct peer_shard *shard, uint32_t node, const struct peer_head *head,
                struct bytes first, struct bytes rest, bool ahead)
{
    return fly(first);
}

int
previous_call_send(struct peer_node *self, uint32_t node, enum peer_service service, uint64_t id,
                   struct bytes body, uint64_t wait_ns)
{
    EXPECT(service == (t.is_member ? PEER_NEWS : PEER_OPERATION));
    return fly(body);
}

static bool
is_connected(struct replica_link *link, uint32_t node)
{
    return t.is_member;
}

static bool
is_previous(struct replica_link *link, uint32_t node)
{
    return t.is_member && t.way == PEER_WAY_PREVIOUS;
}

static void
keep_alive(uint64_t keep_alive_ns)
{
    for (uint32_t node = 1; node <= 2; node++)
        peer_table_edit_profile(t.nodes[3 - node].table, node)->keep_alive_ns = keep_alive_ns;
}

static const struct replica_peer *
node_at(const void *unused, uint32_t index, bool *out_is_removed)
{
    static const struct replica_peer nodes[] = {{.node = 1}, {.node = 2}, {.node = 3}};
    *out_is_removed = index == 2;
    return &nodes[index];
}

/* The cluster has the nodes 1 and 2, and has had node 3. */
static void
list_cluster(void)
{
    peer_table_set_cluster(t.nodes[1].table, &(struct peer_cluster){1, 3, node_at});
}

static bool
take(uint32_t from, struct bytes message)
{
    struct wire_reader in = wire_reader_of(message.data, message.count);
    return reports_take(t.receiver, from, &in);
}

static void
land(size_t place, bool arrives)
{
    if (arrives)
        EXPECT(take(1, t.flying[place]));
    bytes_unref(&t.flying[place]);
    t.flying[place] = t.flying[--t.flying_count];
}

static void
land_all(bool arrive)
{
    while (t.flying_count > 0)
        land(0, arrive);
}

static bool
is_flying(size_t place, struct bytes wanted)
{
    return place < t.flying_count && t.flying[place].count == wanted.count &&
           memcmp(t.flying[place].data, wanted.data, wanted.count) == 0;
}

static void
around(clock_case_fn *body)
{
    static const struct replica_link_ops ops = {.connected = is_connected,
                                                .is_previous = is_previous};
    memset(&t, 0, sizeof t);
    t.link.ops = &ops;
    t.link.node = &t.nodes[1];
    t.way = PEER_WAY_CURRENT;
    for (uint32_t i = 1; i <= 2; i++)
        t.nodes[i] = (struct peer_node){&t.link, peer_table_open(i, "", 0, NULL, false), i};
    t.sender = t.nodes[1].reports = reports_open(&t.nodes[1]);
    t.receiver = reports_open(&t.nodes[2]);
    body();
    land_all(false);
    reports_close(t.sender);
    reports_close(t.receiver);
    for (uint32_t i = 1; i <= 2; i++)
        peer_table_close(t.nodes[i].table);
}

/* ---- the sender ---- */

static void
publish(int64_t keys, int64_t memory_bytes)
{
    struct node_report figures = {0};
    report_put_number(&figures, FIGURE_KEYS, keys);
    report_put_number(&figures, FIGURE_MEMORY_BYTES, memory_bytes);
    report_put_text(&figures, FIGURE_ZONE, "z");
    reports_publish(t.sender, REPORT_STATUS, &figures);
}

/* Offers @section ten times a second. Returns the number of messages. */
static size_t
offer_for(uint64_t seconds, enum report_section section, uint64_t keep_alive_ns)
{
    size_t before = t.sent_count;
    keep_alive(keep_alive_ns);
    for (uint64_t i = 0; i < 10 * seconds; i++) {
        reports_offer(t.sender, section, 2);
        land_all(true);
        sleep_ms(100);
    }
    return t.sent_count - before;
}

static int64_t
known(enum figure figure)
{
    return report_number_or(reports_current(t.receiver, REPORT_STATUS, 1), figure, -1);
}

/* ---- the cases ---- */

static void
a_cut_message_changes_nothing(void)
{
    publish(7, 300);
    reports_offer(t.sender, REPORT_STATUS, 2);
    for (size_t count = 0; count < t.flying[0].count; count++)
        EXPECT(!take(1, bytes_borrow(t.flying[0].data, count)));
    EXPECT(!reports_last(t.receiver, REPORT_STATUS, 1));
    /* Nobody else speaks for the receiver. */
    EXPECT(take(2, t.flying[0]) && !reports_last(t.receiver, REPORT_STATUS, 2));
}

#define HEAD(section, sequence) section "\1\0\0\0" sequence "\0\0\0\0\0\xb8\x0b\0\0"

static void
the_format_is_kept_and_can_grow(void)
{
    /* Keys are 300. Then come an unknown number, an unknown text, a number where a text belongs,
     * a figure of another section, a zone that is not UTF-8, and a flag. */
    EXPECT(take(1, TEXT(HEAD("\0", "\1") "\7\x12\xac\2\x80\x10\5\x81\x10\2no\2\1\x7a\2"
                                         "\x31\3z\xff\0\x2e\0")));
    const struct node_report *report = reports_current(t.receiver, REPORT_STATUS, 1);
    EXPECT(report_number(report, FIGURE_KEYS) == 300 && !report_has(report, FIGURE_URL));
    EXPECT(strcmp(report_text(report, FIGURE_ZONE), "z?"
                                                    "?") == 0);
    EXPECT(report_has(report, FIGURE_PARTITIONED) && !report_has(report, FIGURE_SHORTAGE));
    EXPECT(take(1, TEXT(HEAD("\x40", "\2") "\0")) && known(FIGURE_KEYS) == 300);
    EXPECT(!take(1, TEXT(HEAD("\0", "\3") "\1\x12\xff\xff\xff\xff\xff\xff\xff\xff\xff\1")));
    sleep_ms(2999);
    EXPECT(known(FIGURE_KEYS) == 300);
    sleep_ms(1);
    EXPECT(known(FIGURE_KEYS) == -1 && reports_last(t.receiver, REPORT_STATUS, 1));
}

static void
quiet_nodes_send_only_changes(void)
{
    publish(1, 100);
    EXPECT(offer_for(2, REPORT_STATUS, USUAL) >= 2);
    /* The interval doubles until it is a minute, and the report stays valid meanwhile. */
    size_t count = 0;
    for (int second = 0; second < 70; second++) {
        count += offer_for(1, REPORT_STATUS, QUIET);
        EXPECT(known(FIGURE_KEYS) == 1);
    }
    EXPECT(count == 6);
    publish(1, 200);
    EXPECT(offer_for(10, REPORT_STATUS, QUIET) == 0 && known(FIGURE_MEMORY_BYTES) == 100);
    EXPECT(offer_for(60, REPORT_STATUS, QUIET) == 1 && known(FIGURE_MEMORY_BYTES) == 200);
    publish(2, 200);
    EXPECT(offer_for(1, REPORT_STATUS, QUIET) == 1 && known(FIGURE_KEYS) == 2);

    /* A broken connection may have lost the report, which then waits for a new one. */
    t.way = PEER_WAY_NONE;
    t.listeners[1]->on_lost(t.listeners[1], 2);
    EXPECT(offer_for(1, REPORT_STATUS, QUIET) == 0);
    t.way = PEER_WAY_CURRENT;
    EXPECT(offer_for(70, REPORT_STATUS, QUIET) == 7);

    /* A new process of the receiver knows nothing. */
    struct wire_writer out = {0};
    reports_attach(t.receiver, REPORT_SPACE, &out);
    struct wire_reader in = wire_reader_of(out.data, out.count);
    EXPECT(reports_take(t.sender, 2, &in) && offer_for(1, REPORT_STATUS, QUIET) > 0);
    wire_writer_deinit(&out);
}

static bool
is_not_node(const void *excluded, uint32_t node)
{
    return node != *(const uint32_t *)excluded;
}

static void
a_shortage_lasts_while_it_is_repeated(void)
{
    list_cluster();
    shortage_publish(t.sender, (struct shortage_report){0});
    EXPECT(offer_for(5, REPORT_SHORTAGE, USUAL) == 0);
    shortage_publish(t.sender, (struct shortage_report){SHORT_OF_DISK, 99});
    EXPECT(t.sent_count == 1); /* at once, and not to the node that was removed */
    EXPECT(offer_for(10, REPORT_SHORTAGE, QUIET) >= 20);
    const struct short_node worst = shortage_worst(t.receiver, NULL, NULL);
    EXPECT(worst.reasons == SHORT_OF_DISK && worst.node == 1);
    EXPECT(shortage_least_room(t.receiver, NULL, NULL) == 99);
    EXPECT(shortage_worst(t.receiver, is_not_node, &worst.node).reasons == 0);
    EXPECT(shortage_least_room(t.receiver, is_not_node, &worst.node) == UINT64_MAX);
    EXPECT(shortage_worst(t.sender, NULL, NULL).reasons == 0);

    /* A silent node holds up writes for some seconds only. */
    sleep_ms(4000);
    EXPECT(shortage_worst(t.receiver, NULL, NULL).reasons == SHORT_OF_DISK);
    sleep_ms(500);
    EXPECT(shortage_worst(t.receiver, NULL, NULL).reasons == 0);
    EXPECT(shortage_least_room(t.receiver, NULL, NULL) == UINT64_MAX);

    /* The end of a shortage is repeated if it is lost, but not for ever. */
    EXPECT(offer_for(1, REPORT_SHORTAGE, USUAL) > 0);
    shortage_publish(t.sender, (struct shortage_report){0});
    land_all(false);
    EXPECT(offer_for(2, REPORT_SHORTAGE, USUAL) == 1);
    EXPECT(shortage_worst(t.receiver, NULL, NULL).reasons == 0);
    (void)offer_for(3, REPORT_SHORTAGE, USUAL);
    EXPECT(offer_for(60, REPORT_SHORTAGE, USUAL) == 0);
}

static void
former_nodes_are_forgotten(void)
{
    uint32_t count = 0;
    peer_table_set_member(t.nodes[2].table, &(struct replica_peer){.node = 100});
    for (uint32_t node = 100; node <= 102; node++)
        EXPECT(take(node, TEXT(HEAD("\0", "\1") "\0")));
    sleep_ms(PEER_MEMORY_NS / MS_NS);
    EXPECT(take(102, TEXT(HEAD("\0", "\2") "\0")) && take(103, TEXT(HEAD("\0", "\1") "\0")));
    for (uint32_t node = 100; node <= 103; node++)
        EXPECT((reports_last(t.receiver, REPORT_STATUS, node) != NULL) == (node != 101));
    for (uint32_t node = 0; (node = reports_next_node(t.receiver, node));)
        count++;
    EXPECT(count == 5);
}

/* The keys only grow, so the receiver must never see them shrink. */
static void
losses_and_delays_heal(void)
{
    int64_t keys = 0, seen = 0;
    for (uint64_t seed = 1; seed <= 100; seed++) {
        struct prng prng;
        prng_init(&prng, seed);
        for (int step = 0; step < 200; step++) {
            publish(keys += prng_below(&prng, 4) == 0, step);
            t.way = prng_below(&prng, 8) ? PEER_WAY_CURRENT : PEER_WAY_NONE;
            reports_offer(t.sender, REPORT_STATUS, 2);
            if (t.flying_count > 0 && prng_below(&prng, 3) == 0)
                land(prng_below(&prng, t.flying_count), prng_below(&prng, 4) != 0);
            int64_t now = report_number(reports_last(t.receiver, REPORT_STATUS, 1), FIGURE_KEYS);
            if (!EXPECT(now >= seen && now <= keys))
                fprintf(stderr, "seed %d, step %d\n", (int)seed, step);
            seen = now;
            sleep_ms(prng_below(&prng, 300));
        }
        t.way = PEER_WAY_CURRENT;
        (void)offer_for(2, REPORT_STATUS, USUAL);
        EXPECT(known(FIGURE_KEYS) == keys && known(FIGURE_MEMORY_BYTES) == 199);
    }
}

/* ---- release 0.10.0 ---- */

static void
the_last_release_gets_json_and_notes(void)
{
    t.way = PEER_WAY_PREVIOUS;
    for (int64_t keys = 0; keys < 2; keys++) {
        t.is_member = keys == 0;
        publish(keys, -1);
        reports_offer(t.sender, REPORT_STATUS, 2);
    }
    EXPECT(is_flying(0, TEXT("{\"report\":{\"keys\":0,\"zone\":\"z\"}}")));
    EXPECT(is_flying(1, TEXT("{\"news\":[{\"report\":{\"keys\":1,\"zone\":\"z\"}}]}")));
    /* Without a map, only the members' status messages have a shortage. */
    t.is_member = true;
    keep_alive(QUIET);
    shortage_publish(t.sender, (struct shortage_report){SHORT_OF_MEMORY, 8});
    EXPECT(t.flying_count == 2 && previous_status_shortage(&t.link, 2).room_bytes == 8);
    EXPECT(previous_status_version(&t.link) != 0);
    t.is_member = false;
    EXPECT(previous_status_version(&t.link) == 0 && !previous_status_shortage(&t.link, 2).reasons);
    list_cluster();
    shortage_publish(t.sender, (struct shortage_report){SHORT_OF_MEMORY, 9});
    EXPECT(is_flying(2, TEXT("\2\1\x09\0\0\0\0\0\0\0")) && is_flying(3, TEXT("\1")));

    previous_report_take_note(t.receiver, 1, t.flying[2]);
    previous_report_take_note(t.receiver, 1, TEXT("\2"));
    previous_report_take_note(t.receiver, 1, TEXT("\3\1\x09\0\0\0\0\0\0\0"));
    EXPECT(shortage_worst(t.receiver, NULL, NULL).reasons == SHORT_OF_DISK);
    EXPECT(shortage_least_room(t.receiver, NULL, NULL) == 9);

    previous_report_take_json(t.receiver, 1,
                              TEXT("{\"keys\":4,\"memory_bytes\":null,\"url\":\"a\\\"\",\"new\":1,"
                                   "\"closed\":true,\"silent\":[3],\"uptime_seconds\":5}"));
    sleep_ms(60000);
    const struct node_report *report = reports_current(t.receiver, REPORT_STATUS, 1);
    EXPECT(known(FIGURE_KEYS) == 4 && known(FIGURE_MEMORY_BYTES) == -1);
    EXPECT(known(FIGURE_UPTIME_SECONDS) == 65 && report_has(report, FIGURE_CLOSED));
    EXPECT(strcmp(report_text(report, FIGURE_URL), "a\"") == 0);
    EXPECT(strcmp(report_text(report, FIGURE_SILENT), "[3]") == 0);
}

static void
the_last_release_has_the_space_in_its_polls(void)
{
    static const uint8_t sample[35] = {5, 150, 0, 1, [11] = 2, [19] = 3, [27] = 4};
    struct wire_reader in = wire_reader_of(sample, sizeof sample - 1);
    struct wire_writer out = {0};
    struct wire_reader first = wire_reader_of("\xff\xff\xff\xff\xff\xff\xff\xff", 8);
    t.nodes[2].previous_calls = &(struct previous_calls){0};
    previous_space_take_first(t.receiver, &first);
    EXPECT(!previous_space_take_rest(t.receiver, 1, &in));
    in = wire_reader_of(sample, sizeof sample);
    EXPECT(previous_space_take_rest(t.receiver, 1, &in));
    const struct node_report *report = reports_last(t.receiver, REPORT_SPACE, 1);
    EXPECT(report_has(report, FIGURE_IS_ON_DISK) && report_has(report, FIGURE_EVICTS));
    EXPECT(!report_has(report, FIGURE_DIVIDES) && !report_has(report, FIGURE_WRITABLE_BYTES));
    EXPECT(report_number(report, FIGURE_STORED_PERCENT) == 150);
    EXPECT(report_number(report, FIGURE_HELD_BYTES) == 1);
    EXPECT(report_number(report, FIGURE_LIMIT_BYTES) == 2);
    EXPECT(report_number(report, FIGURE_SPARE_MEMORY_BYTES) == 3);
    EXPECT(report_number(report, FIGURE_SPARE_DISK_BYTES) == 4);

    struct node_report copy = *report; /* it has no texts */
    reports_publish(t.sender, REPORT_SPACE, &copy);
    previous_space_put_rest(t.sender, &out);
    previous_space_put_first(t.sender, &out);
    EXPECT(out.count == sizeof sample + 8 && memcmp(out.data, sample, sizeof sample) == 0);
    EXPECT(wire_load(out.data + sizeof sample, 8) == UINT64_MAX);
    wire_writer_deinit(&out);
}

int
main(void)
{
    static clock_case_fn *cases[] = {
        a_cut_message_changes_nothing,        the_format_is_kept_and_can_grow,
        quiet_nodes_send_only_changes,        a_shortage_lasts_while_it_is_repeated,
        former_nodes_are_forgotten,           losses_and_delays_heal,
        the_last_release_gets_json_and_notes, the_last_release_has_the_space_in_its_polls};
    return CLOCK_CASES_RUN(cases, around);
}
