/* SPDX-License-Identifier: Apache-2.0 */
/* For LD_PRELOAD: a script crashes its node by calling math.sinh. */
#include <math.h>
#include <signal.h>

double
sinh(double x)
{
    raise(SIGSEGV);
    return x;
}
