/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_LINK_PULSE_H
#define REPLICA_LINK_PULSE_H

#include <stdbool.h>
#include <stdint.h>

/*
 * A node's fast failure detector (docs/design/0098-silence.md). When a message from a peer is
 * overdue, it pings that peer on a separate connection, which a thread answers even while the
 * peer's shards are busy. A peer that does not answer is *silent*: it hangs, or the path to it is
 * cut in at least one direction.
 *
 *     while (!has_reply && !pulse_is_silent(pulse, node))
 *         rc = skein_wait(&replied, pulse_await(pulse, node, sent_ns));
 *
 * The evidence may be false, so it may decide when something happens, but never whether it is safe.
 * It may also be missing, as for an older node, and it lapses after the link's own timeouts.
 *
 * These functions run on any shard, do not suspend, and accept a NULL @pulse and any @node.
 */

struct driver;
struct pulse;
struct replica_link;
struct skein_addr;

/* link_pulse - the detector of a node's link, which owns it; NULL if it has none. */
struct pulse *link_pulse(const struct replica_link *link);
/* replica_driver_use_pulse - for the replicas of a shared driver, whose own links have none. */
void replica_driver_use_pulse(struct driver *driver, struct pulse *pulse);

/* pulse_meet - @node has just accepted a connection at @addr, which also ends its silence. */
void pulse_meet(struct pulse *pulse, uint32_t node, const struct skein_addr *addr);

/* pulse_note_heard - a message of @node has arrived, so pings can wait a little. */
void pulse_note_heard(struct pulse *pulse, uint32_t node, uint64_t now_ns);
/* pulse_heard_ns - roughly when that last happened, or 0. */
uint64_t pulse_heard_ns(const struct pulse *pulse, uint32_t node);

/* pulse_ask - ping @node until it answers. Frequent calls share their pings. */
void pulse_ask(struct pulse *pulse, uint32_t node);
/* pulse_verdict_ns - when to check pulse_is_silent again; SKEIN_NEVER if no verdict is pending. */
uint64_t pulse_verdict_ns(const struct pulse *pulse, uint32_t node);
/* pulse_await - both of these, for a caller that has waited for @node since @since_ns. A short wait
 * causes no ping, and a long one causes few.
 * **Returns** when to call it again, which is in the future and may be SKEIN_NEVER. */
uint64_t pulse_await(struct pulse *pulse, uint32_t node, uint64_t since_ns);
/* pulse_watch - as pulse_await, for a wait that is meant to be long. All such waits for one node
 * together cause two pings in each election timeout. */
uint64_t pulse_watch(struct pulse *pulse, uint32_t node, uint64_t since_ns);

bool pulse_is_silent(const struct pulse *pulse, uint32_t node);
/* pulse_is_unreliable - whether @node, or the path to it, keeps failing, even if it answers now. */
bool pulse_is_unreliable(const struct pulse *pulse, uint32_t node);
/* pulse_has_kept_answering - whether @node has answered well after @since_ns, with no outage. */
bool pulse_has_kept_answering(const struct pulse *pulse, uint32_t node, uint64_t since_ns);

/* pulse_announce_crash - tell the peers that a write which is in no log may be ending this process.
 * It may run in a signal handler. */
void pulse_announce_crash(struct pulse *pulse);
/* pulse_has_heard_crash - whether any peer has announced that since @since_ns. */
bool pulse_has_heard_crash(const struct pulse *pulse, uint64_t since_ns);

/* pulse_decline - record for all shards that this node is too unreliable to lead until then. */
void pulse_decline(struct pulse *pulse, uint64_t until_ns);
uint64_t pulse_declines_until_ns(const struct pulse *pulse);
/* pulse_has_just_declined - whether that is so recent that its cause probably persists. */
bool pulse_has_just_declined(const struct pulse *pulse);

#endif
