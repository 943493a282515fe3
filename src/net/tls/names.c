/* SPDX-License-Identifier: Apache-2.0 */
/* The index of a server's certificates by their names. It only proposes certificates, and GnuTLS
 * decides whether one covers a name, so the index may list too many but never too few. */
#include <arpa/inet.h>
#include <string.h>

#include "base/mem.h"
#include "net/tls/context.h"

struct name {
    struct skein_list link;
    uint64_t key;
    struct tls_chain *chain;
};

/* Names are compared without regard to case or to a final dot. */
static uint64_t
key_of(const char *name)
{
    char lower[TLS_NAME_BYTES];
    size_t bytes = strnlen(name, sizeof(lower));
    for (size_t i = 0; i < bytes; i++)
        lower[i] = (char)(name[i] | 0x20);
    return hash_bytes(0, lower, bytes - (bytes > 0 && name[bytes - 1] == '.'));
}

/* A wildcard stands for a part of the first label, so it is indexed by the rest of its name. */
static const char *
after_first_label(const char *name)
{
    return strchrnul(name, '.');
}

static void
add(struct tls_credentials *c, struct tls_chain *chain, const char *text)
{
    struct name *name = mem_zalloc(sizeof(*name));
    name->key = key_of(text[0] == '*' ? after_first_label(text) : text);
    name->chain = chain;
    hash_table_add(&c->names, name);
}

static void
add_names_of(struct tls_credentials *c, struct tls_chain *chain)
{
    char text[TLS_NAME_BYTES + 1], address[INET6_ADDRSTRLEN];
    size_t bytes;
    for (unsigned i = 0;; i++) {
        bytes = sizeof(text) - 1;
        int kind = gnutls_x509_crt_get_subject_alt_name(chain->leaf, i, text, &bytes, NULL);
        if (kind < 0 && kind != GNUTLS_E_SHORT_MEMORY_BUFFER)
            break;
        if (kind == GNUTLS_SAN_DNSNAME) {
            text[bytes] = '\0';
            add(c, chain, text);
        } else if (kind == GNUTLS_SAN_IPADDRESS && (bytes == 4 || bytes == 16)) {
            add(c, chain,
                inet_ntop(bytes == 4 ? AF_INET : AF_INET6, text, address, sizeof(address)));
        }
    }
    bytes = sizeof(text);
    if (gnutls_x509_crt_get_dn_by_oid(chain->leaf, GNUTLS_OID_X520_COMMON_NAME, 0, 0, text,
                                      &bytes) == 0)
        add(c, chain, text);
}

void
tls_names_init(struct tls_credentials *c)
{
    /* The seed is no secret, because a client cannot add names. */
    c->names = HASH_TABLE_OF(struct name, link, key, 0);
    for (size_t i = 0; i < c->chain_count; i++)
        add_names_of(c, &c->chains[i]);
}

void
tls_names_deinit(struct tls_credentials *c)
{
    hash_table_for_each (struct name, name, &c->names)
        mem_free(name);
    hash_table_deinit(&c->names);
}

/* The table yields the names of one key in the order of the chains. */
static struct tls_chain *
first_that_covers(const struct tls_credentials *c, uint64_t key, const char *wanted)
{
    for (struct name *name = NULL; (name = hash_table_find(&c->names, key, name));)
        if (gnutls_x509_crt_check_hostname(name->chain->leaf, wanted))
            return name->chain;
    return NULL;
}

struct tls_chain *
tls_names_find(const struct tls_credentials *c, const char *name)
{
    struct tls_chain *exact = first_that_covers(c, key_of(name), name);
    struct tls_chain *wildcard = first_that_covers(c, key_of(after_first_label(name)), name);
    return !exact || (wildcard && wildcard < exact) ? wildcard : exact;
}
