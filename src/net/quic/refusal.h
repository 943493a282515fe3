/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_QUIC_REFUSAL_H
#define NET_QUIC_REFUSAL_H

#include "skein/quic.h"

/*
 * quic_heed_refusals - when a peer's machine answers with ICMP "port unreachable", end the
 * established connections to that address with -ECONNREFUSED. Nothing else shows that a process was
 * killed before the idle timeout does. It does nothing on a system that does not report such
 * errors, and does not outlast skein_quic_rebind. Suspends.
 */
void quic_heed_refusals(struct skein_quic *quic);

#endif
