/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PEER_REPORT_INTERNAL_H
#define PEER_REPORT_INTERNAL_H

#include "peer/message.h"
#include "peer/shortage.h"

/* What a node has last reported in one section. */
struct section_heard {
    uint64_t at_ns; /* 0 if it has never reported the section */
    uint64_t until_ns;
    uint64_t sequence; /* of the sender's message */
};

/* What a node was last sent of one of this node's sections. */
struct section_told {
    uint64_t version; /* 0 if it must be sent again */
    uint64_t at_ns, repeat_ns;
    uint64_t until_ns; /* until then, it may believe in figures that this node has sent */
};

/* The `report` of a node's entry in the table. It is not freed until the reports are closed. */
struct report_entry {
    uint32_t process; /* the sender's, which draws it at random */
    uint64_t used_ns;
    struct node_report report;
    struct section_heard heard[REPORT_SECTION_COUNT];
    struct section_told told[REPORT_SECTION_COUNT];
    int64_t clock_ahead_ms;
    uint64_t uptime_ns; /* when FIGURE_UPTIME_SECONDS was right */
    /* A copy of REPORT_SHORTAGE, which writes consult on any shard. */
    struct {
        _Atomic uint8_t reasons;
        _Atomic uint64_t room_bytes, until_ns;
    } shortage;
};

struct reports {
    struct peer_node *node;
    struct peer_listener listener;
    uint32_t process;
    uint64_t sequence;                       /* of the last message that this node has made */
    uint64_t versions[REPORT_SECTION_COUNT]; /* raised by each change of a STEADY figure */
    uint64_t next_offer_ns;                  /* shortage.c */
    struct report_entry *own;
};

/* reports_keep - make the figures of @section in @figures those of @node, for @valid_ns. It takes
 * them out of @figures. **Returns** whether a STEADY figure has changed. */
bool reports_keep(struct reports *reports, enum report_section section, uint32_t node,
                  struct node_report *figures, uint64_t valid_ns);
/* reports_valid_ns - how long a section stays valid that this node and @node repeat every
 * @repeat_ns. @node is 0 if the reader is not known. */
uint64_t reports_valid_ns(const struct reports *reports, enum report_section section, uint32_t node,
                          uint64_t repeat_ns);

/* shortage_of_report, shortage_to_report - convert the section REPORT_SHORTAGE. */
struct shortage_report shortage_of_report(const struct node_report *report);
void shortage_to_report(struct shortage_report shortage, struct node_report *report);

/* previous_report_send - send this node's @section to a @node of release 0.10.0; peer/previous
 * supplies it. **Returns** whether it was sent. */
bool previous_report_send(struct reports *reports, enum report_section section, uint32_t node);

#endif
