/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_RESP3_H
#define KV_RESP3_H

#include <stddef.h>
#include <stdint.h>

/*
 * RESP3, for clients that ask for it (HELLO 3).
 *
 * Replies of the machine are RESP2: the same bytes for whoever waits, on every node. Of what its
 * commands reply only the null differs in RESP3, "_" for "$-1" and "*-1", so the face puts it into
 * a connection's replies when it sends them. Maps, sets and texts are replies of the face's own
 * commands, which make them (kv/server/local.h).
 */

/* kv_resp3_null - where the first null of RESP2 at or behind @at is in the replies @data, which
 * begin whole at @at; @count: there is none. */
size_t kv_resp3_null(const uint8_t *data, size_t count, size_t at);
/* kv_resp3_convert - put RESP3's nulls into the replies from @begin on, in place. Returns how many
 * bytes of @data are left. */
size_t kv_resp3_convert(uint8_t *data, size_t count, size_t begin);

#endif
