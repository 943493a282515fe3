/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HTTP_STATUS_H
#define HTTP_STATUS_H

/* http_status_of_error - the status for a code @rc that a handler returns on purpose, as
 * skein/http.h lists them. 502 and 503 are only for errors of a call that has had no effect. */
int http_status_of_error(int rc);

struct failure;
/* http_status_of_failure - the status for the error of a call that the handler made: a 5xx, and 503
 * only if that call has had no effect. */
int http_status_of_failure(const struct failure *failure);

#endif
