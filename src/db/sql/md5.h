/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DB_SQL_MD5_H
#define DB_SQL_MD5_H

#include <stddef.h>

#define DB_MD5_TEXT_BYTES 33

/* db_md5 - the digest of RFC 1321 in lower-case hexadecimal, as MySQL's MD5() gives it. It is only
 * for the name of a lock. */
void db_md5(const void *data, size_t bytes, char out_text[DB_MD5_TEXT_BYTES]);

#endif
