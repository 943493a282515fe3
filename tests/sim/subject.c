/* SPDX-License-Identifier: Apache-2.0 */
/* A program for tests/sim to simulate. GET /NAME runs the function NAME below, and replies with the
 * text that it has written. It is built twice, with different values of VERSION. */
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <linux/futex.h>
#include <poll.h>
#include <pthread.h>
#include <semaphore.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/times.h>
#include <threads.h>
#include <time.h>
#include <unistd.h>

#include "skein/core.h"
#include "skein/db.h"
#include "skein/file.h"
#include "skein/http_client.h"
#include "skein/http_main.h"
#include "skein/node.h"
#include "skein/process.h"
#include "skein/sim.h"
#include "skein/table.h"

#define TEXT_BYTES 256
#define SAY(...) snprintf(out, TEXT_BYTES, __VA_ARGS__)

struct shard {
    struct skein_db_pool *db;
    unsigned index;
};

static int initialized = 40, constructed, reloads;
static char zeroed[1 << 20];
static __thread int of_shard = 7;
static time_t constructed_at;
static const char *argument;
static volatile sig_atomic_t is_stopped;

/* The C library has a function of this name, which must not take the place of the program's. */
int advance(void);
int
advance(void)
{
    return VERSION;
}

__attribute__((constructor)) static void
construct(void)
{
    constructed++;
    constructed_at = time(NULL);
}

static void
count(const char *arg, char *out)
{
    SAY("%d %d %d %d", ++initialized, ++zeroed[sizeof(zeroed) - 1], constructed, rand());
}

static void
identify(const char *arg, char *out)
{
    char host[32] = "";
    const char *colour = getenv("COLOUR");
    gethostname(host, sizeof(host));
    SAY("%s v%d [%s] %s %d", host, advance(), argument, colour ? colour : "-", reloads);
    setenv("COLOUR", host, 1);
}

static int64_t
visit_shard(void *arg)
{
    return 1000 * ((struct shard *)skein_http_main_state())->index + ++of_shard;
}

static void
shards(const char *arg, char *out)
{
    int64_t first = skein_call(0, visit_shard, NULL, SKEIN_NEVER);
    int64_t last = skein_call(skein_shard_count() - 1, visit_shard, NULL, SKEIN_NEVER);
    SAY("%" PRId64 " %" PRId64, first, last);
}

static void
clocks(const char *arg, char *out)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    SAY("%lld %lld %d", (long long)constructed_at / 86400, (long long)time(NULL) / 86400,
        (uint64_t)now.tv_sec == skein_now_ns() / 1000000000);
}

static int64_t
nap(void *arg)
{
    return sleep(3);
}

/* Each of these takes a second. */
static void
wait_in_vain(void)
{
    static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
    static pthread_cond_t condition = PTHREAD_COND_INITIALIZER;
    struct timespec until;
    sem_t semaphore;
    sem_init(&semaphore, 0, 0);
    clock_gettime(CLOCK_REALTIME, &until);
    until.tv_sec++;
    sem_timedwait(&semaphore, &until);
    until.tv_sec++;
    pthread_mutex_lock(&mutex);
    pthread_cond_timedwait(&condition, &mutex, &until);
    clock_gettime(CLOCK_MONOTONIC, &until);
    until.tv_sec++;
    pthread_cond_clockwait(&condition, &mutex, CLOCK_MONOTONIC, &until);
    pthread_mutex_unlock(&mutex);
    ppoll(NULL, 0, &(struct timespec){1}, NULL);
}

/* Each of the three waits takes a second. */
static void
lock_in_vain(void)
{
    pthread_rwlock_t rwlock = PTHREAD_RWLOCK_INITIALIZER;
    struct timespec until;
    mtx_t mutex;
    cnd_t condition;
    if (mtx_init(&mutex, mtx_timed) != thrd_success || cnd_init(&condition) != thrd_success)
        abort();
    clock_gettime(CLOCK_REALTIME, &until);
    until.tv_sec++;
    if (mtx_timedlock(&mutex, &until) != thrd_success ||
        cnd_timedwait(&condition, &mutex, &until) != thrd_timedout)
        abort();
    until.tv_sec++;
    if (mtx_timedlock(&mutex, &until) != thrd_timedout)
        abort();
    clock_gettime(CLOCK_MONOTONIC, &until);
    until.tv_sec++;
    pthread_rwlock_rdlock(&rwlock);
    if (pthread_rwlock_clockwrlock(&rwlock, CLOCK_MONOTONIC, &until) != ETIMEDOUT)
        abort();
}

static void
sleeps(const char *arg, char *out)
{
    int before = initialized;
    time_t begun = time(NULL);
    if (strcmp(arg, "helper") == 0)
        (void)!skein_work(nap, NULL);
    else if (strcmp(arg, "waits") == 0)
        wait_in_vain();
    else if (strcmp(arg, "locks") == 0)
        lock_in_vain();
    else if (strcmp(arg, "spin") == 0)
        for (clock_t until = clock() + CLOCKS_PER_SEC / 100; clock() < until;)
            continue;
    else
        nap(NULL);
    SAY("%d s, %d others", (int)(time(NULL) - begun), initialized - before);
}

static void
entropy(const char *arg, char *out)
{
    uint64_t numbers[4] = {0};
    int fd = open("/dev/urandom", O_RDONLY);
    FILE *file = fopen("/dev/urandom", "r");
    if (getrandom(&numbers[0], 8, 0) != 8 || read(fd, &numbers[1], 8) != 8 ||
        fread(&numbers[2], 8, 1, file) != 1 || pread(fd, &numbers[3], 8, 0) != 8)
        abort();
    close(fd);
    fclose(file);
    SAY("%" PRIx64 " %" PRIx64 " %" PRIx64 " %" PRIx64 " %d", numbers[0], numbers[1], numbers[2],
        numbers[3], getpid());
}

static void
reseed(const char *arg, char *out)
{
    static int32_t buffer[16];
    seed48((unsigned short[]){1, 2, 3});
    char *before = initstate(77, (char *)buffer, sizeof(buffer));
    SAY("%ld %ld", lrand48(), random());
    setstate(before);
}

static void
congruence(const char *arg, char *out)
{
    lcong48((unsigned short[]){0, 0, 1, 3, 0, 0, 0});
    SAY("%ld %ld", lrand48(), nrand48((unsigned short[]){0, 0, 2}));
}

/* Says how many seconds of processor time each function has counted during a sleep. */
static void
usage(const char *arg, char *out)
{
    struct rusage before, after;
    struct tms first, second;
    long tick_count = sysconf(_SC_CLK_TCK);
    getrusage(RUSAGE_SELF, &before);
    clock_t begun = times(&first);
    sleep(3);
    getrusage(RUSAGE_SELF, &after);
    clock_t ended = times(&second);
    SAY("%ld %ld %ld, %ld faults", (long)(after.ru_utime.tv_sec - before.ru_utime.tv_sec),
        (second.tms_utime - first.tms_utime) / tick_count, (ended - begun) / tick_count,
        after.ru_minflt);
}

static void *
idle(void *arg)
{
    return NULL;
}

static int64_t
take_lock(void *arg)
{
    static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
    return pthread_mutex_lock(&mutex);
}

static void
escape(const char *arg, char *out)
{
    pthread_t thread;
    mtx_t mutex;
    if (strcmp(arg, "socket") == 0)
        close(socket(AF_UNIX, SOCK_STREAM, 0));
    else if (strcmp(arg, "pthread_create") == 0 && pthread_create(&thread, NULL, idle, NULL) == 0)
        pthread_join(thread, NULL);
    else if (strcmp(arg, "fsync") == 0)
        fsync(skein_file_open("file", SKEIN_FILE_RDWR | SKEIN_FILE_CREATE, 0600));
    else if (strcmp(arg, "fopen") == 0)
        SAY("%p", (void *)fopen("/nonexistent/file", "a"));
    else if (strcmp(arg, "mkostemps64") == 0)
        SAY("%d", mkostemps64((char[]){"/nonexistent/XXXXXX"}, 0, 0));
    else if (strcmp(arg, "lock") == 0 && take_lock(NULL) == 0)
        (void)!skein_work(take_lock, NULL);
    else if (strcmp(arg, "mtx_lock") == 0 && mtx_init(&mutex, mtx_plain) == thrd_success)
        SAY("%d %d", mtx_lock(&mutex), mtx_lock(&mutex));
    else if (strcmp(arg, "futex") == 0)
        syscall(SYS_futex, &(uint32_t){1}, FUTEX_WAIT_PRIVATE, 1, NULL);
    else if (strcmp(arg, "read") == 0)
        fclose(fopen("/proc/self/stat", "r"));
    SAY("done");
}

static void
quit(const char *arg, char *out)
{
    SKEIN_SOMETIMES("subject.quits");
    errx(3, "giving up");
}

static void
store(const char *arg, char *out)
{
    int rc = skein_file_store("stored", arg, strlen(arg), 0600);
    SAY("%s", rc < 0 ? skein_error_name(rc) : "ok");
}

static void
load(const char *arg, char *out)
{
    void *data;
    size_t bytes;
    if (skein_file_load(arg, 100000, &data, &bytes) < 0)
        return;
    SAY("%.*s", (int)bytes, (char *)data);
    skein_free(data);
}

static void
relay(const char *arg, char *out)
{
    struct skein_http_client *client = NULL;
    struct skein_http_exchange *x = NULL;
    char url[100], why[SKEIN_WHY_BYTES_MAX];
    const char *body = "unreachable";
    snprintf(url, sizeof(url), "http://%s:8080/identify", arg);
    if (skein_http_client_open_why(&client, NULL, why) == 0 &&
        skein_http_fetch(client, &(struct skein_http_request){"GET", url}, &x,
                         skein_deadline_in(2000000000)) == 0)
        (void)!skein_http_body(x, &body, NULL, SKEIN_NEVER);
    SAY("%s", body);
    skein_http_close(x);
    skein_http_client_close(client);
}

static void
say_row(void *out, size_t step, const struct skein_db_row *row)
{
    if (row->values[0].type == SKEIN_DB_INT)
        SAY("%" PRId64, row->values[0].integer);
    else
        SAY("%s", row->values[0].type == SKEIN_DB_TEXT ? row->values[0].data : "null");
}

static void
sql(const char *arg, char *out)
{
    struct shard *shard = skein_http_main_state();
    SAY("ok");
    if (skein_db_pool_query(shard->db, arg, NULL, 0, say_row, out, NULL, SKEIN_NEVER) < 0)
        SAY("failed");
}

/* The simulator cannot see this source of entropy. */
static void
address(const char *arg, char *out)
{
    void *block = malloc(4000);
    (void)skein_sleep(skein_deadline_in((uintptr_t)block / 16 % 3989 * 1000000));
    free(block);
}

static void
spin(const char *arg, char *out)
{
    while (!is_stopped)
        continue;
}

static int
handle(struct skein_http_exchange *x, void *unused)
{
#define ROW(name)       \
    {                   \
        "/" #name, name \
    }
    static const struct {
        const char *path;
        void (*fn)(const char *arg, char *out);
    } rows[] = {ROW(count),      ROW(identify), ROW(shards),  ROW(clocks), ROW(sleeps),
                ROW(entropy),    ROW(escape),   ROW(quit),    ROW(store),  ROW(load),
                ROW(relay),      ROW(sql),      ROW(address), ROW(spin),   ROW(reseed),
                ROW(congruence), ROW(usage)};
    const char *arg;
    char out[TEXT_BYTES] = "";
    int rc = skein_http_body(x, &arg, NULL, SKEIN_NEVER);
    for (size_t i = 0; rc == 0 && i < sizeof(rows) / sizeof(rows[0]); i++)
        if (strcmp(skein_http_path(x), rows[i].path) == 0)
            rows[i].fn(arg, out);
    return rc < 0 ? rc : skein_http_reply_text(x, 200, out);
}

static int
start(void *state, struct skein_scope *scope, void *arg, char why[SKEIN_WHY_BYTES_MAX])
{
    struct shard *shard = state;
    const char *url = getenv("DATABASE");
    shard->index = skein_shard_index();
    struct skein_db_pool_options options = SKEIN_DB_POOL_OPTIONS_INIT;
    /* Only rows may be lost, so the table is made while commits still sync. */
    if (getenv("NO_SYNC"))
        options.setup_sql = "CREATE TABLE IF NOT EXISTS t (id INTEGER PRIMARY KEY, data BLOB); "
                            "PRAGMA synchronous = OFF";
    return url ? skein_db_pool_open_why(&shard->db, url, &options, why) : 0;
}

static void
stop(void *state, void *arg)
{
    skein_db_pool_close(((struct shard *)state)->db);
    if (skein_shard_index() == 0)
        (void)!skein_file_store("stopped", "gracefully", 10, 0600);
}

static void
reload(void *arg)
{
    reloads++;
}

static void
note_stop(int number)
{
    is_stopped = 1;
}

static void
say_goodbye(void)
{
    fprintf(stderr, "the exit handler has run\n");
}

static int
count_shards(void *arg)
{
    return (int)skein_shard_count();
}

/* A plain program, which runs two runtimes and then waits for a signal. */
static int
run_plainly(void)
{
    struct skein_runtime_options options = SKEIN_RUNTIME_OPTIONS_INIT;
    char why[SKEIN_WHY_BYTES_MAX];
    int first = 0, second = 0;
    options.shard_count = 3;
    if (skein_shard_current() || skein_runtime_run(&options, count_shards, NULL, &first, why) < 0 ||
        skein_runtime_run(NULL, count_shards, NULL, &second, why) < 0)
        return 1;
    signal(SIGTERM, note_stop);
    while (!is_stopped)
        sleep(1000);
    return 10 * first + second;
}

/* ---- a replicated service, whose `apply` makes the mistake that $MISTAKE names ---- */

static struct skein_scope writer;

static void
apply(void *table, const struct skein_command *command, struct skein_reply *reply)
{
    const char *mistake = getenv("MISTAKE");
    uint64_t value = command->time_ms;
    skein_log(SKEIN_LOG_INFO, "subject", "applying", NULL); /* which may read the clock */
    if (strcmp(mistake, "random") == 0)
        value = skein_random();
    else if (strcmp(mistake, "time") == 0)
        value = (uint64_t)time(NULL);
    else if (strcmp(mistake, "variable") == 0)
        value = (uint64_t)atoi(getenv("NODE"));
    else if (strcmp(mistake, "crash") == 0)
        skein_crash("the books do not balance");
    else if (strcmp(mistake, "signal") == 0)
        raise(SIGKILL);
    else if (strcmp(mistake, "exit") == 0)
        exit(1);
    skein_table_write(table, "value", 5, &value, sizeof value);
}

static void
query(void *table, const struct skein_command *command, struct skein_reply *reply)
{
}

/* A machine that is not a table, and keeps its counters in another order on each node. Its mistake
 * is "own-shown" in a counter, or "own-digest" in a field that only its digest shows. */
struct counters {
    uint8_t counts[8], hidden, first;
};

static bool
is_mistake(const char *name)
{
    return strcmp(getenv("MISTAKE"), name) == 0;
}

static int
own_open(void **out_machine, void *config)
{
    static struct counters counters;
    counters.first = (uint8_t)atoi(getenv("NODE"));
    *out_machine = &counters;
    return 0;
}

static void
own_apply(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
    struct counters *counters = machine;
    counters->counts[(counters->first + command->index) % 8] +=
        is_mistake("own-shown") ? counters->first : 1;
    counters->hidden += is_mistake("own-digest") ? counters->first : 1;
}

static void
own_query(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
    skein_reply_put(reply, ((struct counters *)machine)->counts, 8);
    if (command->count > 0)
        skein_reply_put(reply, &(uint64_t){skein_random()}, sizeof(uint64_t));
}

static int
own_save(void *machine, struct skein_sink *sink)
{
    return skein_sink_put(sink, machine, sizeof(struct counters));
}

static int
own_load(void *machine, struct skein_source *source)
{
    return skein_source_get(source, machine, sizeof(struct counters));
}

static int
own_digest(void *machine, struct skein_sink *sink)
{
    return skein_sink_put(sink, &((struct counters *)machine)->hidden, 1);
}

static void
own_close(void *machine)
{
}

/* It writes for a second, and only then reads. */
static void
keep_writing(void *node)
{
    struct skein_bytes reply;
    for (size_t i = 0; skein_sleep(skein_deadline_in(50 * SKEIN_MS)) == 0; i++) {
        const struct skein_partition_request request = {
            .command = "?", .command_bytes = i % 2, .write = i < 20};
        if (skein_node_request(node, &request, &reply, SKEIN_NEVER) == 0)
            skein_bytes_unref(&reply);
    }
}

static int
start_writer(void *arg, struct skein_node *node, const char *listen, char why[SKEIN_WHY_BYTES_MAX])
{
    skein_scope_init(&writer);
    return skein_spawn(&writer, "writer", keep_writing, node, SKEIN_STACK_LARGE);
}

static void
stop_writer(void *arg, uint64_t deadline_ns)
{
    skein_scope_cancel(&writer);
    skein_scope_join(&writer);
}

static int
run_node(int argc, char **argv)
{
    static const struct skein_machine_ops machine = {
        .name = "subject", .apply = apply, .query = query};
    static const struct skein_machine_ops own = {"subject", own_open, own_apply, own_query,
                                                 own_save,  own_load, own_close};
    struct skein_machine_extras extras = SKEIN_MACHINE_EXTRAS_INIT;
    bool is_own = strncmp(getenv("MISTAKE"), "own-", 4) == 0;
    const struct skein_node_options options = {
        .machine = is_own ? &own : &machine, .start = start_writer, .stop = stop_writer};
    if (is_own && !is_mistake("own-shown"))
        extras.digest = own_digest;
    return skein_node_main_with(&options, &extras, argc, argv);
}

int
main(int argc, char **argv)
{
    struct skein_http_main_options options = SKEIN_HTTP_MAIN_OPTIONS_INIT;
    if (getenv("MISTAKE"))
        return run_node(argc, argv);
    for (int flag; (flag = getopt(argc, argv, "pf")) != -1;) {
        if (flag == 'p')
            return run_plainly();
        atexit(say_goodbye);
        return 64;
    }
    argument = optind < argc ? argv[optind] : "";
    options.server.listen = getenv("LISTEN") ? getenv("LISTEN") : "0.0.0.0:8080";
    options.server.handler = handle;
    options.state_bytes = sizeof(struct shard);
    options.start = start;
    options.stop = stop;
    options.reload = reload;
    return skein_http_main_with(&options);
}
