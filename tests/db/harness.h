/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_DB_HARNESS_H
#define TESTS_DB_HARNESS_H

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/units.h"
#include "skein/fiber.h"
#include "skein/process.h"

/* What the database tests share. They run in fibers, and a failed check ends the process. */

struct setting {
    const char *program, *subject, *folder;
    unsigned port; /* the first of 250 free ones */
    char **args;   /* further arguments */
    bool has_certificates;
    /* The variants that run.sh describes. */
    bool uses_tls, is_foreign, is_quick;
};
extern struct setting setting;
/* Printed with a failed check, if it is not NULL. */
extern const char *failure_context;

_Noreturn void check_failed(const char *file, int line, const char *text, long long value);
void check_equal(const char *file, int line, const char *text, long long value, long long wanted);
#define MUST(cond) ((cond) ? (void)0 : check_failed(__FILE__, __LINE__, #cond, 0))
#define EQUAL(call, wanted) check_equal(__FILE__, __LINE__, #call, (long long)(call), (wanted))
#define OK(call) EQUAL(call, 0)
/* Waits until @cond holds, for at most four minutes. */
#define EVENTUALLY(cond)                                       \
    for (uint64_t until_ns = patient(); !(cond); pause_ms(10)) \
    MUST(skein_now_ns() < until_ns && #cond)

/* patient - a deadline that only a hang reaches. */
uint64_t patient(void);
void pause_ms(unsigned ms);
/* text - formats into one of 32 rotating buffers. */
const char *text(const char *format, ...) __attribute__((format(printf, 1, 2)));
/* start_process - a child that dies with this process, and writes to the folder's children.log. */
struct skein_child *start_process(const char *const *argv);
/* stop_process - signal *@child, wait for it and clear the pointer. */
void stop_process(struct skein_child **child, int signal);
/* is_stopped - whether a SIGSTOP has taken effect on every thread. */
bool is_stopped(pid_t pid);
/* run_fibers - run @fn(NULL, i) in @count fibers at once. */
void run_fibers(size_t count, int (*fn)(void *arg, size_t index), void *arg);

struct test_case {
    const char *name;
    void (*run)(void);
};
#define CASE(name)  \
    {               \
#name, name \
    }
/* run_cases - all of them, or those whose name contains $CASE. */
void run_cases(const struct test_case *cases, size_t count);
/* has_span - whether the first 100 spans of the running case include such a one. */
bool has_span(const char *name, bool failed);

void test_sql(void);
void test_sqlite_crash(void);
void test_redis(void);
void test_redis_cluster(void);
void test_redis_codec(void);
void test_redis_trickle(void);
void test_leader_kills(void);

#endif
