// SPDX-License-Identifier: Apache-2.0
#ifndef SKEIN_DETAIL_KEYS_HPP
#define SKEIN_DETAIL_KEYS_HPP

// C++ values as the keys of skein/struct.h. Include skein/node.hpp instead of this file.

#include "skein/detail/stored.hpp"
#include "skein/skein.hpp"
#include "skein/struct.h"

namespace skein {
namespace detail {

// The result borrows a text.
template <class T> skein_key_part part_of(const T &part, bool routes)
{
    if constexpr (std::is_integral_v<T>) {
        const uint64_t bits = static_cast<uint64_t>(part);
        return {nullptr, 0, bits, std::is_signed_v<T> && bits >> 63, routes};
    } else {
        static_assert(is_text<T>, "a key consists of integers and strings");
        const std::string_view text(part);
        return {text.empty() ? "" : text.data(), text.size(), 0, false, routes};
    }
}

template <class T> void read_part(skein_bytes &parts, T &out_value)
{
    skein_key_part part;
    bool fits;
    if constexpr (std::is_integral_v<T>) {
        fits = skein_key_next(&parts, &part, nullptr) && !part.text;
        out_value = fits ? static_cast<T>(part.number) : T();
        const skein_key_part again = part_of(out_value, false);
        fits = fits && again.number == part.number && again.is_negative == part.is_negative;
    } else {
        out_value.resize(parts.count);
        fits = skein_key_next(&parts, &part, out_value.data()) && part.text;
        out_value.resize(fits ? part.bytes : 0);
    }
    if (!fits)
        throw json_error("the key", "has a part of another type");
}

// A key or a prefix, which is on the stack unless it is long.
class row_key : immovable {
public:
    row_key(const char *table, std::initializer_list<skein_key_part> parts)
        : count_(skein_key_write(table, parts.begin(), parts.size(), first_, sizeof first_))
    {
        if (count_ <= sizeof first_)
            return;
        data_ = new char[count_];
        skein_key_write(table, parts.begin(), parts.size(), data_, count_);
    }
    ~row_key()
    {
        if (data_ != first_)
            delete[] data_;
    }
    const char *data() const { return data_; }
    size_t size() const { return count_; }
    operator std::string() const { return {data_, count_}; }

private:
    char first_[128], *data_ = first_;
    size_t count_;
};

// The routing key of the rows that have `part` as their routing part.
template <class T> std::string routing_key_of_part(const T &part)
{
    const row_key row("", {part_of(part, true)});
    const void *key;
    const size_t count = skein_key_of_row(row.data(), row.size(), &key);
    return {static_cast<const char *>(key), count};
}

template <class Members> struct tuple_of;
template <class... T> struct tuple_of<members<T...>> {
    using type = std::tuple<T...>;
};

template <class Key, bool = has_fields<Key>> struct parts_of {
    using type = std::conditional_t<is_tuple<Key>, Key, std::tuple<Key>>;
};
template <class Key> struct parts_of<Key, true> : tuple_of<members_of<Key>> {
    static_assert(!omits_member<Key>(), "a member of this key is not among its SKEIN_FIELDS");
};

// The bytes of a Key, which is one part, or a struct or a std::tuple of parts.
template <class Key, size_t RoutingPart> struct key_codec {
    using parts = typename parts_of<Key>::type;
    static_assert(RoutingPart == 0 || RoutingPart < std::tuple_size_v<parts>,
                  "the key has no such part");
    using indexes = std::make_index_sequence<std::tuple_size_v<parts>>;

    template <class... Leading> static row_key prefix(const char *table, const Leading &...part)
    {
        static_assert(sizeof...(part) <= std::tuple_size_v<parts>, "the key has fewer parts");
        return join(table, std::index_sequence_for<Leading...>{}, part...);
    }

    static row_key whole(const char *table, const Key &key) { return whole(table, key, indexes{}); }
    static std::string write(const char *table, const Key &key) { return whole(table, key); }

    // Throws json_error.
    static Key read(std::string_view bytes)
    {
        Key key{};
        skein_bytes rest = skein_key_parts(skein_bytes_static(bytes.data(), bytes.size()));
        read(rest, key, indexes{});
        if (rest.count > 0)
            throw json_error("the key", "has more parts");
        return key;
    }

    static void describe(schema &out, const std::string &table) { describe(out, table, indexes{}); }

    // A key is stored without names, so two texts or two integers could change places unnoticed.
    static void describe_names([[maybe_unused]] schema &out, [[maybe_unused]] const char *table)
    {
        if constexpr (has_fields<Key>)
            if (has_similar_parts(indexes{}))
                out.add_part_names(table, fields_of<Key>());
    }

private:
    template <size_t Index, class K> static auto &part_at(K &key)
    {
        if constexpr (has_fields<Key>)
            return *static_cast<std::tuple_element_t<Index, parts> *>(key.skein_fields().at[Index]);
        else if constexpr (is_tuple<Key>)
            return std::get<Index>(key);
        else
            return key;
    }

    template <size_t... Index> static bool has_similar_parts(std::index_sequence<Index...>)
    {
        const size_t count = (0 + ... + std::is_integral_v<std::tuple_element_t<Index, parts>>);
        return count > 1 || sizeof...(Index) - count > 1;
    }

    template <size_t... Index>
    static row_key whole(const char *table, [[maybe_unused]] const Key &key,
                         std::index_sequence<Index...>)
    {
        return {table, {part_of(part_at<Index>(key), Index == RoutingPart)...}};
    }

    template <size_t... Index>
    static void read([[maybe_unused]] skein_bytes &rest, [[maybe_unused]] Key &key,
                     std::index_sequence<Index...>)
    {
        (read_part(rest, part_at<Index>(key)), ...);
    }

    template <size_t... Index>
    static void describe(schema &out, const std::string &table, std::index_sequence<Index...>)
    {
        out.add_key(table, sizeof...(Index), RoutingPart);
        (out.add<std::tuple_element_t<Index, parts>>(schema::part_path(table, Index)), ...);
    }

    template <size_t... Index, class... Leading>
    static row_key join(const char *table, std::index_sequence<Index...>, const Leading &...part)
    {
        static_assert(((std::is_integral_v<std::tuple_element_t<Index, parts>> ==
                        std::is_integral_v<Leading>)&&...),
                      "a part of the prefix has another type than that of the key");
        return {table, {part_of(part, Index == RoutingPart)...}};
    }
};

} // namespace detail
} // namespace skein

#endif
