/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ADMIN_INSIGHT_H
#define ADMIN_INSIGHT_H

#include "base/bytes.h"
#include "peer/figures.h"
#include "skein/admin.h"
#include "skein/health.h"
#include "skein/net.h"

/* What the dashboard learns from the parts of a node that this layer does not know. */

struct json_t;

/* admin_figure - a JSON figure of @report, or NULL. It is borrowed until the figure is replaced. */
struct json_t *admin_figure(const struct node_report *report, enum figure figure);
/* admin_put_figure, admin_append_figure - set a JSON figure, or add an item to one that is a list.
 * **Ownership**: they take @value. */
void admin_put_figure(struct node_report *report, enum figure figure, struct json_t *value);
void admin_append_figure(struct node_report *report, enum figure figure, struct json_t *value);

/* A request to browse keys, and whose it is. Without a `secret`, the caller has the role admin, and
 * the rules of `user` if that exists. */
struct admin_browse {
    const struct json_t *args;
    const char *user, *secret; /* a password with its user, or a token */
    struct skein_addr client;
    uint64_t deadline_ns;
    /* The result is a JSON object, or a line that explains the error. */
    struct json_t *result;
    char why[512];
};

/* Each function gets the `arg` of the options. */
struct admin_store {
    /* Adds the store's figures to this node's report. */
    void (*describe)(void *arg, struct node_report *report);
    /* These suspend. **Returns** 0; -EACCES; -SKEIN_EREFUSED; an error of a read. */
    int (*browse_keys)(void *arg, struct admin_browse *browse);
    int (*browse_value)(void *arg, struct admin_browse *browse);
    /* Its `args` are an array with the "contended_keys" of all nodes. */
    int (*browse_contended)(void *arg, struct admin_browse *browse);
};

/* admin_use_store - @store is static. */
void admin_use_store(struct skein_admin *admin, const struct admin_store *store);

struct tls_watch;
/* admin_report_certificates - add what expires on the TLS port of @watch, if there is one. */
void admin_report_certificates(struct node_report *report, const char *port,
                               const struct tls_watch *watch);

struct slow_command;
struct txn_contention;
/* admin_report_slow, admin_report_contended - add these to @report. The commands are the newest
 * first, and @sum is a result of txn_contention_add. */
void admin_report_slow(struct node_report *report, const struct slow_command *commands,
                       uint32_t count);
void admin_report_contended(struct node_report *report, const struct txn_contention *sum);
/* admin_report_activity - add both for a typed service, and nothing for any other. */
void admin_report_activity(const struct skein_admin *admin, struct node_report *report);
/* admin_sum_contended - the result of list-contended-keys for the @entries of all reports.
 * @may_read selects the keys, and may be NULL. */
struct json_t *admin_sum_contended(const struct json_t *entries,
                                   bool (*may_read)(const void *arg, struct bytes key),
                                   const void *arg);

/* Stores the nodes that wait to replace a member, and returns how many it stored. */
struct skein_cluster_member;
typedef size_t admin_standbys_fn(void *arg, struct skein_cluster_member *out_members,
                                 size_t count_max);
/* admin_use_standbys - @arg outlives @admin. */
void admin_use_standbys(struct skein_admin *admin, admin_standbys_fn *list, void *arg);

/* A problem that discovery sees, for the cluster's health. Its texts are borrowed for the call. */
struct admin_finding {
    const char *code;
    bool is_warning;     /* or else a notice */
    const char *subject; /* findings of several nodes with the same code and subject are one */
    const char *fix, *message;
};
typedef void admin_finding_fn(void *arg, const struct admin_finding *finding);
/* Calls @add for each present finding, and does not suspend. */
typedef void admin_discovery_fn(void *arg, admin_finding_fn *add, void *add_arg);
/* admin_use_discovery - @arg outlives @admin. */
void admin_use_discovery(struct skein_admin *admin, admin_discovery_fn *find, void *arg);

struct adapter;

/* What the node of a service keeps. All of it outlives the management API. */
struct admin_service {
    bool (*is_password)(void *arg, const char *password); /* of the admin "default" */
    void *arg;
    const char *password_failure;       /* why their file is not in use, or "" */
    const struct tls_watch *client_tls; /* zeroed without TLS */
    const struct adapter *machine;      /* for its problems */
    bool has_handlers;                  /* of skein/handler.h */
};
void admin_use_service(struct skein_admin *admin, struct admin_service service);

/* admin_typed_machine - the service's machine if it has a schema, or else NULL. */
const struct adapter *admin_typed_machine(const struct skein_admin *admin);

/* A service's messages, in the partitions that this node leads. */
struct admin_outbox {
    uint64_t waiting_count, later_count, failed_count, bytes;
    uint64_t age_ms;       /* of the oldest that waits */
    uint64_t used_percent; /* of the limit, in the fullest partition */
    uint32_t oldest_partition, fullest_partition;
};
/* It runs on shard 0, and may suspend. */
typedef void admin_outbox_fn(void *arg, struct admin_outbox *out);
/* admin_use_outbox - for a service that sends messages. @arg outlives @admin. */
void admin_use_outbox(struct skein_admin *admin, admin_outbox_fn *measure, void *arg);
/* admin_report_outbox - add the figures and the problems of such a service to @report. */
void admin_report_outbox(const struct skein_admin *admin, struct node_report *report);

struct admin_insight {
    struct admin_service service;     /* zeroed for the store */
    const struct admin_store *store;  /* NULL for another state machine */
    admin_standbys_fn *list_standbys; /* NULL without automatic recovery */
    void *standbys_arg;
    const char *files;                     /* or NULL */
    admin_discovery_fn *find_in_discovery; /* NULL without --discover */
    void *discovery_arg;
    admin_outbox_fn *measure_outbox; /* NULL unless the service sends messages */
    void *outbox_arg;
};

struct http_readiness;

/* admin_use_readiness - include the phase of a node's ports, and the checks of its shard hooks, in
 * the probes. @readiness is borrowed. */
void admin_use_readiness(struct skein_admin *admin, const struct http_readiness *readiness);
/* admin_is_healthy - run the node's own checks, without suspending. **Returns** whether all pass,
 * or else the name of the first that fails in @out_failed. */
bool admin_is_healthy(struct skein_admin *admin, enum skein_health_probe probe,
                      char out_failed[64]);

/* admin_use_files - report which files the node runs (node/files.h). @text is borrowed. */
void admin_use_files(struct skein_admin *admin, const char *text);

#endif
