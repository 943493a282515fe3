/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_SERVE_ADMIN_H
#define APP_SERVE_ADMIN_H

#include "app/flags.h"
#include "skein/socket.h"

/* The flags of `skein serve` for the management API. */

struct kv_admin;
struct kv_node;
struct serve_config;

struct serve_admin {
    bool has_http;
    struct skein_addr http;
    const char *tls_certificate_file, *tls_key_file, *backup_dir;
};

/* clang-format off */
#define SERVE_ADMIN_ROWS \
    {"http", "ADDR:PORT", NULL, \
        "Serve the dashboard, the management API, /metrics, /healthz and /readyz here. A port " \
        "alone means 127.0.0.1, and port 0 picks a free one. By default HTTP is not served.", \
        serve_parse_http, FLAGS_FIELD(struct serve_config, admin), \
        .notes = "A request without credentials is an admin only on a loopback address, and " \
        "only if clients need no password or certificate."}, \
    {"http-tls-cert", "FILE", NULL, \
        "Serve --http with TLS and this certificate. Changes apply without a restart.", \
        flags_parse_text, FLAGS_FIELD(struct serve_config, admin.tls_certificate_file)}, \
    {"http-tls-key", "FILE", NULL, "The unencrypted private key of --http-tls-cert.", \
        flags_parse_text, FLAGS_FIELD(struct serve_config, admin.tls_key_file)}, \
    {"backup-dir", "DIR", NULL, \
        "Where the management API writes backups; by default \"backups\" in --data.", \
        flags_parse_text, FLAGS_FIELD(struct serve_config, admin.backup_dir)}
/* clang-format on */

flags_parse_fn serve_parse_http;

/* serve_admin_check - **Returns** 0; -SKEIN_EINVALID with a line in @out_why. */
int serve_admin_check(const struct serve_config *config, char out_why[256]) SKEIN_MUST_CHECK;
/* serve_admin_has_metrics - whether --http names the port of --metrics, and so serves both. */
bool serve_admin_has_metrics(const struct serve_config *config);
/* serve_admin_open - **Returns** as kv_admin_open. */
int serve_admin_open(struct kv_admin *admin, struct kv_node *node,
                     const struct serve_config *config, char out_why[512]) SKEIN_MUST_CHECK;

#endif
