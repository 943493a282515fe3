/* SPDX-License-Identifier: Apache-2.0 */
#include "node/files.h"

#include <string.h>

#include "base/mem.h"
#include "config/origin.h"
#include "net/identity/digest.h"
#include "skein/file.h"
#include "skein/memory.h"

#define FILE_BYTES_MAX ((size_t)4 << 20)

static bool
hash_file(const char *path, uint8_t out[DIGEST_BYTES])
{
    void *data;
    size_t bytes;
    if (!digest_available() || skein_file_load(path, FILE_BYTES_MAX, &data, &bytes) < 0)
        return false;
    digest_sha256(data, bytes, out);
    explicit_bzero(data, bytes);
    skein_free(data);
    return true;
}

bool
node_files_tag(const char *key_path, const char *path, char out_tag[NODE_TAG_BYTES])
{
    uint8_t parts[2][DIGEST_BYTES], tag[DIGEST_BYTES];
    if (!hash_file(key_path, parts[0]) || !hash_file(path, parts[1]))
        return false;
    digest_sha256(parts, sizeof(parts), tag);
    for (size_t i = 0; i < NODE_TAG_BYTES / 2; i++)
        snprintf(out_tag + 2 * i, 3, "%02x", tag[i]);
    return true;
}

void
node_files_describe(const struct skein_config *config, const char *revision,
                    char out[NODE_FILES_BYTES])
{
    static const char *const options[] = {
        "key",      "requirepass-file", "users-file",    "http-password-file",
        "tls-cert", "http-tls-cert",    "tls-client-ca", "tls-crl"};
    struct skein_config_entry key, file;
    size_t used = (size_t)snprintf(out, NODE_FILES_BYTES, "%.64s", revision ? revision : "");
    if (!revision || config_get_builtin(config, "key", &key) < 0 || !key.value)
        return;
    for (size_t i = 0; i < BASE_COUNT_OF(options); i++) {
        char tag[NODE_TAG_BYTES];
        if (config_get_builtin(config, options[i], &file) == 0 && file.value &&
            node_files_tag(key.value, file.value, tag))
            used +=
                (size_t)snprintf(out + used, NODE_FILES_BYTES - used, " %s=%s", options[i], tag);
        skein_assert(used < NODE_FILES_BYTES);
    }
}
