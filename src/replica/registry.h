/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_REGISTRY_H
#define REPLICA_REGISTRY_H

#include "base/assert.h"
#include "base/bytes.h"
#include "base/wire.h"

/*
 * The registry is replicated state that belongs to the cluster and not to its state machine: named
 * records, such as grants and tokens, and journals that keep their newest notes. The contents are
 * opaque here. It lives in the table of the sessions, so every checkpoint and backup has it.
 *
 *   'a' name                    -> u64 expiry (log time in ms; 0: never) | value
 *   'j' u8 journal | be64 number -> u64 log time in ms | note
 *   'm'                         -> u64 last number | for each journal: u64 count | u64 last dropped
 *
 * Notes are numbered from 1 across all journals. These limits are part of the format, because every
 * member must refuse and drop the same things.
 */

#define REGISTRY_NAME_BYTES_MAX 79u
#define REGISTRY_KEY_BYTES_MAX (REGISTRY_NAME_BYTES_MAX + 1)
#define REGISTRY_VALUE_BYTES_MAX 1024u
#define REGISTRY_SWAP_BYTES_MAX 8192u /* the limit on a value that REGISTRY_SWAP writes */
#define REGISTRY_RECORD_COUNT_MAX 1024u
/* Records whose names begin with REGISTRY_APP belong to an application. They are counted apart, so
 * that they cannot use up the records of the cluster's operators. */
#define REGISTRY_APP "app/"
#define REGISTRY_APP_COUNT_MAX 4096u
#define REGISTRY_NOTE_BYTES_MAX 8192u
#define REGISTRY_NOTE_COUNT_MAX 1024u /* in each journal */
#define REGISTRY_JOURNAL_COUNT 3u

struct table;

/*
 * REGISTRY_SWAP replaces a record only if it still has the expected value, where an empty value
 * stands for no record. A swap advances the last note number even if it adds no note. Version 0.2.0
 * refuses swaps, so the caller must first check that the cluster's edition rules out members of
 * that version.
 */
enum registry_action { REGISTRY_KEEP, REGISTRY_PUT, REGISTRY_DELETE, REGISTRY_SWAP };

/* One atomic change: a record, a note, or both. */
struct registry_update {
    enum registry_action action;
    struct bytes name, value;
    uint64_t expiry_ms;
    uint8_t journal;
    struct bytes note;     /* empty if there is no note */
    struct bytes expected; /* for REGISTRY_SWAP, the value that the record must have */
};

/* registry_encode - append @update to @out. **Returns** false if @update exceeds a limit. */
bool registry_encode(struct wire_writer *out, const struct registry_update *update);
/* registry_decode - decode an update, whose fields then point into @encoded. Returns false if it is
 * malformed. */
bool registry_decode(struct bytes encoded, struct registry_update *out_update);

/* registry_apply - remove the expired records, then apply the encoded update or none of it.
 * **Returns** 0; -SKEIN_EINVALID if it is malformed; -SKEIN_ENOTFOUND if the record to delete does
 * not exist, or the record to swap has another value; -SKEIN_EAGAIN if there are too many
 * records. */
int registry_apply(struct table *table, struct bytes encoded, uint64_t time_ms) SKEIN_MUST_CHECK;
/* registry_apply_in - the same in a log of @log_edition. Before REPLICA_EDITION_APP_RECORDS, all
 * records share REGISTRY_RECORD_COUNT_MAX, as they do on the members of earlier releases. */
int registry_apply_in(uint16_t log_edition, struct table *table, struct bytes encoded,
                      uint64_t time_ms) SKEIN_MUST_CHECK;

/* registry_is_app - whether the record @name belongs to an application. */
bool registry_is_app(struct bytes name);

/* registry_get - get the record @name, even if it has expired. Returns false if it does not exist.
 * **Ownership**: bytes_unref @out_value. */
bool registry_get(struct table *table, const char *name, struct bytes *out_value);
/* registry_each - visit the records whose names begin with @prefix. @visit borrows the value. */
void registry_each(struct table *table, const char *prefix,
                   void (*visit)(void *arg, struct bytes value), void *arg);

/* registry_export - append all records, each as u16 bytes | key | u16 bytes | value. */
void registry_export(struct table *table, struct wire_writer *out);
/* registry_export_all - like registry_export, but include the journals. */
void registry_export_all(struct table *table, struct wire_writer *out);
/* registry_import - put the output of registry_export or registry_export_all into @table.
 * **Returns** 0, or -SKEIN_ECORRUPT. */
int registry_import(struct table *table, struct bytes records) SKEIN_MUST_CHECK;

/* registry_each_name - visit the name of every record. */
void registry_each_name(struct table *table, void (*visit)(void *arg, const char *name), void *arg);
/* registry_export_change - append the record @name as registry_export does, or with an empty value
 * if it does not exist. */
void registry_export_change(struct table *table, const char *name, struct wire_writer *out);
/* registry_amend - put or delete the records that registry_export_change has written to @changes.
 * It is for a state that no cluster has yet. **Returns** 0, or -SKEIN_ECORRUPT. */
int registry_amend(struct table *table, struct bytes changes) SKEIN_MUST_CHECK;

struct registry_positions {
    uint64_t last;
    struct {
        uint64_t count, last_dropped;
    } journals[REGISTRY_JOURNAL_COUNT];
};
struct registry_positions registry_positions(struct table *table);

struct registry_note {
    uint64_t number, time_ms;
    struct bytes text; /* **Ownership**: bytes_unref */
};
/* registry_next_note - the first note of @journal whose number exceeds @after, if there is one. */
bool registry_next_note(struct table *table, uint8_t journal, uint64_t after,
                        struct registry_note *out_note);

/* registry_owns - whether a pair from a checkpoint is a well-formed part of the registry. */
bool registry_owns(struct bytes key, struct bytes value);

#endif
