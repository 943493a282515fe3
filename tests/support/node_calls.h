/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_SUPPORT_NODE_CALLS_H
#define TESTS_SUPPORT_NODE_CALLS_H

#include <string.h>

#include "skein/node.h"

/* skein_node_request in one expression. These copy up to @capacity bytes of the reply, and return
 * its full length or the error. */

static inline ssize_t
call_node(struct skein_node *node, struct skein_partition_request request, void *out,
          size_t capacity)
{
    struct skein_bytes reply;
    int rc = skein_node_request(node, &request, &reply, SKEIN_NEVER);
    size_t count = reply.count;
    if (rc == 0 && count > 0 && capacity > 0)
        memcpy(out, reply.data, count < capacity ? count : capacity);
    skein_bytes_unref(&reply);
    return rc < 0 ? rc : (ssize_t)count;
}

static inline ssize_t
write_at_node(struct skein_node *node, const void *key, size_t key_bytes, const void *command,
              size_t count, void *out, size_t capacity)
{
    return call_node(
        node, (struct skein_partition_request){key, command, key_bytes, count, .write = true}, out,
        capacity);
}

static inline ssize_t
read_at_node(struct skein_node *node, const void *key, size_t key_bytes, const void *command,
             size_t count, void *out, size_t capacity)
{
    return call_node(node, (struct skein_partition_request){key, command, key_bytes, count}, out,
                     capacity);
}

#endif
