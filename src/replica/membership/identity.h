/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_IDENTITY_H
#define REPLICA_IDENTITY_H

#include <stdbool.h>
#include <stdint.h>

#include "replica/membership/bootstrap.h"

/*
 * The file `identity` of a data directory (a smallfile): who this disk is.
 *
 *   u8 name bytes | name | u32 node | u64 incarnation | u8 state | u8 log_begun
 *   | [map, unless uninitialized] | [u64 let_in_index, unless 0 and one group]
 *   | [u32 group_count, unless 1] | [16 former cluster, of one that was recovered]
 *
 * The state's bit 7: rejoined. log_begun is set once the log exists, before the first vote can
 * leave: a directory that says so and has no log has lost its memory, and is refused.
 *
 * Version 2 has the same content, and says that the log may be a shared one (wal_shared.h). Release
 * 0.2.0 refuses it. It would otherwise take the log for lost, and quarantine the replica.
 */
struct identity {
    char name[BOOTSTRAP_NAME_BYTES_MAX + 1];
    uint32_t node;
    uint64_t incarnation;
    enum bootstrap_state state;
    bool log_begun;
    bool shares_log;      /* the file has version 2 */
    bool rejoined;        /* created by a quarantine, so it must not found a cluster */
    uint32_t group_count; /* 1 to REPLICA_GROUPS_MAX */
    struct bootstrap_map map;
    uint64_t let_in_index; /* if JOINING, an index by which it was admitted; 0: not yet */
    /* Set if this cluster was recovered from the cluster `former` (recovery/quorum_rescue.h). */
    bool recovered;
    uint8_t former[16];
};

int identity_write(const char *dir, const struct identity *identity) SKEIN_MUST_CHECK;
/* identity_write_aside - the same, as the file identity.damaged. */
int identity_write_aside(const char *dir, const struct identity *identity) SKEIN_MUST_CHECK;
/* identity_read - **Returns** 0; -ENOENT: a new directory; as smallfile_read otherwise; @out_why:
 * 512 bytes. */
int identity_read(const char *dir, struct identity *out_identity,
                  char out_why[512]) SKEIN_MUST_CHECK;
/* identity_read_aside - the same, from the file identity.damaged. */
int identity_read_aside(const char *dir, struct identity *out_identity,
                        char out_why[512]) SKEIN_MUST_CHECK;
/* identity_decode - parse the identity file's content. **Returns** 0 or -SKEIN_ECORRUPT. */
int identity_decode(struct wire_reader *in, struct identity *out_identity) SKEIN_MUST_CHECK;
/* identity_check - whether the node of @options, with any number if that is 0, may use the
 * directory. **Returns** 0; -SKEIN_EIDENTITY with @out_why. */
struct replica_options;
int identity_check(const struct identity *identity, const struct replica_options *options,
                   char out_why[512]) SKEIN_MUST_CHECK;
/* identity_draw - create the identity of a new data directory, with a random incarnation. */
void identity_draw(struct identity *identity, const char *name, uint32_t node);
/* identity_make_witness - mark an identity that was just drawn. */
void identity_make_witness(struct identity *identity);

#endif
