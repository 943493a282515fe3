/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_REJECTION_H
#define CORE_REJECTION_H

/*
 * Remembers the latest statement that a database has rejected during a request, so that it can be
 * logged if the request fails. The statement is stored in the request's record of failures
 * (core/failure.h), but does not affect the status of the response.
 */

#define REJECTION_BYTES 320

/* rejection_note - keep @fields, the key=value pairs of a log line. Outside a request it does
 * nothing. */
void rejection_note(const char *fields);

/* rejection_find - the latest fields, or NULL. They are valid until the fiber suspends. */
const char *rejection_find(void);

#endif
