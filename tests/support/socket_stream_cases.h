/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_STREAM_CASES_H
#define NET_STREAM_CASES_H

/* stream_cases - buffered reading and writing over a connection to itself. @arg: struct check. */
int stream_cases(void *arg);

#endif
