/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DISK_SHORTFALL_H
#define DISK_SHORTFALL_H

#include <stdint.h>

/* The room that a node's account lacked for the last snapshot that it was offered, kept for the
 * node's health. Any shard may call these, also with a NULL account. */

struct account;

/* account_note_shortfall - @bytes are missing, and count until @until_ns; 0: the snapshot fits. */
void account_note_shortfall(struct account *account, uint64_t bytes, uint64_t until_ns);
uint64_t account_shortfall(const struct account *account);

#endif
