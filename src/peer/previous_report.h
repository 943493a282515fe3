/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PEER_PREVIOUS_REPORT_H
#define PEER_PREVIOUS_REPORT_H

#include "peer/shortage.h"

/* Reports to and from the nodes of release 0.10.0 (previous/report.c). These functions run on the
 * shard of the node's link, and do not suspend. */

/* previous_report_send - send this node's @section to @node. **Returns** whether it was sent. */
bool previous_report_send(struct reports *reports, enum report_section section, uint32_t node);

/* previous_report_take_json - take the value of a management message {"report": ...} of @node. */
void previous_report_take_json(struct reports *reports, uint32_t node, struct bytes text,
                               struct report_timing timing);

/* previous_report_take_note - take a note of the partitions, if it tells of a shortage. */
void previous_report_take_note(struct reports *reports, uint32_t from, struct bytes note);
/* previous_report_take_shortage - take what a voter's status message says about its shortage. */
void previous_report_take_shortage(struct reports *reports, uint32_t from,
                                   struct shortage_report shortage, struct report_timing timing);

/* A poll of the root, and a reply of PEER_ROOM, have the section REPORT_SPACE in two older fields
 * too: the writable bytes before the partitions' measurements, and the rest after them. */
void previous_space_put_first(struct reports *reports, struct wire_writer *out);
void previous_space_put_rest(struct reports *reports, struct wire_writer *out);
uint64_t previous_space_get_first(struct wire_reader *in);
/* previous_space_take_rest - skip the second field. If @in ends with it, keep both as the report of
 * @from. **Returns** whether it has done that. */
bool previous_space_take_rest(struct reports *reports, uint32_t from, uint64_t first,
                              struct wire_reader *in);

#endif
