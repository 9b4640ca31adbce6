//! An object as a cluster returns it.

use serde_json::Value;

use super::{
    address::Address,
    names::Names,
    schema::Kind,
    system,
    value::{self, Values, text},
};

/// An object in a cluster.
#[derive(Clone)]
pub(crate) struct Stored {
    pub address: Address,
    pub values: Values,
    /// The accessor or ID, if the object has one.
    pub id: String,
    /// The flattened response.
    pub data: Value,
}

impl Stored {
    /// Converts the data of a read response. Returns `None` if it is not configuration.
    pub fn new(address: Address, mut data: Value, names: &Names) -> Option<Self> {
        let id = id(&address, &data).to_owned();

        let resource = &address.r#type.resource;
        resource.to_write_fields(data.as_object_mut()?);
        let mut data = (resource.normalize)(data)?;
        names.replace_ids(&address, data.as_object_mut()?);

        let values = address.r#type.readable_fields().filter_map(|field| {
            let read = data.get(field.name)?;
            let parsed = value::parse(field, read).unwrap_or_else(|_| Some(read.clone()));
            Some((field.name, parsed?))
        });
        Some(Self {
            values: values.collect(),
            address,
            id,
            data,
        })
    }

    /// Like [`Self::new`], but for an alias, `data` is the response of its owner.
    pub fn from_holder(address: &Address, data: Value, names: &Names) -> Option<Self> {
        let Some(owner) = address.owner() else {
            return Self::new(address.clone(), data, names);
        };

        let mut aliases = Self::new(owner, data, names)?.aliases(names).into_iter();
        aliases.find(|alias| alias.address.key() == address.key())
    }

    /// Returns the aliases of an entity or a group.
    pub fn aliases(&self, names: &Names) -> Vec<Self> {
        let aliases = match self.address.kind() {
            Kind::Entity => self.data["aliases"].as_array().cloned().unwrap_or_default(),
            Kind::Group => vec![self.data["alias"].clone()],
            _ => Vec::new(),
        };
        let aliases = aliases.into_iter().filter_map(|mut data| {
            // The path is empty once the auth method is disabled.
            let mount = text(&data["mount_path"]).strip_suffix('/')?.to_owned();
            data["auth"] = Address::for_mount(&mount).name.into();
            let address = match self.address.kind() {
                Kind::Entity => Address::new(&system::ENTITY_ALIAS, &mount, &self.address.name),
                _ => Address::new(&system::GROUP_ALIAS, "", &self.address.name),
            };
            Self::new(address, data, names)
        });
        aliases.collect()
    }

    /// Returns whether this is an entity whose name the server generated, as it does at a login.
    pub fn is_login_entity(&self) -> bool {
        let suffix = self
            .address
            .name
            .strip_prefix("entity_")
            .unwrap_or_default();
        let digits = suffix.split('.').next().unwrap_or_default();
        let is_generated =
            digits.len() >= 8 && digits.chars().all(|c| c == '-' || c.is_ascii_hexdigit());
        self.address.kind() == Kind::Entity && is_generated
    }
}

/// Returns the accessor or ID in a read response, or `""` if the object has none.
pub(crate) fn id<'d>(address: &Address, data: &'d Value) -> &'d str {
    match address.kind() {
        Kind::Mount(_) => text(&data["accessor"]),
        Kind::Issuer => text(&data["issuer_id"]),
        Kind::Entity | Kind::Group | Kind::EntityAlias | Kind::GroupAlias => text(&data["id"]),
        Kind::MfaMethod | Kind::MfaEnforcement | Kind::Namespace => text(&data["id"]),
        _ => "",
    }
}
