/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_ECHO_H
#define CORE_ECHO_H

#include <stdint.h>

/*
 * A thread that returns the few bytes which arrive on some sockets. It shows peers that this
 * process runs, however busy its shards are. In the simulator, fibers take its place.
 */

struct echo;

/* echo_open - the thread starts with the first socket. */
struct echo *echo_open(void);
/* echo_adopt - take over @handle and greet its peer with one byte, or close it if resources are
 * short. The thread keeps only the newest socket of each @key. Suspends. */
void echo_adopt(struct echo *echo, uint32_t key, int handle);
/* echo_close - close all sockets. Suspends. */
void echo_close(struct echo *echo);

/* echo_send_alarm - for the other end of such a socket, whose other bytes must be below 128. It may
 * run in a signal handler, and does nothing in the simulator. */
void echo_send_alarm(int handle);
/* echo_alarm_age_ns - the time since the last alarm arrived, or UINT64_MAX. Any thread may ask. */
uint64_t echo_alarm_age_ns(const struct echo *echo);

/* echo_loss_count - for the other end of such a socket: about how many packets have been lost in
 * both directions. It is 0 where the system does not tell. */
uint32_t echo_loss_count(int handle);

#endif
