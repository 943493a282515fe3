/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DISK_FOREIGN_H
#define DISK_FOREIGN_H

#include <stddef.h>
#include <stdint.h>

/* foreign_file_kind - what a file is that people mistake for a backup, judged by its first @count
 * bytes, with the fix if there is one; NULL if it is of no known kind and may be a corrupt backup.
 */
const char *foreign_file_kind(const uint8_t *head, size_t count);

#endif
