/* SPDX-License-Identifier: Apache-2.0 */
#include "peer/table/addresses.h"

#include <stdio.h>

#include "base/hash/crc32c.h"
#include "base/units.h"
#include "net/quic/relay.h"
#include "obs/log.h"
#include "peer/durations.h"
#include "skein/file.h"
#include "skein/memory.h"
#include "skein/shard.h"

#define ADDRESSES_VERSION 1
#define HEAD_BYTES 3
#define CRC_BYTES 4
#define FILE_BYTES_MAX ((size_t)64 << 10)

bool
link_addresses_decode(const void *data, size_t count, uint16_t *out_port,
                      struct wire_reader *out_entries)
{
    const uint8_t *bytes = data;
    if (count < HEAD_BYTES + CRC_BYTES || bytes[0] != ADDRESSES_VERSION ||
        wire_load(bytes + count - CRC_BYTES, CRC_BYTES) != crc32c(0, bytes, count - CRC_BYTES))
        return false;
    *out_port = (uint16_t)wire_load(bytes + 1, 2);
    *out_entries = wire_reader_of(bytes + HEAD_BYTES, count - HEAD_BYTES - CRC_BYTES);
    return true;
}

void
link_addresses_init(struct link_addresses *addresses, const char *dir)
{
    *addresses = (struct link_addresses){0};
    if (!dir)
        return;
    size_t bytes = strlen(dir) + sizeof "/addresses";
    addresses->path = mem_alloc(bytes);
    snprintf(addresses->path, bytes, "%s/addresses", dir);
}

void
link_addresses_deinit(struct link_addresses *addresses)
{
    mem_free(addresses->path);
    wire_writer_deinit(&addresses->file);
}

uint16_t
link_addresses_load(struct link_addresses *addresses)
{
    struct wire_reader entries;
    uint16_t port = 0;
    void *data;
    size_t count;
    if (!addresses->path || skein_file_load(addresses->path, FILE_BYTES_MAX, &data, &count) < 0)
        return 0;
    addresses->file.count = 0;
    if (link_addresses_decode(data, count, &port, &entries))
        wire_put_raw(&addresses->file, data, count);
    skein_free(data);
    return port;
}

void
link_addresses_restore(const struct link_addresses *addresses, struct skein_quic *quic)
{
    struct wire_reader entries;
    uint16_t port;
    if (link_addresses_decode(addresses->file.data, addresses->file.count, &port, &entries))
        quic_book_import(quic, entries);
}

/* Stores the file if its content has changed. A node that knows no peer's address writes nothing,
 * so that an empty directory stays empty. */
static int
store_if_changed(struct link_addresses *addresses, struct skein_quic *quic)
{
    struct wire_writer next = {0};
    struct skein_addr local;
    int rc = 0;
    skein_quic_local(quic, &local);
    wire_put_u8(&next, ADDRESSES_VERSION);
    wire_put_u16(&next, local.port);
    quic_book_export(quic, &next);
    bool is_empty = next.count == HEAD_BYTES;
    wire_put_u32(&next, crc32c(0, next.data, next.count));
    skein_assert(next.count <= FILE_BYTES_MAX);
    bool is_same = next.count == addresses->file.count &&
                   memcmp(next.data, addresses->file.data, next.count) == 0;
    if (!is_empty && !is_same) {
        rc = skein_file_store(addresses->path, next.data, next.count, 0600);
        addresses->file.count = 0;
        if (rc == 0)
            wire_put_raw(&addresses->file, next.data, next.count);
    }
    wire_writer_deinit(&next);
    return rc;
}

void
link_addresses_keep(struct link_addresses *addresses, struct skein_quic *quic)
{
    int rc = 0;
    while (addresses->path &&
           skein_sleep(
               skein_deadline_in(rc < 0 ? PEER_ADDRESSES_RETRY_NS : PEER_ADDRESSES_LOOK_NS)) == 0) {
        rc = store_if_changed(addresses, quic);
        if (rc < 0)
            obs_log(OBS_DEBUG, "link", "cannot store the peers' addresses", "error=%s",
                    skein_error_name(rc));
    }
}
