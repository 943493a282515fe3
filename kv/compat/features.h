/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_COMPAT_FEATURES_H
#define KV_COMPAT_FEATURES_H

#include "kv/command/edition.h"

/*
 * The features that a server cannot use while the edition in force is old. No running peer is that
 * old (peer/oldest.h), but stored data can be, and so is a new log. The edition rises once
 * every member has reported, and until then an entry of a later edition must not be logged.
 */

struct kv_conn;
struct kv_part;
struct kv_server;
struct replica;

/* The value of a feature is the edition that brought it. */
enum kv_feature {
    /* Added in release 0.2.0. */
    KV_FEATURE_DATABASES = KV_EDITION_TYPES,
    KV_FEATURE_EVICTION = KV_EDITION_TYPES,
    KV_FEATURE_FUNCTIONS = KV_EDITION_TYPES,
    KV_FEATURE_PARTITIONS = KV_EDITION_TYPES,
    KV_FEATURE_SETTLED_POPS = KV_EDITION_TYPES, /* kv/server/blocking/block_session.h */
    /* Added in release 0.3.0. */
    KV_FEATURE_FEEDS = KV_EDITION_FIELDS,    /* see kv/server/pubsub/feed.h */
    KV_FEATURE_METADATA = KV_EDITION_FIELDS, /* writes to partitions carry metadata */
    KV_FEATURE_ORIGINS = KV_EDITION_FIELDS,  /* a batch names its tracking client */
    KV_FEATURE_USERS = KV_EDITION_USERS,
    /* Added in release 0.4.0. */
    KV_FEATURE_MULTI_FLAG = KV_EDITION_REDIS_8,      /* the flag kv_context.in_multi */
    KV_FEATURE_RETRY_RULES = KV_EDITION_REDIS_8,     /* kv_batch_checksum ignores rules */
    KV_FEATURE_SCRIPT_SHORTAGE = KV_EDITION_REDIS_8, /* a script carries an enum kv_lack */
    KV_FEATURE_TXN_TIME = KV_EDITION_TXN_TIME,       /* every transaction needs this */
    /* Added in release 0.5.0. */
    KV_FEATURE_SHARED_BATCHES = KV_EDITION_SHARED, /* kv/server/turn/turn.h */
    KV_FEATURE_JOINED = KV_EDITION_JOINED,         /* kv_context.is_joined */
    KV_FEATURE_WEIGH = KV_EDITION_WEIGH,           /* kv/machine/txn_commands.h */
    /* Added in release 0.10.0. */
    KV_FEATURE_MARKS = KV_EDITION_MARKS, /* kv/machine/keyspace/watched.h */
    KV_FEATURE_UNITS = KV_EDITION_UNITS, /* kv/machine/unit.h */
    /* SESSIONS_UNSTORED, whose log edition comes into force together with this one. */
    KV_FEATURE_UNSTORED_REPLIES = KV_EDITION_UNITS,
};

/* kv_server_has - whether every node is known to have @feature. */
bool kv_server_has(const struct kv_server *server, enum kv_feature feature);
/* kv_server_await - like kv_server_has, but waits if the edition is about to rise. Suspends. */
bool kv_server_await(const struct kv_server *server, enum kv_feature feature, uint64_t deadline_ns);
/* kv_conn_refuse_without - wait like kv_server_await. If @feature is still absent, reply NOTYET
 * and return true. */
bool kv_conn_refuse_without(struct kv_conn *conn, enum kv_feature feature);
/* kv_server_awaits_rules - whether a batch of writes that was built now would name older rules than
 * this release's, only because the cluster has just been restored or imported. */
bool kv_server_awaits_rules(struct kv_server *server);
/* kv_conn_refuse_old_rules - wait while that holds. If it outlasts the command's timeout, reply
 * with an error and return true. */
bool kv_conn_refuse_old_rules(struct kv_conn *conn);
/* kv_replica_has - whether one Raft group has @feature, as of its last applied entry. */
bool kv_replica_has(const struct replica *replica, enum kv_feature feature);

/* kv_compat_session_form - prepare a session's @batch for the first attempt (@form 0), or switch it
 * to another edition for a further attempt. Returns false if no edition is left to try. A retried
 * write must have the checksum of the original, which may have been sent before an upgrade, and
 * release 0.3.0 includes the user's rules in that checksum. Suspends. */
bool kv_compat_session_form(struct kv_conn *conn, struct wire_writer *batch, uint32_t form);

/* kv_compat_start_versions - unless @part is known to record key versions already, turn @batch into
 * a batch that makes it start recording them, and return true. The batch must then go through the
 * log. */
bool kv_compat_start_versions(const struct kv_server *server, const struct kv_part *part,
                              struct wire_writer *batch);
/* kv_compat_versions_started - record that the partition of @slot now keeps key versions. */
void kv_compat_versions_started(struct kv_server *server, uint16_t slot);

#endif
