/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PARTITION_SPLIT_SEED_H
#define PARTITION_SPLIT_SEED_H

#include "cluster/partition/internal.h"
#include "replica/divide.h"

/* One node's work on the seeds of a split's children (replica/divide.h). All of it suspends. */

struct seeding;

/* seeding_open - on the source of the pending split of @map. **Returns** as divide_open. */
int seeding_open(struct seeding **out_seeding, struct part_replica *parent,
                 struct partition_map *map) SKEIN_MUST_CHECK;
/* seeding_run - write the seeds here, and on the other holders that can. **Returns** 0, or an error
 * and perhaps @out_why. */
int seeding_run(struct seeding *seeding, char out_why[512]) SKEIN_MUST_CHECK;
struct divide *seeding_divide(const struct seeding *seeding);
/* seeding_leave_parent - close that early. It does not suspend. */
void seeding_leave_parent(struct seeding *seeding);
/* seeding_close - also deletes the seeds that no replica has adopted. @seeding may be NULL. */
void seeding_close(struct seeding *seeding);

/* seeding_serve - answer the source's PARTITION_SEED. */
int seeding_serve(struct part_replica *parent, struct bytes request, struct wire_writer *reply,
                  uint64_t deadline_ns);
/* seeding_adopt - make a complete seed the directory of @child, if there is one. */
int seeding_adopt(const struct part_replica *child, char out_why[512]) SKEIN_MUST_CHECK;

#endif
