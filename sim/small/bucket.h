/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_BUCKET_H
#define SIM_BUCKET_H

#include "cluster/shipping/inventory.h"

/*
 * An object store in memory. Each call takes some time. A faulty call fails, loses its reply, or
 * hangs until its deadline. A write that has failed may still take effect much later, after newer
 * writes. The store may also answer "not found" for a while, like a gateway whose store is down,
 * and its listings may lack the newest files. A cancelled fiber stands for a killed process, so its
 * further calls have no effect.
 */

struct sim_object {
    char name[PLACE_PATH_BYTES];
    struct bytes content;
    uint64_t due_ns;     /* when a write in flight takes effect; 0 once it is stored */
    uint64_t created_ns; /* when its name first appeared */
};

struct sim_bucket {
    struct place place; /* the owner sets `say` and `patience_ns` */
    struct place truth; /* lists and reads at once, and without faults */
    /* Returns the content of the local file @path, for an upload. The caller owns the result. */
    struct bytes (*load)(const char *path);
    uint32_t fault_per_mille;
    /* How often a call is late, in addition to fault_per_mille. A late write takes effect after a
     * delay, and with lists_late a late listing lacks the newest files. */
    uint32_t late_per_mille;
    bool lists_late;          /* a faulty listing may succeed without the newest files */
    uint32_t hidden_count;    /* files that such listings have left out; the owner may reset it */
    uint32_t not_found_count; /* the gateway answers this many further calls with "not found" */
    struct sim_object *objects;
    size_t count, capacity;
};

void sim_bucket_init(struct sim_bucket *bucket);
/* sim_bucket_find - the object with this name, or NULL. It is valid until the caller suspends. */
struct sim_object *sim_bucket_find(struct sim_bucket *bucket, const char *name);
void sim_bucket_drop(struct sim_bucket *bucket, const char *name);
void sim_bucket_deinit(struct sim_bucket *bucket);

#endif
