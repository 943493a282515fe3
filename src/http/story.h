/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HTTP_STORY_H
#define HTTP_STORY_H

#include "core/story.h"
#include "http/exchange.h"

/*
 * Tells a client's requests and responses to the simulator (core/story.h). The client's side has
 * the errors and the lost responses too, so a server tells nothing.
 */

static inline bool
http_story_is_on(const struct skein_http_exchange *x)
{
    return story_is_on() && !x->front;
}

/* http_story_send - the request begins or continues with @data. */
__attribute__((cold)) void http_story_send(struct skein_http_exchange *x, const void *data,
                                           size_t count);
/* http_story_receive - the response has @data, or has failed with @rc if that is negative. Without
 * either, this tells the status unless that was told before. */
__attribute__((cold)) void http_story_receive(struct skein_http_exchange *x, int64_t rc,
                                              const void *data, size_t count);

#endif
