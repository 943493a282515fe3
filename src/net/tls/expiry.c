/* SPDX-License-Identifier: Apache-2.0 */
#include "net/tls/expiry.h"

#include "base/mem.h"
#include "net/tls/context.h"

/* GnuTLS reports a missing date as -1. */
static struct tls_period
period_between(time_t begin, time_t end)
{
    return end > 0 ? (struct tls_period){begin > 0 ? (uint64_t)begin : 0, (uint64_t)end}
                   : (struct tls_period){0};
}

struct tls_period
tls_period_of(gnutls_x509_crt_t certificate)
{
    return period_between(gnutls_x509_crt_get_activation_time(certificate),
                          gnutls_x509_crt_get_expiration_time(certificate));
}

void
tls_period_keep_first(struct tls_period *first, struct tls_period other)
{
    if (other.end_s && (!first->end_s || other.end_s < first->end_s))
        *first = other;
}

void
tls_note_trust_periods(struct tls_credentials *c, const gnutls_datum_t *crl,
                       gnutls_x509_crt_fmt_t crl_format)
{
    gnutls_x509_trust_list_iter_t at = NULL;
    gnutls_x509_crt_t authority;
    gnutls_x509_crl_t *lists;
    unsigned count;
    size_t capacity = 0;
    while (gnutls_x509_trust_list_iter_get_ca(c->authorities, &at, &authority) == 0) {
        mem_grow(&c->authority_periods, &capacity, c->authority_count, sizeof(struct tls_period));
        c->authority_periods[c->authority_count++] = tls_period_of(authority);
        gnutls_x509_crt_deinit(authority);
    }
    gnutls_x509_trust_list_iter_deinit(at);
    if (!crl || gnutls_x509_crl_list_import2(&lists, &count, crl, crl_format, 0) < 0)
        return;
    for (unsigned i = 0; i < count; i++) {
        tls_period_keep_first(&c->crl_period,
                              period_between(gnutls_x509_crl_get_this_update(lists[i]),
                                             gnutls_x509_crl_get_next_update(lists[i])));
        gnutls_x509_crl_deinit(lists[i]);
    }
    gnutls_free(lists);
}

static bool
covers(struct tls_period period, uint64_t now_s)
{
    return !period.end_s || (period.begin_s <= now_s && now_s <= period.end_s);
}

/* Something that is out of date may still replace its like, which can only be an improvement. */
static const char *
why_worse(struct tls_period fresh, struct tls_period current, uint64_t now_s)
{
    if (covers(fresh, now_s) || !covers(current, now_s))
        return NULL;
    return now_s > fresh.end_s ? "has expired" : "is not valid yet";
}

static bool
has_valid_authority(const struct tls_credentials *c, uint64_t now_s)
{
    for (size_t i = 0; i < c->authority_count; i++)
        if (covers(c->authority_periods[i], now_s))
            return true;
    return false;
}

int
tls_check_successor(const struct tls_credentials *fresh, const struct tls_credentials *current,
                    uint64_t now_s, struct skein_tls_error *error)
{
    skein_assert(fresh->chain_count == current->chain_count);
    for (size_t i = 0; TLS_SOURCE_CHAINS + 2 * i < fresh->input_count; i++) {
        const struct tls_chain *new = &fresh->chains[i], *old = &current->chains[i];
        const char *name = fresh->inputs[TLS_SOURCE_CHAINS + 2 * i].name, *why;
        if ((why = why_worse(new->leaf_period, old->leaf_period, now_s)))
            return TLS_CONFIG_ERROR(error, "the certificate in %s %s", name, why);
        /* When the present certificate has run out, any chain is worth a try. */
        if (covers(old->leaf_period, now_s) &&
            (why = why_worse(new->issuer_period, old->issuer_period, now_s)))
            return TLS_CONFIG_ERROR(error, "an intermediate certificate in %s %s", name, why);
    }
    if (has_valid_authority(current, now_s) && !has_valid_authority(fresh, now_s))
        return TLS_CONFIG_ERROR(error, "every authority in %s has expired or is not valid yet",
                                fresh->inputs[TLS_SOURCE_CA].name);
    return 0;
}

void
tls_periods_read(struct skein_tls *tls, uint64_t now_s, struct tls_period out[TLS_PART_COUNT])
{
    struct tls_credentials *c = tls_credentials_acquire(tls);
    bool any_valid = has_valid_authority(c, now_s);
    out[TLS_PART_CERTIFICATE] = c->leaf_period;
    out[TLS_PART_INTERMEDIATE] = c->issuer_period;
    out[TLS_PART_AUTHORITY] = (struct tls_period){0};
    for (size_t i = 0; i < c->authority_count; i++)
        if (!any_valid || covers(c->authority_periods[i], now_s))
            tls_period_keep_first(&out[TLS_PART_AUTHORITY], c->authority_periods[i]);
    out[TLS_PART_CRL] = c->crl_period;
    tls_credentials_release(c);
}
