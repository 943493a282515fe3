/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BENCH_WIDE_TURNS_H
#define BENCH_WIDE_TURNS_H

#include <stdbool.h>
#include <stddef.h>

#ifdef __cplusplus
extern "C" {
#endif

/*
 * The programs of `bench/run wide`. Each is turns.c and one file of cases:
 *
 *     bench_wide_db skein|peer CASE SIZE [WORD...]
 *
 * A case prepares its work, and repeats it for as long as wide_next says. Each line of standard
 * input is a turn's length in seconds. The program prints a line when it is ready and after each
 * turn, with the units of work that it has done. The caller measures its CPU time and memory.
 */

struct wide_case {
    const char *name;
    void (*skein)(void);
    void (*peer)(void);   /* NULL if go/ has the peer, or if there is none */
    unsigned shard_count; /* for `skein`; 0 runs it on a plain thread */
    bool is_peer_ours;    /* then `peer` gets the shards too */
};

/* Defined by each program; ends with a NULL name. */
extern const struct wide_case wide_cases[];

extern const char *wide_name; /* of the case */
extern size_t wide_size;
extern char **wide_words; /* ends with NULL */

/* Results go here, so that the compiler cannot drop the work. */
extern volatile size_t wide_sink;

/* wide_next - count the next operation as @units. It waits between turns, and ends the process
 * after the last one. So it always returns true. */
bool wide_next(size_t units);

/* wide_noise - @count random bytes, which are never freed. */
char *wide_noise(size_t count);

/* wide_require, wide_check - end the program unless @condition holds, or if @call of Skein's gives
 * an error. Otherwise wide_check returns the result. */
#define wide_require(condition) ((condition) ? (void)0 : wide_fail(#condition, 0))
#define wide_check(call) wide_checked(#call, (long)(call))
__attribute__((noreturn)) void wide_fail(const char *what, long rc);

static inline long
wide_checked(const char *what, long rc)
{
    if (rc < 0)
        wide_fail(what, rc);
    return rc;
}

#ifdef __cplusplus
}
#endif

#endif
