/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_RDB_IMPORT_H
#define KV_RDB_IMPORT_H

#include "kv/route.h"

/* An RDB file as the state of a new cluster: one machine in memory for each Raft group. */
struct kv_import {
    void *machines[KV_GROUPS_MAX]; /* of kv_machine_ops */
    uint32_t group_count;
    uint64_t key_count, expired_count, library_count;
};

/*
 * kv_import_open - read the file in @data. Keys that have expired by @time_ms are left out.
 * **Returns** 0, or with the offset and the cause in @out_why: -SKEIN_ECORRUPT; -SKEIN_EFORMAT if
 * the file has something that is not supported; -SKEIN_ETOOBIG; -SKEIN_ENOMEM. Close it in either
 * case.
 */
int kv_import_open(struct kv_import *import, const void *data, size_t count, uint32_t group_count,
                   uint64_t time_ms, char out_why[256]) SKEIN_MUST_CHECK;
void kv_import_close(struct kv_import *import);

#endif
