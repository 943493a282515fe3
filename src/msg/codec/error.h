/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MSG_CODEC_ERROR_H
#define MSG_CODEC_ERROR_H

#include "skein/msg.h"

/* A received error reply keeps its replier's code in these bits of skein_msg.flags, so that every
 * copy of the message has it. They are 0 if the replier has sent none. */
#define MSG_ERROR_SHIFT 8
#define MSG_ERROR_MAX 0xffffu

/* msg_error_attach - mark a received @message as an error reply, with the positive @code or 0. */
void msg_error_attach(struct skein_msg *message, uint32_t code);

#endif
