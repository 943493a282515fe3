/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The registry's record `verify`. A later version may append to it.
 *
 *   u64 request | u8 is running | u32 next group | u32 groups | u32 found | u32 skipped | finding |
 *   u64 ended | u64 complete | finding | u8 is replacing | u64 replaced at | u64 replaced |
 *   u8 count x finding
 *
 * A finding is u32 group | u16 node | u8 fault. The record `verify-request` is one u64.
 */
#include "cluster/admin/internal.h"

static void
put_finding(struct wire_writer *out, const struct verify_finding *finding)
{
    wire_put_u32(out, finding->group);
    wire_put_u16(out, finding->node);
    wire_put_u8(out, (uint8_t)finding->fault);
}

static struct verify_finding
get_finding(struct wire_reader *in)
{
    struct verify_finding finding = {.group = wire_get_u32(in)};
    finding.node = wire_get_u16(in);
    finding.fault = wire_get_u8(in);
    in->failed |= finding.fault >= VERIFY_FAULT_END;
    return finding;
}

void
verify_record_encode(struct wire_writer *out, const struct verify_record *record)
{
    skein_assert(record->finding_count <= VERIFY_FINDINGS_MAX);
    wire_put_u64(out, record->request);
    wire_put_u8(out, record->is_running);
    wire_put_u32(out, record->next_group);
    wire_put_u32(out, record->group_count);
    wire_put_u32(out, record->found_count);
    wire_put_u32(out, record->skipped_count);
    put_finding(out, &record->first_skipped);
    wire_put_u64(out, record->ended_ms);
    wire_put_u64(out, record->complete_ms);
    put_finding(out, &record->last_ordered);
    wire_put_u8(out, record->is_replacing);
    wire_put_u64(out, record->replaced_ms);
    wire_put_u64(out, record->replaced_count);
    wire_put_u8(out, (uint8_t)record->finding_count);
    for (uint32_t i = 0; i < record->finding_count; i++)
        put_finding(out, &record->findings[i]);
}

bool
verify_record_decode(struct bytes value, struct verify_record *out_record)
{
    struct wire_reader in = wire_reader_of(value.data, value.count);
    struct verify_record record = {.request = wire_get_u64(&in)};
    record.is_running = wire_get_u8(&in) != 0;
    record.next_group = wire_get_u32(&in);
    record.group_count = wire_get_u32(&in);
    record.found_count = wire_get_u32(&in);
    record.skipped_count = wire_get_u32(&in);
    record.first_skipped = get_finding(&in);
    record.ended_ms = wire_get_u64(&in);
    record.complete_ms = wire_get_u64(&in);
    record.last_ordered = get_finding(&in);
    record.is_replacing = wire_get_u8(&in) != 0;
    record.replaced_ms = wire_get_u64(&in);
    record.replaced_count = wire_get_u64(&in);
    record.finding_count = wire_get_u8(&in);
    in.failed |= record.finding_count > VERIFY_FINDINGS_MAX;
    for (uint32_t i = 0; i < record.finding_count && !in.failed; i++)
        record.findings[i] = get_finding(&in);
    *out_record = in.failed ? (struct verify_record){0} : record;
    return !in.failed;
}

static struct bytes
read_value(const struct skein_admin *admin, const char *name)
{
    struct table *registry = admin->replica ? control_registry(admin->replica) : NULL;
    struct bytes value = {0};
    if (registry)
        (void)registry_get(registry, name, &value);
    return value;
}

void
verify_record_read(const struct skein_admin *admin, struct verify_record *out_record)
{
    struct bytes value = read_value(admin, VERIFY_RECORD_NAME);
    (void)verify_record_decode(value, out_record);
    bytes_unref(&value);
}

uint64_t
verify_last_request(const struct skein_admin *admin)
{
    struct bytes value = read_value(admin, VERIFY_REQUEST_NAME);
    uint64_t request = value.count == 8 ? wire_load(value.data, 8) : 0;
    bytes_unref(&value);
    return request;
}
