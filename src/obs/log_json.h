/* SPDX-License-Identifier: Apache-2.0 */
#ifndef OBS_LOG_JSON_H
#define OBS_LOG_JSON_H

#include <stddef.h>

/* Room for the JSON of any log line, which has at most 1 KiB. */
#define LOG_JSON_BYTES 3200

/*
 * log_json - rewrite a line of skein/log.h, with its newline, as one line of JSON:
 *
 *   {"time":"...","level":"info","module":"raft","event":"leader","fields":{"term":"7"}}
 *
 * Every value is a string, so a field never changes its type, as an id would that happens to have
 * only digits. Bytes that are not UTF-8 become "?". **Returns** the length.
 */
size_t log_json(const char *line, size_t line_bytes, char out[LOG_JSON_BYTES]);

#endif
