// SPDX-License-Identifier: Apache-2.0
#ifndef SKEIN_JSON_HPP
#define SKEIN_JSON_HPP

// C++ values to JSON through skein/json.h, and from JSON through jansson. The manual's page "A REST
// service in C++" lists the types.

#include <cmath>
#include <cstdlib>
#include <memory>
#include <new>
#include <stdexcept>
#include <utility>

#include <jansson.h>

#include "skein/detail/values.hpp"
#include "skein/json.h"

namespace skein {

// JSON does not fit the type into which it is read.
class json_error : public std::runtime_error {
public:
    json_error(std::string path, const std::string &problem)
        : std::runtime_error((path.empty() ? "the JSON" : path) + " " + problem),
          field_(std::move(path))
    {
    }
    // The path to the wrong value, such as "user.tags[2]", or "" for the whole text.
    const std::string &field() const { return field_; }

private:
    std::string field_;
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

// The double with the same shortest digits, so that 19.99f is not written as 19.989999771118164.
inline double widen(float value)
{
    char text[32];
    double wide = value;
    std::from_chars(text, std::to_chars(text, text + sizeof(text), value).ptr, wide);
    return wide;
}

inline void write_pairs(skein_json *) {}
template <class Key, class T, class... Rest>
void write_pairs(skein_json *out, const Key &key, const T &value, const Rest &...rest)
{
    write_json(out, key_text(key), value);
    write_pairs(out, rest...);
}

template <class T> void write_members(skein_json *out, const T &value)
{
    if constexpr (has_fields<T>)
        for_each_field(value, [&](const char *key, auto &member) { write_json(out, key, member); });
    else if constexpr (is_pairs<T>)
        std::apply([&](const auto &...parts) { write_pairs(out, parts...); }, value.parts);
    else
        for (const auto &[key, member] : value)
            write_json(out, key_text(key), member);
}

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
    } else if constexpr (detail::is_vector<T>) {
        skein_json_array(out, key);
        for (const typename T::value_type &item : value)
            write_json(out, nullptr, item);
        skein_json_end(out);
    } else if constexpr (detail::has_fields<T> || detail::is_pairs<T> || detail::is_map<T>) {
        skein_json_object(out, key);
        detail::write_members(out, value);
        skein_json_end(out);
    } else {
        static_assert(detail::unsupported<T>,
                      "this type cannot be written as JSON; a struct needs SKEIN_FIELDS");
    }
}

namespace detail {

// A writer on the heap.
struct json_text {
    skein_json out;
    json_text() { skein_json_init(&out); }
    json_text(const json_text &) = delete;
    json_text &operator=(const json_text &) = delete;
    ~json_text() { skein_json_deinit(&out); }

    std::string finish()
    {
        char why[SKEIN_WHY_BYTES_MAX];
        const char *text = nullptr;
        size_t bytes = 0;
        if (skein_json_finish(&out, &text, &bytes, why) < 0)
            throw std::runtime_error(why);
        return {text, bytes};
    }
};

struct json_release {
    void operator()(json_t *tree) const { json_decref(tree); }
};
using json_tree = std::unique_ptr<json_t, json_release>;

// Where a value lies. Its text is built only for an error.
struct json_path {
    const json_path *outer;
    const char *key; // or else the index
    size_t index;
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

template <class T> void read_json(json_t *in, const json_path *path, T &out_value);

// Returns false if `in` is of the wrong kind or out of range.
template <class T> bool read_present(json_t *in, const json_path *path, T &out_value)
{
    if constexpr (std::is_same_v<T, bool>) {
        out_value = json_is_true(in);
        return json_is_boolean(in);
    } else if constexpr (std::is_integral_v<T>) {
        return json_is_integer(in) && narrow(json_integer_value(in), out_value);
    } else if constexpr (std::is_floating_point_v<T>) {
        if (!json_is_number(in) || std::fabs(json_number_value(in)) > std::numeric_limits<T>::max())
            return false;
        out_value = static_cast<T>(json_number_value(in));
        return true;
    } else if constexpr (std::is_same_v<T, raw_json>) {
        const size_t flags = JSON_COMPACT | JSON_ENCODE_ANY;
        out_value.text.resize(json_dumpb(in, nullptr, 0, flags));
        if (json_dumpb(in, out_value.text.data(), out_value.text.size(), flags) == 0)
            throw std::bad_alloc();
        return true;
    } else if constexpr (is_vector<T>) {
        out_value.clear();
        for (json_path inner{path, nullptr, 0}; inner.index < json_array_size(in); inner.index++) {
            typename T::value_type item{};
            read_json(json_array_get(in, inner.index), &inner, item);
            out_value.push_back(std::move(item));
        }
        return json_is_array(in);
    } else if constexpr (is_map<T>) {
        out_value.clear();
        for (void *at = json_object_iter(in); at; at = json_object_iter_next(in, at)) {
            json_path inner{path, json_object_iter_key(at), 0};
            read_json(json_object_iter_value(at), &inner, out_value[inner.key]);
        }
        return json_is_object(in);
    } else if constexpr (has_fields<T>) {
        if (json_is_object(in))
            for_each_field(out_value, [&](const char *key, auto &member) {
                json_path inner{path, key, 0};
                read_json(json_object_get(in, key), &inner, member);
            });
        return json_is_object(in);
    } else {
        (void)path;
        return json_is_string(in) &&
               parse_text({json_string_value(in), json_string_length(in)}, out_value);
    }
}

// `in` is null for a key that is absent.
template <class T> void read_json(json_t *in, const json_path *path, T &out_value)
{
    if constexpr (is_optional<T>) {
        if (in && (!json_is_null(in) || is_optional<typename T::value_type>)) {
            out_value = T(std::in_place);
            read_json(in, path, *out_value);
        } else if (in) {
            out_value.reset();
        }
    } else if (!in) {
        throw json_error(path_text(path), "is missing");
    } else if (!read_present(in, path, out_value)) {
        throw json_error(path_text(path), "must be " + describe_type<T>());
    }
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
    // Jansson recurses, and a fiber's stack is small, so the writer checks the depth first.
    detail::json_text checked;
    const char *copy = nullptr;
    skein_json_raw(&checked.out, nullptr, text.data(), text.size());
    detail::json_tree tree;
    if (skein_json_finish(&checked.out, &copy, nullptr, nullptr) == 0)
        tree.reset(
            json_loadb(copy, text.size(), JSON_DECODE_ANY | JSON_REJECT_DUPLICATES, nullptr));
    if (!tree)
        throw json_error("", "is malformed, or nested too deeply");
    T value{};
    detail::read_json(tree.get(), nullptr, value);
    return value;
}

} // namespace skein

#endif
