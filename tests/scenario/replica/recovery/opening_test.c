/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a replica opens with every option at its limit, and refuses one past it, a directory that
 * is not its own, and a log or entry that it cannot follow. Each refusal says what is wrong.
 */
#include "tests/scenario/fixture/replicas.h"

#include "base/hash/crc32c.h"
#include "disk/smallfile.h"
#include "disk/wal/wal_group.h"
#include "replica/recovery/machine_name.h"
#include "replica/replica.h"
#include "replica/wire/entry.h"
#include "skein/config.h"
#include "skein/replica.h"

#define NAME_64 "sixty-four bytes, which is the most that a cluster's name may be"

/* The edit changes `o`, the options of node 1. */
#define REFUSES(edit, code, text)                               \
    do {                                                        \
        struct replica_options o = fixture_options(cluster, 1); \
        edit;                                                   \
        EXPECT(fixture_open(cluster, &o) == (code));            \
        EXPECT_HAS(fixture_why, text);                          \
    } while (0)
#define ADMITS(edit)                                            \
    do {                                                        \
        struct replica_options o = fixture_options(cluster, 1); \
        edit;                                                   \
        EXPECT(fixture_open(cluster, &o) == 0);                 \
        test_cut(cluster, 1);                                   \
        test_empty(cluster, 1);                                 \
    } while (0)

REPLICA_SCENARIO(limits, REPLICA_NODES_MAX)
{
    ADMITS(o.cluster_name = NAME_64);
    ADMITS(o.cluster_name = "x");
    REFUSES(o.cluster_name = NAME_64 ".", -SKEIN_EINVALID,
            "this name has 65 bytes, and there are 15 nodes");
    REFUSES(o.cluster_name = "", -SKEIN_EINVALID, "has 0 bytes");
    REFUSES(o.peer_count = 0, -SKEIN_EINVALID, "there are 0 nodes");
    REFUSES(o.peer_count++, -SKEIN_EINVALID, "there are 16 nodes");
    ADMITS(o.election_rank = REPLICA_RANK_MAX);
    REFUSES(o.election_rank = REPLICA_RANK_MAX + 1, -SKEIN_EINVALID, "rank must be from 0 to 4");
    ADMITS((o.lease_drift_ppm = REPLICA_DRIFT_PPM_MAX, o.election_ticks = 3));
    REFUSES(o.lease_drift_ppm = REPLICA_DRIFT_PPM_MAX + 1, -SKEIN_EINVALID, "at most 100000 ppm");
    REFUSES((o.lease_drift_ppm = 1, o.election_ticks = 2), -SKEIN_EINVALID, "3 election ticks");
    REFUSES(o.group_count = (uint32_t)wal_groups_max(o.segment_bytes) + 1, -SKEIN_EINVALID,
            "with log segments of 65536 bytes");
    REFUSES((o.segment_bytes = 1 << 20, o.group_count = REPLICA_GROUPS_MAX + 1), -SKEIN_EINVALID,
            "4097 Raft groups are too many");
    /* At the limit they pass this check, and the next one refuses them before they take memory. */
    REFUSES((o.group_count = (uint32_t)wal_groups_max(o.segment_bytes), o.node = 16),
            -SKEIN_EINVALID, "this node's number (16)");
    REFUSES((o.segment_bytes = 1 << 20, o.group_count = REPLICA_GROUPS_MAX, o.node = 16),
            -SKEIN_EINVALID, "this node's number (16)");
}

REPLICA_SCENARIO(node_numbers, 3)
{
    struct replica_peer peers[3];
    memcpy(peers, cluster->peers, sizeof peers);
    ADMITS((o.peers = peers, peers[1].node = 65535));
    REFUSES((o.peers = peers, peers[1].node = 65536), -SKEIN_EINVALID, "from 1 to 65535");
    REFUSES((o.peers = peers, peers[1].node = 0), -SKEIN_EINVALID, "from 1 to 65535");
    REFUSES((o.peers = peers, peers[1].node = 3), -SKEIN_EINVALID, "must be unique");
    REFUSES((o.peers = peers, peers[1].node = 2, peers[2].node = 1), -SKEIN_EINVALID,
            "must be unique");
    /* The order of the list does not matter. */
    for (uint32_t i = 0; i < 3; i++)
        peers[i] = cluster->peers[2 - i];
    struct replica_options reversed = fixture_options(cluster, 1);
    reversed.peers = peers;
    EXPECT(fixture_open(cluster, &reversed) == 0);
    sleep_ms(300);
    struct replica_status status = test_status(cluster, 1);
    EXPECT(status.phase == REPLICA_FORMING && strchr(status.waiting_for, '3'));
    EXPECT(test_write(cluster, fixture_start_all(cluster), 1) == 0);
    EXPECT(logged_count("configured differently") == 0);
}

static int
open_nothing(void **out_machine, const char *dir, void *config)
{
    return -SKEIN_ENOMEM;
}

REPLICA_SCENARIO(directory, 1)
{
    static const char *const states[] = {"wal", "groups", "checkpoint-1"};
    REFUSES(o.data_dir = "/none/data", -ENOENT, "/none/data: cannot be created");
    fixture_break(BACKEND_SYNC, "/test", -EACCES);
    REFUSES((void)o, -EACCES, "/test/1: cannot be created");
    /* The parent of a directory that exists need not be the node's to read. */
    fixture_break(BACKEND_OPEN, "/1/..", -EACCES);
    ADMITS((void)o);
    fixture_break(BACKEND_LOCK, "LOCK", -ENOLCK);
    REFUSES((void)o, -ENOLCK, "cannot lock /test/1/LOCK");
    fixture_break(BACKEND_LIST, "/test/1", -EIO);
    REFUSES((void)o, -EIO, "/test/1: cannot be listed");
    fixture_break(BACKEND_WRITE, "identity", -ENOSPC);
    REFUSES((void)o, -ENOSPC, "/test/1/identity: cannot be written");
    fixture_break(BACKEND_WRITE, "", 0);
    for (size_t i = 0; i < BASE_COUNT_OF(states); i++) {
        EXPECT(skein_file_mkdir(fixture_path(1, states[i]), 0700) == 0);
        REFUSES((void)o, -SKEIN_ECORRUPT,
                "\"identity\" is missing; put it back (not quarantined: its members");
        test_remove(fixture_path(1, states[i]));
    }
    EXPECT(identity_write(fixture_path(1, ""), &(struct identity){.name = "x"}) == 0);
    REFUSES((void)o, -SKEIN_EFORMAT,
            "identity is intact, but this program cannot read it at byte 16");
    test_remove(fixture_path(1, "identity"));
    REFUSES(cluster->machine_ops[0].open = open_nothing, -SKEIN_ENOMEM,
            "/test/1: the state machine cannot be opened");
    fixture_start(cluster, 1);
    REFUSES(o.data_dir = "/other", -EADDRINUSE, "on port 7101 (node 1)");
    EXPECT_HAS(fixture_why, "stop the program that uses the port");
}

/* A node that has stopped, however briefly it ran, leaves nothing to a power loss. */
REPLICA_SCENARIO(all_is_synced, 2)
{
    cluster->group_count = 3;
    fixture_start(cluster, 1);
    EXPECT_DURABLE("/test/1");
    for (uint32_t life = 0; life < 2; life++) {
        test_write_ids(cluster, fixture_start_all(cluster), 30 * life, 30 * life + 30);
        fixture_checkpoint(cluster, 1);
        test_stop_all(cluster);
        EXPECT_DURABLE("/test/");
    }
}

REPLICA_SCENARIO(machine_names, 1)
{
    char name[MACHINE_NAME_BYTES];
    const char **own = &cluster->machine_ops[0].name;
    /* A full disk must still open. */
    fixture_break(BACKEND_WRITE, "machine", -ENOSPC);
    fixture_start_all(cluster);
    EXPECT(logged_count("cannot record the name") == 1);
    EXPECT(!machine_name_read(fixture_path(1, ""), name));
    test_stop(cluster, 1);
    fixture_break(BACKEND_WRITE, "", 0);
    fixture_start(cluster, 1);
    test_stop(cluster, 1);
    EXPECT(logged_count("cannot record the name") == 1);
    EXPECT(machine_name_read(fixture_path(1, ""), name) && strcmp(name, "counter") == 0);
    REFUSES(*own = "counted", -SKEIN_EIDENTITY, "\"counter\", and this program's is \"counted\"");
    REFUSES(*own = "count", -SKEIN_EIDENTITY, "this program's is \"count\";");
    REFUSES(*own = NULL, -SKEIN_EIDENTITY, "remove the file \"machine\"");
    test_flip(fixture_path(1, "machine"), 22);
    ADMITS(*own = "renamed");
    ADMITS(*own = NULL);
}

/* Each file that a start needs is missed, and the only voter changes nothing. */
REPLICA_SCENARIO(missing_files, 1)
{
    char checkpoint[512];
    test_write_ids(cluster, fixture_start_all(cluster), 0, 30);
    fixture_checkpoint(cluster, 1);
    test_write_ids(cluster, 1, 30, 60);
    snprintf(checkpoint, sizeof checkpoint, "%s", fixture_checkpoint_path(cluster, 1));
    test_stop(cluster, 1);
    test_copy(fixture_path(1, ""), "/copy");
    test_remove(checkpoint);
    REFUSES((void)o, -SKEIN_ECORRUPT, "a checkpoint file or the table is missing");

    test_copy("/copy", fixture_path(1, ""));
    char segment[32];
    for (uint32_t number = 9, left = 3; left > 0; number--) {
        snprintf(segment, sizeof segment, "wal/%08u.wal", number);
        left -= test_exists(fixture_path(1, segment));
        if (fixture_file_count(fixture_path(1, "wal"), ".wal") > 1)
            test_remove(fixture_path(1, segment));
    }
    REFUSES((void)o, -SKEIN_ECORRUPT, ".wal, but its last segments are missing");

    uint8_t promise[48] = {[24] = 200}; /* its log began behind index 200 */
    test_copy("/copy", fixture_path(1, ""));
    EXPECT(smallfile_write(fixture_path(1, ""), "repair", "SKEINREP", 1, promise, 48) == 0);
    REFUSES((void)o, -SKEIN_ECORRUPT, "began after a checkpoint at 200 or later");
    EXPECT(smallfile_write(fixture_path(1, ""), "repair", "SKEINREP", 1, promise, 47) == 0);
    REFUSES((void)o, -SKEIN_ECORRUPT, "/test/1/repair: too short");
    EXPECT(smallfile_write(fixture_path(1, ""), "repair", "SKEINTST", 1, promise, 48) == 0);
    REFUSES((void)o, -SKEIN_ECORRUPT, "repair is damaged at byte 0: it is another kind of file");
    test_remove(fixture_path(1, "repair"));
    fixture_break(BACKEND_LIST, "/test/1", -EIO);
    REFUSES((void)o, -EIO, "/test/1: cannot be listed");
    fixture_break(BACKEND_LIST, "", 0);
    test_expect_once(cluster, fixture_start_all(cluster), 0, 60);
}

static int
load_too_little(void *machine, struct replica_source *source)
{
    return source->read(source, machine, 8);
}

static int
load_never(void *machine, struct replica_source *source)
{
    return -SKEIN_EFORMAT;
}

REPLICA_SCENARIO(foreign_checkpoint, 1)
{
    struct checkpoint_info info;
    struct checkpoint_reader *reader;
    struct checkpoint_writer *writer;
    char path[512];
    cluster->editions[0] = 3;
    test_write_ids(cluster, fixture_start_all(cluster), 0, 3);
    fixture_checkpoint(cluster, 1);
    snprintf(path, sizeof path, "%s", fixture_checkpoint_path(cluster, 1));
    test_stop(cluster, 1);
    REFUSES(cluster->machine_ops[0].snapshot_load = load_too_little, -SKEIN_EFORMAT,
            ".skc is intact, but the state machine does not accept the stored state");
    REFUSES(cluster->machine_ops[0].snapshot_load = load_never, -SKEIN_EFORMAT,
            ".skc: the state machine does not accept the stored state");
    REFUSES(o.edition_max.machine = 2, -SKEIN_EFORMAT, "this one reads them up to 10.2");
    REFUSES(o.edition_max.log = 1, -SKEIN_EFORMAT, "this one reads them up to 1.3");
    EXPECT(checkpoint_open(&reader, path, NULL, &info, fixture_why) == 0);
    checkpoint_close(reader);
    info.note_bytes = 1;
    info.note[0] = 0xff;
    EXPECT(checkpoint_create(&writer, fixture_path(1, ""), &info) == 0);
    EXPECT(checkpoint_commit(writer) == 0);
    REFUSES((void)o, -SKEIN_EFORMAT, ".skc is intact, but");

    uint8_t header[4096];
    int handle = skein_file_open(path, SKEIN_FILE_RDWR, 0);
    EXPECT(skein_file_pread(handle, header, sizeof header, 0) == sizeof header);
    wire_store(header + 12, 99, 4);
    wire_store(header, crc32c(0, header + 4, sizeof header - 4), 4);
    EXPECT(skein_file_pwrite(handle, header, sizeof header, 0, 0) == 0);
    skein_close(handle);
    REFUSES((void)o, -SKEIN_EFORMAT, ".skc has format version 99, this program reads them up to");
}

/* Skipping what a newer version wrote would make this node differ from the others. */
REPLICA_SCENARIO(unreadable_entries, 1)
{
    static const uint8_t no_commands[ENTRY_HEADER_BYTES] = {[8] = 1};
    static const uint8_t unknown_word[ENTRY_HEADER_BYTES] = {[8] = 9, [11] = 0x80};
    struct bytes entries[] = {bytes_copy(no_commands, sizeof no_commands),
                              bytes_copy(unknown_word, sizeof unknown_word),
                              entry_of_edition((struct replica_edition){2, 7}, 1)};
    for (size_t i = 0; i < BASE_COUNT_OF(entries); i++) {
        uint64_t index, term;
        struct replica *replica = fixture_replica(cluster, fixture_start_all(cluster));
        EXPECT(raft_propose(replica->raft, entries[i], &index, &term) == 0);
        bytes_unref(&entries[i]);
        replica_signal(replica);
        EXPECT_IN(fixture_await(cluster, fixture_has_failed, 1), 0, 5);
        EXPECT_HAS(fixture_why, i < 2 ? "a kind that this version does not know" : "edition 2.7");
        EXPECT(replica->applied_index == index - 1 && !replica_machine_is_whole(replica));
        EXPECT(test_status(cluster, 1).phase == REPLICA_FAILED);
        EXPECT(test_write(cluster, 1, 1) == -SKEIN_ECLOSED);
        test_stop(cluster, 1);
        test_empty(cluster, 1);
    }
}

/* A corrupt directory is quarantined once, and a second time needs a person. */
REPLICA_SCENARIO(quarantined_once, 3)
{
    for (uint32_t time = 0; time < 2; time++) {
        char path[512];
        test_write_ids(cluster, fixture_start_all(cluster), 10 * time, 10 * time + 10);
        fixture_await(cluster, fixture_has_caught_up, 1);
        fixture_checkpoint(cluster, 1);
        snprintf(path, sizeof path, "%s", fixture_checkpoint_path(cluster, 1));
        test_stop(cluster, 1);
        test_flip(path, 9000);
        REFUSES(o.refuse_damaged = true, -SKEIN_ECORRUPT, "(not quarantined: --refuse-damaged)");
        if (time == 1)
            break;
        fixture_break(BACKEND_RENAME, "/1/wal", -EIO);
        REFUSES((void)o, -SKEIN_ECORRUPT, "is damaged at byte 4096");
        EXPECT(logged_count("it cannot be quarantined") == 1);
        fixture_break(BACKEND_RENAME, "", 0);
        fixture_start(cluster, 1);
        EXPECT_DURABLE("/test/1/");
        EXPECT(logged_count("it cannot be quarantined") == 1);
        EXPECT(fixture_file_count(fixture_path(1, ""), ".skc.damaged") == 1);
        EXPECT(test_exists(fixture_path(1, "wal.damaged")));
    }
    REFUSES((void)o, -SKEIN_ECORRUPT, "it was quarantined once before); check the disk");
}

/* Whichever fiber finds no room, the start fails with a reason and leaves the directory usable. */
REPLICA_SCENARIO(few_fibers, 1)
{
    bool was_the_log = false, was_the_host = false;
    cluster->scrub_period_ns = SECOND_NS;
    test_write_ids(cluster, fixture_start_all(cluster), 0, 3);
    test_stop(cluster, 1);
    for (uint32_t count = 0; !fixture_replica(cluster, 1); count++) {
        EXPECT(count < 30);
        fixture_limit_fibers(count);
        int rc = fixture_try_start(cluster, 1);
        fixture_limit_fibers(FIXTURE_ANY_COUNT);
        EXPECT(rc == 0 || rc == -SKEIN_EAGAIN);
        was_the_log |= strstr(fixture_why, "cannot start the log's fibers for /test/1/wal") != NULL;
        was_the_host |= strstr(fixture_why, "cannot start another fiber") != NULL;
    }
    EXPECT(was_the_log && was_the_host &&
           logged_count("the log will not be checked for corruption in the background") > 0);
    test_expect_once(cluster, fixture_start_all(cluster), 0, 3);
}

/* A node that would begin the same repair at its next start must not go on as repaired. */
REPLICA_SCENARIO(repair_cannot_end, 3)
{
    static const uint8_t promise[48];
    test_write_ids(cluster, fixture_start_all(cluster), 0, 3);
    test_stop(cluster, 1);
    EXPECT(smallfile_write(fixture_path(1, ""), "repair", "SKEINREP", 1, promise, 48) == 0);
    fixture_break(BACKEND_UNLINK, "/1/repair", -EIO);
    fixture_start(cluster, 1);
    fixture_await(cluster, fixture_has_failed, 1);
    EXPECT_HAS(fixture_why, "/test/1/repair: cannot be removed after the repair (EIO)");
    fixture_break(BACKEND_UNLINK, "", 0);
    test_stop(cluster, 1);
    fixture_start_all(cluster);
    EXPECT(test_status(cluster, 1).repairs == 1 && !test_exists(fixture_path(1, "repair")));
}

REPLICA_SCENARIO(listen_flag, 1)
{
    struct skein_option rows[SKEIN_REPLICA_OPTION_ROWS_MAX];
    size_t count = skein_replica_option_rows(rows, 0), at = 0;
    const char *field = NULL;
    while (at < count && strcmp(rows[at].name, "peer-listen") != 0)
        at++;
    EXPECT(at < count && rows[at].parse(&rows[at], "db:7101", &field, fixture_why) == 0);
    EXPECT(field && strcmp(field, "db:7101") == 0);
    EXPECT(rows[at].parse(&rows[at], "db:port", &field, fixture_why) == -SKEIN_EINVALID);
    EXPECT_HAS(fixture_why, "an address or host name, and a port");
}

/* The rows fit a struct that embeds the options. None is live, and no size can be set to the 0
 * that means its default. */
REPLICA_SCENARIO(embedded_rows, 1)
{
    struct skein_option rows[SKEIN_REPLICA_OPTION_ROWS_MAX], moved[SKEIN_REPLICA_OPTION_ROWS_MAX];
    size_t count = skein_replica_option_rows(rows, 0);
    EXPECT(skein_replica_option_rows(moved, 64) == count);
    for (size_t i = 0; i < count; i++) {
        EXPECT(moved[i].field_offset == rows[i].field_offset + 64 && !rows[i].live);
        if (rows[i].parse == skein_option_bytes)
            EXPECT((rows[i].min == 0) == (strcmp(rows[i].fallback, "0") == 0));
    }
}
