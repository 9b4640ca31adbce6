//! Decides which fields of a request to a mount appear in plaintext in the audit log, from the
//! endpoint's field declarations. The hashing itself happens elsewhere.

use tenure_core::{policy::Operation, state::MountRecord};

use crate::framework::{
    backend::{Backend, Verb},
    exposure::Content,
    fields::{Field, FieldKind},
};

/// How a field's value appears in the audit log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuditVisibility {
    /// In plaintext, unless it contains a private key or a password.
    Screened(Content),
    /// Strings are hashed; numbers and booleans are not. Applies to undeclared fields.
    StringsHashed,
    /// All values are hashed, because the field holds secrets.
    AllHashed,
}

/// The declared fields of a request and of its response. Response fields use the names of the write
/// endpoint's fields.
#[derive(Clone, Copy, Debug, Default)]
pub struct AuditedFields {
    endpoint_fields: &'static [Field],
    /// The fields of the write endpoint at the same path, which a read returns.
    write_fields: &'static [Field],
}

impl AuditedFields {
    /// Returns the fields of the endpoint at `path`, or no fields if no backend serves the path.
    pub fn for_request(mount: &MountRecord, path: &str, operation: Operation) -> Self {
        let mount_depth = mount.path.segments().count();
        let segments: Vec<_> = path.split('/').skip(mount_depth).collect();
        let Some(backend) = Backend::for_mount(mount) else {
            return Self::default();
        };
        let fields = |verb| {
            backend
                .endpoint(verb, &segments)
                .map_or(&[][..], |(endpoint, _)| endpoint.fields)
        };
        Self {
            endpoint_fields: fields(operation_verb(operation)),
            write_fields: fields(Verb::Write),
        }
    }

    /// Returns how the field `name` appears in the audit log.
    pub fn visibility(&self, name: &str) -> AuditVisibility {
        let all_fields = || self.endpoint_fields.iter().chain(self.write_fields);
        let named = all_fields().find(|field| field.has_name(name));
        match named.or_else(|| all_fields().find(|field| field.kind == FieldKind::Others)) {
            None => AuditVisibility::StringsHashed,
            Some(field) if field.public && field.content != Content::KeyFile => {
                AuditVisibility::Screened(field.content)
            }
            Some(_) => AuditVisibility::AllHashed,
        }
    }
}

fn operation_verb(operation: Operation) -> Verb {
    match operation {
        Operation::Create | Operation::Update => Verb::Write,
        Operation::Read => Verb::Read,
        Operation::Patch => Verb::Patch,
        Operation::Delete => Verb::Delete,
        Operation::List => Verb::List,
        Operation::Scan => Verb::Scan,
    }
}
