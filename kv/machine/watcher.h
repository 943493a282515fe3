/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_MACHINE_WATCHER_H
#define KV_MACHINE_WATCHER_H

#include "kv/command/batch.h"

/* Lets a replay look at the keyspace between the commands of a batch (kv/backup/writes.h). The
 * callbacks may read the keyspace and suspend, so a running node has no watcher. */
struct kv_watcher {
    /* @reader has just read @argv, which runs next. */
    void (*before_command)(struct kv_watcher *watcher, const struct kv_batch_reader *reader,
                           const struct kv_arg *argv, uint32_t argc);
    void (*after_batch)(struct kv_watcher *watcher);
};

/* kv_machine_watch - make @machine call @watcher. **Ownership**: borrows @watcher until the machine
 * is closed. */
void kv_machine_watch(void *machine, struct kv_watcher *watcher);

#endif
