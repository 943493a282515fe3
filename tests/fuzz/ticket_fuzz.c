/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fuzz target: a ticket as text and as bytes. Whatever decodes is signed again with a fixed key,
 * and must then come back unchanged through its text.
 */
#include <string.h>

#include "replica/keys/ticket.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t count);

static struct skein_key key;

static void
sign(const struct replica_keys *keys, bool with_previous, const void *data, size_t count,
     uint8_t out_signature[SKEIN_SIGNATURE_BYTES])
{
    skein_key_sign(&key, data, count, out_signature);
}

static void
round_trip(struct ticket *ticket)
{
    struct wire_writer out = {0};
    struct ticket back;
    struct bytes data;
    char text[TICKET_TEXT_BYTES], why[256];
    struct replica_peer issuer = *roster_find(&ticket->members, ticket->issuer);
    issuer.key = key.public_key;
    (void)roster_put(&ticket->members, &issuer);
    ticket_encode(&out, ticket, &(struct replica_keys){.sign = sign});
    ticket_format(bytes_borrow(out.data, out.count), text);
    int rc = ticket_parse(text, strlen(text), &back, &data, why);
    skein_assert(rc == 0);
    skein_assert(data.count == out.count && memcmp(data.data, out.data, out.count) == 0);
    skein_assert(roster_equal(&back.members, &ticket->members) && back.id == ticket->id);
    bytes_unref(&data);
    wire_writer_deinit(&out);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t count)
{
    struct ticket ticket;
    struct bytes parsed;
    char why[256];
    if (!replica_key_is_set(&key.public_key) &&
        skein_key_from_seed(&key, (const uint8_t[SKEIN_KEY_SEED_BYTES]){1}) < 0)
        return 0;
    if (ticket_parse((const char *)data, count, &ticket, &parsed, why) == 0)
        bytes_unref(&parsed);
    if (ticket_decode(bytes_borrow(data, count), &ticket) == 0)
        round_trip(&ticket);
    return 0;
}
