/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_SETTINGS_H
#define KV_SETTINGS_H

#include "kv/node.h"
#include "node/settings.h"

/*
 * The options of `skein serve`: those of every node, and the store's. A flag of the store is a row
 * in settings.c that fills the field where it is used, usually one of struct kv_server_options. Its
 * default and its changes at run time follow from the row.
 */

struct kv_settings {
    struct node_settings node;
    struct kv_node_options store; /* without what kv_settings_options takes from `node` */
    bool has_tls_port;            /* --tls-listen was given */
    bool insists_on_order;        /* --ordered-pipelines */
};

#define KV_ROW_COUNT_MAX 160

/* kv_settings_schema - the table, without env_prefix. It borrows @out_rows. */
struct skein_config_schema kv_settings_schema(struct skein_option out_rows[KV_ROW_COUNT_MAX]);

/* kv_settings_options - the options for kv_node_open and kv_node_update. They borrow @settings. */
void kv_settings_options(const struct kv_settings *settings, struct kv_node_options *out_options);

/* kv_settings_note_derived - make the configuration show the values in force, where they follow
 * from other options or from the memory limit @process_bytes_max (0: none). */
void kv_settings_note_derived(const struct kv_settings *settings, uint64_t process_bytes_max);

/* kv_settings_copy_live - copy the server's options that may change at run time. */
void kv_settings_copy_live(struct kv_server_options *to, const struct kv_server_options *from);

/* kv_parse_store - "memory" or "lmdb", into an enum kv_store. */
skein_option_parse_fn kv_parse_store;
/* kv_parse_redis_mode - into an enum kv_redis_mode. */
skein_option_parse_fn kv_parse_redis_mode;

#endif
