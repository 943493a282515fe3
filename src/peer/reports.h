/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PEER_REPORTS_H
#define PEER_REPORTS_H

#include "peer/figures.h"

/*
 * The latest report of each node, including this one, and their exchange
 * (docs/design/nodes.md). A report belongs to its node's entry in the table of nodes.
 *
 * The module that measures a section publishes it, and offers it to its readers' nodes at least
 * once a second. A node is sent the section when it has changed, and again at intervals. Nothing is
 * acknowledged, because the next repeat replaces a lost message. Each message says how long it is
 * valid, so what a dead node has reported expires by itself.
 *
 * Everything runs on the shard of the node's link, and nothing suspends.
 */

struct peer_node;
struct replica_link;
struct reports;

/* reports_open, reports_close - for peer_node_open and peer_node_close. */
struct reports *reports_open(struct peer_node *node);
void reports_close(struct reports *reports);
/* reports_of - the reports of the node that has @link. It runs on any shard. **Returns** NULL
 * without a link, and for the link of a partition's replica, which is not the node's own. */
struct reports *reports_of(const struct replica_link *link);

/* ---- This node's report ---- */

/* reports_publish - make the figures of @section in @figures this node's. It takes them out of
 * @figures. */
void reports_publish(struct reports *reports, enum report_section section,
                     struct node_report *figures);

/* reports_offer - send this node's @section to @node, if that node lacks it or a repeat is due. If
 * it cannot be sent now, the next call tries again. */
void reports_offer(struct reports *reports, enum report_section section, uint32_t node);

/* reports_attach - append this node's @section to a request or a reply, whose receiver needs both
 * at the same moment. That node passes it to reports_take. */
void reports_attach(struct reports *reports, enum report_section section, struct wire_writer *out);

/* ---- All nodes' reports ---- */

/* reports_take - read a section that node @from has sent, and keep it unless a later one has
 * arrived. **Returns** false if @in is malformed. */
bool reports_take(struct reports *reports, uint32_t from, struct wire_reader *in);

/*
 * reports_last, reports_current - the report of @node, for reading the figures of @section. They
 * return NULL if the node has never reported that section, and reports_current also if the section
 * has expired. The pointer stays valid, but the figures change while the caller is suspended.
 */
const struct node_report *reports_last(struct reports *reports, enum report_section section,
                                       uint32_t node);
const struct node_report *reports_current(struct reports *reports, enum report_section section,
                                          uint32_t node);
/* reports_age_ns - how long ago @node reported @section, or SKEIN_NEVER. */
uint64_t reports_age_ns(const struct reports *reports, enum report_section section, uint32_t node);

/* reports_clock_ahead_ms - how far the FIGURE_WALL_MS of @node was ahead of this node's clock when
 * it arrived. The time in transit makes the other clock seem slow. */
int64_t reports_clock_ahead_ms(const struct reports *reports, uint32_t node);

/* reports_next_node - the node that follows @node in the table of nodes, or with 0 the first one.
 * It need not have reported. **Returns** 0 after the last. */
uint32_t reports_next_node(const struct reports *reports, uint32_t node);

#endif
