/* SPDX-License-Identifier: Apache-2.0 */
#include "disk/read_ahead.h"

#include <string.h>

#include "base/mem.h"
#include "skein/error.h"
#include "skein/fiber.h"
#include "skein/file.h"

#define SLOT_BYTES ((size_t)1 << 20)
#define SLOT_COUNT 4u
#define ALIGNMENT_BYTES 4096u

/* One read, in a fiber of its own. */
struct slot {
    struct skein_scope scope;
    int handle;
    uint64_t offset;
    uint8_t *data;
    ssize_t result;
};

struct read_ahead {
    int handle;
    uint64_t begin, offset;
    /* A ring of consecutive reads. The first contains `offset`. */
    struct slot slots[SLOT_COUNT];
    uint32_t first, count;
};

struct read_ahead *
read_ahead_open(int handle, uint64_t offset)
{
    struct read_ahead *ahead = mem_alloc(sizeof *ahead);
    *ahead = (struct read_ahead){.handle = handle, .begin = offset, .offset = offset};
    return ahead;
}

static void
read_slot(void *arg)
{
    struct slot *slot = arg;
    slot->result = skein_file_pread(slot->handle, slot->data, SLOT_BYTES, slot->offset);
}

static void
begin_reads(struct read_ahead *ahead)
{
    uint64_t base = ahead->count ? ahead->slots[ahead->first].offset : ahead->offset;
    while (ahead->count < SLOT_COUNT && ahead->count < (base - ahead->begin) / SLOT_BYTES) {
        struct slot *slot = &ahead->slots[(ahead->first + ahead->count) % SLOT_COUNT];
        if (!slot->data)
            slot->data = mem_alloc_aligned(ALIGNMENT_BYTES, SLOT_BYTES);
        slot->handle = ahead->handle;
        slot->offset = base + ahead->count * SLOT_BYTES;
        skein_scope_init(&slot->scope);
        if (skein_spawn(&slot->scope, "read ahead", read_slot, slot, SKEIN_STACK_SMALL) < 0)
            return; /* the caller reads by itself */
        ahead->count++;
    }
}

ssize_t
read_ahead_next(struct read_ahead *ahead, void *data, size_t count)
{
    uint8_t *to = data;
    size_t done = 0;
    begin_reads(ahead);
    while (done < count && ahead->count > 0) {
        struct slot *slot = &ahead->slots[ahead->first];
        skein_scope_join(&slot->scope);
        if (slot->result < 0 || skein_cancelled())
            return slot->result < 0 ? slot->result : -SKEIN_ECANCELED;
        size_t at = (size_t)(ahead->offset - slot->offset), left = (size_t)slot->result - at;
        size_t taken = left < count - done ? left : count - done;
        memcpy(to + done, slot->data + at, taken);
        done += taken;
        ahead->offset += taken;
        if (at + taken < SLOT_BYTES)
            return (ssize_t)done; /* that is all that was wanted, or all that the file has */
        ahead->first = (ahead->first + 1) % SLOT_COUNT;
        ahead->count--;
        begin_reads(ahead);
    }
    if (done == count)
        return (ssize_t)done;
    ssize_t got = skein_file_pread(ahead->handle, to + done, count - done, ahead->offset);
    if (got < 0)
        return got;
    ahead->offset += (uint64_t)got;
    return (ssize_t)done + got;
}

ssize_t
read_ahead_view(struct read_ahead *ahead, void *buffer, size_t count, const uint8_t **out_data)
{
    /* A slot that the previous view has finished could not be read into until now. */
    if (ahead->count > 0 && ahead->offset == ahead->slots[ahead->first].offset + SLOT_BYTES) {
        ahead->first = (ahead->first + 1) % SLOT_COUNT;
        ahead->count--;
    }
    begin_reads(ahead);
    if (ahead->count > 0) {
        struct slot *slot = &ahead->slots[ahead->first];
        size_t at = (size_t)(ahead->offset - slot->offset);
        skein_scope_join(&slot->scope);
        if (slot->result >= 0 && at + count <= (size_t)slot->result && !skein_cancelled()) {
            ahead->offset += count;
            *out_data = slot->data + at;
            return (ssize_t)count;
        }
    }
    *out_data = buffer;
    return read_ahead_next(ahead, buffer, count);
}

void
read_ahead_close(struct read_ahead *ahead)
{
    if (!ahead)
        return;
    for (uint32_t i = 0; i < ahead->count; i++)
        skein_scope_join(&ahead->slots[(ahead->first + i) % SLOT_COUNT].scope);
    for (uint32_t i = 0; i < SLOT_COUNT; i++)
        mem_free(ahead->slots[i].data);
    mem_free(ahead);
}
