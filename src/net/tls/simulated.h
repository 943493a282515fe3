/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_TLS_SIMULATED_H
#define NET_TLS_SIMULATED_H

#include "skein/key.h"

/*
 * The keys and certificates of a simulated cluster (core/stand_in_cluster.h). They derive from the
 * machines' numbers, so they are the same in every run, and they are no secret. Their authority is
 * therefore trusted only on the machines of such a run.
 */

#define TLS_SIMULATED_PEM_BYTES 1024

struct tls_simulated_node {
    char key[TLS_SIMULATED_PEM_BYTES];         /* for its peers, as skein_key_store writes it */
    char certificate[TLS_SIMULATED_PEM_BYTES]; /* for its clients, and of the same key */
};

/* Both return 0; -SKEIN_ENOMEM; -EOPNOTSUPP in a build without TLS. @node begins at 1. */
int tls_simulated_key(uint32_t node, struct skein_key *out_key) SKEIN_MUST_CHECK;
int tls_simulated_node(uint32_t node, struct tls_simulated_node *out_node) SKEIN_MUST_CHECK;

#endif
