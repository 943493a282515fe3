/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NODE_SETTINGS_H
#define NODE_SETTINGS_H

#include "node/discovery.h"
#include "node/keys.h"
#include "node/names.h"
#include "node/replicas.h"
#include "replica/open.h"
#include "skein/backend.h"
#include "skein/config.h"
#include "skein/log.h"

/*
 * The options that every node has, whatever its state machine. Each option has a field here and a
 * row in the table in settings.c. The row defines its flag, environment variable, configuration
 * key, default and documentation. A service's own settings begin with struct node_settings.
 */

/* Where metrics are served, if anywhere. */
struct node_metrics {
    bool on;
    struct skein_addr addr;
};

struct node_admin {
    bool has_http;
    struct skein_addr http;
    const char *tls_certificate_file, *tls_key_file, *backup_dir;
    const char *password_file; /* set only with NODE_ROWS_PASSWORD */
    struct admin_verification verification;
};

/* The ports that a node opens for its service (ports/ports.h). */
struct node_port_settings {
    const char *certificate_file, *key_file, *client_ca_file, *crl_file;
    const char *messaging; /* NULL: the default, which follows from `listen` */
    uint64_t stop_delay_ns;
};

struct node_settings {
    const char *file, *preset, *files_revision;
    struct replica_options replica;
    struct node_partition_options partitions;
    struct replica_peers peers;
    struct node_names names; /* the host names of peers that were given by name */
    /* If the port is 0, the node listens at its own entry in `peers`. */
    struct skein_addr peer_listen;
    struct node_keys keys;
    struct node_discovery discovery;
    struct skein_addr listen;      /* for the service's clients */
    struct replica_peer advertise; /* port 0: not given */
    uint64_t command_timeout_ns, shutdown_timeout_ns;
    uint64_t slow_ns;      /* set only with NODE_ROWS_TYPED */
    uint64_t outbox_bytes; /* set only with NODE_ROWS_OUTBOX */
    bool allow_plaintext, allow_unauthenticated, allow_tls12;
    bool allow_anonymous_admin, allow_open_metrics, allow_open_node;
    struct node_metrics metrics;
    struct node_admin admin;
    struct skein_log_levels log_levels;
    bool logs_json;
    bool is_table_on_disk; /* set only with NODE_ROWS_TABLE */
    /* The next three fields are set only with NODE_ROWS_PROCESS. */
    const char *io_properties; /* a file of skein iotune; NULL: none */
    struct skein_backend_options backend;
    uint32_t shard_count; /* 0: one for each core */

    struct skein_config *config;     /* the configuration that filled in these settings */
    struct node_port_settings ports; /* set only with NODE_ROWS_PORTS */
};

/* Flags for the sets of options that only some nodes have. */
enum {
    NODE_ROWS_PARTITIONS = 1,
    NODE_ROWS_PROCESS = 2,
    NODE_ROWS_TABLE = 4,
    NODE_ROWS_PASSWORD = 8,
    NODE_ROWS_PORTS = 16,
    NODE_ROWS_MESSAGING = 32,
    NODE_ROWS_TYPED = 64,
    NODE_ROWS_OUTBOX = 128
};
#define NODE_ROW_COUNT_MAX 86

/* node_parse_slowlog - parse the value of --slowlog-us, where -1 stands for UINT64_MAX. */
int node_parse_slowlog(const struct skein_option *row, const char *text, void *field,
                       char out_why[SKEIN_WHY_BYTES_MAX]);

/*
 * node_schema - build a schema from the node's option rows, followed by the service's rows, whose
 * field offsets are increased by @own_offset. The caller sets settings_bytes and env_prefix.
 * @out_rows: has space for NODE_ROW_COUNT_MAX + @own_count rows, and must outlive the schema.
 */
struct skein_config_schema node_schema(struct skein_option *out_rows, unsigned sets,
                                       const struct skein_option *own_rows, size_t own_count,
                                       size_t own_offset);

/* node_settings_complain - the schema's `check` callback. It reports a problem unless the node is
 * among its peers, the options are compatible, and plaintext is confined to loopback. */
void node_settings_complain(struct skein_config *config, void *settings);
/*
 * node_settings_check - repeat those checks after a ticket or a node assignment has changed the
 * settings.
 * **Returns** 0; -SKEIN_EINVALID with the first problem in @out_why.
 */
int node_settings_check(struct node_settings *settings,
                        char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* node_command_timeout_ns - return --command-timeout-ms, whose default grows with the election
 * timeout. */
uint64_t node_command_timeout_ns(const struct node_settings *settings);

/*
 * node_refuse_open_port - explain in @out_why that the port of @flag must not face the network
 * without authentication. @fix is an additional remedy to suggest, or "".
 * **Returns** -SKEIN_EINVALID.
 */
int node_refuse_open_port(const char *flag, const struct skein_addr *addr, const char *fix,
                          char out_why[SKEIN_WHY_BYTES_MAX]);

#endif
