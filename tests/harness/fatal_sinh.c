/* SPDX-License-Identifier: Apache-2.0 */
/* For LD_PRELOAD: a script crashes its node by calling math.sinh, and hangs its shard if the
 * argument is negative. */
#include <math.h>
#include <signal.h>
#include <unistd.h>

double
sinh(double x)
{
    if (x < 0) {
        sigset_t all;
        sigfillset(&all);
        sigprocmask(SIG_BLOCK, &all, NULL);
        pause();
    }
    raise(SIGSEGV);
    return x;
}
