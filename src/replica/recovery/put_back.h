/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_PUT_BACK_H
#define REPLICA_PUT_BACK_H

#include <stdbool.h>

#include "skein/error.h"

/*
 * Undoes the quarantine of one replica (aside.c): its identity, log and state return together.
 * The successor is the identity that the quarantine has created.
 *
 *   1. Create the folder put-back/. No node opens the directory while it exists.
 *   2. Move the successor's files into it, the identity last.
 *   3. Take the suffix off the files *.damaged, the identity last.
 *   4. Rename the folder to successor-<incarnation>/.
 *
 * Nothing is deleted or overwritten. After a crash, the places of the two identities tell the next
 * run where to continue. The caller holds the node's lock, and the calls suspend.
 */

#define ASIDE_SUFFIX ".damaged"
/* Where the store and every durable machine of skein/machine.h keep their state. */
#define ASIDE_TABLE_NAME "table"
#define PUT_BACK_NAME "put-back"

bool aside_has_suffix(const char *name);

/*
 * put_back_check_successor - whether the replica in @dir can give way to its predecessor, because
 * it has never asked to be admitted. With @force it may have asked, if no leader has reached it.
 * **Returns** 0; -SKEIN_EREFUSED; as identity_read.
 */
int put_back_check_successor(const char *dir, bool force, char out_why[512]) SKEIN_MUST_CHECK;

/* put_back_replica - **Returns** 1; 0 if nothing is quarantined in @dir; as
 * put_back_check_successor, with nothing changed; -errno. */
int put_back_replica(const char *dir, bool force, char out_why[512]) SKEIN_MUST_CHECK;

#endif
