#include <optional>

#include "session/role.hpp"

namespace lease {

namespace {

// Caches the current user's name. With many backends, a syscache lookup takes longer than reading
// the lease's row.
struct CachedUser {
    Oid role;
    NameData name;
    bool stale; // pg_authid was invalidated during or after the lookup
};

CachedUser cached_user;

// The role that a name last resolved to. It survives invalidations, so that we can follow a rename.
struct SeenRole {
    Oid role;
    NameData name;
};

// The cache is direct-mapped by the name's hash, and its size is a power of two.
constexpr uint32 seen_size = 64;

SeenRole seen[seen_size];

SeenRole &entry_for(std::string_view name) {
    return seen[hash_bytes((const unsigned char *)name.data(), (int)name.size()) % seen_size];
}

// Returns InvalidOid if the role is unknown or was dropped.
Oid role_formerly_named(std::string_view name) {
    const SeenRole &entry = entry_for(name);
    // This setting still has the session user's old name after a rename.
    const char *session_user = GetConfigOption("session_authorization", true, false);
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

// The result is valid until the next call, and is nullopt if the current user was dropped.
std::optional<std::string_view> cached_user_name() {
    const Oid user = GetUserId();
    if (cached_user.stale || cached_user.role != user) {
        cached_user.stale = false;
        cached_user.role = InvalidOid; // leaves the cache invalid if the lookup fails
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
