/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_POOL_OPTIONS_H
#define NET_POOL_OPTIONS_H

#include "skein/pool.h"

/* Each returns @options, which may be NULL, with defaults in place of zeros (base/options.h). */
struct skein_breaker_options breaker_options_complete(const struct skein_breaker_options *options);
struct skein_retry_options retry_options_complete(const struct skein_retry_options *options);
struct skein_pool_options pool_options_complete(const struct skein_pool_options *options);

/* pool_options_fault - why completed options are refused, or NULL. */
const char *pool_options_fault(const struct skein_pool_options *options);

#endif
