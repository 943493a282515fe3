/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MSG_TRANSPORT_FORK_H
#define MSG_TRANSPORT_FORK_H

#include "skein/list.h"

/* The listeners that a forked child closes, so that it does not keep their addresses in use. */

struct msg_fork_entry {
    struct skein_list link;
    int handle;
};

/* msg_fork_watch_thread - the listeners of this thread are of no use to a child. */
void msg_fork_watch_thread(void);

/* msg_fork_add, msg_fork_remove - do nothing on other threads. Remove a handle before closing it,
 * because its number may be given out again. */
void msg_fork_add(struct msg_fork_entry *entry, int handle);
void msg_fork_remove(struct msg_fork_entry *entry);

/* For the handlers of pthread_atfork. */
void msg_fork_before(void);
void msg_fork_after_in_parent(void);
void msg_fork_after_in_child(void);

#endif
