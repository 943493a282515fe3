/* SPDX-License-Identifier: Apache-2.0 */
#include "app/serve_admin.h"

#include <stdio.h>
#include <string.h>

#include "app/serve_config.h"
#include "kv/admin.h"
#include "net/addr.h"

int
serve_parse_http(const struct flags_row *row, const char *text, void *field, char out_why[256])
{
    struct serve_admin *admin = field;
    const char *port = text + (text[0] == ':');
    char local[32];
    admin->has_http = true;
    if (port[0] == '\0' || port[strspn(port, "0123456789")] != '\0')
        return flags_parse_address(row, text, &admin->http, out_why);
    snprintf(local, sizeof(local), "127.0.0.1:%.16s", port);
    return flags_parse_address(row, local, &admin->http, out_why);
}

int
serve_admin_check(const struct serve_config *config, char out_why[256])
{
    const struct serve_admin *admin = &config->admin;
    if (!admin->tls_certificate_file != !admin->tls_key_file)
        snprintf(out_why, 256, "give both --http-tls-cert and --http-tls-key, or neither");
    else if (admin->tls_certificate_file && !admin->has_http)
        snprintf(out_why, 256, "--http-tls-cert needs --http ADDR:PORT");
    else
        return 0;
    return -SKEIN_EINVALID;
}

bool
serve_admin_has_metrics(const struct serve_config *config)
{
    const struct skein_addr *http = &config->admin.http, *metrics = &config->metrics.addr;
    return config->admin.has_http && http->port != 0 && http->port == metrics->port &&
           memcmp(http->ip, metrics->ip, sizeof(http->ip)) == 0;
}

int
serve_admin_open(struct kv_admin *admin, struct kv_node *node, const struct serve_config *config,
                 char out_why[512])
{
    struct skein_admin_options options = SKEIN_ADMIN_OPTIONS_INIT;
    const struct skein_tls_options tls = {
        .certificate = {.chain_file = config->admin.tls_certificate_file,
                        .key_file = config->admin.tls_key_file},
        .allow_tls12 = config->node.access.allow_tls12};
    char listen[NET_ADDR_TEXT_BYTES];
    if (config->admin.has_http)
        options.http_listen = net_addr_format(&config->admin.http, listen);
    options.http_tls = tls.certificate.chain_file ? &tls : NULL;
    options.trust_network = config->allow_unauthenticated || config->allow_plaintext;
    options.backup_dir = config->admin.backup_dir;
    int rc = kv_admin_open(admin, node, options, out_why);
    if (rc == 0 && options.http_listen)
        obs_log(OBS_INFO, "serve", "dashboard", "url=%s", skein_admin_url(admin->admin));
    return rc;
}
