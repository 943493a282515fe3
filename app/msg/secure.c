/* SPDX-License-Identifier: Apache-2.0 */
/* The tool's credentials for the transports that encrypt. */
#include <stdio.h>

#include "app/msg/tool.h"
#include "base/units.h"
#include "net/identity/key_error.h"
#include "net/tls/watch.h"

#define RELOAD_NS SECOND_NS

static bool
has_scheme(const char *url, const char *scheme)
{
    return strncmp(url, scheme, strlen(scheme)) == 0;
}

const void *
tool_transport_options(const struct tool *tool, const char *url)
{
    if (has_scheme(url, "tls://") || has_scheme(url, "tls+tcp://") || has_scheme(url, "wss://"))
        return &tool->secure;
    return has_scheme(url, "quic://") ? &tool->quic : NULL;
}

static bool
any_is_secure(const struct tool *tool, const struct tool_list *urls)
{
    for (size_t i = 0; i < urls->count; i++)
        if (tool_transport_options(tool, urls->items[i]))
            return true;
    return false;
}

/* Whether any URL in @listen needs a certificate or key. A QUIC listener needs none unless TLS
 * flags are given, because it makes a throwaway certificate, as msg-rs does. */
static bool
needs_credentials(const struct tool *tool, const struct tool_list *listen, bool has_tls_flags)
{
    for (size_t i = 0; i < listen->count; i++) {
        const void *options = tool_transport_options(tool, listen->items[i]);
        if (options == &tool->secure || (options && has_tls_flags))
            return true;
    }
    return false;
}

static int
refuse(int status, const char *what, const char *why)
{
    fprintf(stderr, "skein msg: %s%s%s\n", what, why[0] ? ": " : "", why);
    return status;
}

static void
reload_main(void *arg)
{
    struct tool *tool = arg;
    struct tls_expiry_metrics expiry = {0};
    struct skein_tls_error error, reported = {0};
    tls_expiry_metrics_add(&expiry, tool->secure.tls, "msg");
    while (skein_sleep(skein_deadline_in(RELOAD_NS)) == 0) {
        int rc = skein_tls_reload(tool->secure.tls, &error);
        if (rc > 0)
            fputs("skein msg: certificates reloaded\n", stderr);
        else if (rc < 0 && !skein_cancelled() && strcmp(error.text, reported.text) != 0)
            fprintf(stderr, "skein msg: cannot reload, so the old contents stay: %s\n", error.text);
        reported = error;
    }
    tls_expiry_metrics_remove(&expiry);
}

static int
open_context(struct tool *tool, struct skein_tls_options *options)
{
    const struct tool_tls_options *o = &tool->options.tls;
    struct skein_tls_pin pins[TOOL_LIST_COUNT_MAX];
    char why[SKEIN_WHY_BYTES_MAX];
    struct skein_key key;
    for (size_t i = 0; i < o->pins.count; i++) {
        struct skein_public_key pin;
        if (skein_public_key_parse(&pin, o->pins.items[i], strlen(o->pins.items[i])) < 0)
            return refuse(FLAGS_EXIT_USAGE, "--pin takes 64 hexadecimal digits", "");
        memcpy(pins[i].bytes, pin.bytes, sizeof(pin.bytes));
    }
    int rc = o->raw_key_file ? skein_key_load_why(&key, o->raw_key_file, NULL) : 0;
    if (rc < 0)
        return refuse(1, o->raw_key_file, key_error_text(rc));
    struct skein_tls_options complete = *options;
    complete.key = o->raw_key_file ? &key : NULL;
    complete.pins = pins;
    complete.pin_count = o->pins.count;
    rc = skein_tls_open_why(&tool->secure.tls, &complete, why);
    skein_key_wipe(&key);
    if (rc < 0)
        return refuse(1, why, "");
    if (o->certificate_file || o->ca_file)
        rc = skein_spawn(&tool->scope, "tls-reload", reload_main, tool, SKEIN_STACK_LARGE);
    return rc < 0 ? refuse(1, "cannot watch the TLS files", skein_error_text(rc)) : 0;
}

int
tool_secure(struct tool *tool)
{
    const struct tool_tls_options *o = &tool->options.tls;
    struct skein_tls_options options = {
        .certificate = {.chain_file = o->certificate_file, .key_file = o->key_file},
        .ca_file = o->ca_file,
        .insecure_skip_verify = o->insecure,
        .allow_tls12 = o->allow_tls12,
    };
    bool wanted = o->certificate_file || o->key_file || o->raw_key_file || o->ca_file || o->name ||
                  o->pins.count > 0 || o->insecure || o->allow_tls12;
    const struct tool_options *urls = &tool->options;
    if (wanted && !any_is_secure(tool, &urls->listen) && !any_is_secure(tool, &urls->connect) &&
        !any_is_secure(tool, &urls->back_listen) && !any_is_secure(tool, &urls->back_connect))
        return refuse(FLAGS_EXIT_USAGE, "the TLS flags need a URL that encrypts, such as tls://",
                      "");
    if ((needs_credentials(tool, &urls->listen, wanted) ||
         needs_credentials(tool, &urls->back_listen, wanted)) &&
        !o->certificate_file && !o->raw_key_file)
        return refuse(FLAGS_EXIT_USAGE,
                      "listening with TLS needs --tls-cert and --tls-key, or --key", "");
    tool->secure.server.name = o->name;
    int status = wanted ? open_context(tool, &options) : 0;
    tool->quic = (struct skein_msg_quic_options){
        .quic = {.tls = tool->secure.tls, .packet_bytes = tool->options.quic_packet_bytes},
        .server = tool->secure.server};
    return status;
}
