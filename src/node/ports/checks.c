/* SPDX-License-Identifier: Apache-2.0 */
/* What can be said about a service's ports before they open, which "PROGRAM check" reports too. */
#include <stdio.h>
#include <string.h>

#include "config/origin.h"
#include "net/addr.h"
#include "node/ports/ports.h"

/* By default the messaging port lies this far above that of --listen. */
#define MESSAGING_PORT_OFFSET 500

static bool
has_scheme(const char *url, const char *scheme)
{
    return strncmp(url, scheme, strlen(scheme)) == 0;
}

bool
node_messaging_url(const struct node_settings *settings, char out_url[SKEIN_MSG_URL_BYTES])
{
    struct skein_addr addr = settings->listen;
    char text[NET_ADDR_TEXT_BYTES];
    if (settings->ports.messaging) {
        snprintf(out_url, SKEIN_MSG_URL_BYTES, "%s", settings->ports.messaging);
        return true;
    }
    if (addr.port > UINT16_MAX - MESSAGING_PORT_OFFSET)
        return false;
    if (addr.port != 0)
        addr.port += MESSAGING_PORT_OFFSET;
    snprintf(out_url, SKEIN_MSG_URL_BYTES, "%s://%s",
             settings->ports.certificate_file ? "tls" : "tcp", net_addr_format(&addr, text));
    return true;
}

/* Any name but localhost may stand for an address on the network. */
static bool
is_loopback(const char *host_and_port)
{
    struct skein_addr addr;
    char why[SKEIN_WHY_BYTES_MAX];
    return has_scheme(host_and_port, "localhost:") ||
           (net_addr_parse(host_and_port, &addr, why) == 0 && net_addr_is_loopback(&addr));
}

static int
check_tls(const struct skein_node_options *options, const struct node_settings *settings,
          char out_why[SKEIN_WHY_BYTES_MAX])
{
    const struct node_port_settings *ports = &settings->ports;
    const char *why = NULL;
    if (!ports->certificate_file != !ports->key_file)
        why = "give both --tls-cert and --tls-key, or neither";
    else if (ports->client_ca_file && !ports->certificate_file)
        why = "--tls-client-ca needs --tls-cert and --tls-key";
    else if (ports->crl_file && !ports->client_ca_file)
        why = "--tls-crl needs --tls-client-ca";
    if (why)
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "%s", why);
    return why ? -SKEIN_EINVALID : 0;
}

static int
check_http(const struct skein_node_options *options, const struct node_settings *settings,
           char out_why[SKEIN_WHY_BYTES_MAX])
{
    if (!node_serves_http(options) || options->authenticates || settings->ports.client_ca_file ||
        settings->allow_unauthenticated || net_addr_is_loopback(&settings->listen))
        return 0;
    return node_refuse_open_port("--listen", &settings->listen,
                                 "set `authenticates` in skein_node_options if the program does "
                                 "that, give --tls-client-ca, or ",
                                 out_why);
}

static int
check_messaging(const struct skein_node_options *options, const struct node_settings *settings,
                char out_why[SKEIN_WHY_BYTES_MAX])
{
    char url[SKEIN_MSG_URL_BYTES] = "";
    const char *why = NULL;
    if (!options->on_message)
        return 0;
    bool has_url = node_messaging_url(settings, url), is_tls = has_scheme(url, "tls://");
    bool is_guarded = options->messaging_hook.run || (is_tls && settings->ports.client_ca_file);
    if (!has_url)
        why = "is required, because --listen leaves no room for a port 500 higher";
    else if (has_scheme(url, "ipc://") || has_scheme(url, "inproc://"))
        return 0;
    else if (!is_tls && !has_scheme(url, "tcp://"))
        why = "must begin with tls://, tcp://, ipc:// or inproc://";
    else if (is_tls && !settings->ports.certificate_file)
        why = "needs --tls-cert and --tls-key";
    else if (!is_guarded && !settings->allow_unauthenticated && !is_loopback(strchr(url, '/') + 2))
        why = "is not loopback and is open to anybody; set `messaging_hook` in "
              "skein_node_options, use tls:// with --tls-client-ca, or on a network that you trust "
              "give --allow-unauthenticated";
    if (why)
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "--messaging %s%s%s", url, url[0] ? " " : "", why);
    return why ? -SKEIN_EINVALID : 0;
}

void
node_ports_complain(struct skein_config *config, const struct skein_node_options *options,
                    const struct node_settings *settings)
{
    static int (*const checks[])(const struct skein_node_options *, const struct node_settings *,
                                 char[SKEIN_WHY_BYTES_MAX]) = {check_tls, check_http,
                                                               check_messaging};
    char why[SKEIN_WHY_BYTES_MAX];
    for (size_t i = 0; i < BASE_COUNT_OF(checks); i++)
        if (checks[i](options, settings, why) < 0)
            config_complain_builtin(config, why);
}

/* ---- certificates ---- */

static const char *
path_of(const struct skein_config *config, const char *name)
{
    struct skein_config_entry entry;
    bool is_set = name && config_get_builtin(config, name, &entry) == 0 && !entry.option->secret;
    return is_set ? entry.value : NULL;
}

/* The options are found by their names, so this also covers a service that opens its own port and
 * has given its options the usual names. */
int
node_check_certificates(const struct skein_config *config, char out_why[512])
{
    static const char *const sets[][4] = {{"tls-cert", "tls-key", "tls-client-ca", "tls-crl"},
                                          {"http-tls-cert", "http-tls-key"}};
    for (size_t i = 0; i < BASE_COUNT_OF(sets); i++) {
        const struct skein_tls_options options = {
            .certificate = {path_of(config, sets[i][0]), path_of(config, sets[i][1])},
            .ca_file = path_of(config, sets[i][2]),
            .crl_file = path_of(config, sets[i][3])};
        struct skein_tls *tls;
        char why[SKEIN_WHY_BYTES_MAX];
        if (!options.certificate.chain_file || !options.certificate.key_file)
            continue;
        int rc = skein_tls_open_why(&tls, &options, why);
        if (rc < 0) {
            snprintf(out_why, 512, "--%s: %.480s", sets[i][0], why);
            return rc;
        }
        skein_tls_close(tls);
    }
    return 0;
}
