/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The verifier compares the replicas of each Raft group by their digests, and has those that differ
 * replaced. It runs while this node leads the root's first Raft group. A "finding" is a difference
 * that it has found, and "the record" is its state in the registry.
 *
 * Invariants:
 * - A finding needs two digests that show the difference, and is removed only once a digest shows
 *   that the replica agrees again.
 * - A replacement is in the record before it is ordered, so the next leader orders no second one.
 * - Only the verifier writes the record. It keeps a copy for the term, and drops that copy whenever
 *   a write fails.
 */
#include <inttypes.h>

#include "base/units.h"
#include "cluster/admin/internal.h"
#include "core/backoff.h"
#include "core/housekeeping.h"
#include "obs/log.h"
#include "replica/edition.h"
#include "replica/inspect.h"
#include "replica/replica.h"
#include "skein/version.h"

#define LOOK_NS (500 * MS_NS)
/* The progress of a pass is saved this often. */
#define SAVE_NS (5 * SECOND_NS)
#define FLAG_NS (5 * SECOND_NS)
/*
 * The pause after a replacement was refused. It is long because each attempt runs the can-stop
 * check, which wakes every Raft group.
 */
#define REFUSED_NS (10 * SECOND_NS)
#define RETRY_NS_MIN (5 * SECOND_NS)
#define RETRY_NS_MAX (24 * HOUR_NS)

_Static_assert(4 * FLAG_NS < DIGEST_ODD_NS, "a mark outlasts some lost renewals");

struct verifier {
    struct skein_admin *admin;
    uint64_t started_ns;
    uint64_t term; /* the term in which `record` was read; 0 if `record` is invalid */
    struct verify_record record;
    /* Another node leads in its place for a round, and the registry had `lent_record` before. */
    bool is_lent;
    struct wire_writer lent_record;
    uint64_t saved_ns, next_flag_ns;
    uint64_t retry_ns;      /* no finding is checked again before this time */
    uint32_t attempt_count; /* the attempts since the findings last changed */
    uint32_t next_finding;
    /*
     * These track a digest that changes of leader keep interrupting: how often this node has
     * resumed it in a row, which digest it is, and when the node may resume it next.
     */
    uint32_t resume_count, resumed_group;
    uint64_t resumed_after_ms, resume_ns;
};

static uint64_t
now_ms(void)
{
    return skein_wall_ns() / MS_NS;
}

static bool
leads(const struct verifier *verifier)
{
    return verifier->term != 0 && !skein_cancelled() &&
           replica_leading_term(verifier->admin->replica) == verifier->term;
}

static bool
is_in_charge(const struct verifier *verifier)
{
    return verifier->is_lent ? !skein_cancelled() : leads(verifier);
}

static bool
save(struct verifier *verifier)
{
    struct wire_writer value = {0};
    if (!leads(verifier))
        return false;
    verify_record_encode(&value, &verifier->record);
    const struct registry_update update = {
        REGISTRY_PUT, bytes_borrow(VERIFY_RECORD_NAME, strlen(VERIFY_RECORD_NAME)),
        bytes_borrow(value.data, value.count)};
    int rc = control_update(verifier->admin->replica, &update,
                            admin_deadline(verifier->admin, TIMEOUT_OPERATION));
    wire_writer_deinit(&value);
    verifier->saved_ns = skein_now_ns();
    if (rc < 0)
        verifier->term = 0;
    if (rc == -SKEIN_EAGAIN) {
        obs_log(OBS_WARN, "verify", "replicas are not compared, because the registry is full",
                "fix=\"remove some tokens, grants or users\"");
        (void)!skein_sleep(skein_deadline_in(HOUR_NS / 60));
    }
    return rc == 0;
}

static void
announce(struct verifier *verifier, const char *type, const struct verify_finding *finding,
         const char *sequel)
{
    struct skein_admin *admin = verifier->admin;
    char text[160];
    verify_describe(admin, finding, text);
    obs_log(OBS_WARN, "verify", type, "group=%u node=%u what=\"%s%s\"", finding->group,
            finding->node, text, sequel);
    json_t *event = admin_event(type, finding->node ? finding->node : admin->node,
                                admin_json_format("%s%s", text, sequel),
                                json_pack("{s:I}", "group", (json_int_t)finding->group));
    admin_announce(admin, event);
}

static struct verify_reply
tell(struct verifier *verifier, const struct verify_request *request, uint16_t node)
{
    struct verify_reply reply = {0};
    if (verify_node_is_up(verifier->admin, node))
        verify_call(verifier->admin->partitions, request, &node, 1, &reply);
    return reply;
}

static bool
is_same(const struct verify_finding *a, const struct verify_finding *b)
{
    return a->group == b->group && a->node == b->node;
}

/* Renews the flag on each replica that differs from its peers, because the flag expires and does
 * not survive a restart. In identifiers, such a replica is "odd". Returns whether this node is
 * still the verifier. */
static bool
keep_flagging(void *arg)
{
    struct verifier *verifier = arg;
    const struct verify_record *record = &verifier->record;
    if (skein_now_ns() < verifier->next_flag_ns)
        return is_in_charge(verifier);
    for (uint32_t i = 0; i < record->finding_count && is_in_charge(verifier); i++) {
        const struct verify_finding *finding = &record->findings[i];
        if (finding->node && !(record->is_replacing && is_same(finding, &record->last_ordered)))
            (void)tell(verifier, &(struct verify_request){VERIFY_FLAG_ODD, finding->group},
                       finding->node);
    }
    verifier->next_flag_ns = skein_deadline_in(FLAG_NS);
    return is_in_charge(verifier);
}

static void
encode_stored_record(const struct verifier *verifier, struct wire_writer *out)
{
    struct verify_record stored;
    verify_record_read(verifier->admin, &stored);
    verify_record_encode(out, &stored);
}

/* After a loan, the verifier keeps its copy for the new term unless another node has written the
 * record meanwhile. */
static void
on_lend(void *arg, bool is_lent)
{
    struct verifier *verifier = arg;
    struct wire_writer *before = &verifier->lent_record, now = {0};
    verifier->is_lent = is_lent;
    encode_stored_record(verifier, is_lent ? before : &now);
    if (is_lent)
        return;
    bool is_unchanged =
        now.count == before->count && memcmp(now.data, before->data, now.count) == 0;
    verifier->term = is_unchanged ? replica_leading_term(verifier->admin->replica) : 0;
    wire_writer_deinit(before);
    wire_writer_deinit(&now);
}

/* ---- findings ---- */

/* The result of comparing one Raft group's replicas. It takes one digest, or two if the first
 * showed a difference. */
struct comparison {
    struct verify_replicas replicas;
    struct verify_outcome last;
    uint32_t odd; /* bit set of the replicas that differed in both digests */
    bool lacks_majority;
    uint32_t skipped; /* the replicas about which nothing is known */
};

static struct comparison
compare(struct verifier *verifier, uint32_t group)
{
    struct comparison found = {verify_list_replicas(verifier->admin, group)};
    uint32_t all = (uint32_t)((UINT64_C(1) << found.replicas.count) - 1);
    const struct verify_caller caller = {keep_flagging, on_lend, verifier};
    found.last = verify_compare(verifier->admin, &found.replicas, &caller);
    const struct verify_outcome first = found.last;
    if (first.odd || first.lacks_majority) {
        found.last = verify_compare(verifier->admin, &found.replicas, &caller);
        found.odd = first.odd & found.last.odd;
        found.lacks_majority = first.lacks_majority && found.last.lacks_majority;
    }
    found.skipped = (all & ~found.last.compared) | (found.last.odd & ~found.odd);
    if (found.last.lacks_majority && !found.lacks_majority)
        found.skipped = all;
    return found;
}

static bool
is_cured(const struct verify_finding *finding, const struct comparison *found)
{
    if (finding->node == 0)
        return found->skipped == 0 && !found->lacks_majority;
    for (uint32_t i = 0; i < found->replicas.count; i++)
        if (found->replicas.nodes[i] == finding->node)
            return found->last.agreeing >> i & 1;
    return true; /* the node no longer has a replica */
}

/* Removes the findings that @found shows to be repaired. **Returns** whether there were any. */
static bool
remove_cured(struct verifier *verifier, const struct comparison *found)
{
    struct verify_record *record = &verifier->record;
    uint32_t count = record->finding_count;
    for (uint32_t i = count; i-- > 0;) {
        const struct verify_finding finding = record->findings[i];
        if (finding.group != found->replicas.group || !is_cured(&finding, found))
            continue;
        record->findings[i] = record->findings[--record->finding_count];
        if (finding.node)
            (void)tell(verifier, &(struct verify_request){VERIFY_UNFLAG, finding.group},
                       finding.node);
        if (record->replaced_ms == 0 && finding.node && is_same(&finding, &record->last_ordered)) {
            record->replaced_ms = now_ms();
            record->replaced_count++;
            announce(verifier, "replica.replaced", &finding, "; it now has a peer's state");
        }
    }
    return record->finding_count != count;
}

static void
note_skipped(struct verify_record *record, uint32_t group, uint16_t node)
{
    if (record->skipped_count++ == 0)
        record->first_skipped = (struct verify_finding){group, node};
}

/* **Returns** whether @finding was added. */
static bool
add_finding(struct verifier *verifier, struct verify_finding finding)
{
    struct verify_record *record = &verifier->record;
    for (uint32_t i = 0; i < record->finding_count; i++)
        if (is_same(&record->findings[i], &finding))
            return false;
    if (record->finding_count == VERIFY_FINDINGS_MAX) {
        /* Record the replica as skipped, which makes the next pass start early. */
        note_skipped(record, finding.group, finding.node);
        return false;
    }
    record->findings[record->finding_count++] = finding;
    announce(verifier, "replica.diverged", &finding, "");
    return true;
}

static struct verify_finding
finding_at(const struct comparison *found, uint32_t place)
{
    return (struct verify_finding){found->replicas.group, found->replicas.nodes[place],
                                   found->last.damaged >> place & 1 ? VERIFY_DAMAGED
                                                                    : VERIFY_DIFFERS};
}

/* **Returns** whether the findings have changed. */
static bool
note_findings(struct verifier *verifier, const struct comparison *found)
{
    bool has_changed = remove_cured(verifier, found);
    for (uint32_t i = 0; i < found->replicas.count; i++)
        if (found->odd >> i & 1)
            has_changed |= add_finding(verifier, finding_at(found, i));
    if (found->lacks_majority)
        has_changed |= add_finding(
            verifier, (struct verify_finding){found->replicas.group, 0, VERIFY_NO_MAJORITY});
    if (has_changed)
        verifier->retry_ns = verifier->next_flag_ns = verifier->attempt_count = 0;
    return has_changed;
}

/* ---- replacing ---- */

/* Whether all nodes run this node's version. A node that is down counts with the version that it
 * last reported, or is ignored if it has never reported. */
bool
verify_has_one_version(const struct skein_admin *admin)
{
    struct node_list nodes;
    admin_nodes(admin, &nodes);
    for (uint32_t i = 0; i < nodes.count; i++) {
        uint32_t node = node_list_at(&nodes, i);
        const struct node_report *report = admin_report_of(admin, node, false);
        if (report ? strcmp(report_text(report, FIGURE_VERSION), skein_version()) != 0
                   : verify_node_is_up(admin, node))
            return false;
    }
    return true;
}

static bool
may_replace(struct verifier *verifier, uint32_t node)
{
    char why[512];
    if (verifier->record.is_replacing || skein_now_ns() < verifier->retry_ns)
        return false;
    if (verify_has_one_version(verifier->admin) &&
        partition_can_stop(verifier->admin->partitions, node, why) == 0)
        return true;
    verifier->retry_ns = skein_deadline_in(REFUSED_NS);
    return false;
}

/*
 * Orders the replacement of one differing replica, if that is allowed. **Returns** whether the
 * verifier's record now holds a replacement.
 */
static bool
replace_one(struct verifier *verifier, const struct comparison *found)
{
    struct verify_record *record = &verifier->record;
    if (!found->odd || !found->last.agreeing || found->last.has_mixed_editions)
        return false;
    const struct verify_finding odd = finding_at(found, (uint32_t)__builtin_ctz(found->odd));
    struct verify_request order = {VERIFY_REPLACE, odd.group, found->last.index};
    for (uint32_t i = 0; i < found->replicas.count; i++)
        if (!(found->last.agreeing >> i & 1))
            order.distrusted[order.distrusted_count++] = found->replicas.nodes[i];
    if (!may_replace(verifier, odd.node))
        return false;
    record->last_ordered = odd;
    record->is_replacing = true;
    record->replaced_ms = 0;
    if (save(verifier) && leads(verifier))
        (void)tell(verifier, &order, odd.node);
    return true;
}

static void
back_off(struct verifier *verifier)
{
    verifier->retry_ns =
        skein_deadline_in(backoff_doubled(RETRY_NS_MIN, verifier->attempt_count++, RETRY_NS_MAX));
}

static void
await_replacement(struct verifier *verifier)
{
    const struct verify_finding ordered = verifier->record.last_ordered;
    struct verify_reply reply =
        tell(verifier, &(struct verify_request){VERIFY_RESULT, ordered.group}, ordered.node);
    if (reply.is_answered && reply.result.state == DIGEST_QUARANTINED)
        return;
    const struct comparison found = compare(verifier, ordered.group);
    /*
     * Keep waiting for a node that is up but has not answered, because its replica may yet be
     * quarantined. Do not wait for a node that is down, whose replica will not be quarantined after
     * a restart.
     */
    for (uint32_t i = 0; i < found.replicas.count; i++)
        if (found.replicas.nodes[i] == ordered.node && !reply.is_answered &&
            verify_node_is_up(verifier->admin, ordered.node))
            return;
    verifier->record.is_replacing = false;
    if (leads(verifier) && !note_findings(verifier, &found))
        back_off(verifier);
    (void)save(verifier);
}

static void
tend_findings(struct verifier *verifier)
{
    struct verify_record *record = &verifier->record;
    if (record->is_replacing) {
        await_replacement(verifier);
        return;
    }
    if (record->finding_count == 0 || skein_now_ns() < verifier->retry_ns)
        return;
    const struct verify_finding finding =
        record->findings[verifier->next_finding++ % record->finding_count];
    /* Two digests may take hours, so take them only when a replacement could follow. */
    if (finding.node && !may_replace(verifier, finding.node))
        return;
    const struct comparison found = compare(verifier, finding.group);
    if (!leads(verifier) || (note_findings(verifier, &found) && !save(verifier)))
        return;
    if (!replace_one(verifier, &found) && skein_now_ns() >= verifier->retry_ns)
        back_off(verifier);
}

/* ---- passes ---- */

static bool
is_pass_due(const struct verifier *verifier)
{
    const struct verify_record *record = &verifier->record;
    uint64_t interval_ns = verifier->admin->verification->interval_ns;
    if (verify_last_request(verifier->admin) > record->request)
        return true;
    if (interval_ns == 0)
        return false;
    if (record->ended_ms == 0)
        return skein_now_ns() - verifier->started_ns >=
               (interval_ns < HOUR_NS ? interval_ns : HOUR_NS);
    /*
     * Use the absolute difference, so that a record from a clock that was far ahead does not delay
     * the next pass until that time.
     */
    uint64_t age_ms = (uint64_t)imaxabs((int64_t)(now_ms() - record->ended_ms));
    return age_ms >= (record->skipped_count ? interval_ns / 4 : interval_ns) / MS_NS;
}

static void
begin_pass(struct verifier *verifier)
{
    struct verify_record *record = &verifier->record;
    uint64_t request = verify_last_request(verifier->admin);
    if (replica_edition(verifier->admin->replica).log < REPLICA_EDITION_DIGESTS)
        return;
    if (request > record->request) {
        record->request = request;
        /* Reset the backoff on a new request, because the operator may have fixed the cause. */
        verifier->retry_ns = verifier->attempt_count = 0;
    }
    record->is_running = true;
    record->next_group = record->group_count = record->found_count = record->skipped_count = 0;
    (void)save(verifier);
}

static void
end_pass(struct verifier *verifier)
{
    struct verify_record *record = &verifier->record;
    record->is_running = false;
    record->ended_ms = now_ms();
    if (record->skipped_count == 0)
        record->complete_ms = record->ended_ms;
    if (save(verifier))
        obs_log(OBS_INFO, "verify", "replicas compared", "groups=%u differing=%u skipped=%u",
                record->group_count, record->found_count, record->skipped_count);
}

static void
continue_pass(struct verifier *verifier)
{
    struct verify_record *record = &verifier->record;
    int64_t group = verify_next_group(verifier->admin, record->next_group);
    if (group < 0) {
        end_pass(verifier);
        return;
    }
    const struct comparison found = compare(verifier, (uint32_t)group);
    if (!leads(verifier))
        return;
    record->next_group = (uint32_t)group + 1;
    record->group_count++;
    record->found_count += (uint32_t)__builtin_popcount(found.odd) + found.lacks_majority;
    for (uint32_t i = 0; i < found.replicas.count; i++)
        if (found.skipped >> i & 1)
            note_skipped(record, (uint32_t)group, found.replicas.nodes[i]);
    if (note_findings(verifier, &found) || skein_now_ns() - verifier->saved_ns >= SAVE_NS)
        (void)save(verifier);
    if (leads(verifier))
        (void)replace_one(verifier, &found);
}

/* Backs off before resuming a pass, because the digest may be the reason why the previous leader
 * lost its leadership. */
static void
delay_resumption(struct verifier *verifier)
{
    const struct verify_record *record = &verifier->record;
    if (record->next_group != verifier->resumed_group ||
        record->ended_ms != verifier->resumed_after_ms)
        verifier->resume_count = 0;
    verifier->resumed_group = record->next_group;
    verifier->resumed_after_ms = record->ended_ms;
    verifier->resume_ns = 0;
    if (record->is_running && digest_may_block(verifier->admin->replica))
        verifier->resume_ns =
            skein_deadline_in(backoff_doubled(RETRY_NS_MIN, 2 * verifier->resume_count++, HOUR_NS));
}

/* **Returns** whether more is to be done at once. */
static bool
step(struct verifier *verifier)
{
    uint64_t term = replica_leading_term(verifier->admin->replica);
    if (term == 0 || !replica_machine_is_whole(verifier->admin->replica) ||
        digest_is_lent(verifier->admin->replica))
        return false;
    if (term != verifier->term) {
        verify_record_read(verifier->admin, &verifier->record);
        verifier->term = term;
        verifier->next_flag_ns = 0;
        delay_resumption(verifier);
    }
    if (skein_now_ns() < verifier->resume_ns) {
        (void)keep_flagging(verifier);
        return false;
    }
    if (keep_flagging(verifier))
        tend_findings(verifier);
    if (leads(verifier) && verifier->record.is_running)
        continue_pass(verifier);
    else if (leads(verifier) && is_pass_due(verifier))
        begin_pass(verifier);
    return leads(verifier) && verifier->record.is_running;
}

static void
verify_main(void *admin)
{
    struct verifier verifier = {.admin = admin, .started_ns = skein_now_ns()};
    while (skein_sleep(housekeeping_deadline(LOOK_NS)) == 0)
        while (step(&verifier))
            continue;
}

int
admin_start_verifier(struct skein_admin *admin, const struct admin_verification *verification)
{
    if (!admin->replica || !admin->partitions || !digest_is_offered(admin->replica))
        return 0;
    admin->verification = verification;
    return skein_spawn(&admin->scope, "admin-verify", verify_main, admin, SKEIN_STACK_LARGE);
}
