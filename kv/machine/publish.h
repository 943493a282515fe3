/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_PUBLISH_H
#define KV_PUBLISH_H

#include "kv/machine/exec.h"

/*
 * PUBLISH and SPUBLISH as they enter the log. Their reply counts the subscribers of one node, which
 * the other nodes cannot know, so the count travels with the command:
 *
 *   KV_INTERNAL_PUBLISH channel message (u8 sharded | u32 count)
 */
struct kv_publish {
    uint8_t name, tail[5];
    struct kv_arg argv[4];
};

/* kv_publish_init - of the client's @argv. @publish must not be moved afterwards. */
static inline void
kv_publish_init(struct kv_publish *publish, bool sharded, const struct kv_arg *argv, uint64_t count)
{
    *publish = (struct kv_publish){
        .name = KV_INTERNAL_PUBLISH,
        .tail = {sharded},
        .argv = {{&publish->name, 1}, argv[1], argv[2], {publish->tail, sizeof(publish->tail)}}};
    wire_store(publish->tail + 1, count, 4);
}

#endif
