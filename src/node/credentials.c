/* SPDX-License-Identifier: Apache-2.0 */
#include "node/credentials.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/text/utf8.h"
#include "cluster/admin/insight.h"
#include "core/housekeeping.h"
#include "core/io/text_file.h"
#include "obs/log.h"

#define RELOAD_NS UINT64_C(1000000000)
#define FILE_BYTES_MAX 4096
#define SPACES " \t\n"

/* Returns what is wrong with @text, or NULL. */
static const char *
parse_passwords(const char *text, struct node_passwords *out_passwords)
{
    *out_passwords = (struct node_passwords){0};
    for (text += strspn(text, SPACES); *text; text += strspn(text, SPACES)) {
        size_t count = strcspn(text, "\n");
        while (strchr(SPACES, text[count - 1]))
            count--;
        /* A comment would be a password that anybody who has seen the template knows. */
        if (text[0] == '#' && (count == 1 || memchr(text, ' ', count)))
            return "it has a comment; each line must hold only a password";
        if (out_passwords->count == NODE_PASSWORD_COUNT_MAX)
            return "it has too many lines; keep only the old and the new password";
        digest_sha256(text, count, out_passwords->digests[out_passwords->count++]);
        text += count;
    }
    return out_passwords->count ? NULL : "it is empty; make one with: openssl rand -hex 24";
}

/* After an error the passwords are as before. */
static int
load_passwords(struct node_credentials *credentials, char out_why[512])
{
    struct node_passwords passwords;
    struct text_file file = {0};
    int rc = -EOPNOTSUPP;
    const char *problem = skein_error_text(rc);
    if (digest_available()) {
        rc = text_file_load(&file, credentials->password_file, FILE_BYTES_MAX, TEXT_FILE_LINES);
        problem = rc < 0 ? file.why : parse_passwords(file.text, &passwords);
    }
    text_file_deinit(&file);
    if (!problem) {
        credentials->passwords = passwords;
        return 0;
    }
    snprintf(out_why, 512, "--http-password-file %.300s: %s", credentials->password_file, problem);
    return rc < 0 && rc != -SKEIN_EFORMAT ? rc : -SKEIN_EINVALID;
}

static void
reload_passwords(struct node_credentials *credentials)
{
    char why[512] = "";
    if (load_passwords(credentials, why) == -SKEIN_ECANCELED)
        return;
    if (why[0] && strcmp(why, credentials->password_failure) != 0)
        obs_log(OBS_WARN, "serve", "cannot reload; keeping the old contents", "why=\"%s\"", why);
    memcpy(credentials->password_failure, why, sizeof why);
}

static void
watch_tls(struct node_credentials *credentials, struct skein_tls *tls)
{
    tls_expiry_metrics_remove(&credentials->expiry);
    skein_tls_close(credentials->tls.tls);
    credentials->tls = (struct tls_watch){0};
    if (!tls)
        return;
    tls_watch_init(&credentials->tls, tls, "serve", "client");
    tls_expiry_metrics_add(&credentials->expiry, tls, "client");
}

static void
reload_main(void *arg)
{
    struct node_credentials *credentials = arg;
    while (skein_sleep(housekeeping_deadline(RELOAD_NS)) == 0) {
        if (credentials->next_tls) {
            watch_tls(credentials, credentials->next_tls);
            credentials->next_tls = NULL;
        }
        if (credentials->tls.tls)
            (void)tls_watch_turn(&credentials->tls);
        if (credentials->password_file)
            reload_passwords(credentials);
    }
}

static int
start_reloading(struct node_credentials *credentials)
{
    if (credentials->is_running)
        return 0;
    skein_scope_init(&credentials->scope);
    int rc = skein_spawn(&credentials->scope, "credentials", reload_main, credentials,
                         SKEIN_STACK_LARGE);
    credentials->is_running = rc == 0;
    return rc;
}

int
node_credentials_use_passwords(struct node_credentials *credentials, const char *path,
                               char out_why[512])
{
    credentials->password_file = path;
    int rc = load_passwords(credentials, out_why);
    if (rc == 0 && (rc = start_reloading(credentials)) < 0)
        snprintf(out_why, 512, "cannot start another fiber: %s", skein_error_text(rc));
    return rc;
}

int
node_credentials_use_tls(struct node_credentials *credentials, struct skein_tls *tls)
{
    if (credentials->tls.tls) { /* a reload of it may be in progress */
        skein_tls_close(credentials->next_tls);
        credentials->next_tls = skein_tls_retain(tls);
    } else {
        watch_tls(credentials, skein_tls_retain(tls));
    }
    return start_reloading(credentials);
}

static bool
is_password(void *arg, const char *password)
{
    const struct node_passwords *passwords = &((struct node_credentials *)arg)->passwords;
    uint8_t digest[DIGEST_BYTES];
    bool is_known = false;
    /* A script that sends "$(cat FILE)" sends the file's byte order mark too. */
    password += utf8_mark_bytes(password, strlen(password));
    if (passwords->count > 0)
        digest_sha256(password, strlen(password), digest);
    for (size_t i = 0; i < passwords->count; i++)
        is_known |= digest_equal(digest, passwords->digests[i], DIGEST_BYTES);
    return is_known;
}

void
node_credentials_attach(struct node_credentials *credentials, const struct adapter *machine,
                        bool has_handlers, struct skein_admin *admin)
{
    admin_use_service(admin,
                      (struct admin_service){.is_password = is_password,
                                             .arg = credentials,
                                             .password_failure = credentials->password_failure,
                                             .client_tls = &credentials->tls,
                                             .machine = machine,
                                             .has_handlers = has_handlers});
}

void
node_credentials_deinit(struct node_credentials *credentials)
{
    if (credentials->is_running) {
        skein_scope_cancel(&credentials->scope);
        skein_scope_join(&credentials->scope);
    }
    watch_tls(credentials, NULL);
    skein_tls_close(credentials->next_tls);
    *credentials = (struct node_credentials){0};
}
