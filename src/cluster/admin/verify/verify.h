/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ADMIN_VERIFY_H
#define ADMIN_VERIFY_H

#include "cluster/admin/admin.h"
#include "cluster/partition/report/verify_call.h"

/*
 * Comparing the replicas of every Raft group (docs/design/recovery.md).
 *
 *   verify.c          on the root's leader: passes, and the replacement of odd replicas
 *   verify_compare.c  one digest of one Raft group, and who differs in it
 *   verify_rounds.c   two digests instead, if a digest would stop the leader from serving
 *   verify_record.c   the replicated record of the passes and their findings
 *   verify_report.c   on every member: the operations, the problems and the metrics
 */

/* ---- verify_record.c ---- */

#define VERIFY_RECORD_NAME "verify"
#define VERIFY_REQUEST_NAME "verify-request"
#define VERIFY_FINDINGS_MAX 64u

/* The values are stored. */
enum verify_fault { VERIFY_DIFFERS, VERIFY_DAMAGED, VERIFY_NO_MAJORITY, VERIFY_FAULT_END };

struct verify_finding {
    uint32_t group;
    uint16_t node; /* 0 with VERIFY_NO_MAJORITY */
    enum verify_fault fault;
};

struct verify_record {
    /* Of the pass that is running, or else of the last one. */
    uint64_t request; /* the last one that was made before it began */
    bool is_running;
    uint32_t next_group, group_count;
    uint32_t found_count;   /* findings, including those that have been cured since */
    uint32_t skipped_count; /* replicas that it could not compare */
    struct verify_finding first_skipped;

    uint64_t ended_ms;    /* when a pass last ended, by the leader's clock; 0: never */
    uint64_t complete_ms; /* the same of a pass that skipped nothing */

    /* The replica that was last ordered to copy a peer's state. */
    struct verify_finding last_ordered;
    bool is_replacing;    /* no digest has been taken of it since */
    uint64_t replaced_ms; /* when one has shown it cured; 0: none has */
    uint64_t replaced_count;

    uint32_t finding_count;
    struct verify_finding findings[VERIFY_FINDINGS_MAX];
};

void verify_record_encode(struct wire_writer *out, const struct verify_record *record);
/* verify_record_decode - **Returns** false, with an empty record, if @value is malformed. */
bool verify_record_decode(struct bytes value, struct verify_record *out_record);
/* verify_record_read - as this node's registry has it; empty if there is none. */
void verify_record_read(const struct skein_admin *admin, struct verify_record *out_record);
/* verify_last_request - the number of the last request for a pass; 0 if there has been none. */
uint64_t verify_last_request(const struct skein_admin *admin);

/* ---- verify_compare.c ---- */

/* The replicas of one Raft group that hold data. A set of them has bit N for nodes[N]. */
struct verify_replicas {
    uint32_t group, count;
    uint16_t nodes[RAFT_MEMBERS_MAX];
};
_Static_assert(RAFT_MEMBERS_MAX <= 32, "a set of replicas is a uint32_t");

/* What one digest shows. */
struct verify_outcome {
    uint64_t index;
    uint32_t compared;     /* the replicas that have given a digest, or have found damage */
    uint32_t agreeing;     /* more than half of the undamaged replicas, or none */
    uint32_t odd, damaged; /* the damaged ones are among the odd */
    bool lacks_majority;   /* digests differ, and no majority shares one */
    bool has_mixed_editions;
};

/* verify_next_group - the lowest Raft group or partition from @from on; -1 if there is none. */
int64_t verify_next_group(const struct skein_admin *admin, uint32_t from);
/* verify_list_replicas - the count is 0 if the cluster has no such group. */
struct verify_replicas verify_list_replicas(const struct skein_admin *admin, uint32_t group);
/* verify_node_is_up - whether it is worth asking. */
bool verify_node_is_up(const struct skein_admin *admin, uint32_t node);
bool verify_has_one_version(const struct skein_admin *admin);
struct verify_outcome verify_judge(const struct digest_result *results, uint32_t count);

/* What one digest is to do. */
struct verify_order {
    const struct verify_replicas *replicas;
    /* It is called now and then, and may suspend. If it returns false, nothing is compared. */
    bool (*goes_on)(void *arg);
    void *arg;
    uint16_t spared_node; /* unless 0, the digest is a round without that node's replica */
    bool is_probe;        /* the round ends as soon as a replica turns out not to hold entries */
};

/* verify_digest - take a digest, and fill in a result for each replica. Suspends. **Returns** its
 * index; VERIFY_NO_ROUNDS if a probe has shown that rounds are needless; or 0. */
#define VERIFY_NO_ROUNDS UINT64_MAX
uint64_t verify_digest(struct skein_admin *admin, const struct verify_order *order,
                       struct digest_result out_results[RAFT_MEMBERS_MAX]);

/* ---- verify_rounds.c ---- */

/* The verifier, as a comparison sees it. */
struct verify_caller {
    bool (*goes_on)(void *arg); /* as in verify_order */
    /* on_lend - the leadership of the root's first Raft group is about to be lent to another node,
     * or that loan is over. */
    void (*on_lend)(void *arg, bool is_lent);
    void *arg;
};

/* verify_compare - compare all @replicas. Suspends. */
struct verify_outcome verify_compare(struct skein_admin *admin,
                                     const struct verify_replicas *replicas,
                                     const struct verify_caller *caller);

/* ---- verify_report.c ---- */

struct verify_gauges {
    int64_t age_s; /* of the last complete pass; -1 if there is none */
    uint32_t finding_count;
    uint64_t replaced_count;
    bool is_exported;
};

/* verify_describe - a sentence about @finding. **Returns** @out. */
const char *verify_describe(const struct skein_admin *admin, const struct verify_finding *finding,
                            char out[160]);
/* verify_gauges_tick - each second. */
void verify_gauges_tick(struct skein_admin *admin);

#endif
