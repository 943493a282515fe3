/* SPDX-License-Identifier: Apache-2.0 */
/* CLIENT TRACKING, CACHING, GETREDIR and TRACKINGINFO (kv/server/pubsub/tracking.h), with Redis'
 * errors.
 */
#include <string.h>

#include "kv/compat/features.h"
#include "kv/server/pubsub/feed/follower.h"
#include "kv/server/local.h"

#define FIRST_OPTION 3u

struct request {
    struct kv_tracking_mode mode;
    struct kv_conn *target;
    struct wire_writer prefixes; /* the tracker's, followed by the new ones */
    uint32_t prefix_count;
    bool has_prefix;
};

/* The functions that return a text return NULL, or the error. */

static const char *
add_prefix(struct request *request, struct kv_arg prefix)
{
    struct wire_reader in = wire_reader_of(request->prefixes.data, request->prefixes.count);
    struct kv_arg other;
    while (kv_tracker_next_prefix(&in, &other)) {
        size_t common = other.count < prefix.count ? other.count : prefix.count;
        if (common > 0 && memcmp(other.data, prefix.data, common) != 0)
            continue;
        return other.count == prefix.count
                   ? NULL
                   : "ERR Prefix overlaps with another prefix. Prefixes for a single client must "
                     "not overlap.";
    }
    if (request->prefix_count == KV_TRACKING_PREFIXES_MAX ||
        request->prefixes.count + prefix.count > KV_TRACKING_PREFIX_BYTES_MAX)
        return "ERR a client has at most 1024 prefixes, of 64 KiB together";
    wire_put_u32(&request->prefixes, (uint32_t)prefix.count);
    wire_put_raw(&request->prefixes, prefix.data, prefix.count);
    request->prefix_count++;
    return NULL;
}

static const char *
set_target(struct kv_server *server, struct request *request, struct kv_arg text)
{
    int64_t id;
    if (request->mode.redirect_id)
        return "ERR A client can only redirect to a single other client";
    if (!kv_resp_integer(text.data, text.count, &id))
        return "ERR value is not an integer or out of range";
    request->target = kv_local_find_client(server, id);
    request->mode.redirect_id = (uint64_t)id;
    return request->target && !request->target->closing
               ? NULL
               : "ERR The client ID you want redirect to does not exist";
}

static const char *
parse(struct kv_server *server, struct request *request, const struct kv_arg *argv, uint32_t argc)
{
    const char *why = NULL;
    for (uint32_t i = FIRST_OPTION; i < argc && !why; i++) {
        if (kv_local_is(&argv[i], "bcast")) {
            request->mode.broadcasts = true;
        } else if (kv_local_is(&argv[i], "optin")) {
            request->mode.opts_in = true;
        } else if (kv_local_is(&argv[i], "optout")) {
            request->mode.opts_out = true;
        } else if (kv_local_is(&argv[i], "noloop")) {
            request->mode.skips_own = true;
        } else if (i + 1 < argc && kv_local_is(&argv[i], "redirect")) {
            why = set_target(server, request, argv[++i]);
        } else if (i + 1 < argc && kv_local_is(&argv[i], "prefix")) {
            request->has_prefix = true;
            why = add_prefix(request, argv[++i]);
        } else {
            why = "ERR syntax error";
        }
    }
    return why;
}

static const char *
check(const struct request *request, const struct kv_tracker *tracker)
{
    const struct kv_tracking_mode *mode = &request->mode;
    if (request->has_prefix && !mode->broadcasts)
        return "ERR PREFIX option requires BCAST mode to be enabled";
    if (tracker && tracker->mode.broadcasts != mode->broadcasts)
        return "ERR You can't switch BCAST mode on/off before disabling tracking for this client, "
               "and then re-enabling it with a different mode.";
    if (mode->broadcasts && (mode->opts_in || mode->opts_out))
        return "ERR OPTIN and OPTOUT are not compatible with BCAST";
    if (mode->opts_in && mode->opts_out)
        return "ERR You can't use both OPTIN and OPTOUT";
    if (tracker &&
        ((mode->opts_in && tracker->mode.opts_out) || (mode->opts_out && tracker->mode.opts_in)))
        return "ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, "
               "and then re-enabling it with a different mode.";
    return NULL;
}

/* Earlier writes, and the first look at each partition, should invalidate nothing of a new
 * client's. Libraries turn tracking on whenever they connect, so a client asks no partition if
 * another has had that first look, and if it hears only of the keys that it reads from now on. */
static bool
must_catch_up(const struct kv_server *server, const struct kv_tracker *tracker)
{
    if (server->layout->epoch == 0 || tracker->mode.broadcasts ||
        server->tracking.flushed_count > 0)
        return true;
    list_for_each (link, &server->tracking.trackers)
        if (LIST_ENTRY(link, struct kv_tracker, link)->is_ready)
            return false;
    return true;
}

static const char *
turn_on(struct kv_conn *conn, struct request *request)
{
    const char *why = check(request, conn->tracker);
    if (!why && request->mode.broadcasts && request->prefix_count == 0)
        why = add_prefix(request, (struct kv_arg){0});
    if (why)
        return why;
    if (!kv_tracking_start(conn, request->mode, request->target))
        return "ERR this node has no memory to track keys";
    struct kv_tracker *tracker = conn->tracker;
    size_t old_bytes = tracker->prefixes.count;
    if (request->prefixes.count > old_bytes &&
        !kv_tracking_add_prefixes(tracker, bytes_borrow(request->prefixes.data + old_bytes,
                                                        request->prefixes.count - old_bytes))) {
        if (!tracker->is_ready)
            kv_tracking_stop(conn);
        return "ERR this node has no memory to track keys";
    }
    /* The outage of a partition is reported only once, and that may have happened meanwhile. */
    if (must_catch_up(conn->server, tracker) &&
        !kv_follower_catch_up_own(conn->server, &KV_SLOTS_ALL, 1) && conn->server->layout->epoch)
        kv_tracking_flush(tracker);
    tracker->is_ready = true;
    return NULL;
}

void
kv_local_tracking(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    struct kv_conn *conn = local->conn;
    struct request request = {.target = conn};
    bool on = kv_local_is(&argv[2], "on");
    if (on && kv_local_is_partitioned(local->server) &&
        kv_conn_refuse_without(conn, KV_FEATURE_FEEDS))
        return;
    if (on && conn->tracker) {
        wire_put_raw(&request.prefixes, conn->tracker->prefixes.data,
                     conn->tracker->prefixes.count);
        request.prefix_count = conn->tracker->prefix_count;
    }
    const char *why = parse(local->server, &request, argv, argc);
    if (!why && on)
        why = turn_on(conn, &request);
    else if (!why && kv_local_is(&argv[2], "off"))
        kv_tracking_stop(conn);
    else if (!why)
        why = "ERR syntax error";
    wire_writer_deinit(&request.prefixes);
    if (why)
        kv_reply_error(local->out, why);
    else
        kv_reply_simple(local->out, "OK");
}

void
kv_local_caching(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    struct kv_tracker *tracker = local->conn->tracker;
    bool yes = kv_local_is(&argv[2], "yes");
    if (!tracker) {
        kv_reply_error(local->out, "ERR CLIENT CACHING can be called only when the client is in "
                                   "tracking mode with OPTIN or OPTOUT mode enabled");
    } else if (!yes && !kv_local_is(&argv[2], "no")) {
        kv_reply_error(local->out, "ERR syntax error");
    } else if (yes ? !tracker->mode.opts_in : !tracker->mode.opts_out) {
        kv_reply_errorf(local->out,
                        "ERR CLIENT CACHING %s is only valid when tracking is enabled in %s mode.",
                        yes ? "YES" : "NO", yes ? "OPTIN" : "OPTOUT");
    } else {
        tracker->has_chosen = true;
        kv_reply_simple(local->out, "OK");
    }
}

int64_t
kv_local_redirection(const struct kv_conn *conn)
{
    return conn->tracker ? (int64_t)conn->tracker->mode.redirect_id : -1;
}

void
kv_local_trackinginfo(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    static const struct kv_tracker none;
    bool on = local->conn->tracker != NULL;
    const struct kv_tracker *tracker = on ? local->conn->tracker : &none;
    const struct kv_tracking_mode *mode = &tracker->mode;
    const char *const flags[] = {on ? "on" : "off",
                                 mode->broadcasts ? "bcast" : NULL,
                                 mode->opts_in ? "optin" : NULL,
                                 mode->opts_in && tracker->has_chosen ? "caching-yes" : NULL,
                                 mode->opts_out ? "optout" : NULL,
                                 mode->opts_out && tracker->has_chosen ? "caching-no" : NULL,
                                 mode->skips_own ? "noloop" : NULL,
                                 on && !tracker->target ? "broken_redirect" : NULL};
    struct wire_reader in = wire_reader_of(tracker->prefixes.data, tracker->prefixes.count);
    struct kv_arg prefix;
    size_t count = 0;
    for (size_t i = 0; i < BASE_COUNT_OF(flags); i++)
        count += flags[i] != NULL;
    kv_local_map(local, 3);
    kv_local_bulk(local, "flags");
    kv_local_set(local, count);
    for (size_t i = 0; i < BASE_COUNT_OF(flags); i++)
        if (flags[i])
            kv_local_bulk(local, flags[i]);
    kv_local_bulk(local, "redirect");
    kv_reply_integer(local->out, kv_local_redirection(local->conn));
    kv_local_bulk(local, "prefixes");
    kv_reply_array(local->out, tracker->prefix_count);
    while (kv_tracker_next_prefix(&in, &prefix))
        kv_reply_bulk(local->out, prefix.data, prefix.count);
}
