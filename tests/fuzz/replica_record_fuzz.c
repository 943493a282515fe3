/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fuzz target: what a replica decodes from its disk and its peers besides messages: log entries,
 * session commands and records, the identity file, the member list and the answer to a hello. The
 * first byte selects the decoder.
 */
#include "peer/link_frame.h"
#include "replica/membership/identity.h"
#include "replica/membership/roster.h"
#include "replica/white_box.h"
#include "replica/wire/entry.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t count);

/* Every command of an entry that opens lies inside it, and those in sessions are executed. */
static void
try_entry(struct bytes data)
{
    struct entry_reader reader;
    struct sessions *sessions;
    (void)!entry_edition(data, &(struct replica_edition){0});
    if (entry_is_word(data) || entry_open(&reader, data) < 0 || sessions_open(&sessions) < 0)
        return;
    skein_assert(reader.time_ms == entry_time_ms(data));
    if (reader.time_ms & 1)
        sessions_compare(sessions, 0);
    while (reader.left > 0) {
        bool in_session;
        struct bytes command = entry_next(&reader, &in_session), kept = {0};
        skein_assert(command.data + command.count <= data.data + data.count);
        if (in_session && sessions_take(sessions, command, reader.time_ms, &command, &kept) == 1)
            sessions_keep(sessions, command.data, command.count);
        bytes_unref(&kept);
    }
    sessions_close(sessions);
}

/* A record that decodes also survives being written again. */
static void
try_session_record(struct bytes data)
{
    struct sessions_record first, second;
    struct wire_writer out = {0};
    if (sessions_record_decode(data, &first) < 0)
        return;
    sessions_record_encode(&out, &first);
    int rc = sessions_record_decode(bytes_borrow(out.data, out.count), &second);
    skein_assert(rc == 0 && second.count == first.count && second.floor == first.floor);
    wire_writer_deinit(&out);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t count)
{
    if (count == 0)
        return 0;
    struct bytes rest = bytes_copy(data + 1, count - 1);
    struct wire_reader in = wire_reader_of(rest.data, rest.count);
    switch (data[0] % 5) {
    case 0:
        try_entry(rest);
        break;
    case 1:
        try_session_record(rest);
        break;
    case 2:
        (void)!identity_decode(&in, &(struct identity){0});
        break;
    case 3:
        (void)!roster_decode(rest, &(struct roster){0});
        break;
    default:
        (void)!link_answer_decode(rest, &(struct link_answer){0});
    }
    bytes_unref(&rest);
    return 0;
}
