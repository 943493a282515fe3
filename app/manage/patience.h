/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_MANAGE_PATIENCE_H
#define APP_MANAGE_PATIENCE_H

#include <stdbool.h>
#include <stdint.h>

/* Timeouts that grow with the network latency. Each @lan_ns is a timeout that suits a LAN, and each
 * @node is an index into --connect. */

/* patience_ns - @lan_ns, lengthened according to the latency that is known so far. */
uint64_t patience_ns(uint64_t lan_ns);
/* patience_ask_ns - like patience_ns, but it first asks @node for the cluster's timeout unit if no
 * node has answered that question yet. Suspends. */
uint64_t patience_ask_ns(uint32_t node, uint64_t lan_ns);
/* patience_run - run @step, which waits for @node, and cancel it after patience_ns(@lan_ns). If the
 * step is slow, the latency is measured meanwhile, which may extend that timeout. **Returns** false
 * if the time ran out. */
bool patience_run(uint32_t node, uint64_t lan_ns, void (*step)(void *arg), void *arg);

#endif
