/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ADMIN_RESOURCES_H
#define ADMIN_RESOURCES_H

#include <stdint.h>

/* The memory and disk space that a node reports of its machine. */
struct admin_resources {
    const char *data_dir;
    int64_t memory_bytes, memory_total_bytes, disk_free_bytes, disk_total_bytes; /* -1: unknown */
    uint64_t anonymous_bytes;        /* the part of memory_bytes that no file backs */
    uint64_t table_bytes, gap_bytes; /* used and free, as in struct table_memory */
};

/*
 * admin_use_resources - make this thread's nodes report a copy of @fixed instead of asking the
 * kernel, which a simulation must not do. NULL restores the default. @fixed is borrowed.
 */
void admin_use_resources(const struct admin_resources *fixed);

#endif
