//! approle: machines that log in by the id of a role and a secret id. Names of roles are the same in any case.

mod login;
mod part;
mod role;
mod secret_id;

#[cfg(test)]
mod tests;

use self::{
    part::{read as reads, reset as resets, write as writes},
    secret_id::{ACCESSOR, CHOSEN, GIVEN, KNOWN},
};
use crate::{
    auth::token_fields,
    backend::{Backend, Caller, Endpoint, Kind, Logins, Verb},
    refusals::{NO_SUCH_PATH, wrong_credentials},
};

/// The auth method.
pub static BACKEND: Backend = Backend {
    name: "approle",
    kind: Kind::Auth,
    version: None,
    built_in: false,
    help: "Gives tokens to machines that know the id of a role and one of its secret ids. A secret id can be bounded in \
           uses, time and networks, and ends with its role. Of each the keyed digest alone is kept. After five wrong ones \
           in a row the id of a role is locked for 15 minutes, unless `user_lockout_config` says otherwise.",
    endpoints: &[
        Endpoint::new(
            Verb::List,
            "role",
            role::list,
            "Lists the names of all roles.",
        ),
        Endpoint::new(
            Verb::Read,
            "role/{role_name}",
            role::read,
            "Reads a role, but for its id.",
        ),
        Endpoint {
            fields: &token_fields::behind::<{ role::FIELDS.len() + token_fields::COUNT }>(
                &role::FIELDS,
            ),
            exists: Some(role::exists),
            unsupported: &[token_fields::ALIAS_METADATA, token_fields::STRICTLY_BIND_IP],
            ..Endpoint::new(
                Verb::Write,
                "role/{role_name}",
                role::write,
                "Makes a role, or changes what is given.",
            )
        },
        Endpoint::new(
            Verb::Delete,
            "role/{role_name}",
            role::delete,
            "Deletes a role with all of its secret ids. Its tokens can't be renewed any more.",
        ),
        reads::<0>(),
        writes::<0>(),
        resets::<0>(),
        reads::<1>(),
        writes::<1>(),
        resets::<1>(),
        reads::<2>(),
        writes::<2>(),
        resets::<2>(),
        reads::<3>(),
        writes::<3>(),
        resets::<3>(),
        reads::<4>(),
        writes::<4>(),
        resets::<4>(),
        reads::<5>(),
        writes::<5>(),
        resets::<5>(),
        reads::<6>(),
        writes::<6>(),
        resets::<6>(),
        reads::<7>(),
        writes::<7>(),
        resets::<7>(),
        reads::<8>(),
        writes::<8>(),
        resets::<8>(),
        reads::<9>(),
        writes::<9>(),
        resets::<9>(),
        reads::<10>(),
        writes::<10>(),
        resets::<10>(),
        // A role always has an id, and says once where its secret ids are.
        reads::<11>(),
        writes::<11>(),
        reads::<12>(),
        Endpoint::new(
            Verb::List,
            "role/{role_name}/secret-id",
            secret_id::list,
            "Lists the accessors of a role's secret ids.",
        ),
        Endpoint {
            fields: &GIVEN,
            ..Endpoint::new(
                Verb::Write,
                "role/{role_name}/secret-id",
                secret_id::issue,
                "Makes a secret id, which is shown this once.",
            )
        },
        Endpoint {
            fields: &CHOSEN,
            ..Endpoint::new(
                Verb::Write,
                "role/{role_name}/custom-secret-id",
                secret_id::take,
                "Takes a secret id of the caller's choice.",
            )
        },
        Endpoint {
            fields: &KNOWN,
            ..Endpoint::new(
                Verb::Write,
                "role/{role_name}/secret-id/lookup",
                secret_id::look_up,
                "Reads what there is to know of a secret id.",
            )
        },
        Endpoint {
            fields: &KNOWN,
            ..Endpoint::new(
                Verb::Write,
                "role/{role_name}/secret-id/destroy",
                secret_id::destroy,
                "Ends a secret id.",
            )
        },
        Endpoint {
            fields: &ACCESSOR,
            ..Endpoint::new(
                Verb::Write,
                "role/{role_name}/secret-id-accessor/lookup",
                secret_id::look_up_accessor,
                "Reads what there is to know of the secret id with this accessor.",
            )
        },
        Endpoint {
            fields: &ACCESSOR,
            ..Endpoint::new(
                Verb::Write,
                "role/{role_name}/secret-id-accessor/destroy",
                secret_id::destroy_accessor,
                "Ends the secret id with this accessor.",
            )
        },
        Endpoint::new(
            Verb::Write,
            "tidy/secret-id",
            secret_id::tidy,
            "Clears away secret ids that have expired, as is done each minute without it.",
        ),
        Endpoint {
            fields: &login::FIELDS,
            caller: Caller::Anybody,
            ..Endpoint::new(Verb::Write, "login", login::log_in, "Gives a token.")
        },
    ],
    no_such_path: NO_SUCH_PATH,
    logins: Some(Logins {
        case_insensitive: false,
        renew: login::renew,
        refusal: wrong_credentials("invalid role or secret ID"),
    }),
    periodic: Some(secret_id::clear_ended),
};
