/* SPDX-License-Identifier: Apache-2.0 */
/* The start and the end of a hidden function, in Mach-O and in ELF. */
#ifdef __APPLE__
    .macro BEGIN name
    .globl _\name
    .private_extern _\name
    .p2align 4
_\name:
    .endm
    .macro END name
    .endm
#else
    .macro BEGIN name
    .globl \name
    .hidden \name
    .type \name, %function
    .p2align 4
\name:
    .endm
    .macro END name
    .size \name, .-\name
    .endm
    .section .note.GNU-stack, "", %progbits
#endif
