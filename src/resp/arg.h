/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RESP_ARG_H
#define RESP_ARG_H

#include <stddef.h>
#include <stdint.h>
#include <string.h>

/* One argument of a command: a view of bytes that belong to the caller. */
struct kv_arg {
    const uint8_t *data;
    size_t count;
};

/* kv_arg_of - a view of @text, without its terminating zero. */
static inline struct kv_arg
kv_arg_of(const char *text)
{
    return (struct kv_arg){(const uint8_t *)text, strlen(text)};
}

/* The most arguments that one command may have. */
#define KV_ARGC_MAX (1u << 20)

#endif
