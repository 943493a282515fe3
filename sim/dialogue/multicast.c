/* SPDX-License-Identifier: Apache-2.0 */
/* The statement for multicast DNS. */
#include <string.h>

#include "sim/dialogue/equipment.h"
#include "sim/mdns_link.h"
#include "sim/world/net.h"
#include "skein/fiber.h"

#define PACKET_BYTES 9000

void
dialogue_multicast(struct dialogue *dialogue, const struct dialogue_words *words)
{
    uint64_t deadline_ns = skein_deadline_in(dialogue->within_ns);
    uint8_t packet[PACKET_BYTES] = {0};
    struct iovec iov = {packet, sizeof packet};
    struct skein_datagram datagram = {.iov = &iov, .iov_count = 1};
    sim_net_options(dialogue->world->net)->loss_per_mille = 0; /* nothing repeats this query */
    int handle = sim_mdns_open(strcmp(words->at[1], "peer") == 0);
    dialogue->is_error = sim_mdns_send(handle, sim_mdns_group, words->at[2], words->bytes[2]) < 0;
    while (skein_datagram_recv(handle, &datagram, 1, deadline_ns) > 0) {
        if (datagram.addr.ip[15] > DIALOGUE_MACHINE_COUNT || !(packet[2] & 0x80))
            continue; /* its own, or a query */
        dialogue_print(dialogue, "<%u ", datagram.addr.ip[15]);
        dialogue_put(dialogue, packet, datagram.bytes);
        dialogue_print(dialogue, ">");
    }
    if (dialogue->reply.count == 0)
        dialogue_print(dialogue, "(silence)");
    skein_close(handle);
}
