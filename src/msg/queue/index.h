/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MSG_QUEUE_INDEX_H
#define MSG_QUEUE_INDEX_H

#include <stdint.h>

#include "base/list.h"

/*
 * A hash table that finds objects by a number, which several of them may share. Each object
 * contains its link and its key, and the key must not change while the object is in the index.
 */
struct msg_index {
    struct skein_list *buckets;
    size_t bucket_count, count;
    size_t link_offset, key_offset;
    uint64_t seed; /* secret, so that a peer cannot choose keys that collide */
};

/* MSG_INDEX_OF - an empty index of objects of @type, whose member @key is a uint64_t. */
#define MSG_INDEX_OF(type, link, key, secret) \
    ((struct msg_index){                      \
        .link_offset = offsetof(type, link), .key_offset = offsetof(type, key), .seed = (secret)})

void msg_index_deinit(struct msg_index *index);
void msg_index_add(struct msg_index *index, void *object);

/* msg_index_remove - remove @object if it is in the index. */
void msg_index_remove(struct msg_index *index, void *object);

/* msg_index_find - the next object with @key in the order of adding, or NULL. @after is the
 * previous result, or NULL to start. */
void *msg_index_find(const struct msg_index *index, uint64_t key, void *after);

#endif
