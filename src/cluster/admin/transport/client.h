/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ADMIN_CLIENT_H
#define ADMIN_CLIENT_H

#include "base/bytes.h"
#include "cluster/admin/operation.h"
#include "skein/quic.h"

/* A client of the management API, over either path. Its functions suspend, and need a large stack.
 */

struct admin_client;
struct replica_relays;

/* Everything is borrowed until the client is closed. */
struct admin_client_options {
    bool quic;
    const char *token;           /* or NULL */
    const char *user, *password; /* HTTP only; or NULL */
    struct skein_tls *tls;       /* HTTP: NULL for plaintext. QUIC: with the caller's raw key. */
    /* QUIC only; or NULL. With a relay, a target's port may be 0. */
    const struct replica_relays *relays;
};

struct admin_target {
    struct skein_addr addr;
    const char *host;            /* HTTP: as typed, for the Host header and the certificate */
    const char *tls_name;        /* HTTP: what the certificate covers, if not `host` */
    struct skein_public_key key; /* QUIC: the node's */
};

struct admin_request {
    const struct admin_operation *operation;
    json_t *args; /* borrowed; may be NULL */
    struct bytes value;
    bool follow;
    bool own_syntax; /* over RESP, avoid SKEIN API if possible, so that older nodes understand */
    uint64_t connect_ns; /* the most time for connecting; 0: until the deadline */
};

struct admin_response;

struct admin_client *admin_client_open(const struct admin_client_options *options);
/* admin_client_close - after its responses. @client may be NULL. */
void admin_client_close(struct admin_client *client);

/*
 * admin_client_send - send a request, and wait for the head of the response.
 * **Ownership**: admin_response_close. **Returns** the status; or a negative code, with a line in
 * @out_why, which is -SKEIN_EUNKNOWN if the node may have received the request.
 */
int admin_client_send(struct admin_client *client, const struct admin_target *target,
                      const struct admin_request *request, struct admin_response **out_response,
                      char out_why[512], uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* admin_response_of - a response that has arrived whole by another path: the JSON @result, or if
 * that is NULL a copy of @body. **Ownership**: takes @result. */
struct admin_response *admin_response_of(json_t *result, struct bytes body);

/* admin_response_read - like skein_stream_read, of the body. */
ssize_t admin_response_read(struct admin_response *response, void *data, size_t count,
                            uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* admin_response_json - the rest of the body; NULL if that is no JSON object. */
json_t *admin_response_json(struct admin_response *response, uint64_t deadline_ns);
/* admin_response_event - the next event that is followed. **Returns** 0, with NULL in *@out_event
 * for a sign of life; -SKEIN_EEOF at the end; an error of the transport. */
int admin_response_event(struct admin_response *response, json_t **out_event,
                         uint64_t deadline_ns) SKEIN_MUST_CHECK;
void admin_response_close(struct admin_response *response);

#endif
