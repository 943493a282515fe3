/* SPDX-License-Identifier: Apache-2.0 */
/* The OpenAPI document, made from the table of operations and the schemas of their results. */
#include <ctype.h>
#include <stdio.h>
#include <string.h>

#include "cluster/admin/operation.h"
#include "skein/metrics.h"

#define NAME_PATTERN "^[A-Za-z0-9][A-Za-z0-9._-]*$"
#define TEXT_PATTERN "^[^\\x00-\\x1f\\x7f]*$"
#define CURSOR_PATTERN "^[0-9a-f]{1,15}(-[0-9a-f]{1,15}){3}$"

#define LATENCY "p50_us:integer? p99_us:integer? p999_us:integer?"
#define MEMBER "node:integer role:string address:string key:string? groups_led:integer "
#define TOKEN "id:string name:string role:string scopes:string? created:integer expires:integer"

/* A node's schema ends with the figures that the status displays. */
#define ROW(figure, name, number, section, type, pace, display, ...) \
    FIELD_##display(" " name ":" TYPE_##type(__VA_ARGS__))
#define FIELD_HIDDEN(field)
#define FIELD_SHOWN(field) field
#define FIELD_KEPT(field) field
#define TYPE_NUMBER(items) "integer?"
#define TYPE_FLAG(items) "boolean?"
#define TYPE_TEXT(items) "string?"
#define TYPE_JSON(items) items "[]"
static const char member_fields[] =
    MEMBER "state:string lag_entries:integer? applied_index:integer? reachable:boolean"
#include "peer/figure_rows.h"
    ;
static const char data_node_fields[] = "node:integer state:string reachable:boolean"
#include "peer/figure_rows.h" /* NOLINT(readability-duplicate-include) */
    ;
#undef ROW

/* A field is NAME:TYPE. "?" allows null, and "[]" makes an array. Every field is always present. */
static const struct {
    const char *name, *description, *fields;
} schemas[] = {
    {"Error", "`error` is a code for programs, such as no_leader or outcome_unknown.",
     "error:string message:string"},
    {"Cluster",
     "`node` is the member whose view this is, and `asked_node` is that member or the data node "
     "that has asked it. `health` is ok, degraded or unavailable. "
     "`failures_tolerated` is how many more nodes can fail, whichever they are. A store has keys "
     "to browse, and a typed service has rows. Only those two list slow commands.",
     "name:string id:string node:integer asked_node:integer phase:string health:string "
     "problems:Problem[] "
     "leader:integer? term:integer commit_index:integer applied_index:integer "
     "requests_per_second:integer " LATENCY " members:Node[] partitions:Partition[] "
     "standbys:Standby[] is_store:boolean data_nodes:DataNode[] links:Link[] "
     "nodes_without_udp:integer[] "
     "failures_tolerated:integer missing_copies:integer unavailable_groups:integer[] "
     "clock_skew_ms:integer work:Task[] partition_count:integer short_groups:ShortGroup[] "
     "is_typed:boolean"},
    {"ShortGroup", "A Raft group or a partition that has fewer current voters than it should.",
     "group:integer current:integer wanted:integer"},
    {"Task",
     "A long-running task on a node. `kind` is load, receive, send, backup, split, verify, "
     "checkpoint or history. The bytes and `seconds_left` are those of the present `phase`, and "
     "may be estimates.",
     "node:integer kind:string group:integer peer:integer? phase:string done_bytes:integer "
     "total_bytes:integer? elapsed_seconds:integer seconds_left:integer?"},
    {"Problem",
     "`severity` is critical, warning, or notice, which leaves the cluster ok. `code` names the "
     "kind for programs, and `fix` says what to do.",
     "severity:string node:integer? message:string code:string fix:string?"},
    {"Node",
     "A member. Its `state` is unknown if it has just stopped answering. Its figures are null "
     "unless it has reported them in the last seconds. "
     "`transactions` are those across partitions that it has begun, and `conflicts` counts the "
     "attempts that it had to repeat. Its replicas without a vote are at most `copy_lag_seconds` "
     "behind.",
     member_fields},
    {"DataNode",
     "A node that holds partitions and is not a member. Its figures are the same as for a member.",
     data_node_fields},
    {"Link", "Two nodes of a cluster with relays. `path` is direct, relayed or down.",
     "from:integer to:integer path:string"},
    {"Certificate",
     "`port` is client or http. `kind` is certificate, authority or revocation-list. `expires` is "
     "in seconds since 1970.",
     "port:string kind:string expires:integer"},
    {"Standby", "A node that waits to replace a member. `address` is that of gossip.",
     "name:string key:string address:string zone:string? witness:boolean up:boolean"},
    {"ContendedKeys", "The contended keys of the last ten seconds, with the most waits first.",
     "keys:ContendedKey[]"},
    {"ContendedKey",
     "A key, escaped and cut after 63 bytes, and how many commands have waited for it.",
     "key:string waits:integer"},
    {"SlowCommands", "Newest first.", "commands:SlowCommand[]"},
    {"SlowCommand",
     "A slow command. `more` counts the commands that were pipelined with it. `cause` is its "
     "longest stage. `partitions` and `conflicts` are 0 unless it was a transaction across "
     "partitions.",
     "node:integer time_ms:integer command:string more:integer total_us:integer cause:string "
     "queue_us:integer sync_us:integer replicate_us:integer apply_us:integer forward_us:integer "
     "other_us:integer partitions:integer conflicts:integer"},
    {"Tables", "In the order of their declarations.", "tables:Table[]"},
    {"Table", "`key` has the types of the key's parts, and `fields` the names of a row's fields.",
     "name:string key:string[] fields:string[]"},
    {"RowPage",
     "The last page has no `cursor`. With `skips`, the next page omits further rows whose keys "
     "begin with the same 2,048 bytes as the last one.",
     "rows:Row[] cursor:string? skips:boolean"},
    {"Row",
     "Both are JSON as one line of printable text. The values of a page share 512 KiB, and a "
     "longer one is `cut`.",
     "key:string value:string cut:boolean"},
    {"KeyPage",
     "The last page has no `cursor`. Any other page may be empty. The page lacks the keys of "
     "`missing_partitions`, which did not answer.",
     "cursor:string? keys:KeySummary[] missing_partitions:integer[]"},
    {"KeySummary",
     "`id` is null for a key of over 2,048 bytes. `size` is in bytes for a string, and otherwise "
     "in elements.",
     "id:string? name:Bytes type:string ttl_ms:integer? size:integer?"},
    {"ValuePage", "The last page has no `cursor`.",
     "key:KeySummary cursor:string? rows:ValueRow[]"},
    {"ValueRow",
     "The cells depend on the type. A string has an offset and bytes, a list an index and an "
     "element, a set a member, a sorted set a member and a score, and a hash a field and a value. "
     "A stream has an id, followed by fields and values. `omitted` counts further cells.",
     "cells:Bytes[] omitted:integer"},
    {"Bytes",
     "The start of a value. `bytes` is its whole size, and `shown` is the size of this part. The "
     "part is in `text` if it is printable UTF-8, and otherwise in `hex`.",
     "text:string? hex:string? shown:integer bytes:integer"},
    {"Partition", "A Raft group.",
     "group:integer leader:integer? term:integer commit_index:integer applied_index:integer"},
    {"Map",
     "The partition map. It is `current` if the root Raft group has confirmed that none is newer.",
     "partitioned:boolean epoch:integer current:boolean settled:boolean policy:Policy "
     "partitions:Range[] nodes:Host[] outlook:Outlook replicas:Replica[] best_replica:integer?"},
    {"Outlook",
     "The progress of splits and moves: the data that remains to be copied, any memory or disk "
     "space that they are waiting for, and the number of consecutive aborted splits.",
     "left_bytes:integer? lack:string? aborts:integer? abort_reason:string?"},
    {"Replica",
     "What a node holds of a partition, or of a Raft group of the `root`. `state` is current, "
     "behind, empty, leaderless, closed, unknown, unlisted or quarantined.",
     "partition:integer node:integer root:boolean state:string lag_entries:integer? keys:integer? "
     "last_term:integer last_index:integer"},
    {"CanStop", "`reason` names a Raft group that needs the node.",
     "node:integer can_stop:boolean reason:string?"},
    {"Verification",
     "The comparison of replicas that is `running`, or else the last one. It has served the "
     "requests up to number `begun`. `differed` and `skipped` count replicas. `findings` are not "
     "yet repaired. `complete_ms` is when a pass that skipped nothing last ended.",
     "requested:integer begun:integer running:boolean groups:integer differed:integer "
     "skipped:integer first_skipped:string? ended_ms:integer? complete_ms:integer? "
     "findings:Finding[]"},
    {"Messages", "Only the last page has no `cursor`.", "messages:Message[] cursor:string?"},
    {"Message",
     "`key` is the routing key that has sent it, and a command has no `handler`. With `holds`, it "
     "holds up the export of that key. The texts are printable, and `data` has only the first "
     "1,024 bytes. A waiting message has an empty `reason`.",
     "id:string key:string handler:string? sent_ms:integer holds:boolean reason:string data:string "
     "data_bytes:integer"},
    {"SettledMessages", "If there is a `cursor`, call again with it for the remaining messages.",
     "count:integer cursor:string?"},
    {"Strays",
     "The stray entries in one page, with the partition and the escaped key of the first. `cursor` "
     "is null on the last page.",
     "count:integer partition:integer? key:string? cursor:string?"},
    {"Finding", "A replica that differs. `node` is null if no majority agrees.",
     "group:integer node:integer? message:string"},
    {"Reservation", "If the answer is yes but nothing was reserved, `reason` says why.",
     "node:integer can_stop:boolean reserved:boolean reason:string?"},
    {"Release", "The node is no longer reserved for a stop.", "node:integer"},
    {"FatalEntry",
     "The entry at which a replica has halted. It tries again by itself only if `retry_seconds` is "
     "set. Only list-fatal-entries fills `writes`.",
     "node:integer group:integer index:integer deaths:integer cause:string retry_seconds:integer? "
     "writes:string[]"},
    {"FatalEntries", "The fatal entries of the nodes that have answered.", "entries:FatalEntry[]"},
    {"Policy", "The values that were last given to rebalance; 0 selects the default.",
     "partitions:integer replicas:integer read_replicas:integer bytes_per_second:integer "
     "moves:integer"},
    {"Range",
     "A partition. `state` is stable, splitting, moving, recovering, dropping, catching-up or "
     "root.",
     "id:integer first_slot:integer last_slot:integer leader:integer? state:string "
     "voters:integer[] readers:integer[] leaving:integer[]"},
    {"Host",
     "A member of the root, or a data node. `state` is active, draining, drained, removed, witness "
     "or attached. `slots` is its share of the 16384.",
     "node:integer member:boolean up:boolean state:string address:string client:string? "
     "zone:string? slots:integer replicas:integer leads:integer"},
    {"History", "Oldest first.", "samples:Sample[]"},
    {"Sample",
     "The requests of all nodes together. Each latency percentile is the highest that any node "
     "reports.",
     "time_ms:integer requests_per_second:integer " LATENCY},
    {"Members", "The members as seen by `node`, which is the leader if a leader answers.",
     "node:integer leader:integer? groups:integer commit_index:integer change:Change "
     "members:Member[]"},
    {"Member", "`answers`, `match_index` and `progress` are known only to the leader.",
     MEMBER "raft_id:string answers:boolean match_index:integer progress:string"},
    {"Change", "A membership change. `state` is none, running, done or failed.",
     "id:string state:string failure:string note:string"},
    {"Ticket", "A secret for skein serve --ticket.", "ticket:string"},
    {"Transfer", "The numbers of Raft groups and of partitions whose leader changes.",
     "groups:integer partitions:integer"},
    {"Config", "A node's configuration.", "options:Option[]"},
    {"Option", "A `live` option can change at run time.",
     "name:string value:string? source:string live:boolean needs_restart:boolean"},
    {"Settings", "One item for each live option.", "settings:Setting[]"},
    {"Setting",
     "`value` is null if each node uses its own. The `pending` nodes have yet to apply it. The "
     "`absent` ones are down, are witnesses or run an older version.",
     "name:string value:string? pending:integer[] absent:integer[]"},
    {"Stored", "A setting that the nodes now apply.", "name:string value:string?"},
    {"Health", "A node's health. Its waits for other nodes are multiples of `timeout_unit_ms`.",
     "live:boolean ready:boolean checks:Check[] timeout_unit_ms:integer"},
    {"Check", "A health check. `probe` is live or ready.",
     "name:string probe:string ok:boolean detail:string"},
    {"Probe", "The probe has passed.", "status:string"},
    {"Log", "`bytes` counts the entries from `first_index` on.",
     "group:integer term:integer first_index:integer last_index:integer commit_index:integer "
     "applied_index:integer checkpoint_index:integer bytes:integer edition:string"},
    {"Entries", "The entries, in log order.", "entries:Entry[]"},
    {"Entry", "One log entry, which may hold many commands.",
     "index:integer term:integer type:string committed:boolean bytes:integer time_ms:integer? "
     "commands:integer metadata:Metadata[]"},
    {"Metadata", "The metadata of the entry's command with the number `command`.",
     "command:integer origin:string correlation_id:string priority:string"},
    {"Snapshots", "One item for each Raft group and partition on this node.",
     "snapshots:Snapshot[]"},
    {"Snapshot",
     "A checkpoint. `index` is 0 if there is none. `error` explains a failure of the last attempt.",
     "group:integer index:integer bytes:integer? time_ms:integer? error:string?"},
    {"Backups", "The backups, sorted by name.", "backups:Backup[]"},
    {"LastBackup", "The last backup that was stored.",
     "name:string time_ms:integer max_age_seconds:integer"},
    {"KeptHistory",
     "Every moment since `from_ms` can be restored, and `partition` is the partition with the "
     "shortest history. A restore or a recovery begins another `timeline`. `now_ms` is the median "
     "of the nodes' clocks. `backup_gap_ms` is the time since the last backup, but for three days "
     "after a gap of over two days it is that gap's length. `backup_name` and `backup_place` are "
     "as last given to record-backup, or empty. `backup_ms` is when that was, and "
     "`earlier_backup_ms` when the backup before it was recorded, or 0. If `current` is false, the "
     "node is cut off or is "
     "still copying the data, and may lack the timeline and the records; ask another node.",
     "timeline:string from_ms:integer? partition:integer nodes:NodeHistory[] places:Place[] "
     "rehearsals:Rehearsal[] now_ms:integer backup_gap_ms:integer backup_files:BackupFiles "
     "backup_name:string backup_place:string backup_ms:integer earlier_backup_ms:integer "
     "current:boolean?"},
    {"BackupFiles", "The newest settings of the backups. Unknown values are 0 or empty.",
     "place:string revision:string keep_days:integer keep_count:integer keys:string"},
    {"Place",
     "What a bucket or folder can restore. `missing` is none, older or newest as of `listed_ms`, "
     "or unknown. `keys` are needed to decrypt the newest state. Unknown values are 0 or empty.",
     "place:string timeline:string from_ms:integer until_ms:integer keys:string missing:string "
     "listed_ms:integer max_lag_seconds:integer gap_from_ms:integer gap_until_ms:integer "
     "orphans:string"},
    {"Inventory",
     "The last listing of a backup destination. `shrunk_ms` is when its oldest pieces were found "
     "to be gone, or 0.",
     "place:string timeline:string missing:string from_ms:integer keys:string shrunk_ms:integer "
     "time_ms:integer"},
    {"Rehearsal",
     "The last attempt to restore from a backup destination. `outcome` is restored or failed.",
     "place:string outcome:string source:string moment_ms:integer seconds:integer keys:string "
     "time_ms:integer"},
    {"NodeHistory", "A node that was not reached has only an `error`.",
     "node:integer error:string? window_ms:integer? bytes:integer? budget_bytes:integer? "
     "held_until_ms:integer?"},
    {"Shipping", "How far the history is stored, and its last gap; 0 if there was none.",
     "max_lag_seconds:integer until_ms:integer gap_from_ms:integer gap_until_ms:integer "
     "parent_timeline:string? rehearsal_failed_ms:integer?"},
    {"Backup", "A backup file on the node.", "name:string bytes:integer time_ms:integer"},
    {"Events", "A page of events, oldest first. Pass `cursor` as `after` to continue.",
     "events:Event[] cursor:string"},
    {"Event", "Something that happened to `node`.",
     "cursor:string time_ms:integer type:string node:integer message:string data:object"},
    {"Caller", "The identity under which the node has authenticated the caller.",
     "name:string role:string"},
    {"Access", "Who has which role.",
     "anonymous:string logins_required:boolean grants:Grant[] tokens:Token[]"},
    {"Fingerprints",
     "A map from each record's description to a fingerprint, which changes whenever the record "
     "does.",
     "records:object"},
    {"Grant", "The role of a key.", "key:string name:string role:string created:integer"},
    {"Token",
     "A token. An application's has `scopes` and the role none. Its times are seconds since 1970.",
     TOKEN},
    {"NewToken", "A new token. `token` is its secret.", TOKEN " token:string"},
};

static const struct {
    const char *status, *description;
} errors[] = {
    {"400", "The request is malformed."},
    {"401", "Credentials are missing or invalid."},
    {"403", "The caller's role or origin does not allow this."},
    {"404", "The requested item does not exist."},
    {"409", "The request was refused, and nothing was changed."},
    {"413", "The request is too large."},
    {"503", "The cluster is unavailable, and nothing was changed."},
    {"504", "The outcome is unknown."},
};

static const char *
fields_of(const char *schema)
{
    size_t count = strcspn(schema, "?[ ");
    for (size_t i = 0; i < BASE_COUNT_OF(schemas); i++)
        if (strlen(schemas[i].name) == count && memcmp(schemas[i].name, schema, count) == 0)
            return schemas[i].fields;
    skein_unreachable();
}

static const char *
next_field(const char *at)
{
    at += strcspn(at, " ");
    return at + strspn(at, " ");
}

const char *
admin_schema_type(const char *schema, const char *field)
{
    size_t count = strlen(field);
    for (const char *at = fields_of(schema); *at; at = next_field(at))
        if (strncmp(at, field, count) == 0 && at[count] == ':')
            return at + count + 1;
    return NULL;
}

json_t *
admin_schema_blank(const char *schema)
{
    json_t *object = json_object();
    for (const char *at = fields_of(schema); *at; at = next_field(at)) {
        const char *type = strchr(at, ':') + 1;
        char suffix = type[strcspn(type, "?[ ")];
        json_object_setn_new(object, at, (size_t)(type - 1 - at),
                             suffix == '?'                     ? json_null()
                             : suffix == '['                   ? json_array()
                             : isupper((unsigned char)type[0]) ? admin_schema_blank(type)
                             : type[0] == 's'                  ? json_string("")
                             : type[0] == 'b'                  ? json_false()
                             : type[0] == 'i'                  ? json_integer(0)
                                                               : json_object());
    }
    return object;
}

static json_t *
schema_of_type(const char *type)
{
    int count = (int)strcspn(type, "?[ ");
    json_t *schema;
    if (isupper((unsigned char)type[0]))
        schema =
            json_pack("{s:o}", "$ref", admin_json_format("#/components/schemas/%.*s", count, type));
    else if (type[count] == '?')
        schema = json_pack("{s:[s#s]}", "type", type, count, "null");
    else
        schema = json_pack("{s:s#}", "type", type, count);
    return type[count] == '[' ? json_pack("{s:s,s:o}", "type", "array", "items", schema) : schema;
}

static json_t *
all_schemas(void)
{
    json_t *all = json_object();
    for (size_t i = 0; i < BASE_COUNT_OF(schemas); i++) {
        json_t *properties = json_object(), *required = json_array();
        for (const char *at = schemas[i].fields; *at; at += strspn(at, " ")) {
            size_t count = strcspn(at, ":");
            json_t *name = json_stringn(at, count);
            json_object_set_new(properties, json_string_value(name),
                                schema_of_type(at + count + 1));
            json_array_append_new(required, name);
            at += strcspn(at, " ");
        }
        json_object_set_new(all, schemas[i].name,
                            json_pack("{s:s,s:s,s:o,s:o}", "type", "object", "description",
                                      schemas[i].description, "properties", properties, "required",
                                      required));
    }
    return all;
}

static json_t *
text_schema(const char *pattern, json_int_t min, json_int_t max)
{
    return json_pack("{s:s,s:s,s:I,s:I}", "type", "string", "pattern", pattern, "minLength", min,
                     "maxLength", max);
}

static json_t *
choice_schema(const char *choices)
{
    json_t *words = json_array();
    for (const char *at = choices; *at; at += strspn(at, " ")) {
        json_array_append_new(words, json_stringn(at, strcspn(at, " ")));
        at += strcspn(at, " ");
    }
    return json_pack("{s:s,s:o}", "type", "string", "enum", words);
}

static json_t *
map_schema(void)
{
    const json_int_t limit = ADMIN_INTEGER_MAX;
    return json_pack("{s:s,s:i,s:o,s:{s:[o{s:s,s:I,s:I}{s:s}{s:s}]}}", "type", "object",
                     "maxProperties", ADMIN_MAP_COUNT_MAX, "propertyNames",
                     text_schema(NAME_PATTERN, 1, ADMIN_NAME_MAX), "additionalProperties", "anyOf",
                     text_schema(TEXT_PATTERN, 0, ADMIN_MAP_TEXT_MAX), "type", "number", "minimum",
                     -limit, "maximum", limit, "type", "boolean", "type", "null");
}

static json_t *
schema_of_param(const struct admin_param *param)
{
    switch (param->type) {
    case ADMIN_INTEGER:
        return json_pack("{s:s,s:I,s:I}", "type", "integer", "minimum", (json_int_t)param->min,
                         "maximum", (json_int_t)param->max);
    case ADMIN_BOOLEAN:
        return schema_of_type("boolean");
    case ADMIN_TEXT:
        return text_schema(TEXT_PATTERN, param->min, param->max);
    case ADMIN_NAME:
        return text_schema(NAME_PATTERN, 1, ADMIN_NAME_MAX);
    case ADMIN_HEX:
        return text_schema("^[0-9a-fA-F]*$", param->max, param->max);
    case ADMIN_CHOICE:
        return choice_schema(param->choices);
    case ADMIN_CURSOR:
        return json_pack("{s:s,s:s}", "type", "string", "pattern", CURSOR_PATTERN);
    case ADMIN_MAP:
        return map_schema();
    }
    skein_unreachable();
}

static json_t *
content_of(const char *type, json_t *schema)
{
    return json_pack("{s:{s:o}}", type, "schema", schema);
}

static json_t *
bytes_content(void)
{
    return content_of("application/octet-stream",
                      json_pack("{s:s,s:s}", "type", "string", "format", "binary"));
}

static void
add_request(json_t *to, const struct admin_operation *operation)
{
    json_t *parameters = json_array(), *properties = json_object(), *required = json_array();
    for (const struct admin_param *param = operation->params; param->name; param++) {
        json_t *schema = schema_of_param(param);
        bool in_path = param == admin_path_param(operation);
        if (in_path || !admin_has_json_body(operation)) {
            json_array_append_new(parameters,
                                  json_pack("{s:s,s:s,s:b,s:s,s:o}", "name", param->name, "in",
                                            in_path ? "path" : "query", "required", param->required,
                                            "description", param->help, "schema", schema));
            continue;
        }
        json_object_set_new(schema, "description", json_string(param->help));
        json_object_set_new(properties, param->name, schema);
        if (param->required)
            json_array_append_new(required, json_string(param->name));
    }
    json_object_set_new(to, "parameters", parameters);
    json_t *body = json_pack("{s:s,s:o,s:o,s:b}", "type", "object", "properties", properties,
                             "required", required, "additionalProperties", false);
    if (operation->flags & ADMIN_TAKES_BYTES)
        json_object_set_new(to, "requestBody", json_pack("{s:o}", "content", bytes_content()));
    else if (json_object_size(properties) > 0)
        json_object_set_new(to, "requestBody",
                            json_pack("{s:b,s:o}", "required", json_array_size(required) > 0,
                                      "content",
                                      content_of("application/json", json_incref(body))));
    json_decref(body);
}

static json_t *
success_content(const struct admin_operation *operation)
{
    if (operation->result)
        return content_of("application/json", schema_of_type(operation->result));
    if (operation->flags & ADMIN_GIVES_BYTES)
        return bytes_content();
    if (!(operation->flags & ADMIN_GIVES_TEXT))
        return NULL;
    json_t *content = json_object();
    for (int format = 0; format < SKEIN_FORMAT_COUNT; format++) {
        char type[128];
        snprintf(type, sizeof(type), "%s", skein_format_content_type(format));
        type[strcspn(type, ";")] = '\0';
        json_object_set_new(content, type, json_object());
    }
    return content;
}

static json_t *
describe(const struct admin_operation *operation)
{
    char status[12];
    const char *role = skein_role_name(operation->role);
    snprintf(status, sizeof(status), "%d", operation->status);
    json_t *responses = json_pack("{s:{s:s,s:o*}}", status, "description", "Success.", "content",
                                  success_content(operation));
    for (size_t i = 0; i < BASE_COUNT_OF(errors); i++)
        json_object_set_new(
            responses, errors[i].status,
            json_pack("{s:s+}", "$ref", "#/components/responses/", errors[i].status));
    json_t *described =
        json_pack("{s:s,s:s,s:s++,s:s,s:o}", "operationId", operation->name, "summary",
                  operation->summary, "description", "The least role is ", role, ".",
                  "x-skein-role", role, "responses", responses);
    if (operation->role == SKEIN_ROLE_NONE)
        json_object_set_new(described, "security", json_array());
    if (operation->syntax.words)
        json_object_set_new(described, "x-skein-command",
                            json_pack("s+", "SKEIN ", operation->syntax.words));
    add_request(described, operation);
    return described;
}

json_t *
admin_openapi(void)
{
    json_t *paths = json_object(), *responses = json_object();
    for (size_t i = 0; i < admin_operation_count; i++) {
        const struct admin_operation *operation = &admin_operations[i];
        char method[8] = "";
        for (size_t k = 0; operation->method[k]; k++)
            method[k] = (char)tolower((unsigned char)operation->method[k]);
        if (!json_object_get(paths, operation->path))
            json_object_set_new(paths, operation->path, json_object());
        json_object_set_new(json_object_get(paths, operation->path), method, describe(operation));
    }
    for (size_t i = 0; i < BASE_COUNT_OF(errors); i++)
        json_object_set_new(responses, errors[i].status,
                            json_pack("{s:s,s:o}", "description", errors[i].description, "content",
                                      content_of("application/json", schema_of_type("Error"))));
    json_t *schemes = json_pack("{s:{s:s,s:s},s:{s:s,s:s}}", "token", "type", "http", "scheme",
                                "bearer", "password", "type", "http", "scheme", "basic");
    return json_pack("{s:s,s:{s:s,s:s},s:[{s:[]}{s:[]}{}],s:o,s:{s:o,s:o,s:o}}", "openapi", "3.1.0",
                     "info", "title", "Skein management API", "version", "1", "security", "token",
                     "password", "paths", paths, "components", "schemas", all_schemas(),
                     "responses", responses, "securitySchemes", schemes);
}
