/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DISK_CHECKPOINT_STREAM_H
#define DISK_CHECKPOINT_STREAM_H

#include <sys/types.h>

#include "disk/checkpoint/checkpoint.h"

/* Reading a checkpoint while it arrives, without a file. */

/* Gives the next @count bytes, or fewer at the end, and may suspend. **Returns** their number. */
typedef ssize_t checkpoint_get_fn(void *owner, void *data, size_t count);
/* checkpoint_open_stream - as checkpoint_open. @name stands for the path in messages. */
int checkpoint_open_stream(struct checkpoint_reader **out_reader, checkpoint_get_fn *get,
                           void *owner, const char *name, const uint8_t cluster[16],
                           struct checkpoint_info *out_info, char out_why[512]) SKEIN_MUST_CHECK;

/* checkpoint_receive_unstored - a receiver that verifies the blocks, and drops them. */
struct checkpoint_receiver *checkpoint_receive_unstored(const struct checkpoint_identity *identity);
/* checkpoint_receive_skip_read_back - the commit checks only the file's header. This is for a
 * caller that loads the bytes as they arrive, and gives up no older state for the file. */
void checkpoint_receive_skip_read_back(struct checkpoint_receiver *receiver);

#endif
