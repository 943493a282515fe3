// SPDX-License-Identifier: Apache-2.0
#ifndef SKEIN_DETAIL_SQL_VALUES_HPP
#define SKEIN_DETAIL_SQL_VALUES_HPP

// A part of skein/db.hpp: C++ values as the parameters of a statement, and from its rows.

#include <array>
#include <cstring>
#include <forward_list>
#include <functional>

#include "skein/json.hpp"
#include "skein/skein.hpp"

namespace skein::detail
{

template <class T>
inline constexpr bool is_blob =
    std::is_same_v<T, std::vector<std::byte>> || std::is_same_v<T, std::vector<unsigned char>>;

// Whether a T is stored as JSON text.
template <class T> inline constexpr bool is_document = has_fields<T> || is_map<T> || is_pairs<T>;
template <class T> inline constexpr bool is_document<std::optional<T>> = is_document<T>;
template <class T>
inline constexpr bool is_document<std::vector<T>> = is_document<T> || (is_vector<T> && !is_blob<T>);

// The type within any optionals and vectors, other than a blob's.
template <class T> struct item_of {
    using type = T;
};
template <class T> struct item_of<std::optional<T>> : item_of<T> {
};
template <class T> struct item_of<std::vector<T>> {
    using type =
        std::conditional_t<is_blob<std::vector<T>>, std::vector<T>, typename item_of<T>::type>;
};

// ---- parameters ----

// The form that MariaDB's DATETIME takes, and that sorts rightly among the texts of SQLite's
// CURRENT_TIMESTAMP and datetime(). They have no infinity, so a limit is a date if they can hold
// it.
template <class Time>
std::string
format_sql_time(Time time)
{
    if (!has_near_limits<Time> && is_infinite(time))
        return format_time(time);
    std::string text = format_date(time);
    text[text.find('T')] = ' ';
    return text.substr(0, std::min(text.find(".000000"), text.find('Z')));
}

// Holds the text that parameters are converted to. All other bytes are borrowed.
class sql_texts
{
  public:
    explicit sql_texts(skein_db_kind dialect) : dialect_(dialect)
    {
    }

    template <class T> skein_db_value convert(const T &value)
    {
        if constexpr (std::is_same_v<T, skein_db_value>) {
            return value;
        } else if constexpr (is_null<T>) {
            return skein_db_null();
        } else if constexpr (is_optional<T>) {
            return value ? convert(*value) : skein_db_null();
        } else if constexpr (std::is_integral_v<T>) {
            auto integer = static_cast<int64_t>(value);
            if (integer >= 0 || std::is_signed_v<T>)
                return skein_db_int(integer);
            return skein_db_uint(static_cast<uint64_t>(value), kept_.emplace_front(20, '0').data());
        } else if constexpr (std::is_same_v<T, float>) {
            // MariaDB compares a FLOAT column as a double, so only the exact value finds its row.
            return skein_db_real(dialect_ == SKEIN_DB_MYSQL ? value : widen(value));
        } else if constexpr (std::is_floating_point_v<T>) {
            return skein_db_real(static_cast<double>(value));
        } else if constexpr (is_text<T>) {
            return is_null_text(value) ? skein_db_null() : borrow(value);
        } else if constexpr (is_time<T>) {
            return keep(dialect_ == SKEIN_DB_POSTGRES ? format_time(value, true)
                                                      : format_sql_time(value));
        } else if constexpr (is_blob<T>) {
            return skein_db_blob(value.data(), value.size());
        } else if constexpr (std::is_same_v<T, raw_json>) {
            return borrow(value.text);
        } else if constexpr (is_document<T>) {
            return keep(to_json(value));
        } else if constexpr (is_vector<T>) {
            std::vector<skein_db_value> items;
            for (const typename T::value_type &item : value)
                items.push_back(convert(item));
            std::string text(skein_db_array_format(items.data(), items.size(), nullptr, 0), '\0');
            skein_db_array_format(items.data(), items.size(), text.data(), text.size());
            return keep(std::move(text));
        } else {
            static_assert(unsupported<T>,
                          "this type cannot be a parameter; a struct needs SKEIN_FIELDS");
        }
    }

  private:
    static skein_db_value borrow(std::string_view text)
    {
        return skein_db_text_bytes(text.data(), text.size());
    }
    skein_db_value keep(std::string text)
    {
        return borrow(kept_.emplace_front(std::move(text)));
    }

    skein_db_kind dialect_;
    std::forward_list<std::string> kept_;
};

template <class... Args> struct sql_params : immovable {
    explicit sql_params(skein_db_kind dialect, const Args &...args)
        : texts(dialect), values{texts.convert(args)...}
    {
    }

    sql_texts texts;
    std::array<skein_db_value, sizeof...(Args)> values;
};

// ---- columns ----

// A row does not fit the program's type, which is the program's mistake. The text has no values.
[[noreturn]] inline void
refuse_column(const char *name, const std::string &problem)
{
    throw std::logic_error(std::string("the column \"") + name + "\" " + problem);
}

template <class T>
void read_column(const skein_db_value &in, const char *name, T &out_value,
                 json_source source = json_source::column);

template <class T>
bool
read_array(std::string text, const char *name, T &out_items)
{
    skein_db_array array;
    skein_db_value in;
    int rc;
    out_items.clear();
    for (skein_db_array_init(&array, text.data()); (rc = skein_db_array_next(&array, &in)) > 0;) {
        if (is_blob<typename item_of<T>::type> && in.type == SKEIN_DB_TEXT) {
            ssize_t bytes = skein_db_bytea_decode(text.data() + (in.data - text.data()), in.bytes);
            if (bytes < 0)
                return false;
            in.bytes = static_cast<size_t>(bytes);
        }
        typename T::value_type item{};
        read_column(in, name, item);
        out_items.push_back(std::move(item));
    }
    return rc == 0;
}

// Returns false if the value is of the wrong kind or out of range.
template <class T>
bool
read_bytes(std::string_view in, const char *name, T &out_value, [[maybe_unused]] json_source source)
{
    (void)name;
    if constexpr (is_blob<T>) {
        const auto *begin = reinterpret_cast<const typename T::value_type *>(in.data());
        out_value.assign(begin, begin + in.size());
    } else if constexpr (std::is_same_v<T, raw_json>) {
        out_value.text = in;
    } else if constexpr (is_document<T>) {
        out_value = parse_json<T>(in, source);
    } else if constexpr (is_vector<T>) {
        if (in.empty() || in.back() != ']')
            return read_array(std::string(in), name, out_value);
        out_value = parse_json<T>(in, source);
    } else if constexpr (std::is_arithmetic_v<T> && !std::is_same_v<T, bool>) {
        return parse_number(in, out_value);
    } else {
        return parse_text(in, out_value);
    }
    return true;
}

template <class T>
bool
read_number(const skein_db_value &in, T &out_value)
{
    if constexpr (std::is_floating_point_v<T>) {
        // A cast would round a second time, and turn what is too large into infinity.
        if (std::is_same_v<T, float> && in.type == SKEIN_DB_REAL)
            return parse_number(digits_of(in.real), out_value);
        out_value = in.type == SKEIN_DB_INT ? static_cast<T>(in.integer) : static_cast<T>(in.real);
        return true;
    } else if constexpr (std::is_integral_v<T>) {
        if (in.type == SKEIN_DB_INT)
            return narrow(in.integer, out_value);
        // From 2^53 on, a double may be the rounded form of another integer.
        return std::fabs(in.real) < 0x1p53 && std::trunc(in.real) == in.real &&
               narrow(static_cast<int64_t>(in.real), out_value);
    } else {
        return false;
    }
}

template <class T>
void
read_column(const skein_db_value &in, const char *name, T &out_value, json_source source)
{
    if constexpr (is_optional<T>) {
        out_value = in.type == SKEIN_DB_NULL ? T() : T(std::in_place);
        if (out_value)
            read_column(in, name, *out_value, source);
    } else {
        if (in.type == SKEIN_DB_NULL)
            refuse_column(name, "has a NULL; read it as a std::optional");
        bool is_number = in.type == SKEIN_DB_INT || in.type == SKEIN_DB_REAL;
        try {
            if (is_number ? read_number(in, out_value)
                          : read_bytes({in.data, in.bytes}, name, out_value, source))
                return;
        } catch (const json_error &error) {
            refuse_column(name, std::string("does not fit its type: ") + error.what());
        }
        refuse_column(name, "is not " + describe_type<T>({in.data, in.bytes}) +
                                "; change its type, or cast it in SQL");
    }
}

// ---- rows ----

// Ignores case and underscores, so that created_at is createdAt.
inline bool
is_same_name(const char *a, const char *b)
{
    auto lower = [](char c) { return c >= 'A' && c <= 'Z' ? c - 'A' + 'a' : c; };
    for (;; a++, b++) {
        a += std::strspn(a, "_");
        b += std::strspn(b, "_");
        if (!*a || lower(*a) != lower(*b))
            return !*a && !*b;
    }
}

inline size_t
find_column(const skein_db_row &row, const char *name)
{
    size_t found = row.count;
    for (size_t i = 0; i < row.count; i++) {
        if (!is_same_name(row.names[i], name))
            continue;
        if (found < row.count)
            refuse_column(name, "is in the result twice; rename one with AS");
        found = i;
    }
    if (found == row.count)
        refuse_column(name, "is not in the result; select it, or name one with AS");
    return found;
}

inline void
require_columns(const skein_db_row &row, size_t count)
{
    if (row.count != count)
        throw std::logic_error("the result has " + std::to_string(row.count) + " columns, but " +
                               std::to_string(count) + " are read");
}

// Reads the rows of one result: a struct by name, a tuple in order, or else a single column.
template <class T> class row_reader
{
  public:
    explicit row_reader(skein_db_kind dialect) : dialect_(dialect)
    {
    }

    T operator()(const skein_db_row &row)
    {
        T value{};
        size_t index = 0;
        auto read = [&](size_t i, auto &part) { read_value(row.values[i], row.names[i], part); };
        if constexpr (has_fields<T>) {
            for_each_field(value, [&](const char *name, auto &member) {
                if (index == columns_.size())
                    columns_.push_back(find_column(row, name));
                read(columns_[index++], member);
            });
        } else if constexpr (is_tuple<T>) {
            require_columns(row, std::tuple_size_v<T>);
            std::apply([&](auto &...part) { (read(index++, part), ...); }, value);
        } else {
            require_columns(row, 1);
            read(index, value);
        }
        return value;
    }

  private:
    template <class Part>
    void read_value(const skein_db_value &in, const char *name, Part &out_part)
    {
        using item = typename item_of<Part>::type;
        if constexpr (std::is_same_v<item, std::string> || std::is_same_v<item, raw_json>) {
            // In a column such as DECIMAL or JSON, SQLite turns the text "19.99" into a number.
            if (dialect_ == SKEIN_DB_SQLITE &&
                (in.type == SKEIN_DB_INT || in.type == SKEIN_DB_REAL)) {
                std::string text = in.type == SKEIN_DB_INT ? to_json(in.integer) : to_json(in.real);
                return read_column(skein_db_text(text.c_str()), name, out_part);
            }
        }
        // MariaDB copies a blob into JSON as it is, and shows that by making the result binary.
        bool is_raw = dialect_ == SKEIN_DB_MYSQL && in.type == SKEIN_DB_BLOB;
        read_column(is_time<item> ? skein_db_as_iso(&in) : in, name, out_part,
                    is_raw ? json_source::raw_column : json_source::column);
    }

    skein_db_kind dialect_;
    std::vector<size_t> columns_;
};

// What a function takes for a row: its only parameter, or a tuple of them all.
template <class Function> struct row_of;
template <class Result, class... Parts> struct row_of<std::function<Result(Parts...)>> {
    using type = std::tuple<std::decay_t<Parts>...>;
    static constexpr bool is_spread = true;
};
template <class Result, class Part> struct row_of<std::function<Result(Part)>> {
    using type = std::decay_t<Part>;
    static constexpr bool is_spread = false;
};

} // namespace skein::detail

#endif
