/* SPDX-License-Identifier: Apache-2.0 */
/* libskein.so.2 has no code. It depends on every part, so dlsym finds every function through it. */
typedef int not_empty;
