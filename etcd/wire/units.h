/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ETCD_UNITS_H
#define ETCD_UNITS_H

#include <stdint.h>

/* Units of time, which the library's public headers do not define. */
#define MS_NS UINT64_C(1000000)
#define SECOND_NS UINT64_C(1000000000)

#endif
