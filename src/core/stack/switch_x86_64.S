/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The fiber's side of a switch, and where a new stack begins (context.c put arg and fn on it).
 * The scheduler's side is inline, in context.h, which also has the offsets.
 * System V ABI: rbx, rbp, r12-r15 survive a call; everything else is the compiler's to save.
 */
#include "switch.inc"

#if defined(__x86_64__)

    .text
    BEGIN context_machine_suspend /* rdi: the context to save, rsi: the one to go on with */
    .cfi_startproc
    pushq %rbp
    pushq %rbx
    pushq %r12
    pushq %r13
    pushq %r14
    pushq %r15
    leaq context_machine_resumed(%rip), %rax
    movq %rsp, (%rdi)
    movq %rax, 16(%rdi)
    movq (%rsi), %rsp
    movq 8(%rsi), %rbp
    jmpq *16(%rsi)
context_machine_resumed:            /* eax: what to return */
    popq %r15
    popq %r14
    popq %r13
    popq %r12
    popq %rbx
    popq %rbp
    popq %rcx
    jmpq *%rcx
    .cfi_endproc
    END context_machine_suspend

    BEGIN context_machine_entry
    .cfi_startproc
    .cfi_undefined rip              /* the bottom of a backtrace */
    popq %rdi
    popq %rax
    xorl %ebp, %ebp
    call *%rax
    ud2
    .cfi_endproc
    END context_machine_entry

#endif
