/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_TXN_COMMANDS_H
#define KV_TXN_COMMANDS_H

#include "kv/machine/exec.h"

/*
 * The machine's part in transactions across partitions (docs/design/partitions.md). The
 * first argument of two of these internal commands is one byte that selects the operation. Lists
 * are those of replica/locks/protocol.h.
 *
 * KV_INTERNAL_FETCH replies with one bulk string, or an error if that would be too long:
 *
 *   u8 stores versions | u64 partition version | u64 Raft term | u32 count x u64 key version |
 *   what the operation adds
 *
 * A key version changes whenever its key is written, removed or expires. The partition version
 * changes with FLUSHDB, FLUSHALL, SWAPDB and every change of the function libraries.
 *
 *   VERSIONS key ...    adds the times
 *   DB_VERSION          one version, which changes when a key of the database comes or goes; and
 *                       the times
 *   AT time             the times of the whole partition. The rest of the query runs at that u64
 *   KEYS key ...        u64 log time | u64 the present | for each a list: its row, or nothing
 *   PAGES key request   u64 the number at which the sweep goes on, or 0 | (u64 number | list)*;
 *                       nothing if the key has changed
 *                       request: u64 its version | u64 wanted number | u64 sweep from | u64 bytes
 *   META [name [hash]]  (list: name | list: value)*, for one row that is no key or for all. The
 *                       value is left empty if it has that XXH3-128
 *
 * The times are: u64 log time | u64 the next expiry among the keys or their fields, or UINT64_MAX.
 * With KV_FETCH_PEEK the query waits for no lock, and VERSIONS and KEYS end with a u8
 * kv_lock_state for each key. AT, the times and peeking need KV_EDITION_TXN_TIME.
 *
 * KV_INTERNAL_INSTALL writes what the coordinator has computed, and has no reply.
 *
 *   PUT key head value pages   head: u8 type | u64 expiry | u8 keeps the old value's other pages
 *                              pages: (u64 number | u8 exists | list)*
 *   DELETE key
 *   DELETE key ""              a deletion that has found no key; only skein undo acts on it
 *   EVENT key text             its letter, its name and a zero byte
 *   NEW_VERSION                changes the partition version
 *
 * KV_INTERNAL_TRY batch runs the batch on a copy of the keyspace, and replies as its last command.
 *
 * KV_INTERNAL_WEIGH batch does the same if the batch needs a trial (trial.h), and replies with the
 * bytes that it would add, or 0, or the error KV_WEIGH_TOO_LONG. Any of these queries may reply
 * KV_REPLY_NO_ROOM.
 */

enum kv_fetch_op {
    KV_FETCH_VERSIONS,
    KV_FETCH_DB_VERSION,
    KV_FETCH_KEYS,
    KV_FETCH_PAGES,
    KV_FETCH_META,
    KV_FETCH_AT
};
#define KV_FETCH_PEEK 0x40u /* a flag on the operation */
enum kv_lock_state { KV_UNLOCKED, KV_LOCKED_SHARED, KV_LOCKED_EXCLUSIVE };
enum kv_install_op { KV_INSTALL_PUT, KV_INSTALL_DELETE, KV_INSTALL_EVENT, KV_INSTALL_NEW_VERSION };

#define KV_FETCH_REQUEST_BYTES 32u
#define KV_INSTALL_HEAD_BYTES 10u
#define KV_FETCH_BYTES_MAX ((size_t)48 << 20)

#define KV_META_HASH_BYTES 16u
/* kv_meta_hash - by which KV_FETCH_META recognizes a @value that its sender has. */
void kv_meta_hash(struct bytes value, uint8_t out_hash[KV_META_HASH_BYTES]);

/* kv_partition_version - the number of the command that has last changed it, or 0. */
uint64_t kv_partition_version(struct keyspace *keys);

/* This bit of a key version says that the key does not exist. */
#define KV_VERSION_ABSENT UINT64_C(1)

static inline bool
kv_version_is_absent(uint64_t version)
{
    return version & KV_VERSION_ABSENT;
}

/* kv_entry_next_expiry_ms - until when a key that exists at @time_ms stays as it is; UINT64_MAX if
 * it always does. A hash knows only its first field's expiry, so after that any moment may count.
 */
static inline uint64_t
kv_entry_next_expiry_ms(const struct keyspace_entry *entry, uint64_t time_ms)
{
    uint64_t next_ms = entry->expiry_ms ? entry->expiry_ms : UINT64_MAX;
    if (entry->field_expiry_ms && entry->field_expiry_ms < next_ms)
        next_ms = entry->field_expiry_ms;
    return next_ms > time_ms ? next_ms : time_ms + 1;
}

/* The error of a reply above KV_FETCH_BYTES_MAX. */
#define KV_FETCH_TOO_BIG "TOOBIG"

static inline bool
kv_fetch_is_too_big(struct bytes reply)
{
    static const char error[] = "-" KV_FETCH_TOO_BIG "\r\n";
    return reply.count == sizeof(error) - 1 && memcmp(reply.data, error, reply.count) == 0;
}

/* The error of a batch that has run for KV_WEIGH_NS_MAX, which is less than the usual timeout. */
#define KV_WEIGH_TOO_LONG "TOOLONG"
#define KV_WEIGH_NS_MAX UINT64_C(4000000000)

static inline bool
kv_weigh_is_too_long(struct bytes reply)
{
    static const char error[] = "-" KV_WEIGH_TOO_LONG "\r\n";
    return reply.count == sizeof(error) - 1 && memcmp(reply.data, error, reply.count) == 0;
}

/* A lock that no key has, so it conflicts only with a lock on the whole partition. */
#define KV_LOCK_NO_KEY UINT64_C(2)

/*
 * The reply to each command of a batch in which a script needs a key of another partition, or one
 * that is locked. Nothing of the batch was applied. A node that knows transactions runs it as one.
 */
#define KV_REPLY_ELSEWHERE                                                                    \
    "-ERR Script attempted to access a key of another Raft group than its KEYS; nothing was " \
    "applied\r\n"

static inline bool
kv_reply_is_elsewhere(struct bytes reply)
{
    return reply.count >= sizeof(KV_REPLY_ELSEWHERE) - 1 && reply.data[0] == '-' &&
           memcmp(reply.data, KV_REPLY_ELSEWHERE, sizeof(KV_REPLY_ELSEWHERE) - 1) == 0;
}

/* kv_reply_elsewhere - append that reply for all commands of @batch. */
void kv_reply_elsewhere(struct wire_writer *out, struct bytes batch);

/* kv_command_reads_patterns - whether this is a SORT that may read keys which it does not name. */
bool kv_command_reads_patterns(const struct kv_command *command, const struct kv_arg *argv,
                               uint32_t argc);
/* kv_command_each_lock - the locks that a command of a valid arity needs, until @visit returns
 * something other than 0. Returns that. */
typedef uint64_t kv_lock_fn(void *owner, uint64_t hash, bool is_exclusive);
uint64_t kv_command_each_lock(const struct kv_command *command, const struct kv_arg *argv,
                              uint32_t argc, kv_lock_fn *visit, void *owner);
/* kv_command_blocker - as txn_locks_blocker, for all of those. */
uint64_t kv_command_blocker(const struct txn_locks *locks, const struct kv_command *command,
                            const struct kv_arg *argv, uint32_t argc);
/* kv_machine_blocker - replica_machine_ops.blocker. */
uint64_t kv_machine_blocker(void *opaque, const struct txn_locks *locks, struct bytes batch,
                            bool writes);

#endif
