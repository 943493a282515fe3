/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTKIT_WHY_H
#define TESTKIT_WHY_H

#include <stdio.h>

#include "skein/error.h"

/* Every explanation in the kit has this size. */
#define WHY_BYTES SKEIN_WHY_BYTES_MAX

/* Explain a failure in @out_why, and evaluate to @code. */
#define FAIL_WITH(code, out_why, ...) (snprintf(out_why, WHY_BYTES, __VA_ARGS__), (code))

#endif
