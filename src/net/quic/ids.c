/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The table that finds a packet's connection, and the IDs that an endpoint issues:
 *
 *     shard (1 byte) | random (7) | check (4)
 *
 * The check tells an ID of ours from the random one in a client's first packet. It only steers
 * packets between shards, so it need not resist forgery.
 */
#include "base/hash/crc32c.h"
#include "base/wire.h"
#include "net/quic/internal.h"
#include "skein/call.h"

#define CHECKED_BYTES 8
#define RETIRED_COUNT_MAX 8 /* for each connection */

struct quic_id {
    struct skein_list link, conn_link;
    uint64_t key;
    struct skein_quic_conn *conn;
    /* The ID, padded with zeros, and then its length and kind. */
    uint32_t words[6];
    bool is_retired;
};

static void
to_words(uint32_t out[6], enum quic_id_kind kind, const uint8_t *data, size_t count)
{
    skein_assert(count <= NGTCP2_MAX_CIDLEN);
    memset(out, 0, 6 * sizeof(out[0]));
    memcpy(out, data, count);
    out[5] = (uint32_t)count << 2 | (uint32_t)kind;
}

static uint64_t
key_of(const struct quic_ids *ids, const uint32_t words[6])
{
    return hash_bytes(ids->table.seed, words, 6 * sizeof(words[0]));
}

void
quic_ids_init(struct quic_ids *ids)
{
    uint64_t seed; /* secret, because peers choose some of the IDs */
    skein_entropy(&seed, sizeof(seed));
    ids->table = HASH_TABLE_OF(struct quic_id, link, key, seed);
}

void
quic_ids_deinit(struct quic_ids *ids)
{
    skein_assert(ids->table.count == 0);
    hash_table_deinit(&ids->table);
}

void
quic_ids_add(struct skein_quic_conn *conn, enum quic_id_kind kind, const uint8_t *data,
             size_t count)
{
    struct quic_ids *ids = &conn->quic->ids;
    /* A peer that repeats a token can neither grow a chain nor capture another's packets. */
    if (quic_ids_find(ids, kind, data, count))
        return;
    struct quic_id *id = mem_zalloc(sizeof(*id));
    id->conn = conn;
    to_words(id->words, kind, data, count);
    list_push_back(&conn->ids, &id->conn_link);
    id->key = key_of(ids, id->words);
    hash_table_add(&ids->table, id);
}

static void
remove_id(struct quic_ids *ids, struct quic_id *id)
{
    hash_table_remove(&ids->table, id);
    list_remove(&id->conn_link);
    mem_free(id);
}

static struct quic_id *
find(const struct quic_ids *ids, enum quic_id_kind kind, const uint8_t *data, size_t count)
{
    uint32_t words[6];
    to_words(words, kind, data, count);
    uint64_t key = key_of(ids, words);
    for (struct quic_id *id = NULL; (id = hash_table_find(&ids->table, key, id));) {
        /* Reset tokens are secrets, so the comparison does not stop at the first difference. */
        uint32_t difference = 0;
        for (size_t i = 0; i < 6; i++)
            difference |= id->words[i] ^ words[i];
        if (difference == 0)
            return id;
    }
    return NULL;
}

void
quic_ids_remove(struct skein_quic_conn *conn, enum quic_id_kind kind, const uint8_t *data,
                size_t count)
{
    struct quic_id *id = find(&conn->quic->ids, kind, data, count);
    if (id && id->conn == conn)
        remove_id(&conn->quic->ids, id);
}

/*
 * ngtcp2 gives up a retired ID after one probe timeout of the new path, but the old path may be
 * much slower. A packet with an unknown ID is answered with a stateless reset, which the peer may
 * still accept. So the latest retired IDs stay in the table, and ngtcp2 discards their packets.
 */
void
quic_ids_retire(struct skein_quic_conn *conn, const uint8_t *data, size_t count)
{
    struct quic_id *retired = find(&conn->quic->ids, QUIC_ID_CONNECTION, data, count);
    if (!retired || retired->conn != conn)
        return;
    retired->is_retired = true;
    list_remove(&retired->conn_link);
    list_push_front(&conn->ids, &retired->conn_link);
    size_t retired_count = 0;
    list_for_each_safe (link, &conn->ids) {
        struct quic_id *id = LIST_ENTRY(link, struct quic_id, conn_link);
        if (id->is_retired && ++retired_count > RETIRED_COUNT_MAX)
            remove_id(&conn->quic->ids, id);
    }
}

void
quic_ids_remove_all(struct skein_quic_conn *conn)
{
    list_for_each_safe (link, &conn->ids)
        remove_id(&conn->quic->ids, LIST_ENTRY(link, struct quic_id, conn_link));
}

struct skein_quic_conn *
quic_ids_find(const struct quic_ids *ids, enum quic_id_kind kind, const uint8_t *data, size_t count)
{
    struct quic_id *id = find(ids, kind, data, count);
    return id ? id->conn : NULL;
}

static uint32_t
check_of(const uint8_t *id)
{
    return crc32c(0, id, CHECKED_BYTES);
}

void
quic_id_generate(const struct skein_quic *quic, ngtcp2_cid *out_id)
{
    out_id->datalen = QUIC_ID_BYTES;
    skein_entropy(out_id->data, QUIC_ID_BYTES);
    if (quic->id_tag)
        wire_store(out_id->data, quic->id_tag, RELAY_TAG_BYTES);
    if (!quic->options.shards)
        return;
    out_id->data[0] = (uint8_t)skein_shard_index();
    wire_store(out_id->data + CHECKED_BYTES, check_of(out_id->data), 4);
}

int
quic_id_shard(const struct skein_quic *quic, const uint8_t *data, size_t count)
{
    bool ours = quic->options.shards && count == QUIC_ID_BYTES && data[0] < skein_shard_count() &&
                wire_load(data + CHECKED_BYTES, 4) == check_of(data);
    return ours ? data[0] : -1;
}

void
quic_reset_token(const struct skein_quic *quic, const uint8_t *id, size_t count, uint8_t *out_token)
{
    uint8_t digest[DIGEST_BYTES];
    digest_hmac_sha256(quic->secret, sizeof(quic->secret), id, count, digest);
    memcpy(out_token, digest, NGTCP2_STATELESS_RESET_TOKENLEN);
}
