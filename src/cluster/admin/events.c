/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Events come from two sources, which a reader merges by time. What this node observes is in a ring
 * in memory, because it must be reported without a majority too. Audit records and the
 * application's events are in the replicated journals. A cursor holds a position in each.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "cluster/admin/internal.h"
#include "core/owner.h"

#define PAGE_COUNT_MAX 1000
#define PAGE_COUNT 100
#define FOLLOWER_COUNT_MAX 128
#define YIELD_COUNT 64

struct reader {
    struct admin_call *call;
    const char *types;
    uint32_t node; /* 0 selects all nodes */
    uint64_t local, note, time_ms;
    uint64_t reported_dropped[REGISTRY_JOURNAL_COUNT];
    bool reports_loss, changed_process;
    uint32_t step_count;
};

json_t *
admin_event(const char *type, uint32_t node, json_t *message, json_t *data)
{
    return json_pack("{s:s,s:i,s:o,s:o}", "type", type, "node", (int)node, "message", message,
                     "data", data ? data : json_object());
}

void
admin_emit(struct skein_admin *admin, json_t *event)
{
    struct admin_events *events = &admin->events;
    json_t **slot = &events->local[++events->last % ADMIN_LOCAL_EVENT_COUNT];
    json_object_set_new(event, "time_ms", json_integer((json_int_t)(skein_wall_ns() / MS_NS)));
    json_decref(*slot);
    *slot = event;
    skein_wake_all(&events->changed);
}

bool
admin_has_emitted(const struct skein_admin *admin, json_t *event)
{
    for (size_t i = 0; i < ADMIN_LOCAL_EVENT_COUNT; i++) {
        json_t *kept = admin->events.local[i];
        if (kept && json_equal(json_object_get(kept, "message"), json_object_get(event, "message")))
            return true;
    }
    return false;
}

/* ---- reading ---- */

static uint64_t
last_dropped_local(const struct admin_events *events)
{
    return events->last > ADMIN_LOCAL_EVENT_COUNT ? events->last - ADMIN_LOCAL_EVENT_COUNT : 0;
}

static json_t *
local_after(const struct admin_events *events, uint64_t number)
{
    return number < events->last ? events->local[(number + 1) % ADMIN_LOCAL_EVENT_COUNT] : NULL;
}

static json_t *
cursor_of(const struct reader *reader)
{
    return admin_json_format("%" PRIx64 "-%" PRIx64 "-%" PRIx64 "-%" PRIx64,
                             reader->call->admin->events.process, reader->local, reader->note,
                             reader->time_ms);
}

static void
resume(struct reader *reader, const char *cursor)
{
    const struct admin_events *events = &reader->call->admin->events;
    char *end;
    uint64_t process = strtoull(cursor, &end, 16);
    reader->local = strtoull(end + 1, &end, 16);
    reader->note = strtoull(end + 1, &end, 16);
    reader->time_ms = strtoull(end + 1, &end, 16);
    reader->reports_loss = true;
    if (process == events->process && reader->local <= events->last)
        return;
    /*
     * The cursor is from another process, so its position is not valid in this process's ring.
     * Estimate the position from the cursor's time.
     */
    reader->changed_process = true;
    reader->local = last_dropped_local(events);
    for (const json_t *next; (next = local_after(events, reader->local)); reader->local++)
        if ((uint64_t)admin_integer(next, "time_ms") > reader->time_ms)
            break;
}

static bool
matches(const struct reader *reader, const char *type)
{
    if (!reader->types[0])
        return true;
    for (const char *at = reader->types; *at; at += strspn(at, ", ")) {
        size_t count = strcspn(at, ", ");
        if (count && strncmp(type, at, count) == 0 && (type[count] == '\0' || type[count] == '.'))
            return true;
        at += count;
    }
    return false;
}

static bool
reads_journal(const struct reader *reader, uint8_t journal)
{
    skein_assert(journal < REGISTRY_JOURNAL_COUNT);
    if (journal == ADMIN_JOURNAL_APP)
        return !reader->types[0] || strstr(reader->types, "app");
    return reader->call->caller.role == SKEIN_ROLE_ADMIN && matches(reader, "audit");
}

/* Why the reader may have missed events, or NULL. Each loss is reported once. */
static const char *
take_loss(struct reader *reader, struct table *registry)
{
    const struct admin_events *events = &reader->call->admin->events;
    struct registry_positions positions = {0};
    bool wants_local = strcmp(reader->types, "audit") != 0;
    bool moved = reader->changed_process && wants_local;
    bool lost = reader->local < last_dropped_local(events) && wants_local;
    reader->changed_process = false;
    if (reader->local < last_dropped_local(events))
        reader->local = last_dropped_local(events);
    if (registry)
        positions = registry_positions(registry);
    for (uint8_t j = 0; j < REGISTRY_JOURNAL_COUNT; j++) {
        uint64_t dropped = positions.journals[j].last_dropped;
        if (dropped > reader->note && dropped > reader->reported_dropped[j]) {
            lost |= reads_journal(reader, j);
            reader->reported_dropped[j] = dropped;
        }
    }
    if (!reader->reports_loss || (!lost && !moved))
        return NULL;
    return lost ? "events after the cursor are no longer kept"
                : "the cursor is from another node or an earlier start, so leader, member, config "
                  "and snapshot events may be missing or repeated";
}

static bool
next_note(const struct reader *reader, struct table *registry, struct registry_note *out_note)
{
    *out_note = (struct registry_note){0};
    for (uint8_t j = 0; registry && j < REGISTRY_JOURNAL_COUNT; j++) {
        struct registry_note note;
        if (!reads_journal(reader, j) || !registry_next_note(registry, j, reader->note, &note))
            continue;
        bool earlier = out_note->number == 0 || note.number < out_note->number;
        bytes_unref(earlier ? &out_note->text : &note.text);
        if (earlier)
            *out_note = note;
    }
    return out_note->number != 0;
}

/* Returns the next local or journal event, whichever is older, without filtering by type or
 * node. */
static json_t *
step(struct reader *reader, struct table *registry)
{
    json_t *event = local_after(&reader->call->admin->events, reader->local);
    uint64_t local_ms = (uint64_t)admin_integer(event, "time_ms");
    struct registry_note note;
    if (next_note(reader, registry, &note) && (!event || note.time_ms < local_ms)) {
        reader->note = note.number;
        event = admin_json_parse(note.text.data, note.text.count, NULL);
        event = event ? event : admin_event("unreadable", 0, json_string(""), NULL);
        json_object_set_new(event, "time_ms", json_integer((json_int_t)note.time_ms));
    } else if (event) {
        reader->local++;
        reader->time_ms = local_ms;
        event = json_copy(event);
    }
    bytes_unref(&note.text);
    return event;
}

/* Returns the next event that the reader wants, or NULL. It may yield. */
static json_t *
next(struct reader *reader)
{
    struct skein_admin *admin = reader->call->admin;
    json_t *event = NULL;
    while (!event) {
        if (++reader->step_count % YIELD_COUNT == 0)
            skein_yield();
        struct table *registry = control_registry(admin->replica);
        const char *loss = take_loss(reader, registry);
        if (loss) {
            event = admin_event("events.lost", admin->node, json_string(loss), NULL);
            json_object_set_new(event, "time_ms",
                                json_integer((json_int_t)(skein_wall_ns() / MS_NS)));
            break;
        }
        event = step(reader, registry);
        if (!event)
            return NULL;
        if (!matches(reader, admin_text(event, "type")) ||
            (reader->node && admin_integer(event, "node") != reader->node)) {
            json_decref(event);
            event = NULL;
        }
    }
    json_object_set_new(event, "cursor", cursor_of(reader));
    return event;
}

/* Sets the reader's start position, and returns the past events to send before new ones. */
static json_t *
begin(struct reader *reader, struct admin_call *call, const char *types, int64_t last_default)
{
    struct skein_admin *admin = call->admin;
    const char *after = admin_text(call->args, "after");
    size_t last = (size_t)admin_integer_or(call->args, "last", last_default);
    json_t *events = json_array();
    *reader = (struct reader){
        .call = call, .types = types, .node = (uint32_t)admin_integer(call->args, "node")};
    if (after[0]) {
        resume(reader, after);
        return events;
    }
    for (json_t *event; last > 0 && (event = next(reader));) {
        json_array_append_new(events, event);
        if (json_array_size(events) > last)
            json_array_remove(events, 0);
    }
    struct table *registry = control_registry(admin->replica);
    if (registry)
        reader->note = registry_positions(registry).last;
    reader->local = admin->events.last;
    reader->time_ms = skein_wall_ns() / MS_NS;
    reader->reports_loss = true;
    return events;
}

static void
list(struct admin_call *call, const char *types)
{
    struct reader reader;
    json_t *events = begin(&reader, call, types, PAGE_COUNT), *event;
    while (json_array_size(events) < PAGE_COUNT_MAX && (event = next(&reader)))
        json_array_append_new(events, event);
    admin_reply(call, json_pack("{s:o,s:o}", "events", events, "cursor", cursor_of(&reader)));
}

/*
 * Refuses a request for the application's events or the audit log on a witness, which lacks that
 * replicated state. The witness would otherwise accept the stream and never deliver an event.
 */
static bool
has_wanted_types(struct admin_call *call)
{
    for (const char *type = admin_text(call->args, "types"); *type;) {
        size_t bytes = strcspn(type, ".,");
        bool is_replicated = (bytes == strlen("app") && strncmp(type, "app", bytes) == 0) ||
                             (bytes == strlen("audit") && strncmp(type, "audit", bytes) == 0);
        if (is_replicated && admin_is_witness(call->admin)) {
            admin_fail(call, 503, "witness",
                       "this node is a witness, which gets no %.*s events; ask another node",
                       (int)bytes, type);
            return false;
        }
        type += strcspn(type, ",");
        type += *type == ',';
    }
    return true;
}

void
admin_list_events(struct admin_call *call)
{
    if (has_wanted_types(call))
        list(call, admin_text(call->args, "types"));
}

void
admin_list_audit(struct admin_call *call)
{
    list(call, "audit");
}

bool
admin_may_follow(struct admin_call *call)
{
    if (call->admin->events.follower_count < FOLLOWER_COUNT_MAX)
        return admin_accept(call) && has_wanted_types(call);
    admin_fail(call, 503, "busy", "%d clients follow this node's events already; ask another node",
               FOLLOWER_COUNT_MAX);
    return false;
}

bool
admin_goes_on(struct admin_call *call)
{
    return !call->admin->closing && !call->client_left && admin_still_authorized(call);
}

static void
follow_here(struct admin_call *call, admin_send_fn *send, void *arg)
{
    struct skein_admin *admin = call->admin;
    struct reader reader;
    json_t *past = begin(&reader, call, admin_text(call->args, "types"), 0);
    /* The first keep-alive tells the client that it will miss no event from here on. */
    int rc = send(arg, NULL);
    for (size_t i = 0; i < json_array_size(past) && rc == 0; i++)
        rc = send(arg, json_array_get(past, i));
    json_decref(past);
    uint64_t alive_ns = skein_deadline_in(ADMIN_KEEP_ALIVE_NS);
    while (rc == 0 && admin_goes_on(call)) {
        json_t *event = next(&reader);
        if (!event && (rc = skein_wait(&admin->events.changed, alive_ns)) != -SKEIN_ETIMEDOUT)
            continue;
        rc = send(arg, event);
        alive_ns = skein_deadline_in(ADMIN_KEEP_ALIVE_NS);
        json_decref(event);
    }
}

void
admin_follow(struct admin_call *call, admin_send_fn *send, void *arg)
{
    call->admin->events.follower_count++;
    (call->admin->replica ? follow_here : admin_follow_root)(call, send, arg);
    call->admin->events.follower_count--;
}

/* ---- the application's events ---- */

static int
publish(struct skein_admin *admin, const char *name, json_t *message, json_t *data,
        uint64_t deadline_ns)
{
    struct registry_update update = {.journal = ADMIN_JOURNAL_APP};
    char type[ADMIN_NAME_MAX + 8];
    snprintf(type, sizeof(type), "app.%s", name);
    return admin_journal(admin, &update, admin_event(type, admin->node, message, data),
                         deadline_ns);
}

void
admin_publish_event(struct admin_call *call)
{
    int rc = publish(call->admin, admin_text(call->args, "type"),
                     json_string(admin_text(call->args, "message")),
                     json_incref(json_object_get(call->args, "data")), call->deadline_ns);
    if (rc < 0)
        admin_fail_with(call, rc, rc == -SKEIN_ETOOBIG ? "an event has at most 8 KiB" : "");
}

int
skein_admin_publish(struct skein_admin *admin, const char *type, const char *message,
                    const char *data, uint64_t deadline_ns)
{
    OBJECT_CHECK(admin);
    OWNER_CHECK(admin->shard);
    if (data && strlen(data) > REGISTRY_NOTE_BYTES_MAX)
        return -SKEIN_ETOOBIG;
    json_t *text = json_string(message ? message : "");
    json_t *object = data ? admin_json_parse(data, strlen(data), NULL) : json_object();
    if (text && object && type && admin_is_name(type))
        return publish(admin, type, text, object, deadline_ns);
    json_decref(text);
    json_decref(object);
    return -SKEIN_EINVALID;
}
