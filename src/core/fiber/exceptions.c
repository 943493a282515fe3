/* SPDX-License-Identifier: Apache-2.0 */
#include "core/fiber/exceptions.h"

/* Weak, so that a C program does not link the C++ runtime. */
extern struct exceptions *__cxa_get_globals(void) __attribute__((weak));

struct exceptions *
exceptions_of_thread(void)
{
    static __thread struct exceptions none;
    return __cxa_get_globals ? __cxa_get_globals() : &none;
}
