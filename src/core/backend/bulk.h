/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_BACKEND_BULK_H
#define CORE_BACKEND_BULK_H

/* A flag of BACKEND_RECV for try_now: a long message has begun to arrive, and the op asks for its
 * rest. That is worth a system call of its own, and the backend stops reading ahead for a while. */
#define BACKEND_REST_OF_BULK 1u

#endif
