/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_LIBRARIES_H
#define KV_LIBRARIES_H

#include "resp/arg.h"

/* The rows of FUNCTION (kv_keyspace_meta_get), by the first byte of their names. */
#define KV_ROW_LIBRARY 'l'  /* and the library's name -> its code */
#define KV_ROW_FUNCTION 'n' /* and the function's name in lower case -> its library's name */

#define KV_ROWS_OF(KIND) ((struct kv_arg){(const uint8_t[]){KIND}, 1})

#endif
