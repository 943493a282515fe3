/* SPDX-License-Identifier: Apache-2.0 */
#include "net/tls/file_form.h"

#include <gnutls/pkcs12.h>
#include <gnutls/pkcs7.h>
#include <stdio.h>
#include <string.h>

#include "base/assert.h"
#include "base/text/utf8.h"

#define PATH_SHOWN_BYTES_MAX 48
/* Less text than this before an END line is no block, but for example a repeated line. */
#define BLOCK_BYTES_MIN 100
#define EXTRACT_BEFORE "openssl crl2pkcs7 -nocrl -certfile "
#define EXTRACT_AFTER " | openssl pkcs7 -print_certs -out new.pem"

static const char *
find(const char *from, const char *end, const char *text)
{
    return from < end ? memmem(from, (size_t)(end - from), text, strlen(text)) : NULL;
}

static size_t
count_of(const gnutls_datum_t *file, const char *text)
{
    size_t count = 0;
    const char *at = (const char *)file->data;
    for (const char *end = at + file->size; (at = find(at, end, text)); at++)
        count++;
    return count;
}

static bool
begins_with(const gnutls_datum_t *file, const char *text)
{
    return file->size >= strlen(text) && memcmp(file->data, text, strlen(text)) == 0;
}

/* The command has the path between @before and @after, unless it would not fit or needs quotes. */
static bool
advise(char out_cause[TLS_FORM_CAUSE_BYTES], const char *what, const char *before, const char *path,
       const char *after)
{
    bool is_shown = strlen(path) <= PATH_SHOWN_BYTES_MAX && !strpbrk(path, " '\"\\$&;()");
    snprintf(out_cause, TLS_FORM_CAUSE_BYTES, "%.50s; convert it with: %.40s%.48s%.42s", what,
             before, is_shown ? path : "FILE", after);
    return true;
}

/* The end of the first block with this @label that lacks an intact BEGIN line, or NULL. A word
 * processor turns dashes into other characters, so the END line may have those. */
static const char *
find_damaged(const gnutls_datum_t *file, const char *label)
{
    char opening[32], closing[32];
    snprintf(opening, sizeof(opening), "-----BEGIN %s", label);
    snprintf(closing, sizeof(closing), "END %s", label);
    const char *from = (const char *)file->data, *end = from + file->size;
    for (const char *at = from; (at = find(at, end, closing));) {
        at += strlen(closing);
        if (at == end || (*at != '-' && (unsigned char)*at < 0x80))
            continue;
        if (at - from >= BLOCK_BYTES_MIN && !find(from, at, opening))
            return at;
        from = at;
    }
    return NULL;
}

bool
tls_form_hides_block(const gnutls_datum_t *file, const char *path,
                     char out_cause[TLS_FORM_CAUSE_BYTES])
{
    static const char *const labels[] = {"CERTIFICATE", "X509 CRL"};
    static const char trusted[] = "it has a TRUSTED CERTIFICATE block";
    if (file->size == 0)
        return false;
    if (count_of(file, "-----BEGIN TRUSTED CERTIFICATE") > 0) {
        if (count_of(file, "-----BEGIN ") == 1)
            return advise(out_cause, trusted, "openssl x509 -in ", path, " -out new.pem");
        return advise(out_cause, trusted, EXTRACT_BEFORE, path, EXTRACT_AFTER);
    }
    if (count_of(file, "-----BEGIN PKCS7") > 0)
        return advise(out_cause, "it has a PKCS#7 block (.p7b)", "openssl pkcs7 -print_certs -in ",
                      path, " -out new.pem");
    for (size_t i = 0; i < BASE_COUNT_OF(labels); i++) {
        const char *end = find_damaged(file, labels[i]);
        if (!end)
            continue;
        gnutls_datum_t before = {file->data, (unsigned)(end - (const char *)file->data)};
        snprintf(out_cause, TLS_FORM_CAUSE_BYTES,
                 "the block that ends in line %zu is damaged; its first line must be -----BEGIN "
                 "%s-----",
                 count_of(&before, "\n") + 1, labels[i]);
        return true;
    }
    return false;
}

static bool
is_pkcs12(const gnutls_datum_t *file)
{
    gnutls_pkcs12_t parsed;
    if (gnutls_pkcs12_init(&parsed) < 0)
        return false;
    bool is = gnutls_pkcs12_import(parsed, file, GNUTLS_X509_FMT_DER, 0) == 0;
    gnutls_pkcs12_deinit(parsed);
    return is;
}

static bool
is_pkcs7(const gnutls_datum_t *file)
{
    gnutls_pkcs7_t parsed;
    if (gnutls_pkcs7_init(&parsed) < 0)
        return false;
    bool is = gnutls_pkcs7_import(parsed, file, GNUTLS_X509_FMT_DER) == 0;
    gnutls_pkcs7_deinit(parsed);
    return is;
}

bool
tls_form_explain(const gnutls_datum_t *file, const char *path, char out_cause[TLS_FORM_CAUSE_BYTES])
{
    if (file->size == 0) {
        snprintf(out_cause, TLS_FORM_CAUSE_BYTES, "it is empty");
        return true;
    }
    if (begins_with(file, "\xfe\xed\xfe\xed"))
        return advise(out_cause, "it is a Java keystore", "keytool -list -rfc -keystore ", path,
                      " >new.pem");
    if (utf16_marked(file->data, file->size) || memmem(file->data, file->size, "-\0-\0-\0-\0", 8))
        return advise(out_cause, "it is UTF-16", "iconv -f UTF-16 -t UTF-8 ", path, " >new.pem");
    if (count_of(file, "CERTIFICATE REQUEST-----") > 0) {
        if (count_of(file, "-----BEGIN CERTIFICATE-----") > 0)
            return advise(out_cause, "it also holds a certificate request", EXTRACT_BEFORE, path,
                          EXTRACT_AFTER);
        snprintf(out_cause, TLS_FORM_CAUSE_BYTES,
                 "it is a certificate request (CSR); use the certificate that was issued for it");
        return true;
    }
    if (is_pkcs12(file))
        return advise(out_cause, "it is PKCS#12 (.pfx or .p12)", "openssl pkcs12 -nodes -in ", path,
                      " -out new.pem");
    if (is_pkcs7(file))
        return advise(out_cause, "it is PKCS#7 (.p7b)", "openssl pkcs7 -print_certs -in ", path,
                      " -inform der -out new.pem");
    if (begins_with(file, "MII"))
        return advise(out_cause, "it is base64 without PEM's BEGIN line", "base64 -di ", path,
                      " >new.der");
    return tls_form_hides_block(file, path, out_cause);
}
