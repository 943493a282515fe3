/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_DECIMAL_H
#define BASE_DECIMAL_H

#include <stddef.h>
#include <stdint.h>

/* Decimal digits where printf would cost more than what is around it. */

#define DECIMAL_BYTES_MAX 20 /* of UINT64_MAX */

/* decimal_put - the digits of @value to @out, which has room for DECIMAL_BYTES_MAX; no zero is put
 * behind them. **Returns** how many. */
static inline size_t
decimal_put(char *out, uint64_t value)
{
    static const char pairs[] = "00010203040506070809101112131415161718192021222324"
                                "25262728293031323334353637383940414243444546474849"
                                "50515253545556575859606162636465666768697071727374"
                                "75767778798081828384858687888990919293949596979899";
    size_t count = 1;
    for (uint64_t rest = value;; rest /= 10000, count += 4) {
        if (rest < 100) {
            count += rest >= 10;
            break;
        }
        if (rest < 10000) {
            count += 2 + (rest >= 1000);
            break;
        }
    }
    for (char *at = out + count; value >= 100; value /= 100)
        __builtin_memcpy(at -= 2, pairs + 2 * (value % 100), 2);
    if (value >= 10)
        __builtin_memcpy(out, pairs + 2 * value, 2);
    else
        out[0] = (char)('0' + value);
    return count;
}

/* decimal_put_padded - exactly @digits of them, zeros in front; higher ones are lost. **Returns**
 * the end of what was put. */
static inline char *
decimal_put_padded(char *out, uint64_t value, unsigned digits)
{
    for (unsigned at = digits; at > 0; at--, value /= 10)
        out[at - 1] = (char)('0' + value % 10);
    return out + digits;
}

#endif
