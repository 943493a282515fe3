/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_SERIAL_H
#define SIM_SERIAL_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/*
 * A checker of strict serializability, for transactions that append unique elements to lists and
 * read whole lists (Kingsbury and Alvaro, "Elle", VLDB 2020).
 *
 * Every read of a list must be a prefix of its longest read, which thereby gives the order of the
 * list's versions. From that order follow Adya's dependencies between transactions:
 *
 *   ww  T appended the element before U's      wr  U read up to T's element
 *   rw  T read a list that lacks U's element   rt  T ended before U began
 *
 * The history is strictly serializable if these have no cycle. Time and memory are linear in the
 * history's size. The order of the calls of serial_begin and serial_end is the real time.
 */

#define SERIAL_WHY_BYTES 512

enum serial_outcome {
    SERIAL_UNKNOWN, /* it may commit at any time after it began, or never */
    SERIAL_COMMITTED,
    SERIAL_ABORTED
};

struct serial_history;

struct serial_history *serial_open(void);
void serial_close(struct serial_history *history);

/* serial_begin - **Returns** the transaction's number. One that @is_stale may take effect before it
 * began. Without serial_end its outcome is unknown. */
uint32_t serial_begin(struct serial_history *history, bool is_stale);
void serial_end(struct serial_history *history, uint32_t txn, enum serial_outcome outcome);

/* Keys are small numbers. @step orders the operations of one transaction. */

/* serial_append - **Returns** the element to append, which is unique and never 0. */
uint32_t serial_append(struct serial_history *history, uint32_t txn, uint32_t step, uint32_t key);
/* serial_read - the list had these elements, which are copied. */
void serial_read(struct serial_history *history, uint32_t txn, uint32_t step, uint32_t key,
                 const uint32_t *elements, size_t count);

/* serial_check - **Returns** false, with the first anomaly in @out_why, if there is one. */
bool serial_check(const struct serial_history *history, char out_why[SERIAL_WHY_BYTES]);

#endif
