/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_REPLIES_H
#define KV_REPLIES_H

#include "resp/resp_reply.h"

/* A pipeline over several partitions has each reply cut out of its batch's, and out of a combined
 * batch's before that. Most are so simple that the general parser is not worth its cost. */

#define KV_SIMPLE_LINE_BYTES_MAX 16u
#define KV_SIMPLE_DIGITS_MAX 4u

/* kv_replies_simple_bytes - the length of the first of @replies, if it is a short status, integer
 * or string, or a null. Otherwise 0. */
static inline size_t
kv_replies_simple_bytes(struct bytes replies)
{
    const uint8_t *data = replies.data;
    if (replies.count < 4)
        return 0;
    if (data[0] == '$' && data[1] != '-') {
        size_t at = 1, bytes = 0;
        for (;
             at <= KV_SIMPLE_DIGITS_MAX && at < replies.count && data[at] >= '0' && data[at] <= '9';
             at++)
            bytes = 10 * bytes + (size_t)(data[at] - '0');
        bytes += at + 4;
        return at > 1 && bytes <= replies.count && data[at] == '\r' && data[bytes - 1] == '\n'
                   ? bytes
                   : 0;
    }
    if (data[0] != '+' && data[0] != ':' && data[0] != '$')
        return 0;
    for (size_t at = 2; at < replies.count && at < KV_SIMPLE_LINE_BYTES_MAX; at++)
        if (data[at] == '\n')
            return at + 1;
    return 0;
}

/* kv_replies_bytes - the length of the first @count of @replies. 0 if another node has sent too few
 * or malformed ones. */
static inline size_t
kv_replies_bytes(struct bytes replies, uint32_t count)
{
    size_t bytes = 0;
    for (; count > 0 && bytes < replies.count; count--) {
        struct bytes rest = bytes_borrow(replies.data + bytes, replies.count - bytes);
        size_t own = kv_replies_simple_bytes(rest);
        if (own == 0) {
            struct kv_reply_scan scan = {.resp3 = true};
            if (kv_reply_scan(&scan, rest.data, rest.count, rest.count) != 1)
                return 0;
            own = scan.position;
        }
        bytes += own;
    }
    return count == 0 ? bytes : 0;
}

#endif
