// SPDX-License-Identifier: Apache-2.0
#ifndef SKEIN_DB_HPP
#define SKEIN_DB_HPP

// skein/db.h with C++ values and lambdas, as the manual's page "A REST service in C++" explains.
// Unlike skein/skein.hpp, it throws when a call fails: db_error for the database's errors, and
// std::logic_error for a row that does not fit its type.

#include <exception>

#include "skein/detail/sql_values.hpp"

namespace skein
{

class db_error : public call_error
{
  public:
    explicit db_error(const skein_db_error &source)
        : call_error(source.code, source.text), details_(source)
    {
    }
    // These are "" if the server has not named them.
    std::string_view sqlstate() const
    {
        return details_.state;
    }
    std::string_view constraint() const
    {
        return skein_db_error_constraint(&details_);
    }
    std::string_view table() const
    {
        return skein_db_error_table(&details_);
    }
    std::string_view column() const
    {
        return skein_db_error_column(&details_);
    }
    const skein_db_error &details() const
    {
        return details_;
    }

    void write_for_log(char *out_text, size_t bytes) const noexcept override
    {
        if (!details_.may_quote_values)
            return call_error::write_for_log(out_text, bytes);
        std::snprintf(out_text, bytes,
                      "rejected values: sqlstate=%s table=%s column=%s constraint=%s",
                      details_.state, table().data(), column().data(), constraint().data());
    }

  private:
    skein_db_error details_;
};

// A time as the text "2026-11-20 21:00:00", in UTC and with microseconds if it has any. MariaDB,
// MySQL and SQLite get a time_point in that form anyway.
template <class Unit>
std::string
sql_time(std::chrono::time_point<std::chrono::system_clock, Unit> time)
{
    return detail::format_sql_time(time);
}

template <class Time>
std::optional<std::string>
sql_time(const std::optional<Time> &time)
{
    return time ? std::optional(sql_time(*time)) : std::nullopt;
}

// The calls that a database and a transaction have in common. Each runs one statement, with `args`
// as $1, $2 and so on.
class statements
{
  public:
    // Returns the number of rows that were changed or returned.
    template <class... Args> int64_t exec(const std::string &sql, const Args &...args) const
    {
        detail::sql_params<Args...> params(dialect(), args...);
        const skein_db_value *values = params.values.data();
        skein_db_error error;
        return check(pool_ ? skein_db_pool_query(pool_, sql.c_str(), values, sizeof...(Args),
                                                 nullptr, nullptr, &error, limit_ns())
                           : skein_db_exec(conn_, sql.c_str(), values, sizeof...(Args), limit_ns()),
                     error);
    }

    // A Row is a struct with SKEIN_FIELDS, a std::tuple, or the type of a single column.
    template <class Row, class... Args>
    std::vector<Row> all(const std::string &sql, const Args &...args) const
    {
        std::vector<Row> rows;
        detail::row_reader<Row> read(dialect());
        collect([&](const skein_db_row &row) { rows.push_back(read(row)); }, sql, args...);
        return rows;
    }

    // Returns the first row, if there is one.
    template <class Row, class... Args>
    std::optional<Row> maybe(const std::string &sql, const Args &...args) const
    {
        std::optional<Row> first;
        auto take = [&](const skein_db_row &row) {
            if (!first)
                first.emplace(detail::row_reader<Row>(dialect())(row));
        };
        collect(take, sql, args...);
        return first;
    }

    // Returns the first row. If there is none it throws -SKEIN_ENOTFOUND, which answers 404.
    template <class Row, class... Args> Row one(const std::string &sql, const Args &...args) const
    {
        if (std::optional<Row> first = maybe<Row>(sql, args...))
            return std::move(*first);
        throw db_error(
            {-SKEIN_ENOTFOUND, "", 0, false, "the statement has no row", "", "", "", false, {}});
    }

    // Streams the rows to fn, which takes a Row or one parameter for each column, and may wait. The
    // connection is in use meanwhile, so fn cannot run statements in the same transaction.
    template <class F, class... Args>
    void each(F &&fn, const std::string &sql, const Args &...args) const
    {
        using taken = detail::row_of<decltype(std::function(std::declval<F>()))>;
        detail::row_reader<typename taken::type> read(dialect());
        auto take = [&](const skein_db_row &row) {
            if constexpr (taken::is_spread)
                std::apply(fn, read(row));
            else
                fn(read(row));
        };
        pooled_db own;
        skein_db_error error;
        uint64_t deadline_ns = limit_ns();
        if (pool_)
            check(skein_db_acquire(pool_, own.out(), &error, deadline_ns), error);
        scan(pool_ ? own.get() : conn_, take, deadline_ns, sql, args...);
    }

    // Returns all rows as an array of objects, as skein_db_json_rows writes it.
    template <class... Args> raw_json json_rows(const std::string &sql, const Args &...args) const
    {
        return as_json(skein_db_pool_json_rows, skein_db_json_rows, sql, args...);
    }

    // Returns the first row as an object, and throws like one().
    template <class... Args> raw_json json_row(const std::string &sql, const Args &...args) const
    {
        return as_json(skein_db_pool_json_row, skein_db_json_row, sql, args...);
    }

  protected:
    statements(skein_db *conn, uint64_t timeout_ns) : conn_(conn), timeout_ns_(timeout_ns)
    {
    }
    uint64_t limit_ns() const
    {
        return skein_deadline_in(timeout_ns_);
    }

    // `error` is set only by a call on the pool.
    int64_t check(int64_t rc, const skein_db_error &error) const
    {
        if (rc < 0)
            throw db_error(pool_ ? error : *skein_db_last_error(conn_));
        return rc;
    }

    skein_db_pool *pool_ = nullptr; // or else the connection
    skein_db *conn_;
    uint64_t timeout_ns_;

  private:
    skein_db_kind dialect() const
    {
        return pool_ ? skein_db_pool_dialect(pool_) : skein_db_dialect(conn_);
    }

    template <class F, class... Args>
    void scan(skein_db *conn, F &take, uint64_t deadline_ns, const std::string &sql,
              const Args &...args) const
    {
        detail::sql_params<Args...> params(dialect(), args...);
        int rc =
            skein_db_query(conn, sql.c_str(), params.values.data(), sizeof...(Args), deadline_ns);
        try {
            for (skein_db_row row; rc >= 0 && (rc = skein_db_next(conn, &row, deadline_ns)) > 0;)
                take(row);
        } catch (...) {
            // The transaction may go on. A pooled connection drops its rows when it is released.
            if (!pool_)
                (void)!skein_db_finish(conn, deadline_ns);
            throw;
        }
        if (rc < 0)
            throw db_error(*skein_db_last_error(conn));
    }

    // Like scan, but `take` does not wait, so the statement may share a connection.
    template <class F, class... Args>
    void collect(F take, const std::string &sql, const Args &...args) const
    {
        if (!pool_)
            return scan(conn_, take, limit_ns(), sql, args...);
        struct job {
            F &fn;
            std::exception_ptr thrown;
        } pending{take, nullptr};
        auto on_row = [](void *arg, size_t, const skein_db_row *row) {
            job *own = static_cast<job *>(arg);
            try {
                if (!own->thrown)
                    own->fn(*row);
            } catch (...) {
                own->thrown = std::current_exception();
            }
        };
        detail::sql_params<Args...> params(dialect(), args...);
        skein_db_error error;
        check(skein_db_pool_query(pool_, sql.c_str(), params.values.data(), sizeof...(Args), on_row,
                                  &pending, &error, limit_ns()),
              error);
        if (pending.thrown)
            std::rethrow_exception(pending.thrown);
    }

    template <class OnPool, class OnConnection, class... Args>
    raw_json as_json(OnPool on_pool, OnConnection on_connection, const std::string &sql,
                     const Args &...args) const
    {
        detail::sql_params<Args...> params(dialect(), args...);
        const skein_db_value *values = params.values.data();
        detail::json_text text;
        skein_db_error error;
        check(pool_ ? on_pool(pool_, &text.out, nullptr, sql.c_str(), values, sizeof...(Args),
                              &error, limit_ns())
                    : on_connection(conn_, &text.out, nullptr, sql.c_str(), values, sizeof...(Args),
                                    limit_ns()),
              error);
        return {text.finish()};
    }
};

// An open transaction, which exists while its lambda runs.
class transaction : public statements, detail::immovable
{
  public:
    skein_db *get() const
    {
        return conn_;
    }

    // Runs fn(transaction &) in a savepoint, and returns its result. An exception undoes only the
    // savepoint, so the transaction can go on if it is caught.
    template <class F> auto transact(F &&fn)
    {
        struct undo {
            skein_db *conn;
            unsigned depth;
            ~undo()
            {
                while (skein_db_depth(conn) > depth)
                    skein_db_rollback(conn);
            }
        } unless_committed{conn_, skein_db_depth(conn_)};
        check(skein_db_begin(conn_, 0, limit_ns()), {});
        if constexpr (std::is_void_v<decltype(fn(*this))>) {
            fn(*this);
            check(skein_db_commit(conn_, limit_ns()), {});
        } else {
            auto result = fn(*this);
            check(skein_db_commit(conn_, limit_ns()), {});
            return result;
        }
    }

  private:
    friend class database;
    explicit transaction(skein_db *conn) : statements(conn, SKEIN_NEVER)
    {
    }
};

// A pool of connections. It belongs to one shard, so make it a member of the shard's state.
class database : public statements
{
  public:
    // It does not connect yet. A bad URL or option throws std::invalid_argument.
    explicit database(const std::string &url,
                      const skein_db_pool_options &options = SKEIN_DB_POOL_OPTIONS_INIT)
        : statements(nullptr, 30'000'000'000)
    {
        char why[SKEIN_WHY_BYTES_MAX];
        if (skein_db_pool_open_why(owned_.out(), url.c_str(), &options, why) < 0)
            throw std::invalid_argument(why);
        pool_ = owned_.get();
    }
    skein_db_pool *get() const
    {
        return pool_;
    }

    // Limits each statement, and each transaction with its retries. The default is 30 s.
    void set_timeout(uint64_t timeout_ns)
    {
        timeout_ns_ = timeout_ns;
    }

    // skein_db_pool_share, which applies to all calls except each() and transact(). It takes
    // effect only if the pool's options have db.skips_reset.
    void share(const skein_db_share_options &options = SKEIN_DB_SHARE_OPTIONS_INIT)
    {
        detail::require(skein_db_pool_share(pool_, &options), "share", "the connections");
    }

    // skein_db_pool_migrate. Returns the number of files that were applied.
    int migrate(const std::string &directory, uint64_t deadline_ns = SKEIN_NEVER)
    {
        char why[SKEIN_WHY_BYTES_MAX];
        int rc = skein_db_pool_migrate(pool_, directory.c_str(), why, deadline_ns);
        if (rc < 0)
            throw call_error(rc, why);
        return rc;
    }

    // skein_db_transact: runs fn(transaction &), commits, and returns fn's result, whatever that
    // is. An exception rolls back, releases the connection, and reaches the caller. After a
    // db_error that is safe to retry, fn runs again, so it must have no effects outside the
    // database.
    template <class F> auto transact(F &&fn, uint32_t flags = 0) const
    {
        using result_type = std::decay_t<std::invoke_result_t<F &, transaction &>>;
        if constexpr (std::is_void_v<result_type>) {
            run(std::ref(fn), flags);
        } else {
            std::optional<result_type> result;
            run([&](transaction &open) { result.emplace(fn(open)); }, flags);
            return std::move(*result);
        }
    }

  private:
    void run(const std::function<void(transaction &)> &body, uint32_t flags) const
    {
        struct job {
            const std::function<void(transaction &)> &fn;
            std::exception_ptr thrown;
            int code;
        } pending{body, nullptr, 0};
        auto attempt = [](skein_db *conn, void *arg) {
            job *own = static_cast<job *>(arg);
            transaction open(conn);
            try {
                own->fn(open);
                own->code = 0;
            } catch (const db_error &error) {
                own->thrown = std::current_exception();
                own->code = error.code();
            } catch (...) {
                own->thrown = std::current_exception();
                own->code = -ENOTRECOVERABLE;
            }
            return own->code;
        };
        skein_db_error error;
        int rc = skein_db_transact(pool_, flags, attempt, &pending, &error, limit_ns());
        // A later attempt may have failed before it got to the lambda.
        if (rc < 0 && rc == pending.code)
            std::rethrow_exception(pending.thrown);
        check(rc, error);
    }

    db_pool owned_;
};

} // namespace skein

#endif
