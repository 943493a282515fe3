/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The file "issued" has a line for each certificate: KIND SERIAL LAST-DAY NAME, where KIND is
 * server, client or revoked. A renewal overwrites a certificate that stays valid, so without this
 * list it could be neither shown nor revoked.
 */
#include <stdio.h>
#include <string.h>

#include "app/setup/folder/authority.h"
#include "base/mem.h"
#include "base/units.h"
#include "skein/shard.h"

#define LIST "issued"
#define SERIAL_BYTES_MAX 32

struct issued {
    char kind[8], serial[2 * SERIAL_BYTES_MAX + 1], last_day[11], name[FOLDER_HOST_BYTES];
};

static time_t
now_s(void)
{
    return (time_t)(skein_wall_ns() / 1000000000);
}

static bool
parse(const char *line, struct issued *out)
{
    return sscanf(line, "%7s %64[0-9a-f] %10s %127s", out->kind, out->serial, out->last_day,
                  out->name) == 4;
}

static bool
has_serial(const struct lines *list, const char *serial)
{
    struct issued one;
    for (size_t i = 0; i < list->count; i++)
        if (parse(list->list[i], &one) && strcmp(one.serial, serial) == 0)
            return true;
    return false;
}

static void
add(struct lines *list, bool is_client, const char *name, gnutls_x509_crt_t certificate)
{
    uint8_t serial[SERIAL_BYTES_MAX];
    char text[2 * SERIAL_BYTES_MAX + 1] = "";
    size_t bytes = sizeof(serial);
    if (gnutls_x509_crt_get_serial(certificate, serial, &bytes) < 0)
        return;
    for (size_t i = 0; i < bytes; i++)
        snprintf(text + 2 * i, 3, "%02x", serial[i]);
    if (!has_serial(list, text))
        lines_add(list, "%s %s %s %s", is_client ? "client" : "server", text,
                  authority_day(gnutls_x509_crt_get_expiration_time(certificate)).text, name);
}

static void
add_file(const struct folder *folder, struct lines *list, bool is_client, const char *name,
         const char *file)
{
    gnutls_x509_crt_t certificate = authority_load_first(folder, file);
    if (!certificate)
        return;
    add(list, is_client, name, certificate);
    gnutls_x509_crt_deinit(certificate);
}

/* Adds the certificates that lie in the folder, which may be older than the list. */
static bool
add_present(const struct folder *folder, struct lines *list)
{
    struct lines files;
    bool ok = folder_list_files(folder, "client-", ".pem", &files);
    folder_for_each (machine, folder->machines)
        add_file(folder, list, false, machine->host,
                 folder_secret(folder, machine->node, "tls.pem").text);
    for (size_t i = 0; i < files.count; i++) {
        const char *name = files.list[i] + strlen("client-");
        add_file(folder, list, true,
                 folder_format("%.*s", (int)(strlen(name) - strlen(".pem")), name).text,
                 files.list[i]);
    }
    lines_deinit(&files);
    return ok;
}

/* A line that cannot be read may be a revocation, which must not be dropped. */
static bool
load(const struct folder *folder, struct lines *out_list)
{
    struct issued one;
    *out_list = (struct lines){0};
    if (folder_has(folder, LIST) && !folder_load(folder, LIST, out_list))
        return false;
    for (size_t i = 0; i < out_list->count; i++)
        if (lines_trim(out_list->list[i])[0] && !parse(out_list->list[i], &one))
            return folder_say(folder, "%s:%zu: a line must be KIND SERIAL LAST-DAY NAME",
                              folder_path(folder, LIST).text, i + 1);
    return add_present(folder, out_list);
}

bool
issued_record(const struct folder *folder, const struct authority_request *request,
              gnutls_x509_crt_t certificate)
{
    struct lines list;
    bool ok = load(folder, &list);
    add(&list, request->is_client, request->name, certificate);
    ok = ok && folder_write_lines(folder, LIST, &list);
    lines_deinit(&list);
    return ok;
}

bool
issued_print(const struct folder *folder)
{
    struct lines list, present = {0};
    struct issued one;
    bool ok = load(folder, &list) && add_present(folder, &present);
    printf("\n%-30s %-12s %s\n", "CERTIFICATE OF", "UNTIL", "STATE");
    for (size_t i = 0; i < list.count; i++) {
        if (!parse(list.list[i], &one))
            continue;
        const char *state = has_serial(&present, one.serial) ? "current" : "replaced, but valid";
        if (strcmp(one.last_day, authority_day(now_s()).text) < 0)
            state = "expired";
        if (strcmp(one.kind, "revoked") == 0)
            state = "revoked";
        printf(
            "%-30s %-12s %s\n",
            folder_format("%s%s", strcmp(one.kind, "server") == 0 ? "" : "client ", one.name).text,
            one.last_day, state);
    }
    lines_deinit(&present);
    lines_deinit(&list);
    return ok;
}

/* ---- revoking ---- */

static int
add_revoked(gnutls_x509_crl_t crl, const struct lines *list)
{
    int rc = 0;
    for (size_t i = 0; i < list->count && rc == 0; i++) {
        struct issued one;
        uint8_t serial[SERIAL_BYTES_MAX];
        size_t bytes = sizeof(serial);
        if (!parse(list->list[i], &one) || strcmp(one.kind, "revoked") != 0)
            continue;
        rc = gnutls_hex2bin(one.serial, strlen(one.serial), serial, &bytes);
        rc = rc ? rc : gnutls_x509_crl_set_crt_serial(crl, serial, bytes, now_s() - DAY_S);
    }
    return rc;
}

/* RFC 5280, section 5.2, requires both. The time in milliseconds serves as the number, because it
 * rises across all copies of the folder. */
static int
add_extensions(gnutls_x509_crl_t crl, gnutls_x509_crt_t issuer)
{
    uint8_t number[6], id[64];
    size_t id_bytes = sizeof(id);
    uint64_t now_ms = skein_wall_ns() / MS_NS;
    for (size_t i = sizeof(number); i-- > 0; now_ms >>= 8)
        number[i] = (uint8_t)now_ms;
    int rc = gnutls_x509_crt_get_subject_key_id(issuer, id, &id_bytes, NULL);
    if (rc < 0) {
        id_bytes = sizeof(id);
        rc = gnutls_x509_crt_get_key_id(issuer, 0, id, &id_bytes);
    }
    rc = rc ? rc : gnutls_x509_crl_set_authority_key_id(crl, id, id_bytes);
    return rc ? rc : gnutls_x509_crl_set_number(crl, number, sizeof(number));
}

/* A node refuses a list that is overdue, so this one ends only with the authority. */
static bool
write_revoked(const struct authority *authority, const struct lines *list)
{
    gnutls_x509_crt_t issuer = authority->chain[0];
    gnutls_x509_crl_t crl = NULL;
    gnutls_datum_t pem = {0};
    int rc = gnutls_x509_crl_init(&crl);
    rc = rc ? rc : gnutls_x509_crl_set_version(crl, 2);
    rc = rc ? rc : gnutls_x509_crl_set_this_update(crl, now_s() - DAY_S);
    rc =
        rc ? rc : gnutls_x509_crl_set_next_update(crl, gnutls_x509_crt_get_expiration_time(issuer));
    rc = rc ? rc : add_extensions(crl, issuer);
    rc = rc ? rc : add_revoked(crl, list);
    rc = rc ? rc : gnutls_x509_crl_sign2(crl, issuer, authority->key, GNUTLS_DIG_UNKNOWN, 0);
    rc = rc ? rc : gnutls_x509_crl_export2(crl, GNUTLS_X509_FMT_PEM, &pem);
    bool ok = rc == 0 ? folder_write(authority->folder, FOLDER_REVOKED, (const char *)pem.data)
                      : folder_say(authority->folder, "cannot make " FOLDER_REVOKED ": %s",
                                   gnutls_strerror(rc));
    gnutls_free(pem.data);
    gnutls_x509_crl_deinit(crl);
    return ok;
}

/* Another copy of the folder may have issued it, and then only its serial is known. */
static void
note_revoked(struct lines *list, const uint8_t *serial, size_t bytes)
{
    struct issued one, found = {.last_day = "-", .name = "?"};
    for (size_t i = 0; i < bytes; i++)
        snprintf(found.serial + 2 * i, 3, "%02x", serial[i]);
    for (size_t i = list->count; i-- > 0;) {
        if (parse(list->list[i], &one) && strcmp(one.serial, found.serial) == 0) {
            found = one;
            lines_remove(list, i);
        }
    }
    lines_add(list, "revoked %s %s %s", found.serial, found.last_day, found.name);
}

/* Takes the revocations of @file into @list. **Returns** false if replacing the file would still
 * lose some, such as those of another authority. */
static bool
adopt(const struct authority *authority, const char *file, struct lines *list)
{
    gnutls_x509_crl_t crl = NULL;
    char *data = NULL;
    size_t bytes = 0;
    if (!folder_has(authority->folder, file))
        return true;
    bool ok = lines_read_file(folder_path(authority->folder, file).text, &data, &bytes) == 0 &&
              gnutls_x509_crl_init(&crl) == 0 &&
              gnutls_x509_crl_import(crl, &(gnutls_datum_t){(uint8_t *)data, (unsigned)bytes},
                                     GNUTLS_X509_FMT_PEM) == 0 &&
              gnutls_x509_crl_check_issuer(crl, authority->chain[0]);
    const char *end = ok ? strstr(data, "-----END") : NULL;
    ok = end && !strstr(end, "-----BEGIN");
    for (int i = 0; ok && i < gnutls_x509_crl_get_crt_count(crl); i++) {
        uint8_t serial[SERIAL_BYTES_MAX];
        bytes = sizeof(serial);
        ok = gnutls_x509_crl_get_crt_serial(crl, (unsigned)i, serial, &bytes, NULL) >= 0;
        if (ok)
            note_revoked(list, serial, bytes);
    }
    gnutls_x509_crl_deinit(crl);
    mem_free(data);
    return ok;
}

/* The machines' lists are replaced too, and may have been made by hand or fetched from there.
 * **Returns** the first file that must not be replaced, or "". */
static struct folder_text
adopt_all(const struct authority *authority, struct lines *list)
{
    struct folder_text file = {FOLDER_REVOKED};
    if (!adopt(authority, file.text, list))
        return file;
    folder_for_each (machine, authority->folder->machines) {
        file = folder_secret(authority->folder, machine->node, FOLDER_REVOKED);
        if (!adopt(authority, file.text, list))
            return file;
    }
    return (struct folder_text){""};
}

bool
issued_renew_list(const struct authority *authority)
{
    const struct folder *folder = authority->folder;
    struct lines list;
    bool ok = load(folder, &list);
    if (ok && !adopt_all(authority, &list).text[0])
        ok = folder_write_lines(folder, LIST, &list) &&
             (!folder_has(folder, FOLDER_REVOKED) || write_revoked(authority, &list));
    lines_deinit(&list);
    return ok;
}

bool
issued_is_revoked(const struct folder *folder, const char *file)
{
    struct lines list, own = {0};
    struct issued one;
    bool is_revoked = false, ok = load(folder, &list);
    add_file(folder, &own, true, "?", file);
    for (size_t i = 0; ok && i < list.count; i++)
        is_revoked |= parse(list.list[i], &one) && strcmp(one.kind, "revoked") == 0 &&
                      has_serial(&own, one.serial);
    lines_deinit(&own);
    lines_deinit(&list);
    return is_revoked;
}

bool
issued_revoke(const struct authority *authority, const char *name)
{
    const struct folder *folder = authority->folder;
    unsigned usage = GNUTLS_KEY_CRL_SIGN, count = 0; /* without the extension, any use is allowed */
    struct lines list;
    struct issued one;
    (void)gnutls_x509_crt_get_key_usage(authority->chain[0], &usage, NULL);
    if (!(usage & GNUTLS_KEY_CRL_SIGN))
        return folder_say(folder, "the authority in " FOLDER_AUTHORITY
                                  " may not sign revocation lists; it needs cRLSign");
    bool ok = load(folder, &list);
    struct folder_text foreign = adopt_all(authority, &list);
    if (ok && foreign.text[0])
        ok = folder_say(folder,
                        "%s has revocations that this folder's authority has not signed; move it "
                        "away to discard them",
                        foreign.text);
    for (size_t i = list.count; ok && i-- > 0;) {
        if (!parse(list.list[i], &one) || strcmp(one.kind, "server") == 0 ||
            strcmp(one.name, name) != 0)
            continue;
        lines_remove(&list, i);
        lines_add(&list, "revoked %s %s %s", one.serial, one.last_day, one.name);
        count++;
    }
    if (ok && count == 0)
        ok = folder_say(
            folder,
            "this folder has issued no certificate to a client \"%.64s\"; see: skein setup show",
            name);
    ok = ok && folder_write_lines(folder, LIST, &list) && write_revoked(authority, &list);
    lines_deinit(&list);
    return ok;
}
