// Remembers a value for each of the names that this session has used last.
// Invariant: names with the same hash replace each other, so the cache never grows.
#ifndef LEASE_LOCKS_NAME_CACHE_HPP
#define LEASE_LOCKS_NAME_CACHE_HPP

#include "core/tenure.hpp"

#include "server.hpp"

namespace lease {

// A static object of this type is empty, and needs no code to start.
template <typename Value, uint32 size> struct NameCache {
    struct Entry {
        Value value;
        uint8 length; // 0: empty
        char bytes[max_name_length];

        std::string_view name() const { return {bytes, length}; }
        bool is_for(std::string_view other) const { return length > 0 && name() == other; }

        // Leaves out a name that is too long, as one that was inserted manually can be.
        void set(std::string_view other, const Value &new_value) {
            if (other.size() > max_name_length)
                return;
            value = new_value;
            length = (uint8)other.size();
            memcpy(bytes, other.data(), other.size());
        }
    };

    Entry entries[size];

    // Returns the only entry that can have this name.
    Entry &entry_for(std::string_view name) {
        return entries[hash_bytes((const unsigned char *)name.data(), (int)name.size()) % size];
    }
};

} // namespace lease

#endif
