/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_OPTIONS_H
#define BASE_OPTIONS_H

/*
 * In a public option struct, zero means the default (docs/library/conventions.md).
 *
 * A few released fields give zero a meaning of its own, such as "no pings". They keep it in a
 * struct that began as its _INIT value, and get their defaults in a sparse one. A struct is sparse
 * if it has a zero that release 0.2.0 refused or could not work with, so no working program is
 * affected.
 */

/* OPTION_DEFAULT - give @field of the local struct `own` its value in `usual`, if it is zero. */
#define OPTION_DEFAULT(field) ((void)(own.field = own.field ? own.field : usual.field))

#endif
