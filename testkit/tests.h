/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTKIT_TESTS_H
#define TESTKIT_TESTS_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

/* The kit's own tests are one program; each of these returns the number of failures. */
int load_tests(void);
int netem_tests(void);
int prop_tests(void);
int report_tests(void);
int rig_tests(void);

#endif
