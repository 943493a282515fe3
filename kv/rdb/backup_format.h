/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_BACKUP_FORMAT_H
#define KV_BACKUP_FORMAT_H

/* The backup of a partitioned store is an RDB file with these auxiliary fields
 * (docs/design/formats.md). */
#define KV_BACKUP_AUX_VERSION "skein-backup"
#define KV_BACKUP_AUX_CLUSTER "skein-cluster"       /* the id in hexadecimal; before the registry */
#define KV_BACKUP_AUX_REGISTRY "skein-registry"     /* one row: u8 key bytes | key | value */
#define KV_BACKUP_AUX_PARTITIONS "skein-partitions" /* their number, in decimal */
#define KV_BACKUP_AUX_MISSING                                          \
    "skein-missing" /* the slots that a partial backup lacks, likewise \
                     */

#define KV_BACKUP_VERSION "1"

#endif
