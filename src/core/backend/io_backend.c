/* SPDX-License-Identifier: Apache-2.0 */
#include "skein/backend.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/assert.h"
#include "base/have.h"
#include "base/options.h"
#include "base/usage.h"
#include "core/backend/descriptor.h"
#include "core/backend/ready/epoll.h"
#include "core/backend/ready/kqueue.h"
#include "core/backend/ready/poll.h"
#include "core/backend/under_valgrind.h"
#include "core/backend/uring/uring.h"

#define HELPER_COUNT_DEFAULT 2
#define CLOSED_MARKER 0x636c6f73u

static const char *const names[] = {
    [SKEIN_BACKEND_AUTO] = "auto",     [SKEIN_BACKEND_IO_URING] = "io_uring",
    [SKEIN_BACKEND_EPOLL] = "epoll",   [SKEIN_BACKEND_POLL] = "poll",
    [SKEIN_BACKEND_KQUEUE] = "kqueue",
};

const char *
skein_backend_kind_name(enum skein_backend_kind kind)
{
    USAGE_REQUIRE((size_t)kind < BASE_COUNT_OF(names),
                  "`kind` is out of range; pass a value of its enum");
    return names[kind];
}

int
skein_backend_kind_parse(const char *name, enum skein_backend_kind *out_kind)
{
    for (size_t i = 0; i < BASE_COUNT_OF(names); i++)
        if (strcmp(name, names[i]) == 0) {
            *out_kind = (enum skein_backend_kind)i;
            return 0;
        }
    return -SKEIN_EINVALID;
}

/* Returns a message that explains why the backend failed to open with @rc, and how to fix it. */
static const char *
remedy(int rc)
{
    switch (rc) {
    case -ENOSYS:
        return "the kernel has no usable io_uring (Linux 6.1 or newer is needed), or a filter "
               "hides it";
    case -EPERM:
    case -EACCES:
        return "the kernel refuses io_uring to this process (sysctl kernel.io_uring_disabled, or a "
               "seccomp filter)";
    case -EOPNOTSUPP:
        return "this build of Skein does not have it";
    case -EMFILE:
    case -ENFILE:
        return "too many open files; raise the limit (ulimit -n)";
    case -ENOMEM:
        return "there is no memory for the backend; raise the limit of locked memory (ulimit -l) "
               "or free some";
    default:
        return skein_error_text(rc);
    }
}

static int
open_kind(struct skein_backend **out_backend, enum skein_backend_kind kind, unsigned helper_count)
{
#if HAVE_IO_URING
    if (kind == SKEIN_BACKEND_IO_URING)
        return uring_open(out_backend, helper_count);
#endif
#if HAVE_EPOLL
    if (kind == SKEIN_BACKEND_EPOLL)
        return epoll_open(out_backend, helper_count);
#endif
#if HAVE_KQUEUE
    if (kind == SKEIN_BACKEND_KQUEUE)
        return kqueue_open(out_backend, helper_count);
#endif
    return kind == SKEIN_BACKEND_POLL ? poll_open(out_backend, helper_count) : -EOPNOTSUPP;
}

static int
open_best(struct skein_backend **out_backend, unsigned helper_count,
          struct skein_backend_choice *choice)
{
    /* valgrind stops all threads while one waits in io_uring, and misses what the kernel writes. */
    if (HAVE_EPOLL && RUNNING_ON_VALGRIND) {
        choice->kind = SKEIN_BACKEND_EPOLL;
        snprintf(choice->why, sizeof(choice->why), "valgrind does not support io_uring");
        return open_kind(out_backend, choice->kind, helper_count);
    }
    int rc = open_kind(out_backend, SKEIN_BACKEND_IO_URING, helper_count);
    choice->kind = SKEIN_BACKEND_IO_URING;
    choice->refusal = HAVE_IO_URING ? rc : 0;
    if (rc == 0) {
        snprintf(choice->why, sizeof(choice->why), "the kernel has it");
        return 0;
    }
    snprintf(choice->why, sizeof(choice->why), "io_uring: %s", remedy(rc));
    choice->kind = HAVE_EPOLL    ? SKEIN_BACKEND_EPOLL
                   : HAVE_KQUEUE ? SKEIN_BACKEND_KQUEUE
                                 : SKEIN_BACKEND_POLL;
    return open_kind(out_backend, choice->kind, helper_count);
}

int
skein_backend_open(struct skein_backend **out_backend, const struct skein_backend_options *options,
                   struct skein_backend_choice *out_choice)
{
    static const struct skein_backend_options usual = SKEIN_BACKEND_OPTIONS_INIT;
    options = options ? options : &usual;
    unsigned helper_count = options->helper_count ? options->helper_count : HELPER_COUNT_DEFAULT;
    *out_choice = (struct skein_backend_choice){.kind = options->kind};
    OPTIONS_CHECK(backend_options, options, out_choice->why);
    descriptor_hold_standard();
    int rc;
    if (options->kind == SKEIN_BACKEND_AUTO) {
        rc = open_best(out_backend, helper_count, out_choice);
    } else {
        rc = open_kind(out_backend, options->kind, helper_count);
        if (rc < 0)
            snprintf(out_choice->why, sizeof(out_choice->why), "%s: %s", names[options->kind],
                     remedy(rc));
        else
            snprintf(out_choice->why, sizeof(out_choice->why), "asked for");
    }
#if HAVE_IO_URING
    if (rc == 0 && out_choice->kind == SKEIN_BACKEND_IO_URING && options->gather_ns)
        uring_set_gather(*out_backend, options->gather_ns);
#endif
    return rc;
}

void
skein_backend_close(struct skein_backend *backend)
{
    if (!backend)
        return;
    USAGE_REQUIRE(backend->closed_marker != CLOSED_MARKER,
                  "the backend is closed already; close it once, after its shard");
    *(volatile uint32_t *)&backend->closed_marker = CLOSED_MARKER;
    backend->ops->close(backend);
}
