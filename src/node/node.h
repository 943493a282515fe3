/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NODE_NODE_H
#define NODE_NODE_H

#include "node/loading.h"
#include "node/files.h"
#include "node/settings.h"
#include "skein/admin.h"
#include "skein/fiber.h"
#include "skein/process.h"

/*
 * One node of a cluster, for any service (docs/design/membership.md). `skein serve` and
 * skein/node.h are its two users, and each supplies a struct node_service.
 *
 *   node_init -> node_find_place -> node_start -> node_wait -> node_stop
 *                keys, ticket,      link, service,
 *                names, discovery   metrics, management
 *
 * Everything runs on shard 0. node_stop follows node_init whatever happens in between.
 */

/* The time for a step of the shutdown that waits for nobody, and the least for the replicas. */
#define NODE_STOP_NS UINT64_C(2000000000)

struct node;

/* A step of the shutdown. Its time limit follows from its phase. */
struct node_stop {
    enum skein_shutdown_phase phase;
    const char *name;
    int (*stop)(void *arg, uint64_t deadline_ns);
};

struct node_service {
    const char *name; /* for telemetry */
    /* The machine's `directory`, which is moved away when a removed node becomes a spare. */
    const struct replica_machine_ops *files;
    /* As node_directory_check, which it includes. It runs before a key is put in the directory. */
    int (*check_directory)(struct node *node, char out_why[512]);
    /* Open the replicas and the client ports, and set `replicas`, `addr` and `tls_addr`. It takes
     * settings->replica.link. After a failure nothing is open. */
    int (*open)(struct node *node, char out_why[512]);
    /* Complete @options, open the management API and set `admin`. */
    int (*manage)(struct node *node, struct skein_admin_options *options, char out_why[512]);
    /* Live settings have changed. It must not suspend. */
    void (*update)(struct node *node);
    /* What undoes `open` and `manage`, at most one step for each phase. Each gets the node. */
    const struct node_stop *stops;
    size_t stop_count;
    const char *version; /* for telemetry; NULL: Skein's */
    /* Runs after SIGTERM, before the first of those steps. It may suspend, and may be NULL. */
    void (*linger)(struct node *node);
};

struct node {
    /* Set before node_init. The settings are the start of those that their `config` has filled. */
    const struct node_service *service;
    struct node_settings *settings;

    /* Set by the service. */
    struct node_replicas *replicas;
    struct skein_addr addr, tls_addr; /* of its client ports; all zeros if there is no such port */
    struct skein_admin *admin;

    /* How much longer than usual node_stop waits for a cancelled step before it gives up. */
    uint64_t extra_grace_ns;

    struct node_scrape *scrape; /* NULL without a port for metrics alone */
    void (*on_standby)(void);   /* of node_find_place; a damaged node may wait as long */
    struct node_loading loading;
    char files[NODE_FILES_BYTES];
    struct skein_scope watch;
    struct skein_waitq ended;
    bool is_open, is_interrupted, has_ended, is_stopping;
    int failure;
    char why[512];
};

void node_init(struct node *node);

/*
 * node_find_place - load the key, and learn the node's number and peers. It suspends while a name
 * does not resolve, and on a standby until the cluster needs it. @on_standby may be NULL.
 * **Returns** 0, also after node_interrupt; an error with @out_why.
 */
int node_find_place(struct node *node, void (*on_standby)(void),
                    char out_why[512]) SKEIN_MUST_CHECK;

/* node_start - open the service. It does not wait for a leader. **Returns** 0; an error with
 * @out_why. */
int node_start(struct node *node, char out_why[512]) SKEIN_MUST_CHECK;

/* node_wait - suspend until the node has failed or was removed. **Returns** that error, with
 * @out_why; 0 after node_interrupt; -SKEIN_ECANCELED. */
int node_wait(struct node *node, char out_why[512]) SKEIN_MUST_CHECK;

/* node_interrupt - make node_find_place and node_wait return. */
void node_interrupt(struct node *node);

/* node_stop - stop in order, each step within its time. If the service is open, @extra, which may
 * be NULL, is a further step and gets @extra_arg. **Returns** 0; -SKEIN_EBUSY if a step is stuck.
 */
int node_stop(struct node *node, const struct node_stop *extra, void *extra_arg) SKEIN_MUST_CHECK;

#endif
