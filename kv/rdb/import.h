/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_RDB_IMPORT_H
#define KV_RDB_IMPORT_H

#include "kv/command/route.h"
#include "kv/rdb/rdb.h"

struct keyspace;
struct kv_scratch;
struct table;

/* An RDB file as the state of a new cluster: one machine for each Raft group. */
struct kv_import {
    void *machines[KV_GROUPS_MAX]; /* machines that use kv_machine_ops */
    uint32_t group_count;
    bool borrows_machines; /* the machines belong to kv_import_visitor.scratch */
    uint64_t key_count, expired_count, library_count;
    uint64_t left_out_count; /* the skipped keys and auxiliary data of modules */
    bool is_checkpoint;      /* the counts are those of kv/backup/checkpoint_scan.h */
    bool has_new_streams;    /* as in struct rdb_reader */
    uint32_t stream_db; /* the database that the replication stream after the file has selected */
    /* These two come from the backup of a partitioned store, and are zero otherwise. */
    uint32_t partition_count;
    uint32_t missing_slot_count; /* of a partial backup */
    struct table *registry;      /* see replica/registry.h */
};

/* kv_import_is_backup - whether @data begins like the backup of a partitioned store. */
bool kv_import_is_backup(const void *data, size_t count);
/* kv_import_cluster_id - find the cluster of such a backup in its first KV_IMPORT_HEAD_BYTES.
 * **Returns** false for other files, and for the backups of releases up to 0.9.0. */
#define KV_IMPORT_HEAD_BYTES 128
bool kv_import_cluster_id(const void *data, size_t count, uint8_t out_id[16]);

/*
 * kv_import_open - read the file in @data. Keys that have expired by @time_ms are left out.
 * **Returns** 0, or with the offset and the cause in @out_why: -SKEIN_ECORRUPT; -SKEIN_EFORMAT if
 * the file has something that is not supported; -SKEIN_ETOOBIG; -SKEIN_ENOMEM. Close it in either
 * case.
 */
int kv_import_open(struct kv_import *import, const void *data, size_t count, uint32_t group_count,
                   uint64_t time_ms, char out_why[256]) SKEIN_MUST_CHECK;

/* Each function may be NULL, may suspend, and returns false to stop with -SKEIN_ECANCELED. */
struct kv_import_visitor {
    /* @keys holds only @key, in its current database. @offset is where the key ends in the file. */
    bool (*key)(struct kv_import_visitor *visitor, struct keyspace *keys, struct kv_arg key,
                size_t offset);
    bool (*library)(struct kv_import_visitor *visitor, struct kv_arg code);
    void (*yield)(void);                      /* as in struct rdb_reader */
    const struct rdb_module_skipper *skipper; /* as in struct rdb_target */
    /* Keep the keys, as kv_import_open does; `key` is then not called. */
    bool keeps_keys;
    /* Holds the kept keys, with a machine for each Raft group. If NULL, they are kept in memory. */
    struct kv_scratch *scratch;
};

/* kv_import_scan - like kv_import_open, but it drops each key after @visitor has seen it. So it
 * needs memory for one key only, and does not notice a key that appears twice. */
int kv_import_scan(struct kv_import *import, const void *data, size_t count, uint32_t group_count,
                   uint64_t time_ms, struct kv_import_visitor *visitor,
                   char out_why[256]) SKEIN_MUST_CHECK;

/* kv_import_payload - like kv_import_open, for the DUMP @payload of @key, and one machine. */
int kv_import_payload(struct kv_import *import, struct kv_arg key, struct kv_arg payload,
                      uint64_t time_ms, void (*yield)(void), char out_why[256]) SKEIN_MUST_CHECK;

/* kv_import_edition - the lowest edition that can hold the imported state
 * (kv/command/edition.h). */
uint16_t kv_import_edition(const struct kv_import *import);

void kv_import_close(struct kv_import *import);

#endif
