/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_LOCAL_SETTINGS_H
#define KV_LOCAL_SETTINGS_H

#include "kv/server/local.h"

/*
 * Under --redis-mode standalone, CONFIG SET of Redis' own settings covers all nodes. Each node
 * remembers these changes, and repeats them to the others once a second while they are in force
 * there. So a node that has restarted, joined or been cut off gets them too, and they last until
 * all nodes restart together, as in one Redis.
 *
 *   request: ( u64 stamp | list: name | list: value )*     the later stamp wins
 *   answer:  u8 1 | why the node has refused a change, or nothing
 */

#define KV_SETTING_WHY_BYTES 512

/* ---- local_config.c ---- */

/* kv_setting_apply - CONFIG SET of one setting on this node. Suspends. */
bool kv_setting_apply(struct kv_server *server, struct kv_arg name, struct kv_arg value,
                      char out_why[KV_SETTING_WHY_BYTES]);
/* kv_setting_checksum - of the value that CONFIG GET reports for one of Redis' settings. */
uint32_t kv_setting_checksum(const struct kv_server *server, struct kv_arg name);

/* ---- local_settings.c ---- */

/* kv_settings_note - this node's client has set the setting @name, which is in lower case. */
void kv_settings_note(struct kv_server *server, struct kv_arg name, struct kv_arg value);
/* kv_settings_share - send the noted changes to the other nodes, and reply to CONFIG SET.
 * Suspends. */
void kv_settings_share(struct kv_local *local);
/* kv_settings_serve - answer a KV_FANOUT_SETTINGS. Suspends. */
void kv_settings_serve(struct kv_server *server, struct bytes request, struct wire_writer *out);
/* kv_settings_close - free the state, after the server's fibers have ended. */
void kv_settings_close(struct kv_server *server);

#endif
