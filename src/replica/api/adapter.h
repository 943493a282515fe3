/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_ADAPTER_H
#define REPLICA_ADAPTER_H

#include "base/list.h"
#include "replica/replica.h"
#include "skein/machine.h"

/*
 * A user's state machine (skein/replica.h, skein/machine.h) as a replica_machine_ops. The layers
 * above replace single functions in `ops`: partitions frame the commands, and a node the snapshots.
 */

/* A durable machine's folder in its Raft group's directory. The store's has the same name, which
 * the offline tools know. */
#define ADAPTER_DIR "table"

struct table_guard;

struct skein_reply {
    struct wire_writer *out;
};

struct adapter {
    struct replica_machine_ops ops; /* its config is this struct */
    struct skein_machine_ops user;
    struct skein_machine_extras extras;
    void *config;
    bool is_table;               /* replica/api/table_machine.h */
    bool wants_disk;             /* for a table without `is_durable` */
    struct bytes command_prefix; /* that `ops` expect before a user's command */
    void *owner;                 /* for a layer above */
};

/* What `ops.open` returns. */
struct adapted {
    struct adapter *adapter;
    void *user;
    const struct replica *replica; /* NULL in tests of the machine alone */
    struct skein_list tables;      /* that the user's machine opened with itself */
    uint64_t change_count;
    struct skein_waitq changed;
    struct skein_waitq *alarm;  /* of replica/log_timer.h */
    uint64_t timer_ms;          /* as the timer's fiber last saw it */
    int failure;                /* of `throttle`, or of the table */
    uint64_t next_complaint_ms; /* the log time from which a refused change is logged again */
};

/* adapter_extras - @extras of any release, or NULL, as this release's struct. */
struct skein_machine_extras adapter_extras(const struct skein_machine_extras *extras);
/* adapter_objection - why these, which may both be NULL, are no state machine; else NULL. */
const char *adapter_objection(const struct skein_machine_ops *ops,
                              const struct skein_machine_extras *extras);
/* adapter_init - for a machine without objection. @adapter must outlive its machines. */
void adapter_init(struct adapter *adapter, const struct skein_machine_ops *ops,
                  const struct skein_machine_extras *extras, void *config);
/* adapter_choose_storage - make `ops` durable if the machine wants that. Call it once the user's
 * config is complete, and not for a witness. */
void adapter_choose_storage(struct adapter *adapter);

/* The functions of `ops` that the layers above wrap. */
void adapter_apply(void *machine, const struct replica_command *command, struct wire_writer *out);
/* adapter_apply_guarded - adapter_apply, with a rule for the changes of a machine that is a table.
 */
void adapter_apply_guarded(struct adapted *adapted, const struct replica_command *command,
                           struct table_guard *guard, struct wire_writer *out);
void adapter_query(void *machine, const struct replica_command *command, struct wire_writer *out);
int adapter_save(void *machine, struct replica_sink *inner) SKEIN_MUST_CHECK;
/* adapter_load_with - call @load, a user's function that reads a snapshot. */
int adapter_load_with(struct adapted *adapted, int (*load)(void *user, struct skein_source *source),
                      struct replica_source *inner) SKEIN_MUST_CHECK;

/* adapter_cluster_id - the id that the public headers speak of. */
uint64_t adapter_cluster_id(const struct adapted *adapted);

#endif
