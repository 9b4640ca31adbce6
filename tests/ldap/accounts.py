"""Tests that access follows the directory's account, not the name that was typed. See check.py."""

from directory import BASE, PASSWORD, PEOPLE, Directory, directory, user_dn
from launcher import DevServer, check
from mount import Mount, expect

EITHER = "(|(uid={{.Username}})(mail={{.Username}}))"
WIDE_ANN = "\N{FULLWIDTH LATIN SMALL LETTER A}nn"


def change(ldap: Directory, uid: str, attribute: str, *values: str) -> None:
    lines = [f"{attribute}: {value}" for value in values]
    ldap.modify(user_dn(uid), "\n".join(["changetype: modify", f"replace: {attribute}", *lines]))


def every_username_has_the_same_access(server: DevServer, ldap: Directory) -> None:
    by_prefix = "(|(uid={{.Username}})(mail={{.Username}}@example.com))"
    anonymous = {"binddn": "", "bindpass": "", "discoverdn": True, "anonymous_group_search": True}
    cases: list[tuple[dict[str, object], list[str], list[str]]] = [
        ({"userfilter": EITHER}, ["ann", "ann@example.com"], ["unix"]),
        ({"userfilter": EITHER, "userattr": "cn", "username_as_alias": True}, ["ann@example.com", "ann"], ["unix"]),
        ({"userfilter": by_prefix}, ["bob", "robert"], []),
        ({"userattr": "mail"}, ["robert@example.com", "bob@example.com"], []),
        ({"userfilter": EITHER, **anonymous}, ["ann", "ann@example.com"], ["unix"]),
    ]
    for overrides, names, groups in cases:
        mount = Mount(server, ldap.config(**overrides), "unix")
        own = [f"own{number}" for number in range(len(names))]
        for name, policy in zip(names, own, strict=True):
            mount.write(f"users/{name}", {"policies": policy})
        expect([mount.policies(name) for name in names], [own + groups] * len(names))
        expect(len({mount.auth(name)["entity_id"] for name in names}), 1)
        expect(mount.renew(mount.auth(names[-1])), 200)
    mount = Mount(server, ldap.config(case_sensitive_names=True), "unix")
    mount.write("users/ann", {"policies": "own"})
    expect(mount.policies("ANN"), ["own", "unix"])


def an_entry_cannot_claim_other_names(server: DevServer, ldap: Directory) -> None:
    mount = Mount(server, ldap.config(userattr="cn", userfilter="(uid={{.Username}})"), "unix")
    mount.write("users/twin", {"policies": "other"})
    expect(mount.policies("twin1"), [])

    mount = Mount(server, ldap.config(userfilter=EITHER), "unix")
    change(ldap, "twin1", "mail", "ann")
    expect(mount.policies("twin1"), [])
    mount.write("users/ann", {"policies": "other"})
    expect(mount.status("twin1"), 400)
    change(ldap, "twin1", "mail")

    change(ldap, "ann", "description", WIDE_ANN)
    expect(Mount(server, ldap.config()).status(WIDE_ANN), 400)

    # This user's entry has no value for groupattr.
    by_user = ldap.config(groupdn=PEOPLE, groupfilter="(uid={{.Username}})", groupattr="seeAlso")
    ldap.modify(f"cn=ops,{PEOPLE}", f"changetype: add\nobjectClass: inetOrgPerson\nsn: x\nuid: mallory\nuserPassword: {PASSWORD}")
    expect(Mount(server, by_user, "ops").policies("mallory"), [])


def a_name_is_not_unique_because_the_user_sees_no_other_entry(server: DevServer, ldap: Directory) -> None:
    access = f'access to dn.children="{PEOPLE}" by self read by anonymous read'
    with directory(ldap.home / "private", access=access) as private:
        mount = Mount(server, private.config(userfilter=EITHER, binddn="", bindpass="", discoverdn=True), "unix")
        expect(mount.policies("ann@example.com"), ["unix"])
        change(private, "twin1", "mail", "ann")
        expect(mount.policies("twin1"), [])


def a_name_in_another_case_can_belong_to_another_account(server: DevServer, ldap: Directory) -> None:
    exact = {"userfilter": "(sn:caseExactMatch:={{.Username}})", "case_sensitive_names": True}
    mount = Mount(server, ldap.config(userattr="cn", username_as_alias=True, **exact), "unix")
    change(ldap, "twin2", "sn", "ANN")
    change(ldap, "twin2", "cn", "twin", "ann")
    mount.write("users/ann", {"policies": "other"})
    expect(mount.policies("ANN"), [])
    change(ldap, "twin2", "sn", "twin2")
    change(ldap, "twin2", "cn", "twin")


def a_direct_bind_gets_the_mapping_of_the_name_in_the_dn(server: DevServer, ldap: Directory) -> None:
    userfilter = "(|(uid={{.Username}})(title={{.Username}}))"
    mount = Mount(server, ldap.config(binddn="", bindpass="", userfilter=userfilter), "unix")
    mount.write("users/ann", {"policies": "own"})
    change(ldap, "ann", "title", WIDE_ANN)
    expect(mount.policies(WIDE_ANN), ["own", "unix"])


def an_ambiguous_name_does_not_hide_a_disabled_entity(server: DevServer, ldap: Directory) -> None:
    mount = Mount(server, ldap.config(userfilter=EITHER, userattr="cn", username_as_alias=True))
    server.call("POST", f"identity/entity/id/{mount.auth('ann')['entity_id']}", {"disabled": True})
    change(ldap, "twin1", "mail", "ann")
    expect(mount.status("ann@example.com"), 400)
    change(ldap, "twin1", "mail")


def aliases_match_in_any_case(server: DevServer, ldap: Directory) -> None:
    mount = Mount(server, ldap.config())
    entity = server.call("POST", "identity/entity", {"disabled": True})["data"]["id"]
    server.call("POST", "identity/entity-alias", {"name": "bob", "canonical_id": entity, "mount_accessor": mount.accessor})
    expect([mount.status("bob") for _ in range(6)], [400] * 6)
    server.call("POST", f"identity/entity/id/{entity}", {"disabled": False})
    expect(mount.auth("bob")["entity_id"], entity)


def lockout_follows_the_account(server: DevServer, ldap: Directory) -> None:
    mount, binds = Mount(server, ldap.config(token_bound_cidrs="10.0.0.0/8", userfilter=EITHER)), ldap.binds(user_dn("ann"))
    expect([mount.status("ann") for _ in range(6)], [403] * 6)
    mount.write("config", {"token_bound_cidrs": []})
    expect([mount.status(name, "wrong") for name in ["ann", "ann@example.com"] * 3], [400] * 5 + [403])
    expect(ldap.binds(user_dn("ann")), binds + 5)


def renewal_follows_the_password_policy(server: DevServer, ldap: Directory) -> None:
    policy = f"cn=policy,{BASE}"
    with directory(ldap.home / "ppolicy", "moduleload ppolicy", f"overlay ppolicy\nppolicy_default {policy}") as strict:
        rules = "pwdAttribute: userPassword\npwdLockout: TRUE\npwdLockoutDuration: 60"
        strict.modify(policy, f"changetype: add\nobjectClass: device\nobjectClass: pwdPolicy\n{rules}")
        mount = Mount(server, strict.config())
        token = {"token": mount.auth("ann")["client_token"]}
        change(strict, "ann", "pwdAccountLockedTime", "20200101000000Z")
        server.call("POST", "auth/token/renew", token)
        change(strict, "ann", "pwdEndTime", "20200101000000Z")
        status, response = server.request("POST", "auth/token/renew", token)
        check(status == 400 and "its directory account" in response["errors"][0], response)


TESTS = [
    every_username_has_the_same_access,
    an_entry_cannot_claim_other_names,
    a_name_is_not_unique_because_the_user_sees_no_other_entry,
    a_name_in_another_case_can_belong_to_another_account,
    a_direct_bind_gets_the_mapping_of_the_name_in_the_dn,
    an_ambiguous_name_does_not_hide_a_disabled_entity,
    aliases_match_in_any_case,
    lockout_follows_the_account,
    renewal_follows_the_password_policy,
]
