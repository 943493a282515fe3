/* SPDX-License-Identifier: Apache-2.0 */
#include "app/output.h"

#include <stdio.h>
#include <sys/stat.h>

bool
output_may_replace(const char *command, const char *path)
{
    struct stat there;
    if (stat(path, &there) < 0 || S_ISREG(there.st_mode))
        return true;
    fprintf(stderr, "skein %s: %s is %s: name a file to write\n", command, path,
            S_ISDIR(there.st_mode) ? "a directory"
                                   : "a device or a pipe, which this command would replace");
    return false;
}
