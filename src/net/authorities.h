/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_AUTHORITIES_H
#define NET_AUTHORITIES_H

/* net_authorities_file - the host's bundle of certificate authorities, or NULL if it has none.
 * A TLS library knows only the place on the system where it was built, and the release's archive
 * takes that library to other systems. Blocks for a few looks at the file system. */
const char *net_authorities_file(void);

#endif
