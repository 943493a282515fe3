/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_CONN_ABANDON_H
#define KV_CONN_ABANDON_H

#include "base/units.h"
#include "kv/server/conn.h"
#include "skein/timer.h"

/*
 * A client library that has waited too long closes its connection, and sends its write again on a
 * new one. So a write that waits for a leader is dropped when its client's input ends, together
 * with the rest of that input. A client that has closed only its sending side looks the same, and
 * gets an error.
 */

/* Most writes end before the first look, and so cost only the timer. */
#define KV_ABANDON_FIRST_LOOK_NS (50 * MS_NS)

/* This lives on the stack of the connection's fiber, while that waits for a write. */
struct kv_abandon {
    struct kv_conn *conn;
    struct skein_fiber *fiber;
    struct kv_slots slots;
    struct bytes command; /* borrowed */
    struct skein_timer timer;
    enum { KV_WRITE_WAITS, KV_WRITE_WITHDRAWN, KV_WRITE_CANCELLED } state;
};

/* kv_abandon_begin - the connection's fiber is about to submit @command, which writes to @slots. */
void kv_abandon_begin(struct kv_abandon *abandon, struct kv_conn *conn, struct kv_slots slots,
                      struct bytes command);
/* kv_abandon_end - the write has its status. If it was dropped, the connection is closing. */
void kv_abandon_end(struct kv_abandon *abandon);

#endif
