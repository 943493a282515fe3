/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DB_SQL_ARRAY_H
#define DB_SQL_ARRAY_H

#include "skein/db.h"

enum db_array_token { DB_ARRAY_END, DB_ARRAY_OPEN, DB_ARRAY_CLOSE, DB_ARRAY_ITEM, DB_ARRAY_BAD };

/* db_array_step - like skein_db_array_next, but it also reports the braces of any dimension. */
enum db_array_token db_array_step(struct skein_db_array *array, struct skein_db_value *out_item);

#endif
