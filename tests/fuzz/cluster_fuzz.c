/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fuzz target: the decoders of src/cluster. The first byte picks one. Gossip and formation take a
 * sequence of packets, each after a length byte, so that their state is exercised too.
 */
#include "cluster/gossip/discovery/mdns_wire.h"
#include "cluster/gossip/discovery/source.h"
#include "cluster/gossip/formation/formation.h"
#include "cluster/gossip/message/post.h"
#include "cluster/recovery/reconciler.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t count);

#define STEP_NS UINT64_C(300000000)

static void
send_packet(void *owner, const struct skein_addr *to, struct bytes packet)
{
    skein_assert(packet.count <= GOSSIP_PACKET_BYTES_MAX);
}

static void
on_event(void *owner, enum gossip_event event, const struct gossip_node *member)
{
    struct cluster_meta meta;
    cluster_describe(member, &meta);
    (void)skein_cluster_has_tag(&meta.member, "a");
}

static void
on_diverged(void *owner, const struct skein_addr *addr)
{
}

static void
on_data(void *owner, const struct skein_public_key *from, struct bytes data)
{
}

static bool
next_packet(struct wire_reader *in, struct bytes *out_packet)
{
    uint8_t count = wire_get_u8(in);
    *out_packet = bytes_borrow(wire_get_raw(in, count), count);
    return !in->failed;
}

static void
fuzz_gossip(struct wire_reader in)
{
    struct gossip_options options = {
        .probe_ns = STEP_NS,
        .forget_ns = 20 * STEP_NS,
        .member_count_max = 5,
        .handler = {NULL, send_packet, on_event, on_diverged, on_data, on_data}};
    struct gossip *gossip = gossip_open(&options, 1);
    struct wire_writer state = {0};
    struct bytes packet;
    uint64_t now_ns = 1;
    for (; next_packet(&in, &packet); now_ns += STEP_NS) {
        if (packet.count && packet.data[0] == 0)
            (void)gossip_state_merge(gossip, packet, now_ns);
        else
            gossip_step(gossip, &(struct skein_addr){0}, packet, now_ns);
        skein_assert(gossip_tick(gossip, now_ns) > now_ns);
    }
    gossip_state_encode(gossip, &state);
    wire_writer_deinit(&state);
    gossip_close(gossip);
}

static void
fuzz_formation(struct wire_reader in)
{
    const struct formation_candidate candidates[] = {{{{0}}}, {{{1}}}, {{{2}}}};
    const struct formation_view view = {candidates, 3};
    struct formation formation;
    struct formation_message message;
    struct formation_output out;
    struct bytes packet;
    formation_init(&formation, &candidates[0].id, 3, NULL, 1);
    for (uint64_t step = 5; next_packet(&in, &packet); step++) {
        formation_tick(&formation, &view, step * STEP_NS, &out);
        if (formation_decode(packet, &message))
            formation_step(&formation, &view, &candidates[1 + step % 2].id, &message,
                           step * STEP_NS, &out);
    }
    formation_deinit(&formation);
}

static void
fuzz_mdns(struct bytes data)
{
    const struct mdns_self self = {"skein"};
    struct wire_writer out = {0};
    struct mdns_packet packet;
    if (mdns_decode(data, &self, &self.addr, &packet) && packet.asked)
        mdns_encode_response(&out, &self, packet.asked, MDNS_TTL_S, data);
    wire_writer_deinit(&out);
}

static void
fuzz_texts(struct bytes data)
{
    static struct sources sources;
    struct cluster_invitation invitation;
    char why[SKEIN_WHY_BYTES_MAX],
        *text = memcpy(mem_zalloc(data.count + 1), data.data, data.count);
    (void)!sources_parse(text, &sources, why);
    (void)cluster_ticket_parse(text, &invitation);
    mem_free(text);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t count)
{
    struct skein_cluster_message message;
    struct assignment assignment;
    if (count == 0)
        return 0;
    struct bytes rest = bytes_borrow(data + 1, count - 1);
    struct wire_reader in = wire_reader_of(rest.data, rest.count);
    switch (data[0] % 6) {
    case 0:
        fuzz_gossip(in);
        break;
    case 1:
        fuzz_formation(in);
        break;
    case 2:
        fuzz_mdns(rest);
        break;
    case 3:
        fuzz_texts(rest);
        break;
    case 4:
        (void)!assignment_decode(rest, &assignment);
        break;
    default:
        while (mailbox_msg_decode(&in, &message))
            skein_assert(message.count <= rest.count);
    }
    return 0;
}
