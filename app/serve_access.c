/* SPDX-License-Identifier: Apache-2.0 */
#include "app/serve_access.h"

#include <stdio.h>

#include "app/serve_config.h"
#include "net/addr.h"

int
serve_parse_tls_listen(const struct flags_row *row, const char *text, void *field,
                       char out_why[256])
{
    BASE_CONTAINER_OF(field, struct serve_config, node.access.tls_listen)->has_tls_port = true;
    return flags_parse_address(row, text, field, out_why);
}

static const char *
contradiction(const struct serve_config *config)
{
    const struct kv_access_options *a = &config->node.access;
    if (a->password && a->password_file)
        return "give only one of --requirepass and --requirepass-file";
    if (config->has_tls_port && (!a->tls_certificate_file || !a->tls_key_file))
        return "--tls-listen needs --tls-cert and --tls-key";
    if (!config->has_tls_port &&
        (a->tls_certificate_file || a->tls_key_file || a->tls_only || a->tls_client_ca_file ||
         (a->allow_tls12 && !config->admin.tls_certificate_file)))
        return "the TLS flags need --tls-listen ADDR:PORT";
    if (a->tls_crl_file && !a->tls_client_ca_file)
        return "--tls-crl needs --tls-client-ca";
    return NULL;
}

static int
refuse_open_port(const char *flag, const struct skein_addr *addr, const char *fix,
                 char out_why[256])
{
    char text[NET_ADDR_TEXT_BYTES];
    snprintf(out_why, 256,
             "%s: %s is not loopback and is open to anybody; %son a network that you trust give "
             "--allow-unauthenticated or --allow-plaintext",
             flag, net_addr_format(addr, text), fix);
    return -SKEIN_EINVALID;
}

int
serve_access_check(const struct serve_config *config, char out_why[256])
{
    const struct kv_access_options *a = &config->node.access;
    const char *why = contradiction(config);
    if (why) {
        snprintf(out_why, 256, "%s", why);
        return -SKEIN_EINVALID;
    }
    if (config->allow_plaintext || config->allow_unauthenticated)
        return 0;
    bool passwords = a->password || a->password_file || a->users_file;
    if (!passwords && !a->tls_only && !net_addr_is_loopback(&config->node.listen))
        return refuse_open_port("--listen", &config->node.listen, "give --requirepass-file, or ",
                                out_why);
    if (!passwords && config->has_tls_port && !a->tls_client_ca_file &&
        !net_addr_is_loopback(&a->tls_listen))
        return refuse_open_port("--tls-listen", &a->tls_listen,
                                "give --requirepass-file or --tls-client-ca, or ", out_why);
    if (config->metrics.on && !net_addr_is_loopback(&config->metrics.addr))
        return refuse_open_port("--metrics", &config->metrics.addr, "", out_why);
    return 0;
}
