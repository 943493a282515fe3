/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ADMIN_ROOT_H
#define ADMIN_ROOT_H

#include "cluster/admin/access.h"
#include "replica/membership/cluster_id.h"
#include "replica/submit.h"
#include "skein/fiber.h"

/*
 * A node's access to the root's registry, which has the users, tokens, grants and journals. The
 * layers above use it alike whether or not the node is a member (docs/design/membership.md).
 *
 *   member:      its own registry, which follows the log
 *   data node:   a copy of the records, which a long poll keeps current; changes go to a member
 *
 * A member whose log has fallen behind also goes by a copy, which it gets from any other node.
 * root_follow.c says when the records may be trusted, and root_file.c keeps them across a restart.
 *
 * Everything runs on shard 0, and needs no JSON.
 */

struct history_keeper;
struct partition_shard;
struct peer_request;

/* The first byte of a request of PEER_REGISTRY. */
enum root_service {
    ROOT_RECORDS, /* u64 version | u8 waits; the reply: u64 version | u64 log time | any records */
    ROOT_UPDATE,  /* a registry update */
    ROOT_SNAPSHOT = 3, /* the reply: the cluster's id | the whole registry */
    ROOT_RULES         /* to any node, as PEER_RULES (root_follow.c) */
};

/* What a node's own flags say about its clients. The values are sent between nodes. */
enum root_guard {
    ROOT_UNGUARDED, /* nothing, so the cluster decides whether they need credentials */
    ROOT_GUARDED,   /* they need a password or a certificate */
    ROOT_OPEN       /* --allow-open-node */
};

/* How far a node may trust its records. */
enum root_trust {
    ROOT_UNKNOWN, /* it may have had newer records, or may be about to be told of them */
    ROOT_KNOWN, /* they are the newest that it can get, which suffices for status and stale data */
    ROOT_FRESH  /* they are about as new as any data that it can reach */
};

struct root_access {
    struct replica *replica;            /* group 0; NULL on a data node */
    struct partition_shard *partitions; /* NULL if the node runs without partitions */
    struct history_keeper *history;     /* the node's; may be NULL */
    uint16_t swap_edition; /* the first state machine edition that allows REGISTRY_SWAP */

    enum root_guard guard; /* set by the service before it serves a client */

    /* A copy of the registry's records. A data node always uses it, and a member while its own
     * registry is older or is being replaced. */
    struct table *copy;
    uint64_t copy_count;     /* how often the copy has been replaced */
    uint64_t copied_version; /* the version of the registry that was copied; 0 if it is unknown */
    bool is_current;         /* the node has caught up with the leader since it started */
    bool is_known;           /* ROOT_KNOWN */
    uint64_t confirmed_ns;   /* the records were current at this time; 0 if they never were */
    uint64_t fresh_until_ns; /* ROOT_FRESH */
    /* On a data node, the cluster's time as it was last told, and when; 0 if it never was. */
    uint64_t told_time_ms, told_ns;
    struct {
        const char *dir;
        bool exists, is_damaged;
        uint32_t checksum;
    } file;
    struct skein_waitq changed; /* woken when the copy is replaced or the trust rises */
    struct skein_scope scope;
    /* Set by the service: a client without credentials may do everything with the data. */
    bool serves_anybody;
    /* Although the records could not be confirmed, a partition within reach could commit, and one
     * of the nodes had clients that do not depend on the records. Each holds until its time. */
    uint64_t serving_until_ns, outrun_until_ns;
    /* The callback that root_access_watch has set. */
    void (*on_change)(void *arg);
    void *change_arg;
};

/* root_access_init - @replica may be NULL, and is borrowed. */
void root_access_init(struct root_access *root, struct replica *replica);
/* root_access_start - read the records that were saved in @data_dir, which is borrowed, and follow
 * the root. Suspends. **Returns** as skein_spawn. */
int root_access_start(struct root_access *root, const char *data_dir) SKEIN_MUST_CHECK;
/* root_access_connect - use @partitions to reach the other nodes. */
void root_access_connect(struct root_access *root, struct partition_shard *partitions);
/* root_access_watch - call @on_change, which must not suspend, when a record may have changed. Only
 * root_access_version shows that a snapshot has replaced a member's records. */
void root_access_watch(struct root_access *root, void (*on_change)(void *arg), void *arg);
/* root_access_stop - stop following the root. Call it before the partitions stop. Suspends. */
void root_access_stop(struct root_access *root);
void root_access_deinit(struct root_access *root);

/* root_access_view - the node's current records. The view's registry is NULL if the node has none
 * now. Do not keep the view across a suspension. */
struct access_view root_access_view(const struct root_access *root);
/* root_access_now_ms - the cluster's time (replica/cluster_time.h). */
uint64_t root_access_now_ms(const struct root_access *root);
/* root_access_version - a number that changes whenever the view does; 0 if there is no registry. */
uint64_t root_access_version(const struct root_access *root);
enum root_trust root_access_trust(const struct root_access *root);
/* root_access_is_outrun - whether the records are not fresh, while the nodes' own users may still
 * be writing to a partition. Even a stale read could then return much newer data. */
bool root_access_is_outrun(const struct root_access *root);
bool root_access_is_members_key(const struct root_access *root, const struct skein_public_key *key);
/* root_access_key_role - return the role of @key. A member's key has the admin role unless a grant
 * gives it another. No other key has a role while the trust is ROOT_UNKNOWN. */
enum skein_role root_access_key_role(const struct root_access *root,
                                     const struct skein_public_key *key);

/* The functions below suspend. */

/* root_access_await - wait until the node has @trust in its records. **Returns** 0;
 * -SKEIN_ENOLEADER at the deadline; another error of control_catch_up. */
int root_access_await(struct root_access *root, enum root_trust trust,
                      uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* root_access_sync - wait for every change that was acknowledged before the call. **Returns** as
 * control_catch_up. */
int root_access_sync(struct root_access *root, uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* root_access_update - apply @update to the registry. **Returns** as control_update. */
int root_access_update(struct root_access *root, const struct registry_update *update,
                       uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* root_access_snapshot - the current registry with its journals, for a backup.
 * **Ownership**: close @out_registry. **Returns** as root_access_sync. */
int root_access_snapshot(struct root_access *root, uint64_t deadline_ns,
                         struct table **out_registry,
                         uint8_t out_cluster_id[CLUSTER_ID_BYTES]) SKEIN_MUST_CHECK;

/* root_access_serve - a member's handler of PEER_REGISTRY. */
int root_access_serve(void *arg, const struct peer_request *request, struct wire_writer *reply);

/* ---- between root.c, root_follow.c and root_file.c ---- */

#define ROOT_LOOK_NS UINT64_C(250000000)

/* root_set_copy - store @records, the output of registry_export for the registry of @version, as
 * the node's copy. **Returns** false if they are malformed. */
bool root_set_copy(struct root_access *root, struct bytes records, uint64_t version);
/* root_registry_version - the version of the registry that the view shows; 0 without one. */
uint64_t root_registry_version(const struct root_access *root);
/* root_confirm - the view was current at @at_ns. */
void root_confirm(struct root_access *root, uint64_t at_ns);
/* root_catch_up - control_catch_up, which also confirms the view. */
int root_catch_up(struct root_access *root, uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* root_fetch - get the current records from a member. With @waits it holds its reply for a second,
 * unless they change. **Returns** as directory_call_member. */
int root_fetch(struct root_access *root, bool waits, uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* root_file_read - the records that the node in @dir has saved, for registry_import.
 * **Returns** as smallfile_read. */
int root_file_read(const char *dir, struct bytes *out_records, char out_why[512]) SKEIN_MUST_CHECK;
void root_file_load(struct root_access *root);
void root_file_main(void *root);

#endif
