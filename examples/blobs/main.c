/* SPDX-License-Identifier: Apache-2.0 */
/* Puts or gets one blob of the store in blobs.c. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "blobs.h"

static int
run(void *arg)
{
    static char buffer[BLOB_BYTES_MAX];
    char **argv = arg, *text = argv[3];
    struct skein_service *blobs;
    struct blob blob = {strtoull(argv[2], NULL, 10), buffer, sizeof buffer};
    if (text)
        blob = (struct blob){blob.key, text, strlen(text)};
    int rc = skein_sharded_service_start(&blobs, &blobs_ops, argv[1]);
    if (rc < 0)
        return rc;
    rc = (int)skein_service_invoke_on(blobs, blob.key % BLOBS_SHARD_COUNT,
                                      text ? blobs_put : blobs_get, &blob, SKEIN_NEVER);
    skein_service_stop(blobs);
    if (rc >= 0 && !text)
        printf("%.*s\n", rc, buffer);
    return rc;
}

int
main(int argc, char **argv)
{
    struct skein_runtime_options options = SKEIN_RUNTIME_OPTIONS_INIT;
    char why[SKEIN_WHY_BYTES_MAX];
    int result = -1;
    options.shard_count = BLOBS_SHARD_COUNT;
    options.pin = false;
    if (argc < 3 || argc > 4 || !argv[2][0] || argv[2][strspn(argv[2], "0123456789")])
        fprintf(stderr, "usage: blobs FOLDER NUMBER [TEXT]\n");
    else if (skein_runtime_run(&options, run, argv, &result, why) < 0)
        fprintf(stderr, "blobs: %s\n", why);
    else if (result < 0)
        fprintf(stderr, "blobs: blob %s in %s: %s\n", argv[2], argv[1], skein_error_text(result));
    return result < 0;
}
