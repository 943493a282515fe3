// SPDX-License-Identifier: Apache-2.0
// skein/rest.hpp on SQLite: typed bodies, parameters and rows, transactions as lambdas, and hooks
// for exceptions. A fiber of the service is its client, and ends it with SIGTERM. The port is
// $COMPAT_PORT + 10.
#define SKEIN_NO_OLD_FORMS
#include <csignal>
#include <map>
#include <unistd.h>

#include <skein/rest.hpp>

#define CHECK(condition)                                                                           \
    ((condition) ? (void)0                                                                         \
                 : (std::fprintf(stderr, "line %d: %s: %s\n", __LINE__, #condition, last.c_str()), \
                    _exit(1)))
#define SOON skein_deadline_in(20 * SKEIN_SECOND)

struct draft {
    std::string name;
    int32_t stock;
    std::optional<std::string> note;
    SKEIN_FIELDS(name, stock, note)
};

struct item {
    int64_t id;
    std::string name;
    int32_t inStock; // reads the column in_stock
    std::optional<std::string> note;
    SKEIN_FIELDS(id, name, inStock, note)
};

struct change {
    std::optional<std::optional<int>> size;
    std::map<std::string, std::vector<double>> series;
    bool is_default = false;
    SKEIN_NAMED_FIELDS("size, series, default", size, series, is_default)
};

static std::string address, last; // `last` is the body of the latest response
static bool has_finished;

static int
ask(const char *method, const std::string &path, const char *body = nullptr,
    const char *type = "application/json")
{
    const std::string url = "http://" + address + path;
    const skein_http_field field{"content-type", type};
    const skein_http_request request{method,         url.c_str(), &field,
                                     body ? 1u : 0u, body,        body ? std::strlen(body) : 0};
    skein::http_client client;
    skein::http_exchange x;
    const char *text;
    CHECK(skein_http_client_open_why(client.out(), nullptr, nullptr) == 0);
    if (skein_http_fetch(client.get(), &request, x.out(), SOON) < 0)
        return 0;
    CHECK(skein_http_body(x.get(), &text, nullptr, SOON) == 0);
    last = text;
    return skein_http_status(x.get());
}

static bool
names_field(const std::string &name)
{
    return skein::from_json<std::map<std::string, std::string>>(last).at("field") == name;
}

static void
call_all()
{
    for (int i = 0; ask("GET", "/items") != 200; i++)
        CHECK(i < 1000 && skein_sleep(skein_deadline_in(20 * SKEIN_MS)) == 0);
    CHECK(last == "[]");
    CHECK(ask("POST", "/items", R"({"name": "tea", "stock": 2, "unknown": 1})") == 201 &&
          last == R"({"id":1,"name":"tea","inStock":2,"note":null})");
    CHECK(ask("POST", "/items", R"({"name": "milk", "stock": 0, "note": "cold"})") == 201);
    CHECK(ask("POST", "/items", R"({"name": "tea", "stock": 1})") == 409 &&
          last == R"({"error":"that name is taken"})");
    CHECK(ask("POST", "/items", R"({"name": 7, "stock": 1})") == 400 && names_field("name"));
    CHECK(ask("POST", "/items", R"({"name": "salt", "stock": 3000000000})") == 400 &&
          names_field("stock"));
    CHECK(ask("POST", "/items", "{") == 400 && ask("POST", "/items", "{}", "text/plain") == 415);
    CHECK(ask("GET", "/items?after=1") == 200 &&
          last == R"([{"id":2,"name":"milk","inStock":0,"note":"cold"}])");
    CHECK(ask("GET", "/items/one") == 400 && names_field("id") && ask("GET", "/items/9") == 404 &&
          last == R"({"error":"Not Found"})");

    CHECK(ask("POST", "/items/1/orders?count=2") == 200 && last == R"({"left":0,"orders":1})");
    CHECK(ask("POST", "/items/1/orders") == 409 && last == R"({"error":"sold out"})");
    CHECK(ask("GET", "/items/1") == 200 &&
          last == R"({"in_stock":0,"orders":1})"); // the exception has rolled back
    CHECK(ask("DELETE", "/items/2") == 204 && ask("GET", "/items/2") == 404 &&
          ask("GET", "/bug") == 500 && last.find("secret") == last.npos);
}

static void
convert_values()
{
    auto absent = skein::from_json<change>(R"({"series": {"a": [0.5, 2.25]}, "default": true})");
    auto cleared = skein::from_json<change>(R"({"size": null, "series": {}, "default": false})");
    CHECK(!absent.size && absent.is_default && cleared.size && !*cleared.size &&
          skein::to_json(absent.series) == R"({"a":[0.5,2.25]})");
    try {
        skein::from_json<change>(R"({"series": {"a": [1, "two"]}, "default": true})");
        CHECK(!"a wrong type is refused");
    } catch (const skein::json_error &error) {
        CHECK(std::string(error.field()) == "series.a[1]");
    }
}

struct state {
    explicit state(skein_scope *background) : db("sqlite:shop.db")
    {
        db.share();
        db.exec("CREATE TABLE items (id INTEGER PRIMARY KEY, name TEXT UNIQUE, in_stock INTEGER, "
                "note TEXT)");
        db.exec("CREATE TABLE orders (item INTEGER, count INTEGER)");
        skein::spawn(
            background, "client", [] { call_all(), has_finished = true, kill(getpid(), SIGTERM); },
            SKEIN_STACK_HUGE);
    }
    skein::database db;
};

static skein::database &
db()
{
    return skein::shard_state<state>().db;
}

static int
order(skein_http_exchange *x)
{
    auto id = skein::param<int64_t>(x, "id");
    int count = skein::query<int>(x, "count", 1);
    auto [left, orders] = db().transact([&](skein::transaction &tx) {
        tx.exec("INSERT INTO orders VALUES ($1, $2)", id, count);
        try { // the savepoint confines this failure
            tx.transact([](skein::transaction &inner) {
                inner.exec("INSERT INTO items (name) VALUES ('tea')");
            });
        } catch (const skein::db_error &error) {
            CHECK(error.code() == -SKEIN_EEXIST);
        }
        if (tx.one<int>(
                "UPDATE items SET in_stock = in_stock - $2 WHERE id = $1 RETURNING in_stock", id,
                count) < 0)
            throw skein::http_error(409, "sold out");
        return tx.one<std::tuple<int, int>>(
            "SELECT in_stock, (SELECT count(*) FROM orders) FROM items WHERE id = $1", id);
    });
    return skein::reply(x, 200, skein::object("left", left, "orders", orders));
}

int
main()
{
    address = "127.0.0.1:" +
              std::to_string((getenv("COMPAT_PORT") ? atoi(getenv("COMPAT_PORT")) : 7560) + 10);
    convert_values();

    skein::router router;
    router.route("GET", "/items", [](auto *x) {
        return skein::reply(x, 200,
                            db().all<item>("SELECT * FROM items WHERE id > $1 ORDER BY id",
                                           skein::query<int64_t>(x, "after", 0)));
    });
    router.route("POST", "/items", [](auto *x) {
        auto sent = skein::body<draft>(x);
        return skein::reply(
            x, 201,
            db().one<item>("INSERT INTO items VALUES (NULL, $1, $2, $3) RETURNING *", sent.name,
                           sent.stock, sent.note));
    });
    router.route("GET", "/items/:id", [](auto *x) {
        auto id = skein::param<int64_t>(x, "id");
        return skein::reply(
            x, 200,
            db().json_row(
                "SELECT in_stock, (SELECT count(*) FROM orders) AS orders FROM items WHERE id = $1",
                id));
    });
    router.route("DELETE", "/items/:id", [](auto *x) {
        return skein::reply(
            x, db().exec("DELETE FROM items WHERE id = $1", skein::param<int64_t>(x, "id")) == 1
                   ? 204
                   : 404);
    });
    router.route("POST", "/items/:id/orders", order);
    router.route("GET", "/bug", [](auto *) -> int { throw std::runtime_error("a secret"); });
    router.on_exception<skein::db_error>([](auto *x, const skein::db_error &error) {
        if (error.constraint() != "items.name")
            throw;
        return skein_http_reply_problem(x, 409, "that name is taken");
    });

    skein_http_main_options options = SKEIN_HTTP_MAIN_OPTIONS_INIT;
    options.server = router.options(address.c_str());
    options.server.on_error = skein_http_errors_as_json;
    options.shard_count = 1;
    CHECK(skein::http_main<state>(options) == 0 && has_finished);
    std::puts("passed");
}
