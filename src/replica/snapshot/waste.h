/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_SNAPSHOT_WASTE_H
#define REPLICA_SNAPSHOT_WASTE_H

/* waste_run - the fiber that watches the files of the tables on disk. @arg is the host. */
void waste_run(void *arg);

#endif
