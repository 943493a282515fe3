/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_ADMISSION_H
#define REPLICA_ADMISSION_H

#include "replica/reconfig/invite.h"

/*
 * How a key that is not in the roster is admitted (docs/design/0034-keyed-members.md). Its
 * holder shows one of two credentials in its hello:
 *
 *   u8 1 | 64 bytes      an endorsement: the member's listed key has signed its successor
 *   u8 2 | u8 bytes | the node's address as text | a ticket
 *
 * A member keeps showing its used ticket (u8 3 | a ticket). That grants no access, but it proves to
 * an issuer that has lost its data directory that the cluster still exists.
 */

struct host;

/* admission_vouches - @credential is a used ticket for @cluster that this node's key has signed. */
bool admission_vouches(const struct host *host, const uint8_t cluster[16], struct bytes credential);

/* The entries of struct replica_link_handler; @owner is the host. */
void admission_credential(void *owner, struct wire_writer *out);
enum link_verdict admission_judge(void *owner, uint32_t node, const struct skein_public_key *key,
                                  struct bytes credential);
void admission_on_ticket_refused(void *owner, uint32_t node, enum link_verdict verdict);

#endif
