/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_INBOX_H
#define REPLICA_INBOX_H

#include <stdint.h>

#include "base/bytes.h"

#define REPLICA_INBOX_BYTES_MAX ((uint64_t)128 << 20)

struct host;

void inbox_on_message(void *owner, uint32_t from, struct bytes message);
void inbox_on_lost(void *owner, uint32_t node);
void inbox_on_down(void *owner, uint32_t node);
void inbox_process(struct host *host);

#endif
