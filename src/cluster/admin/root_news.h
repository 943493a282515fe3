/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ADMIN_ROOT_NEWS_H
#define ADMIN_ROOT_NEWS_H

#include <stdint.h>

/*
 * When a node regains touch with others, a partition can catch up before the root does. A stale
 * read could then return data that is much newer than the node's records of access. So after each
 * new contact, such a read waits briefly for the records that the contact may bring.
 */

struct root_access;

/* Zeroed: the node has been in touch with nobody. */
struct root_news {
    uint32_t contact_count; /* at the last look; UINT32_MAX while the records are fresh */
    uint64_t looked_ns;
    uint64_t until_ns; /* by then, the newest contact has brought any newer records */
};

/* root_news_look - note any new contacts. Call it every ROOT_LOOK_NS, and before reading
 * `until_ns`. It runs on shard 0, and does not suspend. */
void root_news_look(struct root_news *news, const struct root_access *root);

#endif
