/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_CLUSTER_H
#define SKEIN_CLUSTER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "skein/error.h"
#include "skein/key.h"
#include "skein/shard.h"
#include "skein/socket.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Nodes that find each other, detect failures by gossip and exchange messages. No Raft is needed.
 * For a cluster that replicates a state, use skein/node.h instead.
 *
 *     struct skein_cluster_options options = SKEIN_CLUSTER_OPTIONS_INIT;
 *     options.discover = "dns:workers.example.org";
 *     options.secret = secret;
 *     options.tags = "role=worker";
 *     options.on_message = on_message;
 *     rc = skein_gossip_cluster_open(&cluster, &options, why);
 *
 *     struct skein_cluster_send_options ordered = {.guarantee = SKEIN_CLUSTER_ORDERED};
 *     rc = skein_cluster_send_tag(cluster, "role=worker", "hello", 5, &ordered, NULL, deadline_ns);
 *     rc = skein_cluster_event_next(cluster, &event, SKEIN_NEVER);
 *
 * A node's id is its public key. It uses one port number, with UDP for gossip and TCP for the rest,
 * and encrypts both. Only nodes with the cluster's secret or a ticket are admitted, and members
 * trust each other. The member list is eventually consistent. See docs/library/gossip.md.
 *
 * A cluster object belongs to the shard that opened it. A function that takes a deadline runs in a
 * fiber, may suspend, and also returns -SKEIN_ETIMEDOUT and -SKEIN_ECANCELED. The others do not
 * suspend unless they say so. The functions exist only in builds with the `msg` and `tls` features.
 *
 * A node that is alone keeps dialing its former peers. Two sets of several nodes that were apart
 * for longer than forget_ns find each other only through discovery. A node that restarts with the
 * same key, address and metadata before it is suspected causes no event. Members beyond
 * member_count_max are ignored, and counted in skein_cluster_overflow_total. "mdns" needs an
 * interface with multicast.
 */

struct skein_cluster;
struct skein_dns;

#define SKEIN_CLUSTER_PORT 7301
#define SKEIN_CLUSTER_NAME_BYTES 64  /* of a cluster, a node or a zone, with the NUL */
#define SKEIN_CLUSTER_TAGS_BYTES 256 /* all tags of a node, with the NUL */
#define SKEIN_CLUSTER_SECRET_BYTES_MIN 16
#define SKEIN_CLUSTER_BROADCAST_BYTES_MAX 512
#define SKEIN_CLUSTER_MESSAGE_BYTES_MAX 1048576
#define SKEIN_CLUSTER_FOUND_MAX 64
#define SKEIN_CLUSTER_FOUNDERS_MAX 15
#define SKEIN_CLUSTER_TICKET_BYTES 128

/* ---- options ---- */

/* What a source of addresses has found. It starts zeroed. */
struct skein_cluster_found {
    struct skein_addr addrs[SKEIN_CLUSTER_FOUND_MAX];
    uint32_t count;
    /* If the source gives every node the same list, its length, including entries that have no
     * address now. Founding then needs a majority of that list. 0 if the addresses are only hints.
     */
    uint32_t listed_count;
};

enum skein_cluster_guarantee {
    SKEIN_CLUSTER_AT_MOST_ONCE,  /* transmitted once; may be lost, but is never repeated */
    SKEIN_CLUSTER_AT_LEAST_ONCE, /* transmitted until it is acknowledged; may be repeated */
    /* Transmitted until it is acknowledged. The receiving process handles each once, in the order
     * of sending. After its restart it may receive the last messages that it had handled again. */
    SKEIN_CLUSTER_ORDERED,
};

/* A received message. It is valid during the call of on_message. */
struct skein_cluster_message {
    struct skein_public_key from; /* proved by TLS */
    enum skein_cluster_guarantee guarantee;
    /* These two fields identify the message: a random number of the process that sent it first, and
     * an id that increases within that process. Store both with the message's effect, so that you
     * can skip repeats after a restart too. */
    uint64_t stream, id;
    const void *data;
    size_t count;
    uint64_t reserved[4];
};

/* Zero selects the default of every field. Texts are copied; `dns` and `arg` are borrowed. */
struct skein_cluster_options {
    const char *cluster_name; /* "skein"; nodes with another name are refused */
    /* Admission needs one of these two. A secret has at least 16 bytes and should be random. */
    const char *secret;
    size_t secret_bytes; /* 0: the secret ends at its NUL */
    /* From skein_cluster_invite. It decides the cluster, and `cluster_name` then matters only to
     * "mdns". Give it at every start; it is not redeemed again once data_dir holds its result. */
    const char *ticket;

    /* For the key, known peers, the founders and the outbox. Created if absent. A second node
     * on a copy of it stops, and its sends and waits for events give -SKEIN_EBUSY. Default: none.
     */
    const char *data_dir;
    const struct skein_key *key; /* default: kept in data_dir, or else new at every start */
    const char *listen;          /* "0.0.0.0:7301"; port 0 picks a free one */
    /* Where the others reach this node. Default: `listen`, or if that is a wildcard, the address
     * from which this host reaches the other nodes, which is announced again when it changes. */
    const char *advertise;

    /*
     * Where to look for other nodes, separated by semicolons: "seeds:HOST:PORT,HOST:PORT",
     * "dns:NAME[:PORT]" (A or AAAA records), "srv:NAME" and "mdns". A missing port is this node's.
     */
    const char *discover;
    /* A source of your own. It is called in a fiber every few seconds, and returns 0 or an error.
     */
    int (*find)(void *arg, struct skein_cluster_found *out_found, uint64_t deadline_ns);
    struct skein_dns *dns; /* default: a resolver with the system's configuration */

    /* Metadata that every member sees, in UTF-8 without control characters. */
    const char *name; /* for people; default: the first 8 digits of the id */
    const char *zone;
    const char *tags; /* "role=worker,gpu" */

    /* Take part in choosing this many founders (skein_cluster_founders). It needs data_dir. */
    uint32_t expect_count;
    /* Become a founder only if needed or to add a zone. Such founders stay a minority. */
    bool witness;

    uint64_t probe_ns;         /* 500 ms, from 10 ms to 1 min; at least 3 round trips */
    uint64_t forget_ns;        /* a node that failed or left stays listed for this long; 1 h */
    uint32_t member_count_max; /* 4,096; at most 16,384 */
    /* Of unacknowledged messages; 64 MiB, a quarter for one node. The sends of on_message have a
     * reserve of the same size in addition. One send that has waited long may exceed each limit. */
    size_t queue_bytes_max;

    /*
     * Handles one message at a time, in a fiber of the cluster. It may suspend and send. 0
     * acknowledges the message. An error drops an AT_MOST_ONCE message, and no other. With the
     * other guarantees the message is offered again until its timeout, and holds back all later
     * messages of its sender. To reject a message for good, use skein_cluster_refuse.
     */
    int (*on_message)(void *arg, const struct skein_cluster_message *message);
    /*
     * Reports what became of a message, once for each addressee, soon after its handler has
     * returned. It must not suspend or send. @status is one of these:
     * - 0: on_message has accepted it.
     * - -SKEIN_EREFUSED: the addressee has called skein_cluster_refuse, or has no on_message.
     * - -SKEIN_ETIMEDOUT or -SKEIN_ECLOSED: it was not delivered.
     * - -SKEIN_EUNKNOWN: it was not acknowledged, but may have been or may yet be handled. This is
     *   also the outcome if on_message has returned an error.
     * A durable message fails only as unknown or by skein_cluster_refuse, and may be reported again
     * after a crash.
     */
    void (*on_outcome)(void *arg, uint64_t id, const struct skein_public_key *to, int status);
    void *arg;
    uint64_t reserved[16];
};

#define SKEIN_CLUSTER_OPTIONS_INIT SKEIN_ZEROED

/* ---- opening and closing ---- */

/*
 * skein_gossip_cluster_open - start a gossip node, which looks for the others in the background.
 * The call waits for another node only to redeem a ticket. **Runs on** a fiber with
 * SKEIN_STACK_LARGE, suspends.
 * **Returns** 0, or with a message in @out_why:
 * - -SKEIN_EINVALID: an option is malformed or out of range.
 * - -SKEIN_EIDENTITY: the ticket is unknown to its issuer, used or expired.
 * - -SKEIN_EBUSY: another process uses data_dir.
 * - -SKEIN_ECORRUPT: a file in data_dir is damaged.
 * - -EADDRINUSE, or another error of a socket or a file.
 */
int skein_gossip_cluster_open(struct skein_cluster **out_cluster,
                              const struct skein_cluster_options *options,
                              char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/*
 * skein_cluster_close - announce that this node leaves, and free it. Queued messages are reported
 * as undelivered, except that durable ones stay in the outbox. No other call may be in progress
 * outside on_message. @cluster may be NULL. **Runs on** a fiber, also a cancelled one; suspends.
 */
void skein_cluster_close(struct skein_cluster *cluster);

/*
 * skein_cluster_join - exchange member lists with the node at @addr now. Needs SKEIN_STACK_LARGE.
 * **Returns** 0; -SKEIN_EIDENTITY if it has another secret or cluster name; a connection's error.
 */
int skein_cluster_join(struct skein_cluster *cluster, const struct skein_addr *addr,
                       uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_cluster_invite - make a ticket that admits one node without the secret. It is redeemed at
 * this process, within @valid_ns. Keep it secret until then.
 * **Returns** 0; -SKEIN_EAGAIN if 64 tickets are open; -SKEIN_EINVALID if @valid_ns is 0, or if
 * this node does not know its own address yet (set `advertise`).
 */
int skein_cluster_invite(struct skein_cluster *cluster, uint64_t valid_ns,
                         char out_ticket[SKEIN_CLUSTER_TICKET_BYTES]) SKEIN_MUST_CHECK;

/* ---- members ---- */

enum skein_cluster_state {
    SKEIN_CLUSTER_ALIVE,
    SKEIN_CLUSTER_SUSPECT, /* it has missed a probe, and has some seconds to refute that */
    SKEIN_CLUSTER_FAILED,
    SKEIN_CLUSTER_LEFT,
};

struct skein_cluster_member {
    struct skein_public_key id;
    struct skein_addr addr;
    enum skein_cluster_state state;
    bool witness;
    char name[SKEIN_CLUSTER_NAME_BYTES];
    char zone[SKEIN_CLUSTER_NAME_BYTES];
    char tags[SKEIN_CLUSTER_TAGS_BYTES];
    uint64_t reserved[2];
};

/* skein_cluster_members - store up to @count_max members of any state, this node first.
 * **Returns** how many there are, which may be more. */
size_t skein_cluster_members(struct skein_cluster *cluster,
                             struct skein_cluster_member *out_members, size_t count_max);

/* skein_cluster_find - look up one member. **Returns** 0; -SKEIN_ENOTFOUND. */
int skein_cluster_find(struct skein_cluster *cluster, const struct skein_public_key *id,
                       struct skein_cluster_member *out_member) SKEIN_MUST_CHECK;

/* skein_cluster_has_tag - whether @member has @tag. "role" also matches "role=worker". */
bool skein_cluster_has_tag(const struct skein_cluster_member *member, const char *tag);

/* skein_cluster_set_tags - replace this node's tags.
 * **Returns** 0; -SKEIN_EINVALID if they are too long or not text. */
int skein_cluster_set_tags(struct skein_cluster *cluster, const char *tags) SKEIN_MUST_CHECK;

enum skein_cluster_event_kind {
    SKEIN_CLUSTER_ON_JOINED,  /* a new member, or one that had failed or left */
    SKEIN_CLUSTER_ON_UPDATED, /* its address or metadata has changed */
    SKEIN_CLUSTER_ON_SUSPECTED,
    SKEIN_CLUSTER_ON_CLEARED, /* a suspect is alive after all */
    SKEIN_CLUSTER_ON_FAILED,
    SKEIN_CLUSTER_ON_LEFT,
    SKEIN_CLUSTER_ON_BROADCAST,
};

struct skein_cluster_event {
    enum skein_cluster_event_kind kind;
    /* The member as it was at the time of the event. The origin of a broadcast may be known only by
     * its id. */
    struct skein_cluster_member member;
    uint64_t missed_count; /* events dropped before this one, because 1,024 were waiting */
    size_t count;
    uint8_t data[SKEIN_CLUSTER_BROADCAST_BYTES_MAX];
    uint64_t reserved[4];
};

/* skein_cluster_event_next - wait for the next event about another node. **Returns** 0. */
int skein_cluster_event_next(struct skein_cluster *cluster, struct skein_cluster_event *out_event,
                             uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_cluster_event_name - "joined", "failed" and so on; a static text. */
const char *skein_cluster_event_name(enum skein_cluster_event_kind kind);

/*
 * skein_cluster_broadcast - spread a few bytes to all other members by gossip. They arrive as an
 * event, at most once in each process, in no order and without acknowledgement.
 *
 * A node has at most 64 in flight, and takes at most 2,048 in 20 seconds. A node that is alone
 * drops its broadcasts.
 *
 * **Returns** 0; -SKEIN_ETOOBIG; -SKEIN_EAGAIN if too many broadcasts are in flight.
 */
int skein_cluster_broadcast(struct skein_cluster *cluster, const void *data,
                            size_t count) SKEIN_MUST_CHECK;

/* ---- founders ---- */

struct skein_cluster_founders {
    uint64_t id; /* random, and the same on all nodes */
    uint32_t count;
    struct skein_public_key keys[SKEIN_CLUSTER_FOUNDERS_MAX];
};

/*
 * skein_cluster_founders - wait until the nodes have agreed on expect_count founders, such as the
 * first voters of a Raft group. The choice is durable and final, and every member learns it.
 * docs/store/cluster.md says under which conditions there can be only one.
 *
 * Only nodes with expect_count vote, so a list from discovery should name only those.
 *
 * **Returns** 0.
 */
int skein_cluster_founders(struct skein_cluster *cluster,
                           struct skein_cluster_founders *out_founders,
                           uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* ---- messages ---- */

struct skein_cluster_send_options {
    enum skein_cluster_guarantee guarantee;
    /* Write it to the outbox in data_dir first, so that it survives a crash of the sender. This
     * costs several disk syncs. Not for AT_MOST_ONCE. */
    bool durable;
    bool any_one;        /* skein_cluster_send_tag: one random member with the tag instead of all */
    uint64_t timeout_ns; /* when to give up; 0 means 60 s, or never if it is durable */
    uint64_t reserved[4];
};

#define SKEIN_CLUSTER_SEND_OPTIONS_INIT SKEIN_ZEROED

/*
 * skein_cluster_send - queue a copy of a message for the member @to, which may be down now or be
 * this node. It waits for room until @deadline_ns. @options and @out_id may be NULL. A node whose
 * message has reached on_message before the node was listed counts as listed for at least a minute.
 *
 * A send from on_message, or from a fiber in a scope on its stack, uses the reserve when the queue
 * is full, and keeps its place in the order. If the reserve is full too, it waits for an addressee
 * that is slow or down, and the node handles no messages meanwhile. It fails before its deadline
 * only if the reserve cannot drain, because handlers wait for each other in a cycle.
 * **Returns** 0; -SKEIN_EAGAIN in that case; -SKEIN_ENOTFOUND if @to is not listed; -SKEIN_ETOOBIG;
 * -SKEIN_EINVALID for bad options; an error of skein_spawn; an error of the outbox, after which the
 * message may still be sent at the next start.
 */
int skein_cluster_send(struct skein_cluster *cluster, const struct skein_public_key *to,
                       const void *data, size_t count,
                       const struct skein_cluster_send_options *options, uint64_t *out_id,
                       uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_cluster_send_tag - the same for all members that have @tag and are alive or suspect now,
 * including this node. It is queued for all of them or for none. With `any_one` it goes to one of
 * those whose queue has room, and while none has, members that join or fail are taken into account.
 * A queued message never changes its addressee.
 * **Returns** their number; -SKEIN_ENOTFOUND if there is none; -SKEIN_ETOOBIG if a copy for each
 * would exceed queue_bytes_max; as skein_cluster_send.
 */
int skein_cluster_send_tag(struct skein_cluster *cluster, const char *tag, const void *data,
                           size_t count, const struct skein_cluster_send_options *options,
                           uint64_t *out_id, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_cluster_refuse - reject the @message that on_message is handling, whatever that handler
 * then returns. Later messages follow, and the sender's outcome is -SKEIN_EREFUSED. After a lost
 * connection or a crash, a refused message may be repeated like an accepted one.
 * **Returns** -SKEIN_EREFUSED, for the handler to return.
 */
int skein_cluster_refuse(struct skein_cluster *cluster,
                         const struct skein_cluster_message *message);

/* skein_cluster_flush - wait until every queued message has its outcome. In on_message, that can
 * last until the messages time out, because the node handles no others meanwhile. **Returns** 0. */
int skein_cluster_flush(struct skein_cluster *cluster, uint64_t deadline_ns) SKEIN_MUST_CHECK;

#ifdef __cplusplus
}
#endif

#endif
