/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The function of a TLS descriptor whose argument is a struct sim_tls_index. It gets the
 * descriptor's address, and returns the variable's distance from the thread pointer. Unlike a
 * function in C, it must preserve every other register.
 */
#include "core/stack/switch.inc"

    .text
#if defined(__x86_64__)
    .set STATE_MASK, 0xe7    /* x87, SSE, AVX and AVX-512 */
    .set STATE_BYTES, 2688   /* up to the end of AVX-512's part */
    .set HEADER_OFFSET, 512  /* xrstor needs zeros in these 64 bytes, where xsave writes nothing */

    BEGIN sim_tls_resolve
    .cfi_startproc
    pushq %rbp
    .cfi_def_cfa_offset 16
    .cfi_offset %rbp, -16
    movq %rsp, %rbp
    .cfi_def_cfa_register %rbp
    .irp register, rcx, rdx, rsi, rdi, r8, r9, r10, r11
    pushq %\register
    .endr
    movq 8(%rax), %rdi
    subq $STATE_BYTES, %rsp
    andq $-64, %rsp
    xorl %edx, %edx
    .irp offset, 0, 8, 16, 24, 32, 40, 48, 56
    movq %rdx, HEADER_OFFSET + \offset(%rsp)
    .endr
    movl $STATE_MASK, %eax
    xsave (%rsp)
    call sim_tls_address@PLT
    movq %rax, %rcx
    xorl %edx, %edx
    movl $STATE_MASK, %eax
    xrstor (%rsp)
    movq %rcx, %rax
    subq %fs:0, %rax
    leaq -64(%rbp), %rsp
    .irp register, r11, r10, r9, r8, rdi, rsi, rdx, rcx, rbp
    popq %\register
    .endr
    .cfi_def_cfa %rsp, 8
    ret
    .cfi_endproc
    END sim_tls_resolve
#elif defined(__aarch64__)
    .set FRAME_BYTES, 16 + 18 * 8 + 32 * 16

    .macro EACH_REGISTER operation
    .irp n, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18
    \operation x\n, [sp, #8 + 8 * \n]
    .endr
    .irp n, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15
    \operation q\n, [sp, #160 + 16 * \n]
    .endr
    .irp n, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30, 31
    \operation q\n, [sp, #160 + 16 * \n]
    .endr
    .endm

    BEGIN sim_tls_resolve
    .cfi_startproc
    hint #34 /* "bti c" */
    sub sp, sp, #FRAME_BYTES
    .cfi_def_cfa_offset FRAME_BYTES
    stp x29, x30, [sp]
    .cfi_rel_offset x29, 0
    .cfi_rel_offset x30, 8
    mov x29, sp
    EACH_REGISTER str
    ldr x0, [x0, #8]
    bl sim_tls_address
    mrs x1, tpidr_el0
    sub x0, x0, x1
    EACH_REGISTER ldr
    ldp x29, x30, [sp]
    add sp, sp, #FRAME_BYTES
    .cfi_def_cfa_offset 0
    ret
    .cfi_endproc
    END sim_tls_resolve
#endif
