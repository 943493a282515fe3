/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ETCD_API_PAGES_H
#define ETCD_API_PAGES_H

#include "etcd/state/keys.h"

/* How many keys remained after the last page of recent lists. Without this, a list would count its
 * whole range for every page. A count at a revision never changes, so none can be stale. */

struct etcd_page {
    int64_t revision, count;
    struct etcd_buffer key, end; /* of the request for the next page */
};

struct etcd_pages {
    struct etcd_page recent[64];
    size_t next;
};

/* etcd_pages_note - there are @count keys after rest.key and up to rest.end. */
void etcd_pages_note(struct etcd_pages *pages, int64_t revision, struct etcd_keys rest,
                     int64_t count);
/* etcd_pages_find - the number of @keys, or ETCD_COUNT_UNKNOWN. */
int64_t etcd_pages_find(const struct etcd_pages *pages, int64_t revision, struct etcd_keys keys);
void etcd_pages_deinit(struct etcd_pages *pages);

#endif
