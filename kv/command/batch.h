/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_BATCH_H
#define KV_BATCH_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/wire.h"
#include "resp/arg.h"

/*
 * A batch: what a client's pipeline becomes on its way to the machine, one replica command.
 * (docs/design/store.md)
 *
 *   u8 edition (kv/command/edition.h) | u32 key_bytes_max | u32 value_bytes_max |
 *   u32 reply_bytes_max | u32 count | count x ( u32 argc | argc x ( u32 bytes | bytes ) )
 *
 * From edition 3 on, the top byte of argc is the command's context: its database in the low four
 * bits, and then whether its reply may use RESP3's maps, sets and doubles. From edition 5 on, the
 * next bit says that an admin sent it, whose script may call FLUSHDB. The bit after that says that
 * the last argument is none, but the rules of the user who sent it (kv/acl/rules.h).
 *
 * From edition 6 on, the highest bit says that the batch is a MULTI, and bits 22 and 23 hold
 * an enum kv_lack. A length with its highest bit set is followed by no bytes. It stands for an
 * earlier argument, and its other bits give the distance back to that argument's length. From
 * edition 7 on, bit 21 asks for the commands that a script calls (kv/machine/script_report.h),
 * and bits 22 and 23 together say that the command is in one MULTI with the one before it.
 *
 * The reply to a batch is the RESP2 replies of its commands, one after another, ready to be sent.
 * Each command is atomic; a batch is applied without another batch in between.
 *
 * **Limits.** Whether a write takes place depends on them, so they cannot be each member's own: the
 * node that makes a batch writes its limits into it, and every member carries the batch out under
 * those. A batch that names more than the maxima below is no batch.
 */

struct kv_limits {
    uint64_t key_bytes_max;   /* 64 KiB */
    uint64_t value_bytes_max; /* 16 MiB */
    uint64_t reply_bytes_max; /* 64 MiB: of one batch; a command whose reply would not fit is
                                 answered by an error */
};

/* What a node may ask for. A value and its expiry are one value of the table (table/table.h). */
#define KV_KEY_BYTES_MAX (64u << 10)
#define KV_VALUE_BYTES_MAX ((512u << 20) - 8)
#define KV_REPLY_BYTES_MAX (1u << 30)
/* kv_limits_ok - within the maxima. */
bool kv_limits_ok(const struct kv_limits *limits);

/* The edition and the limits: of the node that made the batch. */
#define KV_BATCH_LIMITS_BYTES 13u

/* kv_batch_begin - an empty batch in @out. @limits: of the node that makes it, kv_limits_ok. */
void kv_batch_begin(struct wire_writer *out, const struct kv_limits *limits);
void kv_batch_add(struct wire_writer *out, const struct kv_arg *argv, uint32_t argc);

#define KV_DB_COUNT 16
/* What the cluster was short of when a script was sent. Any other write is refused at once. */
enum kv_lack { KV_LACKS_NOTHING, KV_LACKS_MEMORY, KV_LACKS_DISK };
struct kv_context {
    uint8_t db;
    bool resp3;
    bool admin;
    struct kv_arg rules; /* empty: no limit. Only scripts and listings of keys take them along */
    bool in_multi;       /* for each script, and under a memory limit for the first write */
    uint8_t lack;        /* enum kv_lack; only for a script */
    bool is_traced;      /* likewise */
    bool is_joined; /* it continues a MULTI, so no restore may stop before it; not with `lack` */
};
/* kv_context_continues - whether the command belongs to one MULTI with the command before it. A
 * script that carries a shortage has no room for that mark, so it is assumed to. */
static inline bool
kv_context_continues(const struct kv_context *context)
{
    return context->is_joined || (context->in_multi && context->lack);
}
/* kv_batch_add_in - add a client's command. A database other than 0 needs KV_EDITION_TYPES. */
void kv_batch_add_in(struct wire_writer *out, const struct kv_context *context,
                     const struct kv_arg *argv, uint32_t argc);
/* kv_batch_has_rules - whether the first command carries its user's rules. */
bool kv_batch_has_rules(struct bytes batch);
/* kv_batch_checksum - by which a session recognizes a retry of @batch. It leaves out what may
 * change between two attempts: the node's limits and, from edition 6 on, the user's rules. */
uint32_t kv_batch_checksum(struct bytes batch);
/* kv_batch_share_texts - in the last command, which begins at @command_at, replace a script's text
 * and the user's rules by references to earlier copies. @texts is empty for a new batch, and
 * remembers those. */
void kv_batch_share_texts(struct wire_writer *out, size_t command_at, struct wire_writer *texts);
/* kv_batch_visit_texts - visit the scripts and the users' rules that @batch holds in full, in
 * order.
 * @batch may be any bytes. */
void kv_batch_visit_texts(struct bytes batch, void (*visit)(void *arg, struct bytes text),
                          void *arg);
/* kv_batch_append - add the commands of @batch, which this node has made. */
void kv_batch_append(struct wire_writer *out, struct bytes batch);
/* kv_batch_require - raise the edition of a batch under construction. */
void kv_batch_require(struct wire_writer *out, uint8_t edition);
/* kv_batch_set_edition - of a complete batch whose commands have been executed by the rules of
 * @edition. Those that need a higher one were refused then, and must be refused again. */
void kv_batch_set_edition(struct wire_writer *out, uint8_t edition);
/* kv_batch_count - commands so far in a batch under construction. */
uint32_t kv_batch_count(const struct wire_writer *out);
/* kv_batch_count_of - the commands of @batch, which this node has made. */
uint32_t kv_batch_count_of(struct bytes batch);

/* Decoding: bytes from a peer or the log. */
struct kv_batch_reader {
    struct wire_reader in;
    const uint8_t *begin;
    uint8_t edition;
    struct kv_limits limits;
    uint32_t left;
    struct kv_context context; /* of the command that was read last */
};
/* kv_batch_open - -SKEIN_EPROTO: not a batch; -SKEIN_EFORMAT: of an edition above KV_EDITION. */
int kv_batch_open(struct kv_batch_reader *reader, struct bytes batch) SKEIN_MUST_CHECK;
/* kv_batch_next - 0 and the next command's arguments (views into the batch, in *@argv, grown with
 * mem_realloc; the caller frees it), -SKEIN_ENOTFOUND at the end, -SKEIN_EPROTO. */
int kv_batch_next(struct kv_batch_reader *reader, struct kv_arg **argv, size_t *argv_capacity,
                  uint32_t *out_argc) SKEIN_MUST_CHECK;
/* kv_batch_next_costly - the same, but it passes over each short GET, SET, DEL and TTL, whose cost
 * follows from its size. It may fail to notice that one of those is malformed. */
int kv_batch_next_costly(struct kv_batch_reader *reader, struct kv_arg **argv,
                         size_t *argv_capacity, uint32_t *out_argc) SKEIN_MUST_CHECK;
/* kv_batch_next_continues - whether the command that will be read next is_joined. */
bool kv_batch_next_continues(const struct kv_batch_reader *reader);
/* kv_batch_is_one_cheap - whether @batch is a single such command, as from a client without a
 * pipeline. */
bool kv_batch_is_one_cheap(struct bytes batch);
/* kv_batch_skim - as kv_batch_next, without allocating: only the first @head_count arguments are
 * set. */
int kv_batch_skim(struct kv_batch_reader *reader, struct kv_arg *out_head, uint32_t head_count,
                  uint32_t *out_argc) SKEIN_MUST_CHECK;

#endif
