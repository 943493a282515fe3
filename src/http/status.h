/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HTTP_STATUS_H
#define HTTP_STATUS_H

/* http_status_of_error - the status for a handler's result @rc, as skein/http.h lists them. 502 and
 * 503 are only for errors of a call that has had no effect. */
int http_status_of_error(int rc);

#endif
