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
#include "replica/upgrade/edition_raise.h"
#include "replica/session/sessions_internal.h"
#include "replica/snapshot/persist.h"
#include "replica/wire/entry.h"
#include "replica/state/replica.h"
#include "skein/error.h"
#include "skein/shard.h"

int
persist_write(const struct replica_machine_ops *ops, void *machine, struct sessions *sessions,
              const struct checkpoint_info *info)
{
    struct wire_writer note = {0};
    checkpoint_header_encode(wire_put_space(&note, CHECKPOINT_UNIT_BYTES), info);
    int rc = sessions_save_alone(sessions, &note);
    if (rc == 0)
        rc = ops->persist(machine, bytes_borrow(note.data, note.count));
    wire_writer_deinit(&note);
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
    struct wire_reader in = wire_reader_of(note.data, note.count);
    uint32_t seed, version;
    const uint8_t *unit = wire_get_raw(&in, CHECKPOINT_UNIT_BYTES);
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
        rc = sessions_load_alone(replica->sessions, bytes_borrow(in.at, wire_left(&in)));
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
                 "%.300s: the table belongs to a different cluster than the rest of the directory; "
                 "put the right one back, or empty the directory to join again with a new disk",
                 replica->host->data_dir);
    else if (rc < 0 && rc != -SKEIN_ENOTFOUND && !out_why[0])
        disk_explain(rc, "cannot read the table's metadata in", replica->host->data_dir, out_why);
    return rc;
}
