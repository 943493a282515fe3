/* SPDX-License-Identifier: Apache-2.0 */
#include "msg/peer/neighbour.h"

#include <pthread.h>

#include "core/backend.h"
#include "skein/shard.h"

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct skein_list process_sockets = {&process_sockets, &process_sockets};

static void
before_fork(void)
{
    pthread_mutex_lock(&lock);
}

static void
after_fork_in_parent(void)
{
    pthread_mutex_unlock(&lock);
}

/* To a child, its parent's sockets belong to another process. */
static void
after_fork_in_child(void)
{
    list_init(&process_sockets);
    pthread_mutex_unlock(&lock);
}

static void
watch_forks(void)
{
    pthread_atfork(before_fork, after_fork_in_parent, after_fork_in_child);
}

/* Simulated machines share one real process and crash without closing their sockets, so each
 * simulated shard has a list of its own. */
static struct skein_list *
sockets_beside(const struct skein_msg_socket *socket)
{
    return skein_shard_backend()->ops->virtual_time ? &socket->shared->neighbours
                                                    : &process_sockets;
}

void
msg_neighbour_add(struct skein_msg_socket *socket)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    pthread_once(&once, watch_forks);
    pthread_mutex_lock(&lock);
    list_push_back(sockets_beside(socket), &socket->neighbour.link);
    pthread_mutex_unlock(&lock);
}

void
msg_neighbour_remove(struct skein_msg_socket *socket)
{
    pthread_mutex_lock(&lock);
    list_remove(&socket->neighbour.link);
    pthread_mutex_unlock(&lock);
}

void
msg_neighbour_watch(struct skein_msg_socket *socket, const uint64_t *taken_count)
{
    pthread_mutex_lock(&lock);
    socket->neighbour.threads_taken_count = taken_count;
    pthread_mutex_unlock(&lock);
}

uint64_t
msg_neighbour_taken_count(const struct msg_neighbour *neighbour)
{
    uint64_t count = __atomic_load_n(&neighbour->taken_count, __ATOMIC_RELAXED);
    if (neighbour->threads_taken_count)
        count += __atomic_load_n(neighbour->threads_taken_count, __ATOMIC_RELAXED);
    return count;
}

bool
msg_neighbour_find(const struct msg_peer *peer, uint64_t *out_taken_count)
{
    if (!peer->control.hello_received)
        return false;
    bool is_found = false;
    struct skein_list *sockets = sockets_beside(peer->socket);
    pthread_mutex_lock(&lock);
    for (struct skein_list *link = sockets->next; link != sockets && !is_found; link = link->next) {
        const struct skein_msg_socket *other =
            BASE_CONTAINER_OF(link, struct skein_msg_socket, neighbour.link);
        is_found = other->id == peer->control.announced_id;
        if (is_found)
            *out_taken_count = msg_neighbour_taken_count(&other->neighbour);
    }
    pthread_mutex_unlock(&lock);
    return is_found;
}
