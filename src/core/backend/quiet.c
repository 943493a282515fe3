/* SPDX-License-Identifier: Apache-2.0 */
#include "core/backend/quiet.h"

#include <errno.h>
#include <pthread.h>

void
quiet_begin(struct quiet *quiet)
{
    sigset_t pipe_signal, pending;
    sigemptyset(&pipe_signal);
    sigaddset(&pipe_signal, SIGPIPE);
    pthread_sigmask(SIG_BLOCK, &pipe_signal, &quiet->before);
    /* SIGPIPE can be pending only if it was blocked before, so skip sigpending otherwise. */
    quiet->pending = sigismember(&quiet->before, SIGPIPE) && sigpending(&pending) == 0 &&
                     sigismember(&pending, SIGPIPE);
}

void
quiet_end(const struct quiet *quiet, bool raised)
{
    sigset_t pipe_signal, pending;
    int failure = errno, number;
    sigemptyset(&pipe_signal);
    sigaddset(&pipe_signal, SIGPIPE);
    /* Discard the SIGPIPE that the call has raised. It is pending, so sigwait does not block. */
    if (raised && !quiet->pending && sigpending(&pending) == 0 && sigismember(&pending, SIGPIPE))
        sigwait(&pipe_signal, &number);
    if (!sigismember(&quiet->before, SIGPIPE))
        pthread_sigmask(SIG_SETMASK, &quiet->before, NULL);
    errno = failure;
}
