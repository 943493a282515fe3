/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The packet entry point of two connected endpoints, in the simulator.
 *
 * A fuzzer cannot forge authentication tags, so this program replaces packet protection with none,
 * and its frames reach the established connection and the TLS handshake. The input is a series of
 *
 *     mode (1 byte) | length (1 byte) | bytes
 *
 * The mode says which endpoint receives the bytes, as what, and whether time passes afterwards.
 */
#include <stdlib.h>

#include "net/quic/internal.h"
#include "sim/world/world.h"

#define PROTOCOL "fuzz"
#define TAG_BYTES 16

enum { TO_CLIENT = 1, OTHER_PORT = 2, SHORT_PAUSE = 4, LONG_PAUSE = 8, FORM_SHIFT = 4 };
enum form { FORM_FRAMES, FORM_RAW, FORM_PADDED, FORM_INITIAL_FRAMES };

int
ngtcp2_crypto_encrypt_cb(uint8_t *out, const ngtcp2_crypto_aead *aead,
                         const ngtcp2_crypto_aead_ctx *context, const uint8_t *plaintext,
                         size_t bytes, const uint8_t *nonce, size_t nonce_bytes, const uint8_t *aad,
                         size_t aad_bytes)
{
    if (bytes > 0)
        memmove(out, plaintext, bytes);
    memset(out + bytes, 0, TAG_BYTES);
    return 0;
}

int
ngtcp2_crypto_decrypt_cb(uint8_t *out, const ngtcp2_crypto_aead *aead,
                         const ngtcp2_crypto_aead_ctx *context, const uint8_t *ciphertext,
                         size_t bytes, const uint8_t *nonce, size_t nonce_bytes, const uint8_t *aad,
                         size_t aad_bytes)
{
    if (bytes < TAG_BYTES)
        return NGTCP2_ERR_DECRYPT;
    memmove(out, ciphertext, bytes - TAG_BYTES);
    return 0;
}

int
ngtcp2_crypto_hp_mask_cb(uint8_t *out, const ngtcp2_crypto_cipher *cipher,
                         const ngtcp2_crypto_cipher_ctx *context, const uint8_t *sample)
{
    memset(out, 0, NGTCP2_HP_MASKLEN);
    return 0;
}

struct side {
    struct skein_key key;
    struct skein_quic *quic;
    struct skein_quic_conn *conn;
    struct skein_stream *stream;
    ngtcp2_cid id; /* what the other side's packets name */
};

struct run {
    const uint8_t *data;
    size_t size;
    struct side sides[2]; /* the server and the client */
    uint8_t packet_number;
    bool done;
};

static void
open_sides(struct side sides[2])
{
    struct skein_addr addr = {.ip = {[10] = 0xff, [11] = 0xff, [12] = 127, [15] = 1}};
    for (size_t i = 0; i < 2; i++) {
        struct skein_quic_options options = {
            .handshake_count_max = 8, .stream_count_max = 4, .stream_window_bytes = 1024};
        skein_assert(skein_key_generate(&sides[i].key) == 0);
        skein_assert(!skein_tls_open_why(&options.tls,
                                         &(struct skein_tls_options){.key = &sides[i].key}, NULL));
        skein_assert(skein_quic_open_why(&sides[i].quic, &addr, &options, NULL) == 0);
        skein_tls_close(options.tls);
    }
    struct side *server = &sides[0], *client = &sides[1];
    struct skein_quic_peer peer = {&server->key.public_key, NULL, &server->quic->local, 1};
    skein_assert(skein_quic_listen(server->quic, PROTOCOL) == 0);
    skein_assert(
        !skein_quic_connect(client->quic, &peer, PROTOCOL, &client->conn, NULL, SKEIN_NEVER));
    skein_assert(skein_quic_accept(server->quic, PROTOCOL, &server->conn, SKEIN_NEVER) == 0);
    skein_assert(skein_quic_stream_open(client->conn, &client->stream, SKEIN_NEVER) == 0);
    skein_assert(skein_quic_stream_accept(server->conn, &server->stream, SKEIN_NEVER) == 0);
    for (size_t i = 0; i < 2; i++)
        sides[i].id = *ngtcp2_conn_get_dcid(sides[1 - i].conn->ng);
}

static void
inject(struct run *run, uint8_t mode, const uint8_t *data, size_t count)
{
    struct side *to = &run->sides[mode & TO_CLIENT];
    uint8_t packet[QUIC_PACKET_BYTES_MIN] = {0};
    size_t at = 0, bytes = sizeof(packet);
    enum form form = mode >> FORM_SHIFT & 3;
    if (form == FORM_FRAMES) {
        packet[0] = 0x40;
        memcpy(packet + 1, to->id.data, QUIC_ID_BYTES);
        packet[1 + QUIC_ID_BYTES] = run->packet_number++;
        at = 2 + QUIC_ID_BYTES;
        bytes = at + count + 3 + TAG_BYTES;
    } else if (form == FORM_INITIAL_FRAMES) {
        /* Version 1, an ID of 8 bytes and one of none, no token, and 1182 bytes to follow. */
        static const uint8_t header[] = {0xc0, 0, 0, 0, 1, 8, [16] = 0x44, 0x9e};
        memcpy(packet, header, sizeof(header));
        packet[6] = mode >> 6;
        packet[sizeof(header)] = run->packet_number++;
        at = sizeof(header) + 1;
    } else if (form == FORM_RAW) {
        bytes = count;
    }
    memcpy(packet + at, data, count);
    struct quic_route route = {.local = to->quic->local,
                               .remote = run->sides[!(mode & TO_CLIENT)].quic->local};
    route.remote.port ^= mode & OTHER_PORT ? 0x100 : 0;
    uint8_t *exact = memcpy(malloc(bytes + !bytes), packet, bytes); /* so that overruns are seen */
    to->quic->now_ns = skein_now_ns();
    quic_receive(to->quic, &route, exact, bytes);
    free(exact);
}

/* A program that echoes, and that closes whatever else is opened. */
static void
use_side(struct side *side)
{
    char data[300];
    struct skein_stream *stream;
    ssize_t count = skein_stream_read(side->stream, data, sizeof(data), 0);
    (void)!skein_stream_write(side->stream, data, count > 0 ? (size_t)count : 0, 0);
    if ((count = skein_quic_datagram_recv(side->conn, data, sizeof(data), 0)) > 0)
        (void)!skein_quic_datagram_send(side->conn, data, (size_t)count);
    if (skein_quic_stream_accept(side->conn, &stream, 0) == 0)
        skein_stream_close(stream);
}

static int
feed(void *arg)
{
    struct run *run = arg;
    open_sides(run->sides);
    for (size_t at = 0, step = 0; at + 2 <= run->size && step < 64; step++) {
        uint8_t mode = run->data[at];
        size_t count = MIN(run->data[at + 1], run->size - at - 2);
        inject(run, mode, run->data + at + 2, count);
        at += 2 + count;
        if (mode & (SHORT_PAUSE | LONG_PAUSE)) {
            use_side(&run->sides[mode & TO_CLIENT]);
            skein_sleep(skein_deadline_in(mode & LONG_PAUSE ? 2 * SECOND_NS : MS_NS));
        }
    }
    /* Closing asserts that all memory and every promise of the budget has come back. */
    for (size_t i = 0; i < 2; i++) {
        skein_stream_close(run->sides[i].stream);
        skein_quic_conn_close(run->sides[i].conn);
        skein_quic_close(run->sides[i].quic, skein_deadline_in(100 * MS_NS));
    }
    return 0;
}

static void
on_exit_of_main(struct sim_host *host, int result)
{
    ((struct run *)host->main_arg)->done = true;
    sim_world_stop(host->world);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct run run = {.data = data, .size = size, .packet_number = 32};
    struct sim_world world;
    sim_world_open(&world, 1, NULL);
    struct sim_host *host = sim_host_add(&world, NULL);
    host->main_fn = feed;
    host->main_arg = &run;
    host->on_exit = on_exit_of_main;
    sim_host_start(host);
    skein_assert(sim_world_run(&world, 3600 * SECOND_NS) && run.done);
    sim_world_close(&world);
    return 0;
}
