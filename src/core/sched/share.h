/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_SHARE_H
#define CORE_SHARE_H

#include <stdbool.h>
#include <stdint.h>

#include "base/amount.h"

/*
 * The greatest virtual time that a closed group of a level has reached, and that group's shares.
 * New groups start with its debt. If they started at the floor, a stream of short-lived groups
 * would keep the floor from rising, and the older groups would never get another turn.
 */
struct share_debt {
    uint64_t vtime;
    uint32_t shares;
};

static inline void
share_debt_leave(struct share_debt *debt, uint64_t vtime, uint32_t shares)
{
    if (vtime > debt->vtime)
        *debt = (struct share_debt){vtime, shares};
}

/* share_debt_inherit - return a new group's virtual time. More shares pay the debt off sooner. */
static inline uint64_t
share_debt_inherit(const struct share_debt *debt, uint64_t floor, uint32_t shares)
{
    if (debt->vtime <= floor || shares <= debt->shares)
        return debt->vtime;
    return floor + (debt->vtime - floor) * debt->shares / shares;
}

/*
 * Start-time fair queueing, by which scheduling groups divide the disk and the helper threads.
 *
 * Each group has an account with the resource, and the waiting account with the least virtual time
 * goes next. A nested group competes with other top-level groups through its parent's account, and
 * with its siblings through its own. The resource keeps the floor of the top level, which is the
 * virtual time of the account that it served last.
 */
struct share {
    struct share *parent; /* NULL at the top level */
    uint64_t vtime;       /* nanoseconds used * 1024 / shares */
    uint64_t children_floor;
    struct share_debt children_debt;
    uint32_t shares;
    uint32_t id; /* the group's */
};

/* share_open - give a new account the debt that closed accounts have left at its level. */
static inline void
share_open(struct share *share, const struct share_debt *top_debt, uint64_t top_floor)
{
    const struct share *parent = share->parent;
    if (parent)
        share->vtime =
            share_debt_inherit(&parent->children_debt, parent->children_floor, share->shares);
    else
        share->vtime = share_debt_inherit(top_debt, top_floor, share->shares);
}

static inline void
share_close(const struct share *share, struct share_debt *top_debt)
{
    share_debt_leave(share->parent ? &share->parent->children_debt : top_debt, share->vtime,
                     share->shares);
}

/* share_enter - raise an account that has new work to its floor, so that idling earns no credit. */
static inline void
share_enter(struct share *share, uint64_t top_floor)
{
    for (; share; share = share->parent) {
        uint64_t floor = share->parent ? share->parent->children_floor : top_floor;
        if (share->vtime < floor)
            share->vtime = floor;
    }
}

/* share_serve - note that it is the turn of @share. **Returns** the new floor of the top level. */
static inline uint64_t
share_serve(struct share *share)
{
    if (!share->parent)
        return share->vtime;
    share->parent->children_floor = share->vtime;
    return share->parent->vtime;
}

static inline void
share_charge(struct share *share, uint64_t used_ns)
{
    for (; share; share = share->parent)
        share->vtime += (used_ns << 10) / share->shares + 1;
}

static inline void
share_refund(struct share *share, uint64_t unused_ns)
{
    for (; share; share = share->parent)
        share->vtime = amount_less(share->vtime, (unused_ns << 10) / share->shares);
}

/* share_against - return the account through which @share competes with @other. */
static inline const struct share *
share_against(const struct share *share, const struct share *other)
{
    return share->parent && share->parent != other->parent ? share->parent : share;
}

/* share_goes_before - the lower virtual time goes first, then more shares, then the older group. */
static inline bool
share_goes_before(const struct share *share, const struct share *other)
{
    const struct share *a = share_against(share, other), *b = share_against(other, share);
    if (a->vtime != b->vtime)
        return a->vtime < b->vtime;
    if (a->shares != b->shares)
        return a->shares > b->shares;
    return a->id < b->id;
}

/* share_outranks - whether @share has more shares than @other, at the level where they compete. */
static inline bool
share_outranks(const struct share *share, const struct share *other)
{
    return share_against(share, other)->shares > share_against(other, share)->shares;
}

#endif
