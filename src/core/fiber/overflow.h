/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_OVERFLOW_H
#define CORE_OVERFLOW_H

#include <signal.h>

/* overflow_watch - report a fiber's stack overflow by its name. Returns the signal stack, for
 * overflow_unwatch; NULL when somebody else handles the signal. */
void *overflow_watch(void);
void overflow_unwatch(void *signal_stack);
/* signals_block - before a thread is started that is to get no signals: all but those of faults,
 * which blocked would end the process without asking their handlers. @out_before: the mask to be
 * set again. */
void signals_block(sigset_t *out_before);

#endif
