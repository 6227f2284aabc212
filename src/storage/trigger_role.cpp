#include "storage/trigger_role.hpp"

#include "storage/change_kind.hpp"

namespace lease {

bool is_keeper = false;

namespace {

constexpr const char *trigger_hint =
    "First drop any triggers on the table, and foreign keys to it, that no administrator has "
    "created. Then revoke TRIGGER from other roles, also on the tables that the trigger writes, or "
    "approve the trigger with ALTER TABLE ... ENABLE ALWAYS TRIGGER.";

bool has_owner_privileges(Oid role, Relation table) {
    return role != ACL_ID_PUBLIC && has_privs_of_role(role, table->rd_rel->relowner);
}

bool may_others_create_triggers(Relation table) {
    HeapTuple tuple = SearchSysCache1(RELOID, ObjectIdGetDatum(RelationGetRelid(table)));
    if (!HeapTupleIsValid(tuple))
        elog(ERROR, "cache lookup failed for relation %u", RelationGetRelid(table));
    bool is_null = true;
    const Datum value = SysCacheGetAttr(RELOID, tuple, Anum_pg_class_relacl, &is_null);
    const Acl *acl = is_null ? nullptr : DatumGetAclP(value);
    bool found = false;
    for (int i = 0; acl != nullptr && i < ACL_NUM(acl) && !found; i++) {
        const AclItem &grant = ACL_DAT(acl)[i];
        found = (ACLITEM_GET_PRIVS(grant) & ACL_TRIGGER) != 0 &&
                !has_owner_privileges(grant.ai_grantee, table);
    }
    ReleaseSysCache(tuple);
    return found;
}

// Returns the name of a trigger whose tgenabled is as CREATE [OR REPLACE] TRIGGER leaves it, or
// null. Only the table's owner can set another value, so ENABLE ALWAYS counts as approval. The name
// is copied, because a relcache invalidation can free `trigdesc`.
const char *unapproved_trigger(Relation table) {
    const TriggerDesc *triggers = table->trigdesc;
    for (int i = 0; triggers != nullptr && i < triggers->numtriggers; i++) {
        const Trigger &trigger = triggers->triggers[i];
        if (!trigger.tgisinternal && trigger.tgenabled == TRIGGER_FIRES_ON_ORIGIN)
            return pstrdup(trigger.tgname);
    }
    return nullptr;
}

// Returns the name of a trigger that another role may have created, or null.
const char *untrusted_trigger(Relation table) {
    const char *trigger = unapproved_trigger(table);
    return trigger != nullptr && may_others_create_triggers(table) ? trigger : nullptr;
}

} // namespace

StatementRole role_for_statement(Relation table, AclMode privileges) {
    Assert(CheckRelationLockedByMe(table, RowExclusiveLock, true));
    const char *trigger = untrusted_trigger(table);
    const Oid owner = table->rd_rel->relowner;
    // Exempt the owner from row security. We do not also set SECURITY_RESTRICTED_OPERATION, because
    // it would break deferred triggers.
    if (trigger == nullptr)
        return {owner, SECURITY_NOFORCE_RLS};
    const Oid caller = GetUserId();
    if (is_keeper || has_owner_privileges(caller, table) ||
        pg_class_aclmask(RelationGetRelid(table), caller, privileges, ACLMASK_ALL) != privileges)
        ereport(ERROR,
                (errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
                 errmsg("cannot run trigger \"%s\" on table \"%s\" because another role may have "
                        "created it",
                        trigger, RelationGetRelationName(table)),
                 errdetail("While other roles have the TRIGGER privilege on the table, its "
                           "triggers run as the caller, who must be allowed to read and write it, "
                           "and must not be a superuser, its owner or the lease keeper."),
                 errhint("%s", trigger_hint)));
    // A session that has merely switched roles may be the table's owner again at COMMIT. The
    // restriction keeps the trigger from deferring any code until then.
    const bool can_become_owner = is_member_of_role(GetAuthenticatedUserId(), owner);
    return {caller, can_become_owner ? SECURITY_RESTRICTED_OPERATION : 0};
}

void warn_if_keeper_is_refused(Relation table) {
    const char *trigger = untrusted_trigger(table);
    if (trigger != nullptr && needs_sql_update(table))
        ereport(WARNING,
                (errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
                 errmsg("attached leases will expire because the keeper cannot renew them"),
                 errdetail("Another role may have created trigger \"%s\" on table \"%s\".", trigger,
                           RelationGetRelationName(table)),
                 errhint("%s", trigger_hint)));
}

} // namespace lease
