/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_INTERLEAVINGS_INTERNAL_H
#define TESTS_INTERLEAVINGS_INTERNAL_H

#include "tests/interleavings/checker.h"

/* ---- checker.c: the threads, and the search through all choices ---- */

extern bool checker_is_running;
extern unsigned checker_thread; /* the number of the running thread */

/* checker_choose - return each number below @count in turn, in different executions. */
unsigned checker_choose(unsigned count);
/*
 * checker_choose_or_delay - like checker_choose. Once checker_allow_delay has been called with
 * *@out_choice, it also returns @count, which tells a read to wait for a later store.
 */
unsigned checker_choose_or_delay(unsigned count, int *out_choice);
void checker_allow_delay(int choice);
/*
 * checker_park - run other threads until checker_unpark is called for @key. @is_delayed says that
 * the thread waits by choice. **Returns** false if it must give up that choice.
 */
bool checker_park(const void *key, bool is_delayed);
void checker_unpark(const void *key);
/* checker_is_alone - whether all other threads have been joined. */
bool checker_is_alone(void);
/* checker_note - record a step for the report of a failure. */
void checker_note(const char *what, const void *address, uint64_t value, void *caller);

/* ---- atomics.c: the model of memory ---- */

/* A read that may also write, such as a load, an exchange or the locking of a mutex. */
struct access {
    const char *name;
    void *caller;
    volatile void *address;
    unsigned bytes;
    int order, failure_order;
    /* Computes the value to store. It is NULL for a load. */
    uint64_t (*update)(uint64_t old, uint64_t operand);
    uint64_t operand;
    /* What happens if the value is not `expected`. */
    enum { ACCESS_ANY_VALUE, ACCESS_ONLY_READS, ACCESS_WAITS } otherwise;
    uint64_t expected;
};

enum fence { FENCE_COMPILER, FENCE_FULL, FENCE_ALL_THREADS };

void atomics_reset(void);
/* atomics_start_thread - let @thread see all that the running thread has seen. */
void atomics_start_thread(unsigned thread);
/* atomics_access - **Returns** the value that was read. */
uint64_t atomics_access(const struct access *access);
/* atomics_store - store the operand of @access. */
void atomics_store(const struct access *access);
void atomics_fence(enum fence fence, void *caller);
uint64_t atomics_replace(uint64_t old, uint64_t operand);
/* atomics_clock - the vector clock of what has happened before the running thread's next step. */
const uint32_t *atomics_clock(void);

/* ---- races.c: plain accesses ---- */

void races_reset(void);
void races_access(const volatile void *address, size_t bytes, bool is_write, void *caller);

/* ---- waiting.c: mutexes, conditions and system calls ---- */

void waiting_reset(void);

#endif
