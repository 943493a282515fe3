/* SPDX-License-Identifier: Apache-2.0 */
#include "net/quic/address_book.h"

#include "net/addr.h"
#include "net/quic/tunnel.h"

#define ENTRY_COUNT_MAX 256

_Static_assert(QUIC_ADDRESS_KIND_COUNT == QUIC_BOOK_ADDR_COUNT, "the stored form has each kind");

struct entry {
    struct skein_public_key key;
    struct skein_addr addrs[QUIC_ADDRESS_KIND_COUNT];
    uint64_t dialed_ns;
};

struct quic_book {
    struct entry *entries;
    size_t count, capacity;
};

bool
quic_addr_is_usable(const struct skein_quic *quic, const struct skein_addr *addr)
{
    bool has_both = quic->wildcard && !quic_addr_is_v4(&quic->local);
    return addr->port != 0 && !quic_is_tunnel(addr) && !net_addr_is_unspecified(addr) &&
           (has_both || quic_addr_is_v4(addr) == quic_addr_is_v4(&quic->local));
}

static struct entry *
find(const struct skein_quic *quic, const struct skein_public_key *key)
{
    for (size_t i = 0; quic->book && i < quic->book->count; i++)
        if (skein_public_key_equal(&quic->book->entries[i].key, key))
            return &quic->book->entries[i];
    return NULL;
}

/* If the book is full, this reuses the entry of the key that was dialed longest ago. */
static struct entry *
make_room(struct quic_book *book)
{
    if (book->count < ENTRY_COUNT_MAX) {
        mem_grow(&book->entries, &book->capacity, book->count, sizeof(*book->entries));
        return &book->entries[book->count++];
    }
    struct entry *oldest = book->entries;
    for (size_t i = 1; i < book->count; i++)
        if (book->entries[i].dialed_ns < oldest->dialed_ns)
            oldest = &book->entries[i];
    return oldest;
}

void
quic_book_touch(struct skein_quic *quic, const struct skein_public_key *key)
{
    struct entry *entry = find(quic, key);
    if (!quic->book)
        quic->book = mem_zalloc(sizeof(*quic->book));
    if (!entry) {
        entry = make_room(quic->book);
        *entry = (struct entry){.key = *key};
    }
    entry->dialed_ns = skein_now_ns();
}

void
quic_book_note(struct skein_quic *quic, const struct skein_public_key *key,
               enum quic_address_kind kind, const struct skein_addr *addr)
{
    struct entry *entry = find(quic, key);
    if (entry && quic_addr_is_usable(quic, addr))
        entry->addrs[kind] = *addr;
}

void
quic_book_note_path(const struct skein_quic_conn *conn)
{
    if (conn->established && !conn->route.relayed)
        quic_book_note(conn->quic, &conn->route.key,
                       conn->dialed ? QUIC_ADDRESS_DIALED : QUIC_ADDRESS_ACCEPTED,
                       &conn->route.remote);
}

struct skein_addr
quic_book_get(const struct skein_quic *quic, const struct skein_public_key *key,
              enum quic_address_kind kind)
{
    const struct entry *entry = find(quic, key);
    return entry ? entry->addrs[kind] : (struct skein_addr){0};
}

static bool
has_address(const struct entry *entry)
{
    for (size_t kind = 0; kind < QUIC_ADDRESS_KIND_COUNT; kind++)
        if (entry->addrs[kind].port != 0)
            return true;
    return false;
}

bool
quic_book_knows(const struct skein_quic *quic, const struct skein_public_key *key)
{
    const struct entry *entry = find(quic, key);
    return entry && has_address(entry);
}

void
quic_book_export(const struct skein_quic *quic, struct wire_writer *out)
{
    for (size_t i = 0; quic->book && i < quic->book->count; i++) {
        const struct entry *entry = &quic->book->entries[i];
        if (!has_address(entry))
            continue;
        wire_put_raw(out, entry->key.bytes, sizeof(entry->key.bytes));
        for (size_t kind = 0; kind < QUIC_ADDRESS_KIND_COUNT; kind++)
            relay_addr_store(wire_put_space(out, RELAY_ADDR_BYTES), &entry->addrs[kind]);
    }
}

void
quic_book_import(struct skein_quic *quic, struct wire_reader in)
{
    struct skein_public_key key;
    while (wire_left(&in) >= sizeof(key.bytes) + QUIC_ADDRESS_KIND_COUNT * RELAY_ADDR_BYTES) {
        memcpy(key.bytes, wire_get_raw(&in, sizeof(key.bytes)), sizeof(key.bytes));
        quic_book_touch(quic, &key);
        for (enum quic_address_kind kind = 0; kind < QUIC_ADDRESS_KIND_COUNT; kind++) {
            const struct skein_addr addr = relay_addr_load(wire_get_raw(&in, RELAY_ADDR_BYTES));
            quic_book_note(quic, &key, kind, &addr);
        }
    }
}

void
quic_book_close(struct skein_quic *quic)
{
    if (quic->book)
        mem_free(quic->book->entries);
    mem_free(quic->book);
}
