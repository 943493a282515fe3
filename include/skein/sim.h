/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_SIM_H
#define SKEIN_SIM_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include "skein/error.h"
#include "skein/shard.h"
#include "skein/socket.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Deterministic simulation of your program. Code written for the runtime runs here unchanged, on
 * machines whose time, files, network and entropy all derive from one seed.
 *
 *     struct skein_sim_options options = SKEIN_SIM_OPTIONS_INIT;
 *     options.node_main = node;
 *     options.workload_main = clients;
 *     rc = skein_sim_run(&options, &result);
 *
 * Machines 1 to n each have a disk, and run either a whole program (struct skein_sim_setup) or
 * node_main. They suffer crashes, pauses, disk faults and clock jumps. Machine n + 1 runs
 * workload_main and never fails, and has a disk only in a run with a setup. The network between
 * them delays, loses datagrams and partitions. After faults_ns, all random faults are healed,
 * except that a wrong wall clock stays wrong.
 *
 * Both functions run on shard 0, like the main function of skein_runtime_run, and may use calls,
 * services and listeners across shards. A machine's shards share one thread.
 *
 * When node_main returns or its machine crashes, it restarts after a while with the disk as a crash
 * would leave it. workload_main drives the nodes over sockets and checks their answers, for example
 * with skein/linear.h. Any code reports a safety violation with skein_sim_fail. The run ends when
 * workload_main returns, and fails with SKEIN_SIM_LIVENESS if that has not happened by time_ns_max.
 *
 * The same options give the same events and the same trace_hash. For that, node_main must get time,
 * entropy, files and sockets only from the runtime, start no threads, and let no order depend on
 * addresses. A call of the C library that breaks this rule fails the run, and so does skein_crash.
 * A crash discards memory from skein_alloc, but not from malloc, and resets only the global
 * variables of a whole program. A failed assertion ends the real process, so run each seed in its
 * own process to continue past one.
 *
 * Log lines (skein/log.h) go to the sink of the thread that calls skein_sim_run, with its levels,
 * and end with sim_node and sim_time. They also appear in the trace, from level info if there is no
 * sink, but not in trace_hash. Stack overflows and misuse are reported as in the real runtime. A
 * turn of more than 100 ms of real time is logged as a stall, to the sink alone.
 *
 * What cannot be simulated is refused, with a message: child processes, PostgreSQL, MariaDB, and
 * whatever needs a real thread (skein/msg_thread.h, a rig, a network emulator). Only a whole
 * program can have signals or start a runtime.
 *
 * TLS gives the same trace with certificates too. They expire by the machine's simulated wall
 * clock, which starts on 1 January 2026. Their start dates are not checked, so that a certificate
 * issued after that day works. Revocation lists are loaded by the real clock.
 *
 * Machine N has the address 10.0.0.N, and only the workload can reach a machine's loopback from
 * outside. Processor time is the simulated time since the program started. Calls of the C library
 * are known by name, and rare ones such as mknod pass unnoticed.
 *
 * A file's sync covers the writes that had returned when it began. SKEIN_FILE_DSYNC covers only its
 * own write, and skein_map_flush only its pages. Each other block of 4 KiB is kept, lost or torn
 * separately, and the file may get an earlier size back. A block that was written several times
 * gets its synced or its latest content, and never one in between.
 *
 * After a failed sync, a later one does not cover those writes, although they can still be read. As
 * on Linux, another write to the same block gives them a new chance.
 *
 * A creation, removal or rename is covered by a sync of its folder. A new folder needs a sync of
 * its parent, or it can vanish with all that is in it. The other changes are undone in any order.
 *
 * A renamed file has its old name or its new one. It can have both if it has moved to another
 * folder, and only that folder was synced.
 *
 * **Differences from Linux.** Files have no permissions, symbolic links or devices, the working
 * directory is /, and direct I/O needs an alignment of 4096. A full disk counts bytes, so even a
 * short append fails, and fails whole, but creating a folder does not. Watches merge no events,
 * report no attributes, and report a removal at once.
 *
 * A port belongs to the whole machine, and a Unix socket has no file. A backlog is exact and at
 * most 128, and a stream always counts as writable. A reset discards unread bytes, and later calls
 * give ECONNRESET. A connection over a cut link is reset once data has waited for 6 s, and is not
 * ended by keepalives. Of the socket options, only keepalives, a linger time of 0, REUSEPORT,
 * PACKET_INFO and the buffers of datagram sockets have an effect.
 */

#define SKEIN_SIM_NODES_MAX 15
#define SKEIN_SIM_SHARDS_MAX 4
#define SKEIN_SIM_TIME_NS_MAX ((uint64_t)1000000 * 1000000000) /* for each option */
#define SKEIN_SIM_FAULT_GAP_NS_MIN ((uint64_t)1000000)

/* The kinds of faults, as bits. */
enum skein_sim_fault {
    SKEIN_SIM_CRASH = 1 << 0,      /* the process dies, but the machine stays up */
    SKEIN_SIM_POWER_LOSS = 1 << 1, /* the machine dies, and unsynced data may be lost */
    SKEIN_SIM_PAUSE = 1 << 2,      /* the process freezes without noticing */
    SKEIN_SIM_PARTITION = 1 << 3,  /* the network splits in two */
    SKEIN_SIM_ONE_WAY = 1 << 4,    /* a link fails in one direction, so replies may be lost */
    SKEIN_SIM_ISOLATE = 1 << 5,    /* one machine is cut off */
    SKEIN_SIM_DELAY = 1 << 6,      /* messages are late; datagrams are repeated or reordered */
    SKEIN_SIM_LOSS = 1 << 7,       /* up to 30 % of datagrams are lost */
    SKEIN_SIM_DISK_ERROR = 1 << 8, /* writes and syncs fail with -EIO */
    SKEIN_SIM_DISK_FULL = 1 << 9,
    SKEIN_SIM_DISK_SLOW = 1 << 10,
    SKEIN_SIM_REFORMAT = 1 << 11,   /* a machine comes back with an empty disk */
    SKEIN_SIM_CLOCK = 1 << 12,      /* the wall clock is set wrong, by up to 10 s either way */
    SKEIN_SIM_TORN = 1 << 13,       /* a power loss tears 4 KiB blocks that are in flight */
    SKEIN_SIM_ROT = 1 << 14,        /* a power loss corrupts 1 % of all files' sectors */
    SKEIN_SIM_READ_ERROR = 1 << 15, /* reads of files fail with -EIO */
    SKEIN_SIM_MEMORY = 1 << 16,     /* the runtime's fallible allocations fail */
    SKEIN_SIM_FAULTS_ALL = (1 << 17) - 1
};
#define SKEIN_SIM_FAULT_KINDS 17
#define SKEIN_SIM_WEIGHT_MAX 1000

/*
 * Two more bits for options.faults, which hold for the whole run and have no weight. With
 * SKEIN_SIM_REORDER, a power loss may keep a later unsynced change of a folder and undo an earlier
 * one. With SKEIN_SIM_YIELD, skein_should_yield is true now and then.
 */
#define SKEIN_SIM_REORDER (1u << 24)
#define SKEIN_SIM_YIELD (1u << 25)

/* The default: all faults but the two that destroy synced data, which only copies can survive. */
#define SKEIN_SIM_FAULTS_USUAL                                                            \
    (((unsigned)SKEIN_SIM_FAULTS_ALL & ~(unsigned)(SKEIN_SIM_REFORMAT | SKEIN_SIM_ROT)) | \
     SKEIN_SIM_REORDER | SKEIN_SIM_YIELD)

/* What would otherwise fail a run, as bits. The simulator cannot replay the real world's part. */
enum skein_sim_allowance {
    SKEIN_SIM_ALLOW_FILES = 1 << 0,    /* write real files */
    SKEIN_SIM_ALLOW_SOCKETS = 1 << 1,  /* use real sockets and the real resolver */
    SKEIN_SIM_ALLOW_THREADS = 1 << 2,  /* start threads and timers, which must not call Skein */
    SKEIN_SIM_ALLOW_PROGRAMS = 1 << 3, /* start and signal processes, and call dlopen */
    SKEIN_SIM_ALLOW_CLOCKS = 1 << 4,   /* in a node_main, use real clocks, sleeps and entropy */
    SKEIN_SIM_ALLOW_CRASHES = 1 << 5,  /* call skein_crash, raise a signal, or keep exiting */
    /* replicas may differ, and `apply` may read a clock or random numbers */
    SKEIN_SIM_ALLOW_DIVERGENCE = 1 << 6
};

/* Base rates per mille while faults are on. Injected faults add to them. */
struct skein_sim_rates {
    uint32_t loss, duplicate, late; /* of datagrams; late also applies to streams */
    uint32_t torn;                  /* of blocks in flight at a power loss */
    uint32_t read_error, write_error, sync_error;
    uint32_t memory; /* of allocations that may fail */
};
enum skein_sim_verdict {
    SKEIN_SIM_PASSED = 0,
    SKEIN_SIM_SAFETY = 1,  /* skein_sim_fail was called */
    SKEIN_SIM_LIVENESS = 2 /* the time ran out, or events looped without progress */
};

struct skein_sim; /* one run */

struct skein_sim_options {
    uint64_t seed;
    uint32_t node_count; /* 1 to SKEIN_SIM_NODES_MAX */
    /* Shards per node, up to SKEIN_SIM_SHARDS_MAX. With 0 the seed chooses, but a run without
     * random faults has 1. The workload has one shard. */
    uint32_t shard_count;
    int (*node_main)(struct skein_sim *sim, uint32_t node, void *arg); /* @node: from 1 */
    int (*workload_main)(struct skein_sim *sim, void *arg);            /* 0: it passed */
    void *arg;
    uint32_t faults;      /* of enum skein_sim_fault */
    uint32_t weights[32]; /* by bit, up to SKEIN_SIM_WEIGHT_MAX; 0: 10 */
    struct skein_sim_rates always;
    uint64_t faults_ns;        /* how long faults are injected; 0 means 30 s */
    uint64_t fault_gap_ns_max; /* at least SKEIN_SIM_FAULT_GAP_NS_MIN; 0 means 1 s */
    uint64_t latency_ns_max;   /* of a message without faults; 0 means 2 ms */
    uint64_t time_ns_max;      /* of the whole run; 0 means faults_ns plus 10 minutes */
    FILE *trace;               /* every event as a line; NULL: none */
    uint32_t allowed;          /* of enum skein_sim_allowance */
    uint64_t reserved[8];
};

#define SKEIN_SIM_OPTIONS_INIT                                                                     \
    {                                                                                              \
        0, 3, 0, NULL, NULL, NULL, SKEIN_SIM_FAULTS_USUAL, SKEIN_ZEROED, SKEIN_ZEROED, 0, 0, 0, 0, \
            NULL, 0, SKEIN_ZEROED                                                                  \
    }

struct skein_sim_result {
    enum skein_sim_verdict verdict;
    char why[SKEIN_WHY_BYTES_MAX];
    uint64_t simulated_ns, event_count, trace_hash;
    uint64_t crashes, exits, faults;
    uint64_t reserved[4];
};

/*
 * skein_sim_run - run one simulation to its verdict. Call it on a thread that is not a shard.
 * **Returns** 0, with @out_result filled in; -SKEIN_EINVALID if an option is out of range or a
 * function is missing, in which case only out_result->why is set.
 */
int skein_sim_run(const struct skein_sim_options *options,
                  struct skein_sim_result *out_result) SKEIN_MUST_CHECK;

/*
 * skein_sim_set - change @options from text such as "crash=40,rot=off,loss=5%,fault-gap-ms=200". A
 * kind of fault ("power-loss", "disk-error" ...) takes off, on or a weight. A rate ("loss",
 * "write-error" ...) takes a percentage. The times are faults-ms, fault-gap-ms, latency-max-us and
 * time-ms. "reorder" and "yield" take on or off.
 * **Returns** 0; -SKEIN_EINVALID, with the cause in @out_why and @options unchanged.
 */
int skein_sim_set(struct skein_sim_options *options, const char *list,
                  char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/*
 * skein_sim_plan - like skein_sim_set, from a file of NAME = VALUE lines and # comments.
 * **Returns** the same as skein_sim_set; -EIO if the file cannot be read.
 */
int skein_sim_plan(struct skein_sim_options *options, FILE *file,
                   char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* ---- whole programs ---- */

/*
 * The machines of a run, and the programs on them. Build each program from its unchanged source
 * with -shared -fPIC, and link both it and the test to Skein's shared libraries.
 *
 *     struct skein_sim_setup setup = SKEIN_SIM_SETUP_INIT;
 *     setup.machines[0] = "gateway: ./gateway.so --worker http://worker:8080";
 *     setup.machines[1] = "worker: LEVEL=debug ./worker.so --data 'my data'";
 *
 * Each entry is a name, a colon and a command line, which is split as by a shell but not expanded.
 * Assignments before the program are its whole environment. The name resolves on every machine, and
 * without one, machine N is called nodeN. A name without a command runs node_main.
 *
 * Each start gets fresh global variables, and runs the constructors and main. A program that exits
 * is started again. Its runtime has the shards that it asks for, up to SKEIN_SIM_SHARDS_MAX, or
 * else options.shard_count. The runtime's limits hold, and a warning names each option that cannot.
 * The C library's clocks, sleeps and entropy follow the machine and the seed, in the workload too.
 * A program's call that reaches the real world fails the run, apart from reading files and
 * printing. So does a call of the C library on one of Skein's handles, unless an allowance
 * covers it, in which case it draws a warning and has no effect.
 */
struct skein_sim_setup {
    const char *machines[SKEIN_SIM_NODES_MAX]; /* up to the first NULL; they set node_count */
    /* Real files and folders, separated by spaces, that each disk has under the same paths. */
    const char *files;
    uint32_t allowed; /* in addition to options.allowed */
    /*
     * The command line of a service of skein/node.h, or "" for a node_main that opens one. Machines
     * 1 to options.node_count then run it as a cluster, and `machines` follow after them.
     *
     * Each node gets defaults for --node, --peers, --data and --key, and for --tls-cert and
     * --tls-key if it has those. Its certificate is for nodeN and 10.0.0.N. On every machine, a
     * client that names no authorities trusts the cluster's instead of the system's.
     */
    const char *cluster;
    /* The name of one machine that no random fault strikes, such as a mock of a payment provider.
     * Other machines can still be cut off from it, and directed faults still work. */
    const char *spared;
    uint64_t reserved[3];
};

#define SKEIN_SIM_SETUP_INIT                            \
    {                                                   \
        SKEIN_ZEROED, NULL, 0, NULL, NULL, SKEIN_ZEROED \
    }

/*
 * skein_sim_run_with - like skein_sim_run, on the machines of @setup, which may be NULL. Only one
 * thread at a time may run programs, and they stay loaded until the process ends.
 * **Returns** as skein_sim_run; -SKEIN_EINVALID also if a program or a file cannot be loaded.
 */
int skein_sim_run_with(const struct skein_sim_options *options, const struct skein_sim_setup *setup,
                       struct skein_sim_result *out_result) SKEIN_MUST_CHECK;

/* ---- for simulated code ---- */

/* skein_sim_addr - get the address at which node @node listens and is reached. */
struct skein_addr skein_sim_addr(uint32_t node, uint16_t port);

/*
 * skein_sim_fail - report a safety violation, which ends the run after this turn. The first message
 * is kept.
 */
void skein_sim_fail(struct skein_sim *sim, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/* skein_sim_calm - check whether all faults are healed and no more will be injected. */
bool skein_sim_calm(const struct skein_sim *sim);

/* skein_sim_protect_disk - from now on, SKEIN_SIM_REFORMAT and SKEIN_SIM_ROT are plain power losses
 * for @node. Protect a majority, because no replicated service survives the loss of all copies. */
void skein_sim_protect_disk(struct skein_sim *sim, uint32_t node);

/* ---- operating the nodes of setup.cluster ---- */

/*
 * The workload calls these, and they suspend. They ask one node after another until one has
 * answered, so they outlast any fault. The texts that they give stay valid until the run ends.
 *
 * While there are random faults, the simulator also splits the partitions of a service that has
 * any, as with --partitions 2.
 */

/* skein_sim_token - create a token for the service's clients, as skein_token_create does. A refusal
 * fails the run. **Returns** the token; "" after a refusal, or if the fiber was cancelled. */
const char *skein_sim_token(struct skein_sim *sim, const char *name, const char *scopes);

/*
 * skein_sim_manage - run an operation of the management API, such as "split-partition" or
 * "revoke-token", as skein_node_manage does. It is repeated if its outcome is unknown.
 * @args: the text of a JSON object, or NULL.
 * @out_text: NULL, or gets the result as JSON, or the reason for an error.
 * **Returns** 0; -SKEIN_EINVALID, -SKEIN_ENOTFOUND, -SKEIN_EREFUSED, -SKEIN_ETOOBIG or -EOPNOTSUPP,
 * as skein_node_manage; -SKEIN_ECANCELED.
 */
int skein_sim_manage(struct skein_sim *sim, const char *operation, const char *args,
                     const char **out_text) SKEIN_MUST_CHECK;

/* skein_sim_backup - save a backup of the whole cluster, in place of any earlier one. It has every
 * write and token acknowledged before the call. **Returns** 0; -SKEIN_ECANCELED. */
int skein_sim_backup(struct skein_sim *sim);

/*
 * skein_sim_restore - replace the cluster with one that is restored from that backup. All nodes are
 * killed and lose their disks before the call first suspends, so a request that begins later meets
 * the new cluster. A reply of the old one may still be on its way. Nothing else causes a restore.
 * The new cluster is no test copy, so it runs the handlers of skein/handler.h.
 * **Returns** 0 once node 1 has the state and all nodes are starting; -SKEIN_ECANCELED.
 */
int skein_sim_restore(struct skein_sim *sim);

/* ---- directed faults ---- */

/*
 * The workload causes these at a moment of its choice. Each takes effect at once, and lasts until
 * the test undoes it, whatever the random faults do meanwhile. Set options.faults to 0 to have no
 * others. @node is a number from 1 to node_count. Only skein_sim_stop suspends.
 */

/* At either end of a link, this stands for the workload's machine. */
#define SKEIN_SIM_WORKLOAD 0

/* skein_sim_crash - kill the node's process. It stays down until skein_sim_restart. */
void skein_sim_crash(struct skein_sim *sim, uint32_t node);

/* skein_sim_power_off - like skein_sim_crash, but unsynced data may be lost, and the peers of the
 * node's connections are not told. */
void skein_sim_power_off(struct skein_sim *sim, uint32_t node);

/*
 * skein_sim_stop - send SIGTERM to a program, or cancel the fiber of a node_main, and wait until it
 * has ended. It stays down until skein_sim_restart. With a deadline of 0 this does not suspend.
 * **Returns** the exit status as a shell shows it, which is 1 for any error of a node_main;
 * -SKEIN_ETIMEDOUT or -SKEIN_ECANCELED, in which case the node goes on stopping.
 */
int skein_sim_stop(struct skein_sim *sim, uint32_t node, uint64_t deadline_ns);

/* skein_sim_restart - start the node as soon as it is down. If it is up, it is stopped first. */
void skein_sim_restart(struct skein_sim *sim, uint32_t node);

/* skein_sim_set_command - from its next start on, the node runs @command, such as a new version of
 * its program. The text is copied, and has no name in front. The run must have a setup. */
void skein_sim_set_command(struct skein_sim *sim, uint32_t node, const char *command);

/* skein_sim_signal - send a signal such as SIGHUP to the node's program, if that is up. */
void skein_sim_signal(struct skein_sim *sim, uint32_t node, int number);

/* skein_sim_is_up - check whether the node's process exists. It need not be listening yet. */
bool skein_sim_is_up(const struct skein_sim *sim, uint32_t node);

/* skein_sim_pause - freeze the node's process for @duration_ns. A duration of 0 ends a pause. */
void skein_sim_pause(struct skein_sim *sim, uint32_t node, uint64_t duration_ns);

/* skein_sim_cut - let nothing pass from machine @from to machine @to, until skein_sim_heal. An open
 * connection still delivers the other way, so a cut from a server loses only its replies. */
void skein_sim_cut(struct skein_sim *sim, uint32_t from, uint32_t to);

/* skein_sim_slow - delay what is sent from @from to @to by @delay_ns more, until skein_sim_heal. */
void skein_sim_slow(struct skein_sim *sim, uint32_t from, uint32_t to, uint64_t delay_ns);

/* skein_sim_heal - undo skein_sim_cut and skein_sim_slow in this direction. */
void skein_sim_heal(struct skein_sim *sim, uint32_t from, uint32_t to);

/* skein_sim_fill_disk - while @is_full, a write that needs more space fails with -ENOSPC. */
void skein_sim_fill_disk(struct skein_sim *sim, uint32_t node, bool is_full);

/* skein_sim_slow_disk - make each sync of the node take @delay_ns longer. 0 undoes it. */
void skein_sim_slow_disk(struct skein_sim *sim, uint32_t node, uint64_t delay_ns);

/* skein_sim_limit_memory - set what skein_memory_current_limit_bytes reports on the node, or remove
 * that limit with 0. The simulator does not enforce it. */
void skein_sim_limit_memory(struct skein_sim *sim, uint32_t node, uint64_t limit_bytes);

/* skein_sim_shift_clock - make the node's wall clock jump by @offset_ns, forwards or backwards. A
 * random fault of the clock sets it anew. */
void skein_sim_shift_clock(struct skein_sim *sim, uint32_t node, int64_t offset_ns);

/* ---- home networks ---- */

/*
 * These are directed faults too. Here @node may also be SKEIN_SIM_WORKLOAD.
 *
 * A machine's line has a rate and a queue in each direction, as a modem has. All that the machine
 * sends or receives shares them, so one bulk transfer delays everything else. A datagram that finds
 * a queue full is dropped, and a stream waits.
 */
struct skein_sim_line {
    uint64_t up_bits_per_second, down_bits_per_second; /* at least 1000; 0 means no limit */
    uint64_t queue_ns; /* the longest wait in either queue; 0 means 2 s */
    uint64_t reserved[4];
};

#define SKEIN_SIM_LINE_INIT   \
    {                         \
        0, 0, 0, SKEIN_ZEROED \
    }

/* skein_sim_set_line - connect the machine by @line from now on. NULL removes the limits. */
void skein_sim_set_line(struct skein_sim *sim, uint32_t node, const struct skein_sim_line *line);

/*
 * A router translates the addresses of datagrams (NAT, RFC 4787). It lets one in only from an
 * address and port to which a machine behind it has sent lately. Machines behind the same router
 * reach each other at their own addresses, but not at the public one. Multicast does not cross a
 * router, and TCP is not translated. A router tracks up to 40,000 pairs of a socket and a
 * destination at a time, and drops a datagram that would begin another.
 */
struct skein_sim_router {
    bool is_symmetric; /* each destination gets another public port, which defeats hole punching */
    uint16_t closed_tcp_port; /* connections from outside to this port get no answer; 0: none */
    uint64_t idle_ns; /* a mapping ends this long after its last outgoing datagram; 0 means 30 s */
    uint64_t reserved[4];
};

#define SKEIN_SIM_ROUTER_INIT     \
    {                             \
        false, 0, 0, SKEIN_ZEROED \
    }
#define SKEIN_SIM_ROUTERS_MAX 255

/* skein_sim_add_router - add a router with no machine behind it. A run can have up to
 * SKEIN_SIM_ROUTERS_MAX. **Returns** its number, from 1. */
uint32_t skein_sim_add_router(struct skein_sim *sim, const struct skein_sim_router *router);

/* skein_sim_move - carry the machine behind @router. With 0 it is public, as all are at first. */
void skein_sim_move(struct skein_sim *sim, uint32_t node, uint32_t router);

/* skein_sim_reset_router - make @router forget its mappings, as a restart does. With
 * @changes_address it also gets another public address. */
void skein_sim_reset_router(struct skein_sim *sim, uint32_t router, bool changes_address);

/* skein_sim_block_udp - set whether @router drops all datagrams to and from the outside. */
void skein_sim_block_udp(struct skein_sim *sim, uint32_t router, bool blocks);

/* ---- marks and fault points ---- */

/*
 * A mark names a rare situation that some seed should reach. A fault point lets a seed cause one:
 *
 *     if (queue_is_full(queue) || SKEIN_BUGGIFY("queue.pretend_full")) {
 *         SKEIN_SOMETIMES("queue.job_refused");
 *         return -SKEIN_EAGAIN;
 *     }
 *
 * Both can stay in production code. They do nothing outside a simulation, and a program that runs
 * none need not link libskein-sim. A name is one string literal, and a program has at most 1024.
 *
 * Each seed arms some fault points, which then often return true until faults_ns has passed. Points
 * whose names agree up to the first dot tend to be armed together. None is armed if options.faults
 * is 0. A state machine must do the same on every node, so give it only marks.
 *
 * After the last run, SKEIN_SIM_REPORT(file) prints how many runs of this process reached each mark
 * or fired each point, and returns the number that none did. It knows all that are linked into the
 * calling executable, shared library or simulated program, and others once they have been visited.
 */
#ifdef __ELF__
#define SKEIN_SOMETIMES(name) ((void)SKEIN_SIM_SITE(name, false))
#define SKEIN_BUGGIFY(name) SKEIN_SIM_SITE(name, true)
#define SKEIN_SIM_REPORT(file) skein_sim_report(file, skein_sim_names, skein_sim_names_end)

/* The linker collects the names. The flag R keeps them under --gc-sections. */
#define SKEIN_SIM_SITE(name, is_fault_point)                                       \
    __extension__({                                                                \
        __asm__(".pushsection skein_marks,\"aR\"\n.asciz " #name "\n.popsection"); \
        skein_sim_visit != NULL &&skein_sim_visit(name, is_fault_point);           \
    })
#define SKEIN_SIM_BOUND(symbol) __asm__(symbol) __attribute__((weak))
extern const char skein_sim_names[] SKEIN_SIM_BOUND("__start_skein_marks");
extern const char skein_sim_names_end[] SKEIN_SIM_BOUND("__stop_skein_marks");
#else
#define SKEIN_SOMETIMES(name) ((void)0)
#define SKEIN_BUGGIFY(name) false
#endif

/* skein_sim_reached - get the number of finished runs that reached the mark or fired the point. */
uint64_t skein_sim_reached(const char *name);

/*
 * skein_sim_visit - visit a mark or a fault point, as SKEIN_SOMETIMES and SKEIN_BUGGIFY do. @name
 * must stay valid until the process ends.
 * **Returns** whether the mark was counted or the point fires.
 */
bool skein_sim_visit(const char *name, bool is_fault_point) __attribute__((weak));

/*
 * skein_sim_report - print the marks, as SKEIN_SIM_REPORT does. The strings that lie one after
 * another from @names to @names_end are listed even if no run visited them. They must stay valid
 * until the process ends, and both pointers may be NULL.
 * **Returns** the number of marks and points that no run has reached.
 */
uint32_t skein_sim_report(FILE *file, const char *names, const char *names_end);

/* ---- a command line, and the hunt ---- */

struct skein_sim_program {
    const char *command; /* as it is typed, for messages and replays; NULL means argv[0] */
    struct skein_sim_options options;
    /* May vary the options by their seed, before --set changes them. It may be NULL. */
    void (*prepare)(struct skein_sim_options *options);
    /* Calls skein_sim_run and returns as that does. It may then check more, and change the verdict
     * and its reason. NULL means skein_sim_run itself. */
    int (*run)(const struct skein_sim_options *options, struct skein_sim_result *out_result);
    const char *names, *names_end; /* as for skein_sim_report */
    uint64_t reserved[4];
};

#ifdef __ELF__
#define SKEIN_SIM_PROGRAM_INIT                                                          \
    {                                                                                   \
        NULL, SKEIN_SIM_OPTIONS_INIT, NULL, NULL, skein_sim_names, skein_sim_names_end, \
            SKEIN_ZEROED                                                                \
    }
#endif

/*
 * skein_sim_main - run seeds as the command line asks, each in a child process. Call it from main,
 * with main's arguments, in a process without threads or other children. --help lists the flags.
 *
 * With --hunt SECONDS it runs fresh seeds on all processors. It varies the gaps between faults and
 * the weights of those in options.faults, aims faults at marks, and spends more seeds on the
 * settings under which new pairs of marks and faults occur close together. Skein's own marks count
 * too. It prints each failure with the command that replays it, and finally the marks that no seed
 * has reached. With --seed N --shrink it searches for a smaller run that still fails.
 *
 * The report of a failure shows the end of the application's story. That has the requests and
 * replies of HTTP clients and messaging sockets, each command and query of a state machine once,
 * the log lines, and the starts and ends of processes. --story prints all of it, and --key KEY the
 * lines that mention KEY, with their requests and replies. A trace has the same lines. Lines with
 * the same #N belong together, and [p2@140] is partition 2 at log index 140.
 *
 * It silently repeats each failure and a sample of the passing seeds, and a seed fails if the
 * traces differ, or if LeakSanitizer finds a leak. A seed in which one turn takes 10 s of processor
 * time is stopped, with a backtrace. With random faults and no time_ns_max, a seed also fails if
 * the faults have been over for a minute, and it has since used 10 s of processor time and four
 * times as much as before.
 * **Returns** the exit status: 0 if all seeds have passed, 1 if one has failed, 64 for a mistake in
 * the flags or the options, and 71 if no process could be started.
 */
int skein_sim_main(const struct skein_sim_program *program, int argc, char **argv);

/*
 * skein_sim_main_with - like skein_sim_main, on the machines of @setup, which may be NULL. What the
 * programs print is shown only in the run of a single seed. Within program->run, skein_sim_run uses
 * @setup too.
 */
int skein_sim_main_with(const struct skein_sim_program *program,
                        const struct skein_sim_setup *setup, int argc, char **argv);

#ifdef __cplusplus
}
#endif
#endif
