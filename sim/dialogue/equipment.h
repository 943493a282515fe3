/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_DIALOGUE_EQUIPMENT_H
#define SIM_DIALOGUE_EQUIPMENT_H

#include "kv/node.h"
#include "sim/dialogue/dialogue.h"
#include "skein/telemetry.h"

/* dialogue_equipment_open - plenty of everything, until dialogue_equipment_close. */
void dialogue_equipment_open(void);
void dialogue_equipment_close(void);
/* dialogue_equip - the statement `equip ITEM VALUE`. */
void dialogue_equip(struct dialogue *dialogue, const struct dialogue_words *words);
/* dialogue_shard_count - of a machine that starts: @drawn, unless the dialogue has set it. */
unsigned dialogue_shard_count(unsigned drawn);
struct node;
/* dialogue_start_node - node_start, with no more fibers on this shard than `fibers` allows. */
int dialogue_start_node(struct node *node, char out_why[512]);
/* dialogue_find_resources - for kv_daemon_init. */
void dialogue_find_resources(struct kv_node_options *options);
/* dialogue_narrow_logs - the logs that are open now queue no more than this, or one write. */
void dialogue_narrow_logs(struct kv_node *node, uint64_t queue_bytes_max);
/* dialogue_open_exporter - a node_exporter_fn. With `traces`, it writes the spans to the log. */
int dialogue_open_exporter(void *arg, struct skein_telemetry **out_telemetry, char out_why[512]);
/* dialogue_make_certificate - append a self-signed certificate for @name and its key, as PEM. */
bool dialogue_make_certificate(const char *name, struct wire_writer *out);
/* dialogue_multicast - the statement "mdns peer|client BYTES" (multicast.c). It sends a datagram to
 * the group from port 5353 or from another, and the reply has the responses that come in time. */
void dialogue_multicast(struct dialogue *dialogue, const struct dialogue_words *words);

#endif
