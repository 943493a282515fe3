/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The world `delivery`: one request after another goes through the state machine of
 * replica/delivery.h. Targets apply or refuse its attempts in any order, replies are lost, repeated
 * and delayed, and the evidence against a target is arbitrary. The model knows what has really
 * become of each attempt, and checks the machine's four rules and these promises:
 *
 * - A write of which a copy may still be applied counts as abandoned.
 * - An outcome is unknown only if something has prevented the machine from finding it out.
 * - Once the faults have ended, the request ends.
 */
#include "replica/delivery.h"

#include "sim/small/small.h"
#include "skein/error.h"

#define REQUEST_COUNT 200u
#define FAULTY_STEP_COUNT 60u
#define STEP_COUNT_MAX 2000u
#define ATTEMPT_COUNT_MAX 256u

enum fate { IN_FLIGHT, EXECUTED, WITHOUT_EFFECT };

/* An attempt's id is its position, counted from 1. An attempt has at most one reply and one inquiry
 * at a time. */
struct attempt {
    enum delivery_form form;
    enum fate fate;
    bool is_taken; /* a target has processed it, and will not reply again */
    bool is_asked_about;
    /* The reply to the attempt, and the answer to an inquiry about it. Each is in flight if its
     * `attempt` field is not 0. */
    struct delivery_event reply, answer;
};

struct model {
    struct delivery delivery;
    struct attempt attempts[ATTEMPT_COUNT_MAX + 1];
    uint32_t attempt_count;
    bool is_calm, is_done;
    bool has_excuse; /* there is a valid reason for an unknown outcome */
};

static bool
has_fate(const struct model *model, enum fate fate)
{
    for (uint32_t id = 1; id <= model->attempt_count; id++)
        if (model->attempts[id].fate == fate && model->attempts[id].form != DELIVERY_INERT)
            return true;
    return false;
}

static bool
fails(const struct model *model, uint64_t one_in)
{
    return !model->is_calm && small_one_in(one_in);
}

/* ---- the judge ---- */

static void
judge_end(const struct model *model)
{
    const struct delivery *delivery = &model->delivery;
    int status = delivery->status;
    bool is_executed = has_fate(model, EXECUTED), is_in_flight = has_fate(model, IN_FLIGHT);
    if (status == 0 || status == -SKEIN_EREPEATED)
        small_require(is_executed, "a request succeeds without having been executed");
    if (delivery->kind == DELIVERY_HARMLESS) {
        small_require(status != -SKEIN_EUNKNOWN && !delivery_is_abandoned(delivery),
                      "a read is in doubt");
        return;
    }
    if (status == -SKEIN_EUNKNOWN)
        small_require(model->has_excuse, "an outcome is unknown that could have been found out");
    else if (status < 0 && status != -SKEIN_EREPEATED && status != -SKEIN_ECANCELED)
        small_require(!is_executed && !is_in_flight,
                      "a write is refused with %d, but is or may yet be applied", status);
    small_require(!is_in_flight || delivery_is_abandoned(delivery),
                  "a write that may yet be applied keeps its serial");
}

static enum delivery_action
step(struct model *model, struct delivery_event event)
{
    enum delivery_action action = delivery_step(&model->delivery, event);
    struct attempt *last = &model->attempts[model->attempt_count];
    small_trace(0, "event", event.type, event.attempt, (uint64_t)-event.status);
    small_trace(0, "action", action, model->delivery.state, (uint64_t)-model->delivery.status);
    if (model->is_done) {
        small_require(action == DELIVERY_WAIT, "a request that has ended acts again");
    } else if (action == DELIVERY_FINISH) {
        model->is_done = true;
        judge_end(model);
    } else if (action == DELIVERY_INQUIRE) {
        small_require(last->form == DELIVERY_NUMBERED, "an inquiry has no number to ask for");
        small_require(!last->is_asked_about && !last->answer.attempt, "two inquiries run at once");
        last->is_asked_about = true;
    } else if (action != DELIVERY_WAIT && model->delivery.kind == DELIVERY_ONCE) {
        small_require(!has_fate(model, EXECUTED) && !has_fate(model, IN_FLIGHT),
                      "a write is sent again, although it is or may yet be applied");
    }
    return action;
}

/* ---- the targets ---- */

static void
take_attempt(struct model *model, uint32_t id)
{
    struct attempt *attempt = &model->attempts[id];
    struct delivery_event reply = {DELIVERY_ON_REPLY, id};
    bool is_open = attempt->fate == IN_FLIGHT && attempt->form != DELIVERY_INERT;
    attempt->is_taken = true;
    if (is_open && fails(model, 5)) {
        reply.status = -SKEIN_EUNKNOWN; /* the attempt may still be committed later */
    } else if (is_open && !fails(model, 2)) {
        /* A repeated write in a session may get an error instead of its first reply, because
         * sessions keep only short replies. */
        if (model->delivery.kind == DELIVERY_IN_SESSION && has_fate(model, EXECUTED) &&
            small_one_in(2))
            reply.status = -SKEIN_EREPEATED;
        attempt->fate = EXECUTED;
    } else {
        attempt->fate = WITHOUT_EFFECT;
        reply.type = DELIVERY_ON_REDIRECT;
        reply.status = -SKEIN_ENOLEADER;
        if (fails(model, 8))
            reply = (struct delivery_event){DELIVERY_ON_REPLY, id, -SKEIN_EBUSY};
    }
    attempt->reply = reply;
}

/* A target processes an inquiry about attempt @id. After a successful inquiry, the write can no
 * longer be applied, whatever the answer is. An inquiry that fails may or may not have had that
 * effect. */
static void
take_inquiry(struct model *model, uint32_t id)
{
    struct attempt *attempt = &model->attempts[id];
    struct delivery_event answer = {DELIVERY_ON_ANSWER, id, fails(model, 5) ? -SKEIN_EBUSY : 0};
    if (attempt->fate == IN_FLIGHT && (answer.status == 0 || small_one_in(2)))
        attempt->fate = WITHOUT_EFFECT;
    if (fails(model, 5))
        answer.outcome = OUTCOME_UNDECIDED;
    else if (attempt->fate == EXECUTED)
        answer.outcome = OUTCOME_APPLIED;
    else
        answer.outcome = fails(model, 8) ? OUTCOME_POISON : OUTCOME_VOID;
    attempt->is_asked_about = false;
    attempt->answer = answer;
}

/* ---- the owner ---- */

static void
send_attempt(struct model *model)
{
    enum delivery_form form = SMALL_PICK(DELIVERY_INERT, DELIVERY_BLIND, DELIVERY_BLIND);
    if (model->delivery.kind == DELIVERY_ONCE && !small_one_in(4))
        form = small_one_in(8) ? DELIVERY_DETOURED : DELIVERY_NUMBERED;
    model->attempts[++model->attempt_count] = (struct attempt){form};
    /* A write without a session is sent again only when all its earlier attempts are known to have
     * failed, so they no longer excuse an unknown outcome. */
    if (model->delivery.kind == DELIVERY_ONCE)
        model->has_excuse = false;
    (void)step(model,
               (struct delivery_event){DELIVERY_ON_SENT, model->attempt_count, .form = form});
}

/* Notes that the last attempt's reply may never tell its outcome. Only an inquiry could then find
 * that out, so an unknown outcome is excused if the attempt's form allows no inquiry. */
static void
doubt(struct model *model)
{
    enum delivery_form form = model->attempts[model->attempt_count].form;
    model->has_excuse |= form == DELIVERY_BLIND || form == DELIVERY_DETOURED;
}

static void
give_reply(struct model *model, uint32_t id)
{
    const struct delivery_event reply = model->attempts[id].reply;
    const struct delivery before = model->delivery;
    bool was_done = model->is_done;
    if (!fails(model, 4))
        model->attempts[id].reply.attempt = 0;
    if (fails(model, 5))
        return;
    if (reply.status == -SKEIN_EUNKNOWN && id == model->attempt_count)
        doubt(model);
    enum delivery_action action = step(model, reply);
    if (reply.status == 0 && !was_done)
        small_require(model->is_done && model->delivery.status == 0, "a result is ignored");
    if (reply.status == -SKEIN_EREPEATED && before.has_open_attempt && !was_done)
        small_require(!model->is_done, "a request ends while its result may still come");
    if (reply.status < 0 && id != model->attempt_count)
        small_require(action == DELIVERY_WAIT && model->delivery.state == before.state &&
                          model->delivery.is_reply_lost == before.is_reply_lost,
                      "the refusal of an earlier attempt counts for the last one");
}

static void
give_answer(struct model *model, uint32_t id)
{
    const struct delivery_event answer = model->attempts[id].answer;
    model->attempts[id].answer.attempt = 0;
    if (id == model->attempt_count && answer.status == 0)
        model->has_excuse |=
            answer.outcome == OUTCOME_UNDECIDED || answer.outcome == OUTCOME_POISON;
    (void)step(model, answer);
}

/* Gives the state machine a tick, or a sign that its target or the reply is lost. During the faults
 * these signs are random. Afterwards, a reply is reported missing only if it will never come. */
static void
give_evidence(struct model *model)
{
    const struct attempt *last = &model->attempts[model->attempt_count];
    bool is_missed = last->is_taken && !last->reply.attempt;
    enum delivery_event_type type = is_missed ? DELIVERY_ON_GONE : DELIVERY_ON_TICK;
    if (!model->is_calm)
        type = SMALL_PICK(DELIVERY_ON_LOST, DELIVERY_ON_BROKEN, DELIVERY_ON_TICK,
                          DELIVERY_ON_SUSPECTED, DELIVERY_ON_GONE);
    if (type != DELIVERY_ON_TICK)
        doubt(model);
    (void)step(model, (struct delivery_event){type, model->attempt_count});
}

static void
advance(struct model *model)
{
    uint32_t id = model->attempt_count;
    if (model->delivery.state == DELIVERY_IDLE && (id == 0 || !small_one_in(3))) {
        send_attempt(model);
        return;
    }
    if (small_one_in(2))
        id = (uint32_t)small_draw(1, id);
    struct attempt *attempt = &model->attempts[id];
    uint64_t dice = small_draw(0, 99);
    if (dice < 25 && !attempt->is_taken) {
        take_attempt(model, id);
    } else if (dice < 30 && attempt->fate == IN_FLIGHT && attempt->is_taken) {
        attempt->fate = small_one_in(2) ? EXECUTED : WITHOUT_EFFECT;
    } else if (dice < 55 && attempt->reply.attempt) {
        give_reply(model, id);
    } else if (dice < 70 && attempt->is_asked_about) {
        take_inquiry(model, id);
    } else if (dice < 85 && attempt->answer.attempt) {
        give_answer(model, id);
    } else if (dice >= 85 && dice < 99) {
        give_evidence(model);
    } else if (dice == 99 && !model->is_calm && !model->is_done) {
        int status = small_one_in(4) ? -SKEIN_ECANCELED : -SKEIN_ENOLEADER;
        model->has_excuse = true;
        (void)step(model, (struct delivery_event){DELIVERY_ON_END, 0, status});
    }
}

static void
deliver(enum delivery_kind kind)
{
    struct model model = {{kind}};
    small_trace(0, "request", kind, 0, 0);
    for (uint32_t count = 0; !model.is_done && !small_has_failed(); count++) {
        model.is_calm = count >= FAULTY_STEP_COUNT;
        if (count == STEP_COUNT_MAX || model.attempt_count == ATTEMPT_COUNT_MAX)
            small_fail(SMALL_STUCK, "a request does not end after the faults have");
        else
            advance(&model);
    }
    /* Messages that are still in flight must not revive the request. */
    for (uint32_t count = 0; count < 10 && !small_has_failed(); count++)
        advance(&model);
}

void
small_delivery(struct sim_world *world)
{
    for (uint32_t i = 0; i < REQUEST_COUNT && !small_has_failed(); i++)
        deliver(SMALL_PICK(DELIVERY_ONCE, DELIVERY_ONCE, DELIVERY_IN_SESSION, DELIVERY_HARMLESS));
}
