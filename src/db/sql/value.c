/* SPDX-License-Identifier: Apache-2.0 */
/* Text values that carry a second form: a large unsigned integer, or a time in the ISO style. */
#include "base/text/decimal.h"
#include "base/usage.h"
#include "db/sql/driver.h"

struct skein_db_value
skein_db_uint(uint64_t integer, char digits[20])
{
    if (integer <= INT64_MAX)
        return skein_db_int((int64_t)integer);
    struct skein_db_value value = skein_db_text_bytes(digits, decimal_put(digits, integer));
    value.is_large_uint = true;
    return value;
}

uint64_t
db_value_large_uint(const struct skein_db_value *param)
{
    if (param->type != SKEIN_DB_TEXT || !param->is_large_uint || param->bytes > DECIMAL_BYTES_MAX)
        return 0;
    uint64_t integer = 0;
    for (size_t i = 0; i < param->bytes; i++) {
        int digit = param->data[i] - '0';
        if (digit < 0 || digit > 9 || __builtin_mul_overflow(integer, 10, &integer) ||
            __builtin_add_overflow(integer, digit, &integer))
            return 0;
    }
    return integer > INT64_MAX ? integer : 0;
}

struct skein_db_value
skein_db_as_iso(const struct skein_db_value *value)
{
    USAGE_NOT_NULL(value);
    if (value->type != SKEIN_DB_TEXT || value->iso_bytes == 0)
        return *value;
    return skein_db_text_bytes(value->data + value->bytes + 1, value->iso_bytes - 1);
}

size_t
db_value_bytes(const struct skein_db_value *value)
{
    return value->bytes + 1 + value->iso_bytes;
}
