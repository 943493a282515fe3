/* SPDX-License-Identifier: Apache-2.0 */
#include "core/stand_in.h"

__thread struct stand_in *stand_in;
