/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_PROCESS_FREE_BLOCKS_H
#define CORE_PROCESS_FREE_BLOCKS_H

#include <stdint.h>

/*
 * free_blocks_usable_bytes - return a lower bound on what malloc can supply, in requests of up to
 * @request_bytes, without asking the kernel for more. It walks over all free blocks. Returns 0
 * without glibc.
 */
uint64_t free_blocks_usable_bytes(uint64_t request_bytes);

#endif
