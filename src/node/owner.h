/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NODE_OWNER_H
#define NODE_OWNER_H

/*
 * node_restore_owner - after root has run an offline command on a data directory that belongs to
 * another user, give root's files in it to that user, whose node could not read them otherwise.
 * It blocks, and runs outside the shard. **Returns** the command's exit @status, or 1 after
 * printing what to do if the owner cannot be changed.
 */
int node_restore_owner(const char *program, const char *data_dir, int status);

#endif
