/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTKIT_RIG_H
#define TESTKIT_RIG_H

#include <limits.h>
#include <pthread.h>
#include <sched.h>
#include <stdatomic.h>
#include <sys/resource.h>

#include "base/units.h"
#include "skein/test/chaos.h"
#include "testkit/why.h"

#define RIG_SERVICE_COUNT_MAX 64
#define RIG_PORT_COUNT 3 /* of a service */
#define RIG_BURNER_COUNT 4
#define RIG_TOKEN_BYTES 48
/* A service may end under these. */
#define RIG_FATAL_FAULTS \
    (1u << SKEIN_FAULT_KILL | 1u << SKEIN_FAULT_DISK_FULL | 1u << SKEIN_FAULT_MEMORY)

/* ---- keeper.c: a process under a supervisor ---- */

struct keeper_plan {
    char *const *argv, *const *env;
    int output;                         /* for both streams; -1: share all three */
    int net_namespace, mount_namespace; /* -1: stay */
};

struct keeper {
    pid_t pid; /* of the service; 0: none. It cannot be reused before keeper_stop */
    pid_t supervisor;
    int socket;
};

/* keeper_start - returns 0, or the -errno of starting or executing. */
int keeper_start(struct keeper *keeper, const struct keeper_plan *plan);
/* keeper_poll - the exit code, or 128 plus the signal; -1 while the service runs. */
int keeper_poll(struct keeper *keeper);
/* keeper_signal_all - signal the service and all its descendants, also in other process groups. */
void keeper_signal_all(const struct keeper *keeper, int signal);
/* keeper_stop - kill the service and its descendants, and wait until they are gone. */
void keeper_stop(struct keeper *keeper);

/* ---- folder.c: the folder, and cleaning up after dead rigs ---- */

struct rig_folder {
    char path[PATH_MAX / 2];
    char token[RIG_TOKEN_BYTES]; /* the environment variable that marks the rig's processes */
    int lock;
    bool keep;
};

/* rig_folder_open - returns 0 or -errno. */
int rig_folder_open(struct rig_folder *folder);
void rig_folder_close(struct rig_folder *folder);
/* rig_folder_empty - remove what is below @path. Returns 0 or -errno. */
int rig_folder_empty(const char *path);

/* rig_visit_numbers - call @visit for each numeric name in a folder of /proc. It does not allocate,
 * so a forked child of a threaded program may call it. */
void rig_visit_numbers(const char *path, void (*visit)(pid_t pid, void *arg), void *arg);

/* ---- the rig ---- */

struct service {
    struct skein_rig_service options; /* its texts belong to the rig */
    const char *address, *dir, *log;
    const char *own_dir; /* how this process reaches `dir` */
    uint16_t port;       /* the first of RIG_PORT_COUNT */
    int mount_namespace, disk;

    struct keeper keeper;
    int status;    /* of its last run */
    bool expected; /* to be running */
    bool wanted, ready;
    uint64_t started_ns;
    off_t log_offset; /* at its last start */

    uint32_t faults;
    struct rlimit data_limit; /* before SKEIN_FAULT_MEMORY */
    cpu_set_t cpus;           /* before SKEIN_FAULT_CPU */
    pthread_t burners[RIG_BURNER_COUNT];
    int burner_count;
    atomic_bool burning;
};

struct skein_rig {
    uint64_t magic; /* base/usage.h */
    struct skein_rig_options options;
    struct rig_folder folder;
    int port_lock;
    uint16_t first_port;
    struct service services[RIG_SERVICE_COUNT_MAX];
    size_t service_count;
    void **owned;
    size_t owned_count, owned_capacity;
    char why[WHY_BYTES];
};

/* rig_find - NULL, with the reason in rig->why, for an unknown name. */
struct service *rig_find(struct skein_rig *rig, const char *name);
/* rig_expand - as skein_rig_expand; with @inside, {dir} is the path that services see. The caller
 * frees the result. */
char *rig_expand(struct skein_rig *rig, const struct service *service, const char *text,
                 bool inside);
/* rig_start_some - skein_rig_start for the services whose bits are set. */
int rig_start_some(struct skein_rig *rig, uint64_t chosen);
/* rig_is_running - whether it runs; if it has ended, this notes the status. */
bool rig_is_running(struct service *service);
/* rig_is_ready - one look, which ends at most a second after the rig's timeout. */
bool rig_is_ready(struct skein_rig *rig, const struct service *service);
/* rig_read_log - the last @bytes_max bytes from @offset on, followed by a NUL. The caller frees
 * them. */
char *rig_read_log(const struct service *service, off_t offset, size_t bytes_max,
                   size_t *out_count);

/* ---- resources.c; each returns 0 or -errno ---- */

int rig_reserve_ports(struct skein_rig *rig);
int rig_create_disk(struct service *service);

/* ---- fault.c ---- */

void fault_stop_burning(struct service *service);

#endif
