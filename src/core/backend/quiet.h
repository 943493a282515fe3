/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_QUIET_H
#define CORE_QUIET_H

#include <signal.h>
#include <stdbool.h>

/*
 * A write whose reader is gone raises SIGPIPE, which would end a program that has not thought of
 * it. Calls that know no MSG_NOSIGNAL stand between quiet_begin and quiet_end: it is taken back
 * before anybody sees it. errno survives quiet_end.
 */
struct quiet {
    sigset_t before;
    bool pending; /* somebody else's */
};

void quiet_begin(struct quiet *quiet);
/* quiet_end - @raised: the call failed with EPIPE. */
void quiet_end(const struct quiet *quiet, bool raised);

#endif
