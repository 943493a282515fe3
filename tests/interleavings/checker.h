/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_INTERLEAVINGS_CHECKER_H
#define TESTS_INTERLEAVINGS_CHECKER_H

/*
 * Runs a small case with several threads again and again, until it has run in every order and with
 * every stale value that a weakly ordered processor may read. README.md explains the model.
 *
 * A case fails if a check fails, if threads wait for ever or spin, if two plain accesses race, or
 * if freed memory is used. It must behave the same whenever the checker makes the same choices.
 */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define CHECKER_THREAD_COUNT_MAX 4 /* including the thread that runs the case itself */

#define CHECK(condition) \
    ((condition) ? (void)0 : checker_fail("%s:%d: %s is false", __FILE__, __LINE__, #condition))

#define CASE(name) #name, name /* the first two fields */

struct checker_case {
    const char *name;
    void (*run)(void);
    /*
     * A case that has too many orders tries all those with at most this many detours from the
     * plainest one. A detour is a stale or delayed read, or a reordered store. 0 means no limit.
     */
    unsigned detour_count_max;
};

/*
 * checker_main - run the cases that the arguments name, or else all. `--slow` takes those with a
 * limit of detours, and raises it. After `--expect TEXT`, it succeeds only if a case fails with
 * that text in its message.
 */
int checker_main(const struct checker_case *cases, size_t count, int argc, char **argv);
/*
 * checker_explore - run @run in every order, and return the number of distinct executions. Without
 * @prunes it also tries each delay that cannot matter, which serves to test the pruning.
 */
uint64_t checker_explore(void (*run)(void), bool prunes);
__attribute__((noreturn, format(printf, 1, 2))) void checker_fail(const char *format, ...);

/* checker_start - start a thread, and return its number. The case must join it. */
unsigned checker_start(void *(*run)(void *arg), void *arg);
void checker_join(unsigned thread);
/* checker_settle - wait until all other threads sleep or have ended. This orders no memory. */
void checker_settle(void);
/*
 * checker_branch - settle, and then say whether to try every order from here on, as is done at
 * first. A case switches this off while it opens and closes what it is not about.
 */
void checker_branch(bool branches);

/* An event is like an eventfd. checker_event_wait sleeps until it is set, and resets it. */
void checker_event_set(uint32_t *event);
void checker_event_wait(uint32_t *event);

#endif
