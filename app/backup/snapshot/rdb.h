/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_SNAPSHOT_RDB_H
#define APP_SNAPSHOT_RDB_H

#include "app/client/nodes.h"
#include "kv/backup/commands.h"
#include "kv/machine/scratch.h"
#include "kv/rdb/import.h"
#include "replica/snapshot/backup.h"

/* skein snapshot for RDB files: those of Redis and Valkey, and backups of partitioned clusters. */

#define SNAPSHOT_DISCOVER_HINT "or with --discover in place of --node and --peers\n"

bool snapshot_is_rdb(const char *path);
/* snapshot_rdb_cluster_id - as kv_import_cluster_id, for a file. */
bool snapshot_rdb_cluster_id(const char *path, uint8_t out_id[16]);
/* snapshot_unwrap_command - the command that decrypts or decompresses @path, or NULL. */
const char *snapshot_unwrap_command(const char *path);

/* snapshot_yield - let other fibers run while a file is read. One key can take minutes to read, and
 * Redis would drop the connection of skein follow if its other fibers sent nothing for that
 * long. */
void snapshot_yield(void);
/* snapshot_read_rdb - read @path as kv_import_scan does, or with a NULL @visitor as kv_import_open.
 * @out_why names the file. Close @import in either case. */
int snapshot_read_rdb(const char *path, uint32_t group_count, struct kv_import_visitor *visitor,
                      struct kv_import *import, char out_why[512]) SKEIN_MUST_CHECK;
/* snapshot_check_rdb - read all of @path, with memory for one key. It may suspend. */
int snapshot_check_rdb(const char *path, uint32_t group_count,
                       const struct backup_progress *progress,
                       const struct rdb_module_skipper *skipper, struct kv_import *import,
                       char out_why[512]) SKEIN_MUST_CHECK;
/* snapshot_list_left_out - report skipped module data in a line on standard error. It serves as
 * rdb_module_skipper.left_out. */
void snapshot_list_left_out(void *unused, const struct rdb_module_data *data);
void snapshot_print_rdb(const struct kv_import *import, bool json);

/* snapshot_open_scratch - open tables in unlinked files in $TMPDIR, which therefore cannot
 * outlive the process. */
int snapshot_open_scratch(struct kv_scratch *scratch, uint32_t count,
                          char out_why[512]) SKEIN_MUST_CHECK;

enum snapshot_output { SNAPSHOT_TEXT, SNAPSHOT_JSON, SNAPSHOT_QUIET };

/* snapshot_import_rdb - check the file target->path, and unless target->data_dir is NULL create a
 * cluster from it, with no keys if @without_keys. Prints the outcome and returns the exit status.
 */
int snapshot_import_rdb(const struct backup_restore *target, uint32_t group_count,
                        bool without_keys, const struct rdb_module_skipper *skipper,
                        enum snapshot_output output);

/* What a load does with a key that already exists in the cluster. */
enum snapshot_existing {
    /* The cluster must be empty; if keys are selected, none of them may have a different value. */
    SNAPSHOT_REFUSE,
    SNAPSHOT_KEEP,
    SNAPSHOT_REPLACE,
    SNAPSHOT_GUARDED /* replace a key only if it is still as a mistake left it (snapshot_guard) */
};

/* What the history says about a key that a mistake has changed. */
struct snapshot_guard {
    /* A client has written the key since, so it is left alone, even if absent. */
    bool is_superseded;
    /* Only the key's expiry is wrong, provided that the key still has the expiry in `left`. */
    bool has_only_expiry;
    struct kv_probe left; /* the state that the mistake left */
};

/* Why a key that the load did not write differs, or may differ, from the file. */
enum snapshot_kept { SNAPSHOT_DIFFERENT, SNAPSHOT_UNCOMPARED, SNAPSHOT_REMOVED };

/* The memory that a load adds to the cluster. */
struct snapshot_need {
    int64_t slot_bytes[KV_SLOT_COUNT];
    uint64_t staging_bytes; /* extra memory while a large key exists twice */
};

struct snapshot_load {
    const char *path;
    const struct nodes *nodes;
    uint64_t timeout_ns;
    enum snapshot_existing existing;
    const struct backup_progress *progress;
    const struct rdb_module_skipper *skipper; /* may be NULL; it is called only in the last pass */
    /* The selection of keys. If there is one, functions are not loaded. */
    const char *pattern; /* NULL: any key */
    bool has_db;
    uint8_t db;
    /* These give the keys another name or database. Setting either also counts as a selection. */
    const char *prefix; /* may be NULL */
    bool has_target_db;
    uint8_t target_db;
    bool is_dry_run;
    /* Called for each key that is not written because the cluster has it. May be NULL. */
    void (*on_kept)(uint8_t db, struct kv_arg key);

    /* For an undo. The functions may be NULL, and may suspend. */
    /* Spell the command names so that the history recognizes them as an undo's writes
     * (kv_command_is_signed). The caller must then itself explain how to repeat a failed load. */
    bool signs;
    const char *client_name; /* of the connections that write; may be NULL */
    /* Describes the key whose value ends at @offset in the file. If it returns false, that value is
     * skipped. */
    bool (*guard)(void *arg, uint8_t db, struct kv_arg key, size_t offset,
                  struct snapshot_guard *out_guard);
    void *guard_arg;
    void (*on_differs)(void *arg, enum snapshot_kept why, uint8_t db, struct kv_arg key);
    void *differs_arg;

    /* Set by snapshot_load. */
    struct kv_scratch *scratch;
    bool store_evicts;
    struct snapshot_need *need; /* a pass without writes adds its measurements here; may be NULL */
};

/* Counts of the selected keys. With SNAPSHOT_KEEP, identical keys count as kept. */
struct snapshot_changes {
    uint64_t added_count, replaced_count, kept_count, identical_count;
    /* Set by a dry run: the load would be refused without --keep or --replace. */
    bool needs_decision;
};

/* snapshot_looks_up - whether @load compares with the cluster (merge.h), and counts changes. */
bool snapshot_looks_up(const struct snapshot_load *load);
bool snapshot_selects(const struct snapshot_load *load, uint8_t db, struct kv_arg key);
/* snapshot_name_of - the name of @key in the cluster. The result may point into @room. */
struct kv_arg snapshot_name_of(const struct snapshot_load *load, struct kv_arg key,
                               struct wire_writer *room);
/* snapshot_scan - show @visitor the content of any backup of the store. Close @import in either
 * case. */
int snapshot_scan(const struct snapshot_load *load, struct kv_import_visitor *visitor,
                  struct kv_import *import, char out_why[512]) SKEIN_MUST_CHECK;
/* snapshot_is_staging - whether @name is that of a large key which a load is building. */
bool snapshot_is_staging(struct kv_arg name);
/* snapshot_memory_of - estimate the memory that @key takes on a node, as MEMORY USAGE does. */
uint64_t snapshot_memory_of(struct keyspace *keys, struct kv_arg key);
/* snapshot_measure - look the keys up, and add what the load would write to @need. */
int snapshot_measure(const struct snapshot_load *load, struct snapshot_need *need,
                     char out_why[512]) SKEIN_MUST_CHECK;
/* snapshot_quiet_skipper - the module skipper for the passes that only check the file of @load. */
const struct rdb_module_skipper *snapshot_quiet_skipper(const struct snapshot_load *load);
/* snapshot_check_fit - compare each selected key with the nodes' limits, and all with their
 * available memory (fit.c). It sets load->store_evicts.
 * **Returns** 0; -SKEIN_ETOOBIG, with the key and the flag in @out_why; as snapshot_read_rdb. */
int snapshot_check_fit(struct snapshot_load *load, char out_why[512]) SKEIN_MUST_CHECK;
/* snapshot_load - check any backup, then write its content to a running cluster (load.c).
 * Runs under nodes_run. Close @import in either case. */
int snapshot_load(const struct snapshot_load *load, struct kv_import *import,
                  struct snapshot_changes *out_changes, char out_why[512]) SKEIN_MUST_CHECK;
/* snapshot_print_kept - the function for snapshot_load.on_kept that prints a line of text. */
void snapshot_print_kept(uint8_t db, struct kv_arg key);
void snapshot_print_changes(const struct snapshot_load *load, const struct kv_import *import,
                            const struct snapshot_changes *changes, bool json);

#endif
