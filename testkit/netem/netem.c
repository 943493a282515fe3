/* SPDX-License-Identifier: Apache-2.0 */
/* What the emulated network and the proxy share: hosts by name, and the forwarding thread. */
#include "testkit/netem/netem.h"

#include <errno.h>
#include <inttypes.h>
#include <sched.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/prctl.h>

#include "base/mem.h"
#include "base/usage.h"
#include "testkit/system.h"

#define NAME_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_."

static int
find_host(const struct skein_netem *netem, const char *name)
{
    for (size_t i = 0; i < netem->host_count; i++)
        if (strcmp(netem->hosts[i].name, name) == 0)
            return (int)i;
    return -SKEIN_ENOTFOUND;
}

static int
add_host(struct skein_netem *netem, const char *name, char out_why[WHY_BYTES])
{
    struct netem_host host = {.namespace = -1, .tun = -1};
    size_t count = strlen(name);
    if (count == 0 || count >= sizeof(host.name) || strspn(name, NAME_CHARACTERS) < count ||
        strcmp(name, "all") == 0)
        return FAIL_WITH(-SKEIN_EINVALID, out_why,
                         "\"%.40s\" cannot name a host; use 1 to 31 letters, digits, '-', '_' and "
                         "'.', but not \"all\"",
                         name);
    if (find_host(netem, name) >= 0)
        return FAIL_WITH(-SKEIN_EINVALID, out_why, "two hosts are called %s", name);
    memcpy(host.name, name, count);
    netem->hosts[netem->host_count++] = host;
    return 0;
}

int
netem_new(struct skein_netem **out_netem, const char *const *names, size_t count, uint64_t seed,
          char out_why[WHY_BYTES])
{
    *out_netem = NULL;
    if (system_is_simulated())
        return FAIL_WITH(
            -ENOSYS, out_why,
            "the emulator's thread cannot be simulated; use the simulator's own faults");
    if (count < 1 || count > SKEIN_NETEM_HOST_COUNT_MAX)
        return FAIL_WITH(-SKEIN_EINVALID, out_why, "give a preset, or 1 to %d hosts",
                         SKEIN_NETEM_HOST_COUNT_MAX);
    struct skein_netem *netem = mem_zalloc(sizeof(*netem));
    OBJECT_OPEN(netem);
    netem->links = mem_zalloc(SKEIN_NETEM_HOST_COUNT_MAX * sizeof(*netem->links));
    pthread_mutex_init(&netem->mutex, NULL);
    netem->home_namespace = -1;
    netem->wake = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    int rc = netem->wake < 0 ? FAIL_WITH(-EMFILE, out_why, "too many open files") : 0;
    for (size_t i = 0; rc == 0 && i < count; i++)
        rc = add_host(netem, names[i], out_why);
    if (rc < 0) {
        skein_netem_close(netem);
        return rc;
    }
    struct prng seeds;
    prng_init(&seeds, seed);
    for (size_t a = 0; a < SKEIN_NETEM_HOST_COUNT_MAX; a++)
        for (size_t b = 0; b < SKEIN_NETEM_HOST_COUNT_MAX; b++)
            prng_init(&netem->links[a][b].prng, prng_next(&seeds));
    *out_netem = netem;
    return 0;
}

static void *
forward(void *arg)
{
    struct skein_netem *netem = arg;
    prctl(PR_SET_NAME, "skein-netem");
    prctl(PR_SET_TIMERSLACK, 1); /* the default would add 50 us to every delay */
    pthread_mutex_lock(&netem->mutex);
    while (!netem->stopping)
        netem->turn(netem);
    pthread_mutex_unlock(&netem->mutex);
    return NULL;
}

int
netem_start(struct skein_netem *netem, void (*turn)(struct skein_netem *netem))
{
    netem->turn = turn;
    int rc = system_thread_start(&netem->thread, forward, netem);
    netem->started = rc == 0;
    return rc;
}

void
netem_wait(struct skein_netem *netem, struct pollfd *fds, size_t count, uint64_t deadline_ns)
{
    if (netem->queue.count > 0 && netem->queue.packets[0]->due_ns < deadline_ns)
        deadline_ns = netem->queue.packets[0]->due_ns;
    uint64_t now_ns = system_now_ns(), ns = deadline_ns > now_ns ? deadline_ns - now_ns : 0;
    struct timespec timeout = {(time_t)(ns / (1000 * MS_NS)), (long)(ns % (1000 * MS_NS))};
    fds[count] = (struct pollfd){netem->wake, POLLIN};
    pthread_mutex_unlock(&netem->mutex);
    ppoll(fds, count + 1, deadline_ns == UINT64_MAX ? NULL : &timeout, NULL);
    if (fds[count].revents)
        eventfd_read(netem->wake, &(eventfd_t){0});
    pthread_mutex_lock(&netem->mutex);
}

void
skein_netem_close(struct skein_netem *netem)
{
    OBJECT_CHECK_OR_NULL(netem);
    if (!netem)
        return;
    if (netem->started) {
        pthread_mutex_lock(&netem->mutex);
        netem->stopping = true;
        pthread_mutex_unlock(&netem->mutex);
        eventfd_write(netem->wake, 1);
        pthread_join(netem->thread, NULL);
    }
    netem_proxy_close(netem->proxy);
    for (size_t i = 0; i < netem->queue.count; i++)
        netem_packet_free(netem->queue.packets[i], false);
    for (size_t i = 0; i < netem->host_count; i++) {
        system_close(&netem->hosts[i].tun);
        system_close(&netem->hosts[i].namespace);
    }
    system_close(&netem->home_namespace);
    system_close(&netem->wake);
    pthread_mutex_destroy(&netem->mutex);
    mem_free(netem->queue.packets);
    mem_free(netem->links);
    OBJECT_CLOSE(netem);
    mem_free(netem);
}

const char *
skein_netem_host(const struct skein_netem *netem, size_t index)
{
    OBJECT_CHECK(netem);
    return index < netem->host_count ? netem->hosts[index].name : NULL;
}

const char *
skein_netem_address(const struct skein_netem *netem, const char *host)
{
    OBJECT_CHECK(netem);
    int index = find_host(netem, host);
    return index < 0 || netem->proxy ? NULL : netem->hosts[index].address;
}

int
skein_netem_namespace(const struct skein_netem *netem, const char *host)
{
    OBJECT_CHECK(netem);
    int index = find_host(netem, host);
    return index < 0 || netem->proxy ? -SKEIN_ENOTFOUND : netem->hosts[index].namespace;
}

int
skein_netem_enter(const struct skein_netem *netem, const char *host)
{
    OBJECT_CHECK(netem);
    int fd = host ? skein_netem_namespace(netem, host) : netem->home_namespace;
    return fd < 0 ? -SKEIN_ENOTFOUND : setns(fd, CLONE_NEWNET) < 0 ? -errno : 0;
}

static struct netem_link
copy_link(struct skein_netem *netem, size_t from, size_t to)
{
    pthread_mutex_lock(&netem->mutex);
    struct netem_link link = netem->links[from][to];
    pthread_mutex_unlock(&netem->mutex);
    return link;
}

int
skein_netem_stats_read(struct skein_netem *netem, const char *from, const char *to,
                       struct skein_netem_stats *out_stats)
{
    OBJECT_CHECK(netem);
    int a = find_host(netem, from), b = find_host(netem, to);
    if (a < 0 || b < 0)
        return -SKEIN_ENOTFOUND;
    *out_stats = copy_link(netem, (size_t)a, (size_t)b).stats;
    return 0;
}

void
skein_netem_print(struct skein_netem *netem, FILE *file)
{
    OBJECT_CHECK(netem);
    for (size_t i = 0; !netem->proxy && i < netem->host_count; i++)
        fprintf(file, "%s %s\n", netem->hosts[i].name, netem->hosts[i].address);
    for (size_t a = 0; a < netem->host_count; a++)
        for (size_t b = 0; b < netem->host_count; b++) {
            if (a == b)
                continue;
            struct netem_link link = copy_link(netem, a, b);
            const struct skein_netem_stats *s = &link.stats;
            fprintf(file, "%s:%s", netem->hosts[a].name, netem->hosts[b].name);
            netem_settings_print(&link.settings, file);
            fprintf(file,
                    "\n  %" PRIu64 " delivered (%" PRIu64 " bytes), %" PRIu64 " lost, %" PRIu64
                    " partitioned, %" PRIu64 " overflowed, %" PRIu64 " duplicated, %" PRIu64
                    " reordered\n",
                    s->delivered_count, s->delivered_bytes, s->lost_count, s->partitioned_count,
                    s->overflow_count, s->duplicated_count, s->reordered_count);
        }
}
