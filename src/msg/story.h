/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MSG_STORY_H
#define MSG_STORY_H

#include "core/story.h"
#include "msg/socket.h"

/* Tells messages to the simulator (core/story.h). Call these only if story_is_on. */

/* msg_story_tell - tell one message as a line of @kind. **Returns** that line's number. */
__attribute__((cold)) uint64_t msg_story_tell(const char *kind, uint64_t request,
                                              const struct skein_msg *message);
/* msg_story_sent, msg_story_received - the application has sent or taken @count messages. */
__attribute__((cold)) void msg_story_sent(const struct skein_msg *messages, size_t count);
__attribute__((cold)) void msg_story_received(const struct skein_msg_socket *socket,
                                              const struct skein_msg *messages, size_t count);

#endif
