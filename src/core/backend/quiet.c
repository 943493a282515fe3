/* SPDX-License-Identifier: Apache-2.0 */
#include "core/backend/quiet.h"

#include <errno.h>
#include <time.h>

void
quiet_begin(struct quiet *quiet)
{
    sigset_t pipe_signal, pending;
    sigemptyset(&pipe_signal);
    sigaddset(&pipe_signal, SIGPIPE);
    pthread_sigmask(SIG_BLOCK, &pipe_signal, &quiet->before);
    quiet->pending = sigpending(&pending) == 0 && sigismember(&pending, SIGPIPE);
}

void
quiet_end(const struct quiet *quiet, bool raised)
{
    struct timespec now = {0};
    sigset_t pipe_signal;
    int failure = errno;
    sigemptyset(&pipe_signal);
    sigaddset(&pipe_signal, SIGPIPE);
    if (raised && !quiet->pending)
        while (sigtimedwait(&pipe_signal, NULL, &now) < 0 && errno == EINTR)
            ;
    pthread_sigmask(SIG_SETMASK, &quiet->before, NULL);
    errno = failure;
}
