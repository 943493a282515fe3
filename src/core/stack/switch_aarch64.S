/* SPDX-License-Identifier: Apache-2.0 */
/* AAPCS64: x19-x30, sp and the low halves of v8-v15 survive a call. */
#include "switch.inc"

#if defined(__aarch64__)

    .text
    BEGIN context_stack_switch, shared /* x0: where to save sp, x1: the sp to load */
    .cfi_startproc
    hint #34 /* "bti c": another library calls this indirectly */
    sub sp, sp, #160
    stp x19, x20, [sp, #0]
    stp x21, x22, [sp, #16]
    stp x23, x24, [sp, #32]
    stp x25, x26, [sp, #48]
    stp x27, x28, [sp, #64]
    stp x29, x30, [sp, #80]
    stp d8, d9, [sp, #96]
    stp d10, d11, [sp, #112]
    stp d12, d13, [sp, #128]
    stp d14, d15, [sp, #144]
    mov x9, sp
    str x9, [x0]
    mov sp, x1
    ldp x19, x20, [sp, #0]
    ldp x21, x22, [sp, #16]
    ldp x23, x24, [sp, #32]
    ldp x25, x26, [sp, #48]
    ldp x27, x28, [sp, #64]
    ldp x29, x30, [sp, #80]
    ldp d8, d9, [sp, #96]
    ldp d10, d11, [sp, #112]
    ldp d12, d13, [sp, #128]
    ldp d14, d15, [sp, #144]
    add sp, sp, #160
    ret
    .cfi_endproc
    END context_stack_switch

    BEGIN context_machine_entry
    .cfi_startproc
    .cfi_undefined x30              /* the bottom of a backtrace */
    mov x0, x19
    blr x20
    brk #1
    .cfi_endproc
    END context_machine_entry

#endif
