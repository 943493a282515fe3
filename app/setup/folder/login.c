/* SPDX-License-Identifier: Apache-2.0 */
/* Logging in as an application. The tools' own connection is an admin's, and proves less. */
#include <stdlib.h>
#include <string.h>

#include "app/setup/folder/folder.h"
#include "base/mem.h"
#include "net/dial.h"
#include "skein/shard.h"
#include "skein/tls.h"

#define LOGIN_NS UINT64_C(5000000000)

struct login {
    const struct folder *folder;
    const struct folder_machine *machine;
    struct skein_tls *tls;
    struct skein_stream *stream;
    uint64_t deadline_ns;
    struct folder_text *why;
};

static bool
fail(struct login *login, const char *why)
{
    *login->why = folder_format("%s", why);
    return false;
}

static int
dial(const struct login *login, const char *host)
{
    const struct folder *folder = login->folder;
    struct skein_dns_options options = SKEIN_DNS_OPTIONS_INIT;
    struct skein_dns *dns;
    int rc = skein_dns_open_why(&dns, &options, NULL);
    if (rc < 0)
        return rc;
    rc = skein_dial(dns, host, (uint16_t)folder->client_port, login->deadline_ns);
    skein_dns_close(dns);
    return rc;
}

/* @client: the name of its certificate's file, or NULL. */
static bool
open_stream(struct login *login, const char *client)
{
    struct folder_text authority = folder_path(login->folder, FOLDER_AUTHORITY);
    struct folder_text host = folder_bare_host(login->machine->host);
    struct folder_text chain = folder_path(login->folder, client ? client : ".pem");
    struct folder_text key = folder_format("%.*skey", (int)strlen(chain.text) - 3, chain.text);
    struct skein_tls_options options = {.ca_file = authority.text};
    struct skein_tls_error error;
    if (client) {
        options.certificate.chain_file = chain.text;
        options.certificate.key_file = key.text;
    }
    if (skein_tls_open_why(&login->tls, &options, error.text) < 0)
        return fail(login, error.text);
    int handle = dial(login, host.text);
    if (handle < 0)
        return fail(login, net_dial_error_text(handle));
    login->stream = skein_stream_from_socket(handle);
    return skein_tls_connect(login->tls, &login->stream,
                             &(struct skein_tls_peer){.name = host.text}, &error,
                             login->deadline_ns) == 0 ||
           fail(login, error.text);
}

static bool
try_password(struct login *login, struct kv_client *client, const char *file)
{
    struct kv_arg text, argv[3] = {{(const uint8_t *)"AUTH", 4}, {(const uint8_t *)"app", 3}};
    struct kv_reply reply = {.type = KV_REPLY_NULL};
    char *data = NULL, why[SKEIN_WHY_BYTES_MAX];
    int rc = lines_read_file(folder_path(login->folder, file).text, &data, &text.count);
    text.data = (const uint8_t *)data;
    if (rc == 0 && (rc = kv_password_parse(text, &argv[2], why)) == 0) {
        kv_client_send(client, argv, 3);
        rc = kv_client_receive(client, &reply, login->deadline_ns);
    }
    bool ok = rc == 0 && reply.type == KV_REPLY_SIMPLE;
    *login->why = rc < 0 ? folder_format("%s: %s", file, skein_error_text(rc))
                         : folder_format("%s: %.*s", file, (int)reply.text.count,
                                         (const char *)reply.text.data);
    kv_reply_deinit(&reply);
    mem_free(data);
    return ok;
}

static bool
log_in_to_store(struct login *login, bool has_new_files)
{
    struct kv_client *client = kv_client_open(login->stream);
    bool has_old = folder_has(login->folder, FOLDER_OLD_APP_PASSWORD);
    bool ok = !has_old || try_password(login, client, FOLDER_OLD_APP_PASSWORD);
    if (ok && (!has_old || has_new_files))
        ok = try_password(login, client, FOLDER_APP_PASSWORD);
    login->stream = NULL;
    kv_client_close(client);
    return ok;
}

/* In TLS 1.3, only an answer shows that the server has accepted the client's certificate. */
static bool
log_in_to_etcd(struct login *login)
{
    static const char request[] = "GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n";
    char answer[5];
    int rc = skein_stream_write(login->stream, request, strlen(request), login->deadline_ns);
    rc = rc ? rc : skein_stream_read_all(login->stream, answer, sizeof(answer), login->deadline_ns);
    return rc == 0 || fail(login, "it does not accept the certificate of the folder's client");
}

bool
check_login(const struct folder *folder, const struct folder_machine *machine, bool has_new_files,
            struct folder_text *out_why)
{
    struct login login = {folder, machine, .deadline_ns = skein_deadline_in(LOGIN_NS),
                          .why = out_why};
    struct lines clients = {0};
    bool is_store = folder->kind == FOLDER_STORE;
    if (folder->kind != FOLDER_SERVICE &&
        folder_setting(folder, machine->node, "tls-client-ca").text[0])
        (void)folder_list_files(folder, "client-", ".pem", &clients);
    bool ok = is_store ? folder_has(folder, FOLDER_APP_PASSWORD) : clients.count > 0;
    fail(&login, "the folder has no credentials for an application");
    ok = ok && open_stream(&login, clients.count ? clients.list[0] : NULL) &&
         (is_store ? log_in_to_store(&login, has_new_files) : log_in_to_etcd(&login));
    if (login.stream)
        skein_stream_close(login.stream);
    skein_tls_close(login.tls);
    lines_deinit(&clients);
    return ok;
}
