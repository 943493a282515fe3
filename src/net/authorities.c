/* SPDX-License-Identifier: Apache-2.0 */
#include "net/authorities.h"

#include <stddef.h>
#include <unistd.h>

const char *
net_authorities_file(void)
{
    static const char *const places[] = {
        "/etc/ssl/certs/ca-certificates.crt",                /* Debian, Ubuntu, Arch, Alpine */
        "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", /* Fedora, RHEL */
        "/etc/pki/tls/certs/ca-bundle.crt",                  /* their older name */
        "/etc/ssl/ca-bundle.pem",                            /* SUSE */
        "/etc/ssl/cert.pem",                                 /* the BSDs, macOS */
        NULL,
    };
    const char *const *place = places;
    while (*place && access(*place, R_OK) != 0)
        place++;
    return *place;
}
