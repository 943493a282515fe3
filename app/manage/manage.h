/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_MANAGE_H
#define APP_MANAGE_H

#include "app/client/nodes.h"
#include "skein/tls.h"

/*
 * The commands' way to the management API, taken when --connect has http://, https:// or quic://
 * addresses. nodes_run opens and closes it, and everything else runs inside nodes_run.
 */

/* manage_open - @secret: the password or the token, or "". @tls: for https, else NULL. Everything
 * is borrowed. **Returns** 0, or a negative code after printing why. */
int manage_open(const char *command, const struct nodes *nodes, const char *secret,
                struct skein_tls *tls) SKEIN_MUST_CHECK;
void manage_close(void);

/* manage_translate - as nodes_call, for INFO and the SKEIN commands that skein status and skein
 * cluster send, so that these print the same on every path. */
int manage_translate(const struct skein_addr *addr, uint32_t argc, const char *const *argv,
                     struct kv_reply *out_reply, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* These are whole commands, and return the exit status. */
/* manage_keys - get, set or del, which is @argv[0]. */
int manage_keys(uint32_t argc, const char *const *argv, uint64_t deadline_ns);
int manage_metrics(const char *format, uint64_t deadline_ns);

/* manage_fetch_backup - write a fresh backup to the new file @path.
 * **Returns** 0, or a negative code with a line in @out_why. */
int manage_fetch_backup(const char *path, uint64_t timeout_ns, char out_why[512]) SKEIN_MUST_CHECK;

#endif
