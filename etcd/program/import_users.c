/* SPDX-License-Identifier: Apache-2.0 */
/* etcd's API gives out no password hashes, so a user arrives with a password that nobody knows. */
#include "etcd/program/commands.h"

#include <stdio.h>

#include "etcd/proto/auth.pb-c.h"
#include "etcd/state/access.h"
#include "skein/shard.h"
#include "skein/unstable/files.h"

#define AUTH "/etcdserverpb.Auth/"
/* In base64, bcrypt's text "$2b$10$" and 53 dots: a hash of zeros, which no password has. */
#define LOCKED_HASH \
    "JDJiJDEwJC4uLi4uLi4uLi4uLi4uLi4uLi4uLi4uLi4uLi4uLi4uLi4uLi4uLi4uLi4uLi4uLi4uLi4u"

struct copy {
    struct etcd_remote *from, *to; /* `to` is NULL if nothing is to be copied */
    struct etcd_buffer *record;
    struct etcd_arena arena;
    bool is_enabled;    /* authentication, in the source */
    bool is_protected;  /* the target requires logins, so the import needs the role root there */
    char own_name[256]; /* the import's user in a protected target, from its certificate */
};

/* Returns the source's response, which lives in the arena, or NULL after printing why. */
static void *
ask(struct copy *copy, const char *path, const ProtobufCMessage *request,
    const ProtobufCMessageDescriptor *type)
{
    enum { HEADER = 1 };
    void *response = NULL;
    if (etcd_remote_call(copy->from, path, request) != SKEIN_RPC_OK) {
        etcd_remote_fail_call(copy->from);
        return NULL;
    }
    struct etcd_field field;
    etcd_put_raw(copy->record, path, strlen(path));
    for (struct etcd_span rest = copy->from->response; etcd_take_field(&rest, &field);) {
        if (field.number == HEADER)
            continue;
        etcd_put_raw(copy->record, &field.bytes.count, sizeof(field.bytes.count));
        etcd_put_raw(copy->record, field.bytes.data, field.bytes.count);
    }
    enum etcd_error error = etcd_decode(&copy->arena, type, copy->from->response, &response);
    if (error)
        etcd_remote_fail(copy->from, "cannot decode its users: %s", etcd_error_text(error));
    return error ? NULL : response;
}

static bool
has_failed_with(const struct etcd_remote *remote, enum etcd_error error)
{
    return strcmp(skein_rpc_status_message(remote->call), etcd_error_text(error)) == 0;
}

/* @harmless is the error of a call that an earlier attempt has made, or ETCD_OK. */
static bool
tell(struct copy *copy, const char *path, const ProtobufCMessage *request, enum etcd_error harmless)
{
    return !copy->to || etcd_remote_call(copy->to, path, request) == SKEIN_RPC_OK ||
           (harmless && has_failed_with(copy->to, harmless)) || etcd_remote_fail_call(copy->to);
}

/* Like ask, for the target. */
static void *
ask_target(struct copy *copy, const char *path, const ProtobufCMessage *request,
           const ProtobufCMessageDescriptor *type)
{
    void *response = NULL;
    if (!tell(copy, path, request, ETCD_OK))
        return NULL;
    enum etcd_error error = etcd_decode(&copy->arena, type, copy->to->response, &response);
    if (error)
        etcd_remote_fail(copy->to, "cannot decode its users: %s", etcd_error_text(error));
    return error ? NULL : response;
}

/* Whether the user @name must stay, with the role root, or the operator would be locked out. */
static bool
is_indispensable(const struct copy *copy, const char *name)
{
    return copy->is_protected &&
           (strcmp(name, ETCD_ROOT) == 0 || strcmp(name, copy->own_name) == 0);
}

static bool
is_among(const char *name, char *const *names, size_t count)
{
    for (size_t i = 0; i < count; i++)
        if (strcmp(names[i], name) == 0)
            return true;
    return false;
}

/* ---- roles ---- */

static bool
copy_permission(struct copy *copy, char *role, const Etcdserverpb__AuthRoleGetResponse *all,
                size_t at)
{
    Etcdserverpb__AuthRoleGrantPermissionRequest grant =
        ETCDSERVERPB__AUTH_ROLE_GRANT_PERMISSION_REQUEST__INIT;
    Authpb__Permission permission = *all->perm[at];
    /* etcd may list the same keys twice, and then grants both rights. */
    for (size_t i = 0; i < at; i++)
        if (etcd_keys_compare(ETCD_KEYS_OF(all->perm[i]), ETCD_KEYS_OF(&permission)) == 0 &&
            all->perm[i]->permtype != permission.permtype)
            permission.permtype = AUTHPB__PERMISSION__TYPE__READWRITE;
    /* Older versions took ranges that begin before the first key, and empty ones. */
    if (permission.key.len == 0 && permission.range_end.len > 0)
        permission.key = (ProtobufCBinaryData){1, (uint8_t *)""};
    if (permission.key.len == 0 || etcd_keys_is_empty(ETCD_KEYS_OF(&permission)))
        return true;
    grant.name = role;
    grant.perm = &permission;
    return tell(copy, AUTH "RoleGrantPermission", &grant.base, ETCD_OK);
}

static bool
copy_role(struct copy *copy, char *name)
{
    Etcdserverpb__AuthRoleGetRequest get = ETCDSERVERPB__AUTH_ROLE_GET_REQUEST__INIT;
    Etcdserverpb__AuthRoleAddRequest add = ETCDSERVERPB__AUTH_ROLE_ADD_REQUEST__INIT;
    Etcdserverpb__AuthRoleDeleteRequest delete = ETCDSERVERPB__AUTH_ROLE_DELETE_REQUEST__INIT;
    get.role = add.name = delete.role = name;
    const Etcdserverpb__AuthRoleGetResponse *role =
        ask(copy, AUTH "RoleGet", &get.base, &etcdserverpb__auth_role_get_response__descriptor);
    /* An earlier attempt may have copied permissions that were revoked since. */
    bool ok = role &&
              (strcmp(name, ETCD_ROOT) == 0 ||
               tell(copy, AUTH "RoleDelete", &delete.base, ETCD_ROLE_NOT_FOUND)) &&
              tell(copy, AUTH "RoleAdd", &add.base, ETCD_ROLE_EXISTS);
    /* The role root has all rights by its name. */
    for (size_t i = 0; ok && i < role->n_perm && strcmp(name, ETCD_ROOT) != 0; i++)
        ok = copy_permission(copy, name, role, i);
    return ok;
}

/* An earlier attempt may have copied roles that the source has deleted since. */
static bool
delete_other_roles(struct copy *copy, const Etcdserverpb__AuthRoleListResponse *wanted)
{
    Etcdserverpb__AuthRoleListRequest list = ETCDSERVERPB__AUTH_ROLE_LIST_REQUEST__INIT;
    Etcdserverpb__AuthRoleDeleteRequest delete = ETCDSERVERPB__AUTH_ROLE_DELETE_REQUEST__INIT;
    const Etcdserverpb__AuthRoleListResponse *present = ask_target(
        copy, AUTH "RoleList", &list.base, &etcdserverpb__auth_role_list_response__descriptor);
    for (size_t i = 0; present && i < present->n_roles; i++) {
        delete.role = present->roles[i];
        if (is_among(delete.role, wanted->roles, wanted->n_roles) ||
            (copy->is_protected && strcmp(delete.role, ETCD_ROOT) == 0))
            continue;
        if (!tell(copy, AUTH "RoleDelete", &delete.base, ETCD_ROLE_NOT_FOUND))
            return false;
        etcd_remote_fail(copy->to, "deleted the role \"%s\", which etcd does not have",
                         delete.role);
    }
    return present != NULL;
}

/* ---- users ---- */

static bool
delete_other_users(struct copy *copy, const Etcdserverpb__AuthUserListResponse *wanted)
{
    Etcdserverpb__AuthUserListRequest list = ETCDSERVERPB__AUTH_USER_LIST_REQUEST__INIT;
    Etcdserverpb__AuthUserDeleteRequest delete = ETCDSERVERPB__AUTH_USER_DELETE_REQUEST__INIT;
    const Etcdserverpb__AuthUserListResponse *present = ask_target(
        copy, AUTH "UserList", &list.base, &etcdserverpb__auth_user_list_response__descriptor);
    for (size_t i = 0; present && i < present->n_users; i++) {
        delete.name = present->users[i];
        if (is_among(delete.name, wanted->users, wanted->n_users))
            continue;
        bool is_kept = is_indispensable(copy, delete.name);
        if (!is_kept && !tell(copy, AUTH "UserDelete", &delete.base, ETCD_USER_NOT_FOUND))
            return false;
        etcd_remote_fail(copy->to, "%s the user \"%s\", which etcd does not have%s",
                         is_kept ? "kept" : "deleted", delete.name,
                         is_kept ? ", so that you can still log in" : "");
    }
    return present != NULL;
}

/* Only the error of a failed login tells, and only while authentication is on. */
static bool
may_have_password(struct copy *copy, char *name)
{
    Etcdserverpb__AuthenticateRequest request = ETCDSERVERPB__AUTHENTICATE_REQUEST__INIT;
    char password[40];
    snprintf(password, sizeof(password), "skein-etcd-import-%llx",
             (unsigned long long)skein_random());
    request.name = name;
    request.password = password;
    return !copy->is_enabled ||
           etcd_remote_call(copy->from, AUTH "Authenticate", &request.base) == SKEIN_RPC_OK ||
           !has_failed_with(copy->from, ETCD_NO_PASSWORD_USER);
}

static bool
add_user(struct copy *copy, char *name)
{
    Etcdserverpb__AuthUserAddRequest add = ETCDSERVERPB__AUTH_USER_ADD_REQUEST__INIT;
    Authpb__UserAddOptions options = AUTHPB__USER_ADD_OPTIONS__INIT;
    bool needs_password = false;
    add.name = name;
    add.options = &options;
    if (copy->from->user && strcmp(name, copy->from->user) == 0) {
        add.password = copy->from->password;
    } else {
        needs_password = may_have_password(copy, name);
        options.no_password = !needs_password;
        add.hashedpassword = (char *)LOCKED_HASH;
    }
    if (!tell(copy, AUTH "UserAdd", &add.base, ETCD_USER_EXISTS))
        return false;
    /* An earlier attempt may have copied a password that has been changed since. */
    if (add.password[0] && has_failed_with(copy->to, ETCD_USER_EXISTS)) {
        Etcdserverpb__AuthUserChangePasswordRequest change =
            ETCDSERVERPB__AUTH_USER_CHANGE_PASSWORD_REQUEST__INIT;
        change.name = name;
        change.password = add.password;
        return tell(copy, AUTH "UserChangePassword", &change.base, ETCD_OK);
    }
    if (needs_password)
        etcd_remote_fail(copy->to,
                         "the user \"%s\" needs a password; unless it already has one in the new "
                         "cluster, set it with etcdctl user passwd",
                         name);
    return true;
}

/* Takes back the roles that an earlier attempt has granted, unless the import needs them itself. */
static bool
revoke_roles(struct copy *copy, const Etcdserverpb__AuthUserGetRequest *get)
{
    Etcdserverpb__AuthUserRevokeRoleRequest revoke =
        ETCDSERVERPB__AUTH_USER_REVOKE_ROLE_REQUEST__INIT;
    const Etcdserverpb__AuthUserGetResponse *user = ask_target(
        copy, AUTH "UserGet", &get->base, &etcdserverpb__auth_user_get_response__descriptor);
    if (!user)
        return false;
    revoke.name = get->name;
    for (size_t i = 0; i < user->n_roles; i++) {
        revoke.role = user->roles[i];
        bool is_needed = is_indispensable(copy, get->name) && strcmp(revoke.role, ETCD_ROOT) == 0;
        if (!is_needed && !tell(copy, AUTH "UserRevokeRole", &revoke.base, ETCD_OK))
            return false;
    }
    return true;
}

static bool
copy_user(struct copy *copy, char *name)
{
    Etcdserverpb__AuthUserGetRequest get = ETCDSERVERPB__AUTH_USER_GET_REQUEST__INIT;
    Etcdserverpb__AuthUserGrantRoleRequest grant = ETCDSERVERPB__AUTH_USER_GRANT_ROLE_REQUEST__INIT;
    get.name = grant.user = name;
    const Etcdserverpb__AuthUserGetResponse *user =
        ask(copy, AUTH "UserGet", &get.base, &etcdserverpb__auth_user_get_response__descriptor);
    bool ok = user && (!copy->to || (add_user(copy, name) && revoke_roles(copy, &get)));
    for (size_t i = 0; ok && i < user->n_roles; i++) {
        grant.role = user->roles[i];
        ok = tell(copy, AUTH "UserGrantRole", &grant.base, ETCD_OK);
    }
    return ok;
}

/* AuthStatus would tell too, but etcd 3.4 lacks it. A login without a name counts against nobody.
 */
static bool
is_enabled(struct etcd_remote *remote)
{
    Etcdserverpb__AuthenticateRequest request = ETCDSERVERPB__AUTHENTICATE_REQUEST__INIT;
    return etcd_remote_call(remote, AUTH "Authenticate", &request.base) == SKEIN_RPC_OK ||
           !has_failed_with(remote, ETCD_AUTH_NOT_ENABLED);
}

/* A protected target knows the import only by its certificate. */
static bool
find_own_name(struct copy *copy)
{
    const char *path = copy->to->tls.certificate.chain_file;
    if (!copy->is_protected || !path)
        return true;
    int rc = skein_certificate_common_name(path, copy->own_name, sizeof(copy->own_name));
    return rc == 0 || etcd_remote_fail(copy->to, "cannot read the common name in %s: %s", path,
                                       skein_error_text(rc));
}

static bool
copy_all(struct copy *copy)
{
    Etcdserverpb__AuthRoleListRequest list_roles = ETCDSERVERPB__AUTH_ROLE_LIST_REQUEST__INIT;
    Etcdserverpb__AuthUserListRequest list_users = ETCDSERVERPB__AUTH_USER_LIST_REQUEST__INIT;
    const Etcdserverpb__AuthRoleListResponse *roles =
        ask(copy, AUTH "RoleList", &list_roles.base,
            &etcdserverpb__auth_role_list_response__descriptor);
    if (!roles)
        return false;
    const Etcdserverpb__AuthUserListResponse *users =
        ask(copy, AUTH "UserList", &list_users.base,
            &etcdserverpb__auth_user_list_response__descriptor);
    if (!users)
        return false;
    if (copy->to) {
        if (roles->n_roles + users->n_users > 0)
            printf("copying %zu roles and %zu users\n", roles->n_roles, users->n_users);
        fflush(stdout);
        copy->is_enabled = is_enabled(copy->from);
        copy->is_protected = is_enabled(copy->to);
        if (!find_own_name(copy) || !delete_other_users(copy, users) ||
            !delete_other_roles(copy, roles))
            return false;
    }
    for (size_t i = 0; i < roles->n_roles; i++)
        if (!copy_role(copy, roles->roles[i]))
            return false;
    for (size_t i = 0; i < users->n_users; i++)
        if (!copy_user(copy, users->users[i]))
            return false;
    return true;
}

bool
etcd_import_users(struct etcd_remote *from, struct etcd_remote *to, struct etcd_buffer *record)
{
    struct copy copy = {.from = from, .to = to, .record = record};
    etcd_arena_init(&copy.arena);
    bool ok = copy_all(&copy);
    etcd_arena_deinit(&copy.arena);
    return ok && (!record->failed || etcd_remote_fail(from, "out of memory for its users"));
}

bool
etcd_import_protect(struct etcd_remote *from, struct etcd_remote *to)
{
    Etcdserverpb__AuthEnableRequest request = ETCDSERVERPB__AUTH_ENABLE_REQUEST__INIT;
    if (!is_enabled(from) || is_enabled(to))
        return true;
    /* All passwords but that of --from-user are unknown, so nobody could log in. */
    if (!from->user && !to->tls.certificate.chain_file)
        return etcd_remote_fail(to, "etcd requires logins, but no user could log in here; give "
                                    "--from-user with --from-password-file, or --to-cert");
    if (etcd_remote_call(to, AUTH "AuthEnable", &request.base) != SKEIN_RPC_OK)
        return etcd_remote_fail_call(to);
    printf("authentication is on, as in etcd\n");
    return !from->user || etcd_remote_log_in(to, from->user, from->password);
}
