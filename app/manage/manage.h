/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_MANAGE_H
#define APP_MANAGE_H

#include "app/client/nodes.h"
#include "skein/tls.h"

/*
 * The commands' way to the operations of a node, over RESP, HTTP or QUIC as --connect says.
 * nodes_run opens and closes it, and everything else runs inside nodes_run.
 */

/* manage_open - @secret: the password or the token, or "". @tls: for https, else NULL. Everything
 * is borrowed. **Returns** 0, or a negative code after printing why. */
int manage_open(const char *command, struct nodes *nodes, const char *secret,
                struct skein_tls *tls) SKEIN_MUST_CHECK;
void manage_close(void);

/* manage_prefer_most_advanced - have requests begin with the node that has applied the most.
 * **Returns** whether the nodes are a store. */
bool manage_prefer_most_advanced(void);

/* These are whole commands, and return the exit status. */
/* manage_keys - get, set or del, which is @argv[0]. */
int manage_keys(uint32_t argc, const char *const *argv, uint64_t deadline_ns);
int manage_metrics(const char *format, uint64_t deadline_ns);

#endif
