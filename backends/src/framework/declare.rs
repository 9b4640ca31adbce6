//! The `record!` macro, which declares each setting of a role or a configuration once. Its request
//! field, parsing, storage and response all derive from that declaration.

use serde_json::{Map, Value};
use tenure_core::request_error::RequestError;

use super::{backend::Reply, fields::Field, request::Request, setting::Nulls};

/// A record that `record!` declared.
pub trait Declared: Default {
    /// The request fields, including those of groups. Use them as the write endpoint's fields.
    const FIELDS: &'static [Field];

    /// Returns a record in which every setting has its declared default. `Default::default` has
    /// zero values instead, because decoding starts from it.
    fn with_defaults() -> Self {
        let mut record = Self::default();
        record.reset();
        record
    }

    /// Returns the settings and groups to their defaults. Internal fields keep their values.
    fn reset(&mut self);

    /// Sets the fields that the request contains, then runs the record's `check` hook.
    ///
    /// # Errors
    /// Fails if a value is invalid or needs a higher cluster version, or if the hook fails.
    fn apply(&mut self, request: &Request<'_>, nulls: Nulls) -> Result<(), RequestError>;

    /// Adds the settings, except for write-only and secret ones, to the JSON object `data`.
    fn add_to(&self, data: &mut Value);

    /// Applies a write. Omitted fields keep their values, so to replace a record, start from
    /// [`Self::with_defaults`].
    ///
    /// # Errors
    /// See [`Self::apply`].
    fn update(&mut self, request: &Request<'_>) -> Result<(), RequestError> {
        self.apply(request, Nulls::Keep)
    }

    /// Like [`Self::update`], but `null` clears a setting, as in a JSON merge patch.
    ///
    /// # Errors
    /// See [`Self::apply`].
    fn patch(&mut self, request: &Request<'_>) -> Result<(), RequestError> {
        self.apply(request, Nulls::Clear)
    }

    /// Like [`Self::update`], for an endpoint that has only some of the record's fields.
    ///
    /// # Errors
    /// See [`Self::apply`].
    fn update_only(
        &mut self,
        request: &mut Request<'_>,
        fields: &[Field],
    ) -> Result<(), RequestError> {
        let body = request.body.only(fields);
        self.update(&request.with_body(&body))
    }

    /// Like [`Self::to_reply`], for an endpoint that has only some of the record's fields.
    fn to_reply_only(&self, fields: &[Field]) -> Reply {
        let mut data = self.to_json();
        let selected = fields
            .iter()
            .map(|field| (field.name, data[field.name].take()));
        Reply::json(Value::from_iter(selected).to_string())
    }

    /// Returns the data of a read response.
    fn to_json(&self) -> Value {
        let mut data = Value::Object(Map::new());
        self.add_to(&mut data);
        data
    }

    /// Returns a read response.
    fn to_reply(&self) -> Reply {
        Reply::json(self.to_json().to_string())
    }
}

/// Declares a stored record together with its request fields, and implements [`Declared`].
///
/// ```text
/// record! {
///     /// A stored role.
///     #[derive(Clone)]
///     pub(super) struct Role {
///         /// Hosts for which keys can be issued. If empty, any host is allowed.
///         #[prost(string, repeated, tag = 1)]
///         pub allowed_hosts: Vec<String> = StringList.restricts_unless_empty();
///         /// Lifetime of a key.
///         #[prost(uint64, tag = 2)]
///         pub ttl: u64 = Duration.default("3600").legacy(&["lease"]);
///         /// Password of the admin user.
///         #[prost(string, tag = 3)]
///         password: String = Text.secret().write_only(), check(trimmed);
///     }
///     inputs {
///         /// Whether to log in before the role is saved.
///         verify = Bool.default("true");
///     }
///     groups {
///         #[prost(message, required, tag = 4)]
///         pub token: TokenFields;
///     }
///     internal {
///         #[prost(uint64, tag = 5)]
///         created_ms: u64;
///     }
///     check = Self::check;
///     respond = Self::add_status;
/// }
/// ```
///
/// A row of the struct is a setting. Its doc comment is the help text, its `prost` attribute and
/// type are the stored form, and its name is the request field's name. After `=` come a
/// [`FieldKind`](super::fields::FieldKind) and any builders of [`Field`]. The type's
/// [`Setting`](super::setting::Setting) implementation parses and returns the value; builders of
/// [`Codec`](super::setting::Codec), each after a comma, change that for one row.
///
/// The other parts are optional, and come in this order:
/// - `inputs` are request fields that are not stored as such. The handler or a hook reads them.
/// - `groups` are nested records whose fields appear among this record's own.
/// - `internal` fields are stored, but are neither request fields nor returned.
/// - `check` runs after each update: `fn(&mut Self, &Request<'_>) -> Result<(), RequestError>`.
/// - `respond` adds to each response: `fn(&Self, &mut Value)`.
///
/// `Role::FIELD.ttl` is the [`Field`] of a setting or an input. The record does not implement
/// `Debug`, because it may hold secrets. Each record gets a unit test of its own name, which fails
/// if the stored type cannot represent a default.
macro_rules! record {
    (
        $(#[$attribute:meta])*
        $vis:vis struct $record:ident {$(
            $(#[doc = $help:literal])+
            #[prost $wire:tt]
            $field_vis:vis $name:ident: $stored:ty = $kind:ident $(($choices:expr))?
                $(.$mark:ident($($mark_argument:expr),*))*
                $(, $option:ident($($option_argument:expr),*))*;
        )*}
        $(inputs {$(
            $(#[doc = $input_help:literal])+
            $input:ident = $input_kind:ident $(($input_choices:expr))?
                $(.$input_mark:ident($($input_argument:expr),*))*;
        )*})?
        $(groups {$(
            $(#[$group_attribute:meta])+
            $group_vis:vis $group:ident: $group_type:ty;
        )*})?
        $(internal {$(
            $(#[$internal_attribute:meta])+
            $internal_vis:vis $internal:ident: $internal_type:ty;
        )*})?
        $(check = $check:expr;)?
        $(respond = $respond:expr;)?
    ) => {
        #[derive(prost::Message)]
        #[prost(skip_debug)]
        $(#[$attribute])*
        $vis struct $record {
            $(#[prost $wire] $field_vis $name: $stored,)*
            $($($(#[$group_attribute])+ $group_vis $group: $group_type,)*)?
            $($($(#[$internal_attribute])+ $internal_vis $internal: $internal_type,)*)?
        }

        const _: () = {
            #[allow(missing_docs)]
            $vis struct NamedFields {
                $(pub $name: $crate::fields::Field,)*
                $($(pub $input: $crate::fields::Field,)*)?
            }

            impl $record {
                /// The request fields, by the name of their row.
                $vis const FIELD: NamedFields = NamedFields {
                    $($name: $crate::fields::Field::new(
                        stringify!($name),
                        $crate::fields::FieldKind::$kind $(($choices))?,
                        concat!($($help),+).trim_ascii(),
                    )$(.$mark($($mark_argument),*))*,)*
                    $($($input: $crate::fields::Field::new(
                        stringify!($input),
                        $crate::fields::FieldKind::$input_kind $(($input_choices))?,
                        concat!($($input_help),+).trim_ascii(),
                    )$(.$input_mark($($input_argument),*))*,)*)?
                };
            }

            impl $crate::declare::Declared for $record {
                const FIELDS: &'static [$crate::fields::Field] = $crate::join::joined!(
                    $crate::fields::Field,
                    &[
                        &[$($record::FIELD.$name,)* $($($record::FIELD.$input,)*)?],
                        $($(<$group_type as $crate::declare::Declared>::FIELDS,)*)?
                    ]
                );

                fn reset(&mut self) {
                    $(self.$name = $crate::setting::Codec::<$stored>::new(&Self::FIELD.$name)
                        $(.$option($($option_argument),*))*
                        .initial();)*
                    $($(self.$group = $crate::declare::Declared::with_defaults();)*)?
                }

                fn apply(
                    &mut self,
                    request: &$crate::request::Request<'_>,
                    nulls: $crate::setting::Nulls,
                ) -> Result<(), tenure_core::request_error::RequestError> {
                    $($crate::setting::Codec::<$stored>::new(&Self::FIELD.$name)
                        $(.$option($($option_argument),*))*
                        .apply(&mut self.$name, request, nulls)?;)*
                    $($($crate::declare::Declared::apply(&mut self.$group, request, nulls)?;)*)?
                    $($check(self, request)?;)?
                    Ok(())
                }

                fn add_to(&self, data: &mut serde_json::Value) {
                    $($crate::setting::Codec::<$stored>::new(&Self::FIELD.$name)
                        $(.$option($($option_argument),*))*
                        .add_to(&self.$name, data);)*
                    $($($crate::declare::Declared::add_to(&self.$group, data);)*)?
                    $($respond(self, data);)?
                }
            }
        };

        /// `Codec::initial` fails this test if a new record does not have a declared default.
        #[cfg(test)]
        #[test]
        #[allow(non_snake_case)]
        fn $record() {
            let _ = <$record as $crate::declare::Declared>::with_defaults();
        }
    };
}
pub(crate) use record;
