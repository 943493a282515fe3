/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_COMPAT_ENDIAN_H
#define BASE_COMPAT_ENDIAN_H

/* Stands in for <endian.h> on macOS. Skein runs only on little-endian processors (base/wire.h). */

#define htobe16 __builtin_bswap16
#define htobe32 __builtin_bswap32
#define htobe64 __builtin_bswap64
#define be16toh __builtin_bswap16
#define be32toh __builtin_bswap32
#define be64toh __builtin_bswap64

#endif
