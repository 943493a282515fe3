/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_MANAGE_PATIENCE_H
#define APP_MANAGE_PATIENCE_H

#include <stdbool.h>
#include <stdint.h>

/* The limits of a command's waits. Each @lan_ns is a limit that suits a LAN, and each @node is an
 * index into --connect. */

/* patience_ns - @lan_ns, lengthened by what is known of the distances so far. */
uint64_t patience_ns(uint64_t lan_ns);
/* patience_ask_ns - the same, after asking @node about the distances if no node has reported them
 * yet. Suspends. */
uint64_t patience_ask_ns(uint32_t node, uint64_t lan_ns);
/* patience_run - run @step, which waits for @node, and cancel it when its time is over. If it is
 * slow, @node is asked about the distances meanwhile. **Returns** false if the time ran out. */
bool patience_run(uint32_t node, uint64_t lan_ns, void (*step)(void *arg), void *arg);

#endif
