/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_UNIT_H
#define KV_UNIT_H

#include "kv/command/batch.h"

/*
 * A unit is what a client asks to be atomic: a command, a script or a MULTI. A transaction may run
 * many units, of one pipeline or of several clients, and skein undo must be able to take back one
 * of them. So from KV_EDITION_UNITS on, the writes of a transaction have markers:
 *
 *   KV_INTERNAL_UNIT head [name]      head: u8 kind | u32 number
 *
 * A marker changes nothing and has no reply. It describes the commands that follow it, up to the
 * next marker or the end of the partition's writes. Those before the first marker are a part of
 * unit 0, so a transaction of one unit needs none.
 */

struct kv_command;

/* These numbers are stored. */
enum kv_unit_kind {
    KV_UNIT_PART,  /* this partition's part of a unit, whose number is the same in all partitions */
    KV_UNIT_PLAIN, /* clients' commands, each of which is a whole unit; the number is 0 */
    KV_UNIT_RESULT, /* all changes of the named command, which the coordinator has executed */
    KV_UNIT_MIXED   /* as KV_UNIT_PART, but with the changes of earlier units to the same keys */
};

/* A zeroed struct is what holds before the first marker. */
struct kv_unit {
    enum kv_unit_kind kind;
    uint32_t number;
    const struct kv_command *command; /* only for KV_UNIT_RESULT */
};

/* kv_unit_mark - append the marker of @unit to @batch. */
void kv_unit_mark(struct wire_writer *batch, const struct kv_unit *unit);
/* kv_unit_read - decode a command from a log. Returns false, and leaves @out_unit as it is, unless
 * the command is a well-formed marker. */
bool kv_unit_read(const struct kv_arg *argv, uint32_t argc, struct kv_unit *out_unit);

/* kv_unit_spans - whether other partitions may have further parts of @unit. */
static inline bool
kv_unit_spans(const struct kv_unit *unit)
{
    return unit->kind == KV_UNIT_PART || unit->kind == KV_UNIT_MIXED;
}

#endif
