/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_IO_POLL_SET_H
#define CORE_IO_POLL_SET_H

#include "base/list.h"
#include "skein/fiber.h"

/*
 * A set of sockets that wait for input without needing a fiber each. A suspended fiber holds a page
 * of its stack, while an entry here takes about a tenth of that. A single fiber takes the entries
 * that are ready.
 *
 * An entry must be taken before its socket is read or closed, and before the set is freed.
 */
struct poll_set {
    struct skein_list ready;
    struct skein_waitq *taker; /* woken when an entry becomes ready */
};

struct poll_entry;

void poll_set_init(struct poll_set *set, struct skein_waitq *taker);
/*
 * poll_set_add - add an entry that becomes ready when @handle is readable, has ended or has failed.
 */
struct poll_entry *poll_set_add(struct poll_set *set, int handle, void *owner);
/* poll_set_cancel - make @entry ready soon. It may be ready or cancelled already. */
void poll_set_cancel(struct poll_entry *entry);
/* poll_set_peek - the owner of the entry that has been ready for longest, or NULL. */
void *poll_set_peek(const struct poll_set *set);
/* poll_set_take - free @entry, which is ready. */
void poll_set_take(struct poll_entry *entry);

#endif
