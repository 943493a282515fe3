/* SPDX-License-Identifier: Apache-2.0 */
#include "msg/transport/fork.h"

#include <pthread.h>
#include <stdbool.h>
#include <unistd.h>

#include "base/list.h"

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct skein_list entries = {&entries, &entries};
static _Thread_local bool watched;

void
msg_fork_watch_thread(void)
{
    watched = true;
}

void
msg_fork_add(struct msg_fork_entry *entry, int handle)
{
    if (!watched)
        return;
    entry->handle = handle;
    pthread_mutex_lock(&lock);
    list_push_back(&entries, &entry->link);
    pthread_mutex_unlock(&lock);
}

void
msg_fork_remove(struct msg_fork_entry *entry)
{
    if (!watched)
        return;
    pthread_mutex_lock(&lock);
    list_remove(&entry->link);
    pthread_mutex_unlock(&lock);
}

void
msg_fork_before(void)
{
    pthread_mutex_lock(&lock);
}

void
msg_fork_after_in_parent(void)
{
    pthread_mutex_unlock(&lock);
}

/* The child has no shard, so this cannot go through the backend. */
void
msg_fork_after_in_child(void)
{
    list_for_each_safe (link, &entries)
        close(LIST_ENTRY(link, struct msg_fork_entry, link)->handle);
    list_init(&entries);
    pthread_mutex_unlock(&lock);
}
