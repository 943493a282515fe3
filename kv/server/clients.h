/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_CLIENTS_H
#define KV_CLIENTS_H

#include "base/hash/table.h"
#include "base/list.h"
#include "core/io/poll_set.h"
#include "skein/fiber.h"
#include "skein/net.h"

/* The listening sockets, and the connections that they have accepted (server.c). */

struct kv_ports {
    /* They have no limit, so that a client beyond client_count_max gets an error reply. */
    struct skein_acceptor acceptor, tls_acceptor;
    struct skein_addr addr; /* of the TLS port if there is no other */
    struct skein_addr tls_addr;
};

struct kv_clients {
    struct skein_list open;  /* struct kv_conn, oldest first */
    struct skein_list done;  /* for the reaper fiber to join and free */
    struct poll_set parked;  /* idle ones, which get a new fiber from the reaper */
    uint32_t count;          /* of `open`, on the main server */
    uint32_t peak_count;     /* of those, since memory was last given back */
    uint32_t waiting_count;  /* those whose commands are submitted */
    uint32_t api_call_count; /* fibers of the management API that are submitting a command */
    uint64_t last_id;
    struct skein_waitq reaper_q, empty_q;
    bool reaper_ends;
    struct hash_table by_id; /* the connections of `open`, on the main server */
    /* What INFO has last found by looking at all connections, and when. */
    struct kv_clients_survey {
        uint64_t made_ns;
        size_t input_bytes_max, output_bytes_max;
        uint32_t watching_count;
    } survey;
};

#define KV_CONN_NAME_BYTES_MAX 128

/* What CLIENT LIST shows of a connection, besides the state of its features. */
struct kv_conn_info {
    uint64_t opened_ns, command_count;
    const struct kv_command *last_command; /* unknown commands do not count; NULL: none */
    char name[KV_CONN_NAME_BYTES_MAX + 1];
    char lib_name[KV_CONN_NAME_BYTES_MAX + 1];
    char lib_version[KV_CONN_NAME_BYTES_MAX + 1];
};

#endif
