/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_QUIET_H
#define CORE_QUIET_H

#include <signal.h>
#include <stdbool.h>

/*
 * A write whose reader is gone raises SIGPIPE, which would end a program that does not handle it.
 * Put calls that lack MSG_NOSIGNAL between quiet_begin and quiet_end, which block the signal and
 * discard it. quiet_end preserves errno.
 */
struct quiet {
    sigset_t before;
    bool pending; /* a SIGPIPE was pending already, and must not be discarded */
};

void quiet_begin(struct quiet *quiet);
/* quiet_end - restore the signal mask. @raised says that the call may have raised SIGPIPE. */
void quiet_end(const struct quiet *quiet, bool raised);

#endif
