/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DB_NUMBER_H
#define DB_NUMBER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Numbers as servers write them, whatever locale the program has chosen. */

#define DB_NUMBER_BYTES 32

/* db_parse_int - an optional sign and digits. **Returns** false if malformed or out of range. */
bool db_parse_int(const char *text, size_t bytes, int64_t *out_value);
/* db_parse_real - like strtod. **Returns** false unless all of @text is a number. */
bool db_parse_real(const char *text, double *out_value);
/* db_format_real - text that reads back as exactly @value. **Returns** its length. */
size_t db_format_real(char out[DB_NUMBER_BYTES], double value);
/* db_format_int - **Returns** the length, without the NUL. */
size_t db_format_int(char out[DB_NUMBER_BYTES], int64_t value);

#endif
