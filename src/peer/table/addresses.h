/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PEER_LINK_ADDRESSES_H
#define PEER_LINK_ADDRESSES_H

#include "base/assert.h"
#include "base/wire.h"

/*
 * The file `addresses` of a node with relays: its own UDP port, and where it has last found its
 * peers. With it, nodes that restart while their relay is down find each other again. It holds only
 * hints, so a file that is missing or damaged is ignored.
 *
 *   u8 version 1 | u16 port | entries as from quic_book_export | u32 CRC32C of all that precedes it
 */

struct skein_quic;

struct link_addresses {
    char *path;              /* NULL: nothing is stored */
    struct wire_writer file; /* as last read or written */
};

/*
 * link_addresses_decode - parse the file's content, which is untrusted.
 * **Returns** false if it is not a valid addresses file.
 */
bool link_addresses_decode(const void *data, size_t count, uint16_t *out_port,
                           struct wire_reader *out_entries);

/* link_addresses_init - keep the file in @dir. If @dir is NULL, nothing is stored. */
void link_addresses_init(struct link_addresses *addresses, const char *dir);
void link_addresses_deinit(struct link_addresses *addresses);
/* link_addresses_load - read the file. Suspends. **Returns** the node's last port, or 0. */
uint16_t link_addresses_load(struct link_addresses *addresses);
/* link_addresses_restore - give the addresses that were loaded to @quic. */
void link_addresses_restore(const struct link_addresses *addresses, struct skein_quic *quic);
/* link_addresses_keep - keep saving the addresses that @quic learns, until the fiber is
 * cancelled. */
void link_addresses_keep(struct link_addresses *addresses, struct skein_quic *quic);

#endif
