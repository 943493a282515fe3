/* SPDX-License-Identifier: Apache-2.0 */
/* The first version of the machine of typed_test.c. */
#define IS_NEW 0
#include "tests/node/typed_shop.h"
