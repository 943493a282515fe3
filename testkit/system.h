/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTKIT_SYSTEM_H
#define TESTKIT_SYSTEM_H

#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/socket.h>

#include "skein/socket.h"

/* The operating system, for the parts of the kit that deal with real processes and need no shard.
 */

uint64_t system_now_ns(void);

/* system_sleep - suspend the fiber, or outside a shard the thread. Returns 0 or -SKEIN_ECANCELED.
 */
int system_sleep(uint64_t ns);

/* system_is_simulated - whether the caller runs in the simulator, which real threads and processes
 * would escape. */
bool system_is_simulated(void);

/* system_thread_start - start a thread that takes none of the program's signals. Returns 0 or
 * -errno. */
int system_thread_start(pthread_t *out_thread, void *(*run)(void *arg), void *arg);

/* system_call_apart - call @fn in a thread of its own, which may change its namespaces without
 * affecting the caller. Returns what @fn returns, or -errno. */
int system_call_apart(int (*fn)(void *arg), void *arg);

/* system_close - close *@fd unless it is negative, and set it to -1. */
void system_close(int *fd);

/* system_sockaddr - convert @addr, and return the length. */
socklen_t system_sockaddr(const struct skein_addr *addr, struct sockaddr_storage *out);

#endif
