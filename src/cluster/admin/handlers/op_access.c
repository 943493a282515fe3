/* SPDX-License-Identifier: Apache-2.0 */
/* Grants, tokens and the anonymous role. */
#include <inttypes.h>
#include <stdio.h>

#include "cluster/admin/internal.h"

#define TOKEN_VALID_S (INT64_C(30) * 86400)

void
admin_who_am_i(struct admin_call *call)
{
    admin_reply(call, json_pack("{s:o,s:s}", "name", admin_json_format("%s", call->caller.name),
                                "role", skein_role_name(call->caller.role)));
}

static json_t *
describe_token(const struct access_record *token)
{
    json_t *scopes = token->is_app ? admin_json_format("%s", token->scopes) : json_null();
    return json_pack("{s:o,s:o,s:s,s:o,s:I,s:I}", "id", admin_json_format("%016" PRIx64, token->id),
                     "name", admin_json_format("%s", token->name), "role",
                     skein_role_name(token->role), "scopes", scopes, "created",
                     (json_int_t)token->created_s, "expires", (json_int_t)token->expiry_s);
}

struct token_list {
    json_t *items;
    uint64_t now_s;
};

static void
add_token(void *arg, struct bytes value)
{
    struct token_list *list = arg;
    struct access_record token;
    if (access_record_decode(value, &token) && token.expiry_s > list->now_s)
        json_array_append_new(list->items, describe_token(&token));
}

static void
add_grant(void *list, struct bytes value)
{
    char key[SKEIN_PUBLIC_KEY_TEXT_BYTES];
    struct access_record grant;
    if (access_record_decode(value, &grant))
        json_array_append_new(
            list, json_pack("{s:s,s:o,s:s,s:I}", "key", skein_public_key_format(&grant.key, key),
                            "name", admin_json_format("%s", grant.name), "role",
                            skein_role_name(grant.role), "created", (json_int_t)grant.created_s));
}

void
admin_get_access(struct admin_call *call)
{
    enum skein_role anonymous;
    struct access_view view = root_access_view(call->admin->root);
    if (!access_anonymous_role(view, &anonymous)) {
        admin_fail_with(call, -SKEIN_EBUSY, "this node is loading a snapshot; ask another node");
        return;
    }
    json_t *grants = json_array(), *tokens = json_array();
    registry_each(view.registry, ACCESS_KEYS, add_grant, grants);
    struct token_list list = {tokens, view.now_ms / 1000};
    registry_each(view.registry, ACCESS_TOKENS, add_token, &list);
    registry_each(view.registry, ACCESS_APP_TOKENS, add_token, &list);
    admin_reply(call, json_pack("{s:s,s:b,s:o,s:o}", "anonymous", skein_role_name(anonymous),
                                "logins_required", access_logins(view) == ACCESS_LOGINS_REQUIRED,
                                "grants", grants, "tokens", tokens));
}

static struct access_record
record_of(const struct admin_call *call)
{
    struct access_record record = {
        .role = (enum skein_role)access_role_find(admin_text(call->args, "role")),
        .created_s = root_access_now_ms(call->admin->root) / 1000};
    snprintf(record.name, sizeof(record.name), "%s", admin_text(call->args, "name"));
    return record;
}

/* Stores @value, or deletes the record if that is empty, in one log entry with the audit record. */
static bool
store_value(struct admin_call *call, const char *name, struct bytes value, uint64_t expiry_ms)
{
    struct registry_update update = {.action = value.count ? REGISTRY_PUT : REGISTRY_DELETE,
                                     .name = bytes_borrow(name, strlen(name)),
                                     .value = value,
                                     .expiry_ms = expiry_ms,
                                     .journal = ADMIN_JOURNAL_AUDIT};
    int rc = admin_journal(call->admin, &update, admin_audit_record(call), call->deadline_ns);
    if (rc == -SKEIN_EAGAIN && registry_is_app(update.name))
        admin_fail(call, 409, "refused",
                   "the cluster already has %u tokens of applications; revoke some",
                   REGISTRY_APP_COUNT_MAX);
    else if (rc == -SKEIN_EAGAIN)
        admin_fail(call, 409, "refused",
                   "the cluster already has %u tokens, grants and users; revoke some",
                   REGISTRY_RECORD_COUNT_MAX);
    else if (rc < 0)
        admin_fail_with(call, rc, rc == -SKEIN_ENOTFOUND ? "there is no such token or grant" : "");
    /* A follower hears the outcome before it has applied the entry itself. */
    if (rc == 0)
        (void)!root_access_sync(call->admin->root, call->deadline_ns);
    return rc == 0;
}

/* Deletes the record if @record is NULL. */
static bool
store(struct admin_call *call, const char *prefix, const char *text,
      const struct access_record *record)
{
    char name[ACCESS_RECORD_NAME_BYTES];
    struct wire_writer value = {0};
    if (record)
        access_record_encode(&value, record);
    bool is_stored =
        store_value(call, access_record_name(prefix, text, name),
                    bytes_borrow(value.data, value.count), record ? record->expiry_s * 1000 : 0);
    wire_writer_deinit(&value);
    return is_stored;
}

static bool
refuse_lockout(struct admin_call *call)
{
    if (call->caller.kind != ADMIN_ANYBODY)
        return false;
    admin_fail(call, 409, "refused",
               "this would lock you out; create an admin token and repeat the request with it");
    return true;
}

void
admin_set_anonymous(struct admin_call *call)
{
    struct access_record record = record_of(call);
    if (record.role == SKEIN_ROLE_ADMIN || !refuse_lockout(call))
        store(call, ACCESS_ANONYMOUS, "", &record);
}

void
admin_set_logins(struct admin_call *call)
{
    bool is_required = admin_is_true(call->args, "required");
    uint8_t value = is_required ? ACCESS_LOGINS_REQUIRED : ACCESS_LOGINS_WAIVED;
    if (!is_required || !refuse_lockout(call))
        store_value(call, ACCESS_LOGINS, bytes_borrow(&value, 1), 0);
}

void
admin_grant_role(struct admin_call *call)
{
    struct access_record record = record_of(call);
    const char *key = admin_text(call->args, "key");
    int rc = skein_public_key_parse(&record.key, key, strlen(key));
    skein_assert(rc == 0);
    store(call, ACCESS_KEYS, key, &record);
}

void
admin_revoke_grant(struct admin_call *call)
{
    const struct root_access *root = call->admin->root;
    const char *text = admin_text(call->args, "key");
    struct skein_public_key key;
    int rc = skein_public_key_parse(&key, text, strlen(text));
    skein_assert(rc == 0);
    if (root_access_is_members_key(root, &key) &&
        access_key_is_limited(root_access_view(root), &key))
        admin_fail(call, 409, "refused",
                   "this is a member's key, which would be an admin again without its grant; if "
                   "you want that, use grant-role with role=admin and no name");
    else
        store(call, ACCESS_KEYS, text, NULL);
}

/* Makes @record an application's token if the call has scopes, and stores those with one comma
 * between them. Returns false if it has failed the call. */
static bool
read_scopes(struct admin_call *call, struct access_record *record)
{
    const char *at = json_string_value(json_object_get(call->args, "scopes"));
    bool has_role = admin_text(call->args, "role")[0] != '\0';
    if (!at && !has_role)
        admin_fail(
            call, 400, "invalid",
            "\"role\" is missing; give it for an operator, or \"scopes\" for an application");
    else if (at && has_role)
        admin_fail(call, 400, "invalid",
                   "a token cannot have both a role and scopes; give one of them");
    else if (at && strlen(at) >= sizeof record->scopes)
        admin_fail(call, 400, "invalid", "\"scopes\" must be at most %zu bytes",
                   sizeof record->scopes - 1);
    if (call->status >= 400)
        return false;
    if (!at)
        return true;
    record->is_app = true;
    record->role = SKEIN_ROLE_NONE;
    for (char *end = record->scopes; *(at += strspn(at, ", "));) {
        size_t count = strcspn(at, ", ");
        if (end > record->scopes)
            *end++ = ',';
        end = mempcpy(end, at, count);
        at += count;
    }
    return true;
}

void
admin_create_token(struct admin_call *call)
{
    struct access_record record = record_of(call);
    char token[ACCESS_TOKEN_TEXT_BYTES];
    if (!read_scopes(call, &record))
        return;
    record.expiry_s =
        record.created_s + (uint64_t)admin_integer_or(call->args, "valid_seconds", TOKEN_VALID_S);
    int rc = access_token_make(&record, token);
    if (rc < 0) {
        admin_fail_with(call, rc, "");
        return;
    }
    json_t *described = describe_token(&record);
    json_object_set(call->args, "id", json_object_get(described, "id")); /* for the audit record */
    json_object_set_new(described, "token", json_string(token));
    if (store(call, record.is_app ? ACCESS_APP_TOKENS : ACCESS_TOKENS, admin_text(described, "id"),
              &record))
        admin_reply(call, described);
    else
        json_decref(described);
}

void
admin_revoke_token(struct admin_call *call)
{
    const char *id = admin_text(call->args, "id");
    char name[ACCESS_RECORD_NAME_BYTES];
    struct bytes value = {0};
    /* The node has caught up with the leader to authorize this call. */
    struct table *registry = root_access_view(call->admin->root).registry;
    if (!registry) {
        admin_fail_with(call, -SKEIN_EBUSY, "this node is loading a snapshot; ask another node");
        return;
    }
    bool is_app = registry_get(registry, access_record_name(ACCESS_APP_TOKENS, id, name), &value);
    bytes_unref(&value);
    store(call, is_app ? ACCESS_APP_TOKENS : ACCESS_TOKENS, id, NULL);
}
