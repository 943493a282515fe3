/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_EDITION_H
#define KV_EDITION_H

#include <stdint.h>

#include "kv/command/batch.h"

/*
 * Editions of the store's commands (docs/design/replication.md): what a build can execute
 * beyond what the builds before it could. A batch says which edition it is of, the highest that one
 * of its commands needs, and is executed by that edition's rules wherever it is read: a machine
 * that does not know it stops.
 *
 *   1          the first commands on strings
 *   2  0.1.0   SET ... IFEQ; WATCH; EVAL in the frozen interpreter
 *   3  0.2.0   data types, databases, blocking, scripts in real Lua
 *   5  0.3.0   what Redis 7.4 adds; the users of ACL SETUSER; transactions across partitions
 *   6  0.4.0   what Redis 8 and Valkey 9 add
 *   7  0.5.0   shared batches; a transaction is tried at its LOCK; XADD IDMP, XNACK and INCREX
 *   8  0.6.0   a write that can skip a repeated key is not refused for it, and ZUNION and ZINTER,
 *              which cannot, are; SCAN and pruning count the expired keys that they pass; a
 *              forwarded transaction names a view
 *   9  0.10.0  WATCH marks absent keys and notices every SWAPDB; each SPOP draws anew; a
 * transaction marks its units; reads say whether their keys have changed
 *
 * A new command names the next edition in its row, and the server refuses it (NOTYET) until every
 * node reads that edition. kv/compat/commands.h says how to change a released command.
 */

#define KV_EDITION 9u
#define KV_EDITION_REDIS_8 6u
#define KV_EDITION_WEIGH 7u    /* KV_INTERNAL_WEIGH */
#define KV_EDITION_TIMED 7u    /* a leader discards any batch that takes too long */
#define KV_EDITION_RETRIES 7u  /* what Redis 8.6 and 8.8 add */
#define KV_EDITION_REPEATS 7u  /* a write that repeats large keys is refused */
#define KV_EDITION_TRACE 7u    /* kv_context.is_traced */
#define KV_EDITION_JOINED 7u   /* kv_context.is_joined */
#define KV_EDITION_ORDER 8u    /* a forwarded transaction names a view */
#define KV_EDITION_BOUNDED 8u  /* the rules above for repeated and expired keys */
#define KV_EDITION_DIVIDED 8u  /* a leader discards a pipeline that lacks memory */
#define KV_EDITION_MARKS 9u    /* kv/machine/keyspace/watched.h */
#define KV_EDITION_DRAWS 9u    /* SPOP counts its draws */
#define KV_EDITION_UNITS 9u    /* kv/machine/unit.h */
#define KV_EDITION_RECEIPTS 9u /* kv/server/txn/receipt.c */
#define KV_EDITION_SINCE 9u    /* kv/machine/since.h */
#define KV_EDITION_IFEQ 2u
#define KV_EDITION_SCRIPT 2u
#define KV_EDITION_WATCH 2u
#define KV_EDITION_TYPES 3u
#define KV_EDITION_FIELDS 5u
#define KV_EDITION_USERS 5u
#define KV_EDITION_TXN 5u
#define KV_EDITION_SHARED 7u   /* KV_INTERNAL_SHARED */
#define KV_EDITION_TXN_TIME 6u /* a transaction has one time, and may peek */

/* kv_edition_of - the edition that a command needs, 1 to KV_EDITION. */
uint8_t kv_edition_of(const struct kv_arg *argv, uint32_t argc);

#endif
