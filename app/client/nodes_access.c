/* SPDX-License-Identifier: Apache-2.0 */
/* Connecting to nodes with TLS and a password. A process has one session with the nodes at a
 * time, so its settings are static. */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "app/manage/manage.h"
#include "app/client/nodes.h"
#include "app/world.h"
#include "net/addr.h"
#include "skein/fiber.h"
#include "skein/file.h"
#include "skein/memory.h"
#include "skein/shard.h"
#include "skein/sync.h"
#include "skein/tls.h"

#define NO_PASSWORD "has no password" /* in NOAUTH */
#define LOOKUP_NS UINT64_C(5000000000)
#define PASSWORD_FILE_BYTES_MAX 65536

static struct {
    const char *command;
    struct nodes *nodes; /* NULL outside a session */
    struct skein_tls *tls;
    char password[KV_PASSWORD_BYTES_MAX + 1];
    bool denied, tolerates_denials;
    bool withholds_password;
    char loading[128]; /* the last such error */
    char complaint[NODES_COMPLAINT_BYTES];
} run;

static int (*whole_command)(void *arg); /* NULL outside nodes_run */

/* The fibers inside nodes_visit, which share one session. */
static struct {
    struct skein_mutex lock;
    uint32_t count, loud_count;
    int failure; /* of opening the session */
    struct nodes nodes;
} visits;

static int
fail(const char *what, const char *why)
{
    snprintf(run.complaint, sizeof run.complaint, "%.500s: %.500s", what, why);
    if (whole_command || visits.loud_count > 0)
        fprintf(stderr, "skein %s: %s\n", run.command, run.complaint);
    return -EACCES;
}

/* As --connect has it, or NULL. */
static const char *
host_of(const struct skein_addr *addr)
{
    const struct nodes *nodes = run.nodes;
    for (uint32_t i = 0; nodes && i < nodes->count; i++)
        if (nodes->list[i].port == addr->port && !memcmp(nodes->list[i].ip, addr->ip, 16))
            return nodes->hosts[i];
    return NULL;
}

struct nodes_name
nodes_name(const struct skein_addr *addr)
{
    struct nodes_name name;
    const char *host = host_of(addr);
    if (host && addr->port == 0) /* a key */
        snprintf(name.text, sizeof(name.text), "%.12s...", host);
    else if (host && host[0])
        snprintf(name.text, sizeof(name.text), "%s:%u", host, addr->port);
    else
        net_addr_format(addr, name.text);
    return name;
}

/* Only the first refusal is shown: the other nodes and later attempts would repeat it. */
int
nodes_deny(const struct skein_addr *addr, const char *why)
{
    if (run.nodes && !run.denied)
        fail(addr ? nodes_name(addr).text : "refused", why);
    run.denied = true;
    return -EACCES;
}

int
nodes_refuse_path(void)
{
    return nodes_deny(NULL, "this command needs the nodes' RESP ports in --connect");
}

const char *
nodes_error_text(int rc)
{
    if (rc == NODES_ELOADING && run.loading[0])
        return run.loading;
    return rc == NODES_EWITNESS ? "it is a witness, which does not know the cluster's users"
                                : skein_error_text(rc);
}

const char *
nodes_secret(void)
{
    return run.password;
}

bool
nodes_denied(void)
{
    return run.denied && !run.tolerates_denials;
}

void
nodes_tolerate_denials(void)
{
    run.tolerates_denials = true;
}

int
nodes_check_reply(const struct skein_addr *addr, const struct kv_reply *reply)
{
    if (reply->type != KV_REPLY_ERROR)
        return 0;
    bool needs_login = reply->text.count >= 6 && memcmp(reply->text.data, "NOAUTH", 6) == 0;
    if (needs_login &&
        memmem(reply->text.data, reply->text.count, NO_PASSWORD, strlen(NO_PASSWORD)))
        return nodes_deny(addr, "the node has no password, but its cluster requires logins; give a "
                                "user or a token of the cluster, or restart the node with "
                                "--requirepass-file or --allow-open-node");
    if (needs_login)
        return nodes_deny(addr, "the node requires a password; give --password-file or --password");
    if (reply->text.count >= 5 && memcmp(reply->text.data, "NOTLS", 5) == 0)
        return nodes_deny(addr, "this port requires TLS; give --tls");
    if (reply->text.count < 8 || memcmp(reply->text.data, "LOADING ", 8) != 0)
        return 0;
    snprintf(run.loading, sizeof run.loading, "%.*s", (int)reply->text.count - 8,
             (const char *)reply->text.data + 8);
    run.loading[strcspn(run.loading, "\033")] = '\0';
    return NODES_ELOADING;
}

/* Sends a command and reads its reply of one line, without reading beyond it. */
static int
exchange_line(struct skein_stream *stream, const char *request, char *line, size_t bytes_max,
              uint64_t deadline_ns)
{
    /* A server that has refused our certificate makes the write fail; its reason can be read. */
    int sent = skein_stream_write(stream, request, strlen(request), deadline_ns);
    for (size_t have = 0; have + 1 < bytes_max; have++) {
        int rc = skein_stream_read_all(stream, line + have, 1, deadline_ns);
        if (rc < 0)
            return rc;
        if (line[have] == '\n') {
            line[have] = '\0';
            line[strcspn(line, "\r\033")] = '\0';
            return sent;
        }
    }
    return -SKEIN_EPROTO;
}

/* Without a password this sends PING, to learn whether the server has accepted our certificate. */
static int
greet(struct skein_stream *stream, const struct skein_addr *addr, uint64_t deadline_ns)
{
    const char *user = run.nodes->access.user ? run.nodes->access.user : KV_USER_DEFAULT;
    char request[KV_USER_NAME_BYTES_MAX + KV_PASSWORD_BYTES_MAX + 64] = "PING\r\n", line[256];
    struct skein_tls_info info;
    if (run.password[0] && !run.withholds_password)
        snprintf(request, sizeof(request), "*3\r\n$4\r\nAUTH\r\n$%zu\r\n%s\r\n$%zu\r\n%s\r\n",
                 strlen(user), user, strlen(run.password), run.password);
    int rc = exchange_line(stream, request, line, sizeof(line), deadline_ns);
    if (rc == -SKEIN_EIDENTITY && skein_tls_info(stream, &info) == 0)
        return nodes_deny(addr, info.error->text);
    if (rc < 0 || line[0] == '+')
        return rc;
    if (strncmp(line, "-WRONGPASS", 10) == 0)
        return nodes_deny(addr, line + 1);
    if (strncmp(line, "-WITNESS", 8) == 0) /* the other nodes may well know this user */
        return NODES_EWITNESS;
    struct kv_reply reply = {.type = KV_REPLY_ERROR};
    reply.text = (struct bytes){.data = (uint8_t *)line + 1, .count = strlen(line + 1)};
    rc = line[0] == '-' ? nodes_check_reply(addr, &reply) : -SKEIN_EPROTO;
    return rc < 0 ? rc : -SKEIN_EBUSY; /* such as too many clients */
}

int
nodes_prepare(struct skein_stream **stream, const struct skein_addr *addr, uint64_t deadline_ns)
{
    if (run.tls) {
        struct skein_tls_error error;
        const char *name = run.nodes->access.tls_name;
        struct skein_tls_peer peer = {.name = name ? name : host_of(addr)};
        int rc = skein_tls_connect(run.tls, stream, &peer, &error, deadline_ns);
        if (rc < 0)
            return error.failure == SKEIN_TLS_TRANSPORT || error.failure == SKEIN_TLS_TIMEOUT
                       ? rc
                       : nodes_deny(addr, error.text);
    }
    return run.tls || run.password[0] ? greet(*stream, addr, deadline_ns) : 0;
}

int
nodes_open_stream(struct skein_stream **out_stream, const struct skein_addr *addr,
                  uint64_t deadline_ns)
{
    if (run.nodes && run.nodes->path != NODES_RESP)
        return nodes_refuse_path();
    int handle = skein_socket_connect(addr, deadline_ns);
    if (handle < 0)
        return handle;
    *out_stream = skein_stream_from_socket(handle);
    int rc = nodes_prepare(out_stream, addr, deadline_ns);
    if (rc < 0)
        skein_stream_close(*out_stream);
    return rc;
}

int
nodes_call(const struct skein_addr *addr, uint32_t argc, const char *const *argv,
           struct kv_reply *out_reply, uint64_t deadline_ns)
{
    struct skein_stream *stream;
    int rc = nodes_open_stream(&stream, addr, deadline_ns);
    if (rc < 0)
        return rc;
    struct kv_client *client = kv_client_open(stream);
    rc = kv_client_call(client, out_reply, deadline_ns, argc, argv);
    kv_client_close(client);
    if (rc == 0 && (rc = nodes_check_reply(addr, out_reply)) < 0) {
        kv_reply_deinit(out_reply);
        *out_reply = (struct kv_reply){.type = KV_REPLY_NULL};
    }
    return rc;
}

int
nodes_probe_info(const struct skein_addr *addr, struct bytes *out_text, uint64_t deadline_ns)
{
    static const char *const argv[] = {"INFO", "server", "skein"};
    struct kv_reply reply = {.type = KV_REPLY_NULL};
    bool was_denied = run.denied;
    run.denied = true; /* so that nodes_deny prints nothing */
    int rc = nodes_call(addr, BASE_COUNT_OF(argv), argv, &reply, deadline_ns);
    if (rc == NODES_EWITNESS) {
        run.withholds_password = true;
        rc = nodes_call(addr, BASE_COUNT_OF(argv), argv, &reply, deadline_ns);
        run.withholds_password = false;
    }
    run.denied = was_denied;
    if (rc < 0)
        return rc;
    if (reply.type == KV_REPLY_BULK)
        *out_text = bytes_ref(reply.text);
    else
        rc = -SKEIN_EPROTO;
    kv_reply_deinit(&reply);
    return rc;
}

static int
read_password(const char *path)
{
    void *data;
    struct kv_arg text, password;
    char why[SKEIN_WHY_BYTES_MAX];
    int rc = skein_file_load(path, PASSWORD_FILE_BYTES_MAX, &data, &text.count);
    if (rc < 0)
        return fail(path, skein_error_text(rc));
    text.data = data;
    rc = kv_password_parse(text, &password, why);
    if (rc == 0)
        memcpy(run.password, password.data, password.count);
    skein_free(data);
    return rc < 0 ? fail(path, why) : 0;
}

static int
open_tls(const struct nodes_access *access)
{
    char error[SKEIN_WHY_BYTES_MAX];
    struct skein_tls_options options = {
        .certificate = {.chain_file = access->tls_certificate_file,
                        .key_file = access->tls_key_file},
        .ca_file = access->tls_ca_file,
        .allow_tls12 = true, /* a proxy in front of the nodes may have nothing newer */
    };
    return skein_tls_open_why(&run.tls, &options, error) < 0 ? fail("TLS", error) : 0;
}

/* IPv4 if there is one, as for the names of peers. */
static const struct skein_addr *
choose(const struct skein_dns_addresses *addresses)
{
    for (uint32_t i = 0; i < addresses->count; i++)
        if (net_addr_is_ipv4(&addresses->list[i]))
            return &addresses->list[i];
    return &addresses->list[0];
}

/* A name that does not resolve is left out, like a node that is down, unless none is left. */
static int
resolve(struct nodes *nodes)
{
    struct skein_dns_options options = SKEIN_DNS_OPTIONS_INIT;
    struct skein_dns *dns = NULL;
    uint32_t kept = 0;
    for (uint32_t i = 0; i < nodes->count; i++) {
        struct skein_dns_addresses found = {0};
        int rc = nodes->unresolved[i] && !dns ? skein_dns_open_why(&dns, &options, NULL) : 0;
        if (rc == 0 && nodes->unresolved[i])
            rc = skein_dns_lookup(dns, nodes->hosts[i], SKEIN_DNS_ANY, &found,
                                  skein_deadline_in(LOOKUP_NS));
        if (rc < 0) {
            char what[SKEIN_DNS_NAME_BYTES + 16];
            snprintf(what, sizeof what, "cannot resolve %s", nodes->hosts[i]);
            fail(what, skein_dns_error_text(rc));
            continue;
        }
        if (nodes->unresolved[i])
            memcpy(nodes->list[i].ip, choose(&found)->ip, sizeof(nodes->list[i].ip));
        memmove(nodes->hosts[kept], nodes->hosts[i], sizeof(nodes->hosts[i]));
        nodes->keys[kept] = nodes->keys[i];
        nodes->list[kept++] = nodes->list[i];
    }
    if (dns)
        skein_dns_close(dns);
    nodes->count = kept;
    return kept > 0 ? 0 : -SKEIN_ENOTFOUND;
}

void
nodes_extend(struct nodes *nodes, const char *list)
{
    struct nodes more = {.count = 0};
    char why[SKEIN_WHY_BYTES_MAX];
    if (nodes_parse(NULL, list, &more, why) < 0 || resolve(&more) < 0)
        return;
    for (uint32_t i = 0; i < more.count && nodes->count < NODES_MAX; i++) {
        bool is_known = false;
        for (uint32_t k = 0; k < nodes->count; k++)
            is_known |= nodes->list[k].port == more.list[i].port &&
                        memcmp(nodes->list[k].ip, more.list[i].ip, sizeof(more.list[i].ip)) == 0;
        if (is_known)
            continue;
        memcpy(nodes->hosts[nodes->count], more.hosts[i], sizeof(more.hosts[i]));
        nodes->list[nodes->count++] = more.list[i];
    }
}

/* Completes the flags from the URLs in --connect. Returns what contradicts itself, or NULL. */
static const char *
settle(struct nodes *nodes)
{
    struct nodes_access *a = &nodes->access;
    if (nodes->url_user[0])
        a->user = nodes->url_user;
    if (nodes->url_password[0]) {
        a->password = nodes->url_password;
        a->password_file = NULL;
    }
    a->tls = a->tls || nodes->url_tls || a->tls_ca_file || a->tls_certificate_file || a->tls_name;
    /* A token is sent in the place of a password. */
    if (a->token && a->token_file)
        return "give only one of --token and --token-file";
    if (a->token || a->token_file) {
        a->password = a->token;
        a->password_file = a->token_file;
    }
    if (a->password && a->password_file)
        return "give only one of --password and --password-file";
    if (a->user && !a->password && !a->password_file)
        return "--user needs --password-file or --password";
    if (!a->tls_certificate_file != !a->tls_key_file)
        return "give both --tls-cert and --tls-key, or neither";
    for (uint32_t i = 0; nodes->path == NODES_QUIC && i < nodes->count; i++)
        if (nodes->list[i].port == 0 && a->relays.count == 0)
            return "write the node as quic://KEY@HOST:PORT, or give --relay KEY@HOST:PORT";
    return NULL;
}

/* ---- sessions ---- */

/* Reads the credentials and resolves the names. Call close_session in either case. */
static int
open_session(void)
{
    const struct nodes_access *access = &run.nodes->access;
    int rc = access->password_file ? read_password(access->password_file) : 0;
    if (access->password)
        snprintf(run.password, sizeof(run.password), "%s", access->password);
    if (rc == 0 && access->tls)
        rc = open_tls(access);
    if (rc == 0)
        rc = resolve(run.nodes);
    if (rc == 0)
        rc = manage_open(run.command, run.nodes, run.password, run.tls);
    if (rc == 0 && run.nodes->asks_members && !nodes_ask_members(run.nodes))
        rc = -SKEIN_EIDENTITY;
    return rc;
}

static void
close_session(void)
{
    manage_close();
    skein_tls_close(run.tls);
    explicit_bzero(&run, sizeof(run));
}

/* **Returns** 0 or the exit status. */
static int
choose_nodes(const char *command, struct nodes *nodes)
{
    int status = nodes_use_context(command, nodes);
    if (status != 0)
        return status;
    const char *why = settle(nodes);
    if (why) {
        fprintf(stderr, "skein %s: %s\n", command, why);
        return FLAGS_EXIT_USAGE;
    }
    run.command = command;
    run.nodes = nodes;
    return 0;
}

static int
run_in_session(void *arg)
{
    int status = open_session() < 0 ? 1 : whole_command(arg);
    close_session();
    return status;
}

int
nodes_run(const char *command, struct nodes *nodes, int (*main_fn)(void *arg), void *arg)
{
    int status = choose_nodes(command, nodes);
    if (status != 0)
        return status;
    whole_command = main_fn;
    status = world_run(command, run_in_session, arg);
    whole_command = NULL;
    explicit_bzero(&run, sizeof(run));
    return status;
}

int
nodes_switch(struct nodes *nodes)
{
    const char *command = run.command;
    skein_assert(whole_command);
    close_session();
    return choose_nodes(command, nodes) == 0 ? open_session() : -SKEIN_EINVALID;
}

struct nodes *
nodes_in_use(void)
{
    skein_assert(run.nodes);
    return run.nodes;
}

/* The lock keeps a fiber out of a session that another is still opening or closing. */
static void
lock_visits(void)
{
    static bool is_initialized;
    if (!is_initialized)
        skein_mutex_init(&visits.lock);
    is_initialized = true;
    skein_shield(true);
    int rc = skein_mutex_lock(&visits.lock, SKEIN_NEVER);
    skein_shield(false);
    skein_assert(rc == 0);
}

int
nodes_visit(const char *command, const struct nodes *nodes, int (*visit)(void *arg), void *arg,
            char out_complaint[NODES_COMPLAINT_BYTES])
{
    if (whole_command)
        return visit(arg);
    lock_visits();
    visits.loud_count += !out_complaint;
    if (visits.count++ == 0) {
        visits.nodes = *nodes;
        visits.failure = choose_nodes(command, &visits.nodes) == 0 ? open_session() : -EACCES;
    }
    skein_mutex_unlock(&visits.lock);
    int rc = visits.failure < 0 ? -EACCES : visit(arg);
    if (out_complaint)
        memcpy(out_complaint, run.complaint, NODES_COMPLAINT_BYTES);
    lock_visits();
    visits.loud_count -= !out_complaint;
    if (--visits.count == 0)
        close_session();
    skein_mutex_unlock(&visits.lock);
    return rc;
}
