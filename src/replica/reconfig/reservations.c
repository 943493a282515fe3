/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/reconfig/reservations.h"

#include <string.h>

#include "replica/control.h"

#define RECORD_NAME "stops"
#define RECORD_VERSION 1

struct reservations
reservations_decode(struct bytes record)
{
    struct wire_reader in = wire_reader_of(record.data, record.count);
    struct reservations found = {0};
    if (wire_get_u8(&in) != RECORD_VERSION)
        return found;
    uint32_t count = wire_get_u8(&in);
    for (; found.count < count && found.count < RESERVATION_COUNT_MAX; found.count++) {
        struct reservation *one = &found.list[found.count];
        one->node = wire_get_u16(&in);
        one->id = wire_get_u64(&in);
        one->process = wire_get_u64(&in);
        one->valid_s = wire_get_u32(&in);
    }
    return wire_done(&in) && found.count == count ? found : (struct reservations){0};
}

/* An empty list is encoded as an empty value, which stands for no record. */
static void
encode(struct wire_writer *out, const struct reservations *reservations)
{
    skein_assert(reservations->count <= RESERVATION_COUNT_MAX);
    if (reservations->count == 0)
        return;
    wire_put_u8(out, RECORD_VERSION);
    wire_put_u8(out, (uint8_t)reservations->count);
    for (uint32_t i = 0; i < reservations->count; i++) {
        const struct reservation *one = &reservations->list[i];
        wire_put_u16(out, (uint16_t)one->node);
        wire_put_u64(out, one->id);
        wire_put_u64(out, one->process);
        wire_put_u32(out, one->valid_s);
    }
}

struct reservations
reservations_read(const struct replica *replica)
{
    struct table *registry = control_registry(replica);
    struct bytes record;
    if (!registry || !registry_get(registry, RECORD_NAME, &record))
        return (struct reservations){0};
    struct reservations found = reservations_decode(record);
    bytes_unref(&record);
    return found;
}

bool
reservations_hold(const struct reservations *reservations, uint32_t node)
{
    for (uint32_t i = 0; i < reservations->count; i++)
        if (reservations->list[i].node == node)
            return true;
    return false;
}

int
reservations_swap(struct replica *replica, const struct reservations *expected,
                  const struct reservations *next, uint64_t deadline_ns)
{
    struct wire_writer before = {0}, after = {0};
    encode(&before, expected);
    encode(&after, next);
    const struct registry_update update = {.action = REGISTRY_SWAP,
                                           .name = bytes_borrow(RECORD_NAME, strlen(RECORD_NAME)),
                                           .value = bytes_borrow(after.data, after.count),
                                           .expected = bytes_borrow(before.data, before.count)};
    int rc = control_update(replica, &update, deadline_ns);
    wire_writer_deinit(&before);
    wire_writer_deinit(&after);
    return rc;
}
