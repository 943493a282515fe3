/* SPDX-License-Identifier: Apache-2.0 */
#include "etcd/program/remote.h"

#include <stdarg.h>
#include <stdio.h>

#include "etcd/proto/auth.pb-c.h"
#include "etcd/wire/units.h"
#include "skein/fiber.h"
#include "skein/timer.h"
#include "skein/unstable/files.h"

#define CALL_NS (60 * SECOND_NS)
#define ATTEMPT_COUNT_MAX 15
#define RESPONSE_BYTES_MAX ((size_t)32 << 20)

static const struct {
    const char *cause, *fix;
} fixes[] = {
    {"user name is empty", "give --from-user and --from-password-file"},
    {"permission denied", "the user needs the role root"},
    {"has been compacted", "stop whatever compacts this etcd, and import into a new cluster"},
    {"database space exceeded", "raise the nodes' --quota-bytes"},
    {"unknown service skeinetcd", "--to must be a node of skein-etcd"},
};

bool
etcd_remote_fail(const struct etcd_remote *remote, const char *format, ...)
{
    char text[1024];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    /* Keys and the server's messages may be any bytes. */
    for (char *at = text; *at; at++)
        if ((uint8_t)*at < ' ')
            *at = '?';
    fprintf(stderr, "skein-etcd import: %s: %s\n", remote->address, text);
    return false;
}

bool
etcd_remote_fail_call(const struct etcd_remote *remote)
{
    const char *message = skein_rpc_status_message(remote->call), *fix = NULL;
    int status = skein_rpc_status(remote->call);
    if (status == SKEIN_RPC_UNAVAILABLE && !remote->has_answered)
        fix = "check the address, and whether the server needs TLS or a client certificate";
    for (size_t i = 0; i < ETCD_COUNT_OF(fixes); i++)
        if (strstr(message, fixes[i].cause))
            fix = fixes[i].fix;
    return etcd_remote_fail(remote, "%s failed: %s%s%s", strrchr(remote->method.path, '/') + 1,
                            message[0] ? message : skein_rpc_code_name(status), fix ? "; " : "",
                            fix ? fix : "");
}

/* ---- calls ---- */

static int
encode(const void *type, const void *message, struct skein_rpc_buffer *out)
{
    size_t count = protobuf_c_message_get_packed_size(message);
    if (count == 0)
        return 0;
    uint8_t *room = skein_rpc_buffer_append(out, count);
    if (!room)
        return -SKEIN_ENOMEM;
    protobuf_c_message_pack(message, room);
    return 0;
}

/* Responses stay encoded, because they may have more fields than etcd_decode accepts. */
static void *
decode(const void *type, const void *data, size_t count)
{
    struct etcd_span *response = (struct etcd_span *)type, rest = {data, count};
    struct etcd_field field;
    *response = rest;
    while (rest.count > 0)
        if (!etcd_take_field(&rest, &field))
            return NULL;
    return response;
}

static void
release(const void *type, void *message)
{
}

static void
open_call(struct etcd_remote *remote, const char *path, bool streams)
{
    static const struct skein_rpc_codec codec = {NULL, encode, decode, release};
    skein_rpc_close(remote->call);
    remote->response = (struct etcd_span){0};
    remote->method = (struct skein_rpc_method){.path = path,
                                               .codec = &codec,
                                               .response_type = &remote->response,
                                               .client_streams = streams,
                                               .server_streams = streams};
    remote->call = skein_rpc_open(remote->channel, &remote->method, skein_deadline_in(CALL_NS));
    if (remote->token.count > 0 &&
        skein_rpc_add_metadata(remote->call, "token", remote->token.data, remote->token.count) < 0)
        skein_rpc_cancel(remote->call);
}

int
etcd_remote_call(struct etcd_remote *remote, const char *path, const ProtobufCMessage *request)
{
    for (unsigned attempt = 1;; attempt++) {
        void *response;
        open_call(remote, path, false);
        if (skein_rpc_request(remote->call, request, &response) == 0)
            remote->has_answered = true;
        int status = skein_rpc_status(remote->call);
        /* An election or a restart is worth waiting for, and a wrong address is not. */
        if (status != SKEIN_RPC_UNAVAILABLE || !remote->has_answered ||
            attempt == ATTEMPT_COUNT_MAX)
            return status;
        skein_sleep(skein_deadline_in(SECOND_NS));
    }
}

static bool
fail_stream(struct etcd_remote *remote)
{
    (void)!skein_rpc_wait(remote->call);
    return etcd_remote_fail_call(remote);
}

bool
etcd_remote_stream(struct etcd_remote *remote, const char *path, const ProtobufCMessage *request)
{
    open_call(remote, path, true);
    return skein_rpc_send(remote->call, request) == 0 || fail_stream(remote);
}

bool
etcd_remote_next(struct etcd_remote *remote)
{
    void *response;
    return skein_rpc_recv(remote->call, &response) == 1 || fail_stream(remote);
}

/* ---- connecting ---- */

static int
authenticate(struct etcd_remote *remote, const char *user, char *password)
{
    Etcdserverpb__AuthenticateRequest request = ETCDSERVERPB__AUTHENTICATE_REQUEST__INIT;
    remote->user = user;
    request.name = (char *)user;
    request.password = password;
    return etcd_remote_call(remote, "/etcdserverpb.Auth/Authenticate", &request.base);
}

static bool
take_token(struct etcd_remote *remote, int status)
{
    enum { TOKEN = 2 };
    if (status != SKEIN_RPC_OK)
        return etcd_remote_fail_call(remote);
    struct etcd_span token = etcd_find_field(remote->response, TOKEN).bytes;
    etcd_put_raw(&remote->token, token.data, token.count);
    return true;
}

bool
etcd_remote_log_in(struct etcd_remote *remote, const char *user, char *password)
{
    return take_token(remote, authenticate(remote, user, password));
}

/* White space and a byte order mark usually come from the editor. However, a password that was set
 * from the same file includes them, so they are tried too. */
static bool
log_in(struct etcd_remote *remote, const struct etcd_remote_options *options)
{
    static const char mark[] = "\xef\xbb\xbf";
    char line[ETCD_PASSWORD_BYTES_MAX + 1], why[SKEIN_WHY_BYTES_MAX], *password = remote->password;
    bool had_mark;
    if (skein_file_first_line(options->password_file, line, sizeof(line), &had_mark, why) < 0)
        return etcd_remote_fail(remote, "cannot read the password from %s: %s",
                                options->password_file, why);
    const char *trimmed = line + strspn(line, " \t");
    size_t count = strlen(trimmed);
    while (count > 0 && strchr(" \t", trimmed[count - 1]))
        count--;
    snprintf(password, sizeof(remote->password), "%.*s", (int)count, trimmed);
    int status = authenticate(remote, options->user, password);
    if (status == SKEIN_RPC_INVALID_ARGUMENT && count < strlen(line)) {
        snprintf(password, sizeof(remote->password), "%s", line);
        status = authenticate(remote, options->user, password);
    }
    if (status == SKEIN_RPC_INVALID_ARGUMENT && had_mark) {
        snprintf(password, sizeof(remote->password), "%s%s", mark, line);
        status = authenticate(remote, options->user, password);
    }
    explicit_bzero(line, sizeof(line));
    return take_token(remote, status);
}

static bool
skip_prefix(const char **text, const char *prefix)
{
    bool has_prefix = strncmp(*text, prefix, strlen(prefix)) == 0;
    if (has_prefix)
        *text += strlen(prefix);
    return has_prefix;
}

bool
etcd_remote_init(struct etcd_remote *remote, const struct etcd_remote_options *options)
{
    struct skein_rpc_channel_options channel = SKEIN_RPC_CHANNEL_OPTIONS_INIT;
    char why[SKEIN_WHY_BYTES_MAX];
    const char *target = remote->address = options->address;
    bool has_tls = skip_prefix(&target, "https://") || options->ca_file || options->cert_file;
    if (skip_prefix(&target, "http://") && has_tls)
        return etcd_remote_fail(remote, "certificates need https://, not http://");
    if (strchr(target, ','))
        return etcd_remote_fail(remote, "give the address of one member, not a list");
    remote->tls = (struct skein_tls_options){
        .certificate = {.chain_file = options->cert_file, .key_file = options->key_file},
        .ca_file = options->ca_file};
    channel.http.tls = has_tls ? &remote->tls : NULL;
    channel.message_bytes_max = RESPONSE_BYTES_MAX;
    if (skein_rpc_channel_open_why(&remote->channel, target, &channel, why) < 0)
        return etcd_remote_fail(remote, "%s", why);
    return !options->user || log_in(remote, options);
}

void
etcd_remote_deinit(struct etcd_remote *remote)
{
    skein_rpc_close(remote->call);
    skein_rpc_channel_close(remote->channel);
    etcd_buffer_deinit(&remote->token);
    explicit_bzero(remote->password, sizeof(remote->password));
}
