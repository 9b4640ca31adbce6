//! Decides which fields of a request to a mount appear in plaintext in the audit log, from the
//! endpoint's field declarations. The hashing itself happens elsewhere.

use tenure_core::{policy::Operation, state::MountRecord};

use crate::{
    backend::{Backend, Verb},
    fields::{Field, FieldKind},
};

/// How a field's value appears in the audit log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shown {
    /// In plaintext.
    InClear,
    /// Strings are hashed; numbers and booleans are not. Applies to undeclared fields.
    TextsHashed,
    /// All values are hashed, because the field holds secrets.
    AllHashed,
}

/// The declared fields of a request and of its response. Response fields use the names of the write
/// endpoint's fields.
#[derive(Clone, Copy, Debug, Default)]
pub struct AuditedFields {
    own: &'static [Field],
    /// The fields of the write endpoint at the same path, which a read returns.
    written: &'static [Field],
}

impl AuditedFields {
    /// Returns the fields of the endpoint at `path`, or no fields if no backend serves the path.
    pub fn of(mount: &MountRecord, path: &str, operation: Operation) -> Self {
        let above = mount.path.segments().count();
        let below: Vec<_> = path.split('/').skip(above).collect();
        let Some(backend) = Backend::of(mount) else {
            return Self::default();
        };
        let fields = |verb| {
            let found = backend.endpoint(verb, &below);
            found.map_or(&[][..], |(endpoint, _)| endpoint.fields)
        };
        Self {
            own: fields(verb_of(operation)),
            written: fields(Verb::Write),
        }
    }

    /// Returns how the field `name` appears in the audit log.
    pub fn shown(&self, name: &str) -> Shown {
        let all = || self.own.iter().chain(self.written);
        let named = all().find(|field| field.name == name);
        match named.or_else(|| all().find(|field| field.kind == FieldKind::Others)) {
            None => Shown::TextsHashed,
            Some(field) if field.public => Shown::InClear,
            Some(_) => Shown::AllHashed,
        }
    }
}

fn verb_of(operation: Operation) -> Verb {
    match operation {
        Operation::Create | Operation::Update => Verb::Write,
        Operation::Read => Verb::Read,
        Operation::Patch => Verb::Patch,
        Operation::Delete => Verb::Delete,
        Operation::List => Verb::List,
        Operation::Scan => Verb::Scan,
    }
}
