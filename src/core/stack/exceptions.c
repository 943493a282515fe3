/* SPDX-License-Identifier: Apache-2.0 */
#include "core/stack/exceptions.h"

#include "core/stand_in.h"

#ifdef __APPLE__
#include <dlfcn.h>

/* Use dlsym, because the Mach-O linker requires a definition even for a weak symbol. */
struct exceptions *
exceptions_of_thread(void)
{
    static __thread struct exceptions none;
    struct exceptions *(*get)(void) =
        (struct exceptions * (*)(void)) dlsym(RTLD_DEFAULT, "__cxa_get_globals");
    return get ? get() : &none;
}
#else
/* Weak, so that a C program does not link the C++ runtime. */
extern struct exceptions *__cxa_get_globals(void) __attribute__((weak));

struct exceptions *
exceptions_of_thread(void)
{
    static __thread struct exceptions none;
    if (__cxa_get_globals)
        return __cxa_get_globals();
    return stand_in && stand_in->get_exceptions ? stand_in->get_exceptions() : &none;
}
#endif
