/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_ROW_WORDS_H
#define KV_ROW_WORDS_H

/* The short names in data_rows.h and local_rows.h. */

/* Where the keys are: the first, the last (negative: from the end) and the step. */
#define NO_KEYS 0, 0, 0
#define ONE 1, 1, 1
#define TWO 1, 2, 1
#define ALL 1, -1, 1
#define SECOND 2, 2, 1
#define ALL_BUT_LAST 1, -2, 1
#define FROM_SECOND 2, -1, 1
#define PAIRS 1, -1, 2

/* flags */
#define F_WRITE KV_FLAG_WRITE
#define F_READONLY KV_FLAG_READONLY
#define F_DENYOOM KV_FLAG_DENYOOM
#define F_ADMIN KV_FLAG_ADMIN
#define F_PUBSUB KV_FLAG_PUBSUB
#define F_NOSCRIPT KV_FLAG_NOSCRIPT
#define F_BLOCKING KV_FLAG_BLOCKING
#define F_LOADING KV_FLAG_LOADING
#define F_STALE KV_FLAG_STALE
#define F_SKIP_SLOWLOG KV_FLAG_SKIP_SLOWLOG
#define F_ASKING KV_FLAG_ASKING
#define F_FAST KV_FLAG_FAST
#define F_NO_AUTH KV_FLAG_NO_AUTH
#define F_NO_MANDATORY_KEYS KV_FLAG_NO_MANDATORY_KEYS
#define F_NO_MULTI KV_FLAG_NO_MULTI
#define F_MOVABLEKEYS KV_FLAG_MOVABLEKEYS
#define F_ALLOW_BUSY KV_FLAG_ALLOW_BUSY

/* .uses */
#define RO KV_KEY_RO
#define RW KV_KEY_RW
#define OW KV_KEY_OW
#define RM KV_KEY_RM
#define ACCESS KV_KEY_ACCESS
#define UPDATE KV_KEY_UPDATE
#define INSERT KV_KEY_INSERT
#define DELETE KV_KEY_DELETE
#define NOT_KEY KV_KEY_NOT_KEY

/* .categories */
#define KEYSPACE KV_ACL_KEYSPACE
#define WRITE KV_ACL_WRITE
#define ADMIN KV_ACL_ADMIN
#define DANGEROUS KV_ACL_DANGEROUS
#define READ_ONLY KV_ACL_READ_ONLY
#define READ_WRITE KV_ACL_READ_WRITE
#define OBSERVER KV_ACL_OBSERVER
#define MONITOR KV_ACL_MONITOR
#define READS_ALL KV_ACL_READS_ALL
#define WRITES_ALL KV_ACL_WRITES_ALL
#define ALL_CHANNELS KV_ACL_ALL_CHANNELS
#define MANAGEMENT KV_ACL_MANAGEMENT
#define AUDITED KV_ACL_AUDITED
#define COLLECTIONS (KV_ACL_SET | KV_ACL_SORTEDSET | KV_ACL_LIST)
/* Whoever can define a user or a function can reach all data through it. */
#define EVERYTHING (READS_ALL | WRITES_ALL | ALL_CHANNELS)
/* A change of the members, the leaders or the partition map. */
#define CHANGE (ADMIN | KV_ACL_MEMBER_MANAGER | MANAGEMENT | AUDITED)
/* A subcommand with no category of its own. */
#define ADMIN_ONLY KV_ACL_SLOW

#define SUBCOMMANDS(...) .subcommands = ((const struct kv_subcommands[]){__VA_ARGS__, {0}})

#endif
