/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DB_REDIS_REPLY_H
#define DB_REDIS_REPLY_H

#include "resp/resp_reply.h"
#include "skein/redis.h"

/*
 * The public form of a reply. redis_scan has resp/resp_reply.h find its end, within the memory that
 * this form needs, and redis_build puts it into one allocation. Attributes are skipped.
 */

/* redis_scan - look for the end of the reply at @data; call it again with more bytes.
 * **Returns** 1: it ends at scan->position; 0: incomplete; -SKEIN_EPROTO; -SKEIN_ETOOBIG. */
int redis_scan(struct kv_reply_scan *scan, const char *data, size_t bytes,
               size_t bytes_max) SKEIN_MUST_CHECK;
/* redis_build - the reply that @scan accepted. **Returns** 0 or -SKEIN_ENOMEM. */
int redis_build(const struct kv_reply_scan *scan, const char *data,
                struct skein_redis_reply *out_reply) SKEIN_MUST_CHECK;

/* redis_build_in_place - like redis_build for the reply at @begin of the allocation @block, whose
 * strings then need no copy. It overwrites what follows the reply. **Returns** whether the elements
 * fit there. **Ownership**: only then does the reply take @block. */
bool redis_build_in_place(const struct kv_reply_scan *scan, char *block, size_t begin,
                          size_t block_bytes, struct skein_redis_reply *out_reply);
/* redis_bytes_needed - how long the incomplete reply at @data is known to become, or 0. */
size_t redis_bytes_needed(const struct kv_reply_scan *scan, const char *data, size_t bytes);

/* redis_fail - replace @reply, which is valid or zeroed, by an error. **Returns** @code. */
int redis_fail(struct skein_redis_reply *reply, int code, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* redis_is_error - whether @reply is an error that begins with the words @prefix. */
bool redis_is_error(const struct skein_redis_reply *reply, const char *prefix);

#endif
