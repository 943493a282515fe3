/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_MEM_TRIM_H
#define BASE_MEM_TRIM_H

#include <stdbool.h>

/* Returning malloc's free memory to the system. Any thread may call these. */

/* mem_trim - release every free page of malloc's heap. */
void mem_trim(void);
/* mem_set_idle - withdraw or renew the advice of mem_prefer_huge_pages for the present heap. While
 * it holds, the kernel fills a trimmed range again to make huge pages of it. */
void mem_set_idle(bool is_idle);

#endif
