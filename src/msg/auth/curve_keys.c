/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <string.h>
#include <sys/random.h>

#include "msg/codec/curve.h"
#include "skein/msg_auth.h"

int
skein_msg_curve_generate(char out_public_key[SKEIN_MSG_CURVE_KEY_BYTES],
                         char out_secret_key[SKEIN_MSG_CURVE_KEY_BYTES])
{
    uint8_t secret_key[CURVE_KEY_BYTES], public_key[CURVE_KEY_BYTES];
    if (skein_shard_current())
        skein_entropy(secret_key, sizeof(secret_key));
    else if (getentropy(secret_key, sizeof(secret_key)) < 0)
        return -errno;
    curve_public_key(secret_key, public_key);
    curve_key_format(public_key, out_public_key);
    curve_key_format(secret_key, out_secret_key);
    explicit_bzero(secret_key, sizeof(secret_key));
    return 0;
}
