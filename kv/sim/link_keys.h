/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_LINK_KEYS_H
#define SIM_LINK_KEYS_H

#include "peer/link.h"
#include "sim/world/world.h"

/*
 * Keys on the simulated link. There are no connections and no cryptography. Each message carries
 * what a handshake and a hello would have proved, and the receiver applies the real link's rules,
 * asking the replica about every key that it does not have.
 */

#define SIM_CREDENTIAL_BYTES_MAX 1024u

struct sim_proof {
    struct skein_public_key key;    /* the sender's */
    struct skein_public_key listed; /* the receiver's, as the sender would dial it */
    struct skein_public_key proved; /* the receiver's, as it has dialled the sender */
    bool impostor;                  /* no member has ever had this key */
    size_t credential_bytes;
    uint8_t credential[SIM_CREDENTIAL_BYTES_MAX];
};

/* One node's keys, and what it knows of the others', by node number. */
struct sim_link_keys {
    struct replica_keys own;
    struct skein_public_key listed[SIM_HOST_MAX + 1], proved[SIM_HOST_MAX + 1];
};

void sim_link_keys_init(struct sim_link_keys *keys, const struct skein_public_key *key,
                        const struct skein_public_key *previous);
/* sim_link_keys_list - @key is that of @node from now on; all zero: @node is no peer. */
void sim_link_keys_list(struct sim_link_keys *keys, uint32_t node,
                        const struct skein_public_key *key);
void sim_link_keys_prove(const struct sim_link_keys *keys,
                         const struct replica_link_handler *handler, uint32_t to,
                         struct sim_proof *out_proof);
/* sim_link_keys_judge - LINK_VERDICT_END if the handshake would have failed already. */
enum link_verdict sim_link_keys_judge(struct sim_link_keys *keys,
                                      const struct replica_link_handler *handler, uint32_t from,
                                      const struct sim_proof *proof);

#endif
