/* SPDX-License-Identifier: Apache-2.0 */
#include "app/setup/folder/authority.h"

#include <arpa/inet.h>
#include <errno.h>
#include <gnutls/crypto.h>
#include <string.h>
#include <time.h>

#include "base/mem.h"
#include "base/units.h"
#include "net/tls/file_form.h"
#include "skein/shard.h"

#define ROOT_DAYS 3650
#define COMMON_NAME_BYTES_MAX 64 /* RFC 5280, appendix A */

static time_t
now_s(void)
{
    return (time_t)(skein_wall_ns() / 1000000000);
}

struct folder_text
authority_day(time_t time_s)
{
    struct folder_text day = {"-"};
    struct tm parts;
    if (gmtime_r(&time_s, &parts))
        strftime(day.text, sizeof(day.text), "%Y-%m-%d", &parts);
    return day;
}

/* ---- reading ---- */

struct input {
    const char *path;
    gnutls_datum_t data;
    gnutls_x509_crt_fmt_t format;
};

static int
input_open(struct input *out_input, const char *path)
{
    char *data = NULL;
    size_t bytes = 0;
    int rc = lines_read_file(path, &data, &bytes);
    bool is_pem = rc == 0 && memmem(data, bytes, "-----BEGIN ", 11);
    *out_input = (struct input){path,
                                {(unsigned char *)data, (unsigned)bytes},
                                is_pem ? GNUTLS_X509_FMT_PEM : GNUTLS_X509_FMT_DER};
    return rc;
}

static void
input_close(struct input *input)
{
    if (input->data.data)
        explicit_bzero(input->data.data, input->data.size);
    mem_free(input->data.data);
}

static bool
input_has(const struct input *input, const char *text)
{
    return memmem(input->data.data, input->data.size, text, strlen(text)) != NULL;
}

static bool
refuse_input(const struct folder *folder, const struct input *input, const char *wanted)
{
    const char *cause = "it has no intact PEM block of that kind";
    char form[TLS_FORM_CAUSE_BYTES];
    if (tls_form_explain(&input->data, input->path, form))
        cause = form;
    else if (input->format == GNUTLS_X509_FMT_DER)
        cause = "it is neither PEM nor DER of that kind";
    return folder_say(folder, "cannot read %s from %s: %s", wanted, input->path, cause);
}

static bool
read_password(const struct folder *folder, const char *path, struct folder_text *out_password)
{
    struct lines lines;
    int rc = lines_load(&lines, path);
    *out_password = folder_format("%s", lines.count ? lines.list[0] : "");
    lines_deinit(&lines);
    return rc == 0 || folder_say(folder, "%s: %s", path, skein_error_text(rc));
}

static int
import_key(struct authority *authority, const struct input *input, const char *password)
{
    gnutls_x509_privkey_deinit(authority->key);
    authority->key = NULL;
    int rc = gnutls_x509_privkey_init(&authority->key);
    return rc ? rc
              : gnutls_x509_privkey_import2(authority->key, &input->data, input->format, password,
                                            0);
}

static bool
load_key(struct authority *authority, const struct input *input, const char *password_path)
{
    struct folder_text password = {""};
    if (password_path && !read_password(authority->folder, password_path, &password))
        return false;
    int rc = import_key(authority, input, password_path ? password.text : NULL);
    /* White space at the end of the line may be part of the password, or the editor's. */
    size_t bytes = strlen(password.text), count = bytes;
    while (count > 0 && strchr(" \t", password.text[count - 1]))
        password.text[--count] = '\0';
    if (rc < 0 && count < bytes)
        rc = import_key(authority, input, password.text);
    explicit_bzero(&password, sizeof(password));
    if (rc == 0)
        return true;
    if (!input_has(input, "ENCRYPTED") && rc != GNUTLS_E_DECRYPTION_FAILED)
        return refuse_input(authority->folder, input, "a private key (--ca-key)");
    return folder_say(authority->folder, "%s is encrypted; %s", input->path,
                      password_path ? "the password of --ca-password-file does not open it"
                                    : "give --ca-password-file");
}

static bool
has_key(gnutls_x509_crt_t certificate, gnutls_x509_privkey_t key)
{
    uint8_t ids[2][32];
    size_t sizes[2] = {32, 32};
    return gnutls_x509_crt_get_key_id(certificate, GNUTLS_KEYID_USE_SHA256, ids[0], sizes) == 0 &&
           gnutls_x509_privkey_get_key_id(key, GNUTLS_KEYID_USE_SHA256, ids[1], sizes + 1) == 0 &&
           memcmp(ids[0], ids[1], 32) == 0;
}

static bool
is_root(gnutls_x509_crt_t certificate)
{
    return gnutls_x509_crt_check_issuer(certificate, certificate);
}

/* Takes the next link of the chain out of @list. Of a renewed authority, the newest counts. */
static bool
extend_chain(struct authority *authority, gnutls_x509_crt_t *list, unsigned count)
{
    gnutls_x509_crt_t last = authority->count ? authority->chain[authority->count - 1] : NULL;
    gnutls_x509_crt_t *best = NULL;
    if (authority->count == AUTHORITY_CHAIN_MAX || (last && is_root(last)))
        return false;
    for (gnutls_x509_crt_t *one = list; one < list + count; one++) {
        if (!*one ||
            !(last ? gnutls_x509_crt_check_issuer(last, *one) : has_key(*one, authority->key)))
            continue;
        if (!best ||
            gnutls_x509_crt_get_expiration_time(*one) > gnutls_x509_crt_get_expiration_time(*best))
            best = one;
    }
    if (!best)
        return false;
    authority->chain[authority->count++] = *best;
    *best = NULL;
    return true;
}

/* The file may be a bundle in any order. Its other authorities are none of this cluster's. */
static bool
load_chain(struct authority *authority, const struct input *input, const char *key_path)
{
    gnutls_x509_crt_t *list = NULL;
    unsigned count = 0;
    char cause[TLS_FORM_CAUSE_BYTES];
    if (tls_form_hides_block(&input->data, input->path, cause) ||
        gnutls_x509_crt_list_import2(&list, &count, &input->data, input->format, 0) < 0)
        return refuse_input(authority->folder, input, "a certificate");
    while (extend_chain(authority, list, count))
        continue;
    for (unsigned i = 0; i < count; i++)
        if (list[i])
            gnutls_x509_crt_deinit(list[i]);
    gnutls_free(list);
    return authority->count > 0 ||
           folder_say(authority->folder, "the key in %s belongs to no certificate in %s", key_path,
                      input->path);
}

static bool
may_issue(const struct authority *authority, const char *path)
{
    unsigned usage = GNUTLS_KEY_KEY_CERT_SIGN; /* without the extension, any use is allowed */
    (void)gnutls_x509_crt_get_key_usage(authority->chain[0], &usage, NULL);
    if (gnutls_x509_crt_get_ca_status(authority->chain[0], NULL) <= 0 ||
        !(usage & GNUTLS_KEY_KEY_CERT_SIGN))
        return folder_say(authority->folder,
                          "%s is not the certificate of a certificate authority: it needs CA:TRUE, "
                          "and the right to sign certificates",
                          path);
    for (unsigned i = 0; i < authority->count; i++) {
        time_t from_s = gnutls_x509_crt_get_activation_time(authority->chain[i]);
        time_t until_s = gnutls_x509_crt_get_expiration_time(authority->chain[i]);
        if (now_s() < from_s || now_s() >= until_s)
            return folder_say(
                authority->folder,
                "an authority in %s is valid only from %s to %s; check this machine's "
                "clock, or renew it: skein setup renew --authority",
                path, authority_day(from_s).text, authority_day(until_s).text);
    }
    return true;
}

bool
authority_load(struct authority *out_authority, const struct folder *folder,
               const char *certificate_path, const char *key_path, const char *password_path)
{
    struct input certificates = {0}, key = {0};
    bool is_one_file = strcmp(certificate_path, key_path) == 0; /* a pipe can be read only once */
    *out_authority = (struct authority){folder};
    int rc = input_open(&certificates, certificate_path);
    bool ok = rc == 0 || folder_say(folder, "%s: %s", certificate_path, skein_error_text(rc));
    if (ok && !is_one_file && (rc = input_open(&key, key_path)) < 0)
        ok = folder_say(folder, "%s: %s; --ca-key names the authority's key", key_path,
                        skein_error_text(rc));
    ok = ok && load_key(out_authority, is_one_file ? &certificates : &key, password_path) &&
         load_chain(out_authority, &certificates, key_path) &&
         may_issue(out_authority, certificate_path);
    input_close(&certificates);
    input_close(&key);
    if (ok && !is_root(out_authority->chain[out_authority->count - 1]))
        folder_say(folder,
                   "%s lacks its root certificate; clients that use OpenSSL need that root too",
                   certificate_path);
    return ok;
}

void
authority_deinit(struct authority *authority)
{
    for (unsigned i = 0; i < authority->count; i++)
        gnutls_x509_crt_deinit(authority->chain[i]);
    gnutls_x509_privkey_deinit(authority->key);
    *authority = (struct authority){0};
}

gnutls_x509_crt_t
authority_load_first(const struct folder *folder, const char *name)
{
    struct folder_text path = folder_path(folder, name);
    gnutls_x509_crt_t certificate = NULL;
    struct input input;
    if (input_open(&input, path.text) == 0 && gnutls_x509_crt_init(&certificate) == 0 &&
        gnutls_x509_crt_import(certificate, &input.data, input.format) < 0) {
        gnutls_x509_crt_deinit(certificate);
        certificate = NULL;
    }
    input_close(&input);
    return certificate;
}

struct folder_text
authority_expiry(const struct folder *folder, const char *name)
{
    gnutls_x509_crt_t certificate = authority_load_first(folder, name);
    if (!certificate)
        return folder_format("-");
    time_t until_s = gnutls_x509_crt_get_expiration_time(certificate);
    gnutls_x509_crt_deinit(certificate);
    return authority_day(until_s);
}

bool
authority_check_server(const struct folder *folder, const char *path, const char *host)
{
    struct folder_text name = folder_bare_host(host);
    gnutls_typed_vdata_st wanted[] = {
        {GNUTLS_DT_DNS_HOSTNAME, (unsigned char *)name.text},
        {GNUTLS_DT_KEY_PURPOSE_OID, (unsigned char *)GNUTLS_KP_TLS_WWW_SERVER}};
    gnutls_x509_trust_list_t trusted = NULL;
    gnutls_x509_crt_t *chain = NULL;
    gnutls_datum_t why = {0};
    unsigned count = 0, status = 0;
    struct input input;
    bool ok =
        input_open(&input, path) == 0 && gnutls_x509_trust_list_init(&trusted, 0) == 0 &&
        gnutls_x509_trust_list_add_trust_file(trusted, folder_path(folder, FOLDER_AUTHORITY).text,
                                              NULL, GNUTLS_X509_FMT_PEM, 0, 0) > 0 &&
        gnutls_x509_crt_list_import2(&chain, &count, &input.data, input.format, 0) >= 0 &&
        gnutls_x509_trust_list_verify_crt2(trusted, chain, count, wanted, BASE_COUNT_OF(wanted), 0,
                                           &status, NULL) == 0 &&
        status == 0;
    if (status)
        (void)gnutls_certificate_verification_status_print(status, GNUTLS_CRT_X509, &why, 0);
    if (!ok)
        folder_say(folder,
                   "clients of %s would refuse %s. %sIssue a new one with: skein setup renew", host,
                   path, why.data ? (const char *)why.data : "");
    for (unsigned i = 0; i < count; i++)
        gnutls_x509_crt_deinit(chain[i]);
    gnutls_free(chain);
    gnutls_free(why.data);
    gnutls_x509_trust_list_deinit(trusted, 1);
    input_close(&input);
    return ok;
}

/* ---- writing ---- */

static bool
succeeds(const struct folder *folder, int rc, const char *name)
{
    return rc >= 0 || folder_say(folder, "cannot make %s: %s", name, gnutls_strerror(rc));
}

static bool
write_certificates(const struct folder *folder, const gnutls_x509_crt_t *list, unsigned count,
                   const char *name)
{
    struct lines lines = {0};
    int rc = 0;
    for (unsigned i = 0; i < count && rc == 0; i++) {
        gnutls_datum_t pem;
        if ((rc = gnutls_x509_crt_export2(list[i], GNUTLS_X509_FMT_PEM, &pem)) < 0)
            break;
        lines_add(&lines, "%.*s", (int)pem.size - 1, (const char *)pem.data);
        gnutls_free(pem.data);
    }
    bool ok = succeeds(folder, rc, name) && folder_write_lines(folder, name, &lines);
    lines_deinit(&lines);
    return ok;
}

static bool
write_key(const struct folder *folder, gnutls_x509_privkey_t key, const char *name)
{
    char pem[1024] = "";
    size_t bytes = sizeof(pem) - 1;
    int rc = gnutls_x509_privkey_export_pkcs8(key, GNUTLS_X509_FMT_PEM, NULL, GNUTLS_PKCS_PLAIN,
                                              pem, &bytes);
    bool ok = succeeds(folder, rc, name) && folder_write(folder, name, pem);
    explicit_bzero(pem, sizeof(pem));
    return ok;
}

bool
authority_write(const struct authority *authority)
{
    return write_certificates(authority->folder, authority->chain, authority->count,
                              FOLDER_AUTHORITY);
}

bool
authority_add_issuer(const struct authority *authority, const char *name)
{
    struct folder_text path = folder_path(authority->folder, name);
    gnutls_x509_crt_t *old = NULL;
    unsigned old_count = 0, count = 0;
    struct input input;
    int rc = input_open(&input, path.text);
    bool ok = rc == 0 || rc == -ENOENT ||
              folder_say(authority->folder, "%s: %s", path.text, skein_error_text(rc));
    if (rc == 0 && gnutls_x509_crt_list_import2(&old, &old_count, &input.data, input.format, 0) < 0)
        ok = refuse_input(authority->folder, &input, "a certificate");
    gnutls_x509_crt_t *list = mem_alloc((old_count + 1) * sizeof(gnutls_x509_crt_t));
    list[count++] = authority->chain[0];
    for (unsigned i = 0; i < old_count; i++)
        if (!has_key(old[i], authority->key) &&
            gnutls_x509_crt_get_expiration_time(old[i]) > now_s())
            list[count++] = old[i];
    ok = ok && write_certificates(authority->folder, list, count, name);
    for (unsigned i = 0; i < old_count; i++)
        gnutls_x509_crt_deinit(old[i]);
    gnutls_free(old);
    mem_free(list);
    input_close(&input);
    return ok;
}

bool
authority_is_listed(const struct authority *authority, const char *path)
{
    gnutls_x509_crt_t *list = NULL;
    unsigned count = 0;
    struct input input;
    bool is_listed = false;
    if (input_open(&input, path) < 0 ||
        gnutls_x509_crt_list_import2(&list, &count, &input.data, input.format, 0) < 0)
        count = 0;
    for (unsigned i = 0; i < count; i++) {
        is_listed |= has_key(list[i], authority->key);
        gnutls_x509_crt_deinit(list[i]);
    }
    gnutls_free(list);
    input_close(&input);
    return is_listed;
}

/* ---- issuing ---- */

static int
set_serial(gnutls_x509_crt_t certificate)
{
    uint8_t serial[16];
    int rc = gnutls_rnd(GNUTLS_RND_RANDOM, serial, sizeof(serial));
    serial[0] = 1; /* positive, and without leading zeros */
    return rc ? rc : gnutls_x509_crt_set_serial(certificate, serial, sizeof(serial));
}

/* A key of P-256, which every client supports, and what all our certificates have. */
static int
begin(gnutls_x509_crt_t *out_certificate, gnutls_x509_privkey_t *out_key, const char *name,
      time_t until_s)
{
    uint8_t id[32];
    size_t id_bytes = sizeof(id);
    int rc = gnutls_x509_crt_init(out_certificate);
    gnutls_x509_crt_t crt = *out_certificate;
    rc = rc ? rc : gnutls_x509_privkey_init(out_key);
    rc = rc ? rc
            : gnutls_x509_privkey_generate(*out_key, GNUTLS_PK_ECDSA,
                                           GNUTLS_CURVE_TO_BITS(GNUTLS_ECC_CURVE_SECP256R1), 0);
    rc = rc ? rc : gnutls_x509_crt_set_version(crt, 3);
    rc = rc ? rc : set_serial(crt);
    /* A machine whose clock is behind would otherwise refuse a new certificate. */
    rc = rc ? rc : gnutls_x509_crt_set_activation_time(crt, now_s() - DAY_S);
    rc = rc ? rc : gnutls_x509_crt_set_expiration_time(crt, until_s);
    rc = rc ? rc : gnutls_x509_crt_set_key(crt, *out_key);
    rc = rc ? rc : gnutls_x509_crt_get_key_id(crt, 0, id, &id_bytes);
    rc = rc ? rc : gnutls_x509_crt_set_subject_key_id(crt, id, id_bytes);
    return rc ? rc
              : gnutls_x509_crt_set_dn_by_oid(crt, GNUTLS_OID_X520_COMMON_NAME, 0, name,
                                              (unsigned)strnlen(name, COMMON_NAME_BYTES_MAX));
}

/* GnuTLS compares names by the encoding that it has parsed, which a certificate lacks until then.
 */
static int
parse_again(gnutls_x509_crt_t *certificate)
{
    gnutls_datum_t der = {0};
    int rc = gnutls_x509_crt_export2(*certificate, GNUTLS_X509_FMT_DER, &der);
    gnutls_x509_crt_deinit(*certificate);
    *certificate = NULL;
    rc = rc ? rc : gnutls_x509_crt_init(certificate);
    rc = rc ? rc : gnutls_x509_crt_import(*certificate, &der, GNUTLS_X509_FMT_DER);
    gnutls_free(der.data);
    return rc;
}

bool
authority_create(struct authority *out_authority, const struct folder *folder)
{
    uint32_t tag = 0;
    *out_authority = (struct authority){folder, .count = 1};
    /* Browsers confuse two authorities of one name. */
    int rc = gnutls_rnd(GNUTLS_RND_NONCE, &tag, sizeof(tag));
    rc = rc ? rc
            : begin(&out_authority->chain[0], &out_authority->key,
                    folder_format("Skein CA %08x", tag).text, now_s() + ROOT_DAYS * DAY_S);
    gnutls_x509_crt_t root = out_authority->chain[0];
    rc = rc ? rc : gnutls_x509_crt_set_basic_constraints(root, 1, -1);
    rc = rc ? rc
            : gnutls_x509_crt_set_key_usage(root, GNUTLS_KEY_KEY_CERT_SIGN | GNUTLS_KEY_CRL_SIGN);
    rc = rc ? rc : gnutls_x509_crt_sign2(root, root, out_authority->key, GNUTLS_DIG_SHA256, 0);
    rc = rc ? rc : parse_again(&out_authority->chain[0]);
    return succeeds(folder, rc, FOLDER_AUTHORITY) && authority_write(out_authority) &&
           write_key(folder, out_authority->key, FOLDER_AUTHORITY_KEY);
}

static int
extend_root(struct authority *authority)
{
    gnutls_x509_crt_t root = authority->chain[0];
    int rc = set_serial(root);
    rc = rc ? rc : gnutls_x509_crt_set_expiration_time(root, now_s() + ROOT_DAYS * DAY_S);
    rc = rc ? rc : gnutls_x509_crt_sign2(root, root, authority->key, GNUTLS_DIG_UNKNOWN, 0);
    return rc ? rc : parse_again(&authority->chain[0]);
}

bool
authority_renew(const struct folder *folder)
{
    struct folder_text key_path = folder_path(folder, FOLDER_AUTHORITY_KEY);
    struct authority authority = {folder, {authority_load_first(folder, FOLDER_AUTHORITY)}, 1};
    struct input key;
    bool ok = input_open(&key, key_path.text) == 0 && load_key(&authority, &key, NULL) &&
              authority.chain[0] && is_root(authority.chain[0]) &&
              has_key(authority.chain[0], authority.key);
    if (!ok)
        folder_say(folder,
                   "only a root with its key in " FOLDER_AUTHORITY_KEY " is renewed here; put "
                   "the new certificate of your own authority into " FOLDER_AUTHORITY
                   ", and run skein setup renew");
    ok = ok && succeeds(folder, extend_root(&authority), FOLDER_AUTHORITY) &&
         authority_add_issuer(&authority, FOLDER_AUTHORITY);
    input_close(&key);
    authority_deinit(&authority);
    return ok;
}

static void
list_host(struct lines *hosts, const char *host)
{
    struct folder_text bare = folder_bare_host(host);
    if (bare.text[0] && !lines_contain(hosts, bare.text))
        lines_add(hosts, "%s", bare.text);
}

static void
list_hosts_of(struct lines *hosts, gnutls_x509_crt_t certificate)
{
    for (unsigned i = 0;; i++) {
        char name[256] = "", address[INET6_ADDRSTRLEN];
        size_t bytes = sizeof(name) - 1;
        int type = gnutls_x509_crt_get_subject_alt_name(certificate, i, name, &bytes, NULL);
        if (type < 0)
            return;
        if (type == GNUTLS_SAN_DNSNAME)
            list_host(hosts, name);
        else if (type == GNUTLS_SAN_IPADDRESS &&
                 inet_ntop(bytes == 4 ? AF_INET : AF_INET6, name, address, sizeof(address)))
            list_host(hosts, address);
    }
}

static int
cover_hosts(gnutls_x509_crt_t certificate, const struct folder *folder,
            const struct authority_request *request)
{
    struct folder_text names = folder_format("%s,%s", request->name, folder->names);
    gnutls_x509_crt_t replaced = authority_load_first(folder, request->certificate_file);
    struct lines hosts = {0};
    int rc = 0;
    for (char *rest = names.text, *name; (name = strsep(&rest, ", "));)
        list_host(&hosts, name);
    if (lines_contain(&hosts, "127.0.0.1"))
        list_host(&hosts, "localhost");
    if (replaced) {
        list_hosts_of(&hosts, replaced);
        gnutls_x509_crt_deinit(replaced);
    }
    for (size_t i = 0; i < hosts.count && rc == 0; i++) {
        const char *host = hosts.list[i];
        bool is_v6 = strchr(host, ':') != NULL;
        struct in6_addr address;
        if (inet_pton(is_v6 ? AF_INET6 : AF_INET, host, &address) == 1)
            rc = gnutls_x509_crt_set_subject_alt_name(certificate, GNUTLS_SAN_IPADDRESS, &address,
                                                      is_v6 ? 16 : 4, GNUTLS_FSAN_APPEND);
        else
            rc = gnutls_x509_crt_set_subject_alt_name(certificate, GNUTLS_SAN_DNSNAME, host,
                                                      (unsigned)strlen(host), GNUTLS_FSAN_APPEND);
    }
    lines_deinit(&hosts);
    return rc;
}

/* A server's certificate is no client's, so a machine's key does not also open the client port. */
static int
sign(const struct authority *authority, gnutls_x509_crt_t crt,
     const struct authority_request *request)
{
    uint8_t id[64];
    size_t id_bytes = sizeof(id);
    int rc = request->is_client ? 0 : cover_hosts(crt, authority->folder, request);
    rc = rc ? rc : gnutls_x509_crt_set_basic_constraints(crt, 0, -1);
    rc = rc ? rc : gnutls_x509_crt_set_key_usage(crt, GNUTLS_KEY_DIGITAL_SIGNATURE);
    rc = rc ? rc
            : gnutls_x509_crt_set_key_purpose_oid(
                  crt, request->is_client ? GNUTLS_KP_TLS_WWW_CLIENT : GNUTLS_KP_TLS_WWW_SERVER, 0);
    if (rc == 0 &&
        gnutls_x509_crt_get_subject_key_id(authority->chain[0], id, &id_bytes, NULL) == 0)
        rc = gnutls_x509_crt_set_authority_key_id(crt, id, id_bytes);
    /* GnuTLS chooses the digest that suits the authority's key. */
    return rc ? rc
              : gnutls_x509_crt_sign2(crt, authority->chain[0], authority->key, GNUTLS_DIG_UNKNOWN,
                                      0);
}

/* Somebody else's authority may be limited to other names, or be too weak. */
static bool
would_be_accepted(const struct authority *authority, const gnutls_x509_crt_t *chain,
                  const char *name)
{
    gnutls_datum_t why = {0};
    unsigned status = 0;
    int rc = gnutls_x509_crt_list_verify(chain, authority->count, &chain[authority->count], 1, NULL,
                                         0, 0, &status);
    if (rc < 0 || status == 0)
        return succeeds(authority->folder, rc, name);
    rc = gnutls_certificate_verification_status_print(status, GNUTLS_CRT_X509, &why, 0);
    folder_say(authority->folder, "clients would refuse this authority's certificate for %s: %s",
               name, rc == 0 ? (const char *)why.data : "");
    gnutls_free(why.data);
    return false;
}

bool
authority_issue(const struct authority *authority, const struct authority_request *request)
{
    const struct folder *folder = authority->folder;
    gnutls_x509_crt_t chain[1 + AUTHORITY_CHAIN_MAX] = {NULL};
    gnutls_x509_privkey_t key = NULL;
    time_t wanted_s = now_s() + request->days * DAY_S, until_s = wanted_s;
    for (unsigned i = 0; i < authority->count; i++) {
        chain[1 + i] = authority->chain[i];
        if (gnutls_x509_crt_get_expiration_time(chain[1 + i]) < until_s)
            until_s = gnutls_x509_crt_get_expiration_time(chain[1 + i]);
    }
    if (until_s + DAY_S < wanted_s)
        folder_say(folder, "the certificate of %s expires with its authority, on %s", request->name,
                   authority_day(until_s).text);
    int rc = begin(&chain[0], &key, folder_bare_host(request->name).text, until_s);
    rc = rc ? rc : sign(authority, chain[0], request);
    rc = rc ? rc : parse_again(&chain[0]);
    /* The intermediates travel with the certificate, and the root does not. */
    unsigned count = 1 + authority->count - is_root(chain[authority->count]);
    bool ok = succeeds(folder, rc, request->certificate_file) &&
              would_be_accepted(authority, chain, request->name) &&
              issued_record(folder, request, chain[0]) &&
              write_certificates(folder, chain, count, request->certificate_file) &&
              write_key(folder, key, request->key_file);
    gnutls_x509_crt_deinit(chain[0]);
    gnutls_x509_privkey_deinit(key);
    return ok;
}
