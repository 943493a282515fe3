/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/delivery.h"

#include "base/assert.h"
#include "base/mutation.h"
#include "base/sometimes.h"
#include "skein/error.h"

static bool
is_waiting(const struct delivery *delivery)
{
    return delivery->state != DELIVERY_IDLE && delivery->state != DELIVERY_DONE;
}

/* Returns whether the target has applied the write but no longer has its reply. The reply to an
 * earlier attempt may still bring the result. */
static bool
awaits_result(const struct delivery *delivery)
{
    return delivery->state == DELIVERY_UNDECIDED && delivery->status == -SKEIN_EREPEATED;
}

/*
 * Ends the delivery. An error that means "not applied" becomes -SKEIN_EUNKNOWN if an attempt may
 * still be applied (rule 4 in replica/delivery.h). Two errors are kept as they are: a cancellation
 * says nothing about the outcome, and -SKEIN_EREPEATED means that the write was applied.
 */
static enum delivery_action
finish(struct delivery *delivery, int status)
{
    skein_assert(status <= 0);
    bool is_definite = status < 0 && status != -SKEIN_ECANCELED && status != -SKEIN_EREPEATED;
    delivery->status = is_definite && delivery_is_doubtful(delivery) ? -SKEIN_EUNKNOWN : status;
    delivery->state = DELIVERY_DONE;
    return DELIVERY_FINISH;
}

/* Finishes without a reply to the awaited attempt, which may therefore still be executed. */
static enum delivery_action
end(struct delivery *delivery, int status)
{
    if (awaits_result(delivery) && status != -SKEIN_ECANCELED)
        return finish(delivery, -SKEIN_EREPEATED);
    delivery->has_open_attempt |= is_waiting(delivery) && delivery->form != DELIVERY_INERT;
    return finish(delivery, status);
}

/* Asks for another attempt. A write that must not be applied twice gets here only if its last
 * attempt is known to have had no effect (rule 1 in replica/delivery.h). */
static enum delivery_action
send_again(struct delivery *delivery, int status)
{
    skein_assert(is_waiting(delivery) && status < 0);
    skein_assert(delivery->kind != DELIVERY_ONCE || !delivery->has_open_attempt);
    delivery->state = DELIVERY_IDLE;
    delivery->status = status;
    return DELIVERY_SEND;
}

/* Handles the suspicion that the target will never reply. The suspicion can be false, so no safety
 * rule may depend on it. */
static enum delivery_action
distrust(struct delivery *delivery, enum delivery_event_type type)
{
    delivery->is_reply_lost |= type == DELIVERY_ON_LOST;
    if (type == DELIVERY_ON_TICK && !delivery->is_reply_lost)
        return DELIVERY_WAIT;
    if (delivery_is_repeatable(delivery) && delivery->form != DELIVERY_INERT)
        delivery->has_open_attempt = true;
    if (delivery_is_repeatable(delivery) || delivery->form == DELIVERY_INERT ||
        mutation_on(MUTATION_FORWARD_RESENT))
        return send_again(delivery, -SKEIN_ENOLEADER);
    if (delivery->state == DELIVERY_INQUIRING)
        return DELIVERY_WAIT;
    if (delivery_can_inquire(delivery)) {
        delivery->state = DELIVERY_INQUIRING;
        return DELIVERY_INQUIRE;
    }
    /* A node that only passes on another node's write reports the unknown outcome at once, because
     * the write's origin can ask the Raft group what became of it. */
    if (type == DELIVERY_ON_GONE || delivery->is_reply_lost || delivery->form == DELIVERY_DETOURED)
        return end(delivery, -SKEIN_EUNKNOWN);
    return DELIVERY_WAIT;
}

static enum delivery_action
on_sent(struct delivery *delivery, struct delivery_event event)
{
    skein_assert(delivery->state == DELIVERY_IDLE);
    skein_assert(delivery->kind == DELIVERY_ONCE || event.form < DELIVERY_NUMBERED);
    delivery->state = DELIVERY_AWAITING;
    delivery->attempt = event.attempt;
    delivery->form = event.form;
    delivery->status = -SKEIN_ENOLEADER;
    delivery->is_reply_lost = false;
    return DELIVERY_WAIT;
}

static enum delivery_action
on_answer(struct delivery *delivery, struct delivery_event event)
{
    skein_assert(delivery->state == DELIVERY_INQUIRING && delivery->form == DELIVERY_NUMBERED);
    if (event.status < 0) {
        delivery->state = DELIVERY_AWAITING;
        return DELIVERY_WAIT;
    }
    if (event.outcome == OUTCOME_POISON)
        return end(delivery, -SKEIN_EUNKNOWN);
    if (event.outcome == OUTCOME_VOID || mutation_on(MUTATION_OUTCOME_CALL_UNASKED))
        return send_again(delivery, -SKEIN_ENOLEADER);
    if (event.outcome == OUTCOME_APPLIED)
        return finish(delivery, 0);
    delivery->state = DELIVERY_UNDECIDED;
    return delivery->is_reply_lost ? end(delivery, -SKEIN_EUNKNOWN) : DELIVERY_WAIT;
}

bool
delivery_takes_reply(const struct delivery *delivery, uint64_t attempt, int status)
{
    if (is_waiting(delivery) && attempt == delivery->attempt)
        return true;
    if (is_waiting(delivery) && status < 0 && mutation_on(MUTATION_LATE_REFUSAL_COUNTS))
        return true;
    return status == 0 && delivery->has_open_attempt && delivery->state != DELIVERY_DONE;
}

enum delivery_action
delivery_step(struct delivery *delivery, struct delivery_event event)
{
    bool is_plain = !delivery_is_repeatable(delivery);
    skein_assert(!is_plain || !delivery->has_open_attempt || delivery->state == DELIVERY_DONE);
    skein_assert(is_plain || delivery->state != DELIVERY_INQUIRING);
    skein_assert(!awaits_result(delivery) || delivery->has_open_attempt);
    if (event.type == DELIVERY_ON_SENT)
        return on_sent(delivery, event);
    if (event.type == DELIVERY_ON_END)
        return end(delivery, event.status);
    bool is_awaited = is_waiting(delivery) && event.attempt == delivery->attempt;
    bool is_reply = event.type == DELIVERY_ON_REPLY || event.type == DELIVERY_ON_REDIRECT;
    if (!is_awaited && !(is_reply && delivery_takes_reply(delivery, event.attempt, event.status)))
        return DELIVERY_WAIT;
    if (awaits_result(delivery) && (event.type != DELIVERY_ON_REPLY || event.status < 0)) {
        bool is_over = event.type == DELIVERY_ON_GONE || event.type == DELIVERY_ON_LOST;
        return is_over ? finish(delivery, -SKEIN_EREPEATED) : DELIVERY_WAIT;
    }
    switch (event.type) {
    case DELIVERY_ON_REPLY:
        sometimes_if(!is_awaited, "delivery.late_result");
        if (event.status == -SKEIN_EUNKNOWN)
            return distrust(delivery, DELIVERY_ON_LOST);
        if (event.status != -SKEIN_EREPEATED || !delivery->has_open_attempt)
            return finish(delivery, event.status);
        delivery->state = DELIVERY_UNDECIDED;
        delivery->status = event.status;
        return DELIVERY_WAIT;
    case DELIVERY_ON_REDIRECT:
        return send_again(delivery, event.status);
    case DELIVERY_ON_BROKEN:
        /* Treat the reply as lost, except for a write that can be neither repeated nor looked up
         * (DELIVERY_BLIND). That write keeps waiting, because its reply may still come on the next
         * connection. */
        if (delivery_is_repeatable(delivery) || delivery->form != DELIVERY_BLIND)
            delivery->is_reply_lost = true;
        return DELIVERY_WAIT;
    case DELIVERY_ON_ANSWER:
        return on_answer(delivery, event);
    default:
        break;
    }
    enum delivery_action action = distrust(delivery, event.type);
    delivery->suspicion_count += action != DELIVERY_WAIT && event.type != DELIVERY_ON_LOST;
    return action;
}

bool
delivery_is_abandoned(const struct delivery *delivery)
{
    skein_assert(delivery->state == DELIVERY_DONE);
    bool is_open = delivery->has_open_attempt || delivery->status == -SKEIN_EUNKNOWN ||
                   delivery->status == -SKEIN_ECANCELED;
    return is_open && delivery->kind != DELIVERY_HARMLESS;
}
