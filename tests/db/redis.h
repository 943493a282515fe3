/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_DB_REDIS_H
#define TESTS_DB_REDIS_H

#include "skein/redis.h"
#include "tests/db/harness.h"

/* The reply of the latest DO, for cases that run in one fiber. */
extern struct skein_redis_reply last;
struct skein_redis_reply *fresh_reply(void);
int note_reply(int rc);
#define DO(redis, ...) \
    note_reply(skein_redis_command(redis, fresh_reply(), patient(), __VA_ARGS__, NULL))

/* A step of a pipeline or transaction; the words are borrowed. */
#define WORD(word)             \
    {                          \
        word, sizeof(word) - 1 \
    }
#define STEP(...)                                                                            \
    {                                                                                        \
        (struct skein_redis_arg[]){__VA_ARGS__},                                             \
            sizeof((struct skein_redis_arg[]){__VA_ARGS__}) / sizeof(struct skein_redis_arg) \
    }

/* patient_options - the defaults, with limits that a busy machine does not reach. */
struct skein_redis_options patient_options(void);
/* connect_redis - waits until the server is up. @options may be NULL. */
struct skein_redis *connect_redis(const char *url, const struct skein_redis_options *options);
struct skein_redis_stats redis_stats(const struct skein_redis *redis);
/* start_redis - on the port at @offset, with more NULL-terminated @args. */
struct skein_child *start_redis(unsigned offset, const char *const *args);

#endif
