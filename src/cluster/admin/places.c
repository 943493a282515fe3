/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Stores and describes the reports of backup jobs. A "place" is a destination of backups, such as a
 * bucket. Each kind of report has its own record for each place, because different processes send
 * the reports.
 */
#include "cluster/admin/places.h"

#include <inttypes.h>

#include "base/hash/crc32c.h"
#include "replica/history/folder.h"

/*
 * The prefixes of the records' names. For a job that names no destination ("place"), the prefix is
 * the whole name.
 */
#define SHIPPING "shipping"
#define INVENTORY "inventory"
#define REHEARSAL "rehearsal"
#define REFUSAL "refusal"
#define BACKUP_FILES "backup-files" /* a single record for the whole cluster */
#define PLACE_COUNT_MAX 16u

struct record_name {
    char text[32];
};

static json_int_t
now_ms(void)
{
    return (json_int_t)(skein_wall_ns() / MS_NS);
}

static bool
is_same(const json_t *a, const json_t *b, const char *field)
{
    return strcmp(admin_text(a, field), admin_text(b, field)) == 0;
}

/*
 * Returns 0 for a value that is out of range, because a record from a restored backup may hold
 * anything.
 */
static json_int_t
count_of(const json_t *record, const char *field)
{
    int64_t value = admin_integer(record, field);
    return value > 0 && value <= ADMIN_INTEGER_MAX ? value : 0;
}

/* ---- records ---- */

static struct record_name
name_of(const char *kind, const char *place)
{
    struct record_name name;
    snprintf(name.text, sizeof name.text, "%s/%08" PRIx32, kind, crc32c(0, place, strlen(place)));
    if (!place[0])
        name.text[strlen(kind)] = '\0';
    return name;
}

/* **Returns** the record, which the caller owns, or NULL. */
static json_t *
read_record(const struct skein_admin *admin, const char *kind, const char *place)
{
    struct table *registry = root_access_view(admin->root).registry;
    struct bytes value;
    if (!registry || !registry_get(registry, name_of(kind, place).text, &value))
        return NULL;
    json_t *record = admin_json_parse(value.data, value.count, NULL);
    bytes_unref(&value);
    return record;
}

static void
add_record(void *list, struct bytes value)
{
    json_array_append_new(list, admin_json_parse(value.data, value.count, NULL));
}

static json_t *
read_records(const struct skein_admin *admin, const char *kind)
{
    struct table *registry = root_access_view(admin->root).registry;
    json_t *list = json_array();
    if (registry)
        registry_each(registry, kind, add_record, list);
    return list;
}

/*
 * Writes @record, or removes the stored record if @record is NULL. **Returns** false after failing
 * the call.
 */
static bool
write_record(struct admin_call *call, struct record_name name, const json_t *record,
             bool is_audited)
{
    struct wire_writer value = {0};
    if (record)
        admin_json_put(&value, record);
    struct registry_update update = {.action = record ? REGISTRY_PUT : REGISTRY_DELETE,
                                     .name = bytes_borrow(name.text, strlen(name.text)),
                                     .value = bytes_borrow(value.data, value.count),
                                     .journal = ADMIN_JOURNAL_AUDIT};
    int rc = -SKEIN_ETOOBIG;
    if (value.count <= REGISTRY_VALUE_BYTES_MAX && is_audited)
        rc = admin_journal(call->admin, &update, admin_audit_record(call), call->deadline_ns);
    else if (value.count <= REGISTRY_VALUE_BYTES_MAX)
        rc = root_access_update(call->admin->root, &update, call->deadline_ns);
    wire_writer_deinit(&value);
    if (rc >= 0 || rc == -SKEIN_ENOTFOUND) /* removing an absent record succeeds */
        return true;
    if (rc == -SKEIN_EAGAIN)
        admin_fail(call, 409, "refused",
                   "the cluster has %u tokens, grants, users and settings; remove some",
                   REGISTRY_RECORD_COUNT_MAX);
    else if (rc == -SKEIN_ETOOBIG)
        admin_fail(call, 400, "invalid", "the texts of the report are too long");
    else
        admin_fail_with(call, rc, "");
    return false;
}

static bool
store_report(struct admin_call *call, const char *kind, const json_t *record, bool is_audited)
{
    json_t *all = read_records(call->admin, kind);
    size_t other_count = 0;
    for (size_t i = 0; i < json_array_size(all); i++)
        other_count += !is_same(admin_json_at(all, i), record, "place");
    json_decref(all);
    if (other_count < PLACE_COUNT_MAX)
        return write_record(call, name_of(kind, admin_text(record, "place")), record, is_audited);
    admin_fail(
        call, 409, "refused",
        "the cluster already knows %u destinations; skein cluster record-shipping 0 forgets them",
        PLACE_COUNT_MAX);
    return false;
}

/*
 * Refuses a report about another cluster. After a cluster is lost, its shipper's last report may
 * reach a new cluster that has taken over its addresses.
 */
static bool
check_timeline(struct admin_call *call, char out_own[HISTORY_LINEAGE_TEXT_BYTES])
{
    const char *named = admin_text(call->args, "timeline");
    history_lineage_format(history_chain_of(call->admin->replica).lineage, out_own);
    if (!named[0] || strcmp(named, out_own) == 0)
        return true;
    admin_fail(call, 409, "refused", "this cluster has timeline %s", out_own);
    return false;
}

/* ---- the operations ---- */

/* Removes the records of the destination @place, or of all destinations if the call names none. */
static bool
forget(struct admin_call *call, const char *place)
{
    static const char *const kinds[] = {SHIPPING, INVENTORY, REHEARSAL, REFUSAL};
    bool is_done = true, is_first = true;
    for (size_t k = 0; k < BASE_COUNT_OF(kinds); k++) {
        json_t *all = read_records(call->admin, kinds[k]);
        for (size_t i = 0; is_done && i < json_array_size(all); i++) {
            const char *own = admin_text(admin_json_at(all, i), "place");
            if (place[0] && strcmp(place, own) != 0)
                continue;
            is_done = write_record(call, name_of(kinds[k], own), NULL, is_first);
            is_first = false;
        }
        json_decref(all);
    }
    /* Also remove the shipping record if the loop has not found it, because it may be too new for
     * this node's copy of the registry. */
    return is_done && write_record(call, name_of(SHIPPING, place), NULL, is_first);
}

static json_t *
next_progress(const json_t *old, const json_t *args, const char *timeline)
{
    json_int_t until_ms = count_of(args, "until_ms");
    bool has_gap = count_of(args, "gap_from_ms") > 0, has_place = admin_text(args, "place")[0];
    json_int_t gap_until_ms = has_gap ? until_ms : count_of(old, "gap_until_ms");
    /* Keep the stored until_ms if the report has none, or if it reports a gap in a named
     * destination. until_ms is then the end of the gap, which may be long ago. */
    if (until_ms == 0 || (has_gap && has_place && old))
        until_ms = old ? count_of(old, "until_ms") : now_ms();
    json_t *record =
        json_pack("{s:I,s:I,s:I,s:I}", "max_lag_seconds", count_of(args, "max_lag_seconds"),
                  "until_ms", until_ms, "gap_from_ms",
                  count_of(has_gap ? args : old, "gap_from_ms"), "gap_until_ms", gap_until_ms);
    /*
     * A stored record with another timeline proves that this cluster descends from that timeline,
     * because only a restore or a recovery brings such a record here.
     */
    const char *parent = admin_text(old, "timeline");
    if (strcmp(parent, timeline) == 0)
        parent = admin_text(old, "parent_timeline");
    if (has_place)
        json_object_update_new(record,
                               json_pack("{s:s,s:s,s:s}", "place", admin_text(args, "place"),
                                         "timeline", timeline, "parent_timeline", parent));
    if (admin_text(args, "orphans")[0])
        json_object_set(record, "orphans", json_object_get(args, "orphans"));
    return record;
}

static void
reply_with_progress(struct admin_call *call, const json_t *record)
{
    json_t *rehearsal = read_record(call->admin, REHEARSAL, admin_text(record, "place"));
    bool has_failed = strcmp(admin_text(rehearsal, "outcome"), "failed") == 0;
    const char *parent = admin_text(record, "parent_timeline");
    admin_reply(call,
                json_pack("{s:I,s:I,s:I,s:I,s:s?,s:o}", "max_lag_seconds",
                          count_of(record, "max_lag_seconds"), "until_ms",
                          count_of(record, "until_ms"), "gap_from_ms",
                          count_of(record, "gap_from_ms"), "gap_until_ms",
                          count_of(record, "gap_until_ms"), "parent_timeline",
                          parent[0] ? parent : NULL, "rehearsal_failed_ms",
                          admin_json_count(has_failed ? count_of(rehearsal, "time_ms") : -1)));
    json_decref(rehearsal);
}

void
admin_record_shipping(struct admin_call *call)
{
    const char *place = admin_text(call->args, "place");
    char timeline[HISTORY_LINEAGE_TEXT_BYTES];
    if (count_of(call->args, "gap_from_ms") > count_of(call->args, "until_ms")) {
        admin_fail(call, 400, "invalid", "a gap ends at until_ms, and cannot begin after that");
        return;
    }
    if (!check_timeline(call, timeline))
        return;
    /* Version 0.5.0 stored this shipper's record without a destination. If such a record exists,
     * continue from it, and remove it below. */
    json_t *unnamed = place[0] ? read_record(call->admin, SHIPPING, "") : NULL;
    json_t *old = read_record(call->admin, SHIPPING, place);
    json_t *record = next_progress(old ? old : unnamed, call->args, timeline);
    /*
     * Do not audit a report of mere progress, because one arrives every few seconds and they would
     * fill the audit log.
     */
    bool is_audited = count_of(record, "max_lag_seconds") != count_of(old, "max_lag_seconds") ||
                      count_of(record, "gap_from_ms") != count_of(old, "gap_from_ms") || !old;
    bool is_done;
    if (count_of(record, "max_lag_seconds") == 0)
        is_done = forget(call, place);
    else
        is_done = store_report(call, SHIPPING, record, is_audited) &&
                  (!unnamed || write_record(call, name_of(SHIPPING, ""), NULL, false));
    if (is_done)
        reply_with_progress(call, record);
    json_decref(record);
    json_decref(old);
    json_decref(unnamed);
    if (is_audited)
        admin_audit_log(call);
}

bool
admin_clear_refusal(struct admin_call *call, const char *place)
{
    json_t *record = read_record(call->admin, REFUSAL, place);
    bool is_done = !record || write_record(call, name_of(REFUSAL, place), NULL, false);
    json_decref(record);
    return is_done;
}

void
admin_record_inventory(struct admin_call *call)
{
    const json_t *args = call->args;
    char timeline[HISTORY_LINEAGE_TEXT_BYTES];
    if (!check_timeline(call, timeline))
        return;
    json_t *old = read_record(call->admin, INVENTORY, admin_text(args, "place"));
    json_int_t from_ms = count_of(args, "from_ms"), old_from_ms = 0, shrunk_ms = 0;
    if (strcmp(admin_text(old, "timeline"), timeline) == 0) {
        old_from_ms = count_of(old, "from_ms");
        shrunk_ms = count_of(old, "shrunk_ms");
    }
    /* If the destination's history now begins later than before, and expiry does not explain that,
     * record that its oldest files were lost. Only the cluster can notice this, because the
     * remaining files look complete. */
    if (old_from_ms > 0 &&
        (from_ms == 0 || (from_ms > old_from_ms && from_ms > count_of(args, "expired_ms"))))
        shrunk_ms = now_ms();
    json_t *record =
        json_pack("{s:s,s:s,s:s,s:I,s:s,s:I,s:I}", "place", admin_text(args, "place"), "timeline",
                  timeline, "missing", admin_text(args, "missing"), "from_ms", from_ms, "keys",
                  admin_text(args, "keys"), "shrunk_ms", shrunk_ms, "time_ms", now_ms());
    bool is_audited = !is_same(old, record, "missing") || !is_same(old, record, "keys");
    bool is_done;
    if (admin_text(args, "owner")[0]) {
        json_t *refusal = json_pack("{s:s,s:s,s:s}", "place", admin_text(args, "place"), "timeline",
                                    timeline, "owner", admin_text(args, "owner"));
        is_audited = true;
        is_done = store_report(call, REFUSAL, refusal, is_audited);
        json_decref(refusal);
    } else {
        is_done = store_report(call, INVENTORY, record, is_audited) &&
                  admin_clear_refusal(call, admin_text(args, "place"));
    }
    if (is_done)
        admin_reply(call, json_incref(record));
    json_decref(record);
    json_decref(old);
    if (is_audited)
        admin_audit_log(call);
}

static json_t *
describe_rehearsal(const json_t *facts, json_int_t time_ms)
{
    return json_pack("{s:s,s:s,s:s,s:I,s:I,s:s,s:I}", "place", admin_text(facts, "place"),
                     "outcome", admin_text(facts, "outcome"), "source", admin_text(facts, "source"),
                     "moment_ms", count_of(facts, "moment_ms"), "seconds",
                     count_of(facts, "seconds"), "keys", admin_text(facts, "keys"), "time_ms",
                     time_ms);
}

void
admin_record_rehearsal(struct admin_call *call)
{
    json_t *record = describe_rehearsal(call->args, now_ms());
    if (store_report(call, REHEARSAL, record, true))
        admin_reply(call, json_incref(record));
    json_decref(record);
}

static json_t *
describe_backup_files(const json_t *facts)
{
    return json_pack("{s:s,s:s,s:I,s:I,s:s}", "place", admin_text(facts, "place"), "revision",
                     admin_text(facts, "revision"), "keep_days", count_of(facts, "keep_days"),
                     "keep_count", count_of(facts, "keep_count"), "keys",
                     admin_text(facts, "keys"));
}

void
admin_record_backup_files(struct admin_call *call)
{
    char timeline[HISTORY_LINEAGE_TEXT_BYTES];
    json_t *record = describe_backup_files(call->args);
    history_lineage_format(history_chain_of(call->admin->replica).lineage, timeline);
    json_object_set_new(record, "timeline", json_string(timeline));
    if (write_record(call, name_of(BACKUP_FILES, ""), record, true))
        admin_reply(call, describe_backup_files(record));
    json_decref(record);
}

/* ---- describing ---- */

/*
 * Ignores a record of another timeline. It came with a restored backup, and may name the folder of
 * another cluster's administrator.
 */
json_t *
admin_backup_files(const struct skein_admin *admin, const char *timeline)
{
    json_t *record = read_record(admin, BACKUP_FILES, "");
    bool is_own = strcmp(admin_text(record, "timeline"), timeline) == 0;
    json_t *files = describe_backup_files(is_own ? record : NULL);
    json_decref(record);
    return files;
}

/* A record of another timeline came with a restored backup, and is not about this cluster. */
json_t *
admin_refusals(const struct skein_admin *admin)
{
    char own[HISTORY_LINEAGE_TEXT_BYTES];
    json_t *list = read_records(admin, REFUSAL);
    for (size_t i = json_array_size(list); admin->replica && i-- > 0;) {
        history_lineage_format(history_chain_of(admin->replica).lineage, own);
        if (strcmp(admin_text(admin_json_at(list, i), "timeline"), own) != 0)
            json_array_remove(list, i);
    }
    return list;
}

json_t *
admin_rehearsals(const struct skein_admin *admin)
{
    json_t *list = read_records(admin, REHEARSAL);
    for (size_t i = 0; i < json_array_size(list); i++) {
        const json_t *record = admin_json_at(list, i);
        json_array_set_new(list, i, describe_rehearsal(record, count_of(record, "time_ms")));
    }
    return list;
}

static json_t *
describe_place(const struct skein_admin *admin, const json_t *progress)
{
    json_t *stored = read_record(admin, INVENTORY, admin_text(progress, "place"));
    const json_t *inventory = is_same(stored, progress, "timeline") ? stored : NULL;
    const char *missing = inventory ? admin_text(inventory, "missing") : "unknown";
    json_int_t shrunk_ms = count_of(inventory, "shrunk_ms");
    if (strcmp(missing, "none") == 0 && shrunk_ms > 0 &&
        now_ms() - shrunk_ms < PLACES_LOSS_REPORT_MS)
        missing = "older";
    json_t *place = json_pack(
        "{s:s,s:s,s:I,s:I,s:s,s:s,s:I,s:I,s:I,s:I}", "place", admin_text(progress, "place"),
        "timeline", admin_text(progress, "timeline"), "from_ms", count_of(inventory, "from_ms"),
        "until_ms", count_of(progress, "until_ms"), "keys", admin_text(inventory, "keys"),
        "missing", missing, "listed_ms", count_of(inventory, "time_ms"), "max_lag_seconds",
        count_of(progress, "max_lag_seconds"), "gap_from_ms", count_of(progress, "gap_from_ms"),
        "gap_until_ms", count_of(progress, "gap_until_ms"));
    json_object_set_new(place, "orphans", json_string(admin_text(progress, "orphans")));
    json_decref(stored);
    return place;
}

json_t *
admin_places(const struct skein_admin *admin)
{
    json_t *list = read_records(admin, SHIPPING);
    for (size_t i = 0; i < json_array_size(list); i++)
        json_array_set_new(list, i, describe_place(admin, admin_json_at(list, i)));
    return list;
}
