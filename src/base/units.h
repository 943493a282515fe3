/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_UNITS_H
#define BASE_UNITS_H

#include <stdint.h>

/* Units of time. X_Y is the length of an X in Y, so 5 * MS_NS is 5 ms in nanoseconds. */

#define US_NS UINT64_C(1000)
#define MS_NS UINT64_C(1000000)
#define SECOND_NS UINT64_C(1000000000)
#define HOUR_NS (3600 * SECOND_NS)

#define SECOND_US UINT64_C(1000000)

#define MINUTE_MS UINT64_C(60000)
#define HOUR_MS (60 * MINUTE_MS)
#define DAY_MS (24 * HOUR_MS)

/* These are signed, like time_t. */
#define HOUR_S INT64_C(3600)
#define DAY_S (24 * HOUR_S)

#endif
