/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_MEM_FAULTS_H
#define BASE_MEM_FAULTS_H

#include <stdint.h>

/* mem_fault_count - how many allocations of this thread mem_fail_at has made to fail. */
uint64_t mem_fault_count(void);

#endif
