/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_REAL_H
#define BASE_REAL_H

#include <stddef.h>

#define REAL_TEXT_BYTES sizeof("-1.2345678901234567e-308")

/*
 * real_format - write the finite @value, with a NUL, in the fewest digits that read back as it. The
 * layout is that of "%.15g" in the C locale, or of "%.16g" or "%.17g" if it has that many digits.
 * **Returns** the length.
 */
size_t real_format(char out[REAL_TEXT_BYTES], double value);

#endif
