/* SPDX-License-Identifier: Apache-2.0 */
/* The commands that change users and roles. Each change raises the auth revision. */
#include "etcd/proto/auth.pb-c.h"
#include "etcd/state/commands.h"

#define NAME_BYTES_MAX 1024
/* A request decodes its user's rows. This also keeps a row within ETCD_MESSAGE_FIELDS_MAX. */
#define ROW_BYTES_MAX ((size_t)512 << 10)

static enum etcd_error
save(struct etcd_store *store, enum etcd_row_kind kind, const char *name,
     const ProtobufCMessage *message)
{
    if (strlen(name) > NAME_BYTES_MAX ||
        protobuf_c_message_get_packed_size(message) > ROW_BYTES_MAX)
        return ETCD_TOO_LARGE;
    etcd_encode(&store->value, message);
    etcd_row_put_value(store, etcd_row_named(kind, etcd_text(name)));
    store->meta.auth_revision++;
    return ETCD_OK;
}

/* Returns a copy of an array of @count pointers with @added at @at, or NULL. */
static void *
insert(struct etcd_context *context, const void *array, size_t count, size_t at, void *added)
{
    void *const *old = array;
    void **grown = etcd_arena_alloc(&context->arena, (count + 1) * sizeof(*grown));
    if (!grown)
        return NULL;
    for (size_t i = 0; i < count; i++)
        grown[i + (i >= at)] = old[i];
    grown[at] = added;
    return grown;
}

/* Without root, nobody could manage the cluster any more. */
static bool
is_protected(const struct etcd_context *context, const char *name)
{
    return context->store->meta.auth_enabled && strcmp(name, ETCD_ROOT) == 0;
}

enum etcd_error
etcd_apply_auth_enable(struct etcd_context *context, const void *message)
{
    const Skeinetcd__EnableAuth *request = message;
    if (context->store->meta.auth_enabled)
        return ETCD_OK;
    const Skeinetcd__User *root = etcd_user_get(context, etcd_text(ETCD_ROOT));
    if (!root)
        return ETCD_NO_ROOT_USER;
    if (!etcd_user_has_role(root, ETCD_ROOT))
        return ETCD_NO_ROOT_ROLE;
    etcd_row_put(context->store, etcd_row(ETCD_ROW_SECRET), etcd_span_of(request->secret));
    context->store->meta.auth_enabled = true;
    return ETCD_OK;
}

enum etcd_error
etcd_apply_auth_disable(struct etcd_context *context, const void *message)
{
    if (etcd_row_remove(context->store, etcd_row(ETCD_ROW_SECRET)))
        context->store->meta.auth_revision++;
    context->store->meta.auth_enabled = false;
    return ETCD_OK;
}

enum etcd_error
etcd_apply_raise_auth(struct etcd_context *context, const void *message)
{
    struct etcd_meta *meta = &context->store->meta;
    if (meta->auth_revision < meta->origin)
        meta->auth_revision = meta->origin;
    return ETCD_OK;
}

/* ---- users ---- */

enum etcd_error
etcd_apply_user_add(struct etcd_context *context, const void *message)
{
    const Etcdserverpb__AuthUserAddRequest *request = message;
    if (!request->name[0])
        return ETCD_USER_EMPTY;
    if (etcd_user_get(context, etcd_text(request->name)))
        return ETCD_USER_EXISTS;
    Skeinetcd__User user = SKEINETCD__USER__INIT;
    user.password_hash = request->hashedpassword;
    user.password_revision = context->store->meta.auth_revision;
    return save(context->store, ETCD_ROW_USER, request->name, &user.base);
}

enum etcd_error
etcd_apply_user_delete(struct etcd_context *context, const void *message)
{
    const Etcdserverpb__AuthUserDeleteRequest *request = message;
    if (is_protected(context, request->name))
        return ETCD_INVALID_AUTH_CHANGE;
    if (!etcd_row_remove(context->store, etcd_row_named(ETCD_ROW_USER, etcd_text(request->name))))
        return ETCD_USER_NOT_FOUND;
    context->store->meta.auth_revision++;
    return ETCD_OK;
}

enum etcd_error
etcd_apply_user_password(struct etcd_context *context, const void *message)
{
    const Etcdserverpb__AuthUserChangePasswordRequest *request = message;
    Skeinetcd__User *user = etcd_user_get(context, etcd_text(request->name));
    if (!user)
        return ETCD_USER_NOT_FOUND;
    /* As in etcd, a user who was created without a password never gets one. */
    if (user->password_hash[0])
        user->password_hash = request->hashedpassword;
    user->password_revision = context->store->meta.auth_revision;
    return save(context->store, ETCD_ROW_USER, request->name, &user->base);
}

enum etcd_error
etcd_apply_user_grant(struct etcd_context *context, const void *message)
{
    const Etcdserverpb__AuthUserGrantRoleRequest *request = message;
    Skeinetcd__User *user = etcd_user_get(context, etcd_text(request->user));
    if (!user)
        return ETCD_USER_NOT_FOUND;
    if (strcmp(request->role, ETCD_ROOT) != 0 && !etcd_role_get(context, etcd_text(request->role)))
        return ETCD_ROLE_NOT_FOUND;
    if (etcd_user_has_role(user, request->role))
        return ETCD_OK;
    size_t at = 0;
    while (at < user->n_roles && strcmp(user->roles[at], request->role) < 0)
        at++;
    user->roles = insert(context, user->roles, user->n_roles++, at, request->role);
    if (!user->roles)
        return ETCD_NO_MEMORY;
    return save(context->store, ETCD_ROW_USER, request->user, &user->base);
}

static bool
remove_role(Skeinetcd__User *user, const char *role)
{
    size_t count = user->n_roles;
    user->n_roles = 0;
    for (size_t i = 0; i < count; i++)
        if (strcmp(user->roles[i], role) != 0)
            user->roles[user->n_roles++] = user->roles[i];
    return user->n_roles < count;
}

enum etcd_error
etcd_apply_user_revoke(struct etcd_context *context, const void *message)
{
    const Etcdserverpb__AuthUserRevokeRoleRequest *request = message;
    if (is_protected(context, request->name) && is_protected(context, request->role))
        return ETCD_INVALID_AUTH_CHANGE;
    Skeinetcd__User *user = etcd_user_get(context, etcd_text(request->name));
    if (!user)
        return ETCD_USER_NOT_FOUND;
    if (!remove_role(user, request->role))
        return ETCD_ROLE_NOT_GRANTED;
    return save(context->store, ETCD_ROW_USER, request->name, &user->base);
}

/* ---- roles ---- */

enum etcd_error
etcd_apply_role_add(struct etcd_context *context, const void *message)
{
    const Etcdserverpb__AuthRoleAddRequest *request = message;
    const Skeinetcd__Role role = SKEINETCD__ROLE__INIT;
    if (!request->name[0])
        return ETCD_ROLE_EMPTY;
    if (etcd_role_get(context, etcd_text(request->name)))
        return ETCD_ROLE_EXISTS;
    return save(context->store, ETCD_ROW_ROLE, request->name, &role.base);
}

enum etcd_error
etcd_apply_role_delete(struct etcd_context *context, const void *message)
{
    const Etcdserverpb__AuthRoleDeleteRequest *request = message;
    struct etcd_store *store = context->store;
    if (is_protected(context, request->role))
        return ETCD_INVALID_AUTH_CHANGE;
    if (!etcd_row_remove(store, etcd_row_named(ETCD_ROW_ROLE, etcd_text(request->role))))
        return ETCD_ROLE_NOT_FOUND;
    struct etcd_buffer name = {0};
    struct etcd_rows rows;
    etcd_rows_open(&rows, store, etcd_row(ETCD_ROW_USER));
    while (etcd_rows_next(&rows)) {
        struct etcd_row row =
            etcd_row_named(ETCD_ROW_USER, etcd_store_copy(store, &name, rows.key));
        Skeinetcd__User *user = etcd_user_get(context, row.name);
        if (user && remove_role(user, request->role)) {
            etcd_encode(&store->value, &user->base);
            etcd_row_put_value(store, row);
            etcd_rows_seek(&rows, row);
        }
    }
    etcd_rows_close(&rows);
    etcd_buffer_deinit(&name);
    store->meta.auth_revision++;
    return ETCD_OK;
}

/* Sets @out_at to where the permission for exactly @keys is, or belongs. */
static bool
find_permission(const Skeinetcd__Role *role, struct etcd_keys keys, size_t *out_at)
{
    for (*out_at = 0; *out_at < role->n_permissions; ++*out_at) {
        int order = etcd_keys_compare(ETCD_KEYS_OF(role->permissions[*out_at]), keys);
        if (order >= 0)
            return order == 0;
    }
    return false;
}

enum etcd_error
etcd_apply_role_grant(struct etcd_context *context, const void *message)
{
    const Etcdserverpb__AuthRoleGrantPermissionRequest *request = message;
    if (!request->perm)
        return ETCD_PERMISSION_NOT_GIVEN;
    struct etcd_keys keys = ETCD_KEYS_OF(request->perm);
    if (keys.key.count == 0 || etcd_keys_is_empty(keys))
        return ETCD_INVALID_AUTH_CHANGE;
    Skeinetcd__Role *role = etcd_role_get(context, etcd_text(request->name));
    if (!role)
        return ETCD_ROLE_NOT_FOUND;
    size_t at;
    request->perm->base.n_unknown_fields = 0;
    if (find_permission(role, keys, &at))
        role->permissions[at] = request->perm;
    else
        role->permissions =
            insert(context, role->permissions, role->n_permissions++, at, request->perm);
    if (!role->permissions)
        return ETCD_NO_MEMORY;
    return save(context->store, ETCD_ROW_ROLE, request->name, &role->base);
}

enum etcd_error
etcd_apply_role_revoke(struct etcd_context *context, const void *message)
{
    const Etcdserverpb__AuthRoleRevokePermissionRequest *request = message;
    Skeinetcd__Role *role = etcd_role_get(context, etcd_text(request->role));
    size_t at;
    if (!role)
        return ETCD_ROLE_NOT_FOUND;
    if (!find_permission(role, ETCD_KEYS_OF(request), &at))
        return ETCD_PERMISSION_NOT_GRANTED;
    for (role->n_permissions--; at < role->n_permissions; at++)
        role->permissions[at] = role->permissions[at + 1];
    return save(context->store, ETCD_ROW_ROLE, request->role, &role->base);
}
