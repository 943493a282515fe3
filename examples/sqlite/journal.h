/* SPDX-License-Identifier: Apache-2.0 */
#ifndef EXAMPLES_JOURNAL_H
#define EXAMPLES_JOURNAL_H

#include "skein/machine.h"

/* A command is a line to append, and its reply the number of lines. A query is a line's number, or
 * empty for the number of lines. */
#define JOURNAL_LINE_BYTES_MAX 4096

extern const struct skein_machine_ops journal_machine;
extern const struct skein_machine_extras journal_extras;

#endif
