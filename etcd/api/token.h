/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ETCD_API_TOKEN_H
#define ETCD_API_TOKEN_H

#include "etcd/state/access.h"

/* A token is, in hexadecimal, an HMAC-SHA-256 of the rest, the expiry in seconds since 1970 and the
 * password's revision as varints, and the user's name. */

#define ETCD_SECRET_BYTES 32

/* In both functions, @now_ms is the cluster's time, which one wrong clock does not change. */

/* etcd_token_put - append a token as @field, which with SKEIN_NEVER does not expire. False if
 * authentication is off or memory is out. */
bool etcd_token_put(struct etcd_buffer *out, unsigned field, struct etcd_store *store,
                    struct etcd_user user, uint64_t now_ms, uint64_t lifetime_ns);

/* etcd_token_verify - check the signature and the expiry. The name then lives in @arena. */
bool etcd_token_verify(struct etcd_store *store, const char *token, uint64_t now_ms,
                       struct etcd_arena *arena, struct etcd_user *out_user);

#endif
