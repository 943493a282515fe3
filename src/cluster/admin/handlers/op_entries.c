/* SPDX-License-Identifier: Apache-2.0 */
/* The operations on the entries of a service whose table has a routing_key. */
#include <stdio.h>
#include <string.h>

#include "base/text/escape.h"
#include "base/text/hex.h"
#include "cluster/admin/restored.h"
#include "cluster/admin/schema.h"
#include "cluster/partition/api/api_entries.h"
#include "cluster/partition/node.h"
#include "replica/api/adapter.h"
#include "replica/locks/protocol.h"
#include "skein/group.h"

/* A page of strays ends after this time. */
#define PAGE_NS (500 * MS_NS)
/* A cursor is a u16 slot and the start of a key, in hexadecimal. */
#define CURSOR_BYTES_MAX (2 + PARTITION_STRAY_KEY_BYTES)

static const struct adapter *
routed_machine(const struct admin_call *call)
{
    const struct adapter *machine = call->admin->insight.service.machine;
    return machine && machine->extras.routing_key && call->subject.partitions ? machine : NULL;
}

/* ---- strays ---- */

static bool
read_cursor(const char *text, struct partition_strays *strays)
{
    uint8_t bytes[CURSOR_BYTES_MAX] = {0};
    size_t count = hex_read(text, bytes, sizeof bytes);
    strays->slot = (uint32_t)wire_load(bytes, 2);
    strays->from_bytes = count > 2 ? count - 2 : 0;
    memcpy(strays->from, bytes + 2, strays->from_bytes);
    return !text[2 * count] && strays->slot < SKEIN_PARTITION_SLOT_COUNT;
}

static json_t *
cursor_of(const struct partition_strays *strays)
{
    char text[2 * CURSOR_BYTES_MAX + 1];
    if (strays->slot == SKEIN_PARTITION_SLOT_COUNT)
        return json_null();
    snprintf(text, sizeof text, "%02x%02x", strays->slot % 256, strays->slot / 256);
    for (size_t i = 0; i < strays->from_bytes; i++)
        snprintf(text + 4 + 2 * i, 3, "%02x", strays->from[i]);
    return json_string(text);
}

static void
search(struct admin_call *call, bool removes)
{
    struct partition_strays strays = {0};
    uint64_t until_ns = skein_deadline_in(PAGE_NS);
    if (!read_cursor(admin_text(call->args, "cursor"), &strays)) {
        admin_fail(call, 400, "invalid", "the cursor is malformed; give that of the previous page");
        return;
    }
    if (!routed_machine(call) || !partition_shard_map(call->subject.partitions))
        strays.slot = SKEIN_PARTITION_SLOT_COUNT;
    while (strays.slot < SKEIN_PARTITION_SLOT_COUNT && skein_now_ns() < until_ns) {
        int rc =
            partition_find_strays(call->subject.partitions, &strays, removes, call->deadline_ns);
        if (rc == -SKEIN_EFORMAT)
            admin_fail(call, 409, "unsupported", "a node runs an older release; upgrade all nodes");
        else if (rc < 0)
            admin_fail_with(call, rc, "");
        if (rc < 0)
            return;
    }
    json_t *page = json_pack("{s:I,s:n,s:n,s:o}", "count", (json_int_t)strays.count, "partition",
                             "key", "cursor", cursor_of(&strays));
    if (strays.count > 0) {
        json_object_set_new(page, "partition", json_integer(strays.first_partition));
        json_object_set_new(page, "key", admin_json_format("%s", strays.first_key));
    }
    admin_reply(call, page);
}

void
admin_list_strays(struct admin_call *call)
{
    search(call, false);
}

void
admin_remove_strays(struct admin_call *call)
{
    search(call, true);
}

/* ---- loading a backup ---- */

static void
report_load(struct admin_call *call, int rc, uint16_t edition)
{
    if (rc == PARTITION_LOAD_NOT_EMPTY)
        admin_fail(
            call, 409, "refused",
            "the service has entries; give --replace to overwrite those that the file also has");
    else if (rc == PARTITION_LOAD_OTHER_EDITION)
        admin_fail(
            call, 409, "refused",
            "the backup has edition %u of the service, and the cluster has another; restore and "
            "load it with the program of that edition, and upgrade afterwards",
            edition);
    else if (rc == PARTITION_LOAD_NOT_BEGUN)
        admin_fail(call, 409, "refused", "no load is in progress; another one may have ended it");
    else if (rc > 0 && rc != PARTITION_LOAD_MIXES)
        admin_fail(call, 400, "invalid",
                   "the body is not a batch of entries; use skein backup load");
    else if (rc < 0)
        admin_fail_with(call, rc, "");
}

/* A row of an unknown table would seem absent, and no checkpoint that has it would load again. So a
 * typed service checks each row before it enters the log. Returns false if @call has failed. */
static bool
check_rows(struct admin_call *call, const struct partition_entries *load)
{
    const char *schema = load->adapter->extras.schema;
    struct wire_reader in = wire_reader_of(load->entries.data, load->entries.count);
    if (!schema)
        return true;
    const struct bytes types = bytes_borrow(schema, strlen(schema));
    while (wire_left(&in) > 0 && !in.failed) {
        const struct bytes key = txn_get_list(&in), value = txn_get_list(&in);
        bool is_message = load->adapter->ops.outbox_edition && outbox_is_row(key);
        if (!in.failed && !is_message && !schema_reads_row(types, key, value)) {
            char name[128];
            (void)escape_name(key.data, key.count, name, sizeof name);
            admin_fail(call, 409, "refused",
                       "this program would misread the row \"%s\"; run the version that made the "
                       "backup",
                       name);
            return false;
        }
        if (skein_should_yield())
            skein_yield();
    }
    return true;
}

/* Returns false if @call has failed. */
static bool
record_doubt(struct admin_call *call, const struct partition_entries *load)
{
    const struct partition_entries check = {load->adapter, PARTITION_LOAD_CHECK, load->edition};
    if (load->step != PARTITION_LOAD_BEGIN || !load->adapter->ops.outbox_edition)
        return true;
    int rc =
        partition_load_entries(call->subject.partitions, &check, call->admin->options.timeout_ns);
    if (rc == PARTITION_LOAD_MIXES)
        return admin_record_doubt(call, OUTBOX_DOUBT_MIXED_LOAD);
    report_load(call, rc, load->edition);
    return rc == 0 && (!admin_is_true(call->args, "stale") ||
                       admin_record_doubt(call, OUTBOX_DOUBT_STALE_BACKUP));
}

/* A backup with messages must name its cluster, which the first steps check. An older tool does
 * not, and is stopped at the first message. Returns false if @call has failed. */
static bool
check_origin(struct admin_call *call, const struct partition_entries *load)
{
    const char *origin = admin_text(call->args, "cluster");
    struct wire_reader in = wire_reader_of(load->entries.data, load->entries.count);
    if (origin[0])
        return load->step > PARTITION_LOAD_BEGIN || admin_check_origin(call, origin);
    while (call->admin->insight.service.has_handlers && wire_left(&in) > 0 && !in.failed) {
        if (outbox_is_row(txn_get_list(&in))) {
            admin_fail(call, 409, "refused",
                       "the backup has messages, so the load must name its cluster; upgrade skein");
            return false;
        }
        (void)txn_get_list(&in);
    }
    return true;
}

/* The body of a check has no entries, but the names of the parts of the backup's keys. */
static bool
check_key_names(struct admin_call *call, struct partition_entries *load)
{
    const char *schema = load->adapter->extras.schema;
    char why[SKEIN_WHY_BYTES_MAX];
    if (load->step > PARTITION_LOAD_CHECK)
        return true;
    load->entries = (struct bytes){0};
    if (!schema || schema_reads_keys(bytes_borrow(schema, strlen(schema)), call->value, why))
        return true;
    admin_fail(call, 409, "refused", "this program would misread the backup: %.340s", why);
    return false;
}

void
admin_load_entries(struct admin_call *call)
{
    static const char *const steps[] = {"check-empty", "check", "begin", "entries", "end"};
    const char *service = admin_text(call->args, "service");
    struct partition_entries load = {
        routed_machine(call), .edition = (uint16_t)admin_integer_or(call->args, "edition", 1),
        .entries = call->value};
    while (load.step < PARTITION_LOAD_END &&
           strcmp(steps[load.step], admin_text(call->args, "step")) != 0)
        load.step++;
    if (!load.adapter)
        admin_fail(call, 409, "refused",
                   "this cluster is not a service with a routing_key; use skein snapshot restore");
    else if (service[0] && strcmp(service, load.adapter->user.name) != 0)
        admin_fail(
            call, 409, "refused",
            "the backup is of the service \"%s\", but this cluster runs \"%s\"; correct --connect",
            service, load.adapter->user.name);
    else if (check_key_names(call, &load) && check_origin(call, &load) && check_rows(call, &load) &&
             record_doubt(call, &load))
        report_load(call,
                    partition_load_entries(call->subject.partitions, &load,
                                           call->admin->options.timeout_ns),
                    load.edition);
    /* A record for each batch would displace all others. */
    if (load.step == PARTITION_LOAD_BEGIN || load.step == PARTITION_LOAD_END)
        admin_audit_call(call);
}
