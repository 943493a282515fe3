/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_FOLDER_AUTHORITY_H
#define APP_FOLDER_AUTHORITY_H

#include <gnutls/x509.h>

#include "app/setup/folder/folder.h"

/* A certificate authority. Errors are reported as in folder.h, and everything needs a fiber. */

#define AUTHORITY_CHAIN_MAX 8

/* Zeroed memory is valid for authority_deinit. */
struct authority {
    const struct folder *folder;
    /* The issuing certificate, and then those that lead from it towards a root. */
    gnutls_x509_crt_t chain[AUTHORITY_CHAIN_MAX];
    unsigned count;
    gnutls_x509_privkey_t key;
};

struct authority_request {
    const char *name; /* a server's host, or a client's common name */
    bool is_client;
    uint32_t days;
    /* In the folder. A server's new certificate covers the names of the one that it replaces. */
    const char *certificate_file, *key_file;
};

/* authority_create - make a root, and write its certificate, and last its key. */
bool authority_create(struct authority *out_authority, const struct folder *folder);
/* authority_load - from PEM or DER files, which may be one. @password_path may be NULL. */
bool authority_load(struct authority *out_authority, const struct folder *folder,
                    const char *certificate_path, const char *key_path, const char *password_path);
/* authority_renew - give the folder's own root a new certificate, also after it has expired. The
 * name and the key stay, so all that it has issued remains valid. */
bool authority_renew(const struct folder *folder);
void authority_deinit(struct authority *authority);

/* authority_write - write the chain as FOLDER_AUTHORITY. */
bool authority_write(const struct authority *authority);
/* authority_add_issuer - put the issuing certificate into the folder's list of authorities @name.
 * Its earlier certificates go, and so do expired ones. */
bool authority_add_issuer(const struct authority *authority, const char *name);
/* authority_is_listed - whether the file at @path has a certificate of the issuing authority. */
bool authority_is_listed(const struct authority *authority, const char *path);
/* authority_issue - write a new certificate, and last its key. */
bool authority_issue(const struct authority *authority, const struct authority_request *request);

/* authority_expiry - the day on which the folder's certificate @name ends, or "-". */
struct folder_text authority_expiry(const struct folder *folder, const char *name);
/* authority_day - "2027-01-31" */
struct folder_text authority_day(time_t time_s);
/* authority_load_first - the first certificate of the folder's file @name, or NULL. */
gnutls_x509_crt_t authority_load_first(const struct folder *folder, const char *name);
/* authority_check_server - whether a client of @host would accept the certificate at @path now. */
bool authority_check_server(const struct folder *folder, const char *path, const char *host);

/* ---- issued.c: every certificate that the folder has issued, and those that are revoked ---- */

/* issued_record - note a certificate before its file is written, and the one that it replaces. */
bool issued_record(const struct folder *folder, const struct authority_request *request,
                   gnutls_x509_crt_t certificate);
/* issued_revoke - revoke all that a client has got, and write FOLDER_REVOKED. */
bool issued_revoke(const struct authority *authority, const char *name);
/* issued_renew_list - make that list last as long as the authority, if there is one. */
bool issued_renew_list(const struct authority *authority);
/* issued_is_revoked - whether the certificate in the folder's @file is. */
bool issued_is_revoked(const struct folder *folder, const char *file);
/* issued_print - a table. It changes nothing. */
bool issued_print(const struct folder *folder);

#endif
