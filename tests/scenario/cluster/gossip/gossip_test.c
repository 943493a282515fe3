/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: one gossip machine keeps the rules of docs/design/membership.md among scripted members.
 * Their packets are written and read here, from that page. Member n has the id n and the port n.
 */
#include "cluster/gossip/gossip.h"

#include "tests/scenario/fixture/host.h"

#define SELF 1u
#define INTERVAL (600 * MS_NS)
#define FORGET_NS (1000 * INTERVAL)
#define MEMBERS_MAX 64u
#define HEAD_BYTES 53u
#define BROADCAST 8u
#define EVERYBODY UINT64_MAX

enum { PING = 1, ACK, PING_FOR, NACK, RUMOR, DIRECT, TYPE_END };

/* What the machine has sent and reported. */
struct tally {
    uint32_t packets[TYPE_END], to[TYPE_END][MEMBERS_MAX];
    uint32_t records[MEMBERS_MAX][GOSSIP_STATE_COUNT], accusers[MEMBERS_MAX];
    uint32_t events[GOSSIP_ON_LEFT + 1], event_count;
    uint32_t broadcasts, broadcast_left_ms, delivered, directs, diverged;
    uint32_t sequence[TYPE_END], target; /* of the last packet */
    uint64_t bytes;
};

static struct {
    struct gossip *gossip;
    uint64_t now_ns, digest, sent_bytes, sent_count;
    uint64_t acking, nacking, relaying; /* bits of members */
    uint64_t differs;                   /* added to their digest */
    struct {
        uint8_t type;
        uint32_t from, sequence;
    } answers[32];
    uint32_t answer_count;
    struct wire_writer packet;
    struct tally seen;
} net;

static struct skein_public_key
id_of(uint32_t member)
{
    return (struct skein_public_key){{(uint8_t)member, [7] = (uint8_t)(member * 37), [31] = 1}};
}

static struct skein_addr
addr_of(uint32_t member)
{
    return (struct skein_addr){.ip = {[15] = (uint8_t)member}, .port = (uint16_t)member};
}

static uint32_t
get_id(struct wire_reader *in, size_t bytes)
{
    const uint8_t *id = wire_get_raw(in, bytes);
    EXPECT(id && id[0] < MEMBERS_MAX && memcmp(id, id_of(id[0]).bytes, bytes) == 0);
    return id[0];
}

static void
get_record(struct wire_reader *in)
{
    uint8_t state = wire_get_u8(in);
    uint32_t member = get_id(in, 32);
    (void)wire_get_u64(in);
    if (state == BROADCAST) {
        net.seen.broadcasts++;
        net.seen.broadcast_left_ms = wire_get_u32(in);
        uint16_t count = wire_get_u16(in);
        const uint8_t *data = wire_get_raw(in, count);
        EXPECT(data && (count == 0 || (data[0] == 'x' && data[count - 1] == 'x')));
        return;
    }
    EXPECT(state < GOSSIP_STATE_COUNT);
    net.seen.records[member][state]++;
    if (state == GOSSIP_SUSPECT)
        net.seen.accusers[member] = wire_get_u32(in);
    if (state == GOSSIP_ALIVE) {
        const uint8_t *ip = wire_get_raw(in, 16);
        EXPECT(ip && ip[15] == member && wire_get_u16(in) == member);
        (void)wire_get_raw(in, wire_get_u16(in));
    }
}

static void
plan_answer(uint64_t members, uint8_t type, uint32_t from, uint32_t sequence)
{
    if (!(members >> from & 1))
        return;
    EXPECT(net.answer_count < BASE_COUNT_OF(net.answers));
    net.answers[net.answer_count].type = type;
    net.answers[net.answer_count].from = from;
    net.answers[net.answer_count++].sequence = sequence;
}

static void
on_send(void *owner, const struct skein_addr *to, struct bytes packet)
{
    struct wire_reader in = wire_reader_of(packet.data, packet.count);
    uint8_t type = wire_get_u8(&in);
    EXPECT(packet.count <= GOSSIP_PACKET_BYTES_MAX && type >= PING && type < TYPE_END);
    EXPECT_IS(get_id(&in, 32), SELF);
    EXPECT(get_id(&in, 8) == to->port && to->port != SELF);
    uint32_t sequence = net.seen.sequence[type] = wire_get_u32(&in);
    net.digest = wire_get_u64(&in);
    net.seen.packets[type]++;
    net.seen.to[type][to->port]++;
    net.seen.bytes = packet.count;
    net.sent_count++;
    net.sent_bytes += packet.count;
    if (type == PING)
        plan_answer(net.acking, ACK, to->port, sequence);
    if (type == PING_FOR) {
        net.seen.target = get_id(&in, 32);
        EXPECT(net.seen.target != to->port);
        plan_answer(net.nacking, NACK, to->port, sequence);
        plan_answer(net.relaying, ACK, to->port, sequence);
    }
    while (type != DIRECT && wire_left(&in) > 0 && !in.failed)
        get_record(&in);
    EXPECT(!in.failed);
}

static void
on_event(void *owner, enum gossip_event event, const struct gossip_node *member)
{
    EXPECT(member->id.bytes[0] != SELF);
    net.seen.events[event]++;
    net.seen.event_count++;
}

static void
on_diverged(void *owner, const struct skein_addr *addr)
{
    net.seen.diverged++;
}

static void
on_broadcast(void *owner, const struct skein_public_key *origin, struct bytes data)
{
    EXPECT(memcmp(origin, id_of(3).bytes, sizeof *origin) == 0);
    net.seen.delivered++;
}

static void
on_direct(void *owner, const struct skein_public_key *from, struct bytes data)
{
    EXPECT(from->bytes[0] == 2 && data.count == 2 && memcmp(data.data, "hi", 2) == 0);
    net.seen.directs++;
}

static void
begin(uint8_t type, uint32_t from, uint32_t sequence)
{
    net.packet.count = 0;
    wire_put_u8(&net.packet, type);
    wire_put_raw(&net.packet, id_of(from).bytes, 32);
    wire_put_raw(&net.packet, id_of(SELF).bytes, 8);
    wire_put_u32(&net.packet, sequence);
    wire_put_u64(&net.packet, net.digest + net.differs);
}

/* @detail: the bytes of metadata, or the accuser. */
static void
put_record(uint8_t state, uint32_t member, uint64_t incarnation, uint32_t detail)
{
    wire_put_u8(&net.packet, state);
    wire_put_raw(&net.packet, id_of(member).bytes, 32);
    wire_put_u64(&net.packet, incarnation);
    if (state == GOSSIP_SUSPECT)
        wire_put_u32(&net.packet, detail);
    if (state == GOSSIP_ALIVE) {
        wire_put_raw(&net.packet, addr_of(member).ip, 16);
        wire_put_u16(&net.packet, (uint16_t)member);
        wire_put_u16(&net.packet, (uint16_t)detail);
        wire_put_raw(&net.packet, fixture_text(detail), detail);
    }
}

/* **Returns** whether the machine finds it well formed. */
static bool
deliver(void)
{
    const struct skein_addr from = addr_of(net.packet.data[1]);
    uint64_t before = gossip_stats(net.gossip)->malformed_count;
    gossip_step(net.gossip, &from, bytes_borrow(net.packet.data, net.packet.count), net.now_ns);
    return gossip_stats(net.gossip)->malformed_count == before;
}

static void
tell(uint8_t state, uint32_t member, uint64_t incarnation, uint32_t detail)
{
    begin(RUMOR, 2, 0);
    put_record(state, member, incarnation, detail);
    EXPECT(deliver());
}

static void
say(uint8_t type, uint32_t from, uint32_t sequence)
{
    begin(type, from, sequence);
    EXPECT(deliver());
}

static bool
broadcast(uint64_t id, uint32_t left_ms, uint16_t bytes)
{
    begin(RUMOR, 2, 0);
    wire_put_u8(&net.packet, BROADCAST);
    wire_put_raw(&net.packet, id_of(3).bytes, 32);
    wire_put_u64(&net.packet, id);
    wire_put_u32(&net.packet, left_ms);
    wire_put_u16(&net.packet, bytes);
    wire_put_raw(&net.packet, fixture_text(bytes), bytes);
    return deliver();
}

/* The machine gets a tick only when it has asked for one, or after a packet. */
static void
step(uint64_t end_ns)
{
    uint64_t next_ns = gossip_tick(net.gossip, net.now_ns);
    EXPECT(next_ns > net.now_ns);
    if (net.answer_count == 0)
        net.now_ns = next_ns < end_ns ? next_ns : end_ns;
    for (uint32_t i = 0; i < net.answer_count; i++)
        say(net.answers[i].type, net.answers[i].from, net.answers[i].sequence);
    net.answer_count = 0;
}

static void
run(uint64_t ns)
{
    for (uint64_t end_ns = net.now_ns + ns; net.now_ns < end_ns;)
        step(end_ns);
}

/* **Returns** the time until *@count rises. */
static uint64_t
await(const uint32_t *count)
{
    uint64_t begun_ns = net.now_ns, at_ns = begun_ns;
    for (uint32_t before = *count; *count == before; step(UINT64_MAX))
        EXPECT((at_ns = net.now_ns) < begun_ns + FORGET_NS);
    net.now_ns = at_ns;
    return at_ns - begun_ns;
}

static void
forget(void)
{
    net.seen = (struct tally){0};
}

static const struct gossip_node *
member(uint32_t number)
{
    const struct skein_public_key id = id_of(number);
    return gossip_find(net.gossip, &id);
}

static uint64_t
health(void)
{
    return gossip_stats(net.gossip)->health_score;
}

/* Members 1 to @count, all with the incarnation 5, once they are old news. */
static void
start(uint32_t count, uint32_t count_max)
{
    const struct gossip_options options = {
        id_of(SELF),
        4,
        skein_random(),
        INTERVAL,
        FORGET_NS,
        count_max,
        {NULL, on_send, on_event, on_diverged, on_broadcast, on_direct}};
    const struct skein_addr addr = addr_of(SELF);
    memset(&net, 0, sizeof net);
    net.now_ns = SECOND_NS;
    net.acking = EVERYBODY;
    net.gossip = gossip_open(&options, net.now_ns);
    gossip_set_self(net.gossip, &addr, (struct bytes){0});
    for (uint32_t i = 2; i <= count; i++)
        tell(GOSSIP_ALIVE, i, 5, 0);
    EXPECT_IS(net.seen.events[GOSSIP_ON_JOINED], count - 1);
    run(1);
    EXPECT_IS(net.seen.packets[PING], 0); /* nodes that start together do not probe together */
    run(20 * INTERVAL - 1);
    forget();
}

static void
stop(void)
{
    const struct gossip_stats *stats = gossip_stats(net.gossip);
    uint64_t counts[GOSSIP_STATE_COUNT] = {0};
    for (uint32_t i = 0; i < gossip_count(net.gossip); i++) {
        const struct gossip_node *one = gossip_at(net.gossip, i);
        EXPECT(member(one->id.bytes[0]) == one && (i == 0) == (one->id.bytes[0] == SELF));
        counts[one->state]++;
    }
    EXPECT(memcmp(counts, stats->member_counts, sizeof counts) == 0);
    EXPECT(stats->sent_count == net.sent_count && stats->sent_bytes == net.sent_bytes);
    gossip_close(net.gossip);
    wire_writer_deinit(&net.packet);
}

static void
bring_into(enum gossip_state state, uint32_t number)
{
    if (state != GOSSIP_ALIVE)
        tell(state == GOSSIP_LEFT ? GOSSIP_LEFT : GOSSIP_SUSPECT, number, 5, 2);
    if (state == GOSSIP_FAILED)
        (void)await(&net.seen.events[GOSSIP_ON_FAILED]);
    EXPECT_IS(member(number)->state, state);
}

static void
check_precedence(enum gossip_state state, enum gossip_state told, uint64_t incarnation)
{
    /* A fresh report of failure is only a suspicion. */
    enum gossip_state next = told == GOSSIP_FAILED ? GOSSIP_SUSPECT : told;
    bool wins = told == GOSSIP_ALIVE ? incarnation > 5 : incarnation >= 5 && next > state;
    enum gossip_event event = next == GOSSIP_LEFT       ? GOSSIP_ON_LEFT
                              : next == GOSSIP_SUSPECT  ? GOSSIP_ON_SUSPECTED
                              : state == GOSSIP_SUSPECT ? GOSSIP_ON_CLEARED
                                                        : GOSSIP_ON_JOINED;
    start(4, 4);
    bring_into(state, 3);
    forget();
    tell(told, 3, incarnation, told == GOSSIP_SUSPECT ? 4 : 0);
    EXPECT_IS(member(3)->state, wins ? next : state);
    EXPECT_IS(member(3)->incarnation,
              wins || (next == state && next == GOSSIP_SUSPECT && incarnation > 5) ? incarnation
                                                                                   : 5);
    EXPECT_IS(net.seen.event_count, wins && next != state);
    EXPECT_IS(net.seen.events[event], net.seen.event_count);
    stop();
}

HOST_SCENARIO(precedence)
{
    for (int state = 0; state < GOSSIP_STATE_COUNT; state++)
        for (int told = 0; told < GOSSIP_STATE_COUNT; told++)
            for (uint64_t incarnation = 4; incarnation <= 6; incarnation++)
                check_precedence(state, told, incarnation);
    for (int state = 0; state < GOSSIP_STATE_COUNT; state++) {
        start(4, 5);
        bring_into(state, 3);
        tell(GOSSIP_ALIVE, 3, 6, GOSSIP_META_BYTES_MAX);
        EXPECT_IS(member(3)->meta_bytes, GOSSIP_META_BYTES_MAX);
        EXPECT_IS(net.seen.events[GOSSIP_ON_UPDATED], state <= GOSSIP_SUSPECT);
        tell(state, 9, 1, 0);
        EXPECT_IS(member(9) != NULL, state == GOSSIP_ALIVE);
        stop();
    }
}

HOST_SCENARIO(refutation)
{
    start(4, 4);
    tell(GOSSIP_ALIVE, SELF, 5, 0);
    tell(GOSSIP_ALIVE, SELF, 4, 9);
    run(INTERVAL);
    EXPECT(member(SELF)->incarnation == 5 && net.seen.records[SELF][GOSSIP_ALIVE] == 0);
    tell(GOSSIP_SUSPECT, SELF, 4, 2); /* the accuser has missed something */
    run(INTERVAL);
    EXPECT(member(SELF)->incarnation == 5 && net.seen.records[SELF][GOSSIP_ALIVE] > 0);
    tell(GOSSIP_ALIVE, SELF, 5, 9); /* an earlier process */
    EXPECT(member(SELF)->incarnation == 6 && member(SELF)->meta_bytes == 0 && health() == 0);
    for (uint64_t i = 1; i <= 12; i++) {
        tell((uint8_t)(1 + i % 3), SELF, 10 * i, 2);
        EXPECT(member(SELF)->state == GOSSIP_ALIVE && member(SELF)->incarnation == 10 * i + 1);
        EXPECT_IS(gossip_stats(net.gossip)->refuted_count, i);
        EXPECT_IS(health(), i < 8 ? i : 8);
    }
    /* Each answered probe restores a point, and takes an interval for each that is missing. */
    (void)await(&net.seen.packets[PING]);
    for (uint64_t score = 8; score > 0; score--) {
        EXPECT_IS(health(), score - 1);
        EXPECT_IS(await(&net.seen.packets[PING]), (score + 1) * INTERVAL);
    }
    EXPECT_IS(health(), 0);
    stop();
}

HOST_SCENARIO(probes)
{
    start(8, 8);
    tell(GOSSIP_LEFT, 8, 5, 0);
    run(20 * INTERVAL);
    forget();
    run(12 * INTERVAL);
    for (uint32_t i = 2; i <= 8; i++)
        EXPECT_IS(net.seen.to[PING][i], i < 8 ? 2 : 0);
    EXPECT(net.seen.bytes == HEAD_BYTES &&
           net.seen.packets[RUMOR] + net.seen.packets[PING_FOR] == 0);

    /* Helpers bridge a broken link. */
    net.acking = ~UINT64_C(8);
    net.relaying = EVERYBODY;
    forget();
    run(12 * INTERVAL);
    EXPECT(net.seen.target == 3 && net.seen.event_count == 0 && health() == 0);

    /* A probe has three rounds. Silent helpers put the blame on this node too. */
    for (int is_silent = 0; is_silent < 2; is_silent++) {
        net.relaying = 0;
        net.nacking = is_silent ? 0 : EVERYBODY;
        while (net.seen.to[PING][4] == 0 || net.seen.to[PING][3] > 0) {
            net.acking = EVERYBODY;
            forget();
            (void)await(&net.seen.packets[PING]);
        }
        net.acking = ~UINT64_C(8);
        (void)await(&net.seen.to[PING][3]);
        say(ACK, 3, net.seen.sequence[PING] - 1); /* of an earlier probe */
        for (int i = 0; i < 6; i++)
            say(NACK, 2, net.seen.sequence[PING] - 1);
        EXPECT_IS(await(&net.seen.events[GOSSIP_ON_SUSPECTED]), INTERVAL);
        EXPECT(net.seen.to[PING][3] == 3 && net.seen.packets[PING_FOR] == 6);
        EXPECT(member(3)->state == GOSSIP_SUSPECT && net.seen.accusers[3] == SELF);
        EXPECT_IS(gossip_stats(net.gossip)->health_score > 0 ||
                      await(&net.seen.packets[PING]) > INTERVAL,
                  is_silent);
        tell(GOSSIP_ALIVE, 3, 6 + (uint64_t)is_silent, 0);
    }
    stop();
}

/* Among @count members, with so many accusers. */
static uint64_t
suspicion_ns(uint32_t count, uint32_t accuser_count)
{
    start(count, count);
    for (uint32_t i = 0; i < 2 * accuser_count; i++)
        tell(GOSSIP_SUSPECT, 2, 5, 100 + i / 2);
    EXPECT_IS(net.seen.event_count, 1);
    uint64_t ns = await(&net.seen.events[GOSSIP_ON_FAILED]);
    stop();
    return ns;
}

HOST_SCENARIO(suspicion)
{
    EXPECT_IS(suspicion_ns(8, 1), 30 * INTERVAL);
    EXPECT_IN(suspicion_ns(8, 2), 15 * INTERVAL, 20 * INTERVAL);
    EXPECT_IN(suspicion_ns(8, 3), 8 * INTERVAL, 12 * INTERVAL);
    EXPECT_IS(suspicion_ns(8, 4), 5 * INTERVAL);
    EXPECT_IS(suspicion_ns(8, 6), 5 * INTERVAL);
    EXPECT_IS(suspicion_ns(32, 4), 6 * INTERVAL);
    /* A small cluster does not wait for accusers that it cannot have. */
    EXPECT_IS(suspicion_ns(2, 1), 5 * INTERVAL);
    EXPECT_IS(suspicion_ns(3, 1), 30 * INTERVAL);
    EXPECT_IS(suspicion_ns(3, 2), 5 * INTERVAL);
    EXPECT_IS(suspicion_ns(4, 3), 5 * INTERVAL);

    start(8, 8);
    tell(GOSSIP_SUSPECT, 3, 5, 2);
    run(2 * INTERVAL);
    tell(GOSSIP_FAILED, 3, 5, 0);
    tell(GOSSIP_SUSPECT, 4, 5, 2);
    EXPECT_IS(member(3)->state, GOSSIP_SUSPECT);
    run(INTERVAL / 2); /* half of the shortest suspicion is over */
    tell(GOSSIP_FAILED, 3, 5, 0);
    EXPECT_IS(member(3)->state, GOSSIP_FAILED);

    /* A further accuser is news, and the accused hears of it with every ping and ack. */
    run(10 * INTERVAL);
    forget();
    say(PING, 4, 77);
    say(PING, 3, 77);
    say(PING, 5, 78);
    EXPECT(net.seen.packets[ACK] == 3 && net.seen.sequence[ACK] == 78);
    EXPECT(net.seen.bytes == HEAD_BYTES && net.seen.records[3][GOSSIP_FAILED] == 1);
    (void)await(&net.seen.to[PING][4]);
    EXPECT_IS(net.seen.records[4][GOSSIP_SUSPECT], 2);
    tell(GOSSIP_SUSPECT, 4, 5, 7);
    say(PING, 5, 79);
    EXPECT_IS(net.seen.accusers[4], 7);
    stop();
}

static void
ask_for(uint32_t asker, uint32_t sequence, uint32_t target)
{
    begin(PING_FOR, asker, sequence);
    wire_put_raw(&net.packet, id_of(target).bytes, 32);
    EXPECT(deliver());
}

HOST_SCENARIO(blame)
{
    /* Half of the helpers are enough to clear this node. */
    start(5, 5);
    net.acking = ~UINT64_C(8);
    (void)await(&net.seen.to[PING][3]);
    net.acking = 0; /* an answer to the next probe would hide a lower health */
    for (int i = 0; i < 3; i++)
        say(NACK, 2, net.seen.sequence[PING]);
    (void)await(&net.seen.events[GOSSIP_ON_SUSPECTED]);
    EXPECT(net.seen.packets[PING_FOR] == 6 && health() == 0);
    stop();
}

HOST_SCENARIO(pings)
{
    /* A ping carries news, and its number is unlike those of an earlier process. */
    start(4, 4);
    tell(GOSSIP_ALIVE, 4, 6, 0);
    ask_for(2, 0, 3);
    EXPECT(net.seen.records[4][GOSSIP_ALIVE] == 1 && net.seen.sequence[PING] > 1000);
    stop();

    /* A node that is alone has nobody to tell its news to, and wakes once in an interval. */
    start(1, 4);
    net.now_ns = gossip_tick(net.gossip, net.now_ns);
    EXPECT_IS(gossip_tick(net.gossip, net.now_ns) - net.now_ns, INTERVAL);
    stop();
}

HOST_SCENARIO(helping)
{
    start(5, 5);
    net.acking = ~UINT64_C(8);
    net.relaying = EVERYBODY;
    ask_for(2, 77, 3);
    uint32_t first = net.seen.sequence[PING];
    run(MS_NS);
    ask_for(4, 88, 9); /* an unknown member */
    EXPECT_IN(await(&net.seen.to[NACK][2]), INTERVAL / 6, INTERVAL / 3 - MS_NS);
    EXPECT(net.seen.sequence[NACK] == 77 && net.seen.packets[NACK] == 1);
    EXPECT_IS(await(&net.seen.to[NACK][4]), MS_NS);
    EXPECT_IS(net.seen.packets[ACK], 0);
    say(ACK, 3, first); /* it is passed on although it is late, but only once */
    say(ACK, 3, first);
    EXPECT(net.seen.to[ACK][2] == 1 && net.seen.packets[ACK] == 1 && net.seen.sequence[ACK] == 77);
    for (uint32_t i = 0; i < 20; i++)
        ask_for(2, i, 5);
    run(4 * INTERVAL);
    EXPECT(net.seen.to[ACK][2] == 21 && net.seen.packets[NACK] == 2);
    stop();
}

HOST_SCENARIO(rumors)
{
    start(8, 8);
    tell(GOSSIP_ALIVE, 3, 6, 1);
    step(net.now_ns);
    EXPECT_IS(net.seen.packets[RUMOR], 3);
    EXPECT_IS(await(&net.seen.packets[RUMOR]), INTERVAL / 4);
    run(10 * INTERVAL);
    EXPECT_IS(net.seen.records[3][GOSSIP_ALIVE], 4 + 4 * 3 / 2);

    /* Only two of these fit into a packet. The newest go first, and all take turns. */
    forget();
    for (uint32_t i = 3; i <= 8; i++)
        tell(GOSSIP_ALIVE, i, 7, GOSSIP_META_BYTES_MAX);
    for (uint32_t i = 8; i > 2; i -= 2) {
        say(PING, 2, 0);
        EXPECT(net.seen.records[i][GOSSIP_ALIVE] == 1 &&
               net.seen.records[i - 1][GOSSIP_ALIVE] == 1);
    }
    run(10 * INTERVAL);
    for (uint32_t i = 3; i <= 8; i++)
        EXPECT_IS(net.seen.records[i][GOSSIP_ALIVE], 10);

    /* A packet is filled to its last byte, and no further. */
    for (uint32_t over = 0; over < 2; over++) {
        tell(GOSSIP_ALIVE, 3, 8 + over, GOSSIP_PACKET_BYTES_MAX - HEAD_BYTES - 3 * 61 - 800 + over);
        tell(GOSSIP_ALIVE, 4, 8 + over, 400);
        tell(GOSSIP_ALIVE, 5, 8 + over, 400);
        say(PING, 2, 0);
        EXPECT_IS(net.seen.bytes == GOSSIP_PACKET_BYTES_MAX, !over);
    }
    stop();
}

HOST_SCENARIO(broadcasts)
{
    uint8_t data[GOSSIP_BROADCAST_BYTES_MAX];
    const struct bytes longest = bytes_borrow(memset(data, 'x', sizeof data), sizeof data);
    start(1, 8);
    for (int i = 0; i < 100; i++) /* nobody is there to queue them for */
        EXPECT_IS(gossip_broadcast(net.gossip, longest, net.now_ns), 0);
    stop();
    start(2, 8);
    for (int i = 0; i < 3; i++)
        EXPECT_IS(gossip_broadcast(net.gossip, longest, net.now_ns), 0);
    run(10 * INTERVAL);
    EXPECT_IS(net.seen.broadcasts, 3 * 7);
    forget();
    EXPECT(broadcast(1, UINT32_MAX, 512) && broadcast(1, 1000, 512) && !broadcast(2, 1000, 513));
    say(PING, 2, 0);
    EXPECT(net.seen.delivered == 1 && net.seen.broadcast_left_ms == 20 * INTERVAL / MS_NS);
    run(10 * INTERVAL);
    EXPECT_IS(net.seen.broadcasts, 7);
    EXPECT(broadcast(3, 100, 0));
    net.now_ns += 40 * MS_NS;
    say(PING, 2, 0);
    EXPECT_IS(net.seen.broadcast_left_ms, 60);
    net.now_ns += 60 * MS_NS;
    run(INTERVAL);
    EXPECT_IS(net.seen.broadcasts, 8);

    /* They fill a packet to its last byte. */
    forget();
    for (uint64_t id = 4; id <= 6; id++)
        EXPECT(broadcast(id, 100, 332));
    say(PING, 2, 0);
    EXPECT(net.seen.broadcasts == 3 && net.seen.bytes == GOSSIP_PACKET_BYTES_MAX);

    /* Past 64 they are not passed on. Past 2,048 they could come twice, and so are dropped. */
    run(40 * INTERVAL);
    forget();
    for (uint64_t i = 1; i <= 2050; i++) {
        EXPECT(broadcast(100 + i, 1000, 1));
        EXPECT_IS(net.seen.delivered, i < 2048 ? i : 2048);
        EXPECT_IS(gossip_stats(net.gossip)->overflow_count, i > 64 ? i - 64 : 0);
    }
    run(39 * INTERVAL);
    EXPECT_IS(gossip_broadcast(net.gossip, longest, net.now_ns), -SKEIN_EAGAIN);
    run(2 * INTERVAL);
    for (int i = 0; i <= 64; i++)
        EXPECT_IS(gossip_broadcast(net.gossip, longest, net.now_ns), i < 64 ? 0 : -SKEIN_EAGAIN);
    stop();
}

/* The members change their metadata faster than the packets can spread it. */
HOST_SCENARIO(broadcasts_beside_news)
{
    start(8, 8);
    for (uint32_t i = 2; i <= 8; i++)
        tell(GOSSIP_ALIVE, i, 6, GOSSIP_META_BYTES_MAX);
    EXPECT(broadcast(1, 1000, GOSSIP_BROADCAST_BYTES_MAX));
    EXPECT(broadcast(2, 1000, GOSSIP_BROADCAST_BYTES_MAX));
    tell(GOSSIP_SUSPECT, SELF, 100, 2);
    say(PING, 2, 0);
    EXPECT(net.seen.broadcasts == 1 && net.seen.records[SELF][GOSSIP_ALIVE] == 1);
    for (uint32_t i = 2; i <= 8; i++)
        say(PING, 2, 0);
    EXPECT_IS(net.seen.broadcasts, 8);
    for (uint32_t i = 2; i <= 8; i++)
        EXPECT(net.seen.records[i][GOSSIP_ALIVE] > 0);
    stop();
}

HOST_SCENARIO(digests)
{
    start(4, 5);
    uint64_t digest = net.digest;
    tell(GOSSIP_ALIVE, 5, 1, 0);
    say(PING, 2, 0);
    EXPECT(net.digest != digest);
    tell(GOSSIP_LEFT, 5, 2, 0);
    tell(GOSSIP_SUSPECT, 3, 5, 2);
    say(PING, 2, 0);
    EXPECT(net.digest == digest);
    for (uint32_t i = 1; i <= 40; i++) {
        net.differs = i == 8 ? 0 : i;
        say(ACK, 2, 0);
        EXPECT_IS(net.seen.diverged, i < 8 ? 0 : i / 8 - 1);
    }
    for (int i = 0; i < 20; i++)
        say(ACK, 9, 0);
    EXPECT_IS(net.seen.diverged, 4);
    say(ACK, 2, 0);
    EXPECT_IS(net.seen.diverged, 5);
    /* The same difference counts also between matching digests. */
    for (uint32_t i = 1; i <= 16; i++) {
        net.differs = i % 2 == 0;
        say(ACK, 2, 0);
        EXPECT_IS(net.seen.diverged, 5 + i / 16);
    }
    /* So do pings from nodes that are not listed. */
    for (uint32_t i = 1; i <= 8; i++) {
        say(PING, 2, 0);
        say(PING, 9, 0);
        EXPECT_IS(net.seen.diverged, 6 + i / 8);
    }

    /* A newcomer does not repeat the list, and forms its own opinion of suspects. */
    struct wire_writer state = {0};
    gossip_state_encode(net.gossip, &state);
    stop();
    for (uint32_t count = 1; count <= 2; count++) {
        start(count, 5);
        EXPECT_IS(gossip_state_merge(net.gossip, bytes_borrow(state.data, 60), net.now_ns),
                  -SKEIN_EPROTO);
        EXPECT_IS(gossip_stats(net.gossip)->malformed_count, 1);
        EXPECT_IS(gossip_state_merge(net.gossip, bytes_borrow(state.data, state.count), net.now_ns),
                  0);
        EXPECT(gossip_count(net.gossip) == 4 && member(3)->state == GOSSIP_ALIVE);
        run(INTERVAL);
        for (uint32_t i = 3; i <= 4; i++)
            EXPECT_IS(net.seen.records[i][GOSSIP_ALIVE] > 0, count > 1);
        stop();
    }
    wire_writer_deinit(&state);
}

HOST_SCENARIO(the_dead)
{
    start(2, 2);
    net.acking = 0;
    (void)await(&net.seen.events[GOSSIP_ON_FAILED]);
    run(2 * INTERVAL);
    forget();
    run(40 * INTERVAL);
    EXPECT_IN(net.seen.packets[PING], 9, 11);
    EXPECT_IS(net.seen.records[2][GOSSIP_FAILED], net.seen.packets[PING]);
    run(FORGET_NS - 50 * INTERVAL);
    EXPECT(member(2));
    run(15 * INTERVAL);
    EXPECT(!member(2));
    stop();

    /* At the limit the dead make room, even in the middle of their probe. */
    start(40, 40);
    tell(GOSSIP_ALIVE, 41, 1, 0);
    EXPECT(!member(41) && gossip_stats(net.gossip)->overflow_count == 1);
    net.acking = ~UINT64_C(8);
    tell(GOSSIP_ALIVE, 3, 6, 10);
    (void)await(&net.seen.to[PING][3]);
    tell(GOSSIP_LEFT, 3, 6, 0);
    tell(GOSSIP_ALIVE, 41, 1, 0);
    EXPECT(member(41) && !member(3) && gossip_count(net.gossip) == 40);
    forget();
    run(39 * INTERVAL);
    EXPECT(net.seen.packets[PING_FOR] == 0 && net.seen.records[3][GOSSIP_LEFT] == 0);
    stop();
}

HOST_SCENARIO(leaving)
{
    for (uint32_t count = 4; count <= 20; count += 16) {
        start(count, count);
        tell(GOSSIP_LEFT, 3, 5, 0);
        gossip_leave(net.gossip, net.now_ns);
        EXPECT_IS(net.seen.packets[RUMOR], count == 4 ? 2 : 8);
        EXPECT_IS(net.seen.records[SELF][GOSSIP_LEFT], net.seen.packets[RUMOR]);
        tell(GOSSIP_SUSPECT, SELF, 9, 2);
        run(10 * INTERVAL);
        EXPECT(member(SELF)->state == GOSSIP_LEFT && member(SELF)->incarnation == 6);
        EXPECT(net.seen.packets[PING] == 0 && net.seen.to[RUMOR][3] == 0);
        stop();
    }
}

HOST_SCENARIO(bad_packets)
{
    start(4, 4);
    for (int kind = 0; kind <= GOSSIP_STATE_COUNT + 1; kind++) {
        if (kind == GOSSIP_STATE_COUNT)
            EXPECT(broadcast(1, 1000, 3));
        else if (kind > GOSSIP_STATE_COUNT)
            ask_for(2, 0, 3);
        else
            tell((uint8_t)kind, 3, 1, 3);
        while (--net.packet.count > 0)
            EXPECT_IS(deliver(), net.packet.count == HEAD_BYTES && kind <= GOSSIP_STATE_COUNT);
    }
    forget();
    for (int type = 0; type <= TYPE_END; type += TYPE_END) {
        begin((uint8_t)type, 2, 0);
        EXPECT(!deliver());
    }
    for (int i = 0; i < 3; i++) {
        begin(PING, 2, 0);
        put_record(i == 0 ? GOSSIP_STATE_COUNT : GOSSIP_ALIVE, 3, i == 1 ? UINT64_C(1) << 63 : 9,
                   GOSSIP_META_BYTES_MAX + (i == 2));
        EXPECT(!deliver());
    }
    begin(PING, 2, 0);
    net.packet.data[40]++; /* for a former owner of this address */
    EXPECT(deliver() && net.seen.packets[ACK] == 0 && net.seen.event_count == 0);

    begin(DIRECT, 2, 0);
    wire_put_raw(&net.packet, "hi", 2);
    EXPECT(deliver() && net.seen.directs == 1);
    for (uint32_t to = 4; to <= 5; to++) {
        const struct skein_public_key id = id_of(to);
        gossip_send_direct(net.gossip, &id,
                           bytes_borrow(fixture_text(1100), GOSSIP_DIRECT_BYTES_MAX));
    }
    EXPECT(net.seen.packets[DIRECT] == 1 && net.seen.bytes == HEAD_BYTES + GOSSIP_DIRECT_BYTES_MAX);
    stop();
}
