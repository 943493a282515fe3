/* SPDX-License-Identifier: Apache-2.0 */
#include "testkit/system.h"

#include <errno.h>
#include <netinet/in.h>
#include <signal.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/units.h"
#include "skein/fiber.h"
#include "core/backend.h"

uint64_t
system_now_ns(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * SECOND_NS + (uint64_t)now.tv_nsec;
}

int
system_sleep(uint64_t ns)
{
    if (skein_shard_current())
        return skein_sleep(skein_deadline_in(ns)) < 0 ? -SKEIN_ECANCELED : 0;
    struct timespec left = {(time_t)(ns / SECOND_NS), (long)(ns % SECOND_NS)};
    while (nanosleep(&left, &left) < 0 && errno == EINTR)
        ;
    return 0;
}

bool
system_is_simulated(void)
{
    return skein_shard_current() && skein_shard_backend()->ops->virtual_time;
}

int
system_thread_start(pthread_t *out_thread, void *(*run)(void *arg), void *arg)
{
    sigset_t all, before;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    int rc = pthread_create(out_thread, NULL, run, arg);
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    return -rc;
}

struct call {
    int (*fn)(void *arg);
    void *arg;
    int result;
};

static void *
run_call(void *arg)
{
    struct call *call = arg;
    call->result = call->fn(call->arg);
    return NULL;
}

int
system_call_apart(int (*fn)(void *arg), void *arg)
{
    struct call call = {fn, arg};
    pthread_t thread;
    int rc = system_thread_start(&thread, run_call, &call);
    if (rc < 0)
        return rc;
    pthread_join(thread, NULL);
    return call.result;
}

void
system_close(int *fd)
{
    if (*fd >= 0)
        close(*fd);
    *fd = -1;
}

socklen_t
system_sockaddr(const struct skein_addr *addr, struct sockaddr_storage *out)
{
    struct sockaddr_in6 v6 = {AF_INET6, htons(addr->port), .sin6_scope_id = addr->scope};
    struct sockaddr_in v4 = {AF_INET, htons(addr->port)};
    memcpy(&v6.sin6_addr, addr->ip, 16);
    memcpy(&v4.sin_addr, addr->ip + 12, 4);
    bool is_v4 = IN6_IS_ADDR_V4MAPPED(&v6.sin6_addr);
    socklen_t bytes = is_v4 ? sizeof(v4) : sizeof(v6);
    memcpy(out, is_v4 ? (void *)&v4 : &v6, bytes);
    return bytes;
}
