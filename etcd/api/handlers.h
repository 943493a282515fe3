/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ETCD_API_HANDLERS_H
#define ETCD_API_HANDLERS_H

#include "etcd/api/server.h"
#include "etcd/state/commands.h"

/* The handlers of the methods, and what they have in common (call.c). */

typedef enum etcd_error etcd_handler(struct etcd_call *call, void *message);

/* call.c: the request is the method's command. */
etcd_handler etcd_handle_write;
/* kv.c */
etcd_handler etcd_handle_range, etcd_handle_put, etcd_handle_delete, etcd_handle_txn,
    etcd_handle_compact;
/* watch.c */
etcd_handler etcd_handle_watch;
/* lease.c */
etcd_handler etcd_handle_grant, etcd_handle_keep_alive, etcd_handle_time_to_live,
    etcd_handle_leases;
/* members.c */
etcd_handler etcd_handle_members;
/* maintenance.c */
etcd_handler etcd_handle_status, etcd_handle_alarm, etcd_handle_defragment, etcd_handle_hash,
    etcd_handle_hash_kv, etcd_handle_move_leader;
/* snapshot.c */
etcd_handler etcd_handle_snapshot;
/* election.c */
etcd_handler etcd_handle_lock, etcd_handle_unlock, etcd_handle_campaign, etcd_handle_proclaim,
    etcd_handle_leader, etcd_handle_observe, etcd_handle_resign;
/* auth.c */
etcd_handler etcd_handle_auth_enable, etcd_handle_auth_status, etcd_handle_authenticate,
    etcd_handle_user_add, etcd_handle_user_password, etcd_handle_user_get, etcd_handle_user_list,
    etcd_handle_role_get, etcd_handle_role_list;

/* ---- the state ---- */

/* etcd_call_login - etcd_context_login for the caller. A stream whose credentials were good earlier
 * gets ETCD_LOGIN_ENDED, or ETCD_PERMISSION_DENIED if its user was deleted. */
enum etcd_error etcd_call_login(struct etcd_call *call, struct etcd_context *context);

/* etcd_call_query - run @read on a snapshot with the caller's rights, and send its response. */
enum etcd_error etcd_call_query(struct etcd_call *call, enum etcd_freshness freshness,
                                etcd_apply_fn *read, const void *message);

/* These are etcd_server_store, for a caller who may read @keys, is logged in, or has all rights. */
enum etcd_error etcd_call_as_reader(struct etcd_call *call, enum etcd_freshness freshness,
                                    struct etcd_keys keys, struct etcd_store **out_store);
enum etcd_error etcd_call_as_user(struct etcd_call *call, enum etcd_freshness freshness,
                                  struct etcd_store **out_store);
enum etcd_error etcd_call_as_admin(struct etcd_call *call, enum etcd_freshness freshness,
                                   struct etcd_store **out_store);

/* etcd_call_write - replicate @message, or with NULL the request itself, in the caller's name. */
enum etcd_error etcd_call_write(struct etcd_call *call, enum etcd_command kind,
                                const ProtobufCMessage *message, struct etcd_reply *out_reply);
/* etcd_call_write_and_respond - the same for the method's command, whose reply is the response. */
enum etcd_error etcd_call_write_and_respond(struct etcd_call *call,
                                            const ProtobufCMessage *message);

/* etcd_new_lease_id - a random, positive id. */
int64_t etcd_new_lease_id(void);
/* etcd_call_await_sweep - wait until the history that is compacted now has been freed. */
enum etcd_error etcd_call_await_sweep(struct etcd_call *call);

/* ---- responses ---- */

/* etcd_call_put_header - append the field `header` to call->out. */
void etcd_call_put_header(struct etcd_call *call, int64_t revision);
/* etcd_call_begin - empty call->out, put a header in it, and return it for the other fields. */
struct etcd_buffer *etcd_call_begin(struct etcd_call *call, int64_t revision);
/* etcd_call_send - send call->out, and empty it. @remaining_bytes of the response follow. */
enum etcd_error etcd_call_send(struct etcd_call *call, size_t remaining_bytes);
/* etcd_call_respond - send a header and the other fields of @message, which may be NULL. */
enum etcd_error etcd_call_respond(struct etcd_call *call, int64_t revision,
                                  const ProtobufCMessage *message);

/* ---- long calls (waits.c) ---- */

/* etcd_call_check - the error with which a long call has to end now, or ETCD_OK. */
enum etcd_error etcd_call_check(const struct etcd_call *call);
/* etcd_call_wait - wait for @queue, which may be NULL, or for @deadline_ns. With a queue, it also
 * returns when that check would fail, or when users, roles or settings have changed. */
enum etcd_error etcd_call_wait(struct etcd_call *call, struct skein_waitq *queue,
                               uint64_t deadline_ns);
/* etcd_call_wait_input - the same, but also return when the transport has input. */
enum etcd_error etcd_call_wait_input(struct etcd_call *call, struct skein_waitq *queue,
                                     uint64_t deadline_ns);

/* etcd_call_has_old_login - whether users or roles have changed since etcd_call_login. */
static inline bool
etcd_call_has_old_login(const struct etcd_call *call)
{
    return call->auth_epoch != etcd_auth_epoch(call->server->meta);
}

#endif
