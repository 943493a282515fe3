/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_NOTIFY_H
#define NET_NOTIFY_H

/* notify_manager - send @state, such as "READY=1", to the service manager that $NOTIFY_SOCKET names
 * (sd_notify(3)). Without that variable it does nothing. A failure is logged. Runs in a fiber. */
void notify_manager(const char *state);

#endif
