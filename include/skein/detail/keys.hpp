// SPDX-License-Identifier: Apache-2.0
#ifndef SKEIN_DETAIL_KEYS_HPP
#define SKEIN_DETAIL_KEYS_HPP

// C++ values as the keys of skein/struct.h. Include skein/node.hpp instead of this file.

#include "skein/detail/stored.hpp"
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

inline std::string join_parts(const char *table, std::initializer_list<skein_key_part> parts)
{
    char first[256];
    const size_t count = skein_key_write(table, parts.begin(), parts.size(), first, sizeof first);
    if (count <= sizeof first)
        return {first, count};
    std::string bytes(count, '\0');
    skein_key_write(table, parts.begin(), parts.size(), bytes.data(), count);
    return bytes;
}

// The bytes of a Key, which is one part or a std::tuple of parts.
template <class Key, size_t RoutingPart> struct key_codec {
    using parts = std::conditional_t<is_tuple<Key>, Key, std::tuple<Key>>;
    static_assert(RoutingPart == 0 || RoutingPart < std::tuple_size_v<parts>,
                  "the key has no such part");

    template <class... Leading> static std::string prefix(const char *table, const Leading &...part)
    {
        static_assert(sizeof...(part) <= std::tuple_size_v<parts>, "the key has fewer parts");
        return join(table, std::index_sequence_for<Leading...>{}, part...);
    }

    static std::string write(const char *table, const Key &key)
    {
        if constexpr (is_tuple<Key>)
            return std::apply([&](const auto &...part) { return prefix(table, part...); }, key);
        else
            return prefix(table, key);
    }

    // Throws json_error.
    static Key read(std::string_view whole)
    {
        Key key{};
        skein_bytes bytes = skein_key_parts(skein_bytes_static(whole.data(), whole.size()));
        if constexpr (is_tuple<Key>)
            std::apply([&](auto &...part) { (read_part(bytes, part), ...); }, key);
        else
            read_part(bytes, key);
        if (bytes.count > 0)
            throw json_error("the key", "has more parts");
        return key;
    }

    static void describe(schema &out, const std::string &table)
    {
        std::string routing = "by part " + std::to_string(RoutingPart);
        out.add_line(table + ".key",
                     std::to_string(std::tuple_size_v<parts>) + " parts, " + routing);
        [[maybe_unused]] size_t index = 0;
        std::apply(
            [&](const auto &...part) {
                (out.add<std::decay_t<decltype(part)>>(table + ".key." + std::to_string(index++)),
                 ...);
            },
            parts{});
    }

private:
    template <size_t... Index, class... Leading>
    static std::string join(const char *table, std::index_sequence<Index...>,
                            const Leading &...part)
    {
        static_assert(((std::is_integral_v<std::tuple_element_t<Index, parts>> ==
                        std::is_integral_v<Leading>)&&...),
                      "a part of the prefix has another type than that of the key");
        return join_parts(table, {part_of(part, Index == RoutingPart)...});
    }
};

} // namespace detail
} // namespace skein

#endif
