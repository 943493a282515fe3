/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_QUIC_ADMISSION_H
#define NET_QUIC_ADMISSION_H

#include "skein/quic.h"

/* Admission control for a server that guarantees capacity for a certain number of peers, and
 * reports every refused connection to its users. */

/*
 * quic_budget_for_all - enlarge the memory budget so that connection_count_max connections fit,
 * each with the smallest flow control window. A connection is then never refused for lack of
 * budget. The extra memory is not used for larger windows, which must still fit in budget_bytes.
 */
void quic_budget_for_all(struct skein_quic *quic);

/*
 * A handler that is called for each incoming connection that skein_quic_accept will never return.
 * @error is -SKEIN_EBUSY at a limit, and otherwise says why the handshake failed. It must not
 * suspend or call the endpoint.
 */
struct quic_rejection_handler {
    void (*on_rejection)(void *arg, const struct skein_addr *peer, int error, const char *why);
    void *arg;
};

/* quic_report_rejections - use @handler until skein_quic_close is called. */
void quic_report_rejections(struct skein_quic *quic, struct quic_rejection_handler handler);

#endif
