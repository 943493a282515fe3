// SPDX-License-Identifier: Apache-2.0
// Goal: with skein/rest.hpp values keep their types through JSON and SQL, a bad request names its
// field, and no exception leaves a transaction open or a process stuck.
//
//     cpp_rest_test [DATABASE_URL]      without a URL, it uses SQLite
#include "skein/rest.hpp"

#include <map>
#include <sys/wait.h>
#include <unistd.h>

#define EXPECT(...) expect((__VA_ARGS__), #__VA_ARGS__, __LINE__)

namespace {

using time_point = std::chrono::system_clock::time_point;

struct author {
    std::string name;
    bool is_default;
    SKEIN_NAMED_FIELDS("name, default", name, is_default)
};

struct post {
    int32_t id;
    std::optional<std::string> title;
    std::vector<std::optional<std::string>> tags;
    time_point createdAt;
    std::optional<author> by;
    SKEIN_FIELDS(id, title, tags, createdAt, by)
};

struct patch {
    std::optional<std::optional<int>> size;
    std::optional<std::map<std::string, double>> prices;
    std::optional<skein::raw_json> extra;
    SKEIN_FIELDS(size, prices, extra)
};

const std::string sample = R"({"id":1,"title":null,"tags":["a\"\\,",null,"NULL"],)"
                           R"("createdAt":"2026-11-20T21:00:00.250000Z",)"
                           R"("by":{"name":"ada","default":true}})";

int failure_count;
std::string url, log_text;
bool on_postgres;

void expect(bool holds, const char *condition, int line)
{
    if (!holds)
        std::printf("line %d: %s\n", line, condition);
    failure_count += !holds;
}

bool has(const std::string &text, const char *part) { return text.find(part) != text.npos; }

template <class Exception> std::string thrown_by(const std::function<void()> &fn)
{
    try {
        fn();
    } catch (const Exception &error) {
        return error.what();
    }
    return "nothing";
}

// The complaint about the sample with one part replaced.
std::string complaint(const std::string &part, const char *replacement)
{
    std::string text = sample;
    text.replace(text.find(part), part.size(), replacement);
    return thrown_by<skein::json_error>([&] { skein::from_json<post>(text); });
}

void json_keeps_types()
{
    EXPECT(complaint("\"id\":1,", "") == "id is missing (line 1, column 1)");
    EXPECT(complaint(":1,", ":2147483648,") ==
           "id must be an integer from -2147483648 to 2147483647 (line 1, column 7)");
    EXPECT(has(complaint(":1,", ":1.5,"), "id must be an integer"));
    EXPECT(has(complaint("\"NULL\"", "\r\n  7"), "tags[2] must be a string (line 2, column 3)"));
    EXPECT(has(complaint("\"NULL\"", "'a'"), "tags[2] is malformed: a string must be in"));
    EXPECT(has(complaint("true", "null"), "by.default must be true or false (line 1, "));
    EXPECT(complaint(sample, "[]") == "the JSON must be an object (line 1, column 1)");
    EXPECT(skein::to_json(skein::from_json<post>("\xef\xbb\xbf" + sample)) == sample);
    EXPECT(has(complaint(sample, std::string(100000, '[').c_str()), "nested too deeply"));
    for (const char *date : {"2026-02-30", "2026-00-10", "9999-01-01", "2026-1-1", "-026-11-20"})
        EXPECT(has(complaint("2026-11-20", date), "createdAt must be a time"));
    EXPECT(skein::to_json(skein::from_json<post>(sample)) == sample);
    EXPECT(skein::to_json(skein::from_json<time_point>("\"1969-12-31 23:00:00.5-00:30\"")) ==
           "\"1969-12-31T23:30:00.500000Z\"");

    const char *authors = R"( [ { "name" : "}" , "default" : true , "names" : [ { } ] } ,)"
                          R"({"default":false,"nam":"","n\u0061me":"a","name":"b"} ] )";
    EXPECT(skein::to_json(skein::from_json<std::vector<author>>(authors)) ==
           R"([{"name":"}","default":true},{"name":"b","default":false}])");
    using maps = std::vector<std::vector<std::map<std::string, int>>>;
    EXPECT(skein::to_json(skein::from_json<maps>(R"([[{ },{"]":1 }],[],[{}]])")) ==
           R"([[{},{"]":1}],[],[{}]])");
    EXPECT(thrown_by<skein::json_error>([] { skein::from_json<std::vector<patch>>("[{},7]"); }) ==
           "[1] must be an object (line 1, column 5)");

    EXPECT(!skein::from_json<patch>(R"({"unknown":1})").size.has_value());
    for (const char *text :
         {R"({"prices":null,"extra":[1,{}]})", R"({"size":null,"prices":{"a":0.1},"extra":null})"})
        EXPECT(skein::to_json(skein::from_json<patch>(text)) == text);
    EXPECT(skein::to_json(std::vector<float>{19.99f, -1e-30f, NAN}) == "[19.99,-1e-30,null]");
    const char *absent = nullptr;
    EXPECT(skein::to_json(skein::object("a", skein::object(), "b", absent, "c",
                                        std::vector<bool>{true}, "d", UINT64_MAX, "e", "text")) ==
           R"({"a":{},"b":null,"c":[true],"d":18446744073709551615,"e":"text"})");
    EXPECT(has(thrown_by<std::runtime_error>([] { skein::to_json(skein::raw_json{"{"}); }), "raw"));
}

void insert(const skein::statements &on, const post &one)
{
    EXPECT(on.exec("INSERT INTO posts VALUES ($1, $2, $3, $4, $5)", one.id, one.title,
                   one.createdAt, one.tags, one.by) == 1);
}

void insert(const skein::statements &on, int id) { insert(on, post{id, {}, {}, {}, {}}); }

int count_posts(const skein::statements &on) { return on.one<int>("SELECT count(*) FROM posts"); }

void rows_keep_types(skein::database &db)
{
    db.exec("DROP TABLE IF EXISTS posts");
    db.exec(std::string("CREATE TABLE posts (id INT PRIMARY KEY, title TEXT CONSTRAINT brief CHECK "
                        "(length(title) < 5), created_at TIMESTAMPTZ, ") +
            (on_postgres ? "tags TEXT[], \"by\" JSONB)" : "tags TEXT, \"by\" TEXT)"));
    insert(db, skein::from_json<post>(sample));
    EXPECT(skein::to_json(db.all<post>("SELECT * FROM posts")) == "[" + sample + "]");
    EXPECT(!db.maybe<post>("SELECT * FROM posts WHERE id = $1", 2));
    EXPECT(db.json_rows("SELECT id FROM posts").text == R"([{"id":1}])");
    std::vector<std::byte> blob{std::byte{0}, std::byte{0xff}};
    EXPECT(db.one<std::vector<std::byte>>(on_postgres ? "SELECT $1::bytea" : "SELECT $1", blob) ==
           blob);
    EXPECT(db.one<std::tuple<double, bool>>("SELECT sum(id) + 0.5, 1 = 1 FROM posts") ==
           std::tuple(1.5, true));
    if (on_postgres) {
        EXPECT(db.one<std::vector<int>>("SELECT array_agg(id) FROM posts WHERE id = ANY($1)",
                                        std::vector<int>{1, 2}) == std::vector<int>{1});
        EXPECT(db.one<std::vector<author>>("SELECT json_agg(\"by\") FROM posts")[0].name == "ada");
        EXPECT(db.one<uint64_t>("SELECT $1::numeric", UINT64_MAX) == UINT64_MAX);
    }
    auto mistake = thrown_by<std::logic_error>;
    EXPECT(has(mistake([&] { db.one<std::string>("SELECT title FROM posts"); }),
               "\"title\" has a NULL"));
    EXPECT(has(mistake([&] { db.one<post>("SELECT id FROM posts"); }),
               "\"title\" is not in the result"));
    EXPECT(has(mistake([&] { db.one<post>("SELECT *, id FROM posts"); }), "twice"));
    EXPECT(has(mistake([&] { db.one<int>("SELECT * FROM posts"); }), "5 columns"));
    EXPECT(has(mistake([&] { db.one<uint8_t>("SELECT 256"); }), "from 0 to 255"));
    int seen = 0;
    db.each([&](int id, const std::optional<std::string> &title) { seen += id + !title; },
            "SELECT id, title FROM posts WHERE id > $1", 0);
    db.each([&](const post &one) { seen += one.id; }, "SELECT * FROM posts");
    EXPECT(seen == 3);
}

// The pool has one connection, so each step hangs unless the one before has released it.
void exceptions_roll_back(skein::database &db)
{
    auto stoi_fails = [](const std::function<void()> &fn) {
        return thrown_by<std::invalid_argument>(fn) == "stoi";
    };
    EXPECT(stoi_fails([&] {
        db.transact([](skein::transaction &tx) {
            insert(tx, 2);
            std::stoi("x");
        });
    }));
    EXPECT(stoi_fails([&] { db.each([](int) { std::stoi("x"); }, "SELECT id FROM posts"); }));
    auto nested = [&](skein::transaction &tx) {
        insert(tx, 2);
        EXPECT(stoi_fails([&] { tx.each([](int) { std::stoi("x"); }, "SELECT id FROM posts"); }));
        EXPECT(thrown_by<skein::db_error>([&] {
                   tx.transact([](auto &inner) {
                       insert(inner, 3);
                       insert(inner, 1);
                   });
               }) != "nothing");
        EXPECT(tx.json_row("SELECT max(id) AS last FROM posts").text == R"({"last":2})");
        return tx.transact(count_posts);
    };
    EXPECT(db.transact(nested) == 2 && count_posts(db) == 2);
    auto swallow = [](auto &tx) {
        insert(tx, 3);
        thrown_by<skein::db_error>([&] { insert(tx, 1); });
    };
    EXPECT(has(thrown_by<skein::db_error>([&] { db.transact(swallow); }), "has failed"));
    EXPECT(count_posts(db) == 2);
    if (!on_postgres)
        return;
    int attempt_count = 0;
    db.transact([&](auto &tx) {
        insert(tx, 3);
        if (++attempt_count < 3)
            tx.exec("DO 'BEGIN RAISE serialization_failure; END'");
    });
    EXPECT(attempt_count == 3 && count_posts(db) == 3);
}

// Returns the status and the body.
std::string fetch(const std::string &address, const char *sent = nullptr,
                  const char *type = "application/json")
{
    skein::http_client client;
    skein::http_exchange x;
    skein_http_field header = {"Content-Type", type};
    skein_http_request request = {};
    request.method = sent ? "POST" : "GET";
    request.url = address.c_str();
    request.headers = &header;
    request.header_count = 1;
    request.body = sent;
    request.body_bytes = sent ? std::strlen(sent) : 0;
    const char *text = "";
    log_text.clear();
    EXPECT(skein_http_client_open_why(client.out(), nullptr, nullptr) == 0 &&
           skein_http_fetch(client.get(), &request, x.out(), SKEIN_NEVER) >= 0 &&
           skein_http_body(x.get(), &text, nullptr, SKEIN_NEVER) == 0);
    return std::to_string(skein_http_status(x.get())) + " " + text;
}

void add_routes(skein::router &router, skein::database &db)
{
    router.route("POST", "/posts", [&](auto *x) {
        insert(db, skein::body<post>(x));
        return skein::reply(x, 204);
    });
    router.route("GET", "/posts/:id", [&](auto *x) {
        int id = skein::param<int>(x, "id") + skein::query<int>(x, "add", 0);
        return skein::reply(x, 200, db.one<post>("SELECT * FROM posts WHERE id = $1", id));
    });
    router.route("GET", "/title/:text", [&](auto *x) {
        auto update = [&] { db.exec("UPDATE posts SET title = $1", skein::param(x, "text")); };
        std::string how = skein::query(x, "how");
        if (how == "elsewhere")
            return skein::on_shard(0, update);
        if (how == "recover")
            return skein::reply(x, 200, thrown_by<skein::db_error>(update) != "nothing");
        update();
        return 0;
    });
    router.route("GET", "/by-hand", [](auto *x) {
        skein_json out;
        skein_http_begin_json(x, &out);
        skein_json_text(&out, nullptr, std::string(100000, '"').c_str());
        return skein::query<bool>(x, "send") ? skein_http_end_json(x, 200, &out)
                                             : skein_http_reply_problem(x, 403, "no");
    });
    router.route("POST", "/wrap", [](auto *x) {
        return skein::reply(x, 200, skein::object("all", std::vector{skein::body<patch>(x)}));
    });
    router.route("GET", "/stoi", [](auto *) { return std::stoi("x"); });
    router.route("GET", "/other", [](auto *) { throw std::runtime_error("a secret"); });
    router.route("GET", "/misplaced",
                 [](auto *x) { return skein::reply(x, 200, skein::raw_json{"}"}); });
    router.on_exception<std::invalid_argument>(
        [](auto *, auto &) { throw skein::http_error(418, "tea"); });
    router.on_exception<skein::db_error>([](auto *x, const skein::db_error &error) {
        if (error.constraint() != "brief")
            throw;
        return skein::reply(x, 422, skein::object("rule", error.constraint()));
    });
}

void handlers_answer_for_exceptions(skein::database &db)
{
    skein::router router;
    add_routes(router, db);
    skein_http_server_options options = router.options("127.0.0.1:0");
    options.on_error = skein_http_errors_as_json;
    skein_http_server *server = nullptr;
    EXPECT(skein_http_server_start(&server, &options, nullptr) == 0);
    std::string site = "http://127.0.0.1:" + std::to_string(skein_http_server_port(server));
    EXPECT(fetch(site + "/posts", R"({"id":9,"tags":[1]})") ==
           R"-(400 {"error":"tags[0] must be a string (line 1, column 17)","field":"tags[0]"})-");
    EXPECT(fetch(site + "/posts", "\n{\"id\":9,\"id\":9}") ==
           R"-(400 {"error":"id is repeated (line 2, column 14)","field":"id"})-");
    EXPECT(has(fetch(site + "/posts", "{"), "400 ") &&
           has(fetch(site + "/posts", "{}", "text/plain"), "415 "));
    EXPECT(has(fetch(site + "/posts/x"), "\"field\":\"id\"") &&
           has(fetch(site + "/posts/1?add=x"), "\"add\""));
    EXPECT(fetch(site + "/posts/1?add=") == "200 " + sample);
    EXPECT(has(fetch(site + "/title/a"), "how is missing") &&
           has(fetch(site + "/title/%ff?how"), "UTF-8"));
    EXPECT(fetch(site + "/posts", R"({"id":9,"tags":[],"createdAt":"2026-11-20"})") == "204 ");
    EXPECT(fetch(site + "/posts/0?add=1") == "200 " + sample);
    EXPECT(fetch(site + "/posts/77") == R"(404 {"error":"Not Found"})" && log_text.empty());

    EXPECT(fetch(site + "/posts", sample.c_str()) == R"(409 {"error":"Conflict"})");
    EXPECT(has(log_text, "warn db \"statement rejected\" route=\"/posts\"") &&
           has(log_text, "table=\"posts\""));
    EXPECT(!on_postgres || has(log_text, "sqlstate=23505"));
    EXPECT(fetch(site + "/title/secret?how") == R"(422 {"rule":"brief"})");
    EXPECT(has(log_text, "constraint=\"brief\"") && !has(log_text, "secret"));
    EXPECT(has(fetch(site + "/title/secret?how=elsewhere"), "409 ") &&
           has(log_text, "constraint=\"brief\""));
    EXPECT(has(log_text, "uncaught exception") && !has(log_text, "secret"));
    EXPECT(fetch(site + "/title/secret?how=recover") == "200 true" && log_text.empty());

    for (std::string yes : {"true", "True", "on"})
        EXPECT(fetch(site + "/by-hand?send=" + yes).size() == 200006);
    EXPECT(fetch(site + "/by-hand?send=0") == R"(403 {"error":"no"})");
    for (size_t depth : {63, 64, 127}) {
        std::string sent = "{\"extra\":" + std::string(depth, '[') + std::string(depth, ']') + "}";
        EXPECT(has(fetch(site + "/wrap", sent.c_str()), depth < 64 ? "200 " : "than 64 levels"));
    }
    EXPECT(fetch(site + "/stoi") == R"(418 {"error":"tea"})");
    EXPECT(fetch(site + "/other") == R"(500 {"error":"Internal Server Error"})" &&
           has(log_text, "a secret"));
    EXPECT(has(fetch(site + "/misplaced"), "500 ") && has(log_text, "cannot write the JSON"));
    skein_http_server_stop(server, 0);
}

int run_on_one_shard(const std::function<void()> &fn)
{
    skein_runtime_options options = SKEIN_RUNTIME_OPTIONS_INIT;
    options.shard_count = 1;
    options.stall_ns = SKEIN_NEVER;
    return skein::run(fn, options);
}

// Whether a process in which fn throws through a C function ends, although it would catch that.
bool ends_the_process(int (*fn)(skein_db_pool *pool))
{
    std::fflush(stdout);
    pid_t child = fork();
    if (child == 0) {
        std::set_terminate([] { _exit(42); });
        run_on_one_shard([&] {
            skein::database db(url);
            try {
                fn(db.get());
            } catch (...) {
            }
            _exit(0);
        });
        _exit(1);
    }
    int status = 0;
    return waitpid(child, &status, 0) == child && WIFEXITED(status) && WEXITSTATUS(status) == 42;
}

void exceptions_never_cross_the_library()
{
    static skein_db_row_fn *const on_row = [](void *, size_t, const skein_db_row *) { throw 7; };
    EXPECT(ends_the_process([](skein_db_pool *pool) {
        auto body = [](skein_db *, void *) -> int { throw 7; };
        return skein_db_transact(pool, 0, body, nullptr, nullptr, SKEIN_NEVER);
    }));
    EXPECT(ends_the_process([](skein_db_pool *pool) {
        return int(skein_db_pool_query(pool, "SELECT 1", nullptr, 0, on_row, nullptr, nullptr,
                                       SKEIN_NEVER));
    }));
    EXPECT(ends_the_process([](skein_db_pool *pool) {
        skein_db *conn = nullptr;
        skein_db_step step = {"SELECT 1", nullptr, 0, 0};
        int rc = skein_db_acquire(pool, &conn, nullptr, SKEIN_NEVER);
        return rc < 0 ? rc : skein_db_batch(conn, &step, 1, on_row, nullptr, SKEIN_NEVER);
    }));
    EXPECT(ends_the_process([](skein_db_pool *) {
        skein_once once;
        skein_once_init(&once);
        return skein_once_run(
            &once, [](void *) -> int { throw 7; }, nullptr, SKEIN_NEVER);
    }));
}

} // namespace

int main(int argc, char **argv)
{
    char folder[] = "/tmp/skein-rest-XXXXXX";
    on_postgres = argc > 1;
    url = on_postgres ? argv[1] : std::string("sqlite:") + mkdtemp(folder) + "/test.db";
    skein_log_sink sink = skein_log_stderr(SKEIN_LOG_WARN);
    sink.write = [](void *, const char *line, uint64_t count) {
        std::string text(line, count);
        if (has(text, " db \"") || has(text, " http \"") || has(text, " cpp \""))
            log_text += text;
    };
    skein_log_set_sink(&sink);
    exceptions_never_cross_the_library();
    json_keeps_types();
    EXPECT(run_on_one_shard([] {
               EXPECT(has(thrown_by<std::invalid_argument>([] { skein::database("oracle:"); }),
                          "URL"));
               skein_db_pool_options options = SKEIN_DB_POOL_OPTIONS_INIT;
               options.conn_count_max = 1;
               options.db.skips_reset = true;
               skein::database db(url, options);
               db.set_timeout(100'000'000'000);
               db.share();
               rows_keep_types(db);
               exceptions_roll_back(db);
               handlers_answer_for_exceptions(db);
           }) == 0);
    if (!on_postgres) {
        for (const char *name : {"/test.db", "/test.db-wal", "/test.db-shm", ""})
            std::remove((folder + std::string(name)).c_str());
    }
    if (failure_count > 0)
        std::fputs(log_text.c_str(), stdout);
    return failure_count > 0;
}
