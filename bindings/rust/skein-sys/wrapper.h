/* SPDX-License-Identifier: Apache-2.0 */
/* What bindgen reads. tools/check-rust names the functions that it takes from these headers. */
#include "skein/feed.h"
#include "skein/process.h"
#include "skein/table.h"
#include "skein/unstable/binding.h"
#include "skein/version.h"

/* bindgen cannot evaluate a macro that names an enum's constants. */
enum skein_sys {
    SKEIN_SYS_FAULTS_USUAL = SKEIN_SIM_FAULTS_USUAL,
    SKEIN_SYS_ALLOW_CLOCKS = SKEIN_SIM_ALLOW_CLOCKS
};
