/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The actions of skein setup that replace or add secrets.
 *
 * Passwords and node keys change in two steps, with a rolling restart between. The first step saves
 * the old secret before it makes a new one, and makes none if the two differ already. So repeating
 * it, after a crash or by mistake, never loses a secret that a node may have.
 */
#include <ctype.h>
#include <gnutls/crypto.h>
#include <stdio.h>
#include <string.h>

#include "app/setup/setup.h"
#include "skein/file.h"

#define CLIENT_PREFIX "client-"
#define OWN_DAYS_MIN 365u

static void
print_rolling_restart(const struct folder *folder)
{
    setup_print_next(folder, "To copy the files to the nodes");
    printf("  skein cluster restart\n");
}

static void
print_plain_restart(const struct folder *folder, const char *why)
{
    printf("A rolling restart %s.\n", why);
    setup_print_next(folder,
                     "To copy the files to the nodes one by one, which may pause the cluster");
    folder_for_each (machine, folder->machines)
        if (machine_has_files(folder, machine->node))
            printf("  rsync -rc %s root@%s:/etc/skein/ && ssh root@%s systemctl restart %s\n",
                   folder_file(folder, machine->node, "*").text, machine->host,
                   folder_bare_host(machine->host).text, folder_unit(folder, machine->node).text);
}

static void
print_restart(struct setup *setup)
{
    const struct folder *folder = &setup->folder;
    bool is_rolling = false;
    if (setup->members.count == 0 && !setup->options.offline)
        print_plain_restart(folder, "needs the cluster to answer, with valid certificates");
    else if (folder->machines.count < 3)
        print_plain_restart(folder, "needs three machines");
    else
        is_rolling = true;
    if (is_rolling)
        print_rolling_restart(folder);
    /* A rolling restart does this itself. systemd copies a unit's secrets only when it starts. */
    if (is_rolling || !folder->backup_host[0])
        return;
    setup->refreshes_shipper = !setup->options.offline;
    if (setup->options.offline)
        printf("  rsync -rc snapshot.* root@%s:/etc/skein/\n"
               "  ssh root@%s systemctl try-restart skein-ship\n",
               folder->backup_host, folder_bare_host(folder->backup_host).text);
}

/* The machines that the arguments name, or else all that have files here. */
static bool
choose(const struct setup *setup, struct folder_machines *out_chosen)
{
    const struct folder *folder = &setup->folder;
    out_chosen->count = 0;
    for (int i = 0; i < setup->argument_count; i++) {
        const struct folder_machine *machine = setup_find_host(setup, setup->arguments[i]);
        if (!machine)
            return false;
        if (!machine_has_files(folder, machine->node))
            return folder_say(folder, "the files of %s are not in this folder", machine->host);
        (void)folder_insert(out_chosen, machine); /* it may be named twice */
    }
    folder_for_each (machine, folder->machines)
        if (setup->argument_count == 0 && machine_has_files(folder, machine->node))
            out_chosen->list[out_chosen->count++] = *machine;
    return true;
}

/* ---- certificates ---- */

bool
setup_issue_client(const struct setup *setup, const char *name)
{
    struct folder_text certificate = folder_format(CLIENT_PREFIX "%s.pem", name);
    struct folder_text key = folder_format(CLIENT_PREFIX "%s.key", name);
    const struct authority_request request = {name, true, setup->options.days, certificate.text,
                                              key.text};
    return authority_issue(&setup->authority, &request);
}

bool
setup_issue_own(const struct setup *setup, bool is_due)
{
    const struct folder *folder = &setup->folder;
    /* It must outlast the nodes' certificates, whatever --days says about one client's. */
    const struct authority_request request = {
        FOLDER_CLIENT, true,
        setup->options.days > OWN_DAYS_MIN ? setup->options.days : OWN_DAYS_MIN, OWN_CERTIFICATE,
        OWN_KEY};
    if (folder->kind != FOLDER_STORE ||
        !(is_due || (folder_needs_certificate(folder) && !folder_has(folder, OWN_KEY))))
        return true;
    printf("This folder and the backup job present " OWN_CERTIFICATE
           " to nodes that require a certificate.\n");
    return authority_issue(&setup->authority, &request) && setup_write_backup_login(folder);
}

bool
setup_client(struct setup *setup)
{
    const struct folder *folder = &setup->folder;
    const char *name = setup->arguments[0];
    bool is_name = isalnum((unsigned char)name[0]) && strlen(name) <= 64;
    for (const char *c = name; *c; c++)
        is_name &= isalnum((unsigned char)*c) || strchr("-_.:@", *c);
    if (!is_name)
        return folder_say(folder, "a client's name may have up to 64 letters, digits and -_.:@");
    if (folder_has(folder, folder_format(CLIENT_PREFIX "%s.key", name).text))
        return folder_say(
            folder, "%s already has a certificate; to replace it, run skein setup renew", name);
    if (!setup_issue_client(setup, name) || !setup_issue_own(setup, !folder_has(folder, OWN_KEY)))
        return false;
    printf("Give the client " CLIENT_PREFIX "%s.pem, " CLIENT_PREFIX "%s.key and " FOLDER_AUTHORITY
           ".\n",
           name, name);
    return true;
}

static bool
hand_out_revoked(const struct folder *folder, uint32_t node)
{
    struct folder_text env = folder_file(folder, node, "env");
    struct folder_text ours = folder_credential(folder, node, FOLDER_REVOKED);
    struct folder_text present = folder_setting(folder, node, "tls-crl");
    if (!machine_write_revoked(folder, node))
        return false;
    if (present.text[0] && strcmp(present.text, ours.text) != 0)
        return folder_say(folder,
                          "%s names another revocation list; append " FOLDER_REVOKED
                          " to that file on each machine",
                          env.text);
    if (folder->kind != FOLDER_SERVICE && folder_setting(folder, node, "tls-client-ca").text[0])
        return folder_set(folder, env.text, folder_variable(folder, "tls-crl").text, ours.text);
    folder_say(folder, "the revocation has no effect until an option in %s names %s", env.text,
               ours.text);
    return true;
}

bool
setup_revoke(struct setup *setup)
{
    const struct folder *folder = &setup->folder;
    const char *name = setup->arguments[0];
    /* The files go, or the next renewal would make them valid again. */
    if (!issued_revoke(&setup->authority, name) ||
        !folder_delete(folder, folder_format(CLIENT_PREFIX "%s.pem", name).text) ||
        !folder_delete(folder, folder_format(CLIENT_PREFIX "%s.key", name).text))
        return false;
    folder_for_each (machine, folder->machines)
        if (machine_has_files(folder, machine->node) && !hand_out_revoked(folder, machine->node))
            return false;
    if (!setup_issue_own(setup, strcmp(name, FOLDER_CLIENT) == 0))
        return false;
    printf("The certificates of %s that skein setup show lists are revoked. That list omits "
           "certificates\n"
           "that another copy of the folder has issued, or that release 0.5.0 has replaced.\n",
           name);
    print_restart(setup);
    return true;
}

static bool
renew_clients(const struct setup *setup)
{
    struct lines files;
    bool ok = folder_list_files(&setup->folder, CLIENT_PREFIX, ".pem", &files);
    for (size_t i = 0; ok && i < files.count; i++) {
        const char *name = files.list[i] + strlen(CLIENT_PREFIX);
        if (setup->folder.kind == FOLDER_STORE && strcmp(files.list[i], OWN_CERTIFICATE) == 0)
            continue;
        if (issued_is_revoked(&setup->folder, files.list[i])) {
            printf("%s is revoked, and is not renewed; delete it and its key.\n", files.list[i]);
            continue;
        }
        ok = setup_issue_client(setup, folder_format("%.*s", (int)strlen(name) - 4, name).text);
        if (ok)
            printf("%s is valid until %s; give it and its key to the client.\n", files.list[i],
                   authority_expiry(&setup->folder, files.list[i]).text);
    }
    lines_deinit(&files);
    return ok;
}

bool
setup_renew(struct setup *setup)
{
    const struct folder *folder = &setup->folder;
    struct folder_machines chosen;
    if (!choose(setup, &chosen) || !issued_renew_list(&setup->authority))
        return false;
    folder_for_each (machine, chosen) {
        if (!machine_issue(setup, machine))
            return false;
        printf("The certificate of %s is valid until %s.\n", machine->host,
               authority_expiry(folder, folder_secret(folder, machine->node, "tls.pem").text).text);
    }
    if (!setup_issue_own(setup, folder_has(folder, OWN_CERTIFICATE)))
        return false;
    if (setup->options.renews_authority)
        printf("The authority is valid until %s; give the new " FOLDER_AUTHORITY
               " to all clients.\n",
               authority_expiry(folder, FOLDER_AUTHORITY).text);
    if ((setup->argument_count == 0 && !renew_clients(setup)) || !setup_write_backup_login(folder))
        return false;
    print_restart(setup);
    return true;
}

/* ---- node keys ---- */

/* A new key is accepted only if the key that the cluster lists vouches for it. */
static bool
can_rotate(const struct folder *folder, const struct folder_machine *machine)
{
    bool has_begun = folder_has(folder, folder_secret(folder, machine->node, "previous.key").text);
    char key[SKEIN_PUBLIC_KEY_TEXT_BYTES];
    return folder_public_key(folder, machine->node, has_begun ? "previous.key" : "node.key", key) &&
           (strcmp(key, machine->key) == 0 ||
            folder_say(folder, "this folder lacks the present key of %s, so no key was changed",
                       machine->host));
}

static bool
rotate(const struct folder *folder, uint32_t node)
{
    struct folder_text current = folder_secret(folder, node, "node.key");
    struct folder_text previous = folder_secret(folder, node, "previous.key");
    return (folder_has(folder, previous.text) ||
            folder_copy(folder, current.text, previous.text)) &&
           folder_set(folder, folder_file(folder, node, "env").text,
                      folder_variable(folder, "previous-key").text,
                      folder_credential(folder, node, "previous.key").text) &&
           (!folder_files_equal(folder, current.text, previous.text) ||
            machine_write_key(folder, node));
}

bool
setup_keys(struct setup *setup)
{
    const struct folder *folder = &setup->folder;
    struct folder_machines chosen;
    if (!choose(setup, &chosen))
        return false;
    folder_for_each (machine, chosen)
        if (!can_rotate(folder, machine))
            return false;
    folder_for_each (machine, chosen) {
        if (machine->is_awaited)
            continue;
        if (!rotate(folder, machine->node))
            return false;
        printf("%s has a new key, and keeps the old one until the cluster lists the new key.\n",
               machine->host);
    }
    print_restart(setup);
    return true;
}

/* ---- passwords ---- */

void
setup_name_strays(const struct folder *folder)
{
    static const char known[] = "/" FOLDER_PASSWORD "/" FOLDER_OLD_PASSWORD "/" FOLDER_APP_PASSWORD
                                "/" FOLDER_OLD_APP_PASSWORD "/";
    struct lines files;
    (void)folder_list_files(folder, "", ".password", &files);
    for (size_t i = 0; i < files.count; i++)
        if (!strstr(known, folder_format("/%s/", files.list[i]).text))
            folder_say(folder, "ignoring %s, which is not one of the folder's passwords",
                       files.list[i]);
    lines_deinit(&files);
}

bool
setup_make_password(const struct folder *folder, const char *name)
{
    uint8_t random[24];
    char text[2 * sizeof(random) + 2];
    int rc = gnutls_rnd(GNUTLS_RND_KEY, random, sizeof(random));
    if (rc < 0)
        return folder_say(folder, "cannot make a password: %s", gnutls_strerror(rc));
    for (size_t i = 0; i < sizeof(random); i++)
        snprintf(text + 2 * i, 4, "%02x\n", random[i]);
    bool ok = folder_write(folder, name, text);
    explicit_bzero(random, sizeof(random));
    explicit_bzero(text, sizeof(text));
    return ok;
}

static bool
begin_change(const struct folder *folder, const char *name, const char *old)
{
    return !folder_has(folder, name) ||
           ((folder_has(folder, old) || folder_copy(folder, name, old)) &&
            (!folder_files_equal(folder, name, old) || setup_make_password(folder, name)));
}

bool
setup_passwords(struct setup *setup)
{
    const struct folder *folder = &setup->folder;
    folder_for_each (machine, folder->machines)
        if (!machine_has_users(folder, machine->node))
            return folder_say(folder, "no password was changed");
    bool ok = setup->options.finish
                  ? folder_delete(folder, FOLDER_OLD_PASSWORD) &&
                        folder_delete(folder, FOLDER_OLD_APP_PASSWORD)
                  : begin_change(folder, FOLDER_PASSWORD, FOLDER_OLD_PASSWORD) &&
                        begin_change(folder, FOLDER_APP_PASSWORD, FOLDER_OLD_APP_PASSWORD);
    folder_for_each (machine, folder->machines)
        if (ok && machine_has_files(folder, machine->node))
            ok = machine_write_passwords(folder, machine->node);
    if (!ok || !setup_write_backup_login(folder))
        return false;
    if (setup->options.finish)
        printf("The machines' files have only the new passwords now.\n");
    else
        printf("The machines' files have both the old and the new passwords now.\n");
    print_restart(setup);
    if (!setup->options.finish)
        printf("Then move your applications to the new passwords, and run: skein setup passwords "
               "--finish\n");
    return true;
}
