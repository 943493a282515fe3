/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DB_REDIS_REPLY_H
#define DB_REDIS_REPLY_H

#include "skein/redis.h"

/*
 * The RESP2 and RESP3 reply parser. It is pure and works in two passes: redis_scan finds the end of
 * a reply and measures it, and redis_build puts it into one allocation. A length that the server
 * merely claims allocates nothing. Attributes are skipped, and streamed strings are refused.
 */

#define REDIS_DEPTH_MAX 32

/* Zeroed: at the start of a reply. */
struct redis_scan {
    size_t position;
    size_t searched; /* the line at `position` has no line feed before this */
    size_t element_count;
    uint32_t depth;
    uint32_t attribute_mask;        /* the levels that are attributes */
    uint64_t left[REDIS_DEPTH_MAX]; /* elements to come at each open level */
};

/* redis_scan - look for the end of the reply at @data; call it again with more bytes.
 * **Returns** 1: it ends at scan->position; 0: incomplete; -SKEIN_EPROTO; -SKEIN_ETOOBIG. */
int redis_scan(struct redis_scan *scan, const char *data, size_t bytes,
               size_t bytes_max) SKEIN_MUST_CHECK;
/* redis_build - the reply that @scan accepted. **Returns** 0 or -SKEIN_ENOMEM. */
int redis_build(const struct redis_scan *scan, const char *data,
                struct skein_redis_reply *out_reply) SKEIN_MUST_CHECK;

/* redis_fail - replace @reply, which is valid or zeroed, by an error. **Returns** @code. */
int redis_fail(struct skein_redis_reply *reply, int code, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* redis_is_error - whether @reply is an error that begins with the words @prefix. */
bool redis_is_error(const struct skein_redis_reply *reply, const char *prefix);

#endif
