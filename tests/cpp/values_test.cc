// SPDX-License-Identifier: Apache-2.0
// Goal: a value of each type goes from a request's body into a database and back into a response
// unchanged, whatever the server's time zone and DateStyle, or else is refused and not stored.
//
//     [SEED=7] cpp_values_test [DATABASE_URL]      without a URL, it uses SQLite
#include "skein/rest.hpp"

#include <map>
#include <random>

#define EXPECT(...) expect((__VA_ARGS__) ? "" : #__VA_ARGS__, "", __LINE__)
#define SAME(...) expect(__VA_ARGS__, __LINE__)

namespace
{

using namespace std::chrono;
using skein::to_json;
using near_time = time_point<system_clock, nanoseconds>;
using far_time = time_point<system_clock, microseconds>;
using blob = std::vector<std::byte>;

struct document {
    uint64_t count;
    std::map<std::string, double> rates;
    far_time at;
    SKEIN_FIELDS(count, rates, at)
};

struct record {
    bool flag;
    int64_t whole;
    uint64_t big;
    float single;
    double wide;
    std::optional<std::string> words;
    std::string money;
    near_time near;
    far_time far;
    blob bytes;
    std::vector<float> singles;
    std::vector<std::optional<far_time>> times;
    std::vector<blob> blobs;
    document doc;
    skein::raw_json raw;
    SKEIN_FIELDS(flag, whole, big, single, wide, words, money, near, far, bytes, singles, times,
                 blobs, doc, raw)
};

// In the order of enum skein_db_kind.
const char *const columns[] = {
    "flag boolean, whole bigint, big numeric(22, 2), single real, wide numeric, words text, money "
    "numeric(30, 2), near timestamp, far timestamptz, bytes bytea, singles real[], times "
    "timestamptz[], blobs bytea[], doc jsonb, raw json",
    "flag BOOLEAN, whole BIGINT, big BIGINT UNSIGNED, single FLOAT, wide DOUBLE, words TEXT "
    "CHARSET utf8mb4, money DECIMAL(30, 2), near DATETIME(6), far TEXT, bytes BLOB, singles TEXT, "
    "times TEXT, blobs TEXT, doc JSON, raw JSON",
    "flag INT, whole INT, big TEXT, single REAL, wide REAL, words TEXT, money TEXT, near DATETIME, "
    "far TEXT, bytes BLOB, singles TEXT, times TEXT, blobs TEXT, doc JSON, raw TEXT"};

int failure_count;
std::mt19937_64 generator;
std::string site, settings;
std::optional<skein::database> db;
skein_db_kind kind;

void
expect(const std::string &got, const std::string &wanted, int line)
{
    if (got != wanted && ++failure_count < 10)
        std::printf("line %d: %s\n    got %s\n wanted %s\n", line, settings.c_str(), got.c_str(),
                    wanted.c_str());
}

bool
has(const std::string &text, const char *part)
{
    return text.find(part) != text.npos;
}

std::string
outcome(const std::function<std::string()> &fn)
{
    try {
        return fn();
    } catch (const std::exception &error) {
        return error.what();
    }
}

template <class T>
std::string
reread(const char *text)
{
    return outcome([&] { return to_json(skein::from_json<T>(text)); });
}

template <class T>
std::string
selected(const std::string &what)
{
    return outcome([&] { return to_json(db->one<T>("SELECT " + what)); });
}

// ---- values ----

template <class T>
T
pick(std::initializer_list<T> extremes, T ordinary)
{
    return generator() % 2 ? ordinary : extremes.begin()[generator() % extremes.size()];
}

template <class T>
T
any_real()
{
    using limits = std::numeric_limits<T>;
    T value = NAN;
    while (!std::isfinite(value)) {
        uint64_t bits = generator();
        std::memcpy(&value, &bits, sizeof(value));
    }
    // 7.038531e-26 becomes another float if it is rounded to a double first.
    return pick<T>({0, T(19.99), T(1e22), 7.038531e-26f, limits::max(), limits::lowest(),
                    limits::denorm_min()},
                   value);
}

far_time
at(const std::string &text)
{
    return skein::from_json<far_time>('"' + text + '"');
}

far_time
ordinary_time()
{
    return at("1850-01-01") + microseconds(generator() % 7'000'000'000'000'000);
}

far_time
any_time()
{
    // Berlin's clocks show 02:30 at both of the times in October.
    return pick({far_time::max(), far_time::min(), at("9999-12-31T23:59:59.999999-05:00"),
                 at("9999-12-31T23:59:59Z"), at("0001-01-01"), at("0000-02-29"), at("-4000-01-02"),
                 at("200000-07-01"), at("2026-10-25T00:30:00Z"), at("2026-10-25T01:30:00Z"),
                 at("2012-01-02")},
                ordinary_time());
}

blob
any_blob()
{
    blob bytes(generator() % 9);
    for (std::byte &byte : bytes)
        byte = std::byte(pick<uint64_t>({0, '\\', '"', 'x'}, generator()));
    return bytes;
}

record
any_record()
{
    std::string words =
        pick<std::string>({"", "NULL", "007", "\"\\,{}'\n\x01", "Grüße 🧶"}, "tea");
    return {
        generator() % 2 == 0,
        pick({INT64_MIN, INT64_MAX}, int64_t(generator())),
        pick<uint64_t>({0, 100, UINT64_MAX}, generator()),
        any_real<float>(),
        any_real<double>(),
        pick<std::optional<std::string>>({std::nullopt}, words),
        pick<std::string>({"19.99", "-0.10"}, std::to_string(generator()) + ".50"),
        pick<near_time>({near_time::max(), near_time::min(), at("1678-01-01"), at("2262-01-01")},
                        ordinary_time()),
        any_time(),
        any_blob(),
        {any_real<float>(), any_real<float>()},
        {any_time(), std::nullopt, any_time()},
        {any_blob(), any_blob()},
        {generator(), {{words, any_real<double>()}}, any_time()},
        {pick<std::string>({"19.99", "[1e400,-0.0,1.50]", "123456789012345678901234567890"},
                           R"({"a b":[12345678901234567.89,"\ud83e\uddf6 ]"]})")}};
}

// ---- the service ----

int
store(skein_http_exchange *x)
{
    auto in = skein::body<record>(x);
    db->exec("DELETE FROM records");
    db->exec("INSERT INTO records VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, "
             "$14, $15)",
             in.flag, in.whole, in.big, in.single, in.wide, in.words, in.money, in.near, in.far,
             in.bytes, in.singles, in.times, in.blobs, in.doc, in.raw);
    return skein::reply(x, 200,
                        db->one<record>("SELECT * FROM records WHERE single = $1", in.single));
}

// Returns the status and the body.
std::string
post(const char *path, const std::string &sent)
{
    skein::http_client client;
    skein::http_exchange x;
    std::string address = site + path;
    skein_http_field header = {"Content-Type", "application/json"};
    skein_http_request request = {};
    request.method = "POST";
    request.url = address.c_str();
    request.headers = &header;
    request.header_count = 1;
    request.body = sent.data();
    request.body_bytes = sent.size();
    const char *text = "";
    EXPECT(skein_http_client_open_why(client.out(), nullptr, nullptr) == 0 &&
           skein_http_fetch(client.get(), &request, x.out(), SKEIN_NEVER) >= 0 &&
           skein_http_body(x.get(), &text, nullptr, SKEIN_NEVER) == 0);
    return std::to_string(skein_http_status(x.get())) + " " + text;
}

void
connect(const std::string &url, const std::string &setup)
{
    skein_db_pool_options options = SKEIN_DB_POOL_OPTIONS_INIT;
    settings = setup;
    options.setup_sql = setup.c_str();
    db.emplace(url, options);
    db->set_timeout(SKEIN_NEVER);
    if (generator() % 2)
        db->share();
    kind = skein_db_pool_dialect(db->get());
}

// ---- cases ----

void
json_keeps_its_digits()
{
    for (auto [bad, cause] : {std::pair{R"({"a":1,"b":{},"\u0061":2})", "is repeated"},
                              {R"([{"b":{"a":1,"a":1}}])", "[0].b.a is repeated"},
                              {R"("\u0000")", "must not contain"},
                              {R"("\ud83e")", "surrogate"},
                              {"01", "leading zero"},
                              {"", "is empty"}})
        EXPECT(has(post("/echo", bad), "400 ") && has(post("/echo", bad), cause));
    SAME(post("/depth", std::string(128, '[') + std::string(128, ']')), "200 128");
    SAME(post("/depth", std::string(129, '[') + std::string(129, ']')).substr(0, 3), "400");
    EXPECT(has(post("/echo", "[1e99999999999]"), "exponent"));
    SAME(post("/echo", "\xef\xbb\xbf { \"a\" : { \"a\" : [ 0.10 , \" \\\\u0000\" ] } }\r\n"),
         R"(200 {"a":{"a":[0.10," \\u0000"]}})");
    for (const char *bad : {"1.0", "9223372036854775808", "\"1\""})
        EXPECT(has(post("/store", std::string(R"({"flag":true,"whole":)") + bad + "}"),
                   R"("field":"whole")"));
    for (const char *bad : {"1.5", "1e-1", "-1", "18446744073709551616", "1e99999999999", "null"})
        EXPECT(has(reread<uint64_t>(bad), "must be an integer"));
    for (const char *bad : {"[null]", "[\"1\"]"})
        SAME(reread<std::vector<float>>(bad), "[0] must be a number (line 1, column 2)");
    EXPECT(has(reread<std::vector<float>>("[1e39]"), "must be a number from -3.4e38 to 3.4e38"));
    for (const char *bad : {"\"a\"", "\"a=b\"", "[]"})
        SAME(reread<blob>(bad), "the JSON must be bytes in base64 (line 1, column 1)");
    EXPECT(has(reread<near_time>("\"9999-12-31\""), "in the years 1678 to 2261"));
    SAME(reread<uint64_t>("1844674407370955161.50E+1"), "18446744073709551615");
    SAME(reread<char32_t>("65"), "65");
    SAME(reread<uint64_t>("-0"), "0");
    SAME(reread<std::vector<float>>("[1e-60,19.99]"), "[0,19.99]");
    SAME(reread<std::string>(R"("\u0000\ud83e\uddf6\u00e9\/")"), R"("\u0000🧶é/")");
    SAME(reread<std::map<std::string, std::vector<int>>>(R"({"a":[1],"a\u0000b":[2]})"),
         R"({"a":[1],"a\u0000b":[2]})");
    SAME(skein::to_json(skein::object("absent", std::optional<std::optional<int>>(),
                                      std::string("a\0", 2), 1)),
         R"({"a\u0000":1})");
    SAME(reread<std::map<std::string, double>>(R"({"a":1,"a":100000000000000000000})"),
         R"({"a":1e+20})");
}

void
columns_of_other_types()
{
    SAME(selected<uint64_t>("100.00"), "100");
    EXPECT(has(selected<uint64_t>("100.01 AS price"), "\"price\" is not an integer"));
    EXPECT(has(selected<float>("1e300 AS price"), "\"price\" is not a number"));
    SAME(selected<std::vector<float>>("'[null, \"NaN\"]'"), "[null,null]");
    db->exec(
        "CREATE TABLE prices (amount DECIMAL(30, 15), made TIMESTAMP DEFAULT CURRENT_TIMESTAMP)");
    db->exec("INSERT INTO prices (amount) VALUES ($1)", 19.99f);
    if (kind != SKEIN_DB_MYSQL)
        EXPECT(has(selected<std::string>("amount FROM prices WHERE amount = 19.99"), "\"19.99"));
    auto made = db->maybe<far_time>("SELECT made FROM prices");
    EXPECT(db->exec("SELECT 1 FROM prices WHERE made = $1", skein::sql_time(made)) == 1);
    EXPECT(db->exec("SELECT 1 FROM prices WHERE made = $1", made) == 1);
    EXPECT(db->exec("SELECT 1 FROM prices WHERE made < $1", *made - std::chrono::seconds(1)) == 0);
    EXPECT(db->exec("SELECT 1 FROM prices WHERE made < $1", *made + std::chrono::microseconds(1)) ==
           1);
    if (kind == SKEIN_DB_SQLITE) { // as 0.9.0 wrote a time
        SAME(selected<far_time>("'2026-11-20T21:00:00.000000Z'"),
             selected<far_time>("'2026-11-20 21:00:00'"));
        // The changelog's statement converts such times, and leaves converted ones alone.
        const far_time whole(seconds(1795208400));
        db->exec("CREATE TABLE t (c DATETIME)");
        db->exec("INSERT INTO t VALUES ('2026-11-20T21:00:00.000000Z'), "
                 "('2026-11-20T21:00:00.250000Z'), (NULL)");
        for (int i = 0; i < 2; i++) {
            db->exec("UPDATE t SET c = replace(replace(replace(c, 'T', ' '), '.000000Z', ''), "
                     "'Z', '')");
            EXPECT(db->exec("SELECT 1 FROM t WHERE c = $1 AND c = datetime(c)", whole) == 1);
            EXPECT(db->exec("SELECT 1 FROM t WHERE c = $1", whole + milliseconds(250)) == 1);
            EXPECT(db->exec("SELECT 1 FROM t WHERE c < '2026-11-20 21:00:01'") == 2);
        }
        db->exec("DROP TABLE t");
    }
    if (kind == SKEIN_DB_POSTGRES)
        SAME(db->one<std::string>("SELECT $1::numeric", 98765432109876.53), "98765432109876.53");
}

void
sqlite_rounds_no_integer()
{
    for (const char *sql :
         {"INSERT INTO prices (amount) VALUES ($1) RETURNING *", "UPDATE prices SET amount = $1"}) {
        auto run = [&](const skein::statements &on) { return to_json(on.exec(sql, UINT64_MAX)); };
        EXPECT(has(outcome([&] { return run(*db); }), "round it in prices.amount"));
        EXPECT(has(outcome([&] { return db->transact(run); }), "round it in prices.amount"));
    }
    SAME(selected<float>("max(amount) FROM prices"), "19.99");
}

void
servers_compute_exactly()
{
    SAME(to_json(db->one<uint64_t>("SELECT 18446744073709551615 - $1", UINT64_MAX - 1)), "1");
    SAME(db->one<std::string>("SELECT 12345678901234567.01 + CAST($1 AS DECIMAL(19, 2))", "19.99"),
         "12345678901234587.00");
    if (kind != SKEIN_DB_MYSQL)
        return;
    db->exec("CREATE TABLE masks (bits BIT(64), digits TEXT)");
    db->exec("INSERT INTO masks VALUES ($1, $1)", UINT64_MAX);
    SAME(db->json_row("SELECT *, $1 AS word FROM masks", "9223372036854775808").text,
         R"({"bits":18446744073709551615,"digits":"18446744073709551615",)"
         R"("word":"9223372036854775808"})");
}

void
servers_put_bytes_in_json()
{
    const char *sql = kind == SKEIN_DB_MYSQL ? "SELECT JSON_ARRAY(TO_BASE64($1))"
                                             : "SELECT json_build_array(encode($1, 'base64'))";
    for (size_t bytes : {0, 1, 56, 57, 58, 200}) {
        blob sent(bytes, std::byte(0xfb));
        EXPECT(db->one<std::vector<blob>>(sql, sent).at(0) == sent);
    }
    EXPECT(has(selected<std::vector<blob>>("'[\"00\"]'"), "must be bytes in base64"));
    if (kind == SKEIN_DB_MYSQL)
        EXPECT(has(selected<std::vector<blob>>("JSON_ARRAY(BINARY 'abcd')"),
                   "wrap each in TO_BASE64"));
}

void
records_come_back(int count)
{
    for (int i = 0; i < count; i++) {
        std::string sent = to_json(any_record());
        SAME(post("/store", sent), "200 " + sent);
        if (kind != SKEIN_DB_POSTGRES)
            continue;
        // Our JSON of the row is readable too, and so is the server's.
        std::string ours =
            db->json_row("SELECT flag, whole, big, single, wide, words, money::text, "
                         "near, far, bytes, singles, times, blobs, doc, raw "
                         "FROM records")
                .text;
        SAME(reread<record>(ours.c_str()), sent);
        if (!has(settings, "escape"))
            SAME(selected<std::optional<record>>("to_json(records) FROM records"), sent);
    }
}

void
postgres_varies(const std::string &url)
{
    for (std::string style :
         {"ISO, DMY", "SQL, MDY", "SQL, DMY", "German, MDY", "Postgres, YMD", "Postgres, DMY"}) {
        for (const char *zone : {"'UTC'", "'Europe/Berlin'", "'Europe/Dublin'", "'Europe/Moscow'",
                                 "'Asia/Kolkata'", "'Asia/Kathmandu'", "'America/St_Johns'", "5.5",
                                 "'UTC+3'", "'-03:00'", "'AAA3BBB'"}) {
            connect(url, "SET DateStyle = '" + style + "'; SET TIME ZONE " + zone +
                             (generator() % 4 ? "" : "; SET bytea_output = escape"));
            records_come_back(4);
            SAME(selected<far_time>("date '2026-03-04'"), "\"2026-03-04T00:00:00.000000Z\"");
            SAME(selected<std::string>("date '2026-03-04'"),
                 selected<std::string>("date '2026-03-04'::text"));
            SAME(selected<std::string>("current_setting('DateStyle')"), to_json(style));
        }
    }
    connect(url, "SET default_transaction_read_only = on");
    SAME(post("/store", to_json(any_record())).substr(0, 3), "503");
}

void
run_cases(const std::string &url)
{
    skein::router router;
    router.route("POST", "/store", store);
    router.route("POST", "/echo",
                 [](auto *x) { return skein::reply(x, 200, skein::body<skein::raw_json>(x)); });
    router.route("POST", "/depth", [](auto *x) {
        skein_json_value value;
        int depth = skein_http_parse_json(x, &value, SKEIN_NEVER);
        EXPECT((depth == -SKEIN_EINVALID) == (skein_http_json_error(x) != nullptr));
        return depth < 0 ? depth : skein::reply(x, 200, depth);
    });
    skein_http_server_options options = router.options("127.0.0.1:0");
    skein_http_server *server = nullptr;
    EXPECT(skein_http_server_start(&server, &options, nullptr) == 0);
    site = "http://127.0.0.1:" + std::to_string(skein_http_server_port(server));
    SAME(outcome([&] {
             connect(url, "SELECT 1");
             db->exec(std::string("CREATE TABLE records (") + columns[kind] + ")");
             json_keeps_its_digits();
             columns_of_other_types();
             if (kind != SKEIN_DB_SQLITE) {
                 servers_compute_exactly();
                 servers_put_bytes_in_json();
             }
             if (kind == SKEIN_DB_POSTGRES) {
                 postgres_varies(url);
             } else if (kind == SKEIN_DB_MYSQL) {
                 for (std::string zone : {"+00:00", "+13:00", "-03:30"}) {
                     connect(url, "SET time_zone = '" + zone + "'");
                     records_come_back(50);
                 }
             } else {
                 connect(url, "PRAGMA synchronous = OFF");
                 sqlite_rounds_no_integer();
                 records_come_back(150);
             }
             return "";
         }),
         "");
    skein_http_server_stop(server, 0);
    db.reset();
}

} // namespace

int
main(int argc, char **argv)
{
    const char *seed = std::getenv("SEED");
    generator.seed(seed ? std::strtoull(seed, nullptr, 10) : 1);
    char folder[] = "/tmp/skein-values-XXXXXX";
    std::string url = argc > 1 ? argv[1] : std::string("sqlite:") + mkdtemp(folder) + "/test.db";
    skein_runtime_options options = SKEIN_RUNTIME_OPTIONS_INIT;
    options.shard_count = 1;
    options.stall_ns = SKEIN_NEVER;
    EXPECT(skein::run([&] { run_cases(url); }, options) == 0);
    if (argc == 1)
        for (const char *name : {"/test.db", "/test.db-wal", "/test.db-shm", ""})
            std::remove((folder + std::string(name)).c_str());
    if (failure_count > 0)
        std::printf("replay: SEED=%s make test TEST='cpp/values*'\n", seed ? seed : "1");
    return failure_count > 0;
}
