/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_ECHO_H
#define CORE_ECHO_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/*
 * A thread that answers the pings which arrive on some sockets. It shows peers that this process is
 * alive, however busy its shards are. In the simulator, fibers take its place.
 *
 * A record is a ping, an answer or an alarm. On an unauthenticated connection it is one byte. On an
 * authenticated (sealed) connection it is a truncated MAC of its kind and its number, so it cannot
 * be forged, reflected, or replayed on any connection. Any other bytes end a sealed connection.
 */

#define ECHO_MAC_BYTES 32u
#define ECHO_SEALED_BYTES 16u

struct echo;

struct echo_seal {
    /* The MAC function, which must be thread-safe. NULL if the connection is not authenticated. */
    void (*mac)(const void *key, size_t key_bytes, const void *data, size_t count,
                uint8_t out_mac[ECHO_MAC_BYTES]);
    uint8_t secret[32]; /* the MAC key, which is unique to the connection */
};

/* Pings and answers are numbered from 0, and the only alarm has the number 0. */
enum echo_kind { ECHO_PING, ECHO_ANSWER, ECHO_ALARM };

struct echo_record {
    uint8_t bytes[ECHO_SEALED_BYTES];
    size_t count;
};

size_t echo_record_bytes(const struct echo_seal *seal);
struct echo_record echo_record(const struct echo_seal *seal, enum echo_kind kind, uint64_t number);
/* echo_record_equal - compare two records in constant time. */
bool echo_record_equal(const struct echo_record *a, const struct echo_record *b);

/* echo_open - create the responder. Its thread starts when the first socket is adopted. */
struct echo *echo_open(void);
/*
 * echo_adopt - take over the socket @handle, send its peer one byte as a greeting, and answer its
 * pings from then on. The socket is closed if resources are short. The thread keeps only the newest
 * socket of each @key. Suspends.
 */
void echo_adopt(struct echo *echo, uint32_t key, int handle, const struct echo_seal *seal);
/* echo_drop - have the thread close the socket of @key, if it has one. */
void echo_drop(struct echo *echo, uint32_t key);
/* echo_close - close all sockets. Suspends. */
void echo_close(struct echo *echo);

/*
 * echo_send_alarm - send @alarm on the pinging end of a connection. It may run in a signal handler,
 * and does nothing in the simulator.
 */
void echo_send_alarm(int handle, const struct echo_record *alarm);
/* echo_alarm_age_ns - the time since the last alarm arrived, or UINT64_MAX. Any thread may ask. */
uint64_t echo_alarm_age_ns(const struct echo *echo);

/*
 * echo_loss_count - estimate how many packets have been lost in both directions, on the pinging end
 * of a connection. Returns 0 if the system does not report that.
 */
uint32_t echo_loss_count(int handle);

#endif
