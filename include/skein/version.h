/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_VERSION_H
#define SKEIN_VERSION_H

#ifdef __cplusplus
extern "C" {
#endif

/*
 * The version of Skein. The macros describe the headers that a program was compiled with, and the
 * functions describe the library that it runs with.
 *
 *     if (skein_version_number() < SKEIN_VERSION_NUMBER)
 *         fprintf(stderr, "libskein %s is older than its headers\n", skein_version());
 */

#define SKEIN_VERSION_MAJOR 0
#define SKEIN_VERSION_MINOR 11
#define SKEIN_VERSION_PATCH 0
#define SKEIN_VERSION_STRING "0.11.0"

/* One number that grows with every release, for comparisons in #if. Version 1.2.3 is 10203. */
#define SKEIN_VERSION_NUMBER \
    (SKEIN_VERSION_MAJOR * 10000 + SKEIN_VERSION_MINOR * 100 + SKEIN_VERSION_PATCH)

/* skein_version - the library's version as static text, such as "1.2.3". Runs on any thread. */
const char *skein_version(void);

/* skein_version_number - the library's SKEIN_VERSION_NUMBER. Runs on any thread. */
int skein_version_number(void);

#ifdef __cplusplus
}
#endif

#endif
