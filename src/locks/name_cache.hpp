// A backend-local, direct-mapped cache that is keyed by lease name.
// Invariant: colliding names evict each other, so the cache never grows.
#ifndef LEASE_LOCKS_NAME_CACHE_HPP
#define LEASE_LOCKS_NAME_CACHE_HPP

#include "core/tenure.hpp"

#include "server.hpp"

namespace lease {

// All zeroes is an empty cache, so a static instance needs no constructor.
template <typename Value, uint32 size> struct NameCache {
    struct Entry {
        Value value;
        uint8 length; // 0 if the entry is unused
        char bytes[max_name_length];

        std::string_view name() const { return {bytes, length}; }
        bool is_for(std::string_view other) const { return length > 0 && name() == other; }

        // Does not cache an overlong name, which a manually inserted row can have.
        void set(std::string_view other, const Value &new_value) {
            if (other.size() > max_name_length)
                return;
            value = new_value;
            length = (uint8)other.size();
            memcpy(bytes, other.data(), other.size());
        }
    };

    Entry entries[size];

    // Returns the entry that the name maps to. Check is_for() before using its value.
    Entry &entry_for(std::string_view name) {
        return entries[hash_bytes((const unsigned char *)name.data(), (int)name.size()) % size];
    }
};

} // namespace lease

#endif
