/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_OVERFLOW_H
#define CORE_OVERFLOW_H

#include <signal.h>

/*
 * overflow_watch - install a SIGSEGV handler that names the fiber whose stack has overflowed.
 * Returns the signal stack to pass to overflow_unwatch, or NULL if other code handles the signal.
 */
void *overflow_watch(void);
void overflow_unwatch(void *signal_stack);
/*
 * signals_block - block signals in this thread, before it starts a thread that must get none. Fault
 * signals stay unblocked, because a blocked one ends the process without running its handler.
 * @out_before receives the mask to restore.
 */
void signals_block(sigset_t *out_before);

#endif
