//! MFA methods: the settings from which entities' TOTP secrets are generated.

use serde_json::{Value, json};
use tenure_core::{
    random::Random,
    request_error::RequestError,
    types::{EntityId, Namespace, RecordId},
};

use super::{
    check_name, enforcement,
    enrollment::Enrollment,
    inheritance::{find, find_by_id, visible_methods},
    list_sorted,
};
use crate::{
    backend::{Endpoint, EndpointHandler, Reply, Verb},
    declare::{Declared, record},
    errors::NOT_FOUND,
    fields::Field,
    limits::{MFA_KEY_BYTES_MAX, MFA_KEY_BYTES_MIN, MFA_METHODS_MAX, TOTP_QR_PIXELS_MAX},
    records::Record,
    request::Request,
    secrets::totp::Key,
    unsupported::Unsupported,
};

/// The type of every method.
pub(super) const TOTP: &str = "totp";

const UNSUPPORTED: &[Unsupported] = &[
    Unsupported::rejected(
        &["enable_self_enrollment"],
        "users cannot enroll during a login; use generate or admin-generate",
    )
    .with_default("false"),
    Unsupported::rejected(&["name"], "use method_name"),
    // Terraform's provider sends the ID back as `uuid`.
    Unsupported::ignored(&["id", "namespace_id", "namespace_path", "type", "uuid"]),
];

const WRITE: Endpoint = Endpoint {
    fields: Method::FIELDS,
    unsupported: UNSUPPORTED,
    ..Endpoint::new(
        Verb::Write,
        "mfa/method/totp",
        write,
        "Create a TOTP method, or replace the one with the given name.",
    )
};

pub(super) const ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(
        Verb::List,
        "mfa/method",
        list,
        "List the IDs of all MFA methods.",
    ),
    Endpoint::new(
        Verb::Read,
        "mfa/method/{method_id}",
        read,
        "Read an MFA method.",
    ),
    Endpoint::new(
        Verb::List,
        "mfa/method/totp",
        list,
        "List the IDs of TOTP methods.",
    ),
    WRITE,
    Endpoint::new(
        Verb::Read,
        "mfa/method/totp/{method_id}",
        read,
        "Read a TOTP method.",
    ),
    Endpoint {
        path: "mfa/method/totp/{method_id}",
        help: "Replace a TOTP method. Omitted fields get their defaults, except for the name. \
               Existing secrets keep their period, algorithm and digits.",
        ..WRITE
    },
    Endpoint::new(
        Verb::Delete,
        "mfa/method/totp/{method_id}",
        delete,
        "Delete a TOTP method and all its secrets, unless a login enforcement uses it.",
    ),
    rejecting("mfa/method/duo", |_| reject("Duo")),
    rejecting("mfa/method/duo/{method_id}", |_| reject("Duo")),
    rejecting("mfa/method/okta", |_| reject("Okta")),
    rejecting("mfa/method/okta/{method_id}", |_| reject("Okta")),
    rejecting("mfa/method/pingid", |_| reject("PingID")),
    rejecting("mfa/method/pingid/{method_id}", |_| reject("PingID")),
];

const fn rejecting(path: &'static str, run: EndpointHandler) -> Endpoint {
    const FIELDS: &[Field] = &[Field::others("Settings of the method.").secret()];
    let help = "Return an error, because only TOTP methods are supported.";
    Endpoint {
        fields: FIELDS,
        ..Endpoint::new(Verb::Write, path, run, help)
    }
}

record! {
    /// A stored method. Its record name is its ID.
    pub(super) struct Method {
        /// Unique name, which clients can send instead of the ID. A read returns it as `name`.
        #[prost(string, tag = 1)]
        pub name: String = Text.named("method_name").write_only();
        /// Name of the organization, which authenticator apps show.
        #[prost(string, tag = 2)]
        issuer: String = Text.required();
        /// How long each code is valid.
        #[prost(uint64, tag = 3)]
        period: u64 = Duration.default("30");
        /// Size of a secret, from 10 to 128 bytes.
        #[prost(uint32, tag = 4)]
        key_size: u32 = Number.default("20");
        /// Width and height of the QR code in pixels, or 0 for no QR code.
        #[prost(uint32, tag = 5)]
        pub qr_size: u32 = Number.default("200");
        /// Hash algorithm: SHA1, SHA256 or SHA512.
        #[prost(string, tag = 6)]
        algorithm: String = Choice(&["SHA1", "SHA256", "SHA512"]).default(r#""SHA1""#);
        /// Number of digits in a code: 6 or 8.
        #[prost(uint32, tag = 7)]
        digits: u32 = Number.default("6");
        /// Number of periods before and after the current one whose codes are also accepted: 1 or
        /// 0.
        #[prost(uint64, tag = 8)]
        pub skew: u64 = Number.default("1");
        /// Number of consecutive wrong codes after which an entity must wait. 0 selects the
        /// default.
        #[prost(uint32, tag = 9)]
        pub max_validation_attempts: u32 = Number.default("5");
    }
}

impl Record for Method {
    const KIND: u8 = 3;
}

impl Method {
    /// Generates a key for an entity.
    pub fn new_key(&self, entity: EntityId, random: &mut dyn Random) -> Key {
        let mut key = Key {
            issuer: self.issuer.clone(),
            account: entity.to_string(),
            period_s: self.period,
            algorithm: self.algorithm.clone(),
            digits: self.digits,
            skew: self.skew,
            ..Key::default()
        };

        key.generate_secret(self.key_size as usize, random);
        key
    }

    fn check(&self, random: &mut dyn Random) -> Result<(), RequestError> {
        let fields = Self::FIELD;
        let invalid = |field, problem: &str| Err(RequestError::argument(field, problem));

        let name = &self.name;
        check_name(fields.name.name, name)?;
        // The header `X-Vault-MFA` must be able to select the method.
        if name.contains([':', ',']) || name.trim() != name || RecordId::parse(name).is_some() {
            let problem =
                "must not be a UUID, contain a colon or a comma, or start or end with a space";
            return invalid(fields.name.name, problem);
        }

        if self.issuer.is_empty() {
            return invalid(fields.issuer.name, "must not be empty");
        }
        if !(MFA_KEY_BYTES_MIN..=MFA_KEY_BYTES_MAX).contains(&(self.key_size as usize)) {
            let problem = format!("must be {MFA_KEY_BYTES_MIN} to {MFA_KEY_BYTES_MAX} bytes");
            return invalid(fields.key_size.name, &problem);
        }
        if self.qr_size > TOTP_QR_PIXELS_MAX {
            let problem = format!("must be at most {TOTP_QR_PIXELS_MAX}");
            return invalid(fields.qr_size.name, &problem);
        }

        // Reject now what would make every enrollment fail.
        let sample = self.new_key(EntityId::issue(random), random);
        sample.check()?;
        sample.export(self.qr_size).map(drop)
    }

    fn describe(&self, id: &str, owner: &Namespace) -> Value {
        let mut data = json!({
            "id": id,
            "name": self.name,
            "type": TOTP,
            "namespace_id": owner.id().to_string(),
            "namespace_path": owner.path(),
        });

        self.add_to(&mut data);
        data
    }
}

fn reject(provider: &str) -> Result<Reply, RequestError> {
    Err(RequestError::invalid(format!(
        "{provider} MFA is not supported; use identity/mfa/method/totp"
    )))
}

fn list(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut methods = visible_methods(request.context)?;
    methods.sort_unstable_by(|one, other| one.id.cmp(&other.id));

    let entries = methods.iter().map(|found| (&found.id, found));
    list_sorted(request, entries, |id, found| {
        found.method.describe(id, &found.owner)
    })
}

fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let id = request.segment("method_id");
    let found = find_by_id(request.context, id)?.ok_or(NOT_FOUND)?;

    Ok(Reply::json(
        found.method.describe(id, &found.owner).to_string(),
    ))
}

fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let path_id = request.segment("method_id");
    let mut method = Method::with_defaults();
    method.update(request)?;
    if method.max_validation_attempts == 0 {
        method.max_validation_attempts = Method::with_defaults().max_validation_attempts;
    }
    method.check(request.random)?;

    let namesake = find(request.context, &method.name)?
        .filter(|found| found.is_local(request.context))
        .map(|found| found.id);
    if path_id.is_empty() {
        let id = namesake.map_or_else(|| new_id(request), Ok)?;
        request.put(&id, &method)?;
        return Ok(Reply::json(json!({ "method_id": id }).to_string()));
    }

    let Some(existing) = find_by_id(request.context, path_id)? else {
        return Err(RequestError::argument(
            "method_id",
            "no MFA method has this ID",
        ));
    };
    existing.require_local(request.context)?;

    if namesake.is_some_and(|id| id != path_id) {
        let problem = "another MFA method already has this name";
        return Err(RequestError::argument(Method::FIELD.name.name, problem));
    }
    if method.name.is_empty() {
        method.name = existing.method.name;
    }

    request.put(path_id, &method)?;
    Ok(Reply::default())
}

fn new_id(request: &mut Request<'_>) -> Result<String, RequestError> {
    if request.all_records::<Method>()?.len() >= MFA_METHODS_MAX {
        let message = format!("there can be at most {MFA_METHODS_MAX} MFA methods");
        return Err(RequestError::invalid(message));
    }

    Ok(RecordId::issue(request.random).to_string())
}

fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let id = request.segment("method_id");

    let enforcements = enforcement::all(request.context)?;
    let mut users = enforcements.iter();
    if let Some((name, _)) = users.find(|(_, enforcement)| enforcement.method_ids.contains(id)) {
        return Err(RequestError::invalid(format!(
            "the MFA method is still used by the login enforcement {name:?}; change or delete \
             that first"
        )));
    }

    match find(request.context, id)? {
        Some(found) if found.id != id => {
            return Err(RequestError::argument(
                "method_id",
                "must be the method's ID, not its name",
            ));
        }
        Some(found) => {
            found.require_local(request.context)?;
            request.delete::<Method>(id);
            request.delete_group::<Enrollment>(id);
        }
        None => {}
    }

    Ok(Reply::default())
}
