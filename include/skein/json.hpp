// SPDX-License-Identifier: Apache-2.0
#ifndef SKEIN_JSON_HPP
#define SKEIN_JSON_HPP

// C++ values to and from JSON, through skein/json.h. The manual's page "Values in JSON and SQL"
// lists the types.

#include <array>
#include <cmath>
#include <cstdlib>
#include <memory>
#include <new>
#include <stdexcept>
#include <utility>

#include "skein/detail/values.hpp"
#include "skein/json.h"

namespace skein {

// JSON does not fit the type into which it is read.
class json_error : public std::runtime_error {
public:
    // `at` is where the wrong value begins, if that is known.
    json_error(std::string path, const std::string &problem, const char *at = nullptr)
        : std::runtime_error((path.empty() ? "the JSON" : path) + " " + problem),
          field_(std::move(path)), at_(at)
    {
    }
    explicit json_error(const skein_json_error &error)
        : std::runtime_error(error.text), field_(error.field), line_(error.line),
          column_(error.column)
    {
    }
    // The path to the wrong value, such as "user.tags[2]", or "" for the whole text.
    const std::string &field() const { return field_; }
    // Where that value is, as in skein_json_error.
    uint32_t line() const { return line_; }
    uint32_t column() const { return column_; }

    // This error with its position in `text`, from which the value was being read.
    json_error within(const char *text) const
    {
        if (!at_)
            return *this;
        skein_json_error place;
        skein_json_explain(text, at_, "", &place);
        json_error found(place);
        found.std::runtime_error::operator=(
            std::runtime_error(what() + (" (line " + std::to_string(place.line)) + ", column " +
                               std::to_string(place.column) + ")"));
        found.field_ = field_;
        return found;
    }

private:
    std::string field_;
    const char *at_ = nullptr;
    uint32_t line_ = 0, column_ = 0;
};

namespace detail {

template <class... Parts> struct pairs {
    std::tuple<Parts...> parts;
};
template <class T> inline constexpr bool is_pairs = false;
template <class... Parts> inline constexpr bool is_pairs<pairs<Parts...>> = true;

} // namespace detail

// An object for writing that needs no struct: object("user", user, "count", 3). It borrows the
// arguments that are variables.
template <class... Parts> detail::pairs<Parts...> object(Parts &&...keys_and_values)
{
    static_assert(sizeof...(Parts) % 2 == 0, "skein::object takes a key before each value");
    return {std::tuple<Parts...>(std::forward<Parts>(keys_and_values)...)};
}

template <class T> void write_json(skein_json *out, const char *key, const T &value);

namespace detail {

inline const char *key_text(const char *key) { return key; }
inline const char *key_text(const std::string &key) { return key.c_str(); }

// The key under which a struct is an alternative of a variant.
template <class T> const char *name_text(const T &)
{
    static_assert(has_fields<T>, "the alternatives of a variant are structs with SKEIN_FIELDS");
    static const std::string name(name_of<T>());
    return name.c_str();
}

inline bool has_nul(const char *) { return false; }
inline bool has_nul(const std::string &key) { return key.find('\0') != std::string::npos; }

template <class F> void for_each_pair(F &) {}
template <class F, class Key, class T, class... Rest>
void for_each_pair(F &fn, const Key &key, const T &value, const Rest &...rest)
{
    fn(key, value);
    for_each_pair(fn, rest...);
}

template <class T, class F> void for_each_member(const T &value, F fn)
{
    if constexpr (has_fields<T>)
        for_each_field(value, fn);
    else if constexpr (is_pairs<T>)
        std::apply([&](const auto &...parts) { for_each_pair(fn, parts...); }, value.parts);
    else
        for (const auto &[key, member] : value)
            fn(key, member);
}

template <class T> void write_object(skein_json *out, const char *key, const T &value);

} // namespace detail

// Writes any supported value, with a key as in skein/json.h.
template <class T> void write_json(skein_json *out, const char *key, const T &value)
{
    if constexpr (detail::is_null<T>) {
        skein_json_null(out, key);
    } else if constexpr (detail::is_optional<T>) {
        if (value)
            write_json(out, key, *value);
        else if (!key || !detail::is_optional<typename T::value_type>)
            skein_json_null(out, key);
    } else if constexpr (std::is_same_v<T, bool>) {
        skein_json_bool(out, key, value);
    } else if constexpr (std::is_integral_v<T> && std::is_signed_v<T>) {
        skein_json_int(out, key, value);
    } else if constexpr (std::is_integral_v<T>) {
        skein_json_uint(out, key, value);
    } else if constexpr (std::is_same_v<T, float>) {
        skein_json_real(out, key, detail::widen(value));
    } else if constexpr (std::is_floating_point_v<T>) {
        skein_json_real(out, key, static_cast<double>(value));
    } else if constexpr (detail::is_text<T>) {
        if (detail::is_null_text(value))
            return skein_json_null(out, key);
        std::string_view text(value);
        skein_json_text_bytes(out, key, text.data(), text.size());
    } else if constexpr (detail::is_time<T>) {
        skein_json_text(out, key, detail::format_time(value).c_str());
    } else if constexpr (std::is_same_v<T, raw_json>) {
        skein_json_raw(out, key, value.text.data(), value.text.size());
    } else if constexpr (std::is_same_v<T, std::vector<std::byte>>) {
        skein_json_base64(out, key, value.data(), value.size());
    } else if constexpr (std::is_enum_v<T>) {
        const char *name = detail::enumerator_name(value);
        if (!name)
            throw std::invalid_argument("a value of an enum is not among its SKEIN_ENUMERATORS");
        skein_json_text(out, key, name);
    } else if constexpr (detail::is_variant<T>) {
        skein_json_object(out, key);
        std::visit([&](const auto &one) { write_json(out, detail::name_text(one), one); }, value);
        skein_json_end(out);
    } else if constexpr (detail::is_vector<T> || detail::is_set<T> || detail::is_array<T>) {
        skein_json_array(out, key);
        for (const typename T::value_type &item : value)
            write_json(out, nullptr, item);
        skein_json_end(out);
    } else if constexpr (detail::has_fields<T> || detail::is_pairs<T> || detail::is_map<T>) {
        detail::write_object(out, key, value);
    } else {
        static_assert(detail::unsupported<T>,
                      "this type cannot be written as JSON; a struct needs SKEIN_FIELDS");
    }
}

namespace detail {

// A writer on the heap of C++. The library's own may refuse one node the memory, and a state
// machine must behave alike on all.
struct json_text {
    skein_json out;
    char first[768]; // most texts need no other block
    std::unique_ptr<char[]> block, outgrown; // the writer copies from one to the other

    json_text()
    {
        skein_json_init(&out);
        out.data = first;
        out.capacity = sizeof first;
        out.owner = this;
        out.alloc = [](void *owner, size_t bytes) -> void * {
            json_text &own = *static_cast<json_text *>(owner);
            own.outgrown = std::move(own.block);
            own.block.reset(new (std::nothrow) char[bytes]);
            return own.block.get();
        };
    }
    json_text(const json_text &) = delete;
    json_text &operator=(const json_text &) = delete;

    std::string finish() { return std::string(view()); }

    // The finished text, which this object owns.
    std::string_view view()
    {
        char why[SKEIN_WHY_BYTES_MAX];
        const char *text = nullptr;
        size_t bytes = 0;
        int rc = skein_json_finish(&out, &text, &bytes, why);
        if (rc == -SKEIN_ENOMEM)
            throw std::bad_alloc();
        if (rc < 0)
            throw std::runtime_error(why);
        return {text, bytes};
    }
};

// The C writer takes a key as a C string. So if a key of an object contains a NUL, its keys and
// values are written separately, and the object's text is put together from those pieces.
template <class T> std::string object_text(const T &value)
{
    std::string text;
    for_each_member(value, [&](const auto &key, const auto &member) {
        json_text name, alone;
        write_json(&name.out, nullptr, std::string(key));
        skein_json_object(&alone.out, nullptr);
        write_json(&alone.out, "", member);
        skein_json_end(&alone.out);
        std::string object = alone.finish(); // {"":VALUE}, or {} if the member is absent
        if (object != "{}")
            text += (text.empty() ? "" : ",") + name.finish() + object.substr(3, object.size() - 4);
    });
    return "{" + text + "}";
}

template <class T> void write_object(skein_json *out, const char *key, const T &value)
{
    if constexpr (!has_fields<T>) {
        bool any_nul = false;
        for_each_member(value, [&](const auto &name, const auto &) { any_nul |= has_nul(name); });
        if (any_nul) {
            std::string text = object_text(value);
            return skein_json_raw(out, key, text.data(), text.size());
        }
    }
    skein_json_object(out, key);
    for_each_member(value, [&](const auto &name, const auto &member) {
        write_json(out, key_text(name), member);
    });
    skein_json_end(out);
}

// Where a value lies. Its text is built only for an error.
struct json_path {
    const json_path *outer;
    const char *key; // or else the index
    size_t index;
    const char *object = nullptr; // where a struct begins, since its field may be missing
};

inline std::string path_text(const json_path *path)
{
    if (!path)
        return "";
    std::string text = path_text(path->outer);
    if (!path->key)
        return text + "[" + std::to_string(path->index) + "]";
    return text + (text.empty() ? "" : ".") + path->key;
}

// Where JSON comes from. A client can correct its request, so that is read strictly. A column is
// read in every form that a database gives to a value. A service's stored values and replies
// leave out the fields that are zero, and only a reply may have fields that the type lacks.
// A raw column is JSON into which the server has put the unencoded content of blobs.
enum class json_source { request, text, column, raw_column, stored, reply };

inline bool is_column(json_source source)
{
    return source == json_source::column || source == json_source::raw_column;
}

template <class T> void set_zero(T &value);

template <class... T> void zero_members([[maybe_unused]] const members<T...> &all)
{
    [[maybe_unused]] size_t i = 0;
    (set_zero(*static_cast<T *>(all.at[i++])), ...);
}

template <class T> void set_zero(T &value)
{
    if constexpr (has_fields<T>) {
        zero_members(value.skein_fields());
    } else if constexpr (is_variant<T>) {
        set_zero(value.template emplace<0>());
    } else if constexpr (is_array<T>) {
        for (auto &item : value)
            set_zero(item);
    } else {
        value = T{};
    }
}

inline std::string_view text_of(skein_json_value in) { return {in.text, in.bytes}; }

inline bool is_number(skein_json_value in)
{
    return in.text[0] == '-' || (in.text[0] >= '0' && in.text[0] <= '9');
}

// The text of a string. It lies in `buffer` only if the string has escapes.
inline std::string_view unquote(skein_json_value in, std::string &buffer)
{
    std::string_view inner(in.text + 1, in.bytes - 2);
    if (inner.find('\\') == inner.npos)
        return inner;
    buffer.resize(in.bytes);
    return {buffer.data(), skein_json_unquote(in, buffer.data())};
}

// The text of a string, or "" for another value.
inline std::string unquote(skein_json_value in)
{
    std::string buffer;
    return std::string(in.text[0] == '"' ? unquote(in, buffer) : "");
}

inline bool parse_hex(std::string_view text, std::vector<std::byte> &out_bytes)
{
    static constexpr auto values = [] {
        std::array<int8_t, 256> table{};
        for (size_t c = 0; c < table.size(); c++)
            table[c] = static_cast<int8_t>(
                std::string_view("0123456789abcdef").find(static_cast<char>(c)));
        return table;
    }();
    out_bytes.resize(text.size() / 2);
    std::byte *out = out_bytes.data();
    int all = 0; // negative after any other character
    for (; text.size() >= 2; text.remove_prefix(2)) {
        const int8_t high = values[static_cast<unsigned char>(text[0])];
        const int8_t low = values[static_cast<unsigned char>(text[1])];
        all |= high | low;
        *out++ = static_cast<std::byte>(high * 16 + low);
    }
    return all >= 0 && text.empty();
}

// Reads base64, or the form \x00ff that PostgreSQL gives to a bytea in JSON.
inline bool parse_bytes(std::string_view text, std::vector<std::byte> &out_bytes)
{
    if (text.substr(0, 2) == "\\x")
        return parse_hex(text.substr(2), out_bytes);
    text = text.substr(0, text.find_last_not_of('=') + 1);
    out_bytes.resize(text.size() * 3 / 4);
    return skein_json_decode_base64(text.data(), text.size(), out_bytes.data()) >= 0;
}

// A server breaks its base64 into lines, and always pads it. Text without the padding is the raw
// content of a blob, and would be decoded to other bytes.
inline bool parse_column_bytes(std::string text, std::vector<std::byte> &out_bytes)
{
    const size_t line_bytes = 76;
    if (text.find('\n') == line_bytes)
        text.erase(std::remove(text.begin(), text.end(), '\n'), text.end());
    return (text[0] == '\\' || text.size() % 4 == 0) && parse_bytes(text, out_bytes);
}

// A jsonb column writes a number out in full, so a few bytes with a huge exponent would make every
// later response huge, or be refused by the server without the field's name.
inline bool has_huge_number(skein_json_value in)
{
    const int64_t exponent_max = 1000;
    for (skein_json_value item{}; skein_json_next(in, &item);)
        if (has_huge_number(item))
            return true;
    decimal number;
    return is_number(in) && number.parse(text_of(in)) &&
           number.exponent > exponent_max + static_cast<int64_t>(in.bytes);
}

template <class T> bool read_real(skein_json_value in, json_source source, T &out_value)
{
    // The writer has the range of a double.
    std::conditional_t<std::is_same_v<T, float>, float, double> real = NAN;
    bool is_valid = false;
    if (is_number(in))
        is_valid = parse_number(text_of(in), real);
    else if (is_column(source)) // our writer stores NaN as null, and PostgreSQL as "NaN"
        is_valid = text_of(in) == "null" || (parse_all(unquote(in), real) && !std::isfinite(real));
    out_value = real;
    return is_valid;
}

// Returns false if `in` is of the wrong kind or out of range.
template <class T>
bool read_scalar(skein_json_value in, [[maybe_unused]] json_source source, T &out_value)
{
    if constexpr (std::is_same_v<T, bool>) {
        return (is_column(source) || !is_number(in)) && parse_text(text_of(in), out_value);
    } else if constexpr (std::is_integral_v<T>) {
        // The standard library parses no digits into a character type, such as char32_t.
        std::conditional_t<std::is_signed_v<T>, int64_t, uint64_t> wide = 0;
        auto is_plain = [&] { return text_of(in).find_first_of(".eE") == std::string_view::npos; };
        if (!parse_all(text_of(in), wide) &&
            ((source == json_source::request && !is_plain()) || !parse_number(text_of(in), wide)))
            return false;
        out_value = static_cast<T>(wide);
        return out_value == wide;
    } else if constexpr (std::is_floating_point_v<T>) {
        return read_real(in, source, out_value);
    } else if constexpr (std::is_same_v<T, std::vector<std::byte>>) {
        if (source == json_source::raw_column)
            throw json_error("", "is binary, so its blobs are not encoded; wrap each in TO_BASE64");
        if (source == json_source::column)
            return in.text[0] == '"' && parse_column_bytes(unquote(in), out_value);
        std::string buffer;
        return in.text[0] == '"' && parse_bytes(unquote(in, buffer), out_value);
    } else {
        if (is_column(source) && is_number(in)) // a numeric, as a string
            return parse_text(text_of(in), out_value);
        std::string buffer;
        return in.text[0] == '"' && parse_text(unquote(in, buffer), out_value);
    }
}

template <class T>
void read_json(skein_json_value in, json_source source, const json_path *path, T &out_value);

using reader = void(skein_json_value in, json_source source, const json_path *path, void *out);

template <class T>
void read_any(skein_json_value in, json_source source, const json_path *path, void *out)
{
    read_json(in, source, path, *static_cast<T *>(out));
}

// Where the item after `at` begins, or else the bracket that closes `outer`.
inline const char *next_token(skein_json_value outer, skein_json_value at)
{
    const char *next = at.text ? at.text + at.bytes : outer.text + 1;
    while (*next == ',' || *next <= ' ')
        next++;
    return next;
}

// Like skein_json_next, but only if the next key is spelled exactly like `name`.
inline bool take_key(skein_json_value outer, const std::string &name, skein_json_value &at)
{
    const char *next = next_token(outer, at);
    const size_t bytes = name.size() + 2;
    if (static_cast<size_t>(outer.text + outer.bytes - next) < bytes || next[0] != '"' ||
        next[bytes - 1] != '"' ||
        !std::equal(name.begin(), name.end(), next + 1, [](char a, char b) { return a == b; }))
        return false;
    at = {next, bytes};
    return true;
}

// Sets `found` to the value of each field in `in`, and returns the last item of `in`.
inline skein_json_value find_fields(skein_json_value in, json_source source, const json_path *path,
                                    const field_list &list, skein_json_value *found)
{
    const size_t count = list.names.size();
    skein_json_value at{};
    std::string buffer;
    for (size_t expected = 0;;) {
        // Most keys come in the order of the fields or of their names, and have no escapes.
        const bool is_sorted = source == json_source::stored || source == json_source::reply;
        if (list.is_plain && expected < count) {
            const size_t index = is_sorted ? list.order[expected] : expected;
            if (take_key(in, list.names[index], at)) {
                skein_json_next(in, &at);
                found[index] = at;
                expected++;
                continue;
            }
        }
        if (!skein_json_next(in, &at))
            return at;
        std::string_view key = unquote(at, buffer);
        skein_json_next(in, &at);
        bool is_known = false;
        for (size_t i = 0; i < count; i++) {
            const size_t index = is_sorted ? list.order[i] : i;
            if (list.names[index] == key) {
                found[index] = at;
                is_known = true;
                expected = i + 1;
            }
        }
        if (!is_known && source == json_source::stored)
            throw json_error(path_text(path), "has the unknown field " + std::string(key), in.text);
    }
}

// Returns like find_fields.
template <class... T>
skein_json_value read_members(skein_json_value in, json_source source, const json_path *path,
                              const field_list &list, [[maybe_unused]] const members<T...> &all)
{
    skein_json_value found[sizeof...(T) + 1] = {};
    const skein_json_value last = find_fields(in, source, path, list, found);
    [[maybe_unused]] json_path inner{path, nullptr, 0, in.text};
    [[maybe_unused]] size_t i = 0;
    ((inner.key = list.names[i].c_str(),
      read_json(found[i], source, &inner, *static_cast<T *>(all.at[i])), i++),
     ...);
    return last;
}

// Of a repeated key the last value counts, as in PostgreSQL. `in` may reach beyond the object,
// and is cut to it.
template <class T>
void read_object(skein_json_value &in, json_source source, const json_path *path, T &out_value)
{
    skein_json_value at{};
    if constexpr (is_map<T>) {
        out_value.clear();
        while (skein_json_next(in, &at)) {
            const std::string key = unquote(at);
            json_path inner{path, key.c_str(), 0};
            skein_json_next(in, &at);
            if constexpr (std::is_same_v<typename T::key_type, std::string>)
                read_json(at, source, &inner, out_value[key]);
            else
                read_json(at, source, &inner, out_value[inner.key]);
        }
    } else {
        at = read_members(in, source, path, fields_of<T>(), out_value.skein_fields());
    }
    in.bytes = static_cast<size_t>(next_token(in, at) + 1 - in.text);
}

// Reads the item after `at`, and returns false if there is none. Reading an object finds its end,
// which saves a pass over it.
template <class T>
bool read_element(skein_json_value in, skein_json_value &at, json_source source,
                  const json_path *path, T &out_items)
{
    using Item = typename T::value_type;
    const json_path inner{path, nullptr, out_items.size()};
    if constexpr (is_map<Item> || has_fields<Item>) {
        if (const char *next = next_token(in, at); *next == '{') {
            Item item{};
            at = {next, static_cast<size_t>(in.text + in.bytes - next)};
            read_object(at, source, &inner, item);
            out_items.push_back(std::move(item));
            return true;
        }
    }
    if (!skein_json_next(in, &at))
        return false;
    if constexpr (std::is_same_v<Item, std::string>) {
        read_json(at, source, &inner, out_items.emplace_back());
    } else {
        Item item{};
        read_json(at, source, &inner, item);
        out_items.push_back(std::move(item));
    }
    return true;
}

// Reads a set, which drops repeated items, or an array of exactly its size.
template <class T>
bool read_collection(skein_json_value in, json_source source, const json_path *path, T &out_value)
{
    std::vector<typename T::value_type> items;
    if (in.text[0] != '[')
        return false;
    for (skein_json_value at{}; read_element(in, at, source, path, items);)
        continue;
    if constexpr (is_set<T>)
        out_value = T(std::make_move_iterator(items.begin()), std::make_move_iterator(items.end()));
    else if (items.size() == out_value.size())
        std::move(items.begin(), items.end(), out_value.begin());
    return is_set<T> || items.size() == out_value.size();
}

template <class... Structs>
bool read_variant(skein_json_value in, json_source source, const json_path *path,
                  std::variant<Structs...> &out_value)
{
    skein_json_value at{};
    if (in.text[0] != '{' || !skein_json_next(in, &at))
        return false;
    const std::string name = unquote(at);
    const json_path inner{path, name.c_str(), 0};
    skein_json_next(in, &at);
    skein_json_value more = at;
    return !skein_json_next(in, &more) &&
           ((name == name_of<Structs>() &&
             (read_json(at, source, &inner, out_value.template emplace<Structs>()), true)) ||
            ...);
}

// Returns like read_scalar.
template <class T>
bool read_present(skein_json_value in, json_source source, [[maybe_unused]] const json_path *path,
                  T &out_value)
{
    if constexpr (std::is_same_v<T, raw_json>) {
        if (source == json_source::request && has_huge_number(in))
            throw json_error(path_text(path), "must have no number with an exponent above 1000",
                             in.text);
        out_value.text.resize(in.bytes);
        out_value.text.resize(skein_json_compact(in, out_value.text.data()));
    } else if constexpr (is_vector<T> && !std::is_same_v<T, std::vector<std::byte>>) {
        if (in.text[0] != '[')
            return false;
        out_value.clear();
        for (skein_json_value at{}; read_element(in, at, source, path, out_value);)
            continue;
    } else if constexpr (is_set<T> || is_array<T>) {
        return read_collection(in, source, path, out_value);
    } else if constexpr (is_variant<T>) {
        return read_variant(in, source, path, out_value);
    } else if constexpr (is_map<T> || has_fields<T>) {
        if (in.text[0] != '{')
            return false;
        read_object(in, source, path, out_value);
    } else {
        return read_scalar(in, source, out_value);
    }
    return true;
}

// All structs have the same description in a message.
struct any_struct {
    SKEIN_FIELDS()
};

[[noreturn]] inline void refuse(skein_json_value in, const json_path *path,
                                std::string (*describe)(std::string_view refused))
{
    if (!in.text)
        throw json_error(path_text(path), "is missing", path ? path->object : nullptr);
    const std::string refused = is_number(in) ? std::string(text_of(in)) : unquote(in);
    throw json_error(path_text(path), "must be " + describe(refused), in.text);
}

// `in` has no text for a key that is absent.
template <class T>
void read_json(skein_json_value in, json_source source, const json_path *path, T &out_value)
{
    if (!in.text && (source == json_source::stored || source == json_source::reply))
        return set_zero(out_value);
    if constexpr (is_optional<T>) {
        if (in.text && (text_of(in) != "null" || is_optional<typename T::value_type>)) {
            out_value = T(std::in_place);
            read_json(in, source, path, *out_value);
        } else if (in.text) {
            out_value.reset();
        }
    } else if (!in.text || !read_present(in, source, path, out_value)) {
        refuse(in, path, describe_type<std::conditional_t<has_fields<T>, any_struct, T>>);
    }
}

inline skein_json_value parse_value(std::string_view text)
{
    skein_json_value in;
    skein_json_error error;
    if (skein_json_parse_why(text.data(), text.size(), &in, &error) < 0)
        throw json_error(error);
    return in;
}

inline void read_placed(const char *text, skein_json_value in, json_source source,
                        const json_path *path, reader *read, void *out)
{
    try {
        read(in, source, path, out);
    } catch (const json_error &error) {
        throw error.within(text);
    }
}

// Reads `in`, which lies within `text`.
template <class T>
T read_within(const char *text, skein_json_value in, json_source source,
              const json_path *path = nullptr)
{
    T value{};
    read_placed(text, in, source, path, read_any<T>, __builtin_addressof(value));
    return value;
}

template <class T> T parse_json(std::string_view text, json_source source)
{
    return read_within<T>(text.data(), parse_value(text), source);
}

} // namespace detail

template <class T> std::string to_json(const T &value)
{
    detail::json_text text;
    write_json(&text.out, nullptr, value);
    return text.finish();
}

// Throws json_error.
template <class T> T from_json(std::string_view text)
{
    return detail::parse_json<T>(text, detail::json_source::text);
}

} // namespace skein

#endif
