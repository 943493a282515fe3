/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_ADMIN_H
#define SKEIN_ADMIN_H

#include "skein/proposal.h"
#include "skein/replica.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * The management API, roles, events and dashboard of `skein serve`, for your own replicated
 * service (docs/store/management.md).
 *
 *     struct skein_admin_options options = SKEIN_ADMIN_OPTIONS_INIT;
 *     options.http_listen = "127.0.0.1:8080";
 *     rc = skein_admin_open(&admin, replica, &options, why);
 *     rc = skein_admin_publish(admin, "import.done", "42 rows imported", NULL, deadline_ns);
 *     skein_admin_close(admin);
 *     skein_replica_close(replica, deadline_ns);
 *
 * A node with a key also serves the API over QUIC, on its peer port. Open it on every node, so that
 * each can show and reach the others. All functions and callbacks run on the replica's shard, in a
 * fiber with a stack of SKEIN_STACK_LARGE.
 */

struct skein_admin;
struct skein_config;
struct skein_health;
struct skein_histogram;
struct skein_tls_options;

/* Each role includes the ones before it. */
enum skein_role {
    SKEIN_ROLE_NONE,
    SKEIN_ROLE_OBSERVER,       /* reads the cluster's status, health and events */
    SKEIN_ROLE_MONITOR,        /* reads metrics, configuration, and facts on logs and backups */
    SKEIN_ROLE_MEMBER_MANAGER, /* changes members and leaders */
    SKEIN_ROLE_ADMIN           /* does everything, which includes reading and writing data */
};

/* skein_role_name - "none", "observer", "monitor", "member-manager" or "admin". Runs anywhere. */
const char *skein_role_name(enum skein_role role);

enum skein_admin_action { SKEIN_ADMIN_GET, SKEIN_ADMIN_PUT, SKEIN_ADMIN_DELETE };

/* A request to /api/v1/keys. */
struct skein_admin_key_call {
    enum skein_admin_action action;
    const char *key;   /* UTF-8 without control characters */
    const void *value; /* to put */
    size_t value_bytes;
    const struct skein_proposal_metadata *metadata; /* for skein_replica_propose; may be NULL */
    uint64_t deadline_ns;
    /* Results. The value that was found comes from skein_alloc, and the caller frees it. */
    void *found;
    size_t found_bytes;
    char why[SKEIN_WHY_BYTES_MAX]; /* may explain an error */
    uint64_t reserved[8];
};

#define SKEIN_ADMIN_LATENCY_COUNT 2

/* What the dashboard shows of the service. Each field is preset, so set only what you know. */
struct skein_admin_usage {
    uint64_t request_count; /* since the start; preset to the commands submitted on this node */
    int64_t key_count;      /* preset to -1, which means that there is no such number */
    const char *warning;    /* a problem to show without failing a probe; preset to NULL */
    /* Durations of all requests since the start, in nanoseconds. Borrowed; preset to NULL. */
    const struct skein_histogram *latencies[SKEIN_ADMIN_LATENCY_COUNT];
    uint64_t reserved[4];
};

/* Texts and `http_tls` are copied. `config`, `health` and `arg` are borrowed until the close. */
struct skein_admin_options {
    const char *http_listen; /* "127.0.0.1:8080"; port 0 picks a free one; NULL: no HTTP */
    const struct skein_tls_options *http_tls; /* NULL: plain HTTP */
    /* The role of HTTP requests without credentials. The cluster's own setting can lower it. Unless
     * `trust_network` is set, it applies only if `http_listen` is a loopback address. */
    enum skein_role anonymous_role;
    bool trust_network;
    /* refuse to add members outside loopback, unless the cluster has keys */
    bool loopback_peers_only;
    const char *backup_dir;      /* NULL: "backups" in the data directory */
    uint64_t timeout_ns;         /* for an operation that needs a leader */
    uint64_t value_bytes_max;    /* of a value to put */
    struct skein_config *config; /* for /api/v1/config; may be NULL */
    struct skein_health *health; /* further checks for /healthz and /readyz; may be NULL */

    /* Each callback may be NULL. Only `keys` may suspend. */
    void *arg;
    /* **Returns** 0; -SKEIN_ENOTFOUND if the key to get or delete does not exist; -SKEIN_EREFUSED;
     * or an error of skein_replica_propose. */
    int (*keys)(void *arg, struct skein_admin_key_call *call);
    /* Called once a second. */
    void (*usage)(void *arg, struct skein_admin_usage *usage);
    /* Checks HTTP basic authentication. **Returns** SKEIN_ROLE_NONE to refuse it. */
    enum skein_role (*check_password)(void *arg, const char *user, const char *password);
    /* Whether the service has logins of its own, and they are on. A client without credentials then
     * has at most the role monitor, on every port. */
    bool (*requires_login)(void *arg);
    uint64_t reserved[8];
};

#define SKEIN_ADMIN_OPTIONS_INIT                                                              \
    {                                                                                         \
        NULL, NULL, SKEIN_ROLE_ADMIN, false, false, NULL, 5000000000ull, 1048576, NULL, NULL, \
            NULL, NULL, NULL, NULL, NULL, SKEIN_ZEROED,                                       \
    }

/*
 * skein_admin_open - start serving the API for the node @replica. Suspends.
 * **Returns** 0, or with a line in @out_why: -SKEIN_EEXIST if it is open for this node already;
 * -SKEIN_EINVALID for a bad option; -EOPNOTSUPP in a build without the `json` feature; an error of
 * skein_http_server_start.
 */
int skein_admin_open(struct skein_admin **out_admin, struct skein_replica *replica,
                     const struct skein_admin_options *options,
                     char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* skein_admin_close - end all requests and free @admin, which may be NULL. Call it before
 * skein_replica_close, with no other call on @admin in progress. Suspends. */
void skein_admin_close(struct skein_admin *admin);

/* skein_admin_url - the dashboard's address, such as "http://127.0.0.1:8080"; "" without HTTP. */
const char *skein_admin_url(const struct skein_admin *admin);

/*
 * skein_admin_publish - add an event of the type "app.@type" to the replicated state, from where
 * every node delivers it. Suspends.
 * @type: 1 to 64 letters, digits, ".", "-" and "_". @message: a human-readable line, in UTF-8.
 * @data: the text of a JSON object, or NULL.
 * **Returns** 0; -SKEIN_EINVALID; -SKEIN_ETOOBIG beyond 8 KiB; an error of skein_replica_propose.
 */
int skein_admin_publish(struct skein_admin *admin, const char *type, const char *message,
                        const char *data, uint64_t deadline_ns) SKEIN_MUST_CHECK;

#ifdef __cplusplus
}
#endif

#endif
