/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_CLUSTER_CASES_H
#define TESTS_CLUSTER_CASES_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

/* Each runs a group of tests, and returns how many failed. */
int formation_cases(void);
int node_cases(void);
int recovery_cases(void);
int source_cases(void);

#endif
