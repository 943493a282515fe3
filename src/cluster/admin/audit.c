/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The audit log. Each change is logged by its node at once. Its replicated record follows in the
 * background, so that a repair of the cluster never waits for one; changes of roles are the
 * exception, and share one log entry with their record.
 */
#include <stdio.h>

#include "cluster/admin/internal.h"
#include "http/json.h"
#include "replica/edition.h"
#include "replica/replica.h"

#define QUEUE_COUNT_MAX 1024
#define RETRY_NS (2 * SECOND_NS)
/* The text of arguments in a record; the rest of a note must fit beside it. */
#define ARGUMENTS_BYTES_MAX 6000

int
admin_journal(struct skein_admin *admin, struct registry_update *update, json_t *event,
              uint64_t deadline_ns)
{
    struct wire_writer note = {0};
    admin_json_put(&note, event);
    json_decref(event);
    update->note = bytes_borrow(note.data, note.count - 1);
    int rc = root_access_update(admin->root, update, deadline_ns);
    wire_writer_deinit(&note);
    skein_wake_all(&admin->events.changed);
    return rc;
}

/* A token that was pasted into the wrong argument must not reach a log. The prefix alone could be
 * the start of a host name, so the id must follow it. */
static void
hide_tokens(json_t *args)
{
    for (void *at = json_object_iter(args); at; at = json_object_iter_next(args, at)) {
        json_t *value = json_object_iter_value(at);
        const char *text = json_string_value(value), *id = text;
        if (json_is_object(value))
            hide_tokens(value);
        while (id && (id = strstr(id, ACCESS_TOKEN_PREFIX))) {
            id += strlen(ACCESS_TOKEN_PREFIX);
            if (strspn(id, "0123456789abcdef") == ACCESS_ID_TEXT_BYTES - 1) {
                json_object_iter_set_new(
                    args, at, admin_json_format("%.*s(redacted)", (int)(id - text), text));
                break;
            }
        }
    }
}

static json_t *
make_record(uint32_t node, const char *actor, const char *path, const char *operation,
            const json_t *given)
{
    struct wire_writer text = {0};
    json_t *args = json_deep_copy(given);
    hide_tokens(args);
    for (void *at = json_object_iter(args); at; at = json_object_iter_next(args, at)) {
        const json_t *value = json_object_iter_value(at);
        const char *name = json_object_iter_key(at);
        char shown[160] = "";
        if (json_is_string(value))
            snprintf(shown, sizeof(shown), "%s", json_string_value(value));
        else if (http_json_format(shown, sizeof(shown), value) >= sizeof(shown))
            snprintf(shown, sizeof(shown), "...");
        wire_put_u8(&text, ' ');
        wire_put_raw(&text, name, strlen(name));
        wire_put_u8(&text, '=');
        wire_put_raw(&text, shown, strlen(shown));
    }
    wire_put_u8(&text, '\0');
    json_t *message = admin_json_format("%s: %s%.400s", actor, operation, (const char *)text.data);
    wire_writer_deinit(&text);
    char ignored[1];
    bool fits = http_json_format(ignored, sizeof(ignored), args) <= ARGUMENTS_BYTES_MAX;
    if (!fits)
        json_decref(args);
    return admin_event("audit", node, message,
                       json_pack("{s:o,s:s,s:s,s:o}", "actor", admin_json_format("%s", actor),
                                 "path", path, "operation", operation, "arguments",
                                 fits ? args : json_null()));
}

json_t *
admin_audit_record(const struct admin_call *call)
{
    return make_record(call->admin->node, call->caller.name, call->caller.path,
                       call->operation->name, call->args);
}

static void
log_record(const json_t *record, const char *result)
{
    access_log_change(admin_text(json_object_get(record, "data"), "path"), result,
                      admin_text(record, "message"));
}

void
admin_audit_log(const struct admin_call *call)
{
    json_t *record = admin_audit_record(call);
    log_record(record, call->status < 400 ? "done" : admin_text(call->json, "error"));
    json_decref(record);
}

void
admin_audit_enqueue(struct skein_admin *admin, json_t *record)
{
    if (json_array_size(admin->audit.queue) < QUEUE_COUNT_MAX)
        json_array_append(admin->audit.queue, record);
    else
        admin->audit.dropped_count++;
    json_decref(record);
    skein_wake_all(&admin->audit.changed);
}

void
admin_audit_call(const struct admin_call *call)
{
    admin_audit_log(call);
    if (call->status >= 400 && !admin_failed_as(call, "outcome_unknown"))
        return;
    json_t *record = admin_audit_record(call);
    if (call->status >= 400)
        json_object_set_new(json_object_get(record, "data"), "outcome", json_string("unknown"));
    admin_audit_enqueue(call->admin, record);
}

void
admin_audit_command(struct skein_admin *admin, const char *actor, const char *path,
                    const char *operation, struct bytes arguments, bool done)
{
    json_t *args = json_object();
    if (arguments.count)
        json_object_set_new(args, "arguments", admin_json_bytes(arguments.data, arguments.count));
    json_t *record = make_record(admin->node, actor, path, operation, args);
    json_decref(args);
    log_record(record, done ? "done" : "refused");
    if (done)
        admin_audit_enqueue(admin, record);
    else
        json_decref(record);
}

/* ---- the background ---- */

struct write {
    struct skein_admin *admin;
    json_t *record;
    int rc;
};

static void
write_record(void *arg)
{
    struct write *write = arg;
    if (admin_is_witness(write->admin)) {
        write->rc = admin_tell_leader(write->admin, "audit", write->record) ? 0 : -SKEIN_ENOLEADER;
        return;
    }
    const char *operation = admin_text(json_object_get(write->record, "data"), "operation");
    bool is_key = strcmp(operation, "put-key") == 0 || strcmp(operation, "delete-key") == 0;
    struct registry_update update = {.journal =
                                         is_key ? ADMIN_JOURNAL_KEY_AUDIT : ADMIN_JOURNAL_AUDIT};
    write->rc = admin_journal(write->admin, &update, json_incref(write->record),
                              skein_deadline_in(write->admin->options.timeout_ns));
}

/* Writes the front of the queue together, so that it keeps up with concurrent clients. Returns
 * whether anything has to be tried again. */
static bool
write_some(struct skein_admin *admin)
{
    struct write writes[64];
    struct skein_scope scope;
    size_t count = json_array_size(admin->audit.queue), kept = 0;
    if (admin->replica && replica_edition(admin->replica).log < REPLICA_EDITION_CONTROL)
        count = 1;
    count = count < BASE_COUNT_OF(writes) ? count : BASE_COUNT_OF(writes);
    skein_scope_init(&scope);
    for (size_t i = 0; i < count; i++) {
        writes[i] = (struct write){admin, json_array_get(admin->audit.queue, i), -SKEIN_EBUSY};
        (void)!skein_spawn(&scope, "audit-write", write_record, &writes[i], SKEIN_STACK_SMALL);
    }
    skein_scope_join(&scope);
    for (size_t i = 0; i < count; i++) {
        /* After an unknown outcome the record is written again: twice is better than never. */
        if (writes[i].rc < 0 && writes[i].rc != -SKEIN_ETOOBIG && !admin_is_witness(admin)) {
            kept++;
            continue;
        }
        admin->audit.dropped_count += writes[i].rc < 0;
        json_array_remove(admin->audit.queue, kept);
    }
    return kept > 0;
}

void
admin_audit_main(void *arg)
{
    struct skein_admin *admin = arg;
    int rc = 0;
    while (rc == 0) {
        if (json_array_size(admin->audit.queue) == 0)
            rc = skein_wait(&admin->audit.changed, SKEIN_NEVER);
        else if (write_some(admin))
            rc = skein_sleep(skein_deadline_in(RETRY_NS));
        else
            skein_wake_all(&admin->audit.changed); /* for skein_admin_close */
    }
}
