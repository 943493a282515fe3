// SPDX-License-Identifier: Apache-2.0
#ifndef SKEIN_DETAIL_KEYS_HPP
#define SKEIN_DETAIL_KEYS_HPP

// The keys of a typed service's rows and requests. Include skein/node.hpp instead of this file.
//
//     a row:      its table's name | 0 | parts, whose bytes sort as their values do
//     a part:     'n' (negative) or 'p' | 8 bytes, big-endian
//                 's' | text, with 0 as 0 255 | 0 1
//     a request:  "LENGTH:KEY " if it is routed | {"NAME": VALUE}
//
// The part that routes a row has its letter in upper case.

#include "skein/detail/stored.hpp"

namespace skein {
namespace detail {

inline constexpr std::string_view text_end{"\0\1", 2};

template <class T> void put_part(std::string &out, const T &part, bool routes)
{
    if constexpr (std::is_integral_v<T>) {
        const uint64_t bits = static_cast<uint64_t>(part);
        const bool is_negative = std::is_signed_v<T> && bits >> 63;
        char bytes[9] = {(is_negative ? "nN" : "pP")[routes]};
        for (int i = 1; i < 9; i++)
            bytes[i] = static_cast<char>(bits >> (64 - 8 * i));
        out.append(bytes, sizeof bytes);
    } else {
        static_assert(is_text<T>, "a key consists of integers and strings");
        out += "sS"[routes];
        std::string_view rest(part);
        for (size_t nul; (nul = rest.find('\0')) != rest.npos; rest.remove_prefix(nul + 1))
            out.append(rest.substr(0, nul + 1)) += '\377';
        out.append(rest).append(text_end);
    }
}

// Removes the first part from `key`, and returns its letter and its content. Empty: there is none.
inline std::string_view take_part(std::string_view &key)
{
    const bool is_string = !key.empty() && (key[0] | 0x20) == 's';
    const size_t end = is_string ? key.find(text_end) : 9;
    if (end > key.size())
        return {};
    std::string_view part = key.substr(0, end);
    key.remove_prefix(is_string ? end + text_end.size() : end);
    return part;
}

template <class T> void read_part(std::string_view &key, T &out_part)
{
    std::string_view part = take_part(key);
    const char letter = part.empty() ? 0 : static_cast<char>(part[0] | 0x20);
    bool fits = letter == 's';
    if constexpr (std::is_integral_v<T>) {
        uint64_t bits = 0;
        for (size_t i = 1; i < part.size(); i++)
            bits = bits << 8 | static_cast<unsigned char>(part[i]);
        out_part = static_cast<T>(bits);
        fits = letter == (std::is_signed_v<T> && bits >> 63 ? 'n' : 'p') &&
               static_cast<uint64_t>(out_part) == bits;
    } else {
        for (size_t i = 1; i < part.size(); i += part[i] ? 1 : 2)
            out_part += part[i];
    }
    if (!fits)
        throw json_error("the key", "has a part of another type");
}

// The content of the part that routes a row. An empty routing key would give the row to every
// partition, so an empty string is routed by the NUL that ends it.
inline std::string_view routing_key_of_row(std::string_view key)
{
    key.remove_prefix(std::min(key.find('\0') + 1, key.size()));
    for (std::string_view part; !(part = take_part(key)).empty();)
        if (!(part[0] & 0x20))
            return {part.data() + 1, std::max<size_t>(part.size() - 1, 1)};
    return "";
}

// The routing key of the rows that have `part` as their routing part.
template <class T> std::string routing_key_of_part(const T &part)
{
    std::string row(1, '\0');
    put_part(row, part, true);
    return std::string(routing_key_of_row(row));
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
    static Key read(std::string_view bytes)
    {
        Key key{};
        bytes.remove_prefix(bytes.find('\0') + 1);
        if constexpr (is_tuple<Key>)
            std::apply([&](auto &...part) { (read_part(bytes, part), ...); }, key);
        else
            read_part(bytes, key);
        if (!bytes.empty())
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
        std::string bytes;
        bytes.reserve(96); // most keys then need one allocation
        bytes.append(table) += '\0';
        (put_part(bytes, part, Index == RoutingPart), ...);
        return bytes;
    }
};

struct framed_request {
    std::string_view key, json; // key.data() is null without a key
};

inline framed_request unframe(std::string_view request)
{
    size_t key_bytes = 0;
    const char *end = request.data() + request.size();
    const auto [colon, error] = std::from_chars(request.data(), end, key_bytes);
    if (error != std::errc() || end - colon < 2 || key_bytes > static_cast<size_t>(end - colon - 2))
        return {{}, request};
    const char *json = colon + 2 + key_bytes;
    return {{colon + 1, key_bytes}, {json, static_cast<size_t>(end - json)}};
}

} // namespace detail
} // namespace skein

#endif
