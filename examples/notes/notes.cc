// SPDX-License-Identifier: Apache-2.0
// The service of notes.c in C++, with the same routes and the same database.
//
//     c++ -std=c++17 notes.cc -o notes $(pkg-config --cflags --libs skein)
//     DATABASE_URL=postgresql://app@localhost/app ./notes 127.0.0.1:8080 migrations
#include <skein/rest.hpp>

struct draft {
    std::string title;
    std::optional<std::string> body;
    SKEIN_FIELDS(title, body)
};

struct note {
    int64_t id;
    std::string title;
    std::optional<std::string> body;
    SKEIN_FIELDS(id, title, body)
};

// Each shard has one.
struct state {
    state(const char *url, const char *migrations) : db(url)
    {
        if (skein_shard_index() == 0)
            db.migrate(migrations);
    }
    skein::database db;
};

static skein::database &db() { return skein::shard_state<state>().db; }

int main(int argc, char **argv)
{
    const char *url = std::getenv("DATABASE_URL");
    if (argc != 3 || !url) {
        std::fputs("usage: DATABASE_URL=postgresql://... notes ADDRESS:PORT MIGRATIONS\n", stderr);
        return 2;
    }
    skein::router router;
    router.route("GET", "/notes", [](auto *x) {
        auto notes = db().all<note>("SELECT * FROM notes WHERE id > $1 ORDER BY id LIMIT 100",
                                    skein::query<int64_t>(x, "after", 0));
        return skein::reply(x, 200, notes);
    });
    router.route("POST", "/notes", [](auto *x) {
        auto sent = skein::body<draft>(x);
        if (sent.title.size() > 200)
            throw skein::http_error(400, "title must have at most 200 bytes", "title");
        auto made = db().one<note>("INSERT INTO notes (title, body) VALUES ($1, $2) RETURNING *",
                                   sent.title, sent.body);
        return skein::reply(x, 201, made);
    });
    router.route("GET", "/notes/:id", [](auto *x) {
        auto id = skein::param<int64_t>(x, "id");
        return skein::reply(x, 200, db().one<note>("SELECT * FROM notes WHERE id = $1", id));
    });
    router.route("DELETE", "/notes/:id", [](auto *x) {
        auto id = skein::param<int64_t>(x, "id");
        auto gone = db().one<note>("DELETE FROM notes WHERE id = $1 RETURNING *", id);
        return skein::reply(x, 200, gone);
    });
    router.route("GET", "/metrics", skein_http_serve_metrics, nullptr);
    router.on_exception<skein::db_error>([](auto *x, const skein::db_error &error) {
        if (error.constraint() != "notes_title_key")
            throw;
        return skein_http_reply_problem(x, 409, "a note with that title exists");
    });

    skein_http_main_options options = SKEIN_HTTP_MAIN_OPTIONS_INIT;
    options.server = router.options(argv[1]);
    options.server.name = "notes";
    options.server.body_bytes_max = 65536;
    options.server.on_error = skein_http_errors_as_json;
    return skein::http_main<state>(options, url, argv[2]);
}
