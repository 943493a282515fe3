/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_IDENTITY_KEY_ERROR_H
#define NET_IDENTITY_KEY_ERROR_H

/* key_error_text - describe the error of loading or parsing a key for a person. A static string. */
const char *key_error_text(int code);

#endif
