/* SPDX-License-Identifier: Apache-2.0 */
/* The service Auth. Passwords are hashed here, so they never reach the log. */
#include <crypt.h>
#include <gnutls/gnutls.h>
#include <stdio.h>

#include "etcd/api/handlers.h"
#include "etcd/api/token.h"
#include "etcd/proto/auth.pb-c.h"

#define BCRYPT_COST 10
#define BCRYPT_COST_MAX 16
#define BCRYPT_TEXT_BYTES 61
#define PASSWORD_BYTES_MAX 72

enum { TOKEN = 2, NAMES = 2 };

/* ---- passwords ---- */

struct hashing {
    const char *password, *setting;
    struct crypt_data data;
};

static int64_t
hash_on_helper(void *arg)
{
    struct hashing *hashing = arg;
    return crypt_rn(hashing->password, hashing->setting, &hashing->data, sizeof(hashing->data)) !=
           NULL;
}

/* @setting is a salt, or an earlier hash. One hash at a time leaves helper threads for the disk. */
static enum etcd_error
hash_password(struct etcd_server *server, const char *password, const char *setting,
              char out_hash[BCRYPT_TEXT_BYTES])
{
    int rc = skein_mutex_lock(&server->hashing, SKEIN_NEVER);
    if (rc < 0)
        return etcd_error_of(rc);
    struct hashing *hashing = skein_zalloc(sizeof(*hashing)); /* it would fill half of the stack */
    if (!hashing) {
        skein_mutex_unlock(&server->hashing);
        return ETCD_NO_MEMORY;
    }
    hashing->password = password;
    hashing->setting = setting;
    int64_t result = skein_work(hash_on_helper, hashing);
    skein_mutex_unlock(&server->hashing);
    memcpy(out_hash, hashing->data.output, BCRYPT_TEXT_BYTES);
    skein_free(hashing);
    return result == 1 ? ETCD_OK : ETCD_AUTH_FAILED;
}

static enum etcd_error
hash_with_new_salt(struct etcd_server *server, const char *password,
                   char out_hash[BCRYPT_TEXT_BYTES])
{
    char random[16], salt[CRYPT_GENSALT_OUTPUT_SIZE] = "";
    skein_entropy(random, sizeof(random));
    crypt_gensalt_rn("$2b$", BCRYPT_COST, random, sizeof(random), salt, sizeof(salt));
    return hash_password(server, password, salt, out_hash);
}

/* A client's own hash is bcrypt's text, such as "$2a$10$...", in base64. */
static bool
decode_hash(const char *encoded, char out_hash[BCRYPT_TEXT_BYTES])
{
    const gnutls_datum_t text = {(uint8_t *)encoded, (unsigned)strlen(encoded)};
    gnutls_datum_t hash = {0};
    if (gnutls_base64_decode2(&text, &hash) < 0)
        return false;
    bool is_valid = hash.size == BCRYPT_TEXT_BYTES - 1 && memcmp(hash.data, "$2", 2) == 0 &&
                    (hash.data[4] - '0') * 10 + hash.data[5] - '0' <= BCRYPT_COST_MAX;
    if (is_valid)
        snprintf(out_hash, BCRYPT_TEXT_BYTES, "%.60s", (const char *)hash.data);
    gnutls_free(hash.data);
    return is_valid;
}

static enum etcd_error
choose_hash(struct etcd_call *call, const char *password, const char *encoded,
            char out_hash[BCRYPT_TEXT_BYTES])
{
    struct etcd_store *store;
    enum etcd_error error = etcd_call_as_admin(call, ETCD_LINEARIZABLE, &store);
    if (error)
        return error;
    if (!password[0] && encoded[0])
        return decode_hash(encoded, out_hash) ? ETCD_OK : ETCD_INVALID_AUTH_CHANGE;
    if (strlen(password) > PASSWORD_BYTES_MAX)
        return ETCD_PASSWORD_TOO_LONG;
    return hash_with_new_salt(call->server, password, out_hash);
}

/* A token names its password by the auth revision, which a restore has set back. A new password
 * must not get a revision that the lost state had, or the tokens of that time would be valid again.
 */
static enum etcd_error
write_password(struct etcd_call *call, const ProtobufCMessage *command)
{
    const Skeinetcd__RaiseAuth raise = SKEINETCD__RAISE_AUTH__INIT;
    struct etcd_server *server = call->server;
    struct skein_node_status status;
    enum etcd_error error = ETCD_OK;
    skein_node_status(server->node, &status);
    if (server->meta->auth_revision < server->meta->origin &&
        status.edition >= ETCD_EDITION_RAISE_AUTH)
        error = etcd_server_write_own(server, ETCD_COMMAND_RAISE_AUTH, &raise.base);
    return error ? error : etcd_call_write_and_respond(call, command);
}

enum etcd_error
etcd_handle_user_add(struct etcd_call *call, void *message)
{
    const Etcdserverpb__AuthUserAddRequest *request = message;
    Etcdserverpb__AuthUserAddRequest command = ETCDSERVERPB__AUTH_USER_ADD_REQUEST__INIT;
    char hash[BCRYPT_TEXT_BYTES] = "";
    enum etcd_error error = ETCD_OK;
    if (!request->options || !request->options->no_password)
        error = choose_hash(call, request->password, request->hashedpassword, hash);
    command.name = request->name;
    command.hashedpassword = hash;
    return error ? error : write_password(call, &command.base);
}

enum etcd_error
etcd_handle_user_password(struct etcd_call *call, void *message)
{
    const Etcdserverpb__AuthUserChangePasswordRequest *request = message;
    Etcdserverpb__AuthUserChangePasswordRequest command =
        ETCDSERVERPB__AUTH_USER_CHANGE_PASSWORD_REQUEST__INIT;
    /* As in etcd, a change to an empty password locks the user out: no password has this hash. */
    char hash[BCRYPT_TEXT_BYTES] = "!";
    enum etcd_error error = ETCD_OK;
    if (request->password[0] || request->hashedpassword[0])
        error = choose_hash(call, request->password, request->hashedpassword, hash);
    command.name = request->name;
    command.hashedpassword = hash;
    return error ? error : write_password(call, &command.base);
}

/* ---- logging in ---- */

static enum etcd_error
log_in(struct etcd_call *call, struct etcd_context *context,
       const Etcdserverpb__AuthenticateRequest *request)
{
    char hash[BCRYPT_TEXT_BYTES];
    if (!context->store->meta.auth_enabled)
        return ETCD_AUTH_NOT_ENABLED;
    const Skeinetcd__User *record = etcd_user_get(context, etcd_text(request->name));
    if (!record)
        return etcd_store_error(context->store, ETCD_AUTH_FAILED);
    if (!record->password_hash[0])
        return ETCD_NO_PASSWORD_USER;
    /* The token is made first, because the store may change during the hash. It names the revision
     * of this password, so it is void if that is replaced meanwhile. */
    struct etcd_user user = {etcd_text(request->name), record->password_revision};
    struct skein_node_status status;
    skein_node_status(call->server->node, &status);
    if (!etcd_token_put(etcd_call_begin(call, context->store->meta.revision), TOKEN, context->store,
                        user, status.now_ms, call->server->limits->token_ns))
        return ETCD_NO_MEMORY;
    enum etcd_error error =
        hash_password(call->server, request->password, record->password_hash, hash);
    if (error)
        return error;
    if (strlen(record->password_hash) != sizeof(hash) - 1 ||
        gnutls_memcmp(hash, record->password_hash, sizeof(hash)) != 0)
        return ETCD_AUTH_FAILED;
    return etcd_call_send(call, 0);
}

enum etcd_error
etcd_handle_authenticate(struct etcd_call *call, void *message)
{
    struct etcd_context context;
    etcd_context_init(&context, NULL, NULL);
    enum etcd_error error = etcd_server_store(call->server, ETCD_LINEARIZABLE, &context.store);
    if (!error)
        error = log_in(call, &context, message);
    etcd_context_deinit(&context);
    return error;
}

enum etcd_error
etcd_handle_auth_enable(struct etcd_call *call, void *message)
{
    Skeinetcd__EnableAuth command = SKEINETCD__ENABLE_AUTH__INIT;
    uint8_t secret[ETCD_SECRET_BYTES];
    skein_entropy(secret, sizeof(secret));
    command.secret = (ProtobufCBinaryData){sizeof(secret), secret};
    return etcd_call_write_and_respond(call, &command.base);
}

/* ---- reading ---- */

enum etcd_error
etcd_handle_auth_status(struct etcd_call *call, void *message)
{
    Etcdserverpb__AuthStatusResponse response = ETCDSERVERPB__AUTH_STATUS_RESPONSE__INIT;
    struct etcd_store *store;
    enum etcd_error error = etcd_server_store(call->server, ETCD_LINEARIZABLE, &store);
    if (error)
        return error;
    response.enabled = store->meta.auth_enabled != 0;
    response.authrevision = (uint64_t)store->meta.auth_revision;
    return etcd_call_respond(call, store->meta.revision, &response.base);
}

static enum etcd_error
get_user(struct etcd_context *context, const void *message)
{
    const Etcdserverpb__AuthUserGetRequest *request = message;
    if (!context->is_admin && etcd_compare(context->user.name, etcd_text(request->name)) != 0)
        return ETCD_PERMISSION_DENIED;
    const Skeinetcd__User *user = etcd_user_get(context, etcd_text(request->name));
    if (!user)
        return ETCD_USER_NOT_FOUND;
    for (size_t i = 0; i < user->n_roles; i++)
        etcd_put_bytes(context->out, NAMES, etcd_text(user->roles[i]));
    return ETCD_OK;
}

enum etcd_error
etcd_handle_user_get(struct etcd_call *call, void *message)
{
    return etcd_call_query(call, ETCD_LINEARIZABLE, get_user, message);
}

static enum etcd_error
get_role(struct etcd_context *context, const void *message)
{
    const Etcdserverpb__AuthRoleGetRequest *request = message;
    Etcdserverpb__AuthRoleGetResponse response = ETCDSERVERPB__AUTH_ROLE_GET_RESPONSE__INIT;
    Authpb__Permission everything = AUTHPB__PERMISSION__INIT, *of_root = &everything;
    if (!context->is_admin && !etcd_user_has_role(context->record, request->role))
        return ETCD_PERMISSION_DENIED;
    const Skeinetcd__Role *role = etcd_role_get(context, etcd_text(request->role));
    if (!role)
        return ETCD_ROLE_NOT_FOUND;
    response.perm = role->permissions;
    response.n_perm = role->n_permissions;
    if (strcmp(request->role, ETCD_ROOT) == 0) {
        everything.permtype = AUTHPB__PERMISSION__TYPE__READWRITE;
        everything.range_end = (ProtobufCBinaryData){1, (uint8_t *)""};
        response.perm = &of_root;
        response.n_perm = 1;
    }
    etcd_encode(context->out, &response.base);
    return ETCD_OK;
}

enum etcd_error
etcd_handle_role_get(struct etcd_call *call, void *message)
{
    return etcd_call_query(call, ETCD_LINEARIZABLE, get_role, message);
}

static enum etcd_error
list_names(struct etcd_context *context, const void *kind)
{
    struct etcd_rows rows;
    if (!context->is_admin)
        return ETCD_PERMISSION_DENIED;
    etcd_rows_open(&rows, context->store, etcd_row(*(const enum etcd_row_kind *)kind));
    while (etcd_rows_next(&rows))
        etcd_put_bytes(context->out, NAMES, rows.key);
    etcd_rows_close(&rows);
    return ETCD_OK;
}

enum etcd_error
etcd_handle_user_list(struct etcd_call *call, void *message)
{
    return etcd_call_query(call, ETCD_LINEARIZABLE, list_names,
                           &(enum etcd_row_kind){ETCD_ROW_USER});
}

enum etcd_error
etcd_handle_role_list(struct etcd_call *call, void *message)
{
    return etcd_call_query(call, ETCD_LINEARIZABLE, list_names,
                           &(enum etcd_row_kind){ETCD_ROW_ROLE});
}
