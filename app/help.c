/* SPDX-License-Identifier: Apache-2.0 */
/* The examples, common options and headings in each command's help. */
#include "app/help.h"

#include <string.h>

#include "node/process.h"

/* clang-format off */
#define COMMON(...) (const struct help_common[]){__VA_ARGS__, {0}}
#define SECTIONS(...) (const struct help_section[]){__VA_ARGS__, {0}}
#define CONNECT {"connect", "the nodes to ask, separated by commas"}
#define JSON {"json", "print JSON"}
#define LOGIN {"password-file", "log in with the password in this file"}, \
    {"tls-ca", "use TLS, and trust these certificate authorities"}
#define API {"connect", "the URL of a node's --http port"}, \
    {"token-file", "log in with the token in this file"}
/* clang-format on */

struct page {
    const char *command;
    const char *examples;
    struct help_layout layout;
};

static const struct help_section login_sections[] = {
    {"Connecting and logging in", "timeout-ms context token* client-key relay user password* tls*"},
    {0},
};

static const struct page pages[] = {
    {"dev",
     "  $ skein dev\n"
     "  $ skein dev --nodes 5 --partitions 8 --replicas 3\n",
     {COMMON({"nodes", "the number of nodes"}, {"data", "where the nodes keep their data and logs"},
             {"base-port", "the first client port"},
             {"partitions", "split the keys into this many partitions"},
             {"replicas", "keep each partition on this many nodes"}),
      SECTIONS({"The nodes", "store groups shards redis-mode plaintext no-restart"})}},
    {"serve",
     "  $ skein serve --node 1 --peers 1=127.0.0.1:7101 --data node-1\n"
     "  $ skein serve --config /etc/skein/node.toml\n"
     "  $ skein serve --discover dns:db.example.org --expect 3 --secret-file secret\n",
     {node_help_common,
      SECTIONS({"Passwords and TLS for clients", "requirepass users-file tls-*"},
               {"Memory and disk", "store maxmemory* disk-reserve-bytes"},
               {"Redis clients", "redis-* redirect sentinel-names notify-keyspace-events "
                                 "unordered-pipelines ordered-pipelines read-level client* "
                                 "keepalive-ms following"},
               {"Size limits", "key-bytes-max value-bytes-max reply-bytes-max query-bytes-max"}),
      node_help_sections}},
    {"setup",
     "  $ skein setup new db1 db2 db3\n"
     "  $ skein setup new db1 db2 db3 --program skein-etcd\n"
     "  $ skein setup add db4\n"
     "  $ skein setup renew\n"
     "  $ skein setup passwords\n",
     {COMMON({"program", "new: skein, skein-etcd, or your own service"},
             {"set", "give the new nodes an option, as in store=lmdb"},
             {"ca-cert", "new: use this certificate authority"}, {"ca-key", "that authority's key"},
             {"offline", "do not ask the cluster for its members"}),
      SECTIONS({"Certificates", "ca-* days names authority"},
               {"A new cluster", "program set env-prefix client-port peer-port http-port"},
               {"An existing cluster", "finish force"})}},
    {"config",
     "  $ skein config check node.toml\n"
     "  $ skein config show --preset production\n"
     "  $ skein config convert node.toml --to yaml\n",
     {COMMON({"to", "convert: the format to write"}, JSON),
      SECTIONS({"Converting", "from tagged"})}},
    {"get",
     "  $ skein get greeting\n",
     {COMMON(CONNECT, LOGIN), SECTIONS({"Consistency", "read-level"})}},
    {"set", "  $ skein set greeting hello\n", {COMMON(CONNECT, LOGIN)}},
    {"del", "  $ skein del greeting\n", {COMMON(CONNECT, LOGIN)}},
    {"backup",
     "  $ skein backup save today.snap\n"
     "  $ skein backup list\n"
     "  $ skein backup rehearse\n"
     "  $ skein backup restore --at '10 minutes ago'\n",
     {COMMON({"at", "use the state as of this moment"},
             {"lost", "restore: the machines that are permanently lost"}, CONNECT),
      SECTIONS({"Choosing a state", "timeline program into with-later stale partial history"},
               {"Loading", "keep replace match db dry-run"},
               {"Restoring",
                "replaces copy revert-access attempt remove-replaced adopt-from force yes"})}},
    {"undo",
     "  $ skein undo\n"
     "  $ skein undo --key greeting\n"
     "  $ skein undo --at '10 minutes ago' --match 'user:*' --dry-run\n",
     {COMMON({"go-back", "put back all keys as they were before the mistake"},
             {"keep", "add only the keys that the cluster lacks"},
             {"replace", "also overwrite the keys that the cluster has"},
             {"key", "undo only this key"}, {"match", "undo only the keys that match a pattern"},
             {"at", "go back to this moment"}, {"dry-run", "only show what would change"}, CONNECT),
      SECTIONS({"Finding the write", "until shipped timeline"},
               {"Loading", "exact db prefix to-db list-kept yes"})}},
    {"history",
     "  $ skein history list --key user:42\n"
     "  $ skein history list --around '10 minutes ago'\n"
     "  $ skein history hold\n",
     {COMMON(CONNECT, {"key", "list: only the writes on this key"},
             {"match", "list: only the writes on keys that match a pattern"},
             {"around", "list: the writes around this time"}, JSON, LOGIN),
      SECTIONS({"Listing", "deletions since until limit history program"},
               {"Holding and erasing", "hold-ms yes"},
               {"Exporting", "after base cursor bytes-max"})}},
    {"cluster",
     "  $ skein cluster members\n"
     "  $ skein cluster restart 'ssh root@$HOST systemctl restart skein@$NODE'\n"
     "  $ skein cluster add 4=10.0.0.4:7101 --wait\n"
     "  $ skein cluster remove 1 --wait\n"
     "  $ skein cluster set maxmemory 4G\n"
     "  $ skein cluster rebalance --replicas 3\n",
     {COMMON(CONNECT, {"wait", "wait until the change is complete"},
             {"timeout-ms", "how long to keep trying and waiting"}, JSON),
      SECTIONS({"Members", "force valid-seconds learner"}, {"Stopping a node", "reserve*"},
               {"Partitions", "partitions replicas read-replicas bytes-per-second moves no-wait"},
               {"Founding and recovering",
                "data node cluster groups accept-loss lost yes attempt "
                "remove-replaced free-bytes replaces copy revert-access"})}},
    {"status",
     "  $ skein status --connect db1:7001,db2:7001,db3:7001\n",
     {COMMON(CONNECT, JSON, LOGIN)}},
    {"top",
     "  $ skein top --connect http://127.0.0.1:7201\n",
     {COMMON(API, {"once", "print one screen and exit"}), SECTIONS({"Display", "interval-ms"})}},
    {"events",
     "  $ skein events --last 20 --no-follow\n",
     {COMMON(API, {"last", "begin with this many past events"}, {"types", "show only these types"},
             {"no-follow", "exit instead of waiting for more"}, JSON),
      SECTIONS({"Selecting events", "node after"})}},
    {"api",
     "  $ skein api\n"
     "  $ skein api create-token name=prometheus role=monitor --field token\n",
     {COMMON(API, {"field", "print only this field of the answer"})}},
    {"rows",
     "  $ skein rows\n"
     "  $ skein rows seats concert-7\n",
     {COMMON(API, {"limit", "the most rows to show"}, {"cursor", "continue an earlier listing"})}},
    {"outbox",
     "  $ skein outbox\n"
     "  $ skein outbox retry --all --handler charge\n",
     {COMMON(API, {"limit", "the most messages to list"}, {"all", "retry or drop all of them"},
             {"handler", "only those for this handler"},
             {"waiting", "those that wait for a handler, and not failed ones"})}},
    {"key", "  $ skein key new node.key\n"
            "  $ skein key show node.key\n"},
    {"relay",
     "  $ skein relay --listen 0.0.0.0:7400 --key relay.key --allow keys.txt\n",
     {COMMON({"listen", "the address to listen on"}, {"key", "the relay's private key"},
             {"allow", "the public keys that may use the relay"}),
      SECTIONS({"Clients without UDP", "listen-tcp"},
               {"Access and limits", "allow-any-key rate max-clients"})}},
    {"iotune",
     "  $ skein iotune --dir /var/lib/skein --out io.properties\n",
     {COMMON({"dir", "a directory on the disk to measure"}, {"out", "where to write the result"}),
      SECTIONS({"Measuring", "file-bytes seconds"})}},
    {"metrics",
     "  $ skein metrics --connect http://127.0.0.1:7201 --format json\n",
     {COMMON({"connect", "the URL of --http, or the address of --metrics"},
             {"format", "prometheus, openmetrics, json, csv or influx"})}},
    {"snapshot",
     "  $ skein snapshot save today.snap\n"
     "  $ skein snapshot verify today.snap\n"
     "  $ skein snapshot restore today.snap --data node-1\n"
     "  $ skein snapshot load today.snap --match 'user:*' --keep --dry-run\n",
     {COMMON(CONNECT, {"data", "restore: the new node's data directory"},
             {"replace", "load: accept a cluster that has keys"}),
      SECTIONS({"Saving", "stale partial at history program"},
               {"Input and output", "skip-modules json"},
               {"Restoring", "node cluster replaces groups store reset-clock without-keys"},
               {"Loading", "match db prefix to-db keep list-kept replace dry-run"})}},
    {"follow",
     "  $ skein follow --source redis://old:6379 --connect db1:7001\n",
     {COMMON({"source", "the Redis or Valkey to copy"}, {"connect", "the nodes to write to"},
             {"cut-over", "finish the move"}, {"replace", "accept a cluster that has keys"}),
      SECTIONS({"Copying", "skip-modules temporary-dir buffer-bytes"},
               {"Cutting over", "writers-stopped failover-stopped"})}},
    {"log",
     "  $ skein log verify skein-data/node-1\n",
     {COMMON({"entries", "inspect: list every entry"}, JSON)}},
    {"msg",
     "  $ skein msg rep --listen tcp://127.0.0.1:7000\n"
     "  $ skein msg req --connect tcp://127.0.0.1:7000 --data hello\n",
     {COMMON({"connect", "connect to this URL"}, {"listen", "accept peers at this URL"},
             {"dialect", "the protocol of msg-rs, nng or ZeroMQ"},
             {"data", "send this instead of standard input"},
             {"topic", "pub: the topic; sub: a filter"},
             {"count", "stop after this many messages"}),
      SECTIONS({"Sending and receiving",
                "whole prefix interval-ms timeout-ms peers overflow routing-id json"},
               {"Proxies and long runs", "back-* heartbeat-* metrics"},
               {"Security", "token secret plain curve-* tls-* key pin allow-tls12 ipc-mode"},
               {"Limits", "max-*"}, {"Tuning", "compress* profile poll quic-*"},
               {"Benchmarks", "size outstanding warmup"})}},
    {"sim",
     "  $ skein sim --seeds 100\n"
     "  $ skein sim --hunt 300\n"
     "  $ skein sim --seed 7 --html run.html\n",
     {COMMON({"seeds", "run this many seeds"}, {"seed", "replay one seed"},
             {"everything", "let each seed combine all features"},
             {"shrink", "with --seed: search for a smaller failure"},
             {"log", "with --seed: print the nodes' logs"}),
      SECTIONS(
          {"The cluster and its clients", "nodes groups quiesce store clients members partitions"},
          {"Faults", "seconds scenario list-scenarios fault* set plan shuffle mutation"},
          {"Hunting", "hunt cpu-seconds kinds marks"},
          {"Running and reporting", "world start jobs first trace history html json"})}},
    {"check-history",
     "  $ skein check-history history.jsonl\n",
     {COMMON({"model", "the kind of object that the clients used"}, JSON),
      SECTIONS({"Limits", "timeout memory"})}},
    {"completion", "  $ skein completion fish > ~/.config/fish/completions/skein.fish\n"},
    {"bench",
     "  $ skein bench redis://127.0.0.1:7001 SET key:{key} {body} --size 256\n"
     "  $ skein bench http://127.0.0.1:8080/ --rate 20000 --shape ramp --html out.html\n"
     "  $ skein bench grpc://127.0.0.1:50051/example.Echo/Say --data-file request.bin\n"
     "  $ skein bench tcp://127.0.0.1:7000 --size 64\n",
     {COMMON({"duration-ms", "how long to send requests"},
             {"connections", "the number of connections"},
             {"rate", "requests per second, instead of as many as possible"},
             {"size", "send a body of this size"}),
      SECTIONS({"Load", "shape low-percent timeout-ms"},
               {"Requests", "data* keys pipeline method header http2 tls-ca dialect"},
               {"Results", "pid json html"})}},
    {"netem",
     "  $ skein netem run --hosts a,b --link 'a:b delay=20ms loss=1%'\n",
     {COMMON({"hosts", "run: the hosts to create"},
             {"link", "a rule for the links between two hosts or regions"},
             {"listen", "proxy: the address for the client"},
             {"to", "proxy: the address of the server"}),
      SECTIONS({"The network", "preset seed udp control"})}},
    {"chaos",
     "  $ skein chaos --seed 7 --rounds 10\n",
     {COMMON({"seed", "the seed that chooses the faults"},
             {"rounds", "the number of rounds of faults"}, {"nodes", "the number of nodes"},
             {"faults", "inject only these kinds"}),
      SECTIONS({"Further faults", "link damage wipe"},
               {"The cluster", "serve-within-ms transport program"},
               {"Results", "report history keep"})}},
};

static struct page
find_page(const char *command)
{
    struct page page = {0};
    for (size_t i = 0; i < BASE_COUNT_OF(pages); i++)
        if (strcmp(pages[i].command, command) == 0)
            page = pages[i];
    if (!page.layout.more_sections)
        page.layout.more_sections = login_sections;
    return page;
}

void
help_print_command(const struct flags_command *command, enum help_request request)
{
    struct skein_config_schema schema = flags_schema(command);
    struct page page = find_page(command->name);
    printf("skein %s - %s\n\nusage: skein %s%s%s\n", command->name, command->summary, command->name,
           *command->usage ? " " : "", command->usage);
    if (page.examples)
        printf("\nExamples:\n%s", page.examples);
    if (request == HELP_FULL && command->details)
        printf("\n%s\n", command->details);
    help_print_options(&schema, &page.layout, request, stdout);
}
