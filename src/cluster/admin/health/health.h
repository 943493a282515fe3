/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ADMIN_HEALTH_H
#define ADMIN_HEALTH_H

#include <jansson.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/stat.h>

#include "cluster/member_list.h"
#include "cluster/partition/operator.h"

/*
 * The one judge of a cluster's health (docs/store/health.md). It runs on a member, on shard 0.
 *
 *   a node's own checks --> /readyz
 *        '--> its report, each second ----> health_nodes.c ---.    get-cluster: skein status,
 *                                                              +-> skein top, the dashboard
 *   read barriers --> each group's quorum -> health_groups.c -'    the metrics
 *                          '--> can-stop
 */

struct skein_admin;

/* The worst problem gives the verdict. A notice leaves the cluster ok. The metric has these values.
 */
enum health_severity { HEALTH_NOTICE, HEALTH_WARNING, HEALTH_CRITICAL };

struct health_figures {
    uint32_t worst;             /* enum health_severity */
    uint32_t tolerated_count;   /* any so many more nodes can fail */
    uint32_t missing_count;     /* voting replicas that should be current, and are not */
    uint32_t unavailable_count; /* Raft groups and partitions */
    uint32_t version_count, problem_count;
    int64_t clock_skew_ms; /* between the fastest and the slowest node */
};

struct health_node {
    uint32_t number;
    bool is_member, is_reachable;
    bool is_loading;     /* and so not reachable */
    bool is_undialable;  /* it runs, but another node cannot connect to it */
    bool is_unanswering; /* it was heard from lately, but has not answered for any replica now */
    bool has_warning;    /* a problem says what is wrong with it */
    const struct node_report *report; /* NULL unless it is recent */
};

struct health {
    struct skein_admin *admin;
    struct member_list members;
    struct partition_map_status map;
    uint32_t node_count;
    struct health_node nodes[SKEIN_PARTITION_NODES_MAX + RAFT_MEMBERS_MAX]; /* the members first */

    struct health_figures figures;
    bool is_partial;       /* this node cannot see the partitions */
    json_t *problems;      /* the worst first */
    uint32_t notice_count; /* at the end of `problems` */
    json_t *unavailable;   /* the numbers of those groups */
    json_t *short_groups;  /* the groups that lack current voters, each with its counts */
};

/* health_open - gather the evidence, which suspends for about two seconds at most, and judge it.
 * **Ownership**: health_close, before the caller suspends again. */
struct health *health_open(struct skein_admin *admin);
void health_close(struct health *health);
/* health_verdict - "ok", "degraded" or "unavailable". */
const char *health_verdict(const struct health *health);
/* health_lag - the entries that the leaders say member @node lacks; -1 if that is unknown. */
int64_t health_lag(const struct health *health, uint32_t node);

struct health_backup {
    int64_t age_s, age_s_max; /* both 0 if no backup is recorded */
};

struct health_shipping {
    int64_t lag_s, lag_s_max, gap_s, reach_s, damaged_count; /* all 0 if no shipping is recorded */
};

struct health_rehearsals {
    int64_t age_s, failed_count;
    bool exist;
};

/* Of this node's own history. */
struct health_history {
    int64_t reach_s, is_stopped, lacks_undo;
    bool is_exported;
};

/* The last figures, as metrics. Judging wakes every Raft group, so it happens only while
 * somebody reads the metrics, and rarely unless something changes. */
struct health_gauges {
    struct skein_admin *admin;
    struct health_figures figures;
    struct health_backup backup;
    struct health_shipping shipping;
    struct health_rehearsals rehearsals;
    struct health_history history;
    struct partition_copies copies;
    uint64_t judged_ns;  /* 0: never */
    uint64_t changed_ns; /* when the evidence or the verdict last changed */
    uint64_t evidence_digest;
    uint64_t wanted_until_ns; /* each reading of the metrics extends it */
    bool is_exported, is_refreshing;
    struct skein_waitq refreshed;
};
void health_gauges_init(struct skein_admin *admin);
/* health_copy_lag_seconds - by how much this node's replicas without a vote are behind at most.
 * **Returns** 0 if it has none; -1 if that is unknown. */
int64_t health_copy_lag_seconds(const void *gauges);
/* health_gauges_tick - each second: renew outdated figures in the background, or withdraw them. */
void health_gauges_tick(struct skein_admin *admin);

/* ---- between the judge's files ---- */

enum health_kind {
#define ROW(kind, ...) PROBLEM_##kind,
#include "cluster/admin/health/problem_rows.h"
#undef ROW
};

struct health_problem {
    enum health_kind kind;
    uint32_t node;   /* 0: the whole cluster */
    const char *fix; /* NULL if the message says it */
    bool is_mild;    /* one level less severe than its row says */
};
/* health_kind_of - the kind of a code in a node's report; PROBLEM_NODE_CHECK for an unknown one. */
enum health_kind health_kind_of(const char *code);
void health_add(struct health *health, struct health_problem problem, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* health_node - NULL if the cluster has no such node. */
struct health_node *health_node(struct health *health, uint32_t number);
void health_judge_nodes(struct health *health);
void health_judge_groups(struct health *health);
void health_judge_zones(struct health *health);
void health_judge_joining(struct health *health);
void health_report_joining(const struct skein_admin *admin, struct node_report *report);
/* health_log_own_wait - log why the leader does not promote this node. @next_ns starts at 0. */
void health_log_own_wait(const struct skein_admin *admin, uint64_t *next_ns);
void health_judge_digests(struct health *health);
void health_judge_discovery(struct health *health);
void health_judge_backup(struct health *health);
void health_backup_tick(struct skein_admin *admin);
void health_judge_history(struct health *health);
void health_judge_shipping(struct health *health);
void health_shipping_tick(struct skein_admin *admin);

/* ---- replaced.c ---- */

/* The folders in which a restore or a recovery has set a data directory's old files aside. These
 * functions ask the kernel, and block. */

#define REPLACED_PREFIX "replaced-"

/* replaced_is_name - whether an entry of a data directory is such a folder. */
bool replaced_is_name(const char *name);

/* replaced_walk - visit each regular file at or below @path, without following links. */
typedef void replaced_visit_fn(void *arg, const char *path, const struct stat *file);
void replaced_walk(const char *path, replaced_visit_fn *visit, void *arg);

/* replaced_bytes - the disk space that all such folders of @data_dir take. */
uint64_t replaced_bytes(const char *data_dir);
/* replaced_bytes_of - the same for any entries. @wants must refuse "." and "..". */
uint64_t replaced_bytes_of(const char *data_dir, bool (*wants)(const char *name));

/* ---- storage_risk.c ---- */

/* Why a data directory can lose writes although every sync has succeeded. */
struct storage_risk {
    const char *message, *fix;
};

/* storage_risk_find - a static value, or NULL if no risk is known. It blocks. */
const struct storage_risk *storage_risk_find(const char *data_dir);

#endif
