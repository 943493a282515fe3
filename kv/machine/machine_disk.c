/* SPDX-License-Identifier: Apache-2.0 */
#include "base/mem.h"
#include "base/wire.h"
#include "kv/compat/plain_layout.h"
#include "kv/machine/exec.h"
#include "kv/machine/keyspace/watched.h"
#include "kv/machine/machine_internal.h"
#include "kv/machine/dry_run.h"
#include "skein/error.h"
#include "skein/fiber.h"
#include "table/cold.h"

#define NOTE_VERSION 2
#define NOTE_HEAD_BYTES 33u
/* The most keys that are read together. */
#define WARM_KEYS_MAX 1024u

int
kv_machine_persist(void *opaque, struct bytes note)
{
    struct machine *machine = kv_machine_of(opaque);
    struct table *table = machine->keys.table;
    struct wire_writer out = {0};
    if (machine->keys.failure)
        return machine->keys.failure;
    if (machine->tap)
        machine->tap->on_save(machine->tap, &machine->keys, machine->tap_word);
    wire_put_u8(&out, NOTE_VERSION);
    wire_put_u64(&out, machine->keys.time_ms);
    wire_put_u64(&out, machine->keys.expired_total);
    wire_put_u64(&out, machine->keys.command_count);
    wire_put_u64(&out, machine->keys.dbs[0].expiring_count);
    skein_assert(out.count == NOTE_HEAD_BYTES);
    kv_keyspace_save(&machine->keys, &out);
    kv_plain_trim_head(&machine->keys, &out, NOTE_HEAD_BYTES);
    wire_put_raw(&out, note.data, note.count);
    int rc = table->ops->disk->persist(table, bytes_borrow(out.data, out.count));
    wire_writer_deinit(&out);
    return rc;
}

/* Reads the machine's part of the table's note into @keys, and returns the rest. */
static int
read_note(struct table *table, struct keyspace *keys, struct bytes *out_rest)
{
    struct bytes note;
    int rc = table->ops->disk->note(table, &note);
    if (rc < 0)
        return rc;
    struct wire_reader in = wire_reader_of(note.data, note.count);
    uint8_t version = wire_get_u8(&in);
    /* The rows are not read at startup, so assume the largest possible lengths. */
    keys->string_bytes_max = keys->page_bytes_max = TABLE_VALUE_BYTES_MAX;
    keys->time_ms = wire_get_u64(&in);
    keys->expired_total = wire_get_u64(&in);
    keys->command_count = wire_get_u64(&in);
    keys->dbs[0].expiring_count = wire_get_u64(&in);
    if (note.count > 0 && version != NOTE_VERSION && !kv_plain_is_trimmed(version))
        rc = -SKEIN_EFORMAT;
    else if (in.failed || (version == NOTE_VERSION && !kv_keyspace_restore(keys, &in)))
        rc = -SKEIN_ECORRUPT;
    else
        *out_rest = bytes_slice(note, note.count - wire_left(&in), wire_left(&in));
    bytes_unref(&note);
    return rc;
}

int
kv_machine_note(void *opaque, struct bytes *out_note)
{
    struct keyspace unused = {0};
    return read_note(kv_machine_of(opaque)->keys.table, &unused, out_note);
}

int
kv_machine_restore(struct machine *machine)
{
    struct keyspace *keys = &machine->keys;
    struct bytes rest = {0};
    int rc = read_note(keys->table, keys, &rest);
    bytes_unref(&rest);
    if (rc < 0)
        return rc;
    kv_plain_count_keys(keys, keys->dbs[0].expiring_count);
    kv_watched_find_marks(keys);
    return 0;
}

/* The table keys that are to be read next. */
struct warming {
    const struct machine *machine;
    struct machine decoder; /* a copy, because other fibers decode commands during a read */
    struct bytes keys[WARM_KEYS_MAX];
    size_t count;
    bool is_cancelled;
    struct wire_writer room; /* holds the bytes of the keys */
    size_t at[WARM_KEYS_MAX];
};

static void
read_keys(struct warming *warming)
{
    const struct keyspace *keys = &warming->machine->keys;
    for (size_t i = 0; i < warming->count; i++)
        warming->keys[i].data = warming->room.data + warming->at[i];
    if (!keys->loading && !warming->is_cancelled)
        keys->table->ops->disk->warm(keys->table, warming->keys, warming->count);
    warming->count = warming->room.count = 0;
}

static void
add_key(void *owner, const struct keyspace *keys, struct kv_arg key)
{
    struct warming *warming = owner;
    if (key.count > KV_KEY_BYTES_MAX)
        return;
    if (warming->count == WARM_KEYS_MAX) {
        read_keys(warming);
        table_pulse_beat(0);
        skein_yield(); /* read_keys does not suspend if all keys are in memory */
        warming->is_cancelled = skein_cancelled();
    }
    warming->at[warming->count] = warming->room.count;
    size_t room = KEYSPACE_KEY_HEAD_BYTES_MAX + key.count;
    size_t bytes = kv_keyspace_table_key(keys, key, wire_put_space(&warming->room, room), room);
    warming->keys[warming->count++] = (struct bytes){.count = bytes};
}

void
kv_warm_named_keys(struct machine *machine, const struct bytes *batches, size_t count)
{
    struct warming *warming = mem_alloc(sizeof(*warming));
    warming->machine = machine;
    warming->decoder = *machine;
    warming->decoder.argv = NULL;
    warming->decoder.argv_capacity = 0;
    warming->count = 0;
    warming->is_cancelled = false;
    warming->room = (struct wire_writer){0};
    kv_machine_each_key(&warming->decoder, batches, count, add_key, warming);
    read_keys(warming);
    wire_writer_deinit(&warming->room);
    mem_free(warming->decoder.argv);
    mem_free(warming);
}

bool
kv_machine_disk_is_full(void *opaque)
{
    const struct table *table = kv_machine_of(opaque)->keys.table;
    return table->ops->disk->is_full(table);
}

bool
kv_machine_disk_prepare(void *opaque, const struct bytes *commands, size_t count)
{
    struct machine *machine = kv_machine_of(opaque);
    struct table *table = machine->keys.table;
    int rc = table->ops->disk->slow_down(table);
    if (rc < 0 && machine->keys.failure == 0)
        machine->keys.failure = rc;
    if (!table->ops->disk->is_cold(table))
        return rc > 0;
    kv_warm_named_keys(machine, commands, count);
    const struct upcoming *upcoming = upcoming_get();
    if (upcoming)
        kv_dry_run(machine, upcoming);
    return rc > 0;
}
