/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_LOADING_H
#define REPLICA_LOADING_H

#include "peer/link_frame.h"
#include "skein/fiber.h"

/*
 * A node that reads its data directory (docs/design/membership.md). It does not know the members
 * yet, so it connects to nobody. It answers those who dial it with its progress, and is down for
 * every purpose but two: status shows it, and it is not replaced while it advances.
 */

struct host;
struct replica;

/* ---- on the loading node ---- */

struct loading_notice {
    struct host *host;
    struct skein_scope scope;
    struct skein_waitq wake;
    bool is_over;
};

/* loading_notice_begin, loading_notice_end - around the reading. The second suspends. */
void loading_notice_begin(struct loading_notice *notice, struct host *host);
void loading_notice_end(struct loading_notice *notice);

/* loading_tick - report it as a task when applying the committed entries takes long, as it may
 * after a start. */
void loading_tick(struct replica *replica);

/* ---- on its peers ---- */

/* loading_on_answer - for struct replica_link_handler. */
void loading_on_answer(void *owner, uint32_t node, const struct link_loading *figures);

#endif
