/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_TEST_RIG_H
#define SKEIN_TEST_RIG_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "skein/error.h"
#include "skein/socket.h"
#include "skein/test/netem.h"
#include "skein/test/report.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * A rig runs real processes for an integration test: on free ports, in dependency order, with their
 * logs and data in one temporary folder.
 *
 *     const char *const db[] = {"redis-server", "--port", "{port}", "--dir", "{dir}", NULL};
 *     const char *const app[] = {"./app", "--port", "{port}", "--db", "{db.port}", NULL};
 *     rc = skein_rig_open(&rig, NULL, why);
 *     rc = skein_rig_add(rig, &(struct skein_rig_service){"db", db, .probe = "PING\r\n",
 *                                                         .expect = "+PONG"});
 *     rc = skein_rig_add(rig, &(struct skein_rig_service){"app", app, .after = "db"});
 *     rc = skein_rig_start(rig, NULL);
 *     ...
 *     skein_rig_close(rig);
 *
 * Each service runs under a small supervisor, which kills it and all its descendants when the test
 * program ends for any reason. If the supervisors are killed too, the next rig that the same user
 * opens ends the processes that carry the dead rig's random token in their environment, and removes
 * its folder. Nothing is ever killed by name or by a remembered process id.
 *
 * Use a rig from one thread. Functions that wait suspend the calling fiber, or outside a shard
 * block the thread. After a failure, skein_rig_why has the reason; an unknown name is
 * -SKEIN_ENOTFOUND.
 */

struct skein_rig;

/* Zero selects the default of every field. */
struct skein_rig_options {
    struct skein_netem *netem; /* borrowed; the network of services that name a host */
    uint64_t timeout_ns;       /* for a service to become ready, or to stop; 30 s */
    uint64_t reserved[4];
};

#define SKEIN_RIG_OPTIONS_INIT \
    {                          \
        NULL, 0, SKEIN_ZEROED, \
    }

/*
 * skein_rig_open - clean up after dead rigs, and create a folder in $TMPDIR or /tmp. @options may
 * be NULL.
 * **Returns** 0, or -errno with the reason in @out_why.
 */
int skein_rig_open(struct skein_rig **out_rig, const struct skein_rig_options *options,
                   char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* skein_rig_close - kill what still runs, and remove the folder. @rig may be NULL. */
void skein_rig_close(struct skein_rig *rig);

/* skein_rig_folder - get the path of the folder, in which the test may put files too. */
const char *skein_rig_folder(const struct skein_rig *rig);

/* skein_rig_keep - leave the folder in place when the rig is closed. */
void skein_rig_keep(struct skein_rig *rig);

/* skein_rig_why - explain the last failure, with the last line of the log if a service ended. */
const char *skein_rig_why(const struct skein_rig *rig);

/* ---- describing services ---- */

enum skein_rig_ready {
    SKEIN_RIG_READY_PORT,   /* it accepts TCP on {port}, and answers `probe` with `expect` */
    SKEIN_RIG_READY_LOG,    /* it has written `expect` since it was started */
    SKEIN_RIG_READY_STARTED /* at once */
};

/*
 * In `argv` and `env`, {port} becomes the service's port, {host} its IP address and {dir} its data
 * folder. {port2} and {port3} are spare ports, and {NAME.port} and so on belong to another service.
 * Other braces stay as they are. Everything is copied.
 */
struct skein_rig_service {
    const char *name;        /* 1 to 63 letters, digits, '-' and '_' */
    const char *const *argv; /* ends with NULL; the program is searched in PATH */
    const char *const *env;  /* NAME=VALUE, added to this process's; ends with NULL; may be NULL */
    const char *after;       /* services that must be ready first, separated by commas */
    enum skein_rig_ready ready;
    const char *probe, *expect; /* may be NULL, except `expect` for a log */
    const char *host;           /* in the emulated network; NULL: this one, on 127.0.0.1 */
    /* If not 0, {dir} is a file system in memory of this size, which can be filled. It needs root,
     * and only the service sees it at that path. */
    uint64_t disk_bytes;
    /* Run it as a user's command: with this process's standard streams, without ports or
     * placeholders, and ready at once. */
    bool foreground;
    uint64_t reserved[8];
};

/*
 * skein_rig_add - add a service without starting it. A rig has at most 64.
 * **Returns** 0; -SKEIN_EINVALID for a bad name or host or a missing field; -SKEIN_EEXIST;
 * -SKEIN_ETOOBIG; -EADDRINUSE without free ports; -EPERM for a disk without root; another -errno.
 */
int skein_rig_add(struct skein_rig *rig, const struct skein_rig_service *service) SKEIN_MUST_CHECK;

/* skein_rig_name - get the name of service number @index, from 0, or NULL after the last. */
const char *skein_rig_name(const struct skein_rig *rig, size_t index);

/* skein_rig_expand - replace the placeholders in @text as for the service @name. In the result,
 * {dir} is a path by which this process reaches the folder.
 * **Returns** text that lives as long as the rig; NULL for an unknown name. */
const char *skein_rig_expand(struct skein_rig *rig, const char *name, const char *text);

/* skein_rig_addr - get the {host} and {port} of a service; zeroed for an unknown name. */
struct skein_addr skein_rig_addr(struct skein_rig *rig, const char *name);

/* ---- running services ---- */

/*
 * skein_rig_start - start @name, or with NULL every service, unless it runs already. Dependencies
 * start first, and independent services start together. It waits until all of those are ready.
 * **Returns** 0; -ENOENT or another -errno if a program cannot be executed; -ECHILD if one ended;
 * -SKEIN_ETIMEDOUT; -ELOOP if dependencies form a cycle; -SKEIN_ECANCELED.
 */
int skein_rig_start(struct skein_rig *rig, const char *name) SKEIN_MUST_CHECK;

/*
 * skein_rig_stop - send SIGTERM to @name, or with NULL to every service in reverse order of
 * starting, and wait. A service that outlasts the timeout is killed.
 * **Returns** 0 if each exited with 0 or by that signal; -ECHILD otherwise.
 */
int skein_rig_stop(struct skein_rig *rig, const char *name) SKEIN_MUST_CHECK;

/* skein_rig_kill - kill a service and its descendants, if it runs, and wait until they are gone.
 * **Returns** 0. */
int skein_rig_kill(struct skein_rig *rig, const char *name);

/* skein_rig_signal - signal a service's process group. SIGSTOP and SIGCONT also reach the
 * descendants that have left it. **Returns** 0; -ESRCH if it is not running. */
int skein_rig_signal(struct skein_rig *rig, const char *name, int signal);

/* skein_rig_pid - get a service's process id, or 0 if it is not running. */
pid_t skein_rig_pid(struct skein_rig *rig, const char *name);

/* skein_rig_wait - wait up to @timeout_ns for a service to end.
 * **Returns** its exit code, or 128 plus its signal; -SKEIN_ETIMEDOUT; -SKEIN_ECANCELED. */
int skein_rig_wait(struct skein_rig *rig, const char *name, uint64_t timeout_ns) SKEIN_MUST_CHECK;

/* skein_rig_check - check that no service has ended by itself since it was last started or waited
 * for. **Returns** 0; -ECHILD. */
int skein_rig_check(struct skein_rig *rig) SKEIN_MUST_CHECK;

/* skein_rig_wipe - empty the data folder of a service. **Returns** 0; -SKEIN_EBUSY if it runs;
 * -errno. */
int skein_rig_wipe(struct skein_rig *rig, const char *name) SKEIN_MUST_CHECK;

/* skein_rig_attach_logs - add the last 64 KiB of each service's output to @report. */
void skein_rig_attach_logs(struct skein_rig *rig, struct skein_report *report);

#ifdef __cplusplus
}
#endif

#endif
