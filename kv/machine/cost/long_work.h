/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_LONG_WORK_H
#define KV_LONG_WORK_H

#include "kv/machine/machine.h"

/*
 * Commands whose time grows with the data. An estimate from the sizes of their keys decides whether
 * a read runs on a snapshot (kv/group/long_read.h), and how long peers are asked to wait for the
 * rest (replica/send/busy.h). No reply depends on that estimate.
 */

/* kv_command_expected_us - several times what a command would take now; 0 if it is quick. */
uint64_t kv_command_expected_us(struct keyspace *keys, const struct kv_arg *argv, uint32_t argc);

/* With fewer arguments, no command repeats too much. */
#define KV_REPEATS_ARGC_MIN 16u
/* kv_command_repeats_too_much - whether it would read the same keys again so often that a short
 * request could stall a node. The verdict is part of the log's meaning. */
bool kv_command_repeats_too_much(struct keyspace *keys, const struct kv_command *command,
                                 const struct kv_arg *argv, uint32_t argc);

/* kv_command_may_take_long - false if no number of such commands makes a batch take long. */
bool kv_command_may_take_long(const struct kv_command *command, const struct kv_arg *argv,
                              uint32_t argc);
/* kv_batch_may_take_long - whether so many of its commands can each visit whole keys that only a
 * trial can bound its time (trial.h). Without @keys, whether that is so in any state. */
bool kv_batch_may_take_long(struct keyspace *keys, struct bytes batch);

/* kv_machine_expected_ms - several times what these batches would take on the present state. */
uint64_t kv_machine_expected_ms(void *machine, const struct bytes *batches, size_t count);

/* kv_machine_is_long_read - @batch takes long, and kv_machine_query_snapshot can run it. */
bool kv_machine_is_long_read(void *machine, struct bytes batch);

/* kv_machine_warm_read - on a cold table a read also counts as long if its estimate needs the disk.
 * This fetches its first pages, and suspends. **Returns** true if it has proved to be short. */
bool kv_machine_warm_read(void *machine, struct bytes batch, uint64_t now_ms);

/* kv_machine_query_snapshot - answer @batch from the state as it is at the call, yielding often.
 * @now_ms: replica_now_ms. **Returns** 0; -SKEIN_ECANCELED, or a code of the table. */
int kv_machine_query_snapshot(void *machine, struct bytes batch, uint64_t now_ms,
                              struct wire_writer *reply) SKEIN_MUST_CHECK;

#endif
