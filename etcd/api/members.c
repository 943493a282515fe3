/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The service Cluster. A member's id is its node number. Each member publishes its own client URL
 * through the log once it can serve, so the list has it also while that member is down. Clients
 * spread their calls over the listed URLs, so a witness has none, and a member that is about to be
 * removed withdraws its own.
 */
#include "etcd/state/members.h"

#include <stdio.h>

#include "etcd/api/handlers.h"
#include "etcd/proto/maintenance.pb-c.h"

enum { MEMBERS = 2 };
enum member_field { ID = 1, NAME, PEER_URLS, CLIENT_URLS, IS_LEARNER };

/* From the address that @node tells its peers, which lacks the scheme; "" if there is none. */
static void
make_url(struct etcd_server *server, uint32_t node, char out_url[ETCD_URL_BYTES])
{
    char address[SKEIN_NODE_ADDRESS_BYTES];
    out_url[0] = '\0';
    if (skein_node_client_address(server->node, node, address) == 0)
        snprintf(out_url, ETCD_URL_BYTES, "%s://%s", server->has_tls ? "https" : "http", address);
}

/* ---- publishing ---- */

/* A node that has published a URL and is no member any more, or 0. */
static uint32_t
find_gone(struct etcd_server *server, struct etcd_store *store)
{
    struct skein_member members[SKEIN_REPLICA_NODES_MAX];
    uint32_t count = skein_members_list(skein_node_replica(server->node), members), gone = 0;
    struct etcd_rows rows;
    etcd_rows_open(&rows, store, etcd_row(ETCD_ROW_CLIENT_URL));
    while (!gone && etcd_rows_next(&rows)) {
        gone = (uint32_t)etcd_row_take_number(store, &rows.key);
        for (uint32_t i = 0; i < count; i++)
            if (members[i].node == gone)
                gone = 0;
    }
    etcd_rows_close(&rows);
    return gone;
}

void
etcd_members_publish(struct etcd_server *server)
{
    Skeinetcd__Publish command = SKEINETCD__PUBLISH__INIT;
    char own[ETCD_URL_BYTES] = "", published[ETCD_URL_BYTES];
    struct skein_node_status status;
    struct etcd_store *store;
    if (!server->is_ready || etcd_server_store(server, ETCD_ANY_AGE, &store))
        return;
    skein_node_status(server->node, &status);
    if (status.edition < ETCD_EDITION_PUBLISH || status.leader_node == 0)
        return;
    if (!server->is_leaving)
        make_url(server, status.node, own);
    (void)etcd_member_url(store, status.cluster_id, status.node, published);
    if (strcmp(own, published) != 0) {
        command.node = status.node;
        command.url = own;
    } else if (status.leads) {
        command.node = find_gone(server, store);
        command.is_gone = true;
    }
    /* Without the read, a follower would repeat the command until it has applied the first. */
    if (command.node != 0 && !etcd_server_write_own(server, ETCD_COMMAND_PUBLISH, &command.base))
        (void)etcd_server_store(server, ETCD_LINEARIZABLE, &store);
}

/* ---- listing ---- */

static void
find_url(struct etcd_server *server, struct etcd_store *store, const struct skein_member *member,
         char out_url[ETCD_URL_BYTES])
{
    struct skein_node_status status;
    skein_node_status(server->node, &status);
    out_url[0] = '\0';
    if (skein_node_is_witness(server->node, member->node) ||
        etcd_member_url(store, status.cluster_id, member->node, out_url))
        return;
    /* Nothing is published until all members run a version that does so. A learner that has not
     * published since then is still catching up. */
    if (member->votes || (server->is_ready && status.edition < ETCD_EDITION_PUBLISH))
        make_url(server, member->node, out_url);
}

static void
put_member(struct etcd_buffer *out, const struct skein_member *member, const char *client_url)
{
    char text[sizeof(member->addr) + 16];
    size_t begin = etcd_nest_begin(out, MEMBERS);
    etcd_put_number(out, ID, member->node);
    snprintf(text, sizeof(text), "node-%u", member->node);
    etcd_put_bytes(out, NAME, etcd_text(text));
    snprintf(text, sizeof(text), "skein://%.63s", member->addr);
    etcd_put_bytes(out, PEER_URLS, etcd_text(text));
    etcd_put_bytes(out, CLIENT_URLS, etcd_text(client_url));
    etcd_put_number(out, IS_LEARNER, !member->votes);
    etcd_nest_end(out, begin);
}

/* Any user may ask. */
enum etcd_error
etcd_handle_members(struct etcd_call *call, void *message)
{
    const Etcdserverpb__MemberListRequest *request = message;
    struct etcd_server *server = call->server;
    struct skein_member members[SKEIN_REPLICA_NODES_MAX];
    struct etcd_store *store;
    enum etcd_error error = request->linearizable ? etcd_server_probe(server, true) : ETCD_OK;
    if (!error)
        error = etcd_call_as_user(call, ETCD_ANY_AGE, &store);
    if (error)
        return error;
    uint32_t count = skein_members_list(skein_node_replica(server->node), members);
    struct etcd_buffer *out = etcd_call_begin(call, 0);
    for (uint32_t i = 0; i < count; i++) {
        char url[ETCD_URL_BYTES];
        find_url(server, store, &members[i], url);
        put_member(out, &members[i], url);
    }
    return etcd_call_send(call, 0);
}
