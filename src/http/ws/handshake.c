/* SPDX-License-Identifier: Apache-2.0 */
/* The opening handshake of both sides (RFC 6455, section 4). */
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "base/text/base64.h"
#include "base/mem.h"
#include "base/options.h"
#include "base/hash/sha1.h"
#include "base/usage.h"
#include "base/wire.h"
#include "core/failure.h"
#include "http/client/client.h"
#include "http/server/server.h"
#include "http/warrant.h"
#include "http/ws/conn.h"
#include "http/ws/deflate.h"
#include "http/ws/extension.h"

#define NONCE_BYTES 16
#define KEY_TEXT_BYTES BASE64_TEXT_BYTES(NONCE_BYTES)
#define ACCEPT_TEXT_BYTES BASE64_TEXT_BYTES(SHA1_BYTES)
#define OWN_HEADER_COUNT 6

static void
accept_text(const char *key, char out[ACCEPT_TEXT_BYTES])
{
    char text[80];
    uint8_t digest[SHA1_BYTES];
    int length = snprintf(text, sizeof(text), "%.24s258EAFA5-E914-47DA-95CA-C5AB0DC85B11", key);
    sha1(text, (size_t)length, digest);
    base64_encode(digest, sizeof(digest), out);
}

static bool
upgrades(const struct skein_http_exchange *x)
{
    return skein_http_header_has(x, "upgrade", "websocket") &&
           skein_http_header_has(x, "connection", "upgrade");
}

/* ---- the server ---- */

/* Checks the Origin header, because browsers send cookies with a WebSocket request from any page
 * and apply no CORS to it. */
static bool
origin_allowed(const struct skein_http_exchange *x, const struct skein_ws_options *options)
{
    const char *origin = skein_http_header(x, "origin");
    const char *host = origin ? strstr(origin, "://") : NULL;
    if (!origin || (host && strcasecmp(host + 3, skein_http_authority(x)) == 0))
        return true;
    for (const char *const *allowed = options->origins; allowed && *allowed; allowed++)
        if (strcmp(*allowed, "*") == 0 || strcasecmp(*allowed, origin) == 0)
            return true;
    return false;
}

static int
check_request(struct skein_http_exchange *x, const struct skein_ws_options *options)
{
    const char *version = skein_http_header(x, "sec-websocket-version");
    const char *key = skein_http_header(x, "sec-websocket-key");
    uint8_t nonce[NONCE_BYTES];
    if (skein_http_version(x) != 11 || !upgrades(x) || !version || strcmp(version, "13") != 0) {
        skein_http_set_header(x, "Upgrade", "websocket");
        skein_http_set_header(x, "Sec-WebSocket-Version", "13");
        skein_http_reply_text(x, 426, "this path takes WebSocket, version 13, over HTTP/1.1\n");
        return -SKEIN_EPROTO;
    }
    if (strcmp(skein_http_method(x), "GET") != 0 || !key || strlen(key) != KEY_TEXT_BYTES - 1 ||
        base64_decode(key, strlen(key), nonce, sizeof(nonce)) != NONCE_BYTES) {
        skein_http_reply_text(x, 400, "WebSocket needs GET and a Sec-WebSocket-Key of 16 bytes\n");
        return -SKEIN_EPROTO;
    }
    if (!origin_allowed(x, options)) {
        skein_http_reply_text(x, 403, "pages of this origin may not connect\n");
        return -SKEIN_EREFUSED;
    }
    return 0;
}

static bool
find_offer(const struct skein_http_exchange *x, struct ws_extension *out_offer)
{
    const struct skein_http_field *fields;
    size_t count = skein_http_headers(x, &fields);
    for (size_t i = 0; i < count; i++) {
        if (strcmp(fields[i].name, "sec-websocket-extensions") != 0)
            continue;
        for (const char *text = fields[i].value; *text;)
            if (ws_extension_next(&text, out_offer))
                return true;
    }
    return false;
}

static int
agree(struct skein_http_exchange *x, const struct skein_ws_options *options,
      struct ws_agreement *out_agreement)
{
    struct ws_extension offer;
    int rc = 0;
    for (const char *const *p = options->protocols; p && *p && !out_agreement->protocol; p++)
        if (skein_http_header_has(x, "sec-websocket-protocol", *p))
            out_agreement->protocol = *p;
    if (out_agreement->protocol)
        rc = skein_http_set_header(x, "Sec-WebSocket-Protocol", out_agreement->protocol);
    if (rc < 0 || !options->compress || !ws_deflate_available() || !find_offer(x, &offer))
        return rc;
    char answer[128] = "permessage-deflate; server_no_context_takeover; client_no_context_takeover";
    if (offer.server_bits)
        snprintf(answer + strlen(answer), 40, "; server_max_window_bits=%d", offer.server_bits);
    out_agreement->compression = true;
    out_agreement->window_bits = offer.server_bits;
    return skein_http_set_header(x, "Sec-WebSocket-Extensions", answer);
}

static struct skein_ws_options
ws_options_complete(const struct skein_ws_options *options)
{
    static const struct skein_ws_options usual = SKEIN_WS_OPTIONS_INIT;
    struct skein_ws_options own = options ? *options : usual;
    /* The caller did not initialize the options with SKEIN_WS_OPTIONS_INIT. */
    if (!own.write_ns) {
        OPTION_DEFAULT(queue_bytes_max);
        OPTION_DEFAULT(ping_ns);
    }
    OPTION_DEFAULT(message_bytes_max);
    OPTION_DEFAULT(write_ns);
    return own;
}

int
skein_ws_accept(struct skein_http_exchange *x, const struct skein_ws_options *options,
                struct skein_ws **out_ws)
{
    OBJECT_CHECK(x);
    OPTIONS_CHECK(ws_options, options, NULL);
    const struct skein_ws_options own = ws_options_complete(options);
    options = &own;
    struct ws_agreement agreement = {.is_client = false};
    struct skein_stream *stream;
    char accept[ACCEPT_TEXT_BYTES];
    int rc = check_request(x, options);
    if (rc < 0)
        return rc;
    accept_text(skein_http_header(x, "sec-websocket-key"), accept);
    if ((rc = skein_http_set_header(x, "Upgrade", "websocket")) < 0 ||
        (rc = skein_http_set_header(x, "Connection", "Upgrade")) < 0 ||
        (rc = skein_http_set_header(x, "Sec-WebSocket-Accept", accept)) < 0 ||
        (rc = agree(x, options, &agreement)) < 0 ||
        (rc = skein_http_upgrade(x, &stream, skein_deadline_in(options->write_ns))) < 0)
        return rc;
    *out_ws = ws_open(stream, options, &agreement);
    if (!options->ignore_server_stop)
        ws_leaving_subscribe(*out_ws, &x->front->leave);
    struct http_warrant *warrant = skein_http_value(x, &http_warrant_key);
    if (warrant)
        ws_leaving_share(*out_ws, warrant);
    return 0;
}

/* ---- the client ---- */

static int
send_request(struct skein_http_client *client, const struct skein_http_request *request,
             const struct skein_ws_options *options, const char *key,
             struct skein_http_exchange **out_exchange, uint64_t deadline_ns)
{
    struct wire_writer url = {0}, protocols = {0};
    wire_put_raw(&url, "http", 4);
    wire_put_raw(&url, request->url + 2, strlen(request->url + 2) + 1);
    for (const char *const *p = options->protocols; p && *p; p++) {
        wire_put_raw(&protocols, *p, strlen(*p));
        wire_put_raw(&protocols, p[1] ? "," : "", 1);
    }
    struct skein_http_field *fields =
        mem_alloc((request->header_count + OWN_HEADER_COUNT) * sizeof(*fields));
    size_t count = 0;
    for (; count < request->header_count; count++)
        fields[count] = request->headers[count];
    fields[count++] = (struct skein_http_field){"Upgrade", "websocket"};
    fields[count++] = (struct skein_http_field){"Connection", "Upgrade"};
    fields[count++] = (struct skein_http_field){"Sec-WebSocket-Version", "13"};
    fields[count++] = (struct skein_http_field){"Sec-WebSocket-Key", key};
    if (protocols.count > 0)
        fields[count++] =
            (struct skein_http_field){"Sec-WebSocket-Protocol", (char *)protocols.data};
    if (options->compress && ws_deflate_available())
        fields[count++] = (struct skein_http_field){
            "Sec-WebSocket-Extensions",
            "permessage-deflate; client_no_context_takeover; client_max_window_bits"};
    const struct skein_http_request upgrade = {.url = (char *)url.data,
                                               .headers = fields,
                                               .header_count = count,
                                               .out_why = request->out_why};
    int rc = skein_http_fetch(client, &upgrade, out_exchange, deadline_ns);
    mem_free(fields);
    wire_writer_deinit(&protocols);
    wire_writer_deinit(&url);
    return rc;
}

/* Validates the server's handshake. The server may choose only among the protocols and extensions
 * that were offered. */
static bool
read_answer(const struct skein_http_exchange *x, const struct skein_ws_options *options,
            const char *key, struct ws_agreement *out_agreement)
{
    char expected[ACCEPT_TEXT_BYTES];
    struct ws_extension chosen;
    const char *accept = skein_http_header(x, "sec-websocket-accept");
    const char *protocol = skein_http_header(x, "sec-websocket-protocol");
    const char *extensions = skein_http_header(x, "sec-websocket-extensions");
    accept_text(key, expected);
    for (const char *const *p = options->protocols; protocol && p && *p; p++)
        if (strcmp(*p, protocol) == 0)
            out_agreement->protocol = *p;
    if (!upgrades(x) || !accept || strcmp(accept, expected) != 0 ||
        (protocol && !out_agreement->protocol))
        return false;
    if (!extensions)
        return true;
    if (!options->compress || !ws_deflate_available() || !ws_extension_next(&extensions, &chosen) ||
        *extensions || chosen.client_bits < 0)
        return false;
    out_agreement->compression = true;
    out_agreement->peer_keeps_context = !chosen.server_no_context;
    out_agreement->window_bits = chosen.client_bits;
    return true;
}

int
skein_ws_connect(struct skein_http_client *client, const struct skein_http_request *request,
                 const struct skein_ws_options *options, struct skein_ws **out_ws, int *out_status,
                 uint64_t deadline_ns)
{
    OBJECT_CHECK(client);
    OPTIONS_CHECK(ws_options, options, NULL);
    const struct skein_ws_options own = ws_options_complete(options);
    options = &own;
    struct ws_agreement agreement = {.is_client = true};
    struct skein_http_exchange *x;
    struct skein_stream *stream;
    uint8_t nonce[NONCE_BYTES];
    char key[KEY_TEXT_BYTES];
    if (out_status)
        *out_status = 0;
    if (strncasecmp(request->url, "ws://", 5) != 0 && strncasecmp(request->url, "wss://", 6) != 0) {
        if (request->out_why)
            snprintf(request->out_why, HTTP_REQUEST_WHY_BYTES,
                     "the URL must begin with ws:// or wss://");
        return failure_of(-SKEIN_EINVALID, 0, "the URL of a WebSocket");
    }
    skein_entropy(nonce, sizeof(nonce));
    base64_encode(nonce, sizeof(nonce), key);
    int rc = send_request(client, request, options, key, &x, deadline_ns);
    if (rc < 0)
        return rc;
    if (out_status)
        *out_status = skein_http_status(x);
    if (skein_http_status(x) != 101)
        rc = -SKEIN_EREFUSED;
    else if (!read_answer(x, options, key, &agreement))
        rc = -SKEIN_EPROTO;
    else if ((rc = skein_http_upgrade(x, &stream, deadline_ns)) == 0)
        *out_ws = ws_open(stream, options, &agreement);
    if (rc < 0 && request->out_why)
        snprintf(request->out_why, HTTP_REQUEST_WHY_BYTES,
                 "the answer, with status %d, is not the WebSocket handshake that was asked for",
                 skein_http_status(x));
    int status = skein_http_status(x);
    unsigned answer = status == 401 || status == 403 || status == 404 ? FAILURE_ANSWER : 0;
    if (rc < 0)
        failure_record(rc, FAILURE_UPSTREAM | FAILURE_MAY_HAVE_ACTED | answer,
                       "%s has answered a WebSocket handshake wrongly, with status %d",
                       skein_http_authority(x), status);
    skein_http_close(x);
    return rc;
}
