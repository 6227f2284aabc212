#include <optional>

#include "session/role.hpp"

namespace lease {

namespace {

// The last current user. With many sessions, a lookup in the system cache takes longer than reading
// the row of the lease.
struct CachedUser {
    Oid role;
    NameData name;
    bool stale; // a role was altered after or during the lookup
};

CachedUser cached_user;

// The role that had a name when this process last saw the name. ALTER ROLE .. RENAME does not
// change the names in the rows.
struct SeenRole {
    Oid role;
    NameData name;
};

// A power of two. Names with the same hash replace each other.
constexpr uint32 seen_size = 64;

SeenRole seen[seen_size];

SeenRole &entry_for(std::string_view name) {
    return seen[hash_bytes((const unsigned char *)name.data(), (int)name.size()) % seen_size];
}

// Returns the role that had this name before it was renamed. Returns InvalidOid if the role was
// dropped or is unknown.
Oid role_formerly_named(std::string_view name) {
    const SeenRole &entry = entry_for(name);
    const char *session_user =
        GetConfigOption("session_authorization", true, false); // keeps the old name
    Oid role = InvalidOid;
    if (name == NameStr(entry.name))
        role = entry.role;
    else if (session_user != nullptr && name == session_user)
        role = GetSessionUserId();
    return SearchSysCacheExists1(AUTHOID, ObjectIdGetDatum(role)) ? role : InvalidOid;
}

void on_role_change(Datum, server::CacheId, uint32) {
    cached_user.stale = true;
}

// Returns the name of the current user, valid until the next call. Returns nothing if the role was
// dropped.
std::optional<std::string_view> cached_user_name() {
    const Oid user = GetUserId();
    if (cached_user.stale || cached_user.role != user) {
        cached_user.stale = false;
        cached_user.role = InvalidOid; // stays if the lookup fails
        const char *name = GetUserNameFromId(user, true);
        if (name == nullptr)
            return std::nullopt;
        namestrcpy(&cached_user.name, name);
        entry_for(name) = {user, cached_user.name};
        cached_user.role = user;
    }
    return NameStr(cached_user.name);
}

} // namespace

void register_role_callback() {
    CacheRegisterSyscacheCallback(AUTHOID, on_role_change, (Datum)0);
}

std::string_view current_role() {
    const std::optional<std::string_view> name = cached_user_name();
    if (!name)
        return GetUserNameFromId(GetUserId(), false); // raises the error
    return {pnstrdup(name->data(), name->size()), name->size()};
}

Oid role_named(std::string_view name) {
    const char *text = pnstrdup(name.data(), name.size());
    const Oid role = get_role_oid(text, true);
    if (!OidIsValid(role))
        return role_formerly_named(name);
    SeenRole &entry = entry_for(name);
    entry.role = role;
    namestrcpy(&entry.name, text);
    return role;
}

std::string_view latest_role_name(std::string_view role) {
    if (role == cached_user_name())
        return role;
    const char *name = GetUserNameFromId(role_named(role), true);
    return name != nullptr ? name : role;
}

bool has_privileges_of(std::string_view role) {
    if (role == cached_user_name())
        return true;
    const Oid other = role_named(role);
    return OidIsValid(other) ? has_privs_of_role(GetUserId(), other) : superuser();
}

} // namespace lease
