/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The start and the end of a function, in Mach-O and in ELF. It is hidden unless the word `shared`
 * follows its name, which lets the other parts of the library call it (tools/pack-libraries).
 */
#ifdef __APPLE__
    .macro BEGIN name, shared
    .globl _\name
    .private_extern _\name
    .p2align 4
_\name:
    .endm
    .macro END name
    .endm
#else
    .macro BEGIN name, shared
    .globl \name
    .ifb \shared
    .hidden \name
    .endif
    .type \name, %function
    .p2align 4
\name:
    .endm
    .macro END name
    .size \name, .-\name
    .endm
    .section .note.GNU-stack, "", %progbits
#ifdef __aarch64__
    /* The linker keeps branch protection only if every object has this note, even an empty one. */
    .section .note.gnu.property, "a"
    .p2align 3
    .long 4, 16, 5 /* the sizes of the name and of the contents, and NT_GNU_PROPERTY_TYPE_0 */
    .asciz "GNU"
    .long 0xc0000000, 4, 3, 0 /* GNU_PROPERTY_AARCH64_FEATURE_1_AND, of 4 bytes: BTI and PAC */
#endif
#endif
