/* SPDX-License-Identifier: Apache-2.0 */
#include "etcd/state/access.h"

#include <stdlib.h>

/* Each entry sums up all entries until it, so that one binary search decides about a key. */
struct etcd_permission {
    const Authpb__Permission *own;
    /* For each right: the range that ends last, and the last single key. They may be NULL. */
    const Authpb__Permission *range[2], *single[2];
};

void
etcd_context_init(struct etcd_context *context, struct etcd_store *store, struct etcd_buffer *out)
{
    memset(context, 0, offsetof(struct etcd_context, arena));
    context->store = store;
    context->out = out;
    etcd_arena_init(&context->arena);
}

void
etcd_context_deinit(struct etcd_context *context)
{
    etcd_arena_deinit(&context->arena);
}

static void *
get_message(struct etcd_context *context, struct etcd_row row,
            const ProtobufCMessageDescriptor *type)
{
    struct skein_bytes value;
    void *message = NULL;
    if (!etcd_row_get(context->store, row, &value))
        return NULL;
    enum etcd_error error = etcd_decode(&context->arena, type, etcd_span_of_bytes(value), &message);
    if (error)
        etcd_store_fail(context->store, error == ETCD_NO_MEMORY ? -SKEIN_ENOMEM : -SKEIN_ECORRUPT);
    skein_bytes_unref(&value);
    return message;
}

Skeinetcd__User *
etcd_user_get(struct etcd_context *context, struct etcd_span name)
{
    return get_message(context, etcd_row_named(ETCD_ROW_USER, name), &skeinetcd__user__descriptor);
}

Skeinetcd__Role *
etcd_role_get(struct etcd_context *context, struct etcd_span name)
{
    return get_message(context, etcd_row_named(ETCD_ROW_ROLE, name), &skeinetcd__role__descriptor);
}

bool
etcd_user_has_role(const Skeinetcd__User *user, const char *role)
{
    for (size_t i = 0; user && i < user->n_roles; i++)
        if (strcmp(user->roles[i], role) == 0)
            return true;
    return false;
}

static bool
grants(const Authpb__Permission *permission, enum etcd_right right)
{
    if (permission->permtype == AUTHPB__PERMISSION__TYPE__READWRITE)
        return true;
    if (right == ETCD_READ)
        return permission->permtype == AUTHPB__PERMISSION__TYPE__READ;
    return permission->permtype == AUTHPB__PERMISSION__TYPE__WRITE;
}

static int
compare_permissions(const void *left, const void *right)
{
    const struct etcd_permission *a = left, *b = right;
    return etcd_compare(etcd_span_of(a->own->key), etcd_span_of(b->own->key));
}

static bool
ends_later(struct etcd_keys range, struct etcd_keys other)
{
    return !etcd_keys_is_endless(other) && etcd_keys_reach(range, other.end);
}

/* Adds the permission @own to @sum, which is the entry before it. */
static void
add_to_sum(struct etcd_permission *sum, const Authpb__Permission *own)
{
    struct etcd_keys keys = ETCD_KEYS_OF(own);
    sum->own = own;
    for (enum etcd_right right = ETCD_READ; right <= ETCD_WRITE; right++) {
        if (!grants(own, right))
            continue;
        if (etcd_keys_is_single(keys))
            sum->single[right] = own;
        else if (!sum->range[right] || ends_later(keys, ETCD_KEYS_OF(sum->range[right])))
            sum->range[right] = own;
    }
}

/* The user gets no permission if memory runs out. */
static void
read_permissions(struct etcd_context *context, const Skeinetcd__User *user)
{
    Skeinetcd__Role **roles = etcd_arena_alloc(&context->arena, user->n_roles * sizeof(void *));
    size_t role_count = 0, count = 0;
    for (size_t i = 0; roles && i < user->n_roles; i++) {
        roles[role_count] = etcd_role_get(context, etcd_text(user->roles[i]));
        if (roles[role_count])
            count += roles[role_count++]->n_permissions;
    }
    struct etcd_permission *all = etcd_arena_alloc(&context->arena, count * sizeof(*all));
    if (!all)
        return;
    context->permissions = all;
    for (size_t i = 0; i < role_count; i++)
        for (size_t k = 0; k < roles[i]->n_permissions; k++)
            all[context->permission_count++].own = roles[i]->permissions[k];
    if (role_count > 1) /* a role is stored in this order */
        qsort(all, count, sizeof(*all), compare_permissions);
    struct etcd_permission sum = {0};
    for (size_t i = 0; i < count; i++) {
        add_to_sum(&sum, all[i].own);
        all[i] = sum;
    }
}

enum etcd_error
etcd_context_login(struct etcd_context *context, struct etcd_user user)
{
    context->user = user;
    context->is_admin = !context->store->meta.auth_enabled;
    if (context->is_admin)
        return ETCD_OK;
    if (user.name.count == 0)
        return ETCD_USER_EMPTY;
    Skeinetcd__User *record = etcd_user_get(context, user.name);
    if (user.password_revision != 0 &&
        (!record || record->password_revision != user.password_revision))
        return ETCD_INVALID_TOKEN;
    context->record = record;
    context->is_admin = etcd_user_has_role(record, ETCD_ROOT);
    if (record && !context->is_admin)
        read_permissions(context, record);
    return ETCD_OK;
}

/* Counts the permissions whose first keys are not after @key. */
static size_t
count_until(const struct etcd_context *context, struct etcd_span key)
{
    size_t low = 0, high = context->permission_count;
    while (low < high) {
        size_t middle = (low + high) / 2;
        if (etcd_compare(etcd_span_of(context->permissions[middle].own->key), key) <= 0)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/* Finds a permission that covers the beginning of @keys. */
static bool
find_granted(const struct etcd_context *context, enum etcd_right right, struct etcd_keys keys,
             struct etcd_keys *out_granted)
{
    size_t low = count_until(context, keys.key);
    if (low == 0)
        return false;
    const struct etcd_permission *sum = &context->permissions[low - 1];
    const Authpb__Permission *found = sum->range[right];
    bool takes_single = etcd_keys_is_single(keys) || !context->store->is_before_key_ranges;
    if (takes_single && (!found || !etcd_keys_reach(ETCD_KEYS_OF(found), keys.key)))
        found = sum->single[right];
    if (!found)
        return false;
    *out_granted = ETCD_KEYS_OF(found);
    return etcd_keys_reach(*out_granted, keys.key);
}

/* Whether no key lies between @key and @next. */
static bool
is_successor(struct etcd_span key, struct etcd_span next)
{
    return next.count == key.count + 1 && next.data[key.count] == 0 &&
           etcd_compare(key, (struct etcd_span){next.data, key.count}) == 0;
}

bool
etcd_may(const struct etcd_context *context, enum etcd_right right, struct etcd_keys keys)
{
    struct etcd_keys granted;
    if (context->is_admin)
        return true;
    /* Several permissions may cover a range together. */
    while (find_granted(context, right, keys, &granted)) {
        if (etcd_keys_is_single(keys) || etcd_keys_is_endless(granted))
            return true;
        if (!etcd_keys_is_single(granted)) {
            if (!etcd_keys_reach(keys, granted.end))
                return true;
            keys.key = granted.end;
            continue;
        }
        if (etcd_keys_is_empty(keys) || is_successor(keys.key, keys.end))
            return true;
        /* No range covers this key, so another permission must begin right after it. */
        size_t next = count_until(context, keys.key);
        if (next == context->permission_count ||
            !is_successor(keys.key, etcd_span_of(context->permissions[next].own->key)))
            return false;
        keys.key = etcd_span_of(context->permissions[next].own->key);
    }
    return false;
}

bool
etcd_may_use_lease(const struct etcd_context *context, enum etcd_right right, int64_t lease)
{
    if (context->is_admin || lease == 0)
        return true;
    struct etcd_rows rows;
    bool may = true;
    etcd_rows_open(&rows, context->store, etcd_row_numbered(ETCD_ROW_LEASED_KEY, lease));
    while (etcd_rows_next(&rows)) {
        struct etcd_keys granted;
        may = find_granted(context, right, (struct etcd_keys){.key = rows.key}, &granted);
        if (!may || etcd_keys_is_endless(granted))
            break;
        /* Skip all keys that this permission covers. Each put and renewal makes this check, so it
         * must not visit every key of the lease. */
        if (!etcd_keys_is_single(granted)) {
            struct etcd_row next = rows.prefix;
            next.name = granted.end;
            etcd_rows_seek(&rows, next);
        }
    }
    etcd_rows_close(&rows);
    return may;
}
