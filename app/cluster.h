/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_CLUSTER_H
#define APP_CLUSTER_H

#include "app/nodes.h"
#include "app/tell.h"
#include "replica/membership/member_change.h"

/* skein cluster: what its files share. */

struct cluster_options {
    struct nodes nodes;
    uint64_t timeout_ns;
    bool wait, force, json;
    const char *data_dir; /* recover */
    bool accept_loss;
    uint64_t valid_s; /* invite */
    bool learner;
};

struct cluster {
    struct cluster_options options;
    const char *action;
    const char *argv[3 + REPLICA_NODES_MAX]; /* the SKEIN command; empty: show the members */
    uint32_t argc;
    uint64_t deadline_ns;
    uint32_t leader_at; /* who answered, in options.nodes */
    bool reached;       /* somebody answered */
    char note[256];
    struct tell tell;
};

/* cluster_ask - node @at's reply to a command. @out_reply: **Ownership**: kv_reply_deinit.
 * **Returns** 0, or as kv_client_call. */
int cluster_ask(struct cluster *cluster, uint32_t at, uint32_t argc, const char *const *argv,
                struct kv_reply *out_reply) SKEIN_MUST_CHECK;
/* cluster_members - what SKEIN MEMBERS says at node @at. @out_text: **Ownership**: bytes_unref.
 * **Returns** 0, or as kv_client_call. */
int cluster_members(struct cluster *cluster, uint32_t at, struct bytes *out_text) SKEIN_MUST_CHECK;
/* cluster_show - the members, from the leader if it answers, else from anybody. Returns the exit
 * status. */
int cluster_show(struct cluster *cluster);
/* cluster_refused - print why the cluster does not do it. Returns the exit status. */
int cluster_refused(struct cluster *cluster, const struct kv_reply *reply);
/* cluster_text_begins - whether @text begins with @word. */
bool cluster_text_begins(struct bytes text, const char *word);
/* cluster_transfer - transfer and stepdown, in all groups. The exit status. */
int cluster_transfer(struct cluster *cluster);
/* cluster_ask_leader - like cluster_ask, but every node is asked until one leads. */
int cluster_ask_leader(struct cluster *cluster, uint32_t argc, const char *const *argv,
                       struct kv_reply *out_reply) SKEIN_MUST_CHECK;
/* cluster_invite - print a ticket. Returns the exit status. */
int cluster_invite(struct cluster *cluster);
/* cluster_recover - a cluster that lost its quorum goes on from one directory. The exit status. */
int cluster_recover(const struct cluster *cluster);
/* One "member:" line of SKEIN MEMBERS, in its parts. */
struct cluster_member {
    unsigned node;
    char role[24], addr[REPLICA_PLACE_BYTES], id[24], state[16];
    char key[SKEIN_PUBLIC_KEY_TEXT_BYTES]; /* empty: it has none */
    unsigned leads;                        /* groups */
    int answers;
    uint64_t match;
};
/* cluster_member_parse - false: @line is another one. */
bool cluster_member_parse(const struct nodes_line *line, struct cluster_member *out_member);
/* cluster_print_string - as JSON. */
void cluster_print_string(const char *text);
/* cluster_print_result - how an action ended. */
void cluster_print_result(const struct cluster *cluster, const char *result, const char *note);

#endif
