/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_RESP3_H
#define KV_RESP3_H

#include <stddef.h>
#include <stdint.h>

/*
 * RESP3, for clients that ask for it (HELLO 3).
 *
 * The state machine and the server's own commands write maps, sets and doubles themselves, but
 * always RESP2's nulls, "$-1" and "*-1". The server turns those into "_" when it sends them.
 */

/* kv_resp3_null - where the first null of RESP2 at or behind @at is in the replies @data, which
 * begin whole at @at; @count: there is none. */
size_t kv_resp3_null(const uint8_t *data, size_t count, size_t at);
/* kv_resp3_convert - put RESP3's nulls into the replies from @begin on, in place. Returns how many
 * bytes of @data are left. */
size_t kv_resp3_convert(uint8_t *data, size_t count, size_t begin);

#endif
