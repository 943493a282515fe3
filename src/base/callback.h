/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_CALLBACK_H
#define BASE_CALLBACK_H

#include <stdint.h>

/*
 * CALLBACK(call) calls a function of the application and evaluates to its result.
 *
 * C has no cleanup that a C++ exception would run. If the program caught an exception that had
 * passed through Skein's frames, it would go on with a transaction open, a lock held or a list that
 * points into a dead frame. So the frame that makes the call gets a personality routine (Itanium
 * C++ ABI, section 1.6) that ends the search for a handler, as noexcept does, and the C++ runtime
 * then ends the process. Backtraces do not call the routine, and the call costs nothing more.
 *
 * A callback that is the first function of a fiber or a thread does not need this, since no handler
 * can be above it.
 */

int callback_personality(int version, int actions, uint64_t kind, void *exception, void *context);

/*
 * Attaches the personality routine to the calling frame. It runs after the call, which also keeps a
 * tail call from removing that frame.
 */
static inline __attribute__((always_inline)) void
callback_mark_frame(const char *unused)
{
#if defined(__ELF__) && defined(__GCC_HAVE_DWARF2_CFI_ASM)
    /* 0x9b: the operand is a 32-bit offset to a pointer, which suits shared libraries. */
    __asm__ volatile(".pushsection .data.rel.ro,\"aw\"\n"
                     ".p2align 3\n"
                     ".Lpersonality%=: .dc.a callback_personality\n"
                     ".popsection\n"
                     ".cfi_personality 0x9b, .Lpersonality%=" ::"X"(callback_personality));
#endif
}

#define CALLBACK(call)                                                                       \
    __extension__({                                                                          \
        const char callback_frame __attribute__((cleanup(callback_mark_frame), unused)) = 0; \
        call;                                                                                \
    })

#endif
