/* SPDX-License-Identifier: Apache-2.0 */
/* Writes the files of tls_fixture.h for tests that are scripts. */
#include <stdio.h>

#include "tests/support/tls_fixture.h"

int
main(int argc, char **argv)
{
    if (argc != 2) {
        fputs("usage: make_certificates DIRECTORY\n", stderr);
        return 2;
    }
    struct tls_fixture fixture;
    tls_fixture_init(&fixture);
    tls_fixture_write(&fixture, argv[1]);
    tls_fixture_deinit(&fixture);
    return 0;
}
