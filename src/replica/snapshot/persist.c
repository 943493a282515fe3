/* SPDX-License-Identifier: Apache-2.0 */
/* Checkpoints of a machine that keeps its state on disk itself (replica/machine.h). The replica
 * gives it a *note* with a checkpoint header and the sessions. The machine stores the note
 * atomically with its state, so after a crash both belong to the same log index. */
#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "disk/checkpoint/checkpoint_block.h"
#include "disk/explain.h"
#include "replica/control.h"
#include "replica/compat/edition_raise.h"
#include "replica/snapshot/persist.h"
#include "replica/wire/entry.h"
#include "replica/state/replica.h"
#include "skein/error.h"
#include "skein/shard.h"

/* A stand-in machine, so that sessions_save and sessions_load handle only the sessions. */
static int
save_nothing(void *machine, struct replica_sink *sink)
{
    return 0;
}

static int
load_nothing(void *machine, struct replica_source *source)
{
    return 0;
}

static const struct replica_machine_ops no_machine = {
    .name = "none", .snapshot_save = save_nothing, .snapshot_load = load_nothing};

struct note_sink {
    struct replica_sink base;
    struct wire_writer out;
};

static int
write_note(struct replica_sink *sink, const void *data, size_t count)
{
    wire_put_raw(&BASE_CONTAINER_OF(sink, struct note_sink, base)->out, data, count);
    return 0;
}

struct note_source {
    struct replica_source base;
    struct wire_reader in;
};

static int
read_note(struct replica_source *source, void *data, size_t count)
{
    struct note_source *note = BASE_CONTAINER_OF(source, struct note_source, base);
    const uint8_t *bytes = wire_get_raw(&note->in, count);
    if (!bytes)
        return -SKEIN_EEOF;
    memcpy(data, bytes, count);
    return 0;
}

int
persist_write(const struct replica_machine_ops *ops, void *machine, struct sessions *sessions,
              const struct checkpoint_info *info)
{
    struct note_sink note = {.base.write = write_note};
    checkpoint_header_encode(wire_put_space(&note.out, CHECKPOINT_UNIT_BYTES), info);
    int rc = sessions_save(sessions, &no_machine, NULL, &note.base);
    if (rc == 0)
        rc = ops->persist(machine, bytes_borrow(note.out.data, note.out.count));
    wire_writer_deinit(&note.out);
    return rc;
}

int
persist_take(struct replica *replica, const struct checkpoint_info *info)
{
    skein_assert(persist_is_machines(replica));
    /* A snapshot that is being installed is persisted before the replica moves to its index. */
    skein_assert(info->snapshot.index == replica->applied_index || replica->load);
    replica->checkpoint.persist_wanted = false;
    replica->checkpoint.covered_log_bytes = replica->checkpoint.log_bytes;
    replica->room.covered_padded_bytes = replica->room.padded_bytes;
    replica->checkpoint.persisted_index = info->snapshot.index;
    replica->checkpoint.begun_ns = skein_now_ns();
    int rc = persist_write(replica->host->options.machine_ops, replica->machine, replica->sessions,
                           info);
    if (rc < 0) {
        char why[512];
        disk_explain(rc, "the state cannot be written any more in", replica->host->data_dir, why);
        host_fail(replica->host, rc, "%s", why);
    }
    return rc;
}

static int
read_state(struct replica *replica, struct bytes note, struct checkpoint_info *out_info,
           struct roster *out_roster, char out_why[512])
{
    struct note_source source = {.base.read = read_note,
                                 .in = wire_reader_of(note.data, note.count)};
    uint32_t seed, version;
    const uint8_t *unit = wire_get_raw(&source.in, CHECKPOINT_UNIT_BYTES);
    if (!unit)
        return -SKEIN_ECORRUPT;
    int rc = checkpoint_header_decode(unit, out_info, &seed, &version);
    if (rc == 0 && memcmp(out_info->cluster, replica->host->identity.map.cluster, 16) != 0)
        rc = -SKEIN_EIDENTITY;
    struct replica_edition edition = edition_unpack(rc == 0 ? out_info->edition : 0);
    if (rc == 0 && !edition_covers(edition_known(replica->host), edition))
        return edition_explain(replica->host, edition, out_why);
    if (rc == 0 && out_info->note_bytes)
        rc = roster_decode(bytes_borrow(out_info->note, out_info->note_bytes), out_roster);
    if (rc == 0)
        rc = sessions_load(replica->sessions, &no_machine, NULL, &source.base);
    if (rc == 0 && !wire_done(&source.in))
        rc = -SKEIN_ECORRUPT;
    return rc;
}

int
persist_load(struct replica *replica, struct checkpoint_info *out_info, struct roster *out_roster,
             char out_why[512])
{
    struct bytes note = {0};
    if (!persist_is_machines(replica))
        return -SKEIN_ENOTFOUND;
    out_why[0] = '\0';
    int rc = replica->host->options.machine_ops->note(replica->machine, &note);
    if (rc == 0)
        rc = read_state(replica, note, out_info, out_roster, out_why);
    bytes_unref(&note);
    if (rc == -SKEIN_EIDENTITY)
        snprintf(out_why, 512,
                 "%.300s: the table belongs to another cluster than the rest of the directory; put "
                 "the right one back, or empty the directory to join again with a new disk",
                 replica->host->data_dir);
    else if (rc < 0 && rc != -SKEIN_ENOTFOUND && !out_why[0])
        disk_explain(rc, "the table's note cannot be read in", replica->host->data_dir, out_why);
    return rc;
}
